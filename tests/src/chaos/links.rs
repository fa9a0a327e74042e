//! Network faults between machines: one-way and two-way partitions of various shapes, packet loss, and slow
//! links.

use anyhow::Result;
use tokio::time::{Duration, sleep};

use super::injector::Injector;
use crate::machines::network::Filter;

/// A network fault. Most kinds affect the links of one target node.
#[derive(Debug, Clone, Copy)]
pub enum Links {
    /// The node and its peers cannot reach each other.
    Cut,
    /// Like `Cut`, but connections are reset instead of timing out.
    Reset,
    /// Neither other nodes nor clients can reach the node.
    Unplugged,
    /// The node is unplugged repeatedly for a while.
    Flapping,
    /// The node can reach only one peer. That peer can still reach all nodes.
    Bridge,
    /// Each node can reach only its two neighbours.
    Ring,
    /// The other nodes can reach the target node, but not each other.
    Star,
    /// The node does not receive packets from its peers.
    Deaf,
    /// The packets that the node sends to its peers are lost.
    Mute,
    /// Every link between nodes loses one packet in ten.
    Lossy,
    /// The node's outgoing bandwidth is limited.
    Slow,
}

impl Injector<'_> {
    pub(super) async fn disturb(&mut self, links: Links, node: u64, lasts: Duration) -> Result<()> {
        let mut others = self.cluster.ids();
        others.retain(|other| *other != node);
        self.rng.shuffle(&mut others);
        let network = &self.cluster.machines()?.network;
        let filter = |pairs: Vec<(u64, u64)>, filter| {
            pairs.into_iter().try_for_each(|(from, to)| network.filter(from, to, filter))
        };
        let to: Vec<(u64, u64)> = others.iter().map(|other| (*other, node)).collect();
        let from: Vec<(u64, u64)> = others.iter().map(|other| (node, *other)).collect();
        match links {
            Links::Cut => filter([to, from].concat(), Filter::Drop)?,
            Links::Reset => filter([to, from].concat(), Filter::Reset)?,
            Links::Deaf => filter(to, Filter::Drop)?,
            Links::Mute => filter(from, Filter::Drop)?,
            Links::Bridge => filter([&to[1..], &from[1..]].concat(), Filter::Drop)?,
            Links::Ring => filter(pairs(&[&[node], &others[..]].concat(), are_apart), Filter::Drop)?,
            Links::Star => filter(pairs(&others, |_, _| true), Filter::Drop)?,
            Links::Lossy => filter([to, from, pairs(&others, |_, _| true)].concat(), Filter::Lose(0.1))?,
            Links::Unplugged => network.plug(node, false)?,
            Links::Slow => network.slow(node, 2_000)?,
            Links::Flapping => {
                for turn in 0..6 {
                    network.plug(node, turn % 2 == 1)?;
                    sleep(Duration::from_millis(self.rng.u64(300..1500))).await;
                }
            }
        }
        sleep(lasts).await;
        network.heal()
    }
}

/// Returns the ordered pairs of nodes that the predicate `selects` accepts. The predicate's arguments are the
/// distance between the two nodes in the list, and the length of the list.
fn pairs(nodes: &[u64], selects: fn(usize, usize) -> bool) -> Vec<(u64, u64)> {
    let count = nodes.len();
    let places = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
    let found = places.filter(|(from, to)| from != to && selects(from.abs_diff(*to), count));
    found.map(|(from, to)| (nodes[from], nodes[to])).collect()
}

/// Whether two nodes at this distance are non-adjacent in a ring of `count` nodes.
fn are_apart(places: usize, count: usize) -> bool {
    places != 1 && places != count - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_a_ring_each_has_two_neighbours() {
        let nodes = [3, 1, 2, 5, 4];
        let cut = pairs(&nodes, are_apart);
        for (node, cut_off) in [(3, [2, 5]), (1, [5, 4]), (2, [3, 4]), (5, [3, 1]), (4, [1, 2])] {
            let found: Vec<u64> = cut.iter().filter(|(from, _)| *from == node).map(|(_, to)| *to).collect();
            assert_eq!(found, cut_off, "of {node}");
        }
        assert_eq!(cut.len(), 10);
        assert_eq!(pairs(&[1, 2], |_, _| true), [(1, 2), (2, 1)]);
    }
}
