//! The leader's job that sends the statuses of connected repositories. The cluster's state lists the open ones, so
//! a new leader needs nothing from the old one. This file decides which status has its turn.

mod choice;
mod comments;
mod lost;
mod marks;
mod progress;
mod replies;
mod send;
mod wakes;

use std::{collections::HashMap, pin::pin, sync::Arc, time::Duration};

use futures::{
    StreamExt,
    future::{BoxFuture, join, join4},
    stream,
};
use orc_actors::while_leader;
use orc_api::RunReport;
use orc_domain::{CommitStatus, Event, Mark, Run, State, StatusRun, Text};
use orc_internal::{
    commit_status::{InRepository, Queue, Shown, Status},
    git_host::{HostError, SentStatus, StatusPlace},
    outside::Health,
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};

use super::Repositories;
use crate::Proposer;
pub use comments::COMMENTS_KEY;
pub(super) use marks::is_unapproved;
use send::Unsent;

/// Names the status of a fork's approval. No workflow file has this path.
pub(super) const APPROVAL_PATH: &str = ".orc/approval";
const SCAN_PAUSE: Duration = Duration::from_millis(200);
/// The end of a run cuts the pause down to this multiple of the time that the last scan took.
const SCAN_PAUSE_FACTOR: u32 = 20;
const SCAN_PAUSE_MIN: Duration = Duration::from_millis(10);
/// Open statuses are read this often, also if nothing points to a change.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// For how long a host may still execute a request whose answer was lost.
const LATE_MAX: Duration = Duration::from_secs(30);

/// Shows a run as the API does. Returns `None` if a read fails.
pub type Render = Arc<dyn Fn(Arc<Run>) -> BoxFuture<'static, Option<RunReport>> + Send + Sync>;

#[derive(Clone)]
pub struct Reporter {
    pub service: Arc<Repositories>,
    pub proposer: Proposer,
    pub render: Render,
}

/// The name of an open status.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    repo: Text,
    /// The key of its row in the state.
    row: Text,
}

impl InRepository for Key {
    fn repository(&self) -> &str {
        &self.repo
    }
}

#[derive(Clone, PartialEq, Eq)]
struct Open {
    status: Arc<CommitStatus>,
    /// These change when a run starts, waits or ends.
    stages: Vec<Option<&'static str>>,
}

#[derive(Clone)]
struct Tracked {
    open: Open,
    /// What the host shows, by the ref. Only GitLab has more than one entry.
    shown: HashMap<Option<StatusPlace>, Shown>,
    is_marked: bool,
    /// The statuses that the commit had before the first write.
    history: Option<Vec<SentStatus>>,
    /// Until this time, an unanswered request may overwrite the status. It is then sent once more.
    unsure_until: Option<Instant>,
    refresh_at: Instant,
    /// The repository's path, as the host has confirmed it since the last change or failure of the status.
    path: Option<String>,
}

impl Tracked {
    /// Whether a status that the removal of a ref has opened again still has the right run on the host.
    fn has_reported(&self, status: &Status) -> bool {
        let newest = self.history.iter().flatten().next();
        self.open.status.runs.iter().all(|run| run.is_reported)
            && self.shown.is_empty()
            && self.unsure_until.is_none()
            && newest.is_some_and(|sent| sent.run_id.as_ref() == Some(&status.run_id))
    }

    fn note_failure(&mut self, error: &HostError) {
        if let HostError::Unavailable { retry_after: None, .. } = error {
            self.unsure_until = Some(Instant::now() + LATE_MAX);
        }
    }
}

#[derive(Default)]
struct LastScan {
    seq: u64,
    took: Duration,
}

impl Reporter {
    pub async fn run(self) {
        let leadership = self.service.cluster.replica().leadership();
        while_leader(leadership, |_| {
            let (comments, wakes) = (Box::pin(self.comment_on_issues()), Box::pin(self.wake_landings()));
            join4(self.lead(), self.end_lost_statuses(), comments, wakes)
        })
        .await;
    }

