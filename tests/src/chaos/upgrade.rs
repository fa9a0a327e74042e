//! Upgrades a cluster under load. The cluster starts on the previous version of the program, and its nodes
//! are then upgraded and downgraded one at a time. Finally, all nodes are upgraded, the rules version is
//! raised, and access is switched on.

use std::{fs, path::PathBuf};

use anyhow::{Context, Result, ensure};
use tokio::time::{Duration, sleep};

use super::{export, injector::Injector};
use crate::process::binary;

/// The environment variable that holds the path to the previous version of the program.
const BEFORE: &str = "ORC_BIN_BEFORE";

/// The path of the previous version of the program.
pub(super) fn previous_program() -> Result<PathBuf> {
    let before = std::env::var_os(BEFORE)
        .with_context(|| format!("set {BEFORE} to the path of the previous version"))?;
    let before = PathBuf::from(before);
    let read = |path: &PathBuf| fs::read(path).with_context(|| path.display().to_string());
    ensure!(read(&before)? != read(&binary()?)?, "{} is identical to the current build", before.display());
    Ok(before)
}

impl Injector<'_> {
    /// Restarts every node with the new program, and then every node with the previous one. Returns the
    /// nodes.
    pub(super) async fn upgrade_each(&mut self) -> Result<Vec<u64>> {
        self.run_all(None).await?;
        self.run_all(Some(previous_program()?)).await?;
        Ok(self.cluster.ids())
    }

    /// Restarts every node with the new program, and then switches access on and raises the rules
    /// version. Checks that the version cannot be raised while a node runs the previous program.
    pub(super) async fn upgrade_for_good(&mut self) -> Result<()> {
        let client = self.cluster.client()?;
        let before = client.cluster().status().await?.rules;
        // The first release lacks this route. Later releases answer with the version that is in effect.
        let early = client.cluster().upgrade().await;
        let was_raised = early.as_ref().is_ok_and(|raised| raised.rules > before);
        ensure!(!was_raised, "the rules were raised while nodes ran the previous version: {early:?}");
        self.raise_is_refused_beside_an_old_node(before).await?;
        self.run_all(None).await?;
        self.secure().await?;
        let now = self.cluster.client()?.cluster().upgrade().await?.rules;
        ensure!(now > before, "the rules stay at version {before}");
        sleep(Duration::from_secs(2)).await;
        self.record_hashes(&format!("hashes-rules-{now}.json")).await
    }

    async fn raise_is_refused_beside_an_old_node(&mut self, rules: u32) -> Result<()> {
        for node in [1, 2] {
            self.cluster.set_program(node, None)?;
            self.restart_each(&[node]).await?;
        }
        // The first token raises the rules only if they are too old for access control.
        let raised = match rules {
            ..4 => self.create_token(1, "admin").await,
            _ => self.operate(1, &["cluster", "upgrade"]).await,
        };
        let refusal = raised.err().context("the rules were raised too early")?;
        ensure!(refusal.to_string().contains("node-3"), "the refusal does not name node-3: {refusal}");
        Ok(())
    }

    /// Restarts the nodes one at a time with the given program. Afterwards, all nodes must have the same
    /// state.
    async fn run_all(&mut self, program: Option<PathBuf>) -> Result<()> {
        let mut nodes = self.cluster.ids();
        self.rng.shuffle(&mut nodes);
        for node in nodes {
            self.cluster.set_program(node, program.clone())?;
            self.restart_each(&[node]).await?;
            sleep(Duration::from_millis(self.rng.u64(0..2000))).await;
        }
        let step = if program.is_some() { "before" } else { "now" };
        self.record_hashes(&format!("hashes-{}-{step}.json", self.round)).await
    }

    /// Pauses the load until all nodes report their state hash at the same rev, and records the hashes.
    async fn record_hashes(&mut self, file: &str) -> Result<()> {
        let (client, nodes) = (self.cluster.client()?, self.cluster.ids().len());
        self.harness.pause_load(true);
        let hashes = export::hashes(self.harness, &client, nodes, file).await;
        self.harness.pause_load(false);
        hashes
    }
}
