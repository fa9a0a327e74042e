//! Reduces a workflow to one step and the steps that it needs, so that a user can repeat that step alone.

use std::collections::BTreeSet;

use orc_domain::{StepDef, StepKind};
use serde_json::Value;

use super::{Compiled, Compiler, DefinitionErrors, step::slug, template};
use crate::{expression::text_of, json};

#[derive(Debug, thiserror::Error)]
pub enum BadSelection {
    #[error("there is no step `{0}`; the steps are: {1}")]
    UnknownStep(String, String),
    #[error("there is no item `{0}`; the items are: {1}")]
    UnknownItem(String, String),
    #[error("the step cannot run without the later ones: {0}")]
    Entangled(DefinitionErrors),
}

impl Compiler<'_> {
    /// `path` is a step, an item such as `test[3.12]`, or a step inside these, which selects what encloses it.
    /// The items of a computed list are not known yet, so all of them run.
    pub fn select(&self, compiled: &Compiled, path: &str) -> Result<Compiled, BadSelection> {
        let steps = &compiled.definition.steps;
        let (id, rest) = path.split_at(path.find(['.', '[']).unwrap_or(path.len()));
        let Some(target) = steps.iter().position(|step| &*step.id == id) else {
            let ids: Vec<&str> = steps.iter().map(|step| &*step.id).collect();
            return Err(BadSelection::UnknownStep(id.to_owned(), ids.join(", ")));
        };
        let outer = outer_steps(steps);
        let place_of = |step: usize| outer.partition_point(|last| *last < step);
        let mut document = json::parse(compiled.definition.source.as_str()).unwrap_or_default();
        let mut written = document["steps"].as_array().cloned().unwrap_or_default();
        // An id that is derived from a position must survive the removal of other steps.
        for (step, position) in written.iter_mut().zip(&outer) {
            step["id"] = Value::from(&*steps[*position].id);
        }
        let label = rest.strip_prefix('[').and_then(|rest| rest.split(']').next());
        let condition = label.map(|label| item_condition(&steps[target], label)).transpose()?.flatten();
        if let Some(step) = find(&mut written, id) {
            remove(step, &["manual"]);
            if let Some(condition) = condition {
                add_condition(step, condition);
            }
        }
        remove(&mut document, &["outputs", "onFailure", "onCancel"]);
        document["mode"] = Value::from(compiled.mode.name());

        let place = place_of(target);
        let has_own_job = |step: &&Value| step.get("matrix").is_some() && step.get("workspace").is_none();
        let is_isolated = compiled.is_of_repository && document.get("vars").is_none();
        if let Some(mut step) = written.get(place).filter(has_own_job).filter(|_| is_isolated).cloned() {
            remove(&mut step, &["needs"]);
            // This fails if the step uses the outputs or artifacts of another one.
            if let Ok(alone) = self.with_steps(document.clone(), vec![step]) {
                return Ok(alone);
            }
        }
        let needed = needed_places(steps, place, &place_of);
        let kept = needed.into_iter().filter_map(|place| written.get(place).cloned()).collect();
        self.with_steps(document, kept).map_err(BadSelection::Entangled)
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

/// The positions of the steps that the file lists in `steps`. The members of a group come right before it.
fn outer_steps(steps: &[StepDef]) -> Vec<usize> {
    let mut members = BTreeSet::new();
    for step in steps {
        if let StepKind::Parallel { children } = &step.kind {
            members.extend(children.iter().copied().map(usize::from));
        }
    }
    (0..steps.len()).filter(|position| !members.contains(position)).collect()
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
        let own = step["id"].as_str().map(str::to_owned).or_else(|| slug(step["name"].as_str()?));
        if own.as_deref() == Some(id) {
            return Some(step);
        }
        let members = step.get_mut("parallel").and_then(Value::as_array_mut);
        if let Some(found) = members.and_then(|members| find(members, id)) {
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
        let own = own.strip_prefix("${{").and_then(|inner| inner.strip_suffix("}}")).unwrap_or(own);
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

    /// The ids of the selected steps, and the `if` of the last one.
    fn select(text: &str, path: &str) -> Result<(String, Value), String> {
        let config = ClusterConfig::default();
        let compiler = Compiler::new(&config);
        let selected =
            compiler.select(&compiler.text(text).unwrap(), path).map_err(|error| error.to_string())?;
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
    fn an_unknown_step_or_item_lists_the_known_ones() {
        assert!(select(GRAPH, "tset").unwrap_err().ends_with("build, docs, test"));
        assert!(select(SEQUENCE, "unit[3.11]").unwrap_err().ends_with("3.10; 3.12"));
    }
}
