//! Applies events to workspaces: the first use creates one, the end of its run sets its expiry, and a retry of
//! the run takes it over.

use alloc::{collections::BTreeSet, format, vec::Vec};

use crate::{
    command::request::CreateRun,
    evolve::scheduling::refuse,
    model::{
        checkpoint::CHECKPOINT_LABEL,
        child::{Job, Repeat, Role},
        component::{
            ACTION_PREFIX, ANY_DISK, DISK_LABEL, HOST_AGENTS_LABEL, HOST_LABEL, SANDBOX_LABEL, is_isolated,
            needs_host,
        },
        definition::{Definition, StepDef, StepKind},
        ids::{BlockIx, ComponentId, Labels, RunId, StepIx, TaskId, Text},
        job::{JOB_LABEL, JobRecord},
        run::{Failure, Run, RunStatus},
        seal::{PATHS_LABEL, SEAL_LABEL, Seals},
        step::{Step, StepCache, StepStatus},
        task::Task,
        workspace::{TaskWorkspace, Workspace, WorkspaceKey, WorkspaceStatus},
    },
    rules::RuleChange,
    state::State,
};

/// Connects the new task of a step to the step's workspace.
pub(super) fn step_started(state: &mut State, id: RunId, place: StepIx) {
    let Some(run) = state.runs.get(&id) else { return };
    let definition = state.definitions.get(&run.definition).expect("a live run's definition is in memory");
    let Some(used) = &definition.block(run.block)[usize::from(place)].options.workspace else { return };
    let owner = state.runs_within_workflow(run).find(|run| run.block == used.owner).unwrap_or(run);
    let key =
        WorkspaceKey { run: state.workspace_holder(owner).id, owner: used.owner, name: used.name.clone() };
    let separate = key_for_deployment(state, run, &key);
    let declared_name = separate.is_some().then(|| used.name.clone());
    let key = separate.unwrap_or(key);
    let key = key_for_cleanup(state, run, &key).unwrap_or(key);
    let blocks = enclosing_blocks(state, run, key.run);
    let mut workspace = state.workspaces.get(&key).cloned().unwrap_or_else(|| Workspace {
        used_within: blocks.clone(),
        declared_name,
        ..Workspace::new(key.clone(), state.meta.seq)
    });
    let task = TaskId::Step(id, place);
    if workspace.is_lost {
        let loss = workspace.seals().and_then(|seals| seals.loss.clone());
        let failure = loss.map(Failure::of_lost_files);
        return refuse(
            state,
            &task,
            failure.unwrap_or_else(|| key.loss("the files of its earlier steps are gone")),
        );
    }
    workspace.used_within.retain(|block| blocks.contains(block));
    workspace.keep = workspace.keep.max(used.keep);
    // The demands of later steps must not exclude every worker that a commit may use.
    let confined = run.origin.git.as_ref().and_then(|_| state.tasks.get(&task));
    let labels = if workspace.disk.is_none() {
        labels_of_all_steps(state, definition, &workspace, confined)
    } else {
        Labels::new()
    };
    if !state.workspaces.contains(&key) && !make_room(state) {
        let message = format!("{} workspaces are in use: start fewer runs at once", Workspace::COUNT_MAX);
        return refuse(state, &task, Failure::new("LIMIT_EXCEEDED", message));
    }
    state.change_task(&task, |task| {
        for (name, value) in labels {
            task.labels.entry(name).or_insert(value);
        }
        attach(task, &workspace);
    });
    state.put_workspace(workspace);
    super::claim::refuse_if_unfit(state, &task);
}

/// The workers of an environment take no other step, so a deployment cannot share a workspace with steps outside it.
fn key_for_deployment(state: &State, run: &Run, key: &WorkspaceKey) -> Option<WorkspaceKey> {
    let own @ (environment, _) = state.reservation(run)?;
    let is_shared = state.reservation(state.runs.get(&key.run)?) != Some(own);
    is_shared.then(|| WorkspaceKey { name: format!("{}@{environment}", key.name).into(), ..key.clone() })
}

