//! Simulates whole clusters in one thread. The real server runs with a simulated network, disks and clocks.
//! Faults are drawn from a seed, and `orc-check` verifies the result. The same seed always gives
//! byte-identical results. Each process simulates one seed.

mod access;
mod artifacts;
mod breaks;
mod faults;
mod functions;
mod harness;
mod http;
mod interrupt;
mod kinds;
mod limits;
mod load;
mod many;
mod mutants;
mod nodes;
mod one;
mod operator;
mod panics;
mod pipelines;
mod pools;
mod power;
mod repositories;
mod rules;
mod script;
mod session;
mod streams;
mod system;
mod trace;
mod worker;
mod workflows;

use std::{path::PathBuf, process::ExitCode};

use clap::Parser;

use crate::kinds::Kind;

/// The default duration of the faults, in simulated seconds.
const LASTS: u64 = 30;

/// Simulates clusters with faults drawn from seeds, and checks the results.
#[derive(Debug, Clone, Parser)]
pub struct Args {
    /// Simulate this seed, in this process
    #[arg(long)]
    seed: Option<u64>,
    /// The number of seeds to simulate. Each seed runs in its own process
    #[arg(long, default_value_t = 64, conflicts_with = "seed")]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// The number of concurrent simulations. Use two per core: results are collected in seed order, so a slow
    /// seed would otherwise leave cores idle
    #[arg(long, default_value_t = 4)]
    jobs: usize,
    /// The duration of the faults, in simulated seconds
    #[arg(long, default_value_t = LASTS)]
    lasts: u64,
    /// The folder for the histories, logs and traces of failed seeds
    #[arg(long, default_value = "target/simulation")]
    out: PathBuf,
    /// Inject only these kinds of faults, such as Power,Isolate. The default is a random mix of all kinds
    #[arg(long, value_delimiter = ',')]
    faults: Vec<Kind>,
    /// Simulate 50 histories of connected repositories in each seed, instead of the usual load
    #[arg(long)]
    git: bool,
    /// With --git: 20 histories without faults, whose steps wait for their results
    #[arg(long, requires = "git")]
    calm: bool,
    /// With --git: 8 histories in which `repo.land` merges the pull requests of agents and people
    #[arg(long, requires = "git", conflicts_with = "calm")]
    land: bool,
    /// With --git: 4 histories with blockers, orders and a plan
    #[arg(long, requires = "git", conflicts_with_all = ["calm", "land", "cases"])]
    backlog: bool,
    /// With --git: the scripted cases of repositories
    #[arg(long, requires = "git", conflicts_with_all = ["calm", "land"])]
    cases: bool,
    /// Simulate deployments under long breaks and outages, instead of the usual load
    #[arg(long, conflicts_with = "git")]
    breaks: bool,
    /// Plant this bug, to see whether the simulation finds it (needs a build of the patched source)
    #[arg(long)]
    bug: Option<String>,
    /// Plant each bug in turn, try up to this many seeds per bug, and report which bugs were found
    #[arg(long, value_name = "SEEDS")]
    mutants: Option<u64>,
    /// Simulate the first seed again at the end, and check that the result is identical
    #[arg(long, conflicts_with = "seed")]
    again: bool,
    /// Keep the history and the trace of successful seeds too
    #[arg(long)]
    keep: bool,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let done = match args.seed {
        Some(seed) => one::run(&args, seed).map(|report| println!("{report}")),
        None => match args.mutants {
            Some(seeds) => mutants::run(&args, seeds),
            None => many::run(&args),
        },
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
