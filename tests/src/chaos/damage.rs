//! Faults that damage the files of a node. The node must refuse to use the damaged files. The test then
//! follows the advice in the error message: it removes the node, and lets it join again with a new id and an
//! empty folder.

use std::{
    fmt, fs,
    ops::Range,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use tokio::time::{Duration, Instant, sleep};

use super::injector::{ENDS_WITHIN, EXIT_DATA, Injector};
use crate::machines::corruption::{self, FILE_DAMAGES, FileDamage};

/// How long the test waits for a node to create a file that can be damaged.
const FILES_WITHIN: Duration = Duration::from_secs(30);
/// The minimum size of a log file that the test will damage. It ensures that intact entries follow the
/// damaged bytes.
const LOG_MIN: u64 = 64 << 10;
/// How long the test reads from a running node to make it detect the damage.
const FOUND_WITHIN: Duration = Duration::from_secs(3);
/// How long a node may keep answering requests after it has detected damaged data.
const ENDING_TAKES: Duration = Duration::from_secs(1);

/// The files to damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The current log file.
    Log,
    /// An SST file of the state database.
    Rows,
    /// The manifest of the log database or the state database.
    Manifest,
    /// A file of the newest snapshot. The state database may share this file.
    Snapshot,
}

impl Part {
    /// Lists the files of this kind in a node's data folder.
    pub(super) fn files(self, data: &Path) -> Result<Vec<PathBuf>> {
        let group = data.join("group-0");
        let log = group.join("log");
        let state = group.join(named_in(&group.join("CURRENT-STATE"))?);
        let mut found = match self {
            Part::Log => last(files(&log)?, |name| name.ends_with(".log")).into_iter().collect(),
            Part::Rows => files(&state)?.into_iter().filter(|path| name(path).ends_with(".sst")).collect(),
            Part::Manifest => {
                vec![log.join(named_in(&log.join("CURRENT"))?), state.join(named_in(&state.join("CURRENT"))?)]
            }
            Part::Snapshot => {
                match last(files(&group.join("snapshots"))?, |name| name.starts_with("snap-")) {
                    Some(snapshot) => files(&snapshot)?,
                    None => Vec::new(),
                }
            }
        };
        let least = if self == Part::Log { LOG_MIN } else { 1 };
        // Skip files that are too small, or that the node deleted after the folder was listed.
        found.retain(|path| fs::metadata(path).is_ok_and(|file| file.len() >= least));
        Ok(found)
    }

    /// The range of a file that may be damaged, in tenths of its length. The end of a manifest is spared,
    /// because damage there looks like a harmless incomplete write.
    fn tenths(self) -> Range<usize> {
        match self {
            Part::Log | Part::Rows | Part::Snapshot => 1..9,
            Part::Manifest => 0..5,
        }
    }

    /// Whether a node reads all files of this kind at startup. A node loads only the live rows of the state,
    /// and finds damage to other rows or to a snapshot later.
    fn is_read_at_start(self) -> bool {
        match self {
            Part::Log | Part::Manifest => true,
            Part::Rows | Part::Snapshot => false,
        }
    }
}

pub(super) fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<PathBuf>>>()?;
    found.sort();
    Ok(found)
}

fn last(files: Vec<PathBuf>, selects: impl Fn(&str) -> bool) -> Option<PathBuf> {
    files.into_iter().rfind(|path| selects(&name(path)))
}

fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn named_in(pointer: &Path) -> Result<String> {
    Ok(fs::read_to_string(pointer)?.trim_end().to_owned())
}

struct Damage {
    part: Part,
    path: PathBuf,
    file: fs::File,
    corruption: FileDamage,
}

impl Damage {
    /// Damages a random file of the kind `part`, if such a file exists.
    fn of(part: Part, data: &Path, rng: &mut Rng) -> Result<Option<Damage>> {
        let mut files = part.files(data)?;
        rng.shuffle(&mut files);
        for path in files {
            let corruption = FILE_DAMAGES[rng.usize(..FILE_DAMAGES.len())];
            let Ok(file) = fs::File::open(&path) else { continue };
            match corruption.apply(&path, part.tenths(), rng) {
                Ok(true) => return Ok(Some(Damage { part, path, file, corruption })),
                Ok(false) => {}
                // A running node may have replaced the file after the folder was read.
                Err(_) if !path.exists() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?} of {}", self.corruption, self.path.display())
    }
}

impl Injector<'_> {
    /// Stops a node and damages its files. The node must then refuse to start.
    pub(super) async fn damage_stopped(&mut self, node: u64, part: Part) -> Result<()> {
        self.has_files(node, part).await?;
        self.cluster.kill_node(node)?;
        let damage = Damage::of(part, &self.cluster.data(node), &mut self.rng)?;
        self.cluster.start_node(node)?;
        self.refused_or_unread(node, damage).await
    }

    /// Damages the files of a running node. The node is restarted if it does not detect the damage soon.
    pub(super) async fn damage_running(&mut self, node: u64, part: Part) -> Result<()> {
        self.has_files(node, part).await?;
        let damage = Damage::of(part, &self.cluster.data(node), &mut self.rng)?;
        self.read_all(node).await?;
        if !self.cluster.process(node)?.has_ended()? {
            self.cluster.kill_node(node)?;
            self.cluster.start_node(node)?;
        }
        self.refused_or_unread(node, damage).await
    }

