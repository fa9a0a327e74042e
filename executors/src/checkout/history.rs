//! Fetches commits with as much of their history as a merge of them needs.

use std::io;
use std::path::Path;

use super::merge::{DEPTHS, deepen};
use super::{Commit, fetch::Fetch, source::Source};

/// Makes `folder` a repository that has `base` and `others`, but no files.
pub(crate) async fn fetch(
    source: Source<'_>,
    folder: &Path,
    base: &str,
    others: &[String],
) -> io::Result<()> {
    let commit =
        Commit { sha: base.to_owned(), others: others.to_vec(), url: ".".to_owned(), ..Commit::default() };
    let mut fetch = Fetch { source, commit: &commit, depth: DEPTHS[0], folder };
    fetch.without_files().await?;
    let all = [&[base.to_owned()][..], others].concat();
    for (index, commit) in all.iter().enumerate() {
        for earlier in &all[..index] {
            deepen(&mut fetch, earlier, commit).await?;
        }
    }
    Ok(())
}
