//! Watches the free space of a worker, and removes copies and the workspaces of ended runs when it is low.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use orc_client::Client;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::packages::PackageCache;
use super::{Claim, remove_unless_used};

/// This file beside `work` marks the workspace of a fork.
pub(crate) const FORK_FILE: &str = "fork";
/// By default, a worker needs a tenth of its disk, or this amount if that is less.
const RESERVE_BYTES_MAX: u64 = 1 << 30;
/// File systems refuse writes shortly before their last block and inode.
const FULL_BYTES: u64 = 256 * 1024;
const FULL_INODES: u64 = 16;
const RESERVE_INODES: u64 = 1_000;
const MEASURE_INTERVAL: Duration = Duration::from_millis(100);
const EVICTION_INTERVAL: Duration = Duration::from_secs(1);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(300);
/// After a fault, a worker takes no task for this long, so that another worker gets the next attempt.
const REST: Duration = Duration::from_secs(5);
/// If the removal of ended workspaces has not restored the reserve within this time, forks must give up their files.
const SHORTAGE_GRACE: Duration = Duration::from_secs(3);
/// A branch's repeatable job may use the reserve for this long, unless the disk gets full.
const BRANCH_GRACE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    Full,
    /// Below the reserve. The worker only finishes its jobs.
    Low,
    /// Below twice the reserve. Copies and ended workspaces are removed.
    Tight,
    Ample,
}

#[derive(Debug)]
pub(crate) struct Space {
    /// The root of the workspaces, and the folder for temporary files.
    folders: [PathBuf; 2],
    /// Why the worker takes no new tasks.
    pub(crate) fault: watch::Sender<Option<String>>,
    seen: Mutex<Seen>,
}

#[derive(Debug, Default)]
struct Seen {
    reserve_bytes: Option<u64>,
    full_at: Option<Instant>,
    low_at: Option<Instant>,
    low_since: Option<Instant>,
    /// Whether a measurement has found the disk full during the present shortage.
    was_full: bool,
    /// The workspaces of the branches that have caused that shortage, and whether their jobs can start again.
    causes: BTreeMap<String, bool>,
    rest: Option<(Instant, &'static str)>,
}

impl Space {
    pub(super) fn new(root: &Path) -> Self {
        Self {
            folders: [root.to_owned(), std::env::temp_dir()],
            fault: watch::Sender::new(None),
            seen: Mutex::default(),
        }
    }

    pub(crate) fn set_reserve(&self, bytes: u64) {
        self.seen().reserve_bytes = Some(bytes);
        self.measure();
    }

    /// Returns the lower level of the two folders, and updates the worker's fault.
    pub(crate) fn measure(&self) -> Level {
        let (level, folder) = self.lowest();
        let (mut seen, now) = (self.seen(), Instant::now());
        seen.full_at = (level == Level::Full).then_some(now).or(seen.full_at);
        seen.low_at = (level <= Level::Low).then_some(now).or(seen.low_at);
        seen.low_since = seen.low_since.or(Some(now)).filter(|_| level <= Level::Low);
        seen.was_full = level == Level::Full || (seen.was_full && level == Level::Low);
        seen.causes.retain(|_, _| level <= Level::Low);
        seen.rest.take_if(|(until, _)| *until <= now);
        let low = (level <= Level::Low)
            .then(|| format!("too little space is free in {:.150}", folder.to_string_lossy()));
        let fault = low.or(seen.rest.map(|(_, why)| why.to_owned()));
        if *self.fault.borrow() != fault {
            match &fault {
                Some(fault) => tracing::warn!(fault, "this worker takes no new tasks"),
                None => tracing::info!("this worker takes tasks again"),
            }
            self.fault.send_replace(fault);
        }
        level
    }

    pub(crate) fn lowest_since(&self, start: Instant) -> Level {
        let (current, seen) = (self.measure(), self.seen());
        let past = [(seen.full_at, Level::Full), (seen.low_at, Level::Low)];
        past.into_iter().find(|(at, _)| *at >= Some(start)).map_or(current, |(_, level)| level)
    }

    /// Returns once the disk has stayed below its reserve, and after a pause in any case.
    pub(crate) async fn await_shortage(&self) {
        sleep(EVICTION_INTERVAL).await;
        while !self.stays_low() {
            sleep(EVICTION_INTERVAL).await;
        }
    }

    fn stays_low(&self) -> bool {
        self.seen().low_since.is_some_and(|since| since.elapsed() >= SHORTAGE_GRACE)
    }

    /// Whether a branch that has caused a shortage must give up its files. Only a full disk justifies a loss.
    pub(crate) fn is_branch_grace_over(&self, is_repeatable: bool) -> bool {
        let seen = self.seen();
        let grace = if seen.was_full { SHORTAGE_GRACE } else { BRANCH_GRACE };
        (is_repeatable || seen.was_full) && seen.low_since.is_some_and(|since| since.elapsed() >= grace)
    }

    pub(crate) fn add_cause(&self, workspace: &str, is_repeatable: bool) {
        self.seen().causes.insert(workspace.to_owned(), is_repeatable);
    }

    /// A later step of the job may write files that no worker can make again.
    pub(crate) fn update_cause(&self, workspace: &str, is_repeatable: bool) {
        if let Some(cause) = self.seen().causes.get_mut(workspace) {
            *cause = is_repeatable;
        }
    }

    pub(crate) fn must_yield(&self, workspace: &str) -> bool {
        let cause = self.seen().causes.get(workspace).copied();
        cause.is_some_and(|is_repeatable| self.is_branch_grace_over(is_repeatable))
    }

    pub(crate) fn rest(&self, why: &'static str) {
        self.seen().rest = Some((Instant::now() + REST, why));
        self.measure();
    }

