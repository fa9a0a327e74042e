//! The paths of the HTTP API as route templates, and functions to fill in and read their parameters. A
//! parameter such as `{id}` stands for one percent-encoded segment.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// `GET` upgrades the connection to a WebSocket and opens a call channel (see [`super::calls`]).
pub const CALLS: &str = "/api/v1/calls";

/// `POST` starts a run. `GET` lists runs.
pub const RUNS: &str = "/api/v1/runs";
/// `GET` reads a run. `DELETE` deletes a run that has ended.
pub const RUN: &str = "/api/v1/runs/{id}";
/// `GET` waits for a run to end. If `timeout` expires first, the answer is the current state of the run.
pub const RUN_WAIT: &str = "/api/v1/runs/{id}/wait";
/// `POST` waits until one of many runs and tasks has ended.
pub const WAIT: &str = "/api/v1/wait";
/// `POST` cancels a run.
pub const RUN_CANCEL: &str = "/api/v1/runs/{id}/cancel";
/// `POST` pauses a run.
pub const RUN_PAUSE: &str = "/api/v1/runs/{id}/pause";
/// `POST` resumes a paused run.
pub const RUN_RESUME: &str = "/api/v1/runs/{id}/resume";
/// `POST` ends a run and its children immediately, without running their handlers (such as `onCancel` or
/// `finally`).
pub const RUN_TERMINATE: &str = "/api/v1/runs/{id}/terminate";
/// `POST` sends a signal to a run. The signal is stored until a step consumes it.
pub const RUN_SIGNAL: &str = "/api/v1/runs/{id}/signals/{name}";
/// `POST` retries a run that has ended. The retry is a new run that starts from the failed steps.
pub const RUN_RETRY: &str = "/api/v1/runs/{id}/retry";
/// `POST` repeats a run that has ended. The new run starts from the beginning or from a given step.
pub const RUN_RERUN: &str = "/api/v1/runs/{id}/rerun";
/// `POST` starts a manual step. If the run has ended, a new run reuses its results and executes the step.
pub const RUN_PLAY: &str = "/api/v1/runs/{id}/steps/{step}/play";
/// `POST` sets variables of a run. The body is an object with their new values.
pub const RUN_VARS: &str = "/api/v1/runs/{id}/vars";
/// `GET` lists the children of a run. Each child executes a `foreach` item, another workflow, or a handler
/// such as `onFailure`.
pub const RUN_CHILDREN: &str = "/api/v1/runs/{id}/children";
/// `GET` reads the steps of a run and their dependencies as a graph.
pub const RUN_GRAPH: &str = "/api/v1/runs/{id}/graph";
/// `GET` reads the definition that a run executes.
pub const RUN_DEFINITION: &str = "/api/v1/runs/{id}/definition";
/// `GET` the steps of a run.
pub const RUN_STEPS: &str = "/api/v1/runs/{id}/steps";
/// `GET` reads one step of a run.
pub const RUN_STEP: &str = "/api/v1/runs/{id}/steps/{step}";
/// `GET` lists the items of a `foreach` step.
pub const RUN_ITEMS: &str = "/api/v1/runs/{id}/steps/{step}/items";

/// `GET` lists the pending approvals of all runs.
pub const APPROVALS: &str = "/api/v1/approvals";
/// `POST` grants a pending approval.
pub const APPROVAL_APPROVE: &str = "/api/v1/approvals/{id}/approve";
/// `POST` rejects a pending approval.
pub const APPROVAL_REJECT: &str = "/api/v1/approvals/{id}/reject";
/// `GET` reads one page of a run's log lines, collected from all nodes.
pub const RUN_LOGS: &str = "/api/v1/runs/{id}/logs";
/// `GET` streams the log lines of a run until the run ends.
pub const RUN_LOGS_STREAM: &str = "/api/v1/runs/{id}/logs/stream";
/// `GET` explains why a run is waiting or how it ended.
pub const RUN_EXPLAIN: &str = "/api/v1/runs/{id}/explain";

