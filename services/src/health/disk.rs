//! Measures the disk of the data folder: the time for a small synced write, and the free space.

use std::{
    fs::OpenOptions,
    io::{Error, ErrorKind, Result, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::sync::Semaphore;

use crate::health::disk_space::{DiskLimits, DiskSpace};

/// The size of the file that a probe writes, in bytes. Each probe overwrites the file, so it does not grow.
const PROBE_BYTES: usize = 4_096;
const PROBE_FILE: &str = "health.probe";
/// A probe that takes longer than this counts as failed.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct Disk {
    folder: PathBuf,
    limits: DiskLimits,
    /// A semaphore with one permit, which a probe holds until it is done. If a probe hangs, no second probe
    /// can start.
    place: Arc<Semaphore>,
}

#[derive(Debug)]
pub struct DiskProbe {
    /// How long it took to write a small file and sync it.
    pub sync: Result<Duration>,
    pub room: Result<DiskSpace>,
}

impl Disk {
    pub fn new(folder: PathBuf, limits: DiskLimits) -> Disk {
        Disk { folder, limits, place: Arc::new(Semaphore::new(1)) }
    }

    /// Probes the disk on a thread that may block.
    pub async fn probe(&self) -> DiskProbe {
        let Ok(place) = self.place.clone().try_acquire_owned() else { return hangs() };
        let (folder, limits) = (self.folder.clone(), self.limits);
        let probing = orc_runtime::blocking(move || {
            let probed = DiskProbe { sync: write(&folder), room: DiskSpace::measure(&folder, limits) };
            drop(place);
            probed
        });
        match tokio::time::timeout(PROBE_TIMEOUT, probing).await {
            Ok(Ok(probed)) => probed,
            Ok(Err(_)) | Err(_) => hangs(),
        }
    }
}

fn hangs() -> DiskProbe {
    let error =
        || Error::new(ErrorKind::TimedOut, format!("the disk did not answer within {PROBE_TIMEOUT:?}"));
    DiskProbe { sync: Err(error()), room: Err(error()) }
}

fn write(folder: &Path) -> Result<Duration> {
    let path = folder.join(PROBE_FILE);
    let mut file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path)?;
    let started = Instant::now();
    file.write_all(&[0; PROBE_BYTES])?;
    file.sync_data()?;
    Ok(started.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_probe_writes_one_small_file_and_measures() {
        let folder = tempfile::tempdir().expect("a folder");
        let disk = Disk::new(folder.path().to_owned(), DiskLimits::default());
        for _ in 0..3 {
            let probed = disk.probe().await;
            assert!(probed.sync.is_ok_and(|took| took > Duration::ZERO));
            assert!(probed.room.is_ok_and(|room| room.free > 0));
        }
        let length = std::fs::metadata(folder.path().join(PROBE_FILE)).expect("the probe file exists").len();
        assert_eq!(length, 4_096);
    }

    #[tokio::test]
    async fn a_probe_reports_failures_and_does_not_wait_for_another_probe() {
        let disk = Disk::new(PathBuf::from("/dev/null/nowhere"), DiskLimits::default());
        let probed = disk.probe().await;
        assert!(probed.sync.is_err() && probed.room.is_err());
        let _held = disk.place.clone().acquire_owned().await.expect("the semaphore is never closed");
        let error = disk.probe().await.sync.expect_err("the earlier probe still runs");
        assert_eq!(error.kind(), ErrorKind::TimedOut);
    }
}
