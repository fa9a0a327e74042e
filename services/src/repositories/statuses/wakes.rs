//! Ends the pause of a repository's landings after a delivery, a final status or the end of another landing. A woken
//! landing reads the host, so a lost or needless wake changes only its speed. See decision 101.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use orc_api::repo_actions::{LAND, PLAN};
use orc_domain::{
    DeliveryEvent, DeliverySource, Event, IntakeCommand, SchedulingEvent, State, StepIx, TaskId, Text,
    WorkChange, WorkKey,
};
use tokio::{
    sync::broadcast::error::TryRecvError,
    time::{Instant, sleep},
};

use super::{Reporter, comments::grants_landings};
use crate::{replica::Cluster, repositories::intake_command};

const TURN_PAUSE: Duration = Duration::from_millis(250);
/// A host announces a change before all its answers have it, so each cause wakes a second time.
const ECHO_AFTER: Duration = Duration::from_secs(5);
/// A woken landing makes about ten requests. After a burst, a repository gets one wake in this time.
const WAKE_COST: Duration = Duration::from_millis(500);
const BURST: Duration = Duration::from_secs(300);
const WAKES_MAX: usize = 200;

/// The landings of one repository.
#[derive(Default)]
struct Landings {
    all: BTreeSet<TaskId>,
    /// A running attempt may have read the host before the cause, so it stays here until its pause.
    due: BTreeSet<TaskId>,
    echo_at: Option<Instant>,
    /// When the earlier wakes are paid for.
    paid_at: Option<Instant>,
}

type ByRepository = BTreeMap<Text, Landings>;

impl Reporter {
    /// Returns only when the node stops.
    pub(super) async fn wake_landings(&self) -> Option<()> {
        let cluster = &self.service.cluster;
        let mut access = cluster.watch_access();
        while !grants_landings(cluster) {
            access.changed().await.ok()?;
        }
        let (mut events, mut known, mut is_complete) = (cluster.events(), ByRepository::new(), false);
        loop {
            match events.try_recv() {
                Ok(batch) if !batch.is_empty() => {
                    for recorded in batch.iter() {
                        observe(cluster, &mut known, &recorded.event);
                    }
                }
                Ok(_) | Err(TryRecvError::Lagged(_)) => is_complete = false,
                Err(TryRecvError::Closed) => return None,
                Err(TryRecvError::Empty) => {
                    if !is_complete && let Ok(all) = cluster.inspect(live_landings).await {
                        for (repo, id) in all {
                            known.entry(repo).or_default().all.insert(id);
                        }
                        known.values_mut().for_each(|landings| landings.notice(Instant::now()));
                        is_complete = true;
                    }
                    for (repo, landings) in &mut known {
                        self.wake(repo, landings).await;
                    }
                    known.retain(|_, landings| !landings.all.is_empty());
                    sleep(TURN_PAUSE).await;
                }
            }
        }
    }

    async fn wake(&self, repo: &Text, landings: &mut Landings) {
        let cluster = &self.service.cluster;
        let is_paused = |id: &TaskId| {
            cluster.task(id).filter(|task| !task.status.is_terminal()).map(|task| task.awaits_wake())
        };
        let tasks = landings.take_due(Instant::now(), is_paused);
        if let Some(repository) = cluster.repository(repo).filter(|_| !tasks.is_empty()) {
            // After a failure, the tasks still have their timers.
            self.proposer
                .propose(intake_command(&repository, IntakeCommand::WakeMerges { tasks }))
                .await
                .ok();
        }
    }
}

impl Landings {
    fn notice(&mut self, now: Instant) {
        self.due.clone_from(&self.all);
        self.echo_at = Some(now + ECHO_AFTER);
    }

    /// `is_paused` returns `None` for a task that has ended.
    fn take_due(&mut self, now: Instant, is_paused: impl Fn(&TaskId) -> Option<bool>) -> Vec<TaskId> {
        let count = self.all.len();
        self.all.retain(|id| is_paused(id).is_some());
        if self.all.len() < count {
            self.notice(now);
        } else if self.echo_at.take_if(|at| *at <= now).is_some() {
            self.due.clone_from(&self.all);
        }
        let mut paid_at = self.paid_at.map_or(now, |at| at.max(now));
        if paid_at > now + BURST {
            return Vec::new();
        }
        let tasks: Vec<TaskId> =
            self.due.iter().copied().filter(|id| is_paused(id) == Some(true)).take(WAKES_MAX).collect();
        for id in &tasks {
            self.due.remove(id);
            paid_at += WAKE_COST;
        }
        self.paid_at = Some(paid_at);
        tasks
    }
}

