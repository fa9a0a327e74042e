//! Components and their sessions. A component is a program that is connected to the cluster. A separate index
//! tracks the tasks that each component is executing.

use alloc::{format, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::model::{
    ids::{ActionName, ComponentId, Labels, NodeId, SessionId, TaskId, Text, Timestamp, Token},
    task::Task,
};
use crate::{
    Share, WorkflowName,
    pattern::{Pattern, glob_matches},
    stored::layout,
};

/// Identifies the folder in which a worker keeps workspaces. The value survives a restart of the worker.
pub(crate) const DISK_LABEL: &str = "orc.disk";
/// The disk that a task demands while its workspace is unbound.
pub(crate) const ANY_DISK: &str = "*";
pub(crate) const CONTAINER_LABEL: &str = "orc.container";
pub(crate) const SANDBOX_LABEL: &str = "orc.sandbox";
pub(crate) const CONTAINER_SANDBOX_LABEL: &str = "orc.container.sandbox";
/// `false` on a worker that runs agents only in containers or sandboxes.
pub(crate) const HOST_AGENTS_LABEL: &str = "orc.host.agents";
/// `false` on a worker that runs scripts only in containers or sandboxes.
pub(crate) const HOST_LABEL: &str = "orc.host";
/// Followed by an action, this demands a worker that also offers that action.
pub(crate) const ACTION_PREFIX: &str = "orc.action.";
/// The patterns of the workflows to which a worker is limited, separated by commas. They come from its token.
pub(crate) const WORKFLOWS_LABEL: &str = "orc.workflows";
/// The same for repositories.
pub(crate) const REPOSITORIES_LABEL: &str = "orc.repos";
/// `true` on a worker that accepts the scripts of forks.
pub const FORKS_LABEL: &str = "orc.forks";
/// Replaces [`FORKS_LABEL`] for the tests of an agent's commit. A worker that runs agents already executes such code.
pub(crate) const AGENT_COMMITS_LABEL: &str = "orc.agent.commits";
/// The worker fetches the merge base of a review, and confines its agent.
pub(crate) const REVIEW_LABEL: (&str, &str) = ("orc.review", "1");
const PROVIDER_PREFIX: &str = "orc.provider.";
/// The value of a provider label if the worker did not find the program. A step may still install it.
const FALLBACK: &str = "fallback";

/// The name of the label by which a worker offers a provider of agents.
pub fn provider_label(provider: &str) -> Text {
    format!("{PROVIDER_PREFIX}{provider}").into()
}

/// Whether a task with this action and these labels is a script without a container or a sandbox.
pub(crate) fn needs_host(action: &str, demanded: &Labels) -> bool {
    action == "run" && !is_isolated(demanded)
}

pub(crate) fn is_isolated(demanded: &Labels) -> bool {
    demanded.contains_key(CONTAINER_LABEL) || demanded.contains_key(SANDBOX_LABEL)
}

/// Whether [`Component::satisfies`] may accept a worker that does not have this label with the demanded value.
pub(crate) fn may_be_implied(label: &str) -> bool {
    [HOST_LABEL, HOST_AGENTS_LABEL, AGENT_COMMITS_LABEL].contains(&label)
        || label.starts_with(PROVIDER_PREFIX)
        || label.starts_with(ACTION_PREFIX)
}

/// A program connected to the cluster. A component with `slots > 0` is a worker and executes tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Component {
    pub id: ComponentId,
    /// Name as the user wrote it.
    pub name: Text,
    /// Free text, such as `worker`.
    pub kind: Text,
    /// Free text.
    pub version: Text,
    /// The actions that the component offers.
    pub capabilities: Vec<ActionName>,
    /// Labels that tasks can require.
    pub labels: Labels,
    /// How many tasks the component can run concurrently.
    pub slots: u32,
    pub registered_at: Timestamp,
    /// A draining component gets only the tasks of its started jobs.
    pub draining: bool,
    /// The drain deadline. Attempts that are still running at this time count as lost.
    pub drain_until: Option<Timestamp>,
    /// After a connection loss, the session remains until the grace period ends.
    pub session: Option<Session>,
    /// The component is removed after it has had no session for this long.
    pub ttl: Option<Duration>,
    /// When the component was left without a session.
    pub idle_since: Option<Timestamp>,
    /// How many times durable messages were returned to the component's queue.
    pub rounds: u64,
    /// The drain deadline has passed, so the component's jobs get no further steps there.
    pub has_drain_expired: bool,
    /// The patterns of the repositories to which the worker's token is limited, separated by commas.
    pub repository_limit: Option<Text>,
    /// An environment has named the worker's token, so the worker takes only deployments.
    pub is_reserved: bool,
    /// The name that the process of the latest session gave itself. See [`OpenSession`](crate::OpenSession).
    pub process: Option<Text>,
    /// The latest session, if its grace has ended.
    pub last_session: Option<SessionId>,
    /// The component gets claims instead of tasks.
    pub is_pool: bool,
    /// Set if a pool has to start this worker.
    pub claim: Option<alloc::boxed::Box<crate::Claim>>,
}

