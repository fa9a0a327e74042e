//! Makes and restores backups. A backup is one file that holds the state of a node at one log index.
//!
//! The file consists of exactly these parts:
//! 1. [`MAGIC`].
//! 2. A [`BackupManifest`] in the envelope of [`crate::codec`].
//! 3. The files of the state database, in the order in which the manifest lists them.
//! 4. A [`BackupEnd`] in an envelope, with the checksum of each file.

mod error;
mod make;
mod read;
mod restore;

pub(crate) use self::restore::UNFINISHED as RESTORING;
pub use self::{
    error::BackupError,
    make::{Backup, name_prefix, remove_unfinished},
    read::{list_files, verify},
    restore::{CopyFiles, Restored, restore, restore_with_files, restore_with_key},
};
pub use crate::codec::{BackupEnd, BackupManifest, BackupPart};

/// The first bytes of every backup file, in every version of its format.
pub const MAGIC: [u8; 12] = *b"orc backup\r\n";

/// The length of the encoded [`BackupEnd`], which depends only on the number of files.
fn end_length(files: usize) -> u64 {
    crate::codec::encode(&BackupEnd { checksums: vec![[0; 4]; files] }).len() as u64
}
