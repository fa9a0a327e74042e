//! Tries the workflow of a hook without a delivery: builds `trigger` from flags, and evaluates the hooks' filters.

use std::path::PathBuf;

use clap::Args;
use orc_workflow::{definition::Compiled, expression};
use serde_json::{Map, Value, json};

use crate::{Failure, args::values};

#[derive(Debug, Args)]
pub(super) struct TriggerArgs {
    /// JSON file to pass as trigger.body, for testing a webhook workflow; - is stdin
    #[arg(long, value_name = "FILE")]
    trigger_file: Option<PathBuf>,
    /// Value to pass as trigger.event, such as push
    #[arg(long, value_name = "EVENT")]
    trigger_event: Option<String>,
}

impl TriggerArgs {
    /// The fields of `trigger` that the flags set.
    pub(super) fn read(&self) -> Result<Map<String, Value>, Failure> {
        let body = self.trigger_file.as_deref().map(values::read_json).transpose()?;
        let fields = [("body", body), ("event", self.trigger_event.as_deref().map(Value::from))];
        Ok(fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect())
    }
}

/// For each hook, whether a delivery with these fields passes its filter.
pub(super) fn filters<'c>(compiled: &'c Compiled, given: &Map<String, Value>) -> Vec<Filtered<'c>> {
    let hooks = compiled.triggers.webhooks.iter().filter(|_| !given.is_empty());
    hooks
        .map(|hook| {
            let empty = json!({"type": "webhook", "hook": hook.id, "event": null, "deliveryId": null,
                               "headers": {}, "body": {}});
            let mut trigger = empty.as_object().cloned().unwrap_or_default();
            trigger.extend(given.clone());
            let result = hook.filter.as_ref().map_or(Ok(true), |filter| expression::filter(filter, &trigger));
            let passes = matches!(result, Ok(true));
            Filtered { hook: &hook.id, passes, error: result.err().map(|error| error.to_string()) }
        })
        .collect()
}

#[derive(serde::Serialize)]
pub(super) struct Filtered<'c> {
    hook: &'c str,
    passes: bool,
    error: Option<String>,
}

impl Filtered<'_> {
    pub(super) fn line(&self) -> String {
        match (self.passes, &self.error) {
            (true, _) => format!("hook {}: the filter passes", self.hook),
            (false, None) => format!("hook {}: the filter is false, so no run would start", self.hook),
            (false, Some(error)) => {
                format!("hook {}: the filter fails, so no run would start: {error}", self.hook)
            }
        }
    }
}