layout! {
    Component;
    fixed: id name kind version capabilities labels slots registered_at draining drain_until session ttl
        [idle_since] rounds;
    4 since V6: has_drain_expired;
    5 since V6: repository_limit;
    6 since V6: is_reserved;
    7 since V7: process;
    8 since V7: last_session;
    9 since V7: is_pool;
    10 since V7: claim;
}

/// The facts about a task that the limits of workers apply to. See the fields of [`Task`].
#[derive(Debug, Clone, Copy, Default)]
pub struct TaskSource<'a> {
    pub workflow: Option<&'a WorkflowName>,
    pub share: Option<&'a Share>,
    pub is_reserved: bool,
    pub is_suspect: bool,
    /// See [`Interruptions::refusers`](crate::Interruptions::refusers).
    pub refusers: &'a [SessionId],
}

impl Task {
    pub fn source(&self) -> TaskSource<'_> {
        TaskSource {
            workflow: self.workflow.as_ref(),
            share: self.share.as_deref(),
            is_reserved: self.is_reserved,
            is_suspect: self.is_suspect(),
            refusers: self.interruptions.as_ref().map_or(&[], |all| &all.refusers),
        }
    }
}

/// One connection of a component.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    pub id: SessionId,
    pub node: NodeId,
    pub connected_at: Timestamp,
    /// The deadline for reconnecting after a connection loss. When it expires, the component counts as
    /// disconnected.
    pub lost_until: Option<Timestamp>,
}

/// An attempt that a component is still executing when it connects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldAttempt {
    pub task: TaskId,
    pub token: Token,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionEnd {
    /// The connection broke. The component may reconnect within the grace period.
    Lost,
    /// The component closed the session. There is no grace period.
    Closed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ComponentStatus {
    /// The component has no session.
    Disconnected,
    Connected,
    /// The connection broke, but the grace period has not ended.
    Lost,
    /// The component is connected but gets no new tasks.
    Draining,
}

impl ComponentStatus {
    /// The name that users see.
    pub fn name(self) -> &'static str {
        match self {
            ComponentStatus::Disconnected => "disconnected",
            ComponentStatus::Connected => "connected",
            ComponentStatus::Lost => "lost",
            ComponentStatus::Draining => "draining",
        }
    }
}

impl Component {
    /// The name of the token that registered the component.
    pub fn owner(&self) -> Option<&Text> {
        self.labels.get(crate::USER_LABEL)
    }

    pub fn workflow_limit(&self) -> Option<&Text> {
        self.labels.get(WORKFLOWS_LABEL)
    }

    /// Whether all limits of the worker allow such a task.
    pub fn serves(&self, source: TaskSource<'_>) -> bool {
        // A called workflow has the secrets of the cluster.
        let is_own = source.workflow.is_none() || source.is_reserved;
        let includes = |limit: &Text| {
            is_own
                && source
                    .share
                    .is_some_and(|share| limit.split(',').any(|pattern| glob_matches(pattern, &share.repo)))
        };
        (source.is_reserved || !self.is_reserved)
            && self.repository_limit.as_ref().is_none_or(includes)
            && self.serves_workflow(source.workflow)
    }

    /// Whether the worker has reported in this session that its code does not fit the task.
    pub fn has_refused(&self, source: TaskSource<'_>) -> bool {
        self.session.as_ref().is_some_and(|session| source.refusers.contains(&session.id))
    }

