//! Tests of state in the JavaScript orchestrator API: `setState`, `getState`, `subscribe`, versions and
//! snapshots.

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use orc_client::Change;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::fixture::{Fixture, TIMEOUT};

#[tokio::test(flavor = "multi_thread")]
async fn state_works_as_documented() -> Result<()> {
    let fixture = Fixture::start("state").await?;
    run_tests!(&fixture;
        set_state_is_what_get_state_returns_on_every_node,
        subscribe_to_app_star_receives_every_change_on_every_node,
        get_state_versions_lists_what_was_written,
        restore_state_version_brings_the_value_back_as_a_new_version,
        restore_snapshot_restores_the_saved_state,
    );
    Ok(())
}

async fn set_state_is_what_get_state_returns_on_every_node(fixture: &Fixture) -> Result<()> {
    for (key, value) in [("app.version", json!("1.0.0")), ("workflows.active", json!(["wf-1", "wf-2"]))] {
        fixture.orc.state().set(key, &value).await?;
        for id in 1..=3 {
            let entry = fixture.cluster.client_of(id)?.state().get(key).await?.context("the key was set")?;
            ensure!(serde_json::from_str::<Value>(entry.value.get())? == value, "node {id}: {entry:?}");
        }
    }
    ensure!(fixture.orc.state().get("never.set").await?.is_none(), "an unknown key has no value");
    Ok(())
}

async fn subscribe_to_app_star_receives_every_change_on_every_node(fixture: &Fixture) -> Result<()> {
    let mut watchers = Vec::new();
    for id in 1..=3 {
        watchers.push(fixture.cluster.client_of(id)?.state().watch("app.*").await?);
    }
    fixture.orc.state().set("app.colour", "red").await?;
    fixture.orc.state().set("other.colour", "grey").await?;
    fixture.orc.state().set("app.colour", "blue").await?;
    for watcher in &mut watchers {
        for (old, new) in [(None, "\"red\""), (Some("\"red\""), "\"blue\"")] {
            let Change { change, .. } =
                timeout(TIMEOUT, watcher.next()).await?.context("the watch continues")??;
            let value =
                |value: &Option<orc_client::wire::Raw>| value.as_deref().map(|value| value.get().to_owned());
            let seen = (value(&change.old_value), value(&change.new_value));
            ensure!(
                change.key == "app.colour" && seen == (old.map(str::to_owned), Some(new.into())),
                "{change:?}"
            );
        }
    }
    Ok(())
}

/// The three writes from "State Versioning" in the API's documentation.
async fn three_writes(fixture: &Fixture, key: &str) -> Result<()> {
    for workers in [10, 15, 20] {
        fixture.orc.state().set(key, workers).await?;
    }
    Ok(())
}

async fn get_state_versions_lists_what_was_written(fixture: &Fixture) -> Result<()> {
    three_writes(fixture, "config.workers").await?;
    let versions = fixture.orc.state().versions("config.workers").await?;
    let listed: Vec<_> =
        versions.iter().map(|version| (version.version, value(version.value.as_deref()))).collect();
    ensure!(listed == [(3, "20".into()), (2, "15".into()), (1, "10".into())], "{listed:?}");
    Ok(())
}

async fn restore_state_version_brings_the_value_back_as_a_new_version(fixture: &Fixture) -> Result<()> {
    three_writes(fixture, "config.slots").await?;
    let restored = fixture.orc.state().restore("config.slots", 2).await?;
    ensure!((restored.version, restored.value.get()) == (4, "15"), "{restored:?}");
    let newest = fixture
        .orc
        .state()
        .versions("config.slots")
        .await?
        .into_iter()
        .next()
        .context("the key has versions")?;
    ensure!(newest.restored_from.as_deref() == Some("2"), "{newest:?}");
    Ok(())
}

async fn restore_snapshot_restores_the_saved_state(fixture: &Fixture) -> Result<()> {
    fixture.orc.state().set("app.version", "1.0.0").await?;
    let asked = json!({ "metadata": { "description": "Before major update" } });
    let (status, snapshot) = fixture.post("/state/snapshots", asked).await?;
    ensure!(
        status == 201 && snapshot["metadata"]["description"] == "Before major update",
        "{status} {snapshot}"
    );
    fixture.orc.state().set("app.version", "2.0.0").await?;
    fixture.orc.state().set("app.new", true).await?;
    let id = snapshot["id"].as_str().context("an id")?;
    fixture.orc.state().snapshots().restore(id, &Default::default()).await?;
    let version = fixture.orc.state().get("app.version").await?.context("the key had a value")?;
    ensure!(version.value.get() == "\"1.0.0\"", "{version:?}");
    ensure!(fixture.orc.state().get("app.new").await?.is_none(), "a restore deletes newer keys");
    Ok(())
}

fn value(raw: Option<&serde_json::value::RawValue>) -> String {
    raw.map_or_else(String::new, |raw| raw.get().to_owned())
}
