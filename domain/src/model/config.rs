//! Cluster-wide settings that the rules read: limits, defaults and grace periods.

use alloc::{format, string::String};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::model::definition::Retry;

/// The settings of the whole cluster. Names in parentheses are the keys in `PUT /cluster/config`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterConfig {
    /// The maximum number of runs that execute concurrently (`maxConcurrentWorkflows`).
    pub runs_active_max: u32,
    /// The maximum number of attempts that run concurrently (`maxConcurrentTasks`).
    pub tasks_running_max: u32,
    /// The maximum number of queued and active runs.
    pub runs_live_max: u32,
    /// The maximum number of tasks that have not ended.
    pub tasks_live_max: u32,
    /// How long a component may take to reconnect.
    pub disconnect_grace: Duration,
    /// How long a cancelled attempt may take to finish.
    pub cancel_grace: Duration,
    /// The head start that each priority level gives in a queue. A task or run that is one level higher is
    /// treated as if it had been queued this much earlier.
    pub head_start: Duration,
    /// How many versions of each state key are retained (`state.maxVersions`).
    pub versions_max: u32,
    /// How many deleted or expired state keys retain their versions (`state.maxDeletedKeys`). The oldest are
    /// evicted first.
    pub keys_deleted_max: u32,
    /// Time between heartbeats of a component (`components.heartbeatInterval`).
    pub heartbeat_interval: Duration,
    /// How long a component may stay silent (`componentTimeout`). See [`ClusterConfig::stream_silence_max`].
    pub component_timeout: Duration,
    /// Time to wait for the reply to a message, or for its acknowledgement (`components.messageTimeout`).
    pub message_timeout: Duration,
    /// Default time limit of a task's attempt (`tasks.taskTimeout`).
    pub task_timeout: Duration,
    /// Default retry policy of a task (`retryAttempts`, `retryDelay`).
    pub task_retry: Retry,
    /// Default time limit of a step's attempt (`workflow.stepTimeout`).
    pub step_timeout: Duration,
    /// Default time limit of a run (`workflow.workflowTimeout`).
    pub run_timeout: Duration,
    /// Default retry policy of a step (`workflow.maxRetryAttempts`, `workflow.retryDelay`).
    pub step_retry: Retry,
    /// The maximum number of durable messages in one component's queue (`components.maxQueueSize`).
    pub messages_waiting_max: u32,
    /// How long a run is retained after it ends (`workflow.retention`).
    pub runs_kept_for: Duration,
    /// The maximum number of finished runs to retain (`workflow.maxEndedRuns`). The most recent are kept.
    pub runs_kept_max: u32,
    /// How long a standalone task is retained after it ends (`tasks.retention`).
    pub tasks_kept_for: Duration,
    /// The maximum number of finished tasks to retain (`tasks.maxEndedTasks`). The most recent are kept.
    pub tasks_kept_max: u32,
    /// The capacity of the dead-letter list for tasks (`tasks.maxDeadLetters`), or 0 to disable it. When the
    /// list is full, the action with the most entries loses its oldest entry.
    pub tasks_dead_max: u32,
    /// The interval between checks for stuck runs and tasks (`tasks.deadlockDetectionInterval`).
    pub deadlock_interval: Duration,
    /// How many times a durable message is delivered before it becomes a dead letter
    /// (`components.maxDeliveries`).
    pub deliveries_max: u32,
    /// Delay before a durable message is delivered again (`components.redeliveryDelay`).
    pub redelivery_delay: Duration,
    /// The capacity of the dead-letter list for messages (`components.maxDeadLetters`). The oldest messages
    /// are evicted first.
    pub messages_dead_max: u32,
    /// The maximum number of snapshots of the state keys (`state.maxSnapshots`).
    pub snapshots_max: u32,
    /// Time between automatic snapshots (`state.snapshotInterval`); zero disables them.
    pub snapshot_interval: Duration,
    /// Number of automatic snapshots to keep (`state.snapshotsKept`).
    pub snapshots_kept: u32,
    /// Time between the backups that each node makes automatically (`state.backupInterval`).
    pub backup_interval: Duration,
    /// How many automatic backups each node retains (`state.backupsKept`).
    pub backups_kept: u32,
    /// Time between health checks (`healthCheckInterval`).
    pub health_interval: Duration,
    pub switches: Switches,
}

