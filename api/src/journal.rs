//! The journal in which a handler records its steps and waits. `docs/reference/journal.md` has the rules of replay.

use serde::{Deserialize, Serialize};

use crate::{ErrorBody, Millis, Raw, Timestamp, questions::Question};

/// The most bytes of JSON in the value of one entry.
pub const VALUE_BYTES_MAX: usize = 256 * 1024;
/// The most bytes in the key of an entry.
pub const KEY_BYTES_MAX: usize = 512;
/// The most bytes in the digest of an entry.
pub const DIGEST_BYTES_MAX: usize = 64;
/// The most entries in one write.
pub const WRITTEN_MAX: usize = 256;
/// Stands for a secret in the text that a digest covers, and in [`JournalPage::input`].
pub const HIDDEN_SECRET: &str = "***";

/// Reported by a worker whose code does not fit the journal.
pub const JOURNAL_DIVERGED: &str = "JOURNAL_DIVERGED";

open_enum! {
    /// What an entry stands for.
    #[non_exhaustive]
    EntryKind {
        /// Code that the worker executes.
        Step => "step",
        /// The winner of a race.
        Race => "race",
        /// A timer.
        Sleep => "sleep",
        /// A wait for a signal.
        Signal => "signal",
        /// A child run of a step in `calls`.
        Call => "call",
        /// A question to a person.
        Ask => "ask",
        /// A new beginning with this input. The entries before it are deleted.
        Restart => "restart",
    }
}

open_enum! {
    /// How far the work of an entry has got.
    #[non_exhaustive]
    EntryState {
        /// A step with effects has begun.
        Started => "started",
        /// The cluster writes a further entry with this key when the wait ends.
        Waiting => "waiting",
        /// The entry has a `value`.
        Completed => "completed",
        /// The entry has an `error`.
        Failed => "failed",
        /// No signal came in time.
        TimedOut => "timedOut",
        /// The function was asked to stop here.
        Cancelled => "cancelled",
    }
}

/// An entry that a worker writes.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct NewEntry {
    /// Identifies the step in each execution of the function, with at most 512 bytes.
    pub key: String,
    /// What the entry stands for.
    pub kind: EntryKind,
    /// `waiting` begins a `sleep`, `signal`, `call` or `ask`.
    pub state: EntryState,
    /// A hash of the step's arguments, with at most 64 bytes.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub digest: String,
    /// The number of the last entry that the worker had read when the step began.
    #[serde(default)]
    pub begun_after: u32,
    /// The result of a step, the input of a call or restart, or the position of a race's winner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Raw>,
    /// Why the step has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorBody>,
    /// The name of the signal or the call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The length of a sleep, or the time limit of a wait for a signal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration: Option<Millis>,
    /// The question of an `ask`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub question: Option<Question>,
}

impl NewEntry {
    /// An entry without a digest or content.
    pub fn new(key: impl Into<String>, kind: EntryKind, state: EntryState) -> Self {
        Self {
            key: key.into(),
            kind,
            state,
            digest: String::new(),
            begun_after: 0,
            value: None,
            error: None,
            name: None,
            duration: None,
            question: None,
        }
    }
}

/// The body of `POST /tasks/{id}/journal`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct SyncJournal {
    /// The fencing token of the attempt.
    pub token: u64,
    /// The number of the last entry that the worker has read. Nothing is written if a worker has written a later one, so
    /// the call can be repeated.
    #[serde(default)]
    pub after: u32,
    /// At most 256 entries, which are written together.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub entries: Vec<NewEntry>,
    /// The numbers of the `waiting` entries in the branches that have lost a race, if their waits are open or have taken
    /// a signal. The waits end, and the signals return to the run. This needs `entries`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drop: Vec<u32>,
    /// Without `entries`, how long the answer may wait for a new entry. More than 30 s count as 30 s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Millis>,
}

/// Where a step of a run has its journal.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct JournalRef {
    /// The id for `GET /tasks/{id}/journal`.
    pub task_id: String,
    /// The number of the journal's last entry.
    pub length: u32,
}

impl JournalRef {
    /// The journal of the task `task_id`, with `length` entries.
    #[must_use]
    pub fn new(task_id: String, length: u32) -> Self {
        Self { task_id, length }
    }
}

/// The query of `GET /tasks/{id}/journal`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct JournalQuery {
    /// The page begins after the entry with this number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<u32>,
}

/// Consecutive entries of a journal.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct JournalPage {
    /// At most 1,000 entries and about 1 MiB. Read on while the last number is below `length`.
    pub entries: Vec<JournalEntry>,
    /// The number of the journal's last entry.
    pub length: u32,
    /// The numbers of the `waiting` entries whose waits have not ended. Only `GET` lists them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open: Vec<u32>,
    /// Why the function should clean up and end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopping: Option<String>,
    /// Whether the run is paused, so that the function should begin no further step. Only `POST` reports it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// The payload of a live task with `***` for each secret. Only `GET` without `after` has it, if the step has secrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<Raw>,
}

/// One entry of a journal. Of the entries with one key, the last one counts.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct JournalEntry {
    /// The position in the journal, from 1.
    pub number: u32,
    /// Identifies the step in each execution of the function.
    pub key: String,
    /// What the entry stands for.
    pub kind: EntryKind,
    /// How far the work has got.
    pub state: EntryState,
    /// The hash of the step's arguments.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub digest: String,
    /// The number of the last entry that the worker had read when the step began.
    #[serde(default)]
    pub begun_after: u32,
    /// When the entry was written.
    pub at: Timestamp,
    /// The result. It is absent or null for a result of `null`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Raw>,
    /// Why the step has failed or was cancelled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorBody>,
    /// When a wait ends at the latest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
    /// The child run that a `waiting` call has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_id: Option<String>,
    /// The approval that stands for a `waiting` question.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval_id: Option<String>,
    /// Whether a run that this run retries has written the entry.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub earlier: bool,
}

impl JournalEntry {
    /// An entry without a digest or content.
    pub fn new(
        number: u32,
        key: impl Into<String>,
        kind: EntryKind,
        state: EntryState,
        at: Timestamp,
    ) -> Self {
        Self {
            number,
            key: key.into(),
            kind,
            state,
            digest: String::new(),
            begun_after: 0,
            at,
            value: None,
            error: None,
            until: None,
            run_id: None,
            approval_id: None,
            earlier: false,
        }
    }
}
