//! Decides about the bundles in which nodes store task logs.

use alloc::{boxed::Box, vec, vec::Vec};
use uuid::Uuid;

use crate::{
    model::{
        artifact::{Artifact, ArtifactEvent, ArtifactId, ArtifactKind, ArtifactRejection, ArtifactUpload},
        ids::{NodeId, RunId, TaskId, Timestamp, Token},
        log_bundle::{LogBundle, LogCommand, LogExpiry, LogPiece, LogSource, LogsChanged, StoreLogs},
    },
    rules::Rules,
    state::State,
};

pub(super) fn decide(state: &State, command: &LogCommand) -> Result<Vec<ArtifactEvent>, ArtifactRejection> {
    if state.rules() < Rules::V5 {
        return Err(ArtifactRejection::OldRules);
    }
    let changed = match command {
        LogCommand::Open { id, .. } if state.artifacts.contains(id) => LogsChanged::default(),
        LogCommand::Open { id, source, since } => {
            let earlier =
                state.log_bundles().find(|(file, bundle)| file.content.is_none() && bundle.source == *source);
            let since = earlier.map_or(*since, |(_, bundle)| bundle.since.min(*since));
            let deleted = Vec::from_iter(earlier.map(|(file, _)| file.id()));
            LogsChanged { put: vec![open_row(state, *id, *source, since)], deleted }
        }
        LogCommand::Store(logs) => store(state, logs)?,
        LogCommand::Close(id) => {
            LogsChanged { put: Vec::new(), deleted: Vec::from_iter(open_bundle(state, id).map(|_| *id)) }
        }
        LogCommand::Expire(expiry) => expire(state, *expiry),
    };
    Ok(if changed == LogsChanged::default() { Vec::new() } else { vec![ArtifactEvent::Logs(changed.into())] })
}

fn store(state: &State, logs: &StoreLogs) -> Result<LogsChanged, ArtifactRejection> {
    let open = open_bundle(state, &logs.id).ok_or(ArtifactRejection::Superseded(logs.id))?;
    let merged = || logs.merged.iter().filter_map(|id| state.artifacts.get(id)?.logs.as_deref());
    let mut bundle = LogBundle {
        source: open.source,
        since: merged().map(|bundle| bundle.since).min().unwrap_or(open.since),
        until: merged().map(|bundle| bundle.until).max().unwrap_or(state.meta.now),
        pieces: logs.pieces.clone(),
    };
    bundle.pieces.sort_unstable();
    let mut changed = match logs.merged.is_empty() {
        true => drop_covered_pieces(state, &bundle),
        false => LogsChanged { put: Vec::new(), deleted: logs.merged.clone() },
    };
    changed.put.push(Artifact { content: Some(logs.content.clone()), ..row(state, logs.id, bundle) });
    changed.put.push(open_row(state, logs.next, open.source, logs.complete_until.unwrap_or(open.since)));
    Ok(changed)
}

/// A node stores a log again after it has shortened it. The limit of a run therefore holds in the store too.
fn drop_covered_pieces(state: &State, new: &LogBundle) -> LogsChanged {
    let extend = |end: u64, piece: &LogPiece| if piece.start <= end { end.max(piece.end) } else { end };
    let earliest = new.pieces.iter().map(|piece| piece.start).min().unwrap_or(u64::MAX);
    let is_covered =
        |old: &LogPiece| old.start >= earliest && new.pieces_of(old.owner).fold(old.start, extend) >= old.end;
    let mut changed = LogsChanged::default();
    for (file, bundle) in state.log_bundles().filter(|(_, bundle)| bundle.source.node == new.source.node) {
        if bundle.pieces.iter().any(is_covered) {
            let mut rest = bundle.clone();
            rest.pieces.retain(|piece| !is_covered(piece));
            match rest.pieces.is_empty() {
                true => changed.deleted.push(file.id()),
                false => changed.put.push(Artifact { logs: Some(Box::new(rest)), ..file.clone() }),
            }
        }
    }
    changed
}

fn expire(state: &State, expiry: LogExpiry) -> LogsChanged {
    let expired = state.expired_log_bundles(expiry);
    let Some(until) = expired.iter().map(|(until, _)| *until).chain(expiry.unstored_until).max() else {
        return LogsChanged::default();
    };
    let until = open_bundle(state, &LogBundle::EXPIRED).map_or(until, |earlier| earlier.until.max(until));
    let source = LogSource { node: NodeId(0), disk: 0 };
    let all = LogBundle { source, since: Timestamp(0), until, pieces: Vec::new() };
    let deleted = expired.into_iter().map(|(_, id)| id).collect();
    LogsChanged { put: vec![row(state, LogBundle::EXPIRED, all)], deleted }
}

fn open_bundle<'a>(state: &'a State, id: &ArtifactId) -> Option<&'a LogBundle> {
    state.artifacts.get(id).filter(|file| file.content.is_none())?.logs.as_deref()
}

fn open_row(state: &State, id: ArtifactId, source: LogSource, since: Timestamp) -> Artifact {
    let until = state.meta.now + LogBundle::OPEN_FOR;
    row(state, id, LogBundle { source, since, until, pieces: Vec::new() })
}

/// A bundle belongs to no run or task, so these ids are nil.
fn row(state: &State, id: ArtifactId, bundle: LogBundle) -> Artifact {
    let (kind, task) = (ArtifactKind::Logs, TaskId::Single(Uuid::nil()));
    Artifact {
        upload: ArtifactUpload { id, kind, name: "".into(), task, token: Token(0), step: "".into() },
        run: RunId(Uuid::nil()),
        workflow: "".into(),
        at: state.meta.now,
        seq: state.meta.seq + 1,
        content: None,
        scope: Default::default(),
        logs: Some(Box::new(bundle)),
        checkpoint: None,
        compressed: None,
        used: None,
        is_expired: false,
    }
}
