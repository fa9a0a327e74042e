//! Stores and removes the runs that triggers hold back.

use crate::{
    model::debounce::{DebounceId, DebouncedRun},
    state::State,
};

pub(super) fn held(state: &mut State, held: &DebouncedRun) {
    ended(state, &held.last.id);
    state.indexes.add_debounced(held);
    state.debounced.insert(held.last.id.clone(), held.clone());
}

pub(super) fn ended(state: &mut State, id: &DebounceId) {
    if let Some(held) = state.debounced.get(id) {
        state.indexes.remove_debounced(held);
        state.debounced.remove(id);
    }
}
