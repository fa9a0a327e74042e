//! Flips single bits in stored files. The node must find the damage, and must not pass it on.

use std::{
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use orc_raft::error::StartError;

use crate::node::{Node, options};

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
async fn a_flipped_kind_of_record_does_not_hang_the_start() {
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
        let second_record = 7 + u64::from(u16::from_le_bytes([bytes[4], bytes[5]]));
        flip(&file, second_record + 6);
        let error = Node::open_with(folder.path(), options(1)).await.err();
        assert!(matches!(&error, Some(StartError::LogLength { path, .. }) if *path == file), "{error:?}");
    }
}
