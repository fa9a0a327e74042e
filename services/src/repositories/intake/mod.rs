//! The leader's job that turns changes of repositories into runs. This file decides which repository gets a
//! turn. A repository has a task only during its turn, and never two turns at once.

mod agents;
mod blockers;
mod commands;
mod compare;
mod deployments;
pub(super) mod failures;
pub(super) mod files;
mod forks;
mod host_workflows;
mod issue_text;
mod issues;
mod merges;
mod notices;
mod orders;
mod pace;
mod reactions;
mod ready;
mod refs;
mod repeats;
mod resolve;
mod reviews;
pub(super) mod schedules;
mod select;
mod skips;
mod starts;
mod steering;
mod turn;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use orc_actors::while_leader;
use orc_domain::{
    DeliveryEvent, DeliverySource, DeliveryVia, Event, Recorded, Repository, RunId, State, Text, Timestamp,
};
use tokio::{
    sync::broadcast::{Receiver, error::RecvError},
    task::JoinSet,
    time::sleep,
};

use super::Repositories;
use crate::Proposer;
use pace::Pace;

const TICK: Duration = Duration::from_millis(500);
/// The limits hold for each host, so a slow host delays no other.
const TURNS_MAX: usize = 16;
/// Comparisons leave most turns to deliveries.
const COMPARISONS_MAX: usize = 4;

pub async fn run(service: Arc<Repositories>, proposer: Proposer) {
    while_leader(service.cluster.replica().leadership(), |_| lead(&service, &proposer)).await;
}

/// Returns when the node stops.
async fn lead(service: &Arc<Repositories>, proposer: &Proposer) -> Option<()> {
    let cluster = &service.cluster;
    let mut rows = cluster.watch_access();
    loop {
        while cluster.access().repositories.is_empty() {
            rows.changed().await.ok()?;
        }
        while cluster.read_barrier().await.is_err() {
            sleep(TICK).await;
        }
        let (mut turns, mut events) = (Turns::default(), cluster.events());
        while !cluster.access().repositories.is_empty() {
            let now = cluster.now();
            if let Ok(all) = cluster.inspect(move |state| survey(state, now)).await {
                turns.start(service, proposer, all);
            }
            tokio::select! {
                Some(ended) = turns.tasks.join_next() => turns.end(ended.ok()),
                received = next_delivery(&mut events, &mut turns.failure_count) => received?,
                () = sleep(TICK) => {}
            }
        }
    }
}

/// Also counts the batches of events in which a run has failed.
async fn next_delivery(events: &mut Receiver<Arc<[Arc<Recorded>]>>, failure_count: &mut u64) -> Option<()> {
    let is_failure = |recorded: &Arc<Recorded>| {
        matches!(&recorded.event, Event::RunEnded { failure: Some(_), parent: None, .. })
    };
    let is_delivery = |recorded: &Arc<Recorded>| matches!(&recorded.event, Event::Delivery(event) if matches!(**event, DeliveryEvent::Received { .. } | DeliveryEvent::LineageAwaited { .. }));
    loop {
        let received = events.recv().await;
        *failure_count += u64::from(received.as_ref().ok().is_none_or(|batch| batch.iter().any(is_failure)));
        match received {
            Ok(batch) if !batch.iter().any(is_delivery) => {}
            Ok(_) | Err(RecvError::Lagged(_)) => return Some(()),
            Err(RecvError::Closed) => return None,
        }
    }
}

/// What the state says about one repository.
struct Standing {
    repository: Arc<Repository>,
    has_work: bool,
    /// When the newest pending delivery arrived.
    received_at: Option<Timestamp>,
    /// The runs that wait for a command of the leader.
    waiting: Vec<RunId>,
    /// The last change of a ref, or of the repository's settings.
    changed_at: Timestamp,
}

