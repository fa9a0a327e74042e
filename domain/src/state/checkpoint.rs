//! Queries about checkpoints: which files a task continues from, and whether a workspace can move.

use alloc::{format, string::String};

use crate::{
    Artifact, ArtifactRejection, Role, Run, State, StepIx, Task, TaskId, Workspace,
    model::checkpoint::{CheckpointOwner, CheckpointPart, CheckpointSlot},
    model::job::EFFECTS_SESSION,
};

/// The files from which a task continues.
#[derive(Debug, Default)]
pub struct Continuation<'a> {
    pub conversation: Option<&'a Artifact>,
    /// Whether the conversation stopped within this step, in this run or in one that this run retries.
    pub is_interrupted: bool,
    pub base: Option<&'a Artifact>,
    pub changes: Option<&'a Artifact>,
}

impl State {
    /// # Errors
    /// Fails if the task is not a live step, or if another live step has the session.
    pub fn continuation(
        &self,
        task: TaskId,
        session: Option<&str>,
    ) -> Result<Continuation<'_>, ArtifactRejection> {
        let task = self.tasks.get(&task).ok_or(ArtifactRejection::NoStep)?;
        let owner = self.conversation_owner(task, session)?;
        let conversation = self.checkpoint(&owner, CheckpointSlot::Conversation);
        let is_interrupted = conversation.is_some_and(|file| self.is_work_of(task, file));
        let conversation =
            conversation.filter(|file| !file.is_lost() && (is_interrupted || session.is_some()));
        let folder = match self.workspace_of(task) {
            Some(workspace) => self.workspace_files(workspace),
            None => {
                self.folder_files(&self.folder_owner(task)?).filter(|(base, _)| self.is_work_of(task, base))
            }
        };
        let (base, changes) = folder.unzip();
        Ok(Continuation { conversation, is_interrupted, base, changes: changes.flatten() })
    }

    /// Whether a checkpoint has the work of all steps that completed in the workspace.
    pub fn can_move(&self, workspace: &Workspace) -> bool {
        self.workspace_files(workspace).is_some()
    }

    /// Whether a running task may read a part of a checkpoint. With `worker`, it must run on a component
    /// that this name owns.
    pub fn task_needs_checkpoint(&self, worker: Option<&str>, file: &Artifact) -> bool {
        let Some(owner) = file.checkpoint_owner() else { return false };
        let is_owned = |id| {
            worker.is_none()
                || self.components.get(id).and_then(|row| row.owner()).map(|name| &**name) == worker
        };
        let running = self.running().iter().filter(|(id, _)| is_owned(*id)).flat_map(|(_, tasks)| tasks);
        running.filter_map(|id| self.tasks.get(id)).any(|task| match owner {
            CheckpointOwner::Workspace(_) => {
                self.folder_owner(task).into_iter().chain(task.effects_owner()).any(|own| own == *owner)
            }
            CheckpointOwner::Session(top, _) | CheckpointOwner::Step(top, _) => {
                self.run_and_step(task).is_ok_and(|(run, _)| self.top_level(run).id == *top)
            }
        })
    }

    pub(crate) fn checkpoint(&self, owner: &CheckpointOwner, slot: CheckpointSlot) -> Option<&Artifact> {
        self.artifacts.get(self.indexes.artifacts.checkpoints.get(&(owner.clone(), slot))?)
    }

    pub(crate) fn conversation_owner(
        &self,
        task: &Task,
        session: Option<&str>,
    ) -> Result<CheckpointOwner, ArtifactRejection> {
        let Some(name) = session else { return self.step_owner(task) };
        if let Some(owner) = task.effects_owner().filter(|_| name == EFFECTS_SESSION) {
            return Ok(owner);
        }
        let (run, _) = self.run_and_step(task)?;
        let path = self.path_of_run(self.workspace_holder(run)) + name;
        let owner = CheckpointOwner::Session(self.top_level(run).id, path.into());
        self.check_session(&owner, task.id).map(|()| owner)
    }

    /// Fails if the last state of a session is from another step that has not ended.
    pub(crate) fn check_session(
        &self,
        owner: &CheckpointOwner,
        task: TaskId,
    ) -> Result<(), ArtifactRejection> {
        let last = self.checkpoint(owner, CheckpointSlot::Conversation).map(|file| &file.upload);
        let is_live = |id: TaskId| self.tasks.get(&id).is_some_and(|other| !other.status.is_terminal());
        match last.filter(|last| last.task != task && is_live(last.task)) {
            Some(last) => Err(ArtifactRejection::SessionInUse(last.step.clone())),
            None => Ok(()),
        }
    }

    pub(crate) fn folder_owner(&self, task: &Task) -> Result<CheckpointOwner, ArtifactRejection> {
        self.workspace_of(task).map_or_else(|| self.step_owner(task), |row| Ok(row.checkpoint_owner()))
    }

    /// The path of a task's step. It is the same in each round, and in a retry of the run.
    pub(crate) fn path_of_task(&self, task: &Task) -> Result<String, ArtifactRejection> {
        let (run, place) = self.run_and_step(task)?;
        Ok(self.path_of_run(run) + self.id_of_step(run, place))
    }

    pub(crate) fn workspace_of(&self, task: &Task) -> Option<&Workspace> {
        self.workspaces.get(&task.workspace()?.key)
    }

    fn step_owner(&self, task: &Task) -> Result<CheckpointOwner, ArtifactRejection> {
        let (run, _) = self.run_and_step(task)?;
        Ok(CheckpointOwner::Step(self.top_level(run).id, self.path_of_task(task)?.into()))
    }

    /// The same step in a later round has new work, even if the earlier round failed.
    fn is_work_of(&self, task: &Task, file: &Artifact) -> bool {
        let open_step = file.checkpoint.as_ref().and_then(|checkpoint| checkpoint.open_step.as_deref());
        let is_inherited = self.run_and_step(task).is_ok_and(|(run, _)| self.top_level(run).id != file.run);
        file.upload.task == task.id
            || (is_inherited && self.path_of_task(task).is_ok_and(|path| open_step == Some(path.as_str())))
    }

    fn workspace_files(&self, workspace: &Workspace) -> Option<(&Artifact, Option<&Artifact>)> {
        let outdated_seq = workspace.checkpoint.as_ref().filter(|_| !workspace.is_lost)?.outdated_seq;
        let (base, changes) = self.folder_files(&workspace.checkpoint_owner())?;
        (changes.unwrap_or(base).checkpoint.as_ref()?.begun_seq > outdated_seq).then_some((base, changes))
    }

    fn folder_files(&self, owner: &CheckpointOwner) -> Option<(&Artifact, Option<&Artifact>)> {
        let base = self.checkpoint(owner, CheckpointSlot::Base).filter(|file| !file.is_lost())?;
        let changes = self.checkpoint(owner, CheckpointSlot::Changes);
        let is_usable = |file: &Artifact| {
            !file.is_lost() && file.checkpoint.as_ref().is_some_and(|own| own.part != CheckpointPart::Unsaved)
        };
        changes.is_none_or(is_usable).then_some((base, changes))
    }

    fn run_and_step(&self, task: &Task) -> Result<(&Run, StepIx), ArtifactRejection> {
        let found = task.id.step().and_then(|(run, place)| Some((self.runs.get(&run)?, place)));
        found.ok_or(ArtifactRejection::NoStep)
    }

    pub(crate) fn path_of_run(&self, run: &Run) -> String {
        let parents = self.with_ancestors(run).filter_map(|run| run.parent.as_deref());
        let parents = parents.filter_map(|parent| Some((self.runs.get(&parent.run)?, parent.role)));
        parents.fold(String::new(), |path, (outer, role)| match role {
            Role::Step(step) | Role::Round { step, .. } => format!("{}/{path}", self.id_of_step(outer, step)),
            Role::Item { step, index } => format!("{}[{index}]/{path}", self.id_of_step(outer, step)),
            Role::Handler(job) => format!("({})/{path}", job.name()),
        })
    }

    pub(crate) fn id_of_step(&self, run: &Run, place: StepIx) -> &str {
        let definition = self.definitions.get(&run.definition).expect("a live run's definition is in memory");
        &definition.block(run.block)[usize::from(place)].id
    }
}
