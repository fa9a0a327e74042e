//! `orc bench`: measures one of several workloads, in a closed loop or at a fixed rate. The workloads use the
//! client library. If no cluster is given, the benchmark starts a temporary one.

mod cluster;
pub(crate) mod command;
mod crash;
mod environment;
mod fairness;
mod fleet;
mod functions;
mod load;
mod messages;
mod processor_time;
mod progress;
mod recorder;
mod report;
mod runs;
mod state;
mod task_latency;
mod tasks;
mod timeline;
mod waiting;
mod workers;

use std::{future::Future, time::Duration};

use environment::Environment;
use progress::Progress;
pub use report::Report;
use report::{RoundResult, report};

use crate::dev::{DevError, access::Access};

/// The default number of writes per second for `--op watch`.
pub const WATCH_RATE: u32 = 200;

#[derive(Debug, Clone)]
pub struct Options {
    pub work: Workload,
    /// The nodes of an existing cluster. If empty, a temporary cluster is started.
    pub addresses: Vec<String>,
    /// The token and the authority for an existing cluster.
    pub credentials: orc_client::ClientBuilder,
    /// The flags that give worker processes the same credentials.
    pub worker_flags: Vec<std::ffi::OsString>,
    /// The access mode of the temporary cluster.
    pub access: Option<Access>,
    /// Number of nodes of the temporary cluster.
    pub nodes: u16,
    /// Additional flags for the nodes of the temporary cluster.
    pub server_flags: Vec<String>,
    /// The number of concurrent callers in a closed loop.
    pub in_flight: usize,
    /// Duration of the measurement.
    pub length: Duration,
    /// How long to apply load before the measurement starts.
    pub warm_up: Duration,
    /// The fixed number of operations to start per second. `None` selects a closed loop.
    pub rate: Option<u32>,
    /// At a fixed rate, calls are not retried by default, because retries would add load.
    pub retries: bool,
    /// Number of rounds.
    pub repeat: usize,
    /// The number of worker processes to start. With 0, the benchmark uses workers that are already
    /// connected.
    pub workers: u16,
    /// Concurrent tasks per worker.
    pub slots: u32,
    /// Whether to show progress on stderr.
    pub progress: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    /// Executions of a workflow with sequential steps, timed from request to result.
    Runs {
        steps: usize,
    },
    /// Executions of a durable function with three recorded steps, timed from request to result.
    Functions,
    /// Standalone tasks, timed from the first enqueue until the last task ends.
    Tasks {
        /// The number of tasks. With `None`, tasks are enqueued for the whole duration of the measurement.
        count: Option<u64>,
    },
    State(StateOp),
    /// A fixed number of writes of state keys.
    Writes {
        count: u64,
    },
    /// Writing state keys while many runs wait.
    Waiting {
        runs: usize,
    },
    /// Messages to a component on another node, and their replies.
    Messages,
    /// Writing state keys while the leader is killed.
    Crash {
        /// When the leader is killed, counted from the end of the warm-up.
        kill_at: Duration,
    },
    /// Tasks for thousands of simulated workers, and their failover.
    Fleet,
    /// The waiting time of a few tasks behind a burst of other tasks.
    Fairness {
        burst: usize,
        has_keys: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum StateOp {
    /// 256-byte writes across 10,000 keys
    Put,
    /// Linearizable reads of 10,000 keys
    Get,
    /// Time until a watcher on another node sees a write
    Watch,
}

impl Workload {
    /// The name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Workload::Runs { .. } => "w1",
            Workload::Functions => "functions",
            Workload::Tasks { .. } => "w2",
            Workload::State(_) | Workload::Writes { .. } => "w3",
            Workload::Waiting { .. } => "waiting",
            Workload::Messages => "w4",
            Workload::Crash { .. } => "w5",
            Workload::Fleet => "workers",
            Workload::Fairness { .. } => "fairness",
        }
    }

