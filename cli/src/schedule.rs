//! `orc schedule`: manages schedules, which start runs at given times.

use std::time::Duration;

use clap::{Args, Subcommand};
use orc_client::{
    Client,
    wire::{self, NextInstants, RunStarted, ScheduleView, SchedulesQuery, SetSchedule},
};

use crate::{
    Failure, Global, Out,
    args::{ids, inputs::Types, values},
    confirm::confirm,
    connect::{client, with_timeout},
    output::{
        Column, column, spare_column, text_column,
        watch::{WatchArg, show_or_watch},
        wide,
    },
    repo::files::append_schedules,
};

#[derive(Debug, Subcommand)]
pub enum ScheduleCommand {
    /// Lists schedules
    #[command(visible_alias = "ls", after_help = "Example:\n  orc schedule list --workflow nightly-eval")]
    List {
        /// Only schedules of this workflow
        #[arg(long)]
        workflow: Option<String>,
        /// Maximum number of results per page
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=500))]
        limit: u32,
        /// Continues from the cursor that the previous page printed
        #[arg(long)]
        cursor: Option<String>,
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Shows a schedule
    #[command(after_help = "Example:\n  orc schedule get nightly -o json")]
    Get {
        /// The schedule's name
        id: String,
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Creates a schedule, or changes an existing one with --replace
    #[command(
        after_help = "Examples:\n  orc schedule create nightly --workflow nightly-eval --cron '0 3 * * *' --timezone Europe/Berlin\n  orc schedule create hourly --workflow report --cron '0 * * * *' --overlap queue -i depth=2 --replace"
    )]
    Create(Box<CreateArgs>),
    /// Pauses a schedule, which keeps it from starting runs
    #[command(
        after_help = "Examples:\n  orc schedule pause nightly\n  orc schedule pause acme/shop/.orc/ci.yaml:cron-1"
    )]
    Pause {
        /// The schedule's name
        id: String,
    },
    /// Resumes a paused schedule, skipping any runs missed during the pause
    #[command(after_help = "Example:\n  orc schedule resume nightly")]
    Resume {
        /// The schedule's name
        id: String,
    },
    /// Starts a run now, even if an earlier run is still active
    #[command(after_help = "Example:\n  orc schedule trigger nightly")]
    Trigger {
        /// The schedule's name
        id: String,
    },
    /// Shows a schedule's upcoming start times
    #[command(after_help = "Example:\n  orc schedule next nightly -n 10")]
    Next {
        /// The schedule's name
        id: String,
        /// Number of start times to show
        #[arg(short, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
        n: u32,
    },
    /// Deletes a schedule; its runs continue
    #[command(visible_alias = "rm", after_help = "Example:\n  orc schedule delete nightly")]
    Delete {
        /// The schedule's name
        id: String,
    },
}

#[derive(Debug, Args)]
pub struct CreateArgs {
    /// The schedule's name
    id: String,
    /// Workflow to start, always in its latest version
    #[arg(long)]
    workflow: String,
    /// Cron expression: minute, hour, day of month, month, day of week
    #[arg(long, value_name = "PATTERN")]
    cron: String,
    /// Timezone of the cron expression
    #[arg(long, default_value = "UTC", value_name = "ZONE")]
    timezone: String,
    /// What happens if an earlier run is still active: skip, queue, allow or cancelRunning
    #[arg(long, default_value = "skip")]
    overlap: String,
    /// How late a missed run may still start [default: 10m]
    #[arg(long, value_parser = values::duration, value_name = "DURATION")]
    catch_up: Option<Duration>,
    /// Delays each start by up to this duration
    #[arg(long, value_parser = values::duration, value_name = "DURATION")]
    jitter: Option<Duration>,
    /// Input value, converted to its declared type. An untyped input is parsed as JSON if possible, otherwise
    /// as text
    #[arg(short = 'i', value_name = "KEY=VALUE", value_parser = values::pair)]
    input_value: Vec<(String, String)>,
    /// Changes the schedule if it exists
    #[arg(long)]
    replace: bool,
}

