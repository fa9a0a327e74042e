//! The discussions and merges of a repository on the simulated host.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use orc_api::Timestamp;
use orc_internal::git_host::{
    Comment, Draft, HostError, MergeMethod, MergeResult, MergeRules, Review, ReviewVerdict, Thread,
};

use super::{
    git::{BRANCHES, Id, MAIN, sha},
    issues::Version,
    repository::{Event, LAG_MAX, Pull, Repository},
};
use crate::system::elapsed;

/// The account of the cluster's token.
pub const BOT: &str = "bot";
pub const WRITERS: [&str; 2] = ["ann", "bob"];
pub const STRANGER: &str = "guest";
pub const LABEL: &str = "agent";
/// In a delivery, these precede the number of a changed issue, and of a pull request with a new command.
pub const ISSUES: &str = "issues/";
pub const COMMANDS: &str = "commands/";
/// Issues have lower numbers.
pub const FIRST_PULL: u64 = 101;

#[derive(Default)]
pub struct Forum {
    /// The methods that the host allows. Only a history with landings has any. On GitHub, a fast-forward stands for an
    /// unprotected branch, which accepts a push with any history.
    pub methods: Vec<MergeMethod>,
    /// The versions of each issue, oldest first.
    pub issues: BTreeMap<u64, Vec<Version>>,
    /// Each issue that the cluster has reported as done, and when.
    pub done: Vec<(u64, Duration)>,
    /// The descriptions of the pull requests that the cluster has opened.
    pub descriptions: BTreeMap<u64, String>,
    /// The id of a comment is its index plus one.
    pub comments: Vec<Posted<Comment>>,
    pub reviews: Vec<Posted<Review>>,
    pub landings: Vec<Landing>,
}

pub struct Posted<T> {
    /// The number of the issue or of the pull request.
    pub number: u64,
    pub at: Duration,
    shown_at: Duration,
    pub item: T,
}

/// A move of `main` that the cluster has asked for.
pub struct Landing {
    pub at: Duration,
    pub number: u64,
    pub method: MergeMethod,
    pub head: Id,
    /// The commit of `main` before the landing.
    pub tip: Id,
    pub result: Id,
}

pub fn number_of(thread: Thread) -> u64 {
    let (Thread::Issue(number) | Thread::PullRequest(number)) = thread;
    number
}

/// The items of an issue or a pull request that the host shows by now.
pub fn shown<T: Clone>(all: &[Posted<T>], number: u64) -> Vec<T> {
    let shown = all.iter().filter(|posted| posted.number == number && posted.shown_at <= elapsed());
    shown.map(|posted| posted.item.clone()).collect()
}

pub fn wall_clock() -> Timestamp {
    Timestamp(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64)
}

impl Repository {
    pub fn announce(&mut self, reference: String) {
        self.outbox.push(Event { history: self.history, reference, before: None, after: None });
    }

    /// Returns the id of the comment.
    pub fn comment(&mut self, number: u64, author: &str, body: &str) -> u64 {
        let id = self.forum.comments.len() as u64 + 1;
        let comment = Comment { id, author: author.to_owned(), body: body.to_owned(), at: wall_clock() };
        let posted = self.post(number, author, comment);
        self.forum.comments.push(posted);
        if self.forum.issues.contains_key(&number) {
            self.change_issue_quietly(number, |_| {});
        }
        if body.starts_with('/') {
            self.announce(format!("{}{number}", if number < FIRST_PULL { ISSUES } else { COMMANDS }));
        }
        id
    }

    pub fn review(&mut self, number: u64, author: &str, verdict: ReviewVerdict, commit: Id, body: String) {
        let commit = Some(sha(self.history, commit));
        let review = Review { author: author.to_owned(), verdict, commit, body, is_official: false };
        let posted = self.post(number, author, review);
        self.forum.reviews.push(posted);
    }

    /// The token reads its own texts at once.
    fn post<T>(&mut self, number: u64, author: &str, item: T) -> Posted<T> {
        let lag = if author == BOT { Duration::ZERO } else { LAG_MAX.mul_f64(self.rng.f64()) };
        Posted { number, at: elapsed(), shown_at: elapsed() + lag, item }
    }

    /// Moves or deletes a branch, but only from the commit `old`.
    pub fn move_branch(&mut self, branch: &str, old: Option<Id>, new: Option<Id>) -> Result<(), HostError> {
        let name = format!("{BRANCHES}{branch}");
        assert_ne!(name, MAIN, "law 12: only a merge may move the default branch");
        if self.now().refs.get(&name).copied() != old {
            return Err(HostError::Invalid(format!("{branch} has moved")));
        }
        self.change(|state| {
            state.refs.remove(&name);
            state.refs.extend(new.map(|id| (name, id)));
        });
        Ok(())
    }

