//! Changes the cluster membership by admitting nodes, promoting learners that have caught up, and removing
//! nodes. The leader makes one change at a time.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use openraft::{
    ChangeMembers,
    error::{ChangeMembershipError, ClientWriteError, RaftError},
};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, timeout},
};

use crate::{
    gate::Gate,
    reads::prove_leadership,
    replica::Leadership,
    store::StateReader,
    ticker,
    transport::{
        Peers,
        message::{Joiner, Request, Response},
    },
    types::{Member, Membership, Raft, RaftMetrics},
};

/// A learner becomes a voter once its lag drops below this number of log entries.
const LAG_MAX: u64 = 1_000;
/// A node that has sent nothing for this long counts as down.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// How long a removal waits for the remaining voters to acknowledge the whole log.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// The longer timeout for removing a voter that is down. The remaining voters may still be recovering from
/// that voter's failure.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a learner may be silent before the leader logs its address.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(3);
const PROMOTE_EVERY: Duration = Duration::from_millis(200);
const MEMBERSHIP_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether these nodes form a majority of the voters. During a membership change, the nodes must form a
/// majority of both the old and the new voters.
pub fn is_quorum(membership: &Membership, nodes: &BTreeSet<u64>) -> bool {
    membership.get_joint_config().iter().all(|voters| voters.intersection(nodes).count() * 2 > voters.len())
}

/// Whether the vote of `node` counts in every majority. While a learner is being promoted, an election still needs a
/// majority of the old voters, so its vote cannot make up for the loss of one of them.
pub fn has_full_vote(membership: &Membership, node: u64) -> bool {
    membership.voter_ids().any(|voter| voter == node)
        && membership.get_joint_config().iter().all(|voters| voters.contains(&node))
}

/// The voter at whose address a learner has joined, as a replacement for a lost disk does. The address does not prove
/// that the voter is dead, so the learner waits until that voter is removed or has moved. See decision 114.
pub fn predecessor(membership: &Membership, learner: u64) -> Option<u64> {
    let address = |node: u64| membership.get_node(&node).map(|member| &member.peer_addr);
    let own = address(membership.learner_ids().find(|node| *node == learner)?)?;
    membership.voter_ids().find(|voter| address(*voter) == Some(own))
}

/// The other members at the address of `node`, learners first. Two voters never displace each other, because both
/// may have moved with their data.
pub fn displaced(membership: &Membership, node: u64) -> Vec<u64> {
    let address = |node: u64| membership.get_node(&node).map(|member| &member.peer_addr);
    let learners =
        membership.learner_ids().filter(|other| *other != node && address(*other) == address(node));
    learners.chain(predecessor(membership, node)).collect()
}

/// Whether the latest membership on this node is applied, and therefore final.
fn is_applied(metrics: &RaftMetrics) -> bool {
    metrics.membership_config.log_id().is_some_and(|id| metrics.last_applied >= Some(id))
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Admits a node as a learner, or updates the addresses of a member.
    Add(Joiner),
    /// Promotes a learner to voter.
    Promote(u64),
    /// Removes a node; the leader can remove itself.
    Remove(u64),
    /// Removes a node unless one of `needed` has left. Older releases close the connection instead.
    RemoveRelyingOn { node: u64, needed: Vec<u64> },
    /// Older releases close the connection instead.
    Replace(Replacement),
}

/// Removes `node`, but only if the leader reaches `successor` at its address and `node` has been silent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    pub node: u64,
    pub successor: u64,
    pub silence_min: Duration,
    /// As in [`Change::RemoveRelyingOn`].
    pub needed: Vec<u64>,
}

