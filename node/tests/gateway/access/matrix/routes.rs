//! Every route with its need. This list is independent of the gateway's table, so that a change of either
//! one fails a test.

use std::collections::BTreeSet;

/// Each line has the needs (one of them suffices), the limits, the methods, and paths. A path without a
/// leading `/` is under `/api/v1`. The letters of the limits say which limited callers reach the route:
///
/// - `w`, `k`: a token that is limited to the workflow, or to the key
/// - `t`: a task of the run
/// - `p`: a task of another run whose `permissions` name the workflow, the key and the event
///
/// The need `own` is `work` under the name that owns the component. A worker may also read an artifact that
/// its task needs, but no task needs this one.
///
/// The last two lines must stay last, because their calls end credentials.
const TABLE: &str = "
open         -   GET        /healthz /readyz /docs/ /docs/:none /docs/problems/:none access/ca.pem openapi.json
open         -   GET        repos/:none/badge.svg
open         -   GET        /.well-known/openid-configuration /.well-known/jwks.json
open         -   POST       hooks/:workflow/:none
any          -   GET        info calls schemas/workflow.json
metrics      -   GET        /metrics
read         wp  GET        runs?workflow=:workflow
read         wtp GET        runs/:run runs/:run/wait?timeout=1 runs/:run/children runs/:run/graph
read         wtp GET        runs/:run/explain runs/:run/events runs/:run/logs runs/:run/logs/stream
read         wtp GET        runs/:run/steps runs/:run/steps/:step runs/:run/steps/:step/items runs/:run/artifacts
read         wtp GET        runs/:run/definition tasks/:task/journal events?run=:run events/stream?run=:run
read         wtp GET        artifacts/:artifact artifacts/:artifact/content
read         wp  GET        workflows/:workflow workflows/:workflow/graph workflows/:workflow/versions
read         wp  GET        workflows/:workflow/versions/:number workflows/:workflow/versions/:number/diff/:number
read         w   GET        approvals?workflow=:workflow approvals/:approval schedules/:schedule schedules/:schedule/next
read         kp  GET        state/keys?prefix=:key state/watch?pattern=:key state/keys/:key state/keys/:key/diff
read         kp  GET        state/keys/:key/versions state/keys/:key/versions/:number
read         -   GET        runs workflows approvals schedules state/keys state/watch?pattern=**
read         -   GET        tasks tasks/backlog tasks/backlog/labels tasks/dead tasks/:task tasks/:task/wait?timeout=1
read         -   GET        tasks/:task/explain tasks/:task/logs tasks/:task/logs/stream batches batches/:none
read         -   GET        components components/:component components/:component/messages
read         -   GET        messages/:none messages/dead events events/:number events/stream
read         -   GET        state/export state/snapshots state/snapshots/:snapshot
read         -   GET        state/snapshots/:snapshot/keys state/snapshots/:snapshot/diff
read         -   GET        cluster cluster/nodes cluster/nodes/:node cluster/config status activity
read         -   GET        cluster/artifacts cluster/time
read         -   GET        actions/limits caches secrets workspaces budgets tasks/:task/spending
read         -   GET        hooks hooks/:workflow/:none/deliveries repos repos/:none repos/:none/deliveries
read         -   GET        repos/:none/environments repos/:none/files repos/:none/verdicts agent-work agent-work/figures
read         -   POST       workflows/validate
read         wtp POST       wait?timeout=1
read|work    -   GET        workspaces?disk=:none
write        wp  POST       runs
write        w   POST       signals/:none
write        wt  POST       runs/:run/signals/:none
write        w   POST       runs/:run/pause runs/:run/resume runs/:run/vars runs/:run/steps/:step/play
write        w   POST       runs/:run/release runs/:run/cancel runs/:run/terminate runs/:run/retry runs/:run/rerun
write        w   POST       workflows/:workflow/pause workflows/:workflow/resume
write        w   POST       schedules/:schedule/pause schedules/:schedule/resume schedules/:schedule/trigger
write        kp  PUT,DELETE state/keys/:key
write        kp  POST       state/txn state/keys/:key/versions/:number/restore
write        p   POST       events
write        -   POST       workflows schedules tasks tasks/:task/cancel tasks/:task/retry
write        -   POST       workflows/:workflow/versions/:number/retire
write        -   PUT,DELETE schedules/:schedule workflows/:workflow
write        -   POST       repos/:none/runs
write        -   PATCH      tasks/:task
write        -   POST       components/broadcast components/:component/messages
approve      w   POST       approvals/:approval/approve approvals/:approval/reject
own          -   POST       tasks/:task/questions tasks/:task/journal tasks/:task/awaits
work         -   GET        components/:component/connect
own          -   PUT        components/:component
own          -   POST       components/:component/poll components/:component/heartbeat components/:component/claims
read|own     -   GET        components/:component/claim
own          t   POST       tasks/:task/heartbeat
work         t   POST       tasks/:task/logs
own          -   POST       tasks/:task/complete tasks/:task/fail tasks/:task/spending tasks/:task/checkout tasks/:task/repository
work         -   POST       tasks/:task/artifacts tasks/:task/caches tasks/:task/caches/find
work         -   POST       tasks/:task/checkpoints tasks/:task/checkpoints/find
work         -   POST       messages/:none/reply messages/:none/ack messages/:none/nack
operate|own  -   POST       components/:component/drain
operate|own  -   DELETE     components/:component
operate      -   POST       batches batches/:none/cancel actions/:none/pause actions/:none/resume
operate      -   POST       tasks/dead/requeue tasks/dead/drop messages/dead/requeue messages/dead/drop
operate      -   POST       state/snapshots state/snapshots/:snapshot/restore budgets/raise
operate      -   DELETE     runs/:run state/snapshots/:snapshot cluster/nodes/:node caches/:artifact
operate      -   PUT,DELETE actions/:none/limit secrets/:secret
operate      -   POST       repos repos/:none/repair repos/:none/check
operate      -   PATCH      repos/:none
operate      -   DELETE     repos/:none
operate      -   PUT,DELETE repos/:none/environments/:none
operate      -   PUT        cluster/config cluster/time
operate      -   GET        cluster/backup cluster/backup/files/:artifact
operate      -   POST       cluster/nodes cluster/nodes/:node/promote cluster/transfer-leadership
operate      -   POST       cluster/snapshot cluster/upgrade
admin        -   GET,PUT,DELETE identity
admin        -   POST       identity/rotate
admin        -   GET,PUT    access
admin        -   GET,POST   access/tokens
admin        -   GET,DELETE access/tokens/:token
admin        -   POST       access/invites
open         -   GET        access/sign-in
open         -   POST       access/sign-in/start access/sign-in/finish access/sign-in/tokens
identified   -   POST       access/sign-in/codes
admin        -   PUT,DELETE access/sign-in
admin        -   GET        access/grants
admin        -   POST       access/grants/:none
admin        -   DELETE     access/grants/:none access/users/:none
admin        -   GET        access/log access/log/stream
identified   -   GET        access/me
token        -   POST       access/session
identified   -   DELETE     access/session
admin        -   POST       access/key/rotate
";

