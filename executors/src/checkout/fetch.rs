//! Builds a repository with one commit checked out, in a folder that no script can reach yet.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Write};
use std::path::Path;
use std::sync::atomic::Ordering;

use super::source::{RETRY_PAUSE, Source};
use super::{Commit, git, protocol};

/// A host that shuts down may end an answer early without an error.
const TRIES_MAX: usize = 3;
pub(super) const ORIGIN_HEAD: &str = "refs/remotes/origin/HEAD";

#[derive(Clone, Copy)]
pub(super) struct Fetch<'a> {
    pub(super) source: Source<'a>,
    pub(super) commit: &'a Commit,
    /// With 0, all branches and tags are fetched with their history.
    pub(super) depth: u32,
    pub(super) folder: &'a Path,
}

impl Fetch<'_> {
    pub(super) async fn run(&self) -> io::Result<()> {
        self.without_files().await?;
        git::write_files(self.folder, &self.commit.sha).await
    }

    pub(super) async fn without_files(&self) -> io::Result<()> {
        let (Commit { sha, branch, url, .. }, folder) = (self.commit, self.folder);
        for id in self.commit.ids() {
            if !protocol::is_id(id.as_bytes()) {
                return Err(io::Error::other(format!("`{id}` is not the full id of a commit")));
            }
        }
        git::init(folder, sha).await?;
        fs::create_dir_all(folder.join(".git/hooks"))?;
        fs::create_dir_all(folder.join(".git/info"))?;
        fs::write(folder.join(".git/info/exclude"), "")?;
        git::run(folder, &["remote", "add", "--", "origin", url]).await?;
        // `git config` would cost two more processes. These characters would end the quoted name.
        if let Some(name) = branch.as_ref().filter(|name| !name.contains(['"', '\\', '\n'])) {
            let mut config = File::options().append(true).open(folder.join(".git/config"))?;
            writeln!(config, "[branch \"{name}\"]\n\tremote = origin\n\tmerge = \"refs/heads/{name}\"")?;
        }
        self.download().await?;
        let head = branch.as_ref().map_or_else(|| sha.clone(), |branch| format!("ref: refs/heads/{branch}"));
        fs::write(folder.join(".git/HEAD"), head + "\n")
    }

    /// A further call with a greater depth extends the history.
    pub(super) async fn download(&self) -> io::Result<()> {
        for tries_left in (0..TRIES_MAX).rev() {
            match self.try_download().await {
                Ok(()) => break,
                Err(error) if error.kind() != ErrorKind::UnexpectedEof || tries_left == 0 => {
                    return Err(error);
                }
                Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
        Ok(())
    }

    async fn try_download(&self) -> io::Result<()> {
        let (references, head) = self.references().await?;
        let mut tips = Vec::from_iter(self.commit.ids().chain(references.values()).cloned());
        let mut seen = BTreeSet::new();
        tips.retain(|id| seen.insert(id.clone()));
        Box::pin(self.objects(tips)).await?;
        if references.is_empty() {
            return Ok(());
        }
        let updates: String =
            references.iter().map(|(name, id)| format!("update {name}\0{id}\0\0")).collect();
        git::feed(git::command(self.folder, &["update-ref", "-z", "--stdin"]), updates.as_bytes()).await?;
        // As in a clone, `origin/HEAD` exists only beside the default branch. A host may have a branch named `HEAD`.
        let file = self.folder.join(".git").join(ORIGIN_HEAD);
        match head.filter(|head| references.contains_key(head) && !file.exists()) {
            Some(head) => fs::write(file, format!("ref: {head}\n")),
            None => Ok(()),
        }
    }

    pub(super) async fn ask(&self, command: &str, arguments: &[String]) -> io::Result<File> {
        let request = protocol::request(command, &self.commit.sha, arguments);
        let answer = self.source.upload_pack(request, self.folder).await?;
        self.commit.store.fetched_bytes.fetch_add(answer.metadata()?.len(), Ordering::Relaxed);
        Ok(answer)
    }

    /// The references to create, with their ids, and the target of `origin/HEAD`. The run's tag names the run's
    /// commit, even if it has moved.
    async fn references(&self) -> io::Result<(BTreeMap<String, String>, Option<String>)> {
        let Commit { sha, branch, tag, default_branch, wants_default_branch, .. } = self.commit;
        let mut head = default_branch.as_ref().map(|name| format!("refs/remotes/origin/{name}"));
        let tag = tag.as_ref().map(|tag| format!("refs/tags/{tag}"));
        let branch =
            branch.as_ref().filter(|_| self.depth > 0).map(|name| format!("refs/remotes/origin/{name}"));
        let mut references: BTreeMap<_, _> =
            tag.iter().chain(&branch).map(|name| (name.clone(), sha.clone())).collect();
        if let (Some(base), Some(target)) = (&self.commit.base, &self.commit.target) {
            references.insert(format!("refs/remotes/origin/{base}"), target.clone());
        }
        let prefixes = match &tag {
            _ if self.depth == 0 => vec!["refs/heads/", "refs/tags/"],
            Some(tag) => vec![tag.as_str()],
            None if *wants_default_branch => Vec::new(),
            None => return Ok((references, head)),
        };
        let mut arguments = vec!["peel".to_owned()];
        if *wants_default_branch {
            arguments.extend(["symrefs", "ref-prefix HEAD"].map(String::from));
        }
        arguments.extend(prefixes.iter().map(|prefix| format!("ref-prefix {prefix}")));
        let answer = self.ask("ls-refs", &arguments).await?;
        for found in protocol::references(BufReader::new(answer))? {
            let is_wanted =
                if tag.as_ref() == Some(&found.name) { found.commit == *sha } else { self.depth == 0 };
            if is_wanted || found.is_default {
                let branch =
                    found.name.strip_prefix("refs/heads/").map(|name| format!("refs/remotes/origin/{name}"));
                if found.is_default {
                    head.clone_from(&branch);
                }
                references.insert(branch.unwrap_or(found.name), found.id);
            }
        }
        Ok((references, head))
    }
}
