//! P15: once a run is paused, cancelled or timed out, neither the run nor its children start an attempt.
//! Handlers are exempt. Attempts that are running when the run is cancelled are asked to stop.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::tests::properties::*;

#[derive(Default)]
struct NothingStarts {
    paused: BTreeSet<RunId>,
    stopped: BTreeSet<RunId>,
    /// The parent of each child run, and whether the child is a handler.
    parents: BTreeMap<RunId, (RunId, bool)>,
}

impl NothingStarts {
    /// Returns the reason why the run may not start attempts. The reason is the status of either the run or
    /// an ancestor.
    fn held(&self, run: RunId) -> Option<String> {
        let mut at = run;
        loop {
            if self.paused.contains(&at) {
                return Some(format!("{at} is paused"));
            }
            if self.stopped.contains(&at) {
                return Some(format!("{at} winds down"));
            }
            match self.parents.get(&at) {
                Some((parent, handler)) => {
                    // A handler must run even though its parent was cancelled or timed out. Only a paused
                    // parent blocks the handler.
                    if *handler {
                        return self.paused.contains(parent).then(|| format!("{parent} is paused"));
                    }
                    at = *parent;
                }
                None => return None,
            }
        }
    }
}

impl Property for NothingStarts {
    fn watch(&mut self, happened: &AppliedCommand<'_>) -> Result<(), String> {
        // The events of one log entry take effect together. An assignment therefore violates the property
        // only if the run was paused or stopped in an earlier entry.
        for recorded in happened.events {
            let Event::TaskAssigned { task, .. } = &recorded.event else { continue };
            let Some((run, _)) = task.step() else { continue };
            let resumes = |event: &Event| matches!(event, Event::RunResumed { .. } | Event::RunCreated(_));
            let resumed = happened.events.iter().any(|recorded| resumes(&recorded.event));
            if let Some(why) = self.held(run).filter(|_| !resumed) {
                return Err(format!("{task} started while {why}"));
            }
        }
        for recorded in happened.events {
            match &recorded.event {
                Event::RunCreated(create) => {
                    self.paused.remove(&create.id);
                    self.stopped.remove(&create.id);
                    self.parents.remove(&create.id);
                    if let Some(parent) = &create.parent {
                        let handler = matches!(parent.role, Role::Handler(_));
                        self.parents.insert(create.id, (parent.run, handler));
                    }
                }
                Event::RunPaused { run } => {
                    self.paused.insert(*run);
                }
                Event::RunResumed { run } => {
                    self.paused.remove(run);
                }
                Event::RunCancelRequested { run, .. } | Event::RunTimedOut { run } => {
                    self.paused.remove(run);
                    self.stopped.insert(*run);
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[test]
fn nothing_starts_after_a_pause_or_cancel() {
    holds::<NothingStarts>();
}

#[test]
fn an_attempt_of_a_paused_run_is_noticed() {
    let broken = breaks::<NothingStarts>(|state, _| {
        let held = state.tasks.iter().find(|(_, task)| task.status == TaskStatus::Queued && task.held);
        let free = state.components.iter().find(|(_, component)| component.live_session().is_some());
        let (Some((task, _)), Some((component, _))) = (held, free) else { return Vec::new() };
        let token = Token(state.meta.token.0 + 1);
        let deadline = state.meta.now + Duration::from_secs(1);
        vec![Event::TaskAssigned { task: *task, component: component.clone(), token, deadline }]
    });
    assert!(broken.contains("is paused"), "{broken}");
}
