//! Classifies the free space on the data folder's disk into three stages. When the space is low, the node
//! rejects new work. When the space runs out, the node stops before a write fails.

use std::{
    fmt,
    io::Result,
    path::{Path, PathBuf},
    time::Duration,
};

use orc_runtime::jobs::Jobs;
use tokio::{sync::watch, time::sleep};

/// The interval between measurements of free space. A node stops while some space is still free. On most
/// disks, the node cannot fill that reserve within one interval, even at 300 MiB/s.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The thresholds at which free disk space counts as low or as exhausted. Configured thresholds are used
/// unchanged. `None` selects a default that fits the size of the disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskLimits {
    /// Free space counts as low when it falls below this percentage of the disk or below `low_bytes`,
    /// whichever is larger.
    pub low_percent: Option<u64>,
    /// Free space always counts as low when it falls below this number of bytes.
    pub low_bytes: Option<u64>,
    /// The node stops if less than this percentage of the disk is free.
    pub out_percent: Option<u64>,
}

impl DiskLimits {
    pub const LOW_PERCENT: u64 = 10;
    pub const OUT_PERCENT: u64 = 3;
    /// The default for `low_bytes`. It leaves room for the node's two write-ahead logs of up to 256 MiB each.
    const LOW_BYTES: u64 = 512 << 20;
    /// Caps the default threshold at which the node stops. A larger disk needs no larger reserve, because the
    /// write rate is the same.
    const OUT_BYTES_MAX: u64 = 2 << 30;
    /// Caps the default gap between the thresholds for low and exhausted space.
    const GAP_BYTES_MAX: u64 = 3 << 30;
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    #[default]
    Plenty,
    /// The free space is enough to finish the work in progress, but not for new work.
    Low,
    /// The free space is not enough to continue, so the node stops.
    Out,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// The number of bytes that this process may still write to the disk.
    pub free: u64,
    /// Size of the disk in bytes.
    pub total: u64,
    /// New work is rejected when fewer than this many bytes are free.
    pub low: u64,
    /// The node stops when fewer than this many bytes are free.
    pub out: u64,
}

impl DiskSpace {
    pub fn new(free: u64, total: u64, limits: DiskLimits) -> DiskSpace {
        if total == 0 {
            return DiskSpace::default();
        }
        let percent = |percent: u64| (total / 100).saturating_mul(percent);
        let default_out = percent(DiskLimits::OUT_PERCENT).min(DiskLimits::OUT_BYTES_MAX);
        let out = limits.out_percent.map_or(default_out, percent);
        let default_low = percent(DiskLimits::LOW_PERCENT).min(out + DiskLimits::GAP_BYTES_MAX);
        let low_bytes = limits.low_bytes.unwrap_or(DiskLimits::LOW_BYTES.min(total / 4));
        DiskSpace { free, total, low: limits.low_percent.map_or(default_low, percent).max(low_bytes), out }
    }

    /// Measures the free space on the disk of a folder. The call blocks.
    pub fn measure(folder: &Path, limits: DiskLimits) -> Result<DiskSpace> {
        let found = rustix::fs::statvfs(folder)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(DiskSpace::new(bytes(found.f_bavail), bytes(found.f_blocks), limits))
    }

    /// Whether the file system reports its size. Some file systems, such as ramfs, report zero total and zero
    /// free blocks.
    pub fn is_known(&self) -> bool {
        self.total > 0
    }

    pub fn stage(&self) -> Stage {
        match self.free {
            free if free < self.out => Stage::Out,
            free if free < self.low => Stage::Low,
            _ => Stage::Plenty,
        }
    }
}

impl fmt::Display for DiskSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.is_known() {
            return f.write_str("the file system does not report its size");
        }
        write!(f, "{} of {} MiB are free", self.free >> 20, self.total >> 20)
    }
}

/// Measures the free space repeatedly until all receivers are dropped. The first measurement is done before
/// the function returns. If a measurement fails, receivers keep the last value.
pub async fn follow(jobs: &Jobs, folder: PathBuf, limits: DiskLimits) -> watch::Receiver<DiskSpace> {
    let (sender, room) = watch::channel(DiskSpace::default());
    refresh(&sender, &folder, limits).await;
    jobs.spawn("diskSpace", (sender, folder), move |(sender, folder)| async move {
        while !sender.is_closed() {
            sleep(POLL_INTERVAL).await;
            refresh(&sender, &folder, limits).await;
        }
    });
    room
}

async fn refresh(sender: &watch::Sender<DiskSpace>, folder: &Path, limits: DiskLimits) {
    let folder = folder.to_owned();
    // Measure on a blocking thread, so that a hung disk stalls only this task. The next measurement starts
    // only after this one has finished.
    let measuring = orc_runtime::blocking(move || DiskSpace::measure(existing(&folder), limits));
    let Ok(Ok(found)) = measuring.await else { return };
    let (before, now) = (sender.borrow().stage(), found.stage());
    match now {
        _ if now == before => {}
        Stage::Plenty => tracing::info!(room = %found, "the disk has room again"),
        Stage::Low => tracing::warn!(room = %found, "the disk has little room: new work is refused"),
        Stage::Out => tracing::error!(room = %found, "the disk has no room to go on"),
    }
    sender.send_if_modified(|known| std::mem::replace(known, found) != found);
}

/// The folder itself, or its closest existing ancestor.
fn existing(folder: &Path) -> &Path {
    folder.ancestors().find(|folder| folder.exists()).unwrap_or(folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[track_caller]
    fn check(free: u64, total: u64, expected: Stage) {
        assert_eq!(
            DiskSpace::new(free * MIB, total * MIB, DiskLimits::default()).stage(),
            expected,
            "{free} of {total}"
        );
    }

    #[test]
    fn the_greater_of_ten_percent_and_512_mib_is_low_and_three_percent_is_out() {
        check(1_000, 10_000, Stage::Plenty);
        check(999, 10_000, Stage::Low);
        check(300, 10_000, Stage::Low);
        check(299, 10_000, Stage::Out);
        check(512, 3_000, Stage::Plenty);
        check(511, 3_000, Stage::Low);
        check(29, 1_000, Stage::Out);
        check(0, 1, Stage::Out);
    }

    #[tokio::test]
    async fn free_space_is_measured_before_the_folder_exists() {
        let folder = tempfile::tempdir().expect("a folder");
        let room = *follow(&Jobs::default(), folder.path().join("a/b"), DiskLimits::default()).await.borrow();
        assert!(room.free > 0 && room.free <= room.total, "{room:?}");
    }

    #[test]
    fn default_thresholds_fit_small_large_and_unknown_disks() {
        check(128, 512, Stage::Plenty);
        check(127, 512, Stage::Low);
        check(5_120, 10_000_000, Stage::Plenty);
        check(5_119, 10_000_000, Stage::Low);
        check(2_048, 10_000_000, Stage::Low);
        check(2_047, 10_000_000, Stage::Out);
        check(0, 0, Stage::Plenty);
    }

    #[test]
    fn configured_thresholds_are_not_capped() {
        let limits = DiskLimits { low_percent: Some(40), low_bytes: Some(900 * MIB), out_percent: Some(20) };
        let large = DiskSpace::new(0, 1_000_000 * MIB, limits);
        assert_eq!((large.low / MIB, large.out / MIB), (400_000, 200_000));
        assert_eq!(DiskSpace::new(0, 1_000 * MIB, limits).low, 900 * MIB);
        assert_eq!(DiskSpace::new(0, 0, limits).stage(), Stage::Plenty);
    }
}
