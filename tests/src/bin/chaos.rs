//! `chaos`: runs real nodes under load on simulated machines, injects a fault repeatedly, and checks the
//! recording. It exits with an error if a promise was broken or the recording is inconclusive.

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;
use clap::Parser;
use orc_check::verdict::Verdict;
use orc_tests::{
    chaos::{
        FAULTS, Fault, fault,
        pipelines::PipelineFault,
        round::{self, Outcomes, Plan},
        statistics::Bounds,
    },
    machines,
};

/// Injects faults into real nodes under load. Needs root and the programs in `tools/chaos_needs.sh`.
#[derive(Parser)]
struct Arguments {
    /// The faults to inject. The default is every fault that needs no special build.
    faults: Vec<String>,
    /// How many times each fault is injected.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// The seed for all random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The folder for the records, with a subfolder for each fault.
    #[arg(long, default_value = "target/chaos")]
    out: PathBuf,
    /// The longest pause between two faults, in milliseconds. The shortest pause is 3/8 of this value.
    #[arg(long, default_value_t = 4000)]
    calm_ms: u64,
    /// Also compares the states of all nodes after each fault.
    #[arg(long)]
    alike: bool,
    /// Fails if a call has not succeeded after 30 s of retries with the same Idempotency-Key.
    #[arg(long)]
    no_failed_calls: bool,
    /// Limits for the time without an acknowledged write, as PERCENTILE=SECONDS. Percentile 100 limits the
    /// longest outage.
    #[arg(long, value_parser = bound, value_delimiter = ',')]
    no_write_max: Vec<(usize, f64)>,
    /// A bug to plant in the nodes (see `tests/mutants/bugs.patch`; `make chaos-mutants` builds such nodes).
    /// Each fault scenario must detect the planted bug.
    #[arg(long, env = "PLANTED_BUG", hide_env = true)]
    bug: Option<String>,
    /// Lists the faults and exits.
    #[arg(long)]
    list: bool,
}

/// The exit code that shells use for a command ended by SIGINT.
const ENDED_EARLY: u8 = 130;

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    if arguments.list {
        for Fault { name, about, outage_max, .. } in FAULTS {
            let bound = outage_max.map_or_else(String::new, |most| format!("; writes go on within {most:?}"));
            println!("{name:<24} {about}{bound}");
        }
        for fault in PipelineFault::ALL {
            println!("{:<24} {}", fault.name(), fault.about());
        }
        return Ok(ExitCode::SUCCESS);
    }
    machines::enter()?;
    let is_chosen =
        |name: &str| arguments.faults.is_empty() || arguments.faults.iter().any(|chosen| chosen == name);
    let pipelines: Vec<PipelineFault> =
        PipelineFault::ALL.into_iter().filter(|fault| is_chosen(fault.name())).collect();
    let is_under_load = |name: &&String| pipelines.iter().all(|fault| fault.name() != *name);
    let faults: Vec<Fault> = match arguments.faults.as_slice() {
        [] => FAULTS.iter().copied().filter(Fault::runs_by_default).collect(),
        names => names.iter().filter(is_under_load).map(|name| fault(name)).collect::<Result<_>>()?,
    };
    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(async {
        tokio::select! {
            code = all(&arguments, &faults, &pipelines) => code,
            signal = machines::termination_requested() => {
                signal?;
                println!("interrupted: no promise was checked");
                Ok(ExitCode::from(ENDED_EARLY))
            }
        }
    })
}

