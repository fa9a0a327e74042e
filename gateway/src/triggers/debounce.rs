//! Builds the requests of triggers with `debounce`, and lists the runs that these triggers hold back.

use orc_api::{DebouncedRunView, DebouncedRuns, WorkflowReport, WorkflowView, codes};
use orc_domain::{CreateRun, DebounceRun, DebouncedRun, Definition, WorkflowName};
use orc_workflow::{definition::triggers::Debounce, expression::text_before_run};
use sha2::{Digest, Sha256};

use crate::{Gateway, http::problem::Refusal, render};

const KEY_BYTES_MAX: usize = 256;

/// Builds the request to hold `create` back, which must be a run of a stored workflow.
pub fn request(
    debounce: &Debounce,
    trigger: &str,
    definition: &Definition,
    create: CreateRun,
) -> Result<DebounceRun, Refusal> {
    let key =
        debounce.key.as_deref().map(|key| key_of(key, definition, &create)).transpose()?.unwrap_or_default();
    let workflow = create.origin.workflow.as_ref().expect("only stored workflows have triggers");
    let hash = Sha256::digest(format!("{trigger}\0{key}"));
    Ok(DebounceRun {
        id: (workflow.name.clone(), u64::from_be_bytes(std::array::from_fn(|place| hash[place]))),
        trigger: trigger.into(),
        key: key.into(),
        seq: None,
        quiet: debounce.quiet,
        wait_max: debounce.wait_max,
        create,
    })
}

fn key_of(template: &str, definition: &Definition, create: &CreateRun) -> Result<String, Refusal> {
    let trigger =
        create.origin.trigger.as_ref().and_then(|json| orc_workflow::json::parse(json.as_str()).ok());
    let detail = match text_before_run(template, definition, &create.inputs, &trigger.unwrap_or_default()) {
        Ok(key) if key.len() <= KEY_BYTES_MAX => return Ok(key),
        Ok(key) => format!("the key of `debounce` has {} bytes, the limit is {KEY_BYTES_MAX}", key.len()),
        Err(error) => format!("the key of `debounce` cannot be computed: {error}"),
    };
    Err(Refusal::new(codes::VALIDATION_FAILED, detail)
        .hint("change the key, or exclude such events with the trigger's `filter`"))
}

impl Gateway {
    /// Adds the runs that are held back to the view of a workflow.
    pub async fn with_debounced(
        &self,
        name: WorkflowName,
        workflow: WorkflowView,
    ) -> Result<WorkflowReport, Refusal> {
        let mut rows =
            self.cluster.replica().reader().inspect(move |state| state.debounced_runs(&name)).await?;
        rows.sort_by_key(|held| held.due_at);
        let mut runs = DebouncedRuns::default();
        runs.debounced.extend(rows.iter().map(|held| view(held)));
        Ok(WorkflowReport::new(workflow, runs))
    }
}

fn view(held: &DebouncedRun) -> DebouncedRunView {
    let (trigger, key) = (held.last.trigger.to_string(), held.last.key.to_string());
    DebouncedRunView::new(trigger, key, held.count, render::time(held.due_at))
}
