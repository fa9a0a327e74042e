//! Follows the event log on the leader, starts runs for event triggers, and passes events to waiting steps. A
//! new leader resumes this work from the state and the stored events. Repeated proposals take effect only
//! once. See docs/internals/decisions/014.

mod chain;
mod inbox;
mod index;
mod order;
mod progress;
mod starts;
mod waiters;
mod waits;

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::{
    StreamExt,
    stream::{self, FuturesOrdered},
};
use orc_domain::{
    Command, EventCursor, Idempotency, Outcome, Proposal, Recorded, RuleChange, State, Unreadable,
};
use tokio::{
    sync::broadcast::error::RecvError,
    task::coop::consume_budget,
    time::{Instant, sleep, sleep_until},
};
use tracing::warn;

use crate::{Compacted, Events, ProposerHandle, TriggerSource};
use inbox::Inboxes;
use index::{Candidate, Reaction, TriggerIndex};
use progress::Progress;

/// The maximum number of events and bytes to read at a time when catching up.
const PAGE_EVENTS: usize = 1_024;
const PAGE_BYTES: usize = 4 << 20;
/// The maximum number of reactions that are evaluated concurrently. A reaction starts a run or wakes a step
/// in response to an event. The same limit applies to pending proposals.
const IN_FLIGHT_MAX: usize = 64;
/// The delay before a proposal or a search is repeated.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The delay before a failed read of the state is retried.
const PAUSE_READ: Duration = Duration::from_secs(1);

/// The leader's access to the cluster.
struct Leader {
    state: Arc<dyn TriggerSource>,
    proposer: ProposerHandle,
    /// The lost cluster may have handled the events before this one.
    restore_seq: OnceLock<u64>,
    /// The number of the last event that has been handled.
    followed_seq: Arc<AtomicU64>,
}

/// Follows the event log until the node stops. The caller drops the future when the leadership ends.
pub async fn follow(state: Arc<dyn TriggerSource>, proposer: ProposerHandle, followed_seq: Arc<AtomicU64>) {
    let leader = Leader { state, proposer, restore_seq: OnceLock::new(), followed_seq };
    while let Err(Unreadable::Failed(error)) = leader.follow().await {
        warn!(%error, "events cannot be read now: the runs that they trigger start later");
        sleep(PAUSE_READ).await;
    }
}

impl Leader {
    async fn follow(&self) -> Result<(), Unreadable> {
        // Subscribe before reading the state, so that no event is missed.
        let live_events = self.state.events();
        let inboxes = Inboxes::default();
        let mut follower = Follower::begin(self, &inboxes).await?;
        tokio::select! {
            stopped = follower.run(live_events) => stopped,
            stopped = inboxes.serve(self) => stopped,
        }
    }

    async fn propose_until_decided(
        &self,
        idempotency: Option<Idempotency>,
        command: Command,
    ) -> Result<Outcome, Unreadable> {
        self.proposer.decide(Proposal { command, idempotency }, || true).await.ok_or(Unreadable::Stopped)
    }
}

/// Reads the event log and reacts to its events while this node is the leader. Despite its name, it is not a
/// Raft follower.
struct Follower<'a> {
    leader: &'a Leader,
    inboxes: &'a Inboxes,
    index: TriggerIndex,
    progress: Progress,
}

impl<'a> Follower<'a> {
    /// Resumes reading at the cursor in the replicated state, which marks the last handled event. The cursor
    /// advances only while a trigger or a waiting step exists, so it can be far behind. If there are no
    /// triggers, events are skipped up to the first one that a waiting step could receive.
    async fn begin(leader: &'a Leader, inboxes: &'a Inboxes) -> Result<Self, Unreadable> {
        let following = leader.state.archive().inspect(State::following).await?;
        let (followed, last) = (following.followed, following.last);
        let index = TriggerIndex::at(leader, followed.rev, &following.awaited).await?;
        let since = following.awaited.iter().map(|awaited| awaited.wait.since).min();
        let progress = if index.has_triggers() || TriggerIndex::any_now(leader).await? {
            if leader.state.rules().has(RuleChange::RestoresPauseRepeats)
                && let Some(seq) = leader.state.restore_seq(followed.seq).await?
            {
                leader.restore_seq.get_or_init(|| seq);
            }
            Progress::at_entry_end(followed, followed)
        } else if let Some(first) = since.filter(|since| *since > followed.seq) {
            Progress::inside_entry(followed, position_of(leader, first).await?)
        } else if since.is_some() {
            Progress::at_entry_end(followed, followed)
        } else {
            Progress::at_entry_end(followed, last)
        };
        for awaited in &following.awaited {
            inboxes.add(leader, (awaited.run, awaited.step));
            consume_budget().await;
        }
        Ok(Follower { leader, inboxes, index, progress })
    }

    async fn run(
        &mut self,
        mut live_events: tokio::sync::broadcast::Receiver<Events>,
    ) -> Result<(), Unreadable> {
        self.catch_up().await?;
        loop {
            self.leader.followed_seq.store(self.progress.at().seq, Ordering::Release);
            let due = self.progress.due(self.index.is_empty());
            tokio::select! {
                received = live_events.recv() => match received {
                    Ok(events) => self.on_events(&events).await?,
                    Err(RecvError::Lagged(_)) => self.catch_up().await?,
                    Err(RecvError::Closed) => return Err(Unreadable::Stopped),
                },
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => self.record_progress().await?,
            }
        }
    }

    /// Handles the events of whole log entries.
    async fn on_events(&mut self, events: &[Arc<Recorded>]) -> Result<(), Unreadable> {
        let (Some(first), Some(last)) = (events.first(), events.last()) else {
            return self.catch_up().await;
        };
        let next = self.progress.at().seq + 1;
        if first.seq > next {
            return self.catch_up().await;
        }
        if last.seq >= next {
            let handled = usize::try_from(next - first.seq).unwrap_or(events.len());
            self.process(&events[handled..]).await?;
            self.progress.mark_entry_end();
        }
        Ok(())
    }

