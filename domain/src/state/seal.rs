//! Queries about jobs with seals: whether a job can start again, and which steps it then executes. See decision 115.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    string::String,
    vec::Vec,
};

use crate::{
    BlockIx, CHUNK_ITEMS, CheckpointSubject, Definition, JobTurn, Parent, Restart, Reuse, Run, RunId, Seals,
    Skip, State, StepDef, StepIx, StepKind, StepStatus, Task, TaskId, Text, Workspace, WorkspaceKey,
    model::{
        component::DISK_LABEL,
        flow::join_of,
        seal::{Fate, Resumption},
    },
};

/// Why a job cannot start again. A later variant is the stronger reason for a seal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Obstacle {
    /// A step has failed, or the run is ending. A second execution must not change that.
    RunEnds,
    /// Only jobs without effects have followed the unsealed steps.
    OtherJob,
    /// The steps had effects, or something that cannot be taken back has followed them.
    ResultsLeft,
}

impl Workspace {
    pub(crate) fn seals(&self) -> Option<&Seals> {
        self.job.as_ref()?.seals.as_deref()
    }
}

impl Task {
    /// Whether the task stores a seal. It has the id of a step that needs no task, but is no part of that step.
    pub fn is_seal(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.turn == JobTurn::Seals)
    }
}

impl State {
    /// The steps of a new run or block that must run again, because the job lacks their files. Each comes with the owner
    /// and the name of its workspace. `holder` is the run that has the workspaces now.
    pub fn steps_without_files(&self, holder: RunId, reuse: &Reuse) -> Vec<(String, (BlockIx, Text))> {
        let mut found = Vec::new();
        for row in self.workspace_rows(holder) {
            let Some(seals) = row.seals() else { continue };
            // A block repeats its other steps by itself.
            let is_decided =
                |path: &&Text| reuse.fate(path) != Fate::Undecided || seals.work[*path].has_effects;
            let missing = self.resumption(row, seals, reuse).missing;
            let ids = missing.iter().filter(is_decided).filter_map(|path| reuse.step_of(path));
            found.extend(ids.map(|id| (id.into(), (row.key.owner, row.name_in_definition().clone()))));
        }
        found
    }

    /// The run with the workspaces of a live run's block, and the path of that block.
    pub fn place_of_block(&self, run: RunId, step: StepIx) -> Option<(RunId, String)> {
        let run = self.runs.get(&run)?;
        Some((self.workspace_holder(run).id, self.path_of_run(run) + self.id_of_step(run, step) + "/"))
    }

    /// The path that the steps of a job's run have in front of their ids.
    pub fn path_of_holder(&self, holder: RunId) -> String {
        self.workspace_rows(holder)
            .find_map(|row| Some(String::from(&*row.seals()?.root)))
            .unwrap_or_default()
    }

    pub(crate) fn resumption(&self, row: &Workspace, seals: &Seals, reuse: &Reuse) -> Resumption {
        let workers = &self.indexes.scheduler.disks.workers;
        let is_whole = !row.is_lost && row.job.as_ref().is_some_and(|job| !job.is_interrupted);
        let has_folder = is_whole && row.disk.as_ref().is_some_and(|disk| workers.contains_key(disk));
        seals.resume(reuse, self.link_count(row, seals), has_folder)
    }

    /// The number of the job's links that still exist.
    pub(crate) fn link_count(&self, row: &Workspace, seals: &Seals) -> u8 {
        let count = self.chain(&row.checkpoint_owner(), CheckpointSubject::Folder).len();
        u8::try_from(count).unwrap_or(u8::MAX).min(seals.link_count)
    }

    pub(crate) fn seal_in(&self, key: &WorkspaceKey) -> Option<&Task> {
        self.tasks_in(key).find(|task| task.is_seal())
    }

