//! Parses the command line. Empty environment variables are ignored, and `--help` omits the global options.
//! For some mistakes, the error suggests the intended command.

mod groups;
pub(crate) mod ids;
pub(crate) mod inputs;
mod near_miss;
#[cfg(test)]
mod reference;
pub(crate) mod values;

use std::ffi::OsString;

use clap::{
    ArgMatches, Args, Command, CommandFactory, FromArgMatches, error::ErrorKind, parser::ValueSource,
};

use crate::{Cli, Failure, Global, Out, failure::EXIT_CODES, with_variables};

/// The last line of every help text.
const HELP_FOOTER: &str = "Options of all commands, such as --addr, -o json and --timeout: orc options";

#[derive(Debug, Args)]
pub struct PageArgs {
    /// Maximum number of results per page
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=500))]
    pub(crate) limit: u32,
    /// Continues from the cursor that the previous page printed
    #[arg(long)]
    pub(crate) cursor: Option<String>,
}

/// Parses the arguments of this process. Exits after printing an error or a help text.
pub fn parse() -> Cli {
    let words: Vec<OsString> = std::env::args_os().collect();
    read(&words).unwrap_or_else(|error| {
        let is_wrong = !matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
        if let Some(suggestion) = suggestion(&words).filter(|_| is_wrong) {
            // If stderr is closed, the message is lost.
            error.print().ok();
            crate::failure::hint(&format!("did you mean `{suggestion}`?"));
            std::process::exit(error.exit_code());
        }
        error.exit()
    })
}

fn read(words: &[OsString]) -> Result<Cli, clap::Error> {
    let mut command = command();
    let mut matches =
        command.try_get_matches_from_mut(words).map_err(|error| near_miss::improve(error, words))?;
    if let Some(text) = misplaced_dash(&command, &matches) {
        return Err(command.error(ErrorKind::InvalidValue, text));
    }
    let addr_source = matches.value_source("addr");
    let local_source = matches.value_source("local");
    let mut cli = Cli::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))?;
    // A flag that names a cluster comes before `ORC_LOCAL`.
    if local_source == Some(ValueSource::EnvVariable)
        && (addr_source == Some(ValueSource::CommandLine)
            || cli.global.context.is_some()
            || cli.global.cluster_key.is_some())
    {
        cli.global.local = None;
    }
    cli.global.writes = orc_client::writes::Writes::new(cli.global.idempotency_key.clone());
    let addr = &mut cli.global.addr;
    addr.retain(|part| !part.trim().is_empty());
    if addr.is_empty() && addr_source == Some(ValueSource::CommandLine) {
        let text = "--addr is empty: write HOST:PORT, or leave it out";
        return Err(command.error(ErrorKind::InvalidValue, text));
    }
    cli.global.addr_origin = match addr_source {
        Some(ValueSource::CommandLine) => "--addr",
        Some(ValueSource::EnvVariable) if !addr.is_empty() => "ORC_ADDR",
        _ => "",
    };
    if addr.is_empty() {
        addr.push(crate::DEFAULT_ADDRESS.to_owned());
    }
    Ok(cli)
}

/// Finds a `-` that cannot stand for stdin or stdout, and returns the error message.
fn misplaced_dash(command: &Command, matches: &ArgMatches) -> Option<String> {
    for arg in command.get_arguments() {
        let id = arg.get_id().as_str();
        let is_folder = arg
            .get_value_names()
            .unwrap_or_default()
            .iter()
            .any(|name| name.ends_with("DIR") || name.as_str() == "FOLDER");
        let reason = match id {
            "app_key" => "the file is read again when the key changes",
            "download" => "it names a folder; --tar writes to stdout",
            _ if is_folder => "it names a folder",
            _ => continue,
        };
        if matches.try_get_raw(id).ok().flatten().is_some_and(|mut values| values.any(|value| value == "-")) {
            let name = arg.get_long().map_or_else(|| "DIR".to_owned(), |long| format!("--{long}"));
            return Some(format!("{name} cannot be `-`, because {reason}"));
        }
    }
    let (name, matches) = matches.subcommand()?;
    misplaced_dash(command.find_subcommand(name)?, matches)
}

/// Builds the command tree and hides the global options from the help.
fn command() -> Command {
    let output = std::env::var("ORC_OUTPUT").ok();
    let command = with_variables(Cli::command(), output.as_deref());
    groups::with_grouped_help(with_shared_help(hide_global_options(command)))
}

pub(crate) fn hide_global_options(command: Command) -> Command {
    command.mut_args(|arg| if arg.is_global_set() { arg.hide(true) } else { arg })
}

