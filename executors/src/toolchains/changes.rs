//! Notices what steps have installed into their job's copies. Only a seal can carry such packages, because their
//! files contain the path of the copy.

use std::ffi::OsStr;
use std::path::Path;
use std::time::SystemTime;
use std::{fs, io};

use super::{COPIES, MARK, SANDBOXED};
use crate::checkpoint::StoredFolder;
use crate::files::{Listing, invalid, open_inside};

/// Fails if a copy of the workspace has a file that is newer than both its installation and `since`.
pub(crate) fn check_unchanged(
    workspace: &StoredFolder,
    since: SystemTime,
    is_cancelled: &dyn Fn() -> bool,
) -> io::Result<()> {
    for copies in [workspace.root.with_file_name(COPIES), workspace.private.join(SANDBOXED).join(COPIES)] {
        if let Some(name) = changed_copies(&copies, since, is_cancelled)?.first() {
            return Err(invalid(format!(
                "a step has installed packages into the tool {name}, which cannot be stored: install them into the \
                 workspace instead"
            )));
        }
    }
    Ok(())
}

/// The names of such copies in a folder, each followed by that of its mark.
pub(crate) fn changed_copies(
    copies: &Path,
    since: SystemTime,
    is_cancelled: &dyn Fn() -> bool,
) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(copies).into_iter().flatten() {
        let mark = entry?.path();
        let is_mark = mark.extension() == Some(OsStr::new(MARK));
        let Some(name) = mark.file_stem().filter(|_| is_mark).map(Path::new) else { continue };
        let since = since.max(fs::metadata(&mark)?.modified()?);
        let listing = Listing::of(open_inside(copies, name, false)?, &["*"], is_cancelled)?;
        let is_changed = listing.entries.iter().any(|(path, file)| {
            // Python compiles its own library as it runs. It makes the folder for that before it writes there.
            let is_compiled = path.iter().any(|part| part == "__pycache__")
                || listing
                    .entries
                    .get(&path.join("__pycache__"))
                    .is_some_and(|own| own.changed_at >= file.changed_at);
            file.changed_at > since && !is_compiled
        });
        if is_changed {
            names.extend([name.display().to_string(), format!("{}.{MARK}", name.display())]);
        }
    }
    Ok(names)
}
