//! Compressed files: sharing of blobs, eviction by last use and for room, and expiry.

use crate::{
    ArtifactKind::{Artifact as Output, Cache as FileCache},
    tests::{
        trust::{connected, script, start},
        *,
    },
};

pub(super) const LIMITS: ArtifactLimits = ArtifactLimits { file: 1_000, run: 100_000, caches: 100 };
pub(super) const MAIN: u128 = 1;
pub(super) const MAIN_AGAIN: u128 = 2;
pub(super) const FORK: u128 = 3;
const BRANCH: u128 = 4;
pub(super) const FILE: u128 = 5;

pub(super) fn id(number: u128) -> ArtifactId {
    ArtifactId(Uuid::from_u128(number))
}

/// A cluster in which each of the five runs has a running attempt.
pub(super) fn running() -> Cluster {
    let mut cluster = connected(Grants::default());
    for (run, trust) in
        [(MAIN, Trust::Trusted), (MAIN_AGAIN, Trust::Trusted), (FORK, Trust::Fork), (BRANCH, Trust::Branch)]
    {
        start(&mut cluster, run, trust, script());
    }
    cluster.start_run(FILE, vec![script()]);
    cluster
}

pub(super) fn begin(cluster: &mut Cluster, run: u128, number: u128, kind: ArtifactKind, name: &str) {
    let (task, name, step) = (step_task(run, 0), name.into(), "build".into());
    let upload = ArtifactUpload { id: id(number), kind, name, task, token: cluster.token(task), step };
    cluster.ok(Command::Artifact(ArtifactCommand::Begin(upload.into())));
}

/// Blobs of one size are equal, and every earlier blob counts as intact.
pub(super) fn finish(number: u128, size: u8) -> FinishCompressed {
    let (sha256, bytes, place) = ([size; 32], u64::from(size), ArtifactPlace::Nodes(vec![NodeId(1)]));
    let content = ArtifactContent { sha256, bytes: 5 * bytes, place };
    let stream = ZstdStream { sha256, bytes, frames: vec![FrameStart { plain: 5, stored: 1 }] };
    FinishCompressed { id: id(number), content, stream, limits: LIMITS, verified: None, searched_seq: 0 }
}

fn put(cluster: &mut Cluster, run: u128, number: u128, kind: ArtifactKind, size: u8) {
    begin(cluster, run, number, kind, &number.to_string());
    cluster.ok(Command::Artifact(ArtifactCommand::FinishCompressed(finish(number, size).into())));
}

fn file(cluster: &Cluster, number: u128) -> &Artifact {
    cluster.state.artifacts.get(&id(number)).expect("the file exists")
}

fn caches(cluster: &Cluster) -> Vec<u128> {
    cluster.state.caches().iter().map(|cache| cache.id().0.as_u128()).collect()
}

#[test]
fn only_files_of_one_repository_and_scope_share_a_blob() {
    let mut cluster = running();
    for (run, blob) in [(MAIN, MAIN), (MAIN_AGAIN, MAIN), (FORK, FORK), (BRANCH, BRANCH), (FILE, FILE)] {
        put(&mut cluster, run, run, Output, 9);
        assert_eq!(file(&cluster, run).blob(), id(blob));
    }
}

#[test]
fn an_unverified_or_lost_blob_is_not_shared() {
    let mut cluster = running();
    for (number, verified, is_lost, blob) in
        [(1, None, false, 1), (2, None, false, 2), (3, Some(id(2)), false, 2), (4, Some(id(2)), true, 4)]
    {
        begin(&mut cluster, MAIN, number, Output, &number.to_string());
        let command =
            FinishCompressed { verified, searched_seq: cluster.state.meta.seq, ..finish(number, 9) };
        if is_lost {
            cluster.ok(Command::Artifact(ArtifactCommand::Move {
                id: id(2),
                add: None,
                remove: vec![NodeId(1)],
            }));
            assert!(file(&cluster, 3).is_lost());
        }
        cluster.ok(Command::Artifact(ArtifactCommand::FinishCompressed(command.into())));
        assert_eq!(file(&cluster, number).blob(), id(blob));
    }
}

