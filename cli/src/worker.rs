//! `orc worker`: runs a worker with the built-in actions and the user's own programs.

pub(crate) mod isolation;
pub(crate) mod network;
mod pod;

use std::{
    fs, io,
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
};

use clap::Args;
use orc_client::{Client, Worker, wire::abilities};
use orc_executors::{Agents, ContainerEngine, Isolation, Workdir, Workspaces};

use crate::{Failure, Global, args::values, connect, output::note, stop_requested};

/// The value of `--allow` that lets scripts run in containers.
const CONTAINER: &str = "container";

/// Runs a worker. On SIGTERM or Ctrl-C, the worker stops accepting tasks and exits when its started jobs
/// have ended.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  orc worker --allow echo,sleep,run,http --slots 16 --name w-1\n  orc worker --exec 'train_model=python3 train.py' --label gpu=true --addr http://a:7420,http://b:7421\n  orc worker --allow agent,run --agent 'codex=codex exec -'"
)]
pub struct WorkerArgs {
    /// Built-in actions to offer: echo, sleep, run, http, agent (which runs claude), container (scripts with
    /// an image), repo (pull requests, comments and merges)
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "ACTION",
        default_value = "echo,sleep",
        env = "ORC_WORKER_ALLOW"
    )]
    allow: Vec<String>,
    /// Offers a program as an action. The program reads its JSON config from stdin, prints its JSON output as
    /// the last line of stdout, and logs to stderr
    #[arg(long, value_name = "ACTION=COMMAND", value_parser = values::pair)]
    exec: Vec<(String, String)>,
    /// Adds a provider for the `agent` action. The command reads the prompt from stdin and the request from
    /// ORC_AGENT_* variables, and prints its answer
    #[arg(long, value_name = "NAME=COMMAND", value_parser = values::pair)]
    agent: Vec<(String, String)>,
    /// Adds a provider for the `agent` action whose command speaks the Agent Client Protocol
    #[arg(long, value_name = "NAME=COMMAND", value_parser = values::pair)]
    acp: Vec<(String, String)>,
    /// Adds an AgentAPI server as a provider for the `agent` action
    #[arg(long, value_name = "NAME=URL")]
    agentapi: Vec<String>,
    /// Variable for scripts, their containers and agents; without a value, the worker passes on its own
    #[arg(long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// Working directory of scripts and agents; {run} stands for the run's id [default: a new folder for
    /// each]
    #[arg(long, env = "ORC_WORKER_WORKDIR", value_name = "FOLDER")]
    workdir: Option<String>,
    /// How long to keep a run's folder after its last use, if --workdir contains {run}
    #[arg(long, env = "ORC_WORKER_KEEP_WORKDIR", value_name = "DURATION", value_parser = values::duration, default_value = "7d")]
    keep_workdir: std::time::Duration,
    /// Folder for workspaces, which the workers of one machine can share [default:
    /// ~/.local/state/orc/workspaces]
    #[arg(long, env = "ORC_WORKER_WORKSPACES", value_name = "DIR")]
    workspaces: Option<PathBuf>,
    /// Shortest time between two checkpoints of a working agent
    #[arg(long, env = "ORC_WORKER_CHECKPOINT_INTERVAL", value_name = "DURATION", value_parser = values::duration, default_value = "30s")]
    checkpoint_interval: std::time::Duration,
    /// Largest folder that checkpoints store, in MiB; a larger one cannot move to another worker
    #[arg(long, env = "ORC_WORKER_CHECKPOINT_MIB", value_name = "MIB", default_value_t = 1024)]
    checkpoint_mib: u32,
    #[command(flatten)]
    isolation: isolation::IsolationArgs,
    #[command(flatten)]
    network: network::NetworkArgs,
    /// Maximum number of concurrent tasks [default: the number of processors]
    #[arg(long, env = "ORC_WORKER_SLOTS", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    slots: Option<u32>,
    /// Fixed id that the worker keeps across restarts [default: a new id, which is removed an hour after the
    /// worker disconnects]
    #[arg(long, alias = "id", env = "ORC_WORKER_NAME")]
    name: Option<String>,
    /// Removes the worker from the list this long after it disconnects [default: 1h; never with --name]
    #[arg(long, env = "ORC_WORKER_FORGET_AFTER", value_name = "DURATION", value_parser = values::duration)]
    forget_after: Option<std::time::Duration>,
    /// Label that tasks can require
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = values::label)]
    label: Vec<(String, String)>,
    /// Time allowed for started tasks and jobs to finish after SIGTERM
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = "30s")]
    drain_timeout: std::time::Duration,
    /// Takes one job, or one task without a workspace, and then exits
    #[arg(long, env = "ORC_WORKER_ONE_JOB", value_parser = clap::builder::FalseyValueParser::new())]
    one_job: bool,
    /// Exits after this time without a task
    #[arg(long, env = "ORC_WORKER_IDLE_TIMEOUT", value_name = "DURATION", value_parser = values::duration)]
    idle_timeout: Option<std::time::Duration>,
    /// Free space for workspaces below which the worker takes no new task, in MiB [default: a tenth of the disk,
    /// at most 1024]
    #[arg(long, env = "ORC_WORKER_MIN_FREE_MIB", value_name = "MIB")]
    min_free_mib: Option<u32>,
    /// Space for copies of caches, artifacts and repositories, in MiB; 0 keeps none [default: a tenth of the disk,
    /// at most 10240]
    #[arg(long, env = "ORC_WORKER_COPIES_MIB", value_name = "MIB")]
    copies_mib: Option<u32>,
    /// Stays with the first node of --addr that answers, instead of moving to the leader
    #[arg(long, env = "ORC_WORKER_NO_FOLLOW_LEADER", value_parser = clap::builder::FalseyValueParser::new())]
    no_follow_leader: bool,
    /// The part that this process plays in a pod of `orc bridge kubernetes`
    #[arg(long, hide = true, value_enum, value_name = "STAGE")]
    pod: Option<pod::Stage>,
}

