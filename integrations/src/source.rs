//! How an exporter reads the node that it runs in. The node runs an exporter only while it leads, and drops
//! the exporter when its term ends.
//!
//! Everything is shown as the API shows it to a viewer: without secrets, and without the audit.

use orc_client::wire::{Event, RunReport, StateEntry, TaskView, Timestamp};

/// The events and the current state of a node. The state is never older than an event that has been read.
pub trait Source: Send + Sync + 'static {
    fn cluster_id(&self) -> String;

    /// The cluster's time.
    fn now(&self) -> Timestamp;

    /// The sequence number of the newest event.
    fn last_seq(&self) -> u64;

    /// Completes when there is an event after `seq`.
    fn await_event_after(&self, seq: u64) -> impl Future<Output = ()> + Send;

    /// Reads at most `limit` events after `seq`, and fewer if they are large. Does not wait for new events.
    fn events(&self, seq: u64, limit: usize) -> impl Future<Output = Result<Events, Stopped>> + Send;

    /// Like [`Source::events`], but reads only the ends of runs and child runs, as the ids of those runs.
    fn run_ends(
        &self,
        seq: u64,
        limit: usize,
    ) -> impl Future<Output = Result<Events<String>, Stopped>> + Send;

    /// A run, unless it has been deleted.
    fn run(&self, id: &str) -> impl Future<Output = Result<Option<Run>, Stopped>> + Send;

    /// A task, unless it has been deleted. The task of a step is deleted when the step ends.
    fn task(&self, id: &str) -> impl Future<Output = Result<Option<TaskView>, Stopped>> + Send;

    /// A state key, if it has a value.
    fn key(&self, key: &str) -> Option<StateEntry>;

    /// Sets a state key to a JSON text. Returns whether the cluster has confirmed the write.
    fn set_key(&self, key: &str, json: String) -> impl Future<Output = bool> + Send;

    /// Lists at most `limit` ids. `cursor` is the [`Ids::next`] of the previous page.
    fn ids(
        &self,
        listing: Listing,
        cursor: Option<&str>,
        limit: usize,
    ) -> impl Future<Output = Result<Ids, Stopped>> + Send;
}

/// The node is shutting down.
#[derive(Debug, thiserror::Error)]
#[error("the node is shutting down")]
pub struct Stopped;

#[derive(Debug)]
pub enum Events<T = Recorded> {
    /// The next page begins after `upto`, which also counts the records of the audit.
    Page { items: Vec<T>, upto: u64 },
    /// The node no longer has the events before `first_seq`.
    Compacted { first_seq: u64 },
}

#[derive(Debug)]
pub struct Recorded {
    pub event: Event,
    /// The run that the event is about, also if the event's subject is the task of a step.
    pub run_id: Option<String>,
}

#[derive(Debug)]
pub struct Run {
    pub report: RunReport,
    /// The action of each of the run's own steps, in their order. Only a step with a task has an action.
    pub actions: Vec<Option<String>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listing {
    /// All runs, including child runs.
    Runs,
    /// The tasks that belong to no run.
    Tasks,
    /// The state keys that have a value.
    Keys,
}

#[derive(Debug)]
pub struct Ids {
    pub items: Vec<String>,
    /// `None` after the last page.
    pub next: Option<String>,
}
