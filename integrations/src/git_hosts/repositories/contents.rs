//! Reads a commit and its files through the API of a host.

use orc_internal::git_host::{CommitInfo, FILE_BYTES_MAX, HostError};
use reqwest::{
    Method, Url,
    header::{ACCEPT, HeaderMap, HeaderValue},
};
use serde_json::Value;

use super::{
    commit_info,
    rest::{Need, Repository},
    unavailable,
};
use crate::git_hosts::{
    commit::Service,
    host::{Failure, items, optional},
};

impl Repository<'_> {
    pub(super) async fn commit(&self, sha: &str) -> Result<CommitInfo, HostError> {
        self.read_commit(sha, |answer| {
            let commit = answer.get("commit").unwrap_or(answer);
            let author = commit["author"]["name"].as_str().or(commit["author_name"].as_str());
            Some(commit_info(author.unwrap_or_default(), commit["message"].as_str()?))
        })
        .await
    }

    pub(super) async fn first_parent(&self, sha: &str) -> Result<Option<String>, HostError> {
        self.read_commit(sha, |answer| {
            let parent = answer["parents"][0]["sha"].as_str().or(answer["parent_ids"][0].as_str());
            Some(parent.map(str::to_owned))
        })
        .await
    }

    async fn read_commit<T>(&self, sha: &str, read: fn(&Value) -> Option<T>) -> Result<T, HostError> {
        let url = match self.service {
            Service::Gitea => self.url(
                &["git", "commits", sha],
                &[("stat", "false"), ("files", "false"), ("verification", "false")],
            ),
            Service::GitHub => self.url(&["git", "commits", sha], &[]),
            Service::GitLab => self.url(&["repository", "commits", sha], &[("stats", "false")]),
        };
        let answer =
            optional(self.account.get(url).await).map_err(|failure| self.explain(Need::Code, failure))?;
        answer.as_ref().and_then(read).ok_or_else(|| self.no_commit(sha))
    }

    fn no_commit(&self, sha: &str) -> HostError {
        HostError::NotFound(format!("{} has no commit {sha} that the token can see", self.remote.path))
    }

    pub(super) async fn files(&self, sha: &str, folder: &str) -> Result<Vec<String>, HostError> {
        let path = |entry: &Value| {
            let is_file = matches!(entry["type"].as_str(), Some("file" | "symlink" | "blob"));
            entry["path"].as_str().filter(|_| is_file).map(str::to_owned)
        };
        let listed = if self.service == Service::GitLab {
            self.list(self.url(&["repository", "tree"], &[("ref", sha), ("path", folder)]), path).await
        } else {
            let entries = self.account.get(self.url_at("contents", folder, sha)).await;
            entries.map(|entries| items(&entries).iter().map(path).collect())
        };
        Ok(self.unless_missing(sha, folder, "tree", listed).await?.into_iter().flatten().flatten().collect())
    }

    pub(super) async fn file(&self, sha: &str, path: &str) -> Result<Option<Vec<u8>>, HostError> {
        let (url, accepted) = match self.service {
            Service::Gitea => (self.url_at("raw", path, sha), "*/*"),
            Service::GitHub => (self.url_at("contents", path, sha), "application/vnd.github.raw+json"),
            Service::GitLab => (self.url(&["repository", "files", path, "raw"], &[("ref", sha)]), "*/*"),
        };
        let headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static(accepted))]);
        let request = self.account.request(Method::GET, url).headers(headers);
        let answer = self.account.api.download(&self.account.budget, request, FILE_BYTES_MAX + 1).await;
        self.unless_missing(sha, path, "blob", answer.map(|(_, _, body)| body)).await
    }

    fn url_at(&self, call: &str, path: &str, sha: &str) -> Url {
        self.url(&[call].into_iter().chain(path.split('/')).collect::<Vec<_>>(), &[("ref", sha)])
    }

    /// A server that lacks the commit yet also answers 404. Only a tree that was read proves that a path is absent.
    async fn unless_missing<T>(
        &self,
        sha: &str,
        path: &str,
        kind: &str,
        answer: Result<T, Failure>,
    ) -> Result<Option<T>, HostError> {
        let explain = |failure| self.explain(Need::Code, failure);
        let found = optional(answer).map_err(explain)?;
        if found.is_none()
            && optional(self.has_entry(sha, path, kind).await)
                .map_err(explain)?
                .ok_or_else(|| self.no_commit(sha))?
        {
            return Err(unavailable(format!("{} does not send {path} of commit {sha} yet", self.service)));
        }
        Ok(found)
    }

    /// `kind` is git's name for a file or a folder.
    async fn has_entry(&self, sha: &str, path: &str, kind: &str) -> Result<bool, Failure> {
        let (names, mut tree): (Vec<&str>, String) = (path.split('/').collect(), sha.to_owned());
        for depth in 0..names.len() {
            let (entries, name) = if self.service == Service::GitLab {
                let folder = names[..depth].join("/");
                let query = [("ref", sha), ("path", &folder)];
                let url = self.url(&["repository", "tree"], &query[..if depth == 0 { 1 } else { 2 }]);
                (self.list(url, Value::clone).await?, names[..=depth].join("/"))
            } else {
                (
                    items(&self.get(&["git", "trees", &tree], &[]).await?["tree"]).to_vec(),
                    names[depth].to_owned(),
                )
            };
            let kind = if depth + 1 == names.len() { kind } else { "tree" };
            let Some(entry) = entries.iter().find(|entry| entry["path"] == name && entry["type"] == kind)
            else {
                return Ok(false);
            };
            entry["sha"].as_str().unwrap_or_default().clone_into(&mut tree);
        }
        Ok(true)
    }
}
