//! The workers of a benchmark: worker processes, and components inside the benchmark process.

use std::{fs::File, path::Path, process::Stdio, time::Duration};

use orc_client::{
    Client, Worker, WorkerError,
    wire::{ComponentStatus, ComponentsQuery},
};
use tokio::{
    process::{Child, Command},
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{BenchError, Options, cluster::TemporaryCluster, environment::rotated};

/// How long to wait for a component to connect.
const COMPONENT_CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait for the in-process components to stop.
const END_WITHIN: Duration = Duration::from_secs(5);

/// Starts worker processes and returns them with their ids. Each worker prefers a different node and writes
/// its log to `folder`.
pub(super) fn start(
    urls: &[String],
    options: &Options,
    folder: &Path,
    temporary: Option<&TemporaryCluster>,
) -> Result<Vec<(String, Child)>, BenchError> {
    let program = std::env::current_exe().map_err(BenchError::io("finding this program"))?;
    let mut started = Vec::new();
    for number in 0..options.workers {
        let id = format!("bench-{}-w{number}", std::process::id());
        let log = File::create(folder.join(format!("{id}.log"))).map_err(BenchError::io("a worker's log"))?;
        let mut command = Command::new(&program);
        if let Some(cluster) = temporary {
            cluster.authorize(&mut command);
        }
        let process = command
            .args(&options.worker_flags)
            .args(["worker", "--allow", "echo", "--name", &id, "--slots", &options.slots.to_string()])
            .args(["--addr", &rotated(urls, usize::from(number)).join(",")])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(BenchError::io("starting a worker"))?;
        started.push((id, process));
    }
    Ok(started)
}

/// Waits until all these components are connected.
pub(super) async fn connected(client: &Client, ids: &[String]) -> Result<(), BenchError> {
    let deadline = Instant::now() + COMPONENT_CONNECT_TIMEOUT;
    for id in ids {
        loop {
            let seen = client.components().get(id).await;
            if seen.as_ref().is_ok_and(|component| component.status == ComponentStatus::Connected) {
                break;
            }
            if Instant::now() > deadline {
                let last =
                    seen.map_or_else(|error| error.to_string(), |component| component.status.to_string());
                return Err(BenchError::Missing(format!("component {id} does not connect: {last}")));
            }
            sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(())
}

/// Checks that a connected worker offers `echo`.
pub(super) async fn require_echo_worker(client: &Client) -> Result<(), BenchError> {
    let components = client.components().list(&ComponentsQuery::default()).await?;
    let echoes = components.items.iter().any(|component| {
        let offers = component.capabilities.iter().any(|action| action == "echo");
        component.status == ComponentStatus::Connected && component.slots > 0 && offers
    });
    if echoes {
        return Ok(());
    }
    Err(BenchError::Missing(
        "no connected worker offers `echo`: start one, or leave out --workers 0".to_owned(),
    ))
}

/// Components that run inside the benchmark process. Dropping this value stops them.
pub(super) struct LocalComponents {
    tasks: JoinSet<Result<(), WorkerError>>,
    stop: watch::Sender<bool>,
}

impl LocalComponents {
    /// Starts the components and waits until they are connected.
    pub(super) async fn start(
        client: &Client,
        workers: Vec<(String, Worker)>,
    ) -> Result<LocalComponents, BenchError> {
        let (stop, stopped) = watch::channel(false);
        let mut tasks = JoinSet::new();
        let mut ids = Vec::new();
        for (id, worker) in workers {
            let mut stopped = stopped.clone();
            // A closed channel also counts as a stop request.
            let stop_requested = async move { drop(stopped.wait_for(|stop| *stop).await) };
            tasks.spawn(worker.id(&id).drain_timeout(END_WITHIN).run(stop_requested));
            ids.push(id);
        }
        connected(client, &ids).await?;
        Ok(LocalComponents { tasks, stop })
    }

    /// Stops the components.
    pub(super) async fn end(mut self) {
        self.stop.send_replace(true);
        let all = async { while self.tasks.join_next().await.is_some() {} };
        // Components that are still running after the timeout are aborted.
        tokio::time::timeout(END_WITHIN, all).await.ok();
    }
}
