//! Parses the JSON of other programs, and splits JSON text for code that replaces single values and keeps all
//! other bytes.

use serde::Serialize;
use serde::de::{DeserializeOwned, Error};
use serde_json::Value;

/// `serde_json` parses the string under this key as JSON, and counts its depth from zero. Nested uses of the key
/// therefore overflow the stack, which aborts the process.
///
/// This happens whenever a [`Value`] is deserialized, from any format, or is made from raw JSON. Code that parses
/// outside text, or turns it into keys, must reject the key. Stored JSON goes through [`parse_stored`].
pub const RESERVED_KEY: &str = "$serde_json::private::RawValue";

/// Like `serde_json::from_slice`, but rejects [`RESERVED_KEY`].
///
/// # Errors
/// Fails if the text is not JSON, or has that key.
pub fn parse(json: impl AsRef<[u8]>) -> serde_json::Result<Value> {
    let text = str::from_utf8(json.as_ref()).map_err(serde_json::Error::custom)?;
    check(text)?;
    serde_json::from_str(text)
}

/// Like [`parse`], for a type that contains a [`Value`].
///
/// # Errors
/// Fails if the text is not the JSON of that type, or has [`RESERVED_KEY`].
pub fn parse_as<T: DeserializeOwned>(json: &[u8]) -> serde_json::Result<T> {
    check(&String::from_utf8_lossy(json))?;
    serde_json::from_slice(json)
}

/// Like `serde_json::from_str`, for JSON that an earlier release may have stored with [`RESERVED_KEY`]. That key is
/// read with `_` at its end, so the rest of the text keeps its meaning.
///
/// # Errors
/// Fails if the text is not the JSON of that type.
pub fn parse_stored<T: DeserializeOwned>(text: &str) -> serde_json::Result<T> {
    let (mut renamed, mut copied) = (String::new(), 0);
    for end in reserved_key_ends(text) {
        renamed.extend([&text[copied..end], "_"]);
        copied = end;
    }
    if copied == 0 { serde_json::from_str(text) } else { serde_json::from_str(&(renamed + &text[copied..])) }
}

/// Like [`parse_stored`], for a type that contains stored JSON.
///
/// # Errors
/// Fails if the value has no JSON form.
pub fn stored_to_value<T: Serialize>(value: &T) -> serde_json::Result<Value> {
    parse_stored(&serde_json::to_string(value)?)
}

/// Like `serde_json::to_value`, for a type that contains raw JSON.
///
/// # Errors
/// Fails if the value has no JSON form, or has [`RESERVED_KEY`].
pub fn to_value<T: Serialize>(value: &T) -> serde_json::Result<Value> {
    check(&serde_json::to_string(value)?)?;
    serde_json::to_value(value)
}

/// Whether [`parse`] accepts the text. Replaces the check of `contentMediaType` in a JSON Schema.
#[must_use]
pub fn is_json(text: &str) -> bool {
    parse(text).is_ok()
}

/// Checks JSON text before it is parsed.
///
/// # Errors
/// Fails if an object has [`RESERVED_KEY`].
pub fn check(text: &str) -> serde_json::Result<()> {
    if has_reserved_key(text) { Err(serde_json::Error::custom(reserved_key_message())) } else { Ok(()) }
}

/// The error message for [`RESERVED_KEY`].
#[must_use]
pub fn reserved_key_message() -> String {
    format!("the key `{RESERVED_KEY}` is reserved: rename it")
}

/// Whether an object has [`RESERVED_KEY`], with or without escapes.
#[must_use]
pub fn has_reserved_key(text: &str) -> bool {
    !reserved_key_ends(text).is_empty()
}

/// The place of the closing quote of each [`RESERVED_KEY`].
fn reserved_key_ends(text: &str) -> Vec<usize> {
    let (mut ends, mut at) = (Vec::new(), 0);
    if !text.contains(RESERVED_KEY) && !text.contains("\\u00") {
        return ends;
    }
    while let Some(start) = text[at..].find('"').map(|offset| at + offset) {
        at = start + token_length(&text[start..]);
        if at - start > RESERVED_KEY.len()
            && text[at..].trim_ascii_start().starts_with(':')
            && serde_json::from_str::<String>(&text[start..at]).is_ok_and(|key| key == RESERVED_KEY)
        {
            ends.push(at - 1);
        }
    }
    ends
}

/// The length of the string, number or other character at the start of `text`.
#[inline]
pub fn token_length(text: &str) -> usize {
    let mut is_escaped = false;
    let ends_string = |byte| {
        let ends = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        ends
    };
    match text.chars().next() {
        Some('"') => text.bytes().skip(1).position(ends_string).map_or(text.len(), |end| end + 2),
        Some('-' | '0'..='9') => text.bytes().take_while(|byte| b"0123456789+-.eE".contains(byte)).count(),
        other => other.map_or(0, char::len_utf8),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserved_key_is_rejected_only_as_a_key() {
        for (template, is_accepted) in [
            (r#"{"KEY": "1"}"#, false),
            (r#"["\"", {"a": 1, "KEY" : "1"}]"#, false),
            (r#"{"a": "KEY"}"#, true),
            (r#"{"a": "{\"KEY\": 1}"}"#, true),
            (r#"{"KEYs": 1}"#, true),
        ] {
            for key in [RESERVED_KEY.to_owned(), RESERVED_KEY.replace('R', "\\u0052")] {
                let text = template.replace("KEY", &key);
                assert_eq!(parse(&text).is_ok(), is_accepted, "{text}");
                assert_eq!(parse_as::<Value>(text.as_bytes()).is_ok(), is_accepted, "{text}");
                let raw: orc_api::Raw = serde_json::from_str(&text).unwrap();
                assert_eq!(to_value(&raw).is_ok(), is_accepted, "{text}");
            }
        }
    }

    #[test]
    fn json_inside_strings_does_not_overflow_the_stack() {
        let (open, close) = ("[".repeat(120), "]".repeat(120));
        let text = (0..140).fold("0".to_owned(), |inner, _| {
            let inner = inner.replace('\\', "\\u005c").replace('"', "\\u0022");
            format!(r#"{{"{RESERVED_KEY}":"{open}{inner}{close}"}}"#)
        });
        assert!(parse(&text).is_err());
        let stored: Value = parse_stored(&format!(r#"{{"a": {text}, "b": {text}, "c": 1}}"#)).unwrap();
        assert!(stored["b"][format!("{RESERVED_KEY}_")].is_string() && stored["c"] == 1);
    }
}
