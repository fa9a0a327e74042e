//! Records in the top-level run that an approval was requested, granted or skipped.

use crate::{
    ApprovalBinding, GroupScope, Rules, RunId, Skip, State, StepIx, StepOutcome, Work,
    decide::approval::leads_to_approval,
};

pub(super) fn requested(state: &mut State, id: RunId, place: StepIx) {
    bind(state, id, place, false);
}

pub(super) fn step_ended(state: &mut State, id: RunId, place: StepIx, outcome: &StepOutcome) {
    let Some(run) = state.runs.get(&id) else { return };
    let step = &run.steps[usize::from(place)];
    // A skipped approval counts, because other values might have needed it.
    let is_passed = match outcome {
        StepOutcome::Skipped { why: Skip::Chosen, .. } => leads_to_approval(state, run, place, false),
        StepOutcome::Completed(_) if step.is_false() => leads_to_approval(state, run, place, false),
        // The compensation of a deployment needs no approval of its own.
        StepOutcome::Completed(_)
            if step
                .held_group
                .as_ref()
                .is_some_and(|held| held.membership.scope == GroupScope::Environment) =>
        {
            true
        }
        StepOutcome::Completed(_) => matches!(step.work.as_deref(), Some(Work::Approval(_))),
        _ => false,
    };
    if is_passed {
        bind(state, id, place, true);
    }
}

fn bind(state: &mut State, mut id: RunId, place: StepIx, is_passed: bool) {
    if state.rules() < Rules::V5 {
        return;
    }
    let is_strict = state.runs.get(&id).is_some_and(|run| leads_to_approval(state, run, place, true));
    let mut approved = is_passed.then_some(place);
    while let Some(parent) = state.runs.get(&id).and_then(|run| run.parent.as_ref()) {
        id = parent.run;
        approved = approved.and(parent.role.step());
    }
    let rev = state.meta.rev;
    state.change_run(id, |run| {
        let binding = run.binding.get_or_insert_with(|| ApprovalBinding::since(rev, false));
        binding.is_strict |= is_strict;
        binding.approved.extend(approved);
    });
}
