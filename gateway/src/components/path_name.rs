//! Names the folders whose path should repeat from run to run, because their caches are bound to a path.

use orc_domain::{Definition, Run, State, StepDef, StepKind, TaskId};
use orc_workflow::definition::SETUP_FIELD;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// The value of `setup.pathName` for the task that creates the folder of `step`.
pub(super) fn of(cluster: &str, run: &Run, definition: &Definition, step: &StepDef) -> Option<String> {
    let folder = match &step.options.workspace {
        // Parallel steps with different caches must not compete for one path.
        None => bound_paths(step)?,
        Some(own) => {
            let steps = definition.steps.iter().chain(definition.blocks.iter().flatten());
            let mut sharing = steps.filter(|step| step.options.workspace.as_ref() == Some(own));
            json!([&*own.name, sharing.find_map(bound_paths)?])
        }
    };
    let identity = json!([cluster, &*run.workflow_name(), run.origin.is_file(), folder]);
    Some(hex::encode(&Sha256::digest(identity.to_string())[..6]))
}

/// Whether a task would restore a cache that points into another workspace. A worker without the label
/// `orc.cache` gives each workspace a new path, and does not compare it with that of the cache.
pub(crate) fn would_misplace_cache(state: &State, id: TaskId) -> bool {
    let misplaced = || {
        let task = state.tasks.get(&id).filter(|task| task.workspace().is_some())?;
        let worker = state.components.get(&task.assignment.as_ref()?.component)?;
        let (run, place) = id.step().filter(|_| !worker.labels.contains_key("orc.cache"))?;
        let run = state.runs.get(&run)?;
        bound_paths(state.definitions.get(&run.definition)?.block(run.block).get(usize::from(place))?)
    };
    misplaced().is_some()
}

/// The `paths` of the step's first cache that is not relocatable. A container always sees the same path.
fn bound_paths(step: &StepDef) -> Option<Value> {
    let StepKind::Task { config, .. } = &step.kind else { return None };
    let config: Value = step.options.has_setup.then(|| serde_json::from_str(config.as_str()).ok())??;
    let setup = &config[SETUP_FIELD];
    let caches = setup.get("cache").filter(|_| setup.get("container").is_none())?;
    let caches = caches.as_array().map_or(std::slice::from_ref(caches), Vec::as_slice);
    caches.iter().find(|cache| cache["relocatable"] != true).map(|cache| cache["paths"].clone())
}
