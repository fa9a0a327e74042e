//! Runs the `check` of an agent: a script that must pass before the step can complete.

use std::time::Duration;

use orc_client::TaskError;
use orc_client::wire::{Millis, codes};
use orc_internal::transcript::Event;
use serde::Deserialize;
use serde_json::{Value, json};

use super::attempt::Attempt;
use crate::process::{Finished, OutputLog, Program, Stopped, TAIL_BYTES};
use crate::shell::Shell;

const RUNS_DEFAULT: u32 = 3;
/// How much of the end of the script's output the agent gets.
const FEEDBACK_BYTES: usize = 16 * 1024;
/// The code with which the program `timeout` reports the same.
const TIMEOUT_CODE: i32 = 124;
/// The code with which a shell reports a missing program.
const NOT_FOUND_CODE: i32 = 127;

#[derive(Debug, Deserialize)]
pub(super) struct Check {
    run: String,
    /// How often the script may run.
    max: Option<u32>,
    shell: Option<String>,
    timeout: Option<Millis>,
}

/// One run of the script.
struct CheckRun {
    finished: Finished,
    exit_code: i32,
    /// Completes a sentence that begins with "the check".
    ending: String,
}

impl Check {
    /// Returns whether the script has passed. A failure becomes the next message for the agent.
    pub(super) async fn passes(&self, attempt: &Attempt<'_>) -> Result<bool, TaskError> {
        let CheckRun { finished, exit_code, ending } = self.run_once(attempt).await?;
        let mut notes = attempt.notes();
        notes.check_count += 1;
        if exit_code == 0 {
            return Ok(true);
        }
        let (command, text) = (self.run.trim(), printed(&finished, FEEDBACK_BYTES));
        notes.message = Some(format!(
            "The check `{command}` {ending}. Fix the cause, and then give your final answer again, in the \
             form that was asked for. Its output ends with:\n\n{text}"
        ));
        let (count, max) = (notes.check_count, self.max.unwrap_or(RUNS_DEFAULT));
        let remedy = match (&attempt.place.setup.container, &attempt.place.setup.sandbox) {
            (Some(_), _) => "add it to the step's image",
            (None, Some(_)) => {
                "install it, or show its folder to the sandbox with `orc worker --sandbox-read`"
            }
            (None, None) => "install it on the worker, or list it in `tools`",
        };
        let problem = match self.missing_program(&text).filter(|_| exit_code == NOT_FOUND_CODE) {
            Some(program) => format!("cannot start, because `{program}` was not found: {remedy}"),
            None if count < max => return Ok(false),
            None if exit_code == NOT_FOUND_CODE => {
                format!("{ending} in run {count} of {max}: a program was not found, so {remedy}")
            }
            None => format!("{ending} in run {count} of {max}: raise `check.max`, or retry the run"),
        };
        let message = format!("the check {problem}. It printed: {}", printed(&finished, 2048).trim());
        Err(TaskError::permanent("CHECK_FAILED", message))
    }

    /// Runs the script without counting the run. Returns the end of its output if it fails.
    pub(super) async fn failure(&self, attempt: &Attempt<'_>) -> Result<Option<String>, TaskError> {
        let run = self.run_once(attempt).await?;
        Ok((run.exit_code != 0).then(|| printed(&run.finished, FEEDBACK_BYTES)))
    }

    /// Runs the script, and records the run in the transcript.
    async fn run_once(&self, attempt: &Attempt<'_>) -> Result<CheckRun, TaskError> {
        let (finished, exit_code, ending) = match self.execute(attempt).await {
            Ok(finished) => {
                let code = finished.exit_code();
                (finished, code, format!("failed with exit code {code}"))
            }
            Err(Stopped { error, partial: Some(finished) }) if error.code == codes::TASK_TIMEOUT => {
                (finished, TIMEOUT_CODE, "took too long and was stopped".to_owned())
            }
            Err(stopped) => return Err(stopped.error),
        };
        let (command, text) = (self.run.trim().to_owned(), printed(&finished, FEEDBACK_BYTES));
        attempt.transcript.record(Event::Check { command, exit_code, text });
        Ok(CheckRun { finished, exit_code, ending })
    }

    /// A program that the check itself names, and that the `PATH` lacks. A path or a name in another script may be
    /// the agent's mistake.
    fn missing_program<'t>(&self, output: &'t str) -> Option<&'t str> {
        let is_separator = |letter: char| letter.is_whitespace() || ";&|()".contains(letter);
        let shell = self.shell.as_deref().unwrap_or("sh");
        let words = Vec::from_iter(self.run.split(is_separator).chain(shell.split(' ').take(1)));
        let names = output.lines().filter_map(|line| {
            let ends = [": not found", ": command not found", " could not be started in the sandbox"];
            ends.into_iter().find_map(|end| line.split_once(end))?.0.rsplit(' ').next()
        });
        names.rev().find(|name| !name.is_empty() && !name.contains('/') && words.contains(name))
    }

    /// The output `check`.
    pub(super) fn summary(&self, passed: bool, runs: u32) -> Value {
        json!({ "command": self.run.trim(), "passed": passed, "runs": runs })
    }

    async fn execute(&self, attempt: &Attempt<'_>) -> Result<Finished, Stopped> {
        let shell = Shell::new(self.shell.as_deref().unwrap_or("sh"), true)?;
        let script = attempt.write_file(shell.file_name(), &shell.source(&self.run))?;
        let mut program = Program {
            argv: shell.argv(script.path(), std::iter::empty()),
            output_bytes: TAIL_BYTES,
            output_log: OutputLog::Lines,
            merges_streams: true,
            ..attempt.program()
        };
        program.timeout = program.timeout.into_iter().chain(self.timeout.map(Duration::from)).min();
        // The script executes the agent's code, so it inherits no keys of models.
        program
            .env
            .retain(|(name, _)| name.to_str().is_some_and(|name| attempt.request.env.contains_key(name)));
        Box::pin(attempt.place.run(program, None, |_closed| std::future::ready(Ok(())))).await
    }
}

fn printed(finished: &Finished, bytes: usize) -> String {
    finished.stdout.quote(bytes) + &finished.stderr.quote(bytes)
}
