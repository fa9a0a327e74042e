//! Pauses the runs of a restored cluster before they repeat work that must not be done twice. A run pauses when it
//! reaches such a step, which also covers queued runs, called workflows and cleanup.

use alloc::{collections::BTreeSet, vec::Vec};

use crate::{
    Event, LostWork, RuleChange, Rules, Run, RunId, State, StepKind, StepStatus, decide::step::steps_of,
};

/// Whether any workflow may have effects. If not, a restore need not unpack and rewrite all live runs.
pub(crate) fn is_possible(state: &State) -> bool {
    let mut steps = state.definitions.iter().flat_map(|(_, definition)| definition.all_steps());
    // The definition of a pinned call may not be in memory, and any handler may be a function.
    state.has(RuleChange::RestoresPauseRepeats)
        && steps.any(|step| {
            step.has_effects()
                || matches!(step.kind, StepKind::Workflow { version: Some(_), .. })
                || (state.rules() >= Rules::V7 && step.action().is_some())
        })
}

/// Follows a restore.
pub(super) fn pause_all(state: &State) -> Vec<Event> {
    if !is_possible(state) {
        return Vec::new();
    }
    let runs = state.runs.iter().map(|(_, run)| run);
    pause_with_ancestors(state, runs.filter(|run| would_repeat(state, run, LostWork::Continued)))
}

/// Runs as a follow-up, and so before a worker can get the task of a new step.
pub(super) fn pause(state: &State, id: RunId) -> Vec<Event> {
    let repeats = |run: &&Run| of(state, run).is_some_and(|lost| would_repeat(state, run, lost));
    pause_with_ancestors(state, state.runs.get(&id).filter(repeats).into_iter())
}

/// A person's answer for a run also counts for its descendants.
pub(super) fn of(state: &State, run: &Run) -> Option<LostWork> {
    run.lost_work.filter(|_| state.with_ancestors(run).all(|around| around.lost_work.is_some()))
}

fn would_repeat(state: &State, run: &Run, lost: LostWork) -> bool {
    // For a new run, the hold of the environment decides about a deployment.
    let is_inside = state.with_ancestors(run).any(|around| {
        state.is_declared_with_effects(around)
            || (lost == LostWork::Continued && around.environment().is_some())
    });
    is_inside
        || steps_of(state, run).iter().zip(&run.steps).any(|(def, step)| {
            // Only the code of a function knows whether its next step has effects.
            step.status == StepStatus::Running
                && (def.options.has_effects
                    || step.journal.is_some()
                    || (lost == LostWork::CaughtUp && def.is_costly()))
        })
}

/// A run that is stopping cannot pause, so only its cleanup does.
pub(super) fn pause_with_ancestors<'a>(state: &'a State, runs: impl Iterator<Item = &'a Run>) -> Vec<Event> {
    let all = runs.flat_map(|run| state.with_ancestors(run).take_while(|around| around.may_pause()));
    let ids: BTreeSet<RunId> = all.map(|run| run.id).collect();
    ids.into_iter().map(|run| Event::RunPaused { run }).collect()
}
