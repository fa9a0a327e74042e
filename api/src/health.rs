//! The health of a node, as a part of the answer to `GET /status`.

use serde::{Deserialize, Serialize};

use super::Timestamp;

open_enum! {
    /// The result of a health check.
    HealthState {
        /// The measurement is within its limit.
        Ok => "ok",
        /// The measured value is outside its limit, or the measurement failed.
        Unhealthy => "unhealthy",
    }
}

/// The latest health checks of the responding node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct HealthStatus {
    /// Whether all checks passed.
    pub healthy: bool,
    /// The time at which the checks last ran. Absent if they have not run yet.
    pub checked_at: Option<Timestamp>,
    /// The result of each check.
    pub checks: Vec<HealthCheck>,
    /// The names of the checks that failed. Clients of the JavaScript orchestrator API expect this field.
    pub unhealthy_components: Vec<String>,
}

/// The result of one health check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HealthCheck {
    /// The name of the check: `leader`, `applyLag`, `diskLatency`, `diskSpace`, `memory`, `jobs`,
    /// `heartbeats`, `voters`, `nodes` (on the leader only), or an actor such as `workflowManager`.
    pub name: String,
    /// Whether the check passed.
    pub status: HealthState,
    /// The measured value. Absent if the measurement failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub measured: Option<u64>,
    /// The maximum healthy value. For `diskSpace`, this is the minimum healthy value.
    #[serde(default)]
    pub limit: u64,
    /// The unit of `measured` and `limit`: `ms`, `us`, `entries`, `bytes`, `jobs`, `components` or `nodes`.
    #[serde(default)]
    pub unit: String,
    /// A one-sentence description of the result.
    #[serde(default)]
    pub message: String,
}

/// The health of the connection to an outside system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct IntegrationStatus {
    /// `postgres`, `otlp`, `s3`, `repo/NAME`, `statuses/NAME`, `notify/NAME`, or the component id of a bridge.
    pub name: String,
    /// `unhealthy` while a failure lasts, or while a bridge is absent.
    pub status: HealthState,
    /// The last error. Absent if the status is `ok`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl IntegrationStatus {
    /// Describes an integration, which is unhealthy if it has an error.
    #[must_use]
    pub fn new(name: String, error: Option<String>) -> Self {
        let status = if error.is_some() { HealthState::Unhealthy } else { HealthState::Ok };
        Self { name, status, error }
    }
}
