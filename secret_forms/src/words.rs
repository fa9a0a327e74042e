//! Finds the masked values that are too short to search for inside other words.

use alloc::{collections::BTreeSet, string::String, vec::Vec};
use core::ops::Range;

use super::{DecodedText, ESC, SECRET_BYTES_MIN, as_parsed};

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

    /// Returns each value that is no part of a longer word, with its place. The word may be escaped or coloured, or
    /// stand in a text that is encoded as base64.
    pub fn find(&self, text: &str) -> Vec<(Range<usize>, &str)> {
        if self.is_empty() {
            return Vec::new();
        }
        let mut found = self.find_plain(text);
        found.extend(self.find_in_base64(text));
        if text.contains(['\\', '%', '&', '+', char::from(ESC)]) {
            let decoded = DecodedText::of(text).without_colours().unescaped().without_colours();
            let mut offset = 0;
            for chunk in decoded.bytes.utf8_chunks() {
                for (place, word) in self.find_plain(chunk.valid()) {
                    let place = decoded.place(text, offset + place.start..offset + place.end);
                    // A colour code after a word belongs to its decoded place.
                    found.extend(
                        place
                            .filter(|place| {
                                !text[place.clone()].starts_with(word)
                                    || !may_precede_word(&text[..place.start])
                            })
                            .map(|place| (place, word)),
                    );
                }
                offset += chunk.valid().len() + chunk.invalid().len();
            }
        }
        found
    }

    /// The base64 of a short value occurs everywhere by chance, so the search decodes the text instead.
    fn find_in_base64(&self, text: &str) -> Vec<(Range<usize>, &str)> {
        let (mut found, mut end) = (Vec::new(), 0);
        for (start, _) in text.char_indices() {
            if start < end || !may_precede_word(&text[..start]) {
                continue;
            }
            let (length, decoded) = read_base64(&text[start..]);
            end = start + length;
            let word = decoded.and_then(|decoded| self.find_plain(&decoded).pop());
            found.extend(word.map(|(_, word)| (start..end, word)));
        }
        found
    }

    fn find_plain(&self, text: &str) -> Vec<(Range<usize>, &str)> {
        let mut found = Vec::new();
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

/// Returns the length of the base64 with which `text` begins, and its content if that is a readable text.
fn read_base64(text: &str) -> (usize, Option<String>) {
    let sextets = text.bytes().map_while(|letter| match letter {
        b'A'..=b'Z' => Some(letter - b'A'),
        b'a'..=b'z' => Some(letter - b'a' + 26),
        b'0'..=b'9' => Some(letter - b'0' + 52),
        b'+' | b'-' => Some(62),
        b'/' | b'_' => Some(63),
        _ => None,
    });
    let (mut bytes, mut bits, mut length) = (Vec::new(), 0_u32, 0);
    for sextet in sextets {
        (bits, length) = ((bits << 6) | u32::from(sextet), length + 1);
        if length % 4 != 1 {
            bytes.push((bits >> (length * 6 % 8)).to_le_bytes()[0]);
        }
    }
    let is_complete = length % 4 != 1 && bits % (1 << (length * 6 % 8)) == 0;
    let is_readable =
        |text: &String| text.chars().all(|letter| !letter.is_control() || letter.is_ascii_whitespace());
    (length, String::from_utf8(bytes).ok().filter(|text| is_complete && is_readable(text)))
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
            ("ab", "YWI= k=YWIK Basic dXNlcjphYg==", 3),
            ("ab", "bGFiZWw= YWIx xYWI=", 0),
            ("a/b", r"k=a%2Fb a\/b xa%2Fb", 2),
            ("é", r"%C3%A9 %FF \u00e9", 2),
            ("ab", "a\x1b[1mb", 1),
            ("},", "a },", 0),
            ("long", "long", 0),
        ] {
            assert_eq!(Words::of([mask]).find(text).len(), count, "{mask} in {text}");
        }
    }
}