/// `POST` stores a workflow or a new version of it. `GET` lists the stored workflows.
pub const WORKFLOWS: &str = "/api/v1/workflows";
/// `POST` validates a workflow without storing it.
pub const WORKFLOWS_VALIDATE: &str = "/api/v1/workflows/validate";
/// `GET` reads a workflow. `PUT` stores a new version. `DELETE` deletes all its versions.
pub const WORKFLOW: &str = "/api/v1/workflows/{name}";
/// `GET` lists the versions of a workflow.
pub const WORKFLOW_VERSIONS: &str = "/api/v1/workflows/{name}/versions";
/// `GET` reads one version of a workflow, including its definition.
pub const WORKFLOW_VERSION: &str = "/api/v1/workflows/{name}/versions/{version}";
/// `GET` compares two versions of a workflow.
pub const WORKFLOW_DIFF: &str = "/api/v1/workflows/{name}/versions/{version}/diff/{other}";
/// `GET` reads the steps of a workflow and their dependencies as a graph.
pub const WORKFLOW_GRAPH: &str = "/api/v1/workflows/{name}/graph";
/// `POST` pauses a workflow. A paused workflow cannot be started by name, schedule, webhook or event.
pub const WORKFLOW_PAUSE: &str = "/api/v1/workflows/{name}/pause";
/// `POST` resumes a paused workflow.
pub const WORKFLOW_RESUME: &str = "/api/v1/workflows/{name}/resume";
/// `GET` reads the JSON Schema of workflow files.
pub const WORKFLOW_SCHEMA: &str = "/api/v1/schemas/workflow.json";

/// `GET` lists the stored secrets, without their values.
pub const SECRETS: &str = "/api/v1/secrets";
/// `PUT` creates or replaces a secret. `DELETE` deletes it.
pub const SECRET: &str = "/api/v1/secrets/{name}";

/// `POST` creates a schedule. `GET` lists schedules.
pub const SCHEDULES: &str = "/api/v1/schedules";
/// `GET` reads a schedule. `PUT` creates or changes it. `DELETE` deletes it.
pub const SCHEDULE: &str = "/api/v1/schedules/{id}";
/// `POST` pauses a schedule. A paused schedule starts no runs.
pub const SCHEDULE_PAUSE: &str = "/api/v1/schedules/{id}/pause";
/// `POST` resumes a paused schedule.
pub const SCHEDULE_RESUME: &str = "/api/v1/schedules/{id}/resume";
/// `POST` makes a schedule start a run immediately.
pub const SCHEDULE_TRIGGER: &str = "/api/v1/schedules/{id}/trigger";
/// `GET` lists the upcoming start times of a schedule.
pub const SCHEDULE_NEXT: &str = "/api/v1/schedules/{id}/next";

/// `POST` receives a signed webhook request from another system. The request may start a run.
pub const HOOK: &str = "/api/v1/hooks/{workflow}/{hook}";

/// `POST` starts a batch. `GET` lists the batches of the responding node.
pub const BATCHES: &str = "/api/v1/batches";
/// `GET` reads a batch. The request must go to the node that executes the batch.
pub const BATCH: &str = "/api/v1/batches/{id}";
/// `POST` cancels a batch.
pub const BATCH_CANCEL: &str = "/api/v1/batches/{id}/cancel";

