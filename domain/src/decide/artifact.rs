//! Decides about uploads, copies and deletions of artifacts and caches.

use alloc::{boxed::Box, vec, vec::Vec};

use crate::{
    command::rejection::Rejection,
    event::Event,
    model::{
        artifact::{
            Artifact, ArtifactCommand, ArtifactContent, ArtifactDeletion, ArtifactEvent, ArtifactId,
            ArtifactKind, ArtifactLimits, ArtifactRejection, ArtifactUpload,
        },
        cache::CacheScope,
        checkpoint::Checkpoint,
        ids::NodeId,
    },
    rules::Rules,
    state::State,
};

/// How long less trusted runs cannot evict a shared cache. Without an end, unused caches would block them forever.
pub(crate) const PROTECTED_FOR: core::time::Duration = core::time::Duration::from_hours(7 * 24);

type Decided = Result<Vec<ArtifactEvent>, Rejection>;

impl From<ArtifactRejection> for Rejection {
    fn from(rejection: ArtifactRejection) -> Self {
        Rejection::Artifact(rejection)
    }
}

pub(super) fn decide(state: &State, command: &ArtifactCommand) -> super::Decided {
    if state.rules() < Rules::V3 {
        return Err(ArtifactRejection::OldRules.into());
    }
    let events = match command {
        ArtifactCommand::Begin(upload) => begin(state, upload, None)?,
        ArtifactCommand::Checkpoint(command) => super::checkpoint::decide(state, command)?,
        ArtifactCommand::Finish { id, content, limits } => finish(state, *id, content, *limits)?,
        ArtifactCommand::Abort(id) => {
            deleted(state.artifacts.get(id).filter(|file| file.content.is_none()), ArtifactDeletion::Aborted)
        }
        ArtifactCommand::Move { id, add, remove } => moved(state, *id, *add, remove),
        ArtifactCommand::MarkMissing(id) => {
            let stored = state.artifacts.get(id).filter(|file| file.content.is_some() && !file.is_lost());
            let object = stored.filter(|file| file.nodes().is_none());
            Vec::from_iter(object.map(|_| ArtifactEvent::Moved { id: *id, nodes: Vec::new() }))
        }
        ArtifactCommand::MarkFound(id) => {
            let object = state.artifacts.get(id).filter(|file| file.is_lost() && file.nodes().is_none());
            Vec::from_iter(object.map(|_| ArtifactEvent::Found(*id)))
        }
        ArtifactCommand::Collect(ids) => {
            let files = ids.iter().filter_map(|id| state.artifacts.get(id));
            deleted(files.filter(|file| !state.wants_artifact(file)), ArtifactDeletion::Unused)
        }
        ArtifactCommand::Logs(command) => super::log_bundle::decide(state, command)?,
        ArtifactCommand::DeleteCache(id) => {
            let cache = state.artifacts.get(id).filter(|file| file.is_cache());
            deleted([cache.ok_or(ArtifactRejection::CacheUnknown(*id))?], ArtifactDeletion::Requested)
        }
    };
    Ok(events.into_iter().map(Event::Artifact).collect())
}

pub(super) fn begin(state: &State, upload: &ArtifactUpload, checkpoint: Option<Box<Checkpoint>>) -> Decided {
    let (run, _) = upload.task.step().ok_or(ArtifactRejection::NoStep)?;
    check_attempt(state, upload)?;
    if state.artifacts.contains(&upload.id) {
        return Ok(Vec::new());
    }
    if state.artifacts.len() >= Artifact::COUNT_MAX {
        return Err(ArtifactRejection::TooMany.into());
    }
    let top = state.enclosing_workflow_runs(run).last().ok_or(Rejection::RunNotLive { run })?;
    let (workflow, scope) = state.cache_owner(upload.task).ok_or(Rejection::RunNotLive { run })?;
    let scope = if upload.kind == ArtifactKind::Cache { scope } else { CacheScope::default() };
    let (at, seq) = (state.meta.now, state.meta.seq + 1);
    let file = Artifact {
        upload: upload.clone(),
        run: top.id,
        workflow,
        at,
        seq,
        content: None,
        scope,
        logs: None,
        checkpoint,
    };
    check_count(state, &file)?;
    let earlier = state.indexes.artifacts.uploads.get(&(upload.task, upload.kind, upload.name.clone()));
    let mut events = deleted(earlier.and_then(|id| state.artifacts.get(id)), ArtifactDeletion::Aborted);
    events.push(ArtifactEvent::Begun(Box::new(file)));
    Ok(events)
}

