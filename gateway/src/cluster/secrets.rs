//! Finds out which nodes have which secrets. Nodes exchange only the names of secrets, never their values. A
//! task gets its secrets from the node that its worker is connected to. A run may therefore start if at least
//! one node has the secrets.

use std::{collections::BTreeSet, fmt, time::Duration};

use futures::future::join_all;
use orc_api::codes;
use orc_domain::{Definition, NodeId, StepKind, WorkflowName};
use serde::{Deserialize, Serialize};

use crate::{Gateway, http::problem::Refusal, settings::Secrets};

/// How long to wait for the answer of another node.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A request to another node, encoded as JSON so that nodes of different versions understand it.
#[derive(Serialize, Deserialize)]
enum Question {
    /// Asks which of these secrets the node has.
    HasSecrets(BTreeSet<String>),
}

/// Answers a request from another node. Returns `None` if the request is not about secrets.
pub fn answer(secrets: &Secrets, request: &[u8]) -> Option<Vec<u8>> {
    let Question::HasSecrets(wanted) = serde_json::from_slice(request).ok()?;
    serde_json::to_vec(&present(secrets, &wanted)).ok()
}

fn present(secrets: &Secrets, wanted: &BTreeSet<String>) -> BTreeSet<String> {
    wanted.iter().filter(|name| secrets.get(name).is_some()).cloned().collect()
}

/// A secret that at least one node does not have.
pub struct MissingSecret {
    pub name: String,
    /// The nodes that do not have the secret.
    nodes: Vec<NodeId>,
    /// Whether another node has the secret. A node that did not answer is assumed to have it.
    pub elsewhere: bool,
}

impl fmt::Display for MissingSecret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, how) = (&self.name, how_to_set(&self.name));
        if !self.elsewhere {
            return write!(formatter, "no node has the secret {name}, so no run can start: {how}");
        }
        let nodes: Vec<String> = self.nodes.iter().map(ToString::to_string).collect();
        let nodes = nodes.join(" and ");
        write!(formatter, "{nodes} has no secret {name}, so tasks of workers there fail: {how}")
    }
}

impl Gateway {
    /// Refuses to start a run if its workflow declares a secret that is missing on every node. The check also
    /// covers child workflows that are called unconditionally.
    pub async fn refuse_without_secrets(&self, definition: &Definition) -> Result<(), Refusal> {
        self.require_declared_secrets(definition).await?;
        let (mut calls, mut checked) = (unconditional_calls(definition), BTreeSet::new());
        while let Some((name, version)) = calls.pop() {
            // Ignore a missing workflow, because it may still be created before the run calls it.
            if checked.insert((name.clone(), version))
                && let Ok(called) = self.catalog.stored(&name, version).await
            {
                self.require_declared_secrets(&called.definition).await?;
                calls.extend(unconditional_calls(&called.definition));
            }
        }
        Ok(())
    }

    async fn require_declared_secrets(&self, definition: &Definition) -> Result<(), Refusal> {
        let source = definition.source.as_str();
        if !source.contains("\"secrets\"") {
            return Ok(());
        }
        let compiled = self.catalog.definitions.stored(source, &self.cluster.config());
        let declared = compiled.map(|compiled| compiled.secrets.clone()).unwrap_or_default();
        // If this node has all declared secrets, the other nodes need not be asked.
        if declared.iter().all(|name| self.secrets.get(name).is_some()) {
            return Ok(());
        }
        let lacking = self.lacking(&declared).await;
        let Some(MissingSecret { name, .. }) = lacking.iter().find(|secret| !secret.elsewhere) else {
            return Ok(());
        };
        let detail = format!("no node has the secret {name}, which workflow `{}` declares", definition.name);
        Err(Refusal::new(codes::SECRET_MISSING, detail).status(409).hint(how_to_set(name)))
    }

    /// Returns the declared secrets that at least one node does not have.
    pub async fn lacking(&self, declared: &[String]) -> Vec<MissingSecret> {
        if declared.is_empty() {
            return Vec::new();
        }
        let wanted: BTreeSet<String> = declared.iter().cloned().collect();
        let asked = self.cluster.members().into_iter().map(|node| self.secrets_on(node, &wanted));
        let answers: Vec<(NodeId, Option<BTreeSet<String>>)> = join_all(asked).await;
        let lacking = wanted.into_iter().map(|name| {
            let lacks = |answer: &Option<BTreeSet<String>>| {
                answer.as_ref().is_some_and(|there| !there.contains(&name))
            };
            let nodes: Vec<NodeId> =
                answers.iter().filter(|(_, answer)| lacks(answer)).map(|(node, _)| *node).collect();
            let elsewhere = nodes.len() < answers.len();
            MissingSecret { name, nodes, elsewhere }
        });
        lacking.filter(|secret| !secret.nodes.is_empty()).collect()
    }

    /// Finds out which of the `wanted` secrets a node has. The result is `None` if the node does not answer.
    async fn secrets_on(
        &self,
        node: NodeId,
        wanted: &BTreeSet<String>,
    ) -> (NodeId, Option<BTreeSet<String>>) {
        if node == self.cluster.node() {
            return (node, Some(present(&self.secrets, wanted)));
        }
        let question = serde_json::to_vec(&Question::HasSecrets(wanted.clone()));
        let question = question.expect("names have a JSON form");
        let answer = self.cluster.ask(node, question, RESPONSE_TIMEOUT).await;
        (node, answer.ok().and_then(|answer| serde_json::from_slice(&answer).ok()))
    }
}

/// Returns the name and version of each child workflow that is required for a successful run. The search
/// stops at the first step that can be skipped or can skip other steps, because later steps may never
/// execute.
fn unconditional_calls(definition: &Definition) -> Vec<(WorkflowName, Option<u64>)> {
    let certain = definition.steps.iter().enumerate().take_while(|(index, step)| {
        let needs_later_step = step.needs.iter().any(|need| usize::from(*need) > *index);
        step.only_if.is_none() && !needs_later_step && !matches!(step.kind, StepKind::Condition { .. })
    });
    let calls = certain.filter_map(|(_, step)| match &step.kind {
        StepKind::Workflow { name, version, detach: false, .. } if !step.continue_on_error => {
            Some((name.parse().ok()?, version.map(u64::from)))
        }
        _ => None,
    });
    calls.collect()
}

/// Returns a hint that tells users how to provide a secret.
pub fn how_to_set(name: &str) -> String {
    format!("set ORC_SECRET_{name}, or put {name}=... into the file of --secrets-file, on every node")
}