/// `POST` schedules one task or a list of tasks. `GET` lists tasks.
pub const TASKS: &str = "/api/v1/tasks";
/// `GET` reads a task. `PATCH` changes its priority.
pub const TASK: &str = "/api/v1/tasks/{id}";
/// `GET` waits for a task to end. If `timeout` expires first, the answer is the current state of the task.
pub const TASK_WAIT: &str = "/api/v1/tasks/{id}/wait";
/// `POST` cancels a task.
pub const TASK_CANCEL: &str = "/api/v1/tasks/{id}/cancel";
/// `POST` replaces a dead-lettered task with a new one.
pub const TASK_RETRY: &str = "/api/v1/tasks/{id}/retry";
/// `GET` explains why a task is waiting or how it ended.
pub const TASK_EXPLAIN: &str = "/api/v1/tasks/{id}/explain";
/// `GET` counts the waiting and running tasks of each action.
pub const TASKS_BACKLOG: &str = "/api/v1/tasks/backlog";
/// `GET` lists the dead-lettered tasks.
pub const TASKS_DEAD: &str = "/api/v1/tasks/dead";
/// `POST` replaces several dead-lettered tasks with new ones.
pub const TASKS_DEAD_REQUEUE: &str = "/api/v1/tasks/dead/requeue";
/// `POST` removes tasks from the dead-letter list without replacing them.
pub const TASKS_DEAD_DROP: &str = "/api/v1/tasks/dead/drop";
/// `POST` pauses an action: its tasks are not assigned to workers.
pub const ACTION_PAUSE: &str = "/api/v1/actions/{action}/pause";
/// `PUT` sets the rate limit of an action, and `DELETE` removes it.
pub const ACTION_LIMIT: &str = "/api/v1/actions/{action}/limit";
/// `GET` lists the rate limits of actions.
pub const ACTION_LIMITS: &str = "/api/v1/actions/limits";
/// `GET` lists the workspaces whose folders are still needed.
pub const WORKSPACES: &str = "/api/v1/workspaces";
/// `POST` resumes a paused action.
pub const ACTION_RESUME: &str = "/api/v1/actions/{action}/resume";
/// `POST` reports the output of an attempt.
pub const TASK_COMPLETE: &str = "/api/v1/tasks/{id}/complete";
/// `POST` reports the failure of an attempt.
pub const TASK_FAIL: &str = "/api/v1/tasks/{id}/fail";
/// `POST` reports that an attempt is alive.
pub const TASK_HEARTBEAT: &str = "/api/v1/tasks/{id}/heartbeat";
/// `POST` reports what an attempt has spent, and reads its budgets.
pub const TASK_SPENDING: &str = "/api/v1/tasks/{id}/spending";
/// `POST` uploads log lines of an attempt. `GET` reads a page of the task's log.
pub const TASK_LOGS: &str = "/api/v1/tasks/{id}/logs";
/// `GET` streams the log lines of a task until the task ends.
pub const TASK_LOGS_STREAM: &str = "/api/v1/tasks/{id}/logs/stream";

/// `GET` lists components.
pub const COMPONENTS: &str = "/api/v1/components";
/// `PUT` registers a component. `GET` reads it. `DELETE` removes it.
pub const COMPONENT: &str = "/api/v1/components/{id}";
/// `GET` upgrades the connection to a WebSocket and opens a component session (see [`super::session`]).
pub const COMPONENT_CONNECT: &str = "/api/v1/components/{id}/connect";
/// `POST` fetches work by long polling, for components without a WebSocket session.
pub const COMPONENT_POLL: &str = "/api/v1/components/{id}/poll";
/// `POST` reports that a polling component is alive.
pub const COMPONENT_HEARTBEAT: &str = "/api/v1/components/{id}/heartbeat";
/// `POST` drains a component, which then receives no new tasks.
pub const COMPONENT_DRAIN: &str = "/api/v1/components/{id}/drain";
/// `POST` sends a message to a component and waits for the reply. `GET` lists the durable messages in the
/// component's queue.
pub const COMPONENT_MESSAGES: &str = "/api/v1/components/{id}/messages";
/// `POST` sends a message to all connected components.
pub const COMPONENTS_BROADCAST: &str = "/api/v1/components/broadcast";
/// `POST` replies to a message. Polling components use this path.
pub const MESSAGE_REPLY: &str = "/api/v1/messages/{id}/reply";
/// `GET` reads a durable message.
pub const MESSAGE: &str = "/api/v1/messages/{id}";
/// `POST` acknowledges a durable message that was handled.
pub const MESSAGE_ACK: &str = "/api/v1/messages/{id}/ack";
/// `POST` reports that a durable message could not be handled. The message is then delivered again.
pub const MESSAGE_NACK: &str = "/api/v1/messages/{id}/nack";
/// `GET` lists the dead-lettered messages.
pub const MESSAGES_DEAD: &str = "/api/v1/messages/dead";
/// `POST` puts dead-lettered messages back into their queues.
pub const MESSAGES_DEAD_REQUEUE: &str = "/api/v1/messages/dead/requeue";
/// `POST` deletes dead-lettered messages.
pub const MESSAGES_DEAD_DROP: &str = "/api/v1/messages/dead/drop";

