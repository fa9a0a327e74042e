//! The copies on this node's disk. A copy is a sequence of blocks, each followed by its checksum. It is
//! written under a temporary name, and gets its final name once it is durable. Access to files blocks.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io,
    ops::Bound,
    os::unix::fs::FileExt,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::{BufMut, Bytes, BytesMut};
use orc_domain::ArtifactId;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::error::CopyError;
use crate::health::DiskSpace;

/// The default limit on a large disk.
const DEFAULT_BYTES_MAX: u64 = 100 << 30;

/// The number of content bytes in a block. Only the last block is shorter. This is part of the file format.
pub(super) const BLOCK: usize = 256 << 10;
pub(super) const CHECKSUM: usize = 4;
const STRIDE: u64 = (BLOCK + CHECKSUM) as u64;
/// A file is synced after this many blocks. One large sync at the end would delay the syncs of Raft's log.
const SYNC_EVERY: u64 = 32;
/// The partial file of a repair or of logs is removed if it receives no block for this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(180);

/// Appends the checksum to the content of a block. The checksum also covers the block's position.
pub(super) fn seal(index: u64, mut content: BytesMut) -> Bytes {
    content.put_slice(&checksum(index, &content));
    content.freeze()
}

/// Returns the content of a block.
pub(super) fn content(block: &Bytes) -> Bytes {
    block.slice(..block.len().saturating_sub(CHECKSUM))
}

/// The number of content bytes in one block of a file.
pub(super) fn block_length(file_bytes: u64, index: u64) -> usize {
    (file_bytes - index * BLOCK as u64).min(BLOCK as u64) as usize
}

fn checksum(index: u64, content: &[u8]) -> [u8; CHECKSUM] {
    crc32c::crc32c_append(crc32c::crc32c(&index.to_le_bytes()), content).to_le_bytes()
}

pub(super) fn verify(index: u64, block: &[u8]) -> Result<(), CopyError> {
    match block.split_last_chunk() {
        Some((content, sum)) if checksum(index, content) == *sum => Ok(()),
        _ => Err(CopyError::Damaged),
    }
}

pub(super) struct Disk {
    folder: PathBuf,
    configured_bytes_max: Option<u64>,
    room: watch::Receiver<DiskSpace>,
    files: Mutex<Files>,
}

#[derive(Default)]
struct Files {
    /// The complete copies, with the lengths of their content.
    whole: BTreeMap<ArtifactId, u64>,
    whole_bytes: u64,
    parts: BTreeMap<ArtifactId, Part>,
    /// The complete copies that could not be read.
    damaged: BTreeSet<ArtifactId>,
    /// The complete copies that could not be repaired. They take space, but are no longer read.
    set_aside: BTreeSet<ArtifactId>,
}

struct Part {
    file: Arc<File>,
    announced: u64,
    /// The expected length. It sends further uploads to other nodes, but never stops a block.
    estimated: u64,
    written: u64,
    touched: Instant,
}

impl Files {
    fn used(&self) -> u64 {
        self.whole_bytes + self.parts.values().map(|part| part.announced.max(part.written)).sum::<u64>()
    }

    fn add(&mut self, id: ArtifactId, bytes: u64) {
        self.forget(id);
        self.whole.insert(id, bytes);
        self.whole_bytes += bytes;
    }

    fn forget(&mut self, id: ArtifactId) {
        self.whole_bytes -= self.whole.remove(&id).unwrap_or(0);
        self.damaged.remove(&id);
        self.set_aside.remove(&id);
    }
}