pub(super) async fn run(global: &Global, args: WorkerArgs) -> Result<(), Failure> {
    if let Some(stage) = args.pod {
        return Box::pin(pod::run(global, &args, stage)).await;
    }
    supervise_if_first_process().await?;
    // The client keeps retrying, because the worker may start before the cluster does.
    let client = connect::builder(global)?.follow_leader(!args.no_follow_leader).build()?;
    let mut worker = new_worker(&client, &args)?;
    let id = worker.get_id().to_owned();
    let mut actions: Vec<&str> =
        args.allow.iter().map(|action| action.trim()).filter(|action| !action.is_empty()).collect();
    let mut workdir = args.workdir.map(Workdir::at).unwrap_or_default().keep(args.keep_workdir);
    workdir = workdir.with_checkpoints(args.checkpoint_interval, u64::from(args.checkpoint_mib) << 20);
    let env = variables(&args.env)?;
    let network = args.network.network(&env)?;
    let has_providers = !args.agent.is_empty() || !args.acp.is_empty() || !args.agentapi.is_empty();
    if has_providers && !actions.contains(&"agent") {
        actions.push("agent");
    }
    let runs_programs =
        !args.exec.is_empty() || ["run", "agent", CONTAINER].iter().any(|action| actions.contains(action));
    if runs_programs || args.workspaces.is_some() {
        workdir = add_workspaces(workdir, args.workspaces.as_deref(), args.name.as_deref(), client).await?;
    }
    if let Some(mib) = args.min_free_mib {
        workdir = workdir.with_min_free(u64::from(mib) << 20);
    }
    if let Some(mib) = args.copies_mib {
        workdir = workdir.with_copies(u64::from(mib) << 20);
    }
    let isolation = args.isolation.probe(&actions, &workdir).await?;
    workdir = workdir.with_env(env).with_isolation(Isolation { network, ..isolation });
    workdir = workdir.with_job_homes(args.isolation.job_homes);
    worker = offer(worker, &actions, &workdir)?;
    for (action, command) in &args.exec {
        worker = worker.handler(action, orc_executors::exec_handler_in(shell(command), workdir.clone()));
        actions.push(action);
    }
    if has_providers {
        let agents = providers(&args.agent, &args.acp, &args.agentapi)?.working_in(workdir);
        worker = worker.handler("agent", orc_executors::agent_handler(agents));
    }
    if actions.is_empty() {
        return Err(Failure::Usage(
            "a worker needs at least one action: use --allow, --exec or --agent".to_owned(),
        ));
    }
    let stop = stop_requested();
    if !global.quiet {
        note(&format!("Worker {id} offers {} · ends on Ctrl-C", actions.join(", ")));
        worker = worker.on_connected(|address| note(&format!("Connected to {address}")));
    }
    // Spawn the worker on the runtime's threads, where its tasks also run. If the worker ran on the main
    // thread, each task would need a system call to wake that thread.
    match tokio::spawn(worker.run(drain_requested(stop, runs_programs))).await {
        Ok(ended) => Ok(ended?),
        Err(panic) => std::panic::resume_unwind(panic.into_panic()),
    }
}

async fn drain_requested(stop: impl Future<Output = ()>, runs_programs: bool) {
    let witness = async {
        if runs_programs {
            orc_executors::exit_if_terminated_with_children().await;
        }
    };
    tokio::join!(stop, witness);
}

fn new_worker(client: &Client, args: &WorkerArgs) -> Result<Worker, Failure> {
    let mut worker = Worker::new(client.clone()).labels(labels(args)).drain_timeout(args.drain_timeout);
    if let Some(slots) = args.slots {
        worker = worker.slots(slots);
    }
    if let Some(name) = &args.name {
        if name.parse::<orc_domain::ComponentId>().is_err() {
            return Err(Failure::Usage(format!(
                "--name {name}: write [a-z0-9][a-z0-9._-]*, at most 63 characters"
            )));
        }
        worker = worker.id(name);
    }
    if let Some(ttl) = args.forget_after {
        worker = worker.ttl(ttl);
    }
    if let Some(limit) = args.idle_timeout {
        worker = worker.idle_timeout(limit);
    }
    Ok(if args.one_job { worker.one_job() } else { worker })
}

