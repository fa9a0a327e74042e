//! Evaluates expressions and sends messages on behalf of runs, and proposes the results. This actor works
//! only on the leader. If it restarts or misses effects, it reloads the outstanding requests from the state.

pub mod plan;
pub(crate) mod triggers;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    future::Future,
    sync::Arc,
    time::Duration,
};

use actix::prelude::*;
use orc_domain::{
    Command, DefinitionId, Effect, EvalPoint, Evaluation, Failure, Rules, Run, RunId, StateKey, StepIx,
    StepKind, StepStatus,
};
use orc_workflow::expression::{Evaluated, ReadKey, RunAncestry, RunUrl, WorkflowCall, evaluate};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::{
    component_coordinator::CoordinatorHandle,
    following::{Followed, following},
    gauges::{Gauges, count},
    interfaces::{Effects, ReplicatedState},
    proposer::ProposerHandle,
    send_queue::{Recipient, SendQueue},
    step_messages::{await_reply, recipient, request},
    supervision::{LeadershipChanged, Ping, Stop, every},
};
use plan::progress::{continued_block, continued_call, lost_journals, repeated_effects};

/// The maximum number of concurrent evaluations. An evaluation spends most of its time waiting for its result
/// to be committed.
const EVALUATIONS_MAX: usize = 256;
/// An evaluation may read state keys. If one of those keys changes before the result is recorded, the
/// evaluation is repeated. Repeated evaluations run one at a time, so that they do not conflict with each
/// other.
const CONFLICTED_EVALUATIONS_MAX: usize = 1;
/// How often to discard queued messages whose steps have ended. This cleanup keeps the queue from growing
/// without bound.
const PRUNE_INTERVAL: Duration = Duration::from_secs(30);
/// The maximum number of queued evaluations. Further evaluations stay in the state and are read from
/// there later.
const WAITING_MAX: usize = 10_000;
/// The delay before the actor reloads the outstanding requests from the state. It applies after a request was
/// abandoned because this node lost the leadership.
const RELOAD_AFTER: Duration = Duration::from_secs(1);

/// Work that the leader does for a run: evaluating expressions or sending a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Awaited {
    Evaluation(RunId, EvalPoint),
    Message(RunId, StepIx),
}

/// A queue of evaluations, with a count of the evaluations in progress. Each `Lane` has one such queue.
#[derive(Default)]
struct Backlog {
    waiting: VecDeque<(RunId, EvalPoint)>,
    in_flight: usize,
}

#[derive(Debug, Clone, Copy)]
enum Lane {
    Evaluations,
    Conflicted,
}

/// The state keys that an evaluation has read, with their versions.
type ReadKeyVersions = Arc<Mutex<BTreeMap<StateKey, u64>>>;

pub struct WorkflowManager {
    state: Arc<dyn ReplicatedState>,
    proposer: ProposerHandle,
    coordinator: CoordinatorHandle,
    gauges: Arc<Gauges>,
    processors: Arc<Semaphore>,
    is_leader: bool,
    evaluations: Backlog,
    conflicted: Backlog,
    messages: SendQueue<(RunId, StepIx)>,
    known: BTreeSet<Awaited>,
    /// Whether effects were missed or a queue has overflowed. If so, the requests are reloaded from the state
    /// when no evaluation is queued.
    missed: bool,
    reading: bool,
}

impl WorkflowManager {
    pub(crate) fn new(
        state: Arc<dyn ReplicatedState>,
        proposer: ProposerHandle,
        coordinator: CoordinatorHandle,
        gauges: Arc<Gauges>,
    ) -> Self {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        WorkflowManager {
            state,
            proposer,
            coordinator,
            gauges,
            processors: Arc::new(Semaphore::new(processors)),
            is_leader: false,
            evaluations: Backlog::default(),
            conflicted: Backlog::default(),
            messages: SendQueue::new(),
            known: BTreeSet::new(),
            missed: false,
            reading: false,
        }
    }

    fn backlog(&mut self, lane: Lane) -> &mut Backlog {
        match lane {
            Lane::Evaluations => &mut self.evaluations,
            Lane::Conflicted => &mut self.conflicted,
        }
    }