    /// Opens or edits a pull request of the cluster, and returns its number.
    pub fn propose(&mut self, draft: Draft<'_>) -> Result<u64, HostError> {
        let source = format!("{BRANCHES}{}", draft.branch);
        let number = match draft.number {
            Some(number) => number,
            None if self.now().is_proposed(&source) || !self.now().refs.contains_key(&source) => {
                return Err(HostError::Invalid(format!("{source} is missing, or has a pull request")));
            }
            None => self.open_pull(source),
        };
        self.forum.descriptions.insert(number, draft.body.to_owned());
        Ok(number)
    }

    pub fn open_pull(&mut self, source: String) -> u64 {
        let number = FIRST_PULL + self.now().pulls.len() as u64;
        let pull = Pull { source, head: 0, is_open: true, is_merged: false };
        self.change(|state| drop(state.pulls.insert(number, pull)));
        self.end_lag();
        number
    }

    /// Gitea requires a current branch where it allows no fast-forward. GitHub never does, and hides that.
    pub fn merge_rules(&self) -> MergeRules {
        let [has_fast_forward, allows_merge, allows_squash, allows_rebase] =
            MergeMethod::ALL.map(|method| Some(self.forum.methods.contains(&method)));
        let allows_fast_forward = has_fast_forward.filter(|_| self.is_gitea());
        let requires_up_to_date = allows_fast_forward.map(|allows| !allows);
        MergeRules { allows_fast_forward, allows_merge, allows_squash, allows_rebase, requires_up_to_date }
    }

    /// No rule of the host asks for statuses or reviews. `parent` is the tip that the node expects.
    pub fn land(&mut self, number: u64, head: Id, parent: Id, method: MergeMethod) -> MergeResult {
        let (tip, pull) = (self.now().refs[MAIN], &self.now().pulls[&number]);
        let is_head = pull.is_open && pull.head == head;
        // GitHub has no call for a fast-forward. It is a push, which does not look at the pull request.
        let is_push = method == MergeMethod::FastForward && !self.is_gitea();
        if !self.forum.methods.contains(&method) {
            return MergeResult::MethodRefused("the method is not allowed".to_owned());
        }
        if !is_head && !is_push {
            return MergeResult::Refused("the pull request has changed".to_owned());
        }
        if self.merge_rules().requires_up_to_date == Some(true) && !self.commits.contains(head, tip) {
            return MergeResult::Refused("the branch is behind".to_owned());
        }
        let result = if method == MergeMethod::FastForward {
            if !self.commits.contains(head, tip) || is_push && tip != parent {
                return MergeResult::MethodRefused("it is no fast-forward".to_owned());
            }
            head
        } else {
            let Some(changes) = self.commits.merge(tip, head) else {
                return MergeResult::Refused("the pull request has a conflict".to_owned());
            };
            let parents = if method == MergeMethod::Merge { vec![tip, head] } else { vec![tip] };
            self.commits.add(parents, &changes, "Merge")
        };
        self.forum.landings.push(Landing { at: elapsed(), number, method, head, tip, result });
        self.change(|state| {
            state.refs.insert(MAIN.to_owned(), result);
            if let Some(pull) = state.pulls.get_mut(&number).filter(|_| is_head) {
                (pull.is_open, pull.is_merged) = (false, true);
            }
        });
        if !is_push {
            self.end_lag();
        }
        let first_line = self.forum.descriptions.get(&number).and_then(|text| text.lines().next());
        let closed = first_line.and_then(|line| line.strip_prefix("Closes #")?.parse().ok());
        if let Some(issue) = closed.filter(|_| is_head) {
            self.change_issue(issue, |version| version.close(Some(result)));
        }
        MergeResult::Merged
    }

    /// The head that a pull request had at a time.
    pub fn head_at(&self, number: u64, at: Duration) -> Option<Id> {
        Some(self.states.iter().rfind(|state| state.since <= at)?.pulls.get(&number)?.head)
    }

    /// The issue that the branch of an agent's pull request names.
    pub fn named_issue(&self, number: u64) -> Option<u64> {
        self.now()
            .pulls
            .get(&number)?
            .source
            .split_once("orc-agent/issue-")?
            .1
            .split('-')
            .next()?
            .parse()
            .ok()
    }

    /// The commit of `main` that has merged a pull request.
    pub fn merged_as(&self, number: u64) -> Option<Id> {
        self.forum.landings.iter().rfind(|landing| landing.number == number).map(|landing| landing.result)
    }
}
