//! Truncates outputs whose total size exceeds a limit. Fields named `stdout` or `stderr` are truncated first,
//! however deeply they are nested. The JSON is parsed only as far as needed to find these fields.

use alloc::{string::String, vec::Vec};

use orc_secret_forms::end_of_string;

use crate::model::ids::Json;

/// The candidate lengths for truncated stdout and stderr, in bytes. Truncation keeps the end of the text, and
/// uses the largest length at which all outputs fit.
const TAILS: [usize; 9] = [32_768, 16_384, 8_192, 4_096, 2_048, 1_024, 512, 128, 0];

/// The placeholder for an output that is too large even after truncation. An expression fails if it tries to
/// read one of the original fields from the placeholder.
const OMITTED_OUTPUT: &str = "{\"truncated\":true}";

/// Tries to shorten the `stdout` and `stderr` fields until the outputs total at most `bytes_max` bytes.
pub fn shorten_printed(outputs: &mut [&mut Json], bytes_max: usize) {
    shorten(outputs, bytes_max, Fields::Streams);
}

/// The same for the summaries of scripts, which keep their beginning.
pub(crate) fn shorten_summaries(outputs: &mut [&mut Json], bytes_max: usize) {
    shorten(outputs, bytes_max, Fields::Summaries);
}

#[derive(Clone, Copy, PartialEq)]
enum Fields {
    Streams,
    Summaries,
}

fn shorten(outputs: &mut [&mut Json], bytes_max: usize, fields: Fields) {
    let bytes = |outputs: &[&mut Json]| outputs.iter().map(|output| output.as_str().len()).sum::<usize>();
    for tail in TAILS {
        if bytes(outputs) <= bytes_max {
            return;
        }
        for output in outputs.iter_mut().filter(|output| output.as_str().len() > tail) {
            if let Some(shorter) = PrintedTextShortener::new(output.as_str(), tail).cut(fields) {
                **output = Json::from(shorter);
            }
        }
    }
}

/// Reduces the total size of the outputs to `bytes_max`. Shortens the `stdout` and `stderr` fields first,
/// then replaces the largest outputs with a placeholder.
pub(crate) fn fit_all(outputs: &mut [Json], bytes_max: usize) {
    shorten_printed(&mut outputs.iter_mut().collect::<Vec<_>>(), bytes_max);
    let mut bytes: usize = outputs.iter().map(|output| output.as_str().len()).sum();
    while bytes > bytes_max {
        let Some(largest) = outputs.iter_mut().max_by_key(|output| output.as_str().len()) else { return };
        if largest.as_str().len() <= OMITTED_OUTPUT.len() {
            return;
        }
        bytes -= largest.as_str().len() - OMITTED_OUTPUT.len();
        *largest = Json::from(OMITTED_OUTPUT);
    }
}

/// Returns the output, or the placeholder if it has more than `bytes_max` bytes.
pub(crate) fn within(output: &Json, bytes_max: usize) -> Json {
    let fits = output.as_str().len() <= bytes_max.max(OMITTED_OUTPUT.len());
    if fits { output.clone() } else { Json::from(OMITTED_OUTPUT) }
}

/// A JSON object or array that encloses the current position.
#[derive(Default)]
struct Container {
    is_object: bool,
    /// Whether a string in this container was truncated.
    cut: bool,
    /// Whether the container already has the field `truncated`.
    has_marker: bool,
    /// Whether the field `exitCode` has been read. In other outputs, `summary` is ordinary data.
    is_of_script: bool,
}

/// Copies JSON text while shortening some of its fields.
struct PrintedTextShortener<'t> {
    text: &'t str,
    /// The offset up to which `text` has been copied.
    copied: usize,
    out: String,
    tail: usize,
    stack: Vec<Container>,
    changed: bool,
}

impl<'t> PrintedTextShortener<'t> {
    fn new(text: &'t str, tail: usize) -> Self {
        PrintedTextShortener { text, copied: 0, out: String::new(), tail, stack: Vec::new(), changed: false }
    }

    /// Returns the truncated JSON, or `None` if there was nothing to truncate.
    fn cut(mut self, fields: Fields) -> Option<String> {
        let bytes = self.text.as_bytes();
        let (mut at, mut key) = (0, None);
        while let Some(byte) = bytes.get(at) {
            match byte {
                b'"' => {
                    let end = end_of_string(bytes, at)?;
                    let content = &self.text[at + 1..end];
                    let in_object = self.stack.last().is_some_and(|container| container.is_object);
                    let is_of_script = self.stack.last().is_some_and(|container| container.is_of_script);
                    match key {
                        None if in_object => key = Some(content),
                        Some(_) if content.len() <= self.tail => {}
                        Some("stdout" | "stderr") if fields == Fields::Streams => {
                            self.remove(at + 1, self.boundary(at + 1, end, content.len() - self.tail));
                        }
                        Some("summary") if fields == Fields::Summaries && is_of_script => {
                            self.remove(self.boundary(at + 1, end, self.tail), end);
                        }
                        Some(_) | None => {}
                    }
                    at = end;
                }
                b'{' | b'[' => {
                    self.stack.push(Container { is_object: *byte == b'{', ..Container::default() });
                    key = None;
                }
                b'}' | b']' => {
                    let container = self.stack.pop()?;
                    if container.cut && !container.has_marker {
                        self.copy(at);
                        self.out.push_str(",\"truncated\":true");
                    }
                    key = None;
                }
                b',' => key = None,
                b':' => {
                    if let Some(container) = self.stack.last_mut() {
                        container.has_marker |= key == Some("truncated");
                        container.is_of_script |= key == Some("exitCode");
                    }
                }
                _ => {}
            }
            at += 1;
        }
        self.copy(self.text.len());
        self.changed.then_some(self.out)
    }