    /// Whether the worker's limit, if it has one, includes the workflow. See [`Task::workflow`].
    pub fn serves_workflow(&self, workflow: Option<&WorkflowName>) -> bool {
        let Some(limit) = self.workflow_limit() else { return true };
        let mut patterns = limit.split(',').filter_map(|pattern| pattern.parse::<Pattern>().ok());
        workflow.is_some_and(|name| patterns.any(|pattern| pattern.matches(name.as_str())))
    }

    pub fn status(&self) -> ComponentStatus {
        match &self.session {
            None => ComponentStatus::Disconnected,
            Some(session) if session.lost_until.is_some() => ComponentStatus::Lost,
            Some(_) if self.draining => ComponentStatus::Draining,
            Some(_) => ComponentStatus::Connected,
        }
    }

    /// Returns the earliest of the component's deadlines for reconnecting, draining and removal.
    pub(crate) fn due_at(&self) -> Option<Timestamp> {
        let lost_until = self.session.as_ref().and_then(|session| session.lost_until);
        lost_until.into_iter().chain(self.drain_until).chain(self.forgotten_at()).min()
    }

    /// Returns when the component will be removed if it stays without a session for its `ttl`.
    pub(crate) fn forgotten_at(&self) -> Option<Timestamp> {
        Some(self.idle_since? + self.ttl?)
    }

    pub fn latest_session(&self) -> Option<SessionId> {
        self.session.as_ref().map(|session| session.id).or(self.last_session)
    }

    pub(crate) fn end_drain(&mut self) {
        (self.draining, self.drain_until, self.has_drain_expired) = (false, None, false);
    }

    /// The session, unless its connection is lost.
    pub fn live_session(&self) -> Option<&Session> {
        self.session.as_ref().filter(|session| session.lost_until.is_none())
    }

    pub fn has_labels(&self, demanded: &Labels) -> bool {
        demanded.iter().all(|(name, value)| self.labels.get(name) == Some(value))
    }

    /// Like [`Component::has_labels`], with the meanings that [`Rules::V3`](crate::Rules::V3) gives to the
    /// built-in labels. A worker that offers `agent` and lists no providers may have any of them.
    pub fn satisfies(&self, demanded: &Labels) -> bool {
        let offers = |action: &str| self.capabilities.iter().any(|own| **own == *action);
        let is_provider = |name: &Text| name.starts_with(PROVIDER_PREFIX);
        demanded.iter().all(|(name, value)| match self.labels.get(name) {
            Some(own) if &**own == FALLBACK && is_provider(name) => true,
            Some(own) => own == value || (&**name, &**value) == (DISK_LABEL, ANY_DISK),
            None if is_provider(name) => offers("agent") && !self.labels.keys().any(is_provider),
            None if &**name == AGENT_COMMITS_LABEL => {
                offers("agent") || self.labels.get(FORKS_LABEL).is_some_and(|own| &**own == "true")
            }
            None => {
                &**value == "true"
                    && ([HOST_LABEL, HOST_AGENTS_LABEL].contains(&&**name)
                        || name.strip_prefix(ACTION_PREFIX).is_some_and(offers))
            }
        })
    }

    /// Whether the worker offers a demanded provider only as a fallback.
    pub(crate) fn is_fallback(&self, demanded: &Labels) -> bool {
        let mut providers = demanded.keys().filter(|name| name.starts_with(PROVIDER_PREFIX));
        providers.any(|name| self.labels.get(name).is_some_and(|own| &**own == FALLBACK))
    }

    /// Whether the component's labels allow it to run the task.
    pub fn accepts(&self, task: &Task) -> bool {
        self.fits(&task.action, &task.labels) && self.serves(task.source())
    }

    /// Like [`Component::accepts`], for an action and labels that no task has yet.
    pub fn fits(&self, action: &str, demanded: &Labels) -> bool {
        let lacks = |label: &str| self.labels.get(label).is_some_and(|value| &**value == "false");
        let lacks_host =
            (action == "run" && lacks(HOST_LABEL)) || (action == "agent" && lacks(HOST_AGENTS_LABEL));
        self.satisfies(demanded) && (!lacks_host || is_isolated(demanded))
    }
}