/// The `finally` of a lost job gets a checkout of its own. A rollback does not, because it may need the job's files.
fn key_for_cleanup(state: &State, run: &Run, key: &WorkspaceKey) -> Option<WorkspaceKey> {
    state.workspaces.get(key).filter(|row| row.is_lost)?.checkout_job()?;
    let inner = state.runs_within_workflow(run).take_while(|run| run.id != key.run && run.block != key.owner);
    let is_cleanup =
        inner.filter_map(|run| run.parent.as_ref()).any(|parent| parent.role == Role::Handler(Job::Finally));
    is_cleanup.then(|| WorkspaceKey { name: format!("{} (finally)", key.name).into(), ..key.clone() })
}

/// The block steps between a run and the holder of its workspace. Blocks inside an item are left out, because
/// the other items share the workspace.
fn enclosing_blocks(state: &State, run: &Run, holder: RunId) -> Vec<(BlockIx, StepIx)> {
    let mut blocks = Vec::new();
    let inner = state.runs_within_workflow(run).take_while(|run| run.id != holder);
    for parent in inner.filter_map(|run| run.parent.as_ref()) {
        if let Role::Round { step, .. } = parent.role {
            blocks.extend(state.runs.get(&parent.run).map(|around| (around.block, step)));
        } else if parent.role.is_item_or_call() {
            blocks.clear();
        }
    }
    blocks
}

/// The first step chooses the worker for all steps. It therefore demands their fixed labels and their actions
/// too, provided that a connected worker has them. Beside a pool it always does, because the worker of a claim
/// cannot be restarted with more.
fn labels_of_all_steps(
    state: &State,
    definition: &Definition,
    workspace: &Workspace,
    confined: Option<&Task>,
) -> Labels {
    let (mut labels, mut actions, mut has_script) = (Labels::new(), BTreeSet::new(), false);
    let mut has_agent = false;
    for step in steps_in(state, definition, workspace, confined) {
        labels.extend(step.labels.clone());
        if let StepKind::Task { action, .. } = &step.kind {
            has_script |= needs_host(action, &step.labels);
            has_agent |= step.facts().is_agent && !is_isolated(&step.labels);
            actions.insert(action);
        }
    }
    if has_agent && labels.contains_key(SANDBOX_LABEL) {
        labels.insert(HOST_AGENTS_LABEL.into(), "true".into());
    }
    if has_script && is_isolated(&labels) {
        labels.insert(HOST_LABEL.into(), "true".into());
    }
    let with_actions = (actions.len() > 1).then(|| {
        let demands = actions.iter().map(|action| (format!("{ACTION_PREFIX}{action}").into(), "true".into()));
        demands.chain(labels.clone()).collect::<Labels>()
    });
    let has_pool = || state.workers_with_disk(&Labels::new()).any(|worker| worker.is_pool);
    let is_met = |labels: &Labels| {
        let mut workers =
            state.workers_with_disk(labels).filter(|worker| worker.session.is_some() && !worker.draining);
        workers.any(|worker| {
            worker.satisfies(labels)
                && confined.map_or(!worker.is_reserved && worker.repository_limit.is_none(), |task| {
                    worker.accepts(task)
                })
        })
    };
    with_actions.into_iter().chain([labels]).find(|labels| is_met(labels) || has_pool()).unwrap_or_default()
}

/// The steps that share a workspace with this task. Those on the workers of another token have a separate one.
pub(crate) fn steps_in<'a>(
    state: &State,
    definition: &'a Definition,
    workspace: &Workspace,
    task: Option<&Task>,
) -> Vec<&'a StepDef> {
    let key = WorkspaceKey { name: workspace.name_in_definition().clone(), ..workspace.key.clone() };
    let own = task.filter(|task| task.is_reserved).and_then(|task| task.labels.get(crate::USER_LABEL));
    let tokens = task
        .and_then(|task| task.share.as_ref())
        .map(|share| state.worker_tokens(&share.repo))
        .unwrap_or_default();
    let is_whole = tokens.is_empty() || (own.is_some() && workspace.declared_name.is_none());
    let mut steps: Vec<&StepDef> = if is_whole {
        definition.all_steps().collect()
    } else {
        definition
            .steps_with_token(&tokens)
            .into_iter()
            .filter(|(_, token)| *token == own)
            .map(|(step, _)| step)
            .collect()
    };
    steps.retain(|step| key_of(step, key.run).as_ref() == Some(&key));
    steps
}

