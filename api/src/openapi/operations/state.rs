//! The operations on state keys, their versions and snapshots.

use super::Area;
use crate::{
    openapi::{operation::*, parameters::Shared},
    paths::*,
    *,
};

pub fn state() -> Area {
    Area {
        name: "state",
        title: "State",
        description: "The [state](/docs/guides/state) is a store of JSON values with versions and snapshots. In the \
                      examples, `$SNAPSHOT` is the id of a snapshot.",
        operations: [keys(), versions(), snapshots()].into_iter().flatten().collect(),
    }
}

fn keys() -> Vec<Operation> {
    vec![
        put(STATE_KEY, "setState", "Set a key")
            .writes()
            .conditional()
            .body::<SetState>(r#"{"value": "1.4.0"}"#)
            .ok::<StateEntry>("The new version."),
        get(STATE_KEY, "getState", "Get a key")
            .reads()
            .takes(Shared::IfChanged)
            .ok::<StateEntry>("The current version.")
            .empty(304, "The caller has the current version."),
        get(STATE_KEYS, "listState", "List keys")
            .query::<KeysQuery>()
            .reads()
            .example_query("prefix=app.")
            .ok::<Page<StateEntry>>("One page of keys with their values, by name."),
        delete(STATE_KEY, "deleteState", "Delete a key")
            .writes()
            .takes(Shared::IfMatch)
            .fails(&[412])
            .ok::<StateDeleted>("The version that records the deletion."),
        post(STATE_TXN, "transact", "Write several keys at once")
            .writes()
            .body::<StateTransaction>(
                r#"{"compare": [{"key": "app.version", "exists": true}], "ops": [{"op": "set", "key": "app.live", "value": true}]}"#,
            )
            .ok::<StateWritten>("The new version of each key.")
            .fails(&[404, 412]),
        get(STATE_WATCH, "watchState", "Watch keys")
            .query::<WatchQuery>()
            .reads()
            .example_query("pattern=app.*")
            .stream("An [event stream](/docs/reference/events). The `data` of each `Event` is a `StateChanged`.")
            .fails(&[410]),
        get(STATE_EXPORT, "exportState", "Export keys")
            .query::<ExportQuery>()
            .reads()
            .text(headers::NDJSON, "One line for each key. If the export fails, the connection breaks.")
            .fails(&[404]),
    ]
}

fn versions() -> Vec<Operation> {
    vec![
        get(STATE_VERSIONS, "listStateVersions", "List the versions of a key")
            .reads()
            .ok::<StateVersions>("The stored versions, newest first."),
        get(STATE_VERSION, "getStateVersion", "Get a version").reads().ok::<StateVersion>("The version."),
        get(STATE_DIFF, "diffStateVersions", "Compare two versions")
            .query::<VersionsDiffQuery>()
            .reads()
            .example_query("from=1&to=2")
            .ok::<StateDiff>("The difference."),
        post(STATE_RESTORE, "restoreStateVersion", "Restore a version")
            .writes()
            .conditional()
            .ok::<StateEntry>("A new version with the old value."),
    ]
}

fn snapshots() -> Vec<Operation> {
    vec![
        post(SNAPSHOTS, "createSnapshot", "Create a snapshot")
            .writes()
            .optional_body::<CreateSnapshot>(r#"{"description": "before the update"}"#)
            .answers::<SnapshotView>(201, "The new snapshot.")
            .fails(&[404]),
        get(SNAPSHOTS, "listSnapshots", "List snapshots")
            .reads()
            .ok::<Page<SnapshotView>>("All snapshots, newest first."),
        get(SNAPSHOT, "getSnapshot", "Get a snapshot").reads().ok::<SnapshotView>("The snapshot."),
        get(SNAPSHOT_KEYS, "listSnapshotKeys", "List the keys of a snapshot")
            .query::<SnapshotQuery>()
            .without(&["to"])
            .reads()
            .ok::<Page<StateEntry>>("One page of keys with their values."),
        get(SNAPSHOT_DIFF, "diffSnapshot", "Compare a snapshot").query::<SnapshotQuery>().reads().ok::<Page<
            KeyDifference,
        >>(
            "One page of the keys that differ.",
        ),
        post(SNAPSHOT_RESTORE, "restoreSnapshot", "Restore a snapshot")
            .writes()
            .optional_body::<RestoreSnapshot>(r#"{"prefix": "app.", "dryRun": true}"#)
            .ok::<SnapshotRestored>("The keys that have changed, or that would change."),
        delete(SNAPSHOT, "deleteSnapshot", "Delete a snapshot")
            .writes()
            .empty(204, "The snapshot is deleted."),
    ]
}
