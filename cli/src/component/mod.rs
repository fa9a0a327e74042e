//! `orc component`: lists, registers and removes components, and sends them messages.

mod messages;

use std::time::Duration;

use clap::{Args, Subcommand};
use orc_client::{
    Client,
    wire::{ComponentView, ComponentsQuery, DrainComponent, RegisterComponent},
};

use crate::{
    Failure, Global, Out,
    args::values,
    confirm::confirm,
    connect::{client, with_timeout},
    event::{TailArgs, tail_component},
    output::{
        Column, column, spare_column, style, text_column,
        watch::{WatchArg, show_or_watch},
        wide,
    },
};
use messages::{Content, DeadCommand, QueueArgs, SendArgs};

#[derive(Debug, Subcommand)]
pub enum ComponentCommand {
    /// Lists components
    #[command(
        visible_alias = "ls",
        after_help = "Example:\n  orc component list --capability train_model -o wide"
    )]
    List {
        /// Only components that offer this action
        #[arg(long, value_name = "ACTION")]
        capability: Option<String>,
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Shows a component
    #[command(after_help = "Example:\n  orc component get trainer-1 -o json")]
    Get {
        /// The component's id
        id: String,
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Registers a component, or changes its registration
    #[command(
        after_help = "Example:\n  orc component register data-processor --name 'Data Processing Service' --type processor --capability validate,transform"
    )]
    Register(RegisterArgs),
    /// Sends a message and shows the reply, or queues the message with --durable
    #[command(
        after_help = "Examples:\n  orc component send data-processor process '{\"operation\": \"normalize\"}'\n  orc component send mailer note '\"hello\"' --durable"
    )]
    Send(SendArgs),
    /// Sends a message to every connected component and shows their replies
    #[command(after_help = "Example:\n  orc component broadcast system-update '{\"version\": \"2.0.0\"}'")]
    Broadcast(Content),
    /// Shows the events of a component as they happen
    #[command(after_help = "Example:\n  orc component tail trainer-1 --since 10m")]
    Tail {
        /// The component's id
        id: String,
        #[command(flatten)]
        args: TailArgs,
    },
    /// Lists the durable messages queued for a component
    #[command(after_help = "Example:\n  orc component queue mailer")]
    Queue(QueueArgs),
    /// Lists, requeues and drops undeliverable durable messages
    #[command(subcommand)]
    Dead(DeadCommand),
    /// Stops assigning new tasks to a component
    #[command(after_help = "Example:\n  orc component drain trainer-1 --deadline 5m")]
    Drain {
        /// The component's id
        id: String,
        /// Revokes the tasks that are still running after this time
        #[arg(long, value_name = "DURATION", value_parser = values::duration)]
        deadline: Option<Duration>,
    },
    /// Removes a component; its running attempts are lost and its queued messages become dead letters
    #[command(visible_alias = "rm", after_help = "Example:\n  orc component deregister trainer-1 --yes")]
    Deregister {
        /// The component's id
        id: String,
    },
}

#[derive(Debug, Args)]
pub struct RegisterArgs {
    /// The component's id
    id: String,
    /// Display name
    #[arg(long)]
    name: Option<String>,
    /// Type of the component, such as processor
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<String>,
    /// Version of the component
    #[arg(long)]
    version: Option<String>,
    /// Action that the component offers
    #[arg(long = "capability", value_name = "ACTION", value_delimiter = ',')]
    capabilities: Vec<String>,
    /// Label that tasks can require
    #[arg(short, long = "label", value_name = "NAME=VALUE", value_parser = values::label)]
    labels: Vec<(String, String)>,
    /// Maximum number of concurrent tasks
    #[arg(long)]
    slots: Option<u32>,
    /// Removes the component after it has been disconnected for this long
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    ttl: Option<Duration>,
}

