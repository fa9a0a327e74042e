//! Tells a fault of the worker from a failure of its step. The cluster gives the step another attempt after a fault.

use std::io;
use std::process::{Command, Stdio};
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use futures::FutureExt;
use futures::future::BoxFuture;
use orc_api::abilities;
use orc_api::{Ending, Unfit, WaitFor};
use orc_client::wire::setup::WorkspaceOrder;
use orc_client::wire::{LogStream, Raw};
use orc_client::{TaskCtx, TaskError, TaskHandler};

use crate::reserve::ReserveGuard;
use crate::workspaces::space::{Level, Space};
use crate::{ContainerEngine, Workdir};

/// The step's own work has not begun, or its job can start again without a loss.
pub(crate) const WORKER_UNFIT: &str = "WORKER_UNFIT";
pub(crate) const DISK_FULL: &str = "DISK_FULL";
pub(crate) const MODEL_BUSY: &str = "MODEL_BUSY";
const CONTAINER_STOPPED: &str = "the step's container was stopped from outside";
const VERSION_CHARS_MAX: usize = 32;
/// What git and the worker report if the machine is out of processes or memory.
const NO_RESOURCES: [&str; 2] = ["resource temporarily unavailable", "cannot allocate memory"];
const NO_SPACE: [&str; 4] = ["no space left on device", "disk quota exceeded", "out of diskspace", "enospc"];

/// `None` without git.
pub(crate) static GIT_VERSION: LazyLock<Option<String>> = LazyLock::new(|| {
    let output = Command::new("git").arg("--version").stdin(Stdio::null()).output();
    let Some(output) = output.ok().filter(|output| output.status.success()) else {
        tracing::warn!("this worker gets no steps with a checkout: install git, and start it again");
        return None;
    };
    let printed = String::from_utf8_lossy(&output.stdout);
    Some(printed.split_whitespace().nth(2).unwrap_or("unknown").chars().take(VERSION_CHARS_MAX).collect())
});

/// A folder that cannot be made before the step's program starts is the worker's fault.
pub(crate) fn before_start(error: TaskError) -> TaskError {
    if error.code == "NO_FOLDER" && error.retryable {
        TaskError::new(WORKER_UNFIT, error.message)
    } else {
        error
    }
}

/// The machine cannot start a program. Only a script is known to have done nothing by then.
pub(crate) fn of_machine(ctx: &TaskCtx, error: TaskError) -> TaskError {
    if ctx.action() == "run" { TaskError::new(WORKER_UNFIT, error.message) } else { error }
}

/// The container engine has not cleaned up. `earlier` is the error that the attempt had before that.
pub(crate) fn of_cleanup(ctx: &TaskCtx, earlier: Option<&TaskError>, error: TaskError) -> TaskError {
    match earlier.filter(|earlier| earlier.code == WORKER_UNFIT) {
        Some(earlier) => TaskError::new(WORKER_UNFIT, earlier.message.clone()),
        None if repeatable_job(ctx).is_some() => of_machine(ctx, error),
        None => error,
    }
}

/// An engine that stops ends its containers, so an error since then says nothing about the commit.
pub(crate) async fn of_engine(
    ctx: &TaskCtx,
    engine: &ContainerEngine,
    since: Instant,
    error: TaskError,
) -> TaskError {
    let may_repeat = repeatable_job(ctx).is_some() && !ctx.is_cancelled() && error.code != WORKER_UNFIT;
    if may_repeat && Box::pin(engine.has_stopped_since(since)).await {
        return TaskError::new(WORKER_UNFIT, "the worker's container engine has stopped during the job");
    }
    error
}

/// An operator or the engine has stopped a container. Returns `None` if the job cannot start again.
pub(crate) fn of_stopped_container(ctx: &TaskCtx) -> Option<TaskError> {
    repeatable_job(ctx).map(|_| TaskError::new(WORKER_UNFIT, CONTAINER_STOPPED))
}

fn uses_containers(ctx: &TaskCtx) -> bool {
    let Some(setup) = ctx.setup() else { return false };
    let mut groups =
        setup.step.get("serviceGroups").and_then(serde_json::Value::as_array).into_iter().flatten();
    setup.step.contains_key("container")
        || groups.any(|group| group["containers"].as_object().is_some_and(|all| !all.is_empty()))
}

