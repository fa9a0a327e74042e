//! `orc task backlog` and `orc task dead`: waiting tasks per action, and tasks on the dead-letter list.

use clap::{Args, Subcommand};
use orc_client::{
    Client,
    wire::{ActionBacklog, DeadQuery, LabelBacklog, SelectDead, TaskRequeued, TaskView, TasksRequeued},
};

use crate::{
    Failure, Global, Out,
    args::{PageArgs, values},
    confirm::confirm,
    output::{Column, column, ids_column, style, text_column, watch::WatchArg},
};

#[derive(Debug, Subcommand)]
pub enum BacklogCommand {
    /// Stops assigning an action's tasks; attempts in progress continue
    #[command(after_help = "Example:\n  orc task backlog pause train_model")]
    Pause {
        /// The action
        action: String,
    },
    /// Resumes assigning tasks of an action
    #[command(after_help = "Example:\n  orc task backlog resume train_model")]
    Resume {
        /// The action
        action: String,
    },
}

#[derive(Debug, Subcommand)]
pub enum DeadCommand {
    /// Lists the tasks on the dead-letter list, newest first
    #[command(visible_alias = "ls", after_help = "Example:\n  orc task dead list --action train_model")]
    List(ListArgs),
    /// Replaces dead-lettered tasks with new tasks
    #[command(
        after_help = "Examples:\n  orc task dead requeue task_01JD2…\n  orc task dead requeue --action train_model"
    )]
    Requeue(SelectArgs),
    /// Deletes tasks from the dead-letter list permanently
    #[command(after_help = "Examples:\n  orc task dead drop task_01JD2…\n  orc task dead drop --all --yes")]
    Drop(SelectArgs),
}

#[derive(Debug, Args)]
pub struct ListArgs {
    /// Only tasks of this action
    #[arg(long)]
    action: Option<String>,
    #[command(flatten)]
    page: PageArgs,
    #[command(flatten)]
    pub(super) watch: WatchArg,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct SelectArgs {
    /// Ids of tasks on the dead-letter list
    ids: Vec<String>,
    /// All tasks of an action
    #[arg(long)]
    action: Option<String>,
    /// All tasks
    #[arg(long)]
    all: bool,
}

impl SelectArgs {
    fn selection(self) -> SelectDead {
        let ids = (!self.ids.is_empty()).then_some(self.ids);
        SelectDead { ids, action: self.action, all: self.all }
    }
}

const BY_LABEL: [Column<LabelBacklog>; 5] = [
    column("ACTION", |one, _| one.action.clone()),
    column("LABELS", |one, _| one.selector()),
    column("QUEUED", |one, _| one.queued.to_string()),
    column("OLDEST", |one, _| values::rough(std::time::Duration::from_millis(one.oldest_age_ms))),
    column("FREE SLOTS", |one, _| one.free_slots.to_string()),
];

const BACKLOG: [Column<ActionBacklog>; 8] = [
    column("ACTION", |one, _| one.action.clone()),
    column("STATE", |one, _| style::status(if one.paused { "paused" } else { "ok" })),
    column("QUEUED", |one, _| one.queued.to_string()),
    column("RUNNING", |one, _| one.running.to_string()),
    column("BLOCKED", |one, _| one.blocked.to_string()),
    column("RETRYING", |one, _| one.retrying.to_string()),
    column("OLDEST", |one, _| values::millis(one.oldest_age_ms)),
    column("FREE SLOTS", |one, _| one.free_slots.to_string()),
];

const DEAD: [Column<TaskView>; 6] = [
    column("STATUS", |task, _| style::status(task.status.as_str())),
    ids_column("TASK", |task, _| task.id.clone()),
    text_column("NAME", |task, _| task.name.clone()),
    column("ACTION", |task, _| task.action.clone()),
    column("SINCE", |task, out| values::time(task.dead_at, out)),
    column("ERROR", |task, _| task.error.as_ref().map(|error| error.code.clone()).unwrap_or_default()),
];

pub(super) async fn backlog(out: &Out, client: &Client, by_label: bool) -> Result<(), Failure> {
    if by_label {
        return out.page(&client.tasks().backlog_by_labels().await?, &BY_LABEL, LabelBacklog::selector);
    }
    out.page(&client.tasks().backlog().await?, &BACKLOG, |one| one.action.clone())
}

/// Runs `orc task backlog pause` or `orc task backlog resume`.
pub(super) async fn change_backlog(
    out: &Out,
    client: &Client,
    command: BacklogCommand,
) -> Result<(), Failure> {
    let changed = match command {
        BacklogCommand::Pause { action } => client.tasks().pause_action(&action).await?,
        BacklogCommand::Resume { action } => client.tasks().resume_action(&action).await?,
    };
    out.item(&changed, &changed.action, || match changed.paused {
        true => format!("Tasks of {} are not assigned until it is resumed", changed.action),
        false => format!("Tasks of {} are assigned", changed.action),
    })
}

pub(super) async fn list_dead(out: &Out, client: &Client, args: &ListArgs) -> Result<(), Failure> {
    let (action, cursor) = (args.action.clone(), args.page.cursor.clone());
    let page = client.tasks().dead(&DeadQuery { action, limit: Some(args.page.limit), cursor }).await?;
    out.page(&page, &DEAD, |task| task.id.clone())
}

pub(super) async fn drop_dead(
    global: &Global,
    out: &Out,
    client: &Client,
    args: SelectArgs,
) -> Result<(), Failure> {
    if args.ids.is_empty() {
        confirm(global, "These tasks cannot be requeued any more.")?;
    }
    let dropped = client.tasks().drop_dead(&args.selection()).await?;
    out.item(&dropped, &dropped.dropped.to_string(), || {
        format!("{} off the dead-letter list", values::counted(dropped.dropped, "task is", "tasks are"))
    })
}

/// Requeues the selected tasks. Each request handles a limited number of tasks, so the request is repeated
/// until all of them are requeued.
pub(super) async fn requeue(out: &Out, client: &Client, args: SelectArgs) -> Result<(), Failure> {
    let which = args.selection();
    let mut all: Vec<TaskRequeued> = Vec::new();
    loop {
        let TasksRequeued { tasks, remaining } = client.tasks().requeue_dead(&which).await?;
        let done = remaining == 0 || tasks.is_empty();
        all.extend(tasks);
        if done {
            let requeued = TasksRequeued { tasks: all, remaining };
            let names: Vec<&str> = requeued.tasks.iter().map(|task| task.task_id.as_str()).collect();
            return out.item(&requeued, &names.join("\n"), || {
                let line = |task: &TaskRequeued| {
                    let dead = values::or_dash(task.requeued_from.as_ref());
                    format!("{}  {}  in place of {dead}", task.task_id, style::status(task.status.as_str()))
                };
                let lines: Vec<String> = requeued.tasks.iter().map(line).collect();
                let count = values::counted(lines.len(), "task is", "tasks are");
                format!("{} queued again\n{}", count, lines.join("\n")).trim_end().to_owned()
            });
        }
    }
}
