//! `/runs`: handlers to read, list, await, cancel, pause, resume, terminate, signal and delete runs.

pub mod approval_form;
pub mod approvals;
pub mod batch_work;
pub mod batches;
mod effects;
pub mod explain;
pub mod family;
pub mod manual;
mod other_retries;
pub mod paths;
pub mod relatives;
pub mod repeat;
mod repeated_calls;
pub mod report;
pub mod start;
mod step_task;
pub mod steps;
mod test_history;
pub mod trace;
pub mod wait_any;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{FutureExt, future::BoxFuture};
use orc_api::{
    ListedRun, Page, Raw, Reason, RunCauseQuery, RunChanged, RunReport, RunSummary, RunsQuery, WaitQuery,
    codes,
};
use orc_domain::{
    Answer, Command, Definition, Json, Run, RunId, RunStatus, StepStatus, Task, TaskId, Text, Work,
};
use orc_services::events::waiters::Subject;
use tokio::time::{Instant, timeout_at};

use crate::{
    Gateway,
    http::{
        access::unexpected,
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
        search::{Parameters, narrowed},
    },
    render::{
        self,
        runs::{view::summary, waiting_view::WaitContext},
    },
    tasks::create::PAYLOAD_MAX,
    workflows::versions,
};

/// The default and the maximum time that a call waits.
pub const WAIT: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(300));

/// `GET /runs/{id}`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.run_id()?;
    gateway.await_consistency(&call).await?;
    let run = gateway.run(id).await?;
    let mut report = gateway.show_run(&call, &run).await?;
    report.warnings = gateway.cluster.run_warnings(&run).await?;
    report.warnings.extend(orc_services::budgets::cost_warning(&gateway.cluster, id));
    report.test_history = Box::pin(gateway.test_history(&call, &run, &report)).await?;
    Ok(Reply::json(&report))
}

/// `GET /runs/{id}/steps`
pub async fn steps(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.run_id()?;
    gateway.await_consistency(&call).await?;
    let run = gateway.run(id).await?;
    let items = gateway.show_run(&call, &run).await?.run.steps;
    Ok(Reply::json(&Page { items, next_cursor: None, total: None, total_is_exact: None }))
}

/// `GET /runs/{id}/definition`
pub async fn definition(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (id, is_yaml) = (call.run_id()?, versions::asks_for_yaml(&call)?);
    gateway.await_consistency(&call).await?;
    let definition = gateway.run_definition(&*gateway.run(id).await?).await?;
    Ok(if is_yaml {
        versions::yaml_reply(&definition)
    } else {
        Reply::json(&render::raw(&definition.source))
    })
}

/// `GET /runs/{id}/wait`: answers when the run has ended.
pub async fn wait(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.run_id()?;
    let query: WaitQuery = call.query()?;
    let deadline = Instant::now() + wait_time(query.timeout);
    gateway.await_min_index(&call).await?;
    if gateway.cluster.find_run(id).await?.is_none() {
        gateway.await_consistency(&call).await?;
    }
    Ok(Reply::json(&gateway.wait_for_run(&call, id, deadline).await?))
}

/// Returns the wait time that the caller requested, capped at the maximum.
pub fn wait_time(asked_ms: Option<u64>) -> Duration {
    asked_ms.map_or(WAIT.0, Duration::from_millis).min(WAIT.1)
}

/// `GET /runs`: newest first by default.
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: (RunsQuery, RunCauseQuery) = call.queries()?;
    let (parameters, now) = (Parameters::from(&query), gateway.cluster.now());
    parameters.check::<Run>()?;
    let mut search = parameters.runs(now)?;
    gateway.await_consistency(&call).await?;
    let rights = gateway.repository_filter(&call.caller);
    if rights.is_none() && call.caller.is_limited() && gateway.enforces() {
        // The filter `workflow` also selects runs of files that have the name of a stored workflow.
        search = narrowed(search, |run| run.origin.workflow.is_some());
    }
    let (found, total) = match rights {
        Some(rights) => (rights.list_runs(search).await?, None),
        None => gateway.cluster.list_runs(search).await?,
    };
    let (context, mut idle) = (gateway.wait_context().await?, BTreeSet::new());
    for run in &found.rows {
        if gateway.task_without_worker(run, &context).await?.is_some() {
            idle.insert(run.id);
        }
    }
    parameters.page(&call, found, total, |run| {
        let shown = RunSummary { awaits_worker: idle.contains(&run.id), ..summary(run, now) };
        let mut listed = ListedRun::new(shown, render::repository::git(&gateway.cluster, run));
        listed.cost_usd = gateway.cluster.run_cost(&run.id).map(orc_api::to_usd);
        listed.is_cost_guessed = gateway.cluster.guess(&run.id).is_some();
        listed
    })
}

