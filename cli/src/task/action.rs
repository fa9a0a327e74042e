//! `orc action`: sets, removes and lists the rate limits of actions.

use clap::Subcommand;
use orc_client::wire::{ActionLimit, RateLimit};

use crate::{
    Failure, Global, Out,
    args::values,
    connect::{client, with_timeout},
    output::{Column, column},
};

#[derive(Debug, Subcommand)]
pub enum ActionCommand {
    /// Limits how many attempts of an action start in any period; further tasks wait
    #[command(
        after_help = "Examples:\n  orc action limit send_mail 100/1m\n  orc action limit send_mail --remove"
    )]
    Limit {
        /// The action
        action: String,
        /// Number of attempts and length of the period, such as 100/1m or 5/s
        #[arg(value_name = "N/DURATION", value_parser = rate, required_unless_present = "remove")]
        rate: Option<RateLimit>,
        /// Removes the limit
        #[arg(long, conflicts_with = "rate")]
        remove: bool,
    },
    /// Lists the actions that have a limit
    #[command(after_help = "Example:\n  orc action limits")]
    Limits,
}

const COLUMNS: [Column<ActionLimit>; 3] = [
    column("ACTION", |one, _| one.action.clone()),
    column("LIMIT", |one, _| one.limit.unwrap_or_default().to_string()),
    column("PER", |one, _| period(one)),
];

pub(crate) async fn run(global: &Global, out: &Out, command: ActionCommand) -> Result<(), Failure> {
    let tasks = client(global)?.tasks();
    let ActionCommand::Limit { action, rate, .. } = command else {
        let limits = with_timeout(global, async { Ok(tasks.action_limits().await?) }).await?;
        return out.page(&limits, &COLUMNS, |one| one.action.clone());
    };
    let changed = with_timeout(global, async { Ok(tasks.limit_action(&action, rate).await?) }).await?;
    out.item(&changed, &action, || match changed.limit {
        Some(limit) => format!("Action {action} is limited to {limit} per {}", period(&changed)),
        None => format!("Action {action} has no limit"),
    })
}

fn period(limit: &ActionLimit) -> String {
    values::millis(limit.per.map(|per| per.0))
}

/// Parses `100/1m`. A unit alone, as in `5/s`, means one of that unit.
pub(super) fn rate(text: &str) -> Result<RateLimit, String> {
    let parts = text.split_once('/').and_then(|(limit, per)| Some((limit.parse().ok()?, per)));
    let (limit, per) = parts.ok_or("expected a number and a duration, such as 100/1m")?;
    let one = if per.starts_with(char::is_alphabetic) { "1" } else { "" };
    Ok(RateLimit::new(limit, values::duration(&format!("{one}{per}"))?))
}
