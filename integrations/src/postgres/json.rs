//! Rewrites the valid JSON that PostgreSQL rejects. One such value would otherwise stop the projection for good.

use std::borrow::Cow;

use orc_internal::json_text::token_length;

/// The type `numeric` allows more, but `1e100000` would be returned to readers with all its digits.
const NUMBER_DIGITS_MAX: usize = 1_000;
/// The server's parser is recursive, and its stack is limited.
const DEPTH_MAX: usize = 200;

/// Replaces the character U+0000, which `text` cannot hold, by U+FFFD.
pub(super) fn storable_text(text: &str) -> Cow<'_, str> {
    if text.contains('\0') { text.replace('\0', "\u{fffd}").into() } else { text.into() }
}

/// Replaces U+0000 and unpaired surrogates by U+FFFD. A huge number or a deeply nested value becomes a string
/// that holds its JSON text. `json` must be valid.
pub(super) fn storable(json: &str) -> Cow<'_, str> {
    let bytes = json.as_bytes();
    let (mut result, mut copied) = (String::new(), 0);
    let mut replace = |start: usize, end: usize, text: &str| {
        result.extend([&json[copied..start], text]);
        copied = end;
    };
    let quoted = |start: usize, end: usize| serde_json::Value::from(&json[start..end]).to_string();
    let (mut at, mut depth) = (0, 0);
    while let Some(byte) = bytes.get(at) {
        let start = at;
        at += 1;
        match byte {
            b'"' => at = string_end(json, start, |bad| replace(bad, bad + 6, "\u{fffd}")),
            b'[' | b'{' if depth == DEPTH_MAX => {
                at = nested_end(json, start);
                replace(start, at, &quoted(start, at));
            }
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            b'-' | b'0'..=b'9' => {
                at = start + token_length(&json[start..]);
                if is_huge(&json[start..at]) {
                    replace(start, at, &quoted(start, at));
                }
            }
            _ => {}
        }
    }
    if copied == 0 { json.into() } else { (result + &json[copied..]).into() }
}

/// Returns the position after the string that begins at `start`. Calls `on_bad` with the position of each
/// `\uXXXX` that PostgreSQL rejects.
fn string_end(json: &str, start: usize, mut on_bad: impl FnMut(usize)) -> usize {
    let code = |at: usize| u16::from_str_radix(json.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
    let mut at = start + 1;
    while let Some(byte) = json.as_bytes().get(at) {
        at += match byte {
            b'"' => return at + 1,
            b'\\' => match (code(at), code(at + 6)) {
                (Some(0xD800..=0xDBFF), Some(0xDC00..=0xDFFF)) => 12,
                (Some(0 | 0xD800..=0xDFFF), _) => {
                    on_bad(at);
                    6
                }
                _ => 2,
            },
            _ => 1,
        };
    }
    json.len()
}

/// Returns the position after the array or object that begins at `start`.
fn nested_end(json: &str, start: usize) -> usize {
    let (mut at, mut depth) = (start + 1, 1);
    while let Some(byte) = json.as_bytes().get(at).filter(|_| depth > 0) {
        match byte {
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        at += token_length(&json[at..]);
    }
    at
}

fn is_huge(number: &str) -> bool {
    let (digits, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let shift = exponent.trim_start_matches(['+', '-']).parse().unwrap_or(usize::MAX);
    digits.len().saturating_add(shift) > NUMBER_DIGITS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_postgresql_rejects_is_rewritten() {
        let unchanged = [
            r#"{"a": [1, -2.5e-300, 18446744073709551616, true, false, null], "é": "\u00e9é\"\n"}"#,
            r#""\\u0000 \ud83d\ude00 1e99999 [[[""#,
        ];
        for json in unchanged {
            assert!(matches!(storable(json), Cow::Borrowed(_)), "{json}");
        }
        let rewritten = [
            (r#"{"\u0000":"a\\\u0000b"}"#, "{\"\u{fffd}\":\"a\\\\\u{fffd}b\"}"),
            (r#""\ud83d \ude00\ud83d\ud83d\ude00""#, "\"\u{fffd} \u{fffd}\u{fffd}\\ud83d\\ude00\""),
            ("[1e999999,-1E-20000, 2]", r#"["1e999999","-1E-20000", 2]"#),
            ("0e99999999999999999999999", r#""0e99999999999999999999999""#),
        ];
        for (json, expected) in rewritten {
            assert_eq!(storable(json), expected);
        }
    }

    #[test]
    fn a_value_that_is_nested_too_deeply_becomes_a_string() {
        let nest = |inner: &str| format!("{}{inner}{}", "[".repeat(DEPTH_MAX), "]".repeat(DEPTH_MAX));
        assert_eq!(storable(&nest(r#"{"]\u0000":[]},1"#)), nest(r#""{\"]\\u0000\":[]}",1"#));
    }
}
