//! The checks of a connected repository's set-up.

use serde::{Deserialize, Serialize};

/// The body of `POST /repos/{repo}/check`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[non_exhaustive]
pub struct CheckRepo {
    /// Creates the labels of `issue` triggers that the host lacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub create_labels: bool,
}

/// Whether the files of a repository's default branch can run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RepoChecks {
    /// The worst `status` of the checks.
    pub status: String,
    /// A check that finds several problems has an entry for each of the first ten.
    pub checks: Vec<RepoCheck>,
}

/// A problem, or a check that has found none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RepoCheck {
    /// `host`, `files`, `tests`, `grants`, `token`, `account`, `tracker`, `label`, `hook`, `workers`, `sandbox`, `git` or `key`.
    pub name: String,
    /// `ok`, `warning` or `error`.
    pub status: String,
    /// The result, for people.
    pub message: String,
    /// How to solve the problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
}
