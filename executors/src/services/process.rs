//! Runs a service with `run` like a script of its job, but outside any attempt.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use orc_client::wire::Millis;
use orc_client::wire::session::TaskOrder;
use orc_client::worker::StopHandle;
use orc_client::{TaskCtx, TaskError};
use serde::Deserialize;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::ports::Port;
use super::{GroupSetup, LOG_BYTES, Links, READY_TIMEOUT, exited, not_ready};
use crate::Workdir;
use crate::exports::Exports;
use crate::job::{self, TempFolder};
use crate::masks::Masks;
use crate::place::{Place, no_folder};
use crate::process::{Finished, Folder, OutputLog, Program, Stopped};
use crate::setup::StepSetup;
use crate::shell::Shell;
use crate::workdir::AttemptDir;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const LINE_BYTES_MAX: usize = 1024;
const LINES_MAX: usize = 100;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ProcessSetup {
    run: String,
    /// The shell of `run` and `ready`.
    shell: Option<String>,
    #[serde(deserialize_with = "crate::texts")]
    env: BTreeMap<String, String>,
    pub(super) port: Option<u16>,
    pub(super) needs: Vec<String>,
    ready: Option<String>,
    ready_timeout: Option<Millis>,
}

impl ProcessSetup {
    pub(super) fn ready_limit(&self) -> Duration {
        self.ready_timeout.map_or(READY_TIMEOUT, Duration::from)
    }
}

/// Dropping this value cancels the process.
pub(super) struct Process {
    name: String,
    port: Arc<Port>,
    /// Its log receives the worker's own lines, such as the refusals of the proxy.
    ctx: TaskCtx,
    stop: StopHandle,
    task: JoinHandle<()>,
    lines: Arc<Mutex<VecDeque<String>>>,
    end: Arc<OnceLock<TaskError>>,
    /// Keeps the refusal of a mask in force while `lines` may have its value.
    _masks: Masks,
}

impl Process {
    pub(super) fn start(
        surroundings: &Arc<Surroundings>,
        name: &str,
        service: &ProcessSetup,
        port: Port,
    ) -> Self {
        let (ctx, stop) = TaskCtx::detached(surroundings.order.clone());
        let (name, port, lines, end) =
            (name.to_owned(), Arc::new(port), Arc::default(), Arc::new(OnceLock::new()));
        let program =
            Program { output_log: keep_last(Arc::clone(&lines)), ..surroundings.program(service, &port) };
        let task = tokio::spawn({
            let (surroundings, service, ctx) = (Arc::clone(surroundings), service.clone(), ctx.clone());
            let (name, port, end) = (name.clone(), Arc::clone(&port), Arc::clone(&end));
            async move {
                let ended = surroundings.run(&ctx, &service, &service.run, program, Some(port.number)).await;
                end.get_or_init(|| {
                    ended.map_or_else(TaskError::from, |done| exited(&name, done.exit_code()))
                });
            }
        });
        Self { name, port, ctx, stop, task, lines, end, _masks: surroundings.masks.clone() }
    }

    pub(super) async fn wait_until_ready(
        &self,
        surroundings: &Surroundings,
        service: &ProcessSetup,
    ) -> Result<(), TaskError> {
        let (limit, mut last) = (service.ready_limit(), "its first check has not ended".to_owned());
        let poll = async {
            while let Some(reason) = self.why_not_ready(surroundings, service).await? {
                last = reason;
                sleep(POLL_INTERVAL).await;
            }
            Ok(())
        };
        timeout(limit, poll).await.unwrap_or_else(|_| Err(not_ready(&self.name, limit, &last)))
    }

    async fn why_not_ready(
        &self,
        surroundings: &Surroundings,
        service: &ProcessSetup,
    ) -> Result<Option<String>, TaskError> {
        if let Some(error) = self.failure() {
            return Err(error);
        }
        if (service.port.is_some() || service.ready.is_none()) && !self.port.is_open().await {
            return Ok(Some(format!(
                "it does not listen on $PORT, which is {} (`port` sets it)",
                self.port.number
            )));
        }
        let Some(ready) = &service.ready else { return Ok(None) };
        let (ctx, _stop) = TaskCtx::detached(surroundings.order.clone());
        let checked =
            surroundings.run(&ctx, service, ready, surroundings.program(service, &self.port), None).await?;
        Ok(checked.failure().map(|error| format!("`ready` ended with {}", error.message)))
    }

