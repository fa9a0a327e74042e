//! Encodes stored values. Each value is bincode inside an envelope that holds its kind, version, length and
//! CRC32C. No other file uses bincode directly.
//!
//! Released bytes never change. An enum gains variants at its end, and a struct gains numbered fields through
//! `domain/src/stored/`. See decision 056.

mod backup;
mod batch;
#[cfg(test)]
mod damaged_input;
#[cfg(test)]
mod golden;
mod mirror;
#[cfg(any(test, feature = "fuzzing"))]
pub mod parsers;

use bincode::config::{Configuration, Limit, LittleEndian, Varint};
use orc_domain::{
    AccessSettings, AccessToken, Artifact, ArtifactHold, CachedOutput, CommitStatus, Component, DeadMessage,
    DeadTask, DebouncedRun, Definition, DeliveryLog, Environment, ForEachItems, Intake, KeyRecord, Meta,
    Proposal, QueuedMessage, Repository, Run, RunLabels, SavedKey, Schedule, SchedulerRow, Snapshot,
    StoredSecret, Task, VersionRecord, Workflow, WorkflowVersion, Workspace,
};
use serde::{Serialize, de::DeserializeOwned};

pub use backup::{BackupEnd, BackupManifest, BackupPart};
pub use batch::{BATCH_BYTES_MAX, BATCH_COUNT_MAX, BatchError, PROPOSAL_BYTES_MAX, Unpacked};
pub use mirror::{
    AnswerRow, EventRow, Gone, LogRecord, Manifest, ManifestFile, Owner, Place, Position, VoteRow,
};

/// The kind of a stored value. The numbers are written to disk and must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    LogRecord = 1,
    Vote = 2,
    /// The log id of the last purged or committed entry.
    Place = 3,
    /// The log position that the state database has reached, and the hash of its rows.
    Position = 4,
    /// The parts of the state that belong to no table.
    Meta = 5,
    Run = 6,
    Task = 7,
    Component = 8,
    Key = 9,
    /// An old version of a state key.
    Version = 10,
    Definition = 11,
    /// Consecutive events.
    Events = 12,
    /// Consecutive answers to idempotent requests.
    Answers = 13,
    /// The list of files in a snapshot folder.
    Manifest = 14,
    /// The random id (incarnation) of the data folder that a log belongs to.
    Owner = 15,
    /// Items of a `foreach`.
    ForEachItems = 16,
    /// A task on the dead-letter list.
    Dead = 17,
    Workflow = 18,
    WorkflowVersion = 19,
    Schedule = 20,
    /// The output of a step, cached for later runs.
    Output = 21,
    /// A named snapshot of the state keys.
    Snapshot = 22,
    /// A state key as it was when a named snapshot was made.
    Saved = 23,
    Message = 24,
    /// A durable message on the dead-letter list.
    DeadMessage = 25,
    /// The beginning of a backup file.
    Backup = 26,
    /// The end of a backup file.
    BackupEnd = 27,
    /// Nodes that were removed from the cluster.
    Gone = 28,
    /// The labels of a workflow's runs.
    RunLabels = 29,
    Workspace = 36,
    Scheduler = 37,
    /// A run that a trigger holds back.
    DebouncedRun = 40,
    Artifact = 50,
    ArtifactHold = 51,
    AccessSettings = 60,
    /// A token, browser session or invitation.
    Token = 61,
    Secret = 62,
    SealedSetting = 65,
    Grantee = 66,
    Repository = 70,
    Environment = 71,
    DeliveryLog = 74,
    Intake = 75,
    Head = 76,
    CommitStatus = 79,
    WorkItem = 80,
    JournalEntry = 81,
    JournalUsers = 82,
    Account = 90,
    Cost = 91,
    RunCost = 92,
    Guess = 93,
}

#[derive(Debug, thiserror::Error)]
#[error("a stored {what:?} is damaged")]
pub struct Corrupt {
    pub what: Kind,
    #[source]
    pub why: Why,
}