/// `DELETE /runs/{id}`: deletes a finished run and its child runs.
pub async fn delete(gateway: Arc<Gateway>, call: Call) -> Answered {
    let run = call.run_id()?;
    gateway.await_consistency(&call).await?;
    // A missing run is not an error if an earlier call with the same idempotency key deleted it.
    if let Err(refusal) = gateway.run(run).await
        && !gateway.was_answered(&call).await?
    {
        return Err(refusal);
    }
    let mut deletion = gateway.cluster.deletion(&[run]).await?;
    let last = deletion.pop().unwrap_or_else(|| Command::DeleteEnded(Default::default()));
    for parts in deletion {
        gateway.accepted(&call, gateway.propose_as(&call.caller, None, parts).await?).await?;
    }
    let accepted = gateway.command(&call, last).await?;
    Ok(Reply::nothing().rev(accepted.rev).replayed(accepted.replayed))
}

/// `POST /runs/{id}/cancel`
pub async fn cancel(gateway: Arc<Gateway>, call: Call) -> Answered {
    let run = call.run_id()?;
    let reason = reason(&call, "cancelled by a user")?;
    gateway.control_run(&call, Command::CancelRun { run, reason }).await
}

/// `POST /runs/{id}/pause`
pub async fn pause(gateway: Arc<Gateway>, call: Call) -> Answered {
    let run = call.run_id()?;
    let _: Reason = call.json_or_default()?;
    gateway.control_run(&call, Command::PauseRun { run }).await
}

/// `POST /runs/{id}/resume`
pub async fn resume(gateway: Arc<Gateway>, call: Call) -> Answered {
    let run = call.run_id()?;
    let _: Reason = call.json_or_default()?;
    gateway.control_run(&call, Command::ResumeRun { run }).await
}

/// `POST /runs/{id}/terminate`
pub async fn terminate(gateway: Arc<Gateway>, call: Call) -> Answered {
    let run = call.run_id()?;
    let reason = reason(&call, "terminated by a user")?;
    gateway.control_run(&call, Command::TerminateRun { run, reason }).await
}

/// `POST /runs/{id}/release`
pub async fn release(gateway: Arc<Gateway>, call: Call) -> Answered {
    let run = call.run_id()?;
    let _: Reason = call.json_or_default()?;
    gateway.control_run(&call, Command::ReleaseRun { run }).await
}

/// `POST /runs/{id}/signals/{name}`: the body becomes the output of the step that waits for the signal.
pub async fn signal(gateway: Arc<Gateway>, call: Call) -> Answered {
    let run = call.run_id()?;
    let (name, data) = signal_of(&call, call.json_or_default::<Option<Raw>>()?.as_ref())?;
    gateway.control_run(&call, Command::SignalRun { run, name, data }).await
}

pub(crate) const SIGNAL_NAME_BYTES_MAX: usize = 128;

/// Checks the name in the path of a call, and the data of its signal.
fn signal_of(call: &Call, data: Option<&Raw>) -> Result<(Text, Json), Refusal> {
    let name = call.param("name")?;
    if name.len() > SIGNAL_NAME_BYTES_MAX {
        return Err(Refusal::bad_request(format!(
            "a signal's name has at most {SIGNAL_NAME_BYTES_MAX} bytes"
        )));
    }
    Ok((name.into(), within(data.map_or("null", |data| data.get()), "a signal's data")?))
}

/// Checks that a JSON text is small enough for a log entry. `what` names the text in the error message.
pub fn within(json: &str, what: &str) -> Result<Json, Refusal> {
    if json.len() > PAYLOAD_MAX {
        let detail = format!("{what} has at most {PAYLOAD_MAX} bytes");
        let refusal = Refusal::new(codes::PAYLOAD_TOO_LARGE, detail);
        return Err(refusal.hint("keep large data elsewhere and send a reference to it"));
    }
    Ok(Json::from(json))
}

/// Returns the reason from the request body, or `otherwise` if the body has none.
pub fn reason(call: &Call, otherwise: &str) -> Result<Text, Refusal> {
    let body: Reason = call.json_or_default()?;
    Ok(checked_reason(body.reason.as_deref())?.unwrap_or_else(|| otherwise.into()))
}

/// Refuses a reason that is too long.
pub fn checked_reason(reason: Option<&str>) -> Result<Option<Text>, Refusal> {
    match reason {
        Some(text) if text.len() > 4_096 => {
            Err(Refusal::invalid("/reason", "a reason has at most 4096 bytes"))
        }
        Some(text) => Ok(Some(text.into())),
        None => Ok(None),
    }
}

