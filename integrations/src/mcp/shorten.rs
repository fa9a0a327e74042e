//! Fits a JSON value into a number of bytes, because an agent's context is small. The value stays valid JSON,
//! and every cut is marked.

use serde_json::{Map, Value};

const TEXT_BYTES_MIN: usize = 128;
const ITEMS_MAX: usize = 256;
/// A shortened cursor would be useless.
const CURSOR_FIELD: &str = "nextCursor";

#[derive(Clone, Copy)]
struct Limits {
    text_bytes: usize,
    items: usize,
}

/// Cuts the longest texts first. Lists and objects lose items only if that is not enough.
pub(super) fn shorten(value: Value, bytes_max: usize) -> Value {
    let fits = |value: &Value| value.to_string().len() <= bytes_max;
    if fits(&value) {
        return value;
    }
    let halves = |from: usize| std::iter::successors(Some(from), |size| Some(size / 2));
    let texts = halves(bytes_max).take_while(|bytes| *bytes > TEXT_BYTES_MIN);
    let texts = texts.map(|text_bytes| Limits { text_bytes, items: usize::MAX });
    let items = halves(ITEMS_MAX).take_while(|items| *items > 0);
    let items = items.map(|items| Limits { text_bytes: TEXT_BYTES_MIN, items });
    let mut shortened = texts
        .chain(items)
        .map(|limits| limits.apply(&value))
        .find(fits)
        .unwrap_or_else(|| Value::Object(Map::from_iter([("…".to_owned(), "too large to show".into())])));
    if let Some(cursor) = value.get(CURSOR_FIELD).filter(|cursor| cursor.to_string().len() < bytes_max / 4) {
        shortened[CURSOR_FIELD] = cursor.clone();
    }
    shortened
}

impl Limits {
    fn apply(self, value: &Value) -> Value {
        let rest = |count: usize| (count > self.items).then(|| format!("…[{} more]", count - self.items));
        match value {
            Value::String(text) => self.cut(text).into(),
            Value::Array(items) => {
                let kept = items.iter().take(self.items).map(|item| self.apply(item));
                kept.chain(rest(items.len()).map(Value::from)).collect()
            }
            Value::Object(fields) => {
                let kept =
                    fields.iter().take(self.items).map(|(name, field)| (self.cut(name), self.apply(field)));
                kept.chain(rest(fields.len()).map(|mark| (mark, Value::Null))).collect()
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
        }
    }

    fn cut(self, text: &str) -> String {
        match text.split_at(text.floor_char_boundary(self.text_bytes)) {
            (all, "") => all.to_owned(),
            (kept, rest) => format!("{kept}…[{} more bytes]", rest.len()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_value_is_cut_only_as_far_as_necessary() {
        let cursor = "c".repeat(140);
        let items = [vec![json!(true); 64], vec![json!("…[936 more]")]].concat();
        for (value, expected) in [
            (json!({ "a": [null, "short"] }), json!({ "a": [null, "short"] })),
            (json!(["ä".repeat(500), "b"]), json!([format!("{}…[700 more bytes]", "ä".repeat(150)), "b"])),
            (
                json!({ "items": vec![true; 1000], "nextCursor": cursor }),
                json!({ "items": items, "nextCursor": cursor }),
            ),
            (
                (0..9).fold(json!(1), |inner, _| json!({ "k".repeat(100): inner })),
                json!({ "…": "too large to show" }),
            ),
        ] {
            assert_eq!(shorten(value, 600), expected);
        }
    }
}
