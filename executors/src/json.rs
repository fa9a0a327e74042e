//! Parses JSON without rounding integers beyond 64 bits. Such integers are usually ids, so they become
//! strings, as they do in the inputs of a workflow.

use std::collections::BTreeMap;

use orc_internal::json_text;
use serde_json::value::RawValue;
use serde_json::{Result, Value, from_str};

pub(crate) fn parse(text: &str) -> Result<Value> {
    let mut value = json_text::parse(text)?;
    restore_digits(&mut value, text.trim())?;
    Ok(value)
}

fn restore_digits(value: &mut Value, text: &str) -> Result<()> {
    match value {
        Value::Array(items) => {
            for (item, raw) in items.iter_mut().zip(from_str::<Vec<&RawValue>>(text)?) {
                restore_digits(item, raw.get())?;
            }
        }
        Value::Object(fields) => {
            for (name, raw) in from_str::<BTreeMap<String, &RawValue>>(text)? {
                fields.get_mut(&name).map_or(Ok(()), |field| restore_digits(field, raw.get()))?;
            }
        }
        Value::Number(number) => {
            let is_long = number.is_f64() && !text.contains(['.', 'e', 'E']);
            if is_long && number.as_f64().is_some_and(|double| double.to_string() != text) {
                *value = text.into();
            }
        }
        _ => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn long_integers_in_outputs_keep_their_digits() {
        let parsed = super::parse(r#"{"a": [ 12345678901234567890123, 18446744073709551615, 1e30 ]}"#);
        let expected = serde_json::json!({ "a": ["12345678901234567890123", u64::MAX, 1e30] });
        assert_eq!(parsed.expect("JSON"), expected);
    }

    #[test]
    fn an_output_cannot_have_the_reserved_key() {
        let error = super::parse(r#"{"a": {"$serde_json::private::RawValue": "1"}}"#).unwrap_err();
        assert!(error.to_string().contains("is reserved"), "{error}");
    }
}
