//! Reads the body of a webhook delivery. The body must fit into a log entry. If it is too large, its largest
//! fields are omitted. Rejecting the body would lose the event, because GitHub does not retry deliveries.

use std::collections::BTreeMap;

use orc_api::codes;
use serde_json::{Map, Value, value::RawValue};

use crate::http::{call::Call, json, problem::Refusal};

/// By default, GitHub sends a URL-encoded form whose `payload` field contains the JSON.
const FORM: &str = "application/x-www-form-urlencoded";
/// The maximum number of fields that are omitted or shortened. The limit bounds the work, because each
/// shortened object must be parsed again.
const OVERSIZED_MAX: usize = 32;

pub(super) struct Payload {
    pub(super) body: Value,
    /// The paths of the fields that did not fit, such as `head_commit.added`.
    pub(super) omitted: Vec<String>,
}

impl Payload {
    /// Parses the JSON in the body or in the form field `payload`. An empty body yields an empty object.
    pub(super) fn read(call: &Call, bytes_max: usize) -> Result<Payload, Refusal> {
        if call.body.iter().all(u8::is_ascii_whitespace) {
            return Ok(Payload { body: Value::Object(Map::new()), omitted: Vec::new() });
        }
        let whole =
            if call.media_type().as_deref() == Some(FORM) { of_form(&call.body)? } else { call.json()? };
        let mut shortener = Shortener { room: bytes_max, oversized: 0, omitted: Vec::new() };
        let body = shortener.fit(&whole, "")?.ok_or_else(too_large)?;
        Ok(Payload { body, omitted: shortener.omitted })
    }

    /// Omits further fields. Returns `None` if the body cannot be made small enough.
    pub(super) fn shortened(&self, bytes_max: usize) -> Option<Payload> {
        let whole = serde_json::value::to_raw_value(&self.body).ok()?;
        let mut shortener = Shortener { room: bytes_max, oversized: 0, omitted: self.omitted.clone() };
        let body = shortener.fit(&whole, "").ok()??;
        Some(Payload { body, omitted: shortener.omitted })
    }
}

fn of_form(body: &[u8]) -> Result<Box<RawValue>, Refusal> {
    let form = std::str::from_utf8(body).map_err(|_| Refusal::bad_request("the form is not ASCII"))?;
    let fields: Vec<(String, String)> = orc_api::parse_query(form).map_err(Refusal::bad_request)?;
    let payload = fields.into_iter().find(|(name, _)| name == "payload").map(|(_, text)| text);
    let missing = || {
        let refusal = Refusal::bad_request("the form has no field `payload` with the event as JSON");
        refusal.hint("send the event as application/json")
    };
    json::read(payload.ok_or_else(missing)?.as_bytes())
}

struct Shortener {
    /// The number of bytes that may still be kept.
    room: usize,
    oversized: usize,
    omitted: Vec<String>,
}

impl Shortener {
    /// Returns the value if it fits in the remaining space. An oversized object keeps as many fields as fit,
    /// starting with the smallest.
    fn fit(&mut self, value: &RawValue, prefix: &str) -> Result<Option<Value>, Refusal> {
        if let Some(room) = self.room.checked_sub(value.get().len()) {
            self.room = room;
            let parsed = orc_workflow::json::parse(value.get());
            return parsed.map(Some).map_err(|error| Refusal::bad_request(error.to_string()));
        }
        self.oversized += 1;
        if self.oversized > OVERSIZED_MAX {
            return Err(too_large());
        }
        let Ok(fields) = serde_json::from_str::<BTreeMap<String, &RawValue>>(value.get()) else {
            return Ok(None);
        };
        // Count the full path of each field against the size limit, because `omitted` may have to store that
        // path.
        let names: usize = fields.keys().map(|name| prefix.len() + name.len() + r#""":,"#.len()).sum();
        let Some(room) = self.room.checked_sub(names) else { return Ok(None) };
        self.room = room;
        let mut fields: Vec<_> = fields.into_iter().collect();
        fields.sort_by_key(|(_, value)| value.get().len());
        let mut kept = Map::new();
        for (name, value) in fields {
            match self.fit(value, &format!("{prefix}{name}."))? {
                Some(value) => kept.extend([(name, value)]),
                None => self.omitted.push(format!("{prefix}{name}")),
            }
        }
        Ok(Some(Value::Object(kept)))
    }
}

fn too_large() -> Refusal {
    Refusal::new(codes::PAYLOAD_TOO_LARGE, "the body is too large for a run, even without its largest fields")
        .hint("send less, or raise the node's setting `limits.body`")
}
