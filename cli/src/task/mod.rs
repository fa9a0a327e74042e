//! `orc task`: schedules, lists, shows, explains and cancels tasks.

pub(crate) mod action;
mod queue;

use clap::{Args, Subcommand};
use orc_client::{
    Client, Schedule, TaskStatus,
    wire::{Fairness, Priority, RateLimit, Retry, TaskChanged, TaskScheduled, TaskView, TasksQuery, When},
};
use orc_internal::shown_status::shown_status;

use crate::{
    Failure, Global, Out,
    args::{
        ids::{self, Access},
        values,
    },
    connect::{client, with_timeout},
    interrupted,
    logs::{self, TaskLogsArgs},
    output::{
        Column, column, explain, ids_column, note, spare_column, style, text_column,
        watch::{WatchArg, show_or_watch},
        wide,
    },
};
use queue::{BacklogCommand, DeadCommand};

#[derive(Debug, Subcommand)]
pub enum TaskCommand {
    /// Schedules a task
    #[command(
        after_help = "Examples:\n  orc task schedule 'Nightly check' --action check --payload '{\"depth\": 2}'\n  orc task schedule Report --action report --after task_01JD2… --priority high --wait"
    )]
    Schedule(Box<ScheduleArgs>),
    /// Lists tasks, newest first
    #[command(
        visible_alias = "ls",
        after_help = "Example:\n  orc task list --status queued,running --action train_model"
    )]
    List(ListArgs),
    /// Shows a task
    #[command(after_help = "Example:\n  orc task get task_01JD2… -o json")]
    Get {
        /// Task id, or a unique prefix of one
        id: String,
        #[command(flatten)]
        watch: WatchArg,
    },
    /// Shows the logs of a task, from all nodes
    #[command(
        after_help = "Examples:\n  orc task logs task_01JD2… -f\n  orc task logs task_01JD2… --tail 20 -o jsonl"
    )]
    Logs(TaskLogsArgs),
    /// Cancels a task
    #[command(after_help = "Example:\n  orc task cancel task_01JD2… --reason obsolete")]
    Cancel {
        /// Task id, or a unique prefix of one
        id: String,
        /// Reason for the cancellation
        #[arg(long)]
        reason: Option<String>,
    },
    /// Explains why a task is waiting or how it ended
    #[command(after_help = "Example:\n  orc task explain task_01JD2…")]
    Explain {
        /// Task id, or a unique prefix of one
        id: String,
    },
    /// Replaces a dead-lettered task with a new task
    #[command(after_help = "Example:\n  orc task retry task_01JD2…")]
    Retry {
        /// Task id, or a unique prefix of one
        id: String,
    },
    /// Changes the priority of a task that is not running
    #[command(after_help = "Example:\n  orc task priority task_01JD2… urgent")]
    Priority {
        /// Task id, or a unique prefix of one
        id: String,
        /// Priority: LOW, NORMAL, HIGH, CRITICAL, URGENT or 1 to 5
        priority: Priority,
    },
    /// Shows the waiting and running tasks per action; pauses and resumes actions
    #[command(after_help = "Examples:\n  orc task backlog\n  orc task backlog pause train_model")]
    Backlog {
        #[command(flatten)]
        watch: WatchArg,
        /// Counts the jobs that wait for a worker, by the labels that they need
        #[arg(long)]
        by_label: bool,
        /// Pauses or resumes an action
        #[command(subcommand)]
        command: Option<BacklogCommand>,
    },
    /// Lists, requeues and drops tasks on the dead-letter list
    #[command(subcommand)]
    Dead(DeadCommand),
}