/// Says whether the leader has heard nothing from a node for a time.
pub type IsSilent<'a> = &'a (dyn Fn(u64, Duration) -> bool + Sync);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum MembershipError {
    #[error("this node does not lead")]
    NotLeader,
    #[error(
        "node-{node} was admitted with another data folder, or removed: node ids are never reused; \
         run `orc cluster remove node-{node}` on a healthy node, then start with an id that was never used and an empty data folder"
    )]
    IdInUse { node: u64 },
    #[error("node-{node} is not a member")]
    NotAMember { node: u64 },
    #[error("node-{node} has not caught up yet")]
    Behind { node: u64 },
    #[error("node-{node} is the last voter")]
    LastVoter { node: u64 },
    /// Without this node, too few of the remaining voters would be reachable to form a majority.
    #[error(
        "without node-{node} most of the voters that are left would be down, and the cluster with them: \
         bring them back, or remove those first"
    )]
    Needed { node: u64 },
    #[error("another change of the membership is under way")]
    Busy,
    /// The change may have been made, or may still be made.
    #[error("the outcome is unknown: the change was not confirmed in time")]
    Unknown,
    #[error("the cluster key is being rotated: complete `orc cluster key rotate` first")]
    Rotating,
    /// Only [`Change::RemoveRelyingOn`] fails in this way.
    #[error("node-{node} was removed in the meantime")]
    Left { node: u64 },
    #[error("node-{node} has not been silent for `replace-after` yet")]
    NotSilent { node: u64 },
    #[error("the leader does not reach the new node at the address of node-{node}")]
    NotDisplaced { node: u64 },
}

/// Reads and changes the membership. Clones share the lock that serializes changes.
#[derive(Clone)]
pub struct Members {
    raft: Raft,
    peers: Peers,
    reader: StateReader,
    gate: Gate,
    change_lock: Arc<Mutex<()>>,
}

impl Members {
    pub fn new(raft: Raft, peers: Peers, reader: StateReader, gate: Gate) -> Members {
        Members { raft, peers, reader, gate, change_lock: Arc::default() }
    }

    /// Looks up a node in the latest membership, which may be uncommitted.
    pub fn get(&self, node: u64) -> Option<Member> {
        self.raft.server_metrics().borrow().membership_config.membership().get_node(&node).cloned()
    }

    /// Whether this id was ever admitted, as far as this node knows.
    pub async fn was_ever_member(&self, node: u64) -> bool {
        self.get(node).is_some() || self.is_gone(node).await.unwrap_or(false)
    }

    /// Whether this node has applied the removal of `node`, which is therefore final.
    pub async fn was_removed(&self, node: u64) -> bool {
        self.get(node).is_none()
            && self.reader.applied_position().await.is_some_and(|position| {
                // A restored node may have an id that the original cluster had removed.
                position.gone.0.contains(&node) && position.membership.membership().get_node(&node).is_none()
            })
    }

    /// All members except `me`.
    pub fn others(&self, me: u64) -> BTreeMap<u64, Member> {
        let membership = self.raft.server_metrics().borrow().membership_config.clone();
        membership
            .nodes()
            .filter(|(node, _)| **node != me)
            .map(|(node, member)| (*node, member.clone()))
            .collect()
    }

    pub fn voters(&self) -> Vec<u64> {
        self.raft.server_metrics().borrow().membership_config.voter_ids().collect()
    }

    /// Whether the locally applied membership lists the node with exactly these addresses and this
    /// incarnation.
    pub fn has_applied(&self, node: u64, member: &Member) -> bool {
        let metrics = self.raft.metrics();
        let now = metrics.borrow();
        is_applied(&now) && now.membership_config.membership().get_node(&node) == Some(member)
    }

    /// Waits until this node has applied a membership without `node`. Returns `false` on timeout.
    pub async fn wait_until_removed(&self, node: u64, within: Duration) -> bool {
        let mut metrics = self.raft.metrics();
        let gone = metrics
            .wait_for(|now| is_applied(now) && now.membership_config.membership().get_node(&node).is_none());
        matches!(timeout(within, gone).await, Ok(Ok(_)))
    }

    /// Waits until the changes that have begun on this node are over.
    pub async fn wait_for_changes(&self) {
        drop(self.change_lock.lock().await);
    }

    /// Only the leader can change the membership.
    pub async fn change(&self, change: Change, is_silent: IsSilent<'_>) -> Result<(), MembershipError> {
        let _guard = timeout(MEMBERSHIP_CHANGE_TIMEOUT, self.change_lock.lock())
            .await
            .map_err(|_| MembershipError::Busy)?;
        self.is_leader()?;
        match change {
            Change::Add(joiner) => self.add(joiner).await,
            Change::Promote(node) => self.promote(node).await,
            Change::Remove(node) => self.remove(node, &[]).await,
            Change::RemoveRelyingOn { node, needed } => self.remove(node, &needed).await,
            Change::Replace(replacement) => self.replace(replacement, is_silent).await,
        }
    }

