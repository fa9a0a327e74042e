//! The attributes that are used to filter and count runs and tasks: status, workflow or action, labels, and
//! end time.

use alloc::vec::Vec;
use core::time::Duration;

use crate::model::{
    ids::{Labels, Text, Timestamp},
    run::Run,
    task::Task,
};

/// An attribute, other than the status, by which runs or tasks can be filtered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Facet {
    /// The registered name of a run's workflow. An inline workflow uses the name in its definition.
    Workflow(Text),
    /// The action of a task.
    Action(Text),
    /// The name and value of a label.
    Label(Text, Text),
}

/// Names of the terminal statuses.
const ENDED: [&str; 4] = ["completed", "failed", "cancelled", "timed_out"];

/// A run or task that can appear in listings.
pub trait Listed {
    /// Names of all statuses. The indexes on disk identify a status by its position in this list.
    const STATUSES: &'static [&'static str];

    /// The name that users see.
    fn status_name(&self) -> &'static str;
    /// `None` while the row is live.
    fn ended_at(&self) -> Option<Timestamp>;
    /// Whether the row appears in listings. Child runs are not listed and can be found through their parents.
    fn is_listed(&self) -> bool;
    /// The attribute by which rows are counted.
    fn counted_by(&self) -> Facet;
    fn labels(&self) -> &Labels;
    /// The row's own retention period, if it overrides the cluster's setting.
    fn retention(&self) -> Option<Duration>;

    /// Returns all attributes that the row is indexed by, starting with [`Listed::counted_by`].
    fn facets(&self) -> Vec<Facet> {
        let label = |(name, value): (&Text, &Text)| Facet::Label(name.clone(), value.clone());
        core::iter::once(self.counted_by()).chain(self.labels().iter().map(label)).collect()
    }

    /// Whether the status at this position of [`Listed::STATUSES`] is terminal.
    fn is_ended(status: u8) -> bool {
        Self::STATUSES.get(usize::from(status)).is_some_and(|word| ENDED.contains(word))
    }

    /// Position of the row's status in [`Listed::STATUSES`].
    fn status_number(&self) -> u8 {
        let word = self.status_name();
        let place = Self::STATUSES.iter().position(|known| *known == word);
        place.and_then(|place| u8::try_from(place).ok()).expect("every status is in the list")
    }
}

impl Run {
    /// Returns the registered name of the workflow. An inline workflow uses the name in its definition.
    pub fn workflow_name(&self) -> Text {
        let kept = self.origin.workflow.as_ref().map(|kept| kept.name.text());
        kept.unwrap_or_else(|| self.workflow.clone())
    }
}

impl Listed for Run {
    const STATUSES: &'static [&'static str] = &[
        "queued",
        "running",
        "paused",
        "waiting",
        "cancelling",
        "completed",
        "failed",
        "cancelled",
        "timed_out",
    ];

    fn status_name(&self) -> &'static str {
        self.shown_status()
    }

    fn ended_at(&self) -> Option<Timestamp> {
        self.ended_at
    }

    fn is_listed(&self) -> bool {
        self.parent.is_none()
    }

    fn counted_by(&self) -> Facet {
        Facet::Workflow(self.workflow_name())
    }

    fn labels(&self) -> &Labels {
        &self.labels
    }

    fn retention(&self) -> Option<Duration> {
        self.retention
    }
}

impl Listed for Task {
    const STATUSES: &'static [&'static str] =
        &["blocked", "queued", "running", "retrying", "completed", "failed", "cancelled", "timed_out"];

    fn status_name(&self) -> &'static str {
        self.status.name()
    }

    fn ended_at(&self) -> Option<Timestamp> {
        self.ended_at
    }

    fn is_listed(&self) -> bool {
        true
    }

    fn counted_by(&self) -> Facet {
        Facet::Action(self.action.clone())
    }

    fn labels(&self) -> &Labels {
        &self.labels
    }

    fn retention(&self) -> Option<Duration> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{run::RunStatus, task::TaskStatus};

    #[test]
    fn every_status_has_a_number() {
        use RunStatus::{Cancelled, Cancelling, Completed, Failed, Paused, Queued, Running, TimedOut};
        for status in [Queued, Running, Paused, Cancelling, Completed, Failed, Cancelled, TimedOut] {
            assert!(Run::STATUSES.contains(&status.name()), "{status:?}");
        }
        use TaskStatus::{Blocked, Retrying};
        for status in [Blocked, TaskStatus::Queued, TaskStatus::Running, Retrying, TaskStatus::Completed] {
            assert!(Task::STATUSES.contains(&status.name()), "{status:?}");
        }
        for status in [TaskStatus::Failed, TaskStatus::Cancelled, TaskStatus::TimedOut] {
            assert!(Task::STATUSES.contains(&status.name()), "{status:?}");
        }
    }
}
