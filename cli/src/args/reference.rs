//! Tests that `docs/reference/commands.md` matches the commands. `ORC_WRITE_DOCS=1 cargo test -p orc-cli`
//! regenerates the page.

use std::fmt::Write;

use clap::{Arg, Command, CommandFactory};

use crate::Cli;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/commands.md");
const HEAD: &str = "# Commands\n\nAll commands with their options, as `orc COMMAND --help` shows them. \
[Command line](command-line.md) has the options that all\ncommands share. A test compares this page with the \
program.\n";

fn describe(page: &mut String, command: &Command, path: &str) {
    let all: Vec<&Command> = command
        .get_subcommands()
        .filter(|command| !command.is_hide_set() && command.get_name() != "help")
        .collect();
    for command in all {
        let path = format!("{path} {}", command.get_name());
        if command.has_subcommands() {
            describe(page, command, &path);
            continue;
        }
        let own = |arg: &&Arg| !arg.is_global_set() && !arg.is_hide_set() && arg.get_id() != "help";
        let values: String = command.get_positionals().filter(own).map(|arg| format!(" {arg}")).collect();
        writeln!(page, "\n## `{path}`\n\n{}.", table_cell(command.get_about()))
            .expect("strings can be written");
        let aliases: Vec<String> = command.get_visible_aliases().map(|name| format!("`{name}`")).collect();
        if !aliases.is_empty() {
            writeln!(page, "Also: {}.", aliases.join(", ")).expect("strings can be written");
        }
        writeln!(page, "\n```text\n{path}{values} [OPTIONS]\n```").expect("strings can be written");
        let mut rows = command.get_arguments().filter(own).peekable();
        if rows.peek().is_some() {
            page.push_str("\n| argument | meaning |\n|---|---|\n");
        }
        for arg in rows {
            let short = arg.get_short().filter(|_| arg.get_long().is_some());
            let short = short.map_or_else(String::new, |short| format!("`-{short}`, "));
            let name = arg.to_string().replace('|', "\\|");
            let mut meaning = table_cell(arg.get_help());
            let defaults: Vec<String> =
                arg.get_default_values().iter().map(|value| value.to_string_lossy().into_owned()).collect();
            if !defaults.is_empty() && arg.get_action().takes_values() {
                write!(meaning, " (default: `{}`)", defaults.join(",")).expect("strings can be written");
            }
            writeln!(page, "| {short}`{name}` | {meaning} |").expect("strings can be written");
        }
    }
}

/// Formats a help text as a cell of a Markdown table.
fn table_cell(text: Option<&clap::builder::StyledStr>) -> String {
    let text = text.map(ToString::to_string).unwrap_or_default();
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|").replace('<', "&lt;")
}

#[test]
fn the_page_of_commands_is_up_to_date() {
    let mut command = Cli::command();
    command.build();
    let mut page = HEAD.to_owned();
    describe(&mut page, &command, "orc");
    if std::env::var_os("ORC_WRITE_DOCS").is_some() {
        std::fs::write(PAGE, &page).expect("the page can be written");
    }
    let written = std::fs::read_to_string(PAGE).unwrap_or_default();
    assert!(page == written, "regenerate the page: ORC_WRITE_DOCS=1 cargo test -p orc-cli reference");
}
