//! The parameters of paths, and the parameters and headers that many operations share.

use serde_json::{Value, json};

use super::{
    AnyScheduleName, Name, NodeId, SecretName, StateKey,
    schemas::{SchemaFn, of},
};

pub struct PathParameter {
    pub name: String,
    pub description: &'static str,
    pub schema: SchemaFn,
    /// The value in curl examples.
    pub example: &'static str,
}

pub fn of_path(template: &str) -> Vec<PathParameter> {
    let segments: Vec<&str> = template.split('/').collect();
    let parameter = |pair: &[&str]| {
        let name = pair[1].strip_prefix('{')?.strip_suffix('}')?.trim_start_matches('*');
        let (description, schema, example) = describe(pair[0]);
        Some(PathParameter { name: name.to_owned(), description, schema, example })
    };
    segments.windows(2).filter_map(parameter).collect()
}

/// The segment before a parameter determines the parameter's meaning.
fn describe(segment_before: &str) -> (&'static str, SchemaFn, &'static str) {
    let text = of::<String>;
    match segment_before {
        "runs" => ("The id of the run.", text, "$RUN"),
        "steps" => ("The id of the step, or its path inside a block, such as `tests.unit`.", text, "build"),
        "signals" => ("The name of the signal, at most 128 bytes.", text, "tested"),
        "approvals" => ("The id of the approval.", text, "$APPROVAL"),
        "batches" => ("The id of the batch.", text, "$BATCH"),
        "tasks" => ("The id of the task.", text, "$TASK"),
        "actions" => ("The name of the action, at most 256 bytes.", text, "train_model"),
        "components" => ("The id of the component.", of::<Name>, "trainer"),
        "messages" => ("The id of the message.", text, "$MESSAGE"),
        "artifacts" => ("The id of the artifact or cache.", text, "$ARTIFACT"),
        "files" => ("The id under which the nodes store the file.", text, "$ARTIFACT"),
        "caches" => ("The id of the cache.", text, "$CACHE"),
        "workflows" | "hooks" => ("The name of the stored workflow.", of::<Name>, "release"),
        "{workflow}" => ("The id of the hook in the workflow's `triggers`.", text, "gitlab"),
        "repos" => ("The name of the repository. A slash in it is written as `%2F`.", text, "$REPO"),
        "environments" => {
            ("The name of the environment: 1 to 64 letters, digits, `-` and `_`.", text, "production")
        }
        "versions" => ("The number of the version.", of::<u64>, "1"),
        "diff" => ("The number of the version to compare with.", of::<u64>, "2"),
        "schedules" => (
            "The name of the schedule. For that of a repository, it is `REPO/FILE:TRIGGER`.",
            of::<AnyScheduleName>,
            "nightly",
        ),
        "secrets" => ("The name of the secret.", of::<SecretName>, "DEPLOY_TOKEN"),
        "keys" => ("The name of the key.", of::<StateKey>, "app.version"),
        "snapshots" => ("The id or the name of the snapshot.", text, "$SNAPSHOT"),
        "events" => ("The sequence number of the event.", of::<u64>, "1"),
        "nodes" => ("The id of the node.", of::<NodeId>, "node-3"),
        "tokens" => ("The id of the token.", text, "$TOKEN_ID"),
        "grants" => ("`user:LOGIN` or `group:NAME`.", text, "$PERSON"),
        "users" => ("`user:LOGIN`.", text, "$PERSON"),
        "docs" => ("The path of the page, such as `guides/state`. It may contain slashes.", text, "start"),
        "problems" => ("The error code in lower case, with hyphens.", text, "not-found"),
        other => panic!("describe the parameter after `/{other}/`"),
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Shared {
    Consistency,
    MinIndex,
    IdempotencyKey,
    IfMatch,
    IfAbsent,
    IfChanged,
    LastEventId,
    User,
    Range,
    Traceparent,
    Tracestate,
    Prefer,
}

impl Shared {
    pub fn definition(self) -> Value {
        let text = json!({"type": "string"});
        let (name, schema, description) = match self {
            Self::Consistency => (
                "consistency",
                json!({"type": "string", "enum": ["linearizable", "stale", "default"]}),
                "By default, a read includes every acknowledged write. With `stale`, the node answers from its \
                 own state, even without a leader.",
            ),
            Self::MinIndex => (
                "Orc-Min-Index",
                json!({"type": "integer", "format": "uint64", "minimum": 0, "maximum": u64::MAX}),
                "The node answers only after it has applied this log index. Send the `Orc-Index` of a write to \
                 read that write on any node. An index that the cluster has not reached is ignored.",
            ),
            Self::IdempotencyKey => (
                "Idempotency-Key",
                json!({"type": "string", "minLength": 1, "maxLength": 255, "pattern": "^[ -~]+$"}),
                "Requests with the same key, route and body take effect only once within 24 hours, on any node.",
            ),
            Self::IfMatch => (
                "If-Match",
                json!({"type": "string", "pattern": r#"^(\*|"?[0-9]+"?)$"#}),
                "Writes only if the resource has this version, such as `\"3\"`. `*` stands for any version.",
            ),
            Self::IfAbsent => (
                "If-None-Match",
                json!({"type": "string", "enum": ["*"]}),
                "Writes only if the resource does not exist yet. Cannot be combined with `If-Match`.",
            ),
            Self::IfChanged => {
                ("If-None-Match", text, "If this is the current `ETag`, the response is 304 without a body.")
            }
            Self::LastEventId => ("Last-Event-ID", text, "Resumes a stream after the event with this id."),
            Self::User => ("Orc-User", text, "The person who decides, unless the body has `by`."),
            Self::Range => ("Range", text, "One range of bytes, such as `bytes=1024-`."),
            Self::Traceparent => {
                ("traceparent", text, "The new run continues this W3C trace. An invalid value is ignored.")
            }
            Self::Tracestate => ("tracestate", text, "Is passed on with `traceparent`, up to 512 bytes."),
            Self::Prefer => {
                ("Prefer", text, "With `return=minimal`, a run that has ended comes without its steps.")
            }
        };
        let place = if matches!(self, Self::Consistency) { "query" } else { "header" };
        json!({"name": name, "in": place, "schema": schema, "description": description})
    }
}

pub fn response_headers() -> Value {
    let header = |kind, description| json!({"schema": {"type": kind}, "description": description});
    json!({
        "Orc-Index": header("integer", "The log index of the state that the response reflects."),
        "ETag": header("string", "The version of the resource in quotes, or the hash of a file."),
        "Location": header("string", "The path of the resource, if the call has created one."),
        "Idempotent-Replayed": header("boolean", "`true` if an earlier request with the same key had the effect."),
        "Retry-After": header("integer", "The seconds to wait before the next try."),
    })
}