#[derive(Debug, Args)]
pub struct ScheduleArgs {
    /// Display name
    name: String,
    /// Action that a worker must offer [default: echo]
    #[arg(long, short)]
    action: Option<String>,
    /// Payload for the worker: JSON, or plain text if it is not valid JSON
    #[arg(long, short)]
    payload: Option<String>,
    /// Priority: LOW, NORMAL, HIGH, CRITICAL, URGENT or 1 to 5
    #[arg(long)]
    priority: Option<Priority>,
    /// Tasks that must complete first
    #[arg(long, value_name = "TASK", value_delimiter = ',')]
    after: Vec<String>,
    /// Time limit of an attempt
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    task_timeout: Option<std::time::Duration>,
    /// Maximum time to wait for a worker
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    queue_timeout: Option<std::time::Duration>,
    /// Maximum number of attempts
    #[arg(long, value_name = "N")]
    attempts: Option<u32>,
    /// Label that the worker must have
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = values::label)]
    label: Vec<(String, String)>,
    /// Earliest start: a time (2026-11-22T04:00:00Z), or a duration from now
    #[arg(long, value_name = "TIME|DURATION")]
    at: Option<When>,
    /// Time limit for all attempts together
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    total_timeout: Option<std::time::Duration>,
    /// Maximum time between heartbeats of an attempt
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    heartbeat_timeout: Option<std::time::Duration>,
    /// Maximum number of attempts that start in any period, such as 100/1m
    #[arg(long, value_name = "N/DURATION", value_parser = action::rate)]
    rate_limit: Option<RateLimit>,
    /// Tasks with the same key share the rate limit [default: tasks/ACTION]
    #[arg(long, value_name = "KEY", requires = "rate_limit")]
    rate_key: Option<String>,
    /// Key under which the task takes turns with other tasks, such as a team
    #[arg(long, value_name = "KEY")]
    fairness_key: Option<String>,
    /// Share of the fairness key, from 1 to 1000 [default: 1]
    #[arg(long, value_name = "N", requires = "fairness_key")]
    fairness_weight: Option<u32>,
    /// Repeating the command with the same key does not schedule a second task
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
    /// Waits for the result
    #[arg(long, short, visible_alias = "watch")]
    wait: bool,
}

#[derive(Debug, Args)]
pub struct ListArgs {
    /// Only tasks with these statuses, separated by commas
    #[arg(long)]
    status: Option<String>,
    /// Only tasks of these actions, separated by commas
    #[arg(long)]
    action: Option<String>,
    /// Only tasks of this run, given as an id, a unique id prefix, or @last
    #[arg(long)]
    run: Option<String>,
    /// Maximum number of results per page
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=500))]
    limit: u32,
    /// Continues from the cursor that the previous page printed; use the same filters
    #[arg(long)]
    cursor: Option<String>,
    #[command(flatten)]
    criteria: values::SearchArgs,
    /// Sort order: -createdAt, createdAt, -endedAt or endedAt
    #[arg(long, value_name = "FIELD", allow_hyphen_values = true)]
    sort: Option<String>,
    #[command(flatten)]
    watch: WatchArg,
}

const COLUMNS: [Column<TaskView>; 8] = [
    column("STATUS", |task, _| status_of(task)),
    ids_column("TASK", |task, _| task.id.clone()),
    text_column("NAME", |task, _| task.name.clone()),
    text_column("ACTION", |task, _| task.action.clone()),
    spare_column("ATTEMPTS", |task, _| task.attempts.to_string()),
    column("CREATED", |task, out| values::time(Some(task.created_at), out)),
    column("WORKER", |task, _| values::or_dash(task.component.as_ref())),
    wide("PRIORITY", |task, _| task.priority.level().to_string()),
];

