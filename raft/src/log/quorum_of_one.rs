//! Tracks whether this node forms a quorum by itself, according to the newest known membership.

use parking_lot::Mutex;

use crate::types::Membership;

pub struct QuorumOfOne {
    pub node: u64,
    seen: Mutex<Seen>,
}

/// Whether this node is the only voter in the membership at `index`.
struct Seen {
    index: Option<u64>,
    is_alone: bool,
}

impl QuorumOfOne {
    /// The node is assumed to be the only voter until a membership is known.
    pub fn new(node: u64) -> QuorumOfOne {
        QuorumOfOne { node, seen: Mutex::new(Seen { index: None, is_alone: true }) }
    }

    /// Records a membership, unless a newer one is already known.
    pub fn observe(&self, index: Option<u64>, membership: &Membership) {
        let mut seen = self.seen.lock();
        if index >= seen.index {
            let mut configs = membership.get_joint_config().iter();
            let is_alone = configs.all(|voters| voters.iter().all(|voter| *voter == self.node));
            *seen = Seen { index, is_alone };
        }
    }

    /// Forgets a membership at or after the index `since`.
    pub fn truncate(&self, since: u64) {
        let mut seen = self.seen.lock();
        if seen.index >= Some(since) {
            *seen = Seen { index: None, is_alone: true };
        }
    }

    /// Whether this node is the only voter.
    pub fn is_alone(&self) -> bool {
        self.seen.lock().is_alone
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn membership(configs: &[&[u64]]) -> Membership {
        let configs: Vec<BTreeSet<u64>> =
            configs.iter().map(|voters| voters.iter().copied().collect()).collect();
        Membership::new(configs, ())
    }

    #[test]
    fn only_a_sole_voter_is_a_quorum_of_one() {
        for (configs, alone) in [
            (&[&[1][..]][..], true),
            (&[&[1, 2]], false),
            (&[&[2]], false),
            (&[&[1], &[1, 2]], false),
            (&[&[1, 2], &[1]], false),
        ] {
            let quorum_of_one = QuorumOfOne::new(1);
            assert!(quorum_of_one.is_alone(), "one voter is assumed until the membership is known");
            quorum_of_one.observe(None, &membership(configs));
            assert_eq!(quorum_of_one.is_alone(), alone, "{configs:?}");
        }
    }

    #[test]
    fn a_truncated_membership_is_forgotten() {
        let quorum_of_one = QuorumOfOne::new(1);
        quorum_of_one.observe(Some(7), &membership(&[&[1, 2]]));
        quorum_of_one.truncate(8);
        assert!(!quorum_of_one.is_alone());
        quorum_of_one.truncate(7);
        assert!(quorum_of_one.is_alone());
        quorum_of_one.observe(Some(3), &membership(&[&[1, 2, 3]]));
        assert!(!quorum_of_one.is_alone());
    }

    #[test]
    fn the_newest_membership_counts() {
        let quorum_of_one = QuorumOfOne::new(1);
        quorum_of_one.observe(Some(7), &membership(&[&[1]]));
        quorum_of_one.observe(Some(3), &membership(&[&[1, 2, 3]]));
        assert!(quorum_of_one.is_alone());
        quorum_of_one.observe(Some(9), &membership(&[&[1, 2, 3]]));
        assert!(!quorum_of_one.is_alone());
    }
}
