//! Facts that have a field since a later version of the rules. A value that was written earlier lacks the field, so
//! its fact is inferred from other data, exactly as the old rules did. Never add such an inference.

use core::time::Duration;
use uuid::Uuid;

use crate::{
    ActionFacts, CreateRun, Definition, Json, RunId, Snapshot, SnapshotId, SnapshotMaker, Step, StepDef,
    Timestamp, model::child::mix,
};

pub(crate) const MERGE_ACTIONS: [&str; 2] = ["repo.merge", "repo.land"];

impl Definition {
    /// Whether the workflow sets no time limit. Time spent suspended does not count towards a default limit.
    pub fn has_default_timeout(&self) -> bool {
        self.options.has_default_timeout.unwrap_or(!self.timeout.subsec_nanos().is_multiple_of(1_000_000))
    }

    /// Marks a limit of whole milliseconds as a default, for rules that have no field for that.
    pub fn marked_as_default(timeout: Duration) -> Duration {
        timeout + Duration::from_nanos(1)
    }

    pub(crate) fn has_title(&self) -> bool {
        self.options.has_title.unwrap_or_else(|| self.source.as_str().contains("\"title\":"))
    }
}

impl StepDef {
    /// Whether the step's `if` must be evaluated even after a failure.
    pub fn runs_after_failure(&self) -> bool {
        let is_found = |text: &str| text.contains("failure()") || text.contains("always()");
        self.options.runs_after_failure.unwrap_or_else(|| self.only_if.as_deref().is_some_and(is_found))
    }

    pub fn facts(&self) -> ActionFacts {
        let is_one_of = |names: &[&str]| self.action().is_some_and(|action| names.contains(&&**action));
        self.options.facts.unwrap_or_else(|| ActionFacts {
            is_script: is_one_of(&["run"]),
            is_agent: is_one_of(&["agent"]),
            is_costly: is_one_of(&["agent", "repo.pull_request", "repo.land"]),
            merges: is_one_of(&MERGE_ACTIONS),
            takes_feedback: is_one_of(&["repo.land"]),
        })
    }
}

impl CreateRun {
    /// Whether a retry is `orc runs retry --all`. Without the field, such a retry carries only marks that
    /// bypass the cache, and any other retry of a workflow with workspaces carries at least one step.
    pub(crate) fn starts_over(&self) -> bool {
        let is_mark =
            |step: &Step| !step.status.is_terminal() && step.cache.is_some() && step.manual.is_none();
        let has_only_marks = || self.carried.iter().all(|(_, step)| is_mark(step));
        self.parent.is_none() && self.starts_over.unwrap_or_else(has_only_marks)
    }
}

pub(crate) fn has_artifact_prefix(value: &Json) -> bool {
    value.as_str().contains("\"art_")
}

impl Snapshot {
    /// A hash of the step that created the snapshot, or `None` for manual and periodic snapshots.
    pub(crate) fn step_hash(&self) -> Option<u16> {
        let bits = self.id.0.as_u128();
        match &self.maker {
            Some(SnapshotMaker::Step { workflow, step }) => Some(step_hash(workflow, step)),
            None if self.name.is_none() && !self.automatic => {
                match (bits >> 64 & 0xFFFF, bits >> 54 & 0xFF) {
                    (0x7000, 0) => Some(0), // any step under version 0
                    (0x7000, 1) => Some((bits >> 38) as u16),
                    _ => None,
                }
            }
            Some(SnapshotMaker::Command) | None => None,
        }
    }
}

/// The id of a step's snapshot under versions 1 to 4. Its bits are: time (48), version (4), zeros (12),
/// variant (2), the value 1 (8), step hash (16), run hash (38).
pub(crate) fn snapshot_id(now: Timestamp, run: RunId, workflow: &str, step: &str) -> SnapshotId {
    let bits = run.0.as_u128();
    let rest = u128::from(mix(bits as u64 ^ mix((bits >> 64) as u64)) >> 26);
    let (time, step) = (u128::from(now.0), u128::from(step_hash(workflow, step)));
    SnapshotId(Uuid::from_u128(time << 80 | 0x7 << 76 | 0x2 << 62 | 1 << 54 | step << 38 | rest))
}

fn step_hash(workflow: &str, step: &str) -> u16 {
    let letters = workflow.bytes().chain([0]).chain(step.bytes());
    (mix(letters.fold(0, |hash, letter| mix(hash ^ u64::from(letter)))) as u16).max(1)
}
