//! Shortens texts. [`crate::redaction`] comes first, and the node hides the pieces of secrets that only it knows.

use orc_internal::redaction::CUT_MARK;

/// How far a cut may move to reach the end of a line or a word.
const BOUNDARY_BYTES_MAX: usize = 1024;

/// Drops the first partial line or word of a text whose beginning was cut off.
pub(crate) fn from_boundary(text: &str) -> &str {
    let text = text.trim_start_matches(char::REPLACEMENT_CHARACTER);
    let near = &text[..text.floor_char_boundary(BOUNDARY_BYTES_MAX)];
    let boundary = near.find('\n').or_else(|| near.find([' ', '"', ',']));
    &text[boundary.map_or(0, |at| at + 1)..]
}

/// Quotes at most `bytes_max` bytes from the beginning of a text, and marks the cut for the node.
pub(crate) fn head(text: &str, bytes_max: usize) -> String {
    let mark = if text.len() > bytes_max { CUT_MARK } else { "" };
    [&text[..text.floor_char_boundary(bytes_max)], mark].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tail_begins_with_a_line_or_a_word() {
        for (text, expected) in [("\u{fffd}a;b", "a;b"), ("a b", "b"), ("a b\nc d", "c d"), ("", "")] {
            assert_eq!(from_boundary(text), expected);
        }
    }

    #[test]
    fn only_a_shortened_quote_is_marked() {
        assert_eq!([head("aü", 2), head("aü", 3)], ["a…", "aü"]);
    }
}
