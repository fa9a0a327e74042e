//! Checks that timers do not fire early, according to the timestamps in the log (P14). This module covers
//! waiting steps, schedules, and the grace period of lost components. The `attempts` module checks retry
//! delays and attempt deadlines, and `keys` checks key expiry.

use std::collections::HashMap;

use super::{Now, facts::Facts};
use crate::verdict::{Harm, Rule};

pub const FIRED_EARLY: Rule = Rule::new(14, "happened early");
/// A schedule fired twice for the same scheduled time.
pub const FIRED_TWICE: Rule = Rule::new(14, "an instant fired twice").harms(Harm::Duplicated);

#[derive(Default)]
pub(super) struct Timers {
    waits: HashMap<(String, u64), (String, usize)>,
    graces: HashMap<String, (String, usize)>,
    fired: HashMap<String, HashMap<String, usize>>,
}

impl Timers {
    pub(super) fn note(&mut self, facts: &Facts, now: &mut Now<'_>) {
        match now.kind() {
            "step.timeAwaited" => {
                if let (Some((run, step)), Some(until)) = (facts.step(), &facts.until) {
                    self.waits.insert((run.to_owned(), step), (until.clone(), now.index));
                }
            }
            "step.completed" => {
                if let Some((run, step)) = facts.step() {
                    let due = self.waits.remove(&(run.to_owned(), step));
                    not_before(due, now);
                }
            }
            "component.lost" => {
                if let (Some(component), Some(until)) = (facts.component_id.as_deref(), &facts.until) {
                    self.graces.insert(component.to_owned(), (until.clone(), now.index));
                }
            }
            "component.connected" => {
                self.graces.remove(facts.component_id.as_deref().unwrap_or_default());
            }
            "component.disconnected" => {
                let due = self.graces.remove(facts.component_id.as_deref().unwrap_or_default());
                not_before(due, now);
            }
            "schedule.deleted" => {
                self.fired.remove(facts.schedule.as_deref().unwrap_or_default());
            }
            "schedule.fired" if !facts.manual => self.fired(facts, now),
            _ => {}
        }
    }

    fn fired(&mut self, facts: &Facts, now: &mut Now<'_>) {
        let (Some(schedule), Some(instant)) = (&facts.schedule, &facts.instant) else { return };
        if now.at() < instant.as_str() {
            now.violated(FIRED_EARLY, format!("{instant} of {schedule}"), []);
        }
        let instants = self.fired.entry(schedule.clone()).or_default();
        if let Some(before) = instants.insert(instant.clone(), now.index) {
            now.violated(FIRED_TWICE, format!("{instant} of {schedule}"), [before]);
        }
    }
}

fn not_before(due: Option<(String, usize)>, now: &mut Now<'_>) {
    if let Some((until, since)) = due.filter(|(until, _)| now.at() < until.as_str()) {
        now.violated(FIRED_EARLY, format!("the step had to wait until {until}"), [since]);
    }
}
