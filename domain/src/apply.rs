//! Applies one log entry: advances the clock, turns the command into events, and applies those events to the
//! state. An event may require further decisions, called follow-ups, which are processed until none is left.
//! The result is the same on every node.

use alloc::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    vec::Vec,
};

use crate::{
    command::{
        Command, Entry, Idempotency,
        access::{AccessCommand, NewToken},
        answer::{Answer, Outcome},
        description::Target,
        rejection::Rejection,
    },
    decide::{
        absence::reassign,
        assign::{admit, assign, suspend_idle},
        caller::{decide_by, identify},
        decide, deliver, due, follow,
        hiding::{hide_in_events, hide_in_title},
        live_duplicate, mailbox,
        partial::await_step_outputs,
        stalled::release_slot,
    },
    effect::Effect,
    event::{Event, Recorded},
    evolve::{access::store_secret, evolve},
    model::{
        audit::Author,
        ids::{RunId, Token},
        message::{MessageCommand, MessageEvent},
        run::RunStatus,
        task::TaskStatus,
        workflow::WorkflowEvent,
    },
    react::{FollowUp, effects_of, react},
    rules::{RuleChange, Rules},
    state::{AnswerRecord, State},
};

/// The maximum number of deadlines that one `AdvanceTime` command handles. The rest wait for the next
/// command.
const DUE_MAX: usize = 256;

/// How many fencing tokens to skip after a restore from a backup, so that no token is issued twice. The old
/// cluster cannot have issued this many tokens since the backup. Skipping them is a safeguard: the command's
/// `token_min` comes from a clock and could be too low.
const TOKENS_SKIPPED: u64 = 1 << 32;

/// The result of applying one entry. The entry's events are appended to [`State::journal`].
#[derive(Debug)]
pub struct Applied {
    pub outcome: Outcome,
    pub effects: Vec<Effect>,
}

/// Applies one entry, including everything that follows from it.
pub fn apply(state: &mut State, entry: &Entry) -> Applied {
    state.meta.rev = entry.rev;
    state.meta.now = state.meta.now.max(entry.proposed_at);
    state.answers.expire(state.meta.now);
    let author = match identify(state, &entry.proposal.command) {
        Ok(author) => author,
        Err(rejection) => return rejected(entry, rejection),
    };
    let given = entry.proposal.idempotency;
    let owner = author.as_ref().filter(|_| state.rules() >= Rules::V5).map(Author::key_owner);
    let owned = given.map(|given| owner.map_or(given, |owner| given.owned_by(owner)));
    // The first call may have had no owner: it came before an upgrade, or before its sender had a token.
    let unowned = || state.earlier_outcome(&owner.and(given)?);
    if let Some(outcome) = owned.and_then(|owned| replay(state, owned)).or_else(unowned) {
        return Applied { outcome, effects: Vec::new() };
    }
    let (command, seq_before) = (entry.proposal.command.inner(), state.meta.seq);
    let duplicate = match command {
        Command::CreateRun(create) => live_duplicate(state, create),
        _ => None,
    };
    let decided = match &author {
        Some(author) => decide_by(state, command, author),
        None => decide(state, command),
    };
    let events = match decided {
        Ok(events) => events,
        Err(rejection) => return rejected(entry, rejection),
    };
    write_without_event(state, command, author.as_ref());
    let first = state.journal.events.len();
    let mut transition = Transition::new(state);
    transition.record(events);
    transition.settle();
    if *command == Command::AdvanceTime {
        transition.advance();
    }
    let answer = answer(transition.state, command, duplicate, first, seq_before);
    // The audit event comes after the answer, which counts any event as a change.
    if author.is_some()
        && let Some(fact) = command.audit(transition.state, duplicate)
    {
        transition.record(alloc::vec![fact.by(author)]);
    }
    let effects = transition.effects;
    hide_in_events(state, first);
    if let Some(idempotency) = owned {
        store_answer(state, idempotency, answer.clone());
    }
    Applied { outcome: Outcome { rev: entry.rev, replayed: false, result: Ok(answer) }, effects }
}

fn rejected(entry: &Entry, rejection: Rejection) -> Applied {
    Applied {
        outcome: Outcome { rev: entry.rev, replayed: false, result: Err(rejection) },
        effects: Vec::new(),
    }
}

