//! Runs every example program of the client library twice on a three-node cluster. Data left by the first
//! execution must not disturb the second. The examples check their own results.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use orc_tests::{Cluster, Options, run_example};

/// This example checks latencies, so it runs alone.
const TIMED: &str = "performance_monitoring";
const EXAMPLES: [&str; 7] = [
    "basic_usage",
    "advanced_workflow",
    "component_communication",
    "state_management",
    "error_handling",
    "durable_function",
    TIMED,
];

#[tokio::test(flavor = "multi_thread")]
async fn every_example_succeeds() -> Result<()> {
    run_twice(EXAMPLES.into_iter().filter(|name| *name != TIMED)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_performance_targets_are_met_in_the_example() -> Result<()> {
    orc_tests::run_alone().await;
    run_twice([TIMED]).await
}

async fn run_twice(names: impl IntoIterator<Item = &'static str>) -> Result<()> {
    let cluster = Cluster::start("examples", 3, Options::steady_leader()).await?;
    for name in names {
        for _ in 0..2 {
            let begun = Instant::now();
            let output = run_example(name, &cluster.urls()).await?;
            println!("--- {name}, {:?}\n{output}", begun.elapsed());
            ensure!(output.lines().count() > 3, "{name} prints its steps: {output}");
        }
    }
    Ok(())
}

#[test]
fn every_example_is_tested_and_documented() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("tests/ lies in the root");
    let mut programs = BTreeSet::new();
    for entry in std::fs::read_dir(root.join("client/examples"))? {
        programs.extend(entry?.path().file_stem().map(|stem| stem.to_string_lossy().into_owned()));
    }
    ensure!(programs == EXAMPLES.map(str::to_owned).into(), "examples that are not run here: {programs:?}");
    let readme = std::fs::read_to_string(root.join("examples/README.md"))?;
    let undocumented: Vec<&str> = EXAMPLES.into_iter().filter(|name| !readme.contains(name)).collect();
    ensure!(undocumented.is_empty(), "examples/README.md does not mention {undocumented:?}");
    Ok(())
}