#[test]
fn a_used_cache_outlasts_newer_ones_and_a_shared_blob_counts_once() {
    let mut cluster = running();
    for (number, size) in [(1, 30), (2, 31), (3, 32), (4, 32)] {
        put(&mut cluster, MAIN, number, FileCache, size);
    }
    assert!(cluster.state.should_record_hit(file(&cluster, 1)));
    cluster.ok(Command::Artifact(ArtifactCommand::UseCache(id(1))));
    assert!(!cluster.state.should_record_hit(file(&cluster, 1)));
    put(&mut cluster, MAIN, 5, FileCache, 33);
    assert_eq!(caches(&cluster), [1, 3, 4, 5]);
    assert_eq!(cluster.state.artifact_totals()[1], (4, 30 + 32 + 33));
    put(&mut cluster, MAIN, 6, FileCache, 34);
    assert_eq!(caches(&cluster), [1, 5, 6]);
}

#[test]
fn a_full_node_evicts_no_protected_cache_for_a_fork() {
    for (run, kind, node, bytes_left, expected) in [
        (FORK, Output, 1, 0, &[1, 2, 3][..]),
        (BRANCH, FileCache, 1, 0, &[1, 2, 3]),
        (BRANCH, Output, 1, 12, &[1, 3]),
        (MAIN, FileCache, 1, 0, &[1]),
        (MAIN, Output, 2, 0, &[1, 2, 3, 4]),
    ] {
        let mut cluster = running();
        for (owner, number, size) in [(MAIN, 1, 10), (MAIN, 2, 11), (MAIN, 3, 12), (FORK, 4, 13)] {
            put(&mut cluster, owner, number, FileCache, size);
        }
        // Evicting the first cache would free nothing.
        put(&mut cluster, MAIN, 5, Output, 10);
        begin(&mut cluster, run, 6, kind, "new");
        cluster.ok(Command::Artifact(ArtifactCommand::MakeRoom {
            blob: id(6),
            node: NodeId(node),
            bytes_left,
        }));
        assert_eq!(caches(&cluster), expected, "{run} {kind:?}");
    }
}

#[test]
fn the_repair_of_an_artifact_evicts_protected_caches_but_that_of_a_cache_evicts_none() {
    let mut cluster = running();
    put(&mut cluster, MAIN, 1, FileCache, 10);
    put(&mut cluster, BRANCH, 2, Output, 11);
    cluster.complete(step_task(BRANCH, 0), "1");
    assert_eq!(cluster.state.evictable_blobs(id(2), NodeId(1)), [(id(1), 10)]);
    assert!(cluster.state.evictable_blobs(id(1), NodeId(1)).is_empty());
}

#[test]
fn an_artifact_expires_after_its_run_and_leaves_the_blob_to_other_files() {
    let mut cluster = running();
    put(&mut cluster, MAIN, 1, Output, 9);
    put(&mut cluster, MAIN, 2, FileCache, 9);
    put(&mut cluster, MAIN_AGAIN, 3, Output, 9);
    cluster.complete(step_task(MAIN, 0), "1");
    for (later, expected) in [(0, vec![id(1), id(2), id(3)]), (1, vec![id(2), id(3)])] {
        let (ids, before) = (vec![id(1), id(2), id(3)], Timestamp(file(&cluster, 1).at.0 + later));
        cluster.ok(Command::Artifact(ArtifactCommand::Expire { ids, before }));
        assert_eq!(Vec::from_iter(cluster.state.files_of_blob(id(1)).map(Artifact::id)), expected);
    }
    cluster.ok(Command::Artifact(ArtifactCommand::Move { id: id(1), add: Some(NodeId(2)), remove: vec![] }));
    assert!(cluster.state.artifacts_of(&run_id(MAIN))[0].is_lost(), "a retry repeats the step");
}
