//! `orc runs`: lists, shows, watches and controls runs.

mod clone;
mod details;
mod folders;
mod follow;
mod highlights;
mod journal;
mod manual;
mod pipeline;
mod progress;
mod reproduce;
mod retry;
pub(crate) mod start;
mod transcript;
mod trial;
pub(crate) mod watch;

use clap::{Args, Subcommand};
use orc_client::{
    Client, RunHandle, RunStatus,
    wire::{
        BatchAction, ItemView, ItemsQuery, ListedRun, RunCauseQuery, RunChanged, RunFilter, RunReport,
        RunSummary, RunsQuery, codes,
    },
};

use crate::{
    Failure, Global, Out,
    approval::{self, RunDecisionArgs},
    args::{
        ids::{self, Access},
        values,
    },
    batch::bulk,
    confirm::confirm,
    connect::{client, with_timeout},
    interrupted,
    logs::{self, RunLogsArgs},
    output::{
        Column, column, ids_column, optional_column, spare_column, style, text_column,
        watch::{WatchArg, show_or_watch},
        wide,
    },
    repo::text::short_sha,
};
use details::{Items, run_text};
use retry::{RerunArgs, RetryArgs};
use watch::{WatchOptions, watch_run};

#[derive(Debug, Subcommand)]
pub enum RunsCommand {
    /// Lists runs, newest first
    #[command(
        visible_alias = "ls",
        after_help = "Examples:\n  orc runs list\n  orc runs ls --status failed,timed_out --since 24h --label team:ml --limit 5 -o json\n  orc runs ls --workflow nightly --sort=-endedAt --all -q"
    )]
    List(ListArgs),
    /// Shows a run with its steps
    #[command(after_help = "Examples:\n  orc runs get @last\n  orc runs get run_01JD2 -o yaml")]
    Get {
        /// Run id, a unique prefix of one, or @last (the newest run that you started on this machine)
        id: String,
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Watches a run until it ends
    #[command(after_help = "Example:\n  orc runs watch @last")]
    Watch {
        /// Run id, a unique prefix of one, or @last
        id: String,
        #[command(flatten)]
        options: WatchOptions,
    },
    /// Shows the logs of a run's tasks, from all nodes
    #[command(
        after_help = "Examples:\n  orc runs logs @last -f\n  orc runs logs run_01JD2 --step train --tail 50\n  orc runs logs run_01JD2 --failed -o jsonl\n  orc runs logs @last -q   (the lines alone)"
    )]
    Logs(RunLogsArgs),
    /// Shows the prompts, answers and tool calls of a run's agents
    #[command(
        after_help = "Examples:\n  orc runs transcript @last\n  orc runs transcript run_01JD2 --step code --full\n  orc runs transcript @last -o jsonl"
    )]
    Transcript(transcript::TranscriptArgs),
    /// Explains why a run is waiting or how it ended
    #[command(after_help = "Example:\n  orc runs explain @last")]
    Explain {
        /// Run id, a unique prefix of one, or @last
        id: String,
    },
    /// Cancels a run, or all runs that match filters
    #[command(
        after_help = "Examples:\n  orc runs cancel @last --reason 'wrong inputs'\n  orc runs cancel --workflow nightly --all-matching --dry-run"
    )]
    Cancel(RunActionArgs),
    /// Pauses runs, which keeps new steps from starting
    #[command(
        after_help = "Examples:\n  orc runs pause @last\n  orc runs pause --label team:ml --all-matching --yes"
    )]
    Pause(RunActionArgs),
    /// Resumes paused runs
    #[command(
        after_help = "Examples:\n  orc runs resume @last\n  orc runs resume --label team:ml --all-matching --yes"
    )]
    Resume(RunActionArgs),
    /// Permanently deletes runs that have ended
    #[command(
        visible_alias = "rm",
        after_help = "Examples:\n  orc runs delete run_01JD2… --yes\n  orc runs delete --status failed --until 30d --all-matching --dry-run"
    )]
    Delete(RunActionArgs),
    /// Ends a run and its child runs immediately, without a grace period or handlers
    #[command(alias = "t", after_help = "Example:\n  orc runs terminate @last --reason 'stuck'")]
    Terminate(RunActionArgs),
    /// Gives up the steps whose worker is absent, which frees the run's group or environment. Make sure first that
    /// their work has ended
    #[command(after_help = "Example:\n  orc runs release run_01JD2")]
    Release {
        /// Run id, a unique prefix of one, or @last
        id: String,
    },
    /// Sends a signal to a run. The signal is stored until a step receives it
    #[command(after_help = "Example:\n  orc runs signal @last deploy '{\"version\": \"1.2\"}'")]
    Signal {
        /// Run id, a unique prefix of one, or @last
        id: String,
        /// The signal's name
        name: String,
        /// Data of the signal: JSON, or plain text if it is not valid JSON
        data: Option<String>,
    },
    /// Approves a run's pending request
    #[command(hide = true, after_help = "Example:\n  orc runs approve @last --comment 'go ahead'")]
    Approve(RunDecisionArgs),
    /// Rejects a run's pending request
    #[command(
        hide = true,
        after_help = "Example:\n  orc runs reject @last release --comment 'not on a Friday'"
    )]
    Reject(RunDecisionArgs),
    /// Retries a run, or all matching runs. Each retry is a new run that continues from the failed steps
    #[command(
        after_help = "Examples:\n  orc runs retry @last --watch\n  orc runs retry --status failed --since 1h --all-matching"
    )]
    Retry(RetryArgs),
    /// Starts a new run that repeats an earlier one, from its start or from a step
    #[command(
        after_help = "Examples:\n  orc runs rerun @last -i epochs=5\n  orc runs rerun @last --from-step 'evaluate[7]'"
    )]
    Rerun(RerunArgs),
    /// Repeats the failed job of a repository's run in your clone, with your uncommitted changes
    #[command(
        after_help = "Examples:\n  orc runs reproduce run_01JD2\n  orc runs reproduce @last --step 'test[3.12]'"
    )]
    Reproduce(reproduce::ReproduceArgs),
    /// Starts a manual step. If the run has ended, a new run reuses its results and executes the step
    #[command(after_help = "Example:\n  orc runs play @last deploy")]
    Play(manual::PlayArgs),
    /// Sets variables of a run that has not ended
    #[command(after_help = "Example:\n  orc runs set @last replicas=3 channel=beta")]
    Set(manual::SetArgs),
    /// Lists and downloads the artifacts of a run
    #[command(
        after_help = "Examples:\n  orc runs artifacts @last\n  orc runs artifacts @last build.dist --download out"
    )]
    Artifacts(crate::artifacts::ArtifactsArgs),
}

