//! Finds the masked values that are too short to search for inside other words.

use alloc::{collections::BTreeSet, string::String, vec::Vec};
use core::ops::Range;

use super::{SECRET_BYTES_MIN, as_parsed};

/// The longest colour code that is recognized in front of a word.
const CODE_BYTES_MAX: usize = 32;

/// The short ones among some masked values.
#[derive(Default)]
pub struct Words(BTreeSet<String>);

impl Words {
    pub fn of<'v>(masks: impl IntoIterator<Item = &'v str>) -> Words {
        let parsed = masks.into_iter().map(|mask| as_parsed(mask.trim()));
        let is_word = |text: &String| text.len() < SECRET_BYTES_MIN && text.contains(char::is_alphanumeric);
        Words(parsed.filter(is_word).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, text: &str) -> bool {
        self.0.contains(text)
    }

    /// Returns each value that is no part of a longer word, with its place.
    pub fn find(&self, text: &str) -> Vec<(Range<usize>, &str)> {
        let mut found = Vec::new();
        if self.is_empty() {
            return found;
        }
        for (start, _) in text.char_indices() {
            for end in start + 1..start + SECRET_BYTES_MIN {
                if let Some(word) = text.get(start..end).and_then(|part| self.0.get(part))
                    && !text[end..].starts_with(char::is_alphanumeric)
                    && may_precede_word(&text[..start])
                {
                    found.push((start..end, word.as_str()));
                }
            }
        }
        found
    }
}

/// Escapes and colour codes end with a letter or a digit, but separate words too.
fn may_precede_word(text: &str) -> bool {
    let near = &text.as_bytes()[text.len().saturating_sub(CODE_BYTES_MAX)..];
    match near {
        _ if is_inside_code(near) => false,
        [.., b'\\', b'n' | b'r' | b't'] => true,
        [.., b'%', high, low] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => true,
        [before @ .., b'm' | b'K'] if is_inside_code(before) => true,
        _ => !text.ends_with(char::is_alphanumeric),
    }
}

fn is_inside_code(before: &[u8]) -> bool {
    let last = before.iter().rposition(|byte| !matches!(*byte, b'0'..=b';'));
    last.is_some_and(|last| before[..=last].ends_with(b"\x1b["))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_value_is_found_only_as_a_whole_word() {
        for (mask, text, count) in [
            ("ab", "ab, a=ab /ab_x", 3),
            ("ab", "label ab1 éab", 0),
            ("ab", r"a\nab k%3Dab", 2),
            ("1", "\x1b[1;31m1\x1b[0m 11", 1),
            ("é", "é éé", 1),
            (r#""ab""#, "ab", 1),
            ("},", "a },", 0),
            ("long", "long", 0),
        ] {
            assert_eq!(Words::of([mask]).find(text).len(), count, "{mask} in {text}");
        }
    }
}
