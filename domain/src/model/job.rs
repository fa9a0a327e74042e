//! A job: the steps of one workspace. A job with a checkout has [`Seals`]. If it began under version 6 of the rules or on
//! a worker of 0.3.0, it records its finished steps instead, and a worker rebuilds its folder by repeating them.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet},
    format,
    vec::Vec,
};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::{
    BlockIx, CheckpointOwner, ComponentId, Interruption, Json, NoVerdict, Restart, RunId, Seals, StepIx,
    Task, TaskId, Text, Timestamp, Token, Wait, WorkspaceKey, stored::layout,
};

/// The label of a worker that finishes and repeats jobs.
pub(crate) const JOB_LABEL: (&str, &str) = ("orc.job", "1");
/// All steps of a workspace with a checkout demand this label.
pub(crate) const CHECKOUT_LABEL: (&str, &str) = ("orc.checkout", "1");
/// The label of a worker that exits by itself. With [`ONE_JOB`], its first assignment drains it.
pub(crate) const EXIT_LABEL: &str = "orc.exit";
pub(crate) const ONE_JOB: &str = "job";
/// A worker with this label has no slots for new work.
pub(crate) const UNFIT_LABEL: &str = "orc.unfit";

/// The name of the checkpoint with the files of a script with effects.
pub(crate) const EFFECTS_SESSION: &str = "orc.effects";
/// A worker that has executed a script of a job accepts its seal under the same action.
pub(crate) const SEAL_ACTION: &str = "run";

impl crate::Failure {
    /// Whether the step's program has run to its end, and may have written files.
    pub(crate) fn is_of_program(&self) -> bool {
        self.code.starts_with("EXIT_") || ["INVALID_OUTPUT", "ARTIFACT_EMPTY"].contains(&&*self.code)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JobRecord {
    pub has_checkout: bool,
    /// The finished steps, in the order in which they ended.
    pub steps: Vec<JobStep>,
    /// How many of `steps` have run in the current folder.
    pub done_count: u32,
    /// The failed attempts to repeat the next of `steps`.
    pub failure_count: u32,
    /// The steps of an earlier run, inside blocks that this retry has not reached yet.
    pub inherited: Vec<JobStep>,
    /// The attempts with effects whose files are stored.
    pub effect_files: BTreeSet<Token>,
    /// Whether an agent has completed. Only a checkpoint can restore its work.
    pub has_agent_work: bool,
    /// Whether `steps` has exceeded its size limit, and was dropped.
    pub is_too_long: bool,
    /// Whether an unsuccessful attempt may have changed the folder.
    pub has_leftovers: bool,
    /// Whether the job starts again as soon as its running attempts have ended.
    pub is_interrupted: bool,
    /// Why the job last gave up a folder.
    pub cause: Option<Text>,
    /// The worker that keeps a slot for the next step.
    pub reserved_on: Option<ComponentId>,
    /// Whether the record stays when the folder expires, because a retry must not repeat the run's effects.
    pub outlives_folder: bool,
    /// By their paths, the steps whose files the checkpoint has, or the next one will have.
    pub checkpointed: BTreeMap<Text, StepFiles>,
    /// Those of an earlier run that this retry has not decided on yet.
    pub checkpointed_inherited: BTreeMap<Text, StepFiles>,
    /// If this is set, the job records no `steps`.
    pub seals: Option<Box<Seals>>,
}

/// Where the files of a step are. Add new variants only at the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepFiles {
    /// An unsuccessful script has left them after the last checkpoint.
    InFolder,
    /// The checkpoint has them, and the record can also make them again.
    InRecord,
    /// Only the checkpoint has the files of this script.
    InCheckpoint,
    /// Only the checkpoint has the files of this completed agent.
    OfAgent,
}

layout! {
    JobRecord;
    fixed: has_checkout steps done_count failure_count inherited effect_files has_agent_work is_too_long
        has_leftovers is_interrupted cause [reserved_on] outlives_folder;
    4 since V6: checkpointed;
    5 since V6: checkpointed_inherited;
    6 since V7: seals;
}

impl JobRecord {
    /// The row of a workspace is written again for each step.
    pub(crate) const BYTES_MAX: usize = 512 * 1024;
    pub(crate) const KEEP_WITHOUT_FOLDER: Duration = Duration::from_hours(30 * 24);

