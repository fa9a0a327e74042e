//! Evaluates expressions and sends messages on behalf of runs, and proposes the results. This actor works
//! only on the leader. If it restarts or misses effects, it reloads the outstanding requests from the state.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    future::Future,
    sync::Arc,
    time::Duration,
};

use actix::prelude::*;
use orc_domain::{
    Command, ComponentId, DefinitionId, Effect, EvalPoint, Evaluation, Failure, Json, Rules, RunId, StateKey,
    StepIx, StepKind, StepStatus, Text, Work,
};
use orc_workflow::expression::{Evaluated, ReadKey, RunAncestry, evaluate};
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::Semaphore;

use crate::{
    MessageError, Outgoing,
    component_coordinator::CoordinatorHandle,
    following::{Followed, following},
    gauges::{Gauges, count},
    interfaces::{Effects, ReplicatedState},
    proposer::ProposerHandle,
    supervision::{LeadershipChanged, Ping, Stop},
};

/// The maximum number of concurrent evaluations. An evaluation spends most of its time waiting for its result
/// to be committed.
const EVALUATIONS_MAX: usize = 256;
/// An evaluation is repeated if a state key that it read changes before the result is recorded. Repeated
/// evaluations run one at a time, so that they do not conflict with each other.
const CONFLICTED_EVALUATIONS_MAX: usize = 1;
/// The maximum number of concurrent messages. A message spends most of its time waiting for the component's
/// reply.
const MESSAGES_MAX: usize = 1_000;
/// The maximum number of queued requests of one kind. Further requests stay in the state and are read from
/// there later.
const WAITING_MAX: usize = 10_000;
/// The reply timeout for steps that do not set their own.
const REPLY_WITHIN: Duration = Duration::from_secs(30);

const REPLY_BYTES_MAX: usize = 1 << 20;
/// If a request is abandoned because leadership was lost, the actor waits this long and then reloads the
/// outstanding requests from the state.
const RELOAD_AFTER: Duration = Duration::from_secs(1);

/// Work that a run needs the leader to do: evaluating expressions or sending a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Awaited {
    Evaluation(RunId, EvalPoint),
    Message(RunId, StepIx),
}

/// The queued requests of one kind, and the number in progress.
#[derive(Default)]
struct Backlog {
    waiting: VecDeque<Awaited>,
    in_flight: usize,
}

