//! A parser for event streams (`text/event-stream`, WHATWG HTML 9.2). Its input may be split at any byte.

/// One event of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SseEvent {
    pub event: String,
    /// The content of the event. An event with empty content is a progress marker: it means that the node has
    /// sent all events up to `id`.
    pub data: String,
    pub id: String,
}

/// The stream contains a line or an event that is too long.
#[derive(Debug, PartialEq, Eq)]
pub struct TooLong;

/// The state that the parser keeps between chunks. The parser ignores `retry` lines. `BYTES_MAX` limits the
/// size of a line or event.
#[derive(Debug, Default)]
pub struct SseParser<const BYTES_MAX: usize> {
    line: Vec<u8>,
    event: SseEvent,
    has_data: bool,
    /// Whether the last byte was `\r`. A following `\n` belongs to the same line break.
    after_cr: bool,
}

impl<const BYTES_MAX: usize> SseParser<BYTES_MAX> {
    /// Parses a chunk and appends each completed event to `events`.
    pub fn push(&mut self, chunk: &[u8], events: &mut Vec<SseEvent>) -> Result<(), TooLong> {
        for &byte in chunk {
            match byte {
                b'\n' if self.after_cr => {}
                b'\n' | b'\r' => self.end_line(events),
                other => self.line.push(other),
            }
            self.after_cr = byte == b'\r';
            if self.line.len() + self.event.data.len() > BYTES_MAX {
                return Err(TooLong);
            }
        }
        Ok(())
    }

    fn end_line(&mut self, events: &mut Vec<SseEvent>) {
        let line = std::mem::take(&mut self.line);
        if line.is_empty() {
            let event = std::mem::take(&mut self.event);
            if std::mem::take(&mut self.has_data) || !event.id.is_empty() {
                events.push(event);
            }
            return;
        }
        let line = String::from_utf8_lossy(&line);
        let (field, value) = line.split_once(':').unwrap_or((&line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match field {
            "event" => value.clone_into(&mut self.event.event),
            "id" => value.clone_into(&mut self.event.id),
            "data" => {
                if self.has_data {
                    self.event.data.push('\n');
                }
                self.has_data = true;
                self.event.data.push_str(value);
            }
            // Ignore comment lines, which have an empty field name, and fields that this client does not use.
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(stream: &str, expected: &[(&str, &str, &str)]) {
        let expected: Vec<SseEvent> = expected
            .iter()
            .map(|&(id, event, data)| SseEvent { id: id.into(), event: event.into(), data: data.into() })
            .collect();
        for size in 1..=stream.len() {
            let (mut parser, mut events) = (SseParser::<100>::default(), Vec::new());
            for chunk in stream.as_bytes().chunks(size) {
                parser.push(chunk, &mut events).expect("short enough");
            }
            assert_eq!(events, expected, "in chunks of {size}");
        }
    }

    #[test]
    fn events_may_be_split_at_any_byte() {
        check("id: 7\ndata: {\"a\":1}\n\n", &[("7", "", "{\"a\":1}")]);
        check(": hi\n\nretry: 2000\n\nevent: reset\ndata:5\n\n: bye\n\n", &[("", "reset", "5")]);
        let two = [("", "", "zwei\n Zeilen é"), ("", "", "")];
        check("data: zwei\r\ndata:  Zeilen é\r\n\r\ndata\r\rdata: x", &two);
        check("event: lost without data\n\ndata: b\nunknown: c\n\n", &[("", "", "b")]);
        check(": heartbeat\nid: 9\n\n", &[("9", "", "")]);
    }

    #[test]
    fn a_line_that_is_too_long_is_refused() {
        let (mut parser, mut events) = (SseParser::<100>::default(), Vec::new());
        let chunk = vec![b'x'; 100];
        assert_eq!(parser.push(&chunk, &mut events), Ok(()));
        assert_eq!(parser.push(b"y", &mut events), Err(TooLong));
    }
}
