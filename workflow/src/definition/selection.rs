//! Reduces a workflow to one step and the steps that it needs, so that a user can repeat that step alone.

use std::collections::BTreeSet;

use orc_domain::{StepDef, StepKind};
use serde_json::Value;

use super::{Compiled, Compiler, DefinitionErrors, template};
use crate::{expression::text_of, json};

#[derive(Debug)]
pub struct Selection {
    pub compiled: Compiled,
    /// Whether the path names an item that is not known before the run, so that all items run.
    pub runs_all_items: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum BadSelection {
    #[error("there is no step `{0}`; the steps are: {1}")]
    UnknownStep(String, String),
    #[error("there is no item `{0}`; the items are: {1}")]
    UnknownItem(String, String),
    #[error("the step cannot run without the later ones: {}", first_message(.0))]
    Entangled(DefinitionErrors),
}

/// The position is left out, because it is one in the reduced document, which the user never sees.
fn first_message(errors: &DefinitionErrors) -> &str {
    errors.0.first().map_or("", |error| error.message.as_str())
}

impl Compiler<'_> {
    /// `path` is a step, an item such as `test[3.12]`, or a step inside these, which selects what encloses it.
    pub fn select(&self, compiled: &Compiled, path: &str) -> Result<Selection, BadSelection> {
        let steps = &compiled.definition.steps;
        let (id, rest) = path.split_at(path.find(['.', '[']).unwrap_or(path.len()));
        let Some(target) = steps.iter().position(|step| &*step.id == id) else {
            let ids: Vec<&str> = steps.iter().map(|step| &*step.id).collect();
            return Err(BadSelection::UnknownStep(id.to_owned(), ids.join(", ")));
        };
        let mut document = json::parse(compiled.definition.source.as_str()).unwrap_or_default();
        let mut written = document["steps"].as_array().cloned().unwrap_or_default();
        let outer = fix_ids(&mut written, steps, &mut steps.len());
        let place_of = |step: usize| outer.partition_point(|last| *last < step);
        let place = place_of(target);
        let label = rest.strip_prefix('[').and_then(|rest| rest.split(']').next());
        let condition = label.map(|label| item_condition(&steps[target], label)).transpose()?.flatten();
        let runs_all_items = label.is_some() && condition.is_none();
        if let Some(step) = written.get_mut(place..=place).and_then(|outer| find(outer, id)) {
            remove(step, &["manual"]);
            if let Some(condition) = condition {
                add_condition(step, condition);
                // Such a `join` would count the skipped items as successes.
                if steps[target].options.join.is_some() {
                    remove(step, &["join"]);
                }
            }
        }
        remove(&mut document, &["outputs", "onFailure", "onCancel"]);
        document["mode"] = Value::from(compiled.mode.name());

        let job = written.get(place).filter(|_| compiled.is_of_repository);
        let kept = match job.and_then(|step| self.independent_matrix(&document, step)) {
            Some(step) => vec![step],
            None => {
                let needed = needed_places(steps, place, &place_of);
                needed.into_iter().filter_map(|place| written.get(place).cloned()).collect()
            }
        };
        let compiled = self.with_steps(document, kept).map_err(BadSelection::Entangled)?;
        Ok(Selection { compiled, runs_all_items })
    }

    /// Returns a matrix without its `needs`, if it uses neither the results nor the files of another step.
    fn independent_matrix(&self, document: &Value, step: &Value) -> Option<Value> {
        if step.get("matrix").is_none() || document.get("vars").is_some() {
            return None;
        }
        let (mut document, mut step) = (document.clone(), step.clone());
        remove(&mut document, &["finally"]);
        remove(&mut step, &["needs"]);
        let alone = self.with_steps(document, vec![step.clone()]).ok()?;
        let mut workspaces =
            alone.definition.all_steps().filter_map(|inner| inner.options.workspace.as_ref());
        let shares_files = workspaces.any(|workspace| workspace.owner == 0);
        // The bare name of another step's output is only a warning.
        (!shares_files && alone.warnings.is_empty()).then_some(step)
    }

    /// Keeps `finally`, unless it refers to a step that is gone.
    fn with_steps(&self, mut document: Value, steps: Vec<Value>) -> Result<Compiled, DefinitionErrors> {
        document["steps"] = Value::Array(steps);
        self.text(&document.to_string()).or_else(|_| {
            remove(&mut document, &["finally"]);
            self.text(&document.to_string())
        })
    }
}

