//! Starts the one run that stands for an unapproved commit of a fork. See decision 092.

use orc_domain::{Check, GitOrigin, Head, Mark, PendingDelivery, State, Text};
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
        if changes.paths.as_ref().is_none_or(|paths| paths.iter().any(is_workflow))
            || !due.is_empty()
            || !self.waiting_files(&commit.git).await?.is_empty()
        {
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

    /// Adds a mark for each waiting file that gets no other status from the approved commit.
    pub(super) async fn end_waiting_files(
        &mut self,
        git: &GitOrigin,
        own: &[WorkflowFile],
        marks: &mut Vec<(Text, Mark)>,
    ) -> Result<(), RepositoryError> {
        for path in self.waiting_files(git).await? {
            let is_in = |files: &[WorkflowFile]| {
                files.iter().any(|file| file.path == path && may_run(file, &visible(git)))
            };
            if !is_in(own) && marks.iter().all(|(marked, _)| *marked != path) {
                let is_required = self.target_files(git).await?.as_deref().is_none_or(is_in);
                marks.push((path, if is_required { Mark::MissingFile } else { Mark::SkippedAfterApproval }));
            }
        }
        Ok(())
    }

    /// The files that wait for an approval of the pull request, perhaps for an earlier target branch. Leaves out
    /// those that also wait in another pull request of the commit, because both share one status.
    async fn waiting_files(&self, git: &GitOrigin) -> Result<Vec<Text>, RepositoryError> {
        let (repo, sha, reference) = (git.repo.clone(), git.sha.clone(), git.reference());
        let search = move |state: &State| {
            let waits = |head: &Head, path: &Text| {
                head.sha == sha && head.checks.files.get(path) == Some(&Check::Marked(Mark::AwaitingApproval))
            };
            let Some(own) = state.head(&repo, &reference) else { return Vec::new() };
            let is_shared = |path: &Text| {
                state
                    .heads_of(&repo, "refs/pull/")
                    .any(|(name, head)| *name != *reference && waits(head, path))
            };
            own.checks.files.keys().filter(|path| waits(own, path) && !is_shared(path)).cloned().collect()
        };
        Ok(self.service.cluster.inspect(search).await?)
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

fn may_run(file: &WorkflowFile, git: &Git) -> bool {
    file.compiled.is_err() || file.has_trigger(git)
}