    async fn add(&self, Joiner { node, member }: Joiner) -> Result<(), MembershipError> {
        match self.get(node) {
            Some(known) if known.incarnation != member.incarnation => Err(MembershipError::IdInUse { node }),
            Some(known) if known == member => Ok(()),
            Some(_) => {
                tracing::info!(node, %member, "a member has a new address");
                self.apply(ChangeMembers::SetNodes(BTreeMap::from([(node, member)])), true).await
            }
            None if self.is_gone(node).await? => Err(MembershipError::IdInUse { node }),
            // A node that joined now could miss a step of the rotation.
            None if self.peers.security().is_rotating() => Err(MembershipError::Rotating),
            None => {
                tracing::info!(node, %member, "member admitted");
                self.apply(ChangeMembers::AddNodes(BTreeMap::from([(node, member)])), true).await
            }
        }
    }

    /// Whether a node was removed from the cluster. Fails if this node has not applied the latest membership
    /// yet.
    async fn is_gone(&self, node: u64) -> Result<bool, MembershipError> {
        let latest = *self.raft.server_metrics().borrow().membership_config.log_id();
        let applied_position = self.reader.applied_position().await.ok_or(MembershipError::Unknown)?;
        if *applied_position.membership.log_id() < latest {
            return Err(MembershipError::Busy);
        }
        Ok(applied_position.gone.0.contains(&node))
    }

    async fn promote(&self, node: u64) -> Result<(), MembershipError> {
        let metrics = self.raft.metrics().borrow().clone();
        let membership = metrics.membership_config.membership();
        if membership.get_node(&node).is_none() {
            return Err(self.confirm_absence(node).await);
        }
        if membership.voter_ids().any(|voter| voter == node) {
            return Ok(());
        }
        if !self.has_caught_up(&metrics, node) {
            return Err(MembershipError::Behind { node });
        }
        tracing::info!(node, "learner becomes voter");
        self.apply(ChangeMembers::AddVoterIds(BTreeSet::from([node])), true).await
    }

    async fn remove(&self, node: u64, needed: &[u64]) -> Result<(), MembershipError> {
        self.prepare_removal(node).await?;
        self.complete_removal(node, needed).await
    }

    async fn replace(
        &self,
        replacement: Replacement,
        is_silent: IsSilent<'_>,
    ) -> Result<(), MembershipError> {
        let Replacement { node, successor, silence_min, needed } = replacement;
        self.prepare_removal(node).await?;
        let stored = self.raft.server_metrics().borrow().membership_config.clone();
        let member = self.get(node).filter(|_| displaced(stored.membership(), successor).contains(&node));
        let address = member.ok_or(MembershipError::NotDisplaced { node })?.peer_addr;
        // A new connection shows which node has the address now.
        let answer =
            self.peers.call_once(&address, Some(successor), &Request::Status, CATCH_UP_TIMEOUT).await;
        if !matches!(answer, Ok(Response::Status(_))) {
            return Err(MembershipError::NotDisplaced { node });
        }
        if !is_silent(node, silence_min) {
            return Err(MembershipError::NotSilent { node });
        }
        self.complete_removal(node, &needed).await
    }

    /// Succeeds once the other voters can go on without `node`.
    async fn prepare_removal(&self, node: u64) -> Result<(), MembershipError> {
        let membership = self.raft.server_metrics().borrow().membership_config.clone();
        if membership.membership().get_node(&node).is_none() {
            return Err(self.confirm_absence(node).await);
        }
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        if voters == BTreeSet::from([node]) {
            return Err(MembershipError::LastVoter { node });
        }
        let is_up = |voter: &u64| *voter == self.peers.local().node || self.answered_recently(*voter);
        let rest: BTreeSet<u64> = voters.iter().copied().filter(|voter| *voter != node).collect();
        if voters.contains(&node) && rest.iter().copied().filter(is_up).count() * 2 <= rest.len() {
            return Err(MembershipError::Needed { node });
        }
        if voters.contains(&node) {
            let within = if is_up(&node) { CATCH_UP_TIMEOUT } else { RECOVERY_TIMEOUT };
            self.wait_for_majority(&rest, within).await?;
        }
        Ok(())
    }

