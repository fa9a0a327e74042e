//! Implements group commit. While one log entry is being synced, new proposals are collected for the next
//! entry. The queue is bounded and ordered, and every submission gets exactly one answer.

mod record;

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use orc_domain::{Outcome, Unavailable};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch},
    time::Instant,
};

use self::record::{Caller, InFlight, answer, answer_all, propose};
use crate::{
    clock::Clock,
    replica::Leadership,
    types::{Batch, Raft},
};

const RETRY_AFTER: Duration = Duration::from_millis(250);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchLimits {
    /// The maximum number of proposals in one log entry.
    pub proposals_max: usize,
    /// The maximum total size of the proposals in one log entry, in bytes. A larger proposal gets its own
    /// entry.
    pub bytes_max: usize,
    /// The maximum number of log entries that have been proposed but not yet answered.
    pub in_flight_max: usize,
    /// The maximum number of queued proposals. Further proposals are rejected.
    pub waiting_max: usize,
    /// The maximum total size of the queued proposals, in bytes. Further proposals are rejected.
    pub waiting_bytes_max: usize,
    /// How long a caller waits before the outcome is reported as unknown.
    pub deadline: Duration,
}

impl Default for BatchLimits {
    fn default() -> Self {
        BatchLimits {
            proposals_max: 256,
            bytes_max: 256 << 10,
            in_flight_max: 1,
            waiting_max: 8_192,
            waiting_bytes_max: 64 << 20,
            deadline: Duration::from_secs(10),
        }
    }
}

/// The outcomes of a job's proposals, or a single error that applies to the whole job.
pub type JobResult = Result<Vec<Outcome>, Unavailable>;

/// Tracks the queued proposals and the log entries in flight.
#[derive(Default)]
struct Load {
    waiting: AtomicUsize,
    waiting_bytes: AtomicUsize,
    records: AtomicUsize,
}

impl Load {
    fn wait(&self, count: usize, bytes: usize) -> (usize, usize) {
        let waiting = self.waiting.fetch_add(count, Ordering::Relaxed) + count;
        (waiting, self.waiting_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes)
    }

    fn leave(&self, job: &Job) {
        self.waiting.fetch_sub(job.proposals.len(), Ordering::Relaxed);
        self.waiting_bytes.fetch_sub(job.bytes, Ordering::Relaxed);
    }

    fn give(&self, job: Job, why: Unavailable) {
        self.leave(&job);
        let _ = job.reply.send(Err(why));
    }
}

/// Encoded proposals that must go into the same log entry.
struct Job {
    proposals: Vec<Bytes>,
    bytes: usize,
    until: Instant,
    reply: oneshot::Sender<JobResult>,
}

/// Queues proposals for the log while this node is the leader. Clones share the queue.
#[derive(Clone)]
pub struct Batcher {
    queue: mpsc::Sender<Job>,
    load: Arc<Load>,
    limits: Arc<BatchLimits>,
}

impl Batcher {
    /// Returns the batcher and the future that processes its queue.
    pub fn new(
        raft: Raft,
        leadership: watch::Receiver<Leadership>,
        limits: BatchLimits,
        clock: Arc<Clock>,
    ) -> (Batcher, impl Future<Output = ()> + Send) {
        let (queue, jobs) = mpsc::channel(limits.waiting_max.max(1));
        let limits = Arc::new(limits);
        let load = Arc::new(Load::default());
        let batcher = Batcher { queue, load: load.clone(), limits: limits.clone() };
        let slots = Arc::new(Semaphore::new(limits.in_flight_max));
        let packer =
            Packer { raft, leadership, limits, load, jobs, held: None, slots, term: 0, clock, busy: false };
        (batcher, packer.run())
    }

    /// Queues proposals in call order, without waiting. The proposals must fit into one log entry; see
    /// [`split`].
    pub fn submit(&self, proposals: Vec<Bytes>) -> oneshot::Receiver<JobResult> {
        let (reply, answer) = oneshot::channel();
        let bytes = proposals.iter().map(Bytes::len).sum();
        let job = Job { proposals, bytes, until: Instant::now() + self.limits.deadline, reply };
        let (waiting, waiting_bytes) = self.load.wait(job.proposals.len(), bytes);
        if waiting > self.limits.waiting_max || waiting_bytes > self.limits.waiting_bytes_max {
            self.load.give(job, Unavailable::Overloaded { retry_after: RETRY_AFTER });
        } else if let Err(refused) = self.queue.try_send(job) {
            self.load.give(refused.into_inner(), Unavailable::Overloaded { retry_after: RETRY_AFTER });
        }
        answer
    }

    /// Whether the queue is empty and no log entry is in flight.
    pub fn is_idle(&self) -> bool {
        self.load.waiting.load(Ordering::Relaxed) == 0 && self.load.records.load(Ordering::Relaxed) == 0
    }
}

