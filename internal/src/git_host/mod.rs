//! What a node needs from a Git host, in the same terms for all hosts. `integrations` implements the interface
//! and `services` calls it.

mod checks;
mod merges;
mod tracker;

use std::{collections::BTreeSet, fmt, pin::Pin, time::Duration};

use orc_api::{GitView, ReadRepository, Timestamp};

pub use self::{
    checks::{CommitStatus, FailedJob, ForkRules, WorkflowRun},
    merges::{Hindrance, Merge, MergeMethod, MergeResult, MergeRules},
    tracker::{BlockingIssue, Issue, Labeling, LinearAccess, NewIssue, Picture, Stage, Tracker},
};
use crate::commit_status::{Shown, Status};

/// The result of a call to a host. Each request of the call has a time limit, and none is repeated.
pub type Answer<'a, T> = Pin<Box<dyn Future<Output = Result<T, HostError>> + Send + 'a>>;

/// The client for all repositories of a node. For an idle repository, it keeps only the last lists that it polled.
pub trait GitHosts: Tracker {
    /// Finds the host behind the address of a repository, without sending the token. `kind` skips the search.
    fn locate<'a>(&'a self, url: &'a str, kind: Option<HostKind>, token: &'a str) -> Answer<'a, Remote>;

    /// Checks that the token can read the code and write statuses.
    fn check<'a>(&'a self, remote: &'a Remote) -> Answer<'a, ()>;

    /// Finds the repository with this id, wherever it is now. Without an id, it reads the one at the address.
    fn identify<'a>(&'a self, remote: &'a Remote, id: Option<u64>) -> Answer<'a, Identity>;

    /// Creates the hook, replaces any other with the same `url`, and returns its id.
    fn install_hook<'a>(&'a self, remote: &'a Remote, url: &'a str, secret: &'a str) -> Answer<'a, u64>;

    /// Asks the host to send a delivery. GitLab's is a push of the default branch.
    fn test_hook<'a>(&'a self, remote: &'a Remote, id: u64) -> Answer<'a, ()>;

    /// False for the hook of an earlier release, which subscribed to no comments, reviews or statuses.
    fn hook_has_comments<'a>(&'a self, remote: &'a Remote, id: u64) -> Answer<'a, bool>;

    /// Also succeeds if the hook does not exist.
    fn remove_hook<'a>(&'a self, remote: &'a Remote, id: u64) -> Answer<'a, ()>;

    /// Reads a delivery whose signature is verified. `header` takes a name in lower case.
    fn parse(&self, kind: HostKind, header: &dyn Fn(&str) -> Option<String>, body: &[u8]) -> Delivery;

    /// The default branch, and the branches and tags whose full names begin with one of the prefixes.
    fn heads<'a>(&'a self, remote: &'a Remote, prefixes: &'a [&'a str]) -> Answer<'a, Heads>;

    /// Whether `ancestor` is `sha` or is in its history. Fails with [`HostError::NotFound`] if the host lacks `sha`.
    fn contains<'a>(&'a self, remote: &'a Remote, sha: &'a str, ancestor: &'a str) -> Answer<'a, bool>;

    /// False while the rest of the token's quota is kept for deliveries and statuses.
    fn may_poll<'a>(&'a self, remote: &'a Remote) -> Answer<'a, bool>;

    /// The open pull requests, at most the 1,000 that changed last.
    fn pull_requests<'a>(&'a self, remote: &'a Remote) -> Answer<'a, Vec<PullRequest>>;

    /// `None` if the pull request is closed.
    fn pull_request<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Option<PullRequest>>;

    fn commit<'a>(&'a self, remote: &'a Remote, sha: &'a str) -> Answer<'a, CommitInfo>;

    /// The sorted paths of the files directly in a folder, such as `.orc/ci.yaml`. Empty without the folder.
    fn files<'a>(&'a self, remote: &'a Remote, sha: &'a str, folder: &'a str) -> Answer<'a, Vec<String>>;

    /// `None` if the commit lacks the file. A file is cut after [`FILE_BYTES_MAX`] + 1 bytes.
    fn file<'a>(&'a self, remote: &'a Remote, sha: &'a str, path: &'a str) -> Answer<'a, Option<Vec<u8>>>;

    /// `None` if the list is unknown or cut. A renamed file has both of its paths.
    fn changed_paths<'a>(&'a self, remote: &'a Remote, diff: Diff<'a>) -> Answer<'a, Option<Vec<String>>>;

    /// Whether an account may push to the repository.
    fn may_write<'a>(&'a self, remote: &'a Remote, login: &'a str) -> Answer<'a, bool>;

    /// The statuses that a place has received, newest first.
    fn statuses<'a>(&'a self, remote: &'a Remote, place: &'a StatusPlace) -> Answer<'a, Vec<SentStatus>>;

    /// The files for which a commit shows a pending status of a push, or else of that pull request.
    fn pending_files<'a>(
        &'a self,
        remote: &'a Remote,
        sha: &'a str,
        pull_request: Option<u64>,
    ) -> Answer<'a, BTreeSet<String>>;

    /// Makes the host show `status`, and sends nothing if `shown` says that it already does.
    fn show<'a>(
        &'a self,
        remote: &'a Remote,
        place: &'a StatusPlace,
        status: &'a Status,
        shown: Option<Shown>,
    ) -> Answer<'a, Shown>;

    /// Answers the request of a worker that checks out the commit `sha`.
    fn read<'a>(
        &'a self,
        remote: &'a Remote,
        sha: &'a str,
        request: &'a ReadRepository,
    ) -> Answer<'a, Box<dyn Transfer>>;

    /// The last 1,000 comments that contain `part`, oldest first. Fails if the thread is too long to read.
    fn comments<'a>(&'a self, remote: &'a Remote, thread: Thread, part: &'a str) -> Answer<'a, Vec<Comment>>;

    /// The ids of the comments that an account without write access may have edited.
    fn edited_comments<'a>(&'a self, _remote: &'a Remote, _thread: Thread) -> Answer<'a, BTreeSet<u64>> {
        Box::pin(async { Ok(BTreeSet::new()) })
    }

    /// Returns the id of the new comment.
    fn add_comment<'a>(&'a self, remote: &'a Remote, thread: Thread, body: &'a str) -> Answer<'a, u64>;

    /// Fails with [`HostError::NotFound`] if the comment is deleted.
    fn edit_comment<'a>(
        &'a self,
        remote: &'a Remote,
        thread: Thread,
        id: u64,
        body: &'a str,
    ) -> Answer<'a, ()>;

    /// Fails with [`HostError::Invalid`] if the host refuses the update.
    fn push<'a>(&'a self, remote: &'a Remote, push: Push<'a>) -> Answer<'a, ()>;

    /// Reads a pull request in any state.
    fn proposal<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Proposal>;

    /// The number of a pull request in any state from the repository's own `branch` to `base`.
    fn find_proposal<'a>(
        &'a self,
        remote: &'a Remote,
        branch: &'a str,
        base: &'a str,
    ) -> Answer<'a, Option<u64>>;

    /// At most 1,000 comments on lines of a pull request. On GitLab, [`GitHosts::comments`] has them too.
    fn line_comments<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Vec<LineComment>>;

    /// The numbers of at most 1,000 open pull requests that have changed since a time. A comment is a change.
    fn changed_pull_requests<'a>(&'a self, remote: &'a Remote, since: Timestamp) -> Answer<'a, Vec<u64>>;

    /// Whether the host's history shows that the pull request had its current head before a comment was written.
    fn is_pushed_before<'a>(
        &'a self,
        remote: &'a Remote,
        request: &'a PullRequest,
        comment: &'a Comment,
    ) -> Answer<'a, bool>;

    /// Posts a review that neither approves nor requests changes. Its summary comes last, and another call after a
    /// failure repeats no comment.
    fn add_review<'a>(&'a self, remote: &'a Remote, review: NewReview<'a>) -> Answer<'a, ()>;

    /// Reads or changes the place of a pull request in the host's own merge queue.
    fn host_queue<'a>(
        &'a self,
        remote: &'a Remote,
        number: u64,
        request: QueueRequest<'a>,
    ) -> Answer<'a, QueueState>;

    /// What the host's queue for a branch tests before it merges. Without an answer, it counts as testing nothing.
    fn queue_tests<'a>(&'a self, _remote: &'a Remote, _branch: &'a str) -> Answer<'a, QueueTests> {
        Box::pin(async { Ok(QueueTests::Statuses(Vec::new())) })
    }

    /// Asks the host to merge the target into the branch of a pull request, which is at `head`. Fails with
    /// [`HostError::Invalid`] or [`HostError::Permission`] if it refuses.
    fn update_branch<'a>(&'a self, _remote: &'a Remote, _number: u64, _head: &'a str) -> Answer<'a, ()> {
        Box::pin(async { Err(HostError::Invalid("the host cannot update a branch".to_owned())) })
    }

    /// Opens or edits a pull request, and returns its number and its page.
    fn propose<'a>(&'a self, remote: &'a Remote, draft: Draft<'a>) -> Answer<'a, (u64, String)>;

    fn parents<'a>(&'a self, remote: &'a Remote, sha: &'a str) -> Answer<'a, Vec<String>>;

    /// The host refuses if the head has moved. Only a fast-forward also compares the base.
    fn merge<'a>(&'a self, remote: &'a Remote, merge: Merge<'a>) -> Answer<'a, MergeResult>;

    /// Reads how the host merges into a branch.
    fn merge_rules<'a>(&'a self, remote: &'a Remote, branch: &'a str) -> Answer<'a, MergeRules>;

    /// The rules that stand between the commit of an agent and a branch, as far as the token can read them.
    fn hindrances<'a>(&'a self, _remote: &'a Remote, _branch: &'a str) -> Answer<'a, BTreeSet<Hindrance>> {
        Box::pin(async { Ok(BTreeSet::new()) })
    }

    /// Finds the fork at `path`, or else that of the token's account, which is created if necessary. Fails unless the
    /// token may push to it.
    fn fork<'a>(&'a self, _remote: &'a Remote, _path: Option<&'a str>) -> Answer<'a, Identity> {
        Box::pin(async { Err(HostError::Invalid("the host has no forks".to_owned())) })
    }

    /// What the host's own CI does for the pull request of a fork. `None` if the token cannot find it out.
    fn fork_rules<'a>(&'a self, _remote: &'a Remote) -> Answer<'a, Option<ForkRules>> {
        Box::pin(async { Ok(Some(ForkRules::USUAL)) })
    }

    /// What the host's own CI knows about a red check of the commit `sha`. No link of the check is followed.
    fn failed_job<'a>(
        &'a self,
        _remote: &'a Remote,
        _sha: &'a str,
        _check: &'a CommitStatus,
    ) -> Answer<'a, FailedJob> {
        Box::pin(async { Ok(FailedJob::default()) })
    }

    /// The newest status of each name and suite that any system has given a commit. GitLab keeps some statuses with
    /// the pull request whose head the commit is.
    fn commit_statuses<'a>(
        &'a self,
        remote: &'a Remote,
        sha: &'a str,
        pull_request: Option<u64>,
    ) -> Answer<'a, Vec<CommitStatus>>;

    /// The runs of the host's own workflows for a commit. `None` if the host has none, or hides them from the token.
    fn workflow_runs<'a>(
        &'a self,
        _remote: &'a Remote,
        _sha: &'a str,
    ) -> Answer<'a, Option<Vec<WorkflowRun>>> {
        Box::pin(async { Ok(None) })
    }

    /// The paths of the host's own workflows, without the disabled ones. Empty if the token cannot read them.
    fn active_workflows<'a>(&'a self, _remote: &'a Remote) -> Answer<'a, Vec<String>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// The checks that the rules of a branch require. In a name, `*` stands for any text.
    fn required_checks<'a>(&'a self, _remote: &'a Remote, _branch: &'a str) -> Answer<'a, Vec<String>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Whether [`GitHosts::commit_statuses`] lacks the check runs of GitHub, because the token may not read them.
    fn hides_checks<'a>(&'a self, _remote: &'a Remote, _sha: &'a str) -> Answer<'a, bool> {
        Box::pin(async { Ok(false) })
    }

    /// The submitted reviews of a pull request, oldest first. Any reader can write one.
    fn reviews<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Vec<Review>>;

    /// Fails with [`HostError::Invalid`] unless the branch is at the commit `sha`.
    fn delete_branch<'a>(&'a self, remote: &'a Remote, branch: &'a str, sha: &'a str) -> Answer<'a, ()>;

    /// Fails with [`HostError::Permission`] if the token may push to no branch.
    fn check_push<'a>(&'a self, remote: &'a Remote) -> Answer<'a, ()>;

    /// Fails with [`HostError::Permission`] if the token lacks the right. It changes nothing on the host.
    fn check_right<'a>(&'a self, remote: &'a Remote, right: Right) -> Answer<'a, ()>;

    /// The token's account as the author of a commit, in the form `LOGIN <ADDRESS>`. `None` if the token may not
    /// read its account.
    fn author<'a>(&'a self, remote: &'a Remote) -> Answer<'a, Option<String>>;
}

