//! Decides which functions of a retried run continue their journals. A function begins anew only together with work that
//! it has built on.
//!
//! An unfinished item runs again as a whole, in new workspaces. Its functions therefore continue if they have no
//! workspace, and follow only such functions. That also holds inside the item's blocks and further items.

use orc_domain::{
    CHUNK_ITEMS, Definition, ForEachItem, Item, Json, Run, RunStatus, Step, StepCache, StepDef, StepIx,
    StepKind, StepStatus, Unreadable,
};
use orc_workflow::definition::is_handler;

use super::{
    files::contains,
    reuse::{Start, keeps_items, last_round},
};
use crate::Archive;

type Continued = Vec<(u32, ForEachItem)>;

#[derive(Clone, Copy)]
pub struct Journals<'a> {
    pub archive: &'a dyn Archive,
    pub definition: &'a Definition,
}

impl Journals<'_> {
    /// Adds the journals of `run` to the steps in `carried`, or adds pending steps for them.
    pub(super) async fn carry(
        self,
        run: &Run,
        start: &Start,
        carried: &mut Vec<(StepIx, Step)>,
    ) -> Result<(), Unreadable> {
        for (place, step) in (0..).zip(&run.steps) {
            let known = carried.iter().position(|(known, _)| *known == place);
            if known.is_some_and(|known| carried[known].1.status.is_terminal()) {
                continue;
            }
            let mut items = Vec::new();
            if keeps_items(start, place) {
                items = self.of_items(run, place, |item| item.status != RunStatus::Completed).await?;
                items.retain(|(index, _)| (start.step, start.item) != (Some(place), Some(*index)));
            }
            match (known, pending((!start.anew.contains(&place)).then_some(step), items)) {
                (Some(at), Some(new)) => {
                    (carried[at].1.journal, carried[at].1.continued) = (new.journal, new.continued)
                }
                (None, Some(new)) => carried.push((place, new)),
                (_, None) => {}
            }
        }
        Ok(())
    }

    /// The pending steps with which an item of `foreach` begins again. It is empty if no function continues.
    pub async fn of_item(self, foreach: &StepDef, item: &Run) -> Result<Vec<(StepIx, Step)>, Unreadable> {
        // The losers of a join have given their signals back.
        if foreach.options.join.is_some() { Ok(Vec::new()) } else { self.of_child(item).await }
    }

    async fn of_child(self, run: &Run) -> Result<Vec<(StepIx, Step)>, Unreadable> {
        // Handlers, such as `finally`, have undone what the steps had set up.
        if run.handling.as_ref().is_some_and(|handling| !handling.started.is_empty()) {
            return Ok(Vec::new());
        }
        let (steps, mut carried) = (self.definition.block(run.block), Vec::new());
        for place in independent_steps(run, steps) {
            let (def, step) = (&steps[usize::from(place)], &run.steps[usize::from(place)]);
            let inner = match def.as_block() {
                Some(block) if block.repeat.is_none() => Box::pin(self.of_block(run, place)).await?,
                _ => Box::pin(self.of_items(run, place, |_| true)).await?,
            };
            carried.extend(pending(Some(step), inner).map(|step| (place, step)));
        }
        Ok(carried)
    }

    async fn of_block(self, run: &Run, place: StepIx) -> Result<Continued, Unreadable> {
        let Some(child) = last_round(run, place) else {
            return Ok(run.steps[usize::from(place)].continued.clone());
        };
        let Some(child) = self.archive.find_run(child).await? else { return Ok(Vec::new()) };
        let carried = self.of_child(&child).await?;
        Ok(Vec::from_iter(continued(0, &Item::new(Json::null()), carried)))
    }

    /// An item or a `foreach` that has not begun passes on what it had got from the run before.
    async fn of_items(
        self,
        run: &Run,
        place: StepIx,
        is_repeated: fn(&Run) -> bool,
    ) -> Result<Continued, Unreadable> {
        let def = &self.definition.block(run.block)[usize::from(place)];
        if !matches!(def.kind, StepKind::ForEach { .. }) || !contains(self.definition, def, is_handler) {
            return Ok(Vec::new());
        }
        let mut found = run.steps[usize::from(place)].continued.clone();
        let (owner, total) = self.archive.run_with_items(run, place).await?.unwrap_or((run.id, 0));
        for number in 0..total.div_ceil(CHUNK_ITEMS) {
            let Some(chunk) = self.archive.chunk(owner, place, number).await? else { break };
            for (index, item) in (number * CHUNK_ITEMS..).zip(&chunk.items) {
                let carried = match item.run {
                    None => item.carried.clone(),
                    Some(child) => {
                        match self.archive.find_run(child).await?.filter(|child| is_repeated(child)) {
                            Some(child) => self.of_item(def, &child).await?,
                            None => continue,
                        }
                    }
                };
                found.extend(continued(index, &item.given, carried));
            }
        }
        Ok(found)
    }
}

/// The steps of an item that build on nothing but functions that continue.
fn independent_steps(run: &Run, steps: &[StepDef]) -> Vec<StepIx> {
    let mut found = Vec::new();
    loop {
        let next = (0..).zip(steps).zip(&run.steps).find(|((place, def), step)| {
            // A step that never began in this run still has the journal of the run before.
            let stays = |at: &StepIx| {
                let before = &run.steps[usize::from(*at)];
                found.contains(at)
                    && before.journal.is_some()
                    && (before.status == StepStatus::Completed || step.started_at.is_none())
            };
            def.options.workspace.is_none() && def.needs.iter().all(stays) && !found.contains(place)
        });
        let Some(((place, _), _)) = next else { return found };
        found.push(place);
    }
}

fn continued(index: u32, given: &Item, carried: Vec<(StepIx, Step)>) -> Option<(u32, ForEachItem)> {
    (!carried.is_empty()).then(|| (index, ForEachItem { carried, ..ForEachItem::new(given.clone()) }))
}

/// A step that continues the journal of `earlier` and those of `continued`, if there are any.
fn pending(earlier: Option<&Step>, continued: Continued) -> Option<Step> {
    let journal = earlier.and_then(|step| Some(Box::new(step.journal.as_ref()?.continued())));
    (journal.is_some() || !continued.is_empty()).then(|| {
        // An output from the cache does not replace work that has begun.
        Step { journal, continued, cache: Some(Box::new(StepCache::Anew(None))), ..Step::pending() }
    })
}