    /// Takes the next evaluation from the queue of `lane`, unless the lane has reached its concurrency limit.
    fn next(&mut self, lane: Lane) -> Option<(RunId, EvalPoint)> {
        let backlog = self.backlog(lane);
        let max = match lane {
            Lane::Evaluations => EVALUATIONS_MAX,
            Lane::Conflicted => CONFLICTED_EVALUATIONS_MAX,
        };
        if backlog.in_flight < max { backlog.waiting.pop_front() } else { None }
    }

    fn take(&mut self, effects: &[Effect]) {
        for effect in effects {
            match *effect {
                Effect::Evaluate { run, point } => {
                    if self.evaluations.waiting.len() >= WAITING_MAX {
                        self.missed = true;
                    } else if self.known.insert(Awaited::Evaluation(run, point)) {
                        self.evaluations.waiting.push_back((run, point));
                    }
                }
                Effect::SendMessage { run, step } => {
                    if let Some((message, _)) = request(&*self.state, run, step)
                        && self.known.insert(Awaited::Message(run, step))
                    {
                        self.messages.push(recipient(&message), (run, step));
                    }
                }
                Effect::DeliverTask { .. }
                | Effect::DeliverMessages { .. }
                | Effect::CancelAttempt { .. }
                | Effect::CloseSession { .. }
                | Effect::PlanSchedule { .. } => {}
            }
        }
    }

    fn work(&mut self, ctx: &mut Context<Self>) {
        for lane in [Lane::Evaluations, Lane::Conflicted] {
            while let Some((run, point)) = self.next(lane) {
                self.start_evaluation(run, point, lane, ctx);
            }
        }
        while let Some((recipient, (run, step))) = self.messages.pop() {
            self.start_message(run, step, recipient, ctx);
        }
        if self.missed && self.evaluations.waiting.is_empty() && !self.reading && self.is_leader {
            self.read_state(ctx);
        }
    }

    fn read_state(&mut self, ctx: &mut Context<Self>) {
        (self.missed, self.reading) = (false, true);
        let outstanding = self.state.outstanding();
        ctx.spawn(outstanding.into_actor(self).map(|effects, manager, ctx| {
            manager.reading = false;
            if manager.is_leader {
                manager.take(&effects);
                manager.work(ctx);
            }
        }));
    }

    fn start_evaluation(&mut self, run: RunId, point: EvalPoint, lane: Lane, ctx: &mut Context<Self>) {
        let awaited = Awaited::Evaluation(run, point);
        let Some((family, read)) = self.family(run) else {
            // The run has ended since the request was queued.
            self.known.remove(&awaited);
            return;
        };
        self.backlog(lane).in_flight += 1;
        let evaluated = self.evaluate(family, read, point);
        let proposer = self.proposer.clone();
        let decided = async move {
            let command = Command::RecordEvaluation { run, point, evaluation: evaluated.await };
            proposer.decide_as_leader(command).await
        };
        ctx.spawn(decided.into_actor(self).map(move |outcome, manager, ctx| {
            manager.backlog(lane).in_flight -= 1;
            let is_decided = outcome.as_ref().is_some_and(|outcome| outcome.result.is_ok());
            if is_decided && manager.is_still_awaited(run, point) {
                manager.conflicted.waiting.push_back((run, point));
            } else {
                manager.known.remove(&awaited);
            }
            manager.work(ctx);
            if outcome.is_none() {
                Self::reload_later(ctx);
            }
        }));
    }

    fn start_message(&mut self, run: RunId, step: StepIx, recipient: Recipient, ctx: &mut Context<Self>) {
        let (state, proposer, coordinator) =
            (self.state.clone(), self.proposer.clone(), self.coordinator.clone());
        let is_abandoned = async move {
            let Some(reply) = await_reply(&*state, &coordinator, run, step).await else { return false };
            let command = Command::FinishMessage { run, step, reply };
            proposer.decide_as_leader(command).await.is_none()
        };
        ctx.spawn(is_abandoned.into_actor(self).map(move |is_abandoned, manager, ctx| {
            manager.messages.finish(&recipient);
            manager.known.remove(&Awaited::Message(run, step));
            manager.work(ctx);
            if is_abandoned {
                Self::reload_later(ctx);
            }
        }));
    }

