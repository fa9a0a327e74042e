//! Keeps text from webhooks, scripts and other users from controlling the reader's terminal.
//!
//! Commands mix such text with their own colors, and the whole line is filtered when it is printed. The program's
//! own color codes carry a random mark until then, which foreign text cannot imitate.

use std::{
    hash::{BuildHasher, RandomState},
    io::{self, Write},
    sync::LazyLock,
};

use anstream::{
    AutoStream, ColorChoice,
    adapter::strip_bytes,
    stream::{AsLockedWrite, RawStream},
};

/// The beginning of a color code.
const CSI: &str = "\u{1b}[";

/// The beginning of an own color code. The mark has the form of parameters, so tables give it no width.
static MARKED: LazyLock<String> = LazyLock::new(|| {
    let [a, b, c, d, e, f, ..] = RandomState::new().hash_one(0).to_le_bytes();
    format!("{CSI}{a};{b};{c};{d};{e};{f};")
});

/// A color code that passes the filter.
pub(super) fn color_code(parameters: &str) -> String {
    format!("{}{parameters}m", *MARKED)
}

/// Prints a line. A pipe without colors gets no escape sequences, but keeps other characters, which may be data.
pub(crate) fn print_line<S: RawStream + AsLockedWrite>(stream: S, text: &str) -> io::Result<()> {
    print_lines(stream, [text])
}

/// Like [`print_line`], but with one write for all lines.
pub(crate) fn print_lines<'a, S: RawStream + AsLockedWrite>(
    stream: S,
    lines: impl IntoIterator<Item = &'a str>,
) -> io::Result<()> {
    let (stream, mut bytes) = (AutoStream::auto(stream), Vec::new());
    let (is_terminal, has_colors) = (stream.is_terminal(), stream.current_choice() != ColorChoice::Never);
    for line in lines {
        let shown = (is_terminal || has_colors).then(|| printable(line));
        let line = shown.as_deref().unwrap_or(line).as_bytes();
        if has_colors {
            bytes.extend_from_slice(line);
        } else {
            // Each line is stripped alone, so that an unfinished escape sequence hides no later line.
            strip_bytes(line).for_each(|piece| bytes.extend_from_slice(piece));
        }
        bytes.push(b'\n');
    }
    stream.into_inner().write_all(&bytes)
}

/// Returns the text as a terminal may receive it.
pub(crate) fn printable(text: &str) -> String {
    visible(text).replace(&*MARKED, CSI)
}

/// Removes foreign colors, and writes control characters as JSON escapes. JSON therefore keeps its meaning.
pub(crate) fn visible(text: &str) -> String {
    let (mut shown, mut rest) = (String::with_capacity(text.len()), text);
    while let Some((at, control)) = rest.char_indices().find(|(_, c)| is_control(*c)) {
        shown.push_str(&rest[..at]);
        rest = &rest[at..];
        if let Some(code) = leading_color_code(rest) {
            shown.push_str(if code.starts_with(&*MARKED) { code } else { "" });
            rest = &rest[code.len()..];
            continue;
        }
        rest = &rest[control.len_utf8()..];
        match control {
            '\r' if rest.is_empty() || rest.starts_with('\n') => {}
            '\r' => shown.push_str("\\r"),
            _ => shown.push_str(&format!("\\u{:04x}", u32::from(control))),
        }
    }
    shown + rest
}

/// Lets the colors of a log line pass the filter. They end with the line.
pub(crate) fn keep_colors(line: &str) -> String {
    let (mut kept, mut from) = (String::new(), 0);
    for (at, _) in line.match_indices(CSI) {
        let Some(code) = leading_color_code(&line[at..]) else { continue };
        if let Some(parameters) = code[CSI.len()..].strip_suffix('m').filter(|list| !hides_text(list)) {
            kept.extend([&line[from..at], &color_code(parameters)]);
            from = at + code.len();
        }
    }
    let (rest, reset) = (&line[from..], if from > 0 { color_code("0") } else { String::new() });
    let (rest, ending) = rest.split_at(rest.trim_end_matches('\r').len());
    kept + rest + &reset + ending
}