    pub(crate) fn records_steps(&self) -> bool {
        self.has_checkout && !self.is_too_long
    }

    /// The next step to repeat.
    pub(crate) fn next(&self) -> Option<&JobStep> {
        self.steps.get(self.done_count as usize)
    }

    /// Whether the workspace's checkpoint is the right content for the folder at this point.
    pub(crate) fn is_at_checkpoint(&self) -> bool {
        self.next().is_none_or(|next| next.follows_checkpoint)
            && !self.steps.iter().take(self.done_count as usize).any(|step| step.follows_checkpoint)
    }
}

/// A finished step, with all that is needed to repeat it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobStep {
    /// Such as `checks/lint`. It is the same in a retry of the run.
    pub path: Text,
    pub run: RunId,
    pub block: BlockIx,
    pub place: StepIx,
    pub attempt: u32,
    pub payload: Json,
    /// `None` if the step failed.
    pub output: Option<Json>,
    /// The output of the latest repetition.
    pub repeated_output: Option<Json>,
    /// Such a step is not executed again. Only its files are restored.
    pub has_effects: bool,
    /// One of [`JobRecord::effect_files`].
    pub effect_files: Option<Token>,
    pub follows_checkpoint: bool,
}

layout! {
    JobStep;
    fixed: path run block place attempt payload output [repeated_output] has_effects effect_files
        follows_checkpoint;
}

impl JobStep {
    pub(crate) fn bytes(&self) -> usize {
        self.path.len()
            + self.payload.as_str().len()
            + self.output.as_ref().map_or(0, |output| output.as_str().len())
    }
}

/// A task's copy of the facts about its job.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskJob {
    pub records_steps: bool,
    /// Whether the running attempt could be given up without a loss.
    pub is_repeatable: bool,
    /// Whether a rebuild would need the files of the running attempt.
    pub stores_files: bool,
    pub turn: JobTurn,
    /// Why the job has started again.
    pub cause: Option<Text>,
    pub has_seals: bool,
}

layout! {
    TaskJob;
    fixed: records_steps is_repeatable stores_files turn [cause];
    4 since V7: has_seals;
}

/// What the running or next attempt of a task does.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobTurn {
    #[default]
    Own,
    /// The task is not assigned until its folder is rebuilt or sealed.
    Waits,
    /// The attempt repeats an earlier step, and does not count as one of the task.
    Repeats(JobStep),
    /// The task belongs to no step, and stores a seal.
    Seals,
}

impl CheckpointOwner {
    pub(crate) fn of_effects(attempt: Token) -> Self {
        CheckpointOwner::Workspace(format!("{EFFECTS_SESSION}.{}", attempt.0).into())
    }
}

impl Task {
    pub fn repeated_step(&self) -> Option<&JobStep> {
        let JobTurn::Repeats(step) = &self.job.as_ref()?.turn else { return None };
        Some(step)
    }

    /// The attempt to which log lines belong. A repeated step counts as the beginning of the next one.
    pub fn logged_attempt(&self) -> u32 {
        self.attempts + u32::from(self.repeated_step().is_some() && self.time_left.is_none())
    }

