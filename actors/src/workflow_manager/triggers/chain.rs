//! Follows parent runs and earlier triggers to find the chain of workflows that led to an event. The chain is
//! used to stop workflows from starting each other endlessly.

use std::sync::Arc;

use orc_domain::{
    Event, GitOrigin, LostWork, Recorded, Repeat, Run, RunId, StepIx, StepKind, Text, Transaction, Unreadable,
};
use serde_json::Value;

use super::Leader;

/// The maximum length of a chain of runs that trigger each other.
pub(super) const CHAIN_MAX: usize = 16;
/// The maximum number of a run's ancestors to search.
const ANCESTORS_MAX: usize = 64;
/// The maximum number of earlier events to examine when looking for the step that changed a state key.
const WRITES_MAX: u64 = Transaction::OPERATIONS_MAX as u64 + 1;
/// Most searches end within this many events.
const WRITES_USUAL: u64 = 16;

/// The runs that caused an event.
#[derive(Default)]
pub(super) struct Chain {
    /// The stored workflows, from first to last.
    pub(super) workflows: Vec<String>,
    /// The scope that a triggered run inherits.
    pub(super) cache_scope: Option<Text>,
    /// The commit whose level of trust a triggered run inherits.
    pub(super) git: Option<Arc<GitOrigin>>,
    pub(super) lost_work: Option<LostWork>,
}

impl Leader {
    pub(super) async fn chain(&self, recorded: &Recorded) -> Result<Chain, Unreadable> {
        let run = match recorded.event.run() {
            None if matches!(recorded.event, Event::StateChanged(_) | Event::Snapshot(_)) => {
                self.writer(recorded, &[WRITES_USUAL, WRITES_MAX]).await?
            }
            None if matches!(recorded.event, Event::Posted(..)) => self.writer(recorded, &[1]).await?,
            run => run,
        };
        let mut chain = match run {
            Some(run) => self.chain_of(run).await?,
            None => Chain::default(),
        };
        if self.restore_seq.get().is_some_and(|restore| recorded.seq < *restore) {
            chain.lost_work = Some(LostWork::CaughtUp);
        }
        Ok(chain)
    }

    /// Returns the workflows that led to a run, including the run's own workflow. All events of the run share
    /// this chain.
    async fn chain_of(&self, run: RunId) -> Result<Chain, Unreadable> {
        let (mut next, mut names, mut before) = (Some(run), Vec::new(), Vec::new());
        let (mut cache_scope, mut git, mut lost_work) = (None, None, None);
        for _ in 0..ANCESTORS_MAX {
            let Some(run) = next else { break };
            let Some(run) = self.state.archive().find_run(run).await? else { break };
            if let Some(workflow) = &run.origin.workflow
                && names.last().is_none_or(|last| last != workflow.name.as_str())
            {
                names.push(workflow.name.to_string());
            }
            cache_scope = run.passed_cache_scope().or(cache_scope);
            git = git.or_else(|| run.origin.git.clone());
            lost_work = run.lost_work.filter(|_| run.parent.is_none()).or(lost_work);
            next = starter(&run);
            if next.is_none() {
                before = stored_chain(&run);
            }
        }
        names.reverse();
        before.append(&mut names);
        Ok(Chain { workflows: before, cache_scope, git, lost_work })
    }

    /// Finds the run whose step changed a state key. The search goes backwards within the log entry, because
    /// a step's start event directly precedes the events for the keys that it changed.
    /// The calls of a task with a commit or a cache scope have an audit event in that place.
    async fn writer(&self, changed: &Recorded, windows: &[u64]) -> Result<Option<RunId>, Unreadable> {
        for events_max in windows {
            let first = changed.seq.saturating_sub(events_max + 1);
            let first = first.max(self.state.first_seq().saturating_sub(1));
            let seq = changed.seq;
            let before = move |event: &Recorded| event.seq < seq;
            let limit = usize::try_from(seq - first).unwrap_or(0).saturating_sub(1);
            let page = self.state.events_within(first, limit, usize::MAX, Box::new(before)).await?;
            let Ok(page) = page else { return Ok(None) };
            for event in page.events.iter().rev() {
                if event.rev != changed.rev {
                    return Ok(None);
                }
                if matches!(event.event, Event::StateChanged(_) | Event::Snapshot(_)) {
                    continue;
                }
                if let Some((run, count)) = event.event.acting_run() {
                    return Ok((seq - event.seq <= count as u64).then_some(run));
                }
                let Event::StepStarted { run, step, .. } = &event.event else { return Ok(None) };
                return self.writes(*run, *step).await;
            }
        }
        Ok(None)
    }

    /// Returns `id` if the given step is a `state` step.
    async fn writes(&self, id: RunId, step: StepIx) -> Result<Option<RunId>, Unreadable> {
        let Some(run) = self.state.archive().find_run(id).await? else { return Ok(None) };
        let definition = self.state.archive().find_definition(run.definition).await?;
        let kind = definition.as_ref().and_then(|def| def.block(run.block).get(usize::from(step)));
        Ok(kind.is_some_and(|step| matches!(step.kind, StepKind::State { .. })).then_some(id))
    }
}

/// Returns the parent of a run. For a detached child, returns the run that started the child.
fn starter(run: &Run) -> Option<RunId> {
    let parent = run.parent.as_ref().map(|parent| parent.run);
    parent
        .or_else(|| run.earlier.filter(|earlier| earlier.how == Repeat::Detached).map(|earlier| earlier.run))
}

/// Reads the chain from the `trigger` of a run. A run has a chain only if an event started the run.
fn stored_chain(run: &Run) -> Vec<String> {
    let trigger = run.origin.trigger.as_ref();
    let trigger: Option<Value> =
        trigger.and_then(|trigger| orc_workflow::json::parse_stored(trigger.as_str()).ok());
    let chain = trigger.as_ref().and_then(|trigger| trigger.get("chain")?.as_array());
    chain.into_iter().flatten().filter_map(|name| Some(name.as_str()?.to_owned())).collect()
}