    /// The step whose id a new seal can have. `None` while the job's worker is away, or while other seals have the ids.
    pub(crate) fn place_for_seal(&self, row: &Workspace) -> Option<StepIx> {
        let mut workers = self.indexes.scheduler.disks.workers.get(row.disk.as_ref()?)?.iter();
        workers.find(|id| self.components.get(id).is_some_and(|worker| worker.live_session().is_some()))?;
        let job = JobView::of(self, row, false)?;
        let own = job.seals.carrier.as_ref().and_then(|task| task.id.step()).map(|(_, place)| place);
        let others =
            (0..).zip(job.definition.block(job.holder.block)).filter(|(_, step)| step.action().is_none());
        let mut places = own.into_iter().chain(others.map(|(place, _)| place));
        places.find(|place| !self.tasks.contains(&TaskId::Step(row.key.run, *place)))
    }

    /// The task of a step. A seal may have the same id.
    pub(crate) fn task_of_step(&self, run: RunId, place: StepIx) -> Option<&Task> {
        self.tasks.get(&TaskId::Step(run, place)).filter(|task| !task.is_seal())
    }

    /// Whether a script has written to the folder, and has not ended.
    pub(crate) fn has_open_script(&self, row: &Workspace) -> bool {
        let has_failed = |id| row.seals().is_some_and(|seals| seals.unsealed.contains(&id));
        self.tasks_in(&row.key)
            .filter(|task| !task.is_seal() && !self.is_agent(task))
            .any(|task| task.assignment.is_some() || task.id.step().is_some_and(has_failed))
    }

    pub(crate) fn is_in_handler(&self, run: &Run) -> bool {
        self.runs_within_workflow(run).any(|run| run.is_handler() || run.undoes())
    }

    pub(crate) fn is_cleanup(&self, task: &Task) -> bool {
        self.runs_around(task).next().is_some_and(|run| self.is_in_handler(run))
    }

    pub(crate) fn is_on_leaving_worker(&self, row: &Workspace) -> bool {
        let worker = row.worker.as_ref().and_then(|id| self.components.get(id));
        worker.is_some_and(|worker| worker.draining && worker.labels.get(DISK_LABEL) == row.disk.as_ref())
    }

    /// Whether a step of the run, or of a run that continues it, may still work in the folder.
    pub(crate) fn has_further_steps(&self, row: &Workspace) -> bool {
        let Some(job) = JobView::of(self, row, false) else { return false };
        let is_open = |status, skip| status != StepStatus::Completed && skip != Some(Skip::Chosen);
        let mut steps = job.definition.block(job.holder.block).iter().zip(&job.holder.steps);
        steps.any(|(def, step)| is_open(step.status, step.skip) && job.is_used_by(def))
    }

    /// Whether a handler of the run may still work in the folder.
    pub(crate) fn has_further_cleanup(&self, row: &Workspace) -> bool {
        let Some(job) = JobView::of(self, row, false).filter(|job| job.holder.block == 0) else {
            return false;
        };
        let (definition, handlers) = (job.definition, &job.definition.handlers);
        let undoing = definition.all_steps().filter_map(|step| step.compensate);
        let blocks = [handlers.on_failure, handlers.on_cancel, handlers.finally].into_iter().flatten();
        blocks.chain(undoing).flat_map(|block| definition.block(block)).any(|step| job.is_used_by(step))
    }

    /// The steps that the job executes again if it loses its folder now.
    pub(crate) fn restart_of(&self, row: &Workspace) -> Result<Restart, Obstacle> {
        JobView::of(self, row, false).ok_or(Obstacle::RunEnds)?.restart()
    }

    /// Like [`State::restart_of`], once the steps that are about to begin have begun.
    pub(crate) fn next_obstacle(&self, row: &Workspace) -> Option<Obstacle> {
        JobView::of(self, row, true)?.restart().err()
    }

    /// Whether a restart can take back a step of the job's file, whatever happened inside it.
    pub(crate) fn is_inside_job(&self, row: &Workspace, step: &StepDef) -> bool {
        JobView::of(self, row, false).is_some_and(|job| job.obstacle_in(step).is_none())
    }
}

