//! The operations on tasks, on the dead-letter list and on actions.

use super::Area;
use crate::{
    openapi::{NewTasks, Partial, operation::*, parameters::Shared, schemas::of},
    paths::*,
    *,
};

pub fn tasks() -> Area {
    Area {
        name: "tasks",
        title: "Tasks",
        description: "A task is a unit of work for a [worker](/docs/guides/workers) that offers its action. In the \
                      examples, `$TASK` is the id of a waiting task, and `$DEAD_TASK` the id of a task on the \
                      dead-letter list.",
        operations: [single(), dead_letters(), actions()].into_iter().flatten().collect(),
    }
}

fn single() -> Vec<Operation> {
    vec![
        post(TASKS, "scheduleTasks", "Schedule tasks")
            .writes()
            .body::<NewTasks>(r#"{"name": "Train", "action": "train_model", "payload": {"epochs": 3}}"#)
            .answers::<TaskScheduled>(201, "The new task, or the new tasks in the order of the list.")
            .or(headers::JSON, of::<TasksScheduled>),
        get(TASKS, "listTasks", "List tasks")
            .query::<TasksQuery>()
            .query::<TaskComponentQuery>()
            .reads()
            .example_query("status=queued&action=train_model")
            .ok::<Page<Partial<TaskView>>>("One page of tasks."),
        get(TASK, "getTask", "Get a task").reads().ok::<TaskView>("The task."),
        get(TASK_WAIT, "waitForTask", "Wait for a task")
            .query::<WaitQuery>()
            .takes(Shared::MinIndex)
            .example_query("timeout=500")
            .ok::<TaskView>("The task, as soon as it has ended or when the time is over."),
        get(TASK_EXPLAIN, "explainTask", "Explain a task")
            .reads()
            .ok::<Explanation>("Why the task waits or how it ended, and what to do."),
        patch(TASK, "changeTask", "Change the priority")
            .writes()
            .body::<ChangeTask>(r#"{"priority": "HIGH"}"#)
            .ok::<TaskChanged>("The status of the task."),
        post(TASK_CANCEL, "cancelTask", "Cancel a task")
            .writes()
            .optional_body::<Reason>("")
            .ok::<TaskChanged>("The new status of the task."),
        get(TASK_LOGS, "getTaskLogs", "Read the logs")
            .about("Collects the [log lines](/docs/reference/http-api#logs) from all nodes.")
            .query::<LogsQuery>()
            .query::<LogPagesQuery>()
            .without(&["step", "failed"])
            .reads()
            .example_ids(&["$DEAD_TASK"])
            .ok::<LogReport>("One page of lines."),
        get(TASK_LOGS_STREAM, "streamTaskLogs", "Follow the logs")
            .query::<LogsQuery>()
            .without(&["step", "failed", "limit"])
            .reads()
            .example_ids(&["$DEAD_TASK"])
            .stream("Each event is a `LogPage`. The stream ends after the page with `ended: true`.")
            .empty(204, "A browser's `EventSource` has reconnected after the last page."),
    ]
}

fn dead_letters() -> Vec<Operation> {
    vec![
        get(TASKS_DEAD, "listDeadTasks", "List dead-lettered tasks").query::<DeadQuery>().reads().ok::<Page<
            TaskView,
        >>(
            "One page of tasks whose attempts have all failed.",
        ),
        post(TASK_RETRY, "retryTask", "Retry a dead-lettered task")
            .writes()
            .example_ids(&["$DEAD_TASK"])
            .optional_body::<Reason>("")
            .answers::<TaskRequeued>(201, "The task that replaces it."),
        post(TASKS_DEAD_REQUEUE, "requeueDeadTasks", "Requeue dead-lettered tasks")
            .writes()
            .body::<SelectDead>(r#"{"ids": ["$DEAD_TASK"]}"#)
            .ok::<TasksRequeued>("The tasks that replace them.")
            .fails(&[404]),
        post(TASKS_DEAD_DROP, "dropDeadTasks", "Drop dead-lettered tasks")
            .writes()
            .body::<SelectDead>(r#"{"action": "train_model"}"#)
            .ok::<TasksDropped>("How many tasks have left the list.")
            .fails(&[404]),
    ]
}

fn actions() -> Vec<Operation> {
    let changed = |operation: Operation| {
        operation.writes().optional_body::<Reason>("").ok::<ActionChanged>("Whether the action is paused.")
    };
    vec![
        get(TASKS_BACKLOG, "getBacklog", "Get the backlog")
            .reads()
            .ok::<Page<ActionBacklog>>("The waiting and running tasks of each action."),
        get(TASKS_BACKLOG_LABELS, "getBacklogByLabels", "Get the backlog by labels")
            .reads()
            .ok::<Page<crate::LabelBacklog>>("The jobs that wait for a worker. The 1,000 longest queues are listed."),
        changed(post(ACTION_PAUSE, "pauseAction", "Pause an action")).about("No task of a paused action starts."),
        changed(post(ACTION_RESUME, "resumeAction", "Resume an action")),
        put(ACTION_LIMIT, "setActionLimit", "Set a rate limit")
            .about("The [limit](/docs/guides/rate-limits) covers all tasks of the action, so the body has no `key`.")
            .writes()
            .body::<RateLimit>(r#"{"limit": 10, "per": "1m"}"#)
            .ok::<ActionLimit>("The limit."),
        get(ACTION_LIMITS, "listActionLimits", "List rate limits")
            .reads()
            .ok::<Page<ActionLimit>>("The limits of all actions."),
        delete(ACTION_LIMIT, "removeActionLimit", "Remove a rate limit")
            .writes()
            .ok::<ActionLimit>("The action, without a limit."),
    ]
}
