//! `/cluster/nodes` and `/cluster/transfer-leadership`: shows and changes the members and the leader of the
//! cluster.

use std::{sync::Arc, time::Duration};

use orc_api::{
    AddNode, LeadershipTransferred, Membership, NodeReport, Page, RemoveNodeQuery, TransferLeadership, codes,
};
use orc_domain::NodeId;
use orc_raft::{
    membership::MembershipError,
    replica::TransferError,
    status::{NodeStatus, Role},
};
use orc_services::{
    artifacts::handover,
    peers::{
        PeerRequest,
        vitals::{self, Vitals},
    },
};

use crate::{
    Gateway,
    artifacts::error::unfinished_removal,
    cluster::{node_id, show_node},
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// How long a call about an absent node waits for a pending change of the membership.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(2);

/// `GET /cluster/nodes`
pub async fn list(gateway: Arc<Gateway>, _: Call) -> Answered {
    let items = reports(&gateway).await;
    let total = u64::try_from(items.len()).ok();
    Ok(Reply::json(&Page { items, next_cursor: None, total, total_is_exact: None }))
}

/// `GET /cluster/nodes/{id}`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = node_id(&call.param("id")?)?;
    if is_absent(&gateway, id).await? {
        return Err(MembershipError::NotAMember { node: id.0 }.into());
    }
    let report = reports(&gateway).await.into_iter().find(|report| report.node.id == id.to_string());
    Ok(Reply::json(&report.ok_or_else(changing)?))
}

/// An operator may switch an absent node off. The answer `true` must therefore come neither from an outdated
/// membership nor from an uncommitted removal.
async fn is_absent(gateway: &Gateway, id: NodeId) -> Result<bool, Refusal> {
    let replica = gateway.cluster.replica();
    if !replica.is_member(id) {
        gateway.cluster.read_barrier().await?;
    }
    if replica.is_member(id) {
        return Ok(false);
    }
    if replica.wait_until_removed(id, CHANGE_TIMEOUT).await { Ok(true) } else { Err(changing()) }
}

fn changing() -> Refusal {
    Refusal::new(codes::NOT_READY, "the membership is changing right now").retry_after(Duration::from_secs(1))
}

async fn reports(gateway: &Gateway) -> Vec<NodeReport> {
    let own = gateway.room().map(Vitals::of_disk);
    let disks = vitals::ask(&gateway.cluster, gateway.cluster.members(), &PeerRequest::DiskSpace, own);
    let (seen, disks) = tokio::join!(gateway.cluster.replica().status(), disks);
    let leader_log =
        seen.nodes.iter().find(|node| Some(node.id) == seen.leader).and_then(|node| node.last_log);
    let report = |node: &NodeStatus| {
        let mut report = NodeReport::from(show_node(node, leader_log));
        report.voter = node.voter;
        if node.role != Role::Down {
            (report.term, report.leader) = (Some(node.term), node.leader.map(|id| NodeId(id).to_string()));
        }
        if let Some(vitals) = disks.get(&NodeId(node.id)) {
            (report.disk_free_bytes, report.disk_total_bytes) = vitals.disk.unzip();
            report.round_trip_ms = vitals.round_trip.map(|took| (took.as_secs_f64() * 1e6).round() / 1e3);
        }
        report
    };
    seen.nodes.iter().map(report).collect()
}

/// `POST /cluster/nodes`: this call cannot add a node. A node must join by itself, using the identity in its
/// data folder. If the node has not joined yet, the answer says how to start it.
pub async fn add(gateway: Arc<Gateway>, call: Call) -> Answered {
    let body: AddNode = call.json()?;
    let id = node_id(&body.id)?;
    if !is_absent(&gateway, id).await? {
        return Ok(Reply::json(&gateway.membership().await));
    }
    let peer = gateway.cluster.replica().advertised();
    let detail = format!("{id} has not joined: a node asks to be admitted when it starts");
    let command = format!(
        "start it with `orc server --node-id {} --data-dir DIR --listen HOST:PORT --peer-listen HOST:PORT --join {peer}`",
        id.0
    );
    Err(Refusal::new(codes::INVALID_TRANSITION, detail).hint(command))
}

/// `POST /cluster/nodes/{id}/promote`
pub async fn promote(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = node_id(&call.param("id")?)?;
    gateway.note(&call, "cluster.promote", &id.to_string()).await?;
    gateway.cluster.replica().promote(id).await?;
    Ok(Reply::json(&gateway.membership().await))
}

