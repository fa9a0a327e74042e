//! Copies the artifacts, caches and logs of a backup into the data folder that a restore builds.

use std::{collections::BTreeMap, fs, io, path::Path};

use orc_domain::Artifact;
use orc_raft::{
    backup::BackupError,
    store::{create_folder, sync_folder},
};
use orc_services::artifacts::backup::verify_copy;

/// Returns the number of `files` that have their content in `to`. This call blocks.
pub fn copy(files: &[Artifact], from: &Path, to: &Path, allows_missing: bool) -> Result<u64, BackupError> {
    let failed = |path: &Path, source| BackupError::File { path: path.to_owned(), source };
    create_folder(to).map_err(|error| failed(to, error))?;
    let (mut is_copied, mut missing) = (BTreeMap::new(), Vec::new());
    for file in files.iter().filter(|file| file.nodes().is_some()) {
        let blob = file.blob();
        if is_copied.contains_key(&blob) {
            continue;
        }
        let (source, target) = (from.join(blob.to_string()), to.join(blob.to_string()));
        let copied = fs::copy(&source, &target).and_then(|_| verify_copy(&target, file));
        is_copied.insert(blob, copied.is_ok());
        let Err(error) = copied else { continue };
        match error.kind() {
            io::ErrorKind::NotFound => {}
            io::ErrorKind::InvalidData => fs::remove_file(&target).map_err(|error| failed(&target, error))?,
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => return Err(failed(&target, error)),
            _ => return Err(failed(&source, error)),
        }
        // The state says so itself if the cluster had lost a file before the backup.
        missing.extend((!file.is_lost()).then(|| format!("{blob} ({error})")));
    }
    if let Some(example) = missing.first().filter(|_| !allows_missing).cloned() {
        return Err(BackupError::Incomplete { path: from.to_owned(), count: missing.len(), example });
    }
    sync_folder(to).map_err(|error| failed(to, error))?;
    Ok(files.iter().filter(|file| is_copied.get(&file.blob()) == Some(&true)).count() as u64)
}
