//! Finds the journals of live tasks, and builds the commands that release those of deleted runs.

use orc_domain::{Command, JournalCommand, JournalSpan, Run, RunId, Step, TaskId, TaskJournal};

use super::Cluster;

/// The most entries that one command deletes.
const RELEASED_MAX: u32 = 10_000;

impl Cluster {
    /// Calls `look` with the journal of a live task, unless it is empty.
    pub fn look_at_journal<T>(&self, task: TaskId, look: impl FnOnce(&TaskJournal) -> T) -> Option<T> {
        match task.step() {
            Some((run, place)) => self.run(&run)?.steps.get(usize::from(place))?.journal.as_deref().map(look),
            None => self.task(&task)?.journal.as_deref().map(look),
        }
    }

    /// A copy of a live task's journal without its open waits, which a worker does not read.
    pub fn journal(&self, task: TaskId) -> Option<TaskJournal> {
        self.look_at_journal(task, |journal| TaskJournal {
            spans: journal.spans.clone(),
            length: journal.length,
            discarded: journal.discarded,
            stopping: journal.stopping.clone(),
            ..TaskJournal::default()
        })
    }
}

/// The entries that a run uses.
pub(super) fn spans_of(run: &Run) -> impl Iterator<Item = (RunId, JournalSpan)> + '_ {
    let journals = run.steps.iter().flat_map(Step::journals);
    journals.flat_map(|journal| &journal.spans).map(|span| (run.id, *span))
}

pub(super) fn releases(spans: Vec<(RunId, JournalSpan)>) -> Vec<Command> {
    let (mut parts, mut room) = (Vec::<Vec<_>>::new(), 0);
    for (run, span) in spans {
        for first in (span.first..=span.last).step_by(RELEASED_MAX as usize) {
            let last = span.last.min(first + (RELEASED_MAX - 1));
            if last - first >= room {
                parts.push(Vec::new());
                room = RELEASED_MAX;
            }
            room -= last - first + 1;
            parts.last_mut().expect("a part has room").push((run, JournalSpan { first, last, ..span }));
        }
    }
    parts.into_iter().map(|part| Command::Journal(Box::new(JournalCommand::Release(part)))).collect()
}
