//! Replaces masked values in the texts and the data of events.

use alloc::vec::Vec;
use core::cell::OnceCell;

use orc_secret_forms::MaskFinder;

use crate::model::ids::{Json, Text};

/// The masks of a run.
pub(super) struct MaskedValues {
    masks: Vec<Json>,
    /// Built on first use, because many events have no data.
    finder: OnceCell<MaskFinder>,
}

impl MaskedValues {
    /// Takes the values as JSON strings.
    pub(super) fn new(masks: &[Json]) -> Self {
        Self { masks: masks.to_vec(), finder: OnceCell::new() }
    }

    pub(super) fn hide_in_text(&self, text: &mut Text) {
        if let Some(hidden) = self.finder().hidden(text) {
            *text = Text::from(hidden);
        }
    }

    pub(super) fn hide_in_json(&self, json: &mut Json) {
        if let Some(hidden) = self.finder().hidden_in_json(json.as_str()) {
            *json = Json::from(hidden);
        }
    }

    pub(super) fn hide_in_variable(&self, name: &str, json: &mut Json) {
        if let Some(hidden) = self.finder().hidden_in_variable(name, json.as_str()) {
            *json = Json::from(hidden);
        }
    }

    fn finder(&self) -> &MaskFinder {
        self.finder.get_or_init(|| MaskFinder::of_run(&self.masks))
    }
}
