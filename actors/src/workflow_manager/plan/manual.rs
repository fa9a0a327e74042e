//! Decides whether a manual step can start, and plans the new run for the step of an ended run.

use orc_domain::{CreateRun, Definition, Failure, Job, Manual, Run, Skip, Step, StepDef, StepIx, StepStatus};

use super::{
    PlanError, files,
    progress::{Progress, signals_to_keep},
    reuse,
};

/// Changes a rerun of `run` so that it executes only the manual step and the steps that waited for it.
pub fn play(
    run: &Run,
    definition: &Definition,
    step: StepIx,
    rerun: CreateRun,
) -> Result<CreateRun, PlanError> {
    let mut progress = Progress { carried: results_around(run, &definition.steps, step), kept: Vec::new() };
    progress.fit()?;
    let mut create = CreateRun { carried: progress.carried, dedupe: None, ..rerun };
    create.keep_binding(run);
    create.flow = run.flow_for_retry();
    create.masks.clone_from(&run.masks);
    create.inbox = run.inbox.clone();
    // A run without a mailbox may come from older rules, which would refuse one.
    create.mailbox = run.mailbox.as_ref().and_then(|_| signals_to_keep(run)).transpose()?;
    if let Some(failure) = failure_to_inherit(run) {
        create.flow.get_or_insert_default().inherited_failure = Some(failure);
    }
    Ok(create)
}

/// Whether a person can start this step, either in its live run or in a new one.
pub fn is_playable(run: &Run, step: &Step) -> bool {
    if !run.status.is_terminal() {
        return step.is_offered();
    }
    step.manual == Some(Manual::Offered) && run.parent.is_none() && !was_undone(run)
}

/// Whether the run has begun a compensation.
pub fn was_undone(run: &Run) -> bool {
    run.handling
        .iter()
        .flat_map(|handling| &handling.started)
        .any(|(job, _)| matches!(job, Job::Compensate(_)))
}

/// Whether a manual step of an ended run needs a workspace that a new run cannot take over.
pub fn lacks_workspace(gone: &files::Gone, run: &Run, definition: &Definition, step: StepIx) -> bool {
    !gone.steps_to_repeat(definition, &results_around(run, &definition.steps, step)).is_empty()
}

/// A manual step does not turn an unsuccessful run into a success.
fn failure_to_inherit(run: &Run) -> Option<Failure> {
    run.inherited_failure().cloned().or_else(|| {
        let Failure { code, message } = run.error.as_ref()?;
        Some(Failure::new(code, format!("the earlier run {} did not complete: {message}", run.id)))
    })
}

/// Keeps every result of an ended run, except for the manual step and the steps that waited for it.
fn results_around(run: &Run, steps: &[StepDef], played: StepIx) -> Vec<(StepIx, Step)> {
    let was_waiting = |place: &&StepIx| run.steps[usize::from(**place)].skip == Some(Skip::Manual);
    let open = reuse::reached(vec![played], steps, |step, open| {
        open.extend(step.followers.iter().filter(was_waiting))
    });
    let closed = |step: &Step| match step.status.is_terminal() {
        true => step.clone(),
        // A terminated run leaves pending steps behind.
        false => Step { status: StepStatus::Skipped, skip: Some(Skip::Failure), ..step.clone() },
    };
    let others = (0..).zip(&run.steps).filter(|(place, _)| !open.contains(place));
    let mut carried = others.map(|(place, step)| (place, closed(step))).collect();
    reuse::mark_played(&mut carried, played);
    carried
}
