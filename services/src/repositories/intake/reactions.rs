//! What the triggers `issue` and `failure` share. Both start files of the default branch without a new commit.

use std::{collections::BTreeSet, sync::Arc};

use orc_domain::{GitEvent, GitOrigin, HeadChange, PendingDelivery, Text, Timestamp};
use orc_internal::git_host::HostError;
use orc_workflow::definition::triggers::Triggers;
use serde_json::Value;

use super::{files::WorkflowFile, starts::Details, steering::SteeredFile, turn::Turn};
use crate::repositories::{RepositoryError, reference};

/// The labels, failures and commands that the files of the default branch wait for.
#[derive(Default)]
pub(super) struct Interests {
    sha: Option<Text>,
    pub(super) labels: BTreeSet<String>,
    pub(super) steered: Arc<[SteeredFile]>,
    pub(super) files: BTreeSet<String>,
    /// When the host was last asked for issues with these labels.
    pub(super) issues_read_at: Timestamp,
    /// Whether a file has the trigger `review`.
    pub(super) has_reviews: bool,
    pub(super) commands: BTreeSet<String>,
    /// When the host was last asked for pull requests with these commands.
    pub(super) comments_read_at: Timestamp,
}

/// The runs that an issue or a failure starts.
pub(super) struct Reaction {
    pub(super) event: GitEvent,
    pub(super) sha: Text,
    /// The path of each file, and its `trigger.issue` or `trigger.failure`.
    pub(super) starts: Vec<(Text, Value)>,
    /// See [`orc_domain::Head::base`].
    pub(super) mark: Option<Text>,
}

impl Turn<'_> {
    /// Makes deliveries for a broken default branch and, if `asks_host`, for issues and commands whose delivery was
    /// lost.
    pub(super) async fn find_causes(&mut self, asks_host: bool) -> Result<(), RepositoryError> {
        let Some(sha) = self.default_sha.clone() else { return Ok(()) };
        self.read_interests().await?;
        self.find_failures(&sha, asks_host).await?;
        let found = if asks_host { Box::pin(self.find_issues()).await } else { Ok(()) };
        if self.steers() {
            self.offer_ready().await?;
        }
        // An outage of Linear must not hide the commands on the git host.
        if asks_host { self.find_commands().await.and(found) } else { found }
    }

    /// Asks the host only if the default branch has moved.
    pub(super) async fn read_interests(&mut self) -> Result<(), RepositoryError> {
        let Some(sha) = self.default_sha.clone() else { return Ok(()) };
        if self.pace.interests.sha.as_ref() != Some(&sha) {
            let files = match self.workflow_files(&sha).await {
                Err(HostError::Invalid(_) | HostError::NotFound(_)) => Arc::default(),
                files => files?,
            };
            let labels: BTreeSet<String> =
                triggers_of(&files).filter_map(|(_, of)| of.issue_label.clone()).collect();
            let commands: BTreeSet<String> =
                triggers_of(&files).filter_map(|(_, of)| of.command.clone()).collect();
            let known = &self.pace.interests;
            self.pace.interests = Interests {
                sha: Some(sha.clone()),
                issues_read_at: if labels == known.labels { known.issues_read_at } else { Timestamp(0) },
                files: triggers_of(&files).filter_map(|(_, of)| of.failed_file.clone()).collect(),
                has_reviews: triggers_of(&files).any(|(_, of)| of.review.is_some()),
                comments_read_at: if commands == known.commands {
                    known.comments_read_at
                } else {
                    Timestamp(0)
                },
                steered: SteeredFile::all_of(&files, &self.repository.settings),
                labels,
                commands,
            };
        }
        Ok(())
    }

    /// Starts the runs, and returns the entry that keeps their cause from starting them again.
    pub(super) async fn react(
        &mut self,
        pending: &PendingDelivery,
        reaction: Reaction,
    ) -> Result<HeadChange, RepositoryError> {
        let Reaction { event, sha, starts, mark } = reaction;
        let branch = reference::of_branch(&self.repository.settings.default_branch);
        let git = self.describe(event, &branch, sha.clone(), None).await?.0;
        let files = self.workflow_files(&sha).await?;
        for (path, cause) in starts {
            if let Some(file) = files.iter().find(|file| file.path == path) {
                let mut git = GitOrigin { path, ..git.clone() };
                if event == GitEvent::Failure && self.may_repeat_work(pending, &git, file).await? {
                    (git.needs_approval, git.may_repeat_work) = (true, true);
                }
                self.start(pending, &git, file, &Details { cause, ..Details::default() }).await?;
            }
        }
        Ok(HeadChange::Set { sha, base: mark })
    }

    /// The commit that the default branch has on the host.
    pub(super) async fn newest_sha(&mut self) -> Result<Option<Text>, RepositoryError> {
        // This call may change the name of the default branch.
        self.current_sha(&reference::of_branch(&self.repository.settings.default_branch)).await?;
        let branch = reference::of_branch(&self.repository.settings.default_branch);
        self.current_sha(&branch).await
    }

    pub(super) fn is_pending(&self, name: &Text) -> bool {
        self.intake.pending.iter().any(|pending| pending.delivery.reference.as_ref() == Some(name))
    }
}

/// The path and the triggers of each valid file.
pub(super) fn triggers_of(files: &[WorkflowFile]) -> impl Iterator<Item = (&Text, &Triggers)> {
    files.iter().filter_map(|file| Some((&file.path, &file.compiled.as_ref().ok()?.triggers)))
}
