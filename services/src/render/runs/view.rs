//! Runs and their steps as the API shows them.

use std::{collections::BTreeMap, sync::Arc};

use orc_api::{self, RunReport, RunSummary, RunView, StepView, WaitingFor};
use orc_domain::{
    Definition, Run, StepCache, StepDef, StepIx, StepKind, StepStatus, Task, TaskId, TaskStatus, Timestamp,
};

use super::{
    family_view as family,
    pipeline_view::{inner_path, wrapped},
    waiting_view::{self, WaitContext},
};
use crate::render::{duration_ms, error, labels, priority, raw, time};
use orc_workflow::definition::TITLE_LABEL;

/// A run with the data needed to show it.
pub struct RunDetails<'a> {
    pub run: &'a Run,
    /// `None` if the definition has been deleted.
    pub definition: Option<&'a Definition>,
    /// Looks up a live task.
    pub task: &'a dyn Fn(TaskId) -> Option<Arc<Task>>,
    /// The cluster state that explains why a live run is waiting.
    pub wait_context: Option<&'a WaitContext>,
    /// The cluster's time.
    pub now: Timestamp,
    /// The parent run and its definition, unless they have been deleted.
    pub parent: Option<(&'a Run, Option<&'a Definition>)>,
    /// The latest round of each block.
    pub blocks: &'a BTreeMap<StepIx, (Arc<Run>, RunReport)>,
}

