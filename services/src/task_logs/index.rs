//! An in-memory index of the log files. A file's name encodes the run or task that owns the log, and the file's
//! offsets within the log. The index also knows which lines are not in the artifact store yet.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::LazyLock,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use uuid::Uuid;

use crate::task_logs::{
    Owner,
    limits::{PLAIN_OWNER_BYTES, RATIO_MAX},
};

/// The ending of a file that is not yet part of its log.
pub(super) const PARTIAL: &str = ".partial";
/// The assumed size of a disk block. Even a short file occupies a whole block.
const DISK_BLOCK_BYTES: u64 = 4096;
/// The maximum number of logs that wait for a notice about unwritten lines.
const UNWRITTEN_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct Index {
    logs: BTreeMap<Owner, Log>,
    bytes: u64,
    unstored: BTreeSet<Owner>,
    /// The time of the last line that was deleted before it was stored.
    pub(super) deleted_unstored: Option<u64>,
    /// The number of lines of each log that could not be written, until a notice says so.
    pub(super) unwritten: BTreeMap<Owner, u64>,
    /// Whether a session has waited in vain since the writer last made progress.
    pub(super) is_stalled: bool,
}

/// The files of a log with lines that are not in the artifact store.
pub(super) struct Unstored {
    pub(super) owner: Owner,
    pub(super) files: Vec<LogFile>,
}

/// The owner, the last offset and the size of each piece that a node has stored.
pub(super) type StoredPieces = BTreeSet<(Uuid, u64, u64)>;

#[derive(Debug)]
struct Log {
    /// The log's files, oldest first.
    files: Vec<LogFile>,
    written_at: u64,
    /// The log needs no thinning until it has more counted bytes than this.
    thinning_bytes: u64,
    /// When this process last began a file of the log.
    opened_at: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LogFile {
    /// Byte offset of the file within the log.
    pub(super) start: u64,
    /// The size of the file, in bytes.
    pub(super) length: u64,
    /// The number of lines before this file that were deleted together with their files.
    pub(super) lines_before: u64,
    /// The offset of the last line, if the file is thinned or compressed.
    pub(super) stated_end: Option<u64>,
    /// The size of the lines, if the file is a compressed block.
    pub(super) text_bytes: Option<u64>,
    /// The offset up to which the lines are in the artifact store.
    pub(super) stored: u64,
    /// Whether this process appends to the file.
    pub(super) is_open: bool,
}

impl LogFile {
    pub(super) fn open_at(start: u64) -> LogFile {
        LogFile {
            start,
            length: 0,
            lines_before: 0,
            stated_end: None,
            text_bytes: None,
            stored: start,
            is_open: true,
        }
    }

    pub(super) fn is_block(&self) -> bool {
        self.text_bytes.is_some()
    }

    /// Whether both describe one file, which may have grown.
    pub(super) fn is_same(&self, other: &LogFile) -> bool {
        (self.start, self.stated_end, self.text_bytes) == (other.start, other.stated_end, other.text_bytes)
            && (self.stated_end.is_none() || self.length == other.length)
    }

    /// The size that counts towards the limits of a step and a run.
    pub(super) fn counted_bytes(&self) -> u64 {
        self.length.max(self.text_bytes.unwrap_or(0) / RATIO_MAX)
    }

    pub(super) fn end(&self) -> u64 {
        self.stated_end.unwrap_or(self.start + self.length)
    }

    pub(super) fn path(&self, folder: &Path, owner: Owner) -> PathBuf {
        let end = self.stated_end.map(|end| format!(".{end:x}")).unwrap_or_default();
        let ending = self.text_bytes.map_or_else(|| "log".to_owned(), |bytes| format!("{bytes:x}.zst"));
        folder.join(format!("{owner}.{:x}.{:x}{end}.{ending}", self.start, self.lines_before))
    }

    fn of_name(name: &str) -> Option<(Owner, LogFile)> {
        let mut parts = name.strip_suffix(".log").or_else(|| name.strip_suffix(".zst"))?.split('.');
        let (owner, start, before) = (parts.next()?, parts.next()?, parts.next()?);
        let number = |text| u64::from_str_radix(text, 16).ok();
        let file = LogFile {
            lines_before: number(before)?,
            stated_end: parts.next().and_then(number),
            text_bytes: parts.next().and_then(number),
            is_open: false,
            ..LogFile::open_at(number(start)?)
        };
        Some((owner.parse().ok()?, file))
    }

