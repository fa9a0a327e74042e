//! The progress of a block. Each round of a loop and each attempt of a retry is one child run.

use alloc::{boxed::Box, vec::Vec};
use serde::{Deserialize, Serialize};

use crate::model::{
    child::{ReusedItems, Role, child_id},
    control::RunFlow,
    following::EventInbox,
    ids::{Json, RunId, StepIx, Timestamp},
    run::{CLOCK_STOPPED, Failure, Group, Run},
    step::{Step, Work},
};

/// The evaluated expressions of a block.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockStart {
    /// The validated inputs of a template. They become the `inputs` of the child runs.
    pub inputs: Option<Json>,
    pub group: Option<Group>,
    pub continued: Option<ContinuedBlock>,
}

/// The work that a block's first child run reuses when the workflow's run is retried.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContinuedBlock {
    pub earlier: RunId,
    pub carried: Vec<(StepIx, Step)>,
    pub kept: Vec<ReusedItems>,
    pub extension: RunExtension,
}

/// Further fields for the child run of a continued block.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunExtension {
    /// Stored, but ignored.
    flow: Option<Box<RunFlow>>,
    pub inbox: Option<Box<EventInbox>>,
}

/// The position of a child run among the rounds and attempts of its block.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    /// The value of `repeat.index`, from 0.
    pub index: u32,
    /// How many attempts of this round have failed before.
    pub failures: u32,
    /// The value of `repeat.previous`.
    pub previous: Option<Json>,
    /// The failure of the previous attempt of this round.
    pub failure: Option<Failure>,
}

/// The progress of a block step. Its size does not depend on the number of rounds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockProgress {
    /// The parent of the child runs. This is an earlier run if a retry reused the step.
    pub owner: RunId,
    pub since: Timestamp,
    /// The number of child runs so far.
    pub started: u32,
    /// The live child run.
    pub current: Option<RunId>,
    /// The current round, or the next one during a pause.
    pub round: Round,
    /// The end of the pause before the next round or attempt.
    pub next_at: Option<Timestamp>,
    /// When the block's `timeout` expires. A stopped clock is stored as in [`Run::deadline`].
    pub deadline: Option<Timestamp>,
    /// True once `until` was true or a `stop` step ended the loop.
    pub is_done: bool,
    pub inputs: Option<Json>,
    pub group: Option<Group>,
    /// The steps of the completed child run, if any of them has a compensation. The rules cannot read the
    /// archive, so the parent keeps these results.
    pub to_undo: Vec<Step>,
}

impl BlockProgress {
    pub(crate) fn running_deadline(&self) -> Option<Timestamp> {
        self.deadline.filter(|deadline| *deadline < CLOCK_STOPPED)
    }

    /// The id of a child run. `index` counts all rounds and attempts, from 0.
    pub fn child(&self, step: StepIx, index: u32) -> RunId {
        child_id(self.since, self.owner, Role::Round { step, index })
    }

    /// All child runs of the block at `step`, oldest first.
    pub fn children(&self, step: StepIx) -> impl DoubleEndedIterator<Item = (RunId, Role)> + '_ {
        (0..self.started).map(move |index| (self.child(step, index), Role::Round { step, index }))
    }
}

impl Step {
    /// Returns the progress of a block, once it has started.
    pub fn block_progress(&self) -> Option<&BlockProgress> {
        let Work::Block(progress) = self.work.as_deref()? else { return None };
        Some(progress)
    }

    pub(crate) fn block_progress_mut(&mut self) -> Option<&mut Box<BlockProgress>> {
        let Work::Block(progress) = self.work.as_deref_mut()? else { return None };
        Some(progress)
    }

    /// The bytes of JSON that the step stores: its output, and the values that a block keeps.
    pub fn json_bytes(&self) -> usize {
        let bytes = |json: &Option<Json>| json.as_ref().map_or(0, |json| json.as_str().len());
        let of_block = |block: &BlockProgress| {
            let to_undo: usize = block.to_undo.iter().map(Step::json_bytes).sum();
            bytes(&block.inputs) + bytes(&block.round.previous) + to_undo
        };
        bytes(&self.output) + self.block_progress().map_or(0, of_block)
    }

    /// Whether the step is a block with completed steps that have a compensation.
    pub(crate) fn has_steps_to_undo(&self) -> bool {
        self.block_progress().is_some_and(|progress| !progress.to_undo.is_empty())
    }
}

impl Run {
    /// Returns the round and attempt, if this run executes a block.
    pub fn round(&self) -> Option<&Round> {
        self.flow.as_ref()?.round.as_ref()
    }

    /// Returns the parent and its block step, if this run executes a block.
    pub fn block_step(&self) -> Option<(RunId, StepIx)> {
        let parent = self.parent.as_ref()?;
        let Role::Round { step, .. } = parent.role else { return None };
        Some((parent.run, step))
    }
}
