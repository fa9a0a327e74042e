//! `orc batch` and `--all-matching`. A batch applies one action to all runs that match a filter. The node
//! that receives the request executes the batch.

use std::time::Duration;

use clap::Subcommand;
use orc_client::{
    Client,
    wire::{BatchAction, BatchStarted, BatchStatus, BatchView, StartBatch},
};

use crate::{
    Failure, Global, Out,
    args::values,
    confirm::confirm,
    connect::{client, with_timeout},
    interrupted,
    output::{
        Column, column, note, style,
        watch::{WatchArg, show_or_watch},
        wide,
    },
    runs::RunActionArgs,
};

/// Interval at which the state of a batch is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Subcommand)]
pub enum BatchCommand {
    /// Lists the batches of the contacted node, newest first
    #[command(visible_alias = "ls", after_help = "Example:\n  orc batch list")]
    List {
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Shows a batch
    #[command(after_help = "Example:\n  orc batch get bat_0193…-1 -o json")]
    Get {
        /// The batch's id
        id: String,
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Stops a batch without undoing its changes
    #[command(after_help = "Example:\n  orc batch cancel bat_0193…-1")]
    Cancel {
        /// The batch's id
        id: String,
    },
}

const COLUMNS: [Column<BatchView>; 8] = [
    column("STATUS", |batch, _| style::status(batch.status.as_str())),
    column("BATCH", |batch, _| batch.id.clone()),
    column("ACTION", |batch, _| batch.action.to_string()),
    column("MATCHED", |batch, _| batch.matched.to_string()),
    column("CHANGED", |batch, _| batch.changed.to_string()),
    column("REFUSED", |batch, _| batch.refused.to_string()),
    column("FAILED", |batch, _| batch.failed.to_string()),
    wide("STARTED", |batch, out| values::time(Some(batch.created_at), out)),
];

pub(super) async fn run(global: &Global, out: &Out, command: BatchCommand) -> Result<(), Failure> {
    let batches = client(global)?.batches();
    match command {
        BatchCommand::List { watch } => {
            show_or_watch(global, out, watch, async |out| {
                out.page(&batches.list().await?, &COLUMNS, |batch| batch.id.clone())
            })
            .await
        }
        BatchCommand::Get { id, watch } => {
            show_or_watch(global, out, watch, async |out| print_details(out, &batches.get(&id).await?)).await
        }
        BatchCommand::Cancel { id } => {
            print_details(out, &with_timeout(global, async { Ok(batches.cancel(&id).await?) }).await?)
        }
    }
}

fn print_details(out: &Out, batch: &BatchView) -> Result<(), Failure> {
    out.item(batch, &batch.id, || {
        let error = batch.last_error.as_ref().map(|error| format!(" · last: {error}")).unwrap_or_default();
        format!(
            "{}  {} {} of {} changed, {} refused, {} failed{error}",
            style::status(batch.status.as_str()),
            batch.id,
            batch.changed,
            batch.matched,
            batch.refused,
            batch.failed
        )
    })
}

/// Applies an action to all matching runs and waits until the batch ends.
pub(super) async fn bulk(
    global: &Global,
    out: &Out,
    client: &Client,
    action: BatchAction,
    args: RunActionArgs,
) -> Result<(), Failure> {
    let (filter, reason) = (args.filter.to_filter(), args.reason);
    let mut batch = StartBatch { action, filter, dry_run: true, reason };
    let found = with_timeout(global, async { Ok(client.batches().start(&batch).await?) }).await?;
    if args.dry_run || found.matched == 0 {
        return print_match_count(out, &found);
    }
    confirm(
        global,
        &format!("{} {}?", capitalize(batch.action.as_str()), values::counted(found.matched, "run", "runs")),
    )?;
    batch.dry_run = false;
    let started = with_timeout(global, async { Ok(client.batches().start(&batch).await?) }).await?;
    let id = started.id.clone().ok_or_else(|| Failure::Unexpected("the batch has no id".to_owned()))?;
    let ended = tokio::select! {
        ended = with_timeout(global, wait_for_end(client, &id)) => ended?,
        () = interrupted() => {
            note(&format!("the batch goes on: orc batch get {id}"));
            return Err(Failure::Interrupted);
        }
    };
    Failure::ignoring_closed_stdout(print_details(out, &ended))?;
    // If too many runs match for one batch, the user can usually repeat the command. Retries are the
    // exception: a retry leaves the original run unchanged, so the same runs would match again.
    let retries = batch.action == BatchAction::Retry;
    if started.more {
        let rest = if retries { "select the rest with --since" } else { "do it again for the rest" };
        note(&format!("more runs match than one batch takes: {rest}"));
    }
    let is_done = ended.status == BatchStatus::Completed && ended.failed == 0 && !started.more;
    // The command fails if any retry was rejected. For other actions, a rejection usually means that the run
    // had already ended. Such rejections count as a failure only if the batch changed no runs.
    let is_refused = ended.refused > 0 && (retries || ended.changed == 0);
    if is_done && !is_refused { Ok(()) } else { Err(Failure::NotCompleted) }
}

async fn wait_for_end(client: &Client, id: &str) -> Result<BatchView, Failure> {
    loop {
        let batch = client.batches().get(id).await?;
        if batch.status != BatchStatus::Running {
            return Ok(batch);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn print_match_count(out: &Out, found: &BatchStarted) -> Result<(), Failure> {
    out.item(found, &found.matched.to_string(), || match found.matched {
        1 => "1 run matches".to_owned(),
        many => format!("{many}{} runs match", if found.more { " and more" } else { "" }),
    })
}

fn capitalize(word: &str) -> String {
    let mut letters = word.chars();
    letters.next().map_or_else(String::new, |first| first.to_uppercase().chain(letters).collect())
}