struct JobView<'a> {
    state: &'a State,
    row: &'a Workspace,
    seals: &'a Seals,
    holder: &'a Run,
    definition: &'a Definition,
    /// Whether a step counts as begun while it is evaluated, or waits for a worker.
    looks_ahead: bool,
}

impl<'a> JobView<'a> {
    fn of(state: &'a State, row: &'a Workspace, looks_ahead: bool) -> Option<Self> {
        let holder = state.runs.get(&row.key.run)?;
        let definition = state.definitions.get(&holder.definition)?;
        Some(JobView { state, row, seals: row.seals()?, holder, definition, looks_ahead })
    }

    fn restart(&self) -> Result<Restart, Obstacle> {
        let Seals { is_fixed, is_mixed, link_count, restart_count, .. } = *self.seals;
        let is_chain_lost = self.state.link_count(self.row, self.seals) < link_count;
        if is_fixed || is_mixed || is_chain_lost || restart_count >= Seals::RESTARTS_MAX {
            return Err(Obstacle::ResultsLeft);
        }
        let (mut restart, seeds) = (Restart::default(), self.seeds()?);
        restart.reopens_run = seeds.contains_key(&self.holder.id) && is_concluding(self.holder);
        if restart.reopens_run {
            let finally = self.definition.handlers.finally.filter(|_| self.holder.block == 0);
            if link_count > 0 || self.obstacle_in_blocks([finally]).is_some() {
                return Err(Obstacle::RunEnds);
            }
        }
        let reached: BTreeMap<RunId, BTreeSet<StepIx>> =
            seeds.into_iter().map(|(id, (run, places))| (id, self.with_followers(run, places))).collect();
        let is_abandoned = |parent: &Parent| match parent.role.step() {
            Some(step) => reached.get(&parent.run).is_some_and(|places| places.contains(&step)),
            None => restart.reopens_run && parent.run == self.holder.id,
        };
        let mut worst = None;
        for (run, places) in
            reached.iter().filter_map(|(id, places)| Some((self.state.runs.get(id)?, places)))
        {
            if self.state.with_ancestors(run).filter_map(|run| run.parent.as_deref()).any(is_abandoned) {
                continue;
            }
            for place in
                places.iter().filter(|place| run.steps[usize::from(**place)].status != StepStatus::Pending)
            {
                worst = worst.max(self.obstacle_at(run, *place));
                restart.steps.push((run.id, *place));
            }
        }
        worst.map_or(Ok(restart), Err)
    }

    /// The unsealed steps that have ended. A block that is concluding can only start again as a whole.
    fn seeds(&self) -> Result<BTreeMap<RunId, (&'a Run, Vec<StepIx>)>, Obstacle> {
        let mut seeds = BTreeMap::new();
        for &(id, mut place) in &self.seals.unsealed {
            let mut run = self.state.runs.get(&id).ok_or(Obstacle::ResultsLeft)?;
            if self.state.task_of_step(id, place).is_some() {
                continue;
            }
            // A handler may start again although its run has failed.
            for outer in self.state.with_ancestors(run) {
                if outer.error.is_some() || outer.is_winding_down() {
                    return Err(Obstacle::RunEnds);
                } else if outer.id == self.holder.id || outer.is_handler() || outer.undoes() {
                    break;
                }
            }
            while let Some(parent) =
                run.parent.as_ref().filter(|_| run.id != self.holder.id && is_concluding(run))
            {
                (run, place) =
                    self.state.runs.get(&parent.run).zip(parent.role.step()).ok_or(Obstacle::RunEnds)?;
            }
            seeds.entry(run.id).or_insert((run, Vec::new())).1.push(place);
        }
        Ok(seeds)
    }

    fn with_followers(&self, run: &Run, mut open: Vec<StepIx>) -> BTreeSet<StepIx> {
        let mut found = BTreeSet::new();
        while let Some(place) = open.pop() {
            if found.insert(place) {
                open.extend(&self.definition.block(run.block)[usize::from(place)].followers);
            }
        }
        found
    }