/// Performs the only writes that change the state without an event. They depend only on the command and
/// the state, so all nodes still agree.
fn write_without_event(state: &mut State, command: &Command, by: Option<&Author>) {
    match command {
        Command::Access(command) => store_secret(state, command, by),
        Command::Repository(command) => crate::evolve::repository::store_credentials(state, command),
        // The token counter must be raised before the command's follow-ups issue new tokens. This change
        // records no event. An extra event would shift the later sequence numbers when an existing log is
        // replayed.
        Command::StartFromBackup { token_min } => {
            state.meta.token = (*token_min).max(Token(state.meta.token.0 + TOKENS_SKIPPED));
            crate::evolve::key::skip_numbers(state);
            crate::evolve::access::mark_restored_settings(state);
            crate::evolve::lost_work::mark_all(state);
        }
        // A cancel also records `RunResumed`, but allows no repeat.
        Command::ResumeRun { run } => crate::evolve::lost_work::allow_repeat(state, *run),
        // No event is recorded when the leader's event cursor moves. Otherwise, every move would create
        // another event to process, and the cursor would never catch up.
        Command::FollowEvents { upto, .. } => state.meta.followed = state.meta.followed.max(*upto),
        _ => {}
    }
}

fn replay(state: &State, idempotency: Idempotency) -> Option<Outcome> {
    let known = state.answers.get(&idempotency.key)?;
    if known.idempotency.request == idempotency.request {
        return Some(Outcome { rev: known.rev, replayed: true, result: Ok(known.answer) });
    }
    Some(Outcome { rev: state.meta.rev, replayed: false, result: Err(Rejection::IdempotencyKeyReused) })
}

fn store_answer(state: &mut State, idempotency: Idempotency, answer: Answer) {
    let record = AnswerRecord { idempotency, rev: state.meta.rev, at: state.meta.now, answer };
    state.answers.insert(&record);
    state.journal.answers.push(record);
}

struct Transition<'a> {
    state: &'a mut State,
    effects: Vec<Effect>,
    follow_ups: VecDeque<FollowUp>,
    /// The runs with waiting signals in which something has happened.
    mailboxes: BTreeSet<RunId>,
}

impl<'a> Transition<'a> {
    fn new(state: &'a mut State) -> Self {
        Transition { state, effects: Vec::new(), follow_ups: VecDeque::new(), mailboxes: BTreeSet::new() }
    }

    fn has_mail(&self) -> bool {
        !self.state.indexes.subsets.with_mail.is_empty() && self.state.has(RuleChange::SignalsAreKept)
    }

    fn record(&mut self, events: Vec<Event>) {
        let mut events = events.into_iter();
        while let Some(event) = events.next() {
            if self.has_mail() {
                self.record(mailbox::before_end(self.state, &event));
            }
            let mut event = await_step_outputs(self.state, event, events.as_slice());
            hide_in_title(self.state, &mut event);
            self.effects.extend(effects_of(self.state, &event));
            evolve(self.state, &event);
            self.follow_ups.extend(event.wakes_run().map(FollowUp::ContinueRun));
            self.follow_ups.extend(crate::react::check_repeat(self.state, &event));
            self.follow_ups.extend(react(self.state, &event));
            if self.has_mail() {
                let run = event.run().and_then(|run| self.state.runs.get(&run));
                let around = run.into_iter().flat_map(|run| self.state.with_ancestors(run)).map(|run| run.id);
                self.mailboxes
                    .extend(around.filter(|run| self.state.indexes.subsets.with_mail.contains(run)));
            }
            let meta = &mut self.state.meta;
            meta.seq += 1;
            let recorded = Recorded { seq: meta.seq, rev: meta.rev, at: meta.now, event };
            self.state.journal.events.push(Arc::new(recorded));
        }
    }

    /// Processes follow-ups and starts queued work wherever there is free capacity. Repeats until there are
    /// no new events.
    fn settle(&mut self) {
        loop {
            while let Some(follow_up) = self.follow_ups.pop_front() {
                let events = follow(self.state, &follow_up);
                self.record(events);
            }
            if let Some(run) = self.mailboxes.pop_first() {
                self.record(mailbox::deliver(self.state, run));
                continue;
            }
            let restarted = crate::decide::job::restart::next(self.state);
            if !restarted.is_empty() {
                self.record(restarted);
                continue;
            }
            let next = admit(self.state).or_else(|| suspend_idle(self.state)).or_else(|| assign(self.state));
            let next = next.or_else(|| deliver(self.state));
            let released = release_slot(self.state, next.as_ref());
            let lost = reassign(self.state, next.as_ref());
            match next {
                _ if !lost.is_empty() => self.record(lost),
                _ if !released.is_empty() => self.record(released),
                Some(event) => self.record(alloc::vec![event]),
                None => return,
            }
        }
    }

    fn advance(&mut self) {
        for _ in 0..DUE_MAX {
            let Some(events) = due(self.state) else { return };
            self.record(events);
            self.settle();
        }
    }
}

/// Returns how many items the event changed. These numbers add up to `Answer::Count`.
fn affected(event: &Event) -> usize {
    match event {
        Event::StateChanged(_) | Event::Message(MessageEvent::Requeued(_)) => 1,
        Event::Message(MessageEvent::Dropped { messages, overflow: false }) => messages.len(),
        Event::DeadTasksDropped { tasks, overflow: false } => tasks.len(),
        _ => 0,
    }
}

