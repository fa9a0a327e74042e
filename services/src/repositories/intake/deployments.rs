//! Compares the commit of a deployment with its ref and with the environment's commit, just before the deployment
//! begins. Also lets later commits pass a run that no worker can take.

use std::{sync::Arc, time::Duration};

use orc_domain::{
    DeliveryVia, Environment, GitOrigin, IntakeCommand, Lineage, RuleChange, Run, RunId, State, Text,
    Timestamp,
};
use orc_internal::git_host::HostError;

use super::{
    compare::delivery_of,
    host_workflows::Gate,
    refs::{LAG_MAX, just_delivered},
    turn::{Progress, Turn},
};
use crate::repositories::{RepositoryError, reference};

/// How often the host is asked about the workflows for which a deployment waits.
const GATE_INTERVAL: Duration = Duration::from_secs(5);

/// A run that needs a command of the leader.
struct Waiting {
    run: RunId,
    git: Arc<GitOrigin>,
    /// `None` for a run that blocks its queue.
    environment: Option<Environment>,
    /// When the run was created. `None` once its deployment has started.
    unstarted_since: Option<Timestamp>,
}

pub(super) fn waiting(state: &State, now: Timestamp) -> impl Iterator<Item = (&Run, &Arc<GitOrigin>)> {
    let runs = state.runs_with_commit().filter(move |run| run.awaits_lineage || state.blocks_queue(run, now));
    runs.filter_map(|run| Some((run, run.origin.git.as_ref()?)))
}