/// The filters that select runs. A run must match every filter.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub struct FilterArgs {
    /// Only runs with these statuses, separated by commas
    #[arg(long)]
    status: Option<String>,
    /// Only runs of these workflows, separated by commas
    #[arg(long)]
    workflow: Option<String>,
    #[command(flatten)]
    criteria: values::SearchArgs,
}

impl FilterArgs {
    pub(crate) fn to_filter(&self) -> RunFilter {
        RunFilter {
            status: self.status.clone(),
            workflow: self.workflow.clone(),
            label: self.criteria.labels(),
            since: self.criteria.since.clone(),
            until: self.criteria.until.clone(),
            q: self.criteria.search.clone(),
        }
    }
}

#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    filter: FilterArgs,
    /// Only runs of this connected repository
    #[arg(long)]
    repo: Option<String>,
    /// Only runs of this branch, without pull requests
    #[arg(long)]
    branch: Option<String>,
    /// Only runs with these triggers, such as push, pull_request, manual or cron, separated by commas
    #[arg(long)]
    trigger: Option<String>,
    /// Maximum number of results per page
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=500))]
    limit: u32,
    /// Continues from the cursor that the previous page printed; use the same filters
    #[arg(long)]
    cursor: Option<String>,
    /// Sort order: -createdAt, createdAt, -endedAt or endedAt
    #[arg(long, value_name = "FIELD", allow_hyphen_values = true)]
    sort: Option<String>,
    /// Fetches all pages
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    watch: WatchArg,
}