/// `GET` lists state keys.
pub const STATE_KEYS: &str = "/api/v1/state/keys";
/// `GET` reads a key. `PUT` writes it. `DELETE` deletes it.
pub const STATE_KEY: &str = "/api/v1/state/keys/{key}";
/// `GET` lists the stored versions of a key.
pub const STATE_VERSIONS: &str = "/api/v1/state/keys/{key}/versions";
/// `GET` one version of a state key.
pub const STATE_VERSION: &str = "/api/v1/state/keys/{key}/versions/{version}";
/// `GET` streams key changes as events.
pub const STATE_WATCH: &str = "/api/v1/state/watch";
/// `POST` writes several keys in one transaction.
pub const STATE_TXN: &str = "/api/v1/state/txn";
/// `GET` exports all keys, one JSON document per line.
pub const STATE_EXPORT: &str = "/api/v1/state/export";
/// `POST` restores an earlier version of a key.
pub const STATE_RESTORE: &str = "/api/v1/state/keys/{key}/versions/{version}/restore";
/// `GET` compares two versions of a key.
pub const STATE_DIFF: &str = "/api/v1/state/keys/{key}/diff";
/// `GET` lists the snapshots of the state keys. `POST` creates one.
pub const SNAPSHOTS: &str = "/api/v1/state/snapshots";
/// `GET` reads a snapshot. `DELETE` deletes it. `{id}` is the id or the name of the snapshot.
pub const SNAPSHOT: &str = "/api/v1/state/snapshots/{id}";
/// `GET` lists the keys of a snapshot.
pub const SNAPSHOT_KEYS: &str = "/api/v1/state/snapshots/{id}/keys";
/// `GET` compares a snapshot with a newer one, or with the current state.
pub const SNAPSHOT_DIFF: &str = "/api/v1/state/snapshots/{id}/diff";
/// `POST` restores the keys of a snapshot.
pub const SNAPSHOT_RESTORE: &str = "/api/v1/state/snapshots/{id}/restore";

/// `GET` lists the artifacts of a run.
pub const RUN_ARTIFACTS: &str = "/api/v1/runs/{id}/artifacts";
/// `POST` stores the body as an artifact of a running attempt.
pub const TASK_ARTIFACTS: &str = "/api/v1/tasks/{id}/artifacts";
/// `POST` stores the body as a cache of the task's workflow.
pub const TASK_CACHES: &str = "/api/v1/tasks/{id}/caches";
/// `POST` finds the cache that a task should restore.
pub const TASK_CACHE_FIND: &str = "/api/v1/tasks/{id}/caches/find";
/// `GET` describes an artifact or a cache.
pub const ARTIFACT: &str = "/api/v1/artifacts/{id}";
/// `GET` downloads an artifact or a cache, or one `Range` of it.
pub const ARTIFACT_CONTENT: &str = "/api/v1/artifacts/{id}/content";
/// `GET` lists the caches of files.
pub const CACHES: &str = "/api/v1/caches";
/// `DELETE` deletes a cache.
pub const CACHE: &str = "/api/v1/caches/{id}";

/// `GET` reads a page of events. `POST` publishes a custom event.
pub const EVENTS: &str = "/api/v1/events";
/// `GET` reads events as an event stream.
pub const EVENTS_STREAM: &str = "/api/v1/events/stream";
/// `GET` reads one event.
pub const EVENT: &str = "/api/v1/events/{seq}";
/// `GET` reads a page of the events of a run.
pub const RUN_EVENTS: &str = "/api/v1/runs/{id}/events";

