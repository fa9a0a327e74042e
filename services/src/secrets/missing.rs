//! Refuses runs whose secrets are missing. A task gets its secrets from the node that its worker is connected
//! to, so a run may start if the cluster stores a secret or at least one node has it. Nodes exchange only the
//! names of their own secrets, never the values.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use futures::future::join_all;
use orc_api::codes;
use orc_domain::{
    Definition, DefinitionId, Failure, NodeId, Origin, Role, Rules, Run, StartedBy, StepKind, StepStatus,
    WorkflowName,
};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Absence, SecretStore};
use crate::peers::PeerRequest;

/// How long a delivery relies on the answer that other nodes have the secrets of a definition.
const CONFIRMED_FOR: Duration = Duration::from_secs(30);
/// Beyond this number of definitions, the oldest answer is dropped.
const CONFIRMED_MAX: usize = 4_096;
/// How long to wait for the answer of another node.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A run cannot start, because no node can give it a secret that its workflow declares.
#[derive(Debug, thiserror::Error)]
#[error("{detail}")]
pub struct StartRefused {
    pub detail: String,
    pub hint: String,
}

/// A secret that at least one node does not have.
pub struct MissingSecret {
    pub name: String,
    /// The nodes that do not have the secret.
    nodes: Vec<NodeId>,
    /// Whether another node has the secret. A node that did not answer is assumed to have it.
    pub elsewhere: bool,
    absence: Absence,
}

impl fmt::Display for MissingSecret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, how) = (&self.name, self.absence.hint(&self.name));
        if !self.elsewhere {
            return write!(formatter, "{}, so no run can start: {how}", self.absence.describe(name));
        }
        let nodes: Vec<String> = self.nodes.iter().map(ToString::to_string).collect();
        let nodes = nodes.join(" and ");
        write!(formatter, "{nodes} has no secret {name}, so tasks of workers there fail: {how}")
    }
}

/// The definitions whose secrets were recently found on other nodes. Without this cache, a silent node would
/// delay each task of a large `foreach`.
#[derive(Default)]
pub(super) struct Confirmed(Mutex<BTreeMap<DefinitionId, Instant>>);

impl Confirmed {
    fn contains(&self, definition: &DefinitionId) -> bool {
        let mut confirmed = self.0.lock();
        confirmed.retain(|_, at| at.elapsed() < CONFIRMED_FOR);
        confirmed.contains_key(definition)
    }

    fn insert(&self, definition: DefinitionId) {
        let mut confirmed = self.0.lock();
        if confirmed.len() >= CONFIRMED_MAX
            && let Some((&oldest, _)) = confirmed.iter().min_by_key(|(_, at)| **at)
        {
            confirmed.remove(&oldest);
        }
        confirmed.insert(definition, Instant::now());
    }
}

impl SecretStore {
    /// Refuses to start a run if its workflow declares a secret that is missing on every node. The check also
    /// covers child workflows that are called unconditionally. `stored` is `None` for an inline definition.
    pub async fn require(
        &self,
        definition: &Definition,
        stored: Option<&WorkflowName>,
    ) -> Result<(), StartRefused> {
        self.require_declared_secrets(definition, stored).await?;
        let (mut calls, mut checked) = (unconditional_calls(definition), BTreeSet::new());
        while let Some((name, version)) = calls.pop() {
            // Ignore a missing workflow, because it may still be created before the run calls it.
            if checked.insert((name.clone(), version))
                && let Ok(called) = self.catalog.stored(&name, version).await
            {
                self.require_declared_secrets(&called.definition, Some(&name)).await?;
                calls.extend(unconditional_calls(&called.definition));
            }
        }
        Ok(())
    }

    /// Like [`SecretStore::require`]. The run of a commit gets its secrets step by step, so it always starts.
    pub async fn require_for(&self, definition: &Definition, origin: &Origin) -> Result<(), StartRefused> {
        if origin.git.is_some() { Ok(()) } else { self.require(definition, origin.trusted_workflow()).await }
    }

    async fn require_declared_secrets(
        &self,
        definition: &Definition,
        stored: Option<&WorkflowName>,
    ) -> Result<(), StartRefused> {
        let absent = self.absent_secrets(definition, stored);
        if absent.is_empty() {
            return Ok(());
        }
        let lacking = self.lacking(&absent, stored).await;
        let Some(MissingSecret { name, absence, .. }) = lacking.iter().find(|secret| !secret.elsewhere)
        else {
            return Ok(());
        };
        let detail = format!("{}, which workflow `{}` declares", absence.describe(name), definition.name);
        Err(StartRefused { detail, hint: absence.hint(name) })
    }

    /// The declared secrets that this node cannot give to the workflow.
    fn absent_secrets(&self, definition: &Definition, stored: Option<&WorkflowName>) -> Vec<String> {
        let source = definition.source.as_str();
        if !source.contains("\"secrets\"") {
            return Vec::new();
        }
        let compiled = self.catalog.definitions.stored(source, &self.cluster.config());
        // A repository's file also names the secrets of steps that most of its runs skip.
        let compiled = compiled.ok().filter(|compiled| !compiled.is_of_repository);
        let mut declared = compiled.map(|compiled| compiled.secrets.clone()).unwrap_or_default();
        let known = self.current();
        declared.retain(|name| known.get(name, stored).is_err());
        declared
    }

