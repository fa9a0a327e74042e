//! Shows the step that made a run fail, the summaries of steps, and the steps that passed only on a later attempt.

use std::time::Duration;

use orc_client::{
    Client,
    wire::{LogsQuery, RunReport, StepView, TestComparison},
};
use serde::Deserialize;

use super::details::Items;
use crate::{
    Failure, Out,
    output::{
        explain,
        style::{Color, paint},
        terminal::visible,
    },
};

const LAST_LINES: u32 = 25;
const MESSAGE_LINES: usize = 4;
const SUMMARY_LINES: usize = 20;
/// The summaries of each item cost one request.
const SUMMARY_ITEMS_MAX: usize = 20;
const SUMMARY_WAIT_MAX: Duration = Duration::from_secs(5);

/// Says which steps and tests have another result in another attempt or run.
pub(super) fn history_lines(report: &RunReport) -> impl Iterator<Item = String> {
    let steps =
        report.retried_steps.iter().map(|(path, attempt)| format!("{path} passed only on attempt {attempt}"));
    steps.chain(report.test_history.iter().map(compared)).map(|line| paint(Color::Yellow, &visible(&line)))
}

fn compared(other: &TestComparison) -> String {
    let (first, run) = (other.tests.first().map_or("", String::as_str), &other.run_id);
    let tests = match other.tests.len() {
        0 | 1 => first.to_owned(),
        count => format!("{first} and {} more", count - 1),
    };
    match (&other.branch, other.has_passed) {
        (None, true) => format!("flaky: {tests} passed on the same commit, in {run}"),
        (None, false) => format!("flaky: {tests} failed on the same commit, in {run}"),
        (Some(branch), true) => format!("the newest run of {branch} passed this step: {run}"),
        (Some(branch), false) => format!("{tests} also failed on {branch}, in {run}"),
    }
}

/// The beginning of a step's output `summary`, after an empty line.
pub(super) fn summary(step: &StepView) -> Option<String> {
    titled_summary(step, &step.id)
}

fn titled_summary(step: &StepView, title: &str) -> Option<String> {
    #[derive(Deserialize)]
    struct Output {
        summary: String,
    }
    // A list would be read as the fields of the struct.
    let output = step.output.as_ref().map(|output| output.get()).filter(|output| output.starts_with('{'))?;
    let Output { summary } = serde_json::from_str(output).ok()?;
    let mut all = summary.trim().lines();
    let mut lines: Vec<String> =
        all.by_ref().take(SUMMARY_LINES).map(|line| format!("  {}", visible(line))).collect();
    lines.extend(all.next().map(|_| "  … `orc runs get RUN -o json` shows the rest".to_owned()));
    (!lines.is_empty()).then(|| format!("\nSummary of {title}:\n{}", lines.join("\n")))
}

/// The summaries in the first items of a run. Those that cannot be read in time are left out.
pub(super) async fn item_summaries(client: &Client, items: &Items) -> Vec<String> {
    let mut texts = Vec::new();
    let read = async {
        for (path, item) in items.shown.iter().take(SUMMARY_ITEMS_MAX) {
            let Some(id) = &item.run_id else { continue };
            let Ok(child) = client.runs().report(id).await else { continue };
            for step in child.steps() {
                texts.extend(titled_summary(step, &path_in_item(path, item.index, &step.id)));
            }
        }
    };
    tokio::time::timeout(SUMMARY_WAIT_MAX, Box::pin(read)).await.ok();
    texts
}

