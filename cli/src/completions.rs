//! `orc completions`: writes a script that completes commands, options and the values of closed sets. In Bash, it
//! also completes runs and repositories.

use clap::{Command, CommandFactory, builder::PossibleValuesParser};
use clap_complete::Shell;

use crate::{Cli, Failure, Out};

const RUN_STATUSES: &str = "queued running paused waiting cancelling completed failed cancelled timed_out";
const TASK_STATUSES: &str = "blocked queued running retrying completed failed cancelled timed_out";

/// Follows the generated script for Bash. The names are quoted, and are never expanded.
const BASH_NAMES: &str = r#"
_orc_with_names() {
    _orc "$@"
    local IFS=' ' subject name
    [[ $2 == -* ]] && return 0
    case "${COMP_WORDS[*]:1:COMP_CWORD-1}" in
        *' --repo') subject=repo ;;
        'repo list' | 'repo ls' | 'repo add' | 'repo env' | 'repo help' | 'runs list' | 'runs ls' | 'runs help') return 0 ;;
        logs) subject=runs ;;
        'repo '* | 'runs '*) ((COMP_CWORD == 3)) || return 0; subject=${COMP_WORDS[1]} ;;
        *) return 0 ;;
    esac
    COMPREPLY=()
    while IFS= read -r name; do
        [[ $name == "$2"* ]] && COMPREPLY+=("$(printf %q "$name")")
    done < <(orc "$subject" list --output name --timeout 2s 2>/dev/null </dev/null)
    return 0
}
complete -F _orc_with_names -o nosort -o bashdefault -o default orc 2>/dev/null ||
    complete -F _orc_with_names -o bashdefault -o default orc
"#;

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
    if matches!(shell, Shell::Bash) {
        script.extend_from_slice(BASH_NAMES.as_bytes());
    }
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
    fn bash_asks_for_runs_and_repositories() {
        for (words, offered) in [
            ("runs get r", "runs_1 repo_x"),
            ("logs ru", "runs_1"),
            ("repo get repo_1", "repo_1"),
            ("runs list --repo repo_1", "repo_1"),
            ("runs signal runs_1 r", "fixed"),
            ("repo add r", "fixed"),
        ] {
            let script = format!(
                r#"{BASH_NAMES}
                _orc() {{ COMPREPLY=(fixed); }}
                orc() {{ printf '%s\n' "$1_1" repo_x other; }}
                COMP_WORDS=(orc {words})
                COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))
                _orc_with_names orc "${{COMP_WORDS[COMP_CWORD]}}"
                printf %s "${{COMPREPLY[*]}}""#
            );
            let output = std::process::Command::new("bash").arg("-c").arg(script).output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout), offered, "{words}");
        }
    }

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
