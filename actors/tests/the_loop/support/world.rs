//! A fake replicated state that consists of one `State` behind a mutex. All nodes see the result of a command
//! immediately. Tests can inject delays, silent nodes, lost effects and panics.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures::future::{BoxFuture, ok};
use orc_actors::{Archive, Effects, Events, Inspection, Leadership, Read, ReplicatedState};
use orc_domain::{
    ChildStart, ClusterConfig, Command, Component, ComponentId, Definition, DefinitionId, Effect, Entry,
    Event, Failure, ForEachItems, KeyRecord, Labels, NodeId, Outcome, Proposal, QueuedMessage, Recorded,
    Rules, Run, RunId, Schedule, ScheduleId, State, StateKey, StepIx, Task, TaskId, Text, Timestamp,
    Unavailable, apply, outstanding,
};
use orc_workflow::expression::WorkflowCall;
use parking_lot::Mutex;
use tokio::sync::{broadcast, watch};

use super::WAIT_MAX;

pub(crate) struct World {
    state: Mutex<State>,
    effects: broadcast::Sender<Effects>,
    events: broadcast::Sender<Events>,
    leadership: Mutex<Leadership>,
    views: Mutex<Vec<(NodeId, watch::Sender<Leadership>)>>,
    due: watch::Sender<Option<Timestamp>>,
    applied: watch::Sender<u64>,
    history: Mutex<Vec<Arc<Recorded>>>,
    commands: Mutex<Vec<Command>>,
    /// Answers of `submit` are delayed while this is set.
    pub(crate) held: watch::Sender<bool>,
    /// While this is set, effects are dropped and their receivers get a lag error.
    pub(crate) drops_effects: watch::Sender<bool>,
    /// The number of panics left to inject. While it is above zero, looking up a component panics and
    /// decrements it.
    pub(crate) faults: AtomicUsize,
    /// If set, every lookup of a component returns this old row, as on a follower that lags.
    pub(crate) stale_component: Mutex<Option<Arc<Component>>>,
    /// The number of searches for stuck work so far.
    pub(crate) sweeps: AtomicUsize,
    /// If set, overrides the result of the search for stuck work.
    pub(crate) stuck: Mutex<Option<BTreeSet<Text>>>,
    /// Nodes that do not answer the leader.
    pub(crate) silent: Mutex<Vec<NodeId>>,
    /// How long the nodes have run without a pause.
    pub(crate) awake_for: Mutex<Duration>,
}

impl World {
    pub(crate) fn new(effects_waiting_max: usize) -> Arc<World> {
        Arc::new(World {
            state: Mutex::default(),
            effects: broadcast::Sender::new(effects_waiting_max),
            events: broadcast::Sender::new(4096),
            leadership: Mutex::default(),
            views: Mutex::default(),
            due: watch::Sender::default(),
            applied: watch::Sender::default(),
            history: Mutex::default(),
            commands: Mutex::default(),
            held: watch::Sender::new(false),
            drops_effects: watch::Sender::new(false),
            faults: AtomicUsize::new(0),
            stale_component: Mutex::default(),
            sweeps: AtomicUsize::new(0),
            stuck: Mutex::default(),
            silent: Mutex::default(),
            awake_for: Mutex::new(Duration::MAX),
        })
    }

    pub(crate) fn lead(&self, leader: Option<NodeId>) {
        let mut leadership = self.leadership.lock();
        *leadership = Leadership { leader, term: leadership.term + 1, is_leader: false };
        for (node, view) in self.views.lock().iter() {
            view.send_replace(Leadership { is_leader: leader == Some(*node), ..*leadership });
        }
    }

    /// Adds a node and returns its view of the world.
    pub(crate) fn view(self: &Arc<Self>, node: NodeId) -> View {
        let leadership = watch::Sender::new(*self.leadership.lock());
        self.views.lock().push((node, leadership.clone()));
        View { world: self.clone(), node, leadership }
    }

    /// Applies one command as a log entry.
    pub(crate) fn apply(&self, proposal: Proposal) -> Outcome {
        let mut state = self.state.lock();
        self.commands.lock().push(proposal.command.clone());
        let entry = Entry { rev: state.meta.rev + 1, proposed_at: now(), proposal };
        let applied = apply(&mut state, &entry);
        let events = std::mem::take(&mut state.journal.events);
        self.history.lock().extend(events.iter().cloned());
        self.due.send_replace(state.next_due());
        // Errors from sending are ignored. They occur only while no node is running.
        // An empty batch tells its receivers that they have missed effects or events.
        if *self.drops_effects.borrow() {
            for _ in 0..20_000 {
                let _ = self.effects.send(Arc::from([]));
            }
        } else if !applied.effects.is_empty() {
            let _ = self.effects.send(applied.effects.into());
        }
        if !events.is_empty() {
            let _ = self.events.send(events.into());
        }
        self.applied.send_replace(entry.rev);
        applied.outcome
    }

