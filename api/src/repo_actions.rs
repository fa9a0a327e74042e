//! The call with which a worker has a node carry out a `repo.*` action on the host of a connected repository.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::ErrorBody;

/// The action that opens or updates a pull request.
pub const PULL_REQUEST: &str = "repo.pull_request";
/// The action that merges an approved commit.
pub const MERGE: &str = "repo.merge";
/// The action that keeps a pull request until it is merged or closed, or until its agent gets feedback.
pub const LAND: &str = "repo.land";
/// The action that keeps the tasks of a plan in the tracker until they have landed, or until its planner gets feedback.
pub const PLAN: &str = "repo.plan";
/// The action that comments on an issue or a pull request.
pub const COMMENT: &str = "repo.comment";
/// The action that posts a review with comments on lines of a pull request.
pub const REVIEW: &str = "repo.review";
/// The action that reads an issue with its comments.
pub const GET_ISSUE: &str = "repo.get_issue";

/// The error code for an outage or a rate limit of the host. The action may have had its effect.
pub const HOST_UNAVAILABLE: &str = "HOST_UNAVAILABLE";
/// The error code of a merge that is not allowed now. A node marks it as retryable while a status or a required
/// review is pending.
pub const MERGE_REFUSED: &str = "MERGE_REFUSED";

/// The body of `POST /tasks/{id}/repository`. The node reads the action and its arguments from the task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RepoAction {
    /// The fencing token of the attempt.
    pub token: u64,
    /// For `repo.pull_request`, the id of the commit that the worker has built. Without it, the output only has the
    /// `author` that the commit should get.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// The new objects of that commit, as a pack of git in Base64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pack: Option<String>,
    /// For `repo.land`, the parents of the commit that the node has ordered in its last output.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parents: Vec<String>,
    /// The first files with a conflict, if those parents cannot be merged. The request then has no `commit`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conflicts: Vec<String>,
}

impl RepoAction {
    /// The size of the largest pack, before it is encoded.
    pub const PACK_BYTES_MAX: usize = 16 << 20;
}

/// The result that the worker reports for its attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RepoActionResult {
    /// The output of the step. A failed action may have one, too.
    #[serde(default)]
    pub output: Value,
    /// Why the action failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorBody>,
    /// Whether the previous attempt has begun its wait with the same `error`. The worker does not log it again.
    #[serde(default, rename = "isRepeated", skip_serializing_if = "std::ops::Not::not")]
    pub is_repeated: bool,
    /// For `repo.land`, the logs of failed checks by their paths. The worker stores them as the output `logs`.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub logs: std::collections::BTreeMap<String, String>,
    /// For `repo.get_issue`, the issue's pictures in Base64 by their names. The worker stores them as the output
    /// `pictures`.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub pictures: std::collections::BTreeMap<String, String>,
}
