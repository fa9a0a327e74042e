//! The thread that owns the state. It applies log entries in order and publishes the results, and never waits
//! for a reader.

use std::sync::Arc;

use orc_domain::{Applied, Effect, Entry, Outcome, Recorded, State};
use orc_runtime::{BackgroundThread, simulation};
use tokio::sync::{mpsc, oneshot};

use super::{
    disk::StateDisk,
    encoder::{Changes, Encoder},
    guard::PanicGuard,
    load::Loaded,
    published::Published,
};
use crate::{
    codec::{Gone, Unpacked},
    error::{FatalHandler, ReadError},
    types::{BatchOutcome, LogId, Membership, StoredMembership},
};

/// The capacity of the job queue. Callers wait when the queue is full.
pub(super) const JOBS_MAX: usize = 256;

/// A decoded log entry.
pub struct Record {
    pub id: LogId,
    pub content: Content,
}

pub enum Content {
    Blank,
    Batch(Unpacked),
    Membership(Membership),
}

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
    Apply(Vec<Record>, oneshot::Sender<Vec<BatchOutcome>>),
    Inspect(Inspection),
    ReportPosition(oneshot::Sender<AppliedPosition>),
    /// Return the changes made since they were last taken.
    TakeChanges(oneshot::Sender<Changes>),
    /// Switch to the state of an installed snapshot, and return the encoder for its database.
    Replace(Arc<StateDisk>, oneshot::Sender<Result<Encoder, ReadError>>),
}

/// The results of one log entry.
pub(super) struct ApplyResult {
    pub outcomes: Vec<Outcome>,
    pub new_events: Vec<Arc<Recorded>>,
    pub effects: Vec<Effect>,
}

/// Applies the proposals of a log entry to a state.
pub(super) fn apply_entry(state: &mut State, id: LogId, content: Content) -> ApplyResult {
    let known = state.journal.events.len();
    let (mut outcomes, mut effects) = (Vec::new(), Vec::new());
    if let Content::Batch(Unpacked { proposed_at, proposals }) = content {
        outcomes.reserve_exact(proposals.len());
        for proposal in proposals {
            let entry = Entry { rev: id.index, proposed_at, proposal };
            let Applied { outcome, effects: new } = orc_domain::apply(state, &entry);
            effects.extend(new);
            outcomes.push(outcome);
        }
    }
    ApplyResult { outcomes, new_events: state.journal.events[known..].to_vec(), effects }
}

pub struct Applier {
    pub state: State,
    pub applied_position: AppliedPosition,
    pub published: Arc<Published>,
    pub fatal: FatalHandler,
}

impl Applier {
    /// The thread ends when every sender is dropped.
    pub fn start(self) -> std::io::Result<(mpsc::Sender<Job>, BackgroundThread)> {
        let (jobs, waiting) = mpsc::channel(JOBS_MAX);
        let thread = BackgroundThread::start("orc-apply", self.run(waiting))?;
        Ok((jobs, thread))
    }

    async fn run(mut self, mut waiting: mpsc::Receiver<Job>) {
        let _guard = PanicGuard::new("apply", self.fatal.clone());
        // Callers may have stopped waiting, so failed sends are ignored.
        while let Some(job) = waiting.recv().await {
            match job {
                Job::Apply(records, answer) => {
                    let outcomes = records.into_iter().map(|record| self.apply(record)).collect();
                    let _ = answer.send(outcomes);
                }
                Job::Inspect(inspection) => inspection(&self.state),
                Job::ReportPosition(answer) => {
                    let _ = answer.send(self.applied_position.clone());
                }
                Job::TakeChanges(answer) => {
                    let _ = answer.send(Changes::take(&mut self.state, self.applied_position.clone()));
                }
                Job::Replace(disk, done) => {
                    let replaced = self.replace(&disk);
                    let has_state = replaced.is_ok();
                    let _ = done.send(replaced);
                    if !has_state {
                        return;
                    }
                }
            }
        }
    }

    fn apply(&mut self, record: Record) -> BatchOutcome {
        let Record { id, content } = record;
        if let Content::Membership(membership) = &content {
            self.applied_position.change(StoredMembership::new(Some(id), membership.clone()));
        }
        let ApplyResult { outcomes, new_events, effects } = apply_entry(&mut self.state, id, content);
        self.applied_position.applied = Some(id);
        simulation::applied(id.index, (id.leader_id.term, id.leader_id.node_id));
        self.published.publish(&mut self.state, id, &new_events, effects);
        BatchOutcome(outcomes)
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
