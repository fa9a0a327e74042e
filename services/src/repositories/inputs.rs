//! The inputs of a manual run. A mistake in them is the caller's, so it must not fail a run or a commit.

use std::collections::BTreeMap;

use orc_actors::plan::{PlanError, request::resolve};
use orc_domain::{Json, PendingDelivery};
use orc_workflow::definition::Compiled;
use serde_json::Value;

use super::intake::files::WorkflowFile;

/// Checks the inputs against the file that the request names. The leader reports a missing or invalid file.
pub(super) fn check(files: &[WorkflowFile], pending: &PendingDelivery) -> Result<(), PlanError> {
    let file = files.iter().find(|file| pending.file.as_ref() == Some(&file.path));
    if let Some(compiled) = file.and_then(|file| file.compiled.as_ref().ok()) {
        resolve(compiled, &typed(compiled, pending.inputs.as_ref())?)?;
    }
    Ok(())
}

/// Reads each text as JSON, unless the file declares a string.
pub(super) fn typed(compiled: &Compiled, texts: Option<&Json>) -> Result<Value, PlanError> {
    let Some(texts) = texts else { return Ok(Value::Null) };
    let texts: BTreeMap<String, String> = serde_json::from_str(texts.as_str())?;
    let convert = |(name, text): (String, String)| {
        let parsed = orc_internal::json_text::parse(&text)
            .ok()
            .filter(|_| compiled.inputs.type_of(&name) != Some("string"));
        (name, parsed.unwrap_or(Value::String(text)))
    };
    Ok(Value::Object(texts.into_iter().map(convert).collect()))
}
