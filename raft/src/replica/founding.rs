//! Decides whether a node with an empty folder founds a cluster or joins one, when all nodes start with the same
//! settings. Decision 127 has the protocol and its assumptions.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    ops::Range,
    sync::Arc,
    time::Duration,
};

use orc_domain::NodeId;
use orc_runtime::{
    jobs::Jobs,
    net::{TcpListener, machines, with_bound_port},
    tls::Trust,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use uuid::Uuid;

use super::{StartFailure, join::reason};
use crate::transport::{
    BoxFuture, Hello, Local, Peers, Refusal, Security, Server, Service,
    message::{Request, Response},
};

const ASK_EVERY: Duration = Duration::from_millis(250);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long all peers must agree before one founds. A member without a leader calls them within this time.
const AGREEMENT_MIN: Duration = Duration::from_secs(3);
/// How long the call of a member counts as proof of its cluster.
const CALL_COUNTS_FOR: Duration = Duration::from_secs(10);
const LOG_AFTER: Duration = Duration::from_secs(2);
const LOG_EVERY: Duration = Duration::from_secs(15);
/// The ids of nodes that join later. They are random, because several such nodes may choose at once.
const LATER_IDS: Range<u64> = 100_000..1_000_000;

/// The settings of a node whose data folder is empty.
pub struct Founding {
    pub peer_listen: SocketAddr,
    pub peer_advertise: String,
    /// The peer addresses of all nodes, including this one.
    pub peers: Vec<String>,
    pub expected_count: usize,
    pub trust: Option<Trust>,
    pub jobs: Jobs,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    Found,
    /// The cluster of the node at `member` has never had the id `node`.
    Join {
        member: String,
        node: NodeId,
    },
}

/// One process with an empty folder. The lowest one founds the cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EmptyNode {
    pub address: String,
    /// Tells a restarted node from its earlier process, and one node under two names from two nodes.
    pub process: Uuid,
}

/// The answer of a node that belongs to no cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vacancy {
    pub node: EmptyNode,
    /// All expected nodes, if they were empty in this node's latest round.
    pub roster: Option<BTreeSet<EmptyNode>>,
}

/// What a peer has answered in one round.
#[derive(Debug, Clone)]
enum Answer {
    Member { cluster: Uuid, knows_id: bool },
    Empty(Vacancy),
    None(String),
}

type Answers = BTreeMap<String, Answer>;

/// Why a node neither founds nor joins yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
enum Obstacle {
    #[error("these peers do not answer, and may have data: {}", .0.join("; "))]
    Silent(Vec<String>),
    #[error("{0} and {1} belong to different clusters: stop the wrong one, or correct --join")]
    TwoClusters(String, String),
    #[error(
        "--bootstrap-expect is {expected}, but the number of different nodes at the addresses of --join is {found}: \
         name each node once"
    )]
    Count { found: usize, expected: usize },
    #[error("--join does not name this node, so it can only join a cluster that the others found")]
    NotListed,
    #[error("node-{0} of an existing cluster has called this node: add its peer address to --join")]
    Called(u64),
    #[error("{0} does not report the same empty peers: its log says why")]
    Disagrees(String),
    #[error("all peers are empty, and {0} founds the cluster")]
    Founder(String),
}

impl Founding {
    /// Asks the peers in rounds until their answers allow a decision, however long that takes. Meanwhile, this
    /// node tells them that it is empty.
    pub async fn decide(self) -> Result<Decision, StartFailure> {
        let listen = |source| StartFailure::Listen { address: self.peer_listen, source };
        let listener = TcpListener::bind(self.peer_listen).await.map_err(listen)?;
        let address = with_bound_port(&self.peer_advertise, listener.local_addr().map_err(listen)?);
        let security = Security::new(self.trust.clone());
        security.require_tls(self.trust.is_some());
        let local = Local { node: 0, incarnation: Uuid::nil(), cluster: None };
        let me = EmptyNode { address, process: Uuid::new_v4() };
        let service = Arc::new(EmptyService { me, roster: Mutex::default(), last_call: Mutex::default() });
        let server = Server::start(listener, local, security.clone(), service.clone(), &self.jobs);
        let decision = self.ask_until_decided(&Peers::new(local, security), &service).await;
        server.stop().await;
        Ok(decision)
    }

