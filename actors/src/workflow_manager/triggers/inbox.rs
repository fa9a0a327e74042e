//! Finds events for the steps that wait with `since: run`. Each step reads the event log from the start of
//! its run, and takes the oldest event that its filter accepts and that the run has not taken yet.
//!
//! The state machine hands out each event once. The positions in this file only save work, so a new leader
//! simply searches again. Searches run beside the triggers and do not delay them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::{StreamExt, TryStreamExt, stream};
use orc_domain::{
    Command, Event, EventPage, Failure, Json, Recorded, RunId, StepIx, StepKind, StepStatus, Text, Unreadable,
};
use orc_workflow::{expression::RunAncestry, pattern::Pattern};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::sleep};
use tracing::warn;

use super::{IN_FLIGHT_MAX, Leader, PAUSE_MIN, index::has_type, waits::answer};
use crate::Compacted;

/// The maximum number of concurrent searches.
const SEARCHES_MAX: usize = 16;
/// The maximum number of matching events and bytes that one search reads.
const PAGE_EVENTS: usize = 64;
const PAGE_BYTES: usize = 1 << 20;

type StepId = (RunId, StepIx);
/// The run that owns an inbox, and an event type or pattern.
type TopicId = (RunId, Text);
/// A step, and the sequence number and the output of an event that it accepts.
type Offer = (StepId, u64, Result<Json, Failure>);

#[derive(Default)]
pub(super) struct Inboxes {
    positions: Mutex<Positions>,
    has_work: Notify,
}

#[derive(Default)]
struct Positions {
    /// A topic remains until its run ends, so that the next round of a loop can begin at its `floor`.
    topics: BTreeMap<RunId, BTreeMap<Text, Topic>>,
    topic_of: BTreeMap<StepId, TopicId>,
    /// The topics with steps that have events to read.
    behind: BTreeSet<TopicId>,
}

/// The steps of one run that wait for the same type of event.
struct Topic {
    /// All matching events up to this sequence number are taken.
    floor: u64,
    /// The `releases` of the inbox for which `floor` is valid.
    releases: u64,
    steps: BTreeMap<StepId, Position>,
}

#[derive(Clone, Copy)]
struct Position {
    /// No event up to this sequence number is for the step.
    read: u64,
    /// The sequence number of the latest event that may be for the step.
    wanted: u64,
    /// The oldest event that the step has accepted in its latest search.
    offered: Option<u64>,
}

impl Position {
    fn is_behind(&self) -> bool {
        self.read < self.wanted
    }
}

impl Positions {
    fn topic(&mut self, (owner, kind): &TopicId) -> Option<&mut Topic> {
        self.topics.get_mut(owner)?.get_mut(kind)
    }

    fn remove(&mut self, step: &StepId) {
        if let Some(topic) = self.topic_of.remove(step).and_then(|id| self.topic(&id)) {
            topic.steps.remove(step);
        }
    }
}

impl Inboxes {
    /// Tracks the steps that begin or stop waiting.
    pub(super) fn update(&self, leader: &Leader, event: &Event) {
        match event {
            Event::EventAwaited { run, step, .. } => self.add(leader, (*run, *step)),
            Event::StepEnded { run, step, .. } => self.positions.lock().remove(&(*run, *step)),
            Event::RunEnded { run, .. } => drop(self.positions.lock().topics.remove(run)),
            _ => {}
        }
    }

    /// Begins the search for a waiting step, if the step has `since: run`.
    pub(super) fn add(&self, leader: &Leader, step: StepId) {
        let Some(family) = waiting(leader, step) else { return };
        let defined = &family.definition.block(family.runs[0].block)[usize::from(step.1)];
        let owner = &family.runs[family.runs.len() - 1];
        let (StepKind::Event { kind, .. }, Some(inbox), true) =
            (&defined.kind, &owner.inbox, defined.options.since_run)
        else {
            return;
        };
        let mut positions = self.positions.lock();
        let topic = positions.topics.entry(owner.id).or_default().entry(kind.clone());
        let topic = topic.or_insert(Topic { floor: inbox.since, releases: 0, steps: BTreeMap::new() });
        if topic.releases != inbox.releases {
            (topic.floor, topic.releases) = (inbox.since, inbox.releases);
        }
        topic
            .steps
            .insert(step, Position { read: topic.floor, wanted: leader.state.last_seq(), offered: None });
        positions.topic_of.insert(step, (owner.id, kind.clone()));
        positions.behind.insert((owner.id, kind.clone()));
        self.has_work.notify_one();
    }

