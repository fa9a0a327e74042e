//! Checks out the commit of a run, once for each workspace. See decisions 072 and 110.

pub(crate) mod commit;
mod fetch;
pub(crate) mod git;
mod granted;
pub(crate) mod history;
mod lfs;
mod merge;
mod objects;
mod protocol;
mod salvage;
pub(crate) mod source;
mod store;
mod submodules;
#[cfg(test)]
mod tests;
mod verified;

use std::fs::{self, File};
use std::io::{self, Seek};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Instant;

use orc_client::TaskCtx;
use orc_client::wire::LogStream;
use rustix::fs::lstat;
use serde::Deserialize;

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use self::protocol::fuzz_packets;
use self::{fetch::Fetch, granted::Grant, source::Source, store::Store, submodules::Submodules};
use crate::checkpoint::{Origin, follow_moves};
use crate::files::remove_tree;
use crate::workspaces::copies::Copies;

/// This file in a workspace's private folder lists the commit's files. It exists once the checkout is complete.
pub(crate) const LIST: &str = "checkout";

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Checkout {
    depth: Option<u32>,
    submodules: bool,
    lfs: bool,
    merge: bool,
    /// The node sets this for a repository's run.
    commit: Option<Commit>,
    /// `orc run` sets this in a clone.
    clone: Option<LocalClone>,
    #[serde(skip)]
    pub(crate) copies: Option<Copies>,
    /// Whether checkpoints may build on the checkout. That costs a `stat` of each file.
    #[serde(skip)]
    pub(crate) is_stamped: bool,
    /// The id and the pack of the merge that an earlier checkout has made.
    #[serde(skip)]
    pub(crate) merged: Option<(String, Vec<u8>)>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct Commit {
    sha: String,
    branch: Option<String>,
    tag: Option<String>,
    /// The commit of the branch that a pull request is to be merged into.
    target: Option<String>,
    /// The name of that branch, if the run reviews the pull request.
    base: Option<String>,
    #[serde(rename = "default")]
    default_branch: Option<String>,
    /// Whether the source's default branch is fetched too, as git does for a submodule.
    #[serde(skip)]
    wants_default_branch: bool,
    /// Further commits to fetch.
    #[serde(skip)]
    others: Vec<String>,
    url: String,
    /// Absent for a plain repository, and in the orders of older nodes.
    grant: Option<Grant>,
    /// The ids of the cluster and of the repository. Older nodes send none, so the worker keeps no objects for them.
    repository: Option<String>,
    #[serde(skip)]
    store: Store,
}

#[derive(Debug, Deserialize)]
struct LocalClone {
    path: PathBuf,
    sha: String,
    branch: Option<String>,
    tag: Option<String>,
}

impl Checkout {
    /// Fills `root`, and returns a file with the names of the commit's files, each followed by a zero byte.
    /// `private` is the private folder of the workspace. An isolated step may use nothing on the worker's machine.
    pub(crate) async fn ensure(
        &self,
        ctx: &TaskCtx,
        root: &Path,
        private: Option<&Path>,
        is_isolated: bool,
    ) -> io::Result<File> {
        let Some(private) = private else { return self.build(ctx, root, is_isolated).await };
        let _turn = crate::setup::turn_to_unpack(private).await;
        match File::open(private.join(LIST)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            list => return list,
        }
        // Git never runs in the workspace, where a container could have left a configuration with commands.
        let draft = private.join(format!("{LIST}-{}", crate::random_name()));
        fs::create_dir(&draft)?;
        let mut list = match self.build(ctx, &draft, is_isolated).await {
            Ok(list) => list,
            Err(error) => Box::pin(self.salvage(ctx, &draft, is_isolated, &error)).await.ok_or(error)?,
        };
        if self.target().is_some() {
            crate::change::record_merge(private, &commit::resolve(&draft, "HEAD").await?)?;
        }
        let origin = if self.is_stamped { Box::pin(self.origin(ctx, &draft)).await } else { None };
        move_entries(&draft, root)?;
        if let Some(origin) = origin {
            // Without stamps, a checkpoint stores the commit's files too.
            origin.stamp(root, private, &list).await.ok();
        }
        list.rewind()?;
        io::copy(&mut list, &mut File::create(draft.join(LIST))?)?;
        fs::rename(draft.join(LIST), private.join(LIST))?;
        fs::remove_dir(draft)?;
        list.rewind().map(|()| list)
    }

    async fn origin(&self, ctx: &TaskCtx, draft: &Path) -> Option<Origin> {
        let commit = self.commit.as_ref()?;
        let order = ctx.setup().and_then(|setup| setup.workspace.as_ref());
        let has_agents = order.is_none_or(|order| order.agents || !order.sealed);
        // The host may prune LFS files and commits, which must not cost the work of an agent.
        if self.lfs || (has_agents && !source::is_commit_kept(ctx, draft).await.ok()?) {
            return None;
        }
        let pack = match self.target() {
            Some(target) => Some(merge::pack(draft, &commit.sha, target).await.ok()?),
            None => None,
        };
        Origin::of(ctx, draft, pack).await
    }

    /// Repeats a checkout that a checkpoint describes, without submodules. Another worker wrote that description,
    /// so it reaches only the task's repository, and none of this worker's clones.
    pub(crate) async fn repeat(self, ctx: &TaskCtx, folder: &Path) -> io::Result<File> {
        Self { submodules: false, clone: None, ..self }.build(ctx, folder, true).await
    }

    /// The run's commit, unless the checkout merges it with a target.
    pub(crate) fn unmerged_commit(&self) -> Option<&str> {
        self.commit.as_ref().filter(|_| self.target().is_none()).map(|commit| commit.sha.as_str())
    }

    fn target(&self) -> Option<&String> {
        self.commit.as_ref()?.target.as_ref().filter(|_| self.merge)
    }

    async fn build(&self, ctx: &TaskCtx, folder: &Path, is_isolated: bool) -> io::Result<File> {
        self.build_from(None, ctx, folder, is_isolated).await
    }

    /// `objects` is a repository that supplies the commit in place of its usual source.
    async fn build_from(
        &self,
        objects: Option<&Path>,
        ctx: &TaskCtx,
        folder: &Path,
        is_isolated: bool,
    ) -> io::Result<File> {
        let (began, depth) = (Instant::now(), self.depth.unwrap_or(1));
        let is_of_fork = crate::faults::is_of_fork(ctx);
        let (source, commit) = match (&self.commit, &self.clone) {
            (Some(commit), _) => {
                let target = commit.target.clone().filter(|_| self.merge || commit.base.is_some());
                let store = Store {
                    copies: self.copies.clone().filter(|_| commit.repository.is_some() && objects.is_none()),
                    repository: format!(
                        "{}\0{}",
                        commit.repository.as_deref().unwrap_or_default(),
                        commit.url
                    ),
                    is_of_fork,
                    ..Store::default()
                };
                (Source::Node(ctx), Commit { target, store, ..commit.clone() })
            }
            (None, Some(clone)) => (Source::Clone(&clone.path), clone.commit(is_isolated).await?),
            (None, None) => {
                return Err(io::Error::other(
                    "the run has no commit: start it in a clone, or write `checkout: false`",
                ));
            }
        };
        ctx.log_to(&LogStream::System, format!("Fetching {}", commit.url));
        let fetch = Fetch { source: objects.map_or(source, Source::Clone), commit: &commit, depth, folder };
        match &commit.target {
            Some(target) if self.merge => {
                ctx.log_to(&LogStream::System, format!("Merging with {target:.12} of the target branch"));
                match &self.merged {
                    Some((id, pack)) => Box::pin(merge::repeat(fetch, target, id, pack)).await?,
                    None => Box::pin(merge::check_out(fetch, target)).await?,
                }
            }
            Some(target) => Box::pin(merge::check_out_head(fetch, target)).await?,
            None => fetch.run().await?,
        }
        if self.lfs {
            Box::pin(lfs::fetch(source, &commit.store, folder)).await?;
        }
        if self.submodules {
            let (origin, grant) = (commit.url.as_str(), commit.grant.as_ref());
            let submodules = Submodules { ctx, origin, grant, depth, is_isolated, is_of_fork };
            for inner in Box::pin(submodules.fetch(folder, &commit.store)).await? {
                if self.lfs && Box::pin(lfs::has_pointers(&inner)).await {
                    let warning = format!(
                        "Warning: the LFS files of the submodule {} stay pointers. Run `git lfs pull` there in a script",
                        inner.strip_prefix(folder).unwrap_or(&inner).display()
                    );
                    ctx.log_to(&LogStream::System, warning);
                }
            }
        }
        let mut list = tempfile::tempfile_in(folder)?;
        let mut command = git::command(folder, &["ls-files", "-z", "--recurse-submodules"]);
        command.stdout(list.try_clone()?);
        git::output(command).await?;
        let bytes = commit.store.fetched_bytes.load(Ordering::Relaxed);
        ctx.log_to(&LogStream::System, format!("Fetched {bytes} bytes"));
        let seconds = began.elapsed().as_secs_f64();
        ctx.log_to(&LogStream::System, format!("Checked out {:.12} in {seconds:.2} s", commit.sha));
        list.rewind().map(|()| list)
    }
}

impl Commit {
    fn ids(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.sha).chain(&self.target).chain(&self.others)
    }
}

