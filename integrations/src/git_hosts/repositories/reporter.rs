//! The leader's job that sends the statuses of connected repositories. The cluster's state lists the open ones, so
//! a new leader needs nothing from the old one. As in a bridge, a run is read when its status has its turn.

use std::{collections::HashMap, pin::pin, sync::Arc, time::Duration};

use futures::{StreamExt, stream};
use orc_client::wire::{RunReport, Timestamp};
use orc_internal::{
    git_host::{GitHosts, HostError, HostKind, Mark, Remote, StatusPlace, Thread},
    outside::{Health, Registry},
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};
use tracing::warn;

use super::{
    Hosts,
    history::{Sent, add_earlier},
    statuses::target,
};
use crate::{
    git_hosts::{
        bridge::is_hopeless,
        host::{Failure, Host, Shown},
        queue::Queue,
        selection::Target,
        status::{Phase, Status},
    },
    source::Source,
};

const SCAN_PAUSE: Duration = Duration::from_millis(200);
/// Open statuses are read this often, also if nothing points to a change.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// For how long a host may still execute a request whose answer was lost.
const LATE_MAX: Duration = Duration::from_secs(30);

/// The open statuses of the node that the job runs in. `None` and `false` mean that the node cannot answer now.
pub trait StatusSource: Source + Clone {
    fn open_statuses(&self) -> impl Future<Output = Option<Vec<OpenStatus>>> + Send;

    /// Also confirms that the node's state is current, so that a replaced leader sends nothing old.
    fn remote(&self, repository: &str) -> impl Future<Output = Option<Remote>> + Send;