    /// Notes an event of the type that a step waits for. Returns false if the step does not have `since:
    /// run`.
    pub(super) fn wake(&self, step: StepId, seq: u64) -> bool {
        let mut positions = self.positions.lock();
        let Some(id) = positions.topic_of.get(&step).cloned() else { return false };
        if let Some(position) = positions.topic(&id).and_then(|topic| topic.steps.get_mut(&step)) {
            // Matching events are noted in order, so the events in between need not be read.
            if !position.is_behind() {
                position.read = position.read.max(seq - 1);
            }
            position.wanted = position.wanted.max(seq);
            positions.behind.insert(id);
            self.has_work.notify_one();
        }
        true
    }

    /// Delivers events until this node loses the leadership.
    pub(super) async fn serve(&self, leader: &Leader) -> Result<(), Unreadable> {
        loop {
            let behind = std::mem::take(&mut self.positions.lock().behind);
            if behind.is_empty() {
                self.has_work.notified().await;
            }
            let searches = stream::iter(behind).map(|id| self.search(leader, id));
            searches.buffer_unordered(SEARCHES_MAX).try_collect::<()>().await?;
        }
    }

    /// Reads one page of events for the steps of a topic, and delivers the events that they accept.
    async fn search(&self, leader: &Leader, id: TopicId) -> Result<(), Unreadable> {
        let releases = self.positions.lock().topic(&id).map(|topic| topic.releases);
        let steps = self.steps_behind(&id);
        let Some(after) = steps.iter().map(|(_, read)| *read).min() else { return Ok(()) };
        let Some(page) = untaken(leader, &id, after, page_length(leader, &steps)).await? else {
            return Ok(());
        };
        let (mut deliveries, mut is_deferred) = (Vec::new(), false);
        let offers = distribute(leader, &steps, &page.events).await;
        self.note_offers(&id, &offers);
        for ((run, step), seq, event) in offers {
            match self.may_take(leader, (run, step), seq).await? {
                true => deliveries.push(Command::DeliverEvent { run, step, seq, event }),
                false => is_deferred = true,
            }
        }
        let deliveries = stream::iter(deliveries);
        let outcomes = deliveries.map(|command| leader.propose_until_decided(None, command));
        let outcomes: Vec<_> = outcomes.buffered(IN_FLIGHT_MAX).try_collect().await?;
        // After a rejection, the step needs another event or the event needs another step.
        let is_settled = !is_deferred && outcomes.iter().all(|outcome| outcome.result.is_ok());
        if !is_settled || page.upto == after {
            sleep(PAUSE_MIN).await;
        }
        let mut positions = self.positions.lock();
        let Some(topic) = positions.topic(&id) else { return Ok(()) };
        if after <= topic.floor && releases == Some(topic.releases) {
            topic.floor = topic.floor.max(page.events.first().map_or(page.upto, |first| first.seq - 1));
        }
        for (step, _) in steps.iter().filter(|_| is_settled) {
            topic.steps.entry(*step).and_modify(|position| position.read = position.read.max(page.upto));
        }
        if topic.steps.values().any(Position::is_behind) {
            positions.behind.insert(id);
        }
        Ok(())
    }

    fn note_offers(&self, id: &TopicId, offers: &[Offer]) {
        for (step, position) in self.positions.lock().topic(id).into_iter().flat_map(|topic| &mut topic.steps)
        {
            position.offered = offers.iter().find(|offer| offer.0 == *step).map(|offer| offer.1);
        }
    }