    /// The operation on state keys, if the workload has one.
    fn state_op(self) -> Option<&'static str> {
        match self {
            Workload::State(StateOp::Put) | Workload::Writes { .. } | Workload::Waiting { .. } => Some("put"),
            Workload::State(StateOp::Get) => Some("get"),
            Workload::State(StateOp::Watch) => Some("watch"),
            Workload::Runs { .. }
            | Workload::Tasks { .. }
            | Workload::Messages
            | Workload::Functions
            | Workload::Fleet
            | Workload::Crash { .. }
            | Workload::Fairness { .. } => None,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// A request other than a measured operation failed.
    #[error(transparent)]
    Call(#[from] orc_client::Error),
    /// A node could not be started.
    #[error(transparent)]
    Dev(#[from] DevError),
    /// An operation on a folder or a process failed.
    #[error("{what}: {source}")]
    Io {
        /// The action that failed.
        what: String,
        #[source]
        source: std::io::Error,
    },
    /// An expected node, worker or leader is missing.
    #[error("{0}")]
    Missing(String),
    /// No operation finished within the measurement window.
    #[error("no operation ended in the time measured: {0}")]
    NoSamples(String),
    #[error("interrupted")]
    Interrupted,
    /// Wraps another error and adds the logs of the benchmark's child processes.
    #[error("{error}\n{logs}")]
    WithLogs {
        #[source]
        error: Box<BenchError>,
        /// The last lines of each log.
        logs: String,
    },
}

impl BenchError {
    fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> BenchError {
        let what = what.into();
        move |source| BenchError::Io { what, source }
    }
}

/// Runs a benchmark until it ends or `stop` completes. In both cases, the benchmark's processes and files are
/// cleaned up.
pub(crate) async fn run(options: &Options, stop: impl Future<Output = ()>) -> Result<Report, BenchError> {
    let mut environment = Environment::new(options)?;
    let done = tokio::select! {
        done = measure(&mut environment, options) => done,
        () = stop => Err(BenchError::Interrupted),
    };
    let done = match done {
        Err(error) if !matches!(error, BenchError::Interrupted) => Err(environment.with_logs(error).await),
        other => other,
    };
    environment.clean_up().await;
    done
}

async fn measure(environment: &mut Environment, options: &Options) -> Result<Report, BenchError> {
    let progress = Progress::new(options.progress);
    progress.stage("getting ready");
    let started = environment.prepare(options).await?;
    let idle = environment.memory();
    environment.start_workers(options).await?;
    if options.work == Workload::State(StateOp::Get) {
        progress.stage("writing the keys");
        state::fill(environment).await?;
    }
    let waiting = waiting::prepare(environment, options, &progress).await?;
    let (mut rounds, mut cpu_us) = (Vec::new(), Vec::new());
    for round in 1..=options.repeat {
        if round > 1 {
            environment.restart_killed_nodes().await?;
        }
        progress.stage(&format!("{} · {round} of {}", options.work.name(), options.repeat));
        let length = options.warm_up + options.length;
        let (result, used) = progress.during(length, timed_round(environment, options)).await?;
        rounds.push(result);
        cpu_us.push(used);
    }
    progress.finish();
    let temporary = environment
        .is_temporary()
        .then(|| report::ClusterStats::new(options, environment.memory(), idle, started).with_cpu(&cpu_us));
    Ok(Report { waiting, ..report(options, &rounds, temporary) })
}

/// Also returns each node's processor time for one operation, in microseconds. Only loads with a fixed window
/// and a steady cluster have this figure.
async fn timed_round(
    environment: &mut Environment,
    options: &Options,
) -> Result<(RoundResult, Vec<f64>), BenchError> {
    if !matches!(
        options.work,
        Workload::Runs { .. } | Workload::Functions | Workload::State(StateOp::Put | StateOp::Get)
    ) {
        return Ok((one_round(environment, options).await?, Vec::new()));
    }
    let pids = environment.temporary().map(|cluster| cluster.pids()).unwrap_or_default();
    let used = async { Ok(processor_time::per_second(&pids, options).await) };
    let (result, used) = tokio::try_join!(one_round(environment, options), used)?;
    let each = used.iter().filter(|_| result.rate > 0.0).map(|micros| micros / result.rate).collect();
    Ok((result, each))
}

async fn one_round(environment: &mut Environment, options: &Options) -> Result<RoundResult, BenchError> {
    match (options.work, options.rate) {
        (Workload::Runs { steps }, _) => runs::measure(environment, options, steps).await,
        (Workload::Functions, _) => functions::measure(environment, options).await,
        (Workload::Tasks { count }, None) => tasks::measure(environment, options, count).await,
        (Workload::Tasks { .. }, Some(rate)) => task_latency::measure(environment, options, rate).await,
        (Workload::State(StateOp::Put) | Workload::Waiting { .. }, _) => {
            state::measure_put(environment, options, None).await
        }
        (Workload::Writes { count }, _) => state::measure_put(environment, options, Some(count)).await,
        (Workload::State(StateOp::Get), _) => state::measure_get(environment, options).await,
        (Workload::State(StateOp::Watch), rate) => {
            state::measure_watch(environment, options, rate.unwrap_or(WATCH_RATE)).await
        }
        (Workload::Fairness { burst, has_keys }, _) => {
            fairness::measure(environment, options, burst, has_keys).await
        }
        (Workload::Fleet, _) => fleet::measure(environment, options).await,
        (Workload::Messages, _) => messages::measure(environment, options).await,
        (Workload::Crash { kill_at }, _) => crash::measure(environment, options, kill_at).await,
    }
}
