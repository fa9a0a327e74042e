//! Tells a worker about the job of its task. Only a job without seals repeats steps from a record.

use orc_api::{abilities::RESTORED_FIELD, setup::WorkspaceOrder};
use orc_domain::{Failure, JobStep, Json, State, Task};
use serde_json::{Value, json};

use crate::definition::SETUP_FIELD;

/// The worker adds these outputs.
const NOT_OF_SCRIPT: [&str; 9] = [
    "artifacts",
    "cacheHit",
    "exitCode",
    "orc.masked",
    "stderr",
    "stdout",
    "summary",
    "testReport",
    "truncated",
];

/// Describes the folder in which a task works.
pub fn workspace(task: &Task, cluster_id: String) -> Option<WorkspaceOrder> {
    let workspace = task.workspace()?;
    let mut order = WorkspaceOrder::new(&*workspace.id, !workspace.must_exist);
    (order.cluster_id, order.checkpoint, order.seal) = (cluster_id, workspace.has_checkpoint, task.is_seal());
    if let Some(job) = &task.job {
        (order.recorded, order.repeatable, order.sealed) =
            (job.records_steps, job.is_repeatable, job.has_seals);
    }
    (order.notice, order.effects) = (notice(task), effects(task));
    Some(order)
}

/// The first line of the attempt's log.
fn notice(task: &Task) -> Option<String> {
    let (job, used) = (task.job.as_ref()?, task.workspace()?);
    let cause = job.cause.as_ref().filter(|_| !task.is_seal())?;
    if job.has_seals {
        let from = if used.has_checkpoint { "last seal" } else { "commit" };
        return (used.has_checkpoint || !used.must_exist)
            .then(|| format!("The job continues from its {from}, because {cause}"));
    }
    let work = match task.repeated_step() {
        Some(step) if step.has_effects => format!("Restoring the files of step `{}`", step.path),
        Some(step) => format!("Repeating step `{}`", step.path),
        None => return Some(format!("Running this step. The job left an earlier folder, because {cause}")),
    };
    Some(format!("{work}. The job has started again from its commit, because {cause}"))
}

/// What the worker does with the files of a script with effects.
fn effects(task: &Task) -> Option<String> {
    let restores = task.repeated_step().and_then(|step| step.effect_files).map(|_| "restore");
    restores.or(task.job.as_ref()?.stores_files.then_some("store")).map(str::to_owned)
}

/// The payload of a repeated step. Its first result stays, so it restores its artifacts instead of storing them.
pub fn payload_of(step: &JobStep) -> Json {
    let mut payload = parsed(&step.payload);
    let Some(mut setup) = payload.get(SETUP_FIELD).and_then(Value::as_object).cloned() else {
        return step.payload.clone();
    };
    setup.remove("reports");
    let stored = step.output.as_ref().and_then(|output| parsed(output)["artifacts"].as_object().cloned());
    setup.insert(
        RESTORED_FIELD.to_owned(),
        stored.filter(|_| setup.contains_key("artifacts")).unwrap_or_default().into(),
    );
    if step.has_effects {
        setup.retain(|field, _| {
            ["artifacts", "checkout", "container", "files", "sandbox", RESTORED_FIELD]
                .contains(&field.as_str())
        });
        payload = json!({ "script": ":", "workdir": payload["workdir"] });
    }
    payload[SETUP_FIELD] = setup.into();
    payload.to_string().into()
}

/// A repeated script has given other outputs than the run has recorded, so the folder no longer fits the run.
pub fn changed_output(state: &State, task: &Task) -> Option<Failure> {
    let steps = state.job_of(task).into_iter().flat_map(|job| &job.steps).filter(|step| !step.has_effects);
    let differs = |step: &JobStep| {
        let (old, new) = (parsed(step.output.as_ref()?), parsed(step.repeated_output.as_ref()?));
        let mut own = old.as_object()?.iter().filter(|(name, _)| !NOT_OF_SCRIPT.contains(&name.as_str()));
        own.find(|(name, value)| new[name] != **value).map(|(name, _)| (step.path.clone(), name.clone()))
    };
    let (path, name) = steps.filter_map(differs).next()?;
    let message = format!(
        "no verdict: the job began before the upgrade or on an older worker, and its step `{path}` has another output \
         `{name}` in the new folder. Start a new run with `orc runs rerun`"
    );
    Some(Failure::new("WORKSPACE_CHANGED", message))
}

fn parsed(json: &Json) -> Value {
    orc_internal::json_text::parse_stored(json.as_str()).unwrap_or_default()
}
