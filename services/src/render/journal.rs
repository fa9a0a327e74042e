//! The public form of a journal's entries, and of what a function waits for.

use orc_api::{ErrorBody, WaitingFor, codes, journal as wire};
use orc_domain::{Awaited, EntryKey, EntryKind, EntryState, JournalEntry, Step, TaskId, TaskJournal};

use super::{
    one_line,
    runs::{approval_view::ApprovalId, waiting_view::reason},
    time,
};

/// The most keys that an explanation names.
const NAMED_MAX: usize = 3;

/// `reader` is the task whose journal is shown. An earlier run may have written the entry.
pub fn entry(reader: TaskId, (writer, number): EntryKey, stored: &JournalEntry) -> wire::JournalEntry {
    let (name, at) = (&stored.name, time(stored.at));
    let mut shown = wire::JournalEntry::new(number, &*name.key, kind(name.kind), state(&stored.state), at);
    (shown.digest, shown.begun_after) = (name.digest.to_string(), name.begun_after);
    (shown.until, shown.earlier) = (stored.until.map(time), writer != reader);
    match &stored.state {
        EntryState::Completed(value) => shown.value = Some(one_line(value)),
        EntryState::Failed(failure) => shown.error = Some(ErrorBody::new(&*failure.code, &*failure.message)),
        EntryState::Cancelled(why) => shown.error = Some(ErrorBody::new(codes::CANCELLED, &**why)),
        EntryState::Waiting(Awaited::Call { run, .. }) => shown.run_id = Some(run.to_string()),
        EntryState::Waiting(Awaited::Question(question)) => {
            shown.approval_id =
                writer.step().map(|(run, step)| ApprovalId(run, step, Some(*question)).to_string());
        }
        EntryState::Waiting(Awaited::Timer | Awaited::Signal(_))
        | EntryState::Started
        | EntryState::TimedOut => {}
    }
    shown
}

fn kind(kind: EntryKind) -> wire::EntryKind {
    match kind {
        EntryKind::Step => wire::EntryKind::Step,
        EntryKind::Race => wire::EntryKind::Race,
        EntryKind::Sleep => wire::EntryKind::Sleep,
        EntryKind::Signal => wire::EntryKind::Signal,
        EntryKind::Call => wire::EntryKind::Call,
        EntryKind::Ask => wire::EntryKind::Ask,
        EntryKind::Restart => wire::EntryKind::Restart,
    }
}

pub fn state(state: &EntryState) -> wire::EntryState {
    match state {
        EntryState::Started => wire::EntryState::Started,
        EntryState::Waiting(_) => wire::EntryState::Waiting,
        EntryState::Completed(_) => wire::EntryState::Completed,
        EntryState::Failed(_) => wire::EntryState::Failed,
        EntryState::TimedOut => wire::EntryState::TimedOut,
        EntryState::Cancelled(_) => wire::EntryState::Cancelled,
    }
}

/// Whether the last worker of the step could not replay its journal.
pub fn has_diverged(step: &Step) -> bool {
    !step.status.is_terminal() && step.journal.as_ref().is_some_and(|journal| journal.divergence.is_some())
}

/// Explains a function whose run is paused for its code, or that is parked.
pub fn waiting_for(journal: &TaskJournal, is_paused: bool) -> Option<WaitingFor> {
    if let Some(failure) = journal.divergence.as_ref().filter(|_| is_paused) {
        let detail = format!("it needs code that fits its journal before it is resumed: {}", failure.message);
        return Some(reason("pause", detail));
    }
    let waits = Vec::from_iter(journal.open_waits().filter(|_| journal.is_parked));
    let word = match waits.first()?.awaited {
        Awaited::Timer => "timer",
        Awaited::Signal(_) => "signal",
        Awaited::Call { .. } => "children",
        Awaited::Question(_) => "approval",
    };
    let keys = Vec::from_iter(waits.iter().take(NAMED_MAX).map(|wait| format!("`{}`", wait.name.key)));
    let more = waits.len().checked_sub(NAMED_MAX).filter(|more| *more > 0);
    let more = more.map_or_else(String::new, |more| format!(" and {more} more"));
    let on = waits.iter().take(NAMED_MAX).filter_map(|wait| match &wait.awaited {
        Awaited::Signal(name) => Some(name.to_string()),
        Awaited::Call { run, .. } => Some(run.to_string()),
        Awaited::Timer | Awaited::Question(_) => None,
    });
    Some(WaitingFor {
        on: on.collect(),
        until: waits.iter().filter_map(|wait| wait.until).min().map(time),
        ..reason(word, format!("its function waits at {}{more}", keys.join(", ")))
    })
}