    async fn complete_removal(&self, node: u64, needed: &[u64]) -> Result<(), MembershipError> {
        if let Some(&node) = needed.iter().find(|other| !self.stays(**other)) {
            return Err(MembershipError::Left { node });
        }
        tracing::info!(node, "member removed");
        if self.voters().contains(&node) {
            self.apply(ChangeMembers::RemoveVoters(BTreeSet::from([node])), false).await
        } else {
            self.apply(ChangeMembers::RemoveNodes(BTreeSet::from([node])), false).await
        }
    }

    /// Whether a node is still a member once an unfinished change is complete.
    fn stays(&self, node: u64) -> bool {
        let stored = self.raft.server_metrics().borrow().membership_config.clone();
        let membership = stored.membership();
        let is_learner = membership.learner_ids().any(|learner| learner == node);
        is_learner || membership.get_joint_config().last().is_some_and(|voters| voters.contains(&node))
    }

    /// Returns the error for a node that is missing from the local membership. `NotAMember` lets an operator
    /// switch that node off, so it must not come from a deposed leader or from an uncommitted removal.
    async fn confirm_absence(&self, node: u64) -> MembershipError {
        if prove_leadership(&self.raft, &self.gate).await.is_err() {
            MembershipError::NotLeader
        } else if self.wait_until_removed(node, CATCH_UP_TIMEOUT).await {
            MembershipError::NotAMember { node }
        } else {
            MembershipError::Busy
        }
    }

    /// Waits until a majority of these voters has every entry that is in the log now. A new membership takes
    /// effect as soon as it is appended. Without this wait, writes would stall while the voters catch up.
    async fn wait_for_majority(
        &self,
        voters: &BTreeSet<u64>,
        within: Duration,
    ) -> Result<(), MembershipError> {
        let mut metrics = self.raft.metrics();
        let (me, last) = (self.peers.local().node, metrics.borrow().last_log_index);
        let mut behind: Vec<u64> = voters.iter().copied().filter(|node| *node != me).collect();
        let caught_up = metrics.wait_for(|now| {
            behind.retain(|node| matched(now, *node) < last || !self.answered_recently(*node));
            behind.len() * 2 < voters.len()
        });
        if matches!(timeout(within, caught_up).await, Ok(Ok(_))) {
            return Ok(());
        }
        self.is_leader()?;
        let node = behind.into_iter().max_by_key(|node| self.answered_recently(*node));
        Err(node.map_or(MembershipError::Busy, |node| MembershipError::Behind { node }))
    }

    fn is_leader(&self) -> Result<(), MembershipError> {
        if self.raft.server_metrics().borrow().state.is_leader() {
            Ok(())
        } else {
            Err(MembershipError::NotLeader)
        }
    }

