//! Small subsets of the live runs. Searches visit one of them instead of millions of waiting runs.

use alloc::collections::BTreeSet;

use crate::{Run, RunId, RunStatus, StepStatus, effect};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Subsets {
    /// All runs except the [dormant](is_dormant) ones.
    pub awake: BTreeSet<RunId>,
    pub with_effects: BTreeSet<RunId>,
    pub with_commit: BTreeSet<RunId>,
    pub with_mail: BTreeSet<RunId>,
}

/// The subsets that contain a run. The default is none.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct InSubsets {
    is_awake: bool,
    has_effects: bool,
    has_commit: bool,
    has_mail: bool,
}

impl InSubsets {
    pub fn of(run: &Run) -> InSubsets {
        InSubsets {
            is_awake: !is_dormant(run),
            has_effects: effect::of_run(run).next().is_some(),
            has_commit: run.origin.git.is_some(),
            has_mail: run.has_mail(),
        }
    }
}

/// A dormant run is suspended, and waits for time or input without depending on another row. It cannot be stuck.
fn is_dormant(run: &Run) -> bool {
    let has_step = |status: StepStatus| run.steps.iter().any(|step| step.status == status);
    run.status == RunStatus::Waiting
        && run.parent.is_none()
        && has_step(StepStatus::Waiting)
        && !has_step(StepStatus::Running)
}

impl Subsets {
    pub fn move_run(&mut self, run: RunId, before: InSubsets, after: InSubsets) {
        for (subset, before, after) in [
            (&mut self.awake, before.is_awake, after.is_awake),
            (&mut self.with_effects, before.has_effects, after.has_effects),
            (&mut self.with_commit, before.has_commit, after.has_commit),
            (&mut self.with_mail, before.has_mail, after.has_mail),
        ] {
            if after && !before {
                subset.insert(run);
            } else if before && !after {
                subset.remove(&run);
            }
        }
    }
}