const COLUMNS: [Column<ComponentView>; 8] = [
    column("STATUS", |component, _| style::status(component.status.as_str())),
    text_column("COMPONENT", |component, _| component.id.clone()),
    spare_column("TYPE", |component, _| component.kind.clone()),
    column("SLOTS", |component, _| format!("{}/{}", component.running, component.slots)),
    column("NODE", |component, _| values::or_dash(component.node.as_ref())),
    column("CONNECTED", |component, out| values::time(component.connected_at, out)),
    text_column("CAPABILITIES", |component, _| component.capabilities.join(",")),
    wide("LABELS", |component, _| {
        component.labels.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(",")
    }),
];

pub(crate) async fn run(global: &Global, out: &Out, command: ComponentCommand) -> Result<(), Failure> {
    let client = client(global)?;
    let components = client.components();
    match command {
        ComponentCommand::List { capability, watch } => {
            let query = ComponentsQuery { capability, ..ComponentsQuery::default() };
            show_or_watch(global, out, watch, async |out| {
                out.page(&components.list(&query).await?, &COLUMNS, |component| component.id.clone())
            })
            .await
        }
        ComponentCommand::Get { id, watch } => {
            show_or_watch(global, out, watch, async |out| {
                let view = components.get(&id).await?;
                out.item(&view, &view.id, || text(out, &view))
            })
            .await
        }
        ComponentCommand::Queue(args) => {
            show_or_watch(global, out, args.watch, async |out| messages::queue(out, &components, &args).await)
                .await
        }
        ComponentCommand::Dead(DeadCommand::List(args)) => {
            show_or_watch(global, out, args.watch, async |out| {
                messages::list_dead(out, &components, &args).await
            })
            .await
        }
        command => with_timeout(global, execute(global, out, &client, command)).await,
    }
}

async fn execute(
    global: &Global,
    out: &Out,
    client: &Client,
    command: ComponentCommand,
) -> Result<(), Failure> {
    let components = client.components();
    match command {
        ComponentCommand::List { .. }
        | ComponentCommand::Get { .. }
        | ComponentCommand::Queue(_)
        | ComponentCommand::Dead(DeadCommand::List(_)) => unreachable!("the caller handles these commands"),
        ComponentCommand::Register(args) => {
            let body = RegisterComponent {
                name: args.name,
                kind: args.kind,
                version: args.version,
                capabilities: args.capabilities,
                labels: args.labels.into_iter().collect(),
                slots: args.slots,
                ttl: args.ttl.map(Into::into),
            };
            let view = components.register(&args.id, &body).await?;
            out.item(&view, &view.id, || text(out, &view))
        }
        ComponentCommand::Send(args) => messages::send(out, &components, args).await,
        ComponentCommand::Broadcast(args) => messages::broadcast(out, &components, args).await,
        ComponentCommand::Dead(DeadCommand::Requeue(args)) => messages::requeue(out, &components, args).await,
        ComponentCommand::Dead(DeadCommand::Drop(args)) => {
            messages::drop_dead(global, out, &components, args).await
        }
        ComponentCommand::Tail { id, args } => tail_component(global, out, client, id, args).await,
        ComponentCommand::Drain { id, deadline } => {
            let view = components.drain(&id, &DrainComponent { deadline: deadline.map(Into::into) }).await?;
            out.item(&view, &id, || format!("Component {id} gets no new tasks"))
        }
        ComponentCommand::Deregister { id } => {
            confirm(global, &format!("Deregister component {id}? Its queued messages become dead letters."))?;
            components.deregister(&id).await?;
            out.item(&serde_json::json!({ "id": id }), &id, || format!("Component {id} is deregistered"))
        }
    }
}

fn text(out: &Out, component: &ComponentView) -> String {
    let lines = [
        format!(
            "{}  {}  {}",
            style::bold(&component.id),
            component.name,
            style::status(component.status.as_str())
        ),
        format!(
            "  type {} · version {} · slots {}/{}",
            component.kind, component.version, component.running, component.slots
        ),
        format!(
            "  node {} · connected {}",
            values::or_dash(component.node.as_ref()),
            values::time(component.connected_at, out)
        ),
        format!("  offers {}", component.capabilities.join(", ")),
    ];
    lines.join("\n")
}