/// `DELETE /cluster/nodes/{id}`
pub async fn remove(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = node_id(&call.param("id")?)?;
    let is_forced = call.added_query::<RemoveNodeQuery>()?.force;
    if !is_forced {
        gateway.logs.prepare_removal(id).await?;
    }
    let needed = if is_forced { None } else { handover::prepare_removal(&gateway.artifacts, id).await? };
    if !is_forced && let Some(sha) = gateway.repositories.stranded_commit(id).await? {
        let detail = format!("an agent's job needs the commit {sha}, and no node other than {id} has it yet");
        let hint =
            "start the nodes that are down, free their disks, and try again; `?force=true` accepts the loss";
        return Err(Refusal::new(codes::INVALID_TRANSITION, detail).hint(hint));
    }
    gateway.note(&call, "cluster.remove", &id.to_string()).await?;
    match needed {
        Some(needed) => gateway.cluster.replica().remove_relying_on(id, &needed).await?,
        None => gateway.cluster.replica().remove(id).await?,
    }
    // This node may not have the new membership yet. If it is the removed node, it may never get it.
    let (mut membership, removed) = (gateway.membership().await, id.to_string());
    membership.voters.retain(|node| *node != removed);
    membership.learners.retain(|node| *node != removed);
    Ok(Reply::json(&membership))
}

/// `POST /cluster/transfer-leadership`: answers when the new leader is elected.
pub async fn transfer(gateway: Arc<Gateway>, call: Call) -> Answered {
    let body: TransferLeadership =
        if call.body.is_empty() { TransferLeadership::default() } else { call.json()? };
    let to = body.to.as_deref().map(node_id).transpose()?;
    let subject = to.map_or_else(|| "cluster".to_owned(), |node| node.to_string());
    gateway.note(&call, "cluster.transferLeadership", &subject).await?;
    let leader = gateway.cluster.replica().transfer_leadership(to).await?;
    Ok(Reply::json(&LeadershipTransferred { leader: leader.to_string() }))
}

impl Gateway {
    async fn membership(&self) -> Membership {
        let nodes = self.cluster.replica().status().await.nodes;
        let named = |voters: bool| {
            nodes.iter().filter(|node| node.voter == voters).map(|node| NodeId(node.id).to_string()).collect()
        };
        Membership { voters: named(true), learners: named(false) }
    }
}

impl From<MembershipError> for Refusal {
    fn from(error: MembershipError) -> Self {
        let detail = error.to_string();
        match error {
            MembershipError::NotLeader => {
                Refusal::new(codes::NO_LEADER, "the cluster has no leader right now")
                    .retry_after(Duration::from_secs(1))
            }
            MembershipError::NotAMember { .. } => {
                Refusal::not_found(detail).hint("GET /api/v1/cluster/nodes lists the members")
            }
            MembershipError::IdInUse { .. }
            | MembershipError::LastVoter { .. }
            | MembershipError::Rotating
            | MembershipError::NotSilent { .. }
            | MembershipError::NotDisplaced { .. }
            | MembershipError::Needed { .. } => Refusal::new(codes::INVALID_TRANSITION, detail),
            MembershipError::Behind { .. } => Refusal::new(codes::INVALID_TRANSITION, detail)
                .hint("the majority would need this node, so wait for it: GET /api/v1/cluster shows its lag")
                .retry_after(Duration::from_secs(1)),
            MembershipError::Left { .. } => {
                unfinished_removal(format!("{detail}, so the copies of artifacts must be checked again"))
            }
            MembershipError::Busy => {
                Refusal::new(codes::INVALID_TRANSITION, detail).retry_after(Duration::from_secs(1))
            }
            MembershipError::Unknown => Refusal::new(codes::OUTCOME_UNKNOWN, detail)
                .maybe_executed()
                .retry_after(Duration::from_secs(1)),
        }
    }
}

impl From<TransferError> for Refusal {
    fn from(error: TransferError) -> Self {
        let detail = error.to_string();
        match error {
            TransferError::NotLeader => MembershipError::NotLeader.into(),
            TransferError::NotAMember { node } => MembershipError::NotAMember { node }.into(),
            TransferError::NotAVoter { node } => Refusal::new(codes::INVALID_TRANSITION, detail)
                .hint(format!("make it a voter first: POST /api/v1/cluster/nodes/node-{node}/promote")),
            TransferError::LeadsAlready { .. } => Refusal::new(codes::INVALID_TRANSITION, detail),
            TransferError::NoOtherVoter => {
                Refusal::new(codes::INVALID_TRANSITION, detail).hint("add nodes: orc server --join HOST:PORT")
            }
            TransferError::Silent { .. } | TransferError::Behind { .. } => {
                Refusal::new(codes::INVALID_TRANSITION, detail)
                    .hint("GET /api/v1/cluster shows how far each node is")
            }
            TransferError::NotElected { .. } | TransferError::OtherElected { .. } => {
                Refusal::new(codes::INVALID_TRANSITION, detail)
                    .maybe_executed()
                    .hint("GET /api/v1/cluster shows the leader")
            }
            TransferError::Unknown => MembershipError::Unknown.into(),
        }
    }
}
