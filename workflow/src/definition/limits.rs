//! Reads the time limit of a run, and warns about steps that may wait longer than that limit.

use std::time::Duration;

use orc_domain::{Definition, StepDef, StepKind};

use super::{duration::format_duration, read::Reader, tree::Node};

/// Returns the time limit for a run in whole milliseconds, and whether the document sets it. The default
/// limit excludes time spent waiting for approvals, events, signals or delays.
pub(super) fn of_run(reader: &mut Reader<'_>, root: &Node) -> (Duration, bool) {
    let given = reader.time_limit(root, "timeout");
    if given.is_none() {
        reader.revisions.insert("the default timeout stands while a run waits");
    }
    let least = if reader.report.is_of_repository { super::repository::TIMEOUT } else { Duration::ZERO };
    let millis = given.unwrap_or(reader.config.run_timeout.max(least)).as_millis();
    (Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX)), given.is_some())
}

/// Warns about steps that may wait longer than the run's explicit time limit.
pub(super) fn warn_of_waits(reader: &mut Reader<'_>, given: Option<&Node>, definition: &Definition) {
    let Some(node) = given else { return };
    let timeout = definition.timeout;
    for step in definition.all_steps() {
        let Some(wait) = longest_wait(step).filter(|wait| *wait >= timeout) else { continue };
        let (wait, limit) = (format_duration(wait), format_duration(timeout));
        let warning = format!(
            "step `{}` may wait {wait}, but a run ends after {limit}: raise the workflow's `timeout`, or leave it out",
            step.id
        );
        reader.report.warn_once(node, &warning);
    }
}

fn longest_wait(step: &StepDef) -> Option<Duration> {
    match &step.kind {
        StepKind::Delay { duration } => Some(*duration),
        StepKind::Approval { .. } | StepKind::Signal { .. } | StepKind::Event { .. } => step.limit,
        _ => None,
    }
}
