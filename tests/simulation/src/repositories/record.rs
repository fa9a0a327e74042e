//! What the workers and the people of one history have done.

use std::{collections::BTreeSet, time::Duration};

use super::{files::File, git::Id, landings::Work, verdicts::Verdict};

#[derive(Default)]
pub struct Record {
    pub executions: Vec<Execution>,
    pub approvals: Vec<Approval>,
    /// The runs of rollbacks.
    pub forced: BTreeSet<String>,
    /// The time and the ref of each `orc repo run`.
    pub requests: Vec<(Duration, String)>,
    pub restored: Option<Restore>,
    /// Whether the cluster had faults. These may interrupt a deployment, which is then not repeated.
    pub had_faults: bool,
    /// The verdicts that the cluster has shown last.
    pub verdicts: Vec<Verdict>,
    /// Only a history with landings has it.
    pub work: Work,
}

#[derive(Clone, Copy)]
pub struct Restore {
    /// The backup has no run of a commit that was pushed after this time.
    pub backed_up_at: Duration,
    pub at: Duration,
    /// When the hold on deployments ended.
    pub released_at: Duration,
}

/// One attempt of a script.
#[derive(Debug, Clone)]
pub struct Execution {
    pub at: Duration,
    pub ends_at: Duration,
    /// The run of the workflow file.
    pub run: String,
    /// The run that asks for the approval of a deployment.
    pub inner_run: String,
    pub file: File,
    pub commit: Id,
    pub reference: String,
    pub deploys: bool,
    /// The part of the commit that a deployment installs, if it is not the whole.
    pub part: Option<String>,
    /// The history and the name of each secret that the worker has received.
    pub secrets: Vec<(usize, String)>,
    /// The name of the worker, if an environment has reserved it.
    pub reserved_worker: Option<&'static str>,
    pub identity_token: Option<String>,
}

pub struct Approval {
    /// The time at which the answer was first sent.
    pub at: Duration,
    pub run: String,
    pub request: String,
}

impl Record {
    pub fn deployments(&self, environment: &str) -> Vec<&Execution> {
        let is_staging = environment == "staging";
        self.executions.iter().filter(|one| one.deploys && (one.file == File::Ci) == is_staging).collect()
    }
}
