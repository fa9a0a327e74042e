//! Lists the commands of `orc --help` under headings, which clap cannot do by itself.

use clap::Command;

const GROUPS: [(&str, &[&str]); 7] = [
    ("Start", &["init", "validate", "dev", "run", "ui"]),
    ("Runs", &["runs", "approval", "batch", "task"]),
    ("Workflows", &["repo", "workflow", "schedule", "secret", "cache", "budget"]),
    ("Workers and data", &["worker", "component", "action", "bridge", "mcp", "state", "event"]),
    ("Cluster", &["server", "cluster", "status", "doctor", "healthcheck", "bench"]),
    ("Access", &["login", "logout", "whoami", "context", "access", "token", "identity", "audit"]),
    ("This program", &["options", "completions", "man", "version"]),
];

pub(super) fn with_grouped_help(command: Command) -> Command {
    let styles = command.get_styles().clone();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let width = command.get_subcommands().map(|inner| inner.get_name().len()).max().unwrap_or_default();
    let mut lines = vec!["{about-with-newline}\n{usage-heading} {usage}".to_owned()];
    for (heading, names) in GROUPS {
        lines.push(format!("\n{header}{heading}:{header:#}"));
        // A build without the integrations lacks some of the commands.
        for inner in names.iter().filter_map(|name| command.find_subcommand(name)) {
            let about = inner.get_about().map(ToString::to_string).unwrap_or_default();
            lines.push(format!("  {literal}{:<width$}{literal:#}  {about}", inner.get_name()));
        }
    }
    lines.push(format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}"));
    command.help_template(lines.join("\n"))
}
