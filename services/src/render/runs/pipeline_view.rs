//! Converts the pipeline settings of a run's steps, and the steps inside its blocks, to their API form.

use orc_actors::plan::manual::is_playable;
use orc_api::{CountOf, PipelineView, RunReport, StepDetails, StepRateLimit, StepView};
use orc_domain::{Definition, Json, Round, Step, StepDef, StepKind, Task, TaskId};
use orc_workflow::definition::SETUP_FIELD;
use serde_json::Value;

use super::view::RunDetails;
use crate::render::{raw, stop_result};

/// Describes the pipeline of a run. The caller adds the workspaces.
pub fn of(shown: &RunDetails<'_>, definition: &Definition) -> PipelineView {
    let (run, mut view) = (shown.run, PipelineView::default());
    view.stopped_by = run.stopped().map(|stopped| stopped.by.to_string());
    if run.block == 0 {
        view.vars = run.vars(definition).map(|(name, value)| (name.to_string(), raw(value))).collect();
    }
    for ((place, def), step) in (0..).zip(definition.block(run.block)).zip(&run.steps) {
        let mut details = StepDetails::default();
        let latest = shown.blocks.get(&place);
        if let Some((_, child)) = latest {
            details = add_inner_steps(&mut view, def, child);
        }
        add_flow(&mut details, def, step, latest.and_then(|(child, _)| child.round()));
        details.playable = is_playable(run, step);
        if let StepKind::Task { config, .. } = &def.kind {
            let task = (shown.task)(TaskId::Step(run.id, place)).filter(|task| !task.is_seal());
            add_scheduling(&mut details, def, task.as_deref());
            if def.options.has_setup {
                add_setup(&mut details, task.as_ref().map_or(config, |task| &task.payload), step);
            }
        }
        if details != StepDetails::default() {
            view.details.insert(def.id.to_string(), details);
        }
    }
    view
}

/// The step that the compiler wrapped in this block. Users see the two as one step.
pub fn wrapped<'a>(def: &StepDef, child: &'a RunReport) -> Option<&'a StepView> {
    child.run.steps.last().filter(|_| def.as_block().is_some_and(|block| block.is_wrapper))
}

/// Adds the steps of a block under their paths. Returns the details that belong to the block itself.
fn add_inner_steps(view: &mut PipelineView, def: &StepDef, child: &RunReport) -> StepDetails {
    let (mut own, wrapped) = (StepDetails::default(), wrapped(def, child));
    for step in child.steps() {
        let mut details = child.details(&step.id).cloned().unwrap_or_default();
        if wrapped.is_some_and(|wrapped| wrapped.id == step.id) {
            own = details;
            continue;
        }
        let path = inner_path(def, child, &step.id);
        details.run_id.get_or_insert_with(|| child.run.id.clone());
        view.details.insert(path.clone(), details);
        view.inner_steps.push(StepView { id: path, ..step.clone() });
    }
    own.stopped_by = child.pipeline.as_ref().and_then(|pipeline| pipeline.stopped_by.clone());
    own
}

/// The path that a step of a block's child run has in the parent run.
pub fn inner_path(def: &StepDef, child: &RunReport, path: &str) -> String {
    match wrapped(def, child) {
        Some(wrapped) if wrapped.id == path => def.id.to_string(),
        Some(_) if path.split('.').next() == Some(&def.id) => path.to_owned(),
        Some(_) | None => format!("{}.{path}", def.id),
    }
}

fn add_flow(details: &mut StepDetails, def: &StepDef, step: &Step, latest: Option<&Round>) {
    details.manual = def.options.manual;
    details.since_run |= def.options.since_run;
    if let Some(join) = def.options.join {
        details.join = Some(join.count);
        let output = parsed(step.output.as_ref());
        details.winners = output["winners"].as_array().into_iter().flatten().filter_map(text).collect();
    }
    if let StepKind::Stop(stop) = &def.kind {
        details.stops_as = Some(stop_result(stop.ends_as).to_owned());
    }
    let Some(block) = def.as_block() else { return };
    if let Some(template) = &block.template {
        details.template = Some(template.name.to_string());
    }
    let Some(progress) = step.block_progress() else { return };
    // During a pause, `progress` has the next round, which has not begun.
    let latest = latest.unwrap_or(&progress.round);
    let (round, attempt) = (latest.index + 1, latest.failures + 1);
    details.round = block.repeat.as_ref().map(|repeat| CountOf::new(round, repeat.rounds_max));
    details.attempt =
        block.retry.as_ref().map(|retry| CountOf::new(attempt, retry.limit)).or(details.attempt.take());
    details.group = progress.group.as_ref().map(|group| group.name.to_string());
}

fn add_scheduling(details: &mut StepDetails, def: &StepDef, task: Option<&Task>) {
    details.workspace = def.options.workspace.as_ref().map(|workspace| workspace.name.to_string());
    let Some(scheduling) = &def.options.scheduling else { return };
    let fairness = task.and_then(Task::fairness).or(scheduling.fairness.as_ref());
    details.fairness_key = fairness.map(|fairness| as_written(&fairness.key));
    for rate in task.map_or(&scheduling.rate_limits[..], Task::rate_limits) {
        let mut view = StepRateLimit::default();
        (view.key, view.limit) = (as_written(&rate.key), rate.limit);
        view.per_ms = u64::try_from(rate.per.as_millis()).unwrap_or(u64::MAX);
        details.rate_limits.push(view);
    }
}

fn add_setup(details: &mut StepDetails, config: &Json, step: &Step) {
    let (config, output) = (parsed(Some(config)), parsed(step.output.as_ref()));
    let setup = &config[SETUP_FIELD];
    let entries = |field: &str| setup[field].as_object().into_iter().flatten();
    details.image = text(&setup["container"]["image"]);
    let groups = setup["serviceGroups"].as_array().into_iter().flatten();
    let lists = groups.flat_map(|group| [&group["containers"], &group["processes"]]);
    details.services = entries("services")
        .chain(lists.filter_map(|list| list.as_object()).flatten())
        .map(|(name, service)| {
            (name.clone(), text(&service["image"]).unwrap_or_else(|| "process".to_owned()))
        })
        .collect();
    details.artifacts = entries("artifacts")
        .map(|(name, _)| (name.clone(), output["artifacts"][name]["bytes"].as_u64()))
        .collect();
    details.files =
        setup["files"].as_array().into_iter().flatten().filter_map(|file| text(&file["name"])).collect();
    details.cache_hit = setup.get("cache").and(output["cacheHit"].as_bool());
}

fn parsed(json: Option<&Json>) -> Value {
    json.and_then(|json| orc_internal::json_text::parse_stored(json.as_str()).ok()).unwrap_or_default()
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(as_written)
}

/// Removes the marks (`^`) that the compiler puts before the expressions that a template inherits.
fn as_written(text: &str) -> String {
    let mut parts = text.split("${{");
    let mut written = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (space, expression) = part.split_at(part.len() - part.trim_start().len());
        written.extend(["${{", space, expression.trim_start_matches('^')]);
    }
    written
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inherited_expression_is_shown_as_it_was_written() {
        assert_eq!(as_written("^k-${{ ^^zone }}-${{^run.id}}"), "^k-${{ zone }}-${{run.id}}");
    }
}