/// A long answer of a host. Dropping it ends the transfer.
pub trait Transfer: Send {
    /// Returns `None` at the end.
    fn next_piece(&mut self) -> Answer<'_, Option<bytes::Bytes>>;
}

pub const FILE_BYTES_MAX: usize = 1024 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostKind {
    /// Also Forgejo.
    Gitea,
    GitHub,
    GitLab,
    /// A repository without hooks, pull requests and statuses.
    Git,
}

impl HostKind {
    /// The user for git's basic authentication, whose password is the token.
    #[must_use]
    pub fn git_user(self) -> &'static str {
        if self == HostKind::GitHub { "x-access-token" } else { "oauth2" }
    }
}

/// A repository and the means to reach it. It has no `Debug` form because of the token.
#[derive(Clone)]
pub struct Remote {
    pub kind: HostKind,
    /// The path on the host, such as `acme/shop`.
    pub path: String,
    /// The address that git fetches from. On a host, it is the repository's page followed by `.git`.
    pub clone_url: String,
    /// Empty for [`HostKind::Git`].
    pub api_url: String,
    /// May be empty for [`HostKind::Git`].
    pub token: String,
    /// The GitHub App whose private key is `token`.
    pub app_id: Option<u64>,
    /// Whether the caller repeats its reads. On GitHub, an unchanged answer then uses no quota.
    pub is_polling: bool,
    /// The fork that has the branches of agents. The client presents them as branches of the repository itself.
    pub agent_fork: Option<Identity>,
    /// The team that has the issues and their comments, in place of the host.
    pub linear: Option<LinearAccess>,
}

