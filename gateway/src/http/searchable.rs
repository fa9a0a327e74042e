//! Makes runs and tasks searchable by defining their fields, searchable texts and keys.

use std::{fmt::Display, str::FromStr};

use orc_domain::{Facet, Listed, Run, RunId, Task, TaskId, Timestamp};
use uuid::Uuid;

use orc_workflow::definition::TITLE_LABEL;

/// A shorter word would match commits by chance. Lists show this many digits.
const COMMIT_DIGITS_MIN: usize = 7;

pub trait Searched: Listed + Send + Sync + 'static {
    type Key: FromStr + Display + Clone + Ord + Send + 'static;
    /// The field names that the `fields` parameter accepts.
    const FIELDS: &'static [&'static str];
    /// Returns the lowest possible key for a row created at the given time.
    fn key_at(at: Timestamp) -> Self::Key;
    /// The facet for a value of the `workflow` or `action` filter.
    fn counted(word: &str) -> Facet;
    /// The texts that the parameter `q` searches.
    fn texts(&self) -> [String; 3];
    /// Whether the id of the row's commit begins with the text of `q`.
    fn has_commit(&self, _beginning: &str) -> bool {
        false
    }
}

fn uuid_at(at: Timestamp) -> Uuid {
    Uuid::from_u128(u128::from(at.0) << 80)
}

impl Searched for Run {
    type Key = RunId;
    const FIELDS: &'static [&'static str] = &[
        "id",
        "workflow",
        "title",
        "status",
        "conclusion",
        "priority",
        "labels",
        "stepsTotal",
        "stepsDone",
        "createdAt",
        "startedAt",
        "endedAt",
        "durationMs",
        "rev",
        "workflowVersion",
        "startedBy",
        "awaitsWorker",
        "costUsd",
        "isCostGuessed",
        "git",
    ];

    fn key_at(at: Timestamp) -> RunId {
        RunId(uuid_at(at))
    }

    fn counted(word: &str) -> Facet {
        Facet::Workflow(word.into())
    }

    fn texts(&self) -> [String; 3] {
        let title = self.labels.get(TITLE_LABEL).map(ToString::to_string);
        [self.id.to_string(), self.workflow.to_string(), title.unwrap_or_default()]
    }

    fn has_commit(&self, beginning: &str) -> bool {
        beginning.len() >= COMMIT_DIGITS_MIN
            && self.origin.git.as_ref().is_some_and(|git| git.sha.starts_with(beginning))
    }
}

impl Searched for Task {
    type Key = TaskId;
    const FIELDS: &'static [&'static str] = &[
        "id",
        "name",
        "action",
        "status",
        "priority",
        "labels",
        "runAt",
        "requeuedFrom",
        "error",
        "attempts",
        "lost",
        "component",
        "token",
        "waitingFor",
        "createdAt",
        "startedAt",
        "endedAt",
        "dependencies",
        "runId",
        "stepId",
    ];

    fn key_at(at: Timestamp) -> TaskId {
        TaskId::Single(uuid_at(at))
    }

    fn counted(word: &str) -> Facet {
        Facet::Action(word.into())
    }

    fn texts(&self) -> [String; 3] {
        [self.id.to_string(), self.name.to_string(), self.action.to_string()]
    }
}