    /// Schedules a reload of the outstanding requests after a request was abandoned. The actor cannot rely on
    /// leadership notifications for this, because a brief loss of leadership may go unreported.
    fn reload_later(ctx: &mut Context<Self>) {
        ctx.run_later(RELOAD_AFTER, |manager, ctx| {
            manager.missed = true;
            manager.work(ctx);
        });
    }

    fn prune_messages(&mut self, _: &mut Context<Self>) {
        self.messages.retain(|&(run, step)| {
            let is_awaited = request(&*self.state, run, step).is_some();
            if !is_awaited {
                self.known.remove(&Awaited::Message(run, step));
            }
            is_awaited
        });
    }

    /// Whether a step or run must be evaluated again after its result was recorded.
    fn is_still_awaited(&self, run: RunId, point: EvalPoint) -> bool {
        let run = self.state.run(&run);
        let EvalPoint::Step(step) = point else {
            // After an error in its `outputs`, a child run asks for the values that have none.
            return point == EvalPoint::Outputs
                && run.is_some_and(|run| run.finishing && run.handling.is_some());
        };
        let step = run.as_ref().and_then(|run| run.steps.get(usize::from(step)));
        step.is_some_and(|step| step.status == StepStatus::Evaluating && step.output.is_none())
    }

    /// Returns a run together with the ancestors that use the same definition. Returns `None` if any of these
    /// runs has ended.
    fn family(&self, run: RunId) -> Option<(RunAncestry, ReadKeyVersions)> {
        let (state, read) = (self.state.clone(), ReadKeyVersions::default());
        let keys = read.clone();
        let key: ReadKey = Arc::new(move |key| {
            let key: StateKey = key.parse().ok()?;
            let record = state.key(&key);
            keys.lock().entry(key).or_insert(record.as_ref().map_or(0, |record| record.version));
            record?.value.clone()
        });
        let state = self.state.clone();
        let url: RunUrl = Arc::new(move |run| state.run_url(run));
        let definition = |id: &DefinitionId| self.state.definition(id);
        let family = RunAncestry::of(&run, |run| self.state.run(run), definition, key, url)?;
        Some((family.with_repository(|name| self.state.repository(name)), read))
    }

    fn evaluate(
        &self,
        family: RunAncestry,
        read: ReadKeyVersions,
        point: EvalPoint,
    ) -> impl Future<Output = Evaluation> + use<> {
        let counts_versions = writes_state(&family, point) && self.state.rules() >= Rules::V1;
        let processors = self.processors.clone();
        let (state, gauges) = (self.state.clone(), self.gauges.clone());
        async move {
            let run = family.runs[0].clone();
            let permit = processors.acquire_owned().await;
            let found = orc_runtime::blocking(move || {
                let _permit = permit;
                evaluate(&family, point)
            });
            let evaluation = match found.await {
                Ok(Evaluated::Known(evaluation)) => complete(&*state, &run, point, evaluation).await,
                Ok(Evaluated::Workflow(call)) => {
                    child(&*state, &call).await.unwrap_or_else(Evaluation::Failed)
                }
                // This case is reached only if the evaluator has a bug. Report a failure, so that the run
                // does not wait forever.
                Err(_) => Evaluation::Failed(Failure::new("EXPRESSION_FAILED", "the evaluator failed")),
            };
            count(&gauges.evaluations);
            tracing::debug!(run = %run.id, ?point, failed = matches!(evaluation, Evaluation::Failed(_)), "evaluated");
            let versions: Vec<(StateKey, u64)> = std::mem::take(&mut *read.lock()).into_iter().collect();
            if versions.is_empty() || !counts_versions {
                return evaluation;
            }
            Evaluation::OfState { found: Box::new(evaluation), versions }
        }
    }
}