fn key_of(step: &StepDef, run: RunId) -> Option<WorkspaceKey> {
    let used = step.options.workspace.as_ref()?;
    Some(WorkspaceKey { run, owner: used.owner, name: used.name.clone() })
}

/// Returns false if the table is full of workspaces of live runs.
fn make_room(state: &mut State) -> bool {
    if state.workspaces.len() < Workspace::COUNT_MAX {
        return true;
    }
    let Some((_, key)) = state.indexes.scheduler.expiries.first().cloned() else { return false };
    removed(state, &key);
    true
}

pub(super) fn removed(state: &mut State, key: &WorkspaceKey) {
    super::checkpoint::release_workspace(state, key);
    state.drop_workspace(key);
}

/// Frees a workspace and its tasks from their disk. With a new id, no worker can mistake an outdated folder for it.
pub(super) fn moved(state: &mut State, key: &WorkspaceKey) {
    let mut id = Workspace::new(key.clone(), state.meta.seq).id;
    if state.workspaces.get(key).is_some_and(|row| row.job.is_some()) {
        // One event can restart several jobs of a run.
        id = format!("{id}-{}", state.workspace_rows(key.run).take_while(|row| row.key != *key).count())
            .into();
    }
    state.change_workspace(key, |row| (row.id, row.disk, row.worker) = (id, None, None));
    let workspace = state.workspaces.share(key).expect("a workspace outlives its tasks");
    let Some(run) = state.runs.share(&key.run) else { return };
    for id in Vec::from_iter(state.tasks_in(key).map(|task| task.id)) {
        state.change_task(&id, |task| {
            task.labels.remove(DISK_LABEL);
            attach(task, &workspace);
        });
        let definition =
            state.definitions.get(&run.definition).expect("a live run's definition is in memory");
        let confined = run.origin.git.as_ref().and_then(|_| state.tasks.get(&id));
        let mut labels = labels_of_all_steps(state, definition, &workspace, confined);
        state.change_task(&id, |task| {
            labels.append(&mut task.labels);
            task.labels = labels;
        });
    }
}

pub(super) fn attach(task: &mut Task, workspace: &Workspace) {
    let disk = task.labels.entry(DISK_LABEL.into()).or_insert_with(|| ANY_DISK.into());
    if let Some(bound) = &workspace.disk {
        *disk = bound.clone();
    } else if workspace.checkpoint.is_some() {
        task.labels.insert(CHECKPOINT_LABEL.0.into(), CHECKPOINT_LABEL.1.into());
    }
    if let Some(job) = &workspace.job {
        task.labels.extend(workspace.disk.is_none().then(|| (JOB_LABEL.0.into(), JOB_LABEL.1.into())));
        let own = task.job.get_or_insert_default();
        (own.records_steps, own.cause, own.has_seals) =
            (job.records_steps(), job.cause.clone(), job.seals.is_some());
    }
    let is_sealed = workspace.seals().is_some_and(|seals| seals.link_count > 0 && !seals.is_unusable);
    let has_checkpoint = match workspace.seals() {
        Some(seals) => {
            task.labels.extend(workspace.disk.is_none().then(|| (SEAL_LABEL.0.into(), SEAL_LABEL.1.into())));
            is_sealed && !(workspace.has_files && seals.has_unsealed_work())
        }
        None => {
            workspace.checkpoint.is_some() && workspace.job.as_ref().is_none_or(|job| job.is_at_checkpoint())
        }
    };
    task.placement_mut().workspace = Some(TaskWorkspace {
        key: workspace.key.clone(),
        id: workspace.id.clone(),
        worker: workspace.worker.clone(),
        must_exist: workspace.has_files || workspace.is_lost || has_checkpoint || is_sealed,
        has_checkpoint,
    });
}

