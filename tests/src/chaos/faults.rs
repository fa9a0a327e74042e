//! The list of faults. Each has a name, target nodes, a duration, and a limit on the write outage. The
//! cluster must be healthy after every fault.

use std::path::PathBuf;

use anyhow::{Context, Result};
use tokio::time::Duration;

use super::{behind::CatchUpFault, damage::Part, links::Links, membership::Change, upgrade};
use crate::machines::clock::Clocks;

#[derive(Debug, Clone, Copy)]
pub struct Fault {
    /// The name on the command line.
    pub name: &'static str,
    pub about: &'static str,
    /// The size of the cluster.
    pub nodes: u64,
    /// The number of additional machines.
    pub spares: u64,
    /// The longest permitted time without an acknowledged write, measured from the start of the fault. The
    /// cluster must recover while the fault is still active. Faults with a set duration therefore last longer
    /// than this limit. All other faults last until the cluster has recovered.
    pub outage_max: Option<Duration>,
    /// The shortest and longest duration, in milliseconds.
    pub(super) lasts_ms: (u64, u64),
    pub(super) target: Target,
    pub(super) kind: Kind,
    /// Whether access is switched on before the first injection.
    pub(super) is_secured: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Kill,
    OutOfMemory,
    Pause,
    Power,
    IoError,
    FailingSync,
    Freeze,
    SlowDisk,
    FullDisk,
    Links(Links),
    RollingRestart,
    RollingUpgrade,
    RotateKey,
    RevokeToken,
    Damage(Part),
    DamageRunning(Part),
    BitFlip,
    TornLog,
    WallClock,
    Jump,
    Starve,
    Behind(CatchUpFault),
    SnapshotNeeded,
    FolderSetBack,
    NewAddresses,
    NoWorkers,
    FailPoints,
    Members(Change),
}

/// The affected nodes.
#[derive(Debug, Clone, Copy)]
pub(super) enum Target {
    Leader,
    Follower,
    Majority,
    All,
    Any,
}

const fn of(name: &'static str, kind: Kind, target: Target, about: &'static str) -> Fault {
    let lasts_ms = match kind {
        Kind::Kill | Kind::OutOfMemory => (0, 2_000),
        Kind::Pause => (200, 5_000),
        Kind::Power | Kind::IoError | Kind::FailingSync | Kind::FullDisk => (0, 1_000),
        Kind::Freeze => (500, 5_000),
        Kind::Links(_) => (4_000, 8_000),
        Kind::SlowDisk | Kind::Starve => (5_000, 8_000),
        Kind::WallClock | Kind::Jump => (3_000, 6_000),
        Kind::NoWorkers => (20_000, 22_000),
        Kind::RollingRestart | Kind::RollingUpgrade | Kind::FailPoints | Kind::Members(_) => (0, 1),
        Kind::Damage(_) | Kind::DamageRunning(_) | Kind::TornLog | Kind::Behind(_) => (0, 1),
        Kind::RotateKey | Kind::RevokeToken | Kind::BitFlip => (0, 1),
        Kind::SnapshotNeeded | Kind::FolderSetBack | Kind::NewAddresses => (0, 1),
    };
    Fault { name, about, nodes: 3, spares: 0, outage_max: None, lasts_ms, target, kind, is_secured: false }
}

const fn links(name: &'static str, links: Links, target: Target, about: &'static str) -> Fault {
    of(name, Kind::Links(links), target, about)
}

const fn members(name: &'static str, change: Change, about: &'static str) -> Fault {
    of(name, Kind::Members(change), Target::All, about).with_spares(1)
}

