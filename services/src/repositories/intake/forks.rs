//! Starts the one run that stands for an unapproved commit of a fork. See decision 092.

use orc_domain::{GitOrigin, Mark, PendingDelivery, Text};
use orc_workflow::definition::{Compiler, repository::FOLDER};
use serde_json::json;

use super::{
    files::WorkflowFile,
    resolve::Commit,
    starts::{Details, visible},
    turn::Turn,
};
use crate::repositories::RepositoryError;

/// No workflow file has this path. It gives the status its name.
const PATH: &str = ".orc/approval";

impl Turn<'_> {
    /// Reads only the files of the target branch. Returns the reason if none of them would run.
    pub(super) async fn ask_for_approval(
        &mut self,
        pending: &PendingDelivery,
        commit: &Commit,
    ) -> Result<Option<Text>, RepositoryError> {
        let changes = self.changes(commit).await?;
        let mut due = Vec::new();
        for file in changes.target.iter() {
            if self.since_success(commit, &changes, file).await?.starts(file) {
                due.push(&file.path);
            }
        }
        let is_workflow = |path: &String| path.split('/').next() == Some(FOLDER);
        if changes.paths.as_ref().is_none_or(|paths| paths.iter().any(is_workflow)) || !due.is_empty() {
            for path in due {
                self.mark(&commit.git, path, Mark::AwaitingApproval).await?;
            }
            let git = GitOrigin { path: PATH.into(), ..commit.git.clone() };
            self.start(pending, &git, &self.approval_file(), &Details::default()).await?;
            return Ok(None);
        }
        let (git, mut reasons) =
            (visible(&commit.git), vec!["no file of the target branch runs for this change".to_owned()]);
        for file in changes.target.iter() {
            if file.compiled.as_ref().is_ok_and(|compiled| compiled.triggers.of_change(&git).is_some()) {
                reasons.push(self.mark_skipped(&commit.git, &file.path, Mark::Skipped).await?);
            }
        }
        Ok(Some(reasons.join("; ").into()))
    }

    /// The timeout exceeds the time for which the leader retries a delivery.
    fn approval_file(&self) -> WorkflowFile {
        let steps = json!([{"id": "start", "wait": {"signal": GitOrigin::FILES_STARTED}}]);
        let text = json!({"name": "Approval of a fork", "checkout": false, "timeout": "2h", "steps": steps});
        let (config, rules) = (self.service.cluster.config(), self.service.cluster.rules());
        let compiled = Compiler::new(&config).under(rules).text(&text.to_string());
        WorkflowFile { path: PATH.into(), sources: Vec::new(), compiled }
    }
}
