//! Checks that timers do not fire early, according to the timestamps in the log (P14). This module covers
//! waiting steps, schedules, and the grace period of lost components. The `attempts` module checks retry
//! delays and attempt deadlines, and the `keys` module checks key expiry.

use std::collections::HashMap;

use super::{Cursor, fields::EventData};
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
    pub(super) fn observe(&mut self, fields: &EventData, cursor: &mut Cursor<'_>) {
        match cursor.kind() {
            "step.timeAwaited" | "step.roundScheduled" => {
                if let (Some((run, step)), Some(until)) = (fields.step(), &fields.until) {
                    self.waits.insert((run.to_owned(), step), (until.clone(), cursor.index));
                }
            }
            "step.completed" | "step.roundDue" => {
                if let Some((run, step)) = fields.step() {
                    let due = self.waits.remove(&(run.to_owned(), step));
                    not_before(due, cursor);
                }
            }
            "component.lost" => {
                if let (Some(component), Some(until)) = (fields.component_id.as_deref(), &fields.until) {
                    self.graces.insert(component.to_owned(), (until.clone(), cursor.index));
                }
            }
            "component.connected" => {
                self.graces.remove(fields.component_id.as_deref().unwrap_or_default());
            }
            "component.disconnected" => {
                let due = self.graces.remove(fields.component_id.as_deref().unwrap_or_default());
                not_before(due, cursor);
            }
            "schedule.deleted" => {
                self.fired.remove(fields.schedule.as_deref().unwrap_or_default());
            }
            "schedule.fired" if !fields.manual => self.fired(fields, cursor),
            _ => {}
        }
    }

    fn fired(&mut self, fields: &EventData, cursor: &mut Cursor<'_>) {
        let (Some(schedule), Some(instant)) = (&fields.schedule, &fields.instant) else { return };
        if cursor.at() < instant.as_str() {
            cursor.violated(FIRED_EARLY, format!("{instant} of {schedule}"), []);
        }
        let instants = self.fired.entry(schedule.clone()).or_default();
        if let Some(before) = instants.insert(instant.clone(), cursor.index) {
            cursor.violated(FIRED_TWICE, format!("{instant} of {schedule}"), [before]);
        }
    }
}

fn not_before(due: Option<(String, usize)>, cursor: &mut Cursor<'_>) {
    if let Some((until, since)) = due.filter(|(until, _)| cursor.at() < until.as_str()) {
        cursor.violated(FIRED_EARLY, format!("the step had to wait until {until}"), [since]);
    }
}
