//! Gives a new repository its objects, and downloads only those that the worker's stored packs lack.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Instant;

use tokio::process::Command;

use super::protocol::{self, BoundaryChange, WHOLE_HISTORY};
use super::source::OUTAGE_MAX;
use super::store::{Contents, PACK_FILES, StoredPack};
use super::{fetch::Fetch, git, verified};
use crate::files::remove_tree;

/// A folder of objects with links to stored packs. It exists only during a fetch.
const BORROWED: &str = ".git/borrowed";
/// The limit for the `have` lines of one pack, and for its `shallow` lines.
const CLAIMS_MAX: usize = 1_000;
/// For a shallow fetch, the host reads the whole tree of each `have`.
const SHALLOW_HAVES_MAX: usize = 4;

impl Fetch<'_> {
    /// Always asks the source, which decides whether the task may read these objects.
    pub(super) async fn objects(&self, tips: Vec<String>) -> io::Result<()> {
        let depth = if self.depth == 0 { WHOLE_HISTORY } else { self.depth.min(WHOLE_HISTORY) };
        let wanted = Contents { tips, depth, boundary: BTreeSet::new() };
        let (store, borrowed) = (&self.commit.store, self.folder.join(BORROWED));
        let turn = store.turn(&wanted.name()).await;
        let bases = store.lend(&borrowed.join("pack"), |packs| select(packs, &wanted)).await;
        let _turn = turn.filter(|_| !bases.iter().any(|base| base.contents.answers(&wanted)));
        let fetched = self.fetch_pack(&wanted, &bases).await;
        remove_tree(&borrowed)?;
        let (pack, boundary) = fetched?;
        store.keep(&pack, Contents { boundary, ..wanted }).await;
        Ok(())
    }

    /// Returns the new pack's path without an extension, and its boundary.
    async fn fetch_pack(
        &self,
        wanted: &Contents,
        bases: &[StoredPack],
    ) -> io::Result<(PathBuf, BTreeSet<String>)> {
        let mut failure = None;
        if !bases.is_empty() {
            let began = Instant::now();
            let completed = match self.ask("fetch", &self.arguments(wanted, bases)).await {
                Ok(answer) => self.complete(answer, wanted, bases).await,
                // A second request would wait for the same outage again.
                Err(error) if began.elapsed() > OUTAGE_MAX => return Err(error),
                Err(refusal) => Err(refusal),
            };
            match completed {
                Ok(fetched) => return Ok(fetched),
                Err(error) => failure = Some(error),
            }
        }
        let answer = self.ask("fetch", &self.arguments(wanted, &[])).await?;
        let (printed, change) = index(answer, git::command(self.folder, &["index-pack", "--stdin"])).await?;
        self.write_boundary(&change.added)?;
        // Only now is it known that the host has the commit, and that the disk has room.
        if let Some(error) = failure {
            tracing::warn!(%error, "the stored packs of a repository were unusable, so it was fetched again");
            self.commit.store.discard(bases).await;
        }
        Ok((self.folder.join(".git/objects/pack").join(pack_name(&printed)), change.added))
    }

    fn arguments(&self, wanted: &Contents, bases: &[StoredPack]) -> Vec<String> {
        let stored = || bases.iter().map(|base| &base.contents);
        // The source has just listed the refs, and a repository can have more of them than `have` lines fit.
        let mut known = BTreeSet::from_iter(stored().filter(|_| self.depth == 0).flat_map(|base| &base.tips));
        for id in self.commit.ids() {
            known.remove(id);
        }
        let wants = wanted.tips.iter().filter(|id| !known.contains(id));
        let haves_max = if self.depth == 0 { CLAIMS_MAX } else { SHALLOW_HAVES_MAX };
        let haves = BTreeSet::from_iter(stored().flat_map(|base| base.tips.iter().take(haves_max)));
        let mut arguments = Vec::from_iter(wants.map(|id| format!("want {id}")));
        arguments.extend(boundary_of(bases).iter().map(|id| format!("shallow {id}")));
        arguments.extend((self.depth > 0).then(|| format!("deepen {}", self.depth)));
        // Without this, a host sends the whole tree of a commit at the boundary.
        arguments.extend((!bases.is_empty()).then(|| "thin-pack".to_owned()));
        arguments.extend(haves.iter().map(|id| format!("have {id}")));
        arguments.extend(["ofs-delta", "no-progress", "done"].map(String::from));
        arguments
    }

    /// Builds a pack with exactly the objects that the source would have sent to an empty repository.
    async fn complete(
        &self,
        answer: File,
        wanted: &Contents,
        bases: &[StoredPack],
    ) -> io::Result<(PathBuf, BTreeSet<String>)> {
        verified::check(self.folder, &Path::new(BORROWED).join("pack")).await?;
        let (_, change) =
            index(answer, self.git_on_borrowed(&["index-pack", "--stdin", "--fix-thin"])).await?;
        let (tips, claimed) = (wanted.tips.join("\n") + "\n", &boundary_of(bases) - &change.removed);
        let mut boundary = &claimed | &change.added;
        self.write_boundary(&boundary)?;
        // The source does not repeat a claimed commit, whether or not the wanted history ends there.
        if !claimed.is_empty() {
            let commits = git::feed(self.git_on_borrowed(&["rev-list", "--stdin"]), tips.as_bytes()).await?;
            let commits = String::from_utf8_lossy(&commits);
            boundary = commits.lines().filter_map(|id| boundary.take(id)).collect();
            self.write_boundary(&boundary)?;
        }
        // Git compares the checksum of each copied object only if it writes the pack to a file.
        let mut pack = self.git_on_borrowed(&["pack-objects", "--quiet", "--revs", "--delta-base-offset"]);
        pack.arg(format!("{BORROWED}/pack")).stdin(git::input(tips.as_bytes())?);
        let output = pack.output().await?;
        let errors = String::from_utf8_lossy(&output.stderr);
        if !output.status.success() || errors.contains("error:") {
            return Err(io::Error::other(format!("git failed: {:.400}", errors.trim())));
        }
        let name = pack_name(&output.stdout);
        let [from, to] = [BORROWED, ".git/objects/pack"].map(|place| self.folder.join(place).join(&name));
        for extension in PACK_FILES {
            fs::rename(from.with_extension(extension), to.with_extension(extension))?;
        }
        Ok((to, boundary))
    }

    fn git_on_borrowed(&self, arguments: &[&str]) -> Command {
        let mut command = git::command(self.folder, arguments);
        command.env("GIT_DIR", ".git").env("GIT_OBJECT_DIRECTORY", BORROWED);
        command
    }

    fn write_boundary(&self, boundary: &BTreeSet<String>) -> io::Result<()> {
        let path = self.folder.join(".git/shallow");
        if !boundary.is_empty() {
            return fs::write(path, String::from_iter(boundary.iter().flat_map(|id| [id.as_str(), "\n"])));
        }
        if path.exists() { fs::remove_file(path) } else { Ok(()) }
    }
}