    async fn ask_until_decided(&self, peers: &Peers, service: &EmptyService) -> Decision {
        let (mut node, mut log_at) = (later_id(), Instant::now() + LOG_AFTER);
        let mut agreed_since = None;
        loop {
            let answers = ask_all(peers, &self.peers, node).await;
            let roster = match member(&answers) {
                Ok(Some((member, false))) => return Decision::Join { member: member.to_owned(), node },
                Ok(Some((_, true))) => {
                    (node, agreed_since, *service.roster.lock()) = (later_id(), None, None);
                    continue;
                }
                Ok(None) => {
                    service.check_calls().and_then(|()| roster(&answers, &service.me, self.expected_count))
                }
                Err(obstacle) => Err(obstacle),
            };
            *service.roster.lock() = roster.as_ref().ok().cloned();
            if let Ok(roster) = &roster {
                node = NodeId(roster.range(..=&service.me).count() as u64);
            }
            match roster.and_then(|roster| check_agreement(&answers, &service.me, &roster)) {
                Ok(()) if agreed_since.get_or_insert_with(Instant::now).elapsed() >= AGREEMENT_MIN => {
                    return Decision::Found;
                }
                Ok(()) => {}
                Err(obstacle) => {
                    agreed_since = None;
                    if Instant::now() >= log_at {
                        log_at = Instant::now() + LOG_EVERY;
                        tracing::warn!(reason = %obstacle, "this node waits before it founds or joins a cluster");
                    }
                }
            }
            sleep(ASK_EVERY).await;
        }
    }
}

fn later_id() -> NodeId {
    NodeId(LATER_IDS.start + Uuid::new_v4().as_u64_pair().1 % (LATER_IDS.end - LATER_IDS.start))
}

/// Each question has its own connection, so no answer comes from an earlier round.
async fn ask_all(peers: &Peers, addresses: &[String], node: NodeId) -> Answers {
    let mut calls = JoinSet::new();
    for address in machines(addresses).await {
        let peers = peers.clone();
        calls.spawn(async move {
            let answer =
                match peers.ask_once(&address, &Request::Cluster { node: node.0 }, ANSWER_TIMEOUT).await {
                    Ok(Response::Cluster { cluster, known }) => Answer::Member { cluster, knows_id: known },
                    Ok(Response::Empty(vacancy)) => Answer::Empty(vacancy),
                    Ok(_) => Answer::None("it sent an unexpected answer".to_owned()),
                    Err(error) => Answer::None(reason(&address, error)),
                };
            (address, answer)
        });
    }
    calls.join_all().await.into_iter().collect()
}

/// Finds the address of a member, and whether any member knows the id that this node has asked about.
fn member(answers: &Answers) -> Result<Option<(&str, bool)>, Obstacle> {
    let mut found: Option<(&str, Uuid, bool)> = None;
    for (address, answer) in answers {
        let Answer::Member { cluster, knows_id } = answer else { continue };
        let (first, first_cluster, is_known) = found.get_or_insert((address, *cluster, false));
        if first_cluster != cluster {
            return Err(Obstacle::TwoClusters((*first).to_owned(), address.clone()));
        }
        *is_known |= knows_id;
    }
    Ok(found.map(|(address, _, is_known)| (address, is_known)))
}

/// Lists the nodes of a new cluster, if every address has answered for one of the expected empty nodes.
fn roster(answers: &Answers, me: &EmptyNode, expected: usize) -> Result<BTreeSet<EmptyNode>, Obstacle> {
    let (mut nodes, mut silent) = (BTreeSet::new(), Vec::new());
    for (address, answer) in answers {
        match answer {
            Answer::Empty(vacancy) => nodes.extend([vacancy.node.clone()]),
            Answer::None(reason) => silent.push(format!("{address}: {reason}")),
            Answer::Member { .. } => silent.push(format!("{address}: it belongs to a cluster")),
        }
    }
    if !silent.is_empty() {
        Err(Obstacle::Silent(silent))
    } else if nodes.len() != expected {
        Err(Obstacle::Count { found: nodes.len(), expected })
    } else if nodes.contains(me) {
        Ok(nodes)
    } else {
        Err(Obstacle::NotListed)
    }
}

/// Succeeds if all nodes report this roster, and this node is its first.
fn check_agreement(answers: &Answers, me: &EmptyNode, roster: &BTreeSet<EmptyNode>) -> Result<(), Obstacle> {
    let agrees =
        |answer: &Answer| matches!(answer, Answer::Empty(vacancy) if vacancy.roster.as_ref() == Some(roster));
    if let Some((address, _)) = answers.iter().find(|(_, answer)| !agrees(answer)) {
        return Err(Obstacle::Disagrees(address.clone()));
    }
    roster
        .first()
        .filter(|first| *first != me)
        .map_or(Ok(()), |first| Err(Obstacle::Founder(first.address.clone())))
}

