//! Events about errors and health: what failed, whether retries helped, and whether the cluster is healthy.

use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::model::{
    ids::{ComponentId, Json, NodeId, RunId, TaskId, Text},
    run::Failure,
};

/// The run, task and component that an error refers to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorContext {
    pub run: Option<RunId>,
    pub task: Option<TaskId>,
    pub component: Option<ComponentId>,
}

/// An error, a recovery from an error, or a health check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HealthEvent {
    /// A run, task or component failed permanently.
    Raised {
        /// `WORKFLOW_FAILED`, `TASK_FAILED` or `COMPONENT_TIMEOUT`.
        code: Text,
        message: Text,
        concerned: ErrorContext,
        /// How many times the error has occurred since it was last reported.
        count: u32,
    },
    /// A task succeeded after one or more failed attempts.
    Recovered {
        task: TaskId,
        /// The last failure before the success.
        failure: Failure,
        /// Number of attempts, including the successful one.
        attempts: u32,
    },
    /// A task failed, and so did all of its retries.
    RecoveryFailed {
        task: TaskId,
        /// The earliest failure in the task's history.
        original: Failure,
        /// The failure of the last attempt.
        failure: Failure,
        attempts: u32,
    },
    HealthChecked(HealthReport),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthReport {
    /// The node that made the check.
    pub node: NodeId,
    /// The names of the unhealthy subsystems, if any.
    pub unhealthy: Vec<Text>,
    /// Measurements, as JSON.
    pub measured: Json,
}