    fn copy(&mut self, upto: usize) {
        self.out.push_str(&self.text[self.copied..upto]);
        self.copied = upto;
    }

    /// The position after at least `earliest` bytes of a string's content that splits no character.
    fn boundary(&self, begin: usize, end: usize, earliest: usize) -> usize {
        let content = &self.text.as_bytes()[begin..end];
        let mut kept = 0;
        while kept < earliest {
            kept += character(&content[kept..]);
        }
        let mut kept = begin + kept.min(content.len());
        while !self.text.is_char_boundary(kept) {
            kept += 1;
        }
        kept
    }

    fn remove(&mut self, begin: usize, end: usize) {
        self.copy(begin);
        self.copied = end;
        self.changed = true;
        if let Some(container) = self.stack.last_mut() {
            container.cut = true;
        }
    }
}

/// The length of the first character in bytes, whether it is an escape sequence or plain UTF-8.
fn character(content: &[u8]) -> usize {
    match content {
        // Characters above U+FFFF are written as two escapes.
        [b'\\', b'u', b'd' | b'D', b'8' | b'9' | b'a' | b'b' | b'A' | b'B', _, _, b'\\', b'u', ..] => 12,
        [b'\\', b'u', ..] => 6,
        [b'\\', ..] => 2,
        [0xF0..=0xFF, ..] => 4,
        [0xE0..=0xEF, ..] => 3,
        [0xC0..=0xDF, ..] => 2,
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::{format, vec};

    fn cut(text: &str, tail: usize) -> Option<String> {
        PrintedTextShortener::new(text, tail).cut(Fields::Streams)
    }

    #[test]
    fn only_stdout_and_stderr_are_truncated_at_any_depth() {
        let check =
            |text: &str, expected: Option<&str>| assert_eq!(cut(text, 3).as_deref(), expected, "{text}");
        check(
            r#"{"rows":1,"stdout":"abcdef","stderr":"xyz"}"#,
            Some(r#"{"rows":1,"stdout":"def","stderr":"xyz","truncated":true}"#),
        );
        check(r#"{"truncated":true,"stdout":"abcdef"}"#, Some(r#"{"truncated":true,"stdout":"def"}"#));
        check(r#"{"stdout":"abcdef","truncated":true}"#, Some(r#"{"stdout":"def","truncated":true}"#));
        check(
            r#"[{"a":{"stdout":"abcdef"},"b":[1]}]"#,
            Some(r#"[{"a":{"stdout":"def","truncated":true},"b":[1]}]"#),
        );
        check(r#"{"notes":"stdout","text":"abcdef"}"#, None);
        check(r#"{"stdout":["abcdef"],"x":{"y":"stdout","z":"abcdef"}}"#, None);
        check(r#"{"a\"stdout":"abcdef","b":"\\"}"#, None);
        check(r#"["stdout","abcdef"]"#, None);
        check(r#""abcdef""#, None);
    }

    #[test]
    fn only_the_summary_of_a_script_is_cut() {
        let text = r#"[{"exitCode":0,"summary":"a\nbc"},{"summary":"data"}]"#;
        assert_eq!(
            PrintedTextShortener::new(text, 2).cut(Fields::Summaries).as_deref(),
            Some(r#"[{"exitCode":0,"summary":"a\n","truncated":true},{"summary":"data"}]"#)
        );
        assert_eq!(cut(text, 2), None);
    }

    #[test]
    fn no_character_is_cut_in_two() {
        for (content, tail, expected) in [
            (r"ab\n\tc", 2, r"c"),
            (r"ab\n\tc", 3, r"\tc"),
            (r"a\u00e9b", 4, "b"),
            (r"\ud83d\ude00x", 8, "x"),
            ("aéb", 2, "b"),
            ("😀b", 4, "b"),
            (r#"\"\\"#, 3, r"\\"),
            ("abc", 0, ""),
        ] {
            let text = format!("{{\"stdout\":\"{content}\"}}");
            let expected = format!("{{\"stdout\":\"{expected}\",\"truncated\":true}}");
            assert_eq!(cut(&text, tail), Some(expected), "{content}");
        }
    }

    #[test]
    fn invalid_json_causes_no_panic() {
        for text in ["", "{", "}", "\"", r#"{"stdout":"ab\"#, r#"{"stdout":"abcdef""#, "{]}", "\\é\""] {
            cut(text, 0);
        }
        assert_eq!(cut(r#"{"stdout":"\é\é"}"#, 1).as_deref(), Some(r#"{"stdout":"","truncated":true}"#));
    }

    #[test]
    fn outputs_are_shortened_only_as_much_as_needed() {
        let printed = |count: usize| Json::from(format!("{{\"stdout\":\"{}\"}}", "x".repeat(count)));
        let data = |count: usize| Json::from(format!("\"{}\"", "y".repeat(count)));
        let lengths =
            |outputs: &[Json]| outputs.iter().map(|output| output.as_str().len()).collect::<Vec<_>>();
        let mut outputs = vec![printed(100_000), printed(10), data(1_000)];
        fit_all(&mut outputs, 200_000);
        assert_eq!(lengths(&outputs), [100_013, 23, 1_002], "all fits");
        fit_all(&mut outputs, 20_000);
        assert_eq!(lengths(&outputs), [16_384 + 30, 23, 1_002]);
        fit_all(&mut outputs, 900);
        assert_eq!(lengths(&outputs), [30, 30, 18], "every output has the minimum length");
        assert_eq!(outputs[2].as_str(), OMITTED_OUTPUT);
    }
}
