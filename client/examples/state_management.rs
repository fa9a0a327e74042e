//! Shows how to write, watch and restore state keys, and how to use transactions, expiry and snapshots.
//!
//! Run it with `cargo run -p orc-client --example state_management`. Set `ORC_ADDR` to the addresses of the
//! nodes. The default is the node on this machine.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use orc_client::wire::{
    CreateSnapshot, RestoreSnapshot, SnapshotQuery, StateCondition, StateOp, StateOperation,
    StateTransaction, raw,
};
use orc_client::{Change, Changes, Client};
use serde_json::{Value, json};
use tokio::time::timeout;

const PREFIX: &str = "example.app.";
const VERSION: &str = "example.app.version";
const WORKERS: &str = "example.app.workers";
const TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<()> {
    let orc = Client::from_env()?;
    let state = orc.state();
    let mut changes = state.watch(&format!("{PREFIX}*")).await?;

    // Write a key and read it back. A client sees its own writes, no matter which node answers.
    let first = state.set(VERSION, "1.0.0").await?;
    ensure!(read(&orc, VERSION).await? == json!("1.0.0"), "the key has the value");
    println!("{VERSION} is 1.0.0, its version {}", first.version);
    let seen = next(&mut changes).await?;
    ensure!(
        seen.change.key == VERSION && seen.change.version == first.version,
        "the watch reports the write"
    );

    // Each write creates a version. Restoring an older version creates a new one with the old value.
    let mut fifteen = 0;
    for workers in [10, 15, 20] {
        let written = state.set(WORKERS, workers).await?;
        fifteen = if workers == 15 { written.version } else { fifteen };
        next(&mut changes).await?;
    }
    let versions = state.versions(WORKERS).await?;
    println!("{WORKERS} has {} versions", versions.len());
    ensure!(versions.len() >= 3, "the latest versions are kept");
    let restored = state.restore(WORKERS, fifteen).await?;
    println!("Version {fifteen} is back as {}: {}", restored.version, restored.value);
    ensure!(read(&orc, WORKERS).await? == json!(15), "the key has the restored value");
    next(&mut changes).await?;

    // A conditional write fails with a conflict if the key has changed since the given version.
    let conflict =
        state.set(WORKERS, 99).if_version(fifteen).await.err().context("the key has a newer version")?;
    println!("A write with the old version fails: {conflict}");
    ensure!(conflict.code() == "STATE_VERSION_CONFLICT", "the write is rejected");

    // A transaction compares and writes several keys atomically.
    let set = |key: &str, value: Value| -> Result<StateOperation> {
        Ok(StateOperation { op: StateOp::Set, key: key.into(), value: Some(raw(&value)?), ttl: None })
    };
    let unmoved = StateCondition { key: WORKERS.into(), version: Some(restored.version), exists: None };
    let ops = vec![set(WORKERS, json!(30))?, set(VERSION, json!("1.1.0"))?];
    let written = state.transact(&StateTransaction { compare: vec![unmoved], ops }).await?;
    let both = [next(&mut changes).await?, next(&mut changes).await?];
    println!("{} keys were written at rev {}", written.versions.len(), written.rev);
    ensure!(both.iter().all(|change| change.event.rev == written.rev), "both changes have the same rev");

    // A key is deleted when its TTL expires, and the watch reports the deletion.
    let lock = format!("{PREFIX}lock");
    state.set(&lock, "me").ttl(Duration::from_millis(200)).await?;
    next(&mut changes).await?;
    let gone = next(&mut changes).await?;
    println!("{} is gone: expired {}", gone.change.key, gone.change.expired);
    ensure!(gone.change.expired && state.get(&lock).await?.is_none(), "the key has expired");

    // A snapshot contains all keys. Some or all of the keys can be restored in one transaction.
    let description = Some("Before major update".to_owned());
    let snapshot =
        state.snapshots().create(&CreateSnapshot { description, ..CreateSnapshot::default() }).await?;
    state.set(VERSION, "2.0.0").await?;
    next(&mut changes).await?;
    let ours = SnapshotQuery { prefix: Some(PREFIX.into()), ..SnapshotQuery::default() };
    for difference in state.snapshots().diff(&snapshot.id, &ours).await?.items {
        println!("Since {}: {} {}", snapshot.id, difference.key, difference.change);
    }
    let restore = RestoreSnapshot { prefix: Some(PREFIX.into()), ..RestoreSnapshot::default() };
    let restored = state.snapshots().restore(&snapshot.id, &restore).await?;
    println!("{} key is as it was", restored.keys);
    ensure!(read(&orc, VERSION).await? == json!("1.1.0"), "the restore brings back the old version");
    ensure!(next(&mut changes).await?.change.key == VERSION, "the watch reports the restored key");
    state.snapshots().delete(&snapshot.id).await?;
    Ok(())
}

async fn read(orc: &Client, key: &str) -> Result<Value> {
    let entry = orc.state().get(key).await?.with_context(|| format!("{key} has a value"))?;
    Ok(serde_json::from_str(entry.value.get())?)
}

/// Waits for the next change of a watched key.
async fn next(changes: &mut Changes) -> Result<Change> {
    let change = timeout(TIMEOUT, changes.next()).await?.context("the watch continues")??;
    let value = change.change.new_value.as_deref().map_or("nothing", |value| value.get());
    println!("  changed: {} = {value}", change.change.key);
    Ok(change)
}