fn finish(state: &State, id: ArtifactId, content: &ArtifactContent, limits: ArtifactLimits) -> Decided {
    let file = state.artifacts.get(&id).ok_or(ArtifactRejection::Superseded(id))?;
    if file.content.is_some() {
        return Ok(Vec::new());
    }
    check_attempt(state, &file.upload)?;
    check_count(state, file)?;
    let (room, too_large) = state.artifact_room(file, limits);
    if content.bytes > room {
        return Err(too_large.into());
    }
    let earlier = state.artifact_named_like(file);
    // A delayed duplicate of an upload must not void the id that the worker has already received.
    let is_same = |earlier: &Artifact| {
        earlier.upload.token == file.upload.token
            && earlier.content.as_ref().is_some_and(|stored| stored.sha256 == content.sha256)
    };
    if file.checkpoint.is_none() && earlier.is_some_and(is_same) {
        return Ok(deleted([file], ArtifactDeletion::Aborted));
    }
    let mut events = match &file.checkpoint {
        Some(checkpoint) => super::checkpoint::replace(state, file, checkpoint, content)?,
        None => deleted(earlier, ArtifactDeletion::Replaced),
    };
    if file.is_cache() {
        events.extend(evict(state, file, earlier, limits.caches - content.bytes)?);
    }
    let (at, seq) = (state.meta.now, state.meta.seq + 1);
    let stored = Artifact { at, seq, content: Some(content.clone()), ..file.clone() };
    events.push(ArtifactEvent::Stored(Box::new(stored)));
    Ok(events)
}

fn check_attempt(state: &State, upload: &ArtifactUpload) -> Result<(), Rejection> {
    let (task, token) = (upload.task, upload.token);
    let is_current = state.tasks.get(&task).is_some_and(|task| task.is_current(token));
    if is_current { Ok(()) } else { Err(Rejection::StaleAttempt { task, token }) }
}

fn check_count(state: &State, file: &Artifact) -> Result<(), ArtifactRejection> {
    let count = state.indexes.artifacts.counted_with(file).map_or(0, |files| files.by_age.len());
    let is_added = file.is_of_run() && state.artifact_named_like(file).is_none();
    if is_added && count >= Artifact::PER_RUN_MAX { Err(ArtifactRejection::TooManyInRun) } else { Ok(()) }
}

/// Evicts the oldest caches until one more cache is allowed and the rest have at most `bytes_max` bytes.
/// Recent shared caches go last, and only for another shared cache.
fn evict(state: &State, new: &Artifact, replaced: Option<&Artifact>, bytes_max: u64) -> Decided {
    let caches = &state.indexes.artifacts.caches;
    let mut bytes = caches.bytes - replaced.map_or(0, Artifact::bytes);
    let mut count = caches.by_age.len() - usize::from(replaced.is_some());
    let others = caches.by_age.iter().filter(|(_, id)| replaced.is_none_or(|file| file.id() != *id));
    let is_shared = |file: &Artifact| !file.scope.is_file && file.scope.name.is_none();
    let is_protected = |file: &Artifact| {
        state.rules() >= Rules::V5 && is_shared(file) && state.meta.now.since(file.at) < PROTECTED_FOR
    };
    let others = others.filter_map(|(_, id)| state.artifacts.get(id));
    let in_order =
        others.clone().filter(|file| !is_protected(file)).chain(others.filter(|file| is_protected(file)));
    let evicted = Vec::from_iter(in_order.take_while(|file| {
        let is_full = bytes > bytes_max || count >= Artifact::CACHES_MAX;
        (bytes, count) = (bytes - file.bytes(), count - 1);
        is_full
    }));
    if !is_shared(new) && evicted.last().copied().is_some_and(is_protected) {
        return Err(ArtifactRejection::CachesProtected.into());
    }
    Ok(deleted(evicted, ArtifactDeletion::Evicted))
}

fn moved(state: &State, id: ArtifactId, add: Option<NodeId>, remove: &[NodeId]) -> Vec<ArtifactEvent> {
    let Some(before) = state.artifacts.get(&id).and_then(Artifact::nodes) else { return Vec::new() };
    let mut nodes: Vec<NodeId> = before.iter().copied().filter(|node| !remove.contains(node)).collect();
    nodes.extend(add.filter(|node| !nodes.contains(node)));
    if nodes == before { Vec::new() } else { vec![ArtifactEvent::Moved { id, nodes }] }
}

pub(super) fn deleted<'a>(
    files: impl IntoIterator<Item = &'a Artifact>,
    cause: ArtifactDeletion,
) -> Vec<ArtifactEvent> {
    let ids: Vec<ArtifactId> = files.into_iter().map(Artifact::id).collect();
    if ids.is_empty() { Vec::new() } else { vec![ArtifactEvent::Deleted { ids, cause }] }
}
