//! Formats the output of `explain`, which says why a run or task is waiting or how it ended. Also formats
//! lists of attempts.

use orc_client::wire::{AttemptView, ErrorBody, Explanation};

use super::{Out, hints::translated, style, values};

/// Formats an explanation, with its causes indented below it.
pub(super) fn text(out: &Out, told: &Explanation) -> String {
    let mut lines = Vec::new();
    write(out, told, 0, &mut lines);
    lines.join("\n")
}

fn write(out: &Out, told: &Explanation, depth: usize, lines: &mut Vec<String>) {
    let indent = "  ".repeat(depth);
    let name = if told.name == told.id { String::new() } else { format!("  {}", told.name) };
    lines.push(format!("{indent}{}{name}  {}", style::bold(&told.id), style::status(&told.status)));
    let summary = summary(told);
    let summary = summary.lines().enumerate().map(|(number, line)| match number {
        0 => format!("{indent}  {line}"),
        _ => format!("{indent}    {line}").trim_end().to_owned(),
    });
    lines.extend(summary);
    lines.extend(
        attempts(out, &told.history, told.error.as_ref()).into_iter().map(|line| format!("{indent}  {line}")),
    );
    // If a cause has the same advice, print the advice only under the cause.
    let own = |what: &&String| !told.because.iter().any(|part| part.unblock.contains(what));
    lines.extend(told.unblock.iter().filter(own).map(|what| format!("{indent}  → {}", translated(what))));
    for part in &told.because {
        write(out, part, depth + 1, lines);
    }
}

/// Returns the summary of an explanation. The error is left out if one of the causes already shows it.
fn summary(told: &Explanation) -> &str {
    let Some(error) = &told.error else { return &told.summary };
    let is_told = |part: &Explanation| part.error.as_ref().is_some_and(|of_part| is_from(error, of_part));
    if !told.because.iter().any(is_told) {
        return &told.summary;
    }
    told.summary.strip_suffix(&format!(": {}: {}", error.code, error.message)).unwrap_or(&told.summary)
}

/// Whether an error repeats the error of a cause, possibly with a prefix.
fn is_from(error: &ErrorBody, of_part: &ErrorBody) -> bool {
    !of_part.message.is_empty() && error.message.ends_with(&of_part.message)
}

/// Formats one line per finished attempt. If an attempt's error equals the already `printed` error, only its
/// code is shown.
pub(super) fn attempts(out: &Out, history: &[AttemptView], told: Option<&ErrorBody>) -> Vec<String> {
    let line = |attempt: &AttemptView| {
        let took = attempt.ended_at.0.saturating_sub(attempt.started_at.0);
        let how = match &attempt.error {
            Some(error) if told.is_some_and(|told| told.message == error.message) => error.code.clone(),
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

    fn told(id: &str, error: &ErrorBody, because: Vec<Explanation>) -> Explanation {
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
        let step = Explanation { history: vec![attempt], ..told("test", &error, Vec::new()) };
        let mut out = Out::plain();
        out.utc = true;
        let shown = text(&out, &told("run_1", &error, vec![step]));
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
