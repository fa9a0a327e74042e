//! Runs the program of an attempt, logs its output and keeps the last part of that output. All processes
//! started by the program are killed when the attempt ends, even if the future is dropped or the worker is
//! killed.

mod access;
mod folder;
mod groups;
mod init;
mod lines;
mod lookup;
mod order;
mod readable;
mod relayed;
mod remote;
mod streams;
mod tail;
mod tree;
mod watchdog;
mod witness;

use std::ffi::OsString;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use orc_client::wire::{FailedTest, LogStream, TestReport, codes, trace::TraceContext};
use orc_client::{TaskCtx, TaskError};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::{sleep, timeout};

pub(crate) use access::without_password;
pub(crate) use folder::{
    ABANDONED_AGE_MIN, Folder, PREFIX as FOLDER_PREFIX, remove_abandoned, remove_unused,
};
pub(crate) use groups::recorded_in;
pub use init::supervise_if_first_process;
pub(crate) use lines::OutputLog;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use lines::dialogue_lines;
pub(crate) use lookup::command_in;
use order::Turn;
pub(crate) use remote::{KILLED, RemoteEnd, relay_until_exit, supervise_remote};
use streams::Exit;
use tail::{Reader, Tail};
use tree::Tree;
pub(crate) use tree::end_left;
pub(crate) use witness::confirm_result;
pub use witness::{exit_if_terminated_with_children, signal_mask_has};

use crate::masks::Masks;
use crate::redaction::Redaction;
use crate::sandbox;

/// The environment variables that a program always inherits from the worker, even if `Program::scrubbed` is
/// set.
const INHERITED_VARIABLES: [&str; 5] = ["PATH", "HOME", "LANG", "TZ", "TMPDIR"];
/// How long to wait for the output streams to close after the last process has exited.
const OUTPUT_GRACE: Duration = Duration::from_secs(1);

/// The size limit that Linux sets for an environment variable, including its name.
pub(crate) const VARIABLE_BYTES_MAX: usize = 128 * 1024;

#[derive(Default)]
pub(crate) struct Program {
    pub(crate) argv: Vec<OsString>,
    pub(crate) dir: Option<PathBuf>,
    /// Whether the program inherits only the variables in [`INHERITED_VARIABLES`] from the worker.
    pub(crate) scrubbed: bool,
    /// Additional environment variables.
    pub(crate) env: Vec<(OsString, OsString)>,
    /// Values to hide in the output, besides secrets and the credentials that the program inherits.
    pub(crate) credentials: Vec<(String, String)>,
    /// Further values to hide. With `None`, the program cannot add any.
    pub(crate) masks: Option<Masks>,
    pub(crate) input: Vec<u8>,
    pub(crate) timeout: Option<Duration>,
    /// How many bytes of standard output are kept. The limit for standard error is always [`TAIL_BYTES`].
    pub(crate) output_bytes: usize,
    /// How standard output is logged. Standard error is always logged.
    pub(crate) output_log: OutputLog,
    /// Whether standard error goes into the pipe of standard output.
    pub(crate) merges_streams: bool,
    /// Whether the program prints the two streams of a container in frames.
    pub(crate) relays_streams: bool,
    /// Whether a stop begins with SIGINT, unless the attempt is lost. SIGTERM follows within half of the grace.
    pub(crate) is_interrupted_first: bool,
    /// Whether the program is bubblewrap. Variables and signals are then meant for the program inside.
    pub(crate) is_sandbox: bool,
}

/// How many bytes from the end of a program's output stream are kept by default.
pub(crate) const TAIL_BYTES: usize = 64 * 1024;

/// How much of the output an error quotes.
const ERROR_BYTES: usize = 2048;

/// The result of a program that has exited.
#[derive(Debug)]
pub(crate) struct Finished {
    status: ExitStatus,
    pub(crate) stdout: Tail,
    pub(crate) stderr: Tail,
    /// Whether standard output is text for people, and not a result.
    has_readable_stdout: bool,
}

impl Finished {
    /// The program's exit status. If a signal killed the program, the status is 128 plus the signal's number,
    /// as in shells.
    pub(crate) fn exit_code(&self) -> i32 {
        self.status.code().unwrap_or_else(|| 128 + self.status.signal().unwrap_or_default())
    }

