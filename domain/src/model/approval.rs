//! What the request of an approval fixes for its decision and for the rest of its run. See decisions 063
//! and 078.

use alloc::{boxed::Box, collections::BTreeSet};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{CreateRun, Json, Run, RunId, StepIx, Text};

/// A decision that counts only for the request that the person saw.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShownDecision {
    pub run: RunId,
    pub step: StepIx,
    /// The number of a question of the step's task, or `None` for the step's own request.
    pub question: Option<u32>,
    /// The [`Json::digest`] of the request.
    pub digest: Text,
    pub approved: bool,
    pub by: Text,
    pub comment: Option<Text>,
    /// The output of the step, or the answer for the task.
    pub output: Json,
}

impl Json {
    /// The SHA-256 hash of the text, as 64 hexadecimal digits.
    pub fn digest(&self) -> Text {
        hex::encode(Sha256::digest(self.as_str())).into()
    }
}

/// Marks a top-level run in which an approval was requested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalBinding {
    /// The log index of the first request. Calls use only versions of workflows that existed then.
    pub rev: u64,
    /// The top-level steps in which an approval was granted or skipped by a condition, at any depth.
    pub approved: BTreeSet<StepIx>,
    /// An approval with `selfApproval: false` fixes all values, and not only those that led to its question.
    pub is_strict: bool,
}

impl ApprovalBinding {
    pub(crate) fn since(rev: u64, is_strict: bool) -> Box<ApprovalBinding> {
        Box::new(ApprovalBinding { rev, approved: BTreeSet::new(), is_strict })
    }
}

impl CreateRun {
    /// Takes over the binding of the earlier run, if the reused results include an approval.
    pub fn keep_binding(&mut self, earlier: &Run) {
        let Some(binding) = &earlier.binding else { return };
        let ended = self.carried.iter().filter(|(_, step)| step.status.is_terminal());
        let reused = ended.map(|(place, _)| *place).chain(self.kept.iter().map(|kept| kept.step));
        let approved: BTreeSet<StepIx> = reused.filter(|place| binding.approved.contains(place)).collect();
        if !approved.is_empty() {
            self.binding = Some(Box::new(ApprovalBinding { approved, ..**binding }));
        }
    }
}