    /// The rules start scheduled and called runs, and do not know the secrets of the nodes. Such a run is
    /// therefore checked before its first tasks are delivered. Returns the failure for these tasks.
    pub async fn check_first_task(&self, run: &Run, definition: &Definition) -> Option<Failure> {
        if !matches!(run.origin.by, StartedBy::Schedule(_) | StartedBy::Run)
            || run.origin.git.is_some()
            || self.cluster.rules() < Rules::V4
            || !self.is_at_start(run, definition)
        {
            return None;
        }
        let stored = run.origin.trusted_workflow();
        let absent = self.absent_secrets(definition, stored);
        if absent.is_empty() || self.confirmed.contains(&definition.id) {
            return None;
        }
        let lacking = Box::pin(self.lacking(&absent, stored)).await;
        let missing = lacking.iter().find(|secret| !secret.elsewhere);
        if missing.is_none() {
            self.confirmed.insert(definition.id);
        }
        missing.map(|secret| Failure::new(codes::SECRET_MISSING, secret.to_string()))
    }

    /// Whether no task of the workflow has completed yet. Handlers always execute, so they can report the
    /// failure.
    fn is_at_start(&self, run: &Run, definition: &Definition) -> bool {
        let mut steps = definition.block(run.block).iter().zip(&run.steps);
        if steps.any(|(defined, step)| {
            step.status == StepStatus::Completed && matches!(defined.kind, StepKind::Task { .. })
        }) {
            return false;
        }
        run.parent.as_ref().is_none_or(|parent| match parent.role {
            Role::Step(_) => true,
            Role::Handler(_) | Role::Call { .. } => false,
            Role::Item { .. } | Role::Round { .. } => self.cluster.run(&parent.run).is_some_and(|outer| {
                outer.definition != run.definition || self.is_at_start(&outer, definition)
            }),
        })
    }

    /// Returns the declared secrets that at least one node cannot give to the workflow.
    pub async fn lacking(&self, declared: &[String], stored: Option<&WorkflowName>) -> Vec<MissingSecret> {
        let not_stored = || -> BTreeMap<String, Absence> {
            let known = self.current();
            declared
                .iter()
                .filter_map(|name| Some((name.clone(), known.stored(name, stored).err()?)))
                .collect()
        };
        if !not_stored().is_empty() && self.cluster.rules() >= Rules::V4 {
            // Another node may have stored the secret a moment ago. Without a leader, this node's state decides.
            tokio::time::timeout(RESPONSE_TIMEOUT, self.cluster.read_barrier()).await.ok();
        }
        let absent = not_stored();
        if absent.is_empty() {
            return Vec::new();
        }
        let wanted: BTreeSet<String> = absent.keys().cloned().collect();
        let asked = self.cluster.members().into_iter().map(|node| self.secrets_on(node, &wanted));
        let answers: Vec<(NodeId, Option<BTreeSet<String>>)> = join_all(asked).await;
        let lacking = wanted.into_iter().map(|name| {
            let lacks = |answer: &Option<BTreeSet<String>>| {
                answer.as_ref().is_some_and(|there| !there.contains(&name))
            };
            let nodes: Vec<NodeId> =
                answers.iter().filter(|(_, answer)| lacks(answer)).map(|(node, _)| *node).collect();
            let elsewhere = nodes.len() < answers.len();
            MissingSecret { absence: absent[&name], name, nodes, elsewhere }
        });
        lacking.filter(|secret| !secret.nodes.is_empty()).collect()
    }

    pub(crate) fn own_among(&self, wanted: &BTreeSet<String>) -> BTreeSet<String> {
        wanted.iter().filter(|name| self.local.get(name).is_some()).cloned().collect()
    }

    /// Finds out which of the `wanted` secrets a node has. The result is `None` if the node does not answer.
    async fn secrets_on(
        &self,
        node: NodeId,
        wanted: &BTreeSet<String>,
    ) -> (NodeId, Option<BTreeSet<String>>) {
        if node == self.cluster.node() {
            return (node, Some(self.own_among(wanted)));
        }
        let answer = self.cluster.ask(node, &PeerRequest::HasSecrets(wanted.clone()), RESPONSE_TIMEOUT).await;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_full_cache_of_confirmations_drops_the_oldest() {
        let id = |number: usize| DefinitionId(std::array::from_fn(|at| number.to_le_bytes()[at % 2]));
        let confirmed = Confirmed::default();
        confirmed.insert(id(CONFIRMED_MAX));
        tokio::time::advance(Duration::from_secs(1)).await;
        (0..CONFIRMED_MAX).for_each(|number| confirmed.insert(id(number)));
        assert!(!confirmed.contains(&id(CONFIRMED_MAX)));
        assert_eq!(confirmed.0.lock().len(), CONFIRMED_MAX);
    }
}
