//! Finds handlers that hold all slots while they wait for work that needs one. The state does not show what a handler
//! does, so its library reports the wait, and the leader keeps these reports in memory.

use alloc::{collections::BTreeSet, format, string::String, vec, vec::Vec};

use crate::{
    ActionName, Component, ComponentId, ComponentStatus, RunId, RunStatus, State, Task, TaskId, Token,
    model::task::WakeUp,
};

/// An attempt whose handler waits for the end of other work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct HandlerWait {
    pub task: TaskId,
    pub token: Token,
    pub awaited: AwaitedWork,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum AwaitedWork {
    Task(TaskId),
    Run(RunId),
}

/// What keeps awaited work from ending, if the waiting handlers never end.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle<'a> {
    /// The awaited task is such a handler itself.
    Handler,
    TaskLimit,
    RunLimit,
    Workers(&'a ActionName),
}

/// The attempts that are taken to wait for ever, and the limits that they alone fill.
struct Holders<'a> {
    tasks: BTreeSet<TaskId>,
    workers: BTreeSet<&'a ComponentId>,
    fill_task_limit: bool,
    fill_run_limit: bool,
}

impl State {
    /// Describes each limit that is full of handlers whose awaited work needs that limit, or another such limit.
    ///
    /// The search begins with all handlers that wait. It removes those whose work can end without any of them, until
    /// only a deadlock is left.
    pub(crate) fn held_by_waiting_handlers(&self, waits: &[HandlerWait]) -> Vec<String> {
        let is_current = |wait: &&HandlerWait| {
            self.tasks.get(&wait.task).is_some_and(|task| task.is_current(wait.token) && task.is_at_work())
        };
        let mut blocked = Vec::from_iter(waits.iter().filter(is_current));
        while !blocked.is_empty() {
            let (count, mut found) = (blocked.len(), BTreeSet::new());
            let holders = self.limits_filled_by(blocked.iter().map(|wait| wait.task).collect());
            blocked.retain(|wait| {
                self.obstacles_of(wait.awaited, &holders).map(|all| found.extend(all)).is_some()
            });
            if blocked.len() == count {
                return found.into_iter().filter_map(describe).collect();
            }
        }
        Vec::new()
    }

    fn limits_filled_by(&self, tasks: BTreeSet<TaskId>) -> Holders<'_> {
        let workers = self.running().iter().filter(|(id, running)| {
            self.components.get(id).is_some_and(|worker| self.indexes.free_slots(worker) == 0)
                && running.is_subset(&tasks)
        });
        let has_holder =
            |run| self.tasks_of(AwaitedWork::Run(run)).iter().any(|task| tasks.contains(&task.id));
        let held_runs = self.executing_runs().filter(|run| has_holder(*run)).count();
        Holders {
            workers: workers.map(|(id, _)| id).collect(),
            fill_task_limit: tasks.len() >= self.config().tasks_running_max as usize,
            fill_run_limit: held_runs >= self.config().runs_active_max as usize,
            tasks,
        }
    }

    /// Returns `None` if the work can go on, or has ended.
    fn obstacles_of(&self, work: AwaitedWork, holders: &Holders<'_>) -> Option<Vec<Obstacle<'_>>> {
        if let AwaitedWork::Run(id) = work
            && matches!(self.runs.get(&id)?.status, RunStatus::Queued | RunStatus::Woken)
        {
            return holders.fill_run_limit.then(|| vec![Obstacle::RunLimit]);
        }
        let tasks = self.tasks_of(work);
        tasks
            .iter()
            .map(|task| self.obstacle_of(task, holders))
            .collect::<Option<_>>()
            .filter(|_| !tasks.is_empty())
    }

    fn obstacle_of<'a>(&self, task: &'a Task, holders: &Holders<'_>) -> Option<Obstacle<'a>> {
        if task.wake_up() != Some(WakeUp::Queue) {
            return holders.tasks.contains(&task.id).then_some(Obstacle::Handler);
        }
        if holders.fill_task_limit {
            return Some(Obstacle::TaskLimit);
        }
        let is_able = |worker: &&Component| {
            worker.status() == ComponentStatus::Connected && worker.slots > 0 && worker.accepts(task)
        };
        let mut able = self.workers_for(&task.action, &task.labels).filter(is_able).peekable();
        (able.peek().is_some() && able.all(|worker| holders.workers.contains(&worker.id)))
            .then_some(Obstacle::Workers(&task.action))
    }

    /// The live tasks of awaited work, including those of child runs.
    fn tasks_of(&self, work: AwaitedWork) -> Vec<&Task> {
        match work {
            AwaitedWork::Task(id) => self.tasks.get(&id).into_iter().collect(),
            AwaitedWork::Run(id) => {
                let steps = self.runs.get(&id).map_or(0, |run| run.steps.len());
                let own = (0..).take(steps).filter_map(|place| self.task_of_step(id, place));
                own.chain(self.indexes.children(&id).flat_map(|child| self.tasks_of(AwaitedWork::Run(child))))
                    .collect()
            }
        }
    }
}

fn describe(obstacle: Obstacle<'_>) -> Option<String> {
    let (what, remedy) = match obstacle {
        Obstacle::Handler => return None,
        Obstacle::TaskLimit => ("other tasks fill `maxConcurrentTasks`".into(), "raise it"),
        Obstacle::RunLimit => ("other runs fill `maxConcurrentWorkflows`".into(), "raise it"),
        Obstacle::Workers(action) => {
            (format!("tasks of `{action}` fill all workers that could run them"), "add a worker")
        }
    };
    Some(format!("handlers that wait for {what}: {remedy}, or wait with `flow.call`, which holds no slot"))
}
