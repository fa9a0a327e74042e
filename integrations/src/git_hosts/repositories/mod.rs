//! The node's client for connected repositories. `rest` and its neighbours call the API of a host, and `plain`
//! runs git for a repository that has none. `gitea`, `github` and `gitlab` hold what differs between the hosts.

mod agent_fork;
mod ancestry;
mod answers;
mod changes;
mod checkout;
mod commands;
mod contents;
mod deliveries;
mod dependencies;
mod fetch;
mod gitea;
mod github;
mod github_like;
mod gitlab;
mod hooks;
mod identity;
mod issue_edits;
mod issues;
mod jobs;
mod kept;
mod labels;
mod line_comments;
pub(super) mod locate;
mod merge_rules;
mod new_review;
mod pages;
mod pictures;
mod plain;
mod proposals;
mod pushes;
mod refs;
mod rest;
mod reviews;
mod rights;
mod status_runs;
mod statuses;
mod tasks;
mod tracker;
mod trains;
mod workflows;

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use orc_client::wire::{ReadRepository, Timestamp};
use orc_internal::{
    commit_status::{Shown, Status, one_line},
    git_host::{
        Answer, Comment, CommitInfo, CommitStatus, Delivery, Diff, Draft, FailedJob, ForkRules, GitHosts,
        Heads, Hindrance, HostError, HostKind, Identity, Issue, LineComment, Merge, MergeResult, MergeRules,
        NewReview, Proposal, PullRequest, Push, QueueRequest, QueueState, QueueTests, Remote, Review, Right,
        SentStatus, StatusPlace, Thread, Transfer, WorkflowRun,
    },
};

use super::{
    account::Account,
    commit::{Service, is_sha},
    conditions::KnownAnswers,
    host::{Api, Holds, is_token},
};
use crate::{http, linear::tracker::Teams};
use github::apps;
pub use kept::RepositoryCopy;
use pages::Polled;
pub(crate) use pictures::fetch as fetch_picture;
use plain::Mirrors;
use rest::Repository;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use {ancestry::fuzz_ancestry, pictures::fuzz_pictures, refs::fuzz_refs};

const TEXT_LENGTH_MAX: usize = 200;
const SKIP_MARKS: [&str; 4] = ["[skip ci]", "[ci skip]", "[no ci]", "[skip orc]"];

/// Measures whether the node's disk has more free space than its low threshold. The call blocks.
type HasRoom = Arc<dyn Fn() -> bool + Send + Sync>;

pub struct Hosts {
    /// Created at its first use, because it loads the system's certificates.
    http: OnceLock<reqwest::Client>,
    holds: Holds,
    mirrors: Mirrors,
    apps: apps::Apps,
    pull_requests: Polled<PullRequest>,
    issues: Polled<Issue>,
    changed_requests: Polled<u64>,
    known: Arc<KnownAnswers>,
    teams: Teams,
}

impl Hosts {
    /// `folder` gets the copies of repositories. They grow only while `has_room` is true.
    #[must_use]
    pub fn new(folder: PathBuf, has_room: impl Fn() -> bool + Send + Sync + 'static) -> Hosts {
        Hosts {
            http: OnceLock::new(),
            holds: Holds::default(),
            mirrors: Mirrors::new(folder, Arc::new(has_room)),
            apps: apps::Apps::default(),
            pull_requests: Polled::default(),
            issues: Polled::default(),
            changed_requests: Polled::default(),
            known: Arc::default(),
            teams: Teams::default(),
        }
    }

    /// Deletes the copies of all repositories but those with these ids and addresses.
    pub async fn keep_mirrors(&self, repositories: &[(u64, String)]) {
        self.mirrors.keep(repositories).await;
    }

    fn http(&self) -> Result<&reqwest::Client, HostError> {
        if let Some(client) = self.http.get() {
            return Ok(client);
        }
        let client = http::client().map_err(|error| unavailable(error.to_string()))?;
        Ok(self.http.get_or_init(|| client))
    }

