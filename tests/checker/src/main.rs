//! `orc-check`: checks recordings from the command line. The exit code is 0 if every promise was kept, 1 if
//! one was broken, 2 if the input cannot be read, and 3 if the recording is inconclusive.

use std::{path::PathBuf, process::ExitCode, time::Duration};

use anyhow::Result;
use clap::{Parser, Subcommand, ValueEnum};
use orc_check::{linear::Limits, replay::Folder};

/// Checks the recording of a cluster test.
#[derive(Parser)]
#[command(name = "orc-check", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Check a recorded folder
    ///
    /// This command reads history*.jsonl, events-<node>.jsonl, watch-*.jsonl, receipts*.jsonl,
    /// injections.jsonl, hashes*.json, guards.json and plans.json. Exit code 0: valid, 1: a promise was
    /// broken, 2: the input cannot be read, 3: void or undecided.
    Replay {
        /// The folder with the recording
        dir: PathBuf,
        /// The format of the report
        #[arg(short, long, value_enum, default_value_t = Output::Text)]
        output: Output,
        /// The time limit of the linearizability check for each key, in seconds
        #[arg(long, default_value_t = 10)]
        seconds: u64,
        /// The memory limit of the linearizability check, in MiB
        #[arg(long, default_value_t = 256)]
        mib: usize,
    },
}

#[derive(Clone, Copy, ValueEnum)]
enum Output {
    /// Human-readable text
    Text,
    /// One JSON document
    Json,
}

fn main() -> ExitCode {
    let Command::Replay { dir, output, seconds, mib } = Cli::parse().command;
    let limits = Limits { time: Duration::from_secs(seconds), cache_bytes: mib << 20 };
    match replay(&dir, output, limits) {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn replay(dir: &std::path::Path, output: Output, limits: Limits) -> Result<u8> {
    let report = Folder::scan(dir)?.check(limits)?;
    match output {
        Output::Text => print!("{report}"),
        Output::Json => println!("{}", serde_json::to_string_pretty(&report)?),
    }
    Ok(report.verdict.exit_code())
}
