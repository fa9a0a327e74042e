//! Keeps a retry from repeating the effects of another retry of the same work. A retry reuses only the results of its own
//! run, so it knows nothing of what the others have done since.
//!
//! This module reads the other retries, and the rules reject the new run if one was left unchecked or has begun meanwhile.

use std::{collections::BTreeSet, sync::Arc};

use orc_actors::plan::{manual::was_undone, reuse::Start};
use orc_api::codes;
use orc_domain::{
    Definition, Earlier, Rejection, Repeat, RuleChange, Run, RunId, RunStatus, StepDef, StepIx, StepKind,
    StepStatus, Text,
};
use orc_workflow::definition::{is_function, is_handler};

use super::{effects::has_acted, relatives};
use crate::{Gateway, http::problem::Refusal};

const RETRIES_MAX: usize = 10_000;

impl Gateway {
    /// Returns the value for [`orc_domain::CreateRun::checked_runs`].
    pub(super) async fn check_other_retries(
        &self,
        run: &Run,
        definition: &Definition,
    ) -> Result<Option<BTreeSet<RunId>>, Refusal> {
        if !self.cluster.rules().has(RuleChange::RetriesAreLinked)
            || !definition.all_steps().any(|step| may_act(step) || is_handler(step))
        {
            return Ok(None);
        }
        let mut is_exclusive = definition.all_steps().any(may_act) || has_journal(run);
        let (mut checked, deleted) = self.with_retried_runs(run).await?;
        let mut open = Vec::from_iter(checked.iter().copied());
        let mut acted = None;
        while let Some(id) = open.pop() {
            for retry in self.retries_of(id).await? {
                if checked.contains(&retry) {
                    continue;
                }
                let Some(other) = self.cluster.find_run(retry).await? else { continue };
                is_exclusive |= has_journal(&other);
                // The rules reject the new run for a live one, unless they can return that one for its `dedupe` key.
                if !other.status.is_terminal() && (is_exclusive || other.dedupe.is_some()) {
                    continue;
                }
                if let Some(step) = self.own_effect(other.clone()).await? {
                    acted = Some((other, step));
                }
                checked.insert(retry);
                open.push(retry);
            }
            if checked.len() > RETRIES_MAX {
                let detail = format!("this work was retried more than {RETRIES_MAX} times");
                return Err(Refusal::new(codes::INVALID_TRANSITION, detail).hint("use `orc runs rerun`"));
            }
        }
        if let Some(deleted) = deleted {
            Box::pin(self.check_retries_of_deleted(run, deleted, is_exclusive)).await?;
        }
        match acted {
            Some((other, step)) => Err(refusal(run, &other, &step)),
            None if is_exclusive => Ok(Some(checked)),
            None => Ok(Some(BTreeSet::new())),
        }
    }

    /// The links of a run end with it, so its other retries are searched among the runs of the workflow.
    async fn check_retries_of_deleted(
        &self,
        run: &Run,
        deleted: RunId,
        is_exclusive: bool,
    ) -> Result<(), Refusal> {
        let mut known = BTreeSet::from([deleted]);
        for other in relatives::of(&self.cluster, run).await? {
            if !other
                .earlier
                .is_some_and(|earlier| earlier.how == Repeat::Retry && known.contains(&earlier.run))
            {
                continue;
            }
            known.insert(other.id);
            if !other.status.is_terminal() && (is_exclusive || has_journal(&other)) {
                return Err(Rejection::OtherRetry { run: other.id }.into());
            }
            if let Some(step) = self.own_effect(other.clone()).await? {
                return Err(refusal(run, &other, &step));
            }
        }
        Ok(())
    }

    async fn retries_of(&self, run: RunId) -> Result<Vec<RunId>, Refusal> {
        Ok(self.cluster.reader().inspect(move |state| state.retries_of(run).to_vec()).await?)
    }

    /// The run, and the chain of runs that it continues. Also the run before that chain, if it was deleted.
    async fn with_retried_runs(&self, run: &Run) -> Result<(BTreeSet<RunId>, Option<RunId>), Refusal> {
        let (mut chain, mut last, mut earlier) = (BTreeSet::from([run.id]), run.id, run.earlier);
        while let Some(Earlier { run: id, how: Repeat::Retry }) =
            earlier.filter(|_| chain.len() <= RETRIES_MAX)
        {
            let Some(retried) = self.cluster.find_run(id).await? else { return Ok((chain, Some(id))) };
            if !self.retries_of(id).await?.contains(&last) {
                break;
            }
            chain.insert(id);
            (last, earlier) = (id, retried.earlier);
        }
        Ok((chain, None))
    }

    /// A step with effects that `retry` has executed itself, at any depth, and has not rolled back.
    async fn own_effect(&self, retry: Arc<Run>) -> Result<Option<Text>, Refusal> {
        let since = retry.created_at;
        let mut open = vec![(retry, false)];
        while let Some((run, is_inside_effects)) = open.pop() {
            let definition = self.run_definition(&run).await?;
            let steps = definition.block(run.block);
            let undone = if was_undone(&run) { Start::retry(&run, steps).anew } else { BTreeSet::new() };
            let acted = (0..=StepIx::MAX).zip(steps).zip(&run.steps).find(|((place, def), step)| {
                let has_worked = is_inside_effects && step.status == StepStatus::Completed;
                step.started_at >= Some(since)
                    && (has_worked || has_acted(def, step))
                    && !undone.contains(place)
            });
            if let Some(((_, def), _)) = acted {
                return Ok(Some(def.id.clone()));
            }
            for (child, role) in self.cluster.children_of(&run).await? {
                let Some(step) = role.step().filter(|step| !undone.contains(step)) else { continue };
                let child = self.cluster.find_run(child).await?.filter(|child| child.created_at >= since);
                open.extend(child.zip(Some(is_inside_effects || steps[usize::from(step)].has_effects())));
            }
        }
        Ok(None)
    }
}

/// The steps of a called workflow are not known before it starts.
fn may_act(step: &StepDef) -> bool {
    step.has_effects()
        || matches!(step.kind, StepKind::Workflow { .. })
        || (is_handler(step) && is_function(step))
}

/// Only a journal tells some functions from other handlers, whose work may be repeated at any time.
fn has_journal(run: &Run) -> bool {
    run.steps.iter().any(|step| step.journals().next().is_some())
}

fn refusal(run: &Run, other: &Run, step: &str) -> Refusal {
    let (id, other_id) = (run.id, other.id);
    let detail = format!(
        "run {other_id} is another retry of this work, and this retry would repeat the effects of its step `{step}`"
    );
    let hint = match other.status {
        RunStatus::Completed => format!("that run has completed. To repeat its steps: `orc runs rerun {id}`"),
        _ => format!("continue from there: `orc runs retry {other_id}`"),
    };
    Refusal::new(codes::INVALID_TRANSITION, detail).hint(hint)
}