/// C0 and C1 controls except line feed and tab, Unicode's line separators, and the controls of text direction.
fn is_control(c: char) -> bool {
    (c.is_control() && c != '\n' && c != '\t')
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// `ESC [ K` and `ESC ( B` count as color codes, because `grep`, `gcc` and `tput` send them with their colors.
fn leading_color_code(text: &str) -> Option<&str> {
    if let Some(code) = ["\u{1b}[K", "\u{1b}(B"].into_iter().find(|code| text.starts_with(code)) {
        return Some(code);
    }
    let rest = text.strip_prefix(CSI)?.trim_start_matches(|c| matches!(c, '0'..='9' | ';' | ':'));
    Some(&text[..text.len() - rest.strip_prefix('m')?.len()])
}

/// Whether the parameters of a color code include 8, "conceal".
fn hides_text(parameters: &str) -> bool {
    let mut numbers = parameters.split(';').map(|number| number.trim_start_matches('0'));
    while let Some(number) = numbers.next() {
        if matches!(number, "38" | "48" | "58") {
            // The index of a color follows, or its red, green and blue.
            match numbers.next() {
                Some("5") => numbers.next(),
                Some("2") => numbers.nth(2),
                _ => return true,
            };
        } else if number.split(':').next() == Some("8") {
            return true;
        }
    }
    false
}

/// Filters the program's own log, whose fields can quote foreign text. Each write must be a whole event.
pub(crate) struct LogWriter<W>(pub(crate) W);

impl<W: Write> Write for LogWriter<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        self.0.write_all(printable(&String::from_utf8_lossy(event)).as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::style::bold;

    #[test]
    fn controls_become_visible_and_only_own_colors_stay() {
        for (text, shown) in [
            ("é 日本 שלום\ta\r\nb", "é 日本 שלום\ta\nb"),
            ("a\rb\x08\x7f\0", r"a\rb\u0008\u007f\u0000"),
            ("\x1b]0;t\x07\x1b[2J\x1b[>4;2m", r"\u001b]0;t\u0007\u001b[2J\u001b[>4;2m"),
            ("\u{9b}2J\u{202e}\u{2066}", r"\u009b2J\u202e\u2066"),
            ("\x1b[30;40mhidden\x1b[0m", "hidden"),
            ("\x1b\x1b[m[2J\x1b[", r"\u001b[2J\u001b["),
        ] {
            assert_eq!(printable(&bold(text)), format!("\x1b[1m{shown}\x1b[0m"));
            let mut log = LogWriter(Vec::new());
            log.write_all(text.as_bytes()).unwrap();
            assert_eq!(log.0, shown.as_bytes());
        }
    }

    #[test]
    fn a_log_line_keeps_only_its_colors() {
        for (line, shown) in [
            ("plain\r", "plain"),
            ("\x1b[01;31m\x1b[Ka\x1b[m\x1b[Kb\r", "\x1b[01;31ma\x1b[mb\x1b[0m"),
            ("\x1b[38;5;8;48;2;8;8;8ma", "\x1b[38;5;8;48;2;8;8;8ma\x1b[0m"),
            ("\x1b[1;08ma\x1b[1A", r"a\u001b[1A"),
        ] {
            assert_eq!(printable(&keep_colors(line)), shown);
        }
    }

    #[test]
    fn json_keeps_its_meaning() {
        let text: String = ('\0'..'\u{2100}').collect();
        let shown = printable(&serde_json::to_string(&text).unwrap());
        assert!(!shown.contains(is_control));
        assert_eq!(serde_json::from_str::<String>(&shown).unwrap(), text);
    }

    #[test]
    fn an_unfinished_escape_sequence_hides_no_later_line() {
        let mut printed = Vec::<u8>::new();
        print_lines(&mut printed, ["one\u{1b}]0;title", "", "two"]).expect("a buffer");
        assert!(printed.starts_with(b"one") && printed.ends_with(b"\n\ntwo\n"));
    }
}