/// A landing is known from its first pause on, which lasts only a second.
fn observe(cluster: &Cluster, known: &mut ByRepository, event: &Event) {
    match event {
        Event::Scheduling(SchedulingEvent::Job(job)) => {
            if let Some(id) = job.task()
                && let Some(repo) = repository_of(cluster, id)
            {
                known.entry(repo).or_default().all.insert(id);
            }
        }
        Event::Delivery(delivery) => {
            if let DeliveryEvent::Handled { source: DeliverySource::Repository(repo), .. }
            | DeliveryEvent::StatusClosed { repo, .. } = &**delivery
                && let Some(landings) = known.get_mut(repo)
            {
                landings.notice(Instant::now());
            }
            if let DeliveryEvent::WorkChanged { key, change } = &**delivery
                && let Some(landings) = known.get_mut(&key.repo)
            {
                landings.due.extend(landings.all.iter().filter(|id| reads(cluster, **id, key, change)));
            }
        }
        _ => {}
    }
}

/// A step reads the ticket of its own issue, and a plan also the rows of other issues.
fn reads(cluster: &Cluster, id: TaskId, key: &WorkKey, change: &WorkChange) -> bool {
    let run = id.step().and_then(|(run, _)| cluster.run(&run));
    match run
        .as_ref()
        .and_then(|run| run.origin.repository_file())
        .is_some_and(|git| WorkKey::of(git) == *key)
    {
        true => matches!(change, WorkChange::Ticket(_)),
        false => cluster.task(&id).is_some_and(|task| &*task.action == PLAN),
    }
}

/// `None` unless the task is a landing or a plan.
fn repository_of(cluster: &Cluster, id: TaskId) -> Option<Text> {
    cluster.task(&id).filter(|task| [LAND, PLAN].contains(&&*task.action))?;
    let run = cluster.run(&id.step()?.0)?;
    run.origin.repository_file().map(|git| git.repo.clone())
}

fn live_landings(state: &State) -> Vec<(Text, TaskId)> {
    let mut all = Vec::new();
    for run in state.runs_with_commit() {
        let Some(git) = run.origin.repository_file() else { continue };
        let tasks = state.tasks.range(TaskId::Step(run.id, 0)..=TaskId::Step(run.id, StepIx::MAX));
        all.extend(
            tasks
                .filter(|(_, task)| [LAND, PLAN].contains(&&*task.action))
                .map(|(id, _)| (git.repo.clone(), *id)),
        );
    }
    all
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn task(number: u128) -> TaskId {
        TaskId::Single(Uuid::from_u128(number))
    }

    fn landings(count: u128) -> Landings {
        Landings { all: (1..=count).map(task).collect(), ..Landings::default() }
    }

    #[test]
    fn a_cause_wakes_each_landing_at_its_next_pause_and_once_more_later() {
        let (mut landings, now) = (landings(2), Instant::now());
        assert!(landings.take_due(now, |_| Some(true)).is_empty());
        landings.notice(now);
        assert_eq!(landings.take_due(now, |id| Some(*id == task(1))), [task(1)]);
        assert_eq!(landings.take_due(now, |_| Some(true)), [task(2)]);
        assert_eq!(landings.take_due(now + ECHO_AFTER, |_| Some(true)).len(), 2);
        assert!(landings.take_due(now + BURST, |_| Some(true)).is_empty());
    }

    #[test]
    fn the_end_of_a_landing_wakes_the_others() {
        assert_eq!(landings(2).take_due(Instant::now(), |id| (*id == task(2)).then_some(true)), [task(2)]);
    }

    #[test]
    fn a_flood_of_deliveries_causes_a_limited_number_of_wakes() {
        let (mut landings, now, mut count) = (landings(10), Instant::now(), 0);
        for _ in 0..1_000 {
            landings.notice(now);
            count += landings.take_due(now, |_| Some(true)).len();
        }
        assert_eq!(count, 610);
        assert_eq!(landings.take_due(now + WAKE_COST * 10, |_| Some(true)).len(), 10);
    }
}
