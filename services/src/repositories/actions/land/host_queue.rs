//! Hands a pull request to the merge queue of its host, but only if that queue cannot merge an untested tree.

use orc_internal::git_host::{QueueRequest, QueueState, QueueTests};
use serde_json::Value;

use super::{
    super::{Failed, readiness::tests_among},
    Landing, Pull,
    talk::Talk,
};

pub(super) const IN_HOST_QUEUE: &str = "it is in the host's merge queue";

/// Who tests the merge with the target, and who merges.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// The host has no queue.
    Own,
    /// The host's queue does both.
    Host,
    /// A train of GitLab runs no `pullRequest` file. It gets a tested head that contains the tip, and only with no
    /// other merge request ahead, so it merges the same tree.
    Train { is_clear: bool },
    /// The host's queue would merge without the tests. The text names the fix.
    Unguarded(String),
}

impl Landing<'_> {
    pub(super) async fn route(&self, pull: &Pull, place: &QueueState) -> Result<Route, Failed> {
        if *place == QueueState::Absent {
            return Ok(Route::Own);
        }
        let files = tests_among(self.tip_files().await?, &pull.proposal);
        let expected: Vec<String> = files.iter().map(|path| pull.status_of(path)).collect();
        let tests = self.action.hosts.queue_tests(&self.action.remote, self.target).await?;
        Ok(choose(tests, &expected, pull.number))
    }

    pub(super) async fn hand_over(
        &self,
        mut pull: Pull,
        talk: Option<Talk>,
        route: &Route,
    ) -> Result<Value, Failed> {
        self.check_news(&pull).await?;
        if matches!(route, Route::Train { .. }) {
            self.expect_merge(&mut pull).await?;
            self.check_tip().await?;
        }
        self.check_verdicts(&pull).await?;
        self.action.check_wanted()?;
        let request = QueueRequest::Enter(&pull.head);
        let state = self.action.hosts.host_queue(&self.action.remote, pull.number, request).await?;
        pull.ledger.is_handed_over = state == QueueState::Inside;
        let cause = if let QueueState::Refused(cause) = state { cause } else { IN_HOST_QUEUE.to_owned() };
        // The host's queue does not take a pull request with a conflict.
        if !pull.ledger.is_handed_over
            && matches!(pull.proposal.obstacle.as_deref(), Some("dirty" | "conflict"))
        {
            return self.conflict(pull, talk, &[]).await;
        }
        Err(self.leave(pull, &cause).await)
    }

    pub(super) async fn ejected(&self, pull: Pull, talk: Option<Talk>) -> Result<Value, Failed> {
        // A merge also takes a pull request out of the queue.
        let proposal = self.action.hosts.proposal(&self.action.remote, pull.number).await?;
        if !proposal.is_open {
            return Err(self.action.paused(&format!("#{} has left the host's merge queue", pull.number)));
        }
        let Some(talk) = talk else {
            return self.stop(pull, "the host's merge queue has removed it. The host shows the reason").await;
        };
        let cause = format!(
            "The host's merge queue has removed the pull request. The newest commit of {} is now merged into your \
             folder. Resolve any conflict markers, run the tests, and fix the failures.",
            self.target
        );
        self.give_back(pull, talk, Some(cause)).await
    }

    /// Takes the pull request out of the host's queue, which would merge it over a new objection.
    pub(super) async fn take_back(&self, pull: &mut Pull) -> Result<(), Failed> {
        if pull.ledger.may_be_in_host_queue() {
            let state =
                self.action.hosts.host_queue(&self.action.remote, pull.number, QueueRequest::Leave).await?;
            if let QueueState::Refused(cause) = state {
                return Err(self
                    .action
                    .paused(&format!("#{} cannot leave the host's queue ({cause})", pull.number)));
            }
            pull.ledger.is_handed_over = false;
        }
        Ok(())
    }
}

/// `expected` has the statuses of the `pullRequest` files.
fn choose(tests: QueueTests, expected: &[String], number: u64) -> Route {
    let missing = match tests {
        QueueTests::Pipeline { .. } if expected.is_empty() => return Route::Host,
        QueueTests::Pipeline { first } => {
            return Route::Train { is_clear: first.is_none_or(|first| first == number) };
        }
        QueueTests::Statuses(required) => match expected.iter().find(|name| !required.contains(*name)) {
            Some(name) => format!("the status `{name}`"),
            None if required.is_empty() => "the status of your tests".to_owned(),
            None => return Route::Host,
        },
    };
    Route::Unguarded(format!(
        "the host's merge queue would merge it untested: require {missing} in the rules of the target branch"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn a_queue_must_wait_for_the_status_of_each_file() {
        for (required, expected, missing) in [
            ("a b", "a", None),
            ("other", "", None),
            ("a other", "a b", Some("the status `b`")),
            ("", "", Some("the status of your tests")),
        ] {
            match (choose(QueueTests::Statuses(names(required)), &names(expected), 7), missing) {
                (Route::Unguarded(cause), Some(missing)) => assert!(cause.contains(missing), "{cause}"),
                (route, missing) => assert_eq!((route, missing), (Route::Host, None)),
            }
        }
    }

    #[test]
    fn a_train_runs_no_file_so_it_must_have_nothing_ahead() {
        for (first, expected, route) in [
            (Some(6), "", Route::Host),
            (None, "a", Route::Train { is_clear: true }),
            (Some(7), "a", Route::Train { is_clear: true }),
            (Some(6), "a", Route::Train { is_clear: false }),
        ] {
            assert_eq!(choose(QueueTests::Pipeline { first }, &names(expected), 7), route);
        }
    }
}
