//! Connects the actors to the Raft replica: implements the traits `ReplicatedState` and `Peers`.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use orc_actors::{Effects, Events, Leadership, Peers, ReplicatedState, WeakCoordinator};
use orc_domain::{
    ClusterConfig, Component, ComponentId, ContinuedBlock, Definition, DefinitionId, Effect, Evaluation,
    Failure, Json, KeyRecord, NodeId, Outcome, Proposal, QueuedMessage, Rules, Run, RunId, Schedule,
    ScheduleId, ScheduleSpec, State, StateKey, StepIx, Task, TaskId, Text, Timestamp, Unavailable,
    outstanding,
};
use orc_raft::replica::Replica;
use orc_runtime::jobs::Jobs;
use orc_workflow::expression::WorkflowCall;
use tokio::sync::{broadcast, watch};

use orc_gateway::dashboard::Links;
use orc_gateway::replica::{Catalog, Cluster, answer_about_rules};
use orc_gateway::settings::Secrets;
use orc_gateway::{Gateway, access::members, answer_about_vitals, progress, secrets, task_logs};

/// The replica as the actors see it.
pub struct ReplicaAdapter {
    replica: Replica,
    cluster: Cluster,
    catalog: Arc<Catalog>,
    links: Links,
    leadership: watch::Receiver<Leadership>,
}

impl ReplicaAdapter {
    /// Starts the job that forwards leadership changes.
    pub fn new(gateway: &Gateway, jobs: &Jobs) -> Arc<ReplicaAdapter> {
        let (cluster, catalog, links) =
            (gateway.cluster.clone(), gateway.catalog.clone(), gateway.links.clone());
        let replica = cluster.replica().clone();
        let mut theirs = replica.leadership();
        let translate = |leadership: &orc_raft::replica::Leadership| Leadership {
            leader: leadership.leader,
            term: leadership.term,
            is_leader: leadership.is_leader,
        };
        let (ours, leadership) = watch::channel(translate(&theirs.borrow_and_update()));
        jobs.spawn("leadership", (ours, theirs), move |(ours, mut theirs)| async move {
            while theirs.changed().await.is_ok() {
                ours.send_replace(translate(&theirs.borrow_and_update()));
            }
        });
        Arc::new(ReplicaAdapter { replica, cluster, catalog, links, leadership })
    }

    /// Installs the handler for requests from other nodes. Those nodes can contact the components connected
    /// here, read this node's task logs, and ask which rules, secrets and access mode this node has.
    pub fn answer_with(
        &self,
        coordinator: WeakCoordinator,
        gateway: &Arc<Gateway>,
        agreed: Rules,
        known: Secrets,
    ) {
        let (logs, gateway) = (gateway.logs.clone(), Arc::downgrade(gateway));
        self.replica.set_ask_handler(Arc::new(move |_, request| {
            let (coordinator, logs, gateway) = (coordinator.clone(), logs.clone(), gateway.upgrade());
            let about_secrets = secrets::answer(&known, &request);
            Box::pin(async move {
                if let Some(answer) = answer_about_rules(&request, agreed).or(about_secrets) {
                    return answer;
                }
                if let Some(gateway) = gateway
                    && let Some(answer) = members::answer(&gateway, &request)
                        .await
                        .or_else(|| answer_about_vitals(&gateway, &request))
                {
                    return answer;
                }
                match task_logs::Request::of_bytes(&request) {
                    Some(request) => logs.read(request).await.to_bytes(),
                    // If the coordinator is gone, this node is stopping and sends an empty answer.
                    None => match coordinator.upgrade() {
                        Some(coordinator) => coordinator.handle_ask(&request).await,
                        None => Vec::new(),
                    },
                }
            })
        }));
    }
}

