//! Builds the `data` object of an event. Embedded JSON is passed through on one line.

use orc_api::{self, Raw};
use orc_domain::{Failure, Json};
use serde::ser::{SerializeMap, Serializer};
use serde_json::{Map, Value, value::RawValue};

use crate::render::{error, one_line};

#[derive(Default)]
pub struct Data {
    plain: Map<String, Value>,
    carried: Vec<(&'static str, Raw)>,
}

impl Data {
    pub fn with(mut self, name: &str, value: impl Into<Value>) -> Data {
        self.plain.insert(name.to_owned(), value.into());
        self
    }

    /// Adds a value as a string.
    pub fn text(self, name: &str, value: impl ToString) -> Data {
        self.with(name, value.to_string())
    }

    /// Adds a value if there is one.
    pub fn maybe(self, name: &str, value: Option<impl Into<Value>>) -> Data {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }

    /// Adds JSON text, if there is any. The text is put on one line but is otherwise unchanged.
    pub fn carry(mut self, name: &'static str, json: Option<&Json>) -> Data {
        self.carried.extend(json.map(|json| (name, one_line(json))));
        self
    }

    /// Adds a failure as `error`, if there is one.
    pub fn error(self, failure: Option<&Failure>) -> Data {
        self.maybe(
            "error",
            failure.map(error).and_then(|error| orc_internal::json_text::stored_to_value(&error).ok()),
        )
    }

    pub fn finish(self) -> Raw {
        let mut bytes = Vec::new();
        let mut serializer = serde_json::Serializer::new(&mut bytes);
        let written = serializer.serialize_map(None).and_then(|mut map| {
            for (name, value) in &self.plain {
                map.serialize_entry(name, value)?;
            }
            for (name, value) in &self.carried {
                map.serialize_entry(name, value)?;
            }
            map.end()
        });
        let text = written.ok().and_then(|()| String::from_utf8(bytes).ok());
        text.and_then(|text| RawValue::from_string(text).ok()).unwrap_or_else(orc_api::raw_null)
    }
}
