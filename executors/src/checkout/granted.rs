//! Fetches the submodules that the repository's grant names through a node, which has the host's token.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use orc_client::TaskCtx;
use orc_internal::submodules::is_granted;
use reqwest::Url;
use serde::Deserialize;

use super::{Commit, fetch::Fetch, git, source::Source, store::Store};

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Grant {
    /// The address in front of the paths of the host's repositories.
    pub(super) host: String,
    pub(super) patterns: Vec<String>,
}

/// A submodule that the grant covers.
pub(super) struct Granted {
    name: String,
    /// The path of its repository on the host.
    path: String,
    /// Its folder within the outer repository.
    place: PathBuf,
    commit: Commit,
}

impl Grant {
    /// Fills the granted submodules of `folder`, after `git submodule init`. `links` has the commit of each folder.
    pub(super) async fn fetch(
        &self,
        ctx: &TaskCtx,
        folder: &Path,
        links: &BTreeMap<PathBuf, String>,
        depth: u32,
        store: &Store,
    ) -> io::Result<()> {
        let mut submodules = self.select(folder, links).await?;
        for submodule in &mut submodules {
            submodule.commit.store = store.of_submodule(&submodule.commit.url);
            let filled = submodule.fill(Source::Submodule(ctx, &submodule.path), folder, depth).await;
            filled.map_err(|error| io::Error::other(format!("the submodule {}: {error}", submodule.path)))?;
        }
        if !submodules.is_empty() {
            // Caches leave out only the outermost `.git`.
            git::run(folder, &["submodule", "absorbgitdirs"]).await?;
        }
        Ok(())
    }

    pub(super) async fn select(
        &self,
        folder: &Path,
        links: &BTreeMap<PathBuf, String>,
    ) -> io::Result<Vec<Granted>> {
        // In the local configuration, git has resolved relative addresses.
        let (local, declared) =
            (settings(folder, "--local").await?, settings(folder, "--file=.gitmodules").await?);
        let granted = |(key, url): (&String, &String)| {
            let name = key.strip_suffix(".url")?;
            let is_skipped = local.get(&format!("{name}.update")).is_some_and(|mode| mode == "none");
            let path = self.path_of(url).filter(|_| !is_skipped)?;
            let (place, sha) = links.get_key_value(Path::new(declared.get(&format!("{name}.path"))?))?;
            let commit = Commit {
                sha: sha.clone(),
                url: format!("{}{path}.git", self.host),
                wants_default_branch: true,
                ..Commit::default()
            };
            Some(Granted { name: name.to_owned(), path, place: place.clone(), commit })
        };
        Ok(local.iter().filter_map(granted).collect())
    }

    /// The path on the host, if `address` names a granted repository there.
    pub(super) fn path_of(&self, address: &str) -> Option<String> {
        let host = Url::parse(&self.host).ok()?;
        let url = match address.split_once(':')? {
            (_, rest) if rest.starts_with("//") => Url::parse(address),
            (server, path) => Url::parse(&format!("ssh://{server}/{}", path.trim_start_matches('/'))),
        };
        let url = url.ok()?;
        let root = match url.scheme() {
            // SSH has its own port, and lacks the folder in which the host is installed.
            "ssh" if url.host_str()?.eq_ignore_ascii_case(host.host_str()?) => "/",
            _ if url.origin() == host.origin() => host.path(),
            _ => return None,
        };
        let path = url.path().strip_prefix(root)?.trim_end_matches('/');
        let path = path.strip_suffix(".git").unwrap_or(path);
        is_granted(&self.patterns, path).then(|| path.to_owned())
    }
}

impl Granted {
    pub(super) async fn fill(&self, source: Source<'_>, outer: &Path, depth: u32) -> io::Result<()> {
        let folder = outer.join(&self.place);
        // On a disk that ignores case, another entry of the commit can take the place of the folder.
        let has_link = self.place.ancestors().any(|part| outer.join(part).is_symlink());
        if has_link || fs::read_dir(&folder)?.next().is_some() {
            return Err(io::Error::other(format!("{} is not an empty folder", self.place.display())));
        }
        Box::pin(Fetch { source, commit: &self.commit, depth, folder: &folder }.run()).await?;
        // An isolated step may not have an address of SSH.
        git::run(outer, &["config", &format!("submodule.{}.url", self.name), &self.commit.url])
            .await
            .map(drop)
    }
}

/// The section `submodule` of a configuration, with keys such as `NAME.url`.
async fn settings(folder: &Path, file: &str) -> io::Result<BTreeMap<String, String>> {
    let listed = git::run(folder, &["config", file, "--no-includes", "--list", "-z"]).await?;
    let pairs = git::entries(&listed)
        .filter_map(|entry| std::str::from_utf8(entry).ok()?.strip_prefix("submodule.")?.split_once('\n'));
    Ok(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
}
