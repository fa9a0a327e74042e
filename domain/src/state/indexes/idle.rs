//! Index of the runs that only wait: for people, events, signals and times, or for child runs that do. It is
//! empty under [`Rules::V0`].

use alloc::collections::{BTreeMap, BTreeSet};

use crate::{
    model::{
        ids::RunId,
        run::{Run, RunStatus},
        step::{StepStatus, Work},
    },
    rules::Rules,
};

/// The index entry of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IdleEntry {
    run: RunId,
    /// It has started something, and only waits for the result.
    is_idle: bool,
    /// The parent, which cannot give up its place while this run is at work.
    busy_parent: Option<RunId>,
}

impl IdleEntry {
    pub fn of(run: &Run, rules: Rules) -> IdleEntry {
        let is_busy = run.status.is_at_work() || run.status == RunStatus::Woken;
        let parent = run.parent.as_ref().filter(|_| is_busy && rules >= Rules::V1).map(|parent| parent.run);
        IdleEntry { run: run.id, is_idle: rules >= Rules::V1 && is_idle(run), busy_parent: parent }
    }
}

fn is_idle(run: &Run) -> bool {
    if run.status != RunStatus::Running || run.is_winding_down() || run.finishing {
        return false;
    }
    let mut waits = run.handling.as_ref().is_some_and(|handling| handling.current.is_some());
    for step in &run.steps {
        match (step.status, step.work.as_deref()) {
            (StepStatus::Waiting, _) | (StepStatus::Running, Some(Work::Child(_) | Work::ForEach(_))) => {
                waits = true;
            }
            (StepStatus::Running | StepStatus::Evaluating, _) => return false,
            _ => {}
        }
    }
    waits
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct IdleRuns {
    idle: BTreeSet<RunId>,
    /// Number of children at work, for each run that has any.
    busy_children: BTreeMap<RunId, u32>,
    /// Idle runs without children at work.
    suspendable: BTreeSet<RunId>,
}

impl IdleRuns {
    pub fn enter(&mut self, entry: IdleEntry) {
        if let Some(parent) = entry.busy_parent {
            *self.busy_children.entry(parent).or_default() += 1;
            self.suspendable.remove(&parent);
        }
        if entry.is_idle {
            self.idle.insert(entry.run);
            self.update(entry.run);
        }
    }

    pub fn leave(&mut self, entry: &IdleEntry) {
        if entry.is_idle {
            self.idle.remove(&entry.run);
            self.suspendable.remove(&entry.run);
        }
        if let Some(parent) = entry.busy_parent {
            let busy = self.busy_children.get_mut(&parent).expect("the child was counted when it was added");
            *busy -= 1;
            if *busy == 0 {
                self.busy_children.remove(&parent);
                self.update(parent);
            }
        }
    }

    fn update(&mut self, run: RunId) {
        if self.idle.contains(&run) && !self.busy_children.contains_key(&run) {
            self.suspendable.insert(run);
        }
    }

    /// A run in which nothing is running any more, but which still has its place.
    pub fn first(&self) -> Option<RunId> {
        self.suspendable.first().copied()
    }
}