fn with_shared_help(command: Command) -> Command {
    let help = match command.get_after_help() {
        Some(examples) => format!("{examples}\n\n{HELP_FOOTER}"),
        None => HELP_FOOTER.to_owned(),
    };
    // Ignore empty environment variables, because Docker Compose and CI systems pass an empty string for a
    // variable that has no value.
    let is_empty = |name: &std::ffi::OsStr| std::env::var_os(name).is_some_and(|value| value.is_empty());
    command
        .after_help(help)
        .mut_args(|arg| match arg.get_env().is_some_and(is_empty) {
            true => arg.env(None::<&'static str>),
            false => arg,
        })
        .mut_subcommands(with_shared_help)
}

/// `orc options`: prints the shared options and the exit codes.
pub(crate) fn options(out: &Out) -> Result<(), Failure> {
    let options = Global::augment_args(Command::new("orc").disable_help_flag(true));
    let options = options.help_template("{all-args}").render_help();
    let codes: Vec<String> =
        EXIT_CODES.iter().map(|(code, meaning)| format!("  {code:<8}  {meaning}")).collect();
    out.text(&format!("{}\n\nExit codes:\n{}", options.ansi().to_string().trim_end(), codes.join("\n")))
}

/// Suggests `orc runs list …` if the user typed `orc run list …`, and likewise for the other subcommands.
pub(crate) fn suggestion(words: &[OsString]) -> Option<String> {
    let words: Vec<&str> = words.iter().skip(1).map(|word| word.to_str()).collect::<Option<_>>()?;
    let rest = &words[words.iter().position(|word| *word == "run")? + 1..];
    let tree = Cli::command();
    tree.find_subcommand("runs")?.find_subcommand(rest.first()?)?;
    let quoted =
        |word: &&str| match word.contains(|c: char| c.is_whitespace() || "'\"$&|;<>*?(){}".contains(c)) {
            true => format!("'{}'", word.replace('\'', r"'\''")),
            false => (*word).to_owned(),
        };
    Some(format!("orc runs {}", rest.iter().map(quoted).collect::<Vec<_>>().join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    fn help(line: &str) -> String {
        read(&words(line)).expect_err("clap returns help as an error").to_string()
    }

    #[test]
    fn help_omits_global_options_and_points_to_orc_options() {
        let shown = help("orc runs list --help");
        assert!(
            shown.contains("--workflow") && shown.contains("Examples:") && shown.contains(HELP_FOOTER),
            "{shown}"
        );
        assert!(!shown.contains("--no-headers") && !shown.contains("ORC_ADDR"), "{shown}");
        assert!(help("orc help cluster config").contains(HELP_FOOTER));
    }

    #[test]
    fn hidden_global_options_are_accepted_in_any_position() {
        for line in
            ["orc -o json runs list --utc --addr a:1,,b:2", "orc runs list -o json --utc --addr a:1,b:2,"]
        {
            let global = read(&words(line)).expect("the arguments are valid").global;
            assert_eq!((global.utc, global.addr.join(" ").as_str()), (true, "a:1 b:2"), "{line}");
        }
        assert!(read(&["orc", "status", "--addr", ""].map(OsString::from)).is_err());
    }

    #[test]
    fn commands_accept_singular_and_plural() {
        let pairs = "task batch approval component event workflow schedule".split(' ');
        for word in pairs {
            let many = if word == "batch" { "batches".to_owned() } else { format!("{word}s") };
            assert!(read(&words(&format!("orc {word} list"))).is_ok(), "{word}");
            assert!(read(&words(&format!("orc {many} ls"))).is_ok(), "{many}");
        }
        for line in ["orc logs @last -f", "orc log run_1", "orc runs log run_1", "orc e ls"] {
            read(&words(line)).unwrap_or_else(|error| panic!("{line}: {error}"));
        }
    }

    #[test]
    fn newer_commands_do_not_make_abbreviations_ambiguous() {
        for (short, full) in [
            ("t", "task"),
            ("ac", "action"),
            ("se", "server"),
            ("l", "logs"),
            ("lo", "logs"),
            ("d", "dev"),
            ("m", "mcp"),
            ("v", "version"),
        ] {
            assert_eq!(help(&format!("orc {short} -h")), help(&format!("orc {full} -h")));
        }
    }

    #[test]
    fn the_help_lists_each_command_once_in_a_group() {
        let shown = help("orc --help");
        for command in Cli::command().get_subcommands() {
            assert_eq!(
                shown.matches(&format!("\n  {} ", command.get_name())).count(),
                usize::from(!command.is_hide_set()),
                "{}",
                command.get_name()
            );
        }
        assert!(shown.contains("Start:\n  init ") && shown.contains("--version"), "{shown}");
    }

    #[test]
    fn a_command_of_another_tool_suggests_ours() {
        for (word, meant) in
            [("lint", "validate"), ("new", "init"), ("retry", "runs retry"), ("rnus", "runs")]
        {
            let shown = help(&format!("orc {word}"));
            assert!(shown.contains(&format!("'{meant}'")), "{shown}");
        }
        assert!(!help("orc lamp").contains("'l'"), "an abbreviation is no useful suggestion");
    }

    #[test]
    fn run_list_suggests_runs_list() {
        let suggested = |line: &str| suggestion(&words(line));
        assert_eq!(
            suggested("orc run list --status failed").as_deref(),
            Some("orc runs list --status failed")
        );
        assert_eq!(suggested("orc --addr a:1 run logs @last").as_deref(), Some("orc runs logs @last"));
        assert_eq!(suggested("orc run nightly --watch"), None);
        assert_eq!(suggested("orc status"), None);
    }
}