impl Gateway {
    async fn control_run(&self, call: &Call, command: Command) -> Answered {
        let accepted = self.command(call, command).await?;
        let Answer::Run { id, status } = accepted.answer else { return Err(unexpected(&accepted.answer)) };
        let changed = RunChanged { id: id.to_string(), status: render::run_status(status) };
        Ok(Reply::json(&changed).rev(accepted.rev).replayed(accepted.replayed))
    }

    /// Waits until the run has ended. If the deadline passes or this node stops first, returns the run in its
    /// current state. An isolated node stops waiting too, and then fails to confirm that state.
    pub async fn wait_for_run(
        &self,
        call: &Call,
        id: RunId,
        deadline: Instant,
    ) -> Result<RunReport, Refusal> {
        let _prompt = self.cluster.apply_promptly();
        let mut draining = std::pin::pin!(self.draining());
        let mut isolated = std::pin::pin!(self.isolated(call.consistency()?));
        loop {
            let woken = self.waiters.listen(Subject::Run(id));
            let run = self.run(id).await?;
            if run.status.is_terminal() {
                return if call.prefers_minimal() {
                    self.outcome(&run).await
                } else {
                    self.report(&run).await
                };
            }
            let waits = async {
                tokio::select! {
                    () = woken.ended() => true,
                    () = &mut draining => false,
                    () = &mut isolated => false,
                }
            };
            if timeout_at(deadline, waits).await != Ok(true) {
                // The run may have ended without this node knowing yet, so catch up before the final read.
                self.await_consistency(call).await?;
                return self.show_run(call, &*self.run(id).await?).await;
            }
        }
    }

    /// Looks up a live or archived run.
    pub async fn run(&self, id: RunId) -> Result<Arc<Run>, Refusal> {
        let run = self.cluster.find_run(id).await?;
        run.ok_or_else(|| {
            Refusal::not_found(format!("there is no run {id}")).hint("GET /api/v1/runs lists runs")
        })
    }

    pub async fn run_definition(&self, run: &Run) -> Result<Arc<Definition>, Refusal> {
        let gone = || Refusal::not_found(format!("the definition of run {} is not kept any more", run.id));
        self.cluster.find_definition(run.definition).await?.ok_or_else(gone)
    }

    /// Returns one of the tasks of a run that makes no progress because no connected worker can take them.
    fn task_without_worker<'a>(
        &'a self,
        run: &'a Run,
        context: &'a WaitContext,
    ) -> BoxFuture<'a, Result<Option<Arc<Task>>, Refusal>> {
        async move {
            let mut waiting = None;
            for (step_index, step) in (0..).zip(&run.steps) {
                let is_executing = matches!(step.status, StepStatus::Running | StepStatus::Evaluating);
                // A run that cannot start its tasks gives up its slot if other runs need it.
                let is_active = matches!(run.status, RunStatus::Running | RunStatus::Waiting);
                if !is_active || !(is_executing || step.status == StepStatus::Waiting) {
                    continue;
                }
                waiting = match step.work.as_deref() {
                    None => self
                        .cluster
                        .task(&TaskId::Step(run.id, step_index))
                        .filter(|task| context.lacks_worker(task)),
                    Some(Work::Child(child)) => self.child_task_without_worker(*child, context).await?,
                    Some(Work::Block(block)) => match block.current {
                        Some(child) => self.child_task_without_worker(child, context).await?,
                        None => None,
                    },
                    // All running items of a `foreach` step need the same workers, so it is enough to check
                    // one item.
                    Some(Work::ForEach(_)) => match self.running_item(run, step_index).await? {
                        Some(item) => self.child_task_without_worker(item, context).await?,
                        None => None,
                    },
                    Some(Work::Signal(_) | Work::Approval(_) | Work::Message(_) | Work::Event(_)) => None,
                };
                if waiting.is_none() {
                    return Ok(None);
                }
            }
            Ok(waiting)
        }
        .boxed()
    }

    async fn child_task_without_worker(
        &self,
        child: RunId,
        context: &WaitContext,
    ) -> Result<Option<Arc<Task>>, Refusal> {
        match self.cluster.find_run(child).await? {
            Some(child) => self.task_without_worker(&child, context).await,
            None => Ok(None),
        }
    }

    /// Reads the cluster state that is needed to explain why runs and tasks are waiting.
    pub async fn wait_context(&self) -> Result<WaitContext, Refusal> {
        Ok(WaitContext {
            components: self.cluster.components(),
            census: self.cluster.census().await?,
            config: self.cluster.config(),
            holders: Vec::new(),
            paused_handler: None,
        })
    }
}
