//! Flips one bit in a stored file of a running node, and then makes the cluster copy its data: into snapshots,
//! to a new node and into backups. Only the damaged node may stop. The new node then replaces it.

use std::{
    ffi::OsStr,
    fs::{self, File},
    path::{Path, PathBuf},
    process::Output,
    sync::LazyLock,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use orc_client::Workflow;
use serde_json::{Value, json};

use super::{
    damage::{Part, files},
    injector::Injector,
};
use crate::{binary, eventually, machines::corruption};

const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Keeps no connections, because new nodes take over the addresses of old ones.
static HTTP: LazyLock<reqwest::Client> = LazyLock::new(|| {
    reqwest::Client::builder().pool_max_idle_per_host(0).build().expect("the options are valid")
});

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stored {
    Table,
    Log,
    Snapshot,
    Artifact,
}

impl Stored {
    const ALL: [Stored; 4] = [Stored::Table, Stored::Log, Stored::Snapshot, Stored::Artifact];

    fn files(self, data: &Path) -> Result<Vec<PathBuf>> {
        let with_extensions = |folder: &str, extensions: &[&str]| {
            let mut found = files(&data.join(folder))?;
            found.retain(|path| {
                extensions.contains(&path.extension().and_then(OsStr::to_str).unwrap_or_default())
            });
            Ok(found)
        };
        match self {
            Stored::Table => Part::Rows.files(data),
            Stored::Log => with_extensions("group-0/log", &["log", "sst"]),
            Stored::Snapshot => Part::Snapshot.files(data),
            Stored::Artifact => with_extensions("artifacts", &[""]),
        }
    }
}

/// What the rounds so far have stored and damaged.
#[derive(Default)]
pub struct BitFlips {
    /// The id and the content of each artifact.
    artifacts: Vec<(String, Vec<u8>)>,
    /// The kind of each damaged file, and whether its node was the leader.
    hits: Vec<(Stored, bool)>,
}

impl BitFlips {
    /// Chooses among the rarest combinations, so that eight rounds reach all of them.
    fn choose(&self, rng: &mut Rng) -> (Stored, bool) {
        let mut all = Stored::ALL.map(|stored| [(stored, true), (stored, false)]).concat();
        rng.shuffle(&mut all);
        all.sort_by_key(|hit| self.count(*hit));
        all[0]
    }

    fn count(&self, hit: (Stored, bool)) -> usize {
        self.hits.iter().filter(|other| **other == hit).count()
    }

    /// Prints the counts. An election can spoil a round, so a missing combination fails only a longer test.
    pub(super) fn report(&self) -> Result<()> {
        let is_short = self.hits.len() < 4 * Stored::ALL.len();
        for stored in Stored::ALL {
            let (leader, follower) = (self.count((stored, true)), self.count((stored, false)));
            println!("flipped bits, {stored:?}: {leader} on the leader, {follower} on a follower");
            ensure!(is_short || leader.min(follower) > 0, "the flips of the kind {stored:?} missed a role");
        }
        Ok(())
    }
}

impl Injector<'_> {
    /// Returns the damaged node.
    pub(super) async fn flip_bit(&mut self, leader: u64, follower: u64) -> Result<u64> {
        let (stored, hits_leader) = self.bit_flips.choose(&mut self.rng);
        let victim = if hits_leader { leader } else { follower };
        // A follower does not get a copy of every artifact, and a node may delete the chosen file.
        let file = eventually(async || self.damage_one(victim, stored).await).await?;
        for node in self.cluster.ids() {
            let request = HTTP.post(format!("{}/api/v1/cluster/snapshot", self.cluster.url(node)));
            let made =
                request.timeout(CALL_TIMEOUT).send().await.and_then(reqwest::Response::error_for_status);
            ensure!(made.is_ok() || node == victim, "node-{node} made no snapshot: {made:?}");
        }
        let new = self.cluster.add_member()?;
        self.cluster.start_node(new)?;
        self.cluster.ready(new).await?;
        let has_backup =
            !self.cluster.process(victim)?.has_ended()? && self.back_up_and_restore(victim).await?;
        ensure!(self.back_up_and_restore(new).await?, "node-{new} made no backup");

        match stored {
            Stored::Table | Stored::Snapshot => self.ends_or_deletes(victim, &file).await?,
            // A node reads its write-ahead log only when it starts.
            Stored::Log => {
                self.cluster.kill_node(victim)?;
                self.cluster.start_node(victim)?;
                self.ends_before_ready(victim).await?;
            }
            Stored::Artifact => self.artifacts_are_intact(victim).await?,
        }
        let has_ended = self.cluster.process(victim)?.has_ended()?;
        println!("node-{victim}: made a backup: {has_backup}, stopped: {has_ended}");
        if has_ended {
            self.ends(victim).await?;
        }
        self.gone(victim).await?;
        self.cluster.forget_node(victim)?;
        for node in self.cluster.ids() {
            let process = self.cluster.process(node)?;
            ensure!(!process.has_ended()?, "the intact node-{node} stopped\n{}", process.output());
        }
        eventually(async || self.artifacts_have_two_copies(new).await).await?;
        self.artifacts_are_intact(new).await?;
        Ok(victim)
    }

    async fn damage_one(&mut self, node: u64, stored: Stored) -> Result<File> {
        self.store_artifact(node).await?;
        self.cluster.client_of(node)?.cluster().snapshot().await?;
        let mut paths = stored.files(&self.cluster.data(node))?;
        if stored == Stored::Artifact {
            // The folder also has bundles of logs, which this test does not read.
            paths.retain(|path| self.bit_flips.artifacts.iter().any(|(id, _)| path.ends_with(id)));
        }
        let path = self.rng.choice(paths);
        let path = path.with_context(|| format!("node-{node} has no file of the kind {stored:?}"))?;
        let is_leader = self.cluster.leader().await? == node;
        let role = if is_leader { "the leader" } else { "a follower" };
        let (file, at) = corruption::flip_bit(&path, &mut self.rng)?;
        println!("node-{node}, {role}: a bit flips at byte {at} of {}", path.display());
        self.bit_flips.hits.push((stored, is_leader));
        Ok(file)
    }

    async fn store_artifact(&mut self, node: u64) -> Result<()> {
        let step = json!({"id": "make", "run": "head -c 300000 /dev/urandom > noise", "artifacts": {"noise": "noise"}});
        let workflow = Workflow::definition(json!({"name": "artifact", "steps": [step]}));
        let run = self.cluster.client()?.runs().start(workflow).send().await?;
        run.wait().timeout(CALL_TIMEOUT).await?;
        let page: Value =
            serde_json::from_slice(&self.get(node, &format!("runs/{}/artifacts", run.id())).await?)?;
        let id = page["items"][0]["id"].as_str().with_context(|| format!("no artifact: {page}"))?;
        let content = self.get(node, &format!("artifacts/{id}/content")).await?;
        self.bit_flips.artifacts.push((id.to_owned(), content));
        self.artifacts_have_two_copies(node).await
    }

    /// Returns whether the backup reported success. Fails if such a backup cannot be restored.
    async fn back_up_and_restore(&self, node: u64) -> Result<bool> {
        let (folder, url) = (self.cluster.folder(), self.cluster.url(node));
        // Without `--stale`, the call would depend on a leader that may just have stopped.
        let backup = ["backup", "flipped.backup", "--yes", "--stale", "--addr", &url];
        if !cluster_command(folder, &backup).await?.status.success() {
            return Ok(false);
        }
        let restored =
            cluster_command(folder, &["restore", "flipped.backup", "--data-dir", "restored"]).await?;
        ensure!(restored.status.success(), "the backup of node-{node} does not restore: {restored:?}");
        fs::remove_dir_all(folder.join("restored"))?;
        Ok(true)
    }

    async fn artifacts_have_two_copies(&self, node: u64) -> Result<()> {
        for (id, _) in &self.bit_flips.artifacts {
            let artifact: Value = serde_json::from_slice(&self.get(node, &format!("artifacts/{id}")).await?)?;
            let holders = artifact["nodes"].as_array().into_iter().flatten().filter_map(Value::as_u64);
            ensure!(holders.filter(|holder| self.cluster.ids().contains(holder)).count() >= 2, "{artifact}");
        }
        Ok(())
    }

    async fn artifacts_are_intact(&self, node: u64) -> Result<()> {
        for (id, content) in &self.bit_flips.artifacts {
            ensure!(
                self.get(node, &format!("artifacts/{id}/content")).await? == *content,
                "{id} has changed"
            );
        }
        Ok(())
    }

    async fn get(&self, node: u64, path: &str) -> Result<Vec<u8>> {
        let request = HTTP.get(format!("{}/api/v1/{path}", self.cluster.url(node)));
        Ok(request.timeout(CALL_TIMEOUT).send().await?.error_for_status()?.bytes().await?.into())
    }
}

async fn cluster_command(folder: &Path, arguments: &[&str]) -> Result<Output> {
    let mut command = tokio::process::Command::new(binary()?);
    command.arg("cluster").args(arguments).env("ORC_CONTEXT", "none").current_dir(folder);
    Ok(command.kill_on_drop(true).output().await?)
}
