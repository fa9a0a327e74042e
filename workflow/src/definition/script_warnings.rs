//! Warns about valid settings of a script that are unsafe or have no effect.

use super::{inherit::Defaults, read::Reader, template, tree::Node};
use crate::expression::result_names;

pub(super) fn check(reader: &mut Reader<'_>, step: &Node, own: &Defaults<'_>) {
    check_retry(reader, step, own);
    check_loop(reader, step);
    super::script_habits::check(reader, step, own);
    for parent in [Some(step), step.get("with"), step.get("config")].into_iter().flatten() {
        check_shell(reader, parent, &own.literal_items);
    }
}

/// The worker executes `shell` as a command line, so data may only choose among values from the file.
pub(super) fn check_shell(reader: &mut Reader<'_>, parent: &Node, literal_items: &[String]) {
    let Some(shell) = parent.get("shell") else { return };
    let is_fixed = |path: &Vec<String>| match path.as_slice() {
        [root, name, ..] if root == "inputs" => reader.inputs.has_choices(name),
        _ => literal_items.contains(&path[0]),
    };
    let expressions = template::expressions(shell.text().unwrap_or_default()).flatten();
    let Some(path) = expressions.flat_map(result_names).find(|path| !is_fixed(path)) else { return };
    let warning = format!(
        "the worker executes the value of `{}` as a command: use an input with `enum`, or choose among fixed \
         texts, as in `CONDITION ? 'bash' : 'sh'`",
        path.join(".")
    );
    reader.report.warn_of_risk(shell, &warning);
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
