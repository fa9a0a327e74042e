//! Reads the time limit of a run, and warns about steps that may wait longer than that limit.

use std::time::Duration;

use orc_domain::{Definition, StepDef, StepKind};

use super::{duration::format_duration, read::Reader, tree::Node};

/// Reads the time limit for a run. The default limit excludes time spent waiting for approvals, events,
/// signals or delays.
pub(super) fn of_run(reader: &mut Reader<'_>, root: &Node) -> Duration {
    match reader.time_limit(root, "timeout") {
        Some(given) => Definition::given_timeout(given),
        None => {
            reader.revisions.insert("the default timeout stands while a run waits");
            Definition::default_timeout(reader.config.run_timeout)
        }
    }
}

/// Warns about steps that may wait longer than the run's time limit. There is no warning if the run uses the
/// default limit, which excludes waiting time.
pub(super) fn warn_of_waits<'s>(
    reader: &mut Reader<'_>,
    timeout: Duration,
    steps: impl Iterator<Item = &'s StepDef>,
) {
    if timeout != Definition::given_timeout(timeout) {
        return;
    }
    for step in steps {
        let Some(wait) = longest_wait(step).filter(|wait| *wait >= timeout) else { continue };
        let (wait, limit) = (format_duration(wait), format_duration(timeout));
        reader.report.warn(format!(
            "step `{}` may wait {wait}, but a run ends after {limit}: raise the workflow's `timeout`, or leave it out",
            step.id
        ));
    }
}

fn longest_wait(step: &StepDef) -> Option<Duration> {
    match &step.kind {
        StepKind::Delay { duration } => Some(*duration),
        StepKind::Approval { .. } | StepKind::Signal { .. } | StepKind::Event { .. } => step.limit,
        _ => None,
    }
}
