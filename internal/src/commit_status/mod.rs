//! What a commit shows for a run, before it is put into the words of a host.

mod queue;
mod shown;

use std::time::{Duration, UNIX_EPOCH};

use orc_api::{RunReport, RunStatus, StepStatus, StepView, Timestamp};
use serde::{Deserialize, Serialize};

use crate::git_host::HostError;
pub use queue::{InRepository, Queue};
pub use shown::{Pipeline, Shown, digest};

/// For how long after its end a run is offered to a host that refuses its status, or denies access.
const REFUSED_PATIENCE: Duration = Duration::from_secs(5 * 60);
const DENIED_PATIENCE: Duration = Duration::from_secs(7 * 24 * 3600);
/// These failures say nothing about the commit, so the host shows an error instead of a failed test.
pub const NO_VERDICT_CODES: [&str; 6] =
    ["OUTCOME_UNKNOWN", "POOL_REFUSED", "POOL_UNFIT", "WORKER_UNFIT", "WORKSPACE_CHANGED", "WORKSPACE_LOST"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    Queued,
    Running,
    AwaitingApproval,
    Completed,
    Gated,
    Failed,
    Cancelled,
    TimedOut,
    /// The run was deleted before its result was read.
    Deleted,
}

impl Phase {
    pub fn is_final(self) -> bool {
        !matches!(self, Phase::Queued | Phase::Running | Phase::AwaitingApproval)
    }
}

#[derive(Debug)]
pub struct Status {
    pub run_id: String,
    pub phase: Phase,
    /// The repository may be public, so the only error message in it is that about the commit's own file.
    pub description: String,
    /// `None` for a deleted run.
    pub report: Option<RunReport>,
}

impl Status {
    pub fn new(run_id: String, report: Option<RunReport>) -> Status {
        let (phase, description) = match &report {
            Some(report) => describe(report),
            None => (Phase::Deleted, "The run was deleted before its result was reported".to_owned()),
        };
        Status { run_id, phase, description, report }
    }

    pub fn without_run(phase: Phase, description: &str) -> Status {
        Status { run_id: "none".to_owned(), phase, description: description.to_owned(), report: None }
    }

    /// Whether a sender gives up on this status. Without a report, the patience begins at `created_at`.
    pub fn is_hopeless(&self, failure: &HostError, created_at: Timestamp) -> bool {
        let patience = match failure {
            HostError::Invalid(_) => REFUSED_PATIENCE,
            HostError::Token(_) | HostError::Permission(_) | HostError::NotFound(_) => DENIED_PATIENCE,
            HostError::Unavailable { .. } => return false,
        };
        let ended = self.report.as_ref().map_or(Some(created_at), |report| report.run.ended_at);
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        ended.is_some_and(|ended| Duration::from_millis(ended.0) + patience < now)
    }

    pub fn url(&self) -> Option<&str> {
        self.report.as_ref()?.url.as_deref()
    }
}