#[derive(Debug, Clone, Copy)]
enum Lane {
    Evaluations,
    Conflicted,
    Messages,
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
    messages: Backlog,
    known: BTreeSet<Awaited>,
    /// Whether effects were missed or a queue has overflowed. If so, the requests are reloaded from the state
    /// when the queues are empty.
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
            messages: Backlog::default(),
            known: BTreeSet::new(),
            missed: false,
            reading: false,
        }
    }

    fn backlog(&mut self, lane: Lane) -> &mut Backlog {
        match lane {
            Lane::Evaluations => &mut self.evaluations,
            Lane::Conflicted => &mut self.conflicted,
            Lane::Messages => &mut self.messages,
        }
    }

    /// Takes the next queued request of the given kind, unless too many requests of that kind are in
    /// progress.
    fn next(&mut self, lane: Lane) -> Option<Awaited> {
        let backlog = self.backlog(lane);
        let max = match lane {
            Lane::Evaluations => EVALUATIONS_MAX,
            Lane::Conflicted => CONFLICTED_EVALUATIONS_MAX,
            Lane::Messages => MESSAGES_MAX,
        };
        if backlog.in_flight < max { backlog.waiting.pop_front() } else { None }
    }

    fn take(&mut self, effects: &[Effect]) {
        for effect in effects {
            let (awaited, lane) = match effect {
                Effect::Evaluate { run, point } => (Awaited::Evaluation(*run, *point), Lane::Evaluations),
                Effect::SendMessage { run, step } => (Awaited::Message(*run, *step), Lane::Messages),
                Effect::DeliverTask { .. }
                | Effect::DeliverMessages { .. }
                | Effect::CancelAttempt { .. }
                | Effect::CloseSession { .. }
                | Effect::PlanSchedule { .. } => continue,
            };
            if self.backlog(lane).waiting.len() >= WAITING_MAX {
                self.missed = true;
            } else if self.known.insert(awaited) {
                self.backlog(lane).waiting.push_back(awaited);
            }
        }
    }

    fn work(&mut self, ctx: &mut Context<Self>) {
        for lane in [Lane::Evaluations, Lane::Conflicted, Lane::Messages] {
            while let Some(awaited) = self.next(lane) {
                self.start(awaited, lane, ctx);
            }
        }
        let idle = self.evaluations.waiting.is_empty() && self.messages.waiting.is_empty();
        if self.missed && idle && !self.reading && self.is_leader {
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

    fn start(&mut self, awaited: Awaited, lane: Lane, ctx: &mut Context<Self>) {
        let command = match awaited {
            Awaited::Evaluation(run, point) => self.family(run).map(|(family, read)| {
                let evaluated = self.evaluate(family, read, point);
                futures::future::Either::Left(async move {
                    let evaluation = evaluated.await;
                    Command::RecordEvaluation { run, point, evaluation }
                })
            }),
            Awaited::Message(run, step) => self.request(run, step).map(|(request, within)| {
                let coordinator = self.coordinator.clone();
                futures::future::Either::Right(async move {
                    let reply = send(&coordinator, &request, within).await.and_then(within_limit);
                    Command::FinishMessage { run, step, reply }
                })
            }),
        };
        let Some(command) = command else {
            // The run has ended since the request was queued.
            self.known.remove(&awaited);
            return;
        };
        self.backlog(lane).in_flight += 1;
        let (state, proposer) = (self.state.clone(), self.proposer.clone());
        let decided = async move {
            let command = command.await;
            let leadership = state.leadership();
            proposer.decide(command, || leadership.borrow().is_leader).await
        };
        ctx.spawn(decided.into_actor(self).map(move |outcome, manager, ctx| {
            manager.backlog(lane).in_flight -= 1;
            let is_decided = outcome.as_ref().is_some_and(|outcome| outcome.result.is_ok());
            if is_decided && manager.is_still_awaited(awaited) {
                manager.conflicted.waiting.push_back(awaited);
            } else {
                manager.known.remove(&awaited);
            }
            manager.work(ctx);
            if outcome.is_none() {
                // The request was abandoned because this node was not the leader. The actor may not be
                // notified of a brief loss of leadership, so it reloads the outstanding requests.
                ctx.run_later(RELOAD_AFTER, |manager, ctx| {
                    manager.missed = true;
                    manager.work(ctx);
                });
            }
        }));
    }

    /// Whether a step must be evaluated again after its result was recorded.
    fn is_still_awaited(&self, awaited: Awaited) -> bool {
        let Awaited::Evaluation(run, EvalPoint::Step(step)) = awaited else { return false };
        let run = self.state.run(&run);
        let step = run.as_ref().and_then(|run| run.steps.get(usize::from(step)));
        step.is_some_and(|step| step.status == StepStatus::Evaluating && step.output.is_none())
    }

    /// Returns a run and those of its ancestors that share its definition. Returns `None` if any of these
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
        let definition = |id: &DefinitionId| self.state.definition(id);
        RunAncestry::of(&run, |run| self.state.run(run), definition, key).map(|family| (family, read))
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
            let id = family.runs[0].id;
            let permit = processors.acquire_owned().await;
            let found = orc_runtime::blocking(move || {
                let _permit = permit;
                evaluate(&family, point)
            });
            let evaluation = match found.await {
                Ok(Evaluated::Known(evaluation)) => evaluation,
                Ok(Evaluated::Workflow(call)) => state.child(call).await.unwrap_or_else(Evaluation::Failed),
                // This case is reached only if the evaluator has a bug. Report a failure, so that the run
                // does not wait forever.
                Err(_) => Evaluation::Failed(Failure::new("EXPRESSION_FAILED", "the evaluator failed")),
            };
            count(&gauges.evaluations);
            tracing::debug!(run = %id, ?point, failed = matches!(evaluation, Evaluation::Failed(_)), "evaluated");
            let versions: Vec<(StateKey, u64)> = std::mem::take(&mut *read.lock()).into_iter().collect();
            if versions.is_empty() || !counts_versions {
                return evaluation;
            }
            Evaluation::OfState { found: Box::new(evaluation), versions }
        }
    }

    /// Returns the message of a step and the time left for its reply. Returns `None` if the step does not
    /// await a reply.
    fn request(&self, run: RunId, index: StepIx) -> Option<(Json, Duration)> {
        let run = self.state.run(&run)?;
        let step = run.steps.get(usize::from(index))?;
        let Some(Work::Message(request)) = step.work.as_deref() else { return None };
        let left = step.wakes_at.map_or(REPLY_WITHIN, |until| until.since(self.state.now()));
        Some((request.clone(), left.max(Duration::from_millis(1))))
    }
}

