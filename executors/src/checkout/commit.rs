//! Builds the commit of a change or of a merge. Both stay inside git, so none of their files is written or executed.

use std::io;
use std::path::Path;

use orc_api::Change;
use orc_client::{TaskCtx, TaskError};
use orc_internal::commit_order::CommitOrder;

use super::{
    Commit,
    fetch::Fetch,
    git, history,
    merge::{DEPTHS, deepen},
    source::Source,
};

const AUTHOR_DEFAULT: &str = "orc <orc@noreply.invalid>";
const CONFLICTS_MAX: usize = 50;

pub(crate) enum Built {
    /// The pack has the commit's new objects.
    Commit { sha: String, pack: Vec<u8> },
    /// The first files with a conflict. Git names none for some conflicts of folders. An existing commit that is
    /// not the ordered merge has none either.
    Conflicts(Vec<String>),
}

/// Builds the commit with the tree of `change`. At most one parent is not the base of that change. If that parent is
/// the order's `existing` commit and already has all edits, it is the result.
pub(crate) async fn build(
    ctx: &TaskCtx,
    change: &Change,
    patch: &[u8],
    order: &CommitOrder,
) -> Result<Built, TaskError> {
    let temporary = tempfile::tempdir().map_err(failed)?;
    let target = order.parents.iter().find(|parent| **parent != change.base).cloned();
    let base = Commit { sha: change.base.clone(), target, url: ".".to_owned(), ..Commit::default() };
    let (source, folder) = (Source::Node(ctx), temporary.path());
    let fetched = match order.existing.clone().or(order.onto.clone()).as_slice() {
        [] => Fetch { source, commit: &base, depth: 1, folder }.without_files().await,
        existing => Box::pin(history::fetch(source, folder, &change.base, existing)).await,
    };
    fetched.map_err(failed)?;
    let tree = apply(folder, &change.base, patch).await.map_err(|error| mismatch(&error.to_string()))?;
    if tree != change.tree {
        return Err(mismatch(&format!("it gives the tree {tree}")));
    }
    if let Some(sha) = &order.existing {
        // The base may have moved since that commit. Git fails on a conflict, which the change then resolves.
        let merged = git::run(folder, &["merge-tree", "--write-tree", sha, &change.base]).await;
        if merged.is_ok_and(|merged| id(&merged) == tree) {
            return Ok(Built::Commit { sha: sha.clone(), pack: Vec::new() });
        }
    }
    let Some(onto) = &order.onto else { return pack(folder, &tree, order).await.map_err(failed) };
    let own = store(folder, &tree, &order.parents, order).await.map_err(failed)?;
    match merge_trees(folder, onto, &own).await.map_err(failed)? {
        Ok(tree) => pack(folder, &tree, order).await.map_err(failed),
        Err(paths) => Ok(Built::Conflicts(paths)),
    }
}

/// Builds the merge of the order's two parents.
pub(crate) async fn merge(ctx: &TaskCtx, order: &CommitOrder) -> Result<Built, TaskError> {
    let temporary = tempfile::tempdir().map_err(failed)?;
    merge_in(Source::Node(ctx), temporary.path(), order).await.map_err(failed)
}

async fn merge_in(source: Source<'_>, folder: &Path, order: &CommitOrder) -> io::Result<Built> {
    let [first, second] = order.parents.as_slice() else {
        return Err(io::Error::other("a merge needs two parents"));
    };
    let sha = order.existing.as_ref().unwrap_or(first).clone();
    let commit = Commit { sha, target: Some(second.clone()), url: ".".to_owned(), ..Commit::default() };
    let mut fetch = Fetch { source, commit: &commit, depth: DEPTHS[0], folder };
    fetch.without_files().await?;
    if let Some(sha) = &order.existing
        && resolve(folder, &format!("{sha}^@")).await? != format!("{first}\n{second}")
    {
        return Ok(Built::Conflicts(Vec::new()));
    }
    deepen(&mut fetch, first, second).await?;
    Ok(match (merge_trees(folder, first, second).await?, &order.existing) {
        (Ok(tree), None) => pack(folder, &tree, order).await?,
        (Ok(tree), Some(sha)) if resolve(folder, &format!("{sha}^{{tree}}")).await? == tree => {
            Built::Commit { sha: sha.clone(), pack: Vec::new() }
        }
        (Ok(_), Some(_)) => Built::Conflicts(Vec::new()),
        (Err(paths), _) => Built::Conflicts(paths),
    })
}

/// Returns the tree of the merge, or its first files with a conflict.
async fn merge_trees(folder: &Path, first: &str, second: &str) -> io::Result<Result<String, Vec<String>>> {
    let mut command =
        git::command(folder, &["merge-tree", "--write-tree", "--name-only", "--no-messages", "-z"]);
    let output = command.arg(first).arg(second).output().await?;
    let mut entries: Vec<String> = git::entries(&output.stdout)
        .take(1 + CONFLICTS_MAX)
        .map(|entry| String::from_utf8_lossy(entry).into_owned())
        .collect();
    match (output.status.code(), entries.is_empty()) {
        (Some(0), false) => Ok(Ok(entries.swap_remove(0))),
        (Some(1), false) => Ok(Err(entries.split_off(1))),
        _ => Err(io::Error::other(format!(
            "the merge needs git 2.38 or newer, and a common ancestor: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        ))),
    }
}

pub(crate) async fn resolve(folder: &Path, revision: &str) -> io::Result<String> {
    Ok(id(&git::run(folder, &["rev-parse", revision]).await?))
}

async fn apply(folder: &Path, base: &str, patch: &[u8]) -> io::Result<String> {
    git::run(folder, &["read-tree", base]).await?;
    if !patch.is_empty() {
        git::feed(git::command(folder, &["apply", "--cached", "--whitespace=nowarn"]), patch).await?;
    }
    Ok(id(&git::run(folder, &["write-tree"]).await?))
}

async fn pack(folder: &Path, tree: &str, order: &CommitOrder) -> io::Result<Built> {
    let parents = order.onto.as_ref().map_or(order.parents.as_slice(), std::slice::from_ref);
    let sha = store(folder, tree, parents, order).await?;
    let known: String = parents.iter().map(|sha| format!("^{sha}\n")).collect();
    let pack = git::command(folder, &["pack-objects", "--quiet", "--revs", "--thin", "--stdout"]);
    let pack = git::feed(pack, format!("{sha}\n{known}").as_bytes()).await?;
    Ok(Built::Commit { sha, pack })
}

/// Returns the id of the new commit.
async fn store(folder: &Path, tree: &str, parents: &[String], order: &CommitOrder) -> io::Result<String> {
    let parents: String = parents.iter().map(|sha| format!("parent {sha}\n")).collect();
    let person = format!("{} {} +0000", order.author.as_deref().unwrap_or(AUTHOR_DEFAULT), order.seconds);
    let message = order.message.trim().replace('\0', "");
    let object = format!("tree {tree}\n{parents}author {person}\ncommitter {person}\n\n{message}\n");
    let store = git::command(folder, &["hash-object", "-w", "-t", "commit", "--stdin"]);
    Ok(id(&git::feed(store, object.as_bytes()).await?))
}

fn failed(error: io::Error) -> TaskError {
    TaskError::new("CHECKOUT_FAILED", format!("cannot build the commit: {error}"))
}

fn id(output: &[u8]) -> String {
    String::from_utf8_lossy(output).trim().to_owned()
}

pub(crate) fn mismatch(cause: &str) -> TaskError {
    TaskError::permanent(
        "TREE_MISMATCH",
        format!("the patch does not fit its change ({cause}): pass on the agent's `change` as it is"),
    )
}
