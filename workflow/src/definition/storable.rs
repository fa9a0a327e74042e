//! The checks that apply only when a workflow is stored under its name. Validating and applying share them.

use orc_domain::{BadId, ScheduleId, ScheduleSpec, WorkflowName};
use serde_json::json;

use super::{
    Compiled, DefinitionError, DefinitionErrors, code,
    size::{STORED_MAX, stored_bytes},
    triggers::CronTrigger,
};
use crate::expression::group_of;

/// The parts of a stored workflow besides its definition and labels.
#[derive(Debug)]
pub struct Storable {
    pub name: WorkflowName,
    pub schedules: Vec<ScheduleSpec>,
}

impl Compiled {
    /// Fails if no cluster could store this workflow.
    pub fn storable(&self) -> Result<Storable, DefinitionErrors> {
        let name: WorkflowName = self.workflow.parse().map_err(illegal)?;
        let schedules = self.triggers.cron.iter().map(|cron| self.schedule(&name, cron));
        let schedules = schedules.collect::<Result<Vec<_>, _>>()?;
        let bytes = stored_bytes(&(&*self.definition, &self.labels, &schedules));
        if bytes > STORED_MAX {
            let message = format!(
                "with its `labels` and schedules, the workflow has {bytes} bytes, more than the {STORED_MAX} allowed"
            );
            let hint =
                "shorten `labels` or the defaults of `inputs`: each cron trigger gets a copy of the defaults";
            return Err(mistake("", code::LIMIT, message, hint));
        }
        Ok(Storable { name, schedules })
    }

    fn schedule(
        &self,
        workflow: &WorkflowName,
        cron: &CronTrigger,
    ) -> Result<ScheduleSpec, DefinitionErrors> {
        let id = ScheduleId::of_workflow(workflow, &cron.id).map_err(illegal)?;
        let trigger = json!({"type": "cron", "schedule": id.as_str()});
        let group = group_of(&self.definition, &cron.inputs, &trigger).map_err(|error| {
            let message = format!("the concurrency group of the trigger `{}`: {error}", cron.id);
            let hint = "the group of a schedule can use the inputs, `trigger.type` and `trigger.schedule`";
            mistake("/concurrency/group", code::BAD_EXPRESSION, message, hint)
        })?;
        Ok(ScheduleSpec {
            group,
            id,
            workflow: workflow.clone(),
            of_file: true,
            cron: cron.cron.clone(),
            timezone: cron.timezone.clone(),
            overlap: cron.overlap,
            catch_up: cron.catch_up,
            jitter: cron.jitter,
            given: cron.given.clone(),
            inputs: cron.inputs.clone(),
        })
    }
}

fn illegal(error: BadId) -> DefinitionErrors {
    mistake("/id", code::BAD_VALUE, error.to_string(), "give the workflow an `id` of its own")
}

fn mistake(pointer: &str, code: &'static str, message: String, hint: &str) -> DefinitionErrors {
    let (pointer, hint) = (pointer.to_owned(), Some(hint.to_owned()));
    DefinitionErrors(vec![DefinitionError {
        file: None,
        pointer,
        line: None,
        column: None,
        code,
        message,
        hint,
    }])
}
