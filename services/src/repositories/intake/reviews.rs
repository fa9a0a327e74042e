//! The trigger `review`. A handled commit of a pull request makes a delivery of its own, which starts files of the
//! default branch. See decision 103.

use std::sync::Arc;

use orc_api::repo_actions::REVIEW;
use orc_domain::{
    Delivery, DeliveryVia, GitEvent, GitOrigin, IntakeCommand, PendingDelivery, RefChange, StepDef, Text,
    Trust,
};
use orc_internal::git_host::{Diff, HostError, PullRequest, Thread};
use orc_workflow::definition::repository::ChangeTrigger;
use serde_json::Value;

use super::{
    files::WorkflowFile,
    reactions::triggers_of,
    resolve::{CLOSED, Commit, OUTDATED, Resolved},
    starts::Details,
    turn::Turn,
};
use crate::repositories::{
    RepositoryError,
    actions::{has_review, is_merge_of_queue, trigger_marker},
    deliveries::generated,
    is_insider, reference,
    restore::or_empty,
};

/// The runs that a commit or a command starts on a pull request.
pub(super) struct Review {
    pub(super) event: GitEvent,
    pub(super) request: PullRequest,
    /// The files of the default branch, and the paths of those to start.
    pub(super) files: Arc<[WorkflowFile]>,
    pub(super) paths: Vec<Text>,
    /// The value of `trigger.comment`, or null.
    pub(super) cause: Value,
}

impl Turn<'_> {
    /// Precedes the new head, so a landing that sees the head also sees this delivery or its runs.
    pub(super) async fn ask_for_review(
        &mut self,
        pending: &PendingDelivery,
        commit: &Commit,
    ) -> Result<(), RepositoryError> {
        let git = &commit.git;
        let is_own = commit.is_of_agent || !git.is_fork();
        let Some(number) = git.pr.filter(|_| is_own && pending.covers_all_files()) else { return Ok(()) };
        self.read_interests().await?;
        let head = self.head(&git.reference()).await?;
        let is_repeated =
            head.is_some_and(|head| head.is_handled && head.sha == git.sha && head.base == git.base);
        if is_repeated || !self.pace.interests.has_reviews {
            return Ok(());
        }
        let delivery = Delivery {
            id: format!("{}-review", pending.delivery.id).into(),
            sha: Some(git.sha.clone()),
            ..generated(DeliveryVia::Poll, GitEvent::Review, Some(reference::of_review(number)))
        };
        self.send(IntakeCommand::Receive(Box::new(PendingDelivery::new(
            delivery,
            RefChange::Unreviewed(number),
        ))))
        .await
    }

    pub(super) async fn resolve_review(
        &mut self,
        pending: &PendingDelivery,
        number: u64,
    ) -> Result<Resolved, RepositoryError> {
        let proposal = self.hosts.proposal(&self.remote, number).await?;
        let sha = pending.delivery.sha.as_deref().unwrap_or_default();
        if !proposal.is_open {
            return Ok(Resolved::Ignored(CLOSED));
        }
        // Any reader can propose a branch of the repository, and reopen that pull request again and again.
        if !is_insider(self.hosts, &self.remote, &proposal.request.author).await? {
            return Ok(Resolved::Ignored("the author has no write access, so a review needs a command"));
        }
        // The host's answer may also be older than the handled commit.
        let handled = self.head(&reference::of_pull_request(number)).await?;
        if proposal.request.sha != sha && handled.is_none_or(|head| *head.sha != *sha) {
            return Ok(Resolved::Ignored(OUTDATED));
        }
        let notes = match self.hosts.comments(&self.remote, Thread::PullRequest(number), "<!-- orc:").await {
            // A flood of comments must not prevent a review.
            Err(HostError::Invalid(_)) => Vec::new(),
            notes => notes?,
        };
        if is_merge_of_queue(&self.service.cluster, self.repository.id, &proposal, &notes, sha) {
            return Ok(Resolved::Ignored("the merge queue has made this commit of a reviewed one"));
        }
        let (request, files) =
            (PullRequest { sha: sha.to_owned(), ..proposal.request }, self.default_files().await?);
        let mut waiting: Vec<(Text, ChangeTrigger)> = triggers_of(&files)
            .filter_map(|(path, of)| Some((path.clone(), of.of_review(&request.base)?.clone())))
            .collect();
        if waiting.iter().any(|(_, trigger)| trigger.has_paths())
            && let Some(changed) =
                self.hosts.changed_paths(&self.remote, Diff::PullRequest { number, sha }).await?
        {
            waiting.retain(|(_, trigger)| trigger.matches_paths(&changed));
        }
        if waiting.is_empty() {
            return Ok(Resolved::Ignored("no trigger `review` of the default branch matches"));
        }
        let (mut paths, may_repeat) =
            (Vec::new(), self.service.may_repeat_lost_run(pending.delivery.received_at));
        for (path, _) in waiting {
            let marker = trigger_marker(&path, &request.base, sha);
            let is_done = may_repeat
                && files.iter().any(|file| file.path == path && posts_one_review(file))
                && or_empty(has_review(self.hosts, &self.remote, number, &marker).await)?;
            if !is_done {
                paths.push(path);
            }
        }
        if paths.is_empty() {
            return Ok(Resolved::Ignored("the commit has its reviews already"));
        }
        Ok(Resolved::Review(Box::new(Review {
            event: GitEvent::Review,
            request,
            files,
            paths,
            cause: Value::Null,
        })))
    }

    /// The files that the default branch has on the host.
    pub(super) async fn default_files(&mut self) -> Result<Arc<[WorkflowFile]>, RepositoryError> {
        let Some(sha) = self.newest_sha().await? else { return Ok(Arc::default()) };
        Ok(self.workflow_files(&sha).await?)
    }

    pub(super) async fn start_review(
        &mut self,
        pending: &PendingDelivery,
        review: Review,
    ) -> Result<(), RepositoryError> {
        let Review { event, request, files, paths, cause } = review;
        let name = reference::of_pull_request(request.number);
        let described = self.describe(event, &name, request.sha.into(), None).await?.0;
        let target = self.current_sha(&reference::of_branch(&request.base)).await?;
        let git = GitOrigin {
            base: Some(request.base.into()),
            target,
            trust: Trust::Fork,
            tests_agent_commit: !request.is_fork,
            ..described
        };
        let details = Details { cause, head: Some(request.branch), ..Details::default() };
        for path in paths {
            if let Some(file) = files.iter().find(|file| file.path == path) {
                self.start(pending, &GitOrigin { path, ..git.clone() }, file, &details).await?;
            }
        }
        Ok(())
    }
}

/// A lost run of any other file may have posted only some of its reviews.
fn posts_one_review(file: &WorkflowFile) -> bool {
    file.compiled.as_ref().is_ok_and(|compiled| {
        let actions = compiled.definition.all_steps().filter_map(StepDef::action);
        actions.filter(|action| ***action == *REVIEW).count() == 1
    })
}