pub const FAULTS: &[Fault] = &[
    of("kill-leader", Kind::Kill, Target::Leader, "kill -9 of the leader").within(5),
    of("kill-follower", Kind::Kill, Target::Follower, "kill -9 of a follower"),
    of("kill-majority", Kind::Kill, Target::Majority, "kill -9 of two of three"),
    of("long-kill-majority", Kind::Kill, Target::Majority, "kill -9 of two of three for 8 s").lasting(8),
    of("kill-all", Kind::Kill, Target::All, "kill -9 of every node"),
    of(
        "oom-leader",
        Kind::OutOfMemory,
        Target::Leader,
        "the kernel kills the leader, because memory is used up",
    )
    .within(5),
    of(
        "oom-follower",
        Kind::OutOfMemory,
        Target::Follower,
        "the kernel kills a follower, because memory is used up",
    ),
    of("pause-leader", Kind::Pause, Target::Leader, "SIGSTOP of the leader for 0.2 to 5 s"),
    of("pause-follower", Kind::Pause, Target::Follower, "SIGSTOP of a follower for 0.2 to 5 s"),
    of("pause-all", Kind::Pause, Target::All, "SIGSTOP of every node for 0.2 to 5 s"),
    of("long-pause-leader", Kind::Pause, Target::Leader, "SIGSTOP of the leader for 30 s")
        .within(5)
        .lasting(30),
    of("long-pause-follower", Kind::Pause, Target::Follower, "SIGSTOP of a follower for 30 s")
        .within(5)
        .lasting(30),
    of("power-leader", Kind::Power, Target::Leader, "power loss of the leader: unsynced data is lost")
        .within(5),
    of("power-follower", Kind::Power, Target::Follower, "power loss of a follower"),
    of("power-majority", Kind::Power, Target::Majority, "power loss of two of three at once"),
    of("power-all", Kind::Power, Target::All, "power loss of every node at once"),
    of("io-error-leader", Kind::IoError, Target::Leader, "every write of the leader's disk fails").within(5),
    of("io-error-follower", Kind::IoError, Target::Follower, "every write of a follower's disk fails")
        .within(5),
    of("fsync-leader", Kind::FailingSync, Target::Leader, "one sync of the leader's log fails").within(5),
    of("fsync-follower", Kind::FailingSync, Target::Follower, "one sync of a follower's log fails").within(5),
    of("stall-leader", Kind::Freeze, Target::Leader, "the leader's disk stalls for 0.5 to 5 s"),
    of("stall-follower", Kind::Freeze, Target::Follower, "a follower's disk stalls for 0.5 to 5 s"),
    of("long-stall-leader", Kind::Freeze, Target::Leader, "the leader's disk stalls for 7.5 to 10 s")
        .within(5),
    of("slow-disk-leader", Kind::SlowDisk, Target::Leader, "the leader's disk does 20 writes a second")
        .within(5),
    of("slow-disk-follower", Kind::SlowDisk, Target::Follower, "a follower's disk does 20 writes a second")
        .within(5),
    of("full-disk-leader", Kind::FullDisk, Target::Leader, "the leader's disk is full"),
    of("full-disk-follower", Kind::FullDisk, Target::Follower, "a follower's disk is full"),
    links("isolate-leader", Links::Cut, Target::Leader, "the leader reaches no other node").within(5),
    links("isolate-follower", Links::Cut, Target::Follower, "a follower reaches no other node").within(5),
    links(
        "reset-leader",
        Links::Reset,
        Target::Leader,
        "all connections of the leader with others are reset",
    )
    .within(5),
    links("unplug-leader", Links::Unplugged, Target::Leader, "the leader's cable is pulled").within(5),
    links("bridge", Links::Bridge, Target::Leader, "the leader of five reaches one follower only")
        .of_five()
        .within(8),
    links("deaf-leader", Links::Deaf, Target::Leader, "nothing that other nodes send reaches the leader")
        .within(8),
    links("mute-leader", Links::Mute, Target::Leader, "nothing that the leader sends reaches other nodes")
        .within(8),
    links("ring", Links::Ring, Target::Leader, "each of five nodes reaches two others only")
        .of_five()
        .within(8),
    links("star", Links::Star, Target::Leader, "the followers reach the leader and not each other").within(5),
    links(
        "flapping",
        Links::Flapping,
        Target::Leader,
        "the leader's cable is pulled and put back every 0.3 to 1.5 s",
    ),
    links("loss", Links::Lossy, Target::All, "one packet of ten is lost between all nodes"),
    links("slow-network", Links::Slow, Target::Leader, "the leader sends 2 Mbit/s"),
    of("rolling-restart", Kind::RollingRestart, Target::All, "SIGTERM and start of one node after another"),
    of(
        "rolling-upgrade",
        Kind::RollingUpgrade,
        Target::All,
        "all nodes are upgraded to another version and back, one after another",
    ),
    of("rotate-key", Kind::RotateKey, Target::Any, "the cluster's key is replaced").secured(),
    of("revoke-token", Kind::RevokeToken, Target::All, "200 tokens are revoked while in use").secured(),
    of("secure-power", Kind::Power, Target::All, "access is on, and all nodes lose power").secured(),
    // Securing a cluster restarts all nodes, and after that, cluster time follows a majority of wall clocks.
    of("secure-clocks", Kind::WallClock, Target::Any, "access is on, and one wall clock jumps").secured(),
    links("secure-isolate", Links::Cut, Target::Any, "access is on, and a node is cut off").secured(),
    of("damage-log", Kind::Damage(Part::Log), Target::Any, "the log's file of a stopped node is damaged"),
    of(
        "damage-rows",
        Kind::Damage(Part::Rows),
        Target::Any,
        "a table of the state of a stopped node is damaged",
    ),
    of(
        "damage-manifest",
        Kind::Damage(Part::Manifest),
        Target::Any,
        "the list of files of the log or the state of a stopped node is damaged",
    ),
    of(
        "damage-snapshot",
        Kind::DamageRunning(Part::Snapshot),
        Target::Any,
        "a file of a running node's snapshot is damaged",
    ),
    of(
        "damage-running",
        Kind::DamageRunning(Part::Rows),
        Target::Any,
        "a table of the state of a running node is damaged",
    ),
    of(
        "bit-flip",
        Kind::BitFlip,
        Target::Follower,
        "a bit flips in a table, log, snapshot or artifact; a snapshot, a join and backups follow",
    )
    .with_spares(1),
    of(
        "torn-log",
        Kind::TornLog,
        Target::Any,
        "a node's log ends with a part of a record that was never synced",
    ),
    of(
        "clock-leader",
        Kind::WallClock,
        Target::Leader,
        "the leader's wall clock is set one hour ahead or back, and right again",
    ),
    of(
        "clock-follower",
        Kind::WallClock,
        Target::Follower,
        "a follower's wall clock is set one hour ahead or back, and right again",
    ),
    of(
        "clock-all",
        Kind::WallClock,
        Target::All,
        "all wall clocks are set one hour ahead or back, and right again",
    ),
    of(
        "jump-leader",
        Kind::Jump,
        Target::Leader,
        "the leader's clocks jump an hour ahead, the monotonic one, too",
    ),
    of(
        "jump-follower",
        Kind::Jump,
        Target::Follower,
        "a follower's clocks jump an hour ahead, and the leader is killed",
    ),
    of("starved", Kind::Starve, Target::All, "all nodes together have half a processor"),
    of(
        "no-workers",
        Kind::NoWorkers,
        Target::All,
        "no worker is connected for 20 s while work is accepted; then the workers return",
    ),
    of(
        "behind",
        Kind::Behind(CatchUpFault::None),
        Target::Follower,
        "a follower falls so far behind that it needs a snapshot",
    ),
    of(
        "behind-again",
        Kind::Behind(CatchUpFault::CutAgain),
        Target::Follower,
        "a follower that needs a snapshot is cut off when it arrives, until it needs the next one",
    ),
    of(
        "behind-kill-leader",
        Kind::Behind(CatchUpFault::LeaderDies),
        Target::Follower,
        "a follower needs a snapshot, and the leader is killed while it sends one",
    ),
    of(
        "damage-needed",
        Kind::Behind(CatchUpFault::Damage),
        Target::Follower,
        "a follower needs a snapshot, and the leader's snapshots are damaged",
    ),
    of(
        "snapshot-needed",
        Kind::SnapshotNeeded,
        Target::Follower,
        "two of five nodes are dead, and a third needs a snapshot that takes 6 s over a slow link",
    )
    .of_five()
    .within(12),
    of(
        "folder-set-back",
        Kind::FolderSetBack,
        Target::Follower,
        "a follower starts with an older copy of its folder, is refused, and joins under a new id",
    )
    .within(5),
    of("new-addresses", Kind::NewAddresses, Target::All, "all nodes are killed and start at new addresses")
        .with_spares(3)
        .within(10),
    of(
        "fail-points",
        Kind::FailPoints,
        Target::All,
        "nodes end in the middle of a write, at each fail point",
    ),
    members(
        "membership-replace",
        Change::Replace,
        "a fourth node joins and votes, then a follower is removed",
    ),
    members(
        "membership-remove-leader",
        Change::RemoveLeader,
        "a fourth node votes, then the leader is removed",
    ),
    members(
        "membership-kill-during",
        Change::KillDuring,
        "the leader or the new node is killed while it joins, and the leader while a node is removed",
    ),
    members(
        "membership-lagging",
        Change::Lagging,
        "a new node is cut off from the leader until it needs a snapshot; it votes only after it has caught up",
    ),
    members(
        "membership-behind",
        Change::Behind,
        "a follower can be removed only after the other follower has caught up",
    )
    .within(5),
    members(
        "membership-wiped",
        Change::Wiped,
        "a follower without its disk is refused under its id, also once it is removed, and another one joins",
    ),
];