/// Moves the workspace's tasks to the queues of its disk.
pub(super) fn bound(state: &mut State, key: &WorkspaceKey, disk: &Text, worker: &ComponentId) {
    let is_job = state.has(RuleChange::WorkersFinishJobs)
        && state.components.get(worker).is_some_and(|worker| worker.labels.contains_key(JOB_LABEL.0));
    let has_checkout = state.has(RuleChange::JobsStartAgain)
        && state.tasks_in(key).filter_map(|task| state.definition_of(task, None)).any(StepDef::has_checkout);
    let labels = state.components.get(worker).map(|worker| &worker.labels);
    let can_seal =
        |labels: &&Labels| labels.contains_key(SEAL_LABEL.0) && state.has(RuleChange::JobsAreSealed);
    let seals = labels.filter(can_seal).filter(|_| has_checkout).map(|labels| Seals {
        paths: labels.get(PATHS_LABEL).cloned(),
        root: state.runs.get(&key.run).map(|run| state.path_of_run(run)).unwrap_or_default().into(),
        ..Seals::default()
    });
    let is_on_claim = state.components.get(worker).is_some_and(|worker| worker.claim.is_some());
    state.change_workspace(key, |row| {
        (row.disk, row.worker, row.is_on_claim) = (Some(disk.clone()), Some(worker.clone()), is_on_claim);
        row.last_report = None;
        // A job without a seal takes the path that its new worker offers.
        if let Some((own, new)) = row.job.as_mut().and_then(|job| job.seals.as_mut()).zip(seals.as_ref())
            && own.link_count == 0
        {
            own.paths.clone_from(&new.paths);
        }
        if is_job && row.job.is_none() {
            row.job =
                Some(JobRecord { has_checkout, seals: seals.map(Into::into), ..JobRecord::default() }.into());
        }
    });
    let workspace = state.workspaces.share(key).expect("a workspace outlives its tasks");
    for task in Vec::from_iter(state.tasks_in(key).filter(|task| task.disk().is_none()).map(|task| task.id)) {
        state.change_task(&task, |task| attach(task, &workspace));
        super::claim::refuse_if_unfit(state, &task);
    }
}

pub(super) fn assigned(state: &mut State, task: &Task) {
    super::job::assigned(state, task);
    let has_checkpoint = state.workspace_of(task).is_some_and(|workspace| workspace.checkpoint.is_some());
    let outdated = task.workspace().filter(|used| !used.must_exist || has_checkpoint);
    if let Some(workspace) = outdated.and_then(|used| state.workspaces.share(&used.key)) {
        state.change_task(&task.id, |task| attach(task, &workspace));
    }
}

pub(super) fn completed(state: &mut State, task: &TaskId) {
    if let Some(key) = state.tasks.get(task).and_then(Task::workspace).map(|used| used.key.clone()) {
        state.change_workspace(&key, |workspace| workspace.has_files = true);
    }
}

/// Runs before the run leaves the state. A retry or a manual step may continue a run long after its folders expired.
pub(super) fn keep_records(state: &mut State, id: RunId, status: RunStatus) {
    let run = state.runs.get(&id).filter(|run| run.block == 0);
    let Some(definition) = run.and_then(|run| state.definitions.share(&run.definition)) else { return };
    for key in Vec::from_iter(state.workspace_rows(id).map(|row| row.key.clone())) {
        let may_continue =
            status != RunStatus::Completed || definition.all_steps().any(|step| step.options.manual);
        state.change_job(&key, |job| {
            job.outlives_folder = may_continue && definition.all_steps().any(StepDef::has_effects)
        });
    }
}

/// Sets the expiry of the workspaces of a run that has ended.
pub(super) fn release(state: &mut State, run: RunId, status: RunStatus) {
    let default = match status == RunStatus::Completed {
        true => Workspace::KEEP_AFTER_SUCCESS,
        false => Workspace::KEEP_AFTER_FAILURE,
    };
    for (mut workspace, _) in state.workspaces_of(run) {
        workspace.job.iter_mut().for_each(|job| job.reserved_on = None);
        // After a failed repetition, a retry tries the record again, because a new start would repeat the effects.
        let has_effects =
            workspace.checkout_job().is_some_and(|job| job.steps.iter().any(|step| step.has_effects));
        if workspace.is_lost && has_effects && state.obstacle_to_rebuild(&workspace).is_none() {
            workspace.is_lost = false;
            state.indexes.scheduler.jobs.unsettled.insert(workspace.key.clone());
        }
        let expires_at = Some(state.meta.now + workspace.keep.unwrap_or(default));
        state.put_workspace(Workspace { expires_at, ..workspace });
    }
}

