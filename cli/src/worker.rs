//! `orc worker`: runs a worker with the built-in actions and the user's own programs.

use clap::Args;
use orc_client::Worker;
use orc_executors::Workdir;

use crate::{Failure, Global, args::values, connect::retrying_client, output::note, stop_requested};

/// Runs a worker. On SIGTERM or Ctrl-C, the worker stops accepting tasks and exits when its running tasks
/// have ended.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  orc worker --allow echo,sleep,run,http --slots 16 --name w-1\n  orc worker --exec 'train_model=python3 train.py' --label gpu=true --addr http://a:7420,http://b:7421\n  orc worker --allow agent,run --agent 'codex=codex exec -'"
)]
pub struct WorkerArgs {
    /// Built-in actions to offer: echo, sleep, run, http, agent (which runs claude)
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
    /// Working directory of scripts and agents; {run} stands for the run's id [default: a new folder for
    /// each]
    #[arg(long, env = "ORC_WORKER_WORKDIR", value_name = "FOLDER")]
    workdir: Option<String>,
    /// How long to keep a run's folder after its last use, if --workdir contains {run}
    #[arg(long, env = "ORC_WORKER_KEEP_WORKDIR", value_name = "DURATION", value_parser = values::duration, default_value = "7d")]
    keep_workdir: std::time::Duration,
    /// Maximum number of concurrent tasks [default: the number of processors]
    #[arg(long, env = "ORC_WORKER_SLOTS", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    slots: Option<u32>,
    /// Fixed id that the worker keeps across restarts [default: a new id, which is removed an hour after the
    /// worker disconnects]
    #[arg(long, alias = "id", env = "ORC_WORKER_NAME")]
    name: Option<String>,
    /// Label that tasks can require
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = values::label)]
    label: Vec<(String, String)>,
    /// Time allowed for active tasks to finish after SIGTERM
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = "30s")]
    drain_timeout: std::time::Duration,
}

pub(super) async fn run(global: &Global, args: WorkerArgs) -> Result<(), Failure> {
    supervise_if_first_process().await?;
    // The client keeps retrying, because the worker may start before the cluster does.
    let mut worker =
        Worker::new(retrying_client(global)?).labels(args.label).drain_timeout(args.drain_timeout);
    if let Some(slots) = args.slots {
        worker = worker.slots(slots);
    }
    if let Some(name) = args.name {
        if name.parse::<orc_domain::ComponentId>().is_err() {
            return Err(Failure::Usage(format!(
                "--name {name}: write [a-z0-9][a-z0-9._-]*, at most 63 characters"
            )));
        }
        worker = worker.id(name);
    }
    let id = worker.get_id().to_owned();
    let mut actions: Vec<&str> =
        args.allow.iter().map(|action| action.trim()).filter(|action| !action.is_empty()).collect();
    let workdir = args.workdir.map(Workdir::at).unwrap_or_default().keep(args.keep_workdir);
    worker = orc_executors::builtin_in(worker, &actions, &workdir)
        .map_err(|error| Failure::Usage(format!("--allow: {error}")))?;
    for (action, command) in &args.exec {
        worker = worker.handler(action, orc_executors::exec_handler(shell(command)));
        actions.push(action);
    }
    if !args.agent.is_empty() {
        let agents = args
            .agent
            .iter()
            .fold(orc_executors::Agents::default().working_in(workdir), |agents, (name, command)| {
                agents.with(name, shell(command))
            });
        worker = worker.handler("agent", orc_executors::agent_handler(agents));
        if !actions.contains(&"agent") {
            actions.push("agent");
        }
    }
    if actions.is_empty() {
        return Err(Failure::Usage(
            "a worker needs at least one action: use --allow, --exec or --agent".to_owned(),
        ));
    }
    if !global.quiet {
        note(&format!("Worker {id} offers {} · ends on Ctrl-C", actions.join(", ")));
        worker = worker.on_connected(|address| note(&format!("Connected to {address}")));
    }
    // Spawn the worker on the runtime's threads, where its tasks also run. If the worker ran on the main
    // thread, each task would need a system call to wake that thread.
    match tokio::spawn(worker.run(stop_requested())).await {
        Ok(ended) => Ok(ended?),
        Err(panic) => std::panic::resume_unwind(panic.into_panic()),
    }
}

pub(crate) async fn supervise_if_first_process() -> Result<(), Failure> {
    let supervised = orc_executors::supervise_if_first_process().await;
    supervised.map_err(|error| Failure::Unexpected(format!("cannot run as the init process: {error}")))
}

fn shell(command: &str) -> Vec<String> {
    ["sh", "-c", command].map(str::to_owned).to_vec()
}