/// Writes the id into each step, because one that is derived from a position must survive the removal of other
/// steps. Returns their positions in `steps`, where they end before `end`. A group comes right after its members.
fn fix_ids(written: &mut [Value], steps: &[StepDef], end: &mut usize) -> Vec<usize> {
    let mut positions = Vec::new();
    for step in written.iter_mut().rev() {
        *end = end.saturating_sub(1);
        positions.push(*end);
        let linked = &steps[*end];
        step["id"] = Value::from(&*linked.id);
        if matches!(linked.kind, StepKind::Parallel { .. }) {
            fix_ids(members(step), steps, end);
        }
    }
    positions.reverse();
    positions
}

/// A group may also have `type: parallel` and `steps`.
fn members(step: &mut Value) -> &mut [Value] {
    let field =
        if step["type"] == "parallel" && step.get("parallel").is_none() { "steps" } else { "parallel" };
    step.get_mut(field).and_then(Value::as_array_mut).map(Vec::as_mut_slice).unwrap_or_default()
}

/// The places in the file's list that the step at `target` needs, directly or not, including `target`.
fn needed_places(steps: &[StepDef], target: usize, place_of: &dyn Fn(usize) -> usize) -> BTreeSet<usize> {
    let (mut needed, mut open) = (BTreeSet::new(), vec![target]);
    while let Some(place) = open.pop() {
        if needed.insert(place) {
            let inside = steps.iter().enumerate().filter(|(position, _)| place_of(*position) == place);
            open.extend(inside.flat_map(|(_, step)| &step.needs).map(|need| place_of(usize::from(*need))));
        }
    }
    needed
}

/// An expression that is true only for one item. `label` is its key, its value or its position.
fn item_condition(step: &StepDef, label: &str) -> Result<Option<String>, BadSelection> {
    let StepKind::ForEach { items, key, index, .. } = &step.kind else { return Ok(None) };
    // The key of a matrix is a list of texts, followed by the index.
    let list = key.as_deref().map_or(Some(&**items), |key| key.strip_suffix(&format!("[{index}]")));
    let Some(Ok(Value::Array(known))) = list.map(json::parse) else { return Ok(None) };
    let labels: Vec<String> = known.iter().map(text_of).collect();
    let by_position = label.parse::<usize>().ok().filter(|position| *position < labels.len());
    let by_text = |text: &str| labels.iter().position(|known| known == text);
    match by_position.or_else(|| by_text(label)).or_else(|| by_text(label.strip_prefix('=')?)) {
        Some(position) => Ok(Some(format!("{index} == {position}"))),
        None => Err(BadSelection::UnknownItem(label.to_owned(), labels.join("; "))),
    }
}

fn find<'v>(steps: &'v mut [Value], id: &str) -> Option<&'v mut Value> {
    for step in steps {
        if step["id"] == id {
            return Some(step);
        }
        if let Some(found) = find(members(step), id) {
            return Some(found);
        }
    }
    None
}

/// The parts of the step's `if` stay separate, because the compiler divides them between the step and its items.
fn add_condition(step: &mut Value, condition: String) {
    let mut parts = Vec::new();
    if let Some(own) = step.get("if").filter(|own| !own.is_null()).map(text_of) {
        let own = own.trim();
        let own = template::unwrap_whole(own).unwrap_or(own);
        parts.extend(template::conjuncts(own).into_iter().map(|part| format!("({part}\n)")));
    }
    parts.push(condition);
    step["if"] = Value::from(parts.join(" && "));
}

fn remove(map: &mut Value, fields: &[&str]) {
    if let Some(map) = map.as_object_mut() {
        map.retain(|name, _| !fields.contains(&name.as_str()));
    }
}

#[cfg(test)]
mod tests {
    use orc_domain::ClusterConfig;

    use super::*;