    /// What keeps a step from being taken back, given how far it has come.
    fn obstacle_at(&self, run: &Run, place: StepIx) -> Option<Obstacle> {
        let (steps, step) = (self.definition.block(run.block), &run.steps[usize::from(place)]);
        let (def, task) = (&steps[usize::from(place)], self.state.task_of_step(run.id, place));
        let is_own = task.filter(|task| task.workspace().is_some_and(|used| used.key == self.row.key));
        let is_ready =
            (step.status == StepStatus::Evaluating && step.output.is_none() && step.ends_as.is_none())
                || is_own.is_some_and(|task| task.attempts == step.attempts);
        let is_unused = step.status == StepStatus::Pending
            || matches!(step.skip, Some(Skip::Chosen | Skip::Gated))
            || (is_ready && !self.looks_ahead)
            || is_own.is_some_and(|task| self.state.is_agent(task) && !task.is_parked());
        if is_unused {
            return None;
        }
        let has_effects = |run: &Run| run.environment().is_some() || self.state.is_declared_with_effects(run);
        let is_large = step.foreach_progress().is_some_and(|items| items.total > CHUNK_ITEMS);
        if join_of(steps, place).is_some()
            || step.journal.is_some()
            || self.state.with_ancestors(run).any(has_effects)
            || self.seals.has_sealed_inside(&(self.state.path_of_run(run) + &def.id))
            || (is_large && self.is_used_by(def))
        {
            return Some(Obstacle::ResultsLeft);
        }
        let is_simple = def.as_block().is_some_and(|block| block.concurrency.is_none()) && !def.has_effects();
        let first =
            step.block_progress().filter(|block| is_simple && block.started == 1 && !def.options.manual);
        match first.and_then(|block| self.state.runs.get(&block.current?)).filter(|run| !is_concluding(run)) {
            Some(inner) => {
                (0..).zip(&inner.steps).filter_map(|(place, _)| self.obstacle_at(inner, place)).max()
            }
            None => self.obstacle_in(def),
        }
    }

    /// What may keep a step from being taken back.
    fn obstacle_in(&self, step: &StepDef) -> Option<Obstacle> {
        match &step.kind {
            _ if step.has_effects() || step.options.manual || step.options.join.is_some() => {}
            StepKind::Task { .. }
                if step.facts().is_agent || step.retry.lost_max == 0 || !step.options.calls.is_empty() => {}
            StepKind::Task { .. } if self.is_named_by(step) => return None,
            StepKind::Task { .. } if step.options.workspace.is_some() => return Some(Obstacle::OtherJob),
            StepKind::Condition { .. } | StepKind::Parallel { .. } | StepKind::Delay { .. } => return None,
            StepKind::ForEach { block, .. } => return self.obstacle_in_blocks([Some(*block)]),
            StepKind::Block(block) if block.concurrency.is_none() => {
                return self.obstacle_in_blocks([Some(block.body), block.on_failure, block.finally]);
            }
            _ => {}
        }
        Some(Obstacle::ResultsLeft)
    }

    fn obstacle_in_blocks(&self, blocks: impl IntoIterator<Item = Option<BlockIx>>) -> Option<Obstacle> {
        let steps = blocks.into_iter().flatten().flat_map(|block| self.definition.block(block));
        steps.filter_map(|step| self.obstacle_in(step)).max()
    }

    fn is_used_by(&self, step: &StepDef) -> bool {
        let blocks = match &step.kind {
            StepKind::ForEach { block, .. } => [Some(*block), None, None],
            StepKind::Block(block) => [Some(block.body), block.on_failure, block.finally],
            _ => [None; 3],
        };
        let mut inner = blocks.into_iter().flatten().flat_map(|block| self.definition.block(block));
        self.is_named_by(step) || inner.any(|step| self.is_used_by(step))
    }

    fn is_named_by(&self, step: &StepDef) -> bool {
        let used = step.options.workspace.as_ref();
        used.is_some_and(|used| {
            used.owner == self.row.key.owner && used.name == *self.row.name_in_definition()
        })
    }
}

fn is_concluding(run: &Run) -> bool {
    run.finishing || run.handling.is_some()
}