    async fn lead(&self) {
        let (mut tracked, mut queue, mut sending) = (HashMap::new(), Queue::default(), JoinSet::new());
        let (mut failing, first_seq) = (HashMap::new(), self.service.cluster.last_seq());
        let mut scans = pin!(stream::unfold(LastScan::default(), |last| self.scan(last)));
        loop {
            // The queue gives each repository one turn at a time, so a slow host delays no other.
            while let Some(key) = queue.pop() {
                let Some(mut one): Option<Tracked> =
                    tracked.get(&key).filter(|one| !is_early(one, &tracked)).cloned()
                else {
                    queue.release(&key);
                    self.update_health(&mut failing, &queue, &key.repo);
                    continue;
                };
                let reporter = self.clone();
                sending.spawn(async move { (reporter.send(&key, &mut one).await, key, one) });
            }
            let due = queue.due();
            tokio::select! {
                scanned = scans.next() => if let Some(open) = scanned.flatten() {
                    tracked = follow(tracked, open, first_seq, &mut queue);
                },
                Some(sent) = sending.join_next() => {
                    let (result, key, sent) = sent.expect("sending a status does not panic");
                    let has_failed = result.is_err();
                    let path = sent.path.filter(|_| result.is_ok());
                    match result {
                        // A refusal says nothing about the repository. The next refresh tries again.
                        Ok(()) | Err(Unsent::Host(HostError::Invalid(_))) => queue.release(&key),
                        Err(Unsent::Host(error)) => queue.retry(&key, Some(&error)),
                        Err(Unsent::Unready) => queue.retry(&key, None),
                    }
                    self.update_health(&mut failing, &queue, &key.repo);
                    if let Some(one) = tracked.get_mut(&key) {
                        let path = path.filter(|_| sent.open == one.open);
                        let is_marked = sent.is_marked && sent.open == one.open;
                        *one = Tracked { open: one.open.clone(), refresh_at: one.refresh_at, path, is_marked, ..sent };
                    }
                    if has_failed {
                        expect_late_marks(&mut tracked);
                    }
                }
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
            }
        }
    }

    /// Waits for an event after the last scan. Returns the open statuses unless the read fails.
    async fn scan(&self, last: LastScan) -> Option<(Option<Vec<(Key, Open)>>, LastScan)> {
        let cluster = &self.service.cluster;
        let shortest = sleep((last.took * SCAN_PAUSE_FACTOR).max(SCAN_PAUSE_MIN));
        timeout(SCAN_PAUSE, join(shortest, self.await_end_of_run())).await.ok();
        timeout(REFRESH_INTERVAL, cluster.await_event_after(last.seq)).await.ok();
        let (seq, began) = (cluster.last_seq(), Instant::now());
        let open = self.read_open().await;
        Some((open, LastScan { seq, took: began.elapsed() }))
    }

    /// Never returns in a cluster without repositories, or after a gap in the events.
    async fn await_end_of_run(&self) {
        let cluster = &self.service.cluster;
        if !cluster.access().repositories.is_empty() {
            let mut events = cluster.events();
            while let Ok(batch) = events.recv().await {
                if batch.iter().any(|recorded| matches!(recorded.event, Event::RunEnded { parent: None, .. }))
                {
                    return;
                }
            }
        }
        std::future::pending().await
    }

    async fn read_open(&self) -> Option<Vec<(Key, Open)>> {
        let cluster = &self.service.cluster;
        if cluster.access().repositories.is_empty() {
            return Some(Vec::new());
        }
        let mut open = cluster.inspect(State::open_statuses).await.ok()?;
        open.sort_by_key(|(_, status)| status.seq);
        let stage = |run: &StatusRun| cluster.run(&run.run).map(|live| live.shown_status());
        let open = open.into_iter().map(|(row, status)| {
            (
                Key { repo: status.repo.clone(), row },
                Open { stages: status.runs.iter().map(stage).collect(), status },
            )
        });
        Some(open.collect())
    }

