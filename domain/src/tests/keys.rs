//! Tests of state keys: transactions, expiry, restored versions and snapshots.

use crate::tests::*;

fn key(name: &str) -> StateKey {
    name.parse().expect("a legal key")
}

fn write(name: &str, value: &str) -> KeyWrite {
    KeyWrite::new(key(name), Some(value.into()), Expect::Any)
}

impl Cluster {
    fn set(&mut self, name: &str, value: &str) {
        self.ok(Command::Transact(Box::new(write(name, value).into())));
    }

    fn value(&self, name: &str) -> Option<&str> {
        self.state.keys.get(&key(name))?.value.as_ref().map(Json::as_str)
    }

    fn snapshot(&mut self, number: u128, automatic: bool) -> SnapshotId {
        let id = SnapshotId(Uuid::from_u128(number));
        let new = NewSnapshot { id, name: None, metadata: "{}".into(), automatic };
        self.ok(Command::CreateSnapshot(new.into()));
        id
    }

    fn restore(&mut self, snapshot: SnapshotId, prefix: Option<&str>, keep_new: bool) -> Answer {
        let restore = RestoreSnapshot { snapshot, prefix: prefix.map(Text::from), keep_new };
        self.ok(Command::RestoreSnapshot(restore.into()))
    }
}

#[test]
fn a_transaction_writes_all_or_nothing() {
    let mut cluster = Cluster::new();
    cluster.set("a", "1");
    let both = |expect| Transaction {
        compare: vec![(key("a"), expect)],
        writes: vec![write("b", "2"), write("c", "3")],
    };
    let stale = Command::Transact(both(Expect::Version(7)).into());
    assert!(matches!(cluster.refused(stale), Rejection::StateVersionConflict { version: 1, .. }));
    assert_eq!((cluster.value("b"), cluster.value("c")), (None, None));
    let rev = cluster.rev + 1;
    assert_eq!(cluster.ok(Command::Transact(both(Expect::Version(1)).into())), Answer::Keys(vec![1, 1]));
    assert_eq!((cluster.value("b"), cluster.value("c")), (Some("2"), Some("3")));
    assert_eq!(
        cluster.state.keys.get(&key("c")).map(|record| record.rev),
        Some(rev),
        "both keys are written in one log entry"
    );
    let twice = Transaction { compare: vec![], writes: vec![write("b", "2"), write("b", "3")] };
    assert!(matches!(cluster.refused(Command::Transact(twice.into())), Rejection::Invalid(_)));
    let nothing = Command::Transact(Transaction::default().into());
    assert!(matches!(cluster.refused(nothing), Rejection::Invalid(_)));
}

#[test]
fn a_value_expires_after_its_time_to_live() {
    let mut cluster = Cluster::new();
    let lease = |ttl| KeyWrite { ttl, ..write("lease", "1") };
    cluster.ok(Command::Transact(Box::new(lease(Some(Duration::from_secs(5))).into())));
    cluster.pass(Duration::from_millis(4_999));
    assert_eq!(cluster.value("lease"), Some("1"));
    cluster.pass(Duration::from_millis(1));
    assert_eq!(cluster.value("lease"), None);
    let Some(Event::StateChanged(change)) = cluster.state.journal.events.last().map(|fact| &fact.event)
    else {
        panic!("the last event does not change a key");
    };
    assert_eq!((change.version, change.origin), (2, ChangeOrigin::Expiry));
    cluster.ok(Command::Transact(Box::new(lease(Some(Duration::from_secs(5))).into())));
    cluster.ok(Command::Transact(Box::new(lease(None).into())));
    cluster.pass(Duration::from_secs(60));
    assert_eq!(cluster.value("lease"), Some("1"), "a write without a time to live removes the expiry");
}

#[test]
fn excess_deleted_keys_are_removed_and_versions_never_repeat() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.keys_deleted_max = 10);
    cluster.set("first", "1");
    cluster.set("first", "2");
    let delete = |name| Command::SetState { key: key(name), value: None, expect: Expect::Any };
    assert_eq!(cluster.ok(delete("first")), Answer::Key { version: 3 });
    let snapshot = cluster.snapshot(1, false);
    for number in 0..100 {
        let lock = KeyWrite { ttl: Some(Duration::from_secs(5)), ..write(&format!("lock.{number}"), "1") };
        cluster.ok(Command::Transact(Box::new(lock.into())));
    }
    cluster.pass(Duration::from_secs(5));
    cluster.set("other", "1");
    for _ in 0..100 {
        cluster.set("other", "1");
    }
    assert_eq!(
        (cluster.state.keys.len(), cluster.state.saved.len()),
        (11, 1),
        "a key without a value has no row"
    );
    assert_eq!(cluster.state.keys.get(&key("first")), None);
    assert!(cluster.state.versions.latest(&(key("first"), 3)).is_none());

    let stale = Command::SetState { key: key("first"), value: Some("9".into()), expect: Expect::Version(1) };
    assert_eq!(cluster.ok(Command::Transact(Box::new(write("first", "1").into()))), Answer::Keys(vec![4]));
    cluster.refused(stale);
    assert_eq!(cluster.state.keys.get(&key("first")).map(|record| record.version_min), Some(4));
    assert_eq!(cluster.restore(snapshot, None, false), Answer::Count(2));
}

