//! Runs on the leader and proposes the next start time of each schedule. The planner needs no state of its
//! own. The replicated state records which schedules need a new start time, and rejects late and duplicate
//! proposals.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream};
use orc_domain::{
    Command, Effect, Missed, Rejection, Schedule, ScheduleId, TITLE_LABEL, Timestamp, TitledPlan,
};
use tokio::sync::{broadcast::error::RecvError, watch};

use orc_workflow::calendar::Calendar;

use crate::{interfaces::ReplicatedState, proposer::ProposerHandle};

/// The maximum number of schedules that are planned concurrently.
const IN_FLIGHT_MAX: usize = 64;
/// Missed start times are counted only up to this number.
const COUNTED_MAX: u64 = 10_000;
/// How long to wait before trying again after a proposal was rejected or abandoned.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct Planner {
    pub(crate) state: Arc<dyn ReplicatedState>,
    pub(crate) proposer: ProposerHandle,
}

impl Planner {
    pub(crate) async fn run(self, mut is_leader: watch::Receiver<bool>) {
        loop {
            if is_leader.wait_for(|is_leader| *is_leader).await.is_err() {
                return;
            }
            let mut effects = self.state.effects();
            let outstanding = self.state.outstanding().await;
            let mut all_planned = self.plan_all(&outstanding).await;
            while all_planned {
                all_planned = tokio::select! {
                    changed = is_leader.changed() => match changed {
                        Ok(()) => false,
                        Err(_) => return,
                    },
                    received = effects.recv() => match received {
                        Ok(effects) => !effects.is_empty() && self.plan_all(&effects).await,
                        Err(RecvError::Lagged(_)) => false,
                        Err(RecvError::Closed) => return,
                    },
                };
            }
        }
    }

    /// Returns false if planning was abandoned because this node lost the leadership. The caller must then
    /// check again which schedules need a start time, because the node may be re-elected immediately.
    async fn plan_all(&self, effects: &[Effect]) -> bool {
        let schedules = effects.iter().filter_map(|effect| match effect {
            Effect::PlanSchedule { schedule } => Some(schedule),
            Effect::DeliverTask { .. }
            | Effect::DeliverMessages { .. }
            | Effect::CancelAttempt { .. }
            | Effect::Evaluate { .. }
            | Effect::SendMessage { .. }
            | Effect::CloseSession { .. } => None,
        });
        let planned = stream::iter(schedules).map(|schedule| self.plan(schedule));
        planned.buffer_unordered(IN_FLIGHT_MAX).all(|planned| async move { planned }).await
    }

    async fn plan(&self, id: &ScheduleId) -> bool {
        loop {
            let Some(schedule) = self.state.schedule(id).filter(|schedule| schedule.awaits_plan()) else {
                return true;
            };
            let Some(plan) = plan(&schedule, self.state.now()) else {
                tracing::error!(schedule = %id, "this schedule has no next instant");
                return true;
            };
            let plan = self.with_title(&schedule, plan).await;
            let outcome = self.proposer.decide_as_leader(plan).await;
            match outcome.map(|outcome| outcome.result) {
                // These rejections mean that the schedule was changed or deleted. No retry is needed, because
                // a changed schedule is planned again anyway.
                Some(Ok(_) | Err(Rejection::PlanNotAwaited { .. } | Rejection::ScheduleUnknown { .. })) => {
                    return true;
                }
                Some(Err(rejection)) => {
                    tracing::warn!(schedule = %id, %rejection, "a planned instant was rejected");
                    tokio::time::sleep(PAUSE).await;
                }
                None => {
                    tokio::time::sleep(PAUSE).await;
                    return false;
                }
            }
        }
    }

    /// Adds the title and labels of the run to a plan, because the state machine cannot evaluate templates.
    async fn with_title(&self, of: &Schedule, plan: Command) -> Command {
        if let Command::PlanSchedule { schedule, version, after, instant, missed } = plan.clone()
            && let Some((definition, mut labels)) =
                self.state.scheduled_labels(of.spec.clone(), instant).await
        {
            let title = labels.remove(TITLE_LABEL).unwrap_or_default();
            let titled = TitledPlan { schedule, version, after, instant, missed, definition, title, labels };
            return Command::PlanTitledSchedule(Box::new(titled));
        }
        plan
    }
}

/// Computes the next start time, skipping and counting any start times that were missed.
fn plan(schedule: &Schedule, now: Timestamp) -> Option<Command> {
    let spec = &schedule.spec;
    let calendar = Calendar::stored(&spec.cron, &spec.timezone).ok()?;
    let mut instant = calendar.after(schedule.after)?;
    let mut missed: Option<Missed> = None;
    while spec.is_missed(instant, now) {
        let count = missed.map_or(0, |missed| missed.count) + 1;
        missed = Some(Missed { count, last: instant });
        let mut from = instant;
        if count == COUNTED_MAX {
            // Too many start times were missed. Skip the remaining ones without counting them.
            let window = u64::try_from((spec.catch_up + spec.jitter).as_millis()).unwrap_or(u64::MAX);
            from = from.max(Timestamp(now.0.saturating_sub(window.saturating_add(1))));
        }
        instant = calendar.after(from)?;
    }
    let (schedule, version, after) = (spec.id.clone(), schedule.version, schedule.after);
    Some(Command::PlanSchedule { schedule, version, after, instant, missed })
}

#[cfg(test)]
mod tests {
    use super::*;
    use orc_domain::{Overlap, ScheduleSpec};

    const MINUTE: u64 = 60_000;

    fn planned(after: u64, now: u64) -> (u64, Option<(u64, u64)>) {
        let spec = ScheduleSpec {
            id: "s".parse().expect("a legal name"),
            workflow: "w".parse().expect("a legal name"),
            of_file: false,
            cron: "* * * * *".into(),
            timezone: "UTC".into(),
            overlap: Overlap::Skip,
            catch_up: Duration::from_secs(120),
            jitter: Duration::ZERO,
            given: "{}".into(),
            inputs: "{}".into(),
            group: None,
        };
        let schedule = Schedule {
            spec,
            paused: false,
            version: 1,
            created_at: Timestamp(0),
            after: Timestamp(after),
            next: None,
            running: Vec::new(),
            waiting: Vec::new(),
            last: None,
            started: 0,
            skipped: 0,
            missed: 0,
            titles: Vec::new(),
            labels: Vec::new(),
            lost_until: Timestamp(0),
        };
        let Some(Command::PlanSchedule { instant, missed, .. }) = plan(&schedule, Timestamp(now)) else {
            panic!("the schedule has a next instant")
        };
        (instant.0, missed.map(|missed| (missed.count, missed.last.0)))
    }

    #[test]
    fn the_next_planned_time_can_still_start_a_run() {
        assert_eq!(planned(10 * MINUTE, 10 * MINUTE), (11 * MINUTE, None));
        assert_eq!(planned(10 * MINUTE, 13 * MINUTE), (11 * MINUTE, None), "within the catch-up time");
        assert_eq!(planned(10 * MINUTE, 13 * MINUTE + 1), (12 * MINUTE, Some((1, 11 * MINUTE))));
        assert_eq!(planned(10 * MINUTE, 100 * MINUTE), (98 * MINUTE, Some((87, 97 * MINUTE))));
    }

    #[test]
    fn a_long_gap_is_not_counted_minute_by_minute() {
        let year = 365 * 24 * 60 * MINUTE;
        let (instant, missed) = planned(0, year);
        assert_eq!(instant, year - 2 * MINUTE);
        assert!(missed.is_some_and(|(count, last)| count <= COUNTED_MAX + 2 && last < instant));
    }
}
