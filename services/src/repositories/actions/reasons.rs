//! Remembers why each task waits for its host, so that its log gets a reason only once. A worker cannot do that,
//! because the next attempt may run on another one. A new leader repeats each reason once.

use std::collections::BTreeMap;

use orc_domain::TaskId;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

/// Beyond this, the ended tasks are forgotten. If none has ended, further tasks repeat their reasons.
const TASKS_MAX: usize = 10_000;

#[derive(Default)]
pub(in crate::repositories) struct LastReasons(Mutex<BTreeMap<TaskId, Reason>>);

#[derive(PartialEq, Eq)]
struct Reason {
    /// The number of the task's earlier waits. A gap is a wait whose reason this node has not given.
    wait_count: u32,
    digest: [u8; 32],
}

impl LastReasons {
    /// Returns whether the task's previous wait had the same reason.
    pub(super) fn note(
        &self,
        task: TaskId,
        wait_count: u32,
        text: &str,
        is_live: impl Fn(&TaskId) -> bool,
    ) -> bool {
        let (mut all, digest) = (self.0.lock(), Sha256::digest(text).into());
        let last = all.remove(&task);
        if all.len() >= TASKS_MAX {
            all.retain(|task, _| is_live(task));
        }
        if all.len() < TASKS_MAX {
            all.insert(task, Reason { wait_count, digest });
        }
        wait_count.checked_sub(1).is_some_and(|wait_count| last == Some(Reason { wait_count, digest }))
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_reason_is_repeated_only_if_the_previous_wait_had_it() {
        let (reasons, task) = (LastReasons::default(), TaskId::Single(Uuid::nil()));
        for (wait_count, text, expected) in [
            (0, "tests", false),
            (1, "tests", true),
            (2, "review", false),
            (3, "tests", false),
            (4, "tests", true),
            // Another leader has answered in between.
            (6, "tests", false),
            // The worker was lost, perhaps before it logged the reason.
            (6, "tests", false),
        ] {
            assert_eq!(reasons.note(task, wait_count, text, |_| true), expected, "{wait_count} {text}");
        }
    }
}
