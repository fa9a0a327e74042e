//! Reads a commit and its files through the API of a host.

use orc_internal::git_host::{CommitInfo, FILE_BYTES_MAX, HostError};
use reqwest::{
    Method,
    header::{ACCEPT, HeaderMap, HeaderValue},
};
use serde::Deserialize;
use serde_json::Value;

use super::{
    answers::{Malformed, field, read},
    commit_info,
    rest::{Need, Repository, by_host},
    unavailable,
};
use crate::git_hosts::host::{Failure, optional};

/// An item of a folder, with its path from the root.
#[derive(Deserialize)]
pub(super) struct Entry {
    pub(super) path: String,
    pub(super) r#type: String,
}

impl Repository<'_> {
    pub(super) async fn commit(&self, sha: &str) -> Result<CommitInfo, HostError> {
        let answer = self.get_commit(sha).await?;
        self.well_formed(by_host!(self.service, commit(&answer)))
    }

    pub(super) async fn parents(&self, sha: &str) -> Result<Vec<String>, HostError> {
        let answer = self.get_commit(sha).await?;
        self.well_formed(by_host!(self.service, parents(&answer)))
    }

    async fn get_commit(&self, sha: &str) -> Result<Value, HostError> {
        let answer = optional(self.account.get(by_host!(self.service, commit_url(self, sha))).await);
        answer.map_err(|failure| self.explain(Need::Code, failure))?.ok_or_else(|| self.no_commit(sha))
    }

    fn no_commit(&self, sha: &str) -> HostError {
        HostError::NotFound(format!("{} has no commit {sha} that the token can see", self.remote.path))
    }

    pub(super) async fn files(&self, sha: &str, folder: &str) -> Result<Vec<String>, HostError> {
        let listed = by_host!(self.service, entries(self, sha, folder).await);
        let listed = self.unless_missing(sha, folder, "tree", listed).await?.unwrap_or_default();
        let is_file = |entry: &Entry| matches!(entry.r#type.as_str(), "file" | "symlink" | "blob");
        Ok(listed.iter().flat_map(read::<Entry>).filter(is_file).map(|entry| entry.path).collect())
    }

    pub(super) async fn file(&self, sha: &str, path: &str) -> Result<Option<Vec<u8>>, HostError> {
        let (url, accepted) = by_host!(self.service, raw_file(self, sha, path));
        let headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static(accepted))]);
        let request = self.account.request(Method::GET, url).headers(headers);
        let answer = self.account.api.download(&self.account.budget, request, FILE_BYTES_MAX + 1).await;
        self.unless_missing(sha, path, "blob", answer.map(|(_, _, body)| body)).await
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
            let kind = if depth + 1 == names.len() { kind } else { "tree" };
            let found = by_host!(self.service, descend(self, &tree, &names[..=depth], kind).await);
            let Some(next) = found? else { return Ok(false) };
            tree = next;
        }
        Ok(true)
    }
}

#[derive(Deserialize)]
struct Commit {
    author: Option<Author>,
    message: String,
}

#[derive(Deserialize)]
struct Author {
    name: Option<String>,
}

/// Reads a commit in the form of all deliveries, and of the answers of Gitea and GitHub.
pub(super) fn commit_at(answer: &Value, path: &str) -> Result<CommitInfo, Malformed> {
    let Commit { author, message } = field(answer, path)?;
    Ok(commit_info(&author.and_then(|author| author.name).unwrap_or_default(), &message))
}
