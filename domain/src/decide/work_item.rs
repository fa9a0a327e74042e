//! Decides which changes of a [`WorkItem`] count. A late or repeated command has no effect.

use alloc::{boxed::Box, format, vec::Vec};

use crate::{
    DeliveryEvent, Event, Rejection, State, Text, WorkChange, WorkCommand, WorkItem, decide::Decided,
};

pub(super) fn decide(state: &State, repo: &Text, command: &WorkCommand) -> Decided {
    let (key, change, counts) = match command {
        WorkCommand::SetTicket { key, version, ticket } => {
            let is_current = state.work_item(key).map_or(0, |item| item.version) == *version;
            (key, WorkChange::Ticket(ticket.clone()), is_current)
        }
        WorkCommand::Report { task, token, key, change } => {
            let is_newest = match (change, state.work_item(key).and_then(|item| item.run.as_ref())) {
                (WorkChange::Step(note), Some(run)) => run.id == note.run,
                _ => true,
            };
            let is_current = state.tasks.get(task).is_some_and(|task| task.is_current(*token));
            (key, change.clone(), is_newest && is_current)
        }
        WorkCommand::EndPull { key, pull } => {
            let mut pulls = state.work_item(key).into_iter().flat_map(|item| &item.pulls);
            (key, WorkChange::Pull(pull.clone()), pulls.any(|known| known.number == pull.number))
        }
        WorkCommand::NoteAnswer { key, comment } => {
            (key, WorkChange::Answer(*comment), state.work_item(key).is_some())
        }
    };
    if key.repo != *repo {
        return Err(Rejection::Invalid("a command changes only the work of its repository".into()));
    }
    let is_full =
        || state.work_items_of(repo).filter(|item| item.is_unfinished()).count() >= WorkItem::COUNT_MAX;
    if counts && state.work_item(key).is_none() && is_full() {
        let count = WorkItem::COUNT_MAX;
        return Err(Rejection::Invalid(format!(
            "{repo} has {count} unfinished issues: close or unlabel some"
        )));
    }
    let event = DeliveryEvent::WorkChanged { key: key.clone(), change };
    Ok(Vec::from_iter(counts.then(|| Event::Delivery(Box::new(event)))))
}