fn describe(report: &RunReport) -> (Phase, String) {
    let run = &report.run;
    let at = |text: &str, step: Option<&StepView>| match step {
        Some(step) => format!("{text} at step {}", name(step)),
        None => text.to_owned(),
    };
    // Items and called workflows are not among the steps of the report.
    let inner =
        report.failed_step.as_ref().filter(|failed| report.steps().all(|step| step.id != failed.path));
    let failed = |text: &str| match inner {
        Some(inner) => format!("{text} at step {}", inner.path),
        None => at(text, failed_step(report)),
    };
    let inner_code = report.failed_step.as_ref().and_then(|step| step.code.as_deref());
    let own_code = run.error.as_ref().map(|error| error.code.as_str());
    let took = run.duration_ms.map(|ms| format!(" in {}", duration(ms))).unwrap_or_default();
    match &run.status {
        RunStatus::Queued => (Phase::Queued, "Queued".to_owned()),
        RunStatus::Completed if run.conclusion.as_deref() == Some("gated") => {
            let is_gate = |step: &&StepView| step.kind == "condition" && step.decision == Some(false);
            (Phase::Gated, at("Gated", report.steps().filter(is_gate).last()) + &caveats(report))
        }
        RunStatus::Completed => (Phase::Completed, format!("Completed{took}{}", caveats(report))),
        RunStatus::Failed if report.git.is_some() && own_code == Some("INVALID_DEFINITION") => {
            let first = run.error.as_ref().and_then(|error| error.message.lines().next()).unwrap_or_default();
            (Phase::Failed, format!("Invalid workflow file: {}", first.replacen(" error: ", ": ", 1)))
        }
        RunStatus::Failed if inner_code.or(own_code) == Some("CHECKOUT_FAILED") => {
            (Phase::Failed, failed("The checkout failed"))
        }
        RunStatus::Failed if inner_code.or(own_code).is_some_and(|code| NO_VERDICT_CODES.contains(&code)) => {
            (Phase::Cancelled, failed("No verdict: a worker was lost"))
        }
        RunStatus::Failed if inner_code.or(own_code) == Some("APPROVAL_REJECTED") => {
            (Phase::Failed, failed("Rejected"))
        }
        RunStatus::Failed if inner_code.or(own_code) == Some("APPROVAL_TIMEOUT") => {
            (Phase::Failed, failed("Not approved in time"))
        }
        RunStatus::Failed => {
            let tests = report.failed_step.as_ref().and_then(|step| step.tests.as_ref()?.headline());
            (
                Phase::Failed,
                failed(&tests.map_or_else(|| "Failed".to_owned(), |tests| format!("{tests} failed"))),
            )
        }
        RunStatus::TimedOut => (Phase::TimedOut, failed("Timed out")),
        RunStatus::Cancelled => (Phase::Cancelled, "Cancelled".to_owned()),
        RunStatus::Paused => (Phase::Running, "Paused".to_owned()),
        _ => {
            // A fork and an environment hold a step of any kind.
            let asks = |step: &StepView| {
                step.kind == "approval"
                    || step.waiting_for.as_ref().is_some_and(|wait| wait.reason == "approval")
            };
            match report.steps().find(|step| step.status == StepStatus::Waiting && asks(step)) {
                Some(step) => (Phase::AwaitingApproval, at("Waiting for approval", Some(step))),
                None => (Phase::Running, running(report)),
            }
        }
    }
}

fn running(report: &RunReport) -> String {
    match report.missing_worker.as_ref().map(|wait| (wait.reason.as_str(), wait.detail.as_deref())) {
        Some(("workspace", _)) => "Waiting for the worker that has the workspace".to_owned(),
        // The other details name workers, workflows or labels, and the repository may be public.
        Some(("labels", Some(detail))) if detail.starts_with("no worker") => {
            format!("Waiting for a worker: {detail}")
        }
        Some(("labels", _)) => "Waiting for a worker with the right labels".to_owned(),
        Some(_) => "Waiting for a worker".to_owned(),
        None => "Running".to_owned(),
    }
}

/// Names the failures that a successful run contains.
fn caveats(report: &RunReport) -> String {
    let tests = report.failed_test_count.map(|count| match count {
        1 => "1 test failed".to_owned(),
        _ => format!("{count} tests failed"),
    });
    let retried =
        report.retried_steps.first_key_value().map(|(path, attempt)| match report.retried_steps.len() {
            1 => format!("{path} passed only on attempt {attempt}"),
            _ => format!("{path} and other steps passed only on a later attempt"),
        });
    let all: Vec<String> = tests.into_iter().chain(retried).collect();
    if all.is_empty() { String::new() } else { format!(", but {}", all.join(", and ")) }
}

/// Finds the innermost step that caused the run's error. Other steps may have failed without effect.
fn failed_step(report: &RunReport) -> Option<&StepView> {
    let cause = &report.run.error.as_ref()?.message;
    let is_cause = |step: &&StepView| {
        matches!(step.status, StepStatus::Failed | StepStatus::TimedOut)
            && step.error.as_ref().is_some_and(|error| cause.contains(&error.message))
    };
    report.steps().filter(is_cause).last()
}

pub fn name(step: &StepView) -> &str {
    if step.name.is_empty() { &step.id } else { &step.name }
}

pub fn duration(ms: u64) -> String {
    match ms / 1000 {
        0 => format!("{ms}ms"),
        seconds @ ..60 => format!("{seconds}s"),
        seconds @ ..3600 => format!("{}m {}s", seconds / 60, seconds % 60),
        seconds => format!("{}h {}m", seconds / 3600, seconds / 60 % 60),
    }
}