/// Serves the peer port until this node has decided.
struct EmptyService {
    me: EmptyNode,
    roster: Mutex<Option<BTreeSet<EmptyNode>>>,
    /// The latest caller that belongs to a cluster.
    last_call: Mutex<Option<(u64, Instant)>>,
}

impl EmptyService {
    fn check_calls(&self) -> Result<(), Obstacle> {
        let recent = self.last_call.lock().filter(|(_, at)| at.elapsed() < CALL_COUNTS_FOR);
        recent.map_or(Ok(()), |(node, _)| Err(Obstacle::Called(node)))
    }
}

impl Service for EmptyService {
    fn admit(&self, hello: &Hello) -> Result<(), Refusal> {
        if hello.cluster.is_none() {
            return Ok(());
        }
        *self.last_call.lock() = Some((hello.node, Instant::now()));
        Err(Refusal::NotJoined)
    }

    fn serve(&self, _: &Hello, request: Request) -> BoxFuture<Response> {
        let response = if matches!(request, Request::Cluster { .. }) {
            Response::Empty(Vacancy { node: self.me.clone(), roster: self.roster.lock().clone() })
        } else {
            Response::Unable(Refusal::NotJoined.to_string())
        };
        Box::pin(async { response })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The letter is the address, and the digit tells its processes apart.
    fn node(name: &str) -> EmptyNode {
        EmptyNode { address: name[..1].to_owned(), process: Uuid::from_u128(name[1..].parse().unwrap()) }
    }

    /// An answer is `-` for none, or a node and the roster that it reports.
    fn answers(text: &str) -> Answers {
        let answer = |text: &str| {
            let Some((name, roster)) = text.split_once(':') else { return Answer::None("silent".to_owned()) };
            let roster = (!roster.is_empty()).then(|| roster.split(',').map(node).collect());
            Answer::Empty(Vacancy { node: node(name), roster })
        };
        (1..).zip(text.split(' ')).map(|(number, text)| (format!("peer{number}"), answer(text))).collect()
    }

    #[test]
    fn only_the_first_of_a_roster_that_all_report_founds() {
        let disagrees = |peer: &str| Err(Obstacle::Disagrees(peer.to_owned()));
        for (me, text, expected) in [
            ("a1", "a1:a1,b1,c1 b1:a1,b1,c1 c1:a1,b1,c1", Ok(())),
            ("a1", "c1:a1,b1,c1 b1:a1,b1,c1 a1:a1,b1,c1", Ok(())),
            ("b1", "b1:a1,b1,c1 a1:a1,b1,c1 c1:a1,b1,c1", Err(Obstacle::Founder("a".to_owned()))),
            ("a1", "a1:a1,b1,c1 b1:a1,b1,c1 -", Err(Obstacle::Silent(vec!["peer3: silent".to_owned()]))),
            ("a1", "a1:a1,b1,c1 b1:a1,b1,c1 c1:", disagrees("peer3")),
            // The answer is about an earlier process of this node, which may have founded a cluster.
            ("a2", "a2:a2,b1,c1 b1:a1,b1,c1 c1:a2,b1,c1", disagrees("peer2")),
            // The peers have another list, in which `b` is the first.
            ("a1", "a1:a1,b1,c1 b1:b1,c1,d1 c1:b1,c1,d1", disagrees("peer2")),
            ("a1", "a1:a1,b1 b1:a1,b1 b1:a1,b1", Err(Obstacle::Count { found: 2, expected: 3 })),
            ("a1", "a1: b1: c1: d1:", Err(Obstacle::Count { found: 4, expected: 3 })),
            ("a1", "b1:b1,c1,d1 c1:b1,c1,d1 d1:b1,c1,d1", Err(Obstacle::NotListed)),
        ] {
            let (me, answers) = (node(me), answers(text));
            let found = roster(&answers, &me, 3).and_then(|roster| check_agreement(&answers, &me, &roster));
            assert_eq!(found, expected, "{text}");
        }
    }

    #[test]
    fn a_node_joins_no_cluster_while_its_peers_belong_to_two() {
        let of = |cluster, knows_id| Answer::Member { cluster: Uuid::from_u128(cluster), knows_id };
        let mut answers = answers("a1: -");
        assert_eq!(member(&answers), Ok(None));
        answers.insert("x".to_owned(), of(1, false));
        assert_eq!(member(&answers), Ok(Some(("x", false))));
        answers.insert("y".to_owned(), of(1, true));
        assert_eq!(member(&answers), Ok(Some(("x", true))));
        answers.insert("z".to_owned(), of(2, false));
        assert_eq!(member(&answers), Err(Obstacle::TwoClusters("x".to_owned(), "z".to_owned())));
    }
}
