//! What a job with a checkout knows about its files, so that its run has one history. Decision 115 has the reasons.
//!
//! # States of a step's work
//!
//! | state | its files are | after the loss of the folder |
//! |---|---|---|
//! | unsealed | only in the folder | it runs again with its followers, if nothing outside the job has followed it |
//! | sealed | in a link of the workspace's checkpoint | a worker restores the link |
//! | gone | nowhere | the job is incomplete: only its handlers run. A retry repeats the step |
//!
//! # What the cluster assumes of a worker
//!
//! - A link has the whole state of the job at the time at which the worker read the chain.
//! - A folder that has lost an attempt is never used again, because each restart gives the workspace a new id.
//!
//! # Example
//!
//! `build` and `test` complete on worker A. If A dies now, both run again, and `test` gets the new outputs of `build`.
//! Otherwise, the run asks for an approval, and A stores link 0 and leaves. Worker B restores link 0, runs `deploy`, and
//! stores link 1 before it runs `verify`. If that fails, a retry restores link 1, and a rerun from `deploy` link 0.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet},
    format,
    string::String,
    vec::Vec,
};
use serde::{Deserialize, Serialize};

use crate::{
    CHUNK_ITEMS, Interruptions, ReusedItems, RunId, Step, StepDef, StepIx, Task, Text, stored::layout,
};

/// The label of a worker that stores and restores seals.
pub(crate) const SEAL_LABEL: (&str, &str) = ("orc.seal", "1");
/// Workers with the same value can offer the same paths.
pub(crate) const PATHS_LABEL: &str = "orc.paths";
/// Stands for the items after the first [`CHUNK_ITEMS`], which keeps the record small.
const LATER_ITEMS: &str = "[*]";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Seals {
    /// The number of links that the job may use.
    pub link_count: u8,
    /// By their paths, the steps that have begun in the job.
    pub work: BTreeMap<Text, StepWork>,
    /// The steps with an attempt that has ended since the last seal. A step of a live run stands for its ended child runs.
    pub unsealed: BTreeSet<(RunId, StepIx)>,
    /// The child runs of the `foreach` steps that a restart may abandon.
    pub item_runs: Vec<(RunId, StepIx, RunId)>,
    /// Whether a restart is impossible for a reason that `unsealed` does not show, such as a variable that a script has set.
    pub is_fixed: bool,
    /// Whether an agent has stored the last link while a script was writing.
    pub is_mixed: bool,
    /// The sequence number of the state in which a script has last ended.
    pub changed_seq: u64,
    /// Whether the cluster has yet to decide on a seal after the last attempt.
    pub is_due: bool,
    /// The model for the task that stores a seal. It has the demands of the last attempt.
    pub carrier: Option<Box<Task>>,
    /// How many further seals are tried before the next attempt ends.
    pub tries_left: u8,
    /// Whether a worker has failed to restore the links, so that this run goes on without them.
    pub is_unusable: bool,
    /// Why the last seal was not stored, or cannot be restored.
    pub failure: Option<Text>,
    /// Set for an incomplete job: the message for its steps.
    pub loss: Option<Text>,
    pub restart_count: u32,
    /// By their paths, the steps that a restart has taken back, until they complete.
    pub losses: BTreeMap<Text, Losses>,
    /// The [`PATHS_LABEL`] of the first worker.
    pub paths: Option<Text>,
    /// The path of the job's run, with which all keys of `work` begin.
    pub root: Text,
}

layout! {
    Seals;
    fixed: link_count work unsealed item_runs is_fixed is_mixed changed_seq is_due carrier tries_left is_unusable failure loss
        restart_count losses [paths] root;
}

/// Add new variants only at the end. Their order is that of time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FilesAt {
    /// The link at this position, and all later ones.
    Link(u8),
    Folder,
    Gone,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StepWork {
    /// The first state with any file of the step.
    pub first: FilesAt,
    /// The first state with all its files.
    pub last: FilesAt,
    /// Whether the step has completed, or has failed with `continueOnError`.
    pub is_done: bool,
    /// Whether a retry repeats the step although it is done.
    pub is_spent: bool,
    pub is_agent: bool,
    pub has_effects: bool,
    /// Whether the step is of an earlier run, and lies in a block that the retry has not reached yet.
    pub is_inherited: bool,
}

layout! {
    StepWork;
    fixed: first last is_done is_spent is_agent has_effects [is_inherited];
}

/// What a step keeps of its executions before a restart.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Losses {
    pub has_passed: bool,
    /// This and `interruptions` limit the attempts without a verdict.
    pub lost: u32,
    pub interruptions: Option<Box<Interruptions>>,
}

/// The steps that a job executes again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restart {
    pub steps: Vec<(RunId, StepIx)>,
    /// Whether the job's run had reached its `finally`, which also runs again.
    pub reopens_run: bool,
    pub losses: BTreeMap<Text, Losses>,
}

/// What a new run, or a block of it, can use of a job.
pub(crate) struct Resumption {
    pub(crate) link_count: u8,
    pub(crate) keeps_folder: bool,
    /// The reused steps whose files are not in that state.
    pub(crate) missing: Vec<Text>,
}

impl Seals {
    pub(crate) const RESTARTS_MAX: u32 = 50;

