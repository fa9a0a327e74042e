//! The thread that owns the state. It applies log entries in order and publishes the results, and never waits
//! for a reader.

use std::sync::Arc;

use orc_domain::{Applied, Effect, Entry, State};
use orc_runtime::{BackgroundThread, simulation};
use tokio::sync::{mpsc, oneshot};

use super::{
    deferred::Deferred,
    disk::StateDisk,
    encoder::{Changes, Encoder},
    guard::PanicGuard,
    load::Loaded,
    published::Published,
};
use crate::{
    codec::{Corrupt, Gone, Unpacked},
    error::{Fatal, FatalHandler, ReadError},
    types::{BatchOutcome, LogEntry, LogId, Payload, StoredMembership},
};

/// The capacity of the job queue. Callers wait when the queue is full.
pub(super) const JOBS_MAX: usize = 256;
/// A group of entries is published when it has this many events. They must fit into a subscriber's queue.
const GROUP_EVENTS_MAX: usize = orc_runtime::bound(2_048, 16);

/// The log position of the state.
#[derive(Debug, Clone, Default)]
pub struct AppliedPosition {
    pub applied: Option<LogId>,
    pub membership: StoredMembership,
    /// The nodes that were removed from the cluster.
    pub gone: Gone,
}

impl AppliedPosition {
    /// Sets the membership, and records which nodes it removes.
    fn change(&mut self, membership: StoredMembership) {
        let left = std::mem::replace(&mut self.membership, membership);
        let has_left = |node: &u64| self.membership.membership().get_node(node).is_none();
        self.gone.0.extend(left.nodes().map(|(node, _)| *node).filter(has_left));
    }
}

/// A function that reads the state while no log entry is being applied.
pub type Inspection = Box<dyn FnOnce(&State) + Send>;

pub enum Job {
    Apply(Vec<LogEntry>, oneshot::Sender<Vec<BatchOutcome>>),
    /// Do nothing but apply the deferred entries, which happens before every job.
    ApplyDeferred,
    Inspect(Inspection),
    ReportPosition(oneshot::Sender<AppliedPosition>),
    /// Return the changes made since they were last taken.
    TakeChanges(oneshot::Sender<Changes>),
    /// Switch to the state of an installed snapshot, and return the encoder for its database.
    Replace(Arc<StateDisk>, oneshot::Sender<Result<Encoder, ReadError>>),
}

/// Applies the proposals of a log entry to a state, and adds their effects to `effects`. An unknown command is an
/// error. Skipping the command would be unsafe, because other nodes may apply it.
pub(super) fn apply_entry(
    state: &mut State,
    entry: &LogEntry,
    effects: &mut Vec<Effect>,
) -> Result<BatchOutcome, Corrupt> {
    let Payload::Normal(batch) = &entry.payload else { return Ok(BatchOutcome::default()) };
    let Unpacked { proposed_at, proposals } = batch.unpack()?;
    let outcomes = proposals.into_iter().map(|proposal| {
        let entry = Entry { rev: entry.log_id.index, proposed_at, proposal };
        let Applied { outcome, effects: new } = orc_domain::apply(state, &entry);
        effects.extend(new);
        outcome
    });
    Ok(BatchOutcome(outcomes.collect()))
}

/// The thread must end, because it has no valid state.
struct Stop;

pub struct Applier {
    pub state: State,
    pub applied_position: AppliedPosition,
    pub deferred: Arc<Deferred>,
    pub published: Arc<Published>,
    pub fatal: FatalHandler,
}

impl Applier {
    /// The thread ends when every sender is dropped.
    pub fn start(self, jobs: mpsc::Receiver<Job>) -> std::io::Result<BackgroundThread> {
        BackgroundThread::start("orc-apply", self.run(jobs))
    }

    async fn run(mut self, mut jobs: mpsc::Receiver<Job>) {
        let _guard = PanicGuard::new("apply", self.fatal.clone());
        while let Some(job) = jobs.recv().await {
            if let Err(Stop) = self.handle(job) {
                return;
            }
        }
    }

    /// Callers may have stopped waiting, so failed sends are ignored.
    fn handle(&mut self, job: Job) -> Result<(), Stop> {
        let deferred = self.deferred.take();
        self.apply(&deferred)?;
        match job {
            Job::Apply(entries, answer) => {
                let _ = answer.send(self.apply(&entries)?);
            }
            Job::ApplyDeferred => {}
            Job::Inspect(inspection) => inspection(&self.state),
            Job::ReportPosition(answer) => {
                let _ = answer.send(self.applied_position.clone());
            }
            Job::TakeChanges(answer) => {
                let changes = Changes::take(&mut self.state, self.applied_position.clone());
                self.published.view.runs.pack(&mut self.state.runs, &changes.runs);
                self.published.view.tasks.pack(&mut self.state.tasks, &changes.tasks);
                let _ = answer.send(changes);
            }
            Job::Replace(disk, done) => {
                let replaced = self.replace(&disk);
                let has_state = replaced.is_ok();
                let _ = done.send(replaced);
                if !has_state {
                    return Err(Stop);
                }
            }
        }
        self.state.runs.trim_unpacked();
        self.state.tasks.trim_unpacked();
        Ok(())
    }

    /// Applies entries, and publishes their results once for each group of entries.
    fn apply(&mut self, entries: &[LogEntry]) -> Result<Vec<BatchOutcome>, Stop> {
        let mut outcomes = Vec::with_capacity(entries.len());
        let (mut events_before, mut effects) = (self.state.journal.events.len(), Vec::new());
        for entry in entries {
            let id = entry.log_id;
            if let Payload::Membership(membership) = &entry.payload {
                self.applied_position.change(StoredMembership::new(Some(id), membership.clone()));
            }
            let outcome = apply_entry(&mut self.state, entry, &mut effects);
            outcomes.push(outcome.map_err(|error| self.corrupt(error))?);
            self.applied_position.applied = Some(id);
            simulation::applied(id.index, (id.leader_id.term, id.leader_id.node_id), self.state.meta.token.0);
            let events = self.state.journal.events.len();
            if outcomes.len() == entries.len() || events - events_before >= GROUP_EVENTS_MAX {
                self.published.publish(&mut self.state, id, events_before, std::mem::take(&mut effects));
                events_before = events;
            }
        }
        Ok(outcomes)
    }

    /// Reports the cause while the job's caller still waits. Otherwise, the node could stop with a vaguer error.
    fn corrupt(&self, error: Corrupt) -> Stop {
        (self.fatal)(&Fatal::Corrupt(error));
        Stop
    }

    /// Replaces the state with the one on disk. Loading happens on the apply thread, so no job can see the
    /// temporarily empty state.
    fn replace(&mut self, disk: &StateDisk) -> Result<Encoder, ReadError> {
        // Drop the old state, so that only the readers' view refers to the old rows. Each old row is then
        // freed as soon as it is replaced.
        self.state = State::default();
        let Loaded { state, encoder } = disk.load_over(&self.published.view)?;
        self.state = state;
        self.applied_position = encoder.applied_position();
        if let Some(applied) = self.applied_position.applied {
            self.published.replace(&self.state, applied, encoder.events_first());
        }
        Ok(encoder)
    }
}