/// What a token needs for the work of agents, besides pushing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Right {
    WriteIssues,
    WritePullRequests,
    /// Without it, the labels and reviews of all other accounts look like those of strangers.
    LookUpWriters,
    /// GitHub demands it for a push whose workflow files are on no branch. Only a classic token shows its lack.
    WriteWorkflows,
    /// The logs of the host's own CI.
    ReadLogs,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// Stays the same when the repository is renamed or transferred.
    pub id: u64,
    pub path: String,
}

/// Each text says what happened and what to do, and never has the token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HostError {
    /// The host rejects the token.
    Token(String),
    /// The token lacks a permission.
    Permission(String),
    /// The repository or commit does not exist, or the token cannot see it.
    NotFound(String),
    /// An address is wrong, or the host does not accept the request.
    Invalid(String),
    /// An outage or a rate limit. The same call may succeed later.
    Unavailable { message: String, retry_after: Option<Duration> },
}

impl fmt::Display for HostError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (HostError::Token(message)
        | HostError::Permission(message)
        | HostError::NotFound(message)
        | HostError::Invalid(message)
        | HostError::Unavailable { message, .. }) = self;
        formatter.write_str(message)
    }
}

impl std::error::Error for HostError {}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivery {
    pub id: Option<String>,
    /// The host's name of the event.
    pub event: String,
    /// The login of the account that caused the event, unless it only reopened a pull request.
    pub sender: Option<String>,
    pub default_branch: Option<String>,
    pub change: Change,
}

