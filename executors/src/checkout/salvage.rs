//! Takes a commit from the job's checkpoint if neither the host nor a node has it. See decision 077.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use orc_client::TaskCtx;
use orc_client::wire::LogStream;

use super::{Checkout, git};
use crate::checkpoint::{self, StoredFolder};
use crate::files::{Listing, folder_and_name, remove_tree, until_dropped};

/// The agent could write all of `.git`. The fetch verifies the objects, but could not verify refs or settings.
const OBJECTS: [&str; 4] =
    [".git/objects/[0-9a-f][0-9a-f]", ".git/objects/pack/*.pack", ".git/objects/pack/*.idx", ".git/shallow"];

impl Checkout {
    /// Fills `draft` after the checkout has failed with `error`. Returns `None` if no checkpoint has the commit.
    pub(super) async fn salvage(
        &self,
        ctx: &TaskCtx,
        draft: &Path,
        is_isolated: bool,
        error: &io::Error,
    ) -> Option<File> {
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<orc_client::Error>());
        if !checkpoint::is_recorded(ctx) || cause.is_some_and(orc_client::Error::is_retryable) {
            return None;
        }
        let (sha, found) = (&self.commit.as_ref()?.sha, checkpoint::find(ctx, None).await.ok()?);
        let scratch = tempfile::tempdir_in(draft.parent()?).ok()?;
        let [root, private, objects] = ["root", "private", "objects"].map(|name| scratch.path().join(name));
        [&root, &private, &objects].into_iter().try_for_each(fs::create_dir).ok()?;
        let stored = StoredFolder { root, private, bytes_max: u64::MAX };
        Box::pin(stored.restore(ctx, &found, None, ())).await.ok()?;

        git::init(&objects, sha).await.ok()?;
        let (target, failed) = (objects.clone(), draft.to_owned());
        let moved = until_dropped(move |is_cancelled| {
            move_objects(&stored.root, &target, is_cancelled)?;
            remove_tree(&stored.root)?;
            remove_tree(&failed).and_then(|()| fs::create_dir(&failed))
        });
        moved.await.ok()?;
        let notice = "The job's checkpoint supplies the commit, without other branches and tags";
        ctx.log_to(&LogStream::System, format!("Warning: {error}. {notice}"));
        Box::pin(self.build_from(Some(&objects), ctx, draft, is_isolated)).await.ok()
    }
}

fn move_objects(from: &Path, to: &Path, is_cancelled: &dyn Fn() -> bool) -> io::Result<()> {
    let listing = Listing::of(File::open(from)?, &OBJECTS, is_cancelled)?;
    for (path, _) in listing.entries.iter().filter(|(_, entry)| entry.kind.is_file()) {
        fs::create_dir_all(to.join(folder_and_name(path)?.0))?;
        fs::rename(from.join(path), to.join(path))?;
    }
    Ok(())
}
