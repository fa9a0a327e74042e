//! Periodic backups. Each node writes a backup at the configured interval and deletes its oldest backups.

use std::{
    io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use orc_domain::NodeId;
use orc_raft::{backup, replica::Replica};
use orc_services::replica::Cluster;
use tokio::{fs, sync::watch, time::sleep};

use orc_services::health::DiskSpace;

/// How often to check whether a backup is due.
const INTERVAL: Duration = Duration::from_secs(1);
/// Pause after a failed backup.
const RETRY_DELAY: Duration = Duration::from_secs(60);
const EXTENSION: &str = "backup";

/// The folder for the backups of a node.
pub fn folder(data: &Path) -> PathBuf {
    data.join("backups")
}

/// Removes unfinished backups left behind by a crash, because they may be filling up the disk.
pub async fn remove_unfinished(data: &Path, node: NodeId) {
    if let Err(error) = backup::remove_unfinished(&folder(data), node.0).await {
        tracing::warn!(%error, "the files of an unfinished backup could not be deleted");
    }
}

/// Writes a backup into `folder` whenever the newest one is older than the interval, until the node stops.
pub async fn run(cluster: Cluster, folder: PathBuf, room: watch::Receiver<DiskSpace>) {
    let prefix = backup::name_prefix(cluster.replica().cluster());
    loop {
        sleep(INTERVAL).await;
        let config = cluster.config();
        if !config.switches.backups {
            continue;
        }
        let (count_max, room) = (config.backups_kept as usize, *room.borrow());
        if let Err(error) =
            back_up_if_due(&cluster, &folder, &prefix, config.backup_interval, count_max, room).await
        {
            tracing::error!(folder = %folder.display(), %error, "the scheduled backup failed");
            sleep(RETRY_DELAY).await;
        }
    }
}

async fn back_up_if_due(
    cluster: &Cluster,
    folder: &Path,
    prefix: &str,
    interval: Duration,
    count_max: usize,
    room: DiskSpace,
) -> io::Result<()> {
    // Deleting old backups first may free the space that the new one needs.
    delete_old(folder, prefix, count_max).await?;
    if !is_due(folder, prefix, interval).await? {
        return Ok(());
    }
    back_up(cluster.replica(), folder, room).await?;
    delete_old(folder, prefix, count_max).await
}

/// Whether a new backup is due. If the clock was set back, the newest backup may be dated in the future. Its
/// age is then unknown, so a new backup is due.
async fn is_due(folder: &Path, prefix: &str, interval: Duration) -> io::Result<bool> {
    let Some(newest) = backups(folder, prefix).await?.pop() else { return Ok(true) };
    let age = SystemTime::now().duration_since(fs::metadata(newest).await?.modified()?);
    Ok(age.map_or(true, |age| age >= interval))
}

async fn back_up(replica: &Replica, folder: &Path, room: DiskSpace) -> io::Result<()> {
    let backup = replica.backup().await.map_err(io::Error::other)?;
    fits(backup.size(), room)?;
    let rev = backup.manifest().rev();
    let path = backup.write_into(folder).await.map_err(io::Error::other)?;
    tracing::info!(path = %path.display(), rev, "backed up");
    Ok(())
}

/// Checks that the disk has space for a new backup, because a node stops when its disk is full. The old
/// backup is deleted only after its replacement is written, so both must fit.
fn fits(size: u64, room: DiskSpace) -> io::Result<()> {
    if room.is_known() && room.free < room.low.saturating_add(size) {
        let message = format!("{room}, too little for another backup of {size} bytes");
        return Err(io::Error::new(io::ErrorKind::StorageFull, message));
    }
    Ok(())
}

async fn delete_old(folder: &Path, prefix: &str, count_max: usize) -> io::Result<()> {
    let all = backups(folder, prefix).await?;
    for old in &all[..all.len().saturating_sub(count_max)] {
        fs::remove_file(old).await?;
    }
    Ok(())
}

/// Lists the backups whose names start with `prefix`, oldest first. Sorting them by name orders them by log
/// index.
async fn backups(folder: &Path, prefix: &str) -> io::Result<Vec<PathBuf>> {
    let mut entries = match fs::read_dir(folder).await {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let mut found = Vec::new();
    while let Some(entry) = entries.next_entry().await? {
        let path = entry.path();
        let is_own = path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix));
        if is_own && path.extension().is_some_and(|ending| ending == EXTENSION) {
            found.push(path);
        }
    }
    found.sort_unstable();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_backup_is_due_when_there_is_none_or_the_newest_is_old() {
        let folder = tempfile::tempdir().expect("a folder");
        let none = folder.path().join("none");
        assert!(is_due(&none, "orc-a-", Duration::from_secs(60)).await.expect("the folder can be read"));
        std::fs::write(folder.path().join("orc-a-01.backup"), "").expect("written");
        let minute = Duration::from_secs(60);
        assert!(!is_due(folder.path(), "orc-a-", minute).await.expect("the folder can be read"));
        assert!(is_due(folder.path(), "orc-a-", Duration::ZERO).await.expect("the folder can be read"));
        assert!(
            is_due(folder.path(), "orc-b-", minute).await.expect("the folder can be read"),
            "backups of another cluster do not count"
        );
        std::fs::write(folder.path().join("orc-a-02.backup"), "").expect("written");
        delete_old(folder.path(), "orc-a-", 1).await.expect("the older backup is deleted");
        let left = backups(folder.path(), "orc-a-").await.expect("the folder can be read");
        assert_eq!(left, [folder.path().join("orc-a-02.backup")]);
    }

    #[test]
    fn a_backup_does_not_start_if_disk_space_is_low() {
        let room = |free| DiskSpace { free, total: 1000, low: 100, out: 30 };
        assert!(fits(100, room(200)).is_ok());
        assert!(fits(100, room(199)).is_err());
    }
}