    /// Applies commands without their effects. Nodes see only the state after the last command.
    pub(crate) fn install_snapshot(&self, commands: impl IntoIterator<Item = Command>) {
        let mut state = self.state.lock();
        for command in commands {
            let entry = Entry { rev: state.meta.rev + 1, proposed_at: now(), proposal: command.into() };
            apply(&mut state, &entry).outcome.result.expect("the command is accepted");
        }
        self.effects.send(Arc::from([])).expect("a node is running");
    }

    /// Sends an effect again.
    pub(crate) fn repeat(&self, effect: Effect) {
        let _ = self.effects.send(Arc::from([effect]));
    }

    /// Waits until a condition on the state is true.
    pub(crate) async fn until(&self, holds: impl Fn(&State) -> bool) {
        let mut applied = self.applied.subscribe();
        let wait = async {
            while !self.read(&holds) {
                applied.changed().await.expect("the test world is running");
            }
        };
        let waited = tokio::time::timeout(WAIT_MAX, wait).await;
        assert!(waited.is_ok(), "the condition was not met; events: {:#?}", self.history.lock());
    }

    /// Waits for a matching event, or returns at once if such an event was already recorded.
    pub(crate) async fn event<T>(&self, of: impl Fn(&Event) -> Option<T>) -> T {
        let found = || self.history.lock().iter().find_map(|recorded| of(&recorded.event));
        self.until(|_| found().is_some()).await;
        found().expect("the condition above found it")
    }

    pub(crate) fn read<T>(&self, of: impl FnOnce(&State) -> T) -> T {
        of(&self.state.lock())
    }

    pub(crate) fn history(&self) -> Vec<Arc<Recorded>> {
        self.history.lock().clone()
    }

    pub(crate) fn event_receivers(&self) -> usize {
        self.events.receiver_count()
    }

    /// The number of matching commands.
    pub(crate) fn count(&self, is_one: impl Fn(&Command) -> bool) -> usize {
        self.commands.lock().iter().filter(|command| is_one(command)).count()
    }
}

fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is after 1970");
    Timestamp(u64::try_from(since.as_millis()).expect("the time fits into 64 bits"))
}

/// One node's access to the shared [`World`].
pub(crate) struct View {
    world: Arc<World>,
    node: NodeId,
    leadership: watch::Sender<Leadership>,
}

/// This world forgets ended runs, and no test retries a `foreach` in it.
impl Archive for View {
    fn find_run(&self, id: RunId) -> Read<'_, Option<Arc<Run>>> {
        Box::pin(ok(self.run(&id)))
    }

    fn find_definition(&self, id: DefinitionId) -> Read<'_, Option<Arc<Definition>>> {
        Box::pin(ok(self.definition(&id)))
    }

    fn run_with_items<'a>(&'a self, _: &'a Run, _: StepIx) -> Read<'a, Option<(RunId, u32)>> {
        Box::pin(ok(None))
    }

    fn chunk(&self, _: RunId, _: StepIx, _: u32) -> Read<'_, Option<Arc<ForEachItems>>> {
        Box::pin(ok(None))
    }

    fn with_state(&self, inspection: Inspection) -> Read<'_, ()> {
        inspection(&self.world.state.lock());
        Box::pin(ok(()))
    }
}

impl ReplicatedState for View {
    fn archive(&self) -> &dyn Archive {
        self
    }