/// The boundary of a shallower pack would hide the history in the deeper ones from the host.
fn select(mut packs: Vec<StoredPack>, wanted: &Contents) -> Vec<StoredPack> {
    // For the whole history, a host lifts only those boundaries that its refs reach.
    let boundary_max = if wanted.depth == WHOLE_HISTORY { 0 } else { CLAIMS_MAX };
    packs.retain(|pack| pack.contents.boundary.len() <= boundary_max);
    if let Some(exact) = packs.iter().position(|pack| pack.contents.answers(wanted)) {
        return vec![packs.swap_remove(exact)];
    }
    let is_deep = |pack: &StoredPack| pack.contents.depth >= wanted.depth;
    if packs.iter().any(is_deep) {
        packs.retain(is_deep);
    }
    packs
}

fn boundary_of(bases: &[StoredPack]) -> BTreeSet<String> {
    bases.iter().flat_map(|base| &base.contents.boundary).cloned().collect()
}

/// Gives the pack in an answer to `git index-pack`, and returns the output of that command.
async fn index(answer: File, mut command: Command) -> io::Result<(Vec<u8>, BoundaryChange)> {
    let (reader, writer) = io::pipe()?;
    command.stdin(reader);
    let copy = tokio::task::spawn_blocking(move || protocol::copy_pack(BufReader::new(answer), writer));
    match (git::output(command).await, copy.await?) {
        (_, Err(error)) if error.kind() != ErrorKind::BrokenPipe => Err(error),
        (printed, change) => Ok((printed?, change?)),
    }
}

/// Git prints the hash of a new pack last.
fn pack_name(printed: &[u8]) -> String {
    format!("pack-{}", String::from_utf8_lossy(printed).split_whitespace().next_back().unwrap_or_default())
}
