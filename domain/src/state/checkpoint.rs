//! Queries about checkpoints: which files a task continues from, and whether a workspace can move.

use alloc::{format, string::String, vec::Vec};

use crate::{
    Artifact, ArtifactRejection, Component, Parent, Role, RuleChange, Rules, Run, State, StepIx, Task,
    TaskId, Text, Workspace,
    model::checkpoint::{
        CHECKPOINT_LABEL, Checkpoint, CheckpointOwner, CheckpointPart, CheckpointSlot, CheckpointSubject,
    },
    model::child::{chunk_of, place_in_chunk},
    model::job::{EFFECTS_SESSION, JOB_LABEL},
};

/// The files from which a task continues.
#[derive(Debug, Default)]
pub struct Continuation<'a> {
    pub conversation: Option<&'a Artifact>,
    /// Whether the conversation stopped within this step, in this run or in one that this run retries.
    pub is_interrupted: bool,
    pub base: Option<&'a Artifact>,
    pub changes: Option<&'a Artifact>,
    /// The links that a new one can follow. They are complete if `conversation` is set.
    pub conversation_chain: Vec<&'a Artifact>,
    /// The same for the folder and `base`.
    pub folder_chain: Vec<&'a Artifact>,
    /// The sequence number of this state, if the task should store links.
    pub chain_seq: Option<u64>,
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
        let files = self.checkpoint_files(&owner, CheckpointSubject::Conversation);
        let last = files.last().map(|(file, _)| *file);
        let is_interrupted = last.is_some_and(|file| self.is_work_of(task, file));
        let is_whole = files.iter().all(|(file, _)| !file.is_lost());
        let conversation = last.filter(|_| is_whole && (is_interrupted || session.is_some()));
        let folder = match self.workspace_of(task) {
            Some(workspace) => self.workspace_files(workspace),
            None => {
                self.folder_files(&self.folder_owner(task)?).filter(|(base, _)| self.is_work_of(task, base))
            }
        };
        let (base, changes) = folder.unzip();
        Ok(Continuation {
            conversation,
            is_interrupted,
            base,
            changes: changes.flatten(),
            conversation_chain: self.chain(&owner, CheckpointSubject::Conversation),
            folder_chain: self.chain(&self.folder_owner(task)?, CheckpointSubject::Folder),
            chain_seq: self.allows_chains(task).then_some(self.meta.seq),
        })
    }

    pub(crate) fn chain(&self, owner: &CheckpointOwner, subject: CheckpointSubject) -> Vec<&Artifact> {
        let files = self.checkpoint_files(owner, subject).into_iter();
        files.map_while(|(file, own)| (own.part.is_link() && !file.is_lost()).then_some(file)).collect()
    }

    /// The size of the links of the same run that an upload replaces, apart from the one in its own slot.
    pub(crate) fn bytes_of_links_after(&self, file: &Artifact) -> u64 {
        let Some((owner, slot)) = file.checkpoint_slot() else { return 0 };
        let files = self.checkpoint_files(&owner, slot.0).into_iter();
        let later = files
            .filter(|(other, own)| own.part.is_link() && own.part.slot() > slot && other.run == file.run);
        later.map(|(other, _)| other.bytes()).sum()
    }

    /// Whether a new task may continue from the chain that begins with `file`.
    pub(crate) fn continues_chain(&self, task: &Task, file: &Artifact) -> bool {
        let first = file.checkpoint.as_ref().filter(|own| own.part.is_link() && !own.part.is_later_link());
        first.and_then(|own| own.owner.as_ref()).is_some_and(|owner| {
            let session = matches!(owner, CheckpointOwner::Session(..)).then_some(&*file.upload.name);
            self.conversation_owner(task, session).is_ok_and(|own| own == *owner)
        })
    }

    /// Only workers that know jobs can read a chain. A job demands such a worker anyway. Any other task would lose
    /// the older workers for its next attempt.
    fn allows_chains(&self, task: &Task) -> bool {
        if let Some(workspace) = self.workspace_of(task) {
            return workspace.job.is_some();
        }
        let own = task.assignment.as_ref().and_then(|running| self.components.get(&running.component));
        let is_older = |worker: &Component| {
            worker.session.is_some()
                && worker.labels.contains_key(CHECKPOINT_LABEL.0)
                && !worker.labels.contains_key(JOB_LABEL.0)
                && worker.capabilities.iter().any(|action| &**action == "agent")
        };
        self.rules() >= Rules::V6
            && own.is_some_and(|worker| !self.is_agent(task) || worker.labels.contains_key(JOB_LABEL.0))
            && !self.components.iter().any(|(_, worker)| is_older(worker))
    }

    /// Whether a checkpoint has the work of all steps that completed in the workspace.
    pub fn can_move(&self, workspace: &Workspace) -> bool {
        self.workspace_files(workspace).is_some()
    }

    /// Whether the folder has work that its worker could not pack.
    pub(crate) fn is_checkpoint_behind(&self, workspace: &Workspace) -> bool {
        let slot = (workspace.checkpoint_owner(), CheckpointPart::Behind.slot());
        self.indexes.artifacts.checkpoints.contains_key(&slot)
    }

    /// Whether a running task may read a part of a checkpoint. With `worker`, it must run on a component
    /// that this name owns.
    pub fn task_needs_checkpoint(&self, worker: Option<&str>, file: &Artifact) -> bool {
        let Some(owner) = file.checkpoint_owner() else { return false };
        let is_owned = |id| {
            worker.is_none()
                || self.components.get(id).and_then(|row| row.holder()).map(|name| &**name) == worker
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

    /// The stored files of a subject, in the order of their slots.
    pub(crate) fn checkpoint_files(
        &self,
        owner: &CheckpointOwner,
        subject: CheckpointSubject,
    ) -> Vec<(&Artifact, &Checkpoint)> {
        let key = |position| (owner.clone(), CheckpointSlot(subject, position));
        let ids = self.indexes.artifacts.checkpoints.range(key(0)..=key(u8::MAX));
        let files = ids.filter_map(|(_, id)| self.artifacts.get(id));
        files.filter_map(|file| Some((file, file.checkpoint.as_deref()?))).collect()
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
        let (holder, top) = (self.workspace_holder(run), self.top_level(run).id);
        let mut owner = CheckpointOwner::Session(top, (self.path_of_run(holder) + name).into());
        // A session that began under earlier rules keeps its place.
        if self.has(RuleChange::SessionsFollowKeys)
            && self.checkpoint_files(&owner, CheckpointSubject::Conversation).is_empty()
        {
            owner = CheckpointOwner::Session(
                top,
                (self.path_by(holder, |item| self.item_key(item)) + name).into(),
            );
        }
        self.check_session(&owner, task.id).map(|()| owner)
    }

    /// Fails if the last state of a session is from another step that has not ended.
    pub(crate) fn check_session(
        &self,
        owner: &CheckpointOwner,
        task: TaskId,
    ) -> Result<(), ArtifactRejection> {
        let last =
            self.checkpoint_files(owner, CheckpointSubject::Conversation).pop().map(|(file, _)| &file.upload);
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

    /// Returns the first file, and the last one if there are several.
    fn folder_files(&self, owner: &CheckpointOwner) -> Option<(&Artifact, Option<&Artifact>)> {
        let mut files = self.checkpoint_files(owner, CheckpointSubject::Folder);
        files.retain(|(_, own)| own.part != CheckpointPart::Behind);
        let ((base, first), later) = files.split_first()?;
        let is_usable = first.part.slot().1 == 0
            && files.iter().all(|(file, own)| !file.is_lost() && own.part != CheckpointPart::Unsaved);
        is_usable.then_some((*base, later.last().map(|(file, _)| *file)))
    }

    fn run_and_step(&self, task: &Task) -> Result<(&Run, StepIx), ArtifactRejection> {
        let found = task.id.step().and_then(|(run, place)| Some((self.runs.get(&run)?, place)));
        found.ok_or(ArtifactRejection::NoStep)
    }

    /// The `key` of the item that a live child run executes.
    pub fn item_key(&self, parent: &Parent) -> Option<&Text> {
        let Role::Item { step, index } = parent.role else { return None };
        let chunk = self.foreach_items.get(&chunk_of(parent.run, step, index))?;
        chunk.items.get(place_in_chunk(index))?.given.key.as_ref()
    }

    pub(crate) fn path_of_run(&self, run: &Run) -> String {
        self.path_by(run, |_| None)
    }

    /// An item for which `key_of` has no key is named by its position.
    fn path_by<'a>(&'a self, run: &'a Run, key_of: impl Fn(&Parent) -> Option<&'a Text>) -> String {
        let parents = self.with_ancestors(run).filter_map(|run| run.parent.as_deref());
        let parents = parents.filter_map(|parent| Some((self.runs.get(&parent.run)?, parent)));
        parents.fold(String::new(), |path, (outer, parent)| match parent.role {
            Role::Step(step) | Role::Round { step, .. } => format!("{}/{path}", self.id_of_step(outer, step)),
            Role::Item { step, index } => match key_of(parent) {
                Some(key) => format!("{}[{}:{key}]/{path}", self.id_of_step(outer, step), key.len()),
                None => format!("{}[{index}]/{path}", self.id_of_step(outer, step)),
            },
            Role::Call { step, index } => format!("{}[{index}]/{path}", self.id_of_step(outer, step)),
            Role::Handler(job) => format!("({})/{path}", job.name()),
        })
    }

    pub(crate) fn id_of_step(&self, run: &Run, place: StepIx) -> &str {
        let definition = self.definitions.get(&run.definition).expect("a live run's definition is in memory");
        &definition.block(run.block)[usize::from(place)].id
    }
}