    async fn apply(&self, change: ChangeMembers<u64, Member>, retain: bool) -> Result<(), MembershipError> {
        // A leader that has removed itself leads for another moment, and openraft expects no change then.
        if self.get(self.peers.local().node).is_none() {
            return Err(MembershipError::NotLeader);
        }
        let changed = timeout(MEMBERSHIP_CHANGE_TIMEOUT, self.raft.change_membership(change, retain)).await;
        match changed.map_err(|_| MembershipError::Unknown)? {
            Ok(_) => Ok(()),
            // This node lost its leadership during the call. It may already have appended the change, so the
            // outcome is unknown.
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => Err(MembershipError::Unknown),
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(error))) => Err(match error {
                ChangeMembershipError::InProgress(_) => MembershipError::Busy,
                ChangeMembershipError::EmptyMembership(_) => MembershipError::LastVoter { node: 0 },
                ChangeMembershipError::LearnerNotFound(error) => {
                    MembershipError::NotAMember { node: error.node_id }
                }
            }),
            Err(RaftError::Fatal(_)) => Err(MembershipError::Unknown),
        }
    }

    /// While this node is the leader, promotes learners and completes any change that an earlier leader left
    /// unfinished. Never returns.
    pub async fn maintain(self, leadership: watch::Receiver<Leadership>) {
        let mut tick = ticker::every(PROMOTE_EVERY);
        let mut silent_learners = BTreeMap::new();
        loop {
            tick.tick().await;
            if !leadership.borrow().is_leader {
                silent_learners.clear();
                continue;
            }
            self.log_unreachable(&mut silent_learners);
            let Ok(change_lock) = self.change_lock.try_lock() else { continue };
            let metrics = self.raft.metrics().borrow().clone();
            let configs = metrics.membership_config.membership().get_joint_config();
            let done = match configs.as_slice() {
                [_, goal, ..] => self.apply(ChangeMembers::ReplaceAllVoters(goal.clone()), false).await,
                _ => match self.ready_learner(&metrics) {
                    Some(node) => self.promote(node).await,
                    None => Ok(()),
                },
            };
            drop(change_lock);
            if let Err(error) = done {
                tracing::debug!(%error, "a check of the membership failed; it will be repeated");
            }
        }
    }

    /// Logs each unreachable learner once. `silent` records when each learner stopped responding, or `None`
    /// once the warning has been logged.
    fn log_unreachable(&self, silent: &mut BTreeMap<u64, Option<Instant>>) {
        let stored = self.raft.server_metrics().borrow().membership_config.clone();
        let learners = stored.membership().learner_ids();
        let learners: BTreeSet<u64> = learners.filter(|node| !self.answered_recently(*node)).collect();
        silent.retain(|node, _| learners.contains(node));
        for (node, member) in stored.nodes().filter(|(node, _)| learners.contains(node)) {
            let since = silent.entry(*node).or_insert_with(|| Some(Instant::now()));
            if since.take_if(|since| since.elapsed() >= UNREACHABLE_AFTER).is_some() {
                tracing::warn!(
                    node,
                    address = %member,
                    "an admitted node cannot be reached: check that it runs, its --advertise and the firewall"
                );
            }
        }
    }

    fn ready_learner(&self, metrics: &RaftMetrics) -> Option<u64> {
        let membership = metrics.membership_config.membership();
        membership
            .learner_ids()
            .find(|node| self.has_caught_up(metrics, *node) && predecessor(membership, *node).is_none())
    }

    /// The learner must also be reachable, because adding a dead voter could leave the cluster without a
    /// quorum.
    fn has_caught_up(&self, metrics: &RaftMetrics, node: u64) -> bool {
        lag(metrics, node).is_some_and(|lag| lag < LAG_MAX) && self.answered_recently(node)
    }

    /// Whether a node has sent anything recently.
    pub fn answered_recently(&self, node: u64) -> bool {
        self.peers.silent_for(node).is_some_and(|silent| silent < SILENCE_MAX)
    }
}

/// The number of log entries that a node lacks; `None` if it has not acknowledged any.
fn lag(metrics: &RaftMetrics, node: u64) -> Option<u64> {
    Some(metrics.last_log_index?.saturating_sub(matched(metrics, node)?))
}

/// The index of the last entry that a node has acknowledged.
fn matched(metrics: &RaftMetrics, node: u64) -> Option<u64> {
    metrics.replication.as_ref()?.get(&node)?.map(|id| id.index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_no_full_vote_until_its_promotion_is_complete() {
        let full_voters = |configs: &[&[u64]]| {
            let configs = configs.iter().map(|voters| voters.iter().copied().collect()).collect();
            let membership = Membership::new(configs, ());
            Vec::from_iter((1..=3).filter(|node| has_full_vote(&membership, *node)))
        };
        assert!(full_voters(&[]).is_empty());
        assert_eq!(full_voters(&[&[1, 2]]), [1, 2]);
        assert_eq!(full_voters(&[&[1, 2], &[1, 2, 3]]), [1, 2]);
        assert_eq!(full_voters(&[&[1, 2, 3]]), [1, 2, 3]);
    }
}
