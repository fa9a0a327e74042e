//! Warns about `needs` that let a step run earlier than its author probably expects.

use std::collections::BTreeSet;

use super::{error::Report, step::Draft};

/// One `needs` turns a whole sequence into a graph. Call this for a list without a `mode`.
pub(super) fn check_inferred_graph(report: &mut Report, steps: &[Draft<'_>]) {
    let Some(first) = steps.iter().position(|step| step.has_needs) else { return };
    let needed: BTreeSet<&str> = steps.iter().flat_map(|step| &step.needs).map(|(_, name)| *name).collect();
    for (position, (previous, step)) in (1..).zip(steps.iter().zip(&steps[1..])) {
        // The first steps of a graph often have no `needs`, but then later steps need each of them.
        if !step.has_needs && (position > first || !needed.contains(previous.id.as_str())) {
            let (id, previous, cause) = (&step.id, &previous.id, &steps[first].id);
            let warning = format!(
                "step `{id}` does not wait for `{previous}`, because the `needs` of `{cause}` makes this list a \
                 graph: write `needs: [{previous}]`, or `needs: []` to start at once"
            );
            report.warn_once(step.node, &warning);
        }
    }
}
