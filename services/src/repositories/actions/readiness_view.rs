//! Shows an approver the statuses and reviews that the merge of a change will read.

use std::time::Duration;

use orc_api::{ChangeReadiness, ChangeReview, ChangeStatus};
use orc_domain::{HostKind, Repository, RunId, Trust};
use orc_internal::{
    git_host::{CommitStatus, Review, ReviewVerdict, SentState},
    json_text,
};
use serde_json::Value;

use super::{
    approval::{Subject, subject_of},
    readiness::in_force,
};
use crate::repositories::{Repositories, RepositoryError, host_ci::HostCi};

/// The approval is shown after this time, whatever the host does.
const TIMEOUT: Duration = Duration::from_secs(5);
const STATUSES_MAX: usize = 50;
/// Each reviewer may cost a call to the host.
const REVIEWS_MAX: usize = 20;
const TOO_MANY: &str = "the pull request has further statuses or reviews";
/// The states in the order of the list, with their public names.
const STATES: [(SentState, &str); 4] = [
    (SentState::Red, "failure"),
    (SentState::Cancelled, "cancelled"),
    (SentState::Pending, "pending"),
    (SentState::Green, "success"),
];

impl Repositories {
    /// `None` unless the subject of the approval's `request` is a change with a pull request.
    pub async fn readiness_of(&self, run: RunId, request: &str) -> Option<ChangeReadiness> {
        let subject = change_in(request)?;
        let run = self.cluster.run(&run)?;
        // No other run can open a pull request, so its subject must not direct the repository's token.
        let git = run.origin.repository_file().filter(|git| git.trust == Trust::Trusted)?;
        let repository = self.cluster.repository(&git.repo).filter(|row| git.is_of(row))?;
        if repository.settings.host == HostKind::Git {
            return None;
        }
        let mut view = ChangeReadiness::default();
        let reading = Box::pin(self.read_readiness(&repository, &subject, &mut view));
        let result = tokio::time::timeout(TIMEOUT, reading).await;
        view.incomplete = match result {
            Ok(Ok(is_whole)) => (!is_whole).then(|| TOO_MANY.to_owned()),
            Ok(Err(error)) => Some(error.to_string()),
            Err(_) => Some("the host is too slow".to_owned()),
        };
        Some(view)
    }

    /// Returns whether all statuses and reviews fit. After an error, `view` keeps the part that was read.
    async fn read_readiness(
        &self,
        repository: &Repository,
        subject: &Subject,
        view: &mut ChangeReadiness,
    ) -> Result<bool, RepositoryError> {
        let (hosts, remote) = (&**self.hosts()?, self.polling_remote(repository).await?);
        let statuses = HostCi { hosts, remote: &remote }
            .checks(&subject.commit, Some(subject.number), &[])
            .await?
            .statuses;
        view.statuses = worst_first(&statuses);
        let reviews = hosts.reviews(&remote, subject.number).await?;
        let mut verdicts = in_force(&reviews, ReviewVerdict::ChangesRequested);
        verdicts.extend(in_force(&reviews, ReviewVerdict::Approved));
        let is_whole = statuses.len() <= STATUSES_MAX && verdicts.len() <= REVIEWS_MAX;
        verdicts.truncate(REVIEWS_MAX);
        for review in verdicts {
            // Any reader can write a review, which the merge ignores.
            if review.is_official || hosts.may_write(&remote, &review.author).await? {
                view.reviews.push(verdict_of(review, &subject.commit));
            }
        }
        Ok(is_whole)
    }
}

/// A file can write any text as the commit, which becomes a part of the host's addresses.
fn change_in(request: &str) -> Option<Subject> {
    let subject = subject_of(&json_text::parse_stored::<Value>(request).ok()?["subject"])?;
    let commit = &subject.commit;
    let is_id = matches!(commit.len(), 40 | 64) && commit.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_id.then_some(subject)
}

fn worst_first(statuses: &[CommitStatus]) -> Vec<ChangeStatus> {
    let mut views = Vec::new();
    for (state, word) in STATES {
        for status in statuses.iter().filter(|status| status.state == state) {
            let mut view = ChangeStatus::default();
            (view.name, view.state) = (status.name.clone(), word.to_owned());
            views.push(view);
        }
    }
    views.truncate(STATUSES_MAX);
    views
}

fn verdict_of(review: &Review, commit: &str) -> ChangeReview {
    let mut view = ChangeReview::default();
    (view.author, view.approved) = (review.author.clone(), review.verdict == ReviewVerdict::Approved);
    view.is_outdated = review.commit.as_deref().is_some_and(|seen| seen != commit);
    view
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_host_is_asked_only_about_the_id_of_a_commit() {
        for (commit, is_asked) in
            [("a".repeat(40), true), ("main".to_owned(), false), ("a/".repeat(20), false)]
        {
            let request =
                json!({ "subject": { "base": "", "commit": commit, "pullRequest": { "number": 1 } } });
            assert_eq!(change_in(&request.to_string()).is_some(), is_asked, "{commit}");
        }
    }

    #[test]
    fn a_red_status_is_shown_among_any_number_of_green_ones() {
        let status = |state| CommitStatus::new("test", state);
        let mut statuses = vec![status(SentState::Green); STATUSES_MAX];
        statuses.push(status(SentState::Red));
        let shown = worst_first(&statuses);
        assert_eq!((shown.len(), shown[0].state.as_str()), (STATUSES_MAX, "failure"));
    }
}
