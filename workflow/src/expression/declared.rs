//! Looks up the declared inputs of a workflow while an expression is evaluated.

use serde_json::{Map, Value};

use super::{analysis::Path, binding::MissingSegment};

/// The input types that affect comparisons. A string that is compared with such an input is first converted
/// to the input's type.
const TYPED: [&str; 5] = ["number", "integer", "int", "boolean", "bool"];

/// The declared inputs. `None` means that the workflow has no `inputs` field and accepts any input.
pub(super) struct DeclaredInputs<'s>(Option<&'s Map<String, Value>>);

impl<'s> DeclaredInputs<'s> {
    pub(super) fn of(source: &'s Value) -> Self {
        DeclaredInputs(source.get("inputs").and_then(Value::as_object))
    }

    pub(super) fn has(&self, input: &str) -> bool {
        self.0.is_some_and(|inputs| inputs.contains_key(input))
    }

    /// Whether a lookup in `inputs` failed only because a declared input has no value.
    pub(super) fn is_null(&self, path: &Path, gap: &MissingSegment<'_>) -> bool {
        let has_no_value = gap.index == 1 || gap.parent.is_null();
        path.root() == "inputs" && has_no_value && self.has(&path.names[1])
    }

    /// Whether an input is declared as a number or boolean.
    pub(super) fn is_typed(&self, input: &str) -> bool {
        let declaration = self.0.and_then(|inputs| inputs.get(input));
        // `epochs: integer` is short for `epochs: { type: integer }`.
        let kind = declaration.and_then(|input| input.get("type").unwrap_or(input).as_str());
        kind.is_some_and(|kind| TYPED.contains(&kind))
    }
}
