//! `POST /tasks`: creates one task or a batch. A task may depend on tasks that ended long ago. The module
//! `batch` resolves dependencies within a batch.

use std::{sync::Arc, time::Duration};

use orc_api::{
    PacedTasks, Retry as WireRetry, ScheduleTask, TaskScheduled, TasksScheduled, When, codes, paths,
};
use orc_domain::{
    Answer, ClusterConfig, Dependency, Json, NewTask, Priority, Rejection, Retry, TaskId, TaskStatus, Text,
    Timestamp,
};

use crate::{
    Gateway,
    http::{
        access::unexpected,
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render,
    tasks::{
        batch::{Planned, plan},
        limits::scheduling_of,
    },
};

/// The maximum size of a payload, a result, or the inputs of a run, in bytes.
pub const PAYLOAD_MAX: usize = 256 * 1024;
/// The maximum number of tasks in one batch.
const BATCH_MAX: usize = 1_000;
/// The default action.
pub(super) const ECHO: &str = "echo";

/// Creates all tasks or none.
pub async fn create(gateway: Arc<Gateway>, call: Call) -> Answered {
    let PacedTasks { tasks: requested, is_batch: batch, .. } = call.json()?;
    if requested.is_empty() || requested.len() > BATCH_MAX {
        return Err(Refusal::invalid("", format!("a batch has 1 to {BATCH_MAX} tasks")));
    }
    let settings =
        requested.iter().enumerate().map(|(place, task)| scheduling_of(task, batch.then_some(place)));
    let mut settings = settings.collect::<Result<Vec<_>, Refusal>>()?;
    let requested: Vec<ScheduleTask> = requested.into_iter().map(|paced| paced.task).collect();
    let planned = plan(&requested, batch)?;
    let (config, now) = (gateway.cluster.config(), gateway.cluster.now());
    let new = planned.iter().map(|planned| {
        let task = new_task(planned, &requested[planned.place], &config, now, batch)?;
        Ok(NewTask { scheduling: settings[planned.place].take(), ..task })
    });
    let tasks = new.collect::<Result<Vec<NewTask>, Refusal>>()?;
    let outcome = gateway.propose_tasks(&call, tasks).await?;
    if let Err(Rejection::DependencyUnknown { task }) = outcome.result {
        return Err(unknown_dependency(task, &planned, batch));
    }
    let accepted = gateway.accepted(&call, outcome).await?;
    let Answer::Tasks(answered) = &accepted.answer else { return Err(unexpected(&accepted.answer)) };
    let reply = match (batch, answered.first()) {
        (true, _) => Reply::json(&TasksScheduled { tasks: in_order(answered, &planned) })
            .status(warp::http::StatusCode::CREATED),
        (false, Some(only)) => {
            let shown = scheduled(only);
            let location = paths::fill(paths::TASK, &shown.task_id);
            Reply::json(&shown).created(&location)
        }
        (false, None) => return Err(unexpected(&accepted.answer)),
    };
    Ok(reply.rev(accepted.rev).replayed(accepted.replayed))
}

fn scheduled((id, status): &(TaskId, TaskStatus)) -> TaskScheduled {
    TaskScheduled { task_id: id.to_string(), status: render::task_status(*status) }
}

/// Puts the tasks back into request order. The log entry lists them in dependency order.
fn in_order(answered: &[(TaskId, TaskStatus)], planned: &[Planned]) -> Vec<TaskScheduled> {
    let mut tasks: Vec<(usize, TaskScheduled)> =
        planned.iter().zip(answered).map(|(planned, answer)| (planned.place, scheduled(answer))).collect();
    tasks.sort_by_key(|(place, _)| *place);
    tasks.into_iter().map(|(_, task)| task).collect()
}

fn new_task(
    planned: &Planned,
    requested: &ScheduleTask,
    config: &ClusterConfig,
    now: Timestamp,
    batch: bool,
) -> Result<NewTask, Refusal> {
    let at = |field: &str| planned.pointer(batch, field);
    let text = |field: &str, text: &str, most: usize| match text.len() {
        length if length >= 1 && length <= most => Ok(Text::from(text)),
        _ => Err(Refusal::invalid(at(field), format!("`{field}` has 1 to {most} bytes"))),
    };
    let payload = requested.payload.as_ref().map_or("null", |payload| payload.get());
    if payload.len() > PAYLOAD_MAX {
        let refusal =
            Refusal::new(codes::PAYLOAD_TOO_LARGE, format!("a payload has at most {PAYLOAD_MAX} bytes"));
        return Err(refusal.hint("keep large data elsewhere and send a reference to it"));
    }
    let time = |field: &str, millis: Option<orc_api::Millis>| match millis.map(Duration::from) {
        Some(time) if time.is_zero() => {
            Err(Refusal::invalid(at(field), format!("`{field}` must be more than 0")))
        }
        time => Ok(time),
    };
    let level = requested.priority.map(|priority| u64::from(priority.level()));
    let labels =
        requested.labels.iter().map(|(name, value)| (Text::from(name.as_str()), Text::from(value.as_str())));
    let retry = requested
        .retry
        .as_ref()
        .map(|retry| retry_of(retry, &config.task_retry, &at("retry")))
        .transpose()?;
    Ok(NewTask {
        id: planned.id,
        name: text("name", &requested.name, 256)?,
        action: text("action", requested.action.as_deref().unwrap_or(ECHO), 256)?,
        payload: Json::from(payload),
        priority: level.and_then(Priority::from_level).unwrap_or_default(),
        labels: labels.collect(),
        dependencies: planned
            .dependencies
            .iter()
            .map(|task| Dependency { task: *task, ended: None })
            .collect(),
        timeout: time("timeout", requested.timeout)?,
        queue_timeout: time("queueTimeout", requested.queue_timeout)?,
        retry,
        run_at: requested.run_at.map(|when| match when {
            When::At(at) => Timestamp(at.0),
            When::In(millis) => now + millis.into(),
        }),
        total_timeout: time("totalTimeout", requested.total_timeout)?,
        heartbeat_timeout: time("heartbeatTimeout", requested.heartbeat_timeout)?,
        requeued_from: None,
        scheduling: None,
    })
}

fn retry_of(requested: &WireRetry, default: &Retry, pointer: &str) -> Result<Retry, Refusal> {
    let wrong = |field: &str, detail: &str| Err(Refusal::invalid(format!("{pointer}/{field}"), detail));
    let backoff_percent = match requested.backoff {
        None => default.backoff_percent,
        // The percentage is at most 10,000, so the cast to `u32` cannot overflow.
        Some(factor) if (1.0..=100.0).contains(&factor) => (factor * 100.0).round() as u32,
        Some(_) => return wrong("backoff", "`backoff` must be 1 to 100"),
    };
    if requested.limit.is_some_and(|limit| !(1..=1_000).contains(&limit)) {
        return wrong("limit", "`limit` must be 1 to 1000 attempts");
    }
    let codes = |requested: &[String], default: &[Text]| match requested {
        [] => default.to_vec(),
        codes => codes.iter().map(|code| Text::from(code.as_str())).collect(),
    };
    Ok(Retry {
        limit: requested.limit.unwrap_or(default.limit),
        delay: requested.delay.map_or(default.delay, Duration::from),
        backoff_percent,
        delay_max: requested.max_delay.map_or(default.delay_max, Duration::from),
        jitter: requested.jitter.unwrap_or(default.jitter),
        non_retryable: codes(&requested.non_retryable, &default.non_retryable),
        lost_max: requested.max_lost.unwrap_or(default.lost_max),
        on: codes(&requested.on, &default.on),
    })
}

fn unknown_dependency(task: TaskId, planned: &[Planned], batch: bool) -> Refusal {
    let pointer = planned.iter().find_map(|planned| {
        let place = planned.dependencies.iter().position(|dependency| *dependency == task)?;
        Some(planned.pointer(batch, &format!("dependencies/{place}")))
    });
    let detail = format!("it depends on {task}, which does not exist");
    Refusal::invalid(pointer.unwrap_or_default(), detail).hint("GET /api/v1/tasks lists tasks")
}