impl RunDetails<'_> {
    pub fn view(&self) -> RunView {
        self.view_with(self.steps())
    }

    pub fn view_with(&self, steps: Vec<StepView>) -> RunView {
        let run = self.run;
        let waits: Vec<Option<WaitingFor>> = steps.iter().map(|step| step.waiting_for.clone()).collect();
        let working = steps
            .iter()
            .any(|step| step.status == orc_api::StepStatus::Running && step.waiting_for.is_none());
        RunView {
            id: run.id.to_string(),
            workflow: run.workflow.to_string(),
            title: title(run),
            status: orc_api::RunStatus::from(run.shown_status()),
            conclusion: run.conclusion.map(|conclusion| conclusion.name().to_owned()),
            inputs: Some(raw(&run.inputs)),
            outputs: run.outputs.as_ref().map(raw),
            error: run.error.as_ref().map(error),
            priority: priority(run.priority),
            labels: labels(&run.labels),
            created_at: time(run.created_at),
            started_at: run.started_at.map(time),
            ended_at: run.ended_at.map(time),
            duration_ms: duration_ms(run.started_at, run.ended_at, self.now),
            waiting_for: self.waiting_for(&waits, working),
            rev: run.created_rev,
            workflow_version: workflow_version(run),
            started_by: run.origin.by.name().to_owned(),
            trigger: run.origin.trigger.as_ref().map(raw),
            steps,
            parent: run.parent.as_ref().map(|parent| family::parent(parent, self.parent)),
            origin: run.earlier.as_ref().map(family::origin),
            handlers: family::handlers(run, self.definition),
            signals: run.waiting_signals().count(),
            group: run.group.as_ref().map(|group| group.name.to_string()),
            dedupe: run.dedupe.as_ref().map(ToString::to_string),
        }
    }

    /// The start of each running attempt, by the path of its step.
    pub fn running_since(&self) -> BTreeMap<String, orc_api::Timestamp> {
        let mut starts = BTreeMap::new();
        let defs = self.definition.map_or(&[][..], |definition| definition.block(self.run.block));
        for ((place, def), step) in (0..).zip(defs).zip(&self.run.steps) {
            let task =
                (step.status == StepStatus::Running).then(|| (self.task)(TaskId::Step(self.run.id, place)));
            if let Some(assignment) = task
                .flatten()
                .filter(|task| !task.is_seal())
                .as_ref()
                .and_then(|task| task.assignment.as_ref())
            {
                starts.insert(def.id.to_string(), time(assignment.assigned_at));
            }
            if let Some((_, child)) = self.blocks.get(&place) {
                starts
                    .extend(child.running_since.iter().map(|(path, at)| (inner_path(def, child, path), *at)));
            }
        }
        starts
    }

    fn waiting_for(&self, steps: &[Option<WaitingFor>], working: bool) -> Option<WaitingFor> {
        let context = self.wait_context?;
        let handlers = self
            .definition
            .and_then(|definition| waiting_view::of_handlers(self.run, definition, context.paused_handler));
        handlers.or_else(|| context.of_run(self.run, steps, working))
    }

    /// The steps, in the definition's order.
    pub fn steps(&self) -> Vec<StepView> {
        (0..self.run.steps.len())
            .filter_map(|step_index| self.step(StepIx::try_from(step_index).ok()?))
            .collect()
    }

    fn step(&self, step_index: StepIx) -> Option<StepView> {
        let step = self.run.steps.get(usize::from(step_index))?;
        let def = self
            .definition
            .and_then(|definition| definition.block(self.run.block).get(usize::from(step_index)));
        let at_work = step.status == StepStatus::Running;
        let task = at_work
            .then(|| (self.task)(TaskId::Step(self.run.id, step_index)))
            .flatten()
            .filter(|task| !task.is_seal());
        let context = self.wait_context.zip(self.definition);
        let (id, name, kind) = names(def, step_index);
        let status = self.step_status(def, step_index, task.as_deref());
        let group_at_work = step.status == StepStatus::Pending && status == orc_api::StepStatus::Running;
        let started_at = if group_at_work { self.children_started(def) } else { step.started_at };
        let mut view = StepView {
            id,
            name,
            kind,
            status,
            output: step.output.as_ref().map(raw),
            error: step.error.as_ref().or_else(|| task.as_ref()?.error.as_ref()).map(error),
            attempts: task.as_ref().map_or(step.attempts, |task| task.attempts.max(step.attempts)),
            component: task.as_ref().and_then(|task| Some(task.assignment.as_ref()?.component.to_string())),
            started_at: started_at.map(time),
            ended_at: step.ended_at.map(time),
            duration_ms: duration_ms(started_at, step.ended_at, self.now),
            waiting_for: context.filter(|_| !group_at_work).and_then(|(context, definition)| {
                context.of_step(self.run, definition, step_index, task.as_deref())
            }),
            decision: step.decision.as_ref().map(|decision| decision.value),
            progress: None,
            history: crate::render::task::history(task.as_ref().map_or(&step.history, |task| &task.history)),
            items: None,
            child_run_id: None,
            cached_from: match step.cache.as_deref() {
                Some(StepCache::Hit(from)) => Some(from.to_string()),
                Some(StepCache::Missed(_) | StepCache::Anew(_)) | None => None,
            },
            signal: None,
            event: None,
            approval_id: None,
            request: None,
        };
        family::add_work(&mut view, self.run, step_index);
        if let Some((def, (_, child))) = def.zip(self.blocks.get(&step_index)) {
            add_round(&mut view, def, child);
        }
        Some(view)
    }

    /// A step with a task is shown with the task's status. A `parallel` step counts as running while its
    /// children run.
    fn step_status(
        &self,
        def: Option<&StepDef>,
        step_index: StepIx,
        task: Option<&Task>,
    ) -> orc_api::StepStatus {
        let stored = self.run.steps[usize::from(step_index)].status;
        if stored == StepStatus::Pending && self.children_started(def).is_some() {
            return orc_api::StepStatus::Running;
        }
        if task.is_some_and(Task::is_parked) {
            return orc_api::StepStatus::Waiting;
        }
        match task.filter(|_| stored == StepStatus::Running).map(|task| task.status) {
            Some(TaskStatus::Queued | TaskStatus::Blocked) => orc_api::StepStatus::Ready,
            Some(TaskStatus::Retrying) => orc_api::StepStatus::Retrying,
            Some(
                TaskStatus::Running
                | TaskStatus::Completed
                | TaskStatus::Failed
                | TaskStatus::Cancelled
                | TaskStatus::TimedOut,
            )
            | None => orc_api::StepStatus::from(stored.name()),
        }
    }

    fn children_started(&self, def: Option<&StepDef>) -> Option<Timestamp> {
        let StepKind::Parallel { children } = &def?.kind else { return None };
        children.iter().filter_map(|child| self.run.steps.get(usize::from(*child))?.started_at).min()
    }
}