/// A machine may be out of processes or memory.
pub(crate) fn of_spawn(ctx: &TaskCtx, error: &io::Error, message: String) -> TaskError {
    let failed = TaskError::permanent("SPAWN_FAILED", message);
    match error.kind() {
        io::ErrorKind::WouldBlock | io::ErrorKind::OutOfMemory => of_machine(ctx, failed),
        _ => failed,
    }
}

pub(crate) fn of_checkout(error: &io::Error) -> TaskError {
    let message = format!("cannot check out the commit: {error}");
    TaskError::new(if mentions(&message, &NO_RESOURCES) { WORKER_UNFIT } else { "CHECKOUT_FAILED" }, message)
}

fn mentions(text: &str, phrases: &[&str]) -> bool {
    let text = text.to_lowercase();
    phrases.iter().any(|phrase| text.contains(phrase))
}

/// Wraps a handler whose work needs the worker's disk.
pub(crate) fn guarded(workdir: &Workdir, inner: impl TaskHandler + 'static) -> Arc<dyn TaskHandler> {
    Arc::new(Guarded { workdir: Arc::new(workdir.clone()), inner: Arc::new(inner) })
}

#[derive(Clone)]
struct Guarded {
    workdir: Arc<Workdir>,
    inner: Arc<dyn TaskHandler>,
}

impl TaskHandler for Guarded {
    fn run(&self, ctx: TaskCtx, payload: Raw) -> BoxFuture<'static, Result<Raw, TaskError>> {
        self.workdir.pod.iter().for_each(|pod| pod.record_attempt(&ctx));
        let work = self.run_on_disk(ctx.clone(), payload);
        async move { work.await.inspect_err(|error| ctx.end_without_verdict(ending_of(error))) }.boxed()
    }

    fn worker_labels(&self) -> Vec<(String, String)> {
        let mut labels = self.inner.worker_labels();
        labels.retain(|(name, _)| name != abilities::CHECKOUT.label || GIT_VERSION.is_some());
        let has_room_for_tools = self.workdir.workspaces.is_some() && self.workdir.pod.is_none();
        if has_room_for_tools && crate::toolchains::MICROMAMBA.is_some() {
            labels.push(abilities::TOOLS.pair());
        }
        labels
    }
}

/// The errors of the built-in actions that are no verdict on their task.
fn ending_of(error: &TaskError) -> Ending {
    match error.code.as_str() {
        "WORKSPACE_LOST" => Ending::unfit(Unfit::FolderLost),
        WORKER_UNFIT if error.retryable => Ending::unfit(Unfit::BeforeStart),
        DISK_FULL if error.retryable => Ending::unfit(Unfit::Halfway),
        MODEL_BUSY if error.retryable => Ending::wait(WaitFor::Time),
        _ => Ending::default(),
    }
}