    pub(super) fn failure(&self) -> Option<TaskError> {
        self.end.get().cloned()
    }

    pub(super) fn last_lines(&self) -> Vec<String> {
        let printed = self.lines.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let of_worker = self.ctx.logged().into_iter().take(LINES_MAX).map(|line| line.text);
        let lines = printed.into_iter().chain(of_worker).chain(self.failure().map(|error| error.message));
        lines.map(|line| format!("[{}] {line}", self.name)).collect()
    }

    pub(super) async fn stop(self) {
        self.stop.cancel("the service is no longer needed");
        self.task.await.ok();
    }
}

fn keep_last(lines: Arc<Mutex<VecDeque<String>>>) -> OutputLog {
    OutputLog::Formatted(Arc::new(move |line| {
        let mut lines = lines.lock().unwrap_or_else(PoisonError::into_inner);
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(crate::cut::head(line, LINE_BYTES_MAX));
        None
    }))
}

/// The parts of a step's [`Place`] that its services keep after the attempt.
pub(super) struct Surroundings {
    order: TaskOrder,
    workdir: Workdir,
    setup: StepSetup,
    dir: AttemptDir,
    path_front: String,
    links: Links,
    env: BTreeMap<String, String>,
    hidden: Vec<(String, String)>,
    masks: Masks,
    _temp: Option<TempFolder>,
}

impl Surroundings {
    pub(super) fn new(place: Place<'_>, group: &GroupSetup, links: Links) -> Result<Self, TaskError> {
        let (ctx, workdir, setup) =
            (place.ctx, place.workdir.clone(), place.setup.of_service(&group.sandbox.hosts));
        let (mut dir, mut env) = (AttemptDir::inside(place.dir.root.clone(), None), group.env.clone());
        dir.workspace = workdir.workspace(ctx)?;
        if let Some(workspace) = &mut dir.workspace {
            workspace.overlap.mark_as_service();
        }
        let path_front = Exports::of(ctx, &dir, &setup).map(|exports| exports.apply(ctx, &mut env));
        let path_front = path_front.transpose()?.unwrap_or_default();
        crate::toolchains::add_variables(&setup.toolchains, &mut env);
        let mut hidden = if setup.confined { Vec::new() } else { workdir.pass_env(&mut env) };
        let secrets = ctx.secrets().into_iter().flat_map(|secrets| secrets.iter());
        hidden.extend(secrets.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let temp = job::add_variables(&workdir, &setup, &dir, &mut env)?;
        // `orc login` may have saved a token in the worker's home.
        env.entry("ORC_CONTEXT".to_owned()).or_insert_with(|| "none".to_owned());
        let order = json!({ "taskId": ctx.task_id(), "runId": ctx.run_id(), "token": 0, "action": "run" });
        let order = serde_json::from_str(&order.to_string()).expect("the other fields have defaults");
        let masks = Masks::of(ctx, &dir);
        Ok(Self { order, workdir, setup, dir, path_front, links, env, hidden, masks, _temp: temp })
    }

    fn program(&self, service: &ProcessSetup, port: &Port) -> Program {
        let mut env = self.env.clone();
        env.insert("PORT".to_owned(), port.number.to_string());
        env.extend(service.env.clone());
        Program {
            dir: Some(self.dir.path.clone()),
            scrubbed: true,
            env: env.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
            credentials: self.hidden.clone(),
            masks: Some(self.masks.clone()),
            output_bytes: LOG_BYTES,
            output_log: OutputLog::Lines,
            merges_streams: true,
            ..Program::default()
        }
    }

    async fn run(
        &self,
        ctx: &TaskCtx,
        service: &ProcessSetup,
        script: &str,
        mut program: Program,
        own_port: Option<u16>,
    ) -> Result<Finished, Stopped> {
        let (folder, links) = (&Folder::new()?, Links { own_port, ..self.links.clone() });
        let file = folder.path().join("script");
        let shell = Shell::new(service.shell.as_deref().unwrap_or("sh"), true)?;
        std::fs::write(&file, shell.source(script).as_bytes()).map_err(no_folder)?;
        program.argv = shell.argv(&file, std::iter::empty());
        let Self { workdir, setup, dir, path_front, .. } = self;
        let place = Place { ctx, workdir, setup, dir, folder, path_front };
        Box::pin(place.execute(program, None, &links, |_closed| std::future::ready(Ok(())), &|_| ())).await
    }
}