/// Splits proposals into jobs that fit into one log entry each.
pub fn split(proposals: Vec<Bytes>, limits: &BatchLimits) -> Vec<Vec<Bytes>> {
    let mut jobs = vec![Vec::new()];
    let mut bytes = 0;
    for proposal in proposals {
        let last = jobs.last_mut().expect("the list starts with one job");
        bytes += proposal.len();
        if !last.is_empty() && (last.len() == limits.proposals_max || bytes > limits.bytes_max) {
            bytes = proposal.len();
            jobs.push(vec![proposal]);
        } else {
            last.push(proposal);
        }
    }
    jobs
}

struct Packer {
    raft: Raft,
    leadership: watch::Receiver<Leadership>,
    limits: Arc<BatchLimits>,
    load: Arc<Load>,
    jobs: mpsc::Receiver<Job>,
    /// The job that did not fit into the last log entry.
    held: Option<Job>,
    /// Limits the number of in-flight log entries in `term`. Entries from an earlier term do not count,
    /// because they may never be answered.
    slots: Arc<Semaphore>,
    term: u64,
    clock: Arc<Clock>,
    /// Whether the last log entry had more than one proposal.
    busy: bool,
}

impl Packer {
    async fn run(mut self) {
        while let Some(first) = self.next().await {
            match self.slot().await {
                Some(slot) => {
                    if self.busy {
                        // Yield, so that other callers can add their proposals to this log entry. The fixed
                        // cost of an entry is higher than the cost of its content.
                        tokio::task::yield_now().await;
                    }
                    let jobs = self.gather(first);
                    self.propose(jobs, slot).await;
                }
                None => self.load.give(first, Unavailable::NoLeader),
            }
        }
    }

    async fn next(&mut self) -> Option<Job> {
        match self.held.take() {
            Some(job) => Some(job),
            None => self.jobs.recv().await,
        }
    }

    /// Waits until another log entry may be proposed. Returns `None` if this node is not the leader.
    async fn slot(&mut self) -> Option<OwnedSemaphorePermit> {
        loop {
            let Leadership { is_leader, term, .. } = *self.leadership.borrow_and_update();
            if !is_leader {
                return None;
            }
            if term != self.term {
                self.term = term;
                self.slots = Arc::new(Semaphore::new(self.limits.in_flight_max));
            }
            tokio::select! {
                slot = self.slots.clone().acquire_owned() => return slot.ok(),
                changed = self.leadership.changed() => changed.ok()?,
            }
        }
    }

    /// Collects the jobs for the next log entry: `first`, followed by as many queued jobs as fit.
    fn gather(&mut self, first: Job) -> Vec<Job> {
        let (mut count, mut bytes) = (first.proposals.len(), first.bytes);
        let mut jobs = vec![first];
        while let Ok(job) = self.jobs.try_recv() {
            count += job.proposals.len();
            bytes += job.bytes;
            if count > self.limits.proposals_max || bytes > self.limits.bytes_max {
                self.held = Some(job);
                break;
            }
            jobs.push(job);
        }
        jobs
    }

    async fn propose(&mut self, jobs: Vec<Job>, slot: OwnedSemaphorePermit) {
        // Count the entry before its jobs leave the queue, so that the batcher does not look idle in between.
        let record = InFlight::new(slot, self.load.clone());
        let now = Instant::now();
        let mut proposals = Vec::with_capacity(self.limits.proposals_max);
        let mut callers = Vec::with_capacity(jobs.len());
        for mut job in jobs {
            if job.until <= now {
                self.load.give(job, Unavailable::Overloaded { retry_after: RETRY_AFTER });
                continue;
            }
            self.load.leave(&job);
            callers.push(Caller { count: job.proposals.len(), reply: job.reply });
            proposals.append(&mut job.proposals);
        }
        if proposals.is_empty() {
            return;
        }
        self.busy = proposals.len() > 1;
        match Batch::pack(self.clock.now(), &proposals) {
            Ok(batch) => {
                let verdict = propose(&self.raft, batch).await;
                tokio::spawn(answer(callers, verdict, self.limits.deadline, record));
            }
            Err(error) => {
                tracing::error!(%error, "a batch of proposals exceeds the limits of a log entry");
                answer_all(callers, Err(Unavailable::Overloaded { retry_after: RETRY_AFTER }));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proposals_are_split_by_number_and_size() {
        let limits = BatchLimits { proposals_max: 3, bytes_max: 10, ..BatchLimits::default() };
        let check = |sizes: &[usize], expected: &[&[usize]]| {
            let proposals = sizes.iter().map(|size| Bytes::from(vec![0; *size])).collect();
            let jobs = split(proposals, &limits);
            let found: Vec<Vec<usize>> =
                jobs.iter().map(|job| job.iter().map(Bytes::len).collect()).collect();
            assert_eq!(found, expected);
        };
        check(&[], &[&[]]);
        check(&[1, 1, 1, 1], &[&[1, 1, 1], &[1]]);
        check(&[6, 4, 1], &[&[6, 4], &[1]]);
        check(&[20, 1], &[&[20], &[1]]);
        check(&[1, 20], &[&[1], &[20]]);
    }
}
