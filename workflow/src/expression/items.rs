//! Evaluates the items of a `foreach`. If the step has a `key` expression, each item's key is evaluated too.

use std::collections::BTreeMap;

use orc_domain::{Item, Text};
use serde_json::Value;

use super::{ITEMS_MAX, RESULT_BYTES_MAX, error::ExpressionError, scope::Scope};

const KEY_BYTES_MAX: usize = 256;

/// The expressions of a `foreach`.
pub(super) struct ItemExpressions<'w> {
    /// The expression that yields the list of items.
    pub(super) items: &'w str,
    /// The expression that yields the key of an item.
    pub(super) key: Option<&'w str>,
    /// The variable names of an item and of its index.
    pub(super) names: [&'w str; 2],
}

pub(super) fn items_of(
    scope: &Scope<'_>,
    wanted: &ItemExpressions<'_>,
) -> Result<Vec<Item>, ExpressionError> {
    let found = scope.evaluate(wanted.items)?;
    let values = match found.json()? {
        Value::Array(values) => values,
        Value::Null => Vec::new(),
        _ => return Err(found.program.wrong_type(&found.value, "a list")),
    };
    if values.len() > ITEMS_MAX {
        return Err(ExpressionError::Items { count: values.len() });
    }
    let texts: Vec<String> = values.iter().map(Value::to_string).collect();
    let bytes = texts.iter().map(String::len).sum();
    if bytes > RESULT_BYTES_MAX {
        return Err(ExpressionError::Large { bytes });
    }
    let mut items: Vec<Item> = texts.into_iter().map(Item::new).collect();
    let Some(key) = wanted.key else { return Ok(items) };
    let mut seen: BTreeMap<Text, usize> = BTreeMap::new();
    for (place, (item, value)) in items.iter_mut().zip(values).enumerate() {
        let [name, index] = wanted.names.map(str::to_owned);
        scope.bind(vec![(name, value), (index, Value::from(place))]);
        let key = key_of(scope, key)?;
        if let Some(first) = seen.insert(key.clone(), place) {
            return Err(ExpressionError::DuplicateKey { key: key.to_string(), first, second: place });
        }
        item.key = Some(key);
    }
    Ok(items)
}

fn key_of(scope: &Scope<'_>, expression: &str) -> Result<Text, ExpressionError> {
    let found = scope.evaluate(expression)?;
    let key = match found.json()? {
        Value::String(text) if (1..=KEY_BYTES_MAX).contains(&text.len()) => text,
        Value::Number(number) => number.to_string(),
        Value::String(_) | Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => {
            return Err(found
                .program
                .wrong_type(&found.value, "a key (a text of 1 to 256 bytes, or a number)"));
        }
    };
    Ok(Text::from(key))
}
