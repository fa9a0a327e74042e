//! Queries about jobs: which work may be repeated, and which folders can be rebuilt or are still needed.

use crate::{
    ActionFacts, Component, JobRecord, JobStep, Role, Run, State, StepDef, Task, Text, Workspace,
    WorkspaceKey, WorkspaceStatus,
    model::{component::DISK_LABEL, job::EXIT_LABEL},
};

impl State {
    /// Whether any worker can make the workspace's files again.
    pub fn can_rebuild(&self, workspace: &Workspace) -> bool {
        workspace.checkout_job().is_some()
            && !workspace.is_lost
            && self.obstacle_to_rebuild(workspace).is_none()
    }

    pub(crate) fn obstacle_to_rebuild(&self, workspace: &Workspace) -> Option<&'static str> {
        let job = workspace.checkout_job()?;
        if job.seals.is_some() {
            return self.restart_of(workspace).err().map(|_| "it has no current seal");
        }
        let needs_checkpoint = job.has_agent_work || workspace.checkpoint.is_some();
        if self.can_move(workspace) {
            None
        } else if needs_checkpoint {
            Some("its agent has no current checkpoint (see the worker's --checkpoint-mib)")
        } else {
            job.is_too_long.then_some("its steps have more than 512 KiB of settings and outputs")
        }
    }

    /// Whether a new run that reuses results can have the files of this workspace.
    pub fn can_take_over(&self, workspace: &Workspace, status: WorkspaceStatus) -> bool {
        let is_ready = status == WorkspaceStatus::Ready;
        match workspace.checkout_job() {
            Some(job) if job.seals.is_some() => true,
            Some(job) => self.can_rebuild(workspace) || (is_ready && !job.has_leftovers),
            None => is_ready || self.can_move(workspace),
        }
    }

    /// Whether a draining worker must stay for a job. A worker that exits by itself also stays for the live
    /// workspaces that no other worker could rebuild.
    pub fn has_unfinished_job(&self, worker: &Component) -> bool {
        let Some(disk) = worker.labels.get(DISK_LABEL).filter(|_| !worker.has_drain_expired) else {
            return false;
        };
        let folders = self.indexes.scheduler.folders.range((disk.clone(), Text::default())..);
        let rows =
            folders.take_while(|((on, _), _)| on == disk).filter_map(|(_, key)| self.workspaces.get(key));
        rows.filter(|row| row.expires_at.is_none()).any(|row| {
            let Some(job) = &row.job else { return false };
            let is_needed =
                || job.seals.is_none() || self.has_further_steps(row) || self.has_further_cleanup(row);
            job.reserved_on.is_some()
                || job.seals.as_ref().is_some_and(|seals| seals.is_due)
                || self.tasks_in(&row.key).any(|task| !task.held && !task.is_parked())
                || (worker.labels.contains_key(EXIT_LABEL)
                    && (!self.can_rebuild(row) || self.is_checkpoint_behind(row))
                    && is_needed())
        })
    }

    pub fn job_of(&self, task: &Task) -> Option<&JobRecord> {
        self.workspace_of(task)?.job.as_deref()
    }

    pub(crate) fn tasks_in(&self, key: &WorkspaceKey) -> impl Iterator<Item = &Task> + Clone + use<'_> {
        let ids = self.indexes.scheduler.workspace_tasks.get(key).into_iter().flatten();
        ids.filter_map(|id| self.tasks.get(id))
    }

    /// Whether the task is a deployment, or declares effects outside its workspace.
    pub(crate) fn has_effects(&self, task: &Task) -> bool {
        self.declares_effects(task) || self.runs_around(task).any(|run| run.environment().is_some())
    }

    /// Whether a rebuild executes the task's step again.
    pub(crate) fn is_repeatable(&self, task: &Task) -> bool {
        !self.has_effects(task) && task.retry.lost_max > 0 && !self.is_agent(task)
    }

    /// An agent continues from its own files, whereas other work must begin again.
    pub(crate) fn is_agent(&self, task: &Task) -> bool {
        self.facts_of(task).is_agent && task.repeated_step().is_none()
    }

    pub(crate) fn facts_of(&self, task: &Task) -> ActionFacts {
        self.definition_of(task, None).map(StepDef::facts).unwrap_or_default()
    }

    /// Whether the task's step, or a step around it, has `effects: true`.
    pub(crate) fn declares_effects(&self, task: &Task) -> bool {
        self.definition_of(task, None).is_some_and(|step| step.options.has_effects)
            || self.runs_around(task).any(|run| self.is_declared_with_effects(run))
    }

    /// The definition of the task's own step, or of an earlier step of its job.
    pub(crate) fn definition_of(&self, task: &Task, earlier: Option<&JobStep>) -> Option<&StepDef> {
        let (run, place) = task.id.step().filter(|_| !task.is_seal())?;
        let run = self.runs.get(&run)?;
        let (block, place) = earlier.map_or((run.block, place), |step| (step.block, step.place));
        self.definitions.get(&run.definition)?.block(block).get(usize::from(place))
    }

    pub(crate) fn runs_around(&self, task: &Task) -> impl Iterator<Item = &Run> + use<'_> {
        let run = task.id.step().and_then(|(run, _)| self.runs.get(&run));
        run.into_iter().flat_map(|run| self.with_ancestors(run))
    }

    pub(crate) fn is_declared_with_effects(&self, run: &Run) -> bool {
        let step = run.parent.as_ref().and_then(|parent| {
            let (Role::Step(step) | Role::Round { step, .. } | Role::Handler(crate::Job::Compensate(step))) =
                parent.role
            else {
                return None;
            };
            let outer = self.runs.get(&parent.run)?;
            self.definitions.get(&outer.definition)?.block(outer.block).get(usize::from(step))
        });
        step.is_some_and(|step| step.options.has_effects)
    }
}
