//! Keeps the packs of a repository's latest checkouts among the worker's copies. A stored pack is complete, never
//! changes, and shares no file with a job. See decision 110.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::SystemTime;

use futures::FutureExt;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;

use super::protocol::{WHOLE_HISTORY, is_id};
use super::source::OUTAGE_MAX;
use crate::files::remove_tree;
use crate::workspaces::copies::{Copies, HeldCopy};

pub(super) const PACK_FILES: [&str; 2] = ["pack", "idx"];
/// This file is written last into the folder of a pack.
const CONTENTS: &str = "contents";
const PACKS_MAX: usize = 8;
const PACKS_PER_DEPTH_MAX: usize = 4;

/// The default value keeps nothing.
#[derive(Clone, Debug, Default)]
pub(super) struct Store {
    pub(super) copies: Option<Copies>,
    /// Differs between any two repositories, also of different clusters.
    pub(super) repository: String,
    /// A fork reads the packs of trusted runs, and stores its own apart from them.
    pub(super) is_of_fork: bool,
    pub(super) fetched_bytes: Arc<AtomicU64>,
}

/// A pack has every object from its tips down to its boundary.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Contents {
    /// The run's commit comes first.
    pub(super) tips: Vec<String>,
    pub(super) depth: u32,
    /// The commits whose parents are left out.
    pub(super) boundary: BTreeSet<String>,
}

pub(super) struct StoredPack {
    pub(super) contents: Contents,
    folder: PathBuf,
    used_at: SystemTime,
    bytes: u64,
}

impl Contents {
    pub(super) fn answers(&self, wanted: &Self) -> bool {
        self.tips == wanted.tips && self.depth == wanted.depth
    }

    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.depth, hex::encode(Sha256::digest(self.tips.concat())))
    }
}

impl Store {
    pub(super) fn of_submodule(&self, url: &str) -> Self {
        Self { repository: format!("{}\0{url}", self.repository), ..self.clone() }
    }

    /// Equal downloads wait for the first one. Only that one gets a turn, so the others run in parallel even if
    /// it has kept nothing.
    pub(super) async fn turn(&self, download: &str) -> Option<OwnedMutexGuard<()>> {
        self.copies.as_ref()?;
        let name = Path::new(&self.name(self.own_kind())).join(download);
        let mut waiting = pin!(tokio::task::coop::unconstrained(crate::setup::turn_to_unpack(&name)));
        let turn = waiting.as_mut().now_or_never();
        if turn.is_none() {
            drop(timeout(OUTAGE_MAX, waiting).await);
        }
        turn
    }

    /// Links the stored packs into `folder`, where they outlast an eviction. `select` chooses among them.
    pub(super) async fn lend(
        &self,
        folder: &Path,
        select: impl FnOnce(Vec<StoredPack>) -> Vec<StoredPack>,
    ) -> Vec<StoredPack> {
        let own = self.hold(self.own_kind()).await;
        let trusted = if self.is_of_fork { self.hold("git").await } else { None };
        let mut packs = select(own.iter().chain(&trusted).flat_map(list).collect());
        packs.retain(|pack| pack.link_into(folder).is_ok());
        packs
    }

    /// Copies a job's pack before any step can change it. A failure only costs a later download.
    pub(super) async fn keep(&self, pack: &Path, contents: Contents) {
        let Some(held) = self.hold(self.own_kind()).await else { return };
        let pack = pack.to_owned();
        let (bytes_max, room) = (self.bytes_max(), self.room());
        let work = move || {
            if let Err(error) = add(&held, &pack, &contents, bytes_max.min(room)) {
                tracing::warn!(%error, "the pack of a checkout cannot be kept");
            }
            prune(&held, bytes_max);
        };
        tokio::task::spawn_blocking(work).await.ok();
    }

    /// A fork cannot discard the packs of trusted runs.
    pub(super) async fn discard(&self, packs: &[StoredPack]) {
        let Some(held) = self.hold(self.own_kind()).await else { return };
        for pack in packs.iter().filter(|pack| pack.folder.starts_with(held.path())) {
            fs::remove_file(pack.folder.join(CONTENTS)).ok();
        }
    }

    /// The folder for LFS files of this total size. A fork gets none, because its pointers can name any file.
    /// The folder needs no lock, because readers verify each file. It can be evicted at any time.
    pub(super) async fn lfs_folder(&self, bytes: u64) -> Option<PathBuf> {
        if self.is_of_fork || !(1..=self.bytes_max()).contains(&bytes) {
            return None;
        }
        Some(self.hold("lfs").await?.path().to_owned())
    }