    /// Records a write that found no space. Its file may be gone again.
    pub(crate) fn note_full(&self) {
        self.seen().full_at = Some(Instant::now());
        self.rest("its disk has just been full");
    }

    /// After a full disk, the reserve has proved too small.
    fn needs_room(&self) -> bool {
        self.lowest().0 <= Level::Tight || self.seen().full_at.is_some_and(|at| at.elapsed() < REST)
    }

    /// Removing copies frees nothing in a temporary folder on another file system.
    fn root_needs_room(&self) -> bool {
        let ([root, temporary], reserve_bytes) = (&self.folders, self.seen().reserve_bytes);
        let device = |folder: &Path| folder.metadata().ok().map(|found| found.dev());
        let is_short_elsewhere =
            || device(root) != device(temporary) && level_of(temporary, None) <= Level::Tight;
        level_of(root, reserve_bytes) <= Level::Tight || (self.needs_room() && !is_short_elsewhere())
    }

    /// Jobs also keep files in the temporary folder.
    fn lowest(&self) -> (Level, &Path) {
        let ([root, temporary], reserve_bytes) = (&self.folders, self.seen().reserve_bytes);
        (level_of(root, reserve_bytes), root.as_path()).min((level_of(temporary, None), temporary))
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Some file systems report no size, or no number of inodes.
fn level_of(folder: &Path, reserve_bytes: Option<u64>) -> Level {
    let Some(disk) = rustix::fs::statvfs(folder).ok().filter(|disk| disk.f_blocks > 0) else {
        return Level::Ample;
    };
    let [free, size] = [disk.f_bavail, disk.f_blocks].map(|blocks| blocks.saturating_mul(disk.f_frsize));
    let of_inodes =
        (disk.f_files > 0).then(|| level(disk.f_favail, FULL_INODES, RESERVE_INODES.min(disk.f_files / 10)));
    level(free, FULL_BYTES, reserve_bytes.unwrap_or(RESERVE_BYTES_MAX.min(size / 10)))
        .min(of_inodes.unwrap_or(Level::Ample))
}

fn level(free: u64, full: u64, reserve: u64) -> Level {
    let limits = [(full, Level::Full), (reserve, Level::Low), (reserve.saturating_mul(2), Level::Tight)];
    limits.into_iter().find(|(limit, _)| free < *limit).map_or(Level::Ample, |(_, level)| level)
}

/// Runs until the claim is dropped.
pub(super) async fn watch(claim: Weak<Claim>, client: Client) {
    let measuring = async {
        while claim.upgrade().map(|claim| claim.space.measure()).is_some() {
            sleep(MEASURE_INTERVAL).await;
        }
    };
    let evicting = async {
        // The worker sets the limit of the copies after this task has begun.
        let mut due_at = Instant::now() + EXPIRY_INTERVAL;
        while let Some(claim) = claim.upgrade() {
            let is_tight = claim.space.root_needs_room();
            claim.copies.set_disk_tight(is_tight);
            if is_tight || claim.copies.may_exceed_limit() || due_at <= Instant::now() {
                due_at = Instant::now() + EXPIRY_INTERVAL;
                let claim = claim.clone();
                spawn_blocking(move || claim.copies.evict(&|| claim.space.root_needs_room())).await.ok();
            }
            evict(claim, &client).await;
            sleep(EVICTION_INTERVAL).await;
        }
    };
    tokio::join!(measuring, evicting);
}

/// Removes ended workspaces while room is needed: those of forks first, and then in the order of their expiry.
/// The packages of `tools` go last. If the disk stays low, the idle workspaces of live forks count as ended.
async fn evict(claim: Arc<Claim>, client: &Client) {
    if !claim.space.needs_room() {
        return;
    }
    let (mut ended, own) = (Vec::new(), claim.clone());
    let stock = spawn_blocking(move || own.stock()).await.unwrap_or_default();
    for (root, folders) in stock.into_iter().filter(|(_, folders)| !folders.is_empty()) {
        let Ok(known) = client.workspaces().on_disk(&root.disk.id).await else { continue };
        for workspace in known.items.iter().filter(|workspace| folders.contains(&workspace.id)) {
            let folder = root.path.join(&workspace.id);
            let (is_fork, expiry) = (folder.join(FORK_FILE).exists(), workspace.expires_at.map(|at| at.0));
            let is_cause = claim.space.must_yield(&workspace.id);
            if expiry.is_some() || is_cause || (is_fork && claim.space.stays_low()) {
                ended.push((expiry.is_none(), !is_fork, expiry, folder));
            }
        }
    }
    ended.sort();
    let remove = move || {
        for (.., folder) in ended.iter().take_while(|_| claim.space.needs_room()) {
            let removed = remove_unless_used(folder);
            tracing::info!(folder = %folder.display(), ?removed, "an ended workspace makes room");
        }
        if claim.space.needs_room() {
            PackageCache::in_base(&claim.base).clear_unless_used().ok();
        }
    };
    spawn_blocking(remove).await.ok();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_that_cannot_start_again_yields_only_to_a_full_disk() {
        let space = Space::new(&std::env::temp_dir());
        space.set_reserve(u64::MAX);
        space.add_cause("job", true);
        assert!(!space.must_yield("job"));
        space.seen().low_since = Instant::now().checked_sub(BRANCH_GRACE);
        assert!(space.must_yield("job"));

        space.update_cause("job", false);
        space.update_cause("other", true);
        // The guard has stopped another script.
        space.note_full();
        assert!(!space.must_yield("job"));
        space.seen().was_full = true;
        assert!(space.must_yield("job") && !space.must_yield("other"));
    }
}
