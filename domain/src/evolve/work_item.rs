//! Keeps the [`WorkItem`] of each run that pays an agent, and asks the leader to read an issue whose row has news.

use alloc::{format, vec::Vec};

use crate::{
    CreateRun, Delivery, DeliveryVia, GitEvent, IssueId, MicroUsd, PendingDelivery, RefChange, Repeat,
    RuleChange, Run, RunId, State, Text, WorkChange, WorkItem, WorkKey, WorkRun,
};

pub(super) fn changed(state: &mut State, key: &WorkKey, change: &WorkChange) {
    // A run from before these rules gets its row with its first note.
    if let WorkChange::Step(note) = change {
        adopt(state, note.run);
    }
    let now = state.meta.now;
    let is_news = edit(state, key, |item| {
        let before = (item.pulls.len(), item.commits().count());
        item.apply(change);
        if item.commits().count() > before.1 {
            item.active_at = now;
        }
        item.version += u64::from(matches!(change, WorkChange::Ticket(_) | WorkChange::Link(_)));
        matches!(change, WorkChange::Link(_) | WorkChange::Pull(_)) || item.pulls.len() > before.0
    });
    if is_news {
        deliver(state, key);
    }
}

pub(super) fn run_created(state: &mut State, create: &CreateRun) {
    let Some(run) = state.runs.get(&create.id) else { return };
    let Some(key) = key_of(state, run) else { return };
    let is_cause = |event| matches!(event, GitEvent::Issue(_) | GitEvent::Failure);
    let begins_work = run.origin.repository_file().is_some_and(|git| is_cause(git.event))
        && state.definitions.get(&run.definition).is_some_and(|definition| definition.has_agent_work());
    if begins_work || state.work_item(&key).is_some() {
        let is_asked_for = state.work_item(&key).is_some_and(|item| item.ticket.request.is_some());
        attach(state, &key, create.id);
        // The leader knows nothing of a retry through the API.
        if !is_asked_for && create.earlier.is_some() {
            deliver(state, &key);
        }
    }
}

/// Makes the run the newest one of its row. Only a retry of the last run keeps the pull requests.
fn attach(state: &mut State, key: &WorkKey, id: RunId) {
    let (now, Some(run)) = (state.meta.now, state.runs.get(&id)) else { return };
    let steps = state.definitions.get(&run.definition).into_iter().flat_map(|own| own.all_steps());
    let waiting: Vec<_> = steps.map(|step| step.facts()).filter(|facts| facts.takes_feedback).collect();
    let (lands, takes_advice) = (waiting.iter().any(|facts| facts.merges), !waiting.is_empty());
    let retried = run.earlier.filter(|earlier| earlier.how == Repeat::Retry).map(|earlier| earlier.run);
    edit(state, key, |item| {
        let previous = item.run.as_ref().map(|run| run.id);
        let digest = match item.run.as_ref().filter(|_| retried == previous) {
            Some(run) => run.digest.clone(),
            None => {
                (item.earlier, item.pulls, item.rounds) = (item.tally(), Vec::new(), Vec::new());
                // The trigger of a new run has the issue's comments.
                let newest = item.ticket.advice.last().filter(|_| retried.is_none());
                item.advised_until = newest.map_or(item.advised_until, |advice| advice.id);
                item.plan.iter_mut().for_each(|plan| plan.done_at = None);
                item.ticket.digest.clone()
            }
        };
        item.run = Some(WorkRun { id, previous, lands, takes_advice, digest, end: None });
        (item.ticket.request, item.ticket.hold, item.ticket.stop, item.wait) = (None, None, None, None);
        (item.version, item.active_at) = (item.version + 1, now);
    });
}

/// Gives a live run a row if it has none, and returns the key.
fn adopt(state: &mut State, id: RunId) -> Option<WorkKey> {
    let key = key_of(state, state.runs.get(&id)?)?;
    if state.work_item(&key).is_none_or(|item| item.run.is_none()) {
        attach(state, &key, id);
    }
    Some(key)
}

