//! The node behind the `orc` binary: configuration, health checks, and the server that connects all parts.

mod command;
pub mod config;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod health;
mod restored_files;
pub mod server;

use std::{process::ExitCode, time::Duration};

use orc_cli as cli;

/// How long to wait for blocking tasks after the command has finished.
const BLOCKING_WORK_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs the command line of this process on its own Tokio runtime and returns the exit code.
pub fn run_command_line(commit: Option<&str>) -> ExitCode {
    for (name, action) in orc_runtime::fail_point::begin() {
        cli::note(&format!("fail point {name}: {action}"));
    }
    let cli::Cli { global, command } = cli::parse();
    global.color.apply();
    let format = global.output;
    let runtime = match runtime() {
        Ok(runtime) => runtime,
        Err(error) => {
            cli::Failure::Unexpected(format!("cannot start the async runtime: {error}")).print(format);
            return ExitCode::FAILURE;
        }
    };
    let done = runtime.block_on(cli::dispatch(&command::Process, commit, global, command));
    runtime.shutdown_timeout(BLOCKING_WORK_TIMEOUT);
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            failure.print(format);
            failure.exit_code()
        }
    }
}

/// Leaves one processor to the threads of consensus and storage, or to a worker's programs. On a machine with two
/// processors, a second thread would mostly be woken in vain. Tokio's own variable overrides the number.
fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        builder.worker_threads((processors - 1).max(1));
    }
    builder.thread_stack_size(orc_runtime::STACK_BYTES).enable_all().build()
}
