//! Describes the pipeline features of a run in words: rounds, joins, workspaces, files and containers.

use std::time::Duration;

use indicatif::HumanBytes;
use orc_client::wire::{RunReport, StepDetails};
use orc_workflow::definition::duration::format_duration;

use crate::{args::values, budget::run_cost};

/// The lines about the whole run.
pub(super) fn run_lines(report: &RunReport) -> Vec<String> {
    let mut lines = Vec::new();
    let trigger = report.run.trigger.as_ref().and_then(|raw| serde_json::from_str(raw.get()).ok());
    let debounced = trigger.and_then(|trigger: serde_json::Value| trigger["debounced"].as_u64());
    lines.extend(
        debounced.filter(|count| *count > 1).map(|count| format!("debounced: the last of {count} events")),
    );
    lines.extend(run_cost(report).map(|cost| format!("cost: {cost}")));
    let Some(pipeline) = &report.pipeline else { return lines };
    lines.extend(pipeline.stopped_by.iter().map(|step| format!("stopped by {step}")));
    lines.extend(pipeline.workspaces.iter().map(super::folders::line));
    lines.extend(
        pipeline.vars.iter().map(|(name, value)| format!("vars.{name} = {}", values::cut(value.get(), 80))),
    );
    if pipeline.truncated {
        lines.push("some inner steps are left out: -o json shows the childRunId of each block".to_owned());
    }
    lines
}

/// One line for each step that has details.
pub(super) fn step_lines(report: &RunReport) -> Vec<String> {
    let lines = report.steps().filter_map(|step| {
        let details = report.details(&step.id)?;
        let mut parts = [settings(details), results(details)].concat();
        parts.extend(details.playable.then(|| play_hint(&report.run.id, &step.id)));
        (!parts.is_empty()).then(|| format!("{}: {}", step.id, parts.join(" · ")))
    });
    lines.collect()
}

pub(super) fn play_hint(run: &str, step: &str) -> String {
    format!("start it: orc runs play {run} {step}")
}

/// The details that the workflow file determines.
pub(super) fn settings(details: &StepDetails) -> Vec<String> {
    let mut parts = Vec::new();
    parts.extend(details.manual.then(|| "manual".to_owned()));
    parts.extend(details.template.iter().map(|name| format!("uses {name}")));
    parts.extend(details.join.map(|count| format!("join {count}")));
    parts.extend(details.stops_as.iter().map(|result| format!("stops as {result}")));
    parts.extend(details.group.iter().map(|name| format!("concurrency group {name}")));
    parts.extend(details.since_run.then(|| "events since the run began".to_owned()));
    parts.extend(details.workspace.iter().map(|name| format!("workspace {name}")));
    parts.extend(details.image.iter().map(|name| format!("image {name}")));
    parts.extend(details.services.iter().map(|(name, image)| format!("service {name} ({image})")));
    parts.extend((!details.files.is_empty()).then(|| format!("files {}", details.files.join(", "))));
    parts.extend(details.rate_limits.iter().map(|rate| {
        let per = format_duration(Duration::from_millis(rate.per_ms));
        format!("rate limit {} ({} per {per})", rate.key, rate.limit)
    }));
    parts.extend(details.fairness_key.iter().map(|key| format!("fairness key {key}")));
    parts
}

/// The details that change while the step runs.
pub(super) fn results(details: &StepDetails) -> Vec<String> {
    let mut parts = Vec::new();
    parts.extend(details.round.iter().map(|round| format!("round {} of {}", round.number, round.max)));
    parts.extend(
        details.attempt.iter().map(|attempt| format!("attempt {} of {}", attempt.number, attempt.max)),
    );
    parts.extend((!details.winners.is_empty()).then(|| format!("won by {}", details.winners.join(", "))));
    parts.extend(details.stopped_by.iter().map(|step| format!("stopped by {step}")));
    parts.extend(details.cache_hit.map(|hit| if hit { "cache hit" } else { "cache miss" }.to_owned()));
    let stored = details.artifacts.iter().filter_map(|(name, bytes)| Some((name, HumanBytes((*bytes)?))));
    parts.extend(stored.map(|(name, size)| format!("artifact {name} ({size})")));
    parts
}
