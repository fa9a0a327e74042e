//! Tests the output and exit code of each command against a running node.

mod approvals;
mod batches;
mod blocks;
mod cluster;
mod components;
mod dev;
mod event_types;
mod events;
mod logs;
mod pipeline_retries;
mod retries;
mod runs;
mod schedules;
mod snapshots;
mod start_run;
mod state;
mod stdio;
mod tasks;
mod templates;
mod terminal;
mod ui;
mod unknown_outcomes;
mod validation;
mod watch;
mod worker;
mod workflows;

use std::{
    path::Path,
    process::{Output, Stdio},
};

use serde_json::Value;
use tokio::{
    io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    process::{Child, ChildStderr, ChildStdout, Command},
    time::timeout,
};

use crate::node::{Node, NodeClient, WAIT_TIMEOUT, server, start};

/// A loopback address on which nothing listens.
const UNREACHABLE: &str = "127.0.0.1:1";

fn spawned(node: &NodeClient, arguments: &[&str]) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_orc"));
    command.args(["--addr", &node.base, "--color", "never"]).args(arguments);
    command.env("ORC_TOKEN", crate::leaks::token());
    piped(command)
}

fn piped(mut command: Command) -> Child {
    // The CLI remembers the most recent run (`@last`) in a file. Keep that file out of the developer's home
    // folder.
    command.env("XDG_STATE_HOME", concat!(env!("CARGO_TARGET_TMPDIR"), "/state"));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    command.env("LC_ALL", "C.UTF-8").spawn().expect("the binary starts")
}

async fn ended(node: &NodeClient, arguments: &[&str]) -> Output {
    run_with_stdin(node, "", arguments).await
}

/// Runs a command to completion, with this input on stdin.
async fn run_with_stdin(node: &NodeClient, input: &str, arguments: &[&str]) -> Output {
    let mut child = spawned(node, arguments);
    let mut stdin = child.stdin.take().expect("stdin is piped");
    // Ignore write errors, because a command that reads no input may have closed stdin.
    stdin.write_all(input.as_bytes()).await.ok();
    drop(stdin);
    let output = timeout(WAIT_TIMEOUT, child.wait_with_output()).await;
    let output =
        output.unwrap_or_else(|_| panic!("orc {arguments:?} does not end")).expect("the command ends");
    crate::leaks::assert_none(&crate::leaks::in_bytes("stderr", &output.stderr));
    output
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}

/// Runs a command, expects success, and returns its stdout.
async fn orc(node: &NodeClient, arguments: &[&str]) -> String {
    let output = ended(node, arguments).await;
    assert!(output.status.success(), "orc {arguments:?}: {}", text(&output.stderr));
    text(&output.stdout)
}

/// Runs a command with `-o json`, expects success, and parses its output.
async fn json(node: &NodeClient, arguments: &[&str]) -> Value {
    let output = orc(node, &[arguments, &["-o", "json"]].concat()).await;
    serde_json::from_str(&output).unwrap_or_else(|error| panic!("orc {arguments:?}: {error}: {output}"))
}

/// Runs a command with this input on stdin, expects success, and returns its stdout.
async fn orc_with_stdin(node: &NodeClient, input: &str, arguments: &[&str]) -> String {
    let output = run_with_stdin(node, input, arguments).await;
    assert!(output.status.success(), "orc {arguments:?}: {}", text(&output.stderr));
    text(&output.stdout)
}

/// Runs a command, expects this exit code, and returns its stderr.
async fn refused(node: &NodeClient, code: i32, arguments: &[&str]) -> String {
    let output = ended(node, arguments).await;
    let printed = text(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "orc {arguments:?}: {printed}");
    printed
}

/// Runs a command, expects success, and returns its stderr.
async fn orc_stderr(node: &NodeClient, arguments: &[&str]) -> String {
    let output = ended(node, arguments).await;
    assert!(output.status.success(), "orc {arguments:?}: {}", text(&output.stderr));
    text(&output.stderr)
}

/// Checks that a text contains all these parts.
#[track_caller]
fn assert_contains(output: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(output.contains(part), "{part:?} is not in {output}"));
}

/// Parses JSON lines.
#[track_caller]
fn documents(output: &str) -> Vec<Value> {
    let document =
        |line: &str| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {output}"));
    output.lines().map(document).collect()
}

/// Writes a file, and returns its path.
fn file(folder: &tempfile::TempDir, name: &str, text: &str) -> String {
    let path: &Path = &folder.path().join(name);
    std::fs::write(path, text).expect("a file");
    path.to_str().expect("UTF-8").to_owned()
}

/// The value of a state key, read over HTTP.
async fn stored(node: &NodeClient, key: &str) -> Option<Value> {
    let read = node.read(&format!("/state/keys/{key}")).await;
    (read.status == 200).then(|| read.json()["value"].clone())
}