    /// Whether no rival in a join can have an older event than `seq`. The rivals that may have one search for it.
    async fn may_take(&self, leader: &Leader, step: StepId, seq: u64) -> Result<bool, Unreadable> {
        let definition = leader.state.run(&step.0).and_then(|run| leader.state.definition(&run.definition));
        if !definition
            .is_some_and(|definition| definition.all_steps().any(|step| step.options.join.is_some()))
        {
            return Ok(true);
        }
        let rivals =
            leader.state.archive().inspect(move |state| state.rivals_for_event(step.0, step.1)).await?;
        let Some(rivals) = rivals else { return Ok(false) };
        let (mut positions, mut is_oldest) = (self.positions.lock(), true);
        let own_topic = positions.topic_of.get(&step).cloned();
        for rival in rivals {
            let Some(id) = positions.topic_of.get(&rival).cloned() else { return Ok(false) };
            let Some(position) = positions.topic(&id).and_then(|topic| topic.steps.get_mut(&rival)) else {
                continue;
            };
            position.wanted = position.wanted.max(seq - 1);
            // The steps of one topic have just been offered the same events.
            let unknown = if own_topic.as_ref() == Some(&id) { seq } else { position.read + 1 };
            if position.is_behind() && position.offered.unwrap_or(unknown) < seq {
                is_oldest = false;
                positions.behind.insert(id);
            }
        }
        Ok(is_oldest)
    }

    /// The steps that have events to read, with their positions. Steps of older child runs come first.
    fn steps_behind(&self, id: &TopicId) -> Vec<(StepId, u64)> {
        let mut positions = self.positions.lock();
        let steps = positions.topic(id).into_iter().flat_map(|topic| &topic.steps);
        steps
            .filter(|(_, position)| position.is_behind())
            .map(|(step, position)| (*step, position.read))
            .collect()
    }
}

/// Loads the run of a step, if the step is still waiting.
fn waiting(leader: &Leader, (run, step): StepId) -> Option<RunAncestry> {
    leader.family(run).filter(|family| family.runs[0].steps[usize::from(step)].status == StepStatus::Waiting)
}

/// How many events to read for these steps. A step without a filter needs only one.
fn page_length(leader: &Leader, steps: &[(StepId, u64)]) -> usize {
    let has_filter = |(step, _): &(StepId, u64)| {
        waiting(leader, *step).is_some_and(|family| {
            let defined = &family.definition.block(family.runs[0].block)[usize::from(step.1)];
            matches!(defined.kind, StepKind::Event { filter: Some(_), .. })
        })
    };
    if steps.len() >= PAGE_EVENTS || steps.iter().any(has_filter) { PAGE_EVENTS } else { steps.len() }
}

/// Reads the next events of a topic that the run has not taken. Returns `None` if the run has ended.
async fn untaken(
    leader: &Leader,
    (owner, kind): &TopicId,
    after: u64,
    limit: usize,
) -> Result<Option<EventPage>, Unreadable> {
    let (Some(run), Ok(pattern)) = (leader.state.run(owner), kind.parse::<Pattern>()) else {
        return Ok(None);
    };
    let (kind, state) = (kind.clone(), leader.state.clone());
    let is_offered = move |recorded: &Recorded| {
        has_type(&*state, &recorded.event, &kind, &pattern)
            && run.inbox.as_ref().is_some_and(|inbox| inbox.offers(recorded.seq))
    };
    match leader.state.events_within(after, limit, PAGE_BYTES, Box::new(is_offered)).await? {
        Ok(page) => Ok(Some(page)),
        Err(Compacted { first_seq }) => {
            warn!(run = %owner, first_seq, "a run is older than the stored events: its steps miss earlier ones");
            Ok(Some(EventPage { events: Vec::new(), upto: first_seq.saturating_sub(1), more: true }))
        }
    }
}

/// Gives each step the oldest event that it accepts and that no earlier step has received.
async fn distribute(leader: &Leader, steps: &[(StepId, u64)], events: &[Arc<Recorded>]) -> Vec<Offer> {
    let render = leader.state.renderer(events).await;
    let mut left: Vec<_> = events.iter().map(|event| (event.seq, render(event))).collect();
    let mut offers = Vec::new();
    for &((run, step), read) in steps {
        if left.is_empty() {
            break;
        }
        // Thousands of filters must not block the thread.
        tokio::task::yield_now().await;
        let Some(family) = waiting(leader, (run, step)) else { continue };
        let mut unread = left.iter().filter(|(seq, _)| *seq > read);
        if let Some((seq, event)) =
            unread.find_map(|(seq, event)| Some((*seq, answer(&family, step, event)?)))
        {
            if event.is_ok() {
                left.retain(|(other, _)| *other != seq);
            }
            offers.push(((run, step), seq, event));
        }
    }
    offers
}