#[test]
fn a_snapshot_restores_an_evicted_key() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.keys_deleted_max = 0);
    cluster.set("a", "1");
    let snapshot = cluster.snapshot(1, false);
    cluster.ok(Command::SetState { key: key("a"), value: None, expect: Expect::Any });
    cluster.set("b", "1");
    assert_eq!(cluster.state.keys.get(&key("a")), None);
    assert_eq!(cluster.restore(snapshot, None, false), Answer::Count(2));
    assert_eq!((cluster.value("a"), cluster.value("b")), (Some("1"), None));
}

#[test]
fn a_key_that_came_and_went_between_snapshots_leaves_nothing() {
    let mut cluster = Cluster::new();
    cluster.snapshot(1, false);
    cluster.set("lock", "1");
    let between = cluster.snapshot(2, false);
    cluster.ok(Command::SetState { key: key("lock"), value: None, expect: Expect::Any });
    assert_eq!(cluster.state.saved.len(), 2);
    cluster.ok(Command::DeleteSnapshot { snapshot: between });
    assert_eq!(cluster.state.saved.len(), 0);
}

#[test]
fn restoring_a_version_creates_a_new_version() {
    let mut cluster = Cluster::new();
    cluster.set("a", "1");
    cluster.set("a", "2");
    let back = KeyWrite { restores: Some(1), ..write("a", "1") };
    assert_eq!(cluster.ok(Command::Transact(Box::new(back.into()))), Answer::Keys(vec![3]));
    let record = cluster.state.versions.latest(&(key("a"), 3)).map(|version| version.origin);
    assert_eq!(record, Some(ChangeOrigin::Version(1)));
}

#[test]
fn a_snapshot_copies_on_write() {
    let mut cluster = Cluster::new();
    for number in 0..100 {
        cluster.set(&format!("k{number}"), "1");
    }
    let first = cluster.snapshot(1, false);
    assert_eq!((cluster.state.snapshots.len(), cluster.state.saved.len()), (1, 0));
    assert_eq!(cluster.state.snapshot(first).map(|snapshot| snapshot.keys), Some(100));
    cluster.set("k7", "2");
    cluster.set("k7", "3");
    cluster.set("new", "1");
    assert_eq!(cluster.state.saved.len(), 2, "each key is saved once");
    assert_eq!(cluster.restore(first, None, false), Answer::Count(2));
    assert_eq!((cluster.value("k7"), cluster.value("new")), (Some("1"), None));
    assert_eq!(cluster.restore(first, None, false), Answer::Count(0), "the keys already have these values");
}

#[test]
fn a_restore_can_select_a_prefix_and_keep_new_keys() {
    let mut cluster = Cluster::new();
    cluster.set("app.a", "1");
    cluster.set("b", "1");
    let snapshot = cluster.snapshot(1, false);
    cluster.set("app.a", "2");
    cluster.set("app.new", "2");
    cluster.set("b", "2");
    assert_eq!(cluster.restore(snapshot, Some("app."), true), Answer::Count(1));
    assert_eq!(cluster.value("app.a"), Some("1"));
    assert_eq!((cluster.value("app.new"), cluster.value("b")), (Some("2"), Some("2")));
}

#[test]
fn an_older_snapshot_outlives_the_one_after_it() {
    let mut cluster = Cluster::new();
    cluster.set("a", "1");
    cluster.set("b", "1");
    let first = cluster.snapshot(1, false);
    cluster.set("a", "2");
    let second = cluster.snapshot(2, false);
    cluster.set("a", "3");
    cluster.set("b", "3");
    cluster.ok(Command::DeleteSnapshot { snapshot: second });
    assert!(matches!(
        cluster.refused(Command::DeleteSnapshot { snapshot: second }),
        Rejection::SnapshotUnknown { .. }
    ));
    cluster.restore(first, None, false);
    assert_eq!((cluster.value("a"), cluster.value("b")), (Some("1"), Some("1")));
    cluster.ok(Command::DeleteSnapshot { snapshot: first });
    assert_eq!(cluster.state.saved.len(), 0, "values without a snapshot are deleted");
}