    /// Quotes the end of standard error, or else that of standard output, where test runners report failures.
    pub(crate) fn quote(&self, bytes: usize) -> String {
        let stderr = self.stderr.readable_quote(bytes);
        if self.has_readable_stdout && stderr.trim().is_empty() {
            self.stdout.readable_quote(bytes)
        } else {
            stderr
        }
    }

    /// The tests whose failures a runner has printed. A runner's own total is not read.
    pub(crate) fn printed_failures(&self) -> Option<TestReport> {
        let mut report = TestReport::default();
        for printed in &self.stream_with_tests()?.cause.tests {
            let mut test = FailedTest::default();
            (test.name, test.message) = (printed.name.clone(), printed.message.clone());
            report.failures.push(test);
            report.failed += 1;
        }
        Some(report)
    }

    fn stream_with_tests(&self) -> Option<&Tail> {
        [&self.stdout, &self.stderr].into_iter().find(|stream| !stream.cause.tests.is_empty())
    }

    /// The error for an exit status other than 0.
    pub(crate) fn failure(&self) -> Option<TaskError> {
        let code = self.exit_code();
        let quote = || {
            self.stream_with_tests()
                .map_or_else(|| self.quote(ERROR_BYTES), |stream| stream.excerpt(ERROR_BYTES))
        };
        let message = || match quote().trim() {
            "" => format!("exit code {code}"),
            printed => format!("exit code {code}: {printed}"),
        };
        (code != 0).then(|| TaskError::new(format!("EXIT_{code}"), message()))
    }
}

/// A program that was stopped or could not start.
#[derive(Debug)]
pub(crate) struct Stopped {
    pub(crate) error: TaskError,
    /// The program's exit status and its output so far, if the program was started.
    pub(crate) partial: Option<Finished>,
}

impl From<TaskError> for Stopped {
    fn from(error: TaskError) -> Self {
        Self { error, partial: None }
    }
}

impl From<Stopped> for TaskError {
    fn from(stopped: Stopped) -> Self {
        stopped.error
    }
}

/// Runs a program until it exits, is cancelled, or times out. In every case, its descendant processes are
/// killed too. An environment variable marks these processes so that they can be found. The variable's value
/// is unique because it includes the name of `folder`.
pub(crate) async fn run(program: Program, ctx: &TaskCtx, folder: &Folder) -> Result<Finished, Stopped> {
    run_in_dialogue(program, ctx, folder, |_closed| std::future::ready(Ok(()))).await
}

/// Like [`run`], but `dialogue` takes over the program's standard input. Its error stops the program.
pub(crate) async fn run_in_dialogue<D: Future<Output = Result<(), TaskError>>>(
    program: Program,
    ctx: &TaskCtx,
    folder: &Folder,
    dialogue: impl FnOnce(ChildStdin) -> D,
) -> Result<Finished, Stopped> {
    supervise(program, ctx, folder, std::future::ready(false), dialogue).await
}