impl LocalClone {
    async fn commit(&self, is_isolated: bool) -> io::Result<Commit> {
        if is_isolated || !self.path.is_dir() {
            return Err(io::Error::other(format!(
                "the clone {} needs a worker with `--allow run` on its machine: use `orc dev`, or push the commit",
                self.path.display()
            )));
        }
        // Relative addresses of submodules start at the origin.
        let origin = git::run(&self.path, &["config", "remote.origin.url"]).await.ok();
        let origin = origin.map(|url| crate::process::without_password(String::from_utf8_lossy(&url).trim()));
        let url = origin.unwrap_or_else(|| self.path.display().to_string());
        let head = git::run(&self.path, &["symbolic-ref", fetch::ORIGIN_HEAD]).await.unwrap_or_default();
        let head = String::from_utf8_lossy(&head);
        Ok(Commit {
            default_branch: head.trim().strip_prefix("refs/remotes/origin/").map(str::to_owned),
            sha: self.sha.clone(),
            branch: self.branch.clone(),
            tag: self.tag.clone(),
            url,
            ..Commit::default()
        })
    }
}

/// Replaces entries of the same name, which an interrupted checkout may have left.
fn move_entries(from: &Path, to: &Path) -> io::Result<()> {
    let mut moves = Vec::new();
    for entry in fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()? {
        let (target, before) = (to.join(entry.file_name()), lstat(entry.path())?);
        fs::remove_file(&target).or_else(|_| remove_tree(&target))?;
        fs::rename(entry.path(), &target)?;
        moves.push((before, lstat(target)?));
    }
    follow_moves(to, &moves)
}
