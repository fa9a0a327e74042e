//! Flips single bits in stored files. The node must find the damage, and must not pass it on.

use std::{
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use openraft::{RaftSnapshotBuilder, storage::RaftStateMachine};
use orc_raft::{
    backup::{Backup, BackupError, restore},
    codec,
    error::{Chain, SnapshotError, StartError},
    store::{MANIFEST, snapshot_damage, verify_snapshot, verify_snapshot_content},
};
use parking_lot::Mutex;
use uuid::Uuid;

use crate::{
    node::{Node, options},
    snapshots::build,
};

/// A node whose history is in a table, and that records fatal errors instead of stopping.
struct Fixture {
    node: Node,
    fatal_errors: Arc<Mutex<Vec<String>>>,
    folder: tempfile::TempDir,
}

impl Fixture {
    async fn new() -> Fixture {
        Fixture::prepared(|_| ()).await
    }

    /// RocksDB's default options record no checksum of a table.
    async fn without_checksums(change: fn(&rocksdb::DB)) -> Fixture {
        Fixture::prepared(|state| change(&rocksdb::DB::open_default(state).unwrap())).await
    }

    async fn prepared(prepare: impl FnOnce(&Path)) -> Fixture {
        let folder = tempfile::tempdir().unwrap();
        let mut node = Node::open(folder.path()).await;
        node.add_history(0, 3).await;
        node.reader.sync().await.unwrap();
        drop(node);
        prepare(&folder.path().join("group-0/state-0"));
        let (fatal_errors, mut options) = (Arc::new(Mutex::new(Vec::new())), options(1));
        let recorder = fatal_errors.clone();
        options.fatal = Arc::new(move |fatal| recorder.lock().push(Chain(fatal).to_string()));
        Fixture { node: Node::open_with(folder.path(), options).await.unwrap(), fatal_errors, folder }
    }

    fn file(&self, database: &str, part: &str) -> PathBuf {
        largest(&self.folder.path().join("group-0").join(database), part)
    }

    async fn back_up(&self) -> Result<PathBuf, BackupError> {
        let backup = Backup::make(&self.node.reader, Uuid::nil(), 1, 0).await?;
        backup.write_into(&self.folder.path().join("backups")).await
    }

    #[track_caller]
    fn assert_stopped_by(&self, file: &Path) {
        let (errors, name) = (std::mem::take(&mut *self.fatal_errors.lock()), file.file_name().unwrap());
        assert!(errors.iter().any(|error| error.contains(name.to_str().unwrap())), "{name:?}: {errors:?}");
    }

    /// Damages a file, checks that a snapshot, a backup and the background check each find it, and repairs it.
    async fn check_found(&mut self, file: &Path, at: u64) {
        flip(file, at);
        assert!(self.node.machine.get_snapshot_builder().await.build_snapshot().await.is_err(), "byte {at}");
        self.assert_stopped_by(file);
        assert!(matches!(self.back_up().await, Err(BackupError::StateDamaged)), "byte {at}");
        self.assert_stopped_by(file);
        self.node.reader.verify_files().await;
        self.assert_stopped_by(file);
        flip(file, at);
    }
}

/// Writes a table of rows that a later table deletes. Only a compaction would read them.
fn add_deleted_rows(db: &rocksdb::DB) {
    let mut rng = fastrand::Rng::with_seed(1);
    for number in 0..100 {
        db.put([b'~', number], (0..4096).map(|_| rng.u8(..)).collect::<Vec<_>>()).unwrap();
    }
    db.flush().unwrap();
    let mut deletion = rocksdb::WriteBatch::default();
    deletion.delete_range([b'~', 0], [b'~', 100]);
    db.write(deletion).unwrap();
}

fn length(file: &Path) -> u64 {
    file.metadata().unwrap().len()
}

/// The largest file in a folder whose name contains `part`.
fn largest(folder: &Path, part: &str) -> PathBuf {
    let files = fs::read_dir(folder).unwrap().map(Result::unwrap);
    let named = files.filter(|file| file.file_name().to_string_lossy().contains(part));
    named.max_by_key(|file| file.metadata().unwrap().len()).unwrap().path()
}

/// A second call repairs the file.
fn flip(path: &Path, at: u64) {
    let (file, mut byte) = (fs::File::options().read(true).write(true).open(path).unwrap(), [0]);
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 4], at).unwrap();
}

