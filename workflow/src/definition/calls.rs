//! Reads `calls`: the steps that the function of a task may start as child runs.

use orc_domain::{Rules, StepDef, StepKind, Text};
use orc_internal::actions::is_of_user;

use super::{
    error::code,
    graph::Mark,
    inherit::Defaults,
    names::inner_steps,
    read::Reader,
    step::{Draft, GeneratedId, name_problem, read_step},
    tree::Node,
};
use crate::expression::CALL_INPUT;

/// Whether a handler of the user's own worker executes the step. Any such handler may keep a journal.
pub fn is_handler(step: &StepDef) -> bool {
    step.action().is_some_and(|action| is_of_user(action) && !matches!(&**action, "echo" | "http"))
}

/// Whether the step has the form that the libraries give to a function: `calls`, or a computed payload.
pub fn is_function(step: &StepDef) -> bool {
    let is_computed = matches!(&step.kind, StepKind::Task { config, templated: true, .. } if config.as_str().starts_with('"'));
    is_computed || !step.options.calls.is_empty()
}

pub(super) struct CallDraft<'n> {
    pub(super) name: Text,
    pub(super) step: Draft<'n>,
    /// Stands for the call's block, which owns its workspace and which a `stop` inside it ends.
    pub(super) mark: Mark,
}

/// `around` has the settings around the calling step. Its own, such as `labels`, describe only its worker.
pub(super) fn read<'n>(reader: &mut Reader<'_>, step: &'n Node, around: &Defaults<'n>) -> Vec<CallDraft<'n>> {
    let Some(node) = step.get("calls") else { return Vec::new() };
    reader.require_rules(node, "`calls`", Rules::V7);
    let Some(entries) = node.entries() else {
        reader.wrong_type(node, "`calls`", "a map from names to steps");
        return Vec::new();
    };
    let mut calls = Vec::new();
    for entry in entries {
        if let Some(problem) = name_problem(&entry.key) {
            reader.report.at_key(
                entry,
                code::BAD_VALUE,
                format!("`{}` cannot name a call: {problem}", entry.key),
            );
        }
        let mark = reader.next_mark();
        let mut defaults = Defaults { block: Some(mark), services: Vec::new(), ..around.clone() };
        if let Some(workspace) = &mut defaults.workspace {
            (workspace.owner, workspace.name) = (mark, format!("call.{}", entry.key).into());
        }
        let unnamed = GeneratedId { id: entry.key.clone(), allowed: true };
        let read = |reader: &mut Reader<'_>| read_step(reader, &entry.value, &unnamed, &defaults);
        if let Some(step) = reader.inside(Some("calls"), &[Text::from(CALL_INPUT)], read) {
            refuse_outer_workspaces(reader, &step, mark);
            calls.push(CallDraft { name: entry.key.as_str().into(), step, mark });
        }
    }
    calls
}

/// A job that starts again could not repeat a call, because the journal keeps its result.
fn refuse_outer_workspaces(reader: &mut Reader<'_>, call: &Draft<'_>, mark: Mark) {
    // Marks grow in the order of reading, so a smaller one stands for a block around the call.
    let is_outer =
        |step: &&Draft<'_>| step.options.extra.workspace.as_ref().is_some_and(|used| used.owner < mark);
    if let Some(step) = [call].into_iter().chain(inner_steps(call)).find(is_outer) {
        let node = step.node.get("workspace").unwrap_or(step.node);
        reader.report.at(node, code::CONFLICT, "a step in `calls` cannot use a workspace by its name");
        reader.report.hint(
            "write `workspace: true` for a folder of its own, and pass files with `artifacts` and `files`",
        );
    }
}
