//! Truncates text without cutting through any value of the payload. This protects the secrets that
//! [`crate::redaction`] does not cover: short ones, and those from an older node, which does not name them.

use std::sync::Arc;

use serde_json::Value;

/// How far a cut may move to reach the end of a line or a word.
const BOUNDARY_BYTES_MAX: usize = 1024;
/// The minimum length of a payload fragment that is removed at a cut. Shorter fragments occur in ordinary
/// text by chance.
const PART_BYTES_MIN: usize = 4;
/// The maximum length of a payload fragment that is removed at a cut. Longer fragments are treated as
/// ordinary data, because removing them could leave no text at all.
const PART_BYTES_MAX: usize = 16 * 1024;

/// Truncates text without splitting any of the payload's strings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cutter(Arc<str>);

impl Cutter {
    pub(crate) fn new(payload: &Value) -> Self {
        let (mut strings, mut pending) = (Vec::new(), vec![payload]);
        while let Some(value) = pending.pop() {
            match value {
                Value::String(text) => strings.push(text.as_str()),
                Value::Array(items) => pending.extend(items),
                Value::Object(fields) => pending.extend(fields.values()),
                _ => {}
            }
        }
        Self(strings.join("\u{ffff}").into())
    }

    pub(crate) fn from_json(payload: &str) -> Self {
        Self::new(&serde_json::from_str(payload).unwrap_or_default())
    }

    /// Trims a text whose beginning was cut off. The first partial line or word is dropped, because it may be
    /// the end of an encoded secret.
    pub(crate) fn after_cut<'t>(&self, text: &'t str) -> &'t str {
        let text = text.trim_start_matches(char::REPLACEMENT_CHARACTER);
        let near = &text[..text.floor_char_boundary(BOUNDARY_BYTES_MAX)];
        let boundary = near.find('\n').or_else(|| near.find([' ', '"', ',']));
        let text = &text[boundary.map_or(0, |at| at + 1)..];
        &text[self.longest_part(|bytes| &text[..text.floor_char_boundary(bytes)])..]
    }

    /// Returns at most `bytes_max` bytes from the beginning of a text.
    pub(crate) fn head<'t>(&self, text: &'t str, bytes_max: usize) -> &'t str {
        if text.len() <= bytes_max {
            return text;
        }
        let text = &text[..text.floor_char_boundary(bytes_max)];
        let end = |bytes| &text[text.ceil_char_boundary(text.len().saturating_sub(bytes))..];
        &text[..text.len() - self.longest_part(end)]
    }

    /// Returns the length of the payload fragment next to a cut. `part(n)` must return the `n` bytes closest
    /// to the cut.
    fn longest_part<'t>(&self, part: impl Fn(usize) -> &'t str) -> usize {
        let (mut found, mut missing) = (0, 2 * PART_BYTES_MAX);
        while found + 1 < missing {
            let middle = usize::midpoint(found, missing);
            if self.0.contains(part(middle)) {
                found = middle;
            } else {
                missing = middle;
            }
        }
        let bytes = part(found).len();
        if (PART_BYTES_MIN..=PART_BYTES_MAX).contains(&bytes) { bytes } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_cut_leaves_no_part_of_a_payload_value() {
        let report = "r".repeat(40_000);
        let cutter = Cutter::new(&json!({ "env": ["Bearer geheimnis-ü1", "one\ntwo\nthree"], "a": report }));
        for (text, expected) in [
            ("\u{fffd}imnis-ü1;more", ";more"),
            ("ne\ntwo\nthree\nmore", "\nmore"),
            ("imnis-%C3%BC1 more", "more"),
            ("half\nthe next line", "the next line"),
            (&report, &report),
            ("", ""),
        ] {
            assert_eq!(cutter.after_cut(text), expected);
        }
        assert_eq!(cutter.head("bad:geheimnis-ü1", 15), "bad:");
        assert_eq!(cutter.head("bad:geheimnis-ü1", 17), "bad:geheimnis-ü1");
    }
}