    const SEQUENCE: &str = "name: CI
checkout: true
steps:
  - { run: make install }
  - { id: checks, parallel: [{ id: lint, run: make lint }, { id: types, run: make types }] }
  - { id: unit, matrix: { python: [3.10, 3.12] }, if: git.tag == null || git.fork, run: make unit }
  - { id: shared, matrix: { part: [1, 0] }, workspace: default, run: make shared }
  - { id: pack, run: make pack }
outputs: { packed: steps.pack.outputs.exitCode }
";
    const GRAPH: &str = "name: CI
steps:
  - { id: build, run: make }
  - { id: docs, run: make docs }
  - { id: test, needs: [build], run: make test }
";
    const GROUPS: &str = "name: CI
steps:
  - { id: first, parallel: [{ id: extra, manual: true, run: x }, { id: lint, run: x }] }
  - { id: second, type: parallel, steps: [{ id: each, matrix: { part: [a, b] }, join: first, run: x }] }
  - { id: pack, run: x }
";
    const STRICT: &str = "name: CI
strict: true
checkout: true
steps:
  - { id: plan, run: make plan }
  - { id: own, matrix: { part: [a, b] }, workspace: true, run: make own }
  - { id: inside, matrix: { part: [a, b] }, steps: [{ id: make, workspace: default, run: make }] }
  - { id: computed, matrix: { part: '${{ steps.plan.outputs.parts }}' }, workspace: true, run: make }
";
    const BARE_NAME: &str = "name: CI
checkout: true
steps:
  - { id: plan, run: make plan, outputs: { target: output.stdout } }
  - { id: unit, matrix: { part: [a, b] }, env: { TARGET: '${{ target }}' }, run: make }
";

    /// The ids of the selected steps, and the `if` of the last one.
    fn select(text: &str, path: &str) -> Result<(String, Value), String> {
        let config = ClusterConfig::default();
        let compiler = Compiler::new(&config);
        let selection = compiler.select(&compiler.text(text).unwrap(), path);
        let selected = selection.map_err(|error| error.to_string())?.compiled;
        let ids: Vec<&str> = selected.definition.steps.iter().map(|step| &*step.id).collect();
        let source = json::parse(selected.definition.source.as_str()).unwrap();
        Ok((ids.join(" "), source["steps"].as_array().unwrap().last().unwrap()["if"].clone()))
    }

    #[test]
    fn a_step_runs_with_the_steps_that_it_needs() {
        for (text, path, ids) in [
            (SEQUENCE, "step_1", "step_1"),
            (SEQUENCE, "lint", "step_1 lint types checks"),
            (SEQUENCE, "unit", "unit"),
            (SEQUENCE, "shared", "step_1 lint types checks unit shared"),
            (GRAPH, "test", "build test"),
            (GRAPH, "docs", "docs"),
            (GROUPS, "extra", "extra lint first"),
            (GROUPS, "each[b]", "extra lint first each second"),
            (STRICT, "own[b]", "own"),
            (STRICT, "inside[a].make", "plan own inside"),
            (STRICT, "computed[0]", "plan own inside computed"),
            (BARE_NAME, "unit", "plan unit"),
        ] {
            assert_eq!(select(text, path).unwrap().0, ids, "{path}");
        }
    }

    #[test]
    fn an_item_is_found_by_the_name_that_a_run_gives_it() {
        let condition = |path: &str| select(SEQUENCE, path).unwrap().1;
        assert_eq!(condition("unit[3.12].inner"), "(git.tag == null || git.fork\n) && matrixIndex == 1");
        assert_eq!(condition("shared[1]"), "matrixIndex == 1");
        assert_eq!(condition("shared[=1]"), "matrixIndex == 0");
    }

    #[test]
    fn only_an_item_of_a_computed_list_is_not_selected() {
        let config = ClusterConfig::default();
        let compiler = Compiler::new(&config);
        let runs_all = |(text, path): (&str, &str)| {
            compiler.select(&compiler.text(text).unwrap(), path).unwrap().runs_all_items
        };
        let cases = [(STRICT, "computed[0]"), (STRICT, "computed"), (GROUPS, "each[b]")];
        assert_eq!(cases.map(runs_all), [true, false, false]);
    }

    #[test]
    fn an_unknown_step_or_item_lists_the_known_ones() {
        assert!(select(GRAPH, "tset").unwrap_err().ends_with("build, docs, test"));
        assert!(select(SEQUENCE, "unit[3.11]").unwrap_err().ends_with("3.10; 3.12"));
    }
}
