//! Formats the output of `explain`, which says why a run or task is waiting or how it ended. This module also
//! formats lists of attempts.

use orc_client::wire::{AttemptView, ErrorBody, Explanation};
use orc_internal::shown_status::shown_status;

use super::{hints::translated, style};
use crate::{Out, args::values};

/// How many of its last lines a long error shows after its first one.
const ERROR_TAIL_LINES: usize = 6;

/// Formats an explanation, with its causes indented below it.
pub(crate) fn text(out: &Out, explanation: &Explanation) -> String {
    let mut lines = Vec::new();
    write(out, explanation, 0, &mut lines, &mut Vec::new());
    lines.join("\n")
}

/// `shown` has the explanations whose errors are in `lines`.
fn write<'e>(
    out: &Out,
    explanation: &'e Explanation,
    depth: usize,
    lines: &mut Vec<String>,
    shown: &mut Vec<&'e Explanation>,
) {
    let indent = "  ".repeat(depth);
    let name =
        if explanation.name == explanation.id { String::new() } else { format!("  {}", explanation.name) };
    lines.push(format!(
        "{indent}{}{name}  {}",
        style::bold(&explanation.id),
        style::status(shown_status(&explanation.status, explanation.waiting_for.as_ref()))
    ));
    let summary = summary(explanation, shown);
    let summary = summary.iter().enumerate().map(|(number, line)| match number {
        0 => format!("{indent}  {line}"),
        _ => format!("{indent}    {line}").trim_end().to_owned(),
    });
    lines.extend(summary);
    lines.extend(
        attempts(out, &explanation.history, explanation.error.as_ref())
            .into_iter()
            .map(|line| format!("{indent}  {line}")),
    );
    // If the explanation and one of its causes give the same advice, print it only under the cause.
    let is_unique =
        |advice: &&String| !explanation.because.iter().any(|cause| cause.unblock.contains(advice));
    lines.extend(
        explanation
            .unblock
            .iter()
            .filter(is_unique)
            .map(|advice| format!("{indent}  → {}", translated(advice))),
    );
    for cause in &explanation.because {
        write(out, cause, depth + 1, lines, shown);
    }
}

/// Returns the lines of a summary. The output in an error appears once, under the innermost cause that has it.
fn summary<'e>(explanation: &'e Explanation, shown: &mut Vec<&'e Explanation>) -> Vec<String> {
    let mut lines: Vec<String> = explanation.summary.lines().map(str::to_owned).collect();
    let Some(error) = &explanation.error else { return lines };
    let bare = explanation.summary.strip_suffix(&format!(": {}: {}", error.code, error.message));
    if let Some(bare) = bare.filter(|_| has_cause(explanation, &|cause| is_from(error, cause))) {
        return bare.lines().map(str::to_owned).collect();
    }
    if lines.len() < 2 {
        return lines;
    }
    let is_quoted =
        |cause: &ErrorBody| cause.message.lines().next().is_some_and(|first| error.message.contains(first));
    let same =
        shown.iter().find(|other| other.error.as_ref().is_some_and(|other| other.message == error.message));
    if let Some(id) = same.map(|other| other.id.clone()) {
        lines.truncate(1);
        lines.push(format!("(as in {id})"));
    } else if has_cause(explanation, &is_quoted) {
        lines.truncate(1);
    } else {
        shown.push(explanation);
        if lines.len() > ERROR_TAIL_LINES + 2 {
            let tail = lines.split_off(lines.len() - ERROR_TAIL_LINES);
            lines.truncate(1);
            lines.push("…".to_owned());
            lines.extend(tail);
        }
    }
    lines
}

fn has_cause(explanation: &Explanation, is_wanted: &dyn Fn(&ErrorBody) -> bool) -> bool {
    let mut causes = explanation.because.iter();
    causes.any(|cause| cause.error.as_ref().is_some_and(is_wanted) || has_cause(cause, is_wanted))
}

/// Whether `error` merely repeats `cause_error`, possibly with a prefix.
fn is_from(error: &ErrorBody, cause_error: &ErrorBody) -> bool {
    !cause_error.message.is_empty() && error.message.ends_with(&cause_error.message)
}

/// Formats one line per finished attempt. `printed` is an error that the user has already seen. If an attempt
/// has the same error, only the error code is shown.
pub(crate) fn attempts(out: &Out, history: &[AttemptView], printed: Option<&ErrorBody>) -> Vec<String> {
    let line = |attempt: &AttemptView| {
        let took = attempt.ended_at.0.saturating_sub(attempt.started_at.0);
        let how = match &attempt.error {
            Some(error) if printed.is_some_and(|printed| printed.message == error.message) => {
                error.code.clone()
            }
            Some(error) => format!("{}: {}", error.code, error.message.lines().next().unwrap_or_default()),
            None => "completed".to_owned(),
        };
        format!(
            "attempt on {} {} for {}: {how}",
            attempt.component,
            values::time(Some(attempt.started_at), out),
            values::millis(Some(took))
        )
    };
    history.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use orc_client::wire::Timestamp;

    fn failed(id: &str, error: &ErrorBody, because: Vec<Explanation>) -> Explanation {
        Explanation {
            id: id.to_owned(),
            name: id.to_owned(),
            status: "failed".to_owned(),
            summary: format!("it failed: {}: {}", error.code, error.message),
            waiting_for: None,
            error: Some(error.clone()),
            unblock: vec!["PUT /api/v1/cluster/config raises maxConcurrentTasks".to_owned()],
            history: Vec::new(),
            because,
        }
    }

    #[test]
    fn two_items_with_one_long_error_show_its_end_once() {
        let output: Vec<String> = (1..=30).map(|number| format!("line {number}.")).collect();
        let error = ErrorBody::new("EXIT_1", format!("the script ended with 1:\n{}", output.join("\n")));
        let cut = ErrorBody::new("ITEM_FAILED", "item 0: the script ended with 1:\nline 30.\n(1 more)");
        let items = ["test[0]", "test[1]"].map(|id| failed(id, &error, Vec::new()));
        let shown = text(&Out::plain(), &failed("run_1", &cut, vec![failed("test", &cut, items.into())]));
        assert_eq!(
            ["line 30.", "line 2.", "(as in test[0])"].map(|part| shown.matches(part).count()),
            [1, 0, 1],
            "{shown}"
        );
    }

    #[test]
    fn error_output_is_printed_once_and_indented() {
        let error = ErrorBody::new("EXIT_1", "the script ended with 1:\nassert 1 == 2\n  in test.py");
        let attempt = AttemptView {
            component: "w-1".to_owned(),
            token: 1,
            started_at: Timestamp(0),
            ended_at: Timestamp(2_000),
            error: Some(error.clone()),
            lost: false,
        };
        let step = Explanation { history: vec![attempt], ..failed("test", &error, Vec::new()) };
        let mut out = Out::plain();
        out.utc = true;
        let shown = text(&out, &failed("run_1", &error, vec![step]));
        let shown = anstream::adapter::strip_str(&shown).to_string();
        let expected = "run_1  ✕ failed
  it failed
  test  ✕ failed
    it failed: EXIT_1: the script ended with 1:
      assert 1 == 2
        in test.py
    attempt on w-1 1970-01-01T00:00:00.000Z for 2.0s: EXIT_1
    → `orc cluster config --set maxConcurrentTasks=NUMBER` raises it";
        assert_eq!(shown, expected);
    }
}