/// Moves the workspaces of an earlier run to the run that continues it. If the files of a reused step are
/// gone, the workspace begins as lost, so that no later step finds an empty folder.
pub(super) fn take_over(state: &mut State, create: &CreateRun) {
    let Some(earlier) = create.earlier.filter(|earlier| earlier.how != Repeat::Detached) else { return };
    let Some(run) = state.runs.get(&create.id).filter(|run| state.workspace_holder(run).id == run.id) else {
        return;
    };
    let definition = state.definitions.get(&run.definition).expect("a live run's definition is in memory");
    let steps = definition.block(run.block).iter().zip(&run.steps);
    let reused: Vec<&StepDef> = steps.filter(|(_, step)| was_executed(step)).map(|(def, _)| def).collect();
    let needed = reused.iter().filter_map(|step| key_of(step, run.id)).filter(|key| key.owner == run.block);
    let mut needed: BTreeSet<WorkspaceKey> = needed.collect();
    let continued =
        create.kept.iter().filter_map(|kept| definition.block(run.block).get(usize::from(kept.step)));
    let touched = used_inside(definition, continued.chain(reused).collect(), run.id);
    let continues = earlier.how == Repeat::Retry && !create.starts_over();
    for (workspace, status) in state.workspaces_of(earlier.run) {
        let key = WorkspaceKey { run: create.id, ..workspace.key.clone() };
        let status = match workspace.checkout_job() {
            _ if state.can_take_over(&workspace, status) => WorkspaceStatus::Ready,
            Some(_) => WorkspaceStatus::Lost,
            None => status,
        };
        let is_touched =
            touched.contains(&WorkspaceKey { name: workspace.name_in_definition().clone(), ..key.clone() });
        let is_wanted = match status {
            WorkspaceStatus::Ready => continues || is_touched,
            WorkspaceStatus::Away => workspace.has_files && is_touched,
            WorkspaceStatus::Unbound | WorkspaceStatus::Lost => false,
        };
        if is_wanted && workspace.expires_at.is_some() {
            needed.remove(&key);
            state.drop_workspace(&workspace.key);
            state.put_workspace(Workspace { key: key.clone(), expires_at: None, ..workspace });
            super::job::retry::taken_over(state, &key, create);
        }
    }
    for key in needed {
        make_room(state);
        state.put_workspace(Workspace { is_lost: true, ..Workspace::new(key, state.meta.seq) });
    }
}

fn was_executed(step: &Step) -> bool {
    step.status == StepStatus::Completed && !matches!(step.cache.as_deref(), Some(StepCache::Hit(_)))
}

/// The workspaces that these steps or their inner steps name.
fn used_inside<'a>(
    definition: &'a Definition,
    mut open: Vec<&'a StepDef>,
    run: RunId,
) -> BTreeSet<WorkspaceKey> {
    let (mut keys, mut seen) = (BTreeSet::new(), BTreeSet::new());
    while let Some(step) = open.pop() {
        keys.extend(key_of(step, run));
        let body = match &step.kind {
            StepKind::ForEach { block, .. } => *block,
            StepKind::Block(block) => block.body,
            _ => continue,
        };
        if seen.insert(body) {
            open.extend(definition.block(body));
        }
    }
    keys
}

impl State {
    fn put_workspace(&mut self, workspace: Workspace) {
        match self.workspaces.get(&workspace.key) {
            Some(known) if *known == workspace => return,
            Some(known) => self.indexes.set_workspace(known, Some(&self.components), false),
            None => {}
        }
        self.indexes.set_workspace(&workspace, Some(&self.components), true);
        self.workspaces.insert(workspace.key.clone(), workspace);
    }

    pub(super) fn change_workspace(&mut self, key: &WorkspaceKey, change: impl FnOnce(&mut Workspace)) {
        if let Some(mut workspace) = self.workspaces.get(key).cloned() {
            change(&mut workspace);
            self.put_workspace(workspace);
        }
    }

    pub(super) fn drop_workspace(&mut self, key: &WorkspaceKey) {
        if let Some(workspace) = self.workspaces.get(key) {
            self.indexes.set_workspace(workspace, Some(&self.components), false);
            self.workspaces.remove(key);
        }
    }
}