    /// The key of a step in `work`.
    pub(crate) fn key_of(path: &str) -> Text {
        let part = |part: &str| match part.strip_suffix(']').and_then(|part| part.split_once('[')) {
            Some((id, index)) if index.parse().is_ok_and(|index: u32| index >= CHUNK_ITEMS) => {
                format!("{id}{LATER_ITEMS}")
            }
            _ => String::from(part),
        };
        Vec::from_iter(path.split('/').map(part)).join("/").into()
    }

    pub(crate) fn has_unsealed_work(&self) -> bool {
        self.is_fixed || !self.unsealed.is_empty()
    }

    /// Whether a link has files of the steps inside the step at `path`.
    pub(crate) fn has_sealed_inside(&self, path: &str) -> bool {
        let path = Self::key_of(path);
        let later = self.work.range(path.clone()..).take_while(|(inner, _)| inner.starts_with(&*path));
        later
            .filter(|(inner, _)| inner[path.len()..].starts_with(['/', '[']))
            .any(|(_, work)| work.first < FilesAt::Folder)
    }

    /// Finds the last state without files of a script that runs again. An agent continues from its own files, and so does
    /// a loop in a job with agents, because their work is costly. `link_count` is the number of links that still exist.
    pub(crate) fn resume(&self, reuse: &Reuse, link_count: u8, has_folder: bool) -> Resumption {
        let has_agent = self.work.values().any(|work| work.is_agent);
        let is_stale = |(path, work): &(&Text, &StepWork)| {
            matches!(reuse.fate_of(path, work), Fate::Dropped | Fate::Split)
                && !work.is_agent
                && work.first != FilesAt::Gone
        };
        let stale = Vec::from_iter(self.work.iter().filter(is_stale));
        let cuts = stale.iter().filter(|(path, _)| !(has_agent && reuse.is_in_loop(path)));
        let cut = cuts.map(|(_, work)| work.first).fold(FilesAt::Link(link_count), FilesAt::min);
        let keeps_folder = has_folder && stale.is_empty();
        let is_missing = |(path, work): &(&Text, &StepWork)| match reuse.fate_of(path, work) {
            Fate::Dropped => false,
            Fate::Split => true,
            Fate::Current => work.last >= cut && work.last != FilesAt::Folder && !keeps_folder,
            Fate::Reused | Fate::Undecided => {
                work.last == FilesAt::Gone || (work.last >= cut && !keeps_folder)
            }
        };
        Resumption {
            link_count: if let FilesAt::Link(count) = cut { count } else { link_count },
            keeps_folder,
            missing: self.work.iter().filter(is_missing).map(|(path, _)| path.clone()).collect(),
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Fate {
    Reused,
    /// The step is in a block that continues, and that block will decide.
    Undecided,
    Dropped,
    /// The entry stands for several items, and only some are reused.
    Split,
    /// The new run has executed the step, or has already decided on it.
    Current,
}

/// What a new run, or a block of it, takes from the earlier one.
pub struct Reuse {
    /// The path of the new run.
    path: String,
    is_block: bool,
    /// The ids of steps, and items such as `test[2]`.
    reused: BTreeSet<String>,
    /// The ids of the blocks that may continue their earlier child run.
    continued: Vec<String>,
    loops: Vec<String>,
}

impl Reuse {
    pub fn new(
        path: String,
        is_block: bool,
        steps: &[StepDef],
        carried: &[(StepIx, Step)],
        kept: &[ReusedItems],
    ) -> Reuse {
        let id = |place: StepIx| String::from(&*steps[usize::from(place)].id);
        let whole = carried.iter().filter(|(_, step)| step.status.is_terminal()).map(|(place, _)| id(*place));
        let items = kept
            .iter()
            .flat_map(|kept| kept.items.iter().map(move |(index, ..)| format!("{}[{index}]", id(kept.step))));
        let continued = kept.iter().filter(|kept| kept.items.is_empty()).map(|kept| id(kept.step)).collect();
        let loops = steps.iter().filter(|step| step.as_block().is_some_and(|block| block.repeat.is_some()));
        let loops = loops.map(|step| String::from(&*step.id)).collect();
        Reuse { path, is_block, reused: whole.chain(items).collect(), continued, loops }
    }

    /// The id of the step that has the work at `path`.
    pub(crate) fn step_of<'a>(&self, path: &'a str) -> Option<&'a str> {
        path.strip_prefix(&self.path)?.split(['/', '[']).next()
    }

    pub(crate) fn is_in_loop(&self, path: &str) -> bool {
        let id = path.strip_prefix(&self.path).and_then(|inside| inside.split('/').next());
        self.loops.iter().any(|own| Some(own.as_str()) == id)
    }

    pub(crate) fn fate(&self, path: &str) -> Fate {
        let Some(inside) = path.strip_prefix(&self.path) else { return Fate::Undecided };
        let [item, id] = [&['/'][..], &['/', '[']].map(|ends| inside.split(ends).next().unwrap_or(inside));
        if self.reused.contains(item) || self.reused.contains(id) {
            Fate::Reused
        } else if self.continued.iter().any(|block| block == id) {
            Fate::Undecided
        } else if item.ends_with(LATER_ITEMS) && self.reused.iter().any(|own| *Seals::key_of(own) == *item) {
            Fate::Split
        } else {
            Fate::Dropped
        }
    }

    pub(crate) fn fate_of(&self, path: &str, work: &StepWork) -> Fate {
        match self.fate(path) {
            _ if self.is_block && !work.is_inherited => Fate::Current,
            Fate::Undecided if !work.is_done || work.is_spent => Fate::Dropped,
            fate => fate,
        }
    }
}
