//! Finds the accounts that a task's spending counts towards. An account has the same key in every retry.

use std::sync::Arc;

use orc_api::to_micro_usd;
use orc_domain::{
    BudgetScope, BudgetTerms, Repeat, Role, Run, RunId, State, StateKey, Task, TaskId, WorkKey,
};
use orc_workflow::definition::Budgets;
use sha2::{Digest, Sha256};

use super::{BudgetError, KEY_PREFIX};
use crate::{artifacts::view::step_path, replica::Cluster};

/// How many retries lie between a run and the first run, at most.
const RETRIES_MAX: usize = 1_000;
/// The maximum length of a name inside a key, in bytes.
const NAME_BYTES_MAX: usize = 256;

/// Returns the step's own account, followed by the budgets of its workflow and of the workflows that call it.
pub(super) async fn of(cluster: &Cluster, task: &Task) -> Result<Vec<BudgetTerms>, BudgetError> {
    let (workflows, own_limit) = (workflows_around(cluster, task).await?, Budgets::of_step(&task.payload)?);
    let Some(((_, innermost), (root, _))) = workflows.first().zip(workflows.last()) else {
        return Ok(vec![terms(BudgetScope::Step, &task.name, &task.id.to_string(), own_limit)]);
    };
    let (first, path) = (first_run(cluster, root.clone()).await?, step_path(cluster, task.id));
    let step = terms(BudgetScope::Step, &path, &format!("{first}.step.{}", escaped(&path)), own_limit);
    let mut accounts = vec![BudgetTerms { asks: innermost.asks, ..step }];
    for (run, budgets) in &workflows {
        let (name, asks) = (run.workflow_name(), budgets.asks);
        if budgets.run.is_some() {
            let call = calling_step(run).map(|step| format!(".{}", escaped(&step_path(cluster, step))));
            let key = format!("{first}.run{}", call.unwrap_or_default());
            accounts.push(BudgetTerms { asks, ..terms(BudgetScope::Run, &name, &key, budgets.run) });
        }
        if let Some((usd, period)) = budgets.workflow {
            // A branch chooses the limit and the period in its own file, so it must not share the trusted account.
            let is_branch = run.origin.repository_file().is_some_and(|git| git.confined_to().is_some());
            let name = format!("{name}{}", if is_branch { ":branches" } else { "" });
            let account =
                terms(BudgetScope::Workflow, &name, &format!("workflow.{}", escaped(&name)), Some(usd));
            // A workflow that calls itself pays only once.
            accounts.retain(|other| other.key != account.key);
            accounts.push(BudgetTerms { period: Some(period), asks, ..account });
        }
    }
    accounts.extend(of_plan(cluster, root).await?);
    Ok(accounts)
}

/// The account of the top-level run's `budget.run`.
pub(crate) async fn of_run(cluster: &Cluster, task: &Task) -> Result<Option<BudgetTerms>, BudgetError> {
    Ok(of(cluster, task).await?.into_iter().rfind(|terms| terms.scope == BudgetScope::Run))
}

/// The cost of a plan's task also counts towards the plan's budget.
async fn of_plan(cluster: &Cluster, root: &Run) -> Result<Option<BudgetTerms>, BudgetError> {
    let key = root.origin.repository_file().map(WorkKey::of).filter(|key| key.issue().is_some());
    let Some(key) = key else { return Ok(None) };
    Ok(cluster.inspect(move |state: &State| state.work_item(&key)?.link.as_ref()?.budget.clone()).await?)
}

fn terms(scope: BudgetScope, name: &str, key: &str, limit_usd: Option<f64>) -> BudgetTerms {
    let key = format!("{KEY_PREFIX}{key}").parse().expect("ids and escaped names form a key");
    BudgetTerms {
        key,
        scope,
        name: name.into(),
        limit: limit_usd.map(to_micro_usd),
        period: None,
        asks: false,
    }
}

/// Returns the run of the task's workflow and the runs that call it, from the inside out.
async fn workflows_around(cluster: &Cluster, task: &Task) -> Result<Vec<(Arc<Run>, Budgets)>, BudgetError> {
    let unknown = || BudgetError::UnknownRun(cluster.node());
    let (mut workflows, mut next) = (Vec::new(), task.id.step().map(|(run, _)| run));
    while let Some(id) = next {
        let run = cluster.find_run(id).await?.ok_or_else(unknown)?;
        next = run.parent.as_ref().map(|parent| parent.run);
        if run.block == 0 {
            let definition = cluster.find_definition(run.definition).await?.ok_or_else(unknown)?;
            let budgets = Budgets::of(&definition, &run.inputs, run.origin.trigger.as_ref())?;
            workflows.push((run, budgets));
        }
    }
    Ok(workflows)
}

/// Follows the retries back to the run that they continue.
async fn first_run(cluster: &Cluster, mut run: Arc<Run>) -> Result<RunId, BudgetError> {
    for _ in 0..=RETRIES_MAX {
        let Some(earlier) = run.earlier.filter(|earlier| earlier.how == Repeat::Retry) else {
            return Ok(run.id);
        };
        let Some(found) = cluster.find_run(earlier.run).await? else { return Ok(earlier.run) };
        run = found;
    }
    Err(BudgetError::TooManyRetries(RETRIES_MAX))
}

fn calling_step(run: &Run) -> Option<TaskId> {
    let parent = run.parent.as_ref()?;
    let Role::Step(step) = parent.role else { return None };
    Some(TaskId::Step(parent.run, step))
}

/// Makes a name fit into a key. An item such as `files[2]` becomes `files:2`. If more has to change, a hash
/// keeps different names apart.
fn escaped(name: &str) -> String {
    let plain = name.replace('[', ":").replace(']', "");
    if plain.len() <= NAME_BYTES_MAX && plain.parse::<StateKey>().is_ok() {
        return plain;
    }
    let legible = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    let hash = u64::from_be_bytes(*Sha256::digest(name).first_chunk().expect("a hash has 32 bytes"));
    format!("{}-{hash:016x}", name.chars().take(64).map(legible).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_becomes_its_own_part_of_a_key() {
        assert_eq!(escaped("files[2].review"), "files:2.review");
        let long = "x".repeat(600);
        let names = ["", "a b", "a-b", "a..b", "Prüfung", "Prufung", &long, &format!("{long}y")];
        let keys = names.map(|name| terms(BudgetScope::Step, name, &escaped(name), None).key);
        assert_eq!(std::collections::BTreeSet::from(keys).len(), names.len());
    }
}
