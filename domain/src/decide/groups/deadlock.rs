//! Finds runs that hold one concurrency group and wait for another in a cycle. Only the arrival of a child run
//! can close such a cycle, because a run has no children when it takes its place in a group.

use alloc::{collections::BTreeMap, format, string::String, vec, vec::Vec};

use crate::{
    event::Event,
    model::{
        ids::{Json, RunId},
        run::{Conclusion, Failure, Run, RunStatus},
    },
    state::State,
};

/// How many groups a message names.
const NAMES_MAX: usize = 8;

/// A queued run.
struct Waiter<'a> {
    run: &'a Run,
    /// For each holder of the run's group, the queued runs inside that holder.
    holders: Vec<Vec<RunId>>,
}

/// Fails a run that has just entered a queue and can never start. Cleanup fails only if no other work can.
pub(crate) fn resolve(state: &State, id: RunId) -> Vec<Event> {
    let Some(run) = state.runs.get(&id).filter(|run| run.status == RunStatus::Queued) else {
        return Vec::new();
    };
    if state.with_ancestors(run).skip(1).all(|around| around.group.is_none()) {
        return Vec::new();
    }
    let mut stuck = stuck_waiters(state, id);
    let Some(own) = stuck.remove(&id) else { return Vec::new() };
    let cycle: Vec<&Run> = [own].into_iter().chain(stuck.into_values()).map(|waiter| waiter.run).collect();
    let is_work = |run: &&Run| !state.with_ancestors(run).any(|run| run.is_handler() || run.undoes());
    let mut victims: Vec<&Run> = cycle.iter().copied().filter(is_work).collect();
    if victims.first().is_none_or(|first| first.id == id) {
        victims = vec![run];
    }
    let failure = describe(&cycle);
    let fail = |run: &Run| Event::RunEnded {
        run: run.id,
        status: RunStatus::Failed,
        conclusion: Conclusion::Failure,
        outputs: Json::null(),
        failure: Some(failure.clone()),
        parent: run.parent.clone(),
    };
    victims.into_iter().map(fail).collect()
}

/// Collects the queued runs that `first` depends on, and then removes those that can start eventually.
fn stuck_waiters(state: &State, first: RunId) -> BTreeMap<RunId, Waiter<'_>> {
    let (mut waiters, mut open) = (BTreeMap::new(), vec![first]);
    while let Some(id) = open.pop() {
        let Some(run) = state.runs.get(&id).filter(|_| !waiters.contains_key(&id)) else { continue };
        let holders: Vec<Vec<RunId>> = state.holders(&id).iter().map(|id| queued_inside(state, id)).collect();
        open.extend(holders.iter().flatten());
        waiters.insert(id, Waiter { run, holders });
    }
    loop {
        let can_start = |waiter: &Waiter<'_>| {
            let blocked =
                waiter.holders.iter().filter(|inside| inside.iter().any(|id| waiters.contains_key(id)));
            waiter.run.group.as_ref().is_none_or(|group| blocked.count() < group.limit as usize)
        };
        let Some(free) = waiters.values().find(|waiter| can_start(waiter)).map(|waiter| waiter.run.id) else {
            return waiters;
        };
        waiters.remove(&free);
    }
}

/// The queued descendants of a run, except those that a cancellation is about to reach.
fn queued_inside(state: &State, id: &RunId) -> Vec<RunId> {
    let Some(run) = state.runs.get(id).filter(|run| run.status == RunStatus::Queued && !run.awaits_lineage)
    else {
        return state.indexes.children(id).flat_map(|child| queued_inside(state, &child)).collect();
    };
    let mut around = state.with_ancestors(run).take_while(|run| run.handling.is_none());
    if around.any(Run::is_winding_down) { Vec::new() } else { vec![*id] }
}

fn describe(cycle: &[&Run]) -> Failure {
    let groups = cycle.iter().filter_map(|run| run.group.as_ref());
    let mut names: Vec<String> = groups.map(|group| format!("`{}`", group.name)).collect();
    names.sort();
    names.dedup();
    names.truncate(NAMES_MAX);
    let message = format!(
        "the holders of the concurrency groups {} wait for each other: nest these groups in the same order \
         everywhere, or use one group",
        names.join(" and ")
    );
    Failure::new("CONCURRENCY_DEADLOCK", message)
}
