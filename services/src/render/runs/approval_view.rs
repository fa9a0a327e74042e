//! A pending approval as the API shows it, and its id.

use std::{fmt, str::FromStr};

use orc_api::ApprovalView;
use orc_domain::{BadId, Definition, Json, Run, RunId, StepIx, StepKind, StepStatus, TaskId, Work};

use crate::render::{raw, time};

/// The id of an approval. Its text form resembles the id of a step's task: `appr_`, followed by the 26
/// characters of the run's id and the step's index. A task's question adds its number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ApprovalId(pub RunId, pub StepIx, pub Option<u32>);

impl fmt::Display for ApprovalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&TaskId::Step(self.0, self.1).to_string().replacen("task_", "appr_", 1))?;
        self.2.map_or(Ok(()), |number| write!(f, "-{number}"))
    }
}

impl FromStr for ApprovalId {
    type Err = BadId;
    fn from_str(text: &str) -> Result<Self, BadId> {
        let parse = || {
            let (step, number) = match text.rsplit_once('-')? {
                (step, number) if step.contains('-') => (step, Some(number.parse::<u32>().ok()?)),
                _ => (text, None),
            };
            let (run, step) =
                format!("task_{}", step.strip_prefix("appr_")?).parse::<TaskId>().ok()?.step()?;
            Some(ApprovalId(run, step, number))
        };
        parse().ok_or_else(|| BadId {
            text: text.to_owned(),
            expected: "an approval's id (appr_, 26 characters, - and a number)",
        })
    }
}

impl ApprovalId {
    /// The approval that a step shows. The questions of its task are shown one after another.
    pub fn shown(run: &Run, step_index: StepIx) -> ApprovalId {
        let question = run.steps.get(usize::from(step_index)).and_then(|step| step.open_questions().next());
        ApprovalId(run.id, step_index, question.map(|(number, _)| number))
    }

    /// The request, while it waits for a decision.
    pub fn request(self, run: &Run) -> Option<&Json> {
        let step = run.steps.get(usize::from(self.1))?;
        match (self.2, step.work.as_deref()) {
            (Some(number), _) => Some(&step.open_question(number)?.request),
            (None, Some(Work::Approval(request))) if step.status == StepStatus::Waiting => Some(request),
            (None, _) => None,
        }
    }
}

/// Returns `None` unless the approval is pending.
pub fn approval(run: &Run, definition: &Definition, id: ApprovalId) -> Option<ApprovalView> {
    let step = run.steps.get(usize::from(id.1))?;
    let def = definition.block(run.block).get(usize::from(id.1))?;
    let (approvers, since, until) = match id.2.and_then(|number| step.open_question(number)) {
        Some(open) => {
            (open.approvers.iter().map(ToString::to_string).collect(), Some(open.since), Some(open.until))
        }
        None => (approvers(run, definition, id.1), step.started_at, step.wakes_at),
    };
    Some(ApprovalView {
        id: id.to_string(),
        run_id: run.id.to_string(),
        workflow: run.workflow.to_string(),
        step: def.id.to_string(),
        step_name: def.name.to_string(),
        request: raw(id.request(run)?),
        approvers,
        since: since.map(time),
        until: until.map(time),
    })
}

/// The users who may answer. For a held run, the rules have put them into the request.
pub fn approvers(run: &Run, definition: &Definition, step_index: StepIx) -> Vec<String> {
    let place = usize::from(step_index);
    let work = run.steps.get(place).and_then(|step| step.work.as_deref());
    match (work, definition.block(run.block).get(place).map(|def| &def.kind)) {
        (Some(Work::Approval(request)), _) if run.held_step().is_some() => {
            let request: serde_json::Value =
                orc_internal::json_text::parse_stored(request.as_str()).unwrap_or_default();
            serde_json::from_value(request["approvers"].clone()).unwrap_or_default()
        }
        (_, Some(StepKind::Approval { approvers, .. })) => {
            approvers.iter().map(ToString::to_string).collect()
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    #[test]
    fn approval_ids_round_trip_and_other_ids_are_rejected() {
        let run = RunId(Uuid::from_u128(77));
        let id = ApprovalId(run, 3, None);
        assert_eq!(format!("{id}-2").parse(), Ok(ApprovalId(run, 3, Some(2))));
        assert_eq!(id.to_string(), format!("{}-3", run.to_string().replace("run_", "appr_")));
        assert_eq!(id.to_string().parse(), Ok(id));
        let whole = run.to_string().replace("run_", "appr_");
        for other in [whole.as_str(), "appr_x-1", &TaskId::Step(run, 3).to_string()] {
            assert!(other.parse::<ApprovalId>().is_err(), "{other}");
        }
    }
}
