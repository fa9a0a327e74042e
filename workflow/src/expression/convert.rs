//! Type conversions used by operators, functions, templates and the inputs of child workflows.
//! `docs/reference/expressions.md` documents these conversions for users.
//!
//! Script output has no types. Values such as `0.90` and `007` are stored as strings but can be used as
//! numbers. Values that are stored as numbers or booleans can also be used as strings.

use serde_json::{Number as JsonNumber, Value};

/// A number in a calculation or comparison. Integers are exact, even where a double would round them.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Number {
    Integer(i128),
    Double(f64),
}

impl Number {
    pub(super) fn as_double(self) -> f64 {
        match self {
            Number::Integer(whole) => whole as f64,
            Number::Double(double) => double,
        }
    }

    /// Converts to JSON; integers of up to 64 bits stay exact.
    fn json(self) -> Option<JsonNumber> {
        match self {
            Number::Integer(whole) => i64::try_from(whole)
                .map(JsonNumber::from)
                .or_else(|_| u64::try_from(whole).map(JsonNumber::from))
                .ok()
                .or_else(|| JsonNumber::from_f64(whole as f64)),
            Number::Double(double) => JsonNumber::from_f64(double),
        }
    }
}

/// Parses a number such as `0.90`, `.9`, `007`, `+1` or `1e-05`.
pub(super) fn number(text: &str) -> Option<Number> {
    let text = text.trim();
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    // Rust would parse `inf` and `nan` as numbers, but they must stay strings.
    if !unsigned.starts_with(|first: char| first.is_ascii_digit() || first == '.') {
        return None;
    }
    if let Ok(whole) = text.parse::<i128>() {
        return Some(Number::Integer(whole));
    }
    text.parse::<f64>().ok().filter(|double| double.is_finite()).map(Number::Double)
}

/// Parses a boolean as YAML does.
pub(super) fn boolean(text: &str) -> Option<bool> {
    match text.trim() {
        "true" | "True" | "TRUE" => Some(true),
        "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

/// Whether a string is a number that JSON would format differently, such as `9.50`. Such script output is
/// stored as a string, so that no digit is lost.
pub(super) fn is_number_kept_as_text(text: &str) -> bool {
    let json = |number: Number| number.json().map(|number| number.to_string());
    number(text).is_some_and(|number| json(number).is_none_or(|json| json != text))
}

/// Converts a value to a string. Null becomes the empty string. Numbers, booleans, lists and objects are
/// formatted as JSON.
pub fn text_of(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => value.to_string(),
    }
}

/// Converts a value to a number, if possible.
pub fn number_of(value: &Value) -> Option<JsonNumber> {
    match value {
        Value::Number(number) => Some(number.clone()),
        Value::String(text) => number(text)?.json(),
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => None,
    }
}

/// Converts a value to an integer, if possible.
pub fn whole_number_of(value: &Value) -> Option<JsonNumber> {
    let number = number_of(value)?;
    if number.is_i64() || number.is_u64() {
        return Some(number);
    }
    let whole = number.as_f64().filter(|double| double.fract() == 0.0 && double.abs() < EXACT_BELOW)?;
    Some(JsonNumber::from(whole as i64))
}

/// Below this limit, a double represents every integer exactly.
const EXACT_BELOW: f64 = 9_007_199_254_740_992.0;

/// Converts a value to a boolean, if possible.
pub fn boolean_of(value: &Value) -> Option<bool> {
    match value {
        Value::Bool(value) => Some(*value),
        Value::String(text) => boolean(text),
        Value::Null | Value::Number(_) | Value::Array(_) | Value::Object(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn numeric_strings_convert_to_numbers() {
        let numbers = [
            ("0.90", json!(0.9)),
            (".9", json!(0.9)),
            ("1.00", json!(1.0)),
            ("+1", json!(1)),
            ("007", json!(7)),
            ("1e-05", json!(0.00001)),
            (" 42\n", json!(42)),
            ("-3", json!(-3)),
            ("1234567890123456789", json!(1_234_567_890_123_456_789_i64)),
            ("18446744073709551615", json!(u64::MAX)),
        ];
        for (text, expected) in numbers {
            assert_eq!(number_of(&json!(text)).map(Value::Number), Some(expected), "{text:?}");
        }
        for text in [
            "", " ", ".", "-", "abc", "1.2.3", "6063e25x", "0x1F", "inf", "NaN", "1 2", "1,5", "12%", "1_000",
        ] {
            assert_eq!(number_of(&json!(text)), None, "{text:?}");
        }
        assert_eq!(whole_number_of(&json!("3.0")).map(Value::Number), Some(json!(3)));
        assert_eq!(whole_number_of(&json!("3.10")), None);
    }

    #[test]
    fn only_numbers_that_json_would_change_are_kept_as_text() {
        for text in ["9.50", "007", "+1", ".9", "1e-05", "1.00"] {
            assert!(is_number_kept_as_text(text), "{text}");
        }
        for text in ["9.5", "10", "-3", "a", "1.2.3", "1.0"] {
            assert!(!is_number_kept_as_text(text), "{text}");
        }
    }
}
