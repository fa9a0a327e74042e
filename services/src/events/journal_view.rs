//! The public names and data of the events about a task's journal. They leave out keys and values, which only the
//! journal's own route shows with its masks.

use orc_domain::{JournalChange, JournalEvent};

use crate::events::view::{EventContent, Names, deleted, of_task};

pub(super) fn kind(event: &JournalEvent) -> &'static str {
    let JournalEvent::Changed { change, .. } = event else { return "task.journalsReleased" };
    match change {
        JournalChange::Written(_) => "task.recorded",
        JournalChange::WaitEnded { .. } => "task.waitEnded",
        JournalChange::Dropped(_) => "task.waitsDropped",
        JournalChange::Parked { .. } | JournalChange::Diverged(_) | JournalChange::HeldBack => "task.parked",
        JournalChange::Stopping(_) => "task.cleaningUp",
    }
}

pub(super) fn describe(event: &JournalEvent, names: &dyn Names) -> EventContent {
    let (task, change) = match event {
        JournalEvent::Changed { task, change } => (of_task(*task, names), change),
        JournalEvent::Released(spans) => {
            return deleted("taskIds", &Vec::from_iter(spans.iter().map(|(_, span)| span.task)));
        }
    };
    task.and(|data| match change {
        JournalChange::Written(entries) => data.with("count", entries.len()),
        JournalChange::WaitEnded { number, .. } => data.with("entry", *number),
        JournalChange::Dropped(numbers) => data.with("count", numbers.len()),
        JournalChange::Parked { .. } | JournalChange::HeldBack => data,
        JournalChange::Diverged(_) => data.with("diverged", true),
        JournalChange::Stopping(stopping) => data.with("isOver", stopping.until.is_none()),
    })
}