    fn scheduled_labels(
        &self,
        _: orc_domain::ScheduleSpec,
        _: Timestamp,
    ) -> BoxFuture<'static, Option<(DefinitionId, Labels)>> {
        Box::pin(async { None })
    }

    fn node(&self) -> NodeId {
        self.node
    }

    fn propose(&self, proposal: Proposal) -> BoxFuture<'static, Result<Outcome, Unavailable>> {
        let world = self.world.clone();
        Box::pin(async move {
            if world.leadership.lock().leader.is_none() {
                return Err(Unavailable::NoLeader);
            }
            let outcome = world.apply(proposal);
            let mut held = world.held.subscribe();
            held.wait_for(|held| !held).await.expect("the test world is running");
            Ok(outcome)
        })
    }

    fn accepts_proposals(&self) -> bool {
        true
    }

    fn wait_applied(&self, _rev: u64) -> BoxFuture<'static, Result<(), Unavailable>> {
        Box::pin(async { Ok(()) })
    }

    fn effects(&self) -> broadcast::Receiver<Effects> {
        self.world.effects.subscribe()
    }

    fn events(&self) -> broadcast::Receiver<Events> {
        self.world.events.subscribe()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    fn next_due(&self) -> watch::Receiver<Option<Timestamp>> {
        self.world.due.subscribe()
    }

    fn outstanding(&self) -> BoxFuture<'static, Vec<Effect>> {
        let world = self.world.clone();
        Box::pin(async move { outstanding(&world.state.lock()).collect() })
    }

    fn new_stuck_report(
        &self,
        waits: Vec<orc_domain::HandlerWait>,
    ) -> BoxFuture<'static, Option<BTreeSet<Text>>> {
        let world = self.world.clone();
        Box::pin(async move {
            world.sweeps.fetch_add(1, Ordering::AcqRel);
            let invented = world.stuck.lock().clone();
            match invented {
                Some(found) => (found != *world.state.lock().meta.stuck).then_some(found),
                None => {
                    let state = world.state.lock();
                    orc_domain::StuckSearch::complete(&state).new_report(&state, &waits)
                }
            }
        })
    }

    fn run(&self, id: &RunId) -> Option<Arc<Run>> {
        self.world.state.lock().runs.share(id)
    }

    fn task(&self, id: &TaskId) -> Option<Arc<Task>> {
        self.world.state.lock().tasks.share(id)
    }

    fn component(&self, id: &ComponentId) -> Option<Arc<Component>> {
        let fault = |left: usize| left.checked_sub(1);
        let faults = self.world.faults.try_update(Ordering::AcqRel, Ordering::Acquire, fault);
        assert!(faults.is_err(), "a fault that the test asked for");
        let stale = self.world.stale_component.lock().clone();
        stale.or_else(|| self.world.state.lock().components.share(id))
    }

    fn messages(&self, component: &ComponentId, limit: usize) -> Vec<Arc<QueuedMessage>> {
        let state = self.world.state.lock();
        let of_it = (component.clone(), 0)..=(component.clone(), u64::MAX);
        state.messages.range(of_it).take(limit).filter_map(|(place, _)| state.messages.share(place)).collect()
    }

    fn components(&self) -> Vec<Arc<Component>> {
        let state = self.world.state.lock();
        state.components.iter().filter_map(|(id, _)| state.components.share(id)).collect()
    }

    fn definition(&self, id: &DefinitionId) -> Option<Arc<Definition>> {
        self.world.state.lock().definitions.share(id)
    }

    fn repository(&self, name: &str) -> Option<Arc<orc_domain::Repository>> {
        self.world.read(|state| state.repositories.share(&name.into()))
    }

    fn key(&self, key: &StateKey) -> Option<Arc<KeyRecord>> {
        self.world.read(|state| state.keys.share(key))
    }

    fn child<'a>(&'a self, call: &'a WorkflowCall) -> BoxFuture<'a, Result<ChildStart, Failure>> {
        let failure = Failure::new("WORKFLOW_UNKNOWN", format!("there is no workflow `{}`", call.name));
        Box::pin(async move { Err(failure) })
    }

    fn schedule(&self, id: &ScheduleId) -> Option<Arc<Schedule>> {
        self.world.state.lock().schedules.share(id)
    }

    fn config(&self) -> Arc<ClusterConfig> {
        self.world.state.lock().config().clone()
    }

    fn rules(&self) -> Rules {
        self.world.state.lock().rules()
    }

    fn members(&self) -> Vec<NodeId> {
        (1..=9).map(NodeId).collect()
    }

    fn is_publishing(&self) -> bool {
        false
    }

    fn awake_for(&self) -> Duration {
        *self.world.awake_for.lock()
    }

    fn lacks_majority(&self, _: Duration) -> bool {
        2 * self.world.silent.lock().len() >= self.members().len()
    }

    fn silent_nodes(&self, _: Duration) -> Vec<NodeId> {
        self.world.silent.lock().clone()
    }

    fn now(&self) -> Timestamp {
        now()
    }

    fn run_url(&self, run: RunId) -> String {
        format!("https://orc.test/ui/runs/{run}")
    }
}