pub(super) fn run_ended(state: &mut State, id: RunId) {
    let Some((key, status)) = state.runs.get(&id).and_then(|run| Some((key_of(state, run)?, run.status)))
    else {
        return;
    };
    if state.work_item(&key).is_some_and(|item| item.live_run() == Some(id)) {
        let now = state.meta.now;
        edit(state, &key, |item| {
            item.run.iter_mut().for_each(|run| run.end = Some(status));
            (item.version, item.active_at, item.wait) = (item.version + 1, now, None);
        });
        deliver(state, &key);
    }
}

/// `run` is a top-level run. The last report of a stopped agent can arrive after its end.
pub(super) fn spent(state: &mut State, run: RunId, amount: MicroUsd, model: Option<&Text>, is_guess: bool) {
    let is_of_it =
        |item: &&WorkItem| item.run.as_ref().is_some_and(|own| own.id == run || own.previous == Some(run));
    let key = match state.runs.contains(&run) {
        true => adopt(state, run),
        false => state.work_items.iter().map(|(_, item)| item).find(is_of_it).map(|item| item.key.clone()),
    };
    let (now, Some(key)) = (state.meta.now, key) else { return };
    edit(state, &key, |item| {
        let sum = item.spent.entry(model.cloned().unwrap_or_default()).or_default();
        *sum = sum.saturating_add(amount);
        (item.has_guess, item.active_at) = (item.has_guess || is_guess, now);
    });
}

pub(super) fn repository_removed(state: &mut State, name: &Text) {
    let keys: Vec<Text> = state.work_items_of(name).map(|item| item.key.text()).collect();
    keys.iter().for_each(|key| state.work_items.remove(key));
}

/// `None` unless it is a top-level run of a connected repository.
fn key_of(state: &State, run: &Run) -> Option<WorkKey> {
    let git = run.origin.repository_file().filter(|_| run.parent.is_none())?;
    let is_connected = state.repositories.get(&git.repo).is_some_and(|row| git.is_of(row));
    (is_connected && state.has(RuleChange::IssuesAreSteered)).then(|| WorkKey::of(git))
}

/// Creates the row if necessary.
fn edit<T>(state: &mut State, key: &WorkKey, change: impl FnOnce(&mut WorkItem) -> T) -> T {
    let text = key.text();
    if !state.work_items.contains(&text) {
        make_room(state, &key.repo);
        state.work_items.insert(text.clone(), WorkItem::new(key.clone(), state.meta.now));
    }
    state.work_items.update(&text, change).expect("the row was just inserted")
}

fn make_room(state: &mut State, repo: &Text) {
    if state.work_items_of(repo).count() < WorkItem::COUNT_MAX {
        return;
    }
    let is_needed = |item: &WorkItem| {
        let parent = item.link.as_ref().and_then(|link| state.work_item(&link.parent));
        item.is_unfinished() || parent.is_some_and(WorkItem::is_unfinished)
    };
    let oldest = state.work_items_of(repo).filter(|item| !is_needed(item)).min_by_key(|item| item.active_at);
    if let Some(key) = oldest.map(|item| item.key.text()) {
        state.work_items.remove(&key);
    }
}

fn deliver(state: &mut State, key: &WorkKey) {
    let Some(id @ IssueId { number, .. }) = key.issue() else { return };
    let Some(row) = state.repositories.get(&key.repo).filter(|row| row.settings.issue(*number) == *id) else {
        return;
    };
    let delivery = Delivery {
        id: format!("work-{}-{number}", state.meta.seq).into(),
        received_at: state.meta.now,
        via: DeliveryVia::Poll,
        event: Some(GitEvent::Issue(*number).name().into()),
        reference: Some(row.settings.issue_reference(*number)),
        ..Delivery::default()
    };
    let pending = PendingDelivery::new(delivery, RefChange::Issue(*number));
    super::delivery::change_intake(state, &key.repo, |intake| intake.pending.push(pending));
}
