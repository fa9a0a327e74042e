//! Explains waits that come from the scheduling of a task: missing abilities of workers, workspaces and rates.

use std::sync::Arc;

use orc_api::{
    WaitingFor,
    abilities::{DISK, HOST, HOST_AGENTS, SETUP, advice},
};
use orc_domain::{Component, Labels, Obstacle, Task, USER_LABEL};

use super::waiting_view::reason;
use crate::render::time;

/// Explains that a rate limit or a workspace holds a task back.
pub fn of_obstacle(obstacle: &Obstacle) -> WaitingFor {
    let (word, on) = match obstacle {
        Obstacle::RateLimit { limit, .. } | Obstacle::ActionLimit { limit, .. } => {
            ("rateLimit", limit.key.to_string())
        }
        Obstacle::WorkspaceAway { worker, .. } | Obstacle::WorkspaceDraining { worker, .. } => {
            ("workspace", worker.to_string())
        }
        Obstacle::WorkerStarting { worker, .. } => ("claim", worker.to_string()),
    };
    WaitingFor {
        on: vec![on],
        until: obstacle.until().map(time),
        ..reason(word, format!("it awaits {obstacle}"))
    }
}

/// Explains that no connected worker has the folder of the task's workspace.
pub fn of_absent_worker(task: &Task, workers: &[Arc<Component>]) -> Option<WaitingFor> {
    let workspace = task.workspace()?;
    let (name, worker) = (&workspace.key.name, workspace.worker.as_ref()?);
    let mut on_disk =
        workers.iter().filter(|worker| worker.labels.get(DISK.label) == task.labels.get(DISK.label));
    on_disk.all(|worker| worker.live_session().is_none()).then(|| {
        let detail =
            format!("it awaits the worker {worker}, which has the workspace `{name}` and is not connected");
        WaitingFor { on: vec![worker.to_string()], ..reason("workspace", detail) }
    })
}

/// Says what the connected `workers` lack for this task. The labels that `orc` sets are put into words.
pub fn missing(task: &Task, workers: &[&Component]) -> String {
    let is_barred = |worker: &&&Component| worker.satisfies(&task.labels) && !worker.serves(task.source());
    if let Some(worker) = workers.iter().find(is_barred) {
        // The reader may belong to another team, so the text names no repository.
        let work = match worker.workflow_limit() {
            _ if worker.is_reserved && !task.is_reserved => "the deployments of its environment".to_owned(),
            Some(limit) => format!("unedited runs of the stored workflows `{limit}`"),
            None => "the files of the repositories to which its token is limited".to_owned(),
        };
        return format!("the worker {} takes only {work}", worker.id);
    }
    if let Some(token) = task.labels.get(USER_LABEL).filter(|_| task.is_reserved)
        && workers.iter().all(|worker| worker.owner() != Some(token))
    {
        return format!(
            "its environment needs a worker with the token `{token}` that offers `{}`",
            task.action
        );
    }
    let lacking = task.labels.iter().filter(|(name, value)| {
        let label = Labels::from([((*name).clone(), (*value).clone())]);
        !workers.iter().any(|worker| worker.satisfies(&label))
    });
    let bound =
        task.workspace().and_then(|workspace| Some((&workspace.key.name, workspace.worker.as_ref()?)));
    let abilities: Vec<String> = lacking.filter_map(|(name, _)| advice(name)).collect();
    let action = &task.action;
    let wanted = task.labels.iter().filter(|(name, _)| ![DISK.label, SETUP.label].contains(&&***name));
    let wanted = wanted.map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(", ");
    match (bound, abilities.first()) {
        (Some((name, worker)), _) => {
            let labels = if wanted.is_empty() { wanted } else { format!(" with the labels {wanted}") };
            format!("its workspace `{name}` is on {worker}, which does not offer `{action}`{labels}")
        }
        (None, Some(ability)) => format!("no worker that offers `{action}` {ability}"),
        (None, None)
            if workers.iter().any(|worker| {
                worker.satisfies(&task.labels) && worker.labels.contains_key(HOST_AGENTS.label)
            }) =>
        {
            "the step has no `sandbox`, but its workers have `--require-sandbox`".to_owned()
        }
        (None, None) if workers.iter().any(|worker| worker.satisfies(&task.labels)) => {
            format!("no worker {}", HOST.advice)
        }
        (None, None) => format!("no component that offers `{action}` has the labels {wanted}"),
    }
}
