//! Records the facts that later members of a concurrency group depend on.

use alloc::boxed::Box;

use crate::{
    evolve::{run::step_def, scheduling::set_row},
    model::{
        definition::OnConflict,
        group::{GroupScope, HeldGroup, NewestHolder},
        ids::{RunId, StepIx},
        run::Run,
        scheduling::SchedulerRow,
    },
    rules::Rules,
    state::State,
};

/// Follows the start of a run.
pub(super) fn taken(state: &mut State, id: RunId) {
    let counts = |run: &&Run| state.rules() >= Rules::V5 && !run.is_compensation();
    let Some(run) = state.runs.get(&id).filter(counts) else { return };
    let Some(group) = run.group.clone() else { return };
    if run.environment().is_some() {
        entered(state, id);
        return super::environment::started(state, id);
    }
    let (workflow, age) = (run.group_owner(state.rules()), state.age_of(run));
    if state.newest_holder(&workflow, &group.name).map_or(group.keeps_newest(), |newest| newest.age <= age) {
        let scope = run.membership.as_ref().map_or(GroupScope::Workflow, |membership| membership.scope);
        let run = state.top_level(run).id;
        remember(state, NewestHolder { workflow, scope, group: group.name, run, age });
    }
}

fn remember(state: &mut State, holder: NewestHolder) {
    let list = holder.list();
    set_row(state, SchedulerRow::Newest(holder), true);
    let rows = &state.indexes.scheduler.newest[list];
    let oldest = rows.first().filter(|_| rows.len() > NewestHolder::COUNT_MAX);
    if let Some(row) = oldest.and_then(|(_, key)| state.scheduler.get(key)).cloned() {
        set_row(state, row, false);
    }
}

/// Follows the creation of a child run. A `foreach` is compensated even if its items were outdated and never
/// started, so the arrival counts. An environment counts only from the start, because it grants secrets.
pub(super) fn entered(state: &mut State, id: RunId) {
    if let Some(run) = state.runs.get(&id).filter(|run| !run.is_compensation())
        && run.wanted_environment() == run.environment()
        && let (Some(group), Some(membership)) = (run.group.clone(), run.membership.as_deref().cloned())
    {
        note_in_step(state, id, &HeldGroup { group, membership });
    }
}

/// Notes the group in the step that started the run, and in each enclosing step that contains nothing else.
fn note_in_step(state: &mut State, id: RunId, held: &HeldGroup) {
    let Some((run, place)) = starting_step(state, id) else { return };
    state.change_step(run, place, |step| {
        let first = step.held_group.get_or_insert_with(|| Box::new(held.clone()));
        if first.group.name != held.group.name {
            // One compensation undoes work in several groups, so a newer run in one of them must not drop it.
            first.group.on_conflict = OnConflict::Queue;
        }
    });
    if state.runs.get(&run).is_some_and(|run| run.steps.len() == 1 && run.group.is_none()) {
        note_in_step(state, run, held);
    }
}

fn starting_step(state: &State, id: RunId) -> Option<(RunId, StepIx)> {
    let parent = state.runs.get(&id)?.parent.as_ref()?;
    Some((parent.run, parent.role.step()?))
}

/// Follows the start of a step.
pub(super) fn protect(state: &mut State, id: RunId, place: StepIx) {
    if let Some(run) =
        state.runs.get(&id).filter(|run| step_def(state, run, place).options.is_uninterruptible)
    {
        let top = state.top_level(run).id;
        state.change_run(top, |run| run.is_uninterruptible = true);
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;
    use crate::Age;

    #[test]
    fn files_evict_their_least_recent_group_and_none_of_a_stored_workflow() {
        let (mut state, mut age) = (State::default(), Age::default());
        let mut start = |scope, group: &str| {
            age.seq += 1;
            let run = RunId(uuid::Uuid::nil());
            remember(&mut state, NewestHolder { workflow: "w".into(), scope, group: group.into(), run, age });
        };
        start(GroupScope::Workflow, "prod");
        for number in (0..NewestHolder::COUNT_MAX).chain([0, NewestHolder::COUNT_MAX]) {
            start(GroupScope::File, &number.to_string());
        }
        let known = ["prod", "0", "1", "2"].map(|group| state.newest_holder("w", group).is_some());
        assert_eq!(known, [true, true, false, true]);
    }
}
