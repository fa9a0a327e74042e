//! Validates the inputs of a new run, and computes its labels, title and concurrency group.

use orc_domain::{
    Concurrency, CreateRun, Definition, Group, Json, Labels, Origin, Priority, RunId, ScheduleId, StartedBy,
    Text, WorkflowName, WorkflowRef,
};
use orc_workflow::{
    definition::Compiled,
    expression::{ExpressionError, evaluate_group, group_of, text_before_run},
};
use serde_json::{Value, json};
use uuid::Uuid;

use super::PlanError;

pub(super) const INPUTS_BYTES_MAX: usize = 256 * 1024;

/// The parameters of a new run.
#[derive(Default)]
pub struct RunRequest {
    /// The inputs as the caller sent them, not yet validated and without defaults.
    pub inputs: serde_json::Value,
    /// These labels are added to the labels of the workflow.
    pub labels: Labels,
    /// Overrides the priority of the workflow.
    pub priority: Option<Priority>,
    /// The stored workflow and its version.
    pub workflow: Option<(WorkflowName, u64)>,
    pub by: StartedBy,
    /// The event, webhook or other cause of the run. Expressions read it as `trigger`.
    pub trigger: Option<Json>,
    /// The deduplication key. If a live run of the same definition has this key, that run is returned and no
    /// new run starts.
    pub dedupe: Option<Text>,
    /// Overrides the name of the concurrency group that the workflow defines.
    pub group: Option<Text>,
}

impl RunRequest {
    /// Builds the command: validates inputs and fills in defaults, labels, title and group.
    pub fn create(self, compiled: &Compiled, definition: &Definition) -> Result<CreateRun, PlanError> {
        let inputs = resolve(compiled, &self.inputs)?;
        let mut labels = compiled.labels_of_run(&inputs, self.trigger.as_ref());
        // An older `orc run` sends the labels of the file along, with their expressions as text.
        labels.extend(
            self.labels.into_iter().filter(|(name, value)| compiled.label_templates.get(name) != Some(value)),
        );
        compiled.set_cache_scope(&mut labels, &inputs, self.trigger.as_ref());
        let workflow = self.workflow.map(|(name, version)| WorkflowRef { name, version });
        let origin = Origin { by: self.by, workflow, trigger: self.trigger, ..Origin::default() };
        let group = match self.group {
            Some(name) => Some(named_group(definition, &name, &inputs, &origin)?),
            None => group(definition, &inputs, &origin)?,
        };
        Ok(CreateRun {
            inputs,
            labels,
            priority: self.priority.unwrap_or(definition.priority),
            origin,
            group,
            dedupe: self.dedupe,
            ..CreateRun::new(RunId(Uuid::now_v7()), definition.id)
        })
    }
}

/// The concurrency group that the definition assigns to a run.
fn group(definition: &Definition, inputs: &Json, origin: &Origin) -> Result<Option<Group>, PlanError> {
    group_of(definition, inputs, &trigger_of(origin)).map_err(|error| invalid_group(&error))
}

fn trigger_of(origin: &Origin) -> Value {
    origin
        .trigger
        .as_ref()
        .and_then(|trigger| orc_workflow::json::parse_stored(trigger.as_str()).ok())
        .unwrap_or_default()
}

fn invalid_group(error: &ExpressionError) -> PlanError {
    PlanError::invalid("/inputs", format!("the concurrency group: {error}"))
}

/// Computes the concurrency group for the runs of a schedule. The group expression can read the schedule's id
/// but not the scheduled time, so all runs share one group.
pub fn schedule_group(
    definition: &Definition,
    schedule: &ScheduleId,
    inputs: &Json,
) -> Result<Option<Group>, PlanError> {
    let trigger = Some(Json::from(json!({"type": "cron", "schedule": schedule.as_str()}).to_string()));
    group(definition, inputs, &Origin { trigger, ..Origin::default() })
}

/// Builds a concurrency group from the name that the caller chose and the workflow's limit.
fn named_group(
    definition: &Definition,
    name: &str,
    inputs: &Json,
    origin: &Origin,
) -> Result<Group, PlanError> {
    let declared = definition.concurrency.clone().ok_or(PlanError::NoGroups)?;
    if declared.is_cluster_wide {
        let detail = "the group has `scope: cluster`, so only the workflow may name it";
        return Err(PlanError::invalid("/concurrencyKey", detail));
    }
    let fill = |template: &str| text_before_run(template, definition, inputs, &trigger_of(origin));
    evaluate_group(&Concurrency { group: None, ..declared }, name, fill)
        .map_err(|error| invalid_group(&error))
}

/// Validates the inputs of a run and adds defaults.
pub fn resolve(compiled: &Compiled, given: &Value) -> Result<Json, PlanError> {
    let inputs =
        compiled.inputs.resolve(given).map_err(|errors| PlanError::Inputs(errors.under("/inputs")))?;
    if inputs.as_str().len() > INPUTS_BYTES_MAX {
        return Err(PlanError::InputsTooLarge);
    }
    Ok(inputs)
}

/// Applies `edits` to the inputs of a rerun. Computed labels and the concurrency group follow the new inputs, unless
/// the caller of the earlier run chose them.
pub fn edit_inputs(
    create: &mut CreateRun,
    compiled: &Compiled,
    definition: &Definition,
    edits: &str,
) -> Result<(), PlanError> {
    let object = |text: &str| match orc_workflow::json::parse(text) {
        Ok(Value::Object(fields)) => Ok(fields),
        Ok(_) | Err(_) => Err(PlanError::invalid("/inputs", "inputs must be an object")),
    };
    let mut inputs = object(create.inputs.as_str())?;
    inputs.extend(object(edits)?);
    let inputs = resolve(compiled, &Value::Object(inputs))?;
    let trigger = create.origin.trigger.as_ref();
    let [before, mut after] =
        [&create.inputs, &inputs].map(|inputs| compiled.computed_labels(inputs, trigger));
    for name in compiled.label_templates.keys() {
        if create.labels.get(name) == before.get(name) {
            create.labels.remove(name);
            create.labels.extend(after.remove_entry(name));
        }
    }
    if group(definition, &create.inputs, &create.origin).is_ok_and(|group| group == create.group) {
        create.group = group(definition, &inputs, &create.origin)?;
    }
    compiled.set_cache_scope(&mut create.labels, &inputs, create.origin.trigger.as_ref());
    create.inputs = inputs;
    Ok(())
}
