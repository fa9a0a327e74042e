//! The results of the workflow files for the head of a branch or pull request. They outlast the deletion of runs.

use alloc::collections::BTreeMap;
use serde::{Deserialize, Serialize};

use crate::{Mark, RunId, RunStatus, Text};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checks {
    /// By the path of the file.
    pub files: BTreeMap<Text, Check>,
    /// The earlier commit that `files` describes, if no file applies to the head of a branch.
    pub tested_sha: Option<Text>,
    /// Whether `files` may lack a file that applies to the commit.
    pub is_partial: bool,
}

/// The newest run of a file, or why it has none. The value is stored, so add new variants only at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Check {
    Marked(Mark),
    Live(RunId),
    Ended { run: RunId, status: RunStatus, error_code: Option<Text> },
}

impl Checks {
    const FILES_MAX: usize = 512;

    /// As on the host, a mark never replaces the result of a run.
    pub(crate) fn put(&mut self, path: &Text, check: &Check) {
        match self.files.get(path) {
            Some(known) if known.run().is_some() && check.run().is_none() => {}
            None if self.files.len() >= Checks::FILES_MAX => self.is_partial = true,
            Some(_) | None => {
                self.files.insert(path.clone(), check.clone());
            }
        }
    }
}

impl Check {
    pub fn run(&self) -> Option<RunId> {
        match self {
            Check::Marked(_) => None,
            Check::Live(run) | Check::Ended { run, .. } => Some(*run),
        }
    }
}