/// `GET` reads the status of the cluster as seen by the responding node.
pub const CLUSTER: &str = "/api/v1/cluster";
/// `GET` counts the artifacts and caches, and those that lack a copy.
pub const CLUSTER_ARTIFACTS: &str = "/api/v1/cluster/artifacts";
/// `GET` lists the nodes. `POST` checks that a node has joined.
pub const CLUSTER_NODES: &str = "/api/v1/cluster/nodes";
/// `DELETE` removes a node.
pub const CLUSTER_NODE: &str = "/api/v1/cluster/nodes/{id}";
/// `POST` promotes a learner to a voter.
pub const CLUSTER_PROMOTE: &str = "/api/v1/cluster/nodes/{id}/promote";
/// `GET` reads the configuration of the cluster. `PUT` changes it.
pub const CLUSTER_CONFIG: &str = "/api/v1/cluster/config";
/// `POST` transfers the leadership to another node.
pub const CLUSTER_TRANSFER: &str = "/api/v1/cluster/transfer-leadership";
/// `POST` makes the responding node take a snapshot of its state.
pub const CLUSTER_SNAPSHOT: &str = "/api/v1/cluster/snapshot";
/// `POST` completes an upgrade. It switches the state machine to the newest rules version that all nodes
/// support.
pub const CLUSTER_UPGRADE: &str = "/api/v1/cluster/upgrade";
/// `GET` downloads a backup of the state as one file.
pub const CLUSTER_BACKUP: &str = "/api/v1/cluster/backup";
/// `GET` counts the runs and attempts of the last hour or day.
pub const ACTIVITY: &str = "/api/v1/activity";
/// `GET` reads the status of the system.
pub const STATUS: &str = "/api/v1/status";

/// `GET` reads the access mode and what each member reports about its links. `PUT` changes the mode.
pub const ACCESS: &str = "/api/v1/access";
/// `GET` reads the certificate of the cluster's authority.
pub const ACCESS_CA: &str = "/api/v1/access/ca.pem";
/// `GET` describes the caller.
pub const ACCESS_ME: &str = "/api/v1/access/me";
/// `POST` exchanges a token for the cookie of a browser session. `DELETE` ends the session.
pub const ACCESS_SESSION: &str = "/api/v1/access/session";
/// `POST` creates a token. `GET` lists the valid tokens.
pub const ACCESS_TOKENS: &str = "/api/v1/access/tokens";
/// `GET` describes a token. `DELETE` revokes it.
pub const ACCESS_TOKEN: &str = "/api/v1/access/tokens/{id}";
/// `POST` creates an invitation for a new node.
pub const ACCESS_INVITES: &str = "/api/v1/access/invites";
/// `GET` reads a page of the audit log.
pub const ACCESS_LOG: &str = "/api/v1/access/log";
/// `GET` reads the audit log as an event stream.
pub const ACCESS_LOG_STREAM: &str = "/api/v1/access/log/stream";
/// `POST` replaces the cluster key on all members, or continues an interrupted rotation.
pub const ACCESS_KEY_ROTATE: &str = "/api/v1/access/key/rotate";

/// `GET` succeeds as long as the process is alive.
pub const HEALTHZ: &str = "/healthz";
/// `GET` answers with status 200 if the node can serve requests.
pub const READYZ: &str = "/readyz";
/// `GET` reads the metrics of a node in the Prometheus text format.
pub const METRICS: &str = "/metrics";
/// `GET` the name, version and cluster of a node.
pub const INFO: &str = "/api/v1/info";
/// `GET` the OpenAPI document of this API.
pub const OPENAPI: &str = "/api/v1/openapi.json";
/// `GET` the dashboard.
pub const UI: &str = "/ui/";
/// `GET` the page of a run in the dashboard.
pub const UI_RUN: &str = "/ui/runs/{id}";
/// `GET` the manual.
pub const DOCS: &str = "/docs/";
/// `GET` a page of the manual. The parameter may have several segments.
pub const DOCS_PAGE: &str = "/docs/{*page}";
/// `GET` the explanation of an error. The error's `type` field contains this path.
pub const DOCS_PROBLEM: &str = "/docs/problems/{code}";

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