fn labels(args: &WorkerArgs) -> Vec<(String, String)> {
    let forks = args.isolation.allow_forks.then(|| abilities::FORKS.pair());
    args.label.iter().cloned().chain(forks).collect()
}

/// A value may contain a password, so `--env` is parsed here: an error of `clap` would repeat it.
pub(crate) fn variables(given: &[String]) -> Result<Vec<(String, String)>, Failure> {
    let mut variables = Vec::new();
    for text in given {
        let (name, value) =
            text.split_once('=').map_or((text.as_str(), None), |(name, value)| (name, Some(value)));
        let is_name = name.starts_with(|first: char| !first.is_ascii_digit())
            && name.chars().all(|char| char.is_ascii_alphanumeric() || char == '_');
        if !is_name || name.starts_with("ORC_") {
            let message = "--env: write NAME or NAME=VALUE. A name has letters, digits and `_`, and does not begin with ORC_";
            return Err(Failure::Usage(message.to_owned()));
        }
        match value.map(str::to_owned).or_else(|| std::env::var(name).ok()) {
            Some(value) => variables.push((name.to_owned(), value)),
            None => tracing::warn!(name, "--env names a variable that the worker does not have"),
        }
    }
    Ok(variables)
}

/// Registers the actions of `--allow`.
fn offer(worker: Worker, allow: &[&str], workdir: &Workdir) -> Result<Worker, Failure> {
    let actions: Vec<&str> =
        allow.iter().map(|&action| if action == CONTAINER { "run" } else { action }).collect();
    orc_executors::builtin_in(worker, &actions, workdir)
        .map_err(|error| Failure::Usage(format!("--allow: {error}, {CONTAINER}")))
}

/// An address may contain a password, so `--agentapi` is parsed here: an error of `clap` would repeat it.
fn providers(
    commands: &[(String, String)],
    acp: &[(String, String)],
    servers: &[String],
) -> Result<Agents, Failure> {
    let agents =
        commands.iter().fold(Agents::default(), |agents, (name, command)| agents.with(name, shell(command)));
    let agents = acp.iter().fold(agents, |agents, (name, command)| agents.with_acp(name, shell(command)));
    servers.iter().try_fold(agents, |agents, server| {
        let pair = values::pair(server).ok().filter(|(name, _)| !name.contains("://"));
        let (name, url) = pair.ok_or_else(|| Failure::Usage("--agentapi: write NAME=URL".to_owned()))?;
        agents
            .with_agentapi(&name, &url)
            .map_err(|error| Failure::Usage(format!("--agentapi {name}: {error}")))
    })
}

pub(crate) async fn connect_engine(program: Option<&str>) -> Result<ContainerEngine, Failure> {
    ContainerEngine::connect(program).await.map_err(|error| Failure::Unexpected(error.to_string()))
}

/// Opens the folder of `--workspaces`. Without that flag, the worker starts even if it can write nowhere.
async fn add_workspaces(
    workdir: Workdir,
    folder: Option<&Path>,
    name: Option<&str>,
    client: Client,
) -> Result<Workdir, Failure> {
    if let Some(folder) = folder {
        let opened = Workspaces::open(folder, name, client).await;
        let unusable = |error| {
            Failure::Usage(format!("--workspaces {error}: choose a folder that the worker can write"))
        };
        return Ok(workdir.with_workspaces(opened.map_err(unusable)?));
    }
    if let Some(base) = default_workspaces() {
        match Workspaces::open(&base, name, client.clone()).await {
            Ok(workspaces) => return Ok(workdir.with_workspaces(workspaces)),
            Err(error) => tracing::info!(%error, "workspaces go to the temporary folder"),
        }
    }
    let opened = async { Workspaces::open(&private_temp_folder()?, name, client).await }.await;
    Ok(match opened {
        Ok(workspaces) => workdir.with_workspaces(workspaces),
        Err(error) => {
            tracing::warn!(%error, "this worker gets no steps with a workspace: set --workspaces");
            workdir
        }
    })
}

pub(crate) fn default_workspaces() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let state = variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")))?;
    Some(state.join("orc/workspaces"))
}

/// Returns a temporary folder with a stable name. Another user could have created that name first.
fn private_temp_folder() -> io::Result<PathBuf> {
    let user = fs::metadata("/proc/self")?.uid();
    let path = std::env::temp_dir().join(format!("orc-workspaces-{user}"));
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
    if fs::symlink_metadata(&path)?.uid() != user {
        return Err(io::Error::other(format!("{} belongs to another user", path.display())));
    }
    Ok(path)
}

pub(crate) async fn supervise_if_first_process() -> Result<(), Failure> {
    let supervised = orc_executors::supervise_if_first_process().await;
    supervised.map_err(|error| Failure::Unexpected(format!("cannot run as the init process: {error}")))
}

fn shell(command: &str) -> Vec<String> {
    ["sh", "-c", command].map(str::to_owned).to_vec()
}
