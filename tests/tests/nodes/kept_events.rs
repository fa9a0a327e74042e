//! Waits with `since: run` and triggers with `debounce` count each event once, although the leader is killed.

use std::time::Duration;

use anyhow::{Result, ensure};
use orc_client::{RunStatus, Workflow};
use orc_tests::{Cluster, Options, equal_hashes, until};
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn kept_events_survive_a_change_of_leader() -> Result<()> {
    let mut cluster = Cluster::start("kept-events", 3, Options::default()).await?;
    let client = cluster.client()?;
    let triggers = json!({"event": {"type": "load.told", "debounce": "1h"}});
    let listener = json!({"name": "listener", "triggers": triggers, "steps": [{"id": "it", "delay": "1ms"}]});
    client.workflows().apply(&listener, None).await?;
    let tell = |n| json!({"id": format!("tell{n}"), "emit": {"type": "load.told", "data": {"n": n}}});
    let mut steps: Vec<_> = (0..20).map(tell).collect();
    let take = json!({"id": "take", "wait": {"event": "load.told", "since": "run"}});
    let in_order = "steps.take.outputs.data.data.n == repeat.index";
    let check = json!({"id": "check", "condition": in_order, "onFalse": "fail"});
    steps.push(json!({"id": "rounds", "steps": [take, check], "repeat": {"max": 20, "every": "50ms"}}));
    let (leader, burst) = (cluster.leader().await?, json!({"name": "burst", "steps": steps}));
    let run = client.runs().start(Workflow::definition(&burst)).send().await?.id().to_owned();
    let merged = async || {
        anyhow::Ok(client.workflows().debounced("listener").await?.debounced.first().map(|held| held.count))
    };
    until("the events reach the trigger", async || Ok(merged().await? >= Some(20))).await?;
    cluster.kill_node(leader)?;
    cluster.leader().await?;
    cluster.start_node(leader)?;
    cluster.ready(leader).await?;
    until("the run completes", async || Ok(client.runs().get(&run).await?.status == RunStatus::Completed))
        .await?;
    ensure!(merged().await? == Some(20));
    equal_hashes(&client, 3, Duration::from_secs(30)).await?;
    Ok(())
}