const COLUMNS: [Column<ScheduleView>; 10] = [
    column("SCHEDULE", |schedule, _| schedule.id.clone()),
    text_column("WORKFLOW", |schedule, _| schedule.workflow.clone()),
    column("STATUS", |schedule, _| if schedule.paused { "paused" } else { "active" }.to_owned()),
    column("CRON", |schedule, _| schedule.cron.clone()),
    spare_column("TIMEZONE", |schedule, _| schedule.timezone.clone()),
    text_column("NEXT", |schedule, _| values::or_dash(schedule.next)),
    column("LAST", |schedule, out| values::time(schedule.last.as_ref().map(|last| last.at), out)),
    wide("OVERLAP", |schedule, _| schedule.overlap.clone()),
    wide("STARTED", |schedule, _| schedule.started.to_string()),
    wide("SKIPPED", |schedule, _| (schedule.skipped + schedule.missed).to_string()),
];

pub(super) async fn run(global: &Global, out: &Out, command: ScheduleCommand) -> Result<(), Failure> {
    if let ScheduleCommand::Delete { id } = &command {
        confirm(global, &format!("Delete schedule {id}? It starts no more runs."))?;
    }
    let client = client(global)?;
    let schedules = client.schedules();
    match command {
        ScheduleCommand::List { workflow, limit, cursor, watch } => {
            let has_files = out.is_human_readable() && cursor.is_none() && !watch.is_on();
            let query = SchedulesQuery { workflow, limit: Some(limit), cursor };
            show_or_watch(global, out, watch, async |out| {
                out.page(&schedules.list(&query).await?, &COLUMNS, |schedule| schedule.id.clone())?;
                if has_files {
                    append_schedules(out, &client, query.workflow.as_deref()).await
                } else {
                    Ok(())
                }
            })
            .await
        }
        ScheduleCommand::Get { id, watch } => {
            show_or_watch(global, out, watch, async |out| print_details(out, &schedules.get(&id).await?))
                .await
        }
        command => with_timeout(global, execute(out, &client, command)).await,
    }
}

async fn execute(out: &Out, client: &Client, command: ScheduleCommand) -> Result<(), Failure> {
    let schedules = client.schedules();
    match command {
        ScheduleCommand::List { .. } | ScheduleCommand::Get { .. } => {
            unreachable!("the caller handles these commands")
        }
        ScheduleCommand::Create(args) => create(out, client, *args).await,
        ScheduleCommand::Pause { id } => print_status(out, &schedules.pause(&id).await?),
        ScheduleCommand::Resume { id } => print_status(out, &schedules.resume(&id).await?),
        ScheduleCommand::Trigger { id } => {
            let run = schedules.trigger(&id).await?;
            ids::remember(client, run.id());
            let status = run.get().await.map_or(orc_client::RunStatus::Queued, |view| view.status);
            let started = RunStarted::of(run.id().to_owned(), status);
            out.item(&started, run.id(), || {
                format!("Run {} of schedule {id} is {}", run.id(), started.status)
            })
        }
        ScheduleCommand::Next { id, n } => {
            let next = NextInstants { items: schedules.next(&id, n).await? };
            let lines: Vec<String> = next.items.iter().map(wire::Timestamp::to_string).collect();
            out.item(&next, &lines.join("\n"), || lines.join("\n"))
        }
        ScheduleCommand::Delete { id } => {
            schedules.delete(&id).await?;
            let gone = serde_json::json!({ "id": id, "deleted": true });
            out.item(&gone, &id, || format!("Schedule {id} is deleted"))
        }
    }
}

async fn create(out: &Out, client: &Client, args: CreateArgs) -> Result<(), Failure> {
    let inputs =
        Types::of_stored(client, &args.workflow, &args.input_value).await?.read_all(&args.input_value);
    let inputs = match inputs.is_empty() {
        true => None,
        false => Some(wire::raw(&inputs).map_err(Failure::serialization)?),
    };
    let schedule = SetSchedule {
        id: Some(args.id.clone()),
        workflow: args.workflow,
        cron: args.cron,
        timezone: Some(args.timezone),
        overlap: Some(args.overlap),
        catch_up: args.catch_up.map(Into::into),
        jitter: args.jitter.map(Into::into),
        inputs,
    };
    let view = match args.replace {
        true => client.schedules().set(&args.id, &schedule).await?,
        false => client.schedules().create(&schedule).await?,
    };
    print_status(out, &view)
}

fn print_details(out: &Out, view: &ScheduleView) -> Result<(), Failure> {
    out.item(view, &view.id, || out.table_text(std::slice::from_ref(view), &COLUMNS))
}

fn print_status(out: &Out, view: &ScheduleView) -> Result<(), Failure> {
    let what = if view.paused { "paused" } else { "active" };
    out.item(view, &view.id, || format!("Schedule {} of {} is {what}", view.id, view.workflow))
}