    /// Has no effect if the status has got another run meanwhile.
    fn close(&self, status: &OpenStatus) -> impl Future<Output = bool> + Send;
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenStatus {
    pub key: String,
    pub seq: u64,
    pub repository: String,
    pub changed_at: Timestamp,
    /// The newest run of each ref that has the commit, oldest first.
    pub runs: Vec<OpenRun>,
    /// Takes the place of the runs.
    pub mark: Option<(StatusPlace, Mark)>,
    pub id_on_host: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenRun {
    pub id: String,
    pub place: StatusPlace,
    /// 0 for a fork, and higher for more trust.
    pub trust: u8,
    pub is_reported: bool,
    /// Changes when the run starts, waits or ends.
    pub stage: Option<&'static str>,
}

#[derive(Clone)]
struct Tracked {
    status: OpenStatus,
    /// What the host shows. Only GitLab has more than one entry.
    shown: HashMap<Option<String>, Shown>,
    /// The statuses that the commit had before the first write.
    history: Option<Vec<Sent>>,
    /// Until this time, an unanswered request may overwrite the status. It is then sent once more.
    unsure_until: Option<Instant>,
    refresh_at: Instant,
    /// The repository's path, as the host has confirmed it since the last change of the status.
    path: Option<String>,
}

/// Lists a repository among the node's integrations while its statuses cannot be sent.
struct Failing {
    registry: Registry,
    listed: HashMap<String, Health>,
}

impl Failing {
    fn update(&mut self, queue: &Queue, repository: &str) {
        if let Some(error) = queue.error_of(repository) {
            let health = self.registry.track(&format!("statuses/{repository}"));
            health.failed(format!("cannot send a status: {error}"));
            self.listed.insert(repository.to_owned(), health);
        } else {
            self.listed.remove(repository);
        }
    }
}

/// Sends statuses until the future is dropped.
pub async fn report_statuses<S: StatusSource>(hosts: Arc<Hosts>, source: S, registry: Registry) {
    let mut failing = Failing { registry, listed: HashMap::new() };
    let (mut tracked, mut queue, mut sending) = (HashMap::new(), Queue::default(), JoinSet::new());
    let first_seq = source.last_seq();
    let mut scans = pin!(stream::unfold(0, |seq| scan(source.clone(), seq)));
    loop {
        // The queue gives each repository one turn at a time, so a slow host delays no other.
        while let Some(turn) = queue.pop() {
            let Some(mut one): Option<Tracked> =
                tracked.get(&turn).filter(|one| !is_early(one, &tracked)).cloned()
            else {
                queue.release(&turn);
                failing.update(&queue, &turn.commit.repository);
                continue;
            };
            let (hosts, source) = (hosts.clone(), source.clone());
            sending.spawn(async move { (turn, one.send(&hosts, &source).await, one) });
        }
        let due = queue.due();
        tokio::select! {
            scanned = scans.next() => if let Some(open) = scanned.flatten() {
                tracked = follow(tracked, open, first_seq, &mut queue);
            },
            Some(sent) = sending.join_next() => {
                let (turn, result, sent) = sent.expect("sending a status does not panic");
                match result {
                    // A refusal says nothing about the repository. The next refresh tries again.
                    Ok(()) | Err(Failure::Refused(_)) => queue.release(&turn),
                    Err(failure) => queue.retry(&turn, Some(&failure)),
                }
                failing.update(&queue, &turn.commit.repository);
                if let Some(one) = tracked.get_mut(&turn) {
                    (one.shown, one.history, one.unsure_until) = (sent.shown, sent.history, sent.unsure_until);
                    one.path = sent.path.filter(|_| sent.status == one.status);
                }
            }
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
        }
    }
}

/// "Skipped" follows the other statuses of its commit. Alone, it would let the host merge the commit.
fn is_early(one: &Tracked, tracked: &HashMap<Target, Tracked>) -> bool {
    let Some((place, Mark::Skipped | Mark::SkippedAfterApproval)) = &one.status.mark else { return false };
    tracked.values().filter(|other| other.status.repository == one.status.repository).any(
        |other| match &other.status.mark {
            Some((at, mark)) => {
                at.sha == place.sha
                    && matches!(mark, Mark::AwaitingApproval | Mark::MissingFile)
                    && !other.shown.contains_key(&None)
            }
            None => other.shown.is_empty() && other.status.runs.iter().any(|run| run.place.sha == place.sha),
        },
    )
}

/// Waits for an event after `seq`. Returns the open statuses, and the `seq` of the next scan.
async fn scan<S: StatusSource>(source: S, seq: u64) -> Option<(Option<Vec<OpenStatus>>, u64)> {
    sleep(SCAN_PAUSE).await;
    let _ = timeout(REFRESH_INTERVAL, source.await_event_after(seq)).await;
    let seq = source.last_seq();
    Some((source.open_statuses().await, seq))
}

/// Queues the statuses that may have changed. An earlier leader may have sent those up to `first_seq`.
fn follow(
    mut known: HashMap<Target, Tracked>,
    open: Vec<OpenStatus>,
    first_seq: u64,
    queue: &mut Queue,
) -> HashMap<Target, Tracked> {
    let (mut tracked, now) = (HashMap::new(), Instant::now());
    for status in open {
        let Some(place) = status.place() else { continue };
        let mut turn = target(&status.repository, place);
        turn.commit.reference.take_if(|_| status.mark.is_none());
        let mut one = known.remove(&turn).unwrap_or_else(|| Tracked {
            status: status.clone(),
            shown: HashMap::new(),
            history: None,
            unsure_until: (status.seq <= first_seq).then_some(now + LATE_MAX),
            refresh_at: now,
            path: None,
        });
        one.path.take_if(|_| one.status != status);
        if one.refresh_at <= now || one.status != status {
            (one.status, one.refresh_at) = (status, now + REFRESH_INTERVAL);
            queue.push(&turn);
        }
        tracked.insert(turn, one);
    }
    tracked
}

impl OpenStatus {
    fn place(&self) -> Option<&StatusPlace> {
        self.mark.as_ref().map(|(place, _)| place).or(self.runs.first().map(|run| &run.place))
    }
}

fn unready() -> Failure {
    Failure::Outage("the cluster cannot answer".to_owned())
}

fn failure_of(error: HostError) -> Failure {
    match error {
        HostError::Unavailable { retry_after: Some(pause), .. } => Failure::Limited(pause),
        HostError::NotFound(message) => Failure::Denied { status: reqwest::StatusCode::NOT_FOUND, message },
        other => Failure::Outage(other.to_string()),
    }
}

impl Tracked {
    async fn send<S: StatusSource>(&mut self, hosts: &Hosts, source: &S) -> Result<(), Failure> {
        let mut remote = source.remote(&self.status.repository).await.ok_or_else(unready)?;
        let sent = match self.confirm_path(hosts, &mut remote).await {
            Ok(()) if self.status.mark.is_none() => Ok(self.send_runs(hosts, source, remote).await?),
            Ok(()) => self.send_mark(hosts, &remote).await.map(|()| true),
            Err(failure) => Err(failure),
        };
        let is_done = sent.or_else(|failure| {
            let place = self.status.place().expect("only a status with a place is tracked");
            self.unless_hopeless(failure, place, &Status::new("none".to_owned(), None)).map(|()| true)
        })?;
        if is_done && !source.close(&self.status).await { Err(unready()) } else { Ok(()) }
    }

    /// After a rename, the stored path may belong to another repository.
    async fn confirm_path(&mut self, hosts: &Hosts, remote: &mut Remote) -> Result<(), Failure> {
        if self.path.is_none() && self.status.id_on_host.is_some() {
            self.path = Some(hosts.identify(remote, self.status.id_on_host).await.map_err(failure_of)?.path);
        }
        if let Some(path) = &self.path {
            remote.path.clone_from(path);
        }
        Ok(())
    }

    async fn send_mark(&mut self, hosts: &Hosts, remote: &Remote) -> Result<(), Failure> {
        let Some((place, mark)) = &self.status.mark else { return Ok(()) };
        hosts.hosted(remote).await.map_err(failure_of)?.mark(place, *mark).await?;
        self.shown.insert(None, Shown::new(&Status::new(String::new(), None), ""));
        Ok(())
    }

    /// Returns whether the host has the final results.
    async fn send_runs<S: StatusSource>(
        &mut self,
        hosts: &Hosts,
        source: &S,
        remote: Remote,
    ) -> Result<bool, Failure> {
        let mut runs = Vec::new();
        for run in self.status.runs.clone() {
            let report: Option<RunReport> =
                source.run(&run.id).await.map_err(|_| unready())?.map(|run| run.report);
            runs.push((Status::new(run.id.clone(), report), run));
        }
        if self.history.is_none()
            && remote.kind != HostKind::GitLab
            && let Some((status, run)) = runs.last()
        {
            let repository = hosts.hosted(&remote).await.map_err(failure_of)?;
            match repository.history(&run.place).await {
                Ok(history) => self.history = Some(history),
                Err(failure) => self.unless_hopeless(failure, &run.place, status)?,
            }
        }
        let history = self.history.as_deref().unwrap_or_default();
        let stays_red = add_earlier(source, history, &mut runs).await.map_err(|_| unready())?;
        let ranks: Vec<_> = runs.iter().map(|(status, run)| (run.trust, status.phase)).collect();
        if self.unsure_until.take_if(|until| *until <= Instant::now()).is_some() {
            self.shown.clear();
        }
        let mut result = Ok(());
        for (place, (status, run)) in runs.into_iter().enumerate() {
            let is_due = if remote.kind == HostKind::GitLab {
                !run.is_reported
            } else {
                Some(place) == decisive(&ranks)
            };
            if is_due && !stays_red {
                result = result.and(self.show(hosts, &remote, &run.place, &status).await);
                result = result.and(comment_on_fork(hosts, &remote, &run, &status).await);
            }
        }
        result?;
        Ok(self.unsure_until.is_none() && ranks.iter().all(|(_, phase)| phase.is_final()))
    }

    async fn show(
        &mut self,
        hosts: &Hosts,
        remote: &Remote,
        place: &StatusPlace,
        status: &Status,
    ) -> Result<(), Failure> {
        let account = hosts.hosted(remote).await.map_err(failure_of)?.account;
        let target = target(&remote.path, place);
        let key = target.commit.reference.clone().filter(|_| remote.kind == HostKind::GitLab);
        let _lock = hosts.lock_statuses(remote, place).await;
        let failure = match account.show(&target, status, self.shown.remove(&key)).await {
            Ok(shown) => {
                self.shown.insert(key, shown);
                return Ok(());
            }
            Err(failure) => failure,
        };
        if let Failure::Outage(_) = failure {
            self.unsure_until = Some(Instant::now() + LATE_MAX);
        }
        self.unless_hopeless(failure, place, status)
    }

    fn unless_hopeless(&self, failure: Failure, place: &StatusPlace, status: &Status) -> Result<(), Failure> {
        let (repository, sha, run) = (&self.status.repository, &place.sha, &status.run_id);
        if is_hopeless(&failure, status, self.status.changed_at) {
            warn!(repository, sha, run, %failure, "giving up on a status");
            return Ok(());
        }
        warn!(repository, sha, run, %failure, "cannot send a status, trying again later");
        Err(failure)
    }
}

/// GitLab does not count the status of a fork's commit for its merge request, so a failure also gets a comment.
async fn comment_on_fork(
    hosts: &Hosts,
    remote: &Remote,
    run: &OpenRun,
    status: &Status,
) -> Result<(), Failure> {
    let is_due = remote.kind == HostKind::GitLab
        && run.trust == 0
        && matches!(status.phase, Phase::Failed | Phase::TimedOut);
    let Some(thread) = run.place.pull_request.filter(|_| is_due).map(Thread::PullRequest) else {
        return Ok(());
    };
    let commented = async {
        if hosts.comments(remote, thread, &run.id).await?.is_empty() {
            let (sha, link) = (&run.place.sha, status.url().unwrap_or(&run.id));
            hosts.add_comment(remote, thread, &format!("A check of commit {sha} has failed: {link}")).await?;
        }
        Ok(())
    };
    match commented.await {
        Err(error @ HostError::Unavailable { .. }) => Err(failure_of(error)),
        commented => {
            commented.unwrap_or_else(
                |error| warn!(repository = remote.path, %error, "cannot comment on a fork's failure"),
            );
            Ok(())
        }
    }
}

/// Chooses the run that a commit shows if it is on several refs, from the trust and phase of each, oldest first.
/// A green run hides a red one only if it is newer and has more trust, and a fork hides no other run.
fn decisive(runs: &[(u8, Phase)]) -> Option<usize> {
    let weight = |phase| match phase {
        Phase::Deleted | Phase::Cancelled => 0,
        Phase::Completed | Phase::Gated => 1,
        Phase::Queued | Phase::Running | Phase::AwaitingApproval => 2,
        Phase::Failed | Phase::TimedOut => 3,
    };
    (0..runs.len()).max_by_key(|&place| {
        let (trust, phase) = runs[place];
        let is_replaced = runs[place..].iter().any(|later| later.0 > trust && weight(later.1) > 0);
        (trust > 0, !is_replaced, weight(phase), trust)
    })
}

#[cfg(test)]
mod tests {
    use super::{Phase::*, *};

    #[test]
    fn a_green_run_of_another_ref_does_not_hide_a_red_one() {
        let (fork, branch, main) = (0, 1, 2);
        let table = [
            ([(main, Failed), (branch, Completed)], 0),
            ([(branch, Failed), (branch, Completed)], 0),
            ([(main, Running), (branch, Completed)], 0),
            ([(main, Completed), (branch, Failed)], 1),
            ([(main, Completed), (branch, Cancelled)], 0),
            ([(branch, Failed), (main, Completed)], 1),
            ([(branch, Completed), (fork, AwaitingApproval)], 0),
        ];
        for (runs, expected) in table {
            assert_eq!(decisive(&runs), Some(expected), "{runs:?}");
        }
    }
}