    fn api(&self, service: Service, remote: &Remote) -> Result<Api, HostError> {
        let api = Api::sharing(service, &remote.api_url, self.http()?.clone(), self.holds.clone());
        let api = api.map_err(|error| HostError::Invalid(error.to_string()))?;
        // The other hosts count every answer, or have no limit.
        Ok(if remote.is_polling && service == Service::GitHub {
            api.reusing(self.known.clone())
        } else {
            api
        })
    }

    async fn hosted<'a>(&self, remote: &'a Remote) -> Result<Repository<'a>, HostError> {
        let service = match remote.kind {
            HostKind::Gitea => Service::Gitea,
            HostKind::GitHub => Service::GitHub,
            HostKind::GitLab => Service::GitLab,
            HostKind::Git => {
                let url = &remote.clone_url;
                return Err(HostError::Invalid(format!(
                    "{url} is on no known host, so it has no hooks: add --poll 1m"
                )));
            }
        };
        let (stored, remote) = (remote, self.signed_in(remote).await?);
        if !is_token(&remote.token) {
            let fix = rest::token_advice(service);
            return Err(HostError::Token(format!("the token for {service} is missing or malformed: {fix}")));
        }
        let api = self.api(service, &remote)?.renewing(self.renewal(stored, &remote.token)?);
        Ok(Repository { service, account: Account::new(api, remote.token.clone().into()), remote })
    }
}

