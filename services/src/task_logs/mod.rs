//! Task logs. Each node stores the logs of its connected components. The logs are kept in compressed files,
//! and copied to the artifact store in bundles. Readers merge the logs of all nodes. See decision 064.

mod chunk;
mod gaps;
mod gather;
mod index;
mod intake;
mod limits;
mod line;
mod merge;
mod pack;
mod peer;
mod read;
mod reconnect;
mod rewrite;
mod service;
mod shares;
mod ship;
mod spans;
mod store;
mod thin;
mod view;
mod writer;

use std::{fmt, path::PathBuf, str::FromStr};

use orc_api::LogStream;
use orc_domain::{BadId, RunId, StepIx, TaskId};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

pub use self::{
    gather::{Gathered, LogCursor, ask, gather, merge_nodes},
    intake::{LogIntake, step_of},
    limits::LogLimits,
    peer::{Answer, Request},
    read::{FoundLine, LineFilter},
    service::TaskLogs,
    ship::run,
    store::LogStore,
    view::Log,
};

/// The run or task that a log belongs to. The log of a run includes the lines of its items and handlers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Owner {
    /// All steps of a run.
    Run(RunId),
    /// A task without a run.
    Task(Uuid),
}

impl Owner {
    fn id(self) -> Uuid {
        match self {
            Owner::Run(RunId(id)) | Owner::Task(id) => id,
        }
    }

    /// The task that wrote a line of this log.
    pub fn task(self, step: Option<StepIx>) -> Option<TaskId> {
        match self {
            Owner::Run(run) => step.map(|step| TaskId::Step(run, step)),
            Owner::Task(task) => Some(TaskId::Single(task)),
        }
    }
}

impl From<TaskId> for Owner {
    fn from(task: TaskId) -> Self {
        match task {
            TaskId::Single(task) => Owner::Task(task),
            TaskId::Step(run, _) => Owner::Run(run),
        }
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Owner::Run(run) => run.fmt(formatter),
            Owner::Task(task) => TaskId::Single(*task).fmt(formatter),
        }
    }
}

impl FromStr for Owner {
    type Err = BadId;

    fn from_str(text: &str) -> Result<Self, BadId> {
        text.parse().map(Owner::Run).or_else(|_| text.parse::<TaskId>().map(Owner::from))
    }
}

/// A stored line. Thinning relies on the order of the fields.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Milliseconds since 1970.
    pub at: u64,
    /// The step that wrote the line, either directly or through a child run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<StepIx>,
    /// The task that wrote the line. It is set only for tasks of `foreach` items and handlers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task: Option<TaskId>,
    /// The attempt's number, or 0 for a notice about the log itself.
    pub attempt: u32,
    pub stream: LogStream,
    pub text: String,
}

impl Record {
    fn notice(at: u64, text: String) -> Record {
        Record { at, step: None, task: None, attempt: 0, stream: LogStream::System, text }
    }
}

/// One task's lines, waiting to be written.
#[derive(Debug)]
pub struct Batch {
    pub owner: Owner,
    pub records: Vec<Record>,
    kind: limits::LogKind,
}

/// The folder for logs within a node's data folder.
pub fn folder(data_dir: &std::path::Path) -> PathBuf {
    data_dir.join("logs")
}
