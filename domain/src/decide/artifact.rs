//! Decides about uploads, copies and deletions of artifacts and caches.

use alloc::{boxed::Box, collections::BTreeMap, vec, vec::Vec};

use crate::{
    command::rejection::Rejection,
    event::Event,
    model::{
        artifact::{
            Artifact, ArtifactCommand, ArtifactContent, ArtifactDeletion, ArtifactEvent, ArtifactId,
            ArtifactKind, ArtifactLimits, ArtifactRejection, ArtifactUpload, CacheUse,
        },
        blob::{Compressed, FinishCompressed},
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
        ArtifactCommand::Finish { id, content, limits } => finish(state, *id, content, None, *limits)?,
        ArtifactCommand::FinishCompressed(command) => finish_compressed(state, command)?,
        ArtifactCommand::Abort(id) => {
            deleted(state.artifacts.get(id).filter(|file| file.content.is_none()), ArtifactDeletion::Aborted)
        }
        ArtifactCommand::Move { id, add, remove } => moved(state, *id, *add, remove),
        ArtifactCommand::MarkMissing(blob) => {
            let stored = state.files_of_blob(*blob).filter(|file| file.content.is_some() && !file.is_lost());
            let objects = stored.filter(|file| file.nodes().is_none());
            objects.map(|file| ArtifactEvent::Moved { id: file.id(), nodes: Vec::new() }).collect()
        }
        ArtifactCommand::MarkFound(blob) => {
            let objects = state.files_of_blob(*blob).filter(|file| file.is_lost() && file.nodes().is_none());
            objects.map(|file| ArtifactEvent::Found(file.id())).collect()
        }
        ArtifactCommand::UseCache(id) => {
            let cache = state.artifacts.get(id).filter(|file| file.is_cache() && file.content.is_some());
            let used = CacheUse { seq: state.meta.seq + 1, at: state.meta.now };
            Vec::from_iter(cache.map(|_| ArtifactEvent::Used { id: *id, used }))
        }
        ArtifactCommand::MakeRoom { blob, node, bytes_left } => make_room(state, *blob, *node, *bytes_left),
        ArtifactCommand::Expire { ids, before } => {
            let files = ids.iter().filter_map(|id| state.artifacts.get(id));
            let ids =
                Vec::from_iter(files.filter(|file| state.artifact_expires(file, *before)).map(Artifact::id));
            if ids.is_empty() { Vec::new() } else { vec![ArtifactEvent::Expired(ids)] }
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
    if state.artifacts.len() - state.indexes.artifacts.later_link_count >= Artifact::COUNT_MAX {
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
        compressed: None,
        used: None,
        is_expired: false,
    };
    check_count(state, &file)?;
    let earlier = state.indexes.artifacts.uploads.get(&(upload.task, upload.kind, upload.name.clone()));
    let mut events = deleted(earlier.and_then(|id| state.artifacts.get(id)), ArtifactDeletion::Aborted);
    events.push(ArtifactEvent::Begun(Box::new(file)));
    Ok(events)
}

fn finish_compressed(state: &State, command: &FinishCompressed) -> Decided {
    let FinishCompressed { id, content, stream, limits, verified, searched_seq } = command;
    let file = state.artifacts.get(id).ok_or(ArtifactRejection::Superseded(*id))?;
    let equal = state
        .file_equal_to(file, stream, &content.place)
        .filter(|equal| *verified == Some(equal.blob()) || equal.seq > *searched_seq);
    let content = equal.and_then(|equal| equal.content.as_ref()).unwrap_or(content);
    // The owner is unknown only after the attempt has ended, and then nothing is stored.
    let owner = state.blob_owner(file.upload.task).unwrap_or_default();
    let compressed = Compressed { blob: equal.map_or(*id, Artifact::blob), stream: stream.clone(), owner };
    finish(state, *id, content, Some(Box::new(compressed)), *limits)
}

fn finish(
    state: &State,
    id: ArtifactId,
    content: &ArtifactContent,
    compressed: Option<Box<Compressed>>,
    limits: ArtifactLimits,
) -> Decided {
    let file = state.artifacts.get(&id).ok_or(ArtifactRejection::Superseded(id))?;
    if file.content.is_some() {
        return Ok(Vec::new());
    }
    check_attempt(state, &file.upload)?;
    check_count(state, file)?;
    let plain_limits = if compressed.is_some() { limits.before_compression() } else { limits };
    let (room, too_large) = state.artifact_room(file, plain_limits);
    if content.bytes > room {
        return Err(too_large.into());
    }
    let earlier = state.artifact_named_like(file);
    // A delayed duplicate of an upload must not void the id that the worker has already received.
    let is_same = |earlier: &Artifact| {
        earlier.upload.token == file.upload.token
            && earlier.content.as_ref().is_some_and(|stored| stored.sha256 == content.sha256)
            && compressed
                .as_ref()
                .is_none_or(|new| earlier.compressed.as_ref().is_some_and(|old| old.stream == new.stream))
    };
    if file.checkpoint.is_none() && earlier.is_some_and(is_same) {
        return Ok(deleted([file], ArtifactDeletion::Aborted));
    }
    let mut events = match &file.checkpoint {
        Some(checkpoint) => super::checkpoint::replace(state, file, checkpoint, content)?,
        None => deleted(earlier, ArtifactDeletion::Replaced),
    };
    let (at, seq) = (state.meta.now, state.meta.seq + 1);
    let stored = Artifact { at, seq, content: Some(content.clone()), compressed, ..file.clone() };
    if file.is_cache() {
        events.extend(evict(state, &stored, earlier, limits.caches)?);
    }
    events.push(ArtifactEvent::Stored(Box::new(stored)));
    Ok(events)
}

fn check_attempt(state: &State, upload: &ArtifactUpload) -> Result<(), Rejection> {
    let (task, token) = (upload.task, upload.token);
    let is_current = state.tasks.get(&task).is_some_and(|task| task.is_current(token));
    if is_current { Ok(()) } else { Err(Rejection::StaleAttempt { task, token }) }
}

fn check_count(state: &State, file: &Artifact) -> Result<(), ArtifactRejection> {
    let count = state
        .indexes
        .artifacts
        .counted_with(file)
        .map_or(0, |files| files.by_age.len() - files.later_link_count);
    let is_added = file.is_of_run() && state.artifact_named_like(file).is_none();
    if is_added && count >= Artifact::PER_RUN_MAX { Err(ArtifactRejection::TooManyInRun) } else { Ok(()) }
}

/// Evicts caches until `new` is allowed, and the blobs of all caches have at most `bytes_max` bytes.
/// Only a shared cache evicts a protected one.
fn evict(state: &State, new: &Artifact, replaced: Option<&Artifact>, bytes_max: u64) -> Decided {
    if new.blob_bytes() > bytes_max {
        return Err(ArtifactRejection::CacheTooLarge(bytes_max).into());
    }
    let (index, mut caches_left) = (&state.indexes.artifacts, BTreeMap::new());
    let mut release = |cache: &Artifact| {
        let left = caches_left.entry(cache.blob()).or_insert(index.cache_blobs[&cache.blob()]);
        *left -= 1;
        if *left == 0 && cache.blob() != new.blob() { cache.blob_bytes() } else { 0 }
    };
    let added = if index.cache_blobs.contains_key(&new.blob()) { 0 } else { new.blob_bytes() };
    let mut bytes = index.cache_blob_bytes + added - replaced.map_or(0, &mut release);
    let count = index.caches.by_age.len() - usize::from(replaced.is_some());
    let mut others = state.eviction_order().filter(|cache| replaced.is_none_or(|old| old.id() != cache.id()));
    let mut evicted = Vec::new();
    while (bytes > bytes_max || count - evicted.len() >= Artifact::CACHES_MAX)
        && let Some(cache) = others.next()
    {
        if !new.scope.is_shared() && state.is_protected_cache(cache) {
            return Err(ArtifactRejection::CachesProtected.into());
        }
        bytes -= release(cache);
        evicted.push(cache);
    }
    Ok(deleted(evicted, ArtifactDeletion::Evicted))
}

fn make_room(state: &State, blob: ArtifactId, node: NodeId, bytes_left: u64) -> Vec<ArtifactEvent> {
    let (blobs, mut evicted) = (state.evictable_blobs(blob, node), Vec::new());
    let mut bytes: u64 = blobs.iter().map(|(_, size)| size).sum();
    for (other, size) in blobs {
        if bytes <= bytes_left {
            break;
        }
        bytes -= size;
        evicted.extend(state.files_of_blob(other));
    }
    deleted(evicted, ArtifactDeletion::Evicted)
}

fn moved(state: &State, blob: ArtifactId, add: Option<NodeId>, remove: &[NodeId]) -> Vec<ArtifactEvent> {
    let Some(before) = state.files_of_blob(blob).find_map(Artifact::nodes) else { return Vec::new() };
    let mut nodes: Vec<NodeId> = before.iter().copied().filter(|node| !remove.contains(node)).collect();
    nodes.extend(add.filter(|node| !nodes.contains(node)));
    let files = state.files_of_blob(blob).filter(|_| nodes != before);
    files.map(|file| ArtifactEvent::Moved { id: file.id(), nodes: nodes.clone() }).collect()
}

pub(super) fn deleted<'a>(
    files: impl IntoIterator<Item = &'a Artifact>,
    cause: ArtifactDeletion,
) -> Vec<ArtifactEvent> {
    let ids: Vec<ArtifactId> = files.into_iter().map(Artifact::id).collect();
    if ids.is_empty() { Vec::new() } else { vec![ArtifactEvent::Deleted { ids, cause }] }
}
