//! `orc event`: shows, lists and posts events.

use clap::{Args, Subcommand};
use orc_client::{
    Client, Error, Events,
    wire::{Event, codes},
};

use crate::{
    Failure, Global, Out,
    args::values,
    connect::{client, with_timeout},
    output::{
        note,
        style::{Color, paint},
        watch::{WatchArg, show_or_watch},
    },
    signals::show_each,
};
use orc_workflow::definition::duration::parse_duration;

#[derive(Debug, Subcommand)]
pub enum EventCommand {
    /// Shows events as they happen
    #[command(
        after_help = "Examples:\n  orc event tail --type 'workflow.*,task.*'\n  orc event tail --since 1h -o jsonl\n  orc event tail --since 4711"
    )]
    Tail(TailArgs),
    /// Lists events, newest first. With --since, machine-readable output is oldest first, for paging in
    /// scripts
    #[command(
        visible_alias = "ls",
        after_help = "Examples:\n  orc event list --type 'error.*' --limit 20\n  orc event list --oldest\n  orc event list --since 4711 -o json"
    )]
    List(ListArgs),
    /// Shows an event
    #[command(after_help = "Example:\n  orc event get 4711")]
    Get {
        /// The event's number
        seq: u64,
    },
    /// Posts a custom event
    #[command(after_help = "Example:\n  orc event post release.approved '{\"version\": \"2.0.0\"}'")]
    Post {
        /// The event's type
        #[arg(value_name = "TYPE")]
        kind: String,
        /// Data of the event: JSON, or plain text if it is not valid JSON
        data: Option<String>,
    },
}

#[derive(Debug, Args)]
pub struct TailArgs {
    /// Only events of these types; patterns such as workflow.* are allowed
    #[arg(long = "type", value_name = "GLOB", value_delimiter = ',')]
    types: Vec<String>,
    /// Where to start: after an event number, or at a time in the past (10m)
    #[arg(long, value_name = "SEQ|DURATION")]
    since: Option<String>,
}

#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    filter: TailArgs,
    /// Maximum number of events
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=500))]
    limit: u32,
    /// Lists the oldest events first
    #[arg(long)]
    oldest: bool,
    #[command(flatten)]
    watch: WatchArg,
}

pub(super) async fn run(global: &Global, out: &Out, command: EventCommand) -> Result<(), Failure> {
    let client = client(global)?;
    if let EventCommand::List(args) = command {
        return show_or_watch(global, out, args.watch, async |out| list(out, &client, &args).await).await;
    }
    with_timeout(global, async {
        match command {
            EventCommand::Tail(args) => tail(out, &client, args).await,
            EventCommand::List(_) => unreachable!("`list` is handled above"),
            EventCommand::Get { seq } => {
                let event = client.events().get(seq).await?;
                out.item(&event, &event.seq.to_string(), || line(&event))
            }
            EventCommand::Post { kind, data } => {
                let data = values::exact_json_or_text(data.as_deref().unwrap_or("null"));
                let rev = client.events().post(&kind, data).await?;
                out.item(&serde_json::json!({ "rev": rev }), &rev.to_string(), || {
                    format!("{kind} has happened (rev {rev})")
                })
            }
        }
    })
    .await
}

async fn tail(out: &Out, client: &Client, args: TailArgs) -> Result<(), Failure> {
    follow(out, client, client.events(), args).await
}

async fn list(out: &Out, client: &Client, args: &ListArgs) -> Result<(), Failure> {
    let mut events = client.events().types(args.filter.types.iter().cloned());
    if let Some(since) = start_after(client, args.filter.since.as_deref()).await? {
        events = events.since(since);
    }
    let is_paging = args.filter.since.is_some() && !out.is_human_readable();
    let mut page = match args.oldest || is_paging {
        true => events.list(args.limit).await?,
        false => events.newest(args.limit).await?,
    };
    if out.wants_one_document() && !out.shows_changes() {
        return out.document(&page);
    }
    if out.shows_changes() {
        // `--watch` appends new events to the output, so print the oldest event first.
        page.items.sort_by_key(|event| event.seq);
    }
    page.items.iter().try_for_each(|event| out.item_line(event, &event.seq.to_string(), || line(event)))
}

/// Streams the events of a component.
pub(super) async fn tail_component(
    global: &Global,
    out: &Out,
    client: &Client,
    id: String,
    args: TailArgs,
) -> Result<(), Failure> {
    let events = client.events().component(id);
    with_timeout(global, follow(out, client, events, args)).await
}

async fn follow(out: &Out, client: &Client, mut events: Events, args: TailArgs) -> Result<(), Failure> {
    if !args.types.is_empty() {
        events = events.types(args.types);
    }
    if let Some(since) = start_after(client, args.since.as_deref()).await? {
        events = events.since(since);
    }
    show_each(events.stream().await?, |event| match event {
        Ok(event) => show(out, &event),
        Err(error @ Error::EventsReset { .. }) => {
            note(&format!("some events were missed: {error}"));
            Ok(())
        }
        Err(error) => Err(error.into()),
    })
    .await
}

/// Converts `--since` to an event number. The output starts after that event.
async fn start_after(client: &Client, since: Option<&str>) -> Result<Option<u64>, Failure> {
    let Some(since) = since else { return Ok(None) };
    if let Ok(seq) = since.parse() {
        return Ok(Some(seq));
    }
    let ago = parse_duration(since).map_err(|_| {
        Failure::Usage(format!("--since {since}: write an event's number, or a time such as 10m"))
    })?;
    let from = values::now_ms().saturating_sub(u64::try_from(ago.as_millis()).unwrap_or(u64::MAX));
    // Events are ordered by time, so a binary search finds the first event at or after `from`.
    let (first, last) = client.events().kept().await?;
    let (mut low, mut high) = (first.max(1), last + 1);
    while low < high {
        let middle = low.midpoint(high);
        match client.events().get(middle).await {
            Ok(event) if event.at.0 >= from => high = middle,
            Ok(_) => low = middle + 1,
            Err(error) if error.code() == codes::EVENTS_COMPACTED => low = middle + 1,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(Some(low.saturating_sub(1)))
}

fn show(out: &Out, event: &Event) -> Result<(), Failure> {
    if out.wants_names() { out.line(&event.seq.to_string()) } else { out.streamed(event, || line(event)) }
}

fn line(event: &Event) -> String {
    let data = values::short_json(Some(&event.data), 160);
    format!(
        "{} {}  {}  {} {data}",
        event.seq,
        paint(Color::Grey, &event.at.to_string()),
        paint(Color::Blue, &event.kind),
        event.subject
    )
}