pub(crate) async fn run(global: &Global, out: &Out, command: TaskCommand) -> Result<(), Failure> {
    let client = client(global)?;
    match command {
        TaskCommand::Schedule(args) => schedule(global, out, &client, *args).await,
        TaskCommand::List(mut args) => {
            if let Some(run) = &args.run {
                args.run = Some(with_timeout(global, ids::run(&client, run, Access::Read)).await?);
            }
            show_or_watch(global, out, args.watch, async |out| list(out, &client, &args).await).await
        }
        TaskCommand::Get { id, watch } => {
            let id = with_timeout(global, ids::task(&client, &id)).await?;
            show_or_watch(global, out, watch, async |out| {
                let view = client.tasks().get(&id).await?;
                out.item(&view, &view.id, || task_text(out, &view))
            })
            .await
        }
        TaskCommand::Logs(args) => with_timeout(global, logs::show_task(out, &client, args)).await,
        TaskCommand::Cancel { id, reason } => {
            let id = with_timeout(global, ids::task(&client, &id)).await?;
            let handle = client.tasks().handle(&id);
            let status = with_timeout(global, async { Ok(handle.cancel(reason.as_deref()).await?) }).await?;
            print_status(out, TaskChanged { id, status })
        }
        TaskCommand::Explain { id } => {
            let id = with_timeout(global, ids::task(&client, &id)).await?;
            let explanation = with_timeout(global, async { Ok(client.tasks().explain(&id).await?) }).await?;
            out.item(&explanation, &explanation.id, || explain::text(out, &explanation))
        }
        TaskCommand::Retry { id } => {
            let id = with_timeout(global, ids::task(&client, &id)).await?;
            let task = with_timeout(global, async { Ok(client.tasks().retry(&id).await?) }).await?;
            out.item(&task, &task.task_id, || {
                format!("Task {} is {} in place of {id}", task.task_id, task.status)
            })
        }
        TaskCommand::Priority { id, priority } => {
            let id = with_timeout(global, ids::task(&client, &id)).await?;
            let changed = async { Ok(client.tasks().set_priority(&id, priority).await?) };
            let status = with_timeout(global, changed).await?;
            print_status(out, TaskChanged { id, status })
        }
        TaskCommand::Backlog { watch, by_label, command: None } => {
            show_or_watch(global, out, watch, async |out| queue::backlog(out, &client, by_label).await).await
        }
        TaskCommand::Backlog { command: Some(command), .. } => {
            with_timeout(global, queue::change_backlog(out, &client, command)).await
        }
        TaskCommand::Dead(DeadCommand::List(args)) => {
            show_or_watch(global, out, args.watch, async |out| queue::list_dead(out, &client, &args).await)
                .await
        }
        TaskCommand::Dead(DeadCommand::Requeue(args)) => {
            with_timeout(global, queue::requeue(out, &client, args)).await
        }
        TaskCommand::Dead(DeadCommand::Drop(args)) => {
            with_timeout(global, queue::drop_dead(global, out, &client, args)).await
        }
    }
}

fn print_status(out: &Out, changed: TaskChanged) -> Result<(), Failure> {
    out.item(&changed, &changed.id, || {
        format!("Task {} is {}", changed.id, style::status(changed.status.as_str()))
    })
}

fn request(client: &Client, args: ScheduleArgs) -> Schedule {
    let mut task = client.tasks().schedule(args.name);
    if let Some(action) = args.action {
        task = task.action(action);
    }
    if let Some(payload) = &args.payload {
        task = task.payload(values::exact_json_or_text(payload));
    }
    if let Some(priority) = args.priority {
        task = task.priority(priority);
    }
    if let Some(timeout) = args.task_timeout {
        task = task.timeout(timeout);
    }
    if let Some(timeout) = args.queue_timeout {
        task = task.queue_timeout(timeout);
    }
    if let Some(when) = args.at {
        task = task.run_at(when);
    }
    if let Some(timeout) = args.total_timeout {
        task = task.total_timeout(timeout);
    }
    if let Some(timeout) = args.heartbeat_timeout {
        task = task.heartbeat_timeout(timeout);
    }
    if let Some(limit) = args.attempts {
        task = task.retry(Retry { limit: Some(limit), ..Retry::default() });
    }
    if let Some(key) = args.idempotency_key {
        task = task.idempotency_key(key);
    }
    for id in args.after {
        task = task.depends_on(id);
    }
    for (name, value) in args.label {
        task = task.label(name, value);
    }
    if let Some(mut limit) = args.rate_limit {
        limit.key = args.rate_key;
        task = task.rate_limit(limit);
    }
    if let Some(key) = args.fairness_key {
        task = task.fairness(Fairness::new(key).weight(args.fairness_weight.unwrap_or(1)));
    }
    task
}