/// A `reference` is a full name that begins with `refs/heads/` or `refs/tags/`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// `sha` is a commit, also for an annotated tag. A new ref has no `before`.
    Push {
        reference: String,
        sha: String,
        before: Option<String>,
        commit: Option<CommitInfo>,
    },
    Deleted {
        reference: String,
    },
    /// The pull request was opened or reopened, or has a new head.
    PullRequest(PullRequest),
    Closed {
        number: u64,
    },
    /// The issue of the host has another state, text or label, or a new comment with a command.
    Issue {
        number: u64,
    },
    /// The same, for an issue of a team in Linear.
    IssueOfTeam {
        team: String,
        number: u64,
    },
    /// A commit has a new status. It is no news if it is pending, or if `orc` has set it.
    Status {
        is_news: bool,
    },
    /// The pull request has a new comment with a line that begins with a slash.
    Command {
        number: u64,
    },
    Ignored {
        reason: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitInfo {
    /// The name that the commit states. It proves nothing.
    pub author: String,
    /// The first line, with at most 200 characters.
    pub message: String,
    /// Whether any line of the message has a mark such as `[skip ci]`.
    pub skips_ci: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PullRequest {
    pub number: u64,
    pub sha: String,
    /// The source branch. A fork's branch may have any name, also that of the default branch.
    pub branch: String,
    /// The target branch.
    pub base: String,
    /// True unless the host says that the head is a branch of the repository itself, or an agent's branch of
    /// [`Remote::agent_fork`].
    pub is_fork: bool,
    /// The host's id of the repository that has the source branch.
    pub source_id: Option<u64>,
    /// The login of the account that opened it, which need not have pushed the head.
    pub author: String,
    pub title: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Heads {
    /// `None` for an empty repository, and for a plain one if the request names only branches.
    pub default_branch: Option<String>,
    /// The commit of each full name, such as `refs/heads/main`.
    pub refs: std::collections::BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy)]
pub enum Diff<'a> {
    Push {
        before: &'a str,
        sha: &'a str,
    },
    /// The changes since the merge base. They are unknown if `sha` is no longer the head.
    PullRequest {
        number: u64,
        sha: &'a str,
    },
}

/// GitLab numbers its issues and merge requests separately.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Thread {
    Issue(u64),
    PullRequest(u64),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Comment {
    pub id: u64,
    pub author: String,
    pub body: String,
    pub at: Timestamp,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LineComment {
    pub id: u64,
    pub author: String,
    pub body: String,
    pub path: String,
    /// `None` for a comment on a whole file.
    pub line: Option<u64>,
    /// The text of the review that it belongs to. GitLab names no review.
    pub review_body: Option<String>,
}

#[derive(Debug, Clone, Copy)]
pub struct NewReview<'a> {
    pub number: u64,
    /// The reviewed commit, which need not be the head.
    pub sha: &'a str,
    pub summary: &'a str,
    /// Those that the host cannot show on their lines follow the summary.
    pub comments: &'a [NewLineComment],
    /// The hidden lines that end the summary.
    pub footer: &'a str,
    /// The hidden line that ends each comment.
    pub marker: &'a str,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewLineComment {
    pub path: String,
    /// Counts in the new file, from 1.
    pub line: Option<u64>,
    pub body: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QueueRequest<'a> {
    Read,
    /// The host refuses unless this commit is the head.
    Enter(&'a str),
    Leave,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueState {
    /// The target branch has no queue.
    Absent,
    Outside,
    Inside,
    /// Has the host's reason for refusing the request.
    Refused(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueTests {
    /// GitHub waits only for the required statuses, which have these names.
    Statuses(Vec<String>),
    /// GitLab runs only its own jobs. `first` is the merge request at the front of the train.
    Pipeline { first: Option<u64> },
}

/// Moves a branch, but only from the commit `old`. Without `old`, the branch must not exist.
pub struct Push<'a> {
    pub branch: &'a str,
    pub old: Option<&'a str>,
    pub new: &'a str,
    /// The objects that the host lacks, in git's format.
    pub pack: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    pub request: PullRequest,
    pub body: String,
    pub is_open: bool,
    /// The commit of the target branch that has merged it.
    pub merged_as: Option<String>,
    /// The host's word for a rule that prevents the merge, such as a missing review.
    pub obstacle: Option<String>,
    /// Gitea also sets this while it examines a new commit.
    pub may_conflict: bool,
}

#[derive(Debug, Clone, Copy)]
pub struct Draft<'a> {
    /// The pull request to edit.
    pub number: Option<u64>,
    pub branch: &'a str,
    pub base: &'a str,
    pub title: &'a str,
    pub body: &'a str,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Review {
    pub author: String,
    pub verdict: ReviewVerdict,
    /// The commit that the author saw. GitLab does not name it.
    pub commit: Option<String>,
    pub body: String,
    /// Whether Gitea counts it for the rules of the branch. The author of any other review may still be a writer.
    pub is_official: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReviewVerdict {
    Approved,
    ChangesRequested,
    /// Leaves the author's earlier verdict in force.
    Commented,
    Dismissed,
}

/// A status that a host has received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SentStatus {
    /// The run that its link names.
    pub run_id: Option<String>,
    pub state: SentState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SentState {
    Pending,
    Green,
    Red,
    Cancelled,
}

/// The place of a status within a repository.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct StatusPlace {
    pub sha: String,
    /// The path of the workflow file, such as `.orc/ci.yaml`.
    pub file: String,
    /// The branch or tag of a push, without `refs/heads/` or `refs/tags/`.
    pub reference: Option<String>,
    pub pull_request: Option<u64>,
}

impl StatusPlace {
    /// The name of the status, such as `orc/ci.yaml (push)`.
    #[must_use]
    pub fn context(&self) -> String {
        let name = self.file.strip_prefix(".orc/").unwrap_or(&self.file);
        format!("orc/{name}{}", context_suffix(self.pull_request))
    }

    /// The file behind a [context](StatusPlace::context). `None` for the status of another event or program.
    #[must_use]
    pub fn file_of(context: &str, pull_request: Option<u64>) -> Option<String> {
        let name = context.strip_prefix("orc/")?.strip_suffix(context_suffix(pull_request))?;
        Some(format!(".orc/{name}"))
    }
}

fn context_suffix(pull_request: Option<u64>) -> &'static str {
    if pull_request.is_some() { " (pull request)" } else { " (push)" }
}

/// News about a run of a repository, for a chat.
#[derive(Debug, Clone)]
pub struct Notice {
    pub kind: NoticeKind,
    pub run_id: String,
    pub git: GitView,
    /// The failed step and test, or the question of the approval.
    pub detail: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoticeKind {
    Broken,
    Recovered,
    Approval,
}