/// Starts a node that no other test uses.
async fn dedicated_node() -> Node {
    let mut command = server(1, None);
    command.args(["--bootstrap", "--preset", "testing"]);
    start(command).await
}

struct RunningCommand {
    child: Child,
    stdout: BufReader<ChildStdout>,
    stderr: BufReader<ChildStderr>,
}

impl RunningCommand {
    fn new(node: &NodeClient, arguments: &[&str]) -> RunningCommand {
        RunningCommand::of(spawned(node, arguments))
    }

    /// Runs a command in a pseudo-terminal created by `script`. All terminal output arrives on stdout.
    fn on_terminal(node: &NodeClient, arguments: &[&str]) -> RunningCommand {
        RunningCommand::on_terminal_sized(node, 40, 120, arguments)
    }

    /// Like [`RunningCommand::on_terminal`], with a terminal of this size.
    fn on_terminal_sized(node: &NodeClient, rows: u16, columns: u16, arguments: &[&str]) -> RunningCommand {
        let (orc, arguments) = (env!("CARGO_BIN_EXE_orc"), arguments.join(" "));
        let line = format!("stty rows {rows} cols {columns} && {orc} --addr {} {arguments}", node.base);
        let mut command = Command::new("script");
        command.args(["-qec", &line, "/dev/null"]).env("TERM", "xterm");
        RunningCommand::of(piped(command))
    }

    fn of(mut child: Child) -> RunningCommand {
        let stdout = BufReader::new(child.stdout.take().expect("stdout is piped"));
        let stderr = BufReader::new(child.stderr.take().expect("stderr is piped"));
        RunningCommand { child, stdout, stderr }
    }

    /// Waits for a line on stderr that contains this text.
    async fn wait_for_stderr(&mut self, part: &str) {
        wait_for(&mut self.stderr, part).await;
    }

    /// Waits for a line on stdout that contains this text.
    async fn wait_for_stdout(&mut self, part: &str) {
        wait_for(&mut self.stdout, part).await;
    }

    /// Waits until the screen shows this text, and returns all output since the call.
    async fn wait_for_screen(&mut self, part: &str) -> String {
        let mut bytes = Vec::new();
        loop {
            // Decode lossily, because the bytes read so far may end in the middle of a UTF-8 character.
            let output = String::from_utf8_lossy(&bytes).into_owned();
            if output.contains(part) {
                return output;
            }
            let read = timeout(WAIT_TIMEOUT, self.stdout.read_buf(&mut bytes)).await;
            let read = read.unwrap_or_else(|_| panic!("no {part:?}: {output}")).expect("text");
            assert!(read > 0, "the command ended without {part:?}: {output}");
        }
    }

    /// The next line on stdout.
    async fn line(&mut self) -> String {
        let mut line = String::new();
        let read = timeout(WAIT_TIMEOUT, self.stdout.read_line(&mut line)).await.expect("a line in time");
        assert!(read.expect("text") > 0, "the command ended early");
        line.trim_end().to_owned()
    }

    /// The next line on stdout, parsed as JSON.
    async fn json(&mut self) -> Value {
        let line = self.line().await;
        serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error}: {line}"))
    }

    /// Interrupts the command like Ctrl-C, and expects it to end.
    async fn stop(self) {
        self.interrupt().await;
        assert_eq!(self.end().await.0, Some(130), "the exit code names the reason");
    }

    /// Interrupts the command like Ctrl-C.
    async fn interrupt(&self) {
        self.signal("-INT").await;
    }

    async fn signal(&self, signal: &str) {
        let id = self.child.id().expect("the command is running").to_string();
        assert!(
            Command::new("kill").args([signal, &id]).status().await.expect("kill is installed").success()
        );
    }

    /// Waits for the command to exit. Returns its exit code and the remaining stdout and stderr.
    async fn end(mut self) -> (Option<i32>, String, String) {
        let (mut printed, mut error_output) = (String::new(), String::new());
        let read = async {
            self.stderr.read_to_string(&mut error_output).await.expect("text");
            self.stdout.read_to_string(&mut printed).await.expect("text");
            self.child.wait().await.expect("the command ends").code()
        };
        let code = timeout(WAIT_TIMEOUT, read).await.expect("the command ends in time");
        (code, printed.trim().to_owned(), error_output)
    }
}

async fn wait_for(lines: &mut (impl AsyncBufRead + Unpin), part: &str) {
    let mut output = String::new();
    while !output.contains(part) {
        let mut line = String::new();
        let read = timeout(WAIT_TIMEOUT, lines.read_line(&mut line)).await;
        let read = read.unwrap_or_else(|_| panic!("no {part:?}: {output}")).expect("text");
        assert!(read > 0, "the command ended without {part:?}: {output}");
        output.push_str(&line);
    }
}
