//! Runs a node's actors on a dedicated thread. The orchestrator starts and stops the actors, restarts them
//! when they die, notifies them of leadership changes, and checks their health.

mod health;

use std::{
    cell::RefCell,
    rc::Rc,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use actix::prelude::*;
use orc_runtime::{BackgroundThread, jobs::Jobs};
use tokio::sync::{oneshot, watch};

pub use health::{ActorHealth, HealthHandle, HealthReport, NodeStatus};

use crate::{
    Options,
    component_coordinator::{ComponentCoordinator, CoordinatorHandle, SessionRegistry},
    gauges::Gauges,
    interfaces::{Leadership, Peers, ReplicatedState, TriggerSource, UpkeepSource},
    proposer::ProposerHandle,
    state_manager::{StateManager, StateManagerHandle, retention, snapshots},
    supervision::{ActorRef, SupervisedActor, every, while_leader, with_address, with_leadership},
    task_scheduler::TaskScheduler,
    workflow_manager::{WorkflowManager, triggers},
};

#[derive(Debug, thiserror::Error)]
#[error("the thread of the actors could not be started")]
pub struct StartError(#[from] std::io::Error);

/// The handles through which the rest of the node uses the actors.
pub struct Handles {
    pub proposer: ProposerHandle,
    pub coordinator: CoordinatorHandle,
    pub state_manager: StateManagerHandle,
    pub health: HealthHandle,
    /// The number of the last event for which this node, as the leader, has started runs and woken steps.
    pub followed_seq: Arc<AtomicU64>,
    registry: Arc<SessionRegistry>,
    stop: oneshot::Sender<()>,
    thread: BackgroundThread,
    deadline: Duration,
}

impl Handles {
    /// Starts the jobs of the [`WorkflowManager`] and the [`StateManager`]. See docs/internals/decisions/055.
    pub fn start_jobs(&self, jobs: &Jobs, events: Arc<dyn TriggerSource>, rows: Arc<dyn UpkeepSource>) {
        let seq = self.followed_seq.clone();
        self.spawn_for_leader(jobs, "triggers", events, move |state, proposer| {
            triggers::follow(state, proposer, seq.clone())
        });
        self.spawn_for_leader(jobs, "retention", rows.clone(), retention::enforce);
        self.spawn_for_leader(jobs, "stateSnapshots", rows, snapshots::run);
    }

    fn spawn_for_leader<S, F>(
        &self,
        jobs: &Jobs,
        name: &'static str,
        state: Arc<S>,
        work: impl Fn(Arc<S>, ProposerHandle) -> F + Clone + Send + Sync + 'static,
    ) where
        S: ReplicatedState + ?Sized,
        F: Future<Output = ()> + Send + 'static,
    {
        jobs.spawn(name, (state, self.proposer.clone()), move |(state, proposer)| {
            let work = work.clone();
            while_leader(state.leadership(), move |_| work(state.clone(), proposer.clone()))
        });
    }

    /// Stops gracefully. Components receive a goodbye and keep their attempts for the grace period. Pending
    /// proposals are answered, new ones are rejected, and then the actors stop.
    pub async fn shutdown(self) {
        let finish = async {
            let goodbye = self.registry.close();
            if tokio::time::timeout(self.deadline / 2, goodbye).await.is_err() {
                tracing::warn!("the sessions of this node could not be ended in time");
            }
            self.proposer.close(self.deadline / 2).await;
        };
        // Stop waiting if the cluster loses its quorum. When a whole cluster shuts down, the last nodes
        // cannot commit their pending proposals.
        tokio::select! {
            biased;
            () = finish => {}
            () = self.registry.majority_lost() => {}
        }
        // An error means that the thread has already ended.
        let _ = self.stop.send(());
        if self.thread.ended().await.is_err() {
            tracing::error!("the thread of the actors panicked");
        }
    }
}

pub struct Orchestrator;

impl Orchestrator {
    /// Starts the actors on a dedicated thread. Work outside their message handlers uses the runtime in
    /// `options`.
    pub fn start(
        state: Arc<dyn ReplicatedState>,
        peers: Arc<dyn Peers>,
        options: Options,
    ) -> Result<Handles, StartError> {
        let gauges = Arc::new(Gauges::default());
        let propose = ProposerHandle::new(state.clone(), &options);
        let registry =
            Arc::new(SessionRegistry::new(state.clone(), peers, propose.clone(), &options, gauges.clone()));
        let coordinator = CoordinatorHandle::new(registry.clone());
        let (subscriptions, checks) = (ActorRef::new(), ActorRef::new());
        let health = HealthHandle::new(
            checks.clone(),
            health::Sources {
                state: state.clone(),
                proposer: propose.clone(),
                coordinator: coordinator.clone(),
                gauges: gauges.clone(),
            },
        );
        let (stop, stopped) = oneshot::channel();
        let (handles, deadline) =
            ((propose.clone(), registry.clone(), subscriptions.clone()), options.shutdown_deadline);
        let thread = BackgroundThread::start_local("orc-actors", move || {
            let (propose, registry, subscriptions) = handles;
            let coordinator = CoordinatorHandle::new(registry.clone());
            let members = vec![
                leader_only_members(&state, &propose, &coordinator, &gauges),
                vec![
                    with_leadership("ComponentCoordinator", move || {
                        ComponentCoordinator::new(registry.clone())
                    }),
                    state_manager(subscriptions, state.clone(), &options, gauges.clone()),
                ],
            ];
            let supervised = Rc::new(RefCell::new(members.into_iter().flatten().collect()));
            let watchdog = Watchdog { supervised, leadership: state.leadership(), checks, options };
            watchdog.run(stopped)
        })?;
        let state_manager = StateManagerHandle::new(subscriptions);
        Ok(Handles {
            proposer: propose,
            coordinator,
            state_manager,
            health,
            followed_seq: Arc::default(),
            registry,
            stop,
            thread,
            deadline,
        })
    }
}

fn leader_only_members(
    state: &Arc<dyn ReplicatedState>,
    propose: &ProposerHandle,
    coordinator: &CoordinatorHandle,
    gauges: &Arc<Gauges>,
) -> Vec<SupervisedActor> {
    let parts = || (state.clone(), propose.clone(), coordinator.clone(), gauges.clone());
    let (manager, scheduler) = (parts(), parts());
    vec![
        with_leadership("WorkflowManager", move || {
            let (state, propose, coordinator, gauges) = manager.clone();
            WorkflowManager::new(state, propose, coordinator, gauges)
        }),
        with_leadership("TaskScheduler", move || {
            let (state, propose, coordinator, gauges) = scheduler.clone();
            TaskScheduler::new(state, propose, coordinator, gauges)
        }),
    ]
}

fn state_manager(
    actor: ActorRef<StateManager>,
    state: Arc<dyn ReplicatedState>,
    options: &Options,
    gauges: Arc<Gauges>,
) -> SupervisedActor {
    let options = options.clone();
    with_address("StateManager", actor, move || StateManager::new(state.clone(), &options, gauges.clone()))
}

/// Restarts the [`SystemOrchestrator`], which can panic like any other actor.
struct Watchdog {
    supervised: Rc<RefCell<Vec<SupervisedActor>>>,
    leadership: watch::Receiver<Leadership>,
    checks: ActorRef<SystemOrchestrator>,
    options: Options,
}

impl Watchdog {
    /// Keeps a [`SystemOrchestrator`] running until the node stops, then stops all actors.
    async fn run(self, mut stopped: oneshot::Receiver<()>) {
        let mut orchestrator = self.start();
        loop {
            tokio::select! {
                _ = &mut stopped => break,
                () = tokio::time::sleep(self.options.watchdog_interval) => {}
            }
            if !orchestrator.connected() {
                tracing::error!("the orchestrator ended unexpectedly: restarting it");
                orchestrator = self.start();
            }
        }
        // The futures are collected first, because `supervised` must not be borrowed across an await.
        let ending: Vec<_> =
            self.supervised.borrow_mut().iter_mut().filter_map(SupervisedActor::stop).collect();
        let ended = futures::future::join_all(ending);
        if tokio::time::timeout(self.options.shutdown_deadline, ended).await.is_err() {
            tracing::warn!("an actor did not end in time");
        }
    }

    fn start(&self) -> Addr<SystemOrchestrator> {
        let orchestrator = SystemOrchestrator {
            supervised: self.supervised.clone(),
            leadership: self.leadership.clone(),
            options: self.options.clone(),
        };
        let address = orchestrator.start();
        self.checks.set_address(address.clone());
        address
    }
}

/// Restarts dead actors, and notifies running actors of leadership changes.
pub struct SystemOrchestrator {
    supervised: Rc<RefCell<Vec<SupervisedActor>>>,
    leadership: watch::Receiver<Leadership>,
    options: Options,
}

impl SystemOrchestrator {
    fn supervise_all(&mut self) {
        let leadership = *self.leadership.borrow_and_update();
        self.supervised.borrow_mut().iter_mut().for_each(|member| member.supervise(leadership));
    }

    fn follow_leadership(&mut self, ctx: &mut Context<Self>) {
        let mut leadership = self.leadership.clone();
        let changed = async move { leadership.changed().await };
        ctx.spawn(changed.into_actor(self).map(|changed, orchestrator, ctx| {
            orchestrator.supervise_all();
            if changed.is_ok() {
                orchestrator.follow_leadership(ctx);
            }
        }));
    }
}

impl Actor for SystemOrchestrator {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.supervise_all();
        self.follow_leadership(ctx);
        every(ctx, self.options.watchdog_interval, |orchestrator, _| orchestrator.supervise_all());
    }
}
