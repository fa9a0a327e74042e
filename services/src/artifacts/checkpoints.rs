//! Translates between the API's names for the parts of a checkpoint and those of the rules.

use orc_api::{Checkpoint, UploadQuery};
use orc_domain::{Artifact, CheckpointLink, CheckpointPart, Continuation, Text};

use super::view;

/// Returns the part that an upload stores, and its session.
pub(super) fn part_of(query: &UploadQuery) -> (CheckpointPart, Option<Text>) {
    let (part, session) = match query.name.as_str() {
        "/base" => (CheckpointPart::Base, None),
        "/changes" => (CheckpointPart::Changes, None),
        "/final" => (CheckpointPart::Final, None),
        "/unsaved" => return (CheckpointPart::Unsaved, None),
        "/conversation" => (CheckpointPart::Conversation, None),
        session => (CheckpointPart::Conversation, Some(session.into())),
    };
    let link = query.chain_seq.map(|read_seq| CheckpointLink {
        subject: part.subject(),
        position: query.position.unwrap_or(0),
        read_seq,
        is_final: part == CheckpointPart::Final,
    });
    (link.map_or(part, CheckpointPart::Link), session)
}

pub fn describe(found: &Continuation<'_>) -> Checkpoint {
    let (mut answer, reference) = (Checkpoint::default(), |file: &Artifact| view::artifact(file).reference());
    [answer.conversation, answer.base, answer.changes] =
        [found.conversation, found.base, found.changes].map(|file| file.map(reference));
    answer.conversation_chain = found.conversation_chain.iter().copied().map(reference).collect();
    answer.folder_chain = found.folder_chain.iter().copied().map(reference).collect();
    (answer.interrupted, answer.chain_seq) = (found.is_interrupted, found.chain_seq);
    answer
}