#[derive(Debug, Args)]
pub struct RunActionArgs {
    /// Run id, a unique prefix of one, or @last
    #[arg(required_unless_present = "all_matching", conflicts_with = "all_matching")]
    id: Option<String>,
    /// Reason for the action; delete and retry record it only with --all-matching, in the batch
    #[arg(long)]
    pub(crate) reason: Option<String>,
    /// The filters for `--all-matching`.
    #[command(flatten)]
    pub(crate) filter: FilterArgs,
    /// Applies the action to all runs that match the filters
    #[arg(long)]
    all_matching: bool,
    /// Only prints the number of matching runs
    #[arg(long)]
    pub(crate) dry_run: bool,
}

impl RunActionArgs {
    /// Returns the given run id, or `None` if the runs are selected by filters.
    pub(crate) fn one(&self) -> Result<Option<&str>, Failure> {
        // Filters and `--dry-run` require `--all-matching`, but clap cannot enforce this. Clap ignores
        // `requires` if the required argument conflicts with a given argument, in this case the run id.
        if self.id.is_some() && (self.dry_run || self.filter != FilterArgs::default()) {
            let text = "filters and --dry-run go with --all-matching, or name one run: not both";
            return Err(Failure::Usage(text.to_owned()));
        }
        Ok(self.id.as_deref())
    }

    /// Tells the user that `--reason` is ignored. The cluster stores no reason when a single run is deleted
    /// or retried.
    fn note_unused_reason(&self, out: &Out) {
        if self.reason.is_some() {
            out.hint("note: this command records --reason only with --all-matching");
        }
    }
}

const COLUMNS: [Column<ListedRun>; 12] = [
    column("STATUS", |ListedRun { run, .. }, _| style::status(shown_status(run))),
    ids_column("RUN", |ListedRun { run, .. }, _| run.id.clone()),
    text_column("WORKFLOW", |ListedRun { run, .. }, _| {
        run.workflow_version.clone().unwrap_or_else(|| run.workflow.clone())
    }),
    optional_column("TITLE", |ListedRun { run, .. }, _| run.title.clone().unwrap_or_default()),
    optional_column("COMMIT", |listed, _| {
        listed.git.as_ref().map(|git| short_sha(&git.sha)).unwrap_or_default()
    }),
    spare_column("TRIGGER", |listed, _| listed.trigger().to_owned()),
    column("STEPS", |ListedRun { run, .. }, _| format!("{}/{}", run.steps_done, run.steps_total)),
    column("STARTED", |ListedRun { run, .. }, out| {
        values::time(run.started_at.or(Some(run.created_at)), out)
    }),
    column("DURATION", |ListedRun { run, .. }, _| values::millis(run.duration_ms)),
    optional_column("COST", |listed, _| {
        listed.cost_usd.map(|usd| crate::budget::cell(usd, listed.is_cost_guessed)).unwrap_or_default()
    }),
    wide("PRIORITY", |ListedRun { run, .. }, _| run.priority.level().to_string()),
    wide("LABELS", |ListedRun { run, .. }, _| {
        run.labels.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(",")
    }),
];

