//! The two uses of the host's own workflows outside a landing: the trigger `failure`, and the setting `after` of an
//! environment.

use std::time::Duration;

use orc_domain::{
    DeliveryVia, GitEvent, GitOrigin, HeadChange, IntakeCommand, Lineage, PendingDelivery, RefChange,
    RuleChange, Text, Timestamp,
};
use orc_internal::git_host::{HostError, Remote, SentState, WorkflowRun};
use serde_json::{Value, json};

use super::{
    reactions::{Reaction, triggers_of},
    resolve::Resolved,
    turn::Turn,
};
use crate::repositories::{
    RepositoryError,
    deliveries::generated,
    host_ci::{HostCi, cause::EXCERPT_BYTES_MAX, checks::Checks, file_name},
    reference,
};

/// A deployment holds its environment, so it gives up on a workflow that has not started within this time.
const START_WITHIN: Duration = Duration::from_secs(300);
/// Until then, a run whose branch the host does not name may be that of an earlier push.
const LISTED_WITHIN: Duration = Duration::from_secs(60);

/// Whether a deployment may begin.
pub(super) enum Gate {
    Open,
    Waits,
    Closed(Lineage),
}

impl Turn<'_> {
    /// `files` are workflows of the host whose failure on the default branch's commit `sha` has started nothing yet.
    pub(super) async fn find_host_failures(
        &mut self,
        sha: &Text,
        files: &[String],
    ) -> Result<(), RepositoryError> {
        if files.is_empty() || !self.service.cluster.rules().has(RuleChange::LandingsKnowTheHost) {
            return Ok(());
        }
        let checks = match self.host_checks(sha).await {
            // A commit has too many runs only after days, and that must not stop the other triggers.
            Err(HostError::Invalid(_)) => return Ok(()),
            checks => checks?,
        };
        for file in files {
            if self.failed_run(&checks, file).is_some() {
                let mut delivery =
                    generated(DeliveryVia::Poll, GitEvent::Failure, Some(reference::of_failure(file)));
                delivery.sha = Some(sha.clone());
                self.send(IntakeCommand::Receive(Box::new(PendingDelivery::new(
                    delivery,
                    RefChange::FailedOnHost,
                ))))
                .await?;
            }
        }
        Ok(())
    }

    pub(super) async fn resolve_host_failure(
        &mut self,
        name: &str,
        sha: Option<Text>,
    ) -> Result<Resolved, RepositoryError> {
        let newest = self.newest_sha().await?;
        let Some(sha) = sha.clone().filter(|sha| newest.as_ref() == Some(sha)) else {
            return Ok(Resolved::Declined("the default branch has a newer commit", HeadChange::Keep));
        };
        let (file, checks) =
            (name.strip_prefix(reference::FAILURES).unwrap_or(name), self.host_checks(&sha).await?);
        let Some(run) = self.failed_run(&checks, file) else {
            return Ok(Resolved::Ignored("the workflow runs again"));
        };
        let cause = self.describe_host_failure(&sha, &checks, run, file).await?;
        let files = self.workflow_files(&sha).await?;
        let waiting = triggers_of(&files).filter(|(_, of)| of.failed_file.as_deref() == Some(file));
        let starts = waiting.map(|(path, _)| (path.clone(), cause.clone())).collect();
        Ok(Resolved::Reaction(Box::new(Reaction { event: GitEvent::Failure, sha, starts, mark: None })))
    }

    fn failed_run<'c>(&self, checks: &'c Checks, path: &str) -> Option<&'c WorkflowRun> {
        let branch = &self.repository.settings.default_branch;
        checks
            .runs()
            .iter()
            .find(|run| run.file == file_name(path) && run.is_push_to(branch) && run.state == SentState::Red)
    }

    /// The value of `trigger.failure`.
    async fn describe_host_failure(
        &self,
        sha: &str,
        checks: &Checks,
        run: &WorkflowRun,
        file: &str,
    ) -> Result<Value, HostError> {
        let (ci, job) = (HostCi { hosts: self.hosts, remote: &self.remote }, checks.failed_jobs(run).next());
        let log = match job {
            Some(job) => ci.cause(sha, job, !self.repository.settings.has_public_runs).await?.log,
            None => None,
        };
        let tests = log
            .iter()
            .flat_map(|log| log.tests())
            .map(|test| json!({"name": test.name, "message": test.message}));
        Ok(json!({
            "run": "", "file": file, "step": job.map_or("", |job| &job.name), "code": "HOST_JOB_FAILED",
            "message": log.as_ref().map_or_else(|| "the log of the job is not available".to_owned(), |log| log.excerpt(EXCERPT_BYTES_MAX)),
            "tests": Vec::from_iter(tests), "url": job.and_then(|job| job.url.as_ref()).or(run.url.as_ref()),
        }))
    }

    /// `after` has the workflows that must pass on the commit of a run that was created at this time.
    pub(super) async fn gate(
        &mut self,
        git: &GitOrigin,
        after: &[Text],
        created_at: Timestamp,
    ) -> Result<Gate, RepositoryError> {
        let remote = Remote { is_polling: true, ..self.remote.clone() };
        let runs = match self.hosts.workflow_runs(&remote, &git.sha).await {
            Ok(None) | Err(HostError::Invalid(_)) => return Ok(Gate::Closed(Lineage::Untested)),
            runs => runs?.unwrap_or_default(),
        };
        // Another branch may have had the commit, and may have skipped jobs.
        let is_own = |run: &&WorkflowRun| {
            git.branch.as_ref().map_or(run.event == "push", |branch| run.is_push_to(branch))
        };
        let (now, mut gate) = (self.service.cluster.now(), Gate::Open);
        for path in after {
            let own = runs.iter().filter(is_own).filter(|run| run.file == file_name(path));
            match own.max_by_key(|run| (!run.is_skipped, run.suite)) {
                Some(run) if run.branch.is_none() && now < created_at + LISTED_WITHIN => gate = Gate::Waits,
                Some(WorkflowRun { state: SentState::Green, is_skipped: false, .. }) => {}
                Some(WorkflowRun { state: SentState::Red, .. }) => return Ok(Gate::Closed(Lineage::Red)),
                Some(WorkflowRun { state: SentState::Pending, .. }) => gate = Gate::Waits,
                None if now < created_at + START_WITHIN => gate = Gate::Waits,
                Some(_) | None => return Ok(Gate::Closed(Lineage::Untested)),
            }
        }
        let ci = HostCi { hosts: self.hosts, remote: &remote };
        if matches!(gate, Gate::Open)
            && ci.awaited_namesake(&git.sha, git.branch.as_deref(), after).await?.is_some()
        {
            return Ok(Gate::Closed(Lineage::Ambiguous));
        }
        Ok(gate)
    }

    async fn host_checks(&self, sha: &str) -> Result<Checks, HostError> {
        let remote = Remote { is_polling: true, ..self.remote.clone() };
        HostCi { hosts: self.hosts, remote: &remote }.checks(sha, None, &[]).await
    }
}
