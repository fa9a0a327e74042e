//! Decisions about a `foreach` with a `join`. Such a step needs only some of its items to complete.

use alloc::{
    format,
    string::{String, ToString},
    vec,
    vec::Vec,
};

use crate::{
    decide::{begin::StepContext, child, step},
    event::Event,
    model::{
        child::{ForEachItem, ForEachProgress},
        flow::Join,
        ids::{Json, Text},
        run::Failure,
        step::StepOutcome,
    },
};

#[derive(Clone, Copy)]
pub(super) struct JoinedItems<'a> {
    context: StepContext<'a>,
    join: Join,
    progress: ForEachProgress,
}

impl<'a> JoinedItems<'a> {
    pub(super) fn at(context: StepContext<'a>) -> Option<Self> {
        let (join, progress) = (context.step().options.join?, *context.progress().foreach_progress()?);
        Some(JoinedItems { context, join, progress })
    }

    /// Whether the remaining items are dropped, because they cannot change the outcome.
    pub(super) fn is_decided(self) -> bool {
        let is_lost = self.progress.total - self.progress.failed < self.join.count;
        self.join.cancel && (self.is_won() || is_lost)
    }

    fn is_won(self) -> bool {
        self.progress.ended - self.progress.failed >= self.join.count
    }

    /// Records the end of an item, and cancels the other items if it decides the join.
    pub(super) fn after_item(mut self, index: u32, mut outcome: StepOutcome, gated: bool) -> Vec<Event> {
        let StepContext { state, run, place, .. } = self.context;
        if gated {
            outcome = StepOutcome::Failed(Failure::new("CONDITION_FALSE", "a condition was false"));
        }
        let was_decided = self.is_decided();
        self.progress.ended += 1;
        self.progress.failed += u32::from(!matches!(outcome, StepOutcome::Completed(_)));
        let mut events = vec![Event::ItemEnded { run: run.id, step: place, index, outcome }];
        if self.is_decided() && !was_decided && self.context.progress().stopping.is_none() {
            events.extend(child::cancel_all(
                state,
                run.id,
                place,
                &Text::from("the join no longer needs this item"),
            ));
        }
        events
    }

    /// Adds the indexes of the winners to the list of all outputs.
    pub(super) fn output<'i>(self, items: impl Iterator<Item = &'i ForEachItem>, list: &Json) -> Json {
        let completed =
            items.enumerate().filter(|(_, item)| matches!(item.outcome, Some(StepOutcome::Completed(_))));
        let winners: Vec<String> =
            completed.take(self.join.count as usize).map(|(index, _)| index.to_string()).collect();
        let (first, all) = (winners.first().map_or("null", String::as_str), winners.join(","));
        Json::from(format!("{{\"winner\":{first},\"winners\":[{all}],\"outputs\":{}}}", list.as_str()))
    }

    pub(super) fn end<'i>(self, items: impl Iterator<Item = &'i ForEachItem>, output: Json) -> Vec<Event> {
        let StepContext { state, run, place, .. } = self.context;
        if self.is_won() {
            return step::complete(state, run, place, output);
        }
        let why = items.enumerate().find_map(|(index, item)| match item.outcome.as_ref()? {
            StepOutcome::Failed(failure) | StepOutcome::TimedOut(failure) => Some(format!(
                ", but {} failed: {}",
                self.context.progress().item_name(index),
                failure.message
            )),
            _ => None,
        });
        let (id, count, total) = (&self.context.step().id, self.join.count, self.progress.total);
        let message =
            format!("`{id}` needs {count} of its {total} items to complete{}", why.unwrap_or_default());
        let failed = self.context.ended(StepOutcome::Failed(Failure::new("JOIN_FAILED", message)));
        vec![Event::ItemsCollected { run: run.id, step: place, output }, failed]
    }
}
