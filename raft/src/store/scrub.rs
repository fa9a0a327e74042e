//! Reads the stored tables and the newest snapshot slowly, to find damage while other nodes are still intact.

use std::{
    fs::File,
    io::{ErrorKind, Read, Seek, SeekFrom},
    path::Path,
    sync::Arc,
    time::Duration,
};

use tokio::time::sleep;

use super::{
    StateReader,
    checksums::{self, Checksums},
    files::{file_names, is_same_table, snapshot_error},
    machine::blocking,
    snapshot::read_manifest,
    verify::{compare, read_blocks},
};
use crate::error::{Chain, Fatal, SnapshotError};

/// A pause follows each step, so the check reads at most 8 MiB a second.
const STEP_BYTES: usize = 1 << 20;
const STEP_PAUSE: Duration = Duration::from_millis(125);

impl StateReader {
    /// Verifies the state, the log and the newest snapshot once. Damage stops the node.
    pub async fn verify_files(&self) {
        self.report(self.verify_state().await);
        self.report(verify_database(&self.snapshots.log_folder()).await.map(drop));
        self.report(self.verify_newest_snapshot().await);
    }

    fn report(&self, verdict: Result<(), SnapshotError>) {
        match verdict {
            Err(error) if error.is_damage() => (self.core.fatal)(&Fatal::Verification(error)),
            Err(error) if !is_gone(&error) => {
                tracing::warn!(error = %Chain(&error), "stored files could not be verified");
            }
            Ok(()) | Err(_) => {}
        }
    }

    async fn verify_state(&self) -> Result<(), SnapshotError> {
        let disk = self.core.disk.read().clone();
        let folder = disk.path.clone();
        let tables = blocking(move || disk.db.live_files().map_err(SnapshotError::Database)).await?;
        let checksums = verify_database(&folder).await?;
        let lacks_checksum =
            tables.iter().any(|table| !checksums.contains_key(table.name.trim_start_matches('/')));
        let mut next = lacks_checksum.then(Vec::new);
        while let Some(from) = next {
            sleep(STEP_PAUSE).await;
            let disk = self.core.disk.read().clone();
            next = blocking(move || read_blocks(&disk.db, &from, STEP_BYTES)).await?;
        }
        Ok(())
    }

    async fn verify_newest_snapshot(&self) -> Result<(), SnapshotError> {
        let Some(folder) = self.snapshot_folder() else { return Ok(()) };
        let (snapshot, state) = (folder.clone(), self.core.disk.read().path.clone());
        let unshared = blocking(move || {
            let mut files = read_manifest(&snapshot)?.files;
            files.retain(|file| !is_same_table(&snapshot.join(&file.name), &state.join(&file.name)));
            Ok(files.into_iter().map(|file| (file.name, file.checksum)).collect())
        });
        verify_folder(&folder, &unshared.await?).await
    }
}

async fn verify_database(folder: &Path) -> Result<Checksums, SnapshotError> {
    let path = folder.to_owned();
    let checksums = blocking(move || checksums::of_database(&path)).await?;
    verify_folder(folder, &checksums).await?;
    Ok(checksums)
}

async fn verify_folder(folder: &Path, checksums: &Checksums) -> Result<(), SnapshotError> {
    let path = folder.to_owned();
    let mut names = blocking(move || file_names(&path).map_err(snapshot_error(path))).await?;
    names.retain(|name| checksums.contains_key(name));
    for name in names {
        match measure_slowly(folder.join(&name).into()).await {
            Err(error) if is_gone(&error) => {}
            found => compare(checksums, folder, &name, found?)?,
        }
    }
    Ok(())
}

/// Opens the file for each step, so that a deleted file frees its space and is not read further.
async fn measure_slowly(path: Arc<Path>) -> Result<u32, SnapshotError> {
    let (mut offset, mut checksum) = (0, 0);
    loop {
        let path = path.clone();
        let bytes = blocking(move || read_step(&path, offset).map_err(snapshot_error(&*path))).await?;
        if bytes.is_empty() {
            return Ok(checksum);
        }
        (offset, checksum) = (offset + bytes.len() as u64, crc32c::crc32c_append(checksum, &bytes));
        sleep(STEP_PAUSE.mul_f64(bytes.len() as f64 / STEP_BYTES as f64)).await;
    }
}

fn read_step(path: &Path, offset: u64) -> std::io::Result<Vec<u8>> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::with_capacity(STEP_BYTES));
    file.seek(SeekFrom::Start(offset))?;
    file.take(STEP_BYTES as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Compactions and new snapshots delete files during the check.
fn is_gone(error: &SnapshotError) -> bool {
    matches!(error, SnapshotError::File { source, .. } if source.kind() == ErrorKind::NotFound)
}