/// Features that can be switched off (`enable…`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switches {
    /// Health checks and metrics (`enableMonitoring`).
    pub monitoring: bool,
    /// Failed attempts are retried (`enableErrorRecovery`).
    pub recovery: bool,
    /// Failed attempts of steps are retried (`workflow.enableRetry`). This also needs `recovery`.
    pub step_retries: bool,
    /// The steps of a run may execute in parallel (`workflow.enableParallelExecution`).
    pub parallel_steps: bool,
    /// A silent component loses its session (`components.enableHeartbeat`).
    pub heartbeats: bool,
    /// Durable messages are accepted (`components.enableMessageQueue`).
    pub message_queues: bool,
    /// Tasks may depend on other tasks (`tasks.enableDependencyResolution`).
    pub dependencies: bool,
    /// Nodes make backups automatically (`state.enableBackup`).
    pub backups: bool,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        let retry = |delay| Retry {
            limit: 3,
            delay,
            backoff_percent: 100,
            delay_max: Duration::from_secs(300),
            jitter: false,
            non_retryable: alloc::vec::Vec::new(),
            lost_max: 10,
            on: alloc::vec::Vec::new(),
        };
        ClusterConfig {
            runs_active_max: 10,
            tasks_running_max: 50,
            runs_live_max: 100_000,
            tasks_live_max: 200_000,
            disconnect_grace: Duration::from_secs(5),
            cancel_grace: Duration::from_secs(10),
            head_start: Duration::from_secs(600),
            versions_max: 10,
            keys_deleted_max: 100_000,
            heartbeat_interval: Duration::from_secs(15),
            component_timeout: Duration::from_secs(60),
            message_timeout: Duration::from_secs(30),
            task_timeout: Duration::from_secs(300),
            task_retry: retry(Duration::from_secs(1)),
            step_timeout: Duration::from_secs(300),
            run_timeout: Duration::from_secs(3600),
            step_retry: retry(Duration::from_secs(5)),
            messages_waiting_max: 1000,
            runs_kept_for: Duration::from_secs(30 * 86_400),
            runs_kept_max: 1_000_000,
            tasks_kept_for: Duration::from_secs(30 * 86_400),
            tasks_kept_max: 1_000_000,
            tasks_dead_max: 10_000,
            deadlock_interval: Duration::from_secs(30),
            deliveries_max: 5,
            redelivery_delay: Duration::from_secs(1),
            messages_dead_max: 1_000,
            snapshots_max: 100,
            snapshot_interval: Duration::ZERO,
            snapshots_kept: 10,
            backup_interval: Duration::from_secs(300),
            backups_kept: 3,
            health_interval: Duration::from_secs(30),
            switches: Switches {
                monitoring: true,
                recovery: true,
                step_retries: true,
                parallel_steps: true,
                heartbeats: true,
                message_queues: true,
                dependencies: true,
                backups: false,
            },
        }
    }
}

/// A setting with an invalid value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{name}: {reason}")]
pub struct ConfigError {
    /// Name of the setting in the API.
    pub name: String,
    pub reason: String,
}

impl ClusterConfig {
    /// The longest silence that `componentTimeout` allows a streaming session. The default sets no limit, so a long
    /// `components.heartbeatInterval` works on its own.
    pub fn stream_silence_max(&self) -> Duration {
        let is_lowered = self.component_timeout < ClusterConfig::default().component_timeout;
        if is_lowered { self.component_timeout } else { Duration::MAX }
    }

    /// Rejects settings outside their bounds.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let counts = [
            ("maxConcurrentWorkflows", self.runs_active_max, 1, 1_000_000),
            ("maxConcurrentTasks", self.tasks_running_max, 1, 1_000_000),
            ("maxLiveRuns", self.runs_live_max, 1, 10_000_000),
            ("maxLiveTasks", self.tasks_live_max, 1, 10_000_000),
            ("state.maxVersions", self.versions_max, 1, 10_000),
            ("state.maxDeletedKeys", self.keys_deleted_max, 0, 1_000_000),
            ("components.maxQueueSize", self.messages_waiting_max, 1, 1_000_000),
            ("tasks.maxDeadLetters", self.tasks_dead_max, 0, 1_000_000),
            ("retryAttempts", self.task_retry.limit, 1, 1_000),
            ("workflow.maxRetryAttempts", self.step_retry.limit, 1, 1_000),
            ("workflow.maxEndedRuns", self.runs_kept_max, 0, 100_000_000),
            ("tasks.maxEndedTasks", self.tasks_kept_max, 0, 100_000_000),
            ("components.maxDeliveries", self.deliveries_max, 1, 1_000),
            ("components.maxDeadLetters", self.messages_dead_max, 0, 1_000_000),
            ("state.maxSnapshots", self.snapshots_max, 1, 1_000),
            ("state.snapshotsKept", self.snapshots_kept, 1, 1_000),
            ("state.backupsKept", self.backups_kept, 1, 1_000),
        ];
        for (name, value, min, max) in counts {
            if value < min || value > max {
                return Err(ConfigError {
                    name: name.into(),
                    reason: format!("{value} is not between {min} and {max}"),
                });
            }
        }
        let day = Duration::from_secs(86_400);
        let times = [
            ("components.heartbeatInterval", self.heartbeat_interval, Duration::from_millis(100), day),
            ("componentTimeout", self.component_timeout, Duration::from_secs(1), day),
            ("components.messageTimeout", self.message_timeout, Duration::from_millis(1), day),
            ("tasks.deadlockDetectionInterval", self.deadlock_interval, Duration::from_millis(100), day),
            ("tasks.taskTimeout", self.task_timeout, Duration::from_millis(1), 365 * day),
            ("workflow.stepTimeout", self.step_timeout, Duration::from_millis(1), 365 * day),
            ("workflow.workflowTimeout", self.run_timeout, Duration::from_millis(1), 365 * day),
            ("workflow.retention", self.runs_kept_for, Duration::ZERO, 365 * day),
            ("tasks.retention", self.tasks_kept_for, Duration::ZERO, 365 * day),
            ("components.redeliveryDelay", self.redelivery_delay, Duration::ZERO, day),
            ("state.backupInterval", self.backup_interval, Duration::from_secs(1), 365 * day),
            ("healthCheckInterval", self.health_interval, Duration::from_millis(100), day),
        ];
        for (name, value, min, max) in times {
            if value < min || value > max {
                return Err(ConfigError {
                    name: name.into(),
                    reason: format!("{value:?} is not between {min:?} and {max:?}"),
                });
            }
        }
        let often = Duration::from_secs(1);
        if !self.snapshot_interval.is_zero() && self.snapshot_interval < often {
            return Err(ConfigError {
                name: "state.snapshotInterval".into(),
                reason: format!("{:?} is less than {often:?}; 0 makes none", self.snapshot_interval),
            });
        }
        if self.snapshots_kept > self.snapshots_max {
            return Err(ConfigError {
                name: "state.snapshotsKept".into(),
                reason: format!(
                    "{} is more than state.maxSnapshots, {}",
                    self.snapshots_kept, self.snapshots_max
                ),
            });
        }
        Ok(())
    }
}
