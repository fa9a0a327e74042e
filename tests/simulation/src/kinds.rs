//! The kinds of faults, and their effects on the network.

use turmoil::Sim;

use crate::nodes::host;

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
#[value(rename_all = "verbatim")]
pub enum Kind {
    /// A node's process is killed and then restarted.
    Kill,
    /// A node loses power, and restarts without its unsynced data.
    Power,
    /// All nodes lose power simultaneously.
    PowerAll,
    /// A node cannot communicate with its peers.
    Isolate,
    /// The packets that a node sends to its peers are lost.
    Mute,
    /// Packets to a node are lost.
    Deaf,
    /// Two nodes cannot communicate with each other.
    Cut,
    /// All packets to and from a node are delayed, so the node appears to hang.
    Stall,
    /// A link fails and recovers repeatedly.
    Flapping,
    /// A node's wall clock jumps. Sometimes its monotonic clock jumps too.
    Clock,
    /// All packets take longer to arrive.
    Slow,
    /// Packets between nodes are lost at random. Each loss breaks the affected connection.
    Loss,
    /// A node's disk is slow to complete writes.
    SlowDisk,
    /// A node loses power at the moment when it votes.
    PowerAtVote,
    /// For a long time, the leader can send packets but cannot receive any. The other nodes must elect a new
    /// leader.
    Unheard,
    /// For a long time, the leader can reach only one follower. That follower can still reach all nodes. The
    /// other nodes must elect a new leader. This fault requires five nodes.
    Bridge,
    /// A node joins, and then another node (often the leader) is removed. Other faults may happen meanwhile.
    Members,
}

pub const ALL: [Kind; 17] = [
    Kind::Kill,
    Kind::Power,
    Kind::PowerAll,
    Kind::Isolate,
    Kind::Mute,
    Kind::Deaf,
    Kind::Cut,
    Kind::Stall,
    Kind::Flapping,
    Kind::Clock,
    Kind::Slow,
    Kind::Loss,
    Kind::SlowDisk,
    Kind::PowerAtVote,
    Kind::Unheard,
    Kind::Bridge,
    Kind::Members,
];

impl Kind {
    /// Whether the cluster must recover while the fault is still active.
    pub fn is_long(self) -> bool {
        matches!(self, Kind::Unheard | Kind::Bridge)
    }

    /// Whether the fault excludes all other faults while it lasts.
    pub fn is_exclusive(self) -> bool {
        self.is_long() || self == Kind::Loss
    }

    /// Whether the fault can hit a node that already has another fault.
    pub fn can_overlap(self) -> bool {
        matches!(self, Kind::Clock | Kind::Slow | Kind::SlowDisk | Kind::PowerAtVote | Kind::Members)
    }
}

/// Cuts or restores the connection between two hosts.
pub fn link(sim: &Sim<'_>, kind: Kind, one: &str, other: &str, cut: bool) {
    match (kind, cut) {
        (Kind::Mute, true) => sim.partition_oneway(one, other),
        (Kind::Mute, false) => sim.repair_oneway(one, other),
        (Kind::Deaf | Kind::Unheard, true) => sim.partition_oneway(other, one),
        (Kind::Deaf | Kind::Unheard, false) => sim.repair_oneway(other, one),
        (Kind::Stall, true) => sim.hold(one, other),
        (Kind::Stall, false) => sim.release(one, other),
        (_, true) => sim.partition(one, other),
        (_, false) => sim.repair(one, other),
    }
}

/// Drops packets between these nodes at the given rate.
pub fn lose(sim: &mut Sim<'_>, nodes: &[u64], rate: f64) {
    for (place, node) in nodes.iter().enumerate() {
        for other in &nodes[place + 1..] {
            sim.set_link_fail_rate(host(*node), host(*other), rate);
        }
    }
}
