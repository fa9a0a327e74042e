//! The table of routes of the HTTP API, and functions to fill in and read the parameters of a path. A
//! parameter such as `{id}` stands for one percent-encoded segment.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::routes::{Endpoint, Need, Scope};

/// Declares each path as a constant, and each of its methods as an entry of `ENDPOINTS`:
/// `METHOD [Need | Need, Scope] @adds "command"`. Only the method and one need are required.
macro_rules! routes {
    (@is adds) => { true };
    (@is) => { false };
    (@scope $scope:ident) => { Scope::$scope };
    (@scope) => { Scope::Cluster };
    (@command $command:literal) => { Some($command) };
    (@command) => { None };
    ($($(#[$doc:meta])+ $name:ident = $path:literal: $(
        $method:ident [$($need:ident)|+ $(, $scope:ident)?] $(@$adds:ident)? $($command:literal)?
    ),+;)+) => {
        $($(#[$doc])+ pub const $name: &str = $path;)+

        /// Every endpoint of the API. Those of one path are adjacent.
        #[doc(hidden)]
        pub static ENDPOINTS: &[Endpoint] = &[$($(Endpoint {
            method: stringify!($method),
            path: $name,
            needs: &[$(Need::$need),+],
            scope: routes!(@scope $($scope)?),
            adds_data: routes!(@is $($adds)?),
            command: routes!(@command $($command)?),
        }),+),+];
    };
}

routes! {
    /// `GET` upgrades the connection to a WebSocket and opens a call channel (see [`super::calls`]).
    CALLS = "/api/v1/calls": GET [Any];

    /// `POST` starts a run. `GET` lists runs.
    RUNS = "/api/v1/runs": GET [Read, RunList] "orc runs list", POST [Write | Start, Start] @adds "orc run";
    /// `GET` reads a run. `DELETE` deletes a run that has ended.
    RUN = "/api/v1/runs/{id}": GET [Read, Run] "orc runs get {}", DELETE [Operate] "orc runs delete {}";
    /// `GET` waits for a run to end. If `timeout` expires first, the answer is the current state of the run.
    RUN_WAIT = "/api/v1/runs/{id}/wait": GET [Read, Run] "orc runs watch {}";
    /// `POST` waits until one of many runs and tasks has ended.
    WAIT = "/api/v1/wait": POST [Read, Awaited];
    /// `POST` cancels a run.
    RUN_CANCEL = "/api/v1/runs/{id}/cancel": POST [Write, Run] "orc runs cancel {}";
    /// `POST` pauses a run.
    RUN_PAUSE = "/api/v1/runs/{id}/pause": POST [Write, Run] "orc runs pause {}";
    /// `POST` resumes a paused run.
    RUN_RESUME = "/api/v1/runs/{id}/resume": POST [Write, Run] "orc runs resume {}";
    /// `POST` ends a run and its children immediately, without running their handlers (such as `onCancel` or
    /// `finally`).
    RUN_TERMINATE = "/api/v1/runs/{id}/terminate": POST [Write, Run] "orc runs terminate {}";
    /// `POST` sends a signal to a run. The signal is stored until a step consumes it.
    RUN_SIGNAL = "/api/v1/runs/{id}/signals/{name}": POST [Write, Signal] "orc runs signal {} {}";
    /// `POST` sends a signal to the live run with a `dedupe` key, and starts that run if there is none.
    SIGNAL = "/api/v1/signals/{name}": POST [Write, Start] @adds "orc run WORKFLOW --dedupe KEY --signal {}";
    /// `POST` gives up the attempts of a run whose worker is absent. That frees its groups and environments.
    RUN_RELEASE = "/api/v1/runs/{id}/release": POST [Write, Run] "orc runs release {}";
    /// `POST` retries a run that has ended. The retry is a new run that starts from the failed steps.
    RUN_RETRY = "/api/v1/runs/{id}/retry": POST [Write, Run] @adds "orc runs retry {}";
    /// `POST` repeats a run that has ended. The new run starts from the beginning or from a given step.
    RUN_RERUN = "/api/v1/runs/{id}/rerun": POST [Write, Rerun] @adds "orc runs rerun {}";
    /// `POST` starts a manual step. If the run has ended, a new run reuses its results and executes the step.
    RUN_PLAY = "/api/v1/runs/{id}/steps/{step}/play": POST [Write, Run] @adds "orc runs play {} {}";
    /// `POST` sets variables of a run. The body is an object with their new values.
    RUN_VARS = "/api/v1/runs/{id}/vars": POST [Write, Run] "orc runs set {} NAME=VALUE";
    /// `GET` lists the children of a run. Each child executes a `foreach` item, another workflow, or a
    /// handler such as `onFailure`.
    RUN_CHILDREN = "/api/v1/runs/{id}/children": GET [Read, Run];
    /// `GET` reads the steps of a run and their dependencies as a graph.
    RUN_GRAPH = "/api/v1/runs/{id}/graph": GET [Read, Run];
    /// `GET` reads the definition that a run executes.
    RUN_DEFINITION = "/api/v1/runs/{id}/definition": GET [Read, Run];
    /// `GET` the steps of a run.
    RUN_STEPS = "/api/v1/runs/{id}/steps": GET [Read, Run] "orc runs get {}";
    /// `GET` reads one step of a run.
    RUN_STEP = "/api/v1/runs/{id}/steps/{step}": GET [Read, Run] "orc runs get {}";
    /// `GET` lists the items of a `foreach` step.
    RUN_ITEMS = "/api/v1/runs/{id}/steps/{step}/items": GET [Read, Run] "orc runs get {}";

    /// `GET` lists the pending approvals of all runs.
    // The command has JSON output, because its table truncates the requests.
    APPROVALS = "/api/v1/approvals": GET [Read, ApprovalList] "orc approval list -o json";
    /// `GET` reads a pending approval.
    APPROVAL = "/api/v1/approvals/{id}": GET [Read, Approval] "orc approval get {}";
    /// `POST` grants a pending approval.
    APPROVAL_APPROVE = "/api/v1/approvals/{id}/approve": POST [Approve, Approval];
    /// `POST` rejects a pending approval.
    APPROVAL_REJECT = "/api/v1/approvals/{id}/reject": POST [Approve, Approval];
    /// `GET` reads one page of a run's log lines, collected from all nodes.
    RUN_LOGS = "/api/v1/runs/{id}/logs": GET [Read, Run] "orc runs logs {}";
    /// `GET` streams the log lines of a run until the run ends.
    RUN_LOGS_STREAM = "/api/v1/runs/{id}/logs/stream": GET [Read, Run];
    /// `GET` explains why a run is waiting or how it ended.
    RUN_EXPLAIN = "/api/v1/runs/{id}/explain": GET [Read, Run] "orc runs explain {}";

    /// `POST` stores a workflow or a new version of it. `GET` lists the stored workflows.
    WORKFLOWS = "/api/v1/workflows":
        GET [Read] "orc workflow list", POST [Write] @adds "orc workflow apply FILE";
    /// `POST` validates a workflow without storing it.
    WORKFLOWS_VALIDATE = "/api/v1/workflows/validate": POST [Read];
    /// `GET` reads a workflow. `PUT` stores a new version. `DELETE` deletes all its versions.
    WORKFLOW = "/api/v1/workflows/{name}":
        GET [Read, Workflow] "orc workflow get {}",
        PUT [Write] @adds "orc workflow apply FILE",
        DELETE [Write] "orc workflow delete {}";
    /// `GET` lists the versions of a workflow.
    WORKFLOW_VERSIONS = "/api/v1/workflows/{name}/versions": GET [Read, Workflow] "orc workflow versions {}";
    /// `GET` reads one version of a workflow, including its definition.
    WORKFLOW_VERSION = "/api/v1/workflows/{name}/versions/{version}": GET [Read, Workflow];
    /// `POST`: retires this version and all older ones.
    WORKFLOW_RETIRE = "/api/v1/workflows/{name}/versions/{version}/retire":
        POST [Write] "orc workflow retire {} {}";
    /// `GET` compares two versions of a workflow.
    WORKFLOW_DIFF = "/api/v1/workflows/{name}/versions/{version}/diff/{other}": GET [Read, Workflow];
    /// `GET` reads the steps of a workflow and their dependencies as a graph.
    WORKFLOW_GRAPH = "/api/v1/workflows/{name}/graph": GET [Read, Workflow];
    /// `POST` pauses a workflow. A paused workflow cannot be started by name, schedule, webhook or event.
    WORKFLOW_PAUSE = "/api/v1/workflows/{name}/pause": POST [Write, Workflow] "orc workflow pause {}";
    /// `POST` resumes a paused workflow.
    WORKFLOW_RESUME = "/api/v1/workflows/{name}/resume": POST [Write, Workflow] "orc workflow resume {}";
    /// `GET` reads the JSON Schema of workflow files.
    WORKFLOW_SCHEMA = "/api/v1/schemas/workflow.json": GET [Any];

    /// `GET` lists the stored secrets, without their values.
    SECRETS = "/api/v1/secrets": GET [Read, RepositoryItems];
    /// `PUT` creates or replaces a secret. `DELETE` deletes it.
    SECRET = "/api/v1/secrets/{name}": PUT [Operate, Secret], DELETE [Operate, Secret];

    /// `PUT` enables identity tokens, `GET` describes their issuer, and `DELETE` disables them.
    ISSUER = "/api/v1/identity": GET [Admin], PUT [Admin], DELETE [Admin];
    /// `POST` publishes the next key for identity tokens.
    ISSUER_ROTATE = "/api/v1/identity/rotate": POST [Admin];
    /// `GET` the document that leads the verifier of an identity token to the keys.
    ISSUER_DISCOVERY = "/.well-known/openid-configuration": GET [Open];
    /// `GET` the public keys of identity tokens.
    ISSUER_KEYS = "/.well-known/jwks.json": GET [Open];

    /// `POST` creates a schedule. `GET` lists schedules.
    SCHEDULES = "/api/v1/schedules": GET [Read] "orc schedule list", POST [Write] @adds;
    /// `GET` reads a schedule. `PUT` creates or changes it. `DELETE` deletes it.
    SCHEDULE = "/api/v1/schedules/{id}":
        GET [Read, Schedule] "orc schedule get {}",
        PUT [Write] @adds,
        DELETE [Write] "orc schedule delete {}";
    /// `POST` pauses a schedule. A paused schedule starts no runs.
    SCHEDULE_PAUSE = "/api/v1/schedules/{id}/pause": POST [Write, Schedule];
    /// `POST` resumes a paused schedule.
    SCHEDULE_RESUME = "/api/v1/schedules/{id}/resume": POST [Write, Schedule] "orc schedule resume {}";
    /// `POST` makes a schedule start a run immediately.
    SCHEDULE_TRIGGER = "/api/v1/schedules/{id}/trigger": POST [Write, Schedule] @adds;
    /// `GET` lists the upcoming start times of a schedule.
    SCHEDULE_NEXT = "/api/v1/schedules/{id}/next": GET [Read, Schedule];

    /// `POST` receives a signed webhook request from another system. The request may start a run.
    HOOK = "/api/v1/hooks/{workflow}/{hook}": POST [Open];
    /// `GET` lists the hooks of stored workflows.
    HOOKS = "/api/v1/hooks": GET [Read] "orc workflow hooks";
    /// `GET` lists the last deliveries of a hook.
    HOOK_DELIVERIES = "/api/v1/hooks/{workflow}/{hook}/deliveries": GET [Read] "orc workflow hooks {} {}";

    /// `POST` connects a repository. `GET` lists the connected repositories.
    REPOS = "/api/v1/repos":
        GET [Read, RepositoryItems] "orc repo list", POST [Operate] @adds "orc repo add URL";
    /// `GET` reads a repository. `PATCH` changes its settings. `DELETE` removes it.
    REPO = "/api/v1/repos/{repo}": GET [Read, Repository], PATCH [Operate], DELETE [Operate];
    /// `POST` checks or replaces the token of a repository, and creates its hook again.
    REPO_REPAIR = "/api/v1/repos/{repo}/repair": POST [Operate];
    /// `POST` checks that the files of a repository's default branch can run.
    REPO_CHECK = "/api/v1/repos/{repo}/check": POST [Operate];
    /// `POST` runs the workflow files of a branch or tag.
    REPO_RUNS = "/api/v1/repos/{repo}/runs": POST [Write, Repository] @adds;
    /// `GET` lists the last deliveries of a repository.
    REPO_DELIVERIES = "/api/v1/repos/{repo}/deliveries": GET [Read, Repository];
    /// `GET` lists the workflow files of a branch or tag.
    REPO_FILES = "/api/v1/repos/{repo}/files": GET [Read, Repository];
    /// `GET` lists the verdicts of a repository's pull requests and branches.
    REPO_VERDICTS = "/api/v1/repos/{repo}/verdicts": GET [Read, Repository];
    /// `GET` the verdict of the default branch as an image, if an operator has made it public.
    REPO_BADGE = "/api/v1/repos/{repo}/badge.svg": GET [Open];
    /// The environments of a repository, with their last deployments.
    REPO_ENVIRONMENTS = "/api/v1/repos/{repo}/environments": GET [Read, Repository];
    /// One environment of a repository.
    REPO_ENVIRONMENT = "/api/v1/repos/{repo}/environments/{environment}":
        PUT [Operate, Repository], DELETE [Operate, Repository];
    /// `GET` lists the work of agents, with one item for each issue and workflow file.
    AGENT_WORK = "/api/v1/agent-work": GET [Read, RepositoryItems] "orc repo agents NAME";
    /// `GET` adds up the merges, the cost and the waste of that work.
    AGENT_FIGURES = "/api/v1/agent-work/figures": GET [Read, RepositoryItems];

    /// `POST` starts a batch. `GET` lists the batches of the responding node.
    BATCHES = "/api/v1/batches": GET [Read] "orc batch list", POST [Operate];
    /// `GET` reads a batch. The request must go to the node that executes the batch.
    BATCH = "/api/v1/batches/{id}": GET [Read] "orc batch get {}";
    /// `POST` cancels a batch.
    BATCH_CANCEL = "/api/v1/batches/{id}/cancel": POST [Operate] "orc batch cancel {}";

    /// `POST` schedules one task or a list of tasks. `GET` lists tasks.
    TASKS = "/api/v1/tasks": GET [Read] "orc task list", POST [Write] @adds "orc task schedule";
    /// `GET` reads a task. `PATCH` changes its priority.
    TASK = "/api/v1/tasks/{id}": GET [Read] "orc task get {}", PATCH [Write];
    /// `GET` waits for a task to end. If `timeout` expires first, the answer is its current state.
    TASK_WAIT = "/api/v1/tasks/{id}/wait": GET [Read];
    /// `POST` cancels a task.
    TASK_CANCEL = "/api/v1/tasks/{id}/cancel": POST [Write] "orc task cancel {}";
    /// `POST` replaces a dead-lettered task with a new one.
    TASK_RETRY = "/api/v1/tasks/{id}/retry": POST [Write] @adds "orc task retry {}";
    /// `GET` explains why a task is waiting or how it ended.
    TASK_EXPLAIN = "/api/v1/tasks/{id}/explain": GET [Read];
    /// `GET` counts the waiting and running tasks of each action.
    TASKS_BACKLOG = "/api/v1/tasks/backlog": GET [Read] "orc task backlog";
    /// `GET` counts the queued jobs by their labels.
    TASKS_BACKLOG_LABELS = "/api/v1/tasks/backlog/labels": GET [Read] "orc task backlog";
    /// `GET` lists the dead-lettered tasks.
    TASKS_DEAD = "/api/v1/tasks/dead": GET [Read] "orc task dead list";
    /// `POST` replaces several dead-lettered tasks with new ones.
    TASKS_DEAD_REQUEUE = "/api/v1/tasks/dead/requeue": POST [Operate] @adds;
    /// `POST` removes tasks from the dead-letter list without replacing them.
    TASKS_DEAD_DROP = "/api/v1/tasks/dead/drop": POST [Operate];
    /// `POST` pauses an action: its tasks are not assigned to workers.
    ACTION_PAUSE = "/api/v1/actions/{action}/pause": POST [Operate];
    /// `PUT` sets the rate limit of an action, and `DELETE` removes it.
    ACTION_LIMIT = "/api/v1/actions/{action}/limit": PUT [Operate], DELETE [Operate];
    /// `GET` lists the rate limits of actions.
    ACTION_LIMITS = "/api/v1/actions/limits": GET [Read];
    /// `GET` lists the workspaces whose folders are still needed.
    WORKSPACES = "/api/v1/workspaces": GET [Read | Work];
    /// `POST` resumes a paused action.
    ACTION_RESUME = "/api/v1/actions/{action}/resume": POST [Operate] "orc task backlog resume {}";
    /// `POST` reports the output of an attempt.
    TASK_COMPLETE = "/api/v1/tasks/{id}/complete": POST [Work];
    /// `POST` reports the failure of an attempt.
    TASK_FAIL = "/api/v1/tasks/{id}/fail": POST [Work];
    /// `POST` asks a person a question for an attempt, or reads the answer.
    TASK_QUESTIONS = "/api/v1/tasks/{id}/questions": POST [Work];
    /// `GET` reads the journal of a task. `POST` writes and reads it for an attempt.
    TASK_JOURNAL = "/api/v1/tasks/{id}/journal": GET [Read, Run], POST [Work];
    /// `POST` reports that the handler of an attempt waits for another task or a run.
    TASK_AWAITS = "/api/v1/tasks/{id}/awaits": POST [Work];
    /// `POST` reports that an attempt is alive.
    TASK_HEARTBEAT = "/api/v1/tasks/{id}/heartbeat": POST [Work, Attempt];
    /// `GET` reads the cost of a task. `POST` reports what an attempt has spent, and reads its budgets.
    TASK_SPENDING = "/api/v1/tasks/{id}/spending": GET [Read], POST [Work];
    /// `GET` lists the accounts of budgets.
    BUDGETS = "/api/v1/budgets": GET [Read];
    /// `POST` adds an amount to the limit of a budget.
    BUDGETS_RAISE = "/api/v1/budgets/raise": POST [Operate];
    /// `POST` uploads log lines of an attempt. `GET` reads a page of the task's log.
    TASK_LOGS = "/api/v1/tasks/{id}/logs": GET [Read], POST [Work, Attempt];
    /// `GET` streams the log lines of a task until the task ends.
    TASK_LOGS_STREAM = "/api/v1/tasks/{id}/logs/stream": GET [Read];

    /// `GET` lists components.
    COMPONENTS = "/api/v1/components": GET [Read] "orc component list";
    /// `PUT` registers a component. `GET` reads it. `DELETE` removes it.
    COMPONENT = "/api/v1/components/{id}":
        GET [Read] "orc component get {}", PUT [Work] "orc component register {}", DELETE [Operate | Work];
    /// `GET` upgrades the connection to a WebSocket and opens a component session (see [`super::session`]).
    COMPONENT_CONNECT = "/api/v1/components/{id}/connect": GET [Work];
    /// `POST` fetches work by long polling, for components without a WebSocket session.
    COMPONENT_POLL = "/api/v1/components/{id}/poll": POST [Work] "orc worker --name {}";
    /// `POST` reports that a polling component is alive.
    COMPONENT_HEARTBEAT = "/api/v1/components/{id}/heartbeat": POST [Work];
    /// `POST` drains a component, which then receives no new tasks.
    COMPONENT_DRAIN = "/api/v1/components/{id}/drain": POST [Operate | Work];
    /// `POST` reports the state of the workers of a pool, and returns its claims.
    COMPONENT_CLAIMS = "/api/v1/components/{id}/claims": POST [Work];
    /// `GET` reads the claim of a worker that a pool has started.
    COMPONENT_CLAIM = "/api/v1/components/{id}/claim": GET [Read | Work];
    /// `POST` sends a message to a component and waits for the reply. `GET` lists the durable messages in the
    /// component's queue.
    COMPONENT_MESSAGES = "/api/v1/components/{id}/messages":
        GET [Read] "orc component queue {}", POST [Write];
    /// `POST` sends a message to all connected components.
    COMPONENTS_BROADCAST = "/api/v1/components/broadcast": POST [Write];
    /// `POST` replies to a message. Polling components use this path.
    MESSAGE_REPLY = "/api/v1/messages/{id}/reply": POST [Work];
    /// `GET` reads a durable message.
    MESSAGE = "/api/v1/messages/{id}": GET [Read];
    /// `POST` acknowledges a durable message that was handled.
    MESSAGE_ACK = "/api/v1/messages/{id}/ack": POST [Work];
    /// `POST` reports that a durable message could not be handled. The message is then delivered again.
    MESSAGE_NACK = "/api/v1/messages/{id}/nack": POST [Work];
    /// `GET` lists the dead-lettered messages.
    MESSAGES_DEAD = "/api/v1/messages/dead": GET [Read] "orc component dead list";
    /// `POST` puts dead-lettered messages back into their queues.
    MESSAGES_DEAD_REQUEUE = "/api/v1/messages/dead/requeue": POST [Operate];
    /// `POST` deletes dead-lettered messages.
    MESSAGES_DEAD_DROP = "/api/v1/messages/dead/drop": POST [Operate];

    /// `GET` lists state keys.
    STATE_KEYS = "/api/v1/state/keys": GET [Read, KeyList] "orc state list";
    /// `GET` reads a key. `PUT` writes it. `DELETE` deletes it.
    STATE_KEY = "/api/v1/state/keys/{key}":
        GET [Read, Key] "orc state get {}",
        PUT [Write, Key] @adds "orc state set {}",
        DELETE [Write, Key] "orc state delete {}";
    /// `GET` lists the stored versions of a key.
    STATE_VERSIONS = "/api/v1/state/keys/{key}/versions": GET [Read, Key] "orc state versions {}";
    /// `GET` one version of a state key.
    STATE_VERSION = "/api/v1/state/keys/{key}/versions/{version}": GET [Read, Key];
    /// `GET` streams key changes as events.
    STATE_WATCH = "/api/v1/state/watch": GET [Read, Watch];
    /// `POST` writes several keys in one transaction.
    STATE_TXN = "/api/v1/state/txn": POST [Write, Transaction] @adds;
    /// `GET` exports all keys, one JSON document per line.
    STATE_EXPORT = "/api/v1/state/export": GET [Read];
    /// `POST` restores an earlier version of a key.
    STATE_RESTORE = "/api/v1/state/keys/{key}/versions/{version}/restore": POST [Write, Key] @adds;
    /// `GET` compares two versions of a key.
    STATE_DIFF = "/api/v1/state/keys/{key}/diff": GET [Read, Key];
    /// `GET` lists the snapshots of the state keys. `POST` creates one.
    SNAPSHOTS = "/api/v1/state/snapshots": GET [Read] "orc state snapshot list", POST [Operate] @adds;
    /// `GET` reads a snapshot. `DELETE` deletes it. `{id}` is the id or the name of the snapshot.
    SNAPSHOT = "/api/v1/state/snapshots/{id}":
        GET [Read] "orc state snapshot get {}", DELETE [Operate] "orc state snapshot delete {}";
    /// `GET` lists the keys of a snapshot.
    SNAPSHOT_KEYS = "/api/v1/state/snapshots/{id}/keys": GET [Read];
    /// `GET` compares a snapshot with a newer one, or with the current state.
    SNAPSHOT_DIFF = "/api/v1/state/snapshots/{id}/diff": GET [Read];
    /// `POST` restores the keys of a snapshot.
    SNAPSHOT_RESTORE = "/api/v1/state/snapshots/{id}/restore": POST [Operate] @adds;

    /// `GET` lists the artifacts of a run.
    RUN_ARTIFACTS = "/api/v1/runs/{id}/artifacts": GET [Read, Run];
    /// `POST` stores the body as an artifact of a running attempt.
    TASK_ARTIFACTS = "/api/v1/tasks/{id}/artifacts": POST [Work];
    /// `POST` stores the body as a cache of the task's workflow.
    TASK_CACHES = "/api/v1/tasks/{id}/caches": POST [Work];
    /// `POST` reads the repository of a running attempt.
    TASK_CHECKOUT = "/api/v1/tasks/{id}/checkout": POST [Work];
    /// `POST` carries out the `repo.*` action of a running attempt.
    TASK_REPOSITORY = "/api/v1/tasks/{id}/repository": POST [Work];
    /// `POST` finds the cache that a task should restore.
    TASK_CACHE_FIND = "/api/v1/tasks/{id}/caches/find": POST [Work];
    /// `POST` stores the body as a part of a running attempt's checkpoint.
    TASK_CHECKPOINTS = "/api/v1/tasks/{id}/checkpoints": POST [Work];
    /// `POST` finds the checkpoint that a task continues from.
    TASK_CHECKPOINT_FIND = "/api/v1/tasks/{id}/checkpoints/find": POST [Work];
    /// `GET` describes an artifact or a cache.
    ARTIFACT = "/api/v1/artifacts/{id}": GET [Read | Work, Artifact];
    /// `GET` downloads an artifact or a cache, or one `Range` of it.
    ARTIFACT_CONTENT = "/api/v1/artifacts/{id}/content": GET [Read | Work, Artifact];
    /// `GET` lists the caches of files.
    CACHES = "/api/v1/caches": GET [Read, RepositoryItems];
    /// `DELETE` deletes a cache.
    CACHE = "/api/v1/caches/{id}": DELETE [Operate, Cache];

    /// `GET` reads a page of events. `POST` publishes a custom event.
    EVENTS = "/api/v1/events": GET [Read, EventList] "orc event list", POST [Write, Event] @adds;
    /// `GET` reads events as an event stream.
    EVENTS_STREAM = "/api/v1/events/stream": GET [Read, EventList];
    /// `GET` reads one event.
    EVENT = "/api/v1/events/{seq}": GET [Read];
    /// `GET` reads a page of the events of a run.
    RUN_EVENTS = "/api/v1/runs/{id}/events": GET [Read, RunEvents];

    /// `GET` reads the status of the cluster as seen by the responding node.
    CLUSTER = "/api/v1/cluster": GET [Read] "orc cluster status";
    /// `GET` counts the artifacts and caches, and those that lack a copy.
    CLUSTER_ARTIFACTS = "/api/v1/cluster/artifacts": GET [Read];
    /// `GET` lists the nodes. `POST` checks that a node has joined.
    CLUSTER_NODES = "/api/v1/cluster/nodes": GET [Read] "orc cluster status", POST [Operate];
    /// `DELETE` removes a node.
    CLUSTER_NODE = "/api/v1/cluster/nodes/{id}": GET [Read], DELETE [Operate] "orc cluster remove {}";
    /// `POST` promotes a learner to a voter.
    CLUSTER_PROMOTE = "/api/v1/cluster/nodes/{id}/promote": POST [Operate] "orc cluster promote {}";
    /// `GET` reads the configuration of the cluster. `PUT` changes it.
    CLUSTER_CONFIG = "/api/v1/cluster/config":
        GET [Read] "orc cluster config", PUT [Operate] "orc cluster config --set NAME=VALUE";
    /// `POST` transfers the leadership to another node.
    CLUSTER_TRANSFER = "/api/v1/cluster/transfer-leadership": POST [Operate] "orc cluster transfer-leader";
    /// `POST` makes the responding node take a snapshot of its state.
    CLUSTER_SNAPSHOT = "/api/v1/cluster/snapshot": POST [Operate];
    /// `GET` reads the cluster's time. `PUT` moves it forward, on a node of `orc dev --ephemeral`.
    CLUSTER_TIME = "/api/v1/cluster/time": GET [Read], PUT [Operate];
    /// `POST` completes an upgrade. It switches the state machine to the newest rules version that all nodes
    /// support.
    CLUSTER_UPGRADE = "/api/v1/cluster/upgrade": POST [Operate];
    /// `GET` downloads a backup of the state as one file.
    CLUSTER_BACKUP = "/api/v1/cluster/backup": GET [Operate];
    /// `GET` downloads an artifact, a cache or logs as the nodes store them, for a backup.
    CLUSTER_BACKUP_FILE = "/api/v1/cluster/backup/files/{id}": GET [Operate];
    /// `GET` counts the runs and attempts of the last hour or day.
    ACTIVITY = "/api/v1/activity": GET [Read];
    /// `GET` reads the status of the system.
    STATUS = "/api/v1/status": GET [Read] "orc status";

    /// `GET` reads the access mode and what each member reports about its links. `PUT` changes the mode.
    ACCESS = "/api/v1/access": GET [Admin], PUT [Admin];
    /// `GET` reads the certificate of the cluster's authority.
    ACCESS_CA = "/api/v1/access/ca.pem": GET [Open];
    /// `GET` describes the caller.
    ACCESS_ME = "/api/v1/access/me": GET [Identified];
    /// `POST` exchanges a token for the cookie of a browser session. `DELETE` ends the session.
    ACCESS_SESSION = "/api/v1/access/session": POST [Identified], DELETE [Identified];
    /// `GET` says where people sign in. `PUT` sets the provider, and `DELETE` removes it.
    ACCESS_SIGN_IN = "/api/v1/access/sign-in": GET [Open], PUT [Admin], DELETE [Admin];
    /// `POST` begins a sign-in at the provider.
    ACCESS_SIGN_IN_START = "/api/v1/access/sign-in/start": POST [Open];
    /// `POST` exchanges the provider's code for the cookie of a browser session.
    ACCESS_SIGN_IN_FINISH = "/api/v1/access/sign-in/finish": POST [Open];
    /// `POST` creates a code for `orc login`.
    ACCESS_SIGN_IN_CODES = "/api/v1/access/sign-in/codes": POST [Identified];
    /// `POST` exchanges such a code for a token.
    ACCESS_SIGN_IN_TOKENS = "/api/v1/access/sign-in/tokens": POST [Open];
    /// `GET` lists users and groups with their grants.
    ACCESS_GRANTS = "/api/v1/access/grants": GET [Admin];
    /// `POST` gives roles to a user or group. `DELETE` removes all their grants.
    ACCESS_GRANT = "/api/v1/access/grants/{name}": POST [Admin], DELETE [Admin];
    /// `DELETE` releases the name of a user for another account.
    ACCESS_USER = "/api/v1/access/users/{name}": DELETE [Admin];
    /// `POST` creates a token. `GET` lists the valid tokens.
    ACCESS_TOKENS = "/api/v1/access/tokens": GET [Admin], POST [Admin];
    /// `GET` describes a token. `DELETE` revokes it.
    ACCESS_TOKEN = "/api/v1/access/tokens/{id}": GET [Admin], DELETE [Admin];
    /// `POST` creates an invitation for a new node.
    ACCESS_INVITES = "/api/v1/access/invites": POST [Admin];
    /// `GET` reads a page of the audit log.
    ACCESS_LOG = "/api/v1/access/log": GET [Admin];
    /// `GET` reads the audit log as an event stream.
    ACCESS_LOG_STREAM = "/api/v1/access/log/stream": GET [Admin];
    /// `POST` replaces the cluster key on all members, or continues an interrupted rotation.
    ACCESS_KEY_ROTATE = "/api/v1/access/key/rotate": POST [Admin];

    /// `GET` succeeds as long as the process is alive.
    HEALTHZ = "/healthz": GET [Open];
    /// `GET` answers with status 200 if the node can serve requests.
    READYZ = "/readyz": GET [Open];
    /// `GET` reads the metrics of a node in the Prometheus text format.
    METRICS = "/metrics": GET [Metrics];
    /// `GET` the name, version and cluster of a node.
    INFO = "/api/v1/info": GET [Any];
    /// `GET` the OpenAPI document of this API.
    OPENAPI = "/api/v1/openapi.json": GET [Open];
    /// `GET` the manual.
    DOCS = "/docs/": GET [Open];
    /// `GET` a page of the manual. The parameter may have several segments.
    DOCS_PAGE = "/docs/{*page}": GET [Open];
    /// `GET` the explanation of an error. The error's `type` field contains this path.
    DOCS_PROBLEM = "/docs/problems/{code}": GET [Open];
}

/// `GET` the dashboard.
pub const UI: &str = "/ui/";
/// `GET` the page of a run in the dashboard.
pub const UI_RUN: &str = "/ui/runs/{id}";
/// The page to which a provider sends the browser after a sign-in.
pub const UI_SIGN_IN_CALLBACK: &str = "/ui/sign-in/callback";

const SEGMENT: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'*').remove(b':');

/// Replaces the first parameter (`{...}`) of a template with the percent-encoded `value`.
#[must_use]
pub fn fill(template: &str, value: &str) -> String {
    let encoded = Cow::from(utf8_percent_encode(value, SEGMENT));
    match (template.find('{'), template.find('}')) {
        (Some(open), Some(close)) => [&template[..open], &encoded, &template[close + 1..]].concat(),
        _ => template.to_owned(),
    }
}

/// Decodes a path segment that [`fill`] has encoded. Returns `None` if the result is not UTF-8.
#[must_use]
pub fn decode(segment: &str) -> Option<Cow<'_, str>> {
    percent_decode_str(segment).decode_utf8().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_value_can_be_a_path_parameter() {
        assert_eq!(fill(RUN_WAIT, "run_1"), "/api/v1/runs/run_1/wait");
        assert_eq!(fill(STATUS, "unused"), STATUS);
        assert_eq!(fill(&fill(RUN_SIGNAL, "run_1"), "{a}"), "/api/v1/runs/run_1/signals/%7Ba%7D");
        for key in ["app.version", "a/b?c#d%e f", "ключ", ".."] {
            let path = fill(STATE_KEY, key);
            let segment = path.rsplit('/').next().expect("a path has segments");
            assert_eq!(decode(segment).as_deref(), Some(key));
        }
    }
}
