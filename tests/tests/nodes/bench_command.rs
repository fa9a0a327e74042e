//! Tests that `orc bench` starts a cluster, reports its measurements without errors, and removes everything
//! afterwards.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use orc_tests::{binary, run_alone};
use serde_json::Value;

#[tokio::test]
async fn a_bench_starts_a_cluster_measures_it_and_clears_it_up() -> Result<()> {
    run_alone().await;
    let words = ["bench", "w3", "--nodes", "1", "--in-flight", "4", "--seconds", "1", "-o", "json"];
    let bench = Command::new(binary()?)
        .args(words)
        .env_remove("ORC_ADDR")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let folder = std::env::temp_dir().join(format!("orc-bench-{}", bench.id()));
    let output = bench.wait_with_output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "the process ended with {}\n{errors}", output.status);
    let report: Value =
        serde_json::from_slice(&output.stdout).context("the bench prints one JSON document")?;
    ensure!(report["work"] == "w3" && report["op"] == "put", "{report}");
    ensure!(report["inFlight"] == 4 && report["seconds"] == 1.0 && report["errors"] == 0, "{report}");
    for field in ["rate", "p50Ms", "p90Ms", "p99Ms", "startMs", "formedMs"] {
        ensure!(report[field].as_f64().is_some_and(|figure| figure > 0.0), "no {field}: {report}");
    }
    for field in ["runs", "rssMiB", "idleMiB", "cpuUs"] {
        ensure!(report[field].as_array().is_some_and(|list| list.len() == 1), "no {field}: {report}");
    }
    ensure!(!folder.exists(), "{} is still there", folder.display());
    Ok(())
}

#[tokio::test]
async fn the_waiting_bench_compares_a_filled_cluster_with_an_empty_one() -> Result<()> {
    run_alone().await;
    let words = "bench waiting --runs 30 --nodes 1 --rate 50 --retry --seconds 2 --warm-up 1ms -o json";
    let output = Command::new(binary()?).args(words.split(' ')).env_remove("ORC_ADDR").output()?;
    ensure!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout)?;
    ensure!(report["waitingRuns"] == 30 && report["errors"] == 0, "{report}");
    for figure in [&report["emptyP99Ms"], &report["p99Ms"], &report["rssMiB"][0]] {
        ensure!(figure.as_f64() > Some(0.0), "{report}");
    }
    Ok(())
}

#[test]
fn invalid_bench_options_are_a_usage_error() -> Result<()> {
    for words in
        [&["w6"][..], &["w1", "--in-flight", "0"], &["w1", "--op", "get"], &["w5", "--addr", "127.0.0.1:1"]]
    {
        let output = Command::new(binary()?).arg("bench").args(words).stdin(Stdio::null()).output()?;
        ensure!(output.status.code() == Some(2) && output.stdout.is_empty(), "{words:?}: {output:?}");
        ensure!(!output.stderr.is_empty(), "{words:?} says nothing");
    }
    Ok(())
}

#[tokio::test]
async fn a_secured_bench_makes_its_own_tokens() -> Result<()> {
    run_alone().await;
    let words = "bench w1 --access on --nodes 1 --workers 1 --in-flight 2 --seconds 2 -o json".split(' ');
    let output =
        Command::new(binary()?).args(words).env_remove("ORC_ADDR").env("ORC_TOKEN", "foreign").output()?;
    ensure!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout)?;
    ensure!(report["errors"] == 0, "{report}");
    Ok(())
}

#[tokio::test]
async fn busy_workers_lose_no_attempt_when_the_leader_is_killed() -> Result<()> {
    run_alone().await;
    // The long grace allows for a slow machine.
    let line = "bench workers --workers 50 --in-flight 2 --seconds 2 --warm-up 1ms -o json \
                --set cluster.components.disconnectGrace=60s";
    let output = Command::new(binary()?).args(line.split(' ')).env_remove("ORC_ADDR").output()?;
    ensure!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout)?;
    ensure!(report["errors"] == 0 && report["attemptsLost"] == 0, "{report}");
    ensure!(report["reconnectedMs"].is_f64() && report["taskCpuUs"][1].is_f64(), "{report}");
    Ok(())
}
