//! The issues of a repository, in the same terms for its git host and for Linear. [`Remote::linear`] selects the system.
//! An issue of Linear has its number in the team, so `ENG-123` is issue 123.

use orc_api::Timestamp;
use serde::Serialize;

use super::{Answer, HostError, Remote};

pub trait Tracker: Send + Sync {
    /// `None` if the repository has no such issue.
    fn issue<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Option<Issue>>;

    /// At most 1,000 issues that have changed since a time, including closed ones.
    fn changed_issues<'a>(&'a self, remote: &'a Remote, since: Timestamp) -> Answer<'a, Vec<Issue>>;

    /// The labels that an issue got since it was last closed, oldest first.
    fn labelings<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Vec<Labeling>>;

    /// Whether the title or the body may have been edited after a time on the host's clock.
    fn is_edited<'a>(&'a self, remote: &'a Remote, issue: &'a Issue, since: Timestamp) -> Answer<'a, bool>;

    /// Whether an issue can get the label. It may belong to the repository's organization.
    fn has_label<'a>(&'a self, remote: &'a Remote, name: &'a str) -> Answer<'a, bool>;

    fn create_label<'a>(&'a self, remote: &'a Remote, name: &'a str) -> Answer<'a, ()>;

    /// Whether the labels and comments of an account count on an issue. In Linear, those of members do.
    fn may_steer<'a>(&'a self, remote: &'a Remote, login: &'a str) -> Answer<'a, bool>;

    /// False while the rest of the tracker's quota is kept for deliveries and writes.
    fn may_poll_issues<'a>(&'a self, remote: &'a Remote) -> Answer<'a, bool>;

    /// Empty if the tracker has no such links.
    fn blockers<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Vec<BlockingIssue>>;

    /// Adds or removes a link, unless the issue has that state. Returns false if the tracker has no such links.
    fn set_blocker<'a>(
        &'a self,
        remote: &'a Remote,
        number: u64,
        blocker: u64,
        is_set: bool,
    ) -> Answer<'a, bool>;

    /// The commits with which the host has closed an issue. They may be on any branch.
    fn closing_commits<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Vec<String>>;

    /// Returns the number. Only Linear recognizes a repeated call.
    fn create_issue<'a>(&'a self, remote: &'a Remote, issue: NewIssue<'a>) -> Answer<'a, u64>;

    /// Completes a creation whose answer was lost. Only GitHub needs a second request for the parent.
    fn set_parent<'a>(&'a self, _remote: &'a Remote, _number: u64, _parent: u64) -> Answer<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    fn edit_issue<'a>(
        &'a self,
        remote: &'a Remote,
        number: u64,
        title: &'a str,
        body: &'a str,
    ) -> Answer<'a, ()>;

    fn add_label<'a>(&'a self, remote: &'a Remote, number: u64, name: &'a str) -> Answer<'a, ()>;

    /// `pulls` has the number and the page of each pull request. A git host only closes the issue at its end.
    fn show_stage<'a>(
        &'a self,
        remote: &'a Remote,
        number: u64,
        stage: Stage,
        pulls: &'a [(u64, String)],
    ) -> Answer<'a, ()>;

    /// The pictures that `text` shows from the tracker's own store. No other address is read.
    fn pictures<'a>(&'a self, _remote: &'a Remote, _number: u64, _text: &'a str) -> Answer<'a, Vec<Picture>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Checks that the key can work in the team of [`Remote::linear`]. Returns the name of its account, and the state
    /// that stands for a review.
    fn check_team<'a>(&'a self, _remote: &'a Remote) -> Answer<'a, (String, Option<String>)> {
        Box::pin(async { Err(HostError::Invalid("this program cannot reach Linear".to_owned())) })
    }

    /// Replaces the team's hooks for `url` by a new one with this secret, or by none. Returns its id.
    fn set_team_hook<'a>(
        &'a self,
        _remote: &'a Remote,
        _url: &'a str,
        _secret: Option<&'a str>,
    ) -> Answer<'a, Option<String>> {
        Box::pin(async { Ok(None) })
    }
}

/// It has no `Debug` form because of the key.
#[derive(Clone)]
pub struct LinearAccess {
    /// Such as `ENG`.
    pub team: String,
    pub api_url: String,
    pub key: String,
}

impl LinearAccess {
    pub const API_URL: &'static str = "https://api.linear.app/graphql";
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Issue {
    pub number: u64,
    pub title: String,
    pub body: String,
    pub author: String,
    pub url: String,
    pub labels: Vec<String>,
    pub open: bool,
    /// Only the members of a GitLab project can read such an issue.
    pub confidential: bool,
    /// Comments and labels count as changes, too.
    #[serde(skip)]
    pub changed_at: Timestamp,
    /// The branch for which Gitea has the issue.
    #[serde(skip)]
    pub branch: Option<String>,
    /// From 1 for the lowest to 5. Only Linear has such a field.
    #[serde(skip)]
    pub priority: Option<u8>,
    /// For GitHub and Linear, `Agent` and `agent` are one label. Gitea and GitLab can have both.
    #[serde(skip)]
    pub ignores_label_case: bool,
}

impl Issue {
    #[must_use]
    pub fn has_label(&self, name: &str) -> bool {
        self.labels.iter().any(|label| self.is_same_label(label, name))
    }

    /// Compares two names as the issue's tracker does.
    #[must_use]
    pub fn is_same_label(&self, one: &str, other: &str) -> bool {
        one == other || self.ignores_label_case && one.to_lowercase() == other.to_lowercase()
    }
}

/// The event in which an account added a label to an issue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Labeling {
    /// Later events have greater ids.
    pub id: u64,
    pub label: String,
    pub sender: String,
    pub at: Timestamp,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockingIssue {
    /// Such as `#3`, `ENG-3` or `acme/lib#3`.
    pub name: String,
    /// `None` if it belongs to another repository or team.
    pub number: Option<u64>,
    pub is_open: bool,
    pub is_pull_request: bool,
}

#[derive(Debug, Clone, Copy)]
pub struct NewIssue<'a> {
    /// Is the same in each repetition of the call.
    pub key: &'a str,
    pub title: &'a str,
    pub body: &'a str,
    pub parent: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    Started,
    InReview,
    Done,
    Dropped,
}

pub struct Picture {
    /// The address in the text.
    pub address: String,
    /// The error says why the picture is left out.
    pub content: Result<Vec<u8>, String>,
}

impl Picture {
    pub const COUNT_MAX: usize = 10;
    pub const BYTES_MAX: usize = 5 << 20;

    /// The distinct addresses in a text that pass the test, in their order.
    #[must_use]
    pub fn addresses(text: &str, is_stored: impl Fn(&str) -> bool) -> Vec<&str> {
        let mut found = Vec::new();
        for word in text.split(|sign: char| sign.is_whitespace() || "()<>\"'".contains(sign)) {
            if found.len() < Self::COUNT_MAX && !found.contains(&word) && is_stored(word) {
                found.push(word);
            }
        }
        found
    }
}