    /// Removes the LFS files beyond the limit that were used longest ago.
    pub(super) async fn prune_lfs(&self) {
        let Some(held) = self.hold("lfs").await else { return };
        let describe = |path: PathBuf| {
            let file = path.metadata().ok()?;
            Some((Reverse(file.modified().ok()?), file.len(), path))
        };
        let mut total = 0;
        for (_, bytes, path) in BTreeSet::from_iter(entries(&held).into_iter().filter_map(describe)) {
            total += bytes;
            if total > self.bytes_max() {
                fs::remove_file(path).ok();
            }
        }
    }

    pub(super) fn room(&self) -> u64 {
        self.copies.as_ref().map_or(0, Copies::room)
    }

    async fn hold(&self, kind: &str) -> Option<HeldCopy> {
        timeout(OUTAGE_MAX, self.copies.as_ref()?.hold(&self.name(kind))).await.ok()?.ok()
    }

    /// One repository leaves room for other copies.
    fn bytes_max(&self) -> u64 {
        self.copies.as_ref().map_or(0, |copies| copies.bytes_max() / 2)
    }

    fn own_kind(&self) -> &'static str {
        if self.is_of_fork { "fork" } else { "git" }
    }

    fn name(&self, kind: &str) -> String {
        format!("{kind}-{}", hex::encode(Sha256::digest(&self.repository)))
    }
}

impl StoredPack {
    fn read(folder: PathBuf) -> Option<Self> {
        let contents: Contents = serde_json::from_slice(&fs::read(folder.join(CONTENTS)).ok()?).ok()?;
        let is_valid = folder.ends_with(contents.name())
            && contents.tips.iter().chain(&contents.boundary).all(|id| is_id(id.as_bytes()));
        let [pack, index] = PACK_FILES.map(|name| folder.join(name).metadata().ok());
        let (bytes, used_at) = (pack?.len() + index?.len(), folder.metadata().ok()?.modified().ok()?);
        is_valid.then_some(Self { contents, folder, used_at, bytes })
    }

    fn link_into(&self, folder: &Path) -> io::Result<()> {
        fs::create_dir_all(folder)?;
        let name = crate::random_name();
        PACK_FILES.into_iter().try_for_each(|extension| {
            let (file, link) = (self.folder.join(extension), folder.join(format!("pack-{name}.{extension}")));
            // On another disk, an eviction can break the link. The checkout then fetches everything.
            fs::hard_link(&file, &link).or_else(|_| std::os::unix::fs::symlink(file.canonicalize()?, &link))
        })
    }
}

/// The pack that was used last comes first.
fn list(held: &HeldCopy) -> Vec<StoredPack> {
    let mut packs = Vec::from_iter(entries(held).into_iter().filter_map(StoredPack::read));
    packs.sort_by_key(|pack| Reverse(pack.used_at));
    packs
}

fn entries(held: &HeldCopy) -> Vec<PathBuf> {
    fs::read_dir(held.path()).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

fn add(held: &HeldCopy, pack: &Path, contents: &Contents, bytes_max: u64) -> io::Result<()> {
    let folder = held.path().join(contents.name());
    if StoredPack::read(folder.clone()).is_none_or(|stored| stored.contents.boundary != contents.boundary) {
        remove_tree(&folder)?;
        fs::create_dir(&folder)?;
        for name in PACK_FILES {
            let mut file = File::open(pack.with_extension(name))?;
            if file.metadata()?.len() > bytes_max {
                return Err(io::Error::other("it exceeds half of `--copies-mib`, or the disk is too full"));
            }
            io::copy(&mut file, &mut File::create(folder.join(name))?)?;
        }
        super::verified::trust(pack)?;
        fs::write(folder.join(CONTENTS), serde_json::to_vec(contents)?)?;
    }
    File::open(folder)?.set_modified(SystemTime::now())
}

/// Removes unfinished packs, and those beyond the limits. The last pack of each depth has priority.
fn prune(held: &HeldCopy, bytes_max: u64) {
    let (mut counts, mut ranked) = (BTreeMap::<u32, usize>::new(), Vec::new());
    for pack in list(held) {
        let count = counts.entry(pack.contents.depth).or_default();
        *count += 1;
        if *count == 1 || (*count <= PACKS_PER_DEPTH_MAX && pack.contents.depth < WHOLE_HISTORY) {
            ranked.push((*count, pack));
        }
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    let (mut unused, mut room) = (entries(held), bytes_max);
    for (_, pack) in ranked.iter().take(PACKS_MAX) {
        if let Some(left) = room.checked_sub(pack.bytes) {
            room = left;
            unused.retain(|folder| *folder != pack.folder);
        }
    }
    for folder in unused {
        remove_tree(&folder).ok();
    }
}
