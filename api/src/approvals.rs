//! Request and answer types for approvals. An approval is a step that waits for a person's decision.

use serde::{Deserialize, Serialize};

use super::{AddedQuery, Raw, RunStatus, Timestamp};

/// A pending approval, as listed by `GET /approvals`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ApprovalView {
    /// The id of the approval. It consists of `appr_`, the 26 characters of the run's id, and the position of
    /// the waiting step within the run. The id of a task's question ends with the question's number.
    pub id: String,
    /// The run that is waiting for the decision.
    pub run_id: String,
    /// The name of the run's workflow.
    pub workflow: String,
    /// The id of the waiting step.
    pub step: String,
    /// The display name of the waiting step.
    pub step_name: String,
    /// The question for the approvers. Its `prompt` field has the text, and its `form` field is a JSON Schema
    /// for the `data` of a [`Decide`]. `subject` is the value to approve. A task's question has a `kind`.
    pub request: Raw,
    /// The users who may decide. If the list is empty, any user may decide.
    #[serde(default)]
    pub approvers: Vec<String>,
    /// The time at which the step started waiting.
    #[serde(default)]
    pub since: Option<Timestamp>,
    /// The time at which the approval times out. Absent if the approval has no timeout.
    #[serde(default)]
    pub until: Option<Timestamp>,
}

/// A [`Verdict`] without a digest.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Decide {
    /// See [`Verdict::by`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// See [`Verdict::comment`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// See [`Verdict::data`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<Raw>,
}

impl Decide {
    /// Binds the decision to the request with this digest, if there is one.
    #[must_use]
    pub fn with_digest(self, digest: Option<String>) -> Verdict {
        Verdict { by: self.by, comment: self.comment, data: self.data, digest }
    }
}

/// The body of `POST /approvals/{id}/approve|reject`. It may be empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, schemars(rename = "Decide"))]
#[non_exhaustive]
pub struct Verdict {
    /// The user who decides. Defaults to the user in the `Orc-User` header, and then to the token's name.
    /// With access on, any name other than the token's is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// A comment on the decision, or the answer to a question, at most 4096 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(length(max = 4096)))]
    pub comment: Option<String>,
    /// The values that the user entered in the approval's form.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<Raw>,
    /// The `digest` of the approval that the user saw. Any other request refuses the decision. Required to
    /// approve a request with a `subject`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

/// The answer to `POST /approvals/{id}/approve|reject`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Decided {
    /// The id of the approval.
    pub id: String,
    /// `true` if the user approved, `false` if the user rejected.
    pub approved: bool,
    /// The user who decided.
    pub by: String,
    /// The run that was waiting.
    pub run_id: String,
    /// The status of the run after the decision.
    pub status: RunStatus,
}

/// The query parameters of `GET /approvals`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ApprovalsQuery {
    /// Selects the approvals whose stored workflow is in this comma-separated list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workflow: Option<String>,
    /// The number of items per page, from 1 to 500. Defaults to 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1, max = 500)))]
    pub limit: Option<u32>,
    /// The `nextCursor` of the previous page. Absent for the first page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The query parameters of `GET /approvals/{id}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ApprovalQuery {
    /// Asks the git host for the statuses and reviews of a change, which takes at most 5 seconds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub readiness: bool,
}

impl AddedQuery for ApprovalQuery {
    const NAMES: &[&str] = &["readiness"];
}

/// What the git host shows now for the commit of a change. The digest of the approval does not cover it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ChangeReadiness {
    /// Up to 50 statuses of the commit. Those that prevent a merge come first.
    pub statuses: Vec<ChangeStatus>,
    /// The last verdicts of up to 20 reviewers with write access. Requests for changes come first.
    pub reviews: Vec<ChangeReview>,
    /// Why the lists are incomplete, such as an outage of the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incomplete: Option<String>,
}

/// The result of one check of a commit, which may come from another CI system.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ChangeStatus {
    /// The name of the status on the host.
    pub name: String,
    /// `failure`, `cancelled`, `pending` or `success`.
    pub state: String,
}

/// A reviewer's verdict on a pull request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ChangeReview {
    /// The reviewer's account on the host.
    pub author: String,
    /// `false` if the reviewer has requested changes.
    pub approved: bool,
    /// Whether the review is of another commit. GitLab does not tell that.
    pub is_outdated: bool,
}