#[tokio::test]
async fn a_damaged_header_of_a_record_neither_hangs_the_start_nor_drops_records() {
    for (database, part) in
        [("log", ".log"), ("log", "MANIFEST"), ("state-0", ".log"), ("state-0", "MANIFEST")]
    {
        let folder = tempfile::tempdir().unwrap();
        let mut node = Node::open(folder.path()).await;
        node.add_history(0, 1).await;
        node.reader.sync().await.unwrap();
        drop(node);
        let file = largest(&folder.path().join("group-0").join(database), part);
        let bytes = fs::read(&file).unwrap();
        let second = record_offsets(&bytes)[1];
        // The state may lose its newest writes.
        let count = if (database, part) == ("state-0", ".log") { 2 } else { 4 };
        for (fields, byte) in [(6..7, 5), (0..7, 131), (5..6, 0x7f), (0..7, 0)].into_iter().take(count) {
            let mut damaged = bytes.clone();
            damaged[second..][fields].fill(byte);
            fs::write(&file, damaged).unwrap();
            assert_refused(folder.path(), &file).await;
        }
    }
}

#[tokio::test]
async fn a_cut_manifest_is_refused_only_if_it_loses_a_table() {
    let mut fixture = Fixture::new().await;
    fixture.node.add_history(3, 1).await;
    // A snapshot flushes the state, so the manifest ends with a new table.
    build(&mut fixture.node).await;
    fixture.node.add_history(4, 1).await;
    fixture.node.reader.sync().await.unwrap();
    let (file, folder) = (fixture.file("state-0", "MANIFEST"), fixture.folder.path());
    drop(fixture.node);
    let bytes = fs::read(&file).unwrap();
    let offsets = record_offsets(&bytes);
    let table = offsets.windows(2).rfind(|record| record[1] - record[0] > 80).unwrap()[0];
    for kept in [3, 40] {
        fs::write(&file, &bytes[..table + kept]).unwrap();
        assert_refused(folder, &file).await;
    }
    fs::write(&file, [&bytes, &bytes[table..table + 40]].concat()).unwrap();
    Node::open(folder).await;
}

#[tokio::test]
async fn a_gap_between_two_write_ahead_logs_of_the_state_is_refused() {
    let mut fixture = Fixture::new().await;
    let (older, mut ends) = (fixture.file("state-0", ".log"), Vec::new());
    for round in 3..6 {
        fixture.node.add_history(round, 1).await;
        fixture.node.reader.sync().await.unwrap();
        ends.push(fs::read(&older).unwrap().len());
    }
    drop(fixture.node);
    let bytes = fs::read(&older).unwrap();
    fs::write(older.with_file_name("001000.log"), &bytes[ends[1]..]).unwrap();
    fs::write(&older, &bytes[..ends[0]]).unwrap();
    assert_refused(fixture.folder.path(), &older).await;
    fs::write(&older, &bytes[..ends[1]]).unwrap();
    Node::open(fixture.folder.path()).await;
}

/// The start of each record and the end of the last one, in a file of one block.
fn record_offsets(bytes: &[u8]) -> Vec<usize> {
    let next =
        |at: &usize| Some(at + 7 + usize::from(u16::from_le_bytes(*bytes.get(at + 4..)?.first_chunk()?)));
    std::iter::successors(Some(0), next).collect()
}

async fn assert_refused(folder: &Path, file: &Path) {
    let error = Node::open_with(folder, options(1)).await.err();
    assert!(
        matches!(&error, Some(StartError::LogLength { path, .. }) if path == file),
        "{file:?}: {error:?}"
    );
}

#[tokio::test]
async fn a_flipped_bit_reaches_no_snapshot_and_replaces_no_backup() {
    let mut fixture = Fixture::new().await;
    let backup = fixture.back_up().await.unwrap();
    let (table, manifest) = (fixture.file("state-0", ".sst"), fixture.file("state-0", "MANIFEST"));
    for eighth in 0..=8 {
        fixture.check_found(&table, (length(&table) - 1) * eighth / 8).await;
    }
    for at in [0, 5, 6, length(&manifest) - 1] {
        fixture.check_found(&manifest, at).await;
    }
    assert_eq!(fixture.node.reader.snapshot_folder(), None);
    assert_eq!(backup.parent().unwrap().read_dir().unwrap().count(), 1);
    restore(&backup, &fixture.folder.path().join("restored"), 1).unwrap();
}

