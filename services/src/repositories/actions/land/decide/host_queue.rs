//! Hands a pull request to the merge queue of its host, but only if that queue cannot merge an untested tree.

use orc_domain::{RoundCause, WaitsOn};
use orc_internal::git_host::{QueueState, QueueTests};

use super::{
    super::{
        facts::{Facts, need},
        step::{Act, Chore, Decided, Query, Queue},
    },
    Decider, TIP_MOVED,
};

const IN_HOST_QUEUE: &str = "it is in the host's merge queue";
const HIDDEN_CHECKS: &str = "the token cannot read its checks, and the host's queue would take it with a red one: use \
    an app with the permission Checks, or a token with the scope `repo`";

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

impl Decider<'_> {
    pub(super) fn route(&self, place: &QueueState) -> Decided<Route> {
        if *place == QueueState::Absent {
            return Ok(Route::Own);
        }
        let expected: Vec<String> =
            self.facts.tests(&self.facts.tip)?.iter().map(|path| self.status_of(path)).collect();
        let tests = need(self.facts.known.queue_tests.clone(), Query::Queue(Queue::Tests))?;
        Ok(choose(tests, &expected, self.number()))
    }

    pub(super) fn hand_over(&mut self, route: &Route) -> Decided {
        let Some(state) = &self.facts.answers.hand_over else {
            // Unlike a merge of the step, the queue accepts a red check that is not required.
            if self.hides_checks()? {
                return Ok(self.leave(HIDDEN_CHECKS));
            }
            let is_train = matches!(route, Route::Train { .. });
            if is_train {
                self.expect_merge(1)?;
            }
            return Ok(Act::HandOver { is_train });
        };
        self.ledger.is_handed_over = *state == QueueState::Inside;
        // The host's queue does not take a pull request with a conflict.
        if !self.ledger.is_handed_over
            && matches!(self.proposal.obstacle.as_deref(), Some("dirty" | "conflict"))
        {
            return self.conflict(&[]);
        }
        Ok(match state {
            QueueState::Refused(cause) => self.leave(cause),
            _ => self.leave_for(WaitsOn::Machines, IN_HOST_QUEUE),
        })
    }

    pub(super) fn stay_inside(&mut self, route: &Route) -> Decided {
        let facts @ Facts { head, tip, .. } = self.facts;
        self.ledger.is_handed_over = true;
        let stays = match route {
            Route::Train { is_clear } => *is_clear && facts.contains(head, tip)?,
            Route::Own | Route::Host | Route::Unguarded(_) => true,
        };
        if stays {
            Ok(self.leave_for(WaitsOn::Machines, IN_HOST_QUEUE))
        } else {
            self.step_aside(WaitsOn::Machines, TIP_MOVED)
        }
    }

    pub(super) fn ejected(&mut self) -> Decided {
        // A merge also takes a pull request out of the queue.
        if !need(self.facts.known.is_still_open, Query::Queue(Queue::StillOpen))? {
            return Ok(Act::Pause(format!("#{} has left the host's merge queue", self.number())));
        }
        let for_agent = format!(
            "The host's merge queue has removed the pull request. The newest commit of {} is now merged into your \
             folder. Resolve any conflict markers, run the tests, and fix the failures.",
            self.facts.target
        );
        self.reject(
            "the host's merge queue has removed it. The host shows the reason",
            for_agent,
            RoundCause::RedTest,
        )
    }

    /// Continues once the pull request is out of the host's queue, which would merge it over a new objection.
    pub(super) fn take_back(&mut self) -> Decided<()> {
        if self.ledger.may_be_in_host_queue() {
            self.facts.after(Chore::TakeBack)?;
            self.ledger.is_handed_over = false;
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