async fn schedule(global: &Global, out: &Out, client: &Client, args: ScheduleArgs) -> Result<(), Failure> {
    let (waits, task) = (args.wait, request(client, args));
    let handle = with_timeout(global, async { Ok(task.send().await?) }).await?;
    if !waits {
        let status = handle.get().await.map_or(TaskStatus::Queued, |view| view.status);
        let scheduled = TaskScheduled { task_id: handle.id().to_owned(), status };
        return out.item(&scheduled, handle.id(), || format!("Task {} is {}", handle.id(), scheduled.status));
    }
    let stop = interrupted();
    out.hint(&format!("Task {}", style::bold(handle.id())));
    let ended = tokio::select! {
        ended = with_timeout(global, async { Ok(handle.wait().await?) }) => ended,
        () = stop => {
            note(&format!("the task goes on: orc task get {}", handle.id()));
            Err(Failure::Interrupted)
        }
    }?;
    Failure::ignoring_closed_stdout(out.item(ended.view(), handle.id(), || task_text(out, ended.view())))?;
    if *ended.status() == TaskStatus::Completed { Ok(()) } else { Err(Failure::NotCompleted) }
}

async fn list(out: &Out, client: &Client, args: &ListArgs) -> Result<(), Failure> {
    let ListArgs { status, action, run, limit, cursor, criteria, sort, .. } = args;
    let query = TasksQuery {
        status: status.clone(),
        action: action.clone(),
        run_id: run.clone(),
        limit: Some(*limit),
        cursor: cursor.clone(),
        label: criteria.labels(),
        since: criteria.since.clone(),
        until: criteria.until.clone(),
        q: criteria.search.clone(),
        sort: sort.clone(),
        fields: None,
    };
    let page = client.tasks().list(&query).await?;
    out.page(&page, &COLUMNS, |task| task.id.clone())
}

fn status_of(task: &TaskView) -> String {
    style::status(shown_status(task.status.as_str(), task.waiting_for.as_ref()))
}

fn task_text(out: &Out, task: &TaskView) -> String {
    let mut lines = vec![
        format!("{}  {}  {}", style::bold(&task.id), task.name, status_of(task)),
        format!("  action {} · priority {} · attempts {}", task.action, task.priority.level(), task.attempts),
        format!("  created {}", values::time(Some(task.created_at), out)),
    ];
    lines.extend(
        task.run_id.as_ref().map(|run| format!("  step {} of {run}", values::or_dash(task.step_id.as_ref()))),
    );
    lines.extend(task.component.as_ref().map(|component| format!("  worker {component}")));
    lines.extend(
        task.waiting_for
            .as_ref()
            .map(|waiting| format!("  waiting for {}", waiting.detail.as_ref().unwrap_or(&waiting.reason))),
    );
    lines.extend(task.error.as_ref().map(|error| format!("  {}: {}", error.code, error.message)));
    lines.extend(
        explain::attempts(out, &task.history, task.error.as_ref())
            .into_iter()
            .map(|line| format!("  {line}")),
    );
    lines.extend(
        task.dead_at.map(|at| format!("  on the dead-letter list since {}", values::time(Some(at), out))),
    );
    lines.extend(task.requeued_from.as_ref().map(|dead| format!("  in place of {dead}")));
    let output = values::short_json(task.output.as_ref(), 2_000);
    lines.extend((!output.is_empty()).then(|| format!("  output {output}")));
    lines.join("\n")
}