    /// Lists a repository among the node's integrations while its statuses cannot be sent.
    fn update_health(&self, failing: &mut HashMap<Text, Health>, queue: &Queue<Key>, repo: &Text) {
        if let Some(error) = queue.error_of(repo) {
            let health = self.proposer.metrics.integrations.track(&format!("statuses/{repo}"));
            health.failed(format!("cannot send a status: {error}"));
            failing.insert(repo.clone(), health);
        } else {
            failing.remove(repo);
        }
    }
}

/// "Skipped" follows the other statuses of its commit. Alone, it would let the host merge the commit. It also waits for
/// the end of the runs in its own place, whose result takes precedence.
fn is_early(one: &Tracked, tracked: &HashMap<Key, Tracked>) -> bool {
    let skip_of = |one: &Tracked| {
        let status = &one.open.status;
        let marked = status
            .mark
            .as_ref()
            .filter(|marked| matches!(marked.mark, Mark::Skipped | Mark::SkippedAfterApproval))?;
        Some(place(&status.sha, &status.path, marked.reference.as_deref(), marked.pr))
    };
    let Some(skip) = skip_of(one) else { return false };
    let (own, shared) = (&one.open.status, [None, Some(skip)]);
    let of_commit =
        |other: &&Tracked| (&other.open.status.repo, &other.open.status.sha) == (&own.repo, &own.sha);
    tracked.values().filter(of_commit).filter(|other| skip_of(other).is_none()).any(|other| {
        let status = &other.open.status;
        !other.is_marked && other.shown.is_empty()
            || (&status.path, status.is_of_pull_request) == (&own.path, own.is_of_pull_request)
                && other.shown.keys().any(|place| own.is_of_pull_request || shared.contains(place))
    })
}

/// Queues the statuses that may have changed. An earlier leader may have sent those up to `first_seq`.
fn follow(
    mut known: HashMap<Key, Tracked>,
    all: Vec<(Key, Open)>,
    first_seq: u64,
    queue: &mut Queue<Key>,
) -> HashMap<Key, Tracked> {
    let (mut tracked, now) = (HashMap::new(), Instant::now());
    for (key, open) in all {
        let mut one = known.remove(&key).unwrap_or_else(|| Tracked {
            open: open.clone(),
            shown: HashMap::new(),
            is_marked: false,
            history: None,
            unsure_until: (open.status.seq <= first_seq).then_some(now + LATE_MAX),
            refresh_at: now,
            path: None,
        });
        if one.open != open {
            (one.path, one.is_marked, one.refresh_at) = (None, false, now);
        }
        if one.refresh_at <= now {
            (one.open, one.refresh_at) = (open, now + REFRESH_INTERVAL);
            queue.push(&key);
        }
        tracked.insert(key, one);
    }
    expect_late_marks(&mut tracked);
    tracked
}

/// An unanswered mark may also overwrite other statuses of its commit. The end of an approval sends marks too.
fn expect_late_marks(tracked: &mut HashMap<Key, Tracked>) {
    let (mut by_commit, now) = (HashMap::new(), Instant::now());
    for one in tracked.values().filter(|one| one.unsure_until > Some(now)) {
        let status = &one.open.status;
        if status.mark.is_some() || &*status.path == APPROVAL_PATH {
            let until = by_commit.entry(status.sha.clone()).or_default();
            *until = one.unsure_until.max(*until);
        }
    }
    for one in tracked.values_mut() {
        one.unsure_until = one.unsure_until.max(by_commit.get(&one.open.status.sha).copied().flatten());
    }
}

fn place_of_run(status: &CommitStatus, run: &StatusRun) -> StatusPlace {
    place(&status.sha, &status.path, run.branch.as_deref().or(run.tag.as_deref()), run.pr)
}

pub(super) fn place(
    sha: &str,
    file: &str,
    reference: Option<&str>,
    pull_request: Option<u64>,
) -> StatusPlace {
    StatusPlace {
        sha: sha.to_owned(),
        file: file.to_owned(),
        reference: reference.map(str::to_owned),
        pull_request,
    }
}