/// Adjusts an evaluation to facts that expressions cannot see: the active rules, and the results of a retried
/// run.
async fn complete(state: &dyn ReplicatedState, run: &Run, point: EvalPoint, found: Evaluation) -> Evaluation {
    match (found, point) {
        // Older rules do not place an agent by its provider.
        (Evaluation::Scheduled { found, .. }, _) if state.rules() < Rules::V3 => *found,
        (Evaluation::Block(mut start), EvalPoint::Step(step))
            if run.kept.iter().any(|kept| kept.step == step) =>
        {
            match continued_block(state.archive(), run.id, step, start.inputs.as_ref()).await {
                Ok(continued) => start.continued = continued,
                Err(why) => tracing::warn!(run = %run.id, %why, "a block starts over"),
            }
            if start.continued.is_none()
                && state.rules() >= Rules::V7
                && let Ok(Some(failure)) = lost_journals(state.archive(), run.id, step, None).await
            {
                return Evaluation::Failed(failure);
            }
            Evaluation::Block(start)
        }
        (found, _) => found,
    }
}

/// Prepares the child run of a `workflow` step. In a retry, the child continues its earlier run if it can.
async fn child(state: &dyn ReplicatedState, call: &WorkflowCall) -> Result<Evaluation, Failure> {
    let start = state.child(call).await?;
    if state.rules() >= Rules::V2 {
        match continued_call(state.archive(), call.run, call.step, &start).await {
            Ok(Some(child)) => return Ok(Evaluation::ContinuedChild(Box::new(child))),
            Ok(None) => {}
            Err(why) => tracing::warn!(run = %call.run, %why, "a called workflow starts over"),
        }
        if let Some(called) = start.body.as_deref()
            && let Ok(Some(failure)) = lost_journals(state.archive(), call.run, call.step, Some(called)).await
        {
            return Err(failure);
        }
    }
    if state.rules() >= Rules::V7 {
        let unknown = |why| Failure::new("REPEATS_EFFECTS", format!("the earlier run is unreadable: {why}"));
        if let Some(failure) =
            repeated_effects(state.archive(), call.run, call.step).await.map_err(unknown)?
        {
            return Err(failure);
        }
    }
    Ok(Evaluation::Child(Box::new(start)))
}

/// Whether the evaluation belongs to a `state` step. Such a step can write values that depend on the keys it
/// has read.
fn writes_state(family: &RunAncestry, point: EvalPoint) -> bool {
    let EvalPoint::Step(step) = point else { return false };
    let steps = family.definition.block(family.runs[0].block);
    steps.get(usize::from(step)).is_some_and(|step| matches!(step.kind, StepKind::State { .. }))
}

impl Actor for WorkflowManager {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.add_stream(following(self.state.effects()));
        every(ctx, PRUNE_INTERVAL, Self::prune_messages);
    }
}

impl StreamHandler<Followed<Effects>> for WorkflowManager {
    fn handle(&mut self, received: Followed<Effects>, ctx: &mut Self::Context) {
        if !self.is_leader {
            return;
        }
        match received {
            Followed::Next(effects) => self.take(&effects),
            Followed::Missed => {
                tracing::warn!("effects were missed: reading the outstanding work from the state");
                self.missed = true;
            }
        }
        self.work(ctx);
    }

    fn finished(&mut self, _: &mut Self::Context) {
        // The stream ends when the node shuts down. The orchestrator will stop this actor.
    }
}

impl Handler<LeadershipChanged> for WorkflowManager {
    type Result = ();

    fn handle(&mut self, LeadershipChanged(leadership): LeadershipChanged, ctx: &mut Self::Context) {
        let began = leadership.is_leader && !self.is_leader;
        self.is_leader = leadership.is_leader;
        if began {
            self.missed = true;
            self.work(ctx);
        } else if !self.is_leader {
            self.evaluations.waiting.clear();
            self.conflicted.waiting.clear();
            self.messages.retain(|_| false);
            self.known.clear();
        }
    }
}

impl Handler<Ping> for WorkflowManager {
    type Result = ();

    fn handle(&mut self, _: Ping, _: &mut Self::Context) {}
}

impl Handler<Stop> for WorkflowManager {
    type Result = ();

    fn handle(&mut self, _: Stop, ctx: &mut Self::Context) {
        ctx.stop();
    }
}
