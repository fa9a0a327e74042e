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

#[derive(Debug, Deserialize)]
pub(super) struct Check {
    run: String,
    /// How often the script may run.
    max: Option<u32>,
    shell: Option<String>,
    timeout: Option<Millis>,
}

impl Check {
    /// Returns whether the script has passed. A failure becomes the next message for the agent.
    pub(super) async fn passes(&self, attempt: &Attempt<'_>) -> Result<bool, TaskError> {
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
        let mut notes = attempt.notes();
        notes.check_count += 1;
        if exit_code != 0 {
            notes.message = Some(format!(
                "The check `{command}` {ending}. Fix the cause, and then give your final answer again, in the \
                 form that was asked for. Its output ends with:\n\n{text}"
            ));
        }
        attempt.transcript.record(Event::Check { command, exit_code, text });
        let (count, max) = (notes.check_count, self.max.unwrap_or(RUNS_DEFAULT));
        if exit_code == 0 || count < max {
            return Ok(exit_code == 0);
        }
        let advice = match exit_code {
            127 => "a program was not found, so install it or show it with `orc worker --sandbox-read`",
            _ => "raise `check.max`, or retry the run",
        };
        let message = format!(
            "the check {ending} in run {count} of {max}: {advice}. It printed: {}",
            printed(&finished, 2048).trim()
        );
        Err(TaskError::permanent("CHECK_FAILED", message))
    }

    /// The output `check`.
    pub(super) fn summary(&self, passed: bool, runs: u32) -> Value {
        json!({ "command": self.run.trim(), "passed": passed, "runs": runs })
    }

    async fn execute(&self, attempt: &Attempt<'_>) -> Result<Finished, Stopped> {
        let shell = Shell::new(self.shell.as_deref().unwrap_or("sh"), true)?;
        let script = attempt.write_file(shell.file_name(), &self.run)?;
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
