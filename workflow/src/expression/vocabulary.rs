//! Describes the names and functions that expressions can use. The compiler's checks derive from this description.
//! Tests compare it with the evaluator and with the manual.

use super::artifacts;
use crate::definition::suggest::did_you_mean;
use Form::{Method, Plain};
use Shape::{Boolean, Each, Fields, Free, GitRef, OneOf, Scalar};

/// What is known about a value before a run. Any value may also be null.
#[derive(Clone, Copy)]
pub(crate) enum Shape {
    /// Data from users or other programs.
    Free,
    Boolean,
    /// A text or a number.
    Scalar,
    /// The short name of a branch or tag.
    GitRef,
    OneOf(&'static [&'static str]),
    Fields(&'static [Field]),
    /// A map whose keys the author chooses.
    Each(&'static Shape),
}

pub(crate) type Field = (&'static str, Shape);

const STEP_STATUS: Shape = OneOf(&[
    "pending",
    "evaluating",
    "running",
    "waiting",
    "completed",
    "failed",
    "skipped",
    "cancelled",
    "timed_out",
]);
const RUN_STATUS: Shape = OneOf(&[
    "queued",
    "running",
    "waiting",
    "paused",
    "cancelling",
    "completed",
    "failed",
    "cancelled",
    "timed_out",
]);
const RUN_CONCLUSION: Shape = OneOf(&["success", "failure", "gated", "cancelled", "timed_out"]);
const ERROR: Shape = Fields(&[("code", Scalar), ("message", Scalar)]);

pub(crate) const STEP: [Field; 5] = [
    ("outputs", Free),
    ("status", STEP_STATUS),
    ("conclusion", OneOf(&["success", "failure", "skipped", "gated", "cancelled", "timed_out"])),
    ("error", ERROR),
    ("attempts", Scalar),
];

const RUN: [Field; 11] = [
    ("id", Scalar),
    ("number", Scalar),
    ("url", Scalar),
    ("workflow", Scalar),
    ("status", RUN_STATUS),
    ("priority", OneOf(&["LOW", "NORMAL", "HIGH", "CRITICAL", "URGENT"])),
    ("labels", Free),
    ("createdAt", Scalar),
    ("startedAt", Scalar),
    ("conclusion", RUN_CONCLUSION),
    ("error", ERROR),
];

pub(crate) const GIT: [Field; 13] = [
    ("repo", Scalar),
    (
        "event",
        OneOf(&["push", "pull_request", "schedule", "manual", "issue", "failure", "review", "comment"]),
    ),
    ("sha", Scalar),
    ("branch", GitRef),
    ("tag", GitRef),
    ("pr", Scalar),
    ("base", GitRef),
    ("author", Scalar),
    ("message", Scalar),
    ("fork", Boolean),
    ("head", GitRef),
    ("before", Scalar),
    ("changed", Free),
];

pub(crate) const EVENT_FIELDS: [Field; 6] =
    [("seq", Scalar), ("rev", Scalar), ("type", Scalar), ("at", Scalar), ("subject", Free), ("data", Free)];
const EVENT: Shape = Fields(&EVENT_FIELDS);

const ISSUE: Shape = Fields(&[
    ("number", Scalar),
    ("title", Scalar),
    ("body", Scalar),
    ("text", Scalar),
    ("author", Scalar),
    ("url", Scalar),
    ("labels", Free),
    ("open", Boolean),
    ("confidential", Boolean),
    ("name", Scalar),
    ("branch", Scalar),
    ("sender", Scalar),
]);

const FAILURE: Shape = Fields(&[
    ("run", Scalar),
    ("file", Scalar),
    ("step", Scalar),
    ("code", Scalar),
    ("message", Scalar),
    ("tests", Free),
    ("url", Scalar),
]);

pub(crate) const TRIGGER: [Field; 26] = [
    ("type", OneOf(&["manual", "cron", "webhook", "event", "git", "workflow"])),
    ("hook", Scalar),
    // For hooks and commits, this is a text.
    ("event", EVENT),
    ("deliveryId", Scalar),
    ("headers", Free),
    ("body", Free),
    ("omitted", Free),
    ("schedule", Scalar),
    ("scheduledAt", Scalar),
    ("manual", Boolean),
    ("id", Scalar),
    ("workflow", Scalar),
    ("version", Scalar),
    ("run", Scalar),
    ("edited", Boolean),
    ("status", RUN_STATUS),
    ("conclusion", RUN_CONCLUSION),
    ("outputs", Free),
    ("error", Free),
    ("chain", Free),
    ("debounced", Free),
    ("git", Fields(&GIT)),
    ("clone", Free),
    ("issue", ISSUE),
    ("failure", FAILURE),
    ("comment", Fields(&[("id", Scalar), ("author", Scalar), ("body", Scalar)])),
];

pub(crate) const REPEAT: [Field; 2] = [("index", Scalar), ("previous", Free)];

/// The names with a known shape. `git`, `repeat` and `event` have theirs only in some places.
pub(super) const NAMES: [Field; 6] = [
    ("steps", Each(&Fields(&STEP))),
    ("run", Fields(&RUN)),
    ("trigger", Fields(&TRIGGER)),
    ("git", Fields(&GIT)),
    ("repeat", Fields(&REPEAT)),
    ("event", EVENT),
];

pub(crate) const fn names_of<const N: usize>(fields: &[Field; N]) -> [&'static str; N] {
    let (mut names, mut at) = ([""; N], 0);
    while at < N {
        names[at] = fields[at].0;
        at += 1;
    }
    names
}

/// The first segment of a path that cannot exist.
pub(crate) struct UnknownField {
    pub(crate) index: usize,
    pub(crate) message: String,
}

/// A path outside of [`NAMES`] is free.
pub(crate) fn shape_of(path: &[String]) -> Result<Shape, UnknownField> {
    let mut shape = Fields(&NAMES);
    for (index, name) in path.iter().enumerate() {
        let fields: &[Field] = match shape {
            Free => break,
            Each(inner) => {
                shape = *inner;
                continue;
            }
            Fields(fields) => fields,
            Boolean | Scalar | GitRef | OneOf(_) => &[],
        };
        shape = match fields.iter().find(|field| field.0 == name.as_str()) {
            Some(field) => field.1,
            None if index == 0 => Free,
            None => {
                let known: Vec<&str> = fields.iter().map(|field| field.0).collect();
                let advice = match did_you_mean(name, known.iter().copied()) {
                    _ if known.is_empty() => ": it is a single value".to_owned(),
                    suggestion if suggestion.is_empty() => format!(": it has {}", known.join(", ")),
                    suggestion => suggestion,
                };
                let message = format!("`{}` has no `{name}`{advice}", path[..index].join("."));
                return Err(UnknownField { index, message });
            }
        };
    }
    Ok(shape)
}

/// A way to call a function, with the number of arguments in the parentheses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Plain(usize),
    Method(usize),
}

impl Form {
    /// Writes a call, such as `a.contains(b)`. A method's receiver is the first operand.
    pub(super) fn written(self, name: &str, operands: [&str; 2]) -> String {
        match self {
            Plain(count) => format!("{name}({})", operands[..count].join(", ")),
            Method(count) => format!("{}.{name}({})", operands[0], operands[1..][..count].join(", ")),
        }
    }
}

/// The standard functions that are allowed, grouped by their forms. [`super::extensions`] has further ones. The macros
/// `has`, `all`, `exists`, `exists_one`, `map` and `filter` are expanded before function names are checked.
pub(super) const FUNCTIONS: [(&[&str], &[Form]); 8] = [
    (&[artifacts::FIND], &[Plain(2)]),
    (&[super::functions::REQUIRE_LIST], &[Plain(1)]),
    (&["size"], &[Plain(1), Method(0)]),
    (&["matches"], &[Method(1), Plain(2)]),
    (&["contains", "startsWith", "endsWith", "or", "orValue", "of", "ofNonZeroValue"], &[Method(1)]),
    (&["hasValue", "value", "none"], &[Method(0)]),
    (
        &["string", "bytes", "double", "int", "uint", "bool", "dyn", "type", "duration", "timestamp"],
        &[Plain(1)],
    ),
    (
        &[
            "getFullYear",
            "getMonth",
            "getDate",
            "getDayOfMonth",
            "getDayOfWeek",
            "getDayOfYear",
            "getHours",
            "getMinutes",
            "getSeconds",
            "getMilliseconds",
        ],
        &[Method(0), Method(1)],
    ),
];

pub(super) fn forms_of(function: &str) -> Option<&'static [Form]> {
    FUNCTIONS.iter().find(|(names, _)| names.contains(&function)).map(|(_, forms)| *forms)
}
