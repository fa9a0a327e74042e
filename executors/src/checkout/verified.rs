//! Finds changes to stored packs. Git reuses an object after comparing only its CRC, which a step could forge.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use super::git;
use crate::files::{sha256, until_dropped};

/// Git verifies a forgotten pack again.
const VERIFIED_MAX: usize = 4_096;

/// The joined hashes of each pack and its index whose objects are known to match their ids.
static VERIFIED: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());

/// Verifies all packs in `packs`, a path relative to the repository in `folder`.
pub(super) async fn check(folder: &Path, packs: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder.join(packs))? {
        let name = packs.join(entry?.file_name());
        if name.extension().is_none_or(|extension| extension != "pack") {
            continue;
        }
        let path = folder.join(&name);
        let hashes = until_dropped(move |is_cancelled| hashes_of(&path, is_cancelled)).await?;
        if !is_known(&hashes) {
            let mut verify = git::command(folder, &["index-pack", "--verify"]);
            verify.arg(name);
            git::output(verify).await?;
            remember(hashes);
        }
    }
    Ok(())
}

/// Accepts a pack that git has just written.
pub(super) fn trust(pack: &Path) -> io::Result<()> {
    hashes_of(pack, &|| false).map(remember)
}

fn hashes_of(pack: &Path, is_cancelled: &dyn Fn() -> bool) -> io::Result<String> {
    let paths = super::store::PACK_FILES.map(|extension| pack.with_extension(extension));
    paths.iter().map(|path| sha256(&File::open(path)?, is_cancelled)).collect()
}

fn is_known(hashes: &str) -> bool {
    VERIFIED.lock().unwrap_or_else(PoisonError::into_inner).iter().any(|known| known.as_str() == hashes)
}

fn remember(hashes: String) {
    let mut verified = VERIFIED.lock().unwrap_or_else(PoisonError::into_inner);
    verified.truncate(VERIFIED_MAX - 1);
    verified.push_front(hashes);
}