impl Disk {
    /// The folder is created together with the first copy.
    pub(super) fn open(
        folder: PathBuf,
        configured_bytes_max: Option<u64>,
        room: watch::Receiver<DiskSpace>,
    ) -> io::Result<Disk> {
        let mut files = Files::default();
        let entries = if folder.try_exists()? { Some(fs::read_dir(&folder)?) } else { None };
        for entry in entries.into_iter().flatten() {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let damaged = name.strip_suffix(".damaged").filter(|id| !folder.join(id).exists());
            if let Ok(id) = damaged.unwrap_or(&name).parse() {
                let length = entry.metadata()?.len();
                files.add(id, length.saturating_sub(length.div_ceil(STRIDE) * CHECKSUM as u64));
                files.set_aside.extend(damaged.map(|_| id));
            } else if name.strip_suffix(".part").is_some_and(|id| id.parse::<ArtifactId>().is_ok()) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(Disk { folder, configured_bytes_max, room, files: Mutex::new(files) })
    }

    /// Starts a copy, and reserves space for its announced length.
    pub(super) fn create(&self, id: ArtifactId, announced: u64) -> Result<(), CopyError> {
        self.create_folder()?;
        self.check_free_space(announced)?;
        let file = Arc::new(File::create(self.part_path(id))?);
        let mut files = self.files.lock();
        // A copy that replaces a damaged one needs the additional space only briefly.
        if files.used().saturating_add(announced) > self.bytes_max() && !files.whole.contains_key(&id) {
            drop(files);
            self.discard(id)?;
            return Err(CopyError::OverLimit(self.bytes_max()));
        }
        files.parts.insert(id, Part { file, announced, estimated: 0, written: 0, touched: Instant::now() });
        Ok(())
    }

    /// Starts a copy if its estimated length fits beside those of the other partial copies.
    pub(super) fn create_if_free(&self, id: ArtifactId, estimated: u64) -> Result<(), CopyError> {
        let room = u64::try_from(self.room()?).unwrap_or(0);
        self.create(id, 0)?;
        let mut files = self.files.lock();
        let to_come = files.parts.values().map(|part| part.estimated.saturating_sub(part.written));
        if to_come.fold(estimated, u64::saturating_add) > room {
            drop(files);
            self.discard(id)?;
            return Err(CopyError::DiskLow);
        }
        files.parts.entry(id).and_modify(|part| part.estimated = estimated);
        Ok(())
    }

    /// Writes a block. Blocks may arrive in any order, but each only once, unless it was refused for lack of space.
    pub(super) fn write(&self, id: ArtifactId, index: u64, block: &[u8]) -> Result<(), CopyError> {
        verify(index, block)?;
        let length = (block.len() - CHECKSUM) as u64;
        self.check_free_space(length)?;
        let file = {
            let mut files = self.files.lock();
            let used = files.used();
            let part = files.parts.get_mut(&id).ok_or(CopyError::Missing)?;
            let unreserved = (part.written + length).saturating_sub(part.announced.max(part.written));
            if unreserved > 0 && used + unreserved > self.bytes_max() {
                return Err(CopyError::OverLimit(self.bytes_max()));
            }
            (part.written, part.touched) = (part.written + length, Instant::now());
            part.file.clone()
        };
        file.write_all_at(block, index.saturating_mul(STRIDE)).inspect_err(|_| {
            self.files
                .lock()
                .parts
                .entry(id)
                .and_modify(|part| part.written = part.written.saturating_sub(length));
        })?;
        if index % SYNC_EVERY == SYNC_EVERY - 1 {
            // A failed sync may have lost earlier blocks, so repeating this block must not help.
            file.sync_data().map_err(|error| CopyError::Failed(error.to_string()))?;
        }
        Ok(())
    }

    /// Makes a copy durable.
    pub(super) fn commit(&self, id: ArtifactId, bytes: u64) -> Result<(), CopyError> {
        let file = self
            .files
            .lock()
            .parts
            .get(&id)
            .filter(|part| part.written == bytes)
            .map(|part| part.file.clone());
        file.ok_or(CopyError::Missing)?.sync_all()?;
        fs::rename(self.part_path(id), self.path(id))?;
        {
            let mut files = self.files.lock();
            files.parts.remove(&id);
            files.add(id, bytes);
        }
        File::open(&self.folder)?.sync_all()?;
        unlink(self.damaged_path(id))
    }

    /// Reads and verifies a block that has `length` bytes of content.
    pub(super) fn read(&self, id: ArtifactId, index: u64, length: usize) -> Result<Bytes, CopyError> {
        let mut block = vec![0; length.min(BLOCK) + CHECKSUM];
        let offset = index.saturating_mul(STRIDE);
        let read = File::open(self.path(id)).and_then(|file| file.read_exact_at(&mut block, offset));
        let read = read.map_err(CopyError::from).and_then(|()| verify(index, &block));
        if let Some(error) = read.as_ref().err().filter(|error| error.is_loss()) {
            self.mark_damaged(id, error);
        }
        read.map(|()| block.into())
    }

    pub(super) fn mark_damaged(&self, id: ArtifactId, error: &CopyError) {
        let mut files = self.files.lock();
        if files.whole.contains_key(&id) && files.damaged.insert(id) {
            tracing::warn!(%id, ?error, "a copy of an artifact is damaged");
        }
    }

    /// Removes a partial copy.
    pub(super) fn discard(&self, id: ArtifactId) -> Result<(), CopyError> {
        // Closing a large deleted file is slow, so it must not happen under the lock.
        let _part = self.files.lock().parts.remove(&id);
        unlink(self.part_path(id))
    }

    /// Removes a partial or complete copy.
    pub(super) fn remove(&self, id: ArtifactId) -> Result<(), CopyError> {
        self.discard(id)?;
        unlink(self.path(id))?;
        unlink(self.damaged_path(id))?;
        self.files.lock().forget(id);
        Ok(())
    }

    /// Keeps a copy that cannot be repaired under another name, so that an operator can rescue its content.
    pub(super) fn set_aside(&self, id: ArtifactId) -> Result<(), CopyError> {
        if !self.has(id) {
            return Ok(());
        }
        match fs::rename(self.path(id), self.damaged_path(id)) {
            Ok(()) => self.files.lock().set_aside.extend([id]),
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.files.lock().forget(id),
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Whether a complete copy is in use, damaged or not.
    pub(super) fn has(&self, id: ArtifactId) -> bool {
        let files = self.files.lock();
        files.whole.contains_key(&id) && !files.set_aside.contains(&id)
    }

    pub(super) fn is_intact(&self, id: ArtifactId) -> bool {
        self.has(id) && !self.files.lock().damaged.contains(&id)
    }

    pub(super) fn used(&self) -> u64 {
        self.files.lock().used()
    }

    /// Lists complete copies in the order of their ids.
    pub(super) fn copies(&self, from: Bound<ArtifactId>, count: usize) -> Vec<ArtifactId> {
        self.files.lock().whole.range((from, Bound::Unbounded)).map(|(id, _)| *id).take(count).collect()
    }

    /// Lists the partial copies, and says for each whether its writer has been silent for long.
    pub(super) fn parts(&self) -> Vec<(ArtifactId, bool)> {
        self.files
            .lock()
            .parts
            .iter()
            .map(|(id, part)| (*id, part.touched.elapsed() > ABANDONED_AFTER))
            .collect()
    }

    /// The limit for all copies. The default follows a disk that is enlarged, and leaves a third of it for the state,
    /// the backups and the reserve.
    pub(super) fn bytes_max(&self) -> u64 {
        self.configured_bytes_max.unwrap_or_else(|| match *self.room.borrow() {
            room if room.is_known() => DEFAULT_BYTES_MAX.min(room.total / 3 * 2),
            _ => DEFAULT_BYTES_MAX,
        })
    }

    /// The bytes that further copies may take. It is negative if the node is beyond a limit.
    pub(super) fn room(&self) -> Result<i64, CopyError> {
        self.create_folder()?;
        Ok(self.free_space()?.min(difference(self.bytes_max(), self.used())))
    }

    fn create_folder(&self) -> io::Result<()> {
        if !self.folder.exists() {
            fs::create_dir_all(&self.folder)?;
            File::open(self.folder.parent().unwrap_or(&self.folder))?.sync_all()?;
        }
        Ok(())
    }

    fn check_free_space(&self, bytes: u64) -> Result<(), CopyError> {
        if self.free_space()? < bytes.cast_signed() { Err(CopyError::DiskLow) } else { Ok(()) }
    }

    /// Measures anew, because an upload can fill the reserve between two measurements of the disk guard.
    fn free_space(&self) -> Result<i64, CopyError> {
        let (now, low) = (DiskSpace::measure(&self.folder, Default::default())?, self.room.borrow().low);
        Ok(if now.is_known() { difference(now.free, low) } else { i64::MAX })
    }

    fn path(&self, id: ArtifactId) -> PathBuf {
        self.folder.join(id.to_string())
    }

    fn damaged_path(&self, id: ArtifactId) -> PathBuf {
        self.folder.join(format!("{id}.damaged"))
    }

    fn part_path(&self, id: ArtifactId) -> PathBuf {
        self.folder.join(format!("{id}.part"))
    }
}

fn difference(left: u64, right: u64) -> i64 {
    let [left, right] = [left, right].map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
    left - right
}

fn unlink(path: PathBuf) -> Result<(), CopyError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parallel_uploads_do_not_count_on_the_same_free_space() {
        let folder = tempfile::tempdir().unwrap();
        let disk =
            Disk::open(folder.path().to_owned(), Some(10), watch::channel(DiskSpace::default()).1).unwrap();
        let [one, two] = [1, 2].map(|number| ArtifactId(uuid::Uuid::from_u128(number)));
        disk.create_if_free(one, 7).unwrap();
        disk.write(one, 0, &seal(0, "four".into())).unwrap();
        assert_eq!(disk.create_if_free(two, 4), Err(CopyError::DiskLow));
        assert_eq!((disk.room(), disk.parts().len()), (Ok(6), 1));
        disk.commit(one, 4).unwrap();
        disk.create_if_free(two, 6).unwrap();
    }

    #[test]
    fn a_restart_keeps_complete_copies_and_the_disk_guard_refuses_new_ones() {
        let folder = tempfile::tempdir().unwrap();
        let (guard, room) = watch::channel(DiskSpace::default());
        let open = || Disk::open(folder.path().to_owned(), Some(10), room.clone()).unwrap();
        let [one, two, three] = [1, 2, 3].map(|number| ArtifactId(uuid::Uuid::from_u128(number)));
        let (disk, block) = (open(), seal(0, "four".into()));
        disk.create(one, 0).unwrap();
        assert_eq!(disk.write(one, 1, &block), Err(CopyError::Damaged));
        disk.write(one, 0, &block).unwrap();
        disk.commit(one, 4).unwrap();
        disk.create(two, 6).unwrap();
        assert_eq!(disk.create(three, 1), Err(CopyError::OverLimit(10)));

        let disk = open();
        assert_eq!((disk.used(), folder.path().read_dir().unwrap().count()), (4, 1));
        disk.create(two, 0).unwrap();
        guard.send_modify(|room| room.low = u64::MAX);
        assert_eq!(disk.write(two, 0, &block), Err(CopyError::DiskLow));
        assert_eq!(disk.create(three, 0), Err(CopyError::DiskLow));
        assert_eq!(disk.read(one, 0, 4), Ok(block));

        disk.set_aside(one).unwrap();
        let disk = open();
        assert_eq!((disk.has(one), disk.used(), disk.copies(Bound::Unbounded, 9)), (false, 4, vec![one]));
    }

    #[test]
    fn the_default_limit_follows_the_size_of_the_disk() {
        let folder = tempfile::tempdir().unwrap();
        let (sender, room) = watch::channel(DiskSpace::default());
        let open = |configured| Disk::open(folder.path().to_owned(), configured, room.clone()).unwrap();
        let (default, configured) = (open(None), open(Some(200 << 30)));
        for (total, expected) in [(0, 100), (48, 32), (96, 64), (1_000, 100)] {
            sender.send_modify(|room| room.total = total << 30);
            assert_eq!((default.bytes_max() >> 30, configured.bytes_max() >> 30), (expected, 200));
        }
    }
}
