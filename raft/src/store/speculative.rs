//! Two planted bugs: a leader publishes the results of log entries before they are committed, as if it
//! applied them early. The state itself stays correct, so that nothing else goes wrong.

use orc_domain::{Bug, Effect, State, planted};

use super::{
    apply::{Applier, ApplyResult, Job, Record, apply_entry},
    flusher::FlusherHandle,
    machine::record,
};
use crate::types::{LogEntry, LogId};

/// The state as it will be once the log entries up to `upto` are committed.
pub struct SpeculativeState {
    state: State,
    upto: LogId,
}

impl FlusherHandle {
    /// Makes the apply thread publish the results of uncommitted log entries.
    pub(crate) async fn publish_speculative(&self, entries: Vec<LogEntry>) {
        let records: Result<Vec<Record>, _> = entries.into_iter().map(record).collect();
        if let Ok(records) = records {
            // An error means that the node is stopping.
            let _ = self.core.jobs().send(Job::PublishSpeculative(records)).await;
        }
    }
}

impl Applier {
    pub(super) fn publish_speculative(&mut self, records: Vec<Record>) {
        for Record { id, content } in records {
            let follows = |before: LogId| before.index + 1 == id.index;
            let mut state = match (self.speculative.take(), self.applied_position.applied) {
                (_, Some(applied)) if follows(applied) => self.state.clone(),
                (Some(speculative), _) if follows(speculative.upto) => speculative.state,
                (_, _) => return,
            };
            let ApplyResult { new_events, effects, .. } = apply_entry(&mut state, id, content);
            if planted(Bug::PublishUncommitted) && !new_events.is_empty() {
                // An error means that there is no receiver.
                let _ = self.published.events.send(new_events.into());
            }
            if planted(Bug::DispatchBeforeCommit) {
                self.dispatch(&state, effects);
            }
            self.speculative = Some(SpeculativeState { state, upto: id });
        }
    }

    fn dispatch(&self, state: &State, mut effects: Vec<Effect>) {
        effects.retain(|effect| matches!(effect, Effect::DeliverTask { .. }));
        for effect in &effects {
            if let Effect::DeliverTask { task, .. } = effect {
                self.published.view.tasks.set(vec![(*task, state.tasks.share(task))]);
            }
        }
        if !effects.is_empty() {
            let _ = self.published.effects.send(effects.into());
        }
    }
}
