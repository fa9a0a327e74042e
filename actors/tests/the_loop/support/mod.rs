//! A test cluster without Raft, in which the actors of all nodes share one [`World`].

mod build;
mod world;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use orc_actors::{CoordinatorHandle, Handles, Options, Orchestrator, Order, Peers, SessionHandle};
use orc_domain::{
    Command, HeldAttempt, Json, MessageCommand, NodeId, Outcome, Rejection, TaskId, Token, Unavailable,
};
use parking_lot::RwLock;
use tokio::time::timeout;

pub(crate) use build::{component, component_id, condition, definition, run_of, single_task, task_step};
pub(crate) use world::World;

/// The timeout of every wait in these tests. It is far longer than a passing test takes.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(20);

/// The connections between the nodes.
#[derive(Default)]
pub(crate) struct Network(RwLock<BTreeMap<NodeId, CoordinatorHandle>>);

impl Peers for Network {
    fn ask(
        &self,
        node: NodeId,
        request: Vec<u8>,
        within: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, Unavailable>> {
        let there = self.0.read().get(&node).cloned();
        Box::pin(async move {
            let there = there.ok_or(Unavailable::NoLeader)?;
            // Spawn a task, so that the receiving node finishes the request even if the caller stops waiting.
            let answer = tokio::spawn(async move { there.handle_ask(&request).await });
            let answer = timeout(within, answer).await.map_err(|_| Unavailable::Unknown)?;
            answer.map_err(|_| Unavailable::Unknown)
        })
    }
}

/// Nodes that share one [`World`]. They are numbered from 1, and node 1 starts as the leader.
pub(crate) struct Cluster {
    pub(crate) world: Arc<World>,
    pub(crate) nodes: Vec<Handles>,
    network: Arc<Network>,
}

/// Short intervals keep the tests fast.
pub(crate) fn options() -> Options {
    Options {
        watchdog_interval: Duration::from_millis(10),
        session_check_interval: Duration::from_millis(20),
        ..Options::new(tokio::runtime::Handle::current())
    }
}

impl Cluster {
    pub(crate) fn of(nodes: u64) -> Cluster {
        Cluster::over(World::new(4096), nodes, options())
    }

    pub(crate) fn over(world: Arc<World>, nodes: u64, options: Options) -> Cluster {
        let network = Arc::new(Network::default());
        let mut cluster = Cluster { world, nodes: Vec::new(), network };
        for node in 1..=nodes {
            cluster.add(NodeId(node), options.clone());
        }
        cluster.world.lead(Some(NodeId(1)));
        cluster
    }

    fn add(&mut self, node: NodeId, options: Options) {
        let view = Arc::new(self.world.view(node));
        let handles = Orchestrator::start(view, self.network.clone(), options).expect("a thread starts");
        self.network.0.write().insert(node, handles.coordinator.clone());
        self.nodes.push(handles);
    }

    /// Makes a node unreachable for other nodes.
    pub(crate) fn isolate(&self, node: u64) {
        self.network.0.write().remove(&NodeId(node));
    }

    pub(crate) fn node(&self, number: usize) -> &Handles {
        &self.nodes[number - 1]
    }

    /// Proposes a command through the first node.
    pub(crate) async fn propose(&self, command: Command) -> Result<Outcome, Unavailable> {
        self.node(1).proposer.propose(command).await
    }

    /// Proposes a command that must be accepted.
    pub(crate) async fn accept(&self, command: Command) {
        let outcome = self.propose(command).await.expect("there is a leader");
        outcome.result.expect("the command is accepted");
    }

    /// Connects a component to a node. The component offers the action `echo`.
    pub(crate) async fn connect(&self, node: usize, id: &str, held: Vec<HeldAttempt>) -> SessionHandle {
        let coordinator = &self.node(node).coordinator;
        coordinator.connect(component(id, 4), held, 64).await.expect("the component connects")
    }

    pub(crate) async fn complete(&self, task: TaskId, token: Token, output: &str) -> Result<(), Rejection> {
        let command = Command::CompleteTask { task, token, output: Json::from(output) };
        self.propose(command).await.expect("there is a leader").result.map(|_| ())
    }

    pub(crate) async fn shutdown(self) {
        for node in self.nodes {
            node.shutdown().await;
        }
    }
}

/// Simulates a component that echoes the payload of every task and message until the session ends.
pub(crate) fn echo(cluster: &Cluster, mut session: SessionHandle) -> tokio::task::JoinHandle<()> {
    let (proposer, link) = (cluster.node(1).proposer.clone(), session.link());
    tokio::spawn(async move {
        while let Some(order) = session.next().await {
            match order {
                Order::Task(delivery) => {
                    let output = delivery.task.payload.clone();
                    let command =
                        Command::CompleteTask { task: delivery.task.id, token: delivery.token, output };
                    let _ = proposer.propose(command).await;
                }
                Order::Message(message) => {
                    let _ = link.reply(message.id, Ok(message.payload));
                }
                Order::Durable(message) => {
                    let token = message.delivery.as_ref().expect("the message was delivered").token;
                    let done = MessageCommand::Acknowledge { message: message.id, token };
                    let _ = proposer.propose(Command::Message(done)).await;
                }
                Order::Cancel(_) | Order::Bye(_) => {}
            }
        }
    })
}

pub(crate) async fn next(session: &mut SessionHandle) -> Option<Order> {
    tokio::time::timeout(WAIT_MAX, session.next()).await.expect("an order arrives, or the session ends")
}

pub(crate) async fn next_task(session: &mut SessionHandle) -> (TaskId, Token) {
    match next(session).await {
        Some(Order::Task(delivery)) => (delivery.task.id, delivery.token),
        other => panic!("not a task: {other:?}"),
    }
}

/// Waits for a condition that does not depend on the state.
pub(crate) async fn until(mut holds: impl FnMut() -> bool) {
    let wait = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(WAIT_MAX, wait).await.expect("the condition is met in time");
}
