//! The index entries of a run that a trigger holds back: its start time, and the definition that it needs.

use crate::{
    model::debounce::DebouncedRun,
    state::indexes::{Due, Indexes},
};

impl Indexes {
    pub(crate) fn add_debounced(&mut self, held: &DebouncedRun) {
        self.use_definition(held.last.create.definition);
        self.due.insert((held.due_at, Due::Debounce(held.last.id.clone())));
    }

    pub(crate) fn remove_debounced(&mut self, held: &DebouncedRun) {
        self.leave_definition(&held.last.create.definition);
        self.due.remove(&(held.due_at, Due::Debounce(held.last.id.clone())));
    }
}