#[test]
fn automatic_snapshots_make_room_and_named_ones_stay() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| (config.snapshots_kept, config.snapshots_max) = (2, 3));
    let own = cluster.snapshot(1, false);
    for number in 2..6 {
        cluster.snapshot(number, true);
    }
    let kept: Vec<u128> =
        cluster.state.snapshots.iter().map(|(_, snapshot)| snapshot.id.0.as_u128()).collect();
    assert_eq!(kept, [1, 4, 5]);
    let more = NewSnapshot {
        id: SnapshotId(Uuid::from_u128(9)),
        name: None,
        metadata: "{}".into(),
        automatic: false,
    };
    let refused = cluster.refused(Command::CreateSnapshot(more.clone().into()));
    assert!(matches!(refused, Rejection::LimitExceeded { what: Limited::Snapshots, limit: 3 }));
    cluster.ok(Command::DeleteSnapshot { snapshot: own });
    let named = NewSnapshot { name: Some("n".into()), ..more };
    cluster.ok(Command::CreateSnapshot(named.clone().into()));
    let same = NewSnapshot { id: SnapshotId(Uuid::from_u128(10)), automatic: true, ..named };
    assert!(matches!(
        cluster.refused(Command::CreateSnapshot(same.into())),
        Rejection::SnapshotNameTaken { .. }
    ));
}

/// Runs a step that makes a snapshot.
pub(super) fn run_snapshot_step(cluster: &mut Cluster, run: u128, name: &str) -> RunStatus {
    let kind = StepKind::State {
        writes: vec![],
        templated: false,
        reads: vec![],
        if_version: None,
        deletes: vec![],
        snapshot: Some("{}".into()),
    };
    cluster.clock = cluster.clock + Duration::from_secs(60);
    cluster.start_run(run, vec![step(name, &[], kind)]);
    cluster.run(run).status
}

#[test]
fn snapshots_of_steps_never_reach_the_limit() {
    let nights = |rules| {
        let mut cluster = Cluster::under(rules);
        cluster.configure(|config| (config.snapshots_kept, config.snapshots_max) = (2, 5));
        cluster.snapshot(1, false);
        (2..20).filter(|run| run_snapshot_step(&mut cluster, *run, "nightly") == RunStatus::Completed).count()
    };
    assert_eq!(nights(Rules::V1), 18);
    assert_eq!(nights(Rules::V0), 4);
}

#[test]
fn the_step_with_the_most_snapshots_loses_its_oldest() {
    let mut cluster = Cluster::under(Rules::V0);
    cluster.configure(|config| (config.snapshots_kept, config.snapshots_max) = (2, 5));
    let own = cluster.snapshot(1, false);
    for run in 2..6 {
        assert_eq!(run_snapshot_step(&mut cluster, run, "nightly"), RunStatus::Completed);
    }
    cluster.ok(Command::RaiseRules { to: Rules::V1 });
    for run in 6..10 {
        assert_eq!(
            run_snapshot_step(&mut cluster, run, "nightly"),
            RunStatus::Completed,
            "older snapshots of steps are deleted"
        );
    }
    assert_eq!(run_snapshot_step(&mut cluster, 10, "weekly"), RunStatus::Completed);
    assert_eq!(run_snapshot_step(&mut cluster, 11, "nightly"), RunStatus::Completed);
    assert_eq!(run_snapshot_step(&mut cluster, 12, "weekly"), RunStatus::Completed);
    let second = cluster.snapshot(20, false);
    let third = cluster.snapshot(21, false);
    for snapshot in [own, second, third] {
        assert!(cluster.state.snapshot(snapshot).is_some(), "a user's snapshot is not deleted");
    }
    assert_eq!(cluster.state.snapshots.len(), 5);
}

#[test]
fn versions_do_not_repeat_after_a_restore_and_the_history_stays() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.versions_max = 3);
    let key: StateKey = "stock".parse().unwrap();
    let set = |expect| Command::SetState { key: key.clone(), value: Some("1".into()), expect };
    let stored = |cluster: &Cluster| {
        let all = (1..=4).chain(cluster.state.version_gaps().iter().flat_map(|gap| gap.end + 1..gap.end + 5));
        all.filter(|version| cluster.state.versions.latest(&(key.clone(), *version)).is_some()).count()
    };
    (0..4).for_each(|_| _ = cluster.ok(set(Expect::Any)));
    for restore in [1, 2] {
        cluster.ok(Command::StartFromBackup { token_min: Token(restore << 40) });
        assert_eq!(cluster.ok(set(Expect::Any)), Answer::Key { version: (restore << 40) + 1 });
        cluster.refused(set(Expect::Version(5)));
        assert_eq!(
            (stored(&cluster), cluster.state.meta.messages_sent),
            (3 + restore as usize, restore << 40)
        );
    }
    (0..3).for_each(|_| _ = cluster.ok(set(Expect::Any)));
    assert_eq!(stored(&cluster), 3);
}
