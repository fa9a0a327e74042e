//! `orc repo agents`: the work of a repository's agents, and its figures.

use std::time::Duration;

use clap::Args;
use orc_client::{
    Client, Error,
    wire::{AgentFigures, AgentFiguresQuery, AgentTotals, AgentWork, AgentWorkQuery},
};
use serde::Serialize;

use crate::{
    Failure, Global, Out,
    args::values,
    budget::{self, dollars},
    connect::with_timeout,
    output::{Column, column, optional_column, spare_column, text_column, wide},
};

#[derive(Debug, Args)]
pub struct AgentsArgs {
    /// The repository's name
    name: String,
    /// Leaves out finished work whose last activity is longer ago
    #[arg(long, value_name = "DURATION", default_value = "30d", value_parser = values::duration)]
    since: Duration,
    /// Shows only this issue and the tasks of its plan, each after its blockers
    #[arg(long, value_name = "NUMBER")]
    plan: Option<u64>,
    /// Shows only work that waits for a person
    #[arg(long)]
    needs_person: bool,
}

#[derive(Serialize)]
struct Report {
    items: Vec<AgentWork>,
    /// Absent if the items are only a part of the work that the figures count.
    #[serde(skip_serializing_if = "Option::is_none")]
    figures: Option<AgentFigures>,
}

const COLUMNS: [Column<AgentWork>; 11] = [
    column("ISSUE", |work, _| work.name.clone()),
    text_column(
        "TITLE",
        |work, _| if work.title.is_empty() { work.file.clone() } else { work.title.clone() },
    ),
    optional_column("AFTER", |work, _| work.blockers.join(", ")),
    optional_column("PULL REQUEST", |work, _| {
        work.pull_requests.iter().map(|pull| format!("#{}", pull.number)).collect::<Vec<_>>().join(", ")
    }),
    column("PHASE", |work, _| work.phase.clone()),
    spare_column("ROUNDS", |work, _| work.rounds.to_string()),
    column("COST", |work, _| budget::cell(work.cost_usd, work.is_cost_guessed)),
    optional_column("WAITS FOR", |work, _| work.actor.clone().unwrap_or_default()),
    wide("FILE", |work, _| work.file.clone()),
    wide("RUN", |work, _| values::or_dash(work.run_id.as_ref())),
    wide("REASON", |work, _| work.reason.clone()),
];

pub(super) async fn run(
    global: &Global,
    out: &Out,
    client: &Client,
    args: AgentsArgs,
) -> Result<(), Failure> {
    let mut report = with_timeout(global, async { Ok(read(client, &args).await?) }).await?;
    if args.plan.is_some() {
        report.items = in_order(report.items);
    }
    if out.wants_one_document() {
        return out.document(&report);
    }
    if !out.is_human_readable() {
        return out.all(report.items, &COLUMNS, |work| work.name.clone());
    }
    if report.items.is_empty() {
        out.hint(&match args.plan {
            _ if args.needs_person => "no work waits for a person".to_owned(),
            Some(number) => format!("no agent has worked on the issue {number}"),
            None => {
                "no agent has worked in this time; `orc init --agent` writes a file for issues".to_owned()
            }
        });
        return Ok(());
    }
    out.text(&text(&report, args.plan.is_some() && !args.needs_person, out))?;
    budget::explain_guesses(out, report.items.iter().any(|work| work.is_cost_guessed));
    Ok(())
}

async fn read(client: &Client, args: &AgentsArgs) -> Result<Report, Error> {
    let (repos, mut items, mut query) = (client.repos(), Vec::new(), AgentWorkQuery::default());
    (query.repo, query.since) = (Some(args.name.clone()), Some(args.since.into()));
    (query.plan, query.needs_person, query.limit) = (args.plan, args.needs_person, Some(500));
    loop {
        let page = repos.agent_work(&query).await?;
        items.extend(page.items);
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            break;
        }
    }
    if args.plan.is_some() || args.needs_person {
        return Ok(Report { items, figures: None });
    }
    let mut of_figures = AgentFiguresQuery::default();
    (of_figures.repo, of_figures.since) = (query.repo, query.since);
    Ok(Report { items, figures: Some(repos.agent_figures(&of_figures).await?) })
}