    pub fn awaits_rebuild(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.turn == JobTurn::Waits)
    }

    /// Whether the task waits for a wake. The pause after a failed attempt is another one.
    pub fn awaits_wake(&self) -> bool {
        let wake = Interruption::Reported(NoVerdict::Wait(Wait::Wake));
        let is_recorded = self.interruptions.as_ref().map(|all| all.latest == Some(wake));
        self.status == crate::TaskStatus::Retrying
            && is_recorded.unwrap_or_else(|| crate::decide::legacy::is_paused_merge(self))
    }

    /// Whether the task stays out of its queue.
    pub fn is_held(&self) -> bool {
        self.held || self.awaits_rebuild()
    }

    /// Whether the work of the current attempt mentions this id, such as that of an artifact.
    pub fn names(&self, id: &str) -> bool {
        match self.repeated_step() {
            Some(step) => step.output.iter().chain([&step.payload]).any(|json| json.as_str().contains(id)),
            None => self.payload.as_str().contains(id),
        }
    }

    /// The owner of the checkpoint that the current attempt stores or restores as [`EFFECTS_SESSION`].
    pub(crate) fn effects_owner(&self) -> Option<CheckpointOwner> {
        let own = self.assignment.as_ref().filter(|_| self.job.as_ref().is_some_and(|job| job.stores_files));
        own.map(|running| running.token)
            .or_else(|| self.repeated_step()?.effect_files)
            .map(CheckpointOwner::of_effects)
    }
}

/// Requires [`Rules::V6`](crate::Rules::V6). Add new variants only at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobEvent {
    /// The job starts again in a new folder.
    Interrupted {
        workspace: WorkspaceKey,
        cause: Text,
    },
    /// The folder is unusable, and cannot be rebuilt. A job with seals becomes incomplete.
    Lost {
        workspace: WorkspaceKey,
        cause: Text,
    },
    /// An attempt has repeated an earlier step. It has no output if it failed.
    StepRepeated {
        task: TaskId,
        output: Option<Json>,
        retry_at: Option<Timestamp>,
    },
    /// An attempt ended before the task's own work began, or to wait for a model or a merge.
    AttemptWithdrawn {
        task: TaskId,
        reason: Text,
        retry_at: Timestamp,
    },
    /// The job waits for something other than a worker.
    SlotReleased(WorkspaceKey),
    /// The folder has expired, but the record stays.
    FolderExpired(WorkspaceKey),
    /// This and the following variants require [`Rules::V7`](crate::Rules::V7).
    SealBegun(WorkspaceKey),
    /// The task that stores a seal has ended. The link itself is an artifact.
    SealEnded {
        workspace: WorkspaceKey,
        task: TaskId,
        failure: Option<Text>,
    },
    /// A worker could not restore the job's links. Unless that is final, a retry of the run tries them again.
    SealLost {
        workspace: WorkspaceKey,
        cause: Text,
        is_final: bool,
    },
    /// A script has set variables, which other jobs can read.
    ResultsShared(WorkspaceKey),
    Restarted {
        workspace: WorkspaceKey,
        restart: Box<Restart>,
    },
    /// Takes the place of `TaskAssigned`, whose readers expect an attempt of the step with that id.
    SealAssigned {
        workspace: WorkspaceKey,
        task: TaskId,
        component: ComponentId,
        token: Token,
        deadline: Timestamp,
    },
}

impl JobEvent {
    /// The task whose attempt this event ends.
    pub fn task(&self) -> Option<TaskId> {
        match self {
            JobEvent::StepRepeated { task, .. }
            | JobEvent::AttemptWithdrawn { task, .. }
            | JobEvent::SealEnded { task, .. } => Some(*task),
            _ => None,
        }
    }

    pub(crate) fn run(&self) -> Option<RunId> {
        match self {
            JobEvent::Interrupted { workspace, .. }
            | JobEvent::Lost { workspace, .. }
            | JobEvent::SealBegun(workspace)
            | JobEvent::SealAssigned { workspace, .. }
            | JobEvent::SealLost { workspace, .. }
            | JobEvent::ResultsShared(workspace)
            | JobEvent::Restarted { workspace, .. }
            | JobEvent::SlotReleased(workspace) => Some(workspace.run),
            _ => Some(self.task()?.step()?.0),
        }
    }
}

impl From<JobEvent> for crate::Event {
    fn from(event: JobEvent) -> Self {
        crate::Event::Scheduling(crate::SchedulingEvent::Job(Box::new(event)))
    }
}
