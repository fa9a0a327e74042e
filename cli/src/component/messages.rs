//! `orc component send`, `broadcast`, `queue` and `dead`: messages to components.

use std::time::Duration;

use clap::{Args, Subcommand};
use orc_client::{
    Components,
    wire::{DurableMessage, MessagesQuery, SelectDeadMessages},
};
use serde_json::json;

use crate::{
    Failure, Global, Out,
    args::values,
    confirm::confirm,
    output::{Column, column, style, text_column, watch::WatchArg},
};

#[derive(Debug, Args)]
pub struct SendArgs {
    /// The component's id
    id: String,
    #[command(flatten)]
    content: Content,
}

#[derive(Debug, Args)]
pub struct Content {
    /// The message's type
    #[arg(value_name = "TYPE")]
    kind: String,
    /// Payload: JSON, or plain text if it is not valid JSON
    data: Option<String>,
    /// Queues the message for each recipient, to be delivered at least once
    #[arg(long)]
    durable: bool,
    /// Time to wait for a reply
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = "30s")]
    reply_timeout: Duration,
}

#[derive(Debug, Args)]
pub struct QueueArgs {
    /// The component's id
    id: String,
    /// Maximum number of results per page
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=500))]
    limit: u32,
    /// Continues from the cursor that the previous page printed
    #[arg(long)]
    cursor: Option<String>,
    #[command(flatten)]
    pub(super) watch: WatchArg,
}

#[derive(Debug, Args)]
pub struct DeadListArgs {
    /// Only messages for this component
    #[arg(long)]
    component: Option<String>,
    /// Maximum number of results per page
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=500))]
    limit: u32,
    /// Continues from the cursor that the previous page printed
    #[arg(long)]
    cursor: Option<String>,
    #[command(flatten)]
    pub(super) watch: WatchArg,
}

#[derive(Debug, Subcommand)]
pub enum DeadCommand {
    /// Lists the durable messages on the dead-letter list
    #[command(visible_alias = "ls", after_help = "Example:\n  orc component dead list --component mailer")]
    List(DeadListArgs),
    /// Moves messages back to the end of their queues
    #[command(after_help = "Example:\n  orc component dead requeue --component mailer")]
    Requeue(SelectArgs),
    /// Deletes messages permanently
    #[command(after_help = "Example:\n  orc component dead drop --all --yes")]
    Drop(SelectArgs),
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct SelectArgs {
    /// Ids of messages on the dead-letter list
    ids: Vec<String>,
    /// All messages for this component
    #[arg(long)]
    component: Option<String>,
    /// All messages
    #[arg(long)]
    all: bool,
}

impl SelectArgs {
    fn selection(self) -> SelectDeadMessages {
        let ids = (!self.ids.is_empty()).then_some(self.ids);
        SelectDeadMessages { ids, component: self.component, all: self.all }
    }
}

const COLUMNS: [Column<DurableMessage>; 8] = [
    column("STATUS", |message, _| style::status(message.status.as_str())),
    text_column("MESSAGE", |message, _| message.id.clone()),
    column("COMPONENT", |message, _| message.component_id.clone()),
    column("TYPE", |message, _| message.kind.clone()),
    column("SENT", |message, out| values::time(Some(message.sent_at), out)),
    column("DELIVERIES", |message, _| message.deliveries.to_string()),
    column("ERROR", |message, _| message.error.as_ref().map(|error| error.code.clone()).unwrap_or_default()),
    text_column("PAYLOAD", |message, _| values::short_json(Some(&message.payload), 60)),
];

fn payload(data: Option<&str>) -> Box<serde_json::value::RawValue> {
    values::exact_json_or_text(data.unwrap_or("null"))
}

pub(super) async fn send(out: &Out, components: &Components, args: SendArgs) -> Result<(), Failure> {
    let SendArgs { id, content } = args;
    let payload = payload(content.data.as_deref());
    if content.durable {
        let sent = components.send_durable(&id, content.kind, payload).await?;
        return out.item(&sent, &sent.message_id, || {
            format!("{} is in the queue of {}", sent.message_id, sent.component_id)
        });
    }
    out.document(&components.send(&id, content.kind, payload).timeout(content.reply_timeout).await?)
}

pub(super) async fn broadcast(out: &Out, components: &Components, content: Content) -> Result<(), Failure> {
    let payload = payload(content.data.as_deref());
    if content.durable {
        let sent = components.broadcast_durable(content.kind, payload).await?;
        return out.document(&json!({ "messages": sent }));
    }
    let replies = components.broadcast(&content.kind, payload, content.reply_timeout).await?;
    out.document(&json!({ "responses": replies }))
}

pub(super) async fn queue(out: &Out, components: &Components, args: &QueueArgs) -> Result<(), Failure> {
    let query = MessagesQuery { component: None, limit: Some(args.limit), cursor: args.cursor.clone() };
    out.page(&components.queue(&args.id, &query).await?, &COLUMNS, |message| message.id.clone())
}

pub(super) async fn list_dead(
    out: &Out,
    components: &Components,
    args: &DeadListArgs,
) -> Result<(), Failure> {
    let (component, cursor) = (args.component.clone(), args.cursor.clone());
    let query = MessagesQuery { component, limit: Some(args.limit), cursor };
    out.page(&components.dead_messages(&query).await?, &COLUMNS, |message| message.id.clone())
}

pub(super) async fn requeue(out: &Out, components: &Components, args: SelectArgs) -> Result<(), Failure> {
    print_count(out, components.requeue_dead(&args.selection()).await?, "queued again")
}

pub(super) async fn drop_dead(
    global: &Global,
    out: &Out,
    components: &Components,
    args: SelectArgs,
) -> Result<(), Failure> {
    if args.ids.is_empty() {
        confirm(global, "These messages cannot be requeued any more.")?;
    }
    print_count(out, components.drop_dead(&args.selection()).await?, "off the dead-letter list")
}

fn print_count(out: &Out, count: u64, what: &str) -> Result<(), Failure> {
    out.item(&json!({ "count": count }), &count.to_string(), || {
        format!("{} {what}", values::counted(count, "message is", "messages are"))
    })
}
