//! Relations between runs: children and their roles, items of a `foreach`, handlers, repeated runs.

use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    model::{
        ids::{Json, RunId, StepIx, Text, Timestamp},
        journal::TaskJournal,
        run::Conclusion,
        step::{Step, StepOutcome},
    },
    stored::layout,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parent {
    pub run: RunId,
    pub role: Role,
    /// The value of a `foreach` item, or the input of a call.
    pub item: Option<Json>,
}

/// What a child run does for its parent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Role {
    /// One item of a `foreach`.
    Item {
        step: StepIx,
        /// Position of the item, from 0.
        index: u32,
    },
    /// The workflow that a `workflow` step calls.
    Step(StepIx),
    /// A handler or compensation of the parent.
    Handler(Job),
    /// One round or attempt of a block.
    Round {
        step: StepIx,
        /// Counts all rounds and attempts of the block, from 0.
        index: u32,
    },
    /// A step in `calls` that a function has started.
    Call {
        step: StepIx,
        /// Counts the calls of the function in all retries of its run, from 0.
        index: u32,
    },
}

impl Role {
    /// The parent's step that has started the child, unless the child is a handler.
    pub fn step(self) -> Option<StepIx> {
        match self {
            Role::Item { step, .. }
            | Role::Step(step)
            | Role::Round { step, .. }
            | Role::Call { step, .. } => Some(step),
            Role::Handler(_) => None,
        }
    }

    /// Whether the child is one of several that may run at once, each with a value and workspaces of its own.
    pub fn is_item_or_call(self) -> bool {
        matches!(self, Role::Item { .. } | Role::Call { .. })
    }
}

/// A handler or compensation: a list of steps that is executed after the last step of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Job {
    /// Undoes the given step.
    Compensate(StepIx),
    OnFailure,
    OnCancel,
    Finally,
}

impl Job {
    /// The keyword in workflow files.
    pub fn name(self) -> &'static str {
        match self {
            Job::Compensate(_) => "compensate",
            Job::OnFailure => "onFailure",
            Job::OnCancel => "onCancel",
            Job::Finally => "finally",
        }
    }
}

/// The progress of a run's handlers and compensations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handling {
    /// The conclusion that the run will have if no handler fails.
    pub conclusion: Conclusion,
    /// Handlers still to run, in order.
    pub waiting: Vec<Job>,
    pub current: Option<Job>,
    /// The handlers that have started, each with the id of its child run.
    pub started: Vec<(Job, RunId)>,
}

/// A link to an earlier run. Either the new run repeats the earlier run, or the earlier run started the new
/// run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Earlier {
    pub run: RunId,
    pub how: Repeat,
}

/// How a run relates to the earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Repeat {
    /// The new run continues from the steps that failed.
    Retry,
    /// The new run starts from the beginning, or from a step that the caller named.
    Rerun,
    /// The new run was started by a `workflow` step with `detach` in the earlier run.
    Detached,
}

/// The reusable results of a `foreach` in an earlier run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReusedItems {
    pub step: StepIx,
    /// The index, value and output of each item.
    pub items: Vec<(u32, Item, Json)>,
}

/// Progress of a `foreach`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForEachProgress {
    pub total: u32,
    /// Position after the last item that was started.
    pub next: u32,
    pub running: u32,
    /// The number of items that have ended, including reused items.
    pub ended: u32,
    /// The number of items that ended unsuccessfully.
    pub failed: u32,
    /// Total size of the outputs of completed items.
    pub bytes: u64,
}

/// The number of `foreach` items in one stored row.
pub const CHUNK_ITEMS: u32 = 64;

/// Consecutive items of a `foreach` that are stored in one row. Every row but the last has [`CHUNK_ITEMS`]
/// items.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForEachItems {
    pub items: Vec<ForEachItem>,
}

/// One element of the list that a `foreach` iterates over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    pub value: Json,
    /// Identifies the item across runs, independent of its position and value. Unique within the `foreach`.
    pub key: Option<Text>,
}