    /// Damages each new snapshot on the leader while another node is waiting for a snapshot.
    pub(super) async fn damage_snapshots(&mut self, leader: u64) -> Result<()> {
        let (data, deadline) = (self.cluster.data(leader), Instant::now() + FILES_WITHIN);
        let mut damage: Option<Damage> = None;
        while !self.cluster.process(leader)?.has_ended()? {
            let damaged = damage.as_ref().and_then(|damage| damage.path.parent());
            // If the damaged snapshot was deleted, damage the next one.
            let newest = Part::Snapshot.files(&data).unwrap_or_default();
            if newest.first().is_some_and(|file| file.parent() != damaged) {
                damage = Damage::of(Part::Snapshot, &data, &mut self.rng).ok().flatten().or(damage);
            }
            ensure!(Instant::now() < deadline, "node-{leader} keeps running with damaged snapshots");
            sleep(Duration::from_millis(5)).await;
        }
        self.refused_or_unread(leader, damage).await
    }

    /// Waits until there is a file to damage. A new node takes some time to write its first SST files.
    async fn has_files(&self, node: u64, part: Part) -> Result<()> {
        let deadline = Instant::now() + FILES_WITHIN;
        // Retry on errors too, because the node may delete a file while its folder is being listed.
        while !part.files(&self.cluster.data(node)).is_ok_and(|files| !files.is_empty()) {
            ensure!(Instant::now() < deadline, "node-{node} has nothing to damage after {FILES_WITHIN:?}");
            sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Leaves an incomplete write at the end of a log, as a power loss does. The node must tolerate the
    /// incomplete write.
    pub(super) async fn tear_logs(&mut self, node: u64) -> Result<()> {
        self.cluster.kill_node(node)?;
        let log = self.cluster.data(node).join("group-0/log");
        let written = last(files(&log)?, |name| name.ends_with(".log"));
        corruption::tear(&written.with_context(|| format!("no log in {}", log.display()))?, &mut self.rng)?;
        self.cluster.start_node(node)?;
        self.cluster.ready(node).await
    }

    /// Checks that the node has either exited by itself or deleted the damaged file.
    async fn refused_or_unread(&mut self, node: u64, damage: Option<Damage>) -> Result<()> {
        let damage = damage.with_context(|| format!("node-{node} has no file to damage"))?;
        if !self.ends_before_ready(node).await? {
            self.read_all(node).await?;
            if !damage.part.is_read_at_start() {
                self.ends_or_deletes(node, &damage.file).await.with_context(|| damage.to_string())?;
            }
            sleep(ENDING_TAKES).await;
        }
        let process = self.cluster.process(node)?;
        if !process.has_ended()? {
            ensure!(
                !damage.part.is_read_at_start(),
                "node-{node} keeps running despite the damage: {damage}"
            );
            println!("{damage}: harmless, the file is gone");
            return Ok(());
        }
        let (status, printed) = (process.ended(ENDS_WITHIN).await?, process.output());
        let last = printed.lines().rev().find(|line| line.contains("--node-id NEW --join"));
        println!("{damage}: refused");
        ensure!(status.code() == Some(EXIT_DATA), "{damage}: node-{node} ended with {status}\n{printed}");
        let last = last
            .with_context(|| format!("{damage}: node-{node} printed no recovery instructions\n{printed}"))?;
        ensure!(last.contains("orc cluster remove node-N"), "{damage}: {last}");
        self.rejoin(node).await
    }

    /// Waits until a node has exited, or has deleted every link to a damaged file.
    pub(super) async fn ends_or_deletes(&mut self, node: u64, file: &fs::File) -> Result<()> {
        let process = self.cluster.process(node)?;
        crate::eventually(async || {
            ensure!(
                process.has_ended()? || file.metadata()?.nlink() == 0,
                "node-{node} keeps a damaged file"
            );
            Ok(())
        })
        .await
    }

    pub(super) async fn ends_before_ready(&mut self, node: u64) -> Result<bool> {
        let deadline = Instant::now() + ENDS_WITHIN;
        while !self.cluster.process(node)?.has_ended()? {
            if self.cluster.is_ready(node).await {
                return Ok(false);
            }
            ensure!(Instant::now() < deadline, "node-{node} neither ends nor gets ready");
            sleep(Duration::from_millis(20)).await;
        }
        Ok(true)
    }

    /// Reads everything on a node's disk, so that the node finds the damage. Stops when the node exits, or
    /// after some time.
    async fn read_all(&mut self, node: u64) -> Result<()> {
        let http = reqwest::Client::builder().timeout(FOUND_WITHIN).build()?;
        let deadline = Instant::now() + FOUND_WITHIN;
        let url = self.cluster.url(node);
        let (mut since, mut failed) = (0, 0);
        while !self.cluster.process(node)?.has_ended()? && Instant::now() < deadline {
            let path = format!("{url}/api/v1/events?since={since}&limit=500&consistency=stale");
            let page = async { http.get(path).send().await?.json::<serde_json::Value>().await };
            let Ok(page) = page.await else {
                // Tolerate a failed request, because the node may have found the damage and be about to exit.
                failed += 1;
                sleep(Duration::from_millis(50)).await;
                continue;
            };
            let (last, end) = (page["items"].as_array().and_then(|items| items.last()), &page["lastSeq"]);
            match last.and_then(|event| event["seq"].as_u64()) {
                Some(seq) => since = seq,
                None if failed > 20 => bail!("node-{node} does not return its events: {page}"),
                None => failed += 1,
            }
            if end.as_u64().is_some_and(|end| since >= end) {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Recovers a node that has rejected its own data, by following the instructions in the node's error
    /// message.
    pub(super) async fn rejoin(&mut self, node: u64) -> Result<()> {
        self.gone(node).await?;
        let new = self.cluster.replace_node(node)?;
        self.cluster.ready(new).await
    }
}
