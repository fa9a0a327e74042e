//! The target of a run's changes, which is usually the default branch. A host can rename that between any two reads.

use std::time::Duration;

use orc_api::{
    codes,
    repo_actions::{HOST_UNAVAILABLE, LAND, PLAN},
};
use orc_domain::{GitEvent, NOT_GRANTED, Trust};
use orc_internal::git_host::Heads;
use serde_json::Value;
use tokio::time::sleep;

use super::{Action, Failed};

/// For this long, a server of the host may show an earlier head or target of a pull request.
pub(super) const HOST_LAG: Duration = Duration::from_secs(10);

impl Action<'_> {
    /// The branch of a trusted run was the default branch, which may have another name by now.
    pub(super) fn target(&self) -> Result<&str, Failed> {
        let message = "the run of a tag has no branch to change: use a run of the default branch";
        let named = self.git.branch.as_deref().ok_or_else(|| Failed::new(NOT_GRANTED, message))?;
        Ok(if self.own_issue().is_some() && self.git.trust == Trust::Branch {
            named
        } else {
            self.default_branch
        })
    }

    /// The change of a command goes to the branch of the commanded pull request.
    pub(super) async fn target_of_change(&self) -> Result<String, Failed> {
        let Some(number) = self.git.pr.filter(|_| self.git.event == GitEvent::Comment) else {
            return self.target().map(str::to_owned);
        };
        let request = self.hosts.proposal(&self.remote, number).await?.request;
        if request.is_fork {
            return Err(Failed::new(NOT_GRANTED, "an agent cannot change the branch of a fork"));
        }
        Ok(request.branch)
    }

    /// A merged pull request keeps the name that its target had.
    pub(super) fn is_or_was_target(&self, branch: &str) -> bool {
        branch == self.default_branch || self.git.branch.as_deref() == Some(branch)
    }

    /// Postpones the call until the leader has stored the new name, with its next delivery or comparison.
    pub(super) fn check_default_branch(&self, heads: &Heads) -> Result<(), Failed> {
        let old = self.default_branch;
        let Some(new) = heads.default_branch.as_deref().filter(|name| *name != old) else { return Ok(()) };
        Err(self.postponed(&format!("the default branch has changed from {old} to {new}")))
    }

    /// A rename can cause almost any failure, so only a call with the current name may fail the step.
    pub(super) async fn unless_renamed(&self, result: Result<Value, Failed>) -> Result<Value, Failed> {
        let Err(failed) = result else { return result };
        let is_unrelated = [HOST_UNAVAILABLE, NOT_GRANTED, codes::CANCELLED].contains(&&*failed.error.code);
        if is_unrelated || failed.error.retryable == Some(true) {
            return Err(failed);
        }
        let heads = self.hosts.heads(&self.remote, &[]).await.unwrap_or_default();
        self.check_default_branch(&heads)
            .map_err(|postponed| Failed { output: failed.output.clone(), ..postponed })?;
        Err(failed)
    }

    /// Call this before another target fails the step. A host moves the pull requests of a renamed branch a moment
    /// before or after the branch.
    pub(super) async fn await_retarget(&self, number: u64) -> Result<(), Failed> {
        sleep(HOST_LAG).await;
        if self.hosts.proposal(&self.remote, number).await?.request.base == self.target_of_change().await? {
            return Err(self.postponed(&format!("the target of #{number} has just changed")));
        }
        Ok(())
    }

    pub(super) async fn wrong_target(&self, number: u64) -> Failed {
        let target = self.target_of_change().await.unwrap_or_else(|_| self.default_branch.to_owned());
        let other = if self.own_issue().is_some() {
            ". For another target, add a line `Branch: NAME` to the issue first"
        } else {
            ""
        };
        let message =
            format!("#{number} does not target {target}: set that target, and retry the run{other}");
        self.await_retarget(number).await.err().unwrap_or_else(|| Failed::new("BASE_MOVED", message))
    }

    /// The worker repeats a call with this error.
    fn postponed(&self, message: &str) -> Failed {
        if [LAND, PLAN].contains(&&*self.task.action) {
            self.paused(message)
        } else {
            Failed::new(HOST_UNAVAILABLE, message)
        }
    }
}
