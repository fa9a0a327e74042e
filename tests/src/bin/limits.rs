//! `limits`: pushes three nodes past all of their limits simultaneously, while also making ordinary calls. It
//! prints memory use, rejections, and the latency of accepted calls with and without the overload. It exits
//! with an error if a limit did not hold.

use std::{path::PathBuf, process::ExitCode, time::Duration};

use anyhow::Result;
use clap::Parser;
use orc_tests::limits::round::{Plan, run};
use tokio::runtime::{Builder, Runtime};

/// The `nice` value for the lowest priority.
const NICEST: i32 = 19;

/// Keeps three nodes at all of their limits simultaneously.
#[derive(Parser)]
struct Arguments {
    /// The duration of the overload, in minutes.
    #[arg(long, default_value_t = 30)]
    minutes: u64,
    /// The duration of the baseline measurement before the overload, in seconds.
    #[arg(long, default_value_t = 30)]
    calm: u64,
    /// The folder for the nodes' logs.
    #[arg(long, default_value = "target/limits")]
    out: PathBuf,
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let plan = Plan {
        calm: Duration::from_secs(arguments.calm),
        overload: Duration::from_secs(60 * arguments.minutes),
        out: arguments.out,
    };
    // In production, clients run on other machines. Lower the priority of the load generators, so that they
    // take no CPU time from the nodes.
    let load_runtime = Builder::new_multi_thread().enable_all().on_thread_start(lower_priority).build()?;
    let report = Runtime::new()?.block_on(run(&plan, load_runtime.handle()))?;
    let wrong = report.print();
    if wrong.is_empty() {
        println!("every limit holds");
        return Ok(ExitCode::SUCCESS);
    }
    wrong.iter().for_each(|what| println!("BROKEN {what}"));
    Ok(ExitCode::FAILURE)
}

/// Lowers the priority of this thread only.
fn lower_priority() {
    if let Err(error) = rustix::process::nice(NICEST) {
        eprintln!("cannot lower the priority of a load thread: {error}");
    }
}
