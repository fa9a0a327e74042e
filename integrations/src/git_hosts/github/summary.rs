//! The summary of a check: a list of the run's steps in Markdown.

use orc_client::wire::StepView;
use orc_internal::{
    commit_status::{Status, duration, name, one_line},
    shown_status::shown_status,
};

use crate::markdown::code_span;

/// Together, these limits keep a summary below GitHub's 65,535 bytes.
const STEPS_MAX: usize = 100;
const NAME_LENGTH_MAX: usize = 80;
const CODE_LENGTH_MAX: usize = 40;

pub(super) fn summary(status: &Status) -> String {
    let steps = || status.report.iter().flat_map(|report| report.steps());
    let mut lines = vec![format!("Run `{}`", status.run_id), String::new()];
    lines.extend(steps().take(STEPS_MAX).map(line));
    if let more @ 1.. = steps().skip(STEPS_MAX).count() {
        lines.push(format!("- and {more} more"));
    }
    lines.join("\n")
}

fn line(step: &StepView) -> String {
    let mut line = format!(
        "- {}: {}",
        code_span(&one_line(name(step), NAME_LENGTH_MAX)),
        shown_status(step.status.as_str(), step.waiting_for.as_ref()).replace('_', " ")
    );
    // The duration of an active step would make every summary differ from the last one.
    if let Some(ms) = step.duration_ms.filter(|_| step.status.is_terminal()) {
        line += &format!(" after {}", duration(ms));
    }
    if let Some(error) = &step.error {
        line += &format!(" ({})", code_span(&one_line(&error.code, CODE_LENGTH_MAX)));
    }
    line
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_summary_of_a_huge_run_fits_the_limit() {
        for text in ["🚀".repeat(300), "`".repeat(300)] {
            let error = json!({"code": text, "message": ""});
            let step = json!({"id": "a", "name": text, "type": "task", "status": "timed_out", "error": error,
                              "durationMs": u64::MAX});
            let run = json!({"id": "r", "workflow": "w", "status": "failed", "steps": vec![step; 130],
                             "createdAt": "2026-01-01T00:00:00Z"});
            let summary = summary(&Status::new("r".into(), serde_json::from_str(&run.to_string()).unwrap()));
            assert!(summary.len() <= 65_535 && summary.ends_with("- and 30 more"), "{}", summary.len());
        }
    }
}
