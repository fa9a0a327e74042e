//! Decides about the uploads of checkpoints. Only the running attempt can begin or finish one.

use alloc::{boxed::Box, vec::Vec};

use crate::{
    Artifact, ArtifactContent, ArtifactDeletion, ArtifactEvent, ArtifactRejection, Rejection, State,
    decide::artifact,
    model::checkpoint::{Checkpoint, CheckpointCommand, CheckpointPart, CheckpointSubject, LATER_LINKS_MAX},
};

pub(super) fn decide(state: &State, command: &CheckpointCommand) -> Result<Vec<ArtifactEvent>, Rejection> {
    match command {
        CheckpointCommand::Begin { upload, part, session, key } => {
            let stale = Rejection::StaleAttempt { task: upload.task, token: upload.token };
            let task = state.tasks.get(&upload.task).ok_or(stale)?;
            let owner = match part.subject() {
                CheckpointSubject::Conversation => state.conversation_owner(task, session.as_deref())?,
                CheckpointSubject::Folder => state.folder_owner(task)?,
            };
            let seq = match part {
                CheckpointPart::Link(link) => link.read_seq.min(state.meta.seq),
                _ => state.meta.seq,
            };
            if part.is_later_link() && state.indexes.artifacts.later_link_count >= LATER_LINKS_MAX {
                return Err(ArtifactRejection::LinkRefused.into());
            }
            let keeps_chain = *part == CheckpointPart::Unsaved
                && state.job_of(task).is_some_and(crate::JobRecord::records_steps)
                && state.workspace_of(task).is_some_and(|workspace| state.can_move(workspace))
                && !state.chain(&owner, CheckpointSubject::Folder).is_empty();
            let checkpoint = Checkpoint {
                owner: Some(owner),
                part: if keeps_chain { CheckpointPart::Behind } else { *part },
                key: key.clone(),
                begun_seq: seq + 1,
                open_step: Some(state.path_of_task(task)?.into()),
            };
            artifact::begin(state, upload, Some(Box::new(checkpoint)))
        }
        CheckpointCommand::Rewrap { id, key } => {
            let file = state.artifacts.get(id).filter(|file| file.checkpoint.is_some());
            Ok(Vec::from_iter(file.map(|_| ArtifactEvent::Rewrapped { id: *id, key: Box::new(key.clone()) })))
        }
    }
}

/// Deletes the files that a finished upload replaces: the one in its slot, and those that build on that one.
pub(super) fn replace(
    state: &State,
    file: &Artifact,
    new: &Checkpoint,
    content: &ArtifactContent,
) -> Result<Vec<ArtifactEvent>, ArtifactRejection> {
    let owner = new.owner.as_ref().ok_or(ArtifactRejection::Superseded(file.id()))?;
    state.check_session(owner, file.upload.task)?;
    let stored = state.checkpoint_files(owner, new.part.subject());
    let (kept, replaced): (Vec<_>, Vec<_>) = stored
        .iter()
        .copied()
        .partition(|(_, known)| known.part.slot() < new.part.slot() && new.part != CheckpointPart::Unsaved);
    // A client repeats an upload whose answer was lost. Two other uploads that began together have no known order.
    let is_overtaken = stored.iter().any(|(file, known)| {
        let is_repeated = file.content.as_ref().is_some_and(|own| own.sha256 == content.sha256);
        known.begun_seq > new.begun_seq || (known.begun_seq == new.begun_seq && !is_repeated)
    });
    let fits = match new.part {
        CheckpointPart::Link(link) => {
            kept.len() == usize::from(link.position)
                && kept.iter().all(|(file, known)| known.part.is_link() && file.seq < new.begun_seq)
        }
        CheckpointPart::Behind => true,
        _ => kept.iter().all(|(_, known)| !known.part.is_link()),
    };
    if is_overtaken || !fits {
        // A client repeats a superseded upload unchanged, which cannot help a link.
        return Err(if new.part.is_link() {
            ArtifactRejection::LinkRefused
        } else {
            ArtifactRejection::Superseded(file.id())
        });
    }
    // The event names the file in the upload's own slot first.
    let (own, others): (Vec<_>, Vec<_>) =
        replaced.into_iter().partition(|(_, known)| known.part.slot() == new.part.slot());
    Ok(artifact::deleted(own.into_iter().chain(others).map(|(file, _)| file), ArtifactDeletion::Replaced))
}