#[derive(Debug, thiserror::Error)]
pub enum Why {
    #[error("only {0} bytes")]
    Short(usize),
    #[error("it is of kind {0}")]
    Kind(u8),
    /// The value was written by a newer program, or is damaged.
    #[error("version {0} is not known here")]
    Version(u8),
    #[error("{found} bytes instead of {expected}")]
    Length { expected: usize, found: usize },
    #[error("checksum {found:08x} instead of {expected:08x}")]
    Checksum { expected: u32, found: u32 },
    #[error("the body cannot be decoded")]
    Body(#[source] bincode::error::DecodeError),
    /// A log entry is stored under the wrong index, or has a lower term than the entry before it.
    #[error("it is of index {found} instead of {expected}, or its term falls")]
    Misplaced { expected: u64, found: u64 },
    #[error("its rules are version {0}, which a newer program knows: start that one")]
    Rules(u32),
    /// Some bytes are missing, or some are left over.
    #[error("the parts do not add up")]
    Parts,
}

pub trait Stored: Serialize + DeserializeOwned {
    const KIND: Kind;
}

macro_rules! stored {
    ($($type:ty => $kind:ident),* $(,)?) => { $(impl Stored for $type { const KIND: Kind = Kind::$kind; })* };
}

stored! {
    LogRecord => LogRecord, VoteRow => Vote, Place => Place, Position => Position, Meta => Meta, Run => Run, Task => Task,
    Component => Component, KeyRecord => Key, VersionRecord => Version, Definition => Definition, EventRow => Events,
    AnswerRow => Answers, Manifest => Manifest, Owner => Owner, ForEachItems => ForEachItems, DeadTask => Dead,
    Workflow => Workflow, WorkflowVersion => WorkflowVersion, Schedule => Schedule,
    CachedOutput => Output, Snapshot => Snapshot, SavedKey => Saved, QueuedMessage => Message,
    DeadMessage => DeadMessage, Workspace => Workspace, SchedulerRow => Scheduler,
    DeliveryLog => DeliveryLog, Intake => Intake, CommitStatus => CommitStatus,
    orc_domain::Account => Account, orc_domain::Cost => Cost, orc_domain::MicroUsd => RunCost,
    orc_domain::Guess => Guess, orc_domain::WorkItem => WorkItem,
    orc_domain::JournalEntry => JournalEntry, orc_domain::JournalUsers => JournalUsers,
    BackupManifest => Backup, BackupEnd => BackupEnd, Gone => Gone, RunLabels => RunLabels,
    DebouncedRun => DebouncedRun, Artifact => Artifact, ArtifactHold => ArtifactHold,
    AccessSettings => AccessSettings, AccessToken => Token, StoredSecret => Secret, Repository => Repository,
    orc_domain::SealedSetting => SealedSetting, orc_domain::Grantee => Grantee,
    Environment => Environment, orc_domain::Head => Head,
}

/// The size limit for decoding, which no valid value reaches. bincode allocates memory for a declared length
/// before it reads the data. Without this limit, a message of nine bytes could exhaust the memory of a node.
const DECODED_MAX: usize = 1 << 30;
const CONFIG: Configuration<LittleEndian, Varint, Limit<DECODED_MAX>> =
    bincode::config::standard().with_limit::<DECODED_MAX>();
/// The version in every envelope.
const VERSION: u8 = 1;
/// Length of the envelope in front of the body, in bytes.
pub(crate) const HEADER: usize = 10;
/// Length of the part of the envelope that the checksum covers.
const CHECKED: usize = 6;

struct Appender<'a>(&'a mut Vec<u8>);

impl bincode::enc::write::Writer for Appender<'_> {
    // Most writes have one byte, which needs no call of `memcpy` once its length is known.
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), bincode::error::EncodeError> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

pub fn encode<T: Stored>(value: &T) -> Vec<u8> {
    let mut out = Vec::with_capacity(128);
    encode_into(value, &mut out);
    out
}

/// Replaces the content of `out`, so that callers can reuse the buffer.
pub fn encode_into<T: Stored>(value: &T, out: &mut Vec<u8>) {
    out.clear();
    out.extend_from_slice(&[0; HEADER]);
    encode_body(value, out);
    let length = u32::try_from(out.len() - HEADER).expect("limits keep stored values below 4 GiB");
    out[0] = T::KIND as u8;
    out[1] = VERSION;
    out[2..CHECKED].copy_from_slice(&length.to_be_bytes());
    let checksum = checksum(out);
    out[CHECKED..HEADER].copy_from_slice(&checksum.to_be_bytes());
}

/// Reads the length of the body from the envelope.
pub(crate) fn length_after(header: &[u8; HEADER]) -> u32 {
    u32::from_be_bytes([header[2], header[3], header[4], header[5]])
}

pub fn decode<T: Stored>(bytes: &[u8]) -> Result<T, Corrupt> {
    open::<T>(bytes).map_err(|why| Corrupt { what: T::KIND, why })
}

fn open<T: Stored>(bytes: &[u8]) -> Result<T, Why> {
    let Some((header, body)) = bytes.split_first_chunk::<HEADER>() else {
        return Err(Why::Short(bytes.len()));
    };
    let [kind, version, l0, l1, l2, l3, c0, c1, c2, c3] = *header;
    let expected = u32::from_be_bytes([l0, l1, l2, l3]) as usize;
    if expected != body.len() {
        return Err(Why::Length { expected, found: body.len() });
    }
    let (expected, found) = (u32::from_be_bytes([c0, c1, c2, c3]), checksum(bytes));
    if expected != found {
        return Err(Why::Checksum { expected, found });
    }
    if kind != T::KIND as u8 {
        return Err(Why::Kind(kind));
    }
    if version == VERSION { decode_body(body) } else { Err(Why::Version(version)) }
}

/// The checksum covers all bytes except the checksum field itself.
fn checksum(bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&bytes[..CHECKED]), &bytes[HEADER..])
}

fn encode_body<T: Serialize>(value: &T, out: &mut Vec<u8>) {
    bincode::serde::encode_into_writer(value, Appender(out), CONFIG)
        .expect("every stored type can be encoded");
}

fn decode_body<T: DeserializeOwned>(body: &[u8]) -> Result<T, Why> {
    let (value, read) = bincode::serde::decode_from_slice(body, CONFIG).map_err(Why::Body)?;
    if read == body.len() { Ok(value) } else { Err(Why::Parts) }
}

/// Encodes a message between nodes, which has no envelope.
pub fn encode_message<T: Serialize>(value: &T) -> Vec<u8> {
    let mut out = Vec::with_capacity(512);
    encode_body(value, &mut out);
    out
}

pub fn decode_message<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Why> {
    decode_body(bytes)
}

/// Encodes a proposal for use in a [`Batch`](crate::types::Batch).
pub fn encode_proposal(proposal: &Proposal) -> bytes::Bytes {
    encode_message(proposal).into()
}
