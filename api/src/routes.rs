//! The columns of the table of routes in `paths`. They serve the gateway and the command line, and are not
//! part of the library's interface.

use crate::paths;

/// One method on one path.
#[derive(Debug)]
pub struct Endpoint {
    pub method: &'static str,
    /// The path with placeholders; also the route's label in metrics.
    pub path: &'static str,
    /// The caller's roles must cover one of these needs.
    pub needs: &'static [Need],
    pub scope: Scope,
    /// Whether the call adds data. A node whose disk or memory is nearly full refuses such calls.
    pub adds_data: bool,
    /// The command that replaces this call in hints. Each `{}` stands for the next parameter of the path.
    pub command: Option<&'static str>,
}

impl Endpoint {
    /// Whether the call needs no credential if the run in its path is public. None of these calls waits or
    /// streams, so none outlasts the setting.
    pub fn serves_public_runs(&self) -> bool {
        const PATHS: [&str; 9] = [
            paths::RUN,
            paths::RUN_CHILDREN,
            paths::RUN_DEFINITION,
            paths::RUN_EXPLAIN,
            paths::RUN_GRAPH,
            paths::RUN_ITEMS,
            paths::RUN_LOGS,
            paths::RUN_STEP,
            paths::RUN_STEPS,
        ];
        self.scope == Scope::Run && self.method == "GET" && PATHS.contains(&self.path)
    }
}

/// What a route requires of its caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// No credential.
    Open,
    /// Any valid credential.
    Any,
    /// Any valid credential, in every access mode.
    Identified,
    Metrics,
    Read,
    Write,
    /// Starts the latest version of a stored workflow, without overriding its settings.
    Start,
    Approve,
    Work,
    Operate,
    /// The role `admin`, in every access mode.
    Admin,
}

impl Need {
    pub fn requires_role(self) -> bool {
        !matches!(self, Need::Open | Need::Any | Need::Identified)
    }
}

/// Says where a request names the workflows, keys or repositories that it touches. The limits of a token and
/// the permissions of a task are checked against these names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The route concerns the whole cluster, so it is closed to limited tokens and tasks.
    Cluster,
    /// The run in the path.
    Run,
    /// The run in the path, which receives a signal.
    Signal,
    /// The run in the path. The body may change what is executed.
    Rerun,
    /// The run in the path, with event filters in the query.
    RunEvents,
    /// The run and the event filters in the query.
    EventList,
    /// The workflows in the query.
    RunList,
    /// The runs in the body.
    Awaited,
    /// The workflow in the body.
    Start,
    /// The workflow in the path.
    Workflow,
    /// The workflow of the schedule in the path.
    Schedule,
    /// The run of the approval in the path.
    Approval,
    /// The workflow in the query.
    ApprovalList,
    /// The run of the artifact in the path.
    Artifact,
    /// The key in the path.
    Key,
    /// The key prefix in the query.
    KeyList,
    /// The key pattern in the query.
    Watch,
    /// The keys that the body compares or writes.
    Transaction,
    /// The event type in the body.
    Event,
    /// The task in the path.
    Attempt,
    /// The repository in the path.
    Repository,
    /// The handler leaves out the items of other repositories.
    RepositoryItems,
    /// The repository in the name of the secret in the path.
    Secret,
    /// The repository of the cache in the path.
    Cache,
}

impl Scope {
    /// Whether a token that is limited to repositories has any use for such a route.
    pub fn concerns_repositories(self) -> bool {
        match self {
            Scope::Run
            | Scope::Signal
            | Scope::Rerun
            | Scope::RunEvents
            | Scope::EventList
            | Scope::RunList
            | Scope::Awaited
            | Scope::Schedule
            | Scope::Approval
            | Scope::ApprovalList
            | Scope::Artifact
            | Scope::Repository
            | Scope::RepositoryItems
            | Scope::Secret
            | Scope::Cache => true,
            Scope::Cluster
            | Scope::Start
            | Scope::Workflow
            | Scope::Key
            | Scope::KeyList
            | Scope::Watch
            | Scope::Transaction
            | Scope::Event
            | Scope::Attempt => false,
        }
    }
}
