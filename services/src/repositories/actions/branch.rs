//! Tells the changes of a run apart. The rounds and retries of one change share a branch, and other changes do not.

use std::{collections::BTreeSet, sync::Arc};

use orc_api::repo_actions::LAND;
use orc_domain::{Definition, GitOrigin, Role, Run, RunId, State, StepDef, StepKind};
use orc_internal::json_text;
use serde_json::{Value, json};

use super::{Action, Failed, fingerprint, land::unreadable};

const NAME_BYTES_MAX: usize = 60;
/// An expression that reads one of these can have another value in each round.
const CHANGING: [&str; 3] = ["repeat", "steps", "vars"];

impl Action<'_> {
    pub(super) async fn branch(&self, name: Option<String>) -> Result<String, Failed> {
        let name = name.or(self.own_issue().map(|number| format!("issue-{number}")));
        let name = name.or(self.git.pr.map(|number| format!("pull-{number}")));
        let name = name.as_deref().unwrap_or("change");
        let is_legal = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if !is_legal || !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            return Err(Failed::invalid(format!(
                "`branch` has 1 to {NAME_BYTES_MAX} letters, digits, `-` and `_`"
            )));
        }
        Ok(format!(
            "{}{name}-{}",
            GitOrigin::AGENT_BRANCHES,
            branch_digits(self.original, &self.places().await?)
        ))
    }

    /// The items around the step. For a landing, also the rounds of the loops around its own loop.
    async fn places(&self) -> Result<Vec<Value>, Failed> {
        let items = self.roles.iter().filter(|role| role.is_item_or_call());
        // A run from before numbers keeps the branches that it has.
        if self.git.run_number.is_none() {
            return Ok(items.map(|role| json!(role)).collect());
        }
        let (runs, mut places) = (self.runs.to_vec(), Vec::new());
        if items.count() > 0 {
            let read = move |state: &State| runs.iter().filter_map(|run| place_of_item(state, run)).collect();
            places = self.cluster.inspect(read).await.map_err(unreadable)?;
        }
        if &*self.task.action == LAND {
            let outer = self.rounds().await?.into_iter().skip(1).enumerate();
            places.extend(outer.filter(|(_, index)| *index > 0).map(|round| json!(round)));
        }
        Ok(places)
    }

    /// The round of each `repeat` around the step, from the innermost one.
    async fn rounds(&self) -> Result<Vec<u32>, Failed> {
        let mut rounds = Vec::new();
        for (run, outer) in self.runs.iter().zip(&self.runs[1..]) {
            let Some(((_, step), round)) = run.block_step().zip(run.round()) else { continue };
            if is_loop(&self.definition(outer).await?.block(outer.block)[usize::from(step)]) {
                rounds.push(round.index);
            }
        }
        Ok(rounds)
    }

    /// Whether the run can land no other change. Only then may this one close the run's issue, which ends all landings.
    pub(super) async fn is_only_change(&self) -> Result<bool, Failed> {
        let (rounds, definition) = (self.rounds().await?, self.definition(&self.runs[0]).await?);
        let names: BTreeSet<String> = definition.all_steps().filter_map(written_branch).collect();
        let may_change = |name: &String| {
            let outside = definition.steps.iter().filter(|step| !is_loop(step));
            let rest =
                outside.fold(name.clone(), |rest, step| rest.replace(&format!("steps.{}.", step.id), ""));
            rest.contains("${{") && CHANGING.iter().any(|word| rest.contains(word))
        };
        Ok(!self.roles.iter().any(|role| role.is_item_or_call())
            && names.len() == 1
            && rounds.len() <= usize::from(!names.iter().any(may_change)))
    }

    pub(super) async fn definition(&self, run: &Run) -> Result<Arc<Definition>, Failed> {
        let found = self.cluster.find_definition(run.definition).await.map_err(unreadable)?;
        found.ok_or_else(|| unreadable("the run has ended"))
    }
}

fn place_of_item(state: &State, run: &Run) -> Option<Value> {
    let parent = run.parent.as_deref()?;
    let (Role::Item { step, .. } | Role::Call { step, .. }) = parent.role else { return None };
    Some(state.item_key(parent).map_or_else(|| json!(parent.role), |key| json!({"step": step, "key": key})))
}

/// The argument `branch` of a landing, before its expressions are evaluated.
fn written_branch(step: &StepDef) -> Option<String> {
    let StepKind::Task { action, config, .. } = &step.kind else { return None };
    let with = json_text::parse_stored::<Value>(config.as_str()).ok().filter(|_| &**action == LAND)?;
    Some(with["branch"].as_str().unwrap_or_default().to_owned())
}

pub(super) fn is_loop(step: &StepDef) -> bool {
    step.as_block().is_some_and(|block| block.repeat.is_some())
}

/// The end of the name of a step's branch.
pub(super) fn branch_digits(original: RunId, places: &[Value]) -> String {
    fingerprint(original, &json!(places).to_string())
}
