//! Bundles of task logs: what an open bundle promises, replacement, merging and expiry.

use crate::tests::*;

fn id(number: u128) -> ArtifactId {
    ArtifactId(Uuid::from_u128(number))
}

fn command(command: LogCommand) -> Command {
    Command::Artifact(ArtifactCommand::Logs(command.into()))
}

fn open(number: u128, disk: u32, since: u64) -> Command {
    let source = LogSource { node: NodeId(1), disk };
    command(LogCommand::Open { id: id(number), source, since: Timestamp(since) })
}

/// Stores pieces that are given by owner, start and end. The next bundle has the next number.
fn store(number: u128, pieces: &[(u128, u64, u64)], merged: &[u128]) -> Command {
    store_sized(number, pieces, merged, 1)
}

fn store_sized(number: u128, pieces: &[(u128, u64, u64)], merged: &[u128], bytes: u64) -> Command {
    let piece = |&(owner, start, end): &(u128, u64, u64)| LogPiece {
        owner: Uuid::from_u128(owner),
        start,
        end,
        position: 0,
        bytes,
    };
    command(LogCommand::Store(StoreLogs {
        id: id(number),
        content: ArtifactContent {
            sha256: [0; 32],
            bytes: bytes.max(10_000),
            place: ArtifactPlace::Nodes(vec![NodeId(1)]),
        },
        pieces: pieces.iter().map(piece).collect(),
        merged: merged.iter().copied().map(id).collect(),
        next: id(number + 1),
        complete_until: None,
    }))
}

/// The number and one fact of each bundle that survives a collection.
fn rows<T>(cluster: &mut Cluster, fact: fn(&LogBundle) -> T) -> Vec<(u128, T)> {
    cluster.ok(Command::Artifact(ArtifactCommand::Collect((0..10).map(id).collect())));
    let mut rebuilt = cluster.state.clone();
    rebuilt.restore_indexes();
    assert_eq!(rebuilt.indexes.artifacts, cluster.state.indexes.artifacts);
    cluster.state.log_bundles().map(|(file, bundle)| (file.id().0.as_u128(), fact(bundle))).collect()
}

#[test]
fn only_the_same_disk_takes_over_an_open_bundle() {
    let mut cluster = Cluster::new();
    for command in [open(1, 7, 10), open(2, 7, 20), open(3, 8, 30)] {
        cluster.ok(command);
    }
    assert_eq!(rows(&mut cluster, |bundle| bundle.since.0), [(2, 10), (3, 30)]);
    assert_eq!(cluster.refused(store(1, &[], &[])), ArtifactRejection::Superseded(id(1)).into());
    cluster.ok(store(3, &[(1, 0, 9)], &[]));
    for number in [3, 4] {
        cluster.ok(command(LogCommand::Close(id(number))));
    }
    assert_eq!(rows(&mut cluster, |bundle| bundle.pieces.len()), [(2, 0), (3, 1)]);
}

#[test]
fn a_shortened_log_replaces_its_own_pieces_only() {
    let mut cluster = Cluster::new();
    cluster.ok(open(1, 7, 0));
    cluster.ok(store(1, &[(2, 0, 9), (1, 0, 9)], &[]));
    cluster.ok(store(2, &[(1, 9, 20)], &[]));
    cluster.ok(store(3, &[(1, 0, 15), (1, 15, 30), (2, 0, 3), (2, 5, 9)], &[]));
    assert_eq!(rows(&mut cluster, |bundle| bundle.pieces.len()), [(1, 1), (3, 4), (4, 0)]);
    cluster.ok(store(4, &[(1, 0, 30), (2, 0, 9)], &[1, 3]));
    assert_eq!(rows(&mut cluster, |bundle| bundle.pieces.len()), [(4, 2), (5, 0)]);
}

#[test]
fn expired_bundles_leave_the_time_of_their_last_line() {
    let mut cluster = Cluster::new();
    cluster.ok(open(1, 7, 0));
    for number in 1..=3 {
        cluster.pass(Duration::from_secs(1));
        cluster.ok(store(number, &[(number, 0, 9)], &[]));
    }
    let all = rows(&mut cluster, |bundle| bundle.until);
    for (before, bytes_max, gone) in [(all[1].1, u64::MAX, 1), (Timestamp(0), 10_000, 2)] {
        cluster.ok(command(LogCommand::Expire(LogExpiry { before, bytes_max, unstored_until: None })));
        let left = rows(&mut cluster, |bundle| bundle.until);
        assert_eq!((left[0], &left[1..]), ((0, all[gone - 1].1), &all[gone..]));
    }
}

#[test]
fn large_logs_expire_first_while_they_take_half_of_the_store() {
    let mut cluster = Cluster::new();
    cluster.ok(open(1, 7, 0));
    for (number, mib) in [(1, 9), (2, 9), (3, 40), (4, 11)] {
        cluster.pass(Duration::from_secs(1));
        cluster.ok(store_sized(number, &[(number, 0, 9)], &[], mib << 20));
    }
    for (mib, gone) in [(69, vec![]), (60, vec![id(3)]), (24, vec![id(1), id(3)])] {
        let expiry = LogExpiry { before: Timestamp(0), bytes_max: mib << 20, unstored_until: None };
        let expired = cluster.state.expired_log_bundles(expiry);
        assert_eq!(Vec::from_iter(expired.into_iter().map(|(_, id)| id)), gone, "{mib} MiB");
    }
}
