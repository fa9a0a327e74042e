//! `orc budget`: what coding agents have spent, and how much more they may spend.

use clap::Subcommand;
use orc_client::wire::{BudgetAccount, PageQuery};

use crate::{
    Failure, Global, Out,
    args::values,
    connect::{client, with_timeout},
    output::{Column, column, optional_column, wide},
};

#[derive(Debug, Subcommand)]
pub enum BudgetCommand {
    /// Lists the budgets that agents have used
    #[command(visible_alias = "ls", after_help = "Example:\n  orc budget list")]
    List {
        /// The number of budgets to show, from 1 to 500
        #[arg(long)]
        limit: Option<u32>,
        /// Continues an earlier list
        #[arg(long)]
        cursor: Option<String>,
    },
    /// Adds an amount to the limit of a budget
    #[command(after_help = "Example:\n  orc budget raise orc.budget.workflow.review 20")]
    Raise {
        /// The budget's key, from the list or from the error of a step
        key: String,
        /// The amount to add, in US dollars
        usd: f64,
    },
}

const COLUMNS: [Column<BudgetAccount>; 6] = [
    column("KEY", |row, _| row.key.clone()),
    column("SPENT", |row, _| cell(row.spent_usd, row.is_cost_guessed)),
    column("LIMIT", |row, _| values::or_dash(row.limit_usd.map(dollars))),
    column("LEFT", |row, _| values::or_dash(left(row))),
    optional_column("RESETS", |row, _| row.until.map(|until| until.to_string()).unwrap_or_default()),
    wide("RAISED", |row, _| dollars(row.raised_usd)),
];

pub(crate) async fn run(global: &Global, out: &Out, command: BudgetCommand) -> Result<(), Failure> {
    let budgets = client(global)?.budgets();
    match command {
        BudgetCommand::List { limit, cursor } => {
            let query = PageQuery { limit, cursor };
            let page = with_timeout(global, async { Ok(budgets.list(&query).await?) }).await?;
            out.page(&page, &COLUMNS, |row| row.key.clone())?;
            explain_guesses(out, page.items.iter().any(|row| row.is_cost_guessed));
            Ok(())
        }
        BudgetCommand::Raise { key, usd } => {
            let row = with_timeout(global, async { Ok(budgets.raise(&key, usd).await?) }).await?;
            let left = left(&row).map(|left| format!(", and has {left} left")).unwrap_or_default();
            out.item(&row, &key, || format!("{key} is raised by {}{left}", dollars(usd)))?;
            explain_guesses(out, row.is_cost_guessed);
            Ok(())
        }
    }
}

fn left(row: &BudgetAccount) -> Option<String> {
    row.limit_usd.map(|limit| dollars((limit - row.spent_usd).max(0.0)))
}

/// Formats the cost of a run, if it has one.
pub(crate) fn run_cost(report: &orc_client::wire::RunReport) -> Option<String> {
    let mark = if report.is_cost_guessed {
        " (a guess: an answer broke off, or `orc worker --model-prices` lacks a price)"
    } else {
        ""
    };
    Some(format!("{}{mark}", dollars(report.cost_usd?)))
}

/// Formats a cost for a table, below which [`explain_guesses`] explains the mark.
pub(crate) fn cell(usd: f64, is_guessed: bool) -> String {
    format!("{}{}", dollars(usd), if is_guessed { " (guess)" } else { "" })
}

pub(crate) fn explain_guesses(out: &Out, has_guess: bool) {
    // A list that follows changes would repeat the note.
    if has_guess && !out.shows_changes() {
        out.hint("note: a cost is a guess if a model's answer broke off, or if `orc worker --model-prices` lacks its price");
    }
}

/// Formats an amount. Less than a cent gets more digits, so that it does not look free.
pub(crate) fn dollars(usd: f64) -> String {
    if usd > 0.0 && usd < 0.01 { format!("${usd:.4}") } else { format!("${usd:.2}") }
}
