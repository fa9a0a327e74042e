//! Checks that the names in expressions refer to inputs, earlier steps or their outputs. The outputs of some
//! steps are unknown at compile time. After such a step, every unqualified name is accepted, because it could
//! be one of those outputs.

use std::collections::{BTreeMap, BTreeSet};

use crate::expression::TRIGGER_FIELDS;
use orc_domain::StepKind;

use super::{
    error::{Report, code},
    read::Reader,
    step::{Body, Draft},
    suggest::did_you_mean,
    tree::{Node, Position},
};

/// Names that are defined in every expression.
pub(super) const ROOTS: [&str; 6] = ["inputs", "steps", "run", "trigger", "env", "secrets"];

/// Data that an expression refers to.
pub(super) struct Use {
    /// The parts of the name, such as `["steps", "train", "outputs"]`.
    pub(super) path: Vec<String>,
    /// The node that contains the expression, for error messages.
    pub(super) node: Node,
}

/// All step ids in a workflow, each with the position where it first occurs.
#[derive(Default)]
pub(super) struct Ids {
    positions: BTreeMap<String, Option<Position>>,
    /// The number of steps. The body of a `foreach` counts as a separate step, although it shares the id of
    /// the `foreach`.
    pub(super) count: usize,
}

impl Ids {
    /// Adds a list of steps and all nested steps, and reports duplicate ids.
    pub(super) fn add_all<'d, 'n: 'd>(
        &mut self,
        report: &mut Report,
        drafts: impl IntoIterator<Item = &'d Draft<'n>>,
    ) {
        for draft in drafts {
            self.add(report, draft);
        }
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        self.positions.contains_key(id)
    }

    fn add(&mut self, report: &mut Report, draft: &Draft<'_>) {
        match self.positions.get(&draft.id) {
            None => {
                self.positions.insert(draft.id.clone(), draft.node.at);
            }
            Some(first) => {
                let earlier = first.map(|at| format!(" (the first one is in line {})", at.line));
                let message = format!("two steps have the id `{}`{}", draft.id, earlier.unwrap_or_default());
                let named = draft.node.get("id").or_else(|| draft.node.get("name")).unwrap_or(draft.node);
                report.at(named, code::DUPLICATE_ID, message);
                if draft.node.get("id").is_none() {
                    report.hint("ids come from names: give one of the steps an `id` of its own");
                }
            }
        }
        self.add_inside(report, draft);
    }

    fn add_inside(&mut self, report: &mut Report, draft: &Draft<'_>) {
        self.count += 1;
        if let Body::Group(children) = &draft.body {
            self.add_all(report, children);
        }
        if let Some(each) = draft.each.as_deref() {
            self.add_inside(report, each);
        }
        self.add_all(report, draft.compensate.as_deref());
    }
}

/// The fields of `steps.ID`.
const STEP_FIELDS: [&str; 5] = ["outputs", "status", "conclusion", "error", "attempts"];

/// The names that nested steps inherit from the enclosing lists of steps.
#[derive(Debug, Clone, Default)]
pub(super) struct VisibleNames {
    /// Maps each step id to the outputs that the step declares.
    steps: BTreeMap<String, Vec<String>>,
    names: BTreeSet<String>,
    any_name: bool,
}

impl VisibleNames {
    /// Returns a copy that also contains these steps.
    pub(super) fn with(&self, steps: &[&Draft<'_>]) -> VisibleNames {
        let mut visible = self.clone();
        for step in steps {
            visible.steps.insert(step.id.clone(), declared_outputs(step));
            match output_names(step) {
                OutputNames::Anything => visible.any_name = true,
                OutputNames::Names(names) => visible.names.extend(names.into_iter().map(str::to_owned)),
            }
        }
        visible
    }
}

fn declared_outputs(step: &Draft<'_>) -> Vec<String> {
    step.outputs.iter().map(|(name, _)| name.to_string()).collect()
}

/// The output names of a step, or `Anything` if they are not known in advance.
enum OutputNames<'d> {
    Anything,
    Names(Vec<&'d str>),
}

fn output_names<'d>(step: &'d Draft<'_>) -> OutputNames<'d> {
    if !step.outputs.is_empty() {
        return OutputNames::Names(step.outputs.iter().map(|(name, _)| &**name).collect());
    }
    let Body::Single(kind) = &step.body else { return OutputNames::Names(Vec::new()) };
    match kind {
        StepKind::Task { .. }
        | StepKind::Signal { .. }
        | StepKind::Event { .. }
        | StepKind::Approval { .. }
        | StepKind::Workflow { .. }
        | StepKind::Message { .. } => OutputNames::Anything,
        StepKind::Condition { .. } => OutputNames::Names(vec!["result"]),
        StepKind::State { snapshot: Some(_), .. } => {
            OutputNames::Names(vec!["versions", "values", "snapshot"])
        }
        StepKind::State { .. } => OutputNames::Names(vec!["versions", "values"]),
        StepKind::Parallel { .. }
        | StepKind::Delay { .. }
        | StepKind::Until { .. }
        | StepKind::ForEach { .. }
        | StepKind::Emit { .. } => OutputNames::Names(Vec::new()),
    }
}

/// The names that are visible to an expression.
pub(super) struct NameScope<'v> {
    /// The steps in the same list that end before the expression is evaluated.
    pub(super) before: Vec<&'v Draft<'v>>,
    /// Names from the enclosing lists.
    pub(super) outer: &'v VisibleNames,
}

