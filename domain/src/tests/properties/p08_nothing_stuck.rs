//! P8: no work is stuck. A task or run never waits while a suitable slot is free. Every task has a wake-up
//! condition, and all work ends.

use crate::{
    decide::assign::{admit, assign, suspend_idle},
    tests::properties::*,
};

#[derive(Default)]
struct NothingStuck;

impl Property for NothingStuck {
    fn watch(&mut self, happened: &AppliedCommand<'_>) -> Result<(), String> {
        let AppliedCommand { state, outcome, .. } = happened;
        let settled = outcome.is_ok();
        let next = suspend_idle(state).or_else(|| admit(state)).or_else(|| assign(state));
        if let (true, Some(event)) = (settled, next) {
            return Err(format!("left undone: {event:?}"));
        }
        if let Some(stuck) = state.stuck().first() {
            return Err(stuck.clone());
        }
        let asleep = state.tasks.iter().find(|(_, task)| !state.indexes.has_wake_up(state, task));
        asleep.map_or(Ok(()), |(id, _)| Err(format!("{id} has not exactly one wake-up")))
    }
}

#[test]
fn all_work_progresses_and_ends() {
    holds::<NothingStuck>();
}

#[test]
fn queueing_a_running_task_is_detected() {
    // Simulates a bug that queues a task while its attempt is running.
    let broken = breaks::<NothingStuck>(|state, _| {
        let running = state.tasks.iter().find(|(_, task)| task.status == TaskStatus::Running);
        running.map(|(task, _)| Event::TaskRequeued { task: *task }).into_iter().collect()
    });
    assert!(broken.contains("wake-up") || broken.contains("left undone"), "{broken}");
}
