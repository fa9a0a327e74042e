//! What the request of an approval fixes for the rest of its run. See decision 063.

use alloc::{boxed::Box, collections::BTreeSet};
use serde::{Deserialize, Serialize};

use crate::{CreateRun, Run, StepIx};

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
