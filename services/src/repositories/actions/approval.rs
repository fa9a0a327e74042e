//! Finds the decision behind the `approval` of `repo.merge` in the run, because a file can write any value there.

use std::collections::BTreeSet;

use orc_api::repo_actions::HOST_UNAVAILABLE;
use orc_domain::{RunId, Step, StepStatus, Work};
use orc_internal::json_text;
use orc_raft::error::ReadError;
use serde_json::Value;

use super::{Action, Failed};

const NOT_APPROVED: &str = "NOT_APPROVED";
/// The search reads at most this many rounds, items and called runs, the nearest ones first.
const RUNS_MAX: usize = 10_000;

/// The fields of the approved change that name its commit.
#[derive(PartialEq, Eq)]
pub(super) struct Subject {
    pub(super) base: String,
    pub(super) commit: String,
    pub(super) number: u64,
}

impl Action<'_> {
    pub(super) async fn approved(&self, approval: &Value) -> Result<Subject, Failed> {
        if approval["approved"] != true {
            return Err(Failed::new(
                NOT_APPROVED,
                "the change is not approved: `approval` must be the output of an approval that a person has granted",
            ));
        }
        let subject = subject_of(&approval["subject"]).ok_or_else(|| {
            Failed::invalid(
                "the approval names no commit: its `subject` must be the `change` that repo.pull_request returns",
            )
        })?;
        match self.has_decision(&subject).await {
            Ok(true) => Ok(subject),
            Ok(false) => Err(Failed::new(
                NOT_APPROVED,
                format!(
                    "no approval step of this run has approved {:.12}: pass the output of such a step as `approval`",
                    subject.commit
                ),
            )),
            Err(error) => {
                Err(Failed::new(HOST_UNAVAILABLE, format!("the node cannot read the run: {error}")))
            }
        }
    }

    /// A retry has the steps that it reuses, together with their child runs.
    async fn has_decision(&self, subject: &Subject) -> Result<bool, ReadError> {
        let mut open: Vec<RunId> = self.runs.iter().rev().map(|run| run.id).collect();
        let mut seen: BTreeSet<RunId> = open.iter().copied().collect();
        for _ in 0..RUNS_MAX {
            let Some(id) = open.pop() else { break };
            let Some(run) = self.cluster.find_run(id).await? else { continue };
            if run.steps.iter().any(|step| approves(step, subject)) {
                return Ok(true);
            }
            let children = self.cluster.children_of(&run).await?;
            open.extend(children.into_keys().filter(|child| seen.insert(*child)));
            // The items of a reused `foreach` are stored with the earlier run.
            let is_reused = |step: &Step| step.ended_at.is_some_and(|at| at < run.created_at);
            if run.steps.iter().any(|step| step.foreach_progress().is_some() && is_reused(step)) {
                open.extend(run.earlier.map(|earlier| earlier.run).filter(|earlier| seen.insert(*earlier)));
            }
        }
        Ok(false)
    }
}

/// Reads the request, because `outputs` can replace the output. A request with a subject completes only by a decision.
fn approves(step: &Step, subject: &Subject) -> bool {
    let Some(Work::Approval(request)) = step.work.as_deref() else { return false };
    step.status == StepStatus::Completed
        && json_text::parse_stored::<Value>(request.as_str())
            .is_ok_and(|request| subject_of(&request["subject"]).as_ref() == Some(subject))
}

pub(super) fn subject_of(change: &Value) -> Option<Subject> {
    Some(Subject {
        base: change["base"].as_str()?.to_owned(),
        commit: change["commit"].as_str()?.to_owned(),
        number: change["pullRequest"]["number"].as_u64()?,
    })
}
