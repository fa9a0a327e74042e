//! `orc state`: reads, writes and watches state keys.

mod snapshots;
mod transfer;

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use orc_client::{
    Client,
    wire::{ExportQuery, KeysQuery, StateChanged, StateEntry, StateVersion},
};

use crate::{
    Failure, Global, Out,
    args::values,
    connect::{client, with_timeout},
    output::{
        Column, column, text_column,
        watch::{WatchArg, show_or_watch},
    },
    signals::show_each,
};
use snapshots::SnapshotCommand;

#[derive(Debug, Subcommand)]
pub enum StateCommand {
    /// Shows the value of a key
    #[command(after_help = "Examples:\n  orc state get app.version\n  orc state get app.version -w")]
    Get {
        /// The dotted name of the key
        key: String,
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Sets the value of a key
    #[command(
        after_help = "Examples:\n  orc state set config.workers 20 --if-version 2\n  orc state set app.version '\"1.0.0\"' --if-absent\n  orc state set app.config --file config.json"
    )]
    Set(SetArgs),
    /// Lists keys
    #[command(visible_alias = "ls", after_help = "Example:\n  orc state list app.")]
    List {
        /// Only keys with this prefix
        prefix: Option<String>,
        /// Maximum number of results per page
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=500))]
        limit: u32,
        /// Continues from the cursor that the previous page printed
        #[arg(long)]
        cursor: Option<String>,
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Deletes a key
    #[command(visible_alias = "rm", after_help = "Example:\n  orc state delete app.version --if-version 3")]
    Delete {
        /// The dotted name of the key
        key: String,
        /// Only if the key has this version
        #[arg(long)]
        if_version: Option<u64>,
    },
    /// Lists the stored versions of a key
    #[command(after_help = "Example:\n  orc state versions config.workers")]
    Versions {
        /// The dotted name of the key
        key: String,
    },
    /// Restores an earlier version of a key as a new version
    #[command(after_help = "Example:\n  orc state restore config.workers 2")]
    Restore {
        /// The dotted name of the key
        key: String,
        /// Number of the version to restore
        version: u64,
    },
    /// Shows the differences between two versions of a key
    #[command(after_help = "Example:\n  orc state diff config.workers 2 3")]
    Diff {
        /// The dotted name of the key
        key: String,
        /// The older version
        from: u64,
        /// The newer version
        to: u64,
    },
    /// Exports a consistent view of all keys and values as JSON lines
    #[command(
        after_help = "Examples:\n  orc state export > keys.jsonl\n  orc state export app. --snapshot before-update"
    )]
    Export {
        /// Only keys with this prefix
        prefix: Option<String>,
        /// Exports the keys of this snapshot
        #[arg(long)]
        snapshot: Option<String>,
    },
    /// Imports keys from a file that `orc state export` wrote
    #[command(
        after_help = "Examples:\n  orc state import keys.jsonl\n  orc state export --addr OTHER | orc state import -"
    )]
    Import {
        /// JSON Lines file with `key` and `value` on each line; - is stdin
        file: PathBuf,
    },
    /// Creates, shows and restores named snapshots of all keys
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
    /// Shows changes to keys as they happen
    #[command(
        after_help = "Examples:\n  orc state watch 'app.*'\n  orc state watch '**' -o jsonl\n  orc state watch app.version --rev 1842"
    )]
    Watch {
        /// A key or a pattern: app.*, **
        pattern: String,
        /// Starts after this revision, instead of now
        #[arg(long)]
        rev: Option<u64>,
    },
}

#[derive(Debug, Args)]
pub struct SetArgs {
    /// The dotted name of the key
    key: String,
    /// Value as JSON or plain text. A number such as 3.10 is stored as text to keep its spelling
    #[arg(required_unless_present = "file")]
    value: Option<String>,
    /// Reads the value from a file; - is stdin
    #[arg(long, conflicts_with = "value")]
    file: Option<PathBuf>,
    /// Only if the key has this version
    #[arg(long, conflicts_with = "if_absent")]
    if_version: Option<u64>,
    /// Only if the key does not exist
    #[arg(long)]
    if_absent: bool,
    /// Deletes the key after this time
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    ttl: Option<Duration>,
    /// Repeating the command with the same idempotency key does not write the value again
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
}

impl SetArgs {
    fn read_value(&self, out: &Out) -> Result<Box<serde_json::value::RawValue>, Failure> {
        if let Some(file) = &self.file {
            return Ok(values::exact_json_or_text(&values::read_text(file)?));
        }
        let text = self.value.as_deref().unwrap_or_default();
        if text == "-" {
            out.hint("note: the value is the text `-`; to read stdin, use --file -");
        }
        Ok(values::exact_json_or_text(text))
    }
}

