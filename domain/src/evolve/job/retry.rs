//! Passes the record of a job to a new run. Only the steps whose results that run reuses stay in it.

use alloc::{collections::BTreeSet, format, string::String, vec::Vec};
use core::mem::take;

use super::interrupt;
use crate::{CreateRun, JobStep, State, WorkspaceKey};

/// The folder stays only if it holds nothing but the files of reused steps.
pub(crate) fn taken_over(state: &mut State, key: &WorkspaceKey, create: &CreateRun) {
    let Some(row) = state.workspaces.get(key).filter(|row| state.can_rebuild(row)) else { return };
    let Some((job, reuse)) = row.checkout_job().zip(Reuse::of(state, create)) else { return };
    if job.has_leftovers || job.steps.iter().any(|step| reuse.fate(step) != Fate::Reused) {
        state.change_job(key, |job| {
            job.inherited.splice(..0, take(&mut job.steps));
            job.done_count = 0;
        });
        interrupt(state, key, "the run was retried");
    }
}

/// Decides about the inherited steps inside a new run, block or item.
pub(crate) fn run_created(state: &mut State, create: &CreateRun) {
    let runs = state.runs.get(&create.id).into_iter().flat_map(|run| state.runs_within_workflow(run));
    let rows = runs.flat_map(|run| state.workspace_rows(run.id));
    let undecided = rows.filter(|row| row.job.as_ref().is_some_and(|job| !job.inherited.is_empty()));
    for key in Vec::from_iter(undecided.map(|row| row.key.clone())) {
        let Some(reuse) = Reuse::of(state, create) else { return };
        state.change_job(&key, |job| {
            for mut step in take(&mut job.inherited) {
                if step.block == create.block {
                    step.run = create.id;
                }
                match reuse.fate(&step) {
                    Fate::Reused => job.steps.push(step),
                    Fate::Undecided => job.inherited.push(step),
                    Fate::Dropped => {}
                }
            }
        });
        state.indexes.scheduler.jobs.unsettled.insert(key);
    }
}

#[derive(PartialEq)]
enum Fate {
    Reused,
    Undecided,
    Dropped,
}

/// What a new run takes from the earlier one.
struct Reuse {
    path: String,
    /// The ids of steps, and items such as `test[2]`.
    reused: BTreeSet<String>,
    /// The ids of the blocks that may continue their earlier child run.
    continued: Vec<String>,
}

impl Reuse {
    fn of(state: &State, create: &CreateRun) -> Option<Reuse> {
        let run = state.runs.get(&create.id)?;
        let id = |place| String::from(state.id_of_step(run, place));
        let steps =
            create.carried.iter().filter(|(_, step)| step.status.is_terminal()).map(|(place, _)| id(*place));
        let items = (create.kept.iter())
            .flat_map(|kept| kept.items.iter().map(move |(index, ..)| format!("{}[{index}]", id(kept.step))));
        let continued =
            create.kept.iter().filter(|kept| kept.items.is_empty()).map(|kept| id(kept.step)).collect();
        Some(Reuse { path: state.path_of_run(run), reused: steps.chain(items).collect(), continued })
    }

    fn fate(&self, step: &JobStep) -> Fate {
        let Some(inside) = step.path.strip_prefix(&self.path) else { return Fate::Undecided };
        let [item, id] = [&['/'][..], &['/', '[']].map(|ends| inside.split(ends).next().unwrap_or(inside));
        if self.reused.contains(item) || self.reused.contains(id) {
            Fate::Reused
        } else if self.continued.iter().any(|block| block == id) {
            Fate::Undecided
        } else {
            Fate::Dropped
        }
    }
}
