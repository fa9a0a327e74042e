//! `orc state snapshot`: creates, shows, compares and restores named snapshots of the state keys.

use clap::{Args, Subcommand};
use orc_client::{
    Client,
    wire::{CreateSnapshot, KeyDifference, RestoreSnapshot, SnapshotQuery, SnapshotView},
};
use serde_json::json;

use crate::{
    Failure, Global, Out,
    args::values,
    confirm::confirm,
    connect::with_timeout,
    output::{
        Column, column, note,
        watch::{WatchArg, show_or_watch},
    },
};

#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    /// Creates a snapshot of all keys
    #[command(
        after_help = "Examples:\n  orc state snapshot create before-update --description 'Before major update'\n  orc state snapshot create -o name"
    )]
    Create {
        /// Name of the snapshot
        name: Option<String>,
        /// Purpose of the snapshot
        #[arg(long)]
        description: Option<String>,
    },
    /// Lists snapshots
    #[command(visible_alias = "ls", after_help = "Example:\n  orc state snapshot list")]
    List {
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Shows a snapshot
    #[command(after_help = "Example:\n  orc state snapshot get before-update")]
    Get {
        /// Id or name of the snapshot
        snapshot: String,
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Compares a snapshot with a later snapshot or with the current state
    #[command(after_help = "Example:\n  orc state snapshot diff before-update --prefix app.")]
    Diff {
        /// Id or name of the snapshot
        snapshot: String,
        /// Id or name of the later snapshot [default: the current state]
        other: Option<String>,
        /// Only keys with this prefix
        #[arg(long)]
        prefix: Option<String>,
    },
    /// Restores the keys of a snapshot in one atomic step
    #[command(
        after_help = "Examples:\n  orc state snapshot restore before-update --dry-run\n  orc state snapshot restore before-update --prefix app. --keep-new --yes"
    )]
    Restore(RestoreArgs),
    /// Deletes a snapshot
    #[command(visible_alias = "rm", after_help = "Example:\n  orc state snapshot delete before-update --yes")]
    Delete {
        /// Id or name of the snapshot
        snapshot: String,
    },
}

#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Id or name of the snapshot
    snapshot: String,
    /// Only keys with this prefix
    #[arg(long)]
    prefix: Option<String>,
    /// Keeps keys that were created after the snapshot
    #[arg(long)]
    keep_new: bool,
    /// Only shows what would change
    #[arg(long)]
    dry_run: bool,
}

const COLUMNS: [Column<SnapshotView>; 6] = [
    column("SNAPSHOT", |one, _| one.id.clone()),
    column("NAME", |one, _| values::or_dash(one.name.as_ref())),
    column("MADE", |one, out| values::time(Some(one.created_at), out)),
    column("KEYS", |one, _| one.keys.to_string()),
    column("REV", |one, _| one.rev.to_string()),
    column("METADATA", |one, _| values::short_json(Some(&one.metadata), 60)),
];

const DIFFERENCES: [Column<KeyDifference>; 4] = [
    column("CHANGE", |one, _| one.change.clone()),
    column("KEY", |one, _| one.key.clone()),
    column("BEFORE", |one, _| {
        one.before.as_ref().map_or_else(String::new, |at| values::cut(at.value.get(), 40))
    }),
    column("AFTER", |one, _| {
        one.after.as_ref().map_or_else(String::new, |at| values::cut(at.value.get(), 40))
    }),
];

pub(super) async fn run(
    global: &Global,
    out: &Out,
    client: &Client,
    command: SnapshotCommand,
) -> Result<(), Failure> {
    match &command {
        SnapshotCommand::Delete { snapshot } => confirm(global, &format!("Delete snapshot {snapshot}?"))?,
        SnapshotCommand::Restore(args) if !args.dry_run => {
            let which =
                args.prefix.as_deref().map_or("all keys".to_owned(), |prefix| format!("keys {prefix}*"));
            confirm(global, &format!("Bring {which} back to what they were in {}?", args.snapshot))?;
        }
        _ => {}
    }
    let snapshots = client.state().snapshots();
    match command {
        SnapshotCommand::List { watch } => {
            show_or_watch(global, out, watch, async |out| {
                out.page(&snapshots.list().await?, &COLUMNS, |one| one.id.clone())
            })
            .await
        }
        SnapshotCommand::Get { snapshot, watch } => {
            show_or_watch(global, out, watch, async |out| {
                let view = snapshots.get(&snapshot).await?;
                out.item(&view, &view.id, || out.table_text(std::slice::from_ref(&view), &COLUMNS))
            })
            .await
        }
        command => with_timeout(global, execute(out, client, command)).await,
    }
}

async fn execute(out: &Out, client: &Client, command: SnapshotCommand) -> Result<(), Failure> {
    let snapshots = client.state().snapshots();
    match command {
        SnapshotCommand::Create { name, description } => {
            let view = snapshots.create(&CreateSnapshot { name, metadata: None, description }).await?;
            view.warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
            out.item(&view, &view.id, || {
                format!("{} holds {} (rev {})", view.id, values::counted(view.keys, "key", "keys"), view.rev)
            })
        }
        SnapshotCommand::List { .. } | SnapshotCommand::Get { .. } => {
            unreachable!("the caller handles these commands")
        }
        SnapshotCommand::Diff { snapshot, other, prefix } => {
            let mut all: Vec<KeyDifference> = Vec::new();
            let mut query = SnapshotQuery { to: other, prefix, limit: Some(500), cursor: None };
            loop {
                let page = snapshots.diff(&snapshot, &query).await?;
                all.extend(page.items);
                query.cursor = page.next_cursor;
                if query.cursor.is_none() {
                    break;
                }
            }
            out.all(all, &DIFFERENCES, |one| one.key.clone())
        }
        SnapshotCommand::Restore(RestoreArgs { snapshot, prefix, keep_new, dry_run }) => {
            let done = snapshots.restore(&snapshot, &RestoreSnapshot { prefix, keep_new, dry_run }).await?;
            out.item(&done, &done.snapshot_id, || match dry_run {
                true => {
                    let shown = out.table_text(&done.changes, &DIFFERENCES);
                    let keys = values::counted(done.keys, "key", "keys");
                    format!("{keys} would change\n{shown}").trim_end().to_owned()
                }
                false => format!(
                    "{} in {snapshot}",
                    values::counted(done.keys, "key is as it was", "keys are as they were")
                ),
            })
        }
        SnapshotCommand::Delete { snapshot } => {
            snapshots.delete(&snapshot).await?;
            out.item(&json!({ "id": snapshot }), &snapshot, || format!("Snapshot {snapshot} is deleted"))
        }
    }
}