impl GitHosts for Hosts {
    fn locate<'a>(&'a self, url: &'a str, kind: Option<HostKind>, token: &'a str) -> Answer<'a, Remote> {
        Box::pin(async move {
            Ok(Remote { token: token.to_owned(), ..locate::locate(self.http()?, url, kind).await? })
        })
    }

    fn check<'a>(&'a self, remote: &'a Remote) -> Answer<'a, ()> {
        Box::pin(async move {
            if remote.kind != HostKind::Git {
                // A repair may follow a change of the app's permissions, which only a new token has.
                self.apps.lock().clear();
                self.hosted(remote).await?.check().await?;
            }
            self.heads(remote, &[]).await.map(drop)
        })
    }

    fn identify<'a>(&'a self, remote: &'a Remote, id: Option<u64>) -> Answer<'a, Identity> {
        Box::pin(async move { self.hosted(remote).await?.identify(id).await })
    }

    fn install_hook<'a>(&'a self, remote: &'a Remote, url: &'a str, secret: &'a str) -> Answer<'a, u64> {
        Box::pin(async move { self.hosted(remote).await?.install_hook(url, secret).await })
    }

    fn test_hook<'a>(&'a self, remote: &'a Remote, id: u64) -> Answer<'a, ()> {
        Box::pin(async move { self.hosted(remote).await?.test_hook(id).await })
    }

    fn hook_has_comments<'a>(&'a self, remote: &'a Remote, id: u64) -> Answer<'a, bool> {
        Box::pin(async move { self.hosted(remote).await?.hook_has_comments(id).await })
    }

    fn remove_hook<'a>(&'a self, remote: &'a Remote, id: u64) -> Answer<'a, ()> {
        Box::pin(async move { self.hosted(remote).await?.remove_hook(id).await })
    }

    fn parse(&self, kind: HostKind, header: &dyn Fn(&str) -> Option<String>, body: &[u8]) -> Delivery {
        deliveries::parse(kind, header, body)
    }

    fn heads<'a>(&'a self, remote: &'a Remote, prefixes: &'a [&'a str]) -> Answer<'a, Heads> {
        Box::pin(async move {
            match remote.kind {
                HostKind::Git => plain::heads(remote, prefixes).await,
                _ => self.heads_with_fork(remote, prefixes).await,
            }
        })
    }

    fn contains<'a>(&'a self, remote: &'a Remote, sha: &'a str, ancestor: &'a str) -> Answer<'a, bool> {
        Box::pin(async move {
            match ancestry::contains(self, remote, sha, ancestor).await {
                // Gitea copies the head of a fork's pull request in the background.
                Err(HostError::NotFound(message)) => match self.agent_fork(remote).await? {
                    Some(fork) => ancestry::contains(self, &fork.remote, sha, ancestor).await,
                    None => Err(HostError::NotFound(message)),
                },
                answer => answer,
            }
        })
    }

    fn may_poll<'a>(&'a self, remote: &'a Remote) -> Answer<'a, bool> {
        Box::pin(async move {
            if remote.kind == HostKind::Git {
                return Ok(true);
            }
            let account = self.hosted(remote).await?.account;
            Ok(account.api.may_poll(&account.budget))
        })
    }

    fn pull_requests<'a>(&'a self, remote: &'a Remote) -> Answer<'a, Vec<PullRequest>> {
        Box::pin(async move {
            match remote.kind {
                HostKind::Git => Ok(Vec::new()),
                _ => {
                    let repository = self.hosted(remote).await?;
                    let open = repository.pull_requests(&self.pull_requests).await?;
                    Ok(open.into_iter().map(|request| repository.with_own_fork(request)).collect())
                }
            }
        })
    }

    fn pull_request<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Option<PullRequest>> {
        Box::pin(async move { self.hosted(remote).await?.pull_request(number).await })
    }

    fn commit<'a>(&'a self, remote: &'a Remote, sha: &'a str) -> Answer<'a, CommitInfo> {
        Box::pin(async move {
            match remote.kind {
                HostKind::Git => self.mirrors.commit(remote, sha).await,
                _ => self.hosted(remote).await?.commit(checked(sha)?).await,
            }
        })
    }

    fn files<'a>(&'a self, remote: &'a Remote, sha: &'a str, folder: &'a str) -> Answer<'a, Vec<String>> {
        Box::pin(async move {
            let mut paths = match remote.kind {
                _ if !is_inside(folder) => Vec::new(),
                HostKind::Git => self.mirrors.files(remote, sha, &format!("{folder}/")).await?,
                _ => self.hosted(remote).await?.files(checked(sha)?, folder).await?,
            };
            paths.sort();
            Ok(paths)
        })
    }

    fn file<'a>(&'a self, remote: &'a Remote, sha: &'a str, path: &'a str) -> Answer<'a, Option<Vec<u8>>> {
        Box::pin(async move {
            match remote.kind {
                _ if !is_inside(path) => Ok(None),
                HostKind::Git => self.mirrors.file(remote, sha, path).await,
                _ => self.hosted(remote).await?.file(checked(sha)?, path).await,
            }
        })
    }

    fn changed_paths<'a>(&'a self, remote: &'a Remote, diff: Diff<'a>) -> Answer<'a, Option<Vec<String>>> {
        Box::pin(async move {
            match (remote.kind, diff) {
                (_, Diff::Push { before, sha }) if before == sha || !is_sha(before) || !is_sha(sha) => {
                    Ok(None)
                }
                (HostKind::Git, Diff::Push { before, sha }) => {
                    self.mirrors.changed_paths(remote, before, sha).await
                }
                (HostKind::Git, Diff::PullRequest { .. }) => Ok(None),
                _ => self.hosted(remote).await?.changed_paths(diff).await,
            }
        })
    }

    fn may_write<'a>(&'a self, remote: &'a Remote, login: &'a str) -> Answer<'a, bool> {
        Box::pin(async move {
            Ok(remote.kind != HostKind::Git
                && is_inside(login)
                && self.hosted(remote).await?.may_write(login).await?)
        })
    }

    fn statuses<'a>(&'a self, remote: &'a Remote, place: &'a StatusPlace) -> Answer<'a, Vec<SentStatus>> {
        Box::pin(async move {
            let repository = self.hosted(remote).await?;
            repository.statuses(place).await.map_err(|failure| repository.unsent(failure))
        })
    }

    fn pending_files<'a>(
        &'a self,
        remote: &'a Remote,
        sha: &'a str,
        pull_request: Option<u64>,
    ) -> Answer<'a, BTreeSet<String>> {
        Box::pin(async move {
            let repository = self.hosted(remote).await?;
            repository
                .pending_files(checked(sha)?, pull_request)
                .await
                .map_err(|failure| repository.unsent(failure))
        })
    }

    fn show<'a>(
        &'a self,
        remote: &'a Remote,
        place: &'a StatusPlace,
        status: &'a Status,
        shown: Option<Shown>,
    ) -> Answer<'a, Shown> {
        Box::pin(async move {
            let repository = self.hosted(remote).await?;
            repository.show(place, status, shown).await.map_err(|failure| repository.unsent(failure))
        })
    }

    fn read<'a>(
        &'a self,
        remote: &'a Remote,
        sha: &'a str,
        request: &'a ReadRepository,
    ) -> Answer<'a, Box<dyn Transfer>> {
        Box::pin(checkout::read(self, remote, sha, request))
    }

    fn comments<'a>(&'a self, remote: &'a Remote, thread: Thread, part: &'a str) -> Answer<'a, Vec<Comment>> {
        Box::pin(async move {
            match (self.team(remote)?, thread) {
                (Some(team), Thread::Issue(number)) => team.comments(number, part).await,
                _ => self.hosted(remote).await?.comments(thread, part).await,
            }
        })
    }

    fn edited_comments<'a>(&'a self, remote: &'a Remote, thread: Thread) -> Answer<'a, BTreeSet<u64>> {
        Box::pin(async move {
            match (self.team(remote)?, thread) {
                // Only its author can edit a comment in Linear.
                (Some(_), Thread::Issue(_)) => Ok(BTreeSet::new()),
                _ => self.hosted(remote).await?.edited_comments(thread).await,
            }
        })
    }

    fn add_comment<'a>(&'a self, remote: &'a Remote, thread: Thread, body: &'a str) -> Answer<'a, u64> {
        Box::pin(async move {
            match (self.team(remote)?, thread) {
                (Some(team), Thread::Issue(number)) => team.add_comment(number, body).await,
                _ => self.hosted(remote).await?.add_comment(thread, body).await,
            }
        })
    }

    fn edit_comment<'a>(
        &'a self,
        remote: &'a Remote,
        thread: Thread,
        id: u64,
        body: &'a str,
    ) -> Answer<'a, ()> {
        Box::pin(async move {
            match (self.team(remote)?, thread) {
                (Some(team), Thread::Issue(number)) => team.edit_comment(number, id, body).await,
                _ => self.hosted(remote).await?.edit_comment(thread, id, body).await,
            }
        })
    }

    fn push<'a>(&'a self, remote: &'a Remote, push: Push<'a>) -> Answer<'a, ()> {
        Box::pin(async move {
            let own = self.hosted(remote).await?;
            let Some(fork) = self.fork_with(remote, push.branch).await? else {
                return own.push(self.http()?, push).await;
            };
            fork.push_to_fork(self.http()?, push, agent_fork::default_branch(&own.describe().await?)).await
        })
    }

    fn proposal<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Proposal> {
        Box::pin(async move { self.hosted(remote).await?.proposal(number).await })
    }

    fn find_proposal<'a>(
        &'a self,
        remote: &'a Remote,
        branch: &'a str,
        base: &'a str,
    ) -> Answer<'a, Option<u64>> {
        Box::pin(async move {
            let own = self.hosted(remote).await?;
            match (own.find_proposal(&own, branch, base).await?, self.fork_with(remote, branch).await?) {
                (None, Some(fork)) => own.find_proposal(&fork, branch, base).await,
                (found, _) => Ok(found),
            }
        })
    }

    fn line_comments<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Vec<LineComment>> {
        Box::pin(async move { self.hosted(remote).await?.line_comments(number).await })
    }

    fn changed_pull_requests<'a>(&'a self, remote: &'a Remote, since: Timestamp) -> Answer<'a, Vec<u64>> {
        Box::pin(
            async move { self.hosted(remote).await?.changed_requests(since, &self.changed_requests).await },
        )
    }

    fn is_pushed_before<'a>(
        &'a self,
        remote: &'a Remote,
        request: &'a PullRequest,
        comment: &'a Comment,
    ) -> Answer<'a, bool> {
        Box::pin(async move { self.hosted(remote).await?.is_pushed_before(request, comment).await })
    }

    fn add_review<'a>(&'a self, remote: &'a Remote, review: NewReview<'a>) -> Answer<'a, ()> {
        Box::pin(async move { self.hosted(remote).await?.add_review(review).await })
    }

    fn host_queue<'a>(
        &'a self,
        remote: &'a Remote,
        number: u64,
        request: QueueRequest<'a>,
    ) -> Answer<'a, QueueState> {
        Box::pin(async move {
            let repository = self.hosted(remote).await?;
            let state = match repository.service {
                Service::Gitea => Ok(QueueState::Absent),
                Service::GitHub => github::queue::ask(&repository, number, request).await,
                Service::GitLab => trains::ask(&repository, number, request).await,
            };
            state.map_err(|failure| repository.explain(rest::Need::Changes, failure))
        })
    }

    fn queue_tests<'a>(&'a self, remote: &'a Remote, branch: &'a str) -> Answer<'a, QueueTests> {
        Box::pin(async move {
            let repository = self.hosted(remote).await?;
            let tests = match repository.service {
                Service::Gitea => Ok(QueueTests::Statuses(Vec::new())),
                Service::GitHub => {
                    github::queue::required(&repository, branch).await.map(QueueTests::Statuses)
                }
                Service::GitLab => trains::tests(&repository, branch).await,
            };
            tests.map_err(|failure| repository.explain(rest::Need::Code, failure))
        })
    }

    fn update_branch<'a>(&'a self, remote: &'a Remote, number: u64, head: &'a str) -> Answer<'a, ()> {
        Box::pin(async move { self.hosted(remote).await?.update_branch(number, head).await })
    }

    fn propose<'a>(&'a self, remote: &'a Remote, draft: Draft<'a>) -> Answer<'a, (u64, String)> {
        Box::pin(async move {
            let fork =
                if draft.number.is_none() { self.fork_with(remote, draft.branch).await? } else { None };
            let source = match fork {
                Some(fork) => fork.source_of_request(draft.branch).await,
                None => serde_json::Map::new(),
            };
            self.hosted(remote).await?.propose(draft, source).await
        })
    }

    fn parents<'a>(&'a self, remote: &'a Remote, sha: &'a str) -> Answer<'a, Vec<String>> {
        Box::pin(async move {
            match self.hosted(remote).await?.parents(checked(sha)?).await {
                Err(HostError::NotFound(message)) => {
                    self.agent_fork(remote).await?.ok_or(HostError::NotFound(message))?.parents(sha).await
                }
                answer => answer,
            }
        })
    }

    fn hindrances<'a>(&'a self, remote: &'a Remote, branch: &'a str) -> Answer<'a, BTreeSet<Hindrance>> {
        Box::pin(async move { self.hosted(remote).await?.hindrances(branch).await })
    }

    fn fork<'a>(&'a self, remote: &'a Remote, path: Option<&'a str>) -> Answer<'a, Identity> {
        Box::pin(self.find_fork(remote, path))
    }

    fn fork_rules<'a>(&'a self, remote: &'a Remote) -> Answer<'a, Option<ForkRules>> {
        Box::pin(async move { self.hosted(remote).await?.fork_rules().await })
    }

    fn failed_job<'a>(
        &'a self,
        remote: &'a Remote,
        sha: &'a str,
        check: &'a CommitStatus,
    ) -> Answer<'a, FailedJob> {
        Box::pin(
            async move { self.hosted(remote).await?.failed_job(self.http()?, checked(sha)?, check).await },
        )
    }

    fn merge<'a>(&'a self, remote: &'a Remote, merge: Merge<'a>) -> Answer<'a, MergeResult> {
        Box::pin(async move { self.hosted(remote).await?.merge(self.http()?, merge).await })
    }

    fn merge_rules<'a>(&'a self, remote: &'a Remote, branch: &'a str) -> Answer<'a, MergeRules> {
        Box::pin(async move { self.hosted(remote).await?.merge_rules(branch).await })
    }

    fn commit_statuses<'a>(
        &'a self,
        remote: &'a Remote,
        sha: &'a str,
        pull_request: Option<u64>,
    ) -> Answer<'a, Vec<CommitStatus>> {
        Box::pin(async move { self.hosted(remote).await?.commit_statuses(checked(sha)?, pull_request).await })
    }

    fn workflow_runs<'a>(&'a self, remote: &'a Remote, sha: &'a str) -> Answer<'a, Option<Vec<WorkflowRun>>> {
        Box::pin(async move { self.hosted(remote).await?.workflow_runs(checked(sha)?).await })
    }

    fn active_workflows<'a>(&'a self, remote: &'a Remote) -> Answer<'a, Vec<String>> {
        Box::pin(async move { self.hosted(remote).await?.active_workflows().await })
    }

    fn required_checks<'a>(&'a self, remote: &'a Remote, branch: &'a str) -> Answer<'a, Vec<String>> {
        Box::pin(async move { self.hosted(remote).await?.required_checks(branch).await })
    }

    fn hides_checks<'a>(&'a self, remote: &'a Remote, sha: &'a str) -> Answer<'a, bool> {
        Box::pin(async move { self.hosted(remote).await?.hides_checks(checked(sha)?).await })
    }

    fn reviews<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Vec<Review>> {
        Box::pin(async move { self.hosted(remote).await?.reviews(number).await })
    }

    fn delete_branch<'a>(&'a self, remote: &'a Remote, branch: &'a str, sha: &'a str) -> Answer<'a, ()> {
        Box::pin(async move {
            let home = match self.fork_with(remote, branch).await? {
                Some(fork) => fork,
                None => self.hosted(remote).await?,
            };
            home.delete_branch(self.http()?, branch, sha).await
        })
    }

    fn check_push<'a>(&'a self, remote: &'a Remote) -> Answer<'a, ()> {
        Box::pin(async move {
            self.hosted(remote).await?.check_push(self.http()?).await?;
            match self.agent_fork(remote).await? {
                Some(fork) => fork.check_push(self.http()?).await,
                None => Ok(()),
            }
        })
    }

    fn check_right<'a>(&'a self, remote: &'a Remote, right: Right) -> Answer<'a, ()> {
        Box::pin(async move { self.hosted(remote).await?.check_right(right).await })
    }

    fn author<'a>(&'a self, remote: &'a Remote) -> Answer<'a, Option<String>> {
        Box::pin(async move { self.hosted(remote).await?.author().await })
    }
}

fn checked(sha: &str) -> Result<&str, HostError> {
    is_sha(sha).then_some(sha).ok_or_else(|| HostError::Invalid("a commit needs its full id".to_owned()))
}

/// A fork's file can name a path, which must not lead a request with the token out of the repository.
fn is_inside(path: &str) -> bool {
    !path.contains(char::is_control) && path.split(['/', '\\']).all(|part| !["", ".", ".."].contains(&part))
}

fn unavailable(message: String) -> HostError {
    HostError::Unavailable { message, retry_after: None }
}

fn first_line(text: &str) -> String {
    one_line(text.lines().next().unwrap_or_default(), TEXT_LENGTH_MAX)
}

fn commit_info(author: &str, message: &str) -> CommitInfo {
    let whole = message.to_lowercase();
    let skips_ci = SKIP_MARKS.iter().any(|mark| whole.contains(mark));
    CommitInfo { author: first_line(author), message: first_line(message), skips_ci }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_cannot_leave_its_repository() {
        for path in ["", "/a", "../a", "a/../../b", "a/.\t./b", "a\\..\\b", "a//b"] {
            assert!(!is_inside(path), "{path}");
        }
        assert!(is_inside(".orc/a b?#é.yaml"));
    }
}
