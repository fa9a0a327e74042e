//! Warns about valid settings of a script that are unsafe or have no effect.

use super::{inherit::Defaults, read::Reader, template, tree::Node};

pub(super) fn check(reader: &mut Reader<'_>, step: &Node, own: &Defaults<'_>) {
    check_retry(reader, step, own);
    check_loop(reader, step);
}

fn check_retry(reader: &mut Reader<'_>, step: &Node, own: &Defaults<'_>) {
    let is_chosen = own.has_retry || step.get("retry").is_some();
    if own.workspace.is_some() && own.retry.limit > 1 && !is_chosen && !reader.expansion.is_trial {
        let warning = "a failed script is retried on the files that it left in its workspace, so a failed check \
                       can pass: set `retry` on the step, or write `defaults: { retry: 1 }`";
        reader.report.warn_of_risk(step, warning);
    }
}

fn check_loop(reader: &mut Reader<'_>, step: &Node) {
    let Some(until) = step.get("repeat").and_then(|repeat| repeat.get("until")) else { return };
    let text = until.text().unwrap_or_default().trim();
    let paths = (reader.check)(template::unwrap_whole(text).unwrap_or(text)).unwrap_or_default();
    if paths.iter().any(|path| *path == ["output", "exitCode"] || *path == ["exitCode"]) {
        let warning = "`exitCode` is always 0 here, because a failed script ends its loop: to run a script \
                       until it succeeds, use `retry`";
        reader.report.warn_once(until, warning);
    }
}