    fn cost(&self) -> u64 {
        self.length.next_multiple_of(DISK_BLOCK_BYTES)
    }
}

impl Index {
    /// Indexes the log files in a folder, and ignores all other files. Creates the folder if necessary.
    pub(super) fn open(folder: &Path) -> io::Result<Index> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        orc_runtime::exclude_other_users(folder);
        let (mut index, mut found) = (Index::default(), Vec::new());
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let Some((owner, mut file)) = entry.file_name().to_str().and_then(LogFile::of_name) else {
                if entry.file_name().to_string_lossy().ends_with(PARTIAL) {
                    fs::remove_file(entry.path())?;
                }
                continue;
            };
            let metadata = entry.metadata()?;
            file.length = metadata.len();
            let written = metadata.modified().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
            let written_at = written.map_or(0, |at| u64::try_from(at.as_millis()).unwrap_or(u64::MAX));
            found.push((owner, file, written_at));
        }
        // Of two files with the same offsets, the one with less text has the newer notice.
        found.sort_unstable_by_key(|(_, file, _)| {
            (file.start, u64::MAX - file.end(), file.text_bytes.unwrap_or(file.length), file.is_block())
        });
        for (owner, file, written_at) in found {
            // A crash can leave the files from which a thinned or compressed file was made.
            if file.end() <= index.end(owner) {
                fs::remove_file(file.path(folder, owner))?;
            } else {
                index.put(owner, file, written_at);
            }
        }
        Ok(index)
    }

    /// The files of a log, oldest first.
    pub(super) fn files(&self, owner: Owner) -> Vec<LogFile> {
        self.logs.get(&owner).map(|log| log.files.clone()).unwrap_or_default()
    }

    pub(super) fn last(&self, owner: Owner) -> Option<LogFile> {
        self.logs.get(&owner)?.files.last().copied()
    }

    /// The byte offset at which a log ends.
    pub(super) fn end(&self, owner: Owner) -> u64 {
        self.last(owner).map_or(0, |file| file.end())
    }

    /// Adds a file, or replaces the one with the same offset.
    pub(super) fn put(&mut self, owner: Owner, mut file: LogFile, written_at: u64) {
        let log = self.logs.entry(owner).or_insert_with(|| Log {
            files: Vec::new(),
            written_at,
            thinning_bytes: 0,
            opened_at: None,
        });
        self.unstored.insert(owner);
        log.written_at = log.written_at.max(written_at);
        self.bytes += file.cost();
        match log.files.binary_search_by_key(&file.start, |known| known.start) {
            Ok(place) => {
                if log.files[place].is_same(&file) {
                    file.stored = log.files[place].stored;
                }
                self.bytes -= std::mem::replace(&mut log.files[place], file).cost();
            }
            Err(place) => {
                log.opened_at = file.is_open.then_some(written_at).or(log.opened_at);
                log.files.insert(place, file);
            }
        }
    }

    /// Replaces some files of a log. Both lists are sorted.
    pub(super) fn replace(&mut self, owner: Owner, old: &[LogFile], new: &[LogFile]) {
        let Some(log) = self.logs.get_mut(&owner) else { return };
        let has =
            |files: &[LogFile], start: u64| files.binary_search_by_key(&start, |file| file.start).is_ok();
        let gone = log.files.extract_if(.., |file| has(old, file.start) && !has(new, file.start));
        self.bytes -= gone.map(|file| file.cost()).sum::<u64>();
        new.iter().for_each(|file| self.put(owner, *file, 0));
    }

    pub(super) fn opened_at(&self, owner: Owner) -> Option<u64> {
        self.logs.get(&owner)?.opened_at
    }

    pub(super) fn thinning_bytes(&self, owner: Owner) -> u64 {
        self.logs.get(&owner).map_or(0, |log| log.thinning_bytes)
    }

    pub(super) fn defer_thinning(&mut self, owner: Owner, until_bytes: u64) {
        if let Some(log) = self.logs.get_mut(&owner) {
            log.thinning_bytes = until_bytes;
        }
    }

    /// Returns up to `count` logs with new lines. Short ones come first, so that a flood does not delay them.
    pub(super) fn unstored(&self, count: usize) -> Vec<Unstored> {
        let unstored = |&owner: &Owner| {
            let files = self.logs[&owner].files.iter().filter(|file| file.stored < file.end());
            Unstored { owner, files: files.copied().collect() }
        };
        let mut logs: Vec<Unstored> = self.unstored.iter().take(count).map(unstored).collect();
        logs.sort_by_cached_key(|log| {
            log.files.iter().map(|file| file.length.min(file.end() - file.stored)).sum::<u64>()
        });
        logs
    }

    pub(super) fn has_unstored(&self) -> bool {
        !self.unstored.is_empty()
    }

    pub(super) fn oldest_unstored(&self) -> Option<u64> {
        self.unstored.iter().map(|owner| self.logs[owner].written_at).min()
    }

    /// Takes over the `stored` offsets of the files that were not replaced meanwhile.
    pub(super) fn mark_stored(&mut self, logs: &[Unstored]) {
        for Unstored { owner, files } in logs {
            let Some(log) = self.logs.get_mut(owner) else { continue };
            for file in files {
                if let Ok(place) = log.files.binary_search_by_key(&file.start, |known| known.start)
                    && log.files[place].is_same(file)
                {
                    log.files[place].stored = file.stored;
                }
            }
            if log.files.iter().all(|file| file.stored >= file.end()) {
                self.unstored.remove(owner);
            }
        }
    }

    /// Takes over the stored offsets after a restart. Logs that have expired in the store are not stored again.
    pub(super) fn resume(&mut self, pieces: &StoredPieces, expired_until: u64) {
        let mut logs = self.unstored(usize::MAX);
        for log in &mut logs {
            let (id, has_expired) = (log.owner.id(), self.logs[&log.owner].written_at <= expired_until);
            let end =
                pieces.range((id, 0, 0)..=(id, u64::MAX, u64::MAX)).next_back().map_or(0, |(_, end, _)| *end);
            for file in &mut log.files {
                if has_expired || pieces.contains(&(id, file.end(), file.length)) {
                    file.stored = file.end();
                } else if !file.is_block() {
                    file.stored = end.clamp(file.start, file.end());
                }
            }
        }
        self.mark_stored(&logs);
    }

    pub(super) fn count_unwritten(&mut self, owner: Owner, lines: u64) {
        if self.unwritten.len() < UNWRITTEN_MAX || self.unwritten.contains_key(&owner) {
            *self.unwritten.entry(owner).or_default() += lines;
        } else {
            self.deleted_unstored = Some(now_ms());
        }
    }

    /// Removes the logs whose last write is older than `before`. If the remaining logs exceed `bytes_max`,
    /// large logs and then the least recently written ones make room, until 10 % of the limit is free.
    pub(super) fn take_old(&mut self, before: u64, bytes_max: u64) -> Vec<(Owner, LogFile)> {
        let mut by_age: Vec<(u64, Owner)> =
            self.logs.iter().map(|(owner, log)| (log.written_at, *owner)).collect();
        by_age.sort_unstable();
        let room = if self.bytes > bytes_max { bytes_max / 10 * 9 } else { bytes_max };
        let mut taken = self.take_large(&by_age, room);
        for (written_at, owner) in by_age {
            if written_at >= before && self.bytes <= room {
                break;
            }
            if self.unstored.remove(&owner) {
                self.deleted_unstored = self.deleted_unstored.max(Some(written_at));
            }
            let files = self.logs.remove(&owner).map(|log| log.files).unwrap_or_default();
            self.bytes -= files.iter().map(LogFile::cost).sum::<u64>();
            taken.extend(files.into_iter().map(|file| (owner, file)));
        }
        taken
    }

    /// Keeps a few noisy runs from displacing all other logs. While large logs have more than half of the room,
    /// they lose their first files, as far as those were copied to the artifact store.
    fn take_large(&mut self, by_age: &[(u64, Owner)], room: u64) -> Vec<(Owner, LogFile)> {
        let cost = |files: &[LogFile]| files.iter().map(LogFile::cost).sum::<u64>();
        let is_large =
            |log: &Log| cost(&log.files) > PLAIN_OWNER_BYTES && log.files.iter().any(LogFile::is_block);
        let mut large_bytes: u64 =
            self.logs.values().filter(|log| is_large(log)).map(|log| cost(&log.files)).sum();
        let mut taken = Vec::new();
        for &(_, owner) in by_age {
            if self.bytes <= room || large_bytes <= room / 2 {
                break;
            }
            let Some(log) = self.logs.get_mut(&owner).filter(|log| is_large(log)) else { continue };
            let stored = log.files.iter().take_while(|file| file.stored >= file.end()).count();
            // The last file says where the log continues.
            let count = stored.min(log.files.len() - 1);
            for file in log.files.drain(..count) {
                self.bytes -= file.cost();
                large_bytes -= file.cost();
                taken.push((owner, file));
            }
        }
        taken
    }

    /// Disk usage of all files.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }
}

