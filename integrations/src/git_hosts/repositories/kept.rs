//! Makes commits outlast their removal from the host, and passes them to other nodes as bundles. See decision 077.

use std::{collections::BTreeSet, path::PathBuf};

use orc_client::wire::ReadRepository;
use orc_internal::git_host::{HostError, Remote, Transfer};
use tokio::{fs, io::AsyncWriteExt};

use super::{
    Hosts, checked, checkout,
    fetch::unwritten,
    plain::{Mirrors, git, has_commit, read, spawn},
};

/// This file in a copy receives the bundle of another node.
const BUNDLE: &str = "orc-bundle";

/// This node's copy of one connected repository.
pub struct RepositoryCopy<'a> {
    pub(super) hosts: &'a Hosts,
    pub(super) remote: &'a Remote,
    pub(super) mirrors: Mirrors,
    path: PathBuf,
    /// Each kept commit has a ref in this folder. Plain repositories with one address share a copy.
    refs: String,
}

impl<'a> RepositoryCopy<'a> {
    #[must_use]
    pub fn new(hosts: &'a Hosts, id: u64, remote: &'a Remote) -> Self {
        let mirrors = hosts.mirrors.of_repository(id, remote);
        Self { hosts, remote, path: mirrors.path(remote), mirrors, refs: format!("refs/kept/{id}/") }
    }

    pub async fn keeps(&self, sha: &str) -> bool {
        checked(sha).is_ok() && self.path.exists() && has_commit(&self.path, &self.ref_of(sha)).await
    }

    pub async fn kept(&self) -> BTreeSet<String> {
        self.list(&[self.refs.as_str()]).await
    }

    /// Git accepts no bundle from a copy that lacks a part of its history.
    #[must_use]
    pub fn is_shallow(&self) -> bool {
        self.path.join("shallow").exists()
    }

    /// The newest commits of the copy. A bundle for it can omit their history.
    pub async fn tips(&self) -> BTreeSet<String> {
        self.list(&["--count=256", "--sort=-committerdate"]).await
    }

    /// # Errors
    /// Fails if the copy lacks the commit, and the host does not send it.
    pub async fn keep(&self, sha: &str) -> Result<(), HostError> {
        self.keep_from(&*self.hosts.signed_in(self.remote).await?, sha).await
    }

    /// # Errors
    /// Fails if the copy cannot be written.
    pub async fn release(&self, sha: &str) -> Result<(), HostError> {
        read(&self.path, &["update-ref", "-d", &self.ref_of(checked(sha)?)]).await.map(drop)
    }

    /// Packs a commit for a copy with these `tips`. The transfer is empty unless the commit is kept.
    ///
    /// # Errors
    /// Fails if an id is malformed, or git cannot be started.
    pub fn bundle(&self, sha: &str, tips: &BTreeSet<String>) -> Result<Box<dyn Transfer>, HostError> {
        let mut command = git();
        command.env("GIT_DIR", &self.path).args(["bundle", "create", "--quiet", "-", "--ignore-missing"]);
        command.arg(self.ref_of(checked(sha)?));
        for tip in tips {
            command.arg(format!("^{}", checked(tip)?));
        }
        Ok(Box::new(checkout::output_of(spawn(&mut command)?)))
    }

    /// Keeps the commit in another node's bundle.
    ///
    /// # Errors
    /// Fails if the bundle is incomplete, or does not fit on the disk.
    pub async fn keep_bundle(&self, sha: &str, bundle: &mut dyn Transfer) -> Result<(), HostError> {
        let path = self.path.join(BUNDLE);
        let source =
            Remote { clone_url: path.display().to_string(), token: String::new(), ..self.remote.clone() };
        let _turn = self.mirrors.locks.lock(&source.clone_url).await;
        let kept = match self.receive(bundle).await {
            Ok(()) => self.keep_from(&source, sha).await,
            failed => failed,
        };
        fs::remove_file(path).await.ok();
        kept
    }

    /// Answers a worker's checkout. `is_arriving` says that the copy may soon have a commit that the host lacks.
    ///
    /// # Errors
    /// Fails if the host refuses the token or cannot be reached, or while a pruned commit is arriving.
    pub async fn read(
        &self,
        sha: &str,
        request: &ReadRepository,
        is_arriving: bool,
    ) -> Result<Box<dyn Transfer>, HostError> {
        checkout::read_or_recover(self, sha, request, is_arriving).await
    }

    async fn receive(&self, bundle: &mut dyn Transfer) -> Result<(), HostError> {
        fs::create_dir_all(&self.path).await.map_err(unwritten)?;
        let mut file = fs::File::create(self.path.join(BUNDLE)).await.map_err(unwritten)?;
        while let Some(piece) = bundle.next_piece().await? {
            super::fetch::check_room(&self.mirrors.has_room).await?;
            file.write_all(&piece).await.map_err(unwritten)?;
        }
        file.flush().await.map_err(unwritten)
    }

    async fn keep_from(&self, source: &Remote, sha: &str) -> Result<(), HostError> {
        self.mirrors.with_commit(source, sha).await?;
        read(&self.path, &["update-ref", &self.ref_of(sha), sha]).await.map(drop)
    }

    async fn list(&self, selection: &[&str]) -> BTreeSet<String> {
        if !self.path.exists() {
            return BTreeSet::new();
        }
        let mut arguments = vec!["for-each-ref", "--format=%(objectname)"];
        arguments.extend_from_slice(selection);
        let listed = read(&self.path, &arguments).await.unwrap_or_default();
        String::from_utf8_lossy(&listed).lines().map(str::to_owned).collect()
    }

    fn ref_of(&self, sha: &str) -> String {
        format!("{}{sha}", self.refs)
    }
}

#[cfg(test)]
mod tests {
    use super::super::plain::{
        heads,
        tests::{HISTORY, repository},
    };
    use super::*;

    #[tokio::test]
    async fn a_kept_commit_reaches_another_node_and_stays_until_it_is_released() {
        let (folder, remote) = repository(HISTORY).await;
        let nodes = ["one", "two"].map(|name| Hosts::new(folder.join(name), || true));
        let [one, two] = nodes.each_ref().map(|hosts| RepositoryCopy::new(hosts, 1, &remote));
        let refs = heads(&remote, &["refs/"]).await.unwrap().refs;
        let (first, last) = (&refs["refs/tags/v1"], &refs["refs/heads/main"]);
        for sha in [first, last] {
            assert!(two.keep_bundle(sha, &mut *one.bundle(sha, &BTreeSet::new()).unwrap()).await.is_err());
            one.keep(sha).await.unwrap();
            let mut bundle = one.bundle(sha, &two.tips().await).unwrap();
            two.keep_bundle(sha, &mut *bundle).await.unwrap();
        }
        read(&two.path, &["update-ref", "-d", &format!("refs/orc/{last:.2}")]).await.unwrap();
        for is_kept in [true, false] {
            read(&two.path, &["gc", "--quiet", "--prune=now"]).await.unwrap();
            assert_eq!([two.keeps(last).await, has_commit(&two.path, last).await], [is_kept; 2]);
            two.release(last).await.unwrap();
        }
        assert_eq!(two.kept().await, BTreeSet::from([first.clone()]));
        fs::remove_dir_all(folder).await.unwrap();
    }
}
