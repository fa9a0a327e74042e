//! Replays the log once and checks the life cycle of each run, step, task and timer (P7, P9 to P12, P14 to
//! P16). The dependencies and attempt limits of steps are checked only if a [`Plans`] file lists them. A
//! completion event carries no token, so it is attributed to the running attempt.
//!
//! Some properties cannot be checked, because events lack the data: waiting times (P8), priority and aging of
//! queued tasks (P13), and results of conditions (P16). The same goes for delays and timeouts that appear
//! only in the workflow definition. The checker does report work that never ends.

mod attempts;
pub(crate) mod fields;
mod runs;
mod timers;

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::{
    lines::Quote,
    log::Log,
    verdict::{Findings, Rule},
};

pub use attempts::{
    BEFORE_ITS_NEEDS, MISCOUNTED, STALE_RESULT, STARTED_EARLY, TIMED_OUT_EARLY, TOKEN_DOES_NOT_RISE,
    TOO_MANY_ATTEMPTS, TOO_MANY_RUNNING, TWO_AT_ONCE,
};
pub use runs::{
    AFTER_ITS_END, COMPLETED_TWICE, DECIDED_TWICE, ENDED_TWICE, NEVER_CREATED, NEVER_ENDED, NOTHING_CAN_WAKE,
    STARTED_AFTER_STOP, STARTED_TWICE,
};
pub use timers::{FIRED_EARLY, FIRED_TWICE};

/// The dependencies and attempt limits of steps, by workflow name and step id. Events do not contain this
/// information. Steps within a `foreach` item or a handler are not checked.
pub type Plans = BTreeMap<String, BTreeMap<String, StepPlan>>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct StepPlan {
    /// The dependencies of this step. The step may start once every dependency has completed or was skipped
    /// by its own condition. Leave the list empty if the step's `if` condition overrides this rule.
    #[serde(default)]
    pub needs: Vec<String>,
    /// The maximum number of failed attempts.
    #[serde(default)]
    pub attempts_max: Option<u64>,
    /// The maximum number of retries after lost attempts.
    #[serde(default)]
    pub lost_max: Option<u64>,
}

/// Expectations that are specific to one recording.
#[derive(Debug, Default)]
pub struct Expected {
    pub plans: Plans,
    /// Whether all runs and tasks had enough time to end.
    pub everything_ended: bool,
}

/// Checks the whole log.
///
/// # Errors
/// Fails if the data of an event cannot be parsed.
pub fn check(log: &Log, expected: &Expected, findings: &mut Findings) -> Result<()> {
    let (mut runs, mut attempts, mut timers) =
        (runs::Runs::default(), attempts::Attempts::default(), timers::Timers::default());
    for (index, event) in log.events.iter().enumerate().filter(|(_, event)| fields::concerns(&event.kind)) {
        let fields: fields::EventData = event.data().with_context(|| log.place(index).to_string())?;
        let mut cursor = Cursor { log, index, findings, plans: &expected.plans };
        if event.kind == "deadlock.detected" {
            cursor.violated(NOTHING_CAN_WAKE, fields.work.as_deref().unwrap_or("something"), []);
            continue;
        }
        runs.observe(&fields, &mut cursor);
        attempts.observe(&fields, &runs, &mut cursor);
        timers.observe(&fields, &mut cursor);
    }
    if expected.everything_ended {
        runs.end(log, findings);
        attempts.end(log, findings);
    }
    Ok(())
}

/// The current event, and where to report violations.
struct Cursor<'a> {
    log: &'a Log,
    index: usize,
    findings: &'a mut Findings,
    plans: &'a Plans,
}

impl<'a> Cursor<'a> {
    fn kind(&self) -> &'a str {
        &self.log.events[self.index].kind
    }

    fn at(&self) -> &'a str {
        &self.log.events[self.index].at
    }

    fn rev(&self) -> u64 {
        self.log.events[self.index].rev
    }

    fn plan(&self, workflow: Option<&str>, step: Option<&str>) -> Option<&'a StepPlan> {
        self.plans.get(workflow?)?.get(step?)
    }

    /// Reports that the current event breaks a rule, citing the `earlier` events as evidence.
    fn violated(&mut self, rule: Rule, what: impl Into<String>, earlier: impl IntoIterator<Item = usize>) {
        let places = earlier.into_iter().chain([self.index]);
        let lines: Vec<Quote> = places.map(|index| self.log.quote(index)).collect();
        self.findings.violated(rule, what.into(), lines);
    }
}

#[cfg(test)]
mod tests;
