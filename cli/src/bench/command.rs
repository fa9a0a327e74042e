//! The command line of `orc bench`: validates the flags and prints the results.

use std::time::{Duration, Instant};

use clap::Args;

use super::{BenchError, Options, Report, StateOp, WATCH_RATE, Workload};
use crate::{
    Failure, Global, Out,
    args::values,
    connect::{Target, explicit_context},
    dev::{DevError, access::Access},
    interrupted,
    output::{Column, column, note},
};
use orc_workflow::definition::duration::format_duration;

/// Measures throughput and latency of a cluster under load. Without --addr (or ORC_ADDR), --context or
/// --local, it starts a temporary cluster and stops it afterwards.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  orc bench w1 --in-flight 64 --seconds 10\n  orc bench w3 --op watch --addr http://a:7420,http://b:7420 -o json\n  orc bench w2 --rate 200 --repeat 3\n  orc bench w5"
)]
pub struct BenchArgs {
    /// Workload to measure
    #[arg(value_enum)]
    work: WorkloadName,
    /// Number of concurrent callers; each caller waits for a response before it sends the next request
    #[arg(long, default_value_t = 64, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=10_000))]
    in_flight: u16,
    /// Duration of the measurement in seconds
    #[arg(long, default_value_t = 10, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=86_400))]
    seconds: u32,
    /// Warm-up time before the measurement starts
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = "1s")]
    warm_up: Duration,
    /// Starts N operations per second without waiting for responses; replaces --in-flight. Latency is
    /// measured from each operation's scheduled start, or from its call for w2 and for watches
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: Option<u32>,
    /// With --rate: retries calls as an ordinary client does, for example while nodes restart
    #[arg(long, requires = "rate")]
    retry: bool,
    /// Number of measurements; the result shows the medians
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1_000))]
    repeat: u16,
    /// Number of nodes in the temporary cluster [default: 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: Option<u16>,
    /// Access mode of the temporary cluster [default: open]
    #[arg(long, value_enum, value_name = "MODE")]
    access: Option<Access>,
    /// Setting for the nodes of the temporary cluster
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// w1, w2: number of worker processes to start; 0 uses the workers that are already connected [default:
    /// 2]. workers: number of simulated workers [default: 5000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(0..=10_000))]
    workers: Option<u16>,
    /// w1, w2: concurrent tasks per worker [default: 256]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    slots: Option<u32>,
    /// w1: number of steps per run [default: 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1_000))]
    steps: Option<u16>,
    /// w2: enqueues N tasks, instead of running for --seconds
    #[arg(long, value_name = "N", conflicts_with = "rate", value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    tasks: Option<u64>,
    /// w3: operation on the keys [default: put]
    #[arg(long, value_enum)]
    op: Option<StateOp>,
    /// w3: makes N writes without a warm-up, instead of running for --seconds
    #[arg(long, value_name = "N", conflicts_with_all = ["rate", "op"], value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    writes: Option<u64>,
    /// w5: time at which the leader is killed [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    kill_at: Option<Duration>,
    /// fairness: number of tasks that the first key queues [default: 10000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    burst: Option<u32>,
    /// fairness: sends the same tasks without fairness keys, for comparison
    #[arg(long)]
    without_keys: bool,
    /// waiting: number of waiting runs [default: 100000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    runs: Option<u32>,
}

/// The workloads by their command-line names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum WorkloadName {
    /// Workflow runs with sequential steps, timed from request to result
    W1,
    /// Standalone tasks. Latency is the time to enqueue a task. With --rate, it is the time until the task
    /// starts
    W2,
    /// Operations on state keys: put, get or watch
    W3,
    /// Messages to a component on another node, and their replies
    W4,
    /// Writing state keys while the leader of the temporary cluster is killed
    W5,
    /// Runs of a durable function with three recorded steps, timed from request to result
    Functions,
    /// Waiting time of 10 tasks per second while another fairness key has queued a burst
    Fairness,
    /// Writing state keys, before and after a temporary cluster is filled with waiting runs
    Waiting,
    /// Tasks for many simulated workers, compared with a tenth as many. Then kills the leader of a temporary
    /// cluster and counts the lost attempts
    Workers,
}

pub(crate) async fn run(global: &Global, out: &Out, args: BenchArgs) -> Result<(), Failure> {
    let options = select_cluster(global, args)?;
    let begun = Instant::now();
    let interrupt = interrupted();
    let stop = async {
        match global.timeout {
            // The benchmark ends on either a timeout or an interruption.
            Some(timeout) => drop(tokio::time::timeout(timeout, interrupt).await),
            None => interrupt.await,
        }
    };
    let report = super::run(&options, stop).await.map_err(|error| match (error, global.timeout) {
        (BenchError::Interrupted, Some(timeout)) if begun.elapsed() >= timeout => Failure::Timeout(timeout),
        (error, _) => failure(error),
    })?;
    if let Some(error) = &report.first_error {
        note(&format!("{} operations failed, the first one: {error}", report.errors));
    }
    let rate = format!("{:.0}", report.rate);
    out.item(&report, &rate, || report_text(&report, out))
}

