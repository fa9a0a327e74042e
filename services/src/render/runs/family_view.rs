//! Converts a run's relations to their API form: its parent, the earlier run that it repeats, its handlers
//! and its `foreach` items. Also describes what its steps are waiting for.

use orc_actors::plan::reuse::last_round;
use orc_api::{HandlerView, ItemCounts, ItemView, OriginView, ParentView, RoleView, StepStatus, StepView};
use orc_domain::{
    Definition, Earlier, ForEachItem, Job, Parent, Repeat, Role, Run, StepIx, StepOutcome,
    StepStatus as Status, Work,
};

use super::approval_view::ApprovalId;
use crate::render::{error, raw};

/// Returns the id of a step. If the definition has been deleted, the id is `step_<index>`.
pub fn step_id(run: &Run, definition: Option<&Definition>, step_index: StepIx) -> String {
    let def = definition.and_then(|definition| definition.block(run.block).get(usize::from(step_index)));
    def.map_or_else(|| format!("step_{step_index}"), |def| def.id.to_string())
}

/// The role of a child run in its parent.
pub fn role(role: Role, parent: &Run, definition: Option<&Definition>) -> RoleView {
    let step = |step_index| Some(step_id(parent, definition, step_index));
    match role {
        Role::Item { step: step_index, index }
        | Role::Round { step: step_index, index }
        | Role::Call { step: step_index, index } => {
            RoleView { step: step(step_index), index: Some(index), handler: None }
        }
        Role::Step(step_index) => RoleView { step: step(step_index), ..RoleView::default() },
        Role::Handler(job) => RoleView {
            step: compensated_step(job).and_then(step),
            index: None,
            handler: Some(job.name().to_owned()),
        },
    }
}

fn compensated_step(job: Job) -> Option<StepIx> {
    match job {
        Job::Compensate(step) => Some(step),
        Job::OnFailure | Job::OnCancel | Job::Finally => None,
    }
}

/// Describes the parent of a run. `parent_row` is `None` if the parent has been deleted.
pub fn parent(parent: &Parent, parent_row: Option<(&Run, Option<&Definition>)>) -> ParentView {
    let role = parent_row.map(|(run, definition)| role(parent.role, run, definition)).unwrap_or_default();
    ParentView { run_id: parent.run.to_string(), role }
}

/// The earlier run that a run repeats.
pub fn origin(earlier: &Earlier) -> OriginView {
    let how = match earlier.how {
        Repeat::Retry => "retry",
        Repeat::Rerun => "rerun",
        Repeat::Detached => "detached",
    };
    OriginView { run_id: earlier.run.to_string(), how: how.to_owned() }
}

/// Lists the handlers that have started, each with its child run.
pub fn handlers(run: &Run, definition: Option<&Definition>) -> Vec<HandlerView> {
    let started = run.handling.iter().flat_map(|handling| &handling.started);
    let view = |(job, child): &(Job, orc_domain::RunId)| HandlerView {
        kind: job.name().to_owned(),
        step: compensated_step(*job).map(|step| step_id(run, definition, step)),
        run_id: child.to_string(),
    };
    started.map(view).collect()
}

/// Adds the details of a step, such as its child run or approval.
pub fn add_work(view: &mut StepView, run: &Run, step_index: StepIx) {
    let step = &run.steps[usize::from(step_index)];
    let waits = step.status == Status::Waiting;
    match step.work.as_deref() {
        Some(Work::ForEach(progress)) => {
            let (total, running, ended, failed) =
                (progress.total, progress.running, progress.ended, progress.failed);
            // `cancelled` is filled in later by `Gateway::show_run`, which reads the individual items.
            view.items = Some(ItemCounts { total, running, ended, failed, cancelled: 0 });
        }
        Some(Work::Child(child)) => view.child_run_id = Some(child.to_string()),
        Some(Work::Block(_)) => {
            view.child_run_id = last_round(run, step_index).map(|child| child.to_string())
        }
        Some(Work::Signal(name)) if waits => view.signal = Some(name.to_string()),
        Some(Work::Event(wait)) if waits => view.event = Some(wait.kind.to_string()),
        Some(Work::Signal(_) | Work::Approval(_) | Work::Message(_) | Work::Event(_)) | None => {}
    }
    let approval = ApprovalId::shown(run, step_index);
    if let Some(request) = approval.request(run) {
        (view.approval_id, view.request) = (Some(approval.to_string()), Some(raw(request)));
    }
}

/// Whether an item was cancelled, for example because another one failed.
pub fn was_cancelled(outcome: &StepOutcome) -> bool {
    match outcome {
        StepOutcome::Cancelled(_) => true,
        // If an item's child run is cancelled, the item is recorded as failed with this code.
        StepOutcome::Failed(failure) => &*failure.code == "CHILD_CANCELLED",
        StepOutcome::Completed(_) | StepOutcome::Skipped { .. } | StepOutcome::TimedOut(_) => false,
    }
}

/// An item of a `foreach` step. Items that had not started when the step ended are shown as skipped.
pub fn item(index: u32, item: &ForEachItem, step_ended: bool) -> ItemView {
    let status = match (&item.outcome, item.run) {
        (Some(outcome), _) if was_cancelled(outcome) => StepStatus::Cancelled,
        (Some(outcome), _) => StepStatus::from(outcome.status().name()),
        (None, Some(_)) => StepStatus::Running,
        (None, None) if step_ended => StepStatus::Skipped,
        (None, None) => StepStatus::Pending,
    };
    let (output, why) = match &item.outcome {
        Some(StepOutcome::Completed(output)) => (Some(raw(output)), None),
        Some(outcome) => (None, outcome.failure().map(error)),
        None => (None, None),
    };
    let (value, run_id) = (raw(&item.given.value), item.run.map(|run| run.to_string()));
    let key = item.given.key.as_ref().map(|key| key.to_string());
    ItemView { index, key, status, value, output, error: why, run_id }
}
