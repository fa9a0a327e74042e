//! Builds the commit of a change. The patch goes only to git's index, so none of its files is written or executed.

use std::io;
use std::path::Path;

use orc_api::Change;
use orc_client::{TaskCtx, TaskError};

use super::{Commit, fetch::Fetch, git, source::Source};

/// Returns the id of the commit, and a pack with its new objects. Each attempt of a run gets the same id.
pub(crate) async fn build(
    ctx: &TaskCtx,
    change: &Change,
    patch: &[u8],
    author: &str,
    message: &str,
) -> Result<(String, Vec<u8>), TaskError> {
    let failed =
        |error: io::Error| TaskError::new("CHECKOUT_FAILED", format!("cannot build the commit: {error}"));
    let temporary = tempfile::tempdir().map_err(failed)?;
    let (folder, base) =
        (temporary.path(), Commit { sha: change.base.clone(), url: ".".to_owned(), ..Commit::default() });
    Fetch { source: Source::Node(ctx), commit: &base, depth: 1, folder }
        .without_files()
        .await
        .map_err(failed)?;
    let tree = apply(folder, &change.base, patch).await.map_err(|error| mismatch(&error.to_string()))?;
    if tree != change.tree {
        return Err(mismatch(&format!("it gives the tree {tree}")));
    }
    let seconds = ctx.setup().and_then(|setup| setup.requested_at).unwrap_or_default().0 / 1000;
    let (person, base, message) =
        (format!("{author} {seconds} +0000"), &change.base, message.trim().replace('\0', ""));
    let object = format!("tree {tree}\nparent {base}\nauthor {person}\ncommitter {person}\n\n{message}\n");
    pack(folder, base, &object).await.map_err(failed)
}

async fn apply(folder: &Path, base: &str, patch: &[u8]) -> io::Result<String> {
    git::run(folder, &["read-tree", base]).await?;
    git::feed(git::command(folder, &["apply", "--cached", "--whitespace=nowarn"]), patch).await?;
    Ok(id(&git::run(folder, &["write-tree"]).await?))
}

async fn pack(folder: &Path, base: &str, object: &str) -> io::Result<(String, Vec<u8>)> {
    let store = git::command(folder, &["hash-object", "-w", "-t", "commit", "--stdin"]);
    let sha = id(&git::feed(store, object.as_bytes()).await?);
    let pack = git::command(folder, &["pack-objects", "--quiet", "--revs", "--thin", "--stdout"]);
    let pack = git::feed(pack, format!("{sha}\n^{base}\n").as_bytes()).await?;
    Ok((sha, pack))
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
