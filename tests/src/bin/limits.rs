//! `limits`: overloads three nodes at all of their limits at once, while also making ordinary calls. It
//! prints memory use, rejections, and the latency of accepted calls with and without the overload. It exits
//! with an error if a limit did not hold.

use std::{path::PathBuf, process::ExitCode, time::Duration};

use anyhow::Result;
use clap::Parser;
use orc_tests::limits::round::{Plan, run};
use tokio::runtime::{Builder, Runtime};

/// The lowest priority of `nice`.
const NICEST: i32 = 19;

/// Keeps three nodes at all of their limits at once.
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
        pressed: Duration::from_secs(60 * arguments.minutes),
        out: arguments.out,
    };
    // The load generators would normally run on other machines, so here they get only spare CPU time.
    let pressing = Builder::new_multi_thread().enable_all().on_thread_start(give_way).build()?;
    let report = Runtime::new()?.block_on(run(&plan, pressing.handle()))?;
    let wrong = report.tell();
    if wrong.is_empty() {
        println!("every limit holds");
        return Ok(ExitCode::SUCCESS);
    }
    wrong.iter().for_each(|what| println!("BROKEN {what}"));
    Ok(ExitCode::FAILURE)
}

/// Lowers the priority of this thread only.
fn give_way() {
    if let Err(error) = rustix::process::nice(NICEST) {
        eprintln!("a thread that presses has the priority of the others: {error}");
    }
}