#[tokio::test]
async fn damaged_options_reach_no_snapshot_and_no_backup() {
    const DAMAGE: &[u8] = b"damaged options";
    let mut fixture = Fixture::new().await;
    let files = |folder: &Path| fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
    let options = fixture.file("state-0", "OPTIONS");
    for file in files(options.parent().unwrap()).filter(|file| file.to_string_lossy().contains("OPTIONS")) {
        fs::write(file, DAMAGE).unwrap();
    }
    let (snapshot, backup) = (build(&mut fixture.node).await.snapshot.path, fixture.back_up().await.unwrap());
    for file in files(&snapshot).chain([backup.clone()]) {
        assert!(!fs::read(&file).unwrap().windows(DAMAGE.len()).any(|bytes| bytes == DAMAGE), "{file:?}");
    }
    verify_snapshot_content(&snapshot).unwrap();
    restore(&backup, &fixture.folder.path().join("restored"), 1).unwrap();
}

#[tokio::test]
async fn a_table_without_a_checksum_is_verified_by_its_blocks() {
    let mut fixture = Fixture::without_checksums(add_deleted_rows).await;
    let table = fixture.file("state-0", ".sst");
    fixture.check_found(&table, length(&table) / 2).await;
    fixture.back_up().await.unwrap();
}

#[tokio::test]
async fn the_background_check_finds_damage_in_the_log_and_the_snapshot() {
    let mut fixture = Fixture::new().await;
    let snapshot = build(&mut fixture.node).await.snapshot.path;
    fixture.node.reader.verify_files().await;
    assert!(fixture.fatal_errors.lock().is_empty());
    for file in [fixture.file("log", ".sst"), largest(&snapshot, "MANIFEST-"), largest(&snapshot, ".sst")] {
        flip(&file, 20);
        fixture.node.reader.verify_files().await;
        fixture.assert_stopped_by(&file);
        flip(&file, 20);
    }
}

#[tokio::test]
async fn a_snapshot_whose_manifest_was_computed_from_damaged_bytes_is_refused() {
    for mut fixture in [Fixture::new().await, Fixture::without_checksums(add_deleted_rows).await] {
        let snapshot = build(&mut fixture.node).await.snapshot.path;
        let mut manifest = verify_snapshot_content(&snapshot).unwrap();
        assert!(snapshot_damage(&snapshot).is_none(), "a verification changes no file");
        let table = largest(&snapshot, ".sst");
        flip(&table, length(&table) / 2);
        let listed = manifest.files.iter_mut().find(|file| table.ends_with(&file.name)).unwrap();
        listed.checksum = crc32c::crc32c(&fs::read(&table).unwrap());
        fs::write(snapshot.join(MANIFEST), codec::encode(&manifest)).unwrap();
        verify_snapshot(&snapshot).unwrap();
        assert!(verify_snapshot_content(&snapshot).unwrap_err().is_damage(), "the receiver refuses it");
        assert!(snapshot_damage(&snapshot).is_some(), "the sender stops");
    }
}

#[tokio::test]
async fn a_snapshot_with_an_undecodable_live_row_is_refused() {
    let mut fixture = Fixture::new().await;
    let snapshot = build(&mut fixture.node).await.snapshot.path;
    let mut manifest = verify_snapshot(&snapshot).unwrap();
    fs::remove_file(snapshot.join(MANIFEST)).unwrap();
    rocksdb::DB::open_default(&snapshot).unwrap().put("ka.key", "not a row").unwrap();
    let list = |file: fs::DirEntry| codec::ManifestFile {
        name: file.file_name().into_string().unwrap(),
        size: length(&file.path()),
        checksum: crc32c::crc32c(&fs::read(file.path()).unwrap()),
    };
    manifest.files = snapshot.read_dir().unwrap().map(Result::unwrap).map(list).collect();
    fs::write(snapshot.join(MANIFEST), codec::encode(&manifest)).unwrap();
    assert!(matches!(verify_snapshot_content(&snapshot), Err(SnapshotError::Corrupt(_))));
}