const KEYS: [Column<StateEntry>; 3] = [
    text_column("KEY", |entry, _| entry.key.clone()),
    column("VERSION", |entry, _| entry.version.to_string()),
    text_column("VALUE", |entry, _| values::cut(entry.value.get(), 80)),
];

const VERSIONS: [Column<StateVersion>; 3] = [
    column("VERSION", |version, _| version.version.to_string()),
    column("WRITTEN", |version, out| values::time(Some(version.at), out)),
    column("VALUE", |version, _| {
        version.value.as_ref().map_or_else(|| "(deleted)".to_owned(), |value| values::cut(value.get(), 80))
    }),
];

pub(crate) async fn run(global: &Global, out: &Out, command: StateCommand) -> Result<(), Failure> {
    let client = client(global)?;
    match command {
        StateCommand::Watch { pattern, rev } => {
            with_timeout(global, watch(out, &client, &pattern, rev)).await
        }
        StateCommand::Snapshot(command) => snapshots::run(global, out, &client, command).await,
        StateCommand::Get { key, watch: again } => {
            show_or_watch(global, out, again, async |out| match client.state().get(&key).await? {
                Some(entry) => out.item(&entry, &entry.key, || entry.value.get().to_owned()),
                None => Err(not_found(&key)),
            })
            .await
        }
        StateCommand::List { prefix, limit, cursor, watch: again } => {
            let query = KeysQuery { prefix, limit: Some(limit), cursor };
            show_or_watch(global, out, again, async |out| {
                out.page(&client.state().list(&query).await?, &KEYS, |entry| entry.key.clone())
            })
            .await
        }
        command => with_timeout(global, execute(out, &client, command)).await,
    }
}

async fn execute(out: &Out, client: &Client, command: StateCommand) -> Result<(), Failure> {
    let state = client.state();
    match command {
        StateCommand::Set(args) => {
            let mut set = state.set(&args.key, args.read_value(out)?);
            if let Some(version) = args.if_version {
                set = set.if_version(version);
            }
            if args.if_absent {
                set = set.if_absent();
            }
            if let Some(ttl) = args.ttl {
                set = set.ttl(ttl);
            }
            if let Some(key) = args.idempotency_key {
                set = set.idempotency_key(key);
            }
            let entry = set.await?;
            out.item(&entry, &entry.key, || format!("{} is at version {}", entry.key, entry.version))
        }
        StateCommand::Delete { key, if_version } => {
            let deleted = state.delete(&key, if_version).await?;
            out.item(&deleted, &deleted.key, || {
                format!("{} is deleted (version {})", deleted.key, deleted.version)
            })
        }
        StateCommand::Versions { key } => {
            out.all(state.versions(&key).await?, &VERSIONS, |version| version.version.to_string())
        }
        StateCommand::Restore { key, version } => {
            let entry = state.restore(&key, version).await?;
            out.item(&entry, &entry.key, || {
                format!(
                    "{} has the value of version {version} again, as version {}",
                    entry.key, entry.version
                )
            })
        }
        StateCommand::Diff { key, from, to } => {
            let diff = state.diff(&key, from, to).await?;
            out.item(&diff, &diff.key, || match diff.same {
                true => format!("Versions {from} and {to} of {key} have the same value"),
                false => diff.diff.trim_end().to_owned(),
            })
        }
        StateCommand::Export { prefix, snapshot } => {
            transfer::export(client, ExportQuery { prefix, snapshot }).await
        }
        StateCommand::Import { file } => transfer::import(out, client, &file).await,
        StateCommand::Watch { .. }
        | StateCommand::Snapshot(_)
        | StateCommand::Get { .. }
        | StateCommand::List { .. } => unreachable!("the caller handles these commands"),
    }
}

async fn watch(out: &Out, client: &Client, pattern: &str, rev: Option<u64>) -> Result<(), Failure> {
    let state = client.state();
    let changes = match rev {
        Some(rev) => state.watch_from_rev(pattern, rev),
        None => state.watch(pattern).await?,
    };
    show_each(changes, |change| match change {
        Ok(one) if out.wants_names() => out.line(&one.change.key),
        Ok(one) => out.streamed(&one.change, || change_text(&one.change)),
        Err(error @ orc_client::Error::EventsReset { .. }) => {
            crate::output::note(&format!("some events were missed: {error}"));
            Ok(())
        }
        Err(error) => Err(error.into()),
    })
    .await
}

fn change_text(changed: &StateChanged) -> String {
    let value = changed.new_value.as_ref().map(|value| values::cut(value.get(), 200));
    let value = value.map_or_else(|| "deleted".to_owned(), |value| format!("= {value}"));
    format!("{} {value} (version {})", changed.key, changed.version)
}

fn not_found(key: &str) -> Failure {
    let problem = orc_client::Problem::new("NOT_FOUND", format!("there is no state key {key}"));
    Failure::Call(orc_client::Error::Problem(Box::new(problem)))
}
