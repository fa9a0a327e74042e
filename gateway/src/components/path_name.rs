//! Names the folders whose path should repeat from run to run, because their caches are bound to a path.

use std::sync::Arc;

use orc_api::abilities;
use orc_domain::{Definition, Json, Role, Run, State, StepDef, StepKind, TaskId};
use orc_workflow::definition::SETUP_FIELD;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// The value of `setup.pathName` for the task that creates the folder of `step`. `owners` has the run that the
/// folder belongs to, followed by its ancestors.
pub(super) fn of(
    cluster: &str,
    run: &Run,
    definition: &Definition,
    step: &StepDef,
    owners: impl Iterator<Item = Arc<Run>>,
) -> Option<String> {
    let folder = match &step.options.workspace {
        // Parallel steps with different caches must not compete for one path.
        None => bound_paths(step)?,
        Some(own) => {
            let mut sharing =
                definition.all_steps().filter(|step| step.options.workspace.as_ref() == Some(own));
            json!([&*own.name, sharing.find_map(bound_paths)?])
        }
    };
    let items = matrix_items(definition, &Vec::from_iter(owners));
    let folder = if items.is_empty() {
        folder
    } else {
        json!([folder, Vec::from_iter(items.iter().map(Json::as_str))])
    };
    let identity = json!([cluster, &*run.workflow_name(), run.origin.is_file(), folder]);
    Some(hex::encode(&Sha256::digest(identity.to_string())[..6]))
}

/// Each item of a matrix has its own caches, so its path must not depend on which item starts first.
fn matrix_items(definition: &Definition, runs: &[Arc<Run>]) -> Vec<Json> {
    let item = |pair: &[Arc<Run>]| {
        let parent = pair[0].parent.as_ref()?;
        let Role::Item { step, .. } = parent.role else { return None };
        let kind = &definition.block(pair[1].block).get(usize::from(step))?.kind;
        parent.item.clone().filter(|_| matches!(kind, StepKind::ForEach { item, .. } if &**item == "matrix"))
    };
    runs.windows(2).take_while(|pair| pair[0].block > 0).filter_map(item).collect()
}

/// Whether a task would store or restore a cache that leads a run into another workspace. A worker without
/// the label `orc.cache` gives each workspace a new path, and does not compare it with that of the cache.
pub(crate) fn would_misplace_cache(state: &State, id: TaskId) -> bool {
    let misplaced = || {
        let task = state.tasks.get(&id).filter(|task| task.workspace().is_some())?;
        let worker = state.components.get(&task.assignment.as_ref()?.component)?;
        let (run, place) = id.step().filter(|_| !worker.labels.contains_key(abilities::CACHE.label))?;
        let run = state.runs.get(&run)?;
        bound_paths(state.definitions.get(&run.definition)?.block(run.block).get(usize::from(place))?)
    };
    misplaced().is_some()
}

/// The `paths` of the step's first cache that is not relocatable. An isolated step always sees the same path.
fn bound_paths(step: &StepDef) -> Option<Value> {
    let StepKind::Task { config, .. } = &step.kind else { return None };
    let config: Value =
        step.options.has_setup.then(|| orc_internal::json_text::parse_stored(config.as_str()).ok())??;
    let setup = &config[SETUP_FIELD];
    let caches = setup.get("cache").filter(|_| setup.get("container").or(setup.get("sandbox")).is_none())?;
    let caches = caches.as_array().map_or(std::slice::from_ref(caches), Vec::as_slice);
    caches.iter().find(|cache| cache["relocatable"] != true).map(|cache| cache["paths"].clone())
}