/// Puts text on one line of at most `length_max` characters.
pub fn one_line(text: &str, length_max: usize) -> String {
    let characters = text.chars().map(|character| if character.is_control() { ' ' } else { character });
    if text.chars().count() <= length_max {
        return characters.collect();
    }
    characters.take(length_max - 1).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_limited_by_characters_and_not_by_bytes() {
        for (text, expected) in [("äöüß", "äöüß"), ("äöüßé", "äöü…"), ("a\r\nb", "a  b")] {
            assert_eq!(one_line(text, 4), expected);
        }
    }

    #[test]
    fn a_status_names_the_failed_item_and_a_late_pass() {
        let description = |status: &str| {
            let report = serde_json::json!({
                "id": "run_1", "workflow": "ci", "status": status, "createdAt": "2026-01-01T00:00:00.000Z",
                "failedStep": { "path": "tests[3.11].pytest", "runId": "run_2", "stepId": "pytest" },
                "retriedSteps": { "lint": 2 },
            });
            describe(&serde_json::from_str(&report.to_string()).unwrap()).1
        };
        assert_eq!(description("failed"), "Failed at step tests[3.11].pytest");
        assert_eq!(description("completed"), "Completed, but lint passed only on attempt 2");
    }

    #[test]
    fn a_status_names_the_failed_test_but_not_its_message() {
        let failures = serde_json::json!([{ "name": "cart::sums", "message": "private" }]);
        let tests = serde_json::json!({ "total": 9, "failed": 1, "skipped": 0, "failures": failures });
        let report = serde_json::json!({
            "id": "run_1", "workflow": "ci", "status": "failed", "createdAt": "2026-01-01T00:00:00.000Z",
            "failedStep": { "path": "test[3.11]", "runId": "run_2", "stepId": "test", "tests": tests },
        });
        let (_, description) = describe(&serde_json::from_str(&report.to_string()).unwrap());
        assert_eq!(description, "cart::sums failed at step test[3.11]");
    }

    fn description_of(status: &str, mut report: serde_json::Value) -> String {
        for (field, value) in [
            ("id", "run_1"),
            ("workflow", "ci"),
            ("status", status),
            ("createdAt", "2026-01-01T00:00:00.000Z"),
        ] {
            report[field] = value.into();
        }
        describe(&serde_json::from_str(&report.to_string()).unwrap()).1
    }

    #[test]
    fn a_status_names_a_missing_approval() {
        for (code, text) in [("APPROVAL_REJECTED", "Rejected"), ("APPROVAL_TIMEOUT", "Not approved in time")]
        {
            let step =
                serde_json::json!({ "path": "ship[eu]", "runId": "run_2", "stepId": "ship", "code": code });
            let report = serde_json::json!({ "failedStep": step });
            assert_eq!(description_of("failed", report), format!("{text} at step ship[eu]"));
        }
    }

    #[test]
    fn a_green_status_counts_the_failed_tests() {
        let report = serde_json::json!({ "durationMs": 3000, "failedTestCount": 2 });
        assert_eq!(description_of("completed", report), "Completed in 3s, but 2 tests failed");
        let report = serde_json::json!({ "failedTestCount": 1, "retriedSteps": { "lint": 2 } });
        assert_eq!(
            description_of("completed", report),
            "Completed, but 1 test failed, and lint passed only on attempt 2"
        );
    }

    #[test]
    fn a_status_names_a_failed_checkout_and_a_missing_worker() {
        let report = serde_json::json!({
            "error": { "code": "ITEM_FAILED", "message": "private" },
            "failedStep": { "path": "test[1]", "runId": "run_2", "stepId": "test", "code": "CHECKOUT_FAILED" },
        });
        assert_eq!(description_of("failed", report), "The checkout failed at step test[1]");
        let report =
            serde_json::json!({ "missingWorker": { "reason": "labels", "detail": "no worker has a GPU" } });
        assert_eq!(description_of("running", report), "Waiting for a worker: no worker has a GPU");
        assert_eq!(description_of("running", serde_json::json!({})), "Running");
    }

    #[test]
    fn the_status_of_an_invalid_file_has_the_line_and_the_error() {
        let message = ".orc/ci.yaml:3:5 error: unknown field `rnu`\n1 error\n";
        let report = serde_json::json!({
            "error": { "code": "INVALID_DEFINITION", "message": message },
            "git": orc_api::GitView::default(),
        });
        assert_eq!(
            description_of("failed", report),
            "Invalid workflow file: .orc/ci.yaml:3:5: unknown field `rnu`"
        );
    }

    #[test]
    fn durations_have_at_most_two_units() {
        let table = [(999, "999ms"), (59_999, "59s"), (61_000, "1m 1s"), (90_061_000, "25h 1m")];
        for (ms, expected) in table {
            assert_eq!(duration(ms), expected);
        }
    }
}