/// Like [`run_in_dialogue`], but `stop` asks the program to end. SIGTERM is sent only if `stop` returns false.
pub(crate) async fn supervise<D: Future<Output = Result<(), TaskError>>>(
    program: Program,
    ctx: &TaskCtx,
    folder: &Folder,
    stop: impl Future<Output = bool>,
    dialogue: impl FnOnce(ChildStdin) -> D,
) -> Result<Finished, Stopped> {
    let marker = format!("{}.{}.{}", ctx.task_id(), ctx.token(), folder.name());
    let mut watchdog = folder.watchdog.lock().await;
    watchdog.watch(&marker, None).await;
    let mut child = spawn(&program, ctx, &marker)?;
    let mut tree = Tree::new(&child, &marker, program.is_sandbox);
    watchdog.watch(&marker, child.id()).await;
    let readers = streams::read(&mut child, &program, ctx);
    let mut stdin = child.stdin.take().expect("stdin is piped");
    let feed = async move {
        // Ignore write errors, because a program does not have to read its input.
        stdin.write_all(&program.input).await.ok();
        dialogue(stdin).await
    };
    let ended = ctx.alive_while(async {
        tokio::select! {
            status = child.wait() => Ok(status),
            Err(error) = feed => Err(error),
            error = stop_requested(ctx, program.timeout) => Err(error),
        }
    });
    let ended = ended.await;
    let (status, error) = match ended.or_else(|error| unless_exited(&mut child, error)) {
        Ok(status) => {
            tree.kill().await;
            (status.map_err(|error| TaskError::new("WAIT_FAILED", error.to_string()))?, None)
        }
        Err(error) => {
            let _delay = ctx.delay_result();
            let shutdown = async {
                if program.is_interrupted_first && !ctx.is_lost() {
                    tree.interrupt();
                    timeout(ctx.grace() / 2, child.wait()).await.ok();
                }
                if !stop.await {
                    tree.terminate();
                }
                // Reap the child while waiting for its descendants to exit.
                tokio::join!(child.wait(), tree.wait_until_empty()).1
            };
            if ctx.alive_while(timeout(ctx.grace(), Box::pin(shutdown))).await.is_err() {
                log_kill(ctx);
            }
            tree.kill().await;
            await_survivors(&tree, ctx).await;
            match timeout(OUTPUT_GRACE, child.wait()).await {
                Ok(Ok(status)) => (status, Some(error)),
                Ok(Err(_)) | Err(_) => return Err(error.into()),
            }
        }
    };
    watchdog.watch(&marker, None).await;
    confirm_result().await;
    let finished = finish(readers, status, error.is_some(), &program.output_log, ctx).await;
    match error {
        None => Ok(finished),
        Some(error) => Err(Stopped { error, partial: Some(finished) }),
    }
}

/// Completes when a program must be stopped.
async fn stop_requested(ctx: &TaskCtx, limit: Option<Duration>) -> TaskError {
    tokio::select! {
        () = ctx.cancelled() => TaskError::cancelled("the program was stopped"),
        () = sleep(limit.unwrap_or_default()), if limit.is_some() => {
            TaskError::new(codes::TASK_TIMEOUT, "the program took too long and was stopped")
        }
    }
}

fn log_kill(ctx: &TaskCtx) {
    let line =
        format!("Killed the program after {:?}: raise `cancelGrace` if it needs longer to stop", ctx.grace());
    ctx.log_to(&LogStream::System, line);
}

/// The result of a stopped attempt frees its concurrency group, so it must not precede the end of any process.
async fn await_survivors(tree: &Tree, ctx: &TaskCtx) {
    let survivors = tree.survivors();
    if survivors.is_empty() || groups::current_record().is_none() {
        return;
    }
    let line =
        format!("Waiting for the processes {survivors:?}, which the worker cannot kill: end them by hand");
    ctx.log_to(&LogStream::System, line);
    ctx.alive_while(tree.wait_until_empty()).await;
}

/// Reads the rest of an ended program's output.
async fn finish(
    (stdout, stderr): (Reader, Reader),
    status: ExitStatus,
    was_stopped: bool,
    log: &OutputLog,
    ctx: &TaskCtx,
) -> Finished {
    let exit = if was_stopped { Exit::Killed } else { Exit::of(status) };
    // Keep sending heartbeats while the last log lines are flushed.
    let output = async { tokio::join!(stdout.finish(OUTPUT_GRACE, exit), stderr.finish(OUTPUT_GRACE, exit)) };
    let (stdout, stderr) = ctx.alive_while(output).await;
    let finished = Finished { status, stdout, stderr, has_readable_stdout: matches!(log, OutputLog::Lines) };
    ctx.alive_while(streams::report_hidden(&finished, log, ctx)).await;
    finished
}

/// A worker that was frozen may see its timer before the program's end.
fn unless_exited(child: &mut Child, error: TaskError) -> Result<io::Result<ExitStatus>, TaskError> {
    if error.code == codes::TASK_TIMEOUT { child.try_wait().transpose().ok_or(error) } else { Err(error) }
}

