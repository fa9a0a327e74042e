//! Answers with a link to the dashboard. They wrap older types, to which a new field cannot be added without
//! breaking the programs that construct them.

use serde::{Deserialize, Deserializer, Serialize, de::Error};

use super::{ApprovalView, ChangeReadiness, Raw, RunStarted};

/// The answer to `POST /runs` and `POST /runs/{id}/retry|rerun`. The HTTP status is 201, or 200 if a run with
/// the same deduplication key was active already.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "RunStarted"))]
#[non_exhaustive]
pub struct LinkedRun {
    /// The run and its status.
    #[serde(flatten)]
    pub started: RunStarted,
    /// The run's page in the dashboard. Absent if the node runs a program without a dashboard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
}

impl LinkedRun {
    /// Combines a started run with its link.
    #[must_use]
    pub fn new(started: RunStarted, url: Option<String>) -> Self {
        Self { started, url }
    }
}

/// A pending approval, as listed by `GET /approvals`.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "ApprovalView"))]
#[non_exhaustive]
pub struct LinkedApproval {
    /// The waiting step and its question.
    #[serde(flatten)]
    pub approval: ApprovalView,
    /// The waiting step's page in the dashboard. Absent if the node runs a program without a dashboard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The SHA-256 hash of the request, to be sent with the decision. Absent before version 5 of the rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The statuses and reviews of a subject that is a change with a pull request. Only
    /// `GET /approvals/{id}?readiness=true` has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub readiness: Option<ChangeReadiness>,
}

impl LinkedApproval {
    /// Combines an approval with its link.
    #[must_use]
    pub fn new(approval: ApprovalView, url: Option<String>) -> Self {
        Self { approval, url, digest: None, readiness: None }
    }
}

// A derived reader cannot flatten a struct that has raw JSON.
impl<'de> Deserialize<'de> for LinkedApproval {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Added {
            url: Option<String>,
            digest: Option<String>,
            readiness: Option<ChangeReadiness>,
        }
        let text = Raw::deserialize(deserializer)?;
        let Added { url, digest, readiness } = serde_json::from_str(text.get()).map_err(D::Error::custom)?;
        Ok(Self {
            approval: serde_json::from_str(text.get()).map_err(D::Error::custom)?,
            url,
            digest,
            readiness,
        })
    }
}