impl ReplicatedState for ReplicaAdapter {
    fn scheduled_title(
        &self,
        spec: ScheduleSpec,
        instant: Timestamp,
    ) -> BoxFuture<'static, Option<(DefinitionId, Text)>> {
        let catalog = self.catalog.clone();
        Box::pin(async move { catalog.scheduled_title(&spec, instant, false).await })
    }

    fn continued_block(
        &self,
        run: RunId,
        step: StepIx,
        inputs: Option<Json>,
    ) -> BoxFuture<'static, Option<ContinuedBlock>> {
        let cluster = self.cluster.clone();
        Box::pin(async move {
            progress::continued_block(&cluster, run, step, inputs.as_ref()).await.unwrap_or_else(|refusal| {
                tracing::warn!(%run, why = refusal.detail(), "a block starts over");
                None
            })
        })
    }

    fn node(&self) -> NodeId {
        self.replica.node()
    }

    fn propose(&self, proposal: Proposal) -> BoxFuture<'static, Result<Outcome, Unavailable>> {
        self.replica.propose(&proposal)
    }

    fn accepts_proposals(&self) -> bool {
        self.replica.accepts_proposals()
    }

    fn wait_applied(&self, rev: u64) -> BoxFuture<'static, Result<(), Unavailable>> {
        let cluster = self.cluster.clone();
        Box::pin(async move { cluster.wait_applied(rev).await })
    }

    fn effects(&self) -> broadcast::Receiver<Effects> {
        self.replica.reader().effects()
    }

    fn events(&self) -> broadcast::Receiver<Events> {
        self.replica.reader().events()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    fn next_due(&self) -> watch::Receiver<Option<Timestamp>> {
        self.replica.reader().next_due()
    }

    fn outstanding(&self) -> BoxFuture<'static, Vec<Effect>> {
        let replica = self.replica.clone();
        // The read fails if the node is stopping. In that case, report no outstanding work to the actors.
        Box::pin(async move {
            replica.reader().inspect(|state| outstanding(state).collect()).await.unwrap_or_default()
        })
    }

    fn new_stuck_report(&self) -> BoxFuture<'static, Option<BTreeSet<Text>>> {
        let replica = self.replica.clone();
        // The read fails if the node is stopping. In that case, report no deadlocks.
        Box::pin(async move { replica.reader().inspect(State::new_stuck_report).await.unwrap_or_default() })
    }

    fn run(&self, id: &RunId) -> Option<Arc<Run>> {
        self.replica.reader().run(id)
    }

    fn task(&self, id: &TaskId) -> Option<Arc<Task>> {
        self.replica.reader().task(id)
    }

    fn component(&self, id: &ComponentId) -> Option<Arc<Component>> {
        self.replica.reader().component(id)
    }

    fn messages(&self, component: &ComponentId, limit: usize) -> Vec<Arc<QueuedMessage>> {
        self.replica.reader().messages(component, 0, limit)
    }

    fn components(&self) -> Vec<Arc<Component>> {
        self.replica.reader().components()
    }

    fn definition(&self, id: &DefinitionId) -> Option<Arc<Definition>> {
        self.replica.reader().definition(id)
    }

    fn key(&self, key: &StateKey) -> Option<Arc<KeyRecord>> {
        self.replica.reader().key(key)
    }

    fn child(&self, call: WorkflowCall) -> BoxFuture<'static, Result<Evaluation, Failure>> {
        let (catalog, cluster) = (self.catalog.clone(), self.cluster.clone());
        Box::pin(async move {
            let start = catalog.child(&call.name, call.version, &call.inputs).await?;
            if cluster.rules() >= Rules::V2 {
                match progress::continued_call(&cluster, call.run, call.step, &start).await {
                    Ok(Some(child)) => return Ok(Evaluation::ContinuedChild(Box::new(child))),
                    Ok(None) => {}
                    Err(refusal) => {
                        tracing::warn!(run = %call.run, why = refusal.detail(), "a called workflow starts over");
                    }
                }
            }
            Ok(Evaluation::Child(Box::new(start)))
        })
    }

    fn schedule(&self, id: &ScheduleId) -> Option<Arc<Schedule>> {
        self.replica.reader().schedule(id)
    }

    fn config(&self) -> Arc<ClusterConfig> {
        self.replica.reader().config()
    }

    fn rules(&self) -> Rules {
        self.replica.reader().rules()
    }

    fn is_publishing(&self) -> bool {
        self.cluster.newest() > self.cluster.applied()
    }

    fn awake_for(&self) -> Duration {
        self.replica.awake_for()
    }

    fn silent_nodes(&self, longer_than: Duration) -> Vec<NodeId> {
        self.replica.silent_nodes(longer_than)
    }

    fn lacks_majority(&self, within: Duration) -> bool {
        self.replica.lacks_majority(within)
    }

    fn members(&self) -> Vec<NodeId> {
        self.replica.members()
    }

    fn now(&self) -> Timestamp {
        self.replica.now()
    }

    fn run_url(&self, run: RunId) -> String {
        self.links.run(&run.to_string())
    }
}

impl Peers for ReplicaAdapter {
    fn ask(
        &self,
        node: NodeId,
        request: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, Unavailable>> {
        let replica = self.replica.clone();
        Box::pin(async move { replica.ask(node, request, timeout).await })
    }
}