impl Guarded {
    fn run_on_disk(&self, ctx: TaskCtx, payload: Raw) -> BoxFuture<'static, Result<Raw, TaskError>> {
        let Some(workspaces) = self.workdir.workspaces.clone() else { return self.inner.run(ctx, payload) };
        let Self { workdir, inner } = self.clone();
        if ctx.setup().and_then(|setup| setup.workspace.as_ref()).is_some_and(|order| order.seal) {
            return async move { crate::checkpoint::seal::store(&ctx, &workdir).await }.boxed();
        }
        async move {
            let record = workspaces.record_attempt(&ctx).map_err(|error| logged(&ctx, error))?;
            let (space, began, room) = (workspaces.space(), Instant::now(), workspaces.room());
            if let Some(notice) = ctx.setup().and_then(|setup| setup.workspace.as_ref()?.notice.as_ref()) {
                ctx.log_to(&LogStream::System, notice.clone());
            }
            if let Some(order) = ctx.setup().and_then(|setup| setup.workspace.as_ref()) {
                space.update_cause(&order.id, order.repeatable);
            }
            // A repeatable script may overlap with its copy anyway, so nothing waits for the servers that it leaves.
            let record = repeatable_job(&ctx).is_none().then_some(record);
            let work = || crate::process::recorded_in(record, inner.run(ctx.clone(), payload));
            let result = match space.measure() {
                Level::Full => Err(TaskError::new(WORKER_UNFIT, "the worker's disk is full")),
                level if matches!(ctx.action(), "run" | "agent") => {
                    let guard = ReserveGuard { ctx: &ctx, workspaces: &workspaces, began, level, room };
                    let Some(result) = guard.watch(work()).await else {
                        return Err(logged(&ctx, disk_full(space, DISK_FULL, "this job took its reserve")));
                    };
                    result
                }
                _ => work().await,
            };
            if result.is_err() {
                crate::process::confirm_result().await;
                if let Some(pod) = &workdir.pod {
                    pod.confirm_failure(&ctx).await;
                }
            }
            let result = match (result, &workdir.isolation.engine) {
                (Err(error), Some(engine)) if uses_containers(&ctx) => {
                    Err(of_engine(&ctx, engine, began, error).await)
                }
                (result, _) => result,
            };
            let Some(mut fault) = fault_in(&ctx, space, began, result.as_ref().err()) else { return result };
            // The cluster gives up sooner on a job that fills the disk, so the jobs beside it can then pass.
            if let Some(order) = repeatable_job(&ctx).filter(|_| fault.code == DISK_FULL)
                && !workspaces.has_filled(&order.id, room).await
            {
                fault = TaskError::new(WORKER_UNFIT, fault.message);
            }
            Err(logged(&ctx, fault))
        }
        .boxed()
    }
}

/// Whether another attempt follows without any further help.
pub(crate) fn is_of_worker(ctx: &TaskCtx, error: &TaskError) -> bool {
    ctx.is_cancelled()
        || error.code == WORKER_UNFIT
        || error.code == "NO_FOLDER"
        || lacks_space(&error.message)
}

pub(crate) fn is_of_fork(ctx: &TaskCtx) -> bool {
    ctx.setup().is_some_and(|setup| setup.step.contains_key("confined"))
}

fn logged(ctx: &TaskCtx, fault: TaskError) -> TaskError {
    ctx.log_to(
        &LogStream::System,
        format!("A fault of the worker has ended this attempt: {}", fault.message),
    );
    fault
}

fn fault_in(ctx: &TaskCtx, space: &Space, began: Instant, error: Option<&TaskError>) -> Option<TaskError> {
    let lowest = space.lowest_since(began);
    let Some(error) = error else {
        // A script that ignores a failed write may pass wrongly, or leave broken files to the next step.
        return (lowest == Level::Full && repeatable_job(ctx).is_some())
            .then(|| disk_full(space, DISK_FULL, "its files may be incomplete"));
    };
    let was_full = match error.code.as_str() {
        _ if error.is_parked() || ctx.is_cancelled() => false,
        WORKER_UNFIT => {
            // A script can imitate the report of a stop, which must not delay other jobs.
            if error.message != CONTAINER_STOPPED {
                space.rest("it could not start its last task");
            }
            return Some(error.clone());
        }
        "WORKSPACE_LOST" => false,
        _ if lowest == Level::Full => true,
        "CHECKOUT_FAILED" | "FILES_FAILED" | "NO_FOLDER" | "TOOL_UNAVAILABLE" => lacks_space(&error.message),
        // A step can print anything, so its words alone prove nothing.
        _ => lowest == Level::Low && ctx.left().is_some_and(|output| lacks_space(output.get())),
    };
    let code = if error.code == "CHECKOUT_FAILED" { WORKER_UNFIT } else { DISK_FULL };
    was_full.then(|| disk_full(space, code, &error.message))
}

pub(crate) fn lacks_space(text: &str) -> bool {
    mentions(text, &NO_SPACE)
}

pub(crate) fn repeatable_job(ctx: &TaskCtx) -> Option<&WorkspaceOrder> {
    ctx.setup()?.workspace.as_ref().filter(|order| order.repeatable)
}

fn disk_full(space: &Space, code: &str, detail: &str) -> TaskError {
    space.note_full();
    TaskError::new(
        code,
        format!("the worker's disk was full ({detail}): enlarge it, or let the step write less"),
    )
}