impl Turn<'_> {
    pub(super) async fn answer_waiting_runs(&mut self) -> Result<Progress, RepositoryError> {
        let (id, now) = (self.repository.id, self.service.cluster.now());
        let read = move |state: &State| -> Vec<Waiting> {
            let own = waiting(state, now).filter(|(_, git)| git.repo_id == id);
            own.map(|(run, git)| {
                let group = run.group.as_ref().filter(|_| run.awaits_lineage);
                let environment = group.and_then(|group| state.environment(&git.repo, &group.name)).cloned();
                Waiting {
                    run: run.id,
                    git: git.clone(),
                    environment,
                    unstarted_since: run.started_at.is_none().then_some(run.created_at),
                }
            })
            .collect()
        };
        let mut progress = Progress::Done;
        self.pace.gated_at.retain(|_, at| now < *at + GATE_INTERVAL);
        for Waiting { run, git, environment, unstarted_since } in self.service.cluster.inspect(read).await? {
            let Some(environment) = environment else {
                self.send(IntakeCommand::LeaveQueue { run }).await?;
                progress = Progress::Waits;
                continue;
            };
            let gate = match unstarted_since.filter(|_| !environment.after.is_empty()) {
                Some(_) if self.pace.gated_at.contains_key(&run) => Gate::Waits,
                Some(since) => {
                    self.pace.gated_at.insert(run, now);
                    self.gate(&git, &environment.after, since).await?
                }
                None => Gate::Open,
            };
            // The order is checked after the wait, so a slow old commit cannot deploy over a new one.
            let lineage = match gate {
                Gate::Open => self.lineage(&git, &environment).await?,
                Gate::Waits => None,
                Gate::Closed(lineage) => Some(lineage),
            };
            let Some(lineage) = lineage else {
                progress = Progress::Waits;
                continue;
            };
            self.confirm_address().await?;
            self.send(IntakeCommand::ReportLineage { run, lineage }).await?;
        }
        Ok(progress)
    }

    /// `None` while the host's refs and its deliveries disagree about the commit.
    async fn lineage(
        &mut self,
        git: &GitOrigin,
        environment: &Environment,
    ) -> Result<Option<Lineage>, RepositoryError> {
        let (reference, sha) = (git.reference(), &git.sha);
        self.tips.remove(&reference);
        let tip = self.current_sha(&reference).await?;
        let is_contained = match &tip {
            Some(tip) => self.hosts.contains(&self.remote, tip, sha).await?,
            // A repository that is being restored is empty for a while.
            None if self.newest_sha().await?.is_none() => {
                let message = format!("{} has no default branch: its deployments wait", self.remote.path);
                return Err(HostError::Unavailable { message, retry_after: None }.into());
            }
            None => false,
        };
        let handled = self.head(&reference).await?.map(|head| head.sha);
        let is_unsettled = handled != tip && self.may_lag(&reference).await?;
        if is_unsettled && self.known_to_contain(handled.as_ref(), sha).await? != Some(is_contained) {
            return Ok(None);
        }
        // The ref may return to the commit before a delivery tells of its absence. It must then run again.
        if !is_contained && handled != tip && !self.is_pending(&reference) {
            self.send(IntakeCommand::Receive(Box::new(delivery_of(reference.clone(), tip.clone())))).await?;
        }
        let Some(latest) = environment.latest.as_ref().filter(|latest| is_contained && latest.sha != *sha)
        else {
            return Ok(Some(if is_contained { Lineage::Unordered } else { Lineage::Withdrawn }));
        };
        let is_behind = self.known_to_contain(Some(&latest.sha), sha).await?;
        if is_behind.is_none() && self.may_lag(&latest.reference).await? {
            return Ok(None);
        }
        Ok(Some(if is_behind == Some(true) {
            // A forced push that takes the deployed commit away from its ref is a person's request.
            let is_taken_back =
                latest.reference == reference && !self.contains(tip.as_ref(), &latest.sha).await?;
            match (is_taken_back, is_unsettled) {
                (true, true) => return Ok(None),
                (true, false) => Lineage::Unordered,
                (false, _) => Lineage::Behind,
            }
        } else if self.any_contains(&environment.rolled_back, sha).await? {
            Lineage::RolledBack
        } else if self.contains(Some(sha), &latest.sha).await? {
            Lineage::Ahead
        } else if latest.reference == reference || self.is_evidently_newer(git, &latest.sha).await? {
            Lineage::Unordered
        } else {
            Lineage::Diverged
        }))
    }

    /// The default branch follows a hotfix, whose commit a squash or a cherry-pick has not brought there.
    async fn is_evidently_newer(&mut self, git: &GitOrigin, deployed: &str) -> Result<bool, RepositoryError> {
        let default = reference::of_branch(&self.repository.settings.default_branch);
        if git.reference() == default || !self.service.cluster.rules().has(RuleChange::SideLinesNeedConsent) {
            return Ok(true);
        }
        self.tips.remove(&default);
        let tip = self.current_sha(&default).await?;
        Ok(self.contains(tip.as_ref(), &git.sha).await? && !self.contains(tip.as_ref(), deployed).await?)
    }

    async fn any_contains(&self, commits: &[Text], ancestor: &str) -> Result<bool, HostError> {
        for sha in commits {
            if self.contains(Some(sha), ancestor).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn may_lag(&self, reference: &Text) -> Result<bool, RepositoryError> {
        let (repo, now) = (self.repository.name.clone(), self.service.cluster.now());
        let recent = self
            .service
            .cluster
            .inspect(move |state: &State| just_delivered(state, &repo, &[DeliveryVia::Hook], now, LAG_MAX))
            .await?;
        Ok(recent.contains(reference)
            || self.is_pending(reference)
            || self.was_just_delivered(reference, now).await?)
    }

    /// A commit that the host has deleted contains no other.
    pub(super) async fn contains(&self, sha: Option<&Text>, ancestor: &str) -> Result<bool, HostError> {
        Ok(self.known_to_contain(sha, ancestor).await? == Some(true))
    }

    /// `None` if the host lacks the commit, which a server that lags also says.
    async fn known_to_contain(&self, sha: Option<&Text>, ancestor: &str) -> Result<Option<bool>, HostError> {
        let Some(sha) = sha else { return Ok(Some(false)) };
        match self.hosts.contains(&self.remote, sha, ancestor).await {
            Err(HostError::NotFound(_)) => Ok(None),
            answer => answer.map(Some),
        }
    }
}
