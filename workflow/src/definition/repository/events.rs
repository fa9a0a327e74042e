//! Warns about a comparison of `git.event` that has the same result for every run.

use crate::definition::{error::Report, tree::Node};

const EVENTS: [&str; 6] = ["push", "pull_request", "schedule", "manual", "issue", "failure"];

/// Checks the texts that stand directly beside `git.event` in `==`, `!=` and `in […]`.
pub(in crate::definition) fn check(report: &mut Report, node: &Node, expression: &str) {
    let compact = expression.split_whitespace().collect::<String>().replace('"', "'").replace("!=", "==");
    let parts: Vec<&str> = compact.split('\'').collect();
    let mut is_listed = false;
    for around in parts.windows(3).step_by(2) {
        let (before, text, after) = (around[0], around[1], around[2]);
        is_listed = before.ends_with("git.eventin[") || (is_listed && before == ",");
        let is_compared = is_listed || before.ends_with("git.event==") || after.starts_with("==git.event");
        let is_whole = !before.ends_with('+') && !after.starts_with(['+', '.']);
        if is_compared && is_whole && !EVENTS.contains(&text) {
            let warning = format!("`git.event` is never `{text}`: its values are {}", EVENTS.join(", "));
            report.warn_once(node, &warning);
        }
    }
}