/// Finds a fault by its name.
pub fn fault(name: &str) -> Result<Fault> {
    let found = FAULTS.iter().find(|fault| fault.name == name);
    found.copied().with_context(|| {
        let names: Vec<&str> = FAULTS.iter().map(|fault| fault.name).collect();
        format!("no fault {name}; there are {}", names.join(", "))
    })
}

impl Fault {
    /// Requires the cluster to accept writes again within this time, and makes the fault outlast that limit.
    const fn within(self, seconds: u64) -> Fault {
        let lasts_ms = (seconds * 1_500, seconds * 2_000);
        Fault { outage_max: Some(Duration::from_secs(seconds)), lasts_ms, ..self }
    }

    const fn lasting(self, seconds: u64) -> Fault {
        Fault { lasts_ms: (seconds * 1_000, seconds * 1_000 + 1), ..self }
    }

    const fn secured(self) -> Fault {
        Fault { is_secured: true, ..self }
    }

    const fn of_five(self) -> Fault {
        Fault { nodes: 5, ..self }
    }

    const fn with_spares(self, spares: u64) -> Fault {
        Fault { spares, ..self }
    }

    /// The program that the nodes run at first, if it differs from the current build.
    pub(super) fn program(&self) -> Result<Option<PathBuf>> {
        match self.kind {
            Kind::RollingUpgrade => upgrade::previous_program().map(Some),
            _ => Ok(None),
        }
    }

    /// The settings that the nodes need for this fault.
    pub(super) fn settings(&self) -> &'static [&'static str] {
        match self.kind {
            Kind::Damage(_) | Kind::DamageRunning(_) => &["disk.verify-interval=10s"],
            // The checker needs all events of many long rounds.
            Kind::BitFlip => &["disk.verify-interval=10s", "events.count=10000000"],
            _ => &[],
        }
    }

    /// The clocks that the fault sets.
    pub(super) fn clocks(&self) -> Clocks {
        match self.kind {
            Kind::WallClock => Clocks::Wall,
            Kind::Jump => Clocks::All,
            _ => Clocks::Real,
        }
    }

    /// Whether the fault is injected by default. This is false for faults that need a special build.
    pub fn runs_by_default(&self) -> bool {
        !matches!(self.kind, Kind::FailPoints | Kind::RollingUpgrade)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_outlasts_its_outage_limit() {
        for Fault { name, lasts_ms, outage_max, .. } in FAULTS {
            let least = Duration::from_millis(lasts_ms.0);
            assert!(outage_max.is_none_or(|most| least > most), "{name} may be over after {least:?}");
            assert!(lasts_ms.0 < lasts_ms.1, "{name} lasts {lasts_ms:?}");
        }
    }
}
