//! The bodies of the call that waits for many runs and tasks at once.

use serde::{Deserialize, Serialize};

/// The maximum number of ids in a [`WaitForAny`].
pub const WAIT_IDS_MAX: usize = 10_000;

/// The body of `POST /wait`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct WaitForAny {
    /// The ids of 1 to 10,000 runs and tasks.
    #[cfg_attr(test, schemars(length(min = 1, max = 10_000)))]
    pub ids: Vec<String>,
}

/// The answer to `POST /wait`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ReadyIds {
    /// The ids whose run or task has ended or does not exist. Read each one to get its result.
    pub ready: Vec<String>,
}