/// Puts the issue with the plan first, and each task after its blockers. A cycle begins at its lowest number.
fn in_order(mut open: Vec<AgentWork>) -> Vec<AgentWork> {
    open.sort_by_key(|work| (work.tasks.is_empty(), work.number));
    let mut ordered = Vec::with_capacity(open.len());
    while !open.is_empty() {
        let is_free = |work: &AgentWork| !open.iter().any(|other| work.blockers.contains(&other.name));
        let next = open.iter().position(|work| !work.tasks.is_empty() || is_free(work));
        ordered.push(open.remove(next.unwrap_or(0)));
    }
    ordered
}

fn text(report: &Report, is_plan: bool, out: &Out) -> String {
    let mut parts = vec![out.table_text(&report.items, &COLUMNS)];
    // A cell would cut off the command at the end of a reason.
    let needs = report.items.iter().filter_map(|work| {
        let owner = work.owner.as_ref().map(|owner| format!(" ({owner} asked for it)")).unwrap_or_default();
        let line = format!("{} waits for its {}{owner}: {}", work.name, work.actor.as_ref()?, work.reason);
        Some(line.replace(['\n', '\t'], " "))
    });
    parts.push(needs.collect::<Vec<_>>().join("\n"));
    if is_plan {
        let cost: f64 = report.items.iter().map(|work| work.cost_usd).sum();
        parts.push(format!("The issue and its tasks have cost {}.", dollars(cost)));
    }
    if let Some(figures) = report.figures.as_ref().filter(|figures| !figures.by_file.is_empty()) {
        let mut total = figures.total.clone();
        "total".clone_into(&mut total.name);
        let files = [figures.by_file.as_slice(), &[total]].concat();
        let groups = [("FILE", &files), ("MODEL", &figures.by_model), ("DAY", &figures.by_day)];
        parts.extend(groups.map(|(title, rows)| out.table_text(rows, &totals_columns(title))));
    }
    parts.retain(|part| !part.is_empty());
    parts.join("\n\n")
}

fn totals_columns(title: &'static str) -> [Column<AgentTotals>; 8] {
    [
        text_column(title, |of, _| if of.name.is_empty() { "unknown" } else { &of.name }.to_owned()),
        column("MERGE RATE", |of, _| {
            let shown = |rate: f64| format!("{:.0}% of {}", rate * 100.0, of.ended);
            values::or_dash(of.merge_rate.map(shown))
        }),
        column("MERGES", |of, _| of.merges.to_string()),
        spare_column("AT FIRST REVIEW", |of, _| of.merges_at_first_review.to_string()),
        spare_column("ROUNDS", |of, _| of.rounds.to_string()),
        column("COST", |of, _| budget::cell(of.cost_usd, of.is_cost_guessed)),
        column("PER MERGE", |of, _| values::or_dash(of.cost_per_merge_usd.map(dollars))),
        column("WASTE", |of, _| dollars(of.waste_usd)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn work(number: u64, blockers: &[&str]) -> AgentWork {
        let mut work = AgentWork::default();
        (work.name, work.number) = (format!("#{number}"), Some(number));
        work.blockers = blockers.iter().map(ToString::to_string).collect();
        work
    }

    #[test]
    fn a_task_follows_its_blockers_and_a_cycle_loses_no_task() {
        let mut parent = work(9, &["#2"]);
        parent.tasks = vec![2, 3, 4, 5, 6];
        let tasks =
            [work(6, &["#5"]), work(5, &["#6"]), work(2, &["#4", "#3"]), work(3, &["#4"]), work(4, &["#1"])];
        let ordered = in_order(tasks.into_iter().chain([parent]).collect());
        assert_eq!(ordered.iter().filter_map(|work| work.number).collect::<Vec<_>>(), [9, 4, 3, 2, 5, 6]);
    }

    #[test]
    fn a_title_can_neither_control_the_terminal_nor_add_a_row() {
        let mut stuck = work(7, &[]);
        (stuck.title, stuck.actor) = ("a\u{1b}[2J\n#8 landed".to_owned(), Some("writer".to_owned()));
        stuck.reason = "A test\nis red.".to_owned();
        let shown = text(&Report { items: vec![stuck], figures: None }, false, &Out::plain());
        assert!(shown.contains("a\\u001b[2J #8 landed"), "{shown}");
        assert!(shown.ends_with("\n\n#7 waits for its writer: A test is red."), "{shown}");
    }
}
