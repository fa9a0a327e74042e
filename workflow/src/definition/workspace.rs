//! Reads `workspace`, and makes all steps of one workspace agree on their worker and on `keep`.

use std::{collections::BTreeMap, time::Duration};

use orc_domain::{Labels, StepDef, Text, WorkspaceUse, provider_label};

use super::{
    error::{Report, code},
    graph::Mark,
    read::Reader,
    step::Draft,
    template,
    tree::{Node, Value},
};

/// The name of the workspace that `workspace: true` gives a workflow.
pub(super) const DEFAULT: &str = "default";

/// Reads `true`, `false`, a name, or `{ name, keep }`. A workspace without a name gets `owner` and `private`.
pub(super) fn read(reader: &mut Reader<'_>, node: &Node, owner: Mark, private: &str) -> Option<WorkspaceUse> {
    let name = match &node.value {
        Value::Bool(false) => return None,
        Value::Bool(true) => None,
        Value::Text(_) => Some(node),
        Value::Map(_) => {
            reader.fields(node, "`workspace`", &["name", "keep"], &[]);
            node.get("name")
        }
        Value::Null | Value::Number(_) | Value::List(_) => {
            reader.wrong_type(node, "`workspace`", "true, false, a name or `{ name, keep }`");
            return None;
        }
    };
    let keep = reader.duration_within(node, "keep", Duration::ZERO..=WorkspaceUse::KEEP_MAX);
    let Some(node) = name else { return Some(WorkspaceUse { owner, name: Text::from(private), keep }) };
    let name = reader.text(node, "the name of a workspace")?;
    reader.check_short_name(&node.place(), name, "a workspace");
    Some(WorkspaceUse { owner: 0, name: Text::from(name), keep })
}

/// The demands of all steps of each workspace. The first step chooses the worker for the others, so it has to
/// make their demands too.
#[derive(Default)]
pub(super) struct Workspaces(BTreeMap<(Mark, Text), Demands>);

#[derive(Default)]
struct Demands {
    labels: Labels,
    keep: Option<Duration>,
    /// The id of the latest agent that has edited the workspace from a sandbox.
    sandboxed_agent: Option<String>,
}

impl Workspaces {
    pub(super) fn add(&mut self, report: &mut Report, draft: &Draft<'_>) {
        let Some(workspace) = &draft.options.extra.workspace else { return };
        let demands = self.0.entry((workspace.owner, workspace.name.clone())).or_default();
        demands.keep = demands.keep.max(workspace.keep);
        if draft.node.get("agent").is_some() && draft.options.setup.has("sandbox") {
            demands.sandboxed_agent = Some(draft.id.clone());
        }
        if let Some(agent) = demands.sandboxed_agent.as_ref().filter(|_| draft.options.is_unconfined) {
            let warning = format!(
                "this script can execute the edits of the agent `{agent}` outside a sandbox: write `sandbox: true`, \
                 or `sandbox: false` to accept that"
            );
            report.warn_once(draft.node, &warning);
        }
        let provider = draft.node.get("agent").and_then(|agent| agent.get("provider")?.text());
        if let Some(provider) = provider.filter(|provider| !template::has_any(provider)) {
            demands.labels.insert(provider_label(provider), Text::from("true"));
        }
        for (name, value) in &draft.options.labels {
            let other = demands.labels.entry(name.clone()).or_insert_with(|| value.clone());
            if other != value {
                let message = format!(
                    "step `{}` needs a worker with `{name}={value}`, but another step of its workspace needs \
                     `{name}={other}`",
                    draft.id
                );
                report.at(draft.node.get("labels").unwrap_or(draft.node), code::CONFLICT, message);
                report.hint("a workspace is on one worker: set `workspace: false` here, and use `files`");
            }
        }
    }

    pub(super) fn apply(&self, step: &mut StepDef) {
        let Some(workspace) = &mut step.options.workspace else { return };
        if let Some(demands) = self.0.get(&(workspace.owner, workspace.name.clone())) {
            workspace.keep = demands.keep;
            step.labels.clone_from(&demands.labels);
        }
    }
}