/// Like [`item_summaries`], for a caller that has not read the items.
pub(super) async fn item_summaries_of(client: &Client, report: &RunReport) -> Vec<String> {
    match tokio::time::timeout(SUMMARY_WAIT_MAX, Box::pin(super::items_of(client, report))).await {
        Ok(Ok(items)) => item_summaries(client, &items).await,
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}

/// The run of an item may repeat the id of the step that has the items.
fn path_in_item(path: &str, index: u32, inner: &str) -> String {
    let own = path.rsplit('.').next().unwrap_or(path);
    match inner.strip_prefix(own).filter(|rest| rest.is_empty() || rest.starts_with('.')) {
        Some(rest) => format!("{path}[{index}]{rest}"),
        None => format!("{path}[{index}].{inner}"),
    }
}

/// `orc runs explain`
pub(super) async fn explain(out: &Out, client: &Client, id: &str) -> Result<(), Failure> {
    let explanation = client.runs().explain(id).await?;
    let mut lines = vec![explain::text(out, &explanation)];
    if !out.is_structured() {
        let report = client.runs().report(id).await?;
        lines.extend(history_lines(&report).map(|line| format!("  {line}")));
        lines.extend(report.steps().filter(|step| step.error.is_some()).filter_map(summary));
        lines.extend(failed_tests(&report));
        lines.extend(last_lines(client, &report).await);
        lines.extend(super::folders::of_failed_step(client, &report).await);
        lines.extend(super::reproduce::hint(client, &report).await);
    }
    out.item(&explanation, &explanation.id, || lines.join("\n"))
}

fn failed_tests(report: &RunReport) -> Option<String> {
    let failed = report.failed_step.as_ref()?;
    let tests = failed.tests.as_ref()?;
    let count =
        if tests.total == 0 { String::new() } else { format!(" ({} of {})", tests.failed, tests.total) };
    let mut lines = vec![format!("\nFailed tests of {}{count}:", failed.path)];
    for test in &tests.failures {
        lines.push(format!("  {}", paint(Color::Red, &visible(&test.name))));
        let message = test.message.lines().filter(|line| !line.trim().is_empty());
        lines.extend(message.take(MESSAGE_LINES).map(|line| format!("    {}", visible(line))));
    }
    Some(lines.join("\n"))
}

async fn last_lines(client: &Client, report: &RunReport) -> Option<String> {
    let failed = report.failed_step.as_ref()?;
    let query =
        LogsQuery { step: Some(failed.step_id.clone()), tail: Some(LAST_LINES), ..LogsQuery::default() };
    let page = match client.runs().handle(&failed.run_id).logs(&query).await {
        Ok(page) => page,
        Err(error) => return Some(format!("\nThe log of {} cannot be read: {error}", failed.path)),
    };
    let last = page.items.iter().map(|line| line.attempt).max();
    let shown = page.items.iter().filter(|line| line.attempt == 0 || Some(line.attempt) == last);
    let mut lines: Vec<String> =
        shown.map(|line| format!("  {}", visible(&crate::logs::readable(&line.text)))).collect();
    lines.extend(page.missing.iter().map(|node| format!("  ({node} does not answer: lines may be missing)")));
    (!lines.is_empty()).then(|| format!("\nLast lines of {}:\n{}", failed.path, lines.join("\n")))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn shown(output: &Value) -> Option<String> {
        let step = json!({ "id": "a", "name": "a", "type": "task", "status": "completed", "attempts": 1, "output": output });
        summary(&serde_json::from_str(&step.to_string()).unwrap())
    }

    #[test]
    fn the_path_of_a_step_in_an_item_names_each_step_once() {
        let paths = ["test", "test.unit", "tests"].map(|inner| path_in_item("ci.test", 1, inner));
        assert_eq!(paths, ["ci.test[1]", "ci.test[1].unit", "ci.test[1].tests"]);
    }

    #[test]
    fn only_the_beginning_of_a_text_is_shown_as_a_summary() {
        assert_eq!(shown(&json!({ "summary": "# A\r\nb\n" })).unwrap(), "\nSummary of a:\n  # A\n  b");
        assert!(shown(&json!({ "summary": "a\n".repeat(21) })).unwrap().ends_with("shows the rest"));
        for output in [json!({ "summary": 1 }), json!({ "summary": " " }), json!(["a"])] {
            assert_eq!(shown(&output), None);
        }
    }
}
