//! The facts that order the members of a concurrency group. See decision 058.

use alloc::format;
use serde::{Deserialize, Serialize};

use crate::{
    model::{
        ids::{RunId, Text, Timestamp},
        run::{Group, Run},
    },
    rules::Rules,
};

/// When the work of a top-level run was first requested. The newer run has the greater value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Age {
    pub at: Timestamp,
    /// The event counter, which orders the runs of one millisecond. 0 before version 5 of the rules.
    pub seq: u64,
}

/// The runs that can share a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupScope {
    File,
    Workflow,
    Cluster,
    /// The group is an environment, which all files of a repository share.
    Environment,
}

/// How a run takes part in its group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The workflow that declares the group. Only its members replace each other.
    pub workflow: Text,
    pub scope: GroupScope,
    /// The event counter, which orders the arrivals of one millisecond.
    pub arrival: u64,
}

/// The group that a step has held, and that its compensation takes again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldGroup {
    pub group: Group,
    pub membership: Membership,
}

/// The workflow, unless the group spans the cluster, and the name of the group.
pub(crate) type GroupKey = (Option<Text>, Text);

impl Membership {
    pub(crate) fn key(&self, group: &Group) -> GroupKey {
        ((self.scope != GroupScope::Cluster).then(|| self.workflow.clone()), group.name.clone())
    }
}

/// The newest run that has started in a group. The row outlives the run, because older runs may still arrive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewestHolder {
    pub workflow: Text,
    pub scope: GroupScope,
    pub group: Text,
    /// The top-level run.
    pub run: RunId,
    pub age: Age,
}

impl NewestHolder {
    /// Beyond this number of rows, the oldest is forgotten. Files and stored workflows are counted separately.
    pub(crate) const COUNT_MAX: usize = 50_000;

    pub(crate) fn row_key(workflow: &str, group: &str) -> Text {
        format!("g{}:{workflow}{group}", workflow.len()).into()
    }

    /// The index of the list that counts this row.
    pub(crate) fn list(&self) -> usize {
        usize::from(self.scope == GroupScope::File)
    }
}

impl Run {
    /// The age of a top-level run.
    pub fn age(&self) -> Age {
        self.age.unwrap_or(Age { at: self.created_at, seq: 0 })
    }

    pub(crate) fn leave_group(&mut self) {
        (self.group, self.membership) = (None, None);
    }

    /// See [`Membership::workflow`].
    pub(crate) fn group_owner(&self, rules: Rules) -> Text {
        match &self.membership {
            Some(membership) => membership.workflow.clone(),
            None => self.origin.concurrency_name(&self.workflow, rules),
        }
    }

    pub(crate) fn group_key(&self, rules: Rules) -> Option<GroupKey> {
        let group = self.group.as_ref()?;
        Some(match &self.membership {
            Some(membership) => membership.key(group),
            None => (Some(self.group_owner(rules)), group.name.clone()),
        })
    }
}