fn spawn(program: &Program, ctx: &TaskCtx, marker: &str) -> Result<Child, TaskError> {
    let (name, arguments) = program.argv.split_first().expect("the callers give at least a program's name");
    // Another program may be a script without `#!`, which `posix_spawn` refuses.
    let mut command =
        if name == "sh" { command_in(crate::place::search_path(program), "sh") } else { Command::new(name) };
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.process_group(0).kill_on_drop(true);
    if let Some(dir) = &program.dir {
        command.current_dir(dir);
    }
    if program.scrubbed {
        command
            .env_clear()
            .envs(INHERITED_VARIABLES.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
    } else {
        access::withhold_credentials(&mut command, ctx);
    }
    command.envs(trace_variables(ctx, program));
    command.envs(program.env.iter().map(|(name, value)| (name, value)));
    command.envs(attempt_variables(ctx));
    if program.is_sandbox {
        sandbox::pass_variables(&mut command);
    }
    command.env(tree::MARKER, marker);
    let child = if program.merges_streams { streams::spawn_merged(command) } else { command.spawn() };
    child.map_err(|error| crate::faults::of_spawn(ctx, &error, why_not_started(program, &error)))
}

/// The environment variables that tell a program which attempt it executes.
pub(crate) fn attempt_variables(ctx: &TaskCtx) -> [(&'static str, String); 4] {
    [
        ("ORC_TASK_ID", ctx.task_id().to_owned()),
        ("ORC_RUN_ID", ctx.run_id().unwrap_or_default().to_owned()),
        ("ORC_ATTEMPT", ctx.attempt().to_string()),
        ("ORC_ATTEMPT_TOKEN", ctx.token().to_string()),
    ]
}

/// `TRACEPARENT` and `TRACESTATE`, if the task is part of a trace and the step sets no `TRACEPARENT` itself.
pub(crate) fn trace_variables(ctx: &TaskCtx, program: &Program) -> impl Iterator<Item = (String, String)> {
    let trace = ctx.trace().filter(|_| !program.sets("TRACEPARENT"));
    trace.into_iter().flat_map(TraceContext::headers).map(|(name, value)| (name.to_ascii_uppercase(), value))
}

/// Writes `input` to a child whose three streams are piped, and waits until it exits. Nothing is logged.
pub(crate) async fn capture(child: &mut Child, input: &[u8], ctx: &TaskCtx) -> io::Result<Finished> {
    let tail = Tail::new(TAIL_BYTES, Redaction::of(ctx));
    let stdout =
        Reader::start(child.stdout.take().expect("stdout is piped"), tail.clone(), None, Turn::alone());
    let stderr = Reader::start(child.stderr.take().expect("stderr is piped"), tail, None, Turn::alone());
    child.stdin.take().expect("stdin is piped").write_all(input).await.ok();
    let status = child.wait().await?;
    let exit = Exit::of(status);
    let (stdout, stderr) = tokio::join!(stdout.finish(OUTPUT_GRACE, exit), stderr.finish(OUTPUT_GRACE, exit));
    Ok(Finished { status, stdout, stderr, has_readable_stdout: false })
}

/// Explains why a program could not start. The OS error alone does not distinguish a missing working
/// directory from a missing program. Nor does it say which environment variable is too long.
fn why_not_started(program: &Program, error: &io::Error) -> String {
    let name = program.argv[0].to_string_lossy();
    if let Some(dir) = &program.dir
        && !dir.is_dir()
    {
        let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.clone());
        return format!("there is no folder {} on this worker to run {name} in", dir.display());
    }
    match error.kind() {
        // `NotFound` can also mean that the program exists but its shebang interpreter does not.
        io::ErrorKind::NotFound if !Path::new(&program.argv[0]).exists() => {
            format!("{name} could not be started: there is no such program on this worker")
        }
        io::ErrorKind::ArgumentListTooLong => {
            let size = |(name, value): &&(OsString, OsString)| name.len() + value.len() + 2;
            let longest = program.env.iter().max_by_key(size);
            let what = match longest.filter(|variable| size(variable) > VARIABLE_BYTES_MAX) {
                Some((name, value)) => {
                    let (name, limit) = (name.to_string_lossy(), VARIABLE_BYTES_MAX / 1024);
                    format!(
                        "the variable {name} has {} bytes, and a program takes {limit} KiB of each",
                        value.len()
                    )
                }
                None => "the variables and arguments are longer than a program takes".to_owned(),
            };
            format!(
                "{what}: give large values to a `run` step by `with`, its script reads them in the file $ORC_INPUT"
            )
        }
        _ => format!("{name} could not be started: {error}"),
    }
}
