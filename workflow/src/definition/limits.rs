//! Reads the time limit of a run, and warns about steps that the limit ends or leaves out.

use std::time::Duration;

use orc_api::repo_actions::{LAND, PLAN};
use orc_domain::{Definition, StepDef, StepKind};

use super::{
    duration::{duration_of_value, format_duration},
    error::Report,
    names::{inner_steps, with_inner_steps},
    read::Reader,
    repository::TIMEOUT,
    step::Draft,
    tree::{Node, Value},
};

/// The time that a suggested limit leaves for the other steps, in minutes.
const SPARE_MINUTES: u64 = 30;
/// The default limit of `repo.land` and of its run. The step waits for people, but as a task, so the run's clock goes on.
pub(super) const LANDING_TIMEOUT: Duration = Duration::from_hours(30 * 24);

/// Returns the time limit for a run in whole milliseconds, and whether the document sets it. The default
/// limit excludes time spent waiting for approvals, events, signals or delays.
pub(super) fn of_run(reader: &mut Reader<'_>, root: &Node) -> (Duration, bool) {
    let given = reader.time_limit(root, "timeout");
    if given.is_none() {
        reader.revisions.insert("the default timeout stands while a run waits");
    }
    let mut least = if reader.report.is_of_repository { TIMEOUT } else { Duration::ZERO };
    if reader.report.is_of_repository && has_landing(root) {
        reader.revisions.insert("landings have a longer default timeout");
        least = LANDING_TIMEOUT;
    }
    let millis = given.unwrap_or(reader.config.run_timeout.max(least)).as_millis();
    (Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX)), given.is_some())
}

/// A plan waits for landings, so it gets their time.
pub(super) fn is_landing(step: &Node) -> bool {
    matches!(step.get("action").and_then(Node::text), Some(LAND | PLAN))
}

fn has_landing(node: &Node) -> bool {
    match &node.value {
        Value::List(items) => items.iter().any(has_landing),
        Value::Map(entries) => is_landing(node) || entries.iter().any(|entry| has_landing(&entry.value)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Text(_) => false,
    }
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

/// GitHub Actions limits only jobs. The file of a repository also has a limit for its run, and one for each script.
pub(super) fn warn_of_jobs(report: &mut Report, root: &Node, steps: &[Draft<'_>], limit: Duration) {
    if !report.is_of_repository {
        return;
    }
    let defaults = root.get("defaults").and_then(timeout_of);
    if let Some((node, timeout)) = defaults.filter(|(_, timeout)| *timeout > limit) {
        warn_of_run_limit(report, node, timeout, limit);
    }
    for step in steps.iter().flat_map(with_inner_steps) {
        let does_work = has(step, &["run", "agent", "steps", "parallel", "uses"]);
        let Some((node, timeout)) = timeout_of(step.node).filter(|_| does_work) else { continue };
        // A wrapped step shares its node with the step inside.
        let inner: Vec<_> =
            inner_steps(step).into_iter().filter(|inner| inner.node.pointer != step.node.pointer).collect();
        // The default limit of a run does not count waits.
        let may_wait = root.get("timeout").is_none()
            && inner
                .iter()
                .any(|inner| has(inner, &["approval", "wait", "delay", "environment", "workflow"]));
        if may_wait {
            continue;
        }
        if timeout >= limit {
            warn_of_run_limit(report, node, timeout, limit);
        }
        let is_cut = |inner: &&Draft<'_>| has(inner, &["run"]) && !has(inner, &["timeout"]);
        if timeout > TIMEOUT && defaults.is_none() && inner.iter().any(is_cut) {
            let warning = format!(
                "each script in this block still ends after {}: give the long ones a `timeout`, or write \
                 `defaults: {{ timeout: {}m }}` at the top",
                format_duration(TIMEOUT),
                timeout.as_secs().div_ceil(60)
            );
            report.advise(node, &warning);
        }
    }
    if root.get("onFailure").is_none() {
        steps.iter().for_each(|step| warn_of_missed_failure(report, step, steps, limit));
    }
}

fn warn_of_run_limit(report: &mut Report, node: &Node, timeout: Duration, limit: Duration) {
    let warning = format!(
        "the whole run ends after {}, before this limit, and then no step with `if: failure()` runs: write \
         `timeout: {}m` or more at the top",
        format_duration(limit),
        timeout.as_secs().div_ceil(60) + SPARE_MINUTES
    );
    report.advise(node, &warning);
}

/// Warns about a job that reports the failure of another one, but stays silent if that job hangs.
fn warn_of_missed_failure(report: &mut Report, step: &Draft<'_>, steps: &[Draft<'_>], limit: Duration) {
    let Some((node, condition)) = step.node.get("if").zip(step.only_if.as_deref()) else { return };
    if !condition.contains("failure") {
        return;
    }
    for needed in steps.iter().filter(|other| step.needs.iter().any(|(_, id)| *id == other.id)) {
        let id = &needed.id;
        let has_limit =
            needed.options.timeout < limit || with_inner_steps(needed).any(|one| has(one, &["timeout"]));
        let warning = if condition.contains(&format!("steps.{id}.conclusion == 'failure'"))
            && !condition.contains("timed_out")
        {
            format!(
                "after a timeout, the conclusion of `{id}` is `timed_out`: write `failure()` for both cases"
            )
        } else if condition.contains("failure()") && has(needed, &["run", "steps"]) && !has_limit {
            format!(
                "this step does not run if `{id}` hangs, because the whole run ends after {}: give `{id}` a shorter \
                 `timeout`, or move this step to `onFailure` at the top, without `needs` and `if`",
                format_duration(limit)
            )
        } else {
            continue;
        };
        report.advise(node, &warning);
    }
}

fn has(step: &Draft<'_>, fields: &[&str]) -> bool {
    fields.iter().any(|field| step.node.get(field).is_some())
}

fn timeout_of(parent: &Node) -> Option<(&Node, Duration)> {
    let node = parent.get("timeout")?;
    Some((node, duration_of_value(&node.to_json()).ok()?))
}
