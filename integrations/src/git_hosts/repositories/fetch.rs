//! Updates the node's copy of a plain repository, without filling the node's disk.

use std::{io, path::Path, time::Duration};

use orc_internal::git_host::{HostError, Remote};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::{fs, time::sleep};

use super::{
    HasRoom,
    plain::{git, git_for, heads, output, spawn, whole_output},
    unavailable,
};
use crate::git_hosts::host::BODY_BYTES_MAX;

const TIMEOUT: Duration = Duration::from_secs(600);
const MEASURE_INTERVAL: Duration = Duration::from_millis(10);
/// This file marks a copy whose refs did not all fit, so that each further commit does not fill the disk again.
const TOO_LARGE: &str = "orc-too-large";
const TOO_LARGE_FOR: Duration = Duration::from_hours(1);

pub(super) struct Fetch<'a> {
    pub(super) remote: &'a Remote,
    pub(super) mirror: &'a Path,
    pub(super) has_room: HasRoom,
}

impl Fetch<'_> {
    /// Fetches the commit by its id, so the number of refs on the host does not matter.
    pub(super) async fn commit(&self, sha: &str) -> Result<(), HostError> {
        let format = if sha.len() == 64 { "--object-format=sha256" } else { "--object-format=sha1" };
        whole_output(git().args(["init", "--quiet", "--bare", "--template=", format]).arg(self.mirror))
            .await?;
        // Up to 256 refs keep recent commits from git's garbage collection, and tell the host what the copy has.
        match self.fetch("--no-tags", vec![format!("+{sha}:refs/orc/{sha:.2}")]).await {
            // A server with an older protocol sends only the commits that its refs name.
            Err(error)
                if ["unadvertised object", "not our ref"]
                    .iter()
                    .any(|text| error.to_string().contains(text)) =>
            {
                self.refs(sha).await
            }
            fits => fits?.then_some(()).ok_or_else(|| too_large(sha)),
        }
    }

    /// Fetches all branches and tags. If they do not fit, it fetches only those of this commit.
    pub(super) async fn refs(&self, sha: &str) -> Result<(), HostError> {
        let marker = self.mirror.join(TOO_LARGE);
        let marked_at = fs::metadata(&marker).await.and_then(|found| found.modified());
        if !marked_at.is_ok_and(|at| at.elapsed().is_ok_and(|age| age < TOO_LARGE_FOR)) {
            if self.fetch("--prune", ["refs/heads/*", "refs/tags/*"].map(forced).into()).await? {
                return self.pack_refs().await;
            }
            fs::write(&marker, sha).await.map_err(unwritten)?;
        }
        let refs = heads(self.remote, &["refs/heads/", "refs/tags/"]).await?.refs;
        let own: Vec<String> =
            refs.iter().filter(|(_, tip)| *tip == sha).map(|(name, _)| forced(name)).collect();
        let fits = match self.fetch("--prune", if own.is_empty() { vec![sha.to_owned()] } else { own }).await
        {
            // The caller reports a commit that the host no longer has.
            Err(error) if error.to_string().contains("not our ref") => return Ok(()),
            fits => fits?,
        };
        fits.then_some(()).ok_or_else(|| too_large(sha))
    }

    /// Git writes one file for each fetched ref, and each later fetch would read them all.
    async fn pack_refs(&self) -> Result<(), HostError> {
        let child = spawn(git().env("GIT_DIR", self.mirror).args(["pack-refs", "--all"]))?;
        output(child, BODY_BYTES_MAX, TIMEOUT).await.map(drop)
    }

    /// Returns false if git was stopped because the disk became low.
    async fn fetch(&self, option: &str, refspecs: Vec<String>) -> Result<bool, HostError> {
        self.remove_unfinished_packs().await;
        check_room(&self.has_room).await?;
        let mut command = git_for(self.remote);
        // A pack appears at once, so a reader never finds a commit without its files.
        command.env("GIT_DIR", self.mirror).args(["-c", "fetch.unpackLimit=1", "-c", "gc.autoDetach=false"]);
        command.args(["fetch", "--quiet", option, "--update-shallow", "--", &self.remote.clone_url]);
        let child = spawn(command.args(refspecs).process_group(0))?;
        let group = child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        let mut fetching = std::pin::pin!(output(child, BODY_BYTES_MAX, TIMEOUT));
        let fetched = tokio::select! {
            fetched = &mut fetching => fetched.map(|_| true),
            () = self.disk_is_low() => {
                // Other programs of git write the pack. The call fails only if all of them have exited.
                group.map(|group| kill_process_group(group, Signal::TERM));
                fetching.await.map_or(Ok(false), |_| Ok(true))
            }
        };
        self.remove_unfinished_packs().await;
        fetched
    }

    async fn disk_is_low(&self) {
        while check_room(&self.has_room).await.is_ok() {
            sleep(MEASURE_INTERVAL).await;
        }
    }

    async fn remove_unfinished_packs(&self) {
        let Ok(mut entries) = fs::read_dir(self.mirror.join("objects/pack")).await else { return };
        while let Ok(Some(entry)) = entries.next_entry().await {
            if entry.file_name().to_string_lossy().trim_start_matches('.').starts_with("tmp")
                && let Err(error) = fs::remove_file(entry.path()).await
            {
                tracing::warn!(path = %entry.path().display(), %error, "an unfinished pack remains");
            }
        }
    }
}

pub(super) async fn check_room(has_room: &HasRoom) -> Result<(), HostError> {
    let has_room = has_room.clone();
    if tokio::task::spawn_blocking(move || has_room()).await.unwrap_or(false) {
        return Ok(());
    }
    Err(unavailable("the node's disk is too low for a fetch: free some space".to_owned()))
}

fn forced(name: &str) -> String {
    format!("+{name}:{name}")
}

fn too_large(sha: &str) -> HostError {
    HostError::Invalid(format!(
        "the commit {sha} and its history do not fit on the node's disk: remove its large files, or enlarge the \
         disk and use `orc repo run`"
    ))
}

pub(super) fn unwritten(error: io::Error) -> HostError {
    unavailable(format!("the node cannot write its copy of the repository: {error}"))
}
