//! Builds the messages that a component receives through a WebSocket session or a poll. Secrets are filled
//! into the payload of a task here, just before the task leaves the node.

use std::collections::BTreeMap;

use orc_actors::Delivery;
use orc_api::{
    Raw, codes,
    session::{CancelOrder, DurableOrder, MessageOrder, TaskOrder},
    setup::{Grace, Setup, TaskSecrets, WithSetup, WorkspaceOrder},
};
use orc_domain::{
    Command, Definition, Failure, QueuedMessage, Repeat, Role, RuleChange, Run, Step, StepDef, StepKind,
    StepStatus, Task, TaskId, Token,
};
use orc_services::{budgets, repositories::check_pull_request};
use orc_workflow::job_order;
use serde_json::{Map, Value};

use crate::{Gateway, http::problem::Refusal, render};

/// The delivery of an order may take this part of its time limit, or [`DELAY_TOLERATED_MS`].
const DELAY_SHARE: u64 = 20;
const DELAY_TOLERATED_MS: u64 = 1_000;

impl Gateway {
    /// Builds the message that delivers an attempt to its component, with secrets filled in. Returns `None`
    /// if the attempt has ended. If this node lacks the run or a secret, the attempt is marked as failed and
    /// the result is also `None`.
    pub async fn task_order(&self, delivery: &Delivery) -> Option<WithSetup<TaskOrder>> {
        if !delivery.task.is_seal() {
            let mut order = self.order_of_work(delivery).await?;
            order.journal_length = self.cluster.look_at_journal(delivery.task.id, |journal| journal.length);
            return Some(order);
        }
        let mut setup = Box::<Setup>::default();
        setup.workspace = self.workspace_order(&delivery.task);
        Some(WithSetup::new(render::task::order(&delivery.task, delivery.token, None)?, Some(setup)))
    }

    async fn order_of_work(&self, delivery: &Delivery) -> Option<WithSetup<TaskOrder>> {
        let (id, task) = (delivery.task.id, &delivery.task);
        let unsent = |failure| self.fail_undeliverable(id, delivery.token, failure);
        let place = id.step().and_then(|(run, step)| {
            let run = self.cluster.run(&run)?;
            Some((self.cluster.definition(&run.definition)?, run, step))
        });
        if id.step().is_some() && place.is_none() {
            // The task belongs to a step, but this node cannot find the step's definition. The definition is
            // needed to fill in secrets, so fail the attempt. If the run has already ended, the cluster
            // rejects the failure as stale.
            let message = format!("{} does not know the task's run", self.cluster.node());
            unsent(Failure::new(codes::NOT_READY, message));
            return None;
        }
        if let Some((definition, run, _)) = &place
            && let Some(failure) = self.lasting_obstacle(&delivery.task, run, definition).await
        {
            let is_retryable = &*failure.code == codes::NOT_READY;
            self.fail_attempt(id, delivery.token, failure, is_retryable);
            return None;
        }
        let unread = |error| Some(Failure::new(codes::NOT_READY, Refusal::from(error).detail()));
        if let Some(failure) = budgets::check_worker(&self.cluster, task).await.unwrap_or_else(unread) {
            unsent(failure);
            return None;
        }
        let repeated = task.repeated_step();
        let step = place.as_ref().and_then(|(definition, run, own)| {
            let (block, place) = repeated.map_or((run.block, *own), |step| (step.block, step.place));
            definition.block(block).get(usize::from(place))
        });
        let name = step.map(|step| step.id.to_string());
        let mut order = crate::render::task::order(task, delivery.token, name)?;
        let mut secrets = None;
        if let Some((step, (_, run, _))) = step.zip(place.as_ref()) {
            secrets = self.fill_order(&mut order, task, run, step).await.map_err(unsent).ok()?;
        }
        let mut setup = match place.as_ref().zip(step) {
            Some(((definition, run, _), step)) => self.folder_setup(&delivery.task, run, definition, step),
            None => Setup::default(),
        };
        if step.filter(|_| repeated.is_some()).map_or(task.has_setup(), |step| step.options.has_setup) {
            let Some(split) = split_setup(&order.payload) else {
                unsent(Failure::new(
                    codes::INVALID_PAYLOAD,
                    "the task's payload has lost its `orc.setup` field",
                ));
                return None;
            };
            (order.payload, setup.step) = split;
            setup.requested_at = setup.step.get("cache").and_then(|_| self.requested_at(id));
        }
        if let (Some((definition, run, _)), Some(step), "run" | "agent") = (&place, step, &*order.action) {
            orc_workflow::definition::cache_images::add_cache_images(&mut setup.step, definition, step);
            orc_services::repositories::limit_disk(&self.cluster, run, &mut setup);
        }
        if let Some(git) = place.as_ref().and_then(|(_, run, _)| run.origin.repository_file()) {
            self.add_commit(&mut setup.step, git);
            if order.action == orc_api::repo_actions::PULL_REQUEST {
                setup.requested_at = self.requested_at(id);
            }
        }
        self.add_service_owners(&mut setup.step, task)
            .await
            .map_err(|error| unsent(Failure::new(codes::NOT_READY, error.to_string())))
            .ok()?;
        let mut order = WithSetup::new(order, (setup != Setup::default()).then(|| Box::new(setup)));
        order.trace = place.as_ref().and_then(|(_, run, _)| self.trace_of_attempt(run, &order.message));
        order.secrets = self.secrets.with_masks(id, &order.message.action, secrets);
        order.grace = self.grace(step, &delivery.task.action);
        Some(order)
    }

