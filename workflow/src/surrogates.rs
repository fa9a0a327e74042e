//! Repairs JSON that contains half of a UTF-16 surrogate pair. JavaScript writes such JSON when a string is
//! cut in the middle of an emoji. UTF-8 cannot represent a lone surrogate.

use std::borrow::Cow;

/// Replaces the escape of each lone surrogate by `\ufffd`. All other bytes stay as they are.
pub fn replace_lone(json: &str) -> Cow<'_, str> {
    let code_unit = |at: usize| u16::from_str_radix(json.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
    let (mut repaired, mut escape_end) = (Cow::Borrowed(json), 0);
    for (at, _) in json.match_indices('\\') {
        if at < escape_end {
            continue;
        }
        escape_end = at + 2;
        match code_unit(at) {
            Some(0xD800..0xDC00) if matches!(code_unit(at + 6), Some(0xDC00..0xE000)) => escape_end = at + 12,
            Some(0xD800..0xE000) => repaired.to_mut().replace_range(at..at + 6, r"\ufffd"),
            _ => {}
        }
    }
    repaired
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lone_surrogates_are_replaced() {
        for (json, expected) in [
            (r#""a\ud83d""#, r#""a\ufffd""#),
            (r#""\uDE00\ud83d\ud83d\ude00""#, r#""\ufffd\ufffd\ud83d\ude00""#),
            (r#""\\ud83d\\\ud83d\n""#, r#""\\ud83d\\\ufffd\n""#),
            (r#""\u00e4\näää\"#, r#""\u00e4\näää\"#),
        ] {
            assert_eq!(replace_lone(json), expected);
        }
    }
}
