//! `orc runs logs` and `orc task logs`: prints log lines page by page, or as they are written.

use clap::Args;
use futures::StreamExt;
use orc_client::{
    Client, Error, LogFollower, RunHandle, TaskHandle,
    wire::{LogLine, LogPage, LogStream, LogsQuery},
};

use crate::{
    Failure, Global, Out,
    args::ids::{self, Access},
    connect::{client, with_timeout},
    interrupted,
    output::{
        note,
        style::{Color, paint},
        terminal::keep_colors,
    },
};

/// Lines per request.
const PAGE: u32 = 5_000;

#[derive(Debug, Args)]
pub struct LinesArgs {
    /// Shows lines as they are written, until the run or task ends
    #[arg(long, short)]
    follow: bool,
    /// Only the last N lines
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=5000))]
    tail: Option<u32>,
    /// Only lines that contain this text
    #[arg(long, value_name = "TEXT")]
    grep: Option<String>,
}

#[derive(Debug, Args)]
pub struct RunLogsArgs {
    /// Run id, a unique prefix of one, or @last
    id: String,
    /// Only lines of this step, or of one foreach item such as 'evaluate[7]'
    #[arg(long)]
    step: Option<String>,
    /// Only lines of failed steps
    #[arg(long, conflicts_with = "follow")]
    failed: bool,
    #[command(flatten)]
    lines: LinesArgs,
}

#[derive(Debug, Args)]
pub struct TaskLogsArgs {
    /// Task id, or a unique prefix of one
    id: String,
    #[command(flatten)]
    lines: LinesArgs,
}

enum LogSource {
    Run(RunHandle),
    Task(TaskHandle),
}

impl LogSource {
    async fn page(&self, query: &LogsQuery) -> Result<LogPage, Error> {
        match self {
            LogSource::Run(run) => run.logs(query).await,
            LogSource::Task(task) => task.logs(query).await,
        }
    }

    fn follow(&self, query: &LogsQuery) -> LogFollower {
        match self {
            LogSource::Run(run) => run.follow_logs(query),
            LogSource::Task(task) => task.follow_logs(query),
        }
    }
}

/// `orc logs`, which accepts the id of a run or a task.
pub(crate) async fn run(global: &Global, out: &Out, args: RunLogsArgs) -> Result<(), Failure> {
    let client = client(global)?;
    let shown = async {
        match args.id.starts_with("task_") {
            true if args.step.is_some() || args.failed => {
                let text = "--step and --failed are about runs: a task is one step at most";
                Err(Failure::Usage(text.to_owned()))
            }
            true => show_task(out, &client, TaskLogsArgs { id: args.id, lines: args.lines }).await,
            false => show_run(out, &client, args).await,
        }
    };
    with_timeout(global, shown).await
}

pub(crate) async fn show_run(out: &Out, client: &Client, args: RunLogsArgs) -> Result<(), Failure> {
    let run = client.runs().handle(ids::run(client, &args.id, Access::Read).await?);
    let query = LogsQuery { step: args.step, failed: args.failed.then_some(true), ..LogsQuery::default() };
    show(out, &LogSource::Run(run), query, args.lines).await
}

pub(crate) async fn show_task(out: &Out, client: &Client, args: TaskLogsArgs) -> Result<(), Failure> {
    let task = client.tasks().handle(ids::task(client, &args.id).await?);
    show(out, &LogSource::Task(task), LogsQuery::default(), args.lines).await
}

async fn show(out: &Out, source: &LogSource, mut query: LogsQuery, args: LinesArgs) -> Result<(), Failure> {
    (query.tail, query.q) = (args.tail, args.grep);
    if args.follow {
        return follow(out, source.follow(&query)).await;
    }
    query.limit = query.tail.is_none().then_some(PAGE);
    let mut page = source.page(&query).await?;
    note_missing_nodes(&page, &[]);
    if out.wants_one_document() {
        // The output must be a single document, so merge all pages.
        while page.more {
            query.from = Some(page.next);
            let mut next = source.page(&query).await?;
            note_missing_nodes(&next, &page.missing);
            next.missing.retain(|node| !page.missing.contains(node));
            next.missing.extend(page.missing);
            page.items.append(&mut next.items);
            page = LogPage { items: page.items, ..next };
        }
        return out.document(&page);
    }
    loop {
        print_page(out, &page)?;
        if !page.more {
            return Ok(());
        }
        query.from = Some(page.next);
        let reported = page.missing;
        page = source.page(&query).await?;
        note_missing_nodes(&page, &reported);
    }
}

async fn follow(out: &Out, mut pages: LogFollower) -> Result<(), Failure> {
    let (mut stop, mut missing) = (std::pin::pin!(interrupted()), Vec::new());
    loop {
        let page = tokio::select! {
            page = pages.next() => page,
            () = &mut stop => return Err(Failure::Interrupted),
        };
        let Some(page) = page.transpose()? else { return Ok(()) };
        note_missing_nodes(&page, &missing);
        print_page(out, &page)?;
        missing = page.missing;
    }
}

/// Warns about each node whose log lines are missing. Skips the nodes listed in `reported`.
fn note_missing_nodes(page: &LogPage, reported: &[String]) {
    for node in page.missing.iter().filter(|node| !reported.contains(node)) {
        note(&format!("{node} does not answer: its newest log lines may be missing"));
    }
}

fn print_page(out: &Out, page: &LogPage) -> Result<(), Failure> {
    out.at_once(|out| page.items.iter().try_for_each(|line| print(out, line)))
}

fn print(out: &Out, line: &LogLine) -> Result<(), Failure> {
    if out.wants_names() {
        out.whole_line(&keep_colors(&line.text))
    } else {
        out.streamed(line, || text(line))
    }
}

/// Formats a line as `[train attempt 1] 2026-11-22T04:11:08Z  epoch 3`. The name of a `foreach` step includes
/// the item: `[evaluate[7] attempt 1]`.
fn text(line: &LogLine) -> String {
    let at = line.at.to_string();
    let at = format!("{}Z", at.split('.').next().unwrap_or(&at));
    let of = match (line.part.as_ref().or(line.step_id.as_ref()), line.attempt) {
        (_, 0) => format!("[{}]", line.node),
        (Some(step), attempt) => format!("[{step} attempt {attempt}]"),
        (None, attempt) => format!("[attempt {attempt}]"),
    };
    format!("{} {}  {}", paint(Color::Blue, &of), paint(Color::Grey, &at), message(line))
}

/// The text of a line, with its colors.
pub(crate) fn message(line: &LogLine) -> String {
    let text = readable(&line.text);
    match line.stream {
        LogStream::System => paint(Color::Yellow, &text),
        LogStream::Stdout | LogStream::Stderr | LogStream::Unknown(_) => keep_colors(&text),
    }
}

/// Draws the markers of a group, which the dashboard folds, as rules.
pub(crate) fn readable(text: &str) -> String {
    match text.strip_prefix("::group::") {
        Some(title) => format!("--- {title} ---"),
        None if text.trim_end() == "::endgroup::" => "---".to_owned(),
        None => text.to_owned(),
    }
}
