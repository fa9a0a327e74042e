//! Turns bytes into lines of plain text.

use std::borrow::Cow;
use std::io::BufRead;

/// A line of more than twice this size loses its middle. Its start can name a test, and its end is the latest
/// text.
const HALF_BYTES: usize = 8000;

/// A kept line. The first line of a log has the number 1.
#[derive(Debug, Clone)]
pub(super) struct Line {
    pub number: u64,
    pub text: String,
}

/// Holds the line that the latest piece left open.
#[derive(Default)]
pub(super) struct Splitter {
    pub open: Vec<u8>,
}

impl Splitter {
    pub fn split(&mut self, mut bytes: &[u8], mut read: impl FnMut(&str)) {
        while !bytes.is_empty() {
            let start = bytes;
            let piece = &start[..bytes.skip_until(b'\n').expect("reading a slice cannot fail")];
            let Some(line) = piece.strip_suffix(b"\n") else { return self.hold(piece) };
            if self.has_open_line() {
                self.hold(line);
                read(&decoded(&self.open));
                self.open.clear();
            } else {
                read(&decoded(line));
            }
        }
    }

    pub fn has_open_line(&self) -> bool {
        !self.open.is_empty()
    }

    /// Drops only bytes that `decoded` would drop, so the result does not depend on the size of the pieces.
    fn hold(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(HALF_BYTES) {
            self.open.extend_from_slice(chunk);
            if self.open.len() > 3 * HALF_BYTES {
                self.open.drain(HALF_BYTES + 1..self.open.len() - HALF_BYTES);
            }
        }
    }
}

fn decoded(line: &[u8]) -> Cow<'_, str> {
    if line.len() <= 2 * HALF_BYTES {
        // `from_utf8` is several times faster than the lossy form.
        return str::from_utf8(line).map_or_else(|_| String::from_utf8_lossy(line), Cow::Borrowed);
    }
    let [start, end] = [&line[..HALF_BYTES], &line[line.len() - HALF_BYTES..]].map(String::from_utf8_lossy);
    format!("{}…{}", start.trim_end_matches('\u{fffd}'), end.trim_start_matches('\u{fffd}')).into()
}

pub(super) fn shortened(line: &str) -> Cow<'_, str> {
    if line.len() <= 2 * HALF_BYTES { line.into() } else { decoded(line.as_bytes()) }
}

/// The start of `text` in at most `bytes_max` bytes, with `…` after a cut.
pub(super) fn clipped(text: &str, bytes_max: usize) -> Cow<'_, str> {
    if text.len() <= bytes_max {
        return text.into();
    }
    format!("{}…", &text[..text.floor_char_boundary(bytes_max - '…'.len_utf8())]).into()
}

/// Drops the timestamp, colours and overwritten parts of one line.
pub fn plain(line: &str) -> Cow<'_, str> {
    let mut text = String::new();
    plain_in(line, &mut text).map_or(Cow::Owned(text), Cow::Borrowed)
}

/// Returns the plain text if it is a slice of `line`, and otherwise writes it to `text`.
pub(super) fn plain_in<'a>(line: &'a str, text: &mut String) -> Option<&'a str> {
    let line = without_timestamp(line.trim_start_matches('\u{feff}')).trim_end_matches('\r');
    // A fold has no early exit, which lets the compiler use vector instructions.
    if !line.bytes().fold(false, |found, byte| found | is_control(byte)) {
        return Some(line);
    }
    for part in line.rsplit('\r') {
        text.clear();
        let mut rest = part;
        while let Some(at) = rest.bytes().position(is_control) {
            text.push_str(&rest[..at]);
            rest = after_control(&rest[at..]);
        }
        text.push_str(rest);
        if text.starts_with("section_start:") || text.starts_with("section_end:") {
            text.clear();
        }
        if !text.is_empty() {
            break;
        }
    }
    None
}

/// Whether the line has GitLab's marker for the end of the job's own script.
pub(super) fn ends_gitlab_script(line: &str) -> bool {
    line.contains("section_end:")
        && line.split('\r').any(|part| part.contains("section_end:") && part.ends_with(":step_script"))
}

fn without_timestamp(line: &str) -> &str {
    let Some(rest) = after_shape(line, "0000-00-00T00:00:00") else { return line };
    let rest = rest.trim_start_matches(|c: char| c == '.' || c.is_ascii_digit());
    let Some(rest) = rest.strip_prefix("Z ") else {
        return if matches!(rest, "Z" | "Z\r") { "" } else { line };
    };
    // GitLab adds the number and the kind of the stream.
    ["00O ", "00E ", "00O+", "00E+"].iter().find_map(|shape| after_shape(rest, shape)).unwrap_or(rest)
}

/// The text after a prefix like `shape`, where `0` stands for any digit.
fn after_shape<'a>(text: &'a str, shape: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(shape.len())?;
    let fits = |(byte, wanted): (u8, u8)| if wanted == b'0' { byte.is_ascii_digit() } else { byte == wanted };
    start.bytes().zip(shape.bytes()).all(fits).then_some(rest)
}

fn is_control(byte: u8) -> bool {
    byte < b' ' && byte != b'\t'
}

/// Skips the control character or the escape sequence at the start of `text`.
fn after_control(text: &str) -> &str {
    let (rest, last) = match text.as_bytes() {
        [0x1b, b'[', rest @ ..] => (&text[2..], rest.iter().position(|byte| (b'@'..=b'~').contains(byte))),
        // A title or a link ends with a bell, or with the escape sequence `ESC \`.
        [0x1b, b']', ..] => return text[2..].trim_start_matches(|c| c != '\x07' && c != '\x1b'),
        [0x1b, rest @ ..] => (&text[1..], rest.iter().position(|byte| (b'0'..=b'~').contains(byte))),
        _ => return &text[1..],
    };
    last.map_or("", |last| &rest[last + 1..])
}