/// Shows a block with the state of its child run. A wrapper looks like the step inside it.
fn add_round(view: &mut StepView, def: &StepDef, child: &RunReport) {
    let is_live = !view.status.is_terminal() && !child.run.status.is_terminal();
    if is_live {
        view.waiting_for.clone_from(&child.run.waiting_for);
    }
    if let Some(inner) = wrapped(def, child).cloned() {
        (view.kind, view.attempts, view.history) = (inner.kind, inner.attempts, inner.history);
        (view.component, view.cached_from) = (inner.component, inner.cached_from);
        (view.signal, view.event) = (inner.signal, inner.event);
        (view.approval_id, view.request) = (inner.approval_id, inner.request);
        if is_live && !inner.status.is_terminal() && inner.status != orc_api::StepStatus::Pending {
            (view.status, view.error) = (inner.status, inner.error);
        }
    }
    if is_live && child.run.status == orc_api::RunStatus::Queued {
        view.status = orc_api::StepStatus::Waiting;
    }
}

fn names(def: Option<&StepDef>, step_index: StepIx) -> (String, String, String) {
    match def {
        Some(def) => (def.id.to_string(), def.name.to_string(), def.kind.name().to_owned()),
        None => (format!("step_{step_index}"), format!("Step {step_index}"), "task".to_owned()),
    }
}

/// Builds the list entry for a run. The caller fills in `awaits_worker` from `Gateway::task_without_worker`.
pub fn summary(run: &Run, now: Timestamp) -> RunSummary {
    let count = |steps: usize| u32::try_from(steps).unwrap_or(u32::MAX);
    RunSummary {
        id: run.id.to_string(),
        workflow: run.workflow.to_string(),
        title: title(run),
        status: orc_api::RunStatus::from(run.shown_status()),
        conclusion: run.conclusion.map(|conclusion| conclusion.name().to_owned()),
        priority: priority(run.priority),
        labels: labels(&run.labels),
        steps_total: count(run.steps.len()),
        steps_done: count(run.steps.iter().filter(|step| step.status.is_terminal()).count()),
        created_at: time(run.created_at),
        started_at: run.started_at.map(time),
        ended_at: run.ended_at.map(time),
        duration_ms: duration_ms(run.started_at, run.ended_at, now),
        rev: run.created_rev,
        workflow_version: workflow_version(run),
        started_by: run.origin.by.name().to_owned(),
        awaits_worker: false,
    }
}

/// The title that the workflow's `title` expression produced for this run.
fn title(run: &Run) -> Option<String> {
    run.labels.get(TITLE_LABEL).map(ToString::to_string)
}

