//! Runs a script in a container, with its services beside it, through the command line of docker or podman.
//! The container sees the working folder at `/workspace`, the attempt's temporary folder at its own path, and the
//! home and `/tmp` of its job.

mod attempt;
mod cleanup;
mod engine;
mod init;
mod modes;
mod options;
mod script;
mod services;
mod shared;
mod user;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use orc_client::wire::codes;
use orc_client::wire::container::{Container, Service};
use orc_client::{TaskCtx, TaskError};
use serde_json::json;
use sha2::{Digest, Sha256};
use tokio::process::ChildStdin;
use tokio::time::{Instant, sleep};

use attempt::Attempt;
pub use engine::{ContainerEngine, NoContainerEngine};
pub(crate) use options::check_variables;
pub(crate) use script::{memory_advice, variables, workdir};
pub(crate) use shared::SharedServices;
pub(crate) use user::chown_script;

use crate::job::ConfinedFolders;
use crate::process::{self, Finished, Folder, Program, Stopped};
use crate::sandbox::Exit;

/// The path at which a container sees its home.
pub(crate) const HOME: &str = "/home/orc";
pub(crate) const CONTAINER_FAILED: &str = "CONTAINER_FAILED";
pub(crate) const OUT_OF_MEMORY: &str = "OUT_OF_MEMORY";

/// The containers that a script needs.
pub(crate) struct Job<'a> {
    pub(crate) engine: &'a ContainerEngine,
    pub(crate) container: &'a Container,
    pub(crate) services: &'a BTreeMap<String, Service>,
    /// The network of the services of the script's block.
    pub(crate) network: Option<&'a str>,
    /// The folder that is mounted at `/workspace`. The worker chooses it, never the step.
    pub(crate) root: &'a Path,
    pub(crate) home: PathBuf,
    pub(crate) shared: Option<ConfinedFolders>,
    /// Whether `root` is the operator's own folder, whose owners and permissions must not change.
    pub(crate) is_root_fixed: bool,
    /// Whether the containers run the code of a fork, or are a sandbox.
    pub(crate) is_confined: bool,
    pub(crate) sandbox: Option<Enclosure<'a>>,
    /// The text to put in front of the script's `PATH`.
    pub(crate) path_front: &'a str,
    /// Receives the output of a cancelled script at once, because the removal can outlast the attempt's grace.
    pub(crate) on_stop: &'a (dyn Fn(Option<&Finished>) + Sync),
}

/// Makes a sandbox of the script's container, which then has no network.
pub(crate) struct Enclosure<'a> {
    /// The folders to mount on themselves.
    pub(crate) pinned: Vec<PathBuf>,
    pub(crate) exit: Option<&'a Exit>,
}

impl Job<'_> {
    /// On the engine's default network, a fork would reach the containers of other runs.
    fn has_own_network(&self) -> bool {
        (self.is_confined && self.sandbox.is_none() && self.network.is_none()) || !self.services.is_empty()
    }
}

/// Replaces the name of the image with its id, because a tag can move during the attempt. Returns a hash of the
/// image's layers and variables. Unlike the id, that hash is the same on all engines.
pub(crate) async fn pin(
    engine: &ContainerEngine,
    container: &mut Container,
    ctx: &TaskCtx,
    folder: &Folder,
) -> Result<String, TaskError> {
    options::check_names(&BTreeMap::new(), Some(&container.image))?;
    let attempt = Attempt::observer(engine, ctx, folder);
    attempt.image(&container.image, container.pull).await?;
    let fields = "--format=[{{json .ID}},{{json .RootFS.Layers}},{{json .Config}}]";
    let found = attempt.inspect(&["image", "inspect", fields, "--", &container.image]).await?;
    (container.image, container.pull) = (crate::text(found[0].clone()), false);
    Ok(hex::encode(Sha256::digest(json!([found[1], found[2]["Env"]]).to_string())))
}

/// Like [`process::run`], but in a container. All containers are removed when the attempt ends, even if the
/// future is dropped or the worker is killed.
pub(crate) async fn run<D: Future<Output = Result<(), TaskError>>>(
    job: Job<'_>,
    program: Program,
    ctx: &TaskCtx,
    folder: &Folder,
    dialogue: impl FnOnce(ChildStdin) -> D,
) -> Result<Finished, Stopped> {
    options::check(&job)?;
    let mut attempt = Attempt::new(job.engine, ctx, folder, job.is_confined)?;
    ctx.alive_while(async {
        let outcome = Box::pin(execute(&mut attempt, &job, program, dialogue)).await;
        let succeeded = outcome.as_ref().is_ok_and(|finished| finished.exit_code() == 0);
        if let Err(stopped) = &outcome
            && ctx.is_cancelled()
        {
            (job.on_stop)(stopped.partial.as_ref());
        }
        if !succeeded {
            let kill =
                async { outcome.is_err() && script::signal(&attempt, &attempt.name("script"), "KILL").await };
            Box::pin(futures::future::join(kill, services::show_logs(&attempt, job.services))).await;
        }
        Box::pin(user::prepare_return(&mut attempt)).await;
        attempt.remove(outcome.as_ref().err().map(|stopped| &stopped.error)).await?;
        outcome
    })
    .await
}

async fn execute<D: Future<Output = Result<(), TaskError>>>(
    attempt: &mut Attempt<'_>,
    job: &Job<'_>,
    program: Program,
    dialogue: impl FnOnce(ChildStdin) -> D,
) -> Result<Finished, Stopped> {
    let (ctx, begun) = (attempt.ctx, Instant::now());
    let prepare = async {
        if job.has_own_network() {
            attempt.create_network().await?;
        }
        services::start(attempt, job.services, false).await?;
        let created = script::create(attempt, job, &program).await?;
        services::wait_until_ready(attempt, job.services).await.map(|()| created)
    };
    let name = tokio::select! {
        created = prepare => created,
        () = ctx.cancelled() => Err(TaskError::cancelled("the step was stopped while its containers started")),
        () = sleep(program.timeout.unwrap_or_default()), if program.timeout.is_some() => {
            Err(TaskError::new(codes::TASK_TIMEOUT, "the step timed out while its containers started"))
        }
    }?;
    let interactive = job.sandbox.as_ref().map(|_| "--interactive");
    let start = [job.engine.program.as_str(), "start", "--attach"].into_iter().chain(interactive);
    // The engine's client gets the worker's environment, and none of the step's.
    let client = Program {
        argv: start.chain([name.as_str()]).map(Into::into).collect(),
        is_interrupted_first: false,
        dir: None,
        scrubbed: false,
        merges_streams: false,
        relays_streams: !program.merges_streams,
        env: Vec::new(),
        timeout: program.timeout.map(|timeout| timeout.saturating_sub(begun.elapsed())),
        ..program
    };
    // Newer Docker clients detach on SIGTERM, which would leave the script no time to end.
    let stop = Box::pin(script::stop(attempt, &name));
    let finished = Box::pin(process::supervise(client, ctx, attempt.folder, stop, dialogue)).await?;
    match script::failure(attempt, &name, job.container, &finished).await {
        Some(error) => Err(Stopped { error, partial: Some(finished) }),
        None => Ok(finished),
    }
}
