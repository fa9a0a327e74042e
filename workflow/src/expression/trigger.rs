//! Defines the `trigger` variable, which tells expressions how a run was started.

use serde_json::{Value, json};

use super::{
    analysis::Path,
    binding::MissingSegment,
    vocabulary::{TRIGGER, names_of},
};

/// The possible fields of `trigger`, except `comment`: the length is part of this public type. The fields that are
/// actually present depend on how the run was started.
pub const TRIGGER_FIELDS: [&str; 25] = *names_of(&TRIGGER).first_chunk().expect("no field is ever removed");

/// The value of `trigger` for a run that was started manually.
pub(super) fn manual_trigger() -> Value {
    json!({ "type": "manual" })
}

/// Whether a lookup failed only because the field belongs to another kind of trigger. For example, a workflow
/// with a webhook has no `trigger.body` when it is started manually.
pub(super) fn is_absent_trigger(path: &Path, gap: &MissingSegment<'_>) -> bool {
    let is_absent = gap.index == 1 || (gap.index == 2 && gap.parent.is_null());
    path.root() == "trigger" && is_absent && names_of(&TRIGGER).contains(&path.names[1].as_str())
}
