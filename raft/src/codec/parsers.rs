//! Entry points for the parsers that read data from peers or from disk. Tests and fuzzers call these
//! functions with arbitrary bytes.

use bytes::Bytes;

use super::*;
use crate::{
    transport::{
        frame::Frame,
        message::{Request, Response, split_proposals},
    },
    types::Batch,
};

/// Parses the bytes as frames of a connection.
pub async fn frames(mut bytes: &[u8]) {
    while let Ok(frame) = Frame::read(&mut bytes).await {
        message(&frame.body);
    }
}

/// Parses the bytes as the body of a frame.
pub fn message(bytes: &[u8]) {
    let _ = decode_message::<Request>(bytes);
    let _ = decode_message::<Response>(bytes);
    let _ = split_proposals(Bytes::copy_from_slice(bytes));
}

/// Parses the bytes as the content of a log entry.
pub fn batch(bytes: &[u8]) {
    let _ = decode_message::<Proposal>(bytes);
    let _ = Batch::from_bytes(Bytes::copy_from_slice(bytes)).unpack();
}

/// Parses the bytes as a row of the log or the state. The row's body is also parsed without its envelope, so
/// that the decoder is exercised even if the checksum is wrong.
pub fn row(bytes: &[u8]) {
    let Some((header, body)) = bytes.split_first_chunk::<HEADER>() else { return };
    let kind = header[0];
    macro_rules! rows {
        ($($type:ty),+) => {
            $(if kind == <$type>::KIND as u8 {
                let _ = decode::<$type>(bytes);
                let _ = decode_body::<$type>(body);
            })+
        };
    }
    rows!(
        LogRecord,
        VoteRow,
        Place,
        Position,
        Meta,
        Run,
        Task,
        Component,
        KeyRecord,
        VersionRecord,
        Definition
    );
    rows!(orc_domain::Workspace, orc_domain::SchedulerRow, orc_domain::Environment, orc_domain::Grantee);
    rows!(AccessSettings, AccessToken, StoredSecret, Repository, orc_domain::SealedSetting);
    rows!(EventRow, AnswerRow, Manifest, Owner, ForEachItems, DeadTask, Workflow, WorkflowVersion, Schedule);
    rows!(CommitStatus, DeliveryLog, Intake, orc_domain::Head, orc_domain::WorkItem);
    rows!(orc_domain::Account, orc_domain::Cost, orc_domain::MicroUsd, orc_domain::Guess);
    rows!(orc_domain::JournalEntry, orc_domain::JournalUsers);
    rows!(
        CachedOutput,
        Snapshot,
        SavedKey,
        QueuedMessage,
        DeadMessage,
        BackupManifest,
        BackupEnd,
        Gone,
        DebouncedRun,
        Artifact,
        ArtifactHold,
        RunLabels
    );
}