/// Whether the evaluation belongs to a `state` step. Such a step can write values that depend on the keys it
/// has read.
fn writes_state(family: &RunAncestry, point: EvalPoint) -> bool {
    let EvalPoint::Step(step) = point else { return false };
    let steps = family.definition.block(family.runs[0].block);
    steps.get(usize::from(step)).is_some_and(|step| matches!(step.kind, StepKind::State { .. }))
}

/// The message described by the step's config.
#[derive(Deserialize)]
struct Request {
    component: Option<String>,
    #[serde(default, rename = "type")]
    kind: String,
    payload: Option<Box<serde_json::value::RawValue>>,
}

/// Sends a message to the named component and returns its reply. If no component is named, broadcasts the
/// message and returns all replies.
async fn send(coordinator: &CoordinatorHandle, request: &Json, within: Duration) -> Result<Json, Failure> {
    let unsendable = |why: String| Failure::new("MESSAGE_UNSENDABLE", why);
    let request: Request =
        serde_json::from_str(request.as_str()).map_err(|error| unsendable(error.to_string()))?;
    let payload = request.payload.map_or_else(Json::null, |payload| Json::from(payload.get()));
    let message = Outgoing { kind: Text::from(request.kind), payload, timeout: within };
    match request.component {
        Some(component) => {
            let component: ComponentId = component.parse().map_err(|bad| unsendable(format!("{bad}")))?;
            coordinator.send(&component, message).await.map_err(|error| failure(&error))
        }
        None => {
            let replies = coordinator.broadcast(message).await;
            let entry = |(component, reply): (ComponentId, Result<Json, MessageError>)| {
                let name = serde_json::Value::from(component.as_str());
                match reply {
                    Ok(payload) => format!("{{\"componentId\":{name},\"payload\":{}}}", payload.as_str()),
                    Err(error) => {
                        let failure = failure(&error);
                        let error =
                            serde_json::json!({ "code": &*failure.code, "message": &*failure.message });
                        format!("{{\"componentId\":{name},\"error\":{error}}}")
                    }
                }
            };
            let responses: Vec<String> = replies.into_iter().map(entry).collect();
            Ok(Json::from(format!("{{\"responses\":[{}]}}", responses.join(","))))
        }
    }
}

/// Rejects an oversized reply. The combined replies to a broadcast might not fit into a log entry.
fn within_limit(reply: Json) -> Result<Json, Failure> {
    match reply.as_str().len() {
        0..=REPLY_BYTES_MAX => Ok(reply),
        bytes => {
            let message = format!("the reply has {bytes} bytes, a step takes at most {REPLY_BYTES_MAX}");
            Err(Failure::new("RESULT_TOO_LARGE", message))
        }
    }
}

fn failure(error: &MessageError) -> Failure {
    let code = match error {
        MessageError::ComponentUnknown { .. } => "COMPONENT_UNKNOWN",
        MessageError::ComponentDisconnected { .. } | MessageError::ConnectionBroke { .. } => {
            "COMPONENT_DISCONNECTED"
        }
        MessageError::ComponentTimeout { .. } => "COMPONENT_TIMEOUT",
        MessageError::QueueFull { .. } => "QUEUE_FULL",
        MessageError::Remote(remote) => &remote.code,
        MessageError::MessageUnknown { .. } => "MESSAGE_UNKNOWN",
        MessageError::Unavailable(_) => "UNAVAILABLE",
    };
    Failure::new(code, error.to_string())
}

impl Actor for WorkflowManager {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.add_stream(following(self.state.effects()));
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
            self.messages.waiting.clear();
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
