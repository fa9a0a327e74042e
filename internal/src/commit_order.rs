//! The commit that a node asks a worker to build, because nodes have no git.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CommitOrder {
    pub parents: Vec<String>,
    /// Whether the tree is the merge of the two parents. Otherwise, it is that of the step's `change`.
    pub is_merge: bool,
    /// In the form `NAME <ADDRESS>`. `None` if the token may not read its account.
    pub author: Option<String>,
    /// The commit's time since 1970. Equal orders give the same commit.
    pub seconds: u64,
    pub message: String,
    /// A commit that should already be this merge. If it has the same parents and tree, it is the result.
    /// For a change, a parent that is the result if its merge with the base has the change's tree.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub existing: Option<String>,
    /// The result is merged with this commit, which becomes its only parent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub onto: Option<String>,
}

impl CommitOrder {
    /// The field of a node's output that has the order.
    pub const OUTPUT: &str = "order";

    /// The commits that a worker's answer names. An older worker leaves out `onto`, so its commit fits no such order.
    #[must_use]
    pub fn inputs(&self) -> Vec<String> {
        self.parents.iter().chain(&self.onto).cloned().collect()
    }
}
