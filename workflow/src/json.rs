//! Parses JSON without rounding long integers. Such integers are usually ids, so they become strings that
//! keep every digit. Script outputs follow the same rule.

pub use orc_internal::json_text::parse_stored;
use orc_internal::json_text::{self, token_length};
use serde::de::IgnoredAny;
use serde_json::Value;

/// Parses JSON. An integer becomes a string if parsing would change its digits, and so does a number that is too large
/// for a double. Rejects [`json_text::RESERVED_KEY`].
pub fn parse(text: &str) -> serde_json::Result<Value> {
    json_text::check(text)?;
    let (mut quoted, mut copied, mut at) = (String::new(), 0, 0);
    while let Some(byte) = text.as_bytes().get(at) {
        let start = at;
        at += token_length(&text[at..]);
        let token = &text[start..at];
        if matches!(byte, b'-' | b'0'..=b'9') && (is_long_integer(token) || overflows_double(token)) {
            quoted.extend([&text[copied..start], "\"", token, "\""]);
            copied = at;
        }
    }
    if copied == 0 {
        return serde_json::from_str(text);
    }
    // Validate the original text, because quoting the long integers could hide a syntax error.
    serde_json::from_str::<IgnoredAny>(text)?;
    serde_json::from_str(&(quoted + &text[copied..]))
}

/// Whether the text is an integer that does not fit in 64 bits and would lose digits as a double.
pub(crate) fn is_long_integer(text: &str) -> bool {
    text.strip_prefix('-').unwrap_or(text).bytes().all(|byte| byte.is_ascii_digit())
        && text.parse::<i64>().is_err()
        && text.parse::<u64>().is_err()
        && text.parse::<f64>().is_ok_and(|double| double.to_string() != text)
}

fn overflows_double(number: &str) -> bool {
    number.contains(['e', 'E', '.']) && number.parse::<f64>().is_ok_and(f64::is_infinite)
}

/// Estimates the memory of a parsed value, which can be 80 times the length of its text.
pub(crate) fn memory_bytes(value: &Value) -> usize {
    /// A map allocates room for eleven entries at once.
    const MAP_BYTES: usize = 640;
    let inside = match value {
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(memory_bytes).sum(),
        Value::Object(map) => {
            let entries =
                map.iter().map(|(key, value)| size_of::<String>() + key.len() + memory_bytes(value));
            MAP_BYTES + entries.sum::<usize>()
        }
    };
    size_of::<Value>() + inside
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_number_beyond_a_double_keeps_its_text_and_its_neighbours() {
        assert_eq!(parse("[1e999, -1.5E+400, 1e308, 2]").unwrap(), json!(["1e999", "-1.5E+400", 1e308, 2]));
        assert!(parse("[1.e999]").is_err());
    }

    #[test]
    fn integers_beyond_64_bits_keep_their_digits() {
        let long = "12345678901234567890123";
        let text =
            format!(r#"[{long}, {{"é\"{long}": -{long}}}, 18446744073709551615, 100000000000000000000]"#);
        let expected = json!([long, {format!("é\"{long}"): format!("-{long}")}, u64::MAX, 1e20]);
        assert_eq!(parse(&text).expect("valid JSON"), expected);
        assert!(parse(&format!("0.{long}")).expect("valid JSON").is_f64());
        assert!(parse(&format!("{{{long}: 1}}")).is_err());
    }

    #[test]
    fn the_reserved_key_is_rejected() {
        let error = parse(r#"[{"$serde_json::private::RawValue": "1"}]"#).unwrap_err();
        assert!(error.to_string().contains("is reserved"), "{error}");
    }
}
