//! Pools and their claims. A pool executes nothing: it starts one worker for each job that the cluster gives it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    Millis,
    container::{Container, Service},
    setup::TaskCredential,
};

/// Makes a component a pool, with the value `true`. Its `slots` limit its claims.
pub const POOL_LABEL: &str = "orc.pool";
/// Names the claim of a worker. The claim's id is also the id of that worker and of its disk.
pub const CLAIM_LABEL: &str = "orc.claim";

/// The body of `POST /components/{id}/claims`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[non_exhaustive]
pub struct ReportClaims {
    /// What the pool knows of each claim, by its id. A claim without a report is answered with its `job`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reports: BTreeMap<String, ClaimReport>,
    /// How long to wait for a claim without a report, or for the end of a reported one. The limit is 30 s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Millis>,
}

open_enum! {
    /// The state of the place in which the worker of a claim runs.
    #[non_exhaustive]
    ClaimState {
        /// The worker may run, now or later.
        Live => "live",
        /// The worker has ended, or cannot start this time. An unfinished job gets a new claim.
        Ended => "ended",
        /// The pool no longer sees the worker, but it may still run. Unlike `ended`, this releases no deployment.
        Vanished => "vanished",
        /// No worker can ever start for this job, so its waiting steps fail.
        Refused => "refused",
    }
}

/// What a pool knows of one claim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ClaimReport {
    /// Whether the worker may still run.
    pub state: ClaimState,
    /// Why the worker waits, has ended or was refused. The cluster keeps the first 1,000 bytes.
    #[serde(default)]
    pub message: String,
    /// The containers beside the worker that have a fault, by name. The cluster keeps the first 64.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub faults: BTreeMap<String, ContainerFault>,
}

impl ClaimReport {
    /// A report without faults.
    pub fn new(state: ClaimState, message: impl Into<String>) -> Self {
        Self { state, message: message.into(), faults: BTreeMap::new() }
    }
}

open_enum! {
    /// What is wrong with a container.
    #[non_exhaustive]
    FaultKind {
        /// The image cannot be pulled, or the container cannot be created from it.
        Unavailable => "unavailable",
        /// The container was killed at its memory limit.
        OutOfMemory => "outOfMemory",
        /// The container's program has ended.
        Exited => "exited",
        /// The container's program has ended, and runs again.
        Restarted => "restarted",
        /// The container has ended through a fault of its machine.
        Lost => "lost",
        /// The last pull of the image has failed, but the next one may succeed.
        PullFailing => "pullFailing",
        /// The container cannot be created until the operator repairs the pool.
        Blocked => "blocked",
        /// The container has pulled the image of another one again, and the image is unchanged. This is no fault.
        ImageUnchanged => "imageUnchanged",
        /// The container has pulled the image of another one again, and the tag has moved.
        ImageChanged => "imageChanged",
    }
}

/// The latest fault of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ContainerFault {
    /// The kind of the fault.
    pub kind: FaultKind,
    /// The details. The cluster keeps the first 1,000 bytes.
    pub message: String,
    /// How often the container has ended so far.
    #[serde(default)]
    pub exits: u32,
}

impl ContainerFault {
    /// Creates the fault from its parts.
    pub fn new(kind: FaultKind, message: impl Into<String>, exits: u32) -> Self {
        Self { kind, message: message.into(), exits }
    }
}

/// The answer to `POST /components/{id}/claims`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Claims {
    /// All claims of the pool. Whatever the pool has started for another claim is no longer needed.
    pub items: Vec<Claim>,
}

/// A job that a pool has to start a worker for. `GET /components/{id}/claim` returns it without its `job`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Claim {
    /// Letters, digits and `-`, at most 40 of them.
    pub id: String,
    /// Whether a worker has connected. No second one is admitted.
    #[serde(default)]
    pub has_worker: bool,
    /// The pool's last report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub report: Option<ClaimReport>,
    /// What the worker needs. Absent if the request has reported the claim, or if it has a worker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<ClaimedJob>,
}

/// The needs of a job, as far as they are known when it begins.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ClaimedJob {
    /// The first task of the job.
    pub task_id: String,
    /// The token of the worker. It ends with the claim, and is absent while access is open.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "credential")]
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub credential: Option<TaskCredential>,
    /// Whether the job runs the code of a fork or of an agent's commit.
    #[serde(default)]
    pub is_confined: bool,
    /// Whether a script or a service of the job has no `image`.
    #[serde(default)]
    pub has_plain_script: bool,
    /// The distinct `image` settings of the scripts, except those that depend on the results of steps.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "Vec<serde_json::Map<String, serde_json::Value>>"))]
    pub containers: Vec<Container>,
    /// The services with an `image`, by name. Their `env` may contain secrets.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "BTreeMap<String, serde_json::Map<String, serde_json::Value>>"))]
    pub services: BTreeMap<String, Service>,
    /// The services that cannot start with the job, each with the reason. A step that needs one must fail.
    #[serde(default)]
    pub omitted_services: BTreeMap<String, String>,
}

fn credential<'de, D: serde::Deserializer<'de>>(text: D) -> Result<Option<TaskCredential>, D::Error> {
    Ok(Option::<String>::deserialize(text)?.as_deref().map(TaskCredential::new))
}