fn survey(state: &State, now: Timestamp) -> Vec<Standing> {
    let mut all_waiting = BTreeMap::<u64, Vec<RunId>>::new();
    for (run, git) in deployments::waiting(state, now) {
        all_waiting.entry(git.repo_id).or_default().push(run.id);
    }
    let standing = |name: &Text| {
        let (repository, intake) = (state.repositories.share(name)?, state.intakes.get(name));
        let waiting = all_waiting.get(&repository.id).cloned().unwrap_or_default();
        let has_work = !waiting.is_empty()
            || intake.is_none_or(|intake| {
                !intake.has_baseline
                    || !intake.pending.is_empty()
                    || intake.due_schedules(now).next().is_some()
                    || intake.schedules_sha != schedules::default_sha(state, &repository)
            });
        let received_at = intake.and_then(|intake| Some(intake.pending.last()?.delivery.received_at));
        let mut deliveries = state.deliveries_of(&DeliverySource::Repository(name.clone()));
        let last =
            deliveries.find(|delivery| delivery.sha.is_some() && delivery.via != DeliveryVia::Schedule);
        let changed_at =
            last.map_or(repository.updated_at, |last| last.received_at.max(repository.updated_at));
        Some(Standing { repository, has_work, received_at, waiting, changed_at })
    };
    state.repositories.iter().filter_map(|(name, _)| standing(name)).collect()
}

/// The maps use the ids of repositories.
#[derive(Default)]
struct Turns {
    tasks: JoinSet<(u64, Pace)>,
    active: BTreeMap<u64, Arc<Repository>>,
    idle: BTreeMap<u64, Pace>,
    failure_count: u64,
}

impl Turns {
    fn start(&mut self, service: &Arc<Repositories>, proposer: &Proposer, mut all: Vec<Standing>) {
        let (now, count) = (service.cluster.now(), all.len());
        let mut known = std::mem::take(&mut self.idle);
        all.retain(|standing| !self.active.contains_key(&standing.repository.id));
        // The longest wait comes first. After an election, the most recently changed repository does.
        all.sort_by_cached_key(|standing| {
            (
                known.get(&standing.repository.id).map(|pace| pace.ended_at),
                std::cmp::Reverse(standing.changed_at),
            )
        });
        for standing in all {
            let id = standing.repository.id;
            let mut pace = known.remove(&id).unwrap_or_else(|| {
                Pace::new(proposer.metrics.integrations.track(&format!("repo/{}", standing.repository.name)))
            });
            let compares = pace.is_comparison_due(&standing, count, now);
            let limit = if standing.has_work { TURNS_MAX } else { COMPARISONS_MAX };
            let may_be_broken = pace.failure_count != self.failure_count && !pace.interests.files.is_empty();
            let is_due = pace.may_start(&standing, now) && (standing.has_work || compares || may_be_broken);
            if !is_due || self.active_on(host_of(&standing.repository)) >= limit {
                self.idle.insert(id, pace);
                continue;
            }
            pace.failure_count = self.failure_count;
            self.active.insert(id, standing.repository.clone());
            let (service, proposer) = (service.clone(), proposer.clone());
            self.tasks.spawn(async move {
                let repository = standing.repository.clone();
                let ended = turn::take(&service, &proposer, repository, &mut pace, compares).await;
                pace.end_turn(&standing, ended, service.cluster.now());
                (id, pace)
            });
        }
    }

    fn active_on(&self, host: &str) -> usize {
        self.active.values().filter(|repository| host_of(repository) == host).count()
    }

    /// The panic of a turn restarts the job.
    fn end(&mut self, ended: Option<(u64, Pace)>) {
        let (id, pace) = ended.expect("a turn does not panic");
        self.active.remove(&id);
        self.idle.insert(id, pace);
    }
}

/// Empty for a folder of the node.
fn host_of(repository: &Repository) -> &str {
    let url = &*repository.settings.clone_url;
    match url.split_once("://") {
        Some((_, rest)) => rest.split('/').next().unwrap_or_default(),
        None => url.split_once(':').map_or("", |(host, _)| host),
    }
}