#[derive(Clone)]
pub struct Route {
    pub needs: &'static str,
    pub limits: &'static str,
    pub method: &'static str,
    /// The path and the query, as in the table.
    pub target: &'static str,
}

pub fn all() -> Vec<Route> {
    let mut routes = Vec::new();
    for line in TABLE.trim().lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        for target in &words[3..] {
            routes.extend(words[2].split(',').map(|method| Route {
                needs: words[0],
                limits: words[1],
                method,
                target,
            }));
        }
    }
    routes
}

impl Route {
    pub fn absolute(&self) -> String {
        format!("{}{}", if self.target.starts_with('/') { "" } else { "/api/v1/" }, self.target)
    }

    /// A body that would change something if the call were accepted.
    pub fn body(&self) -> &'static str {
        match self.target {
            _ if !matches!(self.method, "POST" | "PUT" | "PATCH") => "",
            "runs" => r#"{"workflow": ":workflow"}"#,
            "signals/:none" => r#"{"run": {"workflow": ":workflow", "dedupe": "one"}}"#,
            "state/keys/:key" | "secrets/:secret" => r#"{"value": "another value"}"#,
            "state/txn" => r#"{"ops": [{"op": "set", "key": ":key", "value": 2}]}"#,
            "wait?timeout=1" => r#"{"ids": [":run"]}"#,
            "events" => r#"{"type": "build.done"}"#,
            "workflows" | "workflows/:workflow" => r#"{"name": ":workflow", "steps": [{"wait": 1}]}"#,
            "schedules" | "schedules/:schedule" => {
                r#"{"id": ":schedule", "workflow": ":workflow", "cron": "0 1 29 2 *"}"#
            }
            "tasks" => r#"{"name": "idle", "action": "idle"}"#,
            "tasks/:task" => r#"{"priority": "high"}"#,
            "tasks/:task/complete"
            | "tasks/:task/checkout"
            | "tasks/:task/repository"
            | "tasks/:task/journal"
            | "tasks/:task/heartbeat" => r#"{"token": :fence}"#,
            "tasks/:task/awaits" => r#"{"token": :fence, "id": ":run"}"#,
            "cluster/time" => r#"{"time": "2020-01-01T00:00:00Z"}"#,
            "tasks/:task/questions" => r#"{"token": :fence, "question": {"prompt": "Which?"}}"#,
            "tasks/:task/spending" => r#"{"token": :fence, "costUsd": 0.5}"#,
            "tasks/:task/fail" => r#"{"token": :fence, "error": {"code": "X", "message": "x"}}"#,
            "components/:component/poll" => r#"{"wait": 0}"#,
            "actions/:none/limit" => r#"{"limit": 1, "per": "1s"}"#,
            "cluster/config" => r#"{"maxConcurrentTasks": 7}"#,
            "access" => r#"{"mode": "on", "audit": "all"}"#,
            "access/tokens" => r#"{"name": "eve", "roles": ["admin"]}"#,
            _ => "{}",
        }
    }
}

#[test]
fn the_list_has_every_route_of_the_gateway() {
    let shape = |method: &str, target: &str| {
        let segments = target.split('?').next().expect("a path").split('/');
        let segments: Vec<&str> =
            segments.map(|text| if text.starts_with([':', '{']) { "*" } else { text }).collect();
        format!("{method} {}", segments.join("/"))
    };
    let listed: BTreeSet<_> = all().iter().map(|route| shape(route.method, &route.absolute())).collect();
    let served: BTreeSet<_> =
        orc_client::wire::paths::ENDPOINTS.iter().map(|one| shape(one.method, one.path)).collect();
    let differences: Vec<_> = listed.symmetric_difference(&served).collect();
    assert!(differences.is_empty(), "only one of the two tables has {differences:?}");
    println!("matrix: {} routes", listed.len());
}
