//! Updates the branch of a fork, to which the token cannot push. The host makes the merge, and a worker then compares
//! it with its own, because the fork's owner could push any other commit at that moment.

use orc_internal::{commit_order::CommitOrder, git_host::HostError};
use serde_json::Value;

use super::{super::Failed, Landing, Pull, commands::PUSHED, rounds::NEW_COMMIT};

pub(super) const UPDATING: &str = "the host is merging the target into its branch";
/// After this time, the request counts as lost.
const UPDATE_MS: u64 = 120_000;

impl Pull {
    pub(super) fn awaits_update(&self, now: u64) -> bool {
        self.ledger.update.as_ref().is_some_and(|(_, asked_at)| now < asked_at + UPDATE_MS)
    }
}

impl Landing<'_> {
    /// The merge with the tip has no conflict.
    pub(super) async fn update_fork(&self, mut pull: Pull, now: u64) -> Result<Value, Failed> {
        pull.ledger.update = Some((self.tip.clone(), now));
        self.save(&mut pull, &format!("This pull request waits, because {UPDATING}.")).await?;
        match self.action.hosts.update_branch(&self.action.remote, pull.number, &pull.head).await {
            Ok(()) => Err(self.wait(pull, UPDATING).await),
            Err(HostError::Invalid(_) | HostError::Permission(_)) => {
                pull.ledger.update = None;
                let target = self.target;
                let cause = format!(
                    "its fork lacks the newest commit of {target}, and the host does not update it. Merge {target} \
                     into the branch"
                );
                self.stop(pull, &cause).await
            }
            Err(error) => Err(error.into()),
        }
    }

    /// The head is not in the ledger. It keeps the command only if it is the merge that the host was asked for.
    pub(super) async fn examine_push(&mut self, mut pull: Pull) -> Result<Value, Failed> {
        let (Some((tip, _)), Some(old)) = (pull.ledger.update.take(), pull.ledger.heads.last().cloned())
        else {
            return self.stop(pull, PUSHED).await;
        };
        let follows = match self.contains(&pull.head, &old).await {
            Err(HostError::NotFound(_)) => {
                return Err(self.action.paused("the host lacks the fork's commit so far"));
            }
            follows => follows?,
        };
        let parents = vec![old, tip.clone()];
        let is_merge = match (self.report.parents == parents, self.take_built(&parents)) {
            _ if !follows => false,
            (_, Some(commit)) if commit.sha == pull.head => true,
            (true, None) => false,
            _ => {
                let existing = Some(pull.head.clone());
                return self
                    .order(CommitOrder { parents, is_merge: true, existing, ..CommitOrder::default() })
                    .await;
            }
        };
        if !is_merge {
            return self.stop(pull, PUSHED).await;
        }
        pull.ledger.heads.push(pull.head.clone());
        pull.ledger.base = tip;
        Err(self.wait(pull, NEW_COMMIT).await)
    }
}