fn workflow_version(run: &Run) -> Option<String> {
    run.origin.workflow.as_ref().map(|of| format!("{}@{}", of.name, of.version))
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use orc_domain::{
        CreateRun, DefinitionId, Earlier, ForEachItem, ForEachProgress, Handling, Item, Job, Json, Parent,
        Repeat, Role, RunId, Text, Work,
    };
    use uuid::Uuid;

    /// A workflow with these kinds of steps, named `s0`, `s1`, ….
    pub fn definition(kinds: Vec<StepKind>) -> Definition {
        Definition::new(DefinitionId([1; 16]), "w", steps(kinds))
    }

    fn steps(kinds: Vec<StepKind>) -> Vec<StepDef> {
        let retry = orc_domain::ClusterConfig::default().step_retry;
        let step = |(step_index, kind): (usize, StepKind)| {
            StepDef::new(format!("s{step_index}"), kind, retry.clone())
        };
        kinds.into_iter().enumerate().map(step).collect()
    }

    /// A run that has just been created.
    pub fn run(definition: &Definition) -> Run {
        run_of(definition, 0)
    }

    fn run_of(definition: &Definition, block: u16) -> Run {
        let create = CreateRun { block, ..CreateRun::new(RunId(Uuid::from_u128(9)), definition.id) };
        Run::created(&create, definition, Timestamp(1), 1)
    }

    fn delay() -> StepKind {
        StepKind::Delay { duration: std::time::Duration::from_secs(1) }
    }

    fn shown(run: &Run, definition: &Definition, parent: Option<(&Run, Option<&Definition>)>) -> RunView {
        let nothing = |_: TaskId| -> Option<Arc<Task>> { None };
        let (definition, now) = (Some(definition), Timestamp(5));
        RunDetails {
            run,
            definition,
            task: &nothing,
            wait_context: None,
            now,
            parent,
            blocks: &BTreeMap::new(),
        }
        .view()
    }

    #[test]
    fn a_child_shows_the_steps_of_its_block_and_its_place_in_the_parent() {
        let mut definition = definition(vec![delay(), delay()]);
        definition.blocks = vec![steps(vec![delay()])];
        definition.blocks[0][0].id = Text::from("inner");
        let outer = run(&definition);
        let mut child = run_of(&definition, 1);
        let role = Role::Item { step: 1, index: 4 };
        child.parent = Some(Box::new(Parent { run: outer.id, role, item: None }));
        let view = shown(&child, &definition, Some((&outer, Some(&definition))));
        assert_eq!((view.steps.len(), view.steps[0].id.as_str()), (1, "inner"));
        let parent = view.parent.expect("the child has a parent");
        assert_eq!((parent.role.step.as_deref(), parent.role.index), (Some("s1"), Some(4)));
    }

    #[test]
    fn a_run_shows_its_origin_handlers_and_item_counts() {
        let definition = definition(vec![delay(), delay(), delay()]);
        let mut run = run(&definition);
        let child = RunId(Uuid::from_u128(3));
        run.earlier = Some(Earlier { run: child, how: Repeat::Retry });
        let started = vec![(Job::Compensate(1), child), (Job::Finally, child)];
        let conclusion = orc_domain::Conclusion::Failure;
        run.handling = Some(Box::new(Handling { conclusion, waiting: vec![], current: None, started }));
        run.steps[0].work = Some(Box::new(Work::ForEach(ForEachProgress {
            total: 9,
            next: 4,
            running: 2,
            ended: 3,
            failed: 1,
            bytes: 0,
        })));
        (run.steps[1].work, run.steps[1].status) =
            (Some(Box::new(Work::Approval(Json::from("{\"prompt\":\"?\"}")))), StepStatus::Waiting);
        run.steps[2].work = Some(Box::new(Work::Child(child)));
        let view = shown(&run, &definition, None);
        assert_eq!(view.origin.map(|origin| origin.how).as_deref(), Some("retry"));
        let handlers: Vec<_> =
            view.handlers.iter().map(|one| (one.kind.as_str(), one.step.as_deref())).collect();
        assert_eq!(handlers, [("compensate", Some("s1")), ("finally", None)]);
        assert_eq!(
            view.steps[0].items.map(|items| (items.total, items.running, items.failed)),
            Some((9, 2, 1))
        );
        let approval = view.steps[1].approval_id.as_deref().expect("the step is waiting");
        assert!(approval.starts_with("appr_") && approval.ends_with("-1"), "{approval}");
        assert_eq!(view.steps[2].child_run_id, Some(child.to_string()));
    }

    #[test]
    fn an_item_that_never_began_is_skipped_once_its_step_has_ended() {
        let item = ForEachItem::new(Item::new("1"));
        assert_eq!(family::item(0, &item, false).status, orc_api::StepStatus::Pending);
        assert_eq!(family::item(0, &item, true).status, orc_api::StepStatus::Skipped);
    }
}
