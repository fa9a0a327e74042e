//! Resolves the paths that an expression uses, and binds their values to variables.

use std::collections::BTreeMap;

use cel::Value as Cel;
use serde_json::{Map, Value};

use super::{
    analysis::Path,
    error::{ExpressionError, truncated},
    value::to_cel,
};

/// The maximum number of names that an error message lists.
const LISTED_NAMES_MAX: usize = 20;
/// The maximum size of a value that is recorded with a condition's result. For a larger value, only the
/// length is recorded.
const RECORDED_BYTES_MAX: usize = 4 * 1024;

#[derive(Default)]
pub(super) struct Bindings {
    variables: BTreeMap<String, Cel>,
    /// The error for each variable that could not be resolved. The error is raised only if the evaluation
    /// reads the variable.
    unknown: BTreeMap<String, ExpressionError>,
    /// The names and values that the expression uses. They are recorded to explain the result of a condition.
    recorded: Map<String, Value>,
    /// Whether at least one missing value was replaced with null.
    has_gaps: bool,
}

/// The point at which the lookup of a path failed.
pub(super) struct MissingSegment<'v> {
    /// The index of the first missing segment of the path.
    pub(super) index: usize,
    /// The value that lacks the segment.
    pub(super) parent: &'v Value,
}

impl Bindings {
    /// Binds these paths. `is_null` decides whether a missing path evaluates to null or causes an error.
    pub(super) fn of<'v>(
        paths: &[&Path],
        root: impl Fn(&str) -> Option<&'v Value>,
        is_null: impl Fn(&Path, &MissingSegment<'v>) -> bool,
    ) -> Bindings {
        let mut bindings = Bindings::default();
        for path in paths {
            if path.may_be_typed() {
                bindings.variables.insert(path.typed_variable(), Cel::Bool(false));
            }
            // If the path's first segment has no value, the path is a type name such as `int` and needs no
            // binding.
            let Some(root) = root(path.root()) else { continue };
            match walk(root, path) {
                Ok(value) => bindings.found(path, value),
                Err(gap) if path.in_has && gap.index + 1 == path.names.len() => bindings.absent(path),
                Err(gap) if is_null(path, &gap) => bindings.absent(path),
                Err(gap) => {
                    bindings.unknown.insert(path.variable(), missing(path, &gap));
                }
            }
        }
        bindings
    }

    fn found(&mut self, path: &Path, value: &Value) {
        self.recorded.insert(path.names.join("."), recorded(value));
        self.variables.insert(path.variable(), if path.in_has { Cel::Bool(true) } else { to_cel(value) });
    }

    fn absent(&mut self, path: &Path) {
        if path.in_has {
            self.variables.insert(path.variable(), Cel::Bool(false));
            return;
        }
        self.has_gaps = true;
        self.recorded.insert(path.names.join("."), Value::Null);
        self.variables.insert(path.variable(), Cel::Null);
    }

    /// Records that the workflow file declares the type of this input.
    pub(super) fn mark_typed(&mut self, path: &Path) {
        self.variables.insert(path.typed_variable(), Cel::Bool(true));
    }

    /// Adds a variable that is not a path, such as `success()` or `state('key')`.
    pub(super) fn add(&mut self, name: String, value: &Value) {
        self.recorded.insert(name.clone(), recorded(value));
        self.variables.insert(name, to_cel(value));
    }

    pub(super) fn has_gaps(&self) -> bool {
        self.has_gaps
    }

    pub(super) fn recorded(&self) -> Map<String, Value> {
        self.recorded.clone()
    }

    /// Returns the resolved variables and the errors of the unresolved variables.
    pub(super) fn into_parts(self) -> (BTreeMap<String, Cel>, BTreeMap<String, ExpressionError>) {
        (self.variables, self.unknown)
    }
}

fn walk<'v>(root: &'v Value, path: &Path) -> Result<&'v Value, MissingSegment<'v>> {
    let mut at = root;
    for (index, name) in path.names.iter().enumerate().skip(1) {
        at = at.get(name).ok_or(MissingSegment { index, parent: at })?;
    }
    Ok(at)
}

fn missing(path: &Path, gap: &MissingSegment<'_>) -> ExpressionError {
    let have = match gap.parent {
        Value::Object(fields) => listed(fields.keys().cloned()),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => {
            format!("nothing, `{}` is not an object", truncated(&path.names[..gap.index].join(".")))
        }
    };
    ExpressionError::UnknownName { name: truncated(&path.names[..=gap.index].join(".")), have }
}

/// Joins names for an error message.
pub(super) fn listed(names: impl Iterator<Item = String>) -> String {
    let mut names: Vec<String> = names.take(LISTED_NAMES_MAX + 1).map(|name| truncated(&name)).collect();
    if names.is_empty() {
        return "nothing".to_owned();
    }
    if names.len() > LISTED_NAMES_MAX {
        names[LISTED_NAMES_MAX] = "…".to_owned();
    }
    names.join(", ")
}

fn recorded(value: &Value) -> Value {
    let text = value.to_string();
    if text.len() <= RECORDED_BYTES_MAX {
        return value.clone();
    }
    Value::String(format!("… ({} bytes)", text.len()))
}
