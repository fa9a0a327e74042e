//! Passes the highlights of an ended child run to its step, because the rules cannot read the archive.

use alloc::{boxed::Box, format};

use crate::{
    decide::hiding::has_masked_text,
    evolve::run::step_defs,
    model::{
        child::{Parent, Role, chunk_of, place_in_chunk},
        highlights::Highlights,
        ids::RunId,
    },
    state::State,
};

pub(super) fn child_ended(state: &mut State, child: RunId, parent: &Parent) {
    let (place, item) = match parent.role {
        Role::Item { step, index } => (step, Some(index)),
        Role::Step(step) | Role::Round { step, .. } | Role::Call { step, .. } => (step, None),
        Role::Handler(_) => return,
    };
    let Some((child, run)) = state.runs.get(&child).zip(state.runs.get(&parent.run)) else { return };
    let (step, mut new) =
        (&run.steps[usize::from(place)], child.highlights_under(state.rules(), step_defs(state, child)));
    if step.status.is_terminal()
        || step.stopping.is_some()
        || (step.inner.is_none() && new == Highlights::default())
    {
        return;
    }
    let id = &step_defs(state, run)[usize::from(place)].id;
    let label = item.and_then(|index| {
        let chunk = state.foreach_items.get(&chunk_of(run.id, place, index))?;
        let label =
            chunk.items.get(place_in_chunk(index))?.given.label(index, step.foreach_progress()?.total);
        // The path reaches git hosts and notifications.
        let masks = &state.with_ancestors(run).last()?.masks;
        Some(if has_masked_text(masks, &label) { format!("{index}").into() } else { label })
    });
    new.prefix(id, &label.map_or_else(|| id.clone(), |label| format!("{id}[{label}]").into()));
    if let Some(failed) = &mut new.failed {
        failed.item = item;
    }
    let mut all = step.inner.as_deref().cloned().unwrap_or_default();
    // The first item counts, but the last round.
    let earlier = all.failed.filter(|_| item.is_some());
    all.failed = earlier.into_iter().chain(new.failed).min_by_key(|failed| failed.item);
    all.retried.extend(new.retried);
    all.retried.truncate(Highlights::RETRIED_MAX);
    state.change_step(parent.run, place, |step| {
        step.inner = (all != Highlights::default()).then(|| Box::new(all))
    });
}