impl NameScope<'_> {
    /// Reports names that cannot be resolved.
    pub(super) fn check(&self, reader: &mut Reader<'_>, uses: &[Use], ids: &Ids) {
        for Use { path, node } in uses {
            match (path[0].as_str(), path.get(1)) {
                ("inputs", Some(name)) => check_input(reader, node, name),
                ("steps", Some(id)) => {
                    if self.check_step(&mut reader.report, node, id, ids) {
                        self.check_field(&mut reader.report, node, path);
                    }
                }
                ("env", Some(name)) => check_env(reader, node, name),
                ("trigger", Some(field)) if !TRIGGER_FIELDS.contains(&field.as_str()) => {
                    let suggestion = did_you_mean(field, TRIGGER_FIELDS);
                    let message = format!("no `trigger` has `{field}`{suggestion}");
                    reader.report.at_unless_stored(node, code::UNKNOWN_NAME, message);
                }
                (root, _) if ROOTS.contains(&root) => {}
                (name, _) => self.check_bare(reader, node, name),
            }
        }
    }

    /// Checks that step `id` runs before the expression is evaluated. If it does not, this reports an error
    /// and returns false.
    fn check_step(&self, report: &mut Report, node: &Node, id: &str, ids: &Ids) -> bool {
        if self.outer.steps.contains_key(id) || self.before.iter().any(|step| step.id == id) {
            return true;
        }
        if ids.contains(id) {
            let message = format!("the expression names step `{id}`, which is not before this step");
            report.at(node, code::NOT_BEFORE, message);
            report.hint("a step is before another that `needs` it, directly or through others");
            return false;
        }
        let suggestion = did_you_mean(id, ids.positions.keys().map(String::as_str));
        report.at(node, code::UNKNOWN_STEP, format!("the expression names unknown step `{id}`{suggestion}"));
        false
    }

    /// Reports unknown step fields, such as `steps.ID.output`. If the step declares its outputs, references
    /// to undeclared outputs are reported too.
    fn check_field(&self, report: &mut Report, node: &Node, path: &[String]) {
        let (id, Some(field)) = (&path[1], path.get(2)) else { return };
        if !STEP_FIELDS.contains(&field.as_str()) {
            let suggestion = did_you_mean(field, STEP_FIELDS);
            let message = format!("a step has no `{field}`{suggestion}");
            return report.at_unless_stored(node, code::UNKNOWN_NAME, message);
        }
        let own = self.before.iter().find(|step| step.id == *id).map(|step| declared_outputs(step));
        let declared = own.or_else(|| self.outer.steps.get(id).cloned()).unwrap_or_default();
        let Some(name) = path.get(3).filter(|_| field == "outputs" && !declared.is_empty()) else { return };
        if !declared.contains(name) {
            let suggestion = did_you_mean(name, declared.iter().map(String::as_str));
            let message = format!("step `{id}` declares no output `{name}`{suggestion}");
            report.at_unless_stored(node, code::UNKNOWN_NAME, message);
        }
    }

    /// Checks an unqualified name. Such a name refers to an input or to an earlier step's output.
    fn check_bare(&self, reader: &mut Reader<'_>, node: &Node, name: &str) {
        let Some(inputs) = reader.inputs.names() else { return };
        let mut known: BTreeSet<&str> = inputs.into_iter().collect();
        known.extend(self.outer.names.iter().map(String::as_str));
        for step in &self.before {
            match output_names(step) {
                OutputNames::Anything => return,
                OutputNames::Names(names) => known.extend(names),
            }
        }
        if self.outer.any_name || known.contains(name) {
            return;
        }
        let suggestion = did_you_mean(name, known.into_iter().chain(ROOTS));
        let message = format!("the expression names unknown `{name}`{suggestion}");
        reader.report.at(node, code::UNKNOWN_NAME, message);
        reader.report.hint("a name alone is an output of a step before, or an input");
    }
}

fn check_env(reader: &mut Reader<'_>, node: &Node, name: &str) {
    if reader.env.iter().any(|known| known == name) {
        return;
    }
    let suggestion = did_you_mean(name, reader.env.iter().map(String::as_str));
    let message =
        format!("the expression names `env.{name}`, which the workflow's `env` does not have{suggestion}");
    reader.report.at_unless_stored(node, code::UNKNOWN_NAME, message);
}

fn check_input(reader: &mut Reader<'_>, node: &Node, name: &str) {
    let Some(inputs) = reader.inputs.names() else {
        let message = format!("the file declares no `inputs`: a run that is not given `{name}` fails");
        return reader.report.warn_once(node, &message);
    };
    if !inputs.contains(&name) {
        let suggestion = did_you_mean(name, inputs);
        let message = format!("the expression names unknown input `{name}`{suggestion}");
        reader.report.at(node, code::UNKNOWN_INPUT, message);
    }
}