/// The current context alone selects no cluster, so a benchmark cannot load production by accident.
fn select_cluster(global: &Global, args: BenchArgs) -> Result<Options, Failure> {
    if global.addr_origin.is_empty() && explicit_context(global)?.is_none() {
        return options(args, Vec::new(), !global.quiet).map_err(Failure::Usage);
    }
    let Target { addresses, credentials, .. } = Target::select(global)?;
    let local = global.local.iter().flat_map(|folder| ["--local".into(), folder.into()]);
    let context = global.context.iter().flat_map(|name| ["--context".into(), name.into()]);
    let key = global.cluster_key.iter().flat_map(|file| ["--cluster-key".into(), file.into()]);
    let options = options(args, addresses, !global.quiet).map_err(Failure::Usage)?;
    Ok(Options { credentials, worker_flags: local.chain(context).chain(key).collect(), ..options })
}

/// Builds the options from the flags. If flags contradict each other, the error names them.
fn options(args: BenchArgs, addresses: Vec<String>, progress: bool) -> Result<Options, String> {
    let work = work(&args)?;
    let is_temporary = addresses.is_empty();
    if !is_temporary && (args.nodes.is_some() || args.access.is_some() || !args.set.is_empty()) {
        return Err(
            "--nodes, --access and --set apply only to a temporary cluster: leave out --addr".to_owned()
        );
    }
    if !is_temporary && args.work == WorkloadName::W5 {
        return Err("w5 kills the leader, so it needs a temporary cluster: leave out --addr".to_owned());
    }
    if !is_temporary && args.work == WorkloadName::Waiting {
        return Err(
            "waiting leaves its runs behind, so it needs a temporary cluster: leave out --addr".to_owned()
        );
    }
    let nodes = args.nodes.unwrap_or(3);
    if args.work == WorkloadName::W5 && nodes < 3 {
        return Err(format!("w5 kills the leader, and {nodes} nodes do not survive that: use --nodes 3"));
    }
    let (usual, allowed) = if work == Workload::Fleet { (5_000, 10..=10_000) } else { (2, 0..=64) };
    let workers = args.workers.unwrap_or(usual);
    if !allowed.contains(&workers) {
        return Err(format!("--workers must be in {allowed:?} for {}", work.name()));
    }
    let rate = args
        .rate
        .or((work == Workload::State(StateOp::Watch)).then_some(WATCH_RATE))
        .or((args.work == WorkloadName::Fairness).then_some(super::fairness::RATE));
    Ok(Options {
        work,
        addresses,
        credentials: orc_client::Client::builder().without_token(),
        worker_flags: Vec::new(),
        access: args.access,
        nodes,
        server_flags: args.set.into_iter().flat_map(|pair| ["--set".to_owned(), pair]).collect(),
        in_flight: usize::from(args.in_flight),
        length: Duration::from_secs(args.seconds.into()),
        warm_up: args.warm_up,
        rate,
        retries: args.retry || rate.is_none(),
        repeat: usize::from(args.repeat),
        workers,
        slots: args.slots.unwrap_or(256),
        progress,
    })
}

/// Builds the selected workload from its flags. Flags that belong to other workloads are rejected.
fn work(args: &BenchArgs) -> Result<Workload, String> {
    use WorkloadName::{Fairness, W1, W2, W3, W5};
    let flags: [(&str, bool, &[WorkloadName]); 10] = [
        ("--burst", args.burst.is_some(), &[Fairness]),
        ("--without-keys", args.without_keys, &[Fairness]),
        ("--workers", args.workers.is_some(), &[W1, W2, WorkloadName::Workers]),
        ("--slots", args.slots.is_some(), &[W1, W2]),
        ("--steps", args.steps.is_some(), &[W1]),
        ("--tasks", args.tasks.is_some(), &[W2]),
        ("--runs", args.runs.is_some(), &[WorkloadName::Waiting]),
        ("--op", args.op.is_some(), &[W3]),
        ("--writes", args.writes.is_some(), &[W3]),
        ("--kill-at", args.kill_at.is_some(), &[W5]),
    ];
    if let Some((flag, _, of)) = flags.iter().find(|(_, given, of)| *given && !of.contains(&args.work)) {
        let of: Vec<String> = of.iter().map(|work| format!("{work:?}").to_lowercase()).collect();
        return Err(format!("{flag} is for {}", of.join(" and ")));
    }
    Ok(match args.work {
        WorkloadName::W1 => Workload::Runs { steps: args.steps.unwrap_or(3).into() },
        WorkloadName::W2 if args.rate.is_some() && (args.workers.is_some() || args.slots.is_some()) => {
            return Err("with --rate the workers are inside the bench: no --workers, no --slots".to_owned());
        }
        WorkloadName::W2 => Workload::Tasks { count: args.tasks },
        WorkloadName::W3 if let Some(count) = args.writes => Workload::Writes { count },
        WorkloadName::W3 => Workload::State(args.op.unwrap_or(StateOp::Put)),
        WorkloadName::Workers => Workload::Fleet,
        WorkloadName::Functions => Workload::Functions,
        WorkloadName::W4 => Workload::Messages,
        WorkloadName::Waiting => Workload::Waiting { runs: args.runs.unwrap_or(100_000) as usize },
        WorkloadName::Fairness => {
            Workload::Fairness { burst: args.burst.unwrap_or(10_000) as usize, has_keys: !args.without_keys }
        }
        WorkloadName::W5 if args.rate.is_some() => {
            return Err("w5 is a closed loop: it has no --rate".to_owned());
        }
        WorkloadName::W5 => {
            let kill_at = args.kill_at.unwrap_or(Duration::from_secs(5));
            if kill_at.is_zero() || kill_at >= Duration::from_secs(args.seconds.into()) {
                let (at, all) = (format_duration(kill_at), args.seconds);
                return Err(format!(
                    "the leader is killed after {at} of {all} s: change --kill-at or --seconds"
                ));
            }
            Workload::Crash { kill_at }
        }
    })
}

