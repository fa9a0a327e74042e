//! Starts the one run that stands for an unapproved commit of a fork. See decision 092.

use orc_domain::{GitOrigin, Mark, PendingDelivery, Text};
use orc_internal::git_host::HostError;
use orc_workflow::definition::{
    Compiler,
    repository::{FOLDER, Git},
};
use serde_json::json;

use super::{
    files::WorkflowFile,
    resolve::Commit,
    skips::unless_outage,
    starts::{Details, visible},
    turn::Turn,
};
use crate::repositories::{
    RepositoryError,
    statuses::{self, APPROVAL_PATH},
};

impl Turn<'_> {
    /// Reads only the files of the target branch. Returns the reason if none of them would run.
    pub(super) async fn ask_for_approval(
        &mut self,
        pending: &PendingDelivery,
        commit: &Commit,
    ) -> Result<Option<Text>, RepositoryError> {
        let changes = self.changes(commit).await?;
        let git = visible(&commit.git);
        let applies = |file: &&WorkflowFile| may_run(file, &git);
        let mut due = Vec::new();
        for file in changes.target.iter().filter(applies) {
            if self.since_success(commit, &changes, file).await?.starts(file)
                || due.is_empty() && self.is_held(&commit.git, file).await?
            {
                due.push(&file.path);
            }
        }
        let is_workflow = |path: &String| path.split('/').next() == Some(FOLDER);
        if changes.paths.as_ref().is_none_or(|paths| paths.iter().any(is_workflow)) || !due.is_empty() {
            for path in due {
                self.mark(&commit.git, path, Mark::AwaitingApproval).await?;
            }
            let git = GitOrigin { path: APPROVAL_PATH.into(), ..commit.git.clone() };
            self.start(pending, &git, &self.approval_file(), &Details::default()).await?;
            return Ok(None);
        }
        let mut reasons = vec!["no file of the target branch runs for this change".to_owned()];
        for file in changes.target.iter().filter(applies) {
            reasons.push(self.mark_skipped(&commit.git, &file.path, Mark::Skipped).await?);
        }
        Ok(Some(reasons.join("; ").into()))
    }

    /// Whether an earlier request has left the file unapproved. Only an approval ends that, because the request may
    /// be for another target branch.
    async fn is_held(&self, git: &GitOrigin, file: &WorkflowFile) -> Result<bool, HostError> {
        let place = statuses::place(&git.sha, &file.path, None, git.pr);
        let sent = self.hosts.statuses(&self.remote, &place).await.or_else(unless_outage)?;
        Ok(statuses::is_unapproved(&sent))
    }

    /// The timeout exceeds the time for which the leader retries a delivery.
    fn approval_file(&self) -> WorkflowFile {
        let steps = json!([{"id": "start", "wait": {"signal": GitOrigin::FILES_STARTED}}]);
        let text = json!({"name": "Approval of a fork", "checkout": false, "timeout": "2h", "steps": steps});
        let (config, rules) = (self.service.cluster.config(), self.service.cluster.rules());
        let compiled = Compiler::new(&config).under(rules).text(&text.to_string());
        WorkflowFile { path: APPROVAL_PATH.into(), sources: Vec::new(), compiled }
    }
}

pub(super) fn may_run(file: &WorkflowFile, git: &Git) -> bool {
    file.compiled.is_err() || file.has_trigger(git)
}

/// Also true for a pull request from a branch, because a fork may have proposed the same commit before.
pub(super) fn ends_approval(git: &GitOrigin) -> bool {
    git.pr.is_some() && !git.needs_approval
}
