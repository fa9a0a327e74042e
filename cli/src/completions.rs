//! `orc completions`: writes a script that completes commands, options and the values of closed sets.

use clap::{Command, CommandFactory, builder::PossibleValuesParser};
use clap_complete::Shell;

use crate::{Cli, Failure, Out};

const RUN_STATUSES: &str = "queued running paused waiting cancelling completed failed cancelled timed_out";
const TASK_STATUSES: &str = "blocked queued running retrying completed failed cancelled timed_out";

pub(crate) fn run(shell: Shell) -> Result<(), Failure> {
    Out::raw(&script(shell))
}

fn script(shell: Shell) -> Vec<u8> {
    let mut command = Cli::command().mut_subcommands(|command| {
        let subject = command.get_name().to_owned();
        with_values(command, &subject)
    });
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "orc", &mut script);
    script
}

/// Declares the values of options that the real parser takes as text, because they also accept lists or numbers.
fn with_values(command: Command, subject: &str) -> Command {
    command.mut_subcommands(|inner| with_values(inner, subject)).mut_args(|arg| {
        let values: &'static str = match (subject, arg.get_long()) {
            ("runs", Some("status")) => RUN_STATUSES,
            ("task", Some("status")) => TASK_STATUSES,
            ("runs" | "task", Some("sort")) => "-createdAt createdAt -endedAt endedAt",
            ("run" | "task", Some("priority")) => "LOW NORMAL HIGH CRITICAL URGENT",
            ("dev" | "server", Some("preset")) => "development production testing",
            _ => return arg,
        };
        arg.value_parser(PossibleValuesParser::new(values.split(' ')))
    })
}

#[cfg(test)]
mod tests {
    use orc_client::wire::{RunStatus, TaskStatus};

    use super::*;

    #[test]
    fn known_statuses_and_other_closed_values_are_offered() {
        assert!(RUN_STATUSES.split(' ').all(|word| !matches!(RunStatus::from(word), RunStatus::Unknown(_))));
        assert!(
            TASK_STATUSES.split(' ').all(|word| !matches!(TaskStatus::from(word), TaskStatus::Unknown(_)))
        );
        let script = String::from_utf8(script(Shell::Bash)).unwrap();
        for values in [RUN_STATUSES, TASK_STATUSES, "LOW NORMAL", "development production"] {
            assert!(script.contains(values), "{values}");
        }
    }
}