impl Item {
    pub fn new(value: impl Into<Json>) -> Item {
        Item { value: value.into(), key: None }
    }
}

/// An item of a `foreach` with its progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForEachItem {
    pub given: Item,
    pub run: Option<RunId>,
    pub outcome: Option<StepOutcome>,
    /// In a retry, the pending steps with which the item's functions continue their journals.
    pub carried: Vec<(StepIx, Step)>,
}

layout! {
    ForEachItem;
    fixed: given [run] outcome;
    4 since V7: carried;
}

impl ForEachItem {
    pub fn new(given: Item) -> ForEachItem {
        ForEachItem { given, run: None, outcome: None, carried: Vec::new() }
    }

    /// The journals that continue anywhere in the item.
    pub fn journals(&self) -> Vec<&TaskJournal> {
        self.carried.iter().flat_map(|(_, step)| step.journals()).collect()
    }
}

/// The key of a row of `foreach` items: the run, the step and the row number.
pub type ForEachItemsKey = (RunId, StepIx, u16);

/// Key of the row that contains an item.
pub(crate) fn chunk_of(run: RunId, step: StepIx, index: u32) -> ForEachItemsKey {
    let number = u16::try_from(index / CHUNK_ITEMS).expect("a foreach has at most 10,000 items");
    (run, step, number)
}

/// Position of an item in its row.
pub(crate) fn place_in_chunk(index: u32) -> usize {
    (index % CHUNK_ITEMS) as usize
}

/// Derives the id of a child run deterministically. Like ids from the gateway, the id is a UUIDv7 and sorts
/// by time. Items that start in the same millisecond sort by index.
pub(crate) fn child_id(now: Timestamp, parent: RunId, role: Role) -> RunId {
    let (kind, step, order) = match role {
        Role::Item { step, index } => (1, step, index),
        Role::Step(step) => (2, step, 0),
        Role::Handler(Job::Compensate(step)) => (3, step, 0),
        Role::Handler(Job::OnFailure) => (4, 0, 0),
        Role::Handler(Job::OnCancel) => (5, 0, 0),
        Role::Handler(Job::Finally) => (6, 0, 0),
        Role::Round { step, index } => (7, step, index),
        Role::Call { step, index } => (8, step, index),
    };
    let salt = kind << 48 | u64::from(step) << 32 | u64::from(order);
    let bits = parent.0.as_u128();
    let random = mix((bits as u64) ^ ((bits >> 64) as u64) ^ mix(salt));
    // The bit layout of the id is: time (48), version (4), item index (12), variant (2), rest of the item
    // index (8), hash (54).
    let (high, low) = (u128::from(order >> 8 & 0xFFF), u128::from(order & 0xFF));
    let rest = u128::from(random >> 10);
    RunId(Uuid::from_u128(u128::from(now.0) << 80 | 0x7 << 76 | high << 64 | 0x2 << 62 | low << 54 | rest))
}

/// A fixed hash function (splitmix64), so every node computes the same number.
pub(crate) fn mix(mut bits: u64) -> u64 {
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    bits ^ (bits >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeSet;

    #[test]
    fn ids_of_children_differ_and_sort_by_time() {
        let parent = RunId(Uuid::from_u128(7));
        let id = |now, role| child_id(Timestamp(now), parent, role);
        let roles = (0..1000)
            .map(|index| Role::Item { step: 1, index })
            .chain((0..100).map(Role::Step))
            .chain((0..100).map(|step| Role::Handler(Job::Compensate(step))))
            .chain([Job::OnFailure, Job::OnCancel, Job::Finally].map(Role::Handler));
        let ids: BTreeSet<RunId> = roles.map(|role| id(5, role)).collect();
        assert_eq!(ids.len(), 1203);
        let items: Vec<RunId> = (0..10_000).map(|index| id(5, Role::Item { step: 1, index })).collect();
        assert!(items.is_sorted());
        assert!(ids.iter().all(|one| *one < id(6, Role::Step(0)) && one.0.get_version_num() == 7));
        assert_eq!(id(5, Role::Step(0)), id(5, Role::Step(0)));
    }
}