    /// The latest arrival at which the order still has nearly all of its time. Older rules would count an order that
    /// the worker has not started as a lost attempt.
    pub(super) fn begin_before(&self, order: &TaskOrder) -> Option<u64> {
        let now = self.cluster.now().0;
        let delay_max = (order.deadline?.saturating_sub(now) / DELAY_SHARE).max(DELAY_TOLERATED_MS);
        self.cluster.rules().has(RuleChange::AbsentWorkersAreAwaited).then_some(now + delay_max)
    }

    /// A failure that no further attempt would avoid.
    async fn lasting_obstacle(&self, task: &Task, run: &Run, definition: &Definition) -> Option<Failure> {
        if task.job.as_ref().is_some_and(|job| job.cause.is_some() && !job.has_seals)
            && task.repeated_step().is_none()
        {
            let task = task.clone();
            match self.cluster.reader().inspect(move |state| job_order::changed_output(state, &task)).await {
                Ok(None) => {}
                Ok(changed) => return changed,
                Err(error) => return Some(Failure::new(codes::NOT_READY, error.to_string())),
            }
        }
        self.secrets.check_first_task(run, definition).await.or_else(|| check_pull_request(task, run))
    }

    /// Gives the order the work of `step`, which may be an earlier step of the task's job. Returns its secrets.
    async fn fill_order(
        &self,
        order: &mut TaskOrder,
        task: &Task,
        run: &Run,
        step: &StepDef,
    ) -> Result<Option<TaskSecrets>, Failure> {
        let StepKind::Task { action, config, .. } = &step.kind else { return Ok(None) };
        let (mut payload, mut holder) = (task.payload.clone(), None);
        if let Some(repeated) = task.repeated_step() {
            (order.action, order.name) = (action.to_string(), step.name.to_string());
            (order.attempt, order.run_id) = (repeated.attempt, Some(repeated.run.to_string()));
            payload = job_order::payload_of(repeated);
            order.payload = render::one_line(&payload);
            // A repeated step must not get the secrets of the deployment that waits for it.
            let found = task.workspace().and_then(|used| self.cluster.run(&used.key.run));
            holder = Some(found.ok_or_else(|| Failure::new(codes::NOT_READY, "the job's run has ended"))?);
        }
        if task.repeated_step().is_some_and(|repeated| repeated.has_effects) {
            return Ok(None);
        }
        let filled = self.secrets.fill(task, holder.as_deref().unwrap_or(run), config, &payload).await?;
        let Some((filled, used)) = filled else { return Ok(None) };
        order.payload = render::raw(&filled);
        Ok(Some(used))
    }

    /// Divides the time that the cluster waits for a stopped attempt. Handlers in a library keep the grace of
    /// their worker, unless the step sets one.
    fn grace(&self, step: Option<&StepDef>, action: &str) -> Option<Grace> {
        let of_cluster = || self.cluster.config().cancel_grace;
        match step.and_then(|step| step.options.cancel_grace) {
            Some(of_step) => Some(Grace::new(of_step, of_cluster())),
            None if matches!(action, "run" | "agent") => {
                let fifth = of_cluster() / 5;
                Some(Grace::new(fifth * 4, fifth))
            }
            None => None,
        }
    }