    /// Reads and handles the stored events after the current position.
    async fn catch_up(&mut self) -> Result<(), Unreadable> {
        loop {
            match self
                .leader
                .state
                .events_within(self.progress.at().seq, PAGE_EVENTS, PAGE_BYTES, Box::new(|_| true))
                .await?
            {
                Ok(page) => {
                    self.process(&page.events).await?;
                    if !page.more {
                        self.progress.mark_entry_end();
                        return Ok(());
                    }
                }
                Err(Compacted { first_seq }) => self.jump_to(first_seq).await?,
            }
            if self.progress.due(self.index.is_empty()).is_some_and(|due| due <= Instant::now()) {
                self.record_progress().await?;
            }
        }
    }

    /// Continues at the oldest stored event, because the earlier events were deleted.
    async fn jump_to(&mut self, first_seq: u64) -> Result<(), Unreadable> {
        let following = self.leader.state.archive().inspect(State::following).await?;
        let seq = first_seq.saturating_sub(1);
        let rev = match self.leader.state.events_within(seq, 1, usize::MAX, Box::new(|_| true)).await? {
            Ok(page) => page.events.first().map_or(following.last.rev, |first| first.rev.saturating_sub(1)),
            // The event `first_seq` has been deleted in the meantime, too. The caller's next read will report
            // the new oldest event.
            Err(Compacted { .. }) => return Ok(()),
        };
        let lost = seq.saturating_sub(self.progress.at().seq);
        self.index = TriggerIndex::at(self.leader, rev, &following.awaited).await?;
        for awaited in &following.awaited {
            self.inboxes.add(self.leader, (awaited.run, awaited.step));
            consume_budget().await;
        }
        if !self.index.is_empty() {
            warn!(
                lost,
                first_seq, "events were deleted before their triggers were checked: they start no runs"
            );
        }
        self.progress.jump_to(EventCursor { seq, rev });
        Ok(())
    }

    async fn process(&mut self, events: &[Arc<Recorded>]) -> Result<(), Unreadable> {
        let mut found = Vec::new();
        for event in events {
            let toggled = self.index.update(self.leader, event).await?;
            self.inboxes.update(self.leader, &event.event);
            self.index.find(self.leader, event, &mut found).await?;
            self.progress.advance(event);
            if toggled {
                self.progress.record_soon();
            }
        }
        found.retain(|found| match found.reaction {
            Reaction::Wait { run, step } => !self.inboxes.wake((run, step), found.event.seq),
            Reaction::Event { .. } | Reaction::End { .. } => true,
        });
        if !found.is_empty() {
            self.propose_reactions(found).await?;
            self.progress.record_soon();
        }
        Ok(())
    }

    /// Proposes the reactions to events, in event order.
    async fn propose_reactions(&mut self, found: Vec<Candidate>) -> Result<(), Unreadable> {
        let events: Vec<Arc<Recorded>> = found.iter().map(|found| found.event.clone()).collect();
        let leader = self.leader;
        let render = &leader.state.renderer(&events).await;
        let planned = stream::iter(found).map(|Candidate { event, reaction }| async move {
            match reaction {
                Reaction::Event { target, position } => {
                    leader.start_by_event(&event, &target, position, render).await
                }
                Reaction::End { target, position, run } => {
                    leader.start_by_end(&event, &target, position, &run).await
                }
                Reaction::Wait { run, step } => Ok(leader.offer_event(&event, run, step, render)),
            }
        });
        // Filtering, reading from disk and proposing all happen concurrently, but proposals are queued in
        // event order.
        let mut planned = std::pin::pin!(planned.buffered(IN_FLIGHT_MAX));
        let mut enqueued = FuturesOrdered::new();
        while let Some(next) = planned.next().await {
            if enqueued.len() >= IN_FLIGHT_MAX
                && let Some(outcome) = enqueued.next().await
            {
                self.progress.skip(outcome?);
            }
            enqueued.push_back(leader.propose_in_order(next?).await?);
            // Filters that exclude the event never wait, and would keep the thread from its other work.
            consume_budget().await;
        }
        while let Some(outcome) = enqueued.next().await {
            self.progress.skip(outcome?);
        }
        Ok(())
    }

    /// Records the position of the last handled event in the replicated state. Also records any failures to
    /// start a triggered run.
    async fn record_progress(&mut self) -> Result<(), Unreadable> {
        let Some((upto, skipped)) = self.progress.take_unrecorded() else { return Ok(()) };
        for report in &skipped {
            let (workflow, trigger, seq, count) =
                (&report.workflow, &report.trigger, report.seq, report.count);
            warn!(%workflow, %trigger, seq, count, cause = report.cause.name(), detail = %report.detail,
                  "triggers started no runs");
        }
        let outcome =
            self.leader.propose_until_decided(None, Command::FollowEvents { upto, skipped }).await?;
        if let Err(rejection) = outcome.result {
            warn!(%rejection, "the position in the event log was not stored");
        }
        Ok(())
    }
}

/// Returns the position of an event. The log index is 0 if the event has been deleted.
async fn position_of(leader: &Leader, seq: u64) -> Result<EventCursor, Unreadable> {
    match leader.state.events_within(seq.saturating_sub(1), 1, usize::MAX, Box::new(|_| true)).await? {
        Ok(page) => Ok(EventCursor { seq, rev: page.events.first().map_or(0, |event| event.rev) }),
        Err(Compacted { .. }) => Ok(EventCursor { seq, rev: 0 }),
    }
}