/// The current time in milliseconds since 1970. Changes to the system clock are ignored while the node is
/// running, because a clock jump could make all logs expire.
pub(super) fn now_ms() -> u64 {
    fn clocks() -> (Duration, Instant) {
        (SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(), Instant::now())
    }
    static BEGAN: LazyLock<(Duration, Instant)> = LazyLock::new(clocks);
    // Simulated nodes share one process, but each has its own clocks.
    let (wall, begun) = if orc_runtime::SIMULATED { clocks() } else { *BEGAN };
    u64::try_from((wall + begun.elapsed()).as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use orc_domain::{RunId, TaskId};

    fn owner(number: u128) -> Owner {
        Owner::Run(RunId(Uuid::from_u128(number)))
    }

    fn file(start: u64, length: u64) -> LogFile {
        LogFile { length, lines_before: 7, is_open: false, ..LogFile::open_at(start) }
    }

    #[test]
    fn file_names_can_be_parsed_again() {
        for owner in [owner(5), Owner::from(TaskId::Single(Uuid::from_u128(9)))] {
            let path = file(4711, 0).path(Path::new("folder"), owner);
            let name = path.file_name().and_then(|name| name.to_str()).expect("a name");
            let expected = file(4711, 0);
            assert_eq!(LogFile::of_name(name), Some((owner, expected)), "{name}");
        }
        assert_eq!(LogFile::of_name("notes.txt"), None);
        assert_eq!(LogFile::of_name("run_x.0.0.log"), None);
    }

    #[test]
    fn the_oldest_logs_make_room() {
        let mut index = Index::default();
        for number in 1..=10 {
            index.put(owner(number), file(0, 4000), u64::try_from(number).expect("small"));
        }
        index.put(owner(10), file(0, 4096), 10);
        assert_eq!(
            index.bytes(),
            10 * DISK_BLOCK_BYTES,
            "a file that grew counts once, and as a whole block"
        );
        assert_eq!(index.take_old(3, u64::MAX).len(), 2, "expired logs are removed");
        assert_eq!(index.take_old(0, 8 * DISK_BLOCK_BYTES), [], "logs within the size limit are not removed");
        let gone = index.take_old(0, 7 * DISK_BLOCK_BYTES);
        assert_eq!(gone.iter().map(|(owner, _)| *owner).collect::<Vec<_>>(), [owner(3), owner(4)]);
        assert_eq!(
            (index.bytes(), index.end(owner(4)), index.end(owner(5))),
            (6 * DISK_BLOCK_BYTES, 0, 4000)
        );
    }

    #[test]
    fn noisy_runs_do_not_displace_an_older_small_log() {
        let mut index = Index::default();
        index.put(owner(0), file(0, 4000), 0);
        for (number, stored_mib) in [(1_u32, 5), (2, 40), (3, 40)] {
            for mib in 0..40 {
                let block = LogFile { text_bytes: Some(1 << 20), ..file(mib << 20, 1 << 20) };
                let stored = if mib < stored_mib { block.end() } else { block.start };
                index.put(owner(number.into()), LogFile { stored, ..block }, number.into());
            }
        }
        assert_eq!(index.take_old(0, 121 << 20), []);
        assert_eq!(index.take_old(0, 100 << 20).len(), 44);
        assert_eq!([0, 1, 2, 3].map(|number| index.files(owner(number)).len()), [1, 35, 1, 40]);
        assert_eq!((index.bytes(), index.deleted_unstored), ((76 << 20) + DISK_BLOCK_BYTES, None));
    }

    #[test]
    fn a_log_that_is_thinned_during_its_upload_is_stored_again() {
        let mut index = Index::default();
        for number in [1, 2] {
            index.put(owner(number), file(0, 10), 1);
        }
        let mut logs = index.unstored(9);
        logs.iter_mut().for_each(|log| log.files[0].stored = 10);
        index.replace(owner(1), &[file(0, 10)], &[LogFile { stated_end: Some(10), ..file(0, 5) }]);
        index.mark_stored(&logs);
        let left: Vec<_> = index.unstored(9).iter().map(|log| (log.owner, log.files[0].stored)).collect();
        assert_eq!(left, [(owner(1), 0)]);
    }

    #[test]
    fn a_restart_stores_only_the_blocks_that_the_store_lacks() {
        let (mut index, id) = (Index::default(), owner(1).id());
        let block = |start| LogFile { stated_end: Some(start + 50), text_bytes: Some(50), ..file(start, 9) };
        for file in [block(0), block(100), file(200, 50)] {
            index.put(owner(1), file, 1);
        }
        index.resume(&[(id, 50, 20), (id, 150, 9), (id, 230, 30)].into(), 0);
        assert_eq!(index.unstored(9)[0].files, [block(0), LogFile { stored: 230, ..file(200, 50) }]);
    }
}