/// Builds the answer to an accepted command. If a `CreateRun` was deduplicated, `duplicate` is the existing
/// run. The command's events begin at index `first` of the journal, and their sequence numbers are above
/// `seq_before`.
#[expect(clippy::too_many_lines, reason = "a table: one entry for each kind of answer")]
fn answer(
    state: &State,
    command: &Command,
    duplicate: Option<RunId>,
    first: usize,
    seq_before: u64,
) -> Answer {
    let run_answer = |id| {
        let status = state.runs.latest(&id).map_or(RunStatus::Completed, |run| run.status);
        Answer::Run { id, status }
    };
    let task_status = |id| state.tasks.latest(id).map_or(TaskStatus::Completed, |task| task.status);
    let version = |version: Option<u64>| Answer::Version {
        version: version.unwrap_or(0),
        made: state.meta.seq > seq_before,
    };
    let workflow_version = |name| state.workflows.get(name).map(|workflow| workflow.version);
    let schedule_version = |id| state.schedules.get(id).map(|schedule| schedule.version);
    match command {
        Command::CreateRun(create) => run_answer(duplicate.unwrap_or(create.id)),
        Command::TriggerSchedule { run, .. }
        | Command::TriggerTitledSchedule { run, .. }
        | Command::TriggerLabelledSchedule { run, .. } => run_answer(*run),
        Command::CreateTasks { tasks } => {
            Answer::Tasks(tasks.iter().map(|task| (task.id, task_status(&task.id))).collect())
        }
        Command::CancelTask { task, .. } | Command::SetTaskPriority { task, .. } => {
            Answer::Tasks(alloc::vec![(*task, task_status(task))])
        }
        Command::SetState { key, .. } => {
            Answer::Key { version: state.keys.get(key).map_or(0, |record| record.version) }
        }
        Command::Transact(transaction) => {
            let version = |key| state.keys.get(key).map_or(0, |record| record.version);
            Answer::Keys(transaction.writes.iter().map(|write| version(&write.key)).collect())
        }
        Command::CreateSnapshot(new) => Answer::Snapshot(new.id),
        Command::Message(MessageCommand::Send(new)) => {
            Answer::Messages(new.iter().map(|message| (message.id, message.component.clone())).collect())
        }
        Command::RestoreSnapshot(_)
        | Command::DropDeadTasks { .. }
        | Command::Message(MessageCommand::Requeue(_) | MessageCommand::Drop(_)) => {
            let affected = state.journal.events[first..].iter().map(|recorded| affected(&recorded.event));
            Answer::Count(u32::try_from(affected.sum::<usize>()).unwrap_or(u32::MAX))
        }
        Command::ConnectComponent { component, session, .. } => {
            Answer::Session { component: component.clone(), session: *session }
        }
        Command::OpenSession(open) => {
            Answer::Session { component: open.component.clone(), session: open.session }
        }
        // Answer with the component's current session, which may be newer than the session in the command.
        Command::ReconnectComponent { component, session, .. } => {
            let current = state.components.get(component).and_then(|known| known.session.as_ref());
            let session = current.map_or(*session, |current| current.id);
            Answer::Session { component: component.clone(), session }
        }
        Command::Access(command) => match &**command {
            AccessCommand::AddToken(NewToken { id, .. })
            | AccessCommand::AddSession { id, .. }
            | AccessCommand::AddInvite { id, .. } => Answer::Token(*id),
            AccessCommand::SetSecret { name, .. } | AccessCommand::SetScopedSecret { name, .. } => {
                version(state.secrets.get(name).map(|secret| secret.version))
            }
            _ => Answer::Done,
        },
        Command::ApplyWorkflow(apply) => version(workflow_version(&apply.name)),
        Command::ApplyLabelledWorkflow { apply, .. } => {
            let is_applied = |event: &Event| matches!(event, Event::Workflow(WorkflowEvent::Applied { .. }));
            let made = state.journal.events[first..].iter().any(|recorded| is_applied(&recorded.event));
            Answer::Version { version: workflow_version(&apply.name).unwrap_or(0), made }
        }
        Command::PauseWorkflow { name } | Command::ResumeWorkflow { name } => version(workflow_version(name)),
        Command::SetSchedule { spec, .. } => version(schedule_version(&spec.id)),
        Command::PauseSchedule { schedule } | Command::ResumeSchedule { schedule } => {
            version(schedule_version(schedule))
        }
        Command::DeleteEnded(_) => Answer::Done,
        _ => match command.describe().target {
            Target::Run(run) => run_answer(run),
            Target::Cluster | Target::Named { .. } => Answer::Done,
        },
    }
}

/// Simulates a bug in the rules by recording arbitrary events and processing their follow-ups.
#[cfg(test)]
pub(crate) fn record_events_of_broken_rule(state: &mut State, events: Vec<Event>) {
    let mut transition = Transition::new(state);
    transition.record(events);
    transition.settle();
}
