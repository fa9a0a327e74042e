//! Checks out a pull request together with its target. Every workspace of a run gets the same merge.

use std::path::Path;
use std::{fs, io};

use super::{fetch::Fetch, git, protocol::WHOLE_HISTORY};

/// The depths at which the merge base is searched.
pub(super) const DEPTHS: [u32; 3] = [50, 1_000, WHOLE_HISTORY];
const PERSON: [(&str, &str); 3] =
    [("NAME", "orc"), ("EMAIL", "orc@noreply.invalid"), ("DATE", "946684800 +0000")];
/// The attributes of a pull request could hide a conflict, or make a fresh checkout count as changed.
const NO_ATTRIBUTES: &str = "* !merge -text !eol !ident !working-tree-encoding\n";
const NAMED_FILES_MAX: usize = 20;

pub(super) async fn check_out(fetch: Fetch<'_>, target: &str) -> io::Result<()> {
    fetch_to_merge_base(fetch, target).await?;
    let attributes = fetch.folder.join(".git/info/attributes");
    fs::write(&attributes, NO_ATTRIBUTES)?;
    git::write_files(fetch.folder, &fetch.commit.sha).await?;
    merge(fetch.folder, &fetch.commit.sha, target).await?;
    fs::remove_file(attributes)?;
    if git::run(fetch.folder, &["ls-files", ":(icase)*.gitattributes"]).await?.is_empty() {
        return Ok(());
    }
    // Without an index, git writes each file again, now with the attributes of the merge.
    git::run(fetch.folder, &["read-tree", "--empty"]).await?;
    git::write_files(fetch.folder, "HEAD").await
}

/// Packs the objects that the checked-out merge has added.
pub(super) async fn pack(folder: &Path, head: &str, target: &str) -> io::Result<Vec<u8>> {
    let command = git::command(folder, &["pack-objects", "--quiet", "--revs", "--thin", "--stdout"]);
    git::feed(command, format!("HEAD\n^{head}\n^{target}\n").as_bytes()).await
}

/// Checks out the merge `id` from its [`pack`].
pub(super) async fn repeat(fetch: Fetch<'_>, target: &str, id: &str, pack: &[u8]) -> io::Result<()> {
    if !super::protocol::is_id(id.as_bytes()) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    fetch_to_merge_base(fetch, target).await?;
    git::feed(git::command(fetch.folder, &["unpack-objects", "-q"]), pack).await?;
    git::write_files(fetch.folder, id).await
}

/// Leaves the head unmerged, with the history that `git diff TARGET...HEAD` needs.
pub(super) async fn check_out_head(fetch: Fetch<'_>, target: &str) -> io::Result<()> {
    fetch_to_merge_base(fetch, target).await?;
    git::write_files(fetch.folder, &fetch.commit.sha).await
}

async fn fetch_to_merge_base(mut fetch: Fetch<'_>, target: &str) -> io::Result<()> {
    if fetch.depth > 0 {
        fetch.depth = fetch.depth.max(DEPTHS[0]);
    }
    fetch.without_files().await?;
    let commit = fetch.commit;
    deepen(&mut fetch, &commit.sha, target).await
}

/// Fetches more history until it has the merge base of two commits.
pub(super) async fn deepen(fetch: &mut Fetch<'_>, head: &str, target: &str) -> io::Result<()> {
    for depth in DEPTHS {
        if (1..depth).contains(&fetch.depth) && !has_merge_base(fetch.folder, head, target).await? {
            fetch.depth = depth;
            fetch.download().await?;
        }
    }
    Ok(())
}

/// A common ancestor in a shallow history may be the wrong one, unless each side is complete down to it.
async fn has_merge_base(folder: &Path, head: &str, target: &str) -> io::Result<bool> {
    let boundary = match fs::read_to_string(folder.join(".git/shallow")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
        boundary => boundary?,
    };
    // Git fails if it finds no base.
    let bases = git::run(folder, &["merge-base", "--all", head, target]).await.unwrap_or_default();
    let sides = git::run(folder, &["rev-list", &format!("{head}...{target}"), "--"]).await?;
    let (bases, sides) = (String::from_utf8_lossy(&bases), String::from_utf8_lossy(&sides));
    Ok(bases.lines().count() == 1 && !boundary.lines().any(|id| sides.contains(id)))
}

/// Git creates no commit if the head contains the target.
async fn merge(folder: &Path, head: &str, target: &str) -> io::Result<()> {
    let mut command = git::command(folder, &["-c", "gc.auto=0", "-c", "maintenance.auto=false", "merge"]);
    command.args(["--quiet", "--no-ff", "-m"]).arg(format!("Merge {target} into {head}")).arg(target);
    for (field, value) in PERSON {
        command.env(format!("GIT_AUTHOR_{field}"), value).env(format!("GIT_COMMITTER_{field}"), value);
    }
    let Err(error) = git::output(command).await else { return Ok(()) };
    let listed = git::run(folder, &["diff", "--name-only", "--diff-filter=U", "-z"]).await?;
    let names: Vec<_> = git::entries(&listed).take(NAMED_FILES_MAX).map(String::from_utf8_lossy).collect();
    if names.is_empty() {
        return Err(error);
    }
    let more = if git::entries(&listed).count() > names.len() { " and further files" } else { "" };
    Err(io::Error::other(format!(
        "the pull request conflicts with its target in {}{more}. Update the branch, and resolve the conflicts",
        names.join(", ")
    )))
}
