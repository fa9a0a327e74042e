//! The environments to which a repository deploys.

use serde::{Deserialize, Serialize};

use super::Timestamp;

/// The body of `PUT /repos/{repo}/environments/{environment}`. An absent field keeps its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetEnvironment {
    /// The branches that may deploy. The patterns are those of triggers, but `*` also matches `/`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branches: Option<Vec<String>>,
    /// The tags that may deploy. The patterns are those of triggers, but `*` also matches `/`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tags: Option<Vec<String>>,
    /// One of these users must approve each deployment. An empty list asks for no approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approvers: Option<Vec<String>>,
    /// The name of the token whose workers execute the deployments, and nothing else. An empty text frees them.
    /// A token that is limited to repositories cannot set this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workers: Option<String>,
    /// The `aud` of the identity tokens that deployments get. An empty text stops these tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audience: Option<String>,
    /// The host's own workflows that must pass on a commit before it is deployed, such as `.github/workflows/ci.yml`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<Vec<String>>,
    /// Ends the hold of a restored cluster. The body then has no other field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub release: bool,
}

/// An environment. If `branches` and `tags` are empty, the default branch and the trusted tags may deploy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct EnvironmentView {
    /// The name that steps give as `environment`.
    pub name: String,
    /// The patterns of the branches that may deploy.
    pub branches: Vec<String>,
    /// The patterns of the tags that may deploy.
    pub tags: Vec<String>,
    /// The users who may approve. Empty if deployments need no approval.
    pub approvers: Vec<String>,
    /// The name of the token whose workers execute the deployments.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workers: Option<String>,
    /// The `aud` of the identity tokens. Without it, deployments get none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audience: Option<String>,
    /// The host's own workflows that must pass on a commit before it is deployed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<String>,
    /// The `sub` of the identity tokens, if there is an audience.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// Whether each deployment needs an approval, because the cluster was restored from a backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub held: bool,
    /// The last deployment that completed. Its status shows a later rollback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployed: Option<DeploymentView>,
    /// The last deployment that started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest: Option<DeploymentView>,
}

/// One execution of a step with `environment`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DeploymentView {
    /// The id of the commit.
    pub sha: String,
    /// The full name of the branch or tag, such as `refs/heads/main`.
    #[serde(rename = "ref")]
    pub reference: String,
    /// The run of the workflow file.
    pub run_id: String,
    /// `running`, `completed`, `failed`, `rolledBack`, or `gated` if a false condition ended it early.
    pub status: String,
    /// When the deployment got this status.
    pub at: Timestamp,
}
