//! Warns about steps that run earlier or later than their author probably expects.

use std::collections::BTreeSet;

use super::{error::Report, names::with_inner_steps, step::Draft, tree::Node};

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

/// GitHub Actions starts jobs at once. Call this for the top of a repository's file without a `mode`.
pub(super) fn check_jobs(report: &mut Report, steps: &[Draft<'_>]) {
    let [first, second, ..] = steps else { return };
    if steps.iter().all(is_independent_job) && !steps.windows(2).any(|pair| share_image(&pair[0], &pair[1])) {
        let warning = format!(
            "`{}` waits for `{}`, because steps run in order: write `mode: sequence` to confirm that, or \
             `mode: graph` and `workspace: true` on each to run them at once, like jobs",
            second.id, first.id
        );
        report.advise(second.node, &warning);
    }
}

fn is_independent_job(step: &Draft<'_>) -> bool {
    let has = |fields: &[&str]| fields.iter().any(|field| step.node.get(field).is_some());
    has(&["steps", "matrix", "image"])
        && !has(&["needs", "environment", "manual"])
        && !with_inner_steps(step).any(reads_other_step)
}

fn reads_other_step(step: &Draft<'_>) -> bool {
    step.node.get("files").is_some() || step.uses.iter().any(|used| used.path[0] == "steps")
}

/// Two scripts with one image are probably the steps of one job.
fn share_image(one: &Draft<'_>, other: &Draft<'_>) -> bool {
    let images = one.node.get("image").zip(other.node.get("image"));
    images.is_some_and(|(one, other)| one.text() == other.text())
}

/// Warns about an `if` that tests for the failure of a step, but cannot start its own step after one.
pub(super) fn warn_of_unreachable_handlers(report: &mut Report, root: &Node, steps: &[Draft<'_>]) {
    let all = Vec::from_iter(steps.iter().flat_map(with_inner_steps));
    let mut nodes = all.iter().map(|step| step.node).chain(root.get("defaults"));
    if nodes.any(|node| node.get("continueOnError").or(node.get("join")).is_some()) {
        return;
    }
    for step in steps {
        let Some((node, condition)) = step.node.get("if").zip(step.only_if.as_deref()) else { continue };
        let condition = condition.replace('"', "'").replace(' ', "");
        let is_tested = |other: &&Draft<'_>| {
            ["status=='failed'", "conclusion=='failure'"]
                .iter()
                .any(|test| condition.contains(&format!("steps.{}.{test}", other.id)))
        };
        if !["failure()", "always()", "||", "!", "?"].iter().any(|sign| condition.contains(sign))
            && let Some(failed) = steps.iter().find(is_tested)
        {
            let warning = format!(
                "this step never runs, because a failure of `{}` skips each step without `failure()` or `always()` in its \
                 `if`: write `if: failure()`",
                failed.id
            );
            report.advise(node, &warning);
        }
    }
}