pub(crate) async fn run(global: &Global, out: &Out, command: RunsCommand) -> Result<(), Failure> {
    let client = client(global)?;
    match command {
        RunsCommand::List(args) => {
            show_or_watch(global, out, args.watch, async |out| list(out, &client, &args).await).await
        }
        RunsCommand::Get { id, watch } => {
            let id = with_timeout(global, ids::run(&client, &id, Access::Read)).await?;
            show_or_watch(global, out, watch, async |out| get(out, &client, &id).await).await
        }
        RunsCommand::Watch { id, options } => {
            let id = with_timeout(global, ids::run(&client, &id, Access::Read)).await?;
            let options = WatchOptions { is_under_way: true, ..options };
            watch_run(global, out, &client, &id, options, interrupted()).await
        }
        RunsCommand::Logs(args) => with_timeout(global, logs::show_run(out, &client, args)).await,
        RunsCommand::Transcript(args) => with_timeout(global, transcript::show(out, &client, args)).await,
        RunsCommand::Explain { id } => {
            with_timeout(global, async {
                let id = ids::run(&client, &id, Access::Read).await?;
                highlights::explain(out, &client, &id).await
            })
            .await
        }
        RunsCommand::Cancel(args) => apply_action(global, out, &client, BatchAction::Cancel, args).await,
        RunsCommand::Pause(args) => apply_action(global, out, &client, BatchAction::Pause, args).await,
        RunsCommand::Resume(args) => apply_action(global, out, &client, BatchAction::Resume, args).await,
        RunsCommand::Delete(args) => apply_action(global, out, &client, BatchAction::Delete, args).await,
        RunsCommand::Terminate(args) => {
            apply_action(global, out, &client, BatchAction::Terminate, args).await
        }
        RunsCommand::Release { id } => {
            let run = with_timeout(global, handle(global, &client, &id)).await?;
            print_status(
                out,
                run.id().to_owned(),
                with_timeout(global, async { Ok(run.release().await?) }).await?,
            )
        }
        RunsCommand::Signal { id, name, data } => {
            let run = with_timeout(global, handle(global, &client, &id)).await?;
            with_timeout(global, signal(out, &run, &name, data.as_deref())).await
        }
        RunsCommand::Approve(args) => with_timeout(global, decide(global, out, &client, args, true)).await,
        RunsCommand::Reject(args) => with_timeout(global, decide(global, out, &client, args, false)).await,
        RunsCommand::Retry(args) => match args.of.one()? {
            Some(id) => {
                args.of.note_unused_reason(out);
                let run = with_timeout(global, handle(global, &client, id)).await?;
                let started = with_timeout(global, retry::retry(&client, &run, &args)).await?;
                retry::show(global, out, &client, &started, args.watch).await
            }
            None => bulk(global, out, &client, BatchAction::Retry, args.of).await,
        },
        RunsCommand::Play(args) => with_timeout(global, manual::play(global, out, &client, args)).await,
        RunsCommand::Set(args) => with_timeout(global, manual::set(global, out, &client, args)).await,
        RunsCommand::Artifacts(args) => crate::artifacts::run(args, &client, out).await,
        RunsCommand::Rerun(args) => {
            let run = with_timeout(global, handle(global, &client, &args.id)).await?;
            let watch = args.watch;
            let started = with_timeout(global, retry::rerun(out, &client, &run, args)).await?;
            retry::show(global, out, &client, &started, watch).await
        }
        RunsCommand::Reproduce(args) => reproduce::run(global, out, &client, args).await,
    }
}

async fn list(out: &Out, client: &Client, args: &ListArgs) -> Result<(), Failure> {
    let RunFilter { status, workflow, label, since, until, q } = args.filter.to_filter();
    let limit = Some(if args.all { 500 } else { args.limit });
    let (cursor, sort) = (args.cursor.clone(), args.sort.clone());
    let mut query = RunsQuery { status, workflow, limit, cursor, label, since, until, q, sort, fields: None };
    let mut cause = RunCauseQuery::default();
    (cause.repo, cause.branch) = (args.repo.clone(), args.branch.clone());
    cause.trigger.clone_from(&args.trigger);
    if let Some(labels) = query.label.take() {
        query.label = Some(ids::with_full_commits(client, &labels, &cause).await?);
    }
    let mut page = client.runs().search(&query, &cause).await?;
    while args.all && page.next_cursor.is_some() {
        query.cursor = page.next_cursor.take();
        let more = client.runs().search(&query, &cause).await?;
        page.items.extend(more.items);
        page.next_cursor = more.next_cursor;
    }
    out.page(&page, &COLUMNS, |listed| listed.run.id.clone())?;
    crate::budget::explain_guesses(out, page.items.iter().any(|listed| listed.is_cost_guessed));
    Ok(())
}

async fn get(out: &Out, client: &Client, id: &str) -> Result<(), Failure> {
    let report = client.runs().report(id).await?;
    let items = if out.is_human_readable() { items_of(client, &report).await? } else { Items::default() };
    let is_inner = report.failed_step.as_ref().is_some_and(|failed| failed.run_id != report.run.id);
    let folders = match is_inner && out.is_human_readable() {
        true => folders::of_failed_step(client, &report).await,
        false => None,
    };
    let summaries = highlights::item_summaries(client, &items).await;
    let journals =
        if out.is_human_readable() { journal::tables(out, client, &report).await? } else { Vec::new() };
    out.item(&report, &report.run.id, || {
        let parts =
            std::iter::once(run_text(out, &report, &items)).chain(journals).chain(summaries).chain(folders);
        parts.collect::<Vec<_>>().join("\n")
    })
}

