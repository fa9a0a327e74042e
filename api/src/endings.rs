//! What a worker says about the end of an attempt and about its clock.

use serde::{Deserialize, Serialize};

/// The optional fields of `complete` and `fail`. Over plain HTTP, they are query parameters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Ending {
    /// The failure is no verdict: the task gives up its slot, and continues later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<WaitFor>,
    /// The failure is no verdict: the worker could not do the work. It has no effect together with `wait`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfit: Option<Unfit>,
    /// With `wait=journal`, the number of the last entry that the worker has read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<u32>,
    /// Whether the result was ready before the deadline and before any `cancel`. With `true`, it counts even if a
    /// broken connection has delayed it.
    // This must stay the last field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_time: Option<bool>,
}

impl Ending {
    /// The ending of an attempt that waits.
    #[must_use]
    pub fn wait(wait: WaitFor) -> Self {
        Self { wait: Some(wait), ..Self::default() }
    }

    /// The ending of an attempt whose worker is unfit.
    #[must_use]
    pub fn unfit(when: Unfit) -> Self {
        Self { unfit: Some(when), ..Self::default() }
    }
}

impl crate::AddedQuery for Ending {
    const NAMES: &'static [&'static str] = &["wait", "unfit", "seen", "inTime"];
}

/// What a task waits for without a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum WaitFor {
    /// The answers to the questions that the attempt has asked.
    Answer,
    /// A pause that doubles from 5 s to 5 min, or `retryAfter` if that is longer. A task may wait 20 times.
    Time,
    /// A change that the leader reports, or a pause of at most a minute. The task's `timeout` limits the whole wait.
    Wake,
    /// An entry in the task's journal after the number `seen`.
    Journal,
    /// A person who resumes the run, which this report pauses.
    Resume,
}

/// How far an attempt got before its worker proved unfit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum Unfit {
    /// The work has not begun. A task may meet this 20 times.
    BeforeStart,
    /// The work was broken off, which counts as a lost attempt. The task fails when that happens for the fifth time.
    Halfway,
    /// The folder of the task's workspace is gone.
    FolderLost,
    /// The worker's code cannot read the payload. Each other worker gets the task once, and the last one fails it.
    Code,
}

/// The optional parameter of an attempt's heartbeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct AttemptClock {
    /// The time that the attempt has left by its worker's clock, which stops while a transfer waits for the cluster. The
    /// cluster then waits at least as long for the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_left: Option<crate::Millis>,
}

impl crate::AddedQuery for AttemptClock {
    const NAMES: &'static [&'static str] = &["timeLeft"];
}

/// The body of `POST /tasks/{id}/awaits`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[non_exhaustive]
pub struct ReportWait {
    /// The fencing token of the attempt.
    pub token: u64,
    /// The task or run for which the handler has waited longest.
    pub id: String,
}

/// The answer to `POST /tasks/{id}/awaits`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct WaitReported {
    /// The milliseconds after which a handler that still waits must report again.
    pub again_after: u64,
}
