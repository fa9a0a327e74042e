//! The node's client for connected repositories. `rest` and its neighbours call the API of a host, and `plain`
//! runs git for a repository that has none.

mod changes;
mod checkout;
mod contents;
mod deliveries;
mod edits;
mod fetch;
mod history;
mod hooks;
mod identity;
mod issues;
mod locate;
mod locks;
mod plain;
mod proposals;
mod refs;
mod reporter;
mod rest;
mod statuses;

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use orc_client::wire::git_host::{
    Answer, Comment, CommitInfo, Delivery, Diff, Draft, GitHosts, Heads, HostError, HostKind, Identity,
    Issue, Labeling, Mark, Merge, Proposal, PullRequest, Push, Remote, StatusPlace, Thread, Transfer,
};
use orc_client::wire::{ReadRepository, Timestamp};

use super::{
    account::Account,
    commit::{Service, is_sha},
    host::{Api, Holds, is_token},
    status::one_line,
};
use crate::http;
use locks::Locks;
use plain::Mirrors;
pub use reporter::{OpenRun, OpenStatus, StatusSource, report_statuses};
use rest::{Need, Repository};

const TEXT_LENGTH_MAX: usize = 200;

/// Measures whether the node's disk has more free space than its low threshold. The call blocks.
type HasRoom = Arc<dyn Fn() -> bool + Send + Sync>;

pub struct Hosts {
    /// Created at its first use, because it loads the system's certificates.
    http: OnceLock<reqwest::Client>,
    holds: Holds,
    mirrors: Mirrors,
    status_locks: Locks,
}

impl Hosts {
    /// `folder` gets the copies of the repositories that have no host. They grow only while `has_room` is true.
    #[must_use]
    pub fn new(folder: PathBuf, has_room: impl Fn() -> bool + Send + Sync + 'static) -> Hosts {
        Hosts {
            http: OnceLock::new(),
            holds: Holds::default(),
            mirrors: Mirrors::new(folder, Arc::new(has_room)),
            status_locks: Locks::default(),
        }
    }

    /// Deletes the copies of all repositories but those with these addresses.
    pub async fn keep_mirrors(&self, clone_urls: &[String]) {
        self.mirrors.keep(clone_urls).await;
    }

    fn http(&self) -> Result<&reqwest::Client, HostError> {
        if let Some(client) = self.http.get() {
            return Ok(client);
        }
        let client = http::client().map_err(|error| unavailable(error.to_string()))?;
        Ok(self.http.get_or_init(|| client))
    }

    /// Keeps a run's status from arriving between the read and the write of "Skipped".
    async fn lock_statuses(&self, remote: &Remote, place: &StatusPlace) -> tokio::sync::OwnedMutexGuard<()> {
        self.status_locks.lock(&format!("{} {}", remote.clone_url, place.sha)).await
    }