/// Fetches the items of a run's `foreach` steps. If there are too many to show, it prefers items that are
/// still running or did not succeed.
async fn items_of(client: &Client, report: &RunReport) -> Result<Items, Failure> {
    const SHOWN: usize = 20;
    let (run, mut items) = (client.runs().handle(&report.run.id), Items::default());
    for step in report.steps() {
        let Some(counts) = &step.items else { continue };
        items.total += counts.total;
        let mut of_step: Vec<ItemView> = Vec::new();
        let first = (counts.total as usize > SHOWN).then(|| "running,failed,timed_out,cancelled".to_owned());
        for status in first.into_iter().map(Some).chain([None]) {
            let query = ItemsQuery { status, limit: u32::try_from(SHOWN).ok(), cursor: None };
            let page = match run.items(&step.id, &query).await {
                // An enclosing loop has begun its next round in the meantime.
                Err(error) if step.id.contains('.') && error.code() == codes::NOT_FOUND => continue,
                page => page?,
            };
            let is_new = |item: &ItemView| !of_step.iter().any(|known| known.index == item.index);
            let more: Vec<ItemView> = page.items.into_iter().filter(is_new).collect();
            of_step.extend(more);
        }
        of_step.truncate(SHOWN);
        of_step.sort_by_key(|item| item.index);
        items.shown.extend(of_step.into_iter().map(|item| (step.id.clone(), item)));
    }
    Ok(items)
}

async fn apply_action(
    global: &Global,
    out: &Out,
    client: &Client,
    action: BatchAction,
    args: RunActionArgs,
) -> Result<(), Failure> {
    let Some(id) = args.one()? else { return bulk(global, out, client, action, args).await };
    let id = with_timeout(global, ids::run(client, id, Access::Change(global))).await?;
    let (handle, reason) = (client.runs().handle(&id), args.reason.as_deref());
    if action == BatchAction::Delete {
        args.note_unused_reason(out);
        confirm(global, &format!("Delete {id} for good?"))?;
        with_timeout(global, async { Ok(handle.delete().await?) }).await?;
        return out
            .item(&serde_json::json!({ "id": id, "deleted": true }), &id, || format!("Run {id} is deleted"));
    }
    let request = async {
        match action {
            BatchAction::Pause => Ok(handle.pause(reason).await?),
            BatchAction::Resume => Ok(handle.resume(reason).await?),
            BatchAction::Terminate => Ok(handle.terminate(reason).await?),
            BatchAction::Cancel | BatchAction::Retry | BatchAction::Delete | BatchAction::Unknown(_) => {
                Ok(handle.cancel(reason).await?)
            }
        }
    };
    let status = with_timeout(global, request).await?;
    if action == BatchAction::Cancel && status == RunStatus::Running {
        let advice = "its steps have ended, and its handlers run to their end; to end the run at once:";
        out.hint(&format!("{advice} orc runs terminate {id}"));
    }
    print_status(out, id, status)
}

async fn signal(out: &Out, run: &RunHandle, name: &str, data: Option<&str>) -> Result<(), Failure> {
    let data = values::exact_json_or_text(data.unwrap_or("null"));
    let status = run.signal(name, &data).await?;
    print_status(out, run.id().to_owned(), status)
}

async fn decide(
    global: &Global,
    out: &Out,
    client: &Client,
    args: RunDecisionArgs,
    approved: bool,
) -> Result<(), Failure> {
    let run = handle(global, client, &args.run).await?;
    approval::decide_for_run(out, client, run.id(), args, approved).await
}

/// Resolves a run id for a command that changes the run.
async fn handle(global: &Global, client: &Client, id: &str) -> Result<RunHandle, Failure> {
    Ok(client.runs().handle(ids::run(client, id, Access::Change(global)).await?))
}

fn print_status(out: &Out, id: String, status: RunStatus) -> Result<(), Failure> {
    let changed = RunChanged { id, status };
    out.item(&changed, &changed.id, || {
        format!("Run {} is {}", changed.id, style::status(changed.status.as_str()))
    })
}

/// Returns the status to display. A run that ended because a condition was false is shown as `gated`. A run
/// is shown as `no worker` if it needs an action that no worker offers.
fn shown_status(run: &RunSummary) -> &str {
    match run.conclusion.as_deref() {
        Some("gated") => "gated",
        _ if run.awaits_worker => "no worker",
        _ => run.status.as_str(),
    }
}