    fn requested_at(&self, task: TaskId) -> Option<orc_api::Timestamp> {
        let own = self.cluster.run(&task.step()?.0);
        let top = std::iter::successors(own, |run| self.cluster.run(&run.parent.as_ref()?.run)).last()?;
        Some(orc_api::Timestamp(top.age().at.0))
    }

    /// Describes the folder in which the task of a step works.
    fn folder_setup(&self, task: &Task, run: &Run, definition: &Definition, step: &StepDef) -> Setup {
        let mut setup = Setup::default();
        self.add_related_runs(&mut setup, run, false);
        setup.workspace = self.workspace_order(task);
        if let Some(order) = setup.workspace.as_mut().filter(|order| order.sealed) {
            order.agents = definition.has_action("agent");
        }
        if task.workspace().map_or(task.has_setup(), |workspace| !workspace.must_exist) {
            let owner = self.cluster.run(&task.workspace().map_or(run.id, |workspace| workspace.key.run));
            let owners = std::iter::successors(owner, |run| self.cluster.run(&run.parent.as_ref()?.run));
            setup.path_name = super::path_name::of(
                &self.cluster.replica().cluster().to_string(),
                run,
                definition,
                step,
                owners,
            );
        }
        setup
    }

    fn workspace_order(&self, task: &Task) -> Option<WorkspaceOrder> {
        job_order::workspace(task, self.cluster.replica().cluster().to_string())
    }

    /// Names the runs whose files a worker with one folder per run should reuse. A retry that reuses no result
    /// starts in an empty folder.
    fn add_related_runs(&self, setup: &mut Setup, run: &Run, block_reuses: bool) {
        let reuses = block_reuses || reuses_results(run);
        let block = run.parent.as_ref().filter(|parent| matches!(parent.role, Role::Round { .. }));
        if let Some(outer) = block.and_then(|parent| self.cluster.run(&parent.run)) {
            setup.outer_run_id = Some(outer.id.to_string());
            return self.add_related_runs(setup, &outer, reuses);
        }
        let earlier = run.earlier.as_ref().filter(|earlier| reuses && earlier.how == Repeat::Retry);
        setup.retry_of = earlier.map(|earlier| earlier.run.to_string());
    }

    /// Fails an attempt that this node cannot deliver. The task is retried, possibly through another node.
    fn fail_undeliverable(&self, task: TaskId, token: Token, failure: Failure) {
        self.fail_attempt(task, token, failure, true);
    }

    fn fail_attempt(&self, task: TaskId, token: Token, failure: Failure, retryable: bool) {
        let Ok(actors) = self.actors() else { return };
        let proposer = actors.proposer.handle.clone();
        let command = Command::FailTask { task, token, failure, retryable, retry_after: None };
        tokio::spawn(async move { proposer.decide(command, || true).await });
    }
}

fn reuses_results(run: &Run) -> bool {
    let is_reused = |step: &Step| {
        step.status == StepStatus::Completed && step.ended_at.is_some_and(|at| at < run.created_at)
    };
    run.earlier.is_some() && (!run.kept.is_empty() || run.steps.iter().any(is_reused))
}

/// Separates the handler's payload from the setup that the compiler has added to it.
fn split_setup(payload: &Raw) -> Option<(Raw, Map<String, Value>)> {
    let mut fields: BTreeMap<String, Raw> = serde_json::from_str(payload.get()).ok()?;
    let setup = serde_json::from_str(fields.remove("orc.setup")?.get()).ok()?;
    Some((orc_api::raw(&fields).ok()?, setup))
}

pub fn cancel_order(cancel: &orc_actors::Cancel) -> CancelOrder {
    CancelOrder { task_id: cancel.task.to_string(), token: cancel.token.0, reason: cancel.reason.to_string() }
}

pub fn message_order(message: &orc_actors::Message) -> MessageOrder {
    MessageOrder {
        message_id: message.id.to_string(),
        message_type: message.kind.to_string(),
        payload: render::one_line(&message.payload),
        reply_before: message.reply_before.0,
    }
}

/// Wraps a durable message for delivery to its component. Returns `None` if the message is not assigned to a
/// session.
pub fn durable_order(message: &QueuedMessage) -> Option<DurableOrder> {
    let delivery = message.delivery.as_ref()?;
    Some(DurableOrder {
        message_id: message.id.to_string(),
        message_type: message.kind.to_string(),
        payload: render::one_line(&message.payload),
        number: message.number,
        token: delivery.token.0,
        round: delivery.round,
        delivery: message.deliveries,
    })
}