fn failure(error: BenchError) -> Failure {
    match error {
        BenchError::Call(error) => Failure::Call(error),
        BenchError::Dev(DevError::Plan(message)) => Failure::Usage(message),
        BenchError::Interrupted => Failure::Interrupted,
        BenchError::WithLogs { error, logs } => {
            note(logs.trim_end());
            failure(*error)
        }
        BenchError::Dev(
            DevError::Folder { .. } | DevError::Access(_) | DevError::Program(_) | DevError::Node { .. },
        )
        | BenchError::Io { .. }
        | BenchError::Missing(_)
        | BenchError::NoSamples(_) => Failure::Unexpected(error.to_string()),
    }
}

fn report_text(report: &Report, out: &Out) -> String {
    let columns: [Column<Report>; 8] = [
        column("WORK", |report, _| {
            report.op.map_or_else(|| report.work.to_owned(), |op| format!("{} {op}", report.work))
        }),
        column("LOAD", |report, _| match report.target_rate {
            Some(rate) => format!("{rate}/s"),
            None => format!("{} in flight", report.in_flight),
        }),
        column("SECONDS", |report, _| report.seconds.to_string()),
        column("PER SECOND", |report, _| format!("{:.0}", report.rate)),
        column("P50 MS", |report, _| format!("{:.2}", report.p50_ms)),
        column("P90 MS", |report, _| format!("{:.2}", report.p90_ms)),
        column("P99 MS", |report, _| format!("{:.2}", report.p99_ms)),
        column("ERRORS", |report, _| report.errors.to_string()),
    ];
    let mut lines = vec![out.table_text(std::slice::from_ref(report), &columns)];
    lines.extend(report.notes());
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::{Cli, Command};

    /// Parses a command line into benchmark options.
    fn parse(line: &str, addresses: &[&str]) -> Result<Options, String> {
        let words = ["orc", "bench"].into_iter().chain(line.split_whitespace());
        let cli = Cli::try_parse_from(words).map_err(|error| error.to_string())?;
        let Command::Bench(args) = cli.command else { panic!("the command is `bench`") };
        options(*args, addresses.iter().map(|address| (*address).to_owned()).collect(), false)
    }

    #[test]
    fn each_workload_has_its_own_flags() {
        let work = |line| parse(line, &[]).map(|options| options.work);
        assert_eq!(work("w1 --steps 5"), Ok(Workload::Runs { steps: 5 }));
        assert_eq!(work("w2 --tasks 20000"), Ok(Workload::Tasks { count: Some(20_000) }));
        assert_eq!(work("w3"), Ok(Workload::State(StateOp::Put)));
        assert_eq!(work("w3 --writes 9"), Ok(Workload::Writes { count: 9 }));
        assert_eq!(work("w5"), Ok(Workload::Crash { kill_at: Duration::from_secs(5) }));
        assert_eq!(parse("w3 --op watch", &[]).map(|options| options.rate), Ok(Some(WATCH_RATE)));
    }

    #[test]
    fn contradicting_flags_are_rejected() {
        let addr = &["http://a:7420"][..];
        for (line, addresses, part) in [
            ("w6", &[][..], "possible values: w1"),
            ("w1 --in-flight 0", &[], "1..=10000"),
            ("w1 --op get", &[], "--op is for w3"),
            ("w3 --workers 1", &[], "--workers is for w1 and w2"),
            ("w2 --rate 200 --slots 1", &[], "no --slots"),
            ("w2 --rate 200 --tasks 5", &[], "cannot be used with"),
            ("w3 --op get --writes 5", &[], "cannot be used with"),
            ("w1 --workers 65", &[], "0..=64"),
            ("w1 --retry", &[], "--rate"),
            ("w5 --rate 5", &[], "closed loop"),
            ("w5 --seconds 5", &[], "is killed after 5.0s of 5 s"),
            ("w5 --nodes 1", &[], "do not survive"),
            ("waiting", addr, "temporary cluster"),
            ("w5", addr, "temporary cluster"),
            ("w3 --nodes 3", addr, "leave out --addr"),
        ] {
            let error = parse(line, addresses).expect_err(line);
            assert!(error.contains(part), "{line}: {error}");
        }
    }
}
