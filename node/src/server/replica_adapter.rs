//! Connects the actors to the Raft replica: implements the traits through which they reach the cluster.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{FutureExt, TryFutureExt, future::BoxFuture};
use orc_actors::{
    Archive, Compacted, Effects, EventFilter, EventRenderer, Events, Leadership, Peers, Read,
    ReplicatedState, TriggerSource, UpkeepSource,
};
use orc_api::trace::POSITION_KEY;
use orc_domain::{
    ChildStart, ClusterConfig, Command, Component, ComponentId, Definition, DefinitionId, Effect, Event,
    EventPage, Failure, KeyRecord, Labels, NodeId, Outcome, Proposal, QueuedMessage, Recorded,
    RetentionCursor, RetentionLimits, Rules, Run, RunId, Schedule, ScheduleId, ScheduleSpec, Snapshot,
    StateKey, StuckSearch, Task, TaskId, Text, Timestamp, Unavailable, Workflow, WorkflowName,
    WorkflowVersion, outstanding,
};
use orc_gateway::dashboard::Links;
use orc_raft::{replica::Replica, store::EventsError};
use orc_services::{
    Services,
    budgets::KEY_PREFIX,
    events::{EventNames, view},
    notifications,
    replica::{Catalog, Cluster},
    repositories::{COMMENTS_KEY, RESTORE_KEY},
    secrets::SecretStore,
};
use orc_workflow::{definition::Definitions, expression::WorkflowCall};
use tokio::sync::{broadcast, watch};

/// The replica as the actors see it.
pub struct ReplicaAdapter {
    replica: Replica,
    cluster: Cluster,
    catalog: Arc<Catalog>,
    links: Links,
    secrets: Arc<SecretStore>,
}

impl ReplicaAdapter {
    pub fn new(services: &Services, links: Links) -> Arc<ReplicaAdapter> {
        let Services { cluster, catalog, secrets, .. } = services.clone();
        Arc::new(ReplicaAdapter { replica: cluster.replica().clone(), cluster, catalog, links, secrets })
    }
}

impl ReplicatedState for ReplicaAdapter {
    fn scheduled_labels(
        &self,
        spec: ScheduleSpec,
        instant: Timestamp,
    ) -> BoxFuture<'static, Option<(DefinitionId, Labels)>> {
        let catalog = self.catalog.clone();
        Box::pin(async move { catalog.scheduled_labels(&spec, instant, false).await })
    }

    fn archive(&self) -> &dyn Archive {
        &self.cluster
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
        self.replica.leadership()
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

    fn new_stuck_report(
        &self,
        waits: Vec<orc_domain::HandlerWait>,
    ) -> BoxFuture<'static, Option<BTreeSet<Text>>> {
        let replica = self.replica.clone();
        // The read fails if the node is stopping. In that case, report no deadlocks.
        Box::pin(async move {
            let mut search = StuckSearch::default();
            while !search.is_done() {
                search = replica.reader().inspect(move |state| search.advance(state)).await.ok()?;
            }
            replica.reader().inspect(move |state| search.new_report(state, &waits)).await.ok()?
        })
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

    fn repository(&self, name: &str) -> Option<Arc<orc_domain::Repository>> {
        self.replica.reader().access().repositories.get(name).cloned()
    }

    fn key(&self, key: &StateKey) -> Option<Arc<KeyRecord>> {
        self.replica.reader().key(key)
    }

    fn child<'a>(&'a self, call: &'a WorkflowCall) -> BoxFuture<'a, Result<ChildStart, Failure>> {
        Box::pin(self.catalog.child(call))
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

impl TriggerSource for ReplicaAdapter {
    fn first_seq(&self) -> u64 {
        self.cluster.first_seq()
    }

    fn last_seq(&self) -> u64 {
        self.cluster.last_seq()
    }

    fn restore_seq(&self, after: u64) -> Read<'_, Option<u64>> {
        Box::pin(self.cluster.last_restore(after).map_ok(|found| found.map(|record| record.seq)).err_into())
    }

    fn events_within(
        &self,
        after: u64,
        limit: usize,
        bytes_max: usize,
        filter: EventFilter,
    ) -> Read<'_, Result<EventPage, Compacted>> {
        Box::pin(self.cluster.events_within(after, limit, bytes_max, filter).map(|page| match page {
            Ok(page) => Ok(Ok(page)),
            Err(EventsError::Compacted { first_seq }) => Ok(Err(Compacted { first_seq })),
            Err(EventsError::Read(error)) => Err(error.into()),
        }))
    }

    fn event_type<'e>(&self, event: &'e Event) -> Option<&'e str> {
        let is_internal = |key: &str| {
            key == POSITION_KEY
                || key == COMMENTS_KEY
                || key == RESTORE_KEY
                || key.starts_with(KEY_PREFIX)
                || key.starts_with(notifications::KEY_PREFIX)
        };
        match event {
            Event::StateChanged(change) if is_internal(change.key.as_str()) => None,
            event => Some(view::kind(event)),
        }
    }

    fn renderer<'a>(&'a self, events: &'a [Arc<Recorded>]) -> BoxFuture<'a, EventRenderer> {
        Box::pin(async move {
            let mut names = EventNames::default();
            names.load(&self.cluster, events).await;
            Box::new(move |event: &Recorded| {
                let text = serde_json::to_string(&view::envelope(event, &names));
                text.ok().and_then(|text| orc_workflow::json::parse(&text).ok()).unwrap_or_default()
            }) as EventRenderer
        })
    }

    fn workflows(&self) -> Vec<Arc<Workflow>> {
        self.cluster.workflows(None, usize::MAX)
    }

    fn workflow_versions(
        &self,
        name: WorkflowName,
        before: Option<u64>,
        limit: usize,
    ) -> Read<'_, Vec<Arc<WorkflowVersion>>> {
        Box::pin(self.cluster.list_workflow_versions(name, before, limit).map_ok(|page| page.rows).err_into())
    }

    fn definitions(&self) -> &Definitions {
        &self.catalog.definitions
    }

    fn missing_secret<'a>(
        &'a self,
        name: &'a WorkflowName,
        definition: &'a Definition,
    ) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move { Some(self.secrets.require(definition, Some(name)).await.err()?.detail) })
    }
}

impl UpkeepSource for ReplicaAdapter {
    fn flush(&self) -> Read<'_, ()> {
        Box::pin(self.cluster.flush().map_ok(drop).err_into())
    }

    fn overdue_runs(
        &self,
        kept: RetentionLimits,
        from: RetentionCursor<RunId>,
        limit: usize,
    ) -> Read<'_, (Vec<RunId>, RetentionCursor<RunId>)> {
        Box::pin(self.cluster.overdue_runs(kept, from, limit).err_into())
    }

    fn overdue_tasks(
        &self,
        kept: RetentionLimits,
        from: RetentionCursor<TaskId>,
        limit: usize,
    ) -> Read<'_, (Vec<TaskId>, RetentionCursor<TaskId>)> {
        Box::pin(self.cluster.overdue_tasks(kept, from, limit).err_into())
    }

    fn is_dead_letter(&self, task: &TaskId) -> bool {
        self.cluster.dead(task).is_some()
    }

    fn deletion<'a>(&'a self, runs: &'a [RunId]) -> Read<'a, Vec<Command>> {
        Box::pin(self.cluster.deletion(runs).err_into())
    }

    fn snapshots(&self) -> Vec<Arc<Snapshot>> {
        self.cluster.snapshots()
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