    fn hosted<'a>(&self, remote: &'a Remote) -> Result<Repository<'a>, HostError> {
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
        if !is_token(&remote.token) {
            let fix = rest::token_advice(service);
            return Err(HostError::Token(format!("the token for {service} is missing or malformed: {fix}")));
        }
        let api = Api::sharing(service, &remote.api_url, self.http()?.clone(), self.holds.clone());
        let api = api.map_err(|error| HostError::Invalid(error.to_string()))?;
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
                self.hosted(remote)?.check().await?;
            }
            self.heads(remote).await.map(drop)
        })
    }

    fn identify<'a>(&'a self, remote: &'a Remote, id: Option<u64>) -> Answer<'a, Identity> {
        Box::pin(async move { self.hosted(remote)?.identify(id).await })
    }

    fn install_hook<'a>(&'a self, remote: &'a Remote, url: &'a str, secret: &'a str) -> Answer<'a, u64> {
        Box::pin(async move { self.hosted(remote)?.install_hook(url, secret).await })
    }

    fn test_hook<'a>(&'a self, remote: &'a Remote, id: u64) -> Answer<'a, ()> {
        Box::pin(async move { self.hosted(remote)?.test_hook(id).await })
    }

    fn remove_hook<'a>(&'a self, remote: &'a Remote, id: u64) -> Answer<'a, ()> {
        Box::pin(async move { self.hosted(remote)?.remove_hook(id).await })
    }

    fn parse(&self, kind: HostKind, header: &dyn Fn(&str) -> Option<String>, body: &[u8]) -> Delivery {
        deliveries::parse(kind, header, body)
    }

    fn heads<'a>(&'a self, remote: &'a Remote) -> Answer<'a, Heads> {
        Box::pin(async move {
            match remote.kind {
                HostKind::Git => plain::heads(remote).await,
                _ => self.hosted(remote)?.heads(self.http()?).await,
            }
        })
    }

    fn pull_requests<'a>(&'a self, remote: &'a Remote) -> Answer<'a, Vec<PullRequest>> {
        Box::pin(async move {
            match remote.kind {
                HostKind::Git => Ok(Vec::new()),
                _ => self.hosted(remote)?.pull_requests().await,
            }
        })
    }

    fn pull_request<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Option<PullRequest>> {
        Box::pin(async move { self.hosted(remote)?.pull_request(number).await })
    }

    fn commit<'a>(&'a self, remote: &'a Remote, sha: &'a str) -> Answer<'a, CommitInfo> {
        Box::pin(async move {
            match remote.kind {
                HostKind::Git => self.mirrors.commit(remote, sha).await,
                _ => self.hosted(remote)?.commit(checked(sha)?).await,
            }
        })
    }

    fn files<'a>(&'a self, remote: &'a Remote, sha: &'a str, folder: &'a str) -> Answer<'a, Vec<String>> {
        Box::pin(async move {
            let mut paths = match remote.kind {
                _ if !is_inside(folder) => Vec::new(),
                HostKind::Git => self.mirrors.files(remote, sha, &format!("{folder}/")).await?,
                _ => self.hosted(remote)?.files(checked(sha)?, folder).await?,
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
                _ => self.hosted(remote)?.file(checked(sha)?, path).await,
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
                _ => self.hosted(remote)?.changed_paths(diff).await,
            }
        })
    }

    fn may_write<'a>(&'a self, remote: &'a Remote, login: &'a str) -> Answer<'a, bool> {
        Box::pin(async move {
            Ok(remote.kind != HostKind::Git
                && is_inside(login)
                && self.hosted(remote)?.may_write(login).await?)
        })
    }

    fn mark<'a>(&'a self, remote: &'a Remote, place: &'a StatusPlace, mark: Mark) -> Answer<'a, ()> {
        Box::pin(async move {
            if remote.kind == HostKind::Git {
                return Ok(());
            }
            let repository = self.hosted(remote)?;
            let _lock = self.lock_statuses(remote, place).await;
            repository.mark(place, mark).await.map_err(|failure| repository.explain(Need::Statuses, failure))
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

    fn issue<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Option<Issue>> {
        Box::pin(async move { self.hosted(remote)?.issue(number).await })
    }

    fn changed_issues<'a>(&'a self, remote: &'a Remote, since: Timestamp) -> Answer<'a, Vec<Issue>> {
        Box::pin(async move { self.hosted(remote)?.changed_issues(since).await })
    }

    fn labelings<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Vec<Labeling>> {
        Box::pin(async move { self.hosted(remote)?.labelings(number).await })
    }

    fn is_edited<'a>(&'a self, remote: &'a Remote, issue: &'a Issue, since: Timestamp) -> Answer<'a, bool> {
        Box::pin(async move { self.hosted(remote)?.is_edited(issue, since).await })
    }

    fn comments<'a>(&'a self, remote: &'a Remote, thread: Thread, part: &'a str) -> Answer<'a, Vec<Comment>> {
        Box::pin(async move { self.hosted(remote)?.comments(thread, part).await })
    }

    fn add_comment<'a>(&'a self, remote: &'a Remote, thread: Thread, body: &'a str) -> Answer<'a, u64> {
        Box::pin(async move { self.hosted(remote)?.add_comment(thread, body).await })
    }

    fn push<'a>(&'a self, remote: &'a Remote, push: Push<'a>) -> Answer<'a, ()> {
        Box::pin(async move { self.hosted(remote)?.push(self.http()?, push).await })
    }

    fn proposal<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Proposal> {
        Box::pin(async move { self.hosted(remote)?.proposal(number).await })
    }

    fn propose<'a>(&'a self, remote: &'a Remote, draft: Draft<'a>) -> Answer<'a, (u64, String)> {
        Box::pin(async move { self.hosted(remote)?.propose(draft).await })
    }

    fn first_parent<'a>(&'a self, remote: &'a Remote, sha: &'a str) -> Answer<'a, Option<String>> {
        Box::pin(async move { self.hosted(remote)?.first_parent(checked(sha)?).await })
    }

    fn merge<'a>(&'a self, remote: &'a Remote, merge: Merge<'a>) -> Answer<'a, ()> {
        Box::pin(async move { self.hosted(remote)?.merge(self.http()?, merge).await })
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

fn commit_info(author: Option<&str>, message: Option<&str>) -> Option<CommitInfo> {
    Some(CommitInfo { author: first_line(author.unwrap_or_default()), message: first_line(message?) })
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