async fn all(arguments: &Arguments, faults: &[Fault], pipelines: &[PipelineFault]) -> Result<ExitCode> {
    let mut broken = Vec::new();
    let (rounds, seed, alike) = (arguments.rounds, arguments.seed, arguments.alike);
    let plan = Plan { rounds, seed, calm: arguments.calm_ms * 3 / 8..arguments.calm_ms + 1, alike };
    for fault in faults {
        let folder = std::path::absolute(arguments.out.join(fault.name))?;
        match round::run(fault, &plan, &folder).await.map(|outcomes| {
            print_results(fault, &outcomes);
            wrong(fault, &outcomes, arguments)
        }) {
            Ok(wrong) if wrong.is_empty() => {}
            Ok(wrong) => {
                println!("{:<24} FAILED: {}; see {}", fault.name, wrong.join(", "), folder.display());
                broken.push(fault.name);
            }
            Err(error) => {
                println!("{:<24} FAILED: {error:#}; see {}", fault.name, folder.display());
                broken.push(fault.name);
            }
        }
    }
    for fault in pipelines {
        let (name, folder) = (fault.name(), std::path::absolute(arguments.out.join(fault.name()))?);
        for _ in 0..rounds {
            match fault.run(&folder).await {
                Ok(summary) => println!("{name:<24} Valid: {summary}"),
                Err(error) => {
                    println!("{name:<24} FAILED: {error:#}; see {}", folder.display());
                    broken.push(name);
                    break;
                }
            }
        }
    }
    let all = faults.len() + pipelines.len();
    let passed = all - broken.len();
    println!("{all} faults, {rounds} rounds each: all promises hold under {passed} of them");
    if let Some(bug) = &arguments.bug {
        println!("{bug}: caught by {} of {all}", broken.len());
        return Ok(if passed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
    if broken.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    println!("broken or not checked: {}", broken.join(", "));
    Ok(ExitCode::FAILURE)
}

/// Prints the results of a fault.
fn print_results(fault: &Fault, outcomes: &Outcomes) {
    let Outcomes { disks, report, outages, without_writes, retrying, timers, check_duration } = outcomes;
    let counts = report.counts;
    println!(
        "{:<24} {:?}: {} operations, {} ok, {} unknown; lost {}, duplicated {}, stale {}; no write for {without_writes}",
        fault.name,
        report.verdict,
        counts.operations,
        counts.ok,
        counts.unknown,
        counts.lost,
        counts.duplicated,
        counts.stale,
    );
    let bound = fault.outage_max.map_or_else(String::new, |most| format!(" (at most {most:?})"));
    println!(
        "{:<24} {}{bound}; retried calls: {} of {} failed, slowest {:.2} s; {} events judged in {:.1} s",
        "",
        without_writes.histogram(),
        retrying.failed,
        retrying.made,
        retrying.slowest.as_secs_f64(),
        counts.events,
        check_duration.as_secs_f64(),
    );
    println!(
        "{:<24} {} delays, {} early, at most {:.2} s late, {:.2} s beyond the time without writes; disks: {}",
        "",
        timers.ended(),
        timers.early().len(),
        timers.latest().as_secs_f64(),
        timers.latest_beyond(outages).as_secs_f64(),
        disks.join(", "),
    );
    println!(
        "{:<24} {} results acknowledged, {} repeated; stale: {} offered, {} refused, {} accepted; messages: {} sent, {} redelivered",
        "",
        counts.results,
        counts.repeated,
        counts.stale_offered,
        counts.stale_refused,
        counts.stale_accepted,
        counts.messages,
        counts.redelivered,
    );
}

/// Describes every problem that was found after a fault.
fn wrong(fault: &Fault, outcomes: &Outcomes, arguments: &Arguments) -> Vec<String> {
    let Outcomes { report, outages, without_writes, retrying, timers, .. } = outcomes;
    let own = fault.outage_max.map(|most| (100, most.as_secs_f64()));
    let bounds = Bounds(arguments.no_write_max.iter().copied().chain(own).collect());
    let mut wrong = bounds.broken_by("no write was acknowledged", without_writes);
    if report.verdict != Verdict::Valid {
        println!("{report}");
        wrong.push(format!("the checker says {:?}", report.verdict));
    }
    wrong.extend(timers.early());
    wrong.extend(timers.late(outages));
    if timers.ended() == 0 {
        wrong.push("no delay was seen to end".to_owned());
    }
    if arguments.no_failed_calls && (retrying.failed > 0 || retrying.made == 0) {
        wrong.push(format!("{} of {} retried calls failed", retrying.failed, retrying.made));
    }
    wrong
}

/// Parses a limit such as `99=3`: the 99th percentile must be at most 3 seconds.
fn bound(text: &str) -> Result<(usize, f64), String> {
    let parsed = text.split_once('=').and_then(|(percent, most)| {
        Some((percent.parse().ok().filter(|percent| *percent <= 100)?, most.parse().ok()?))
    });
    parsed.ok_or_else(|| format!("`{text}` is not PERCENTILE=SECONDS"))
}
