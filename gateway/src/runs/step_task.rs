//! Finds the task of a step and its input. A task is deleted when it ends, so the evaluated input of an ended
//! step comes from the event log.

use std::{collections::BTreeMap, sync::Arc};

use orc_actors::plan::reuse::last_round;
use orc_api::{Raw, StepTask};
use orc_domain::{Definition, Event, Json, Recorded, Run, StepCache, StepIx, StepKind, TaskId, Timestamp};
use orc_raft::store::EventsError;
use orc_workflow::definition::SETUP_FIELD;

use crate::{Gateway, http::problem::Refusal, render::raw};

/// The maximum number of wrappers and earlier runs through which a step is followed.
const HOPS_MAX: usize = 100;

impl Gateway {
    pub(super) async fn step_task(&self, run: Arc<Run>, place: StepIx) -> Result<StepTask, Refusal> {
        let mut shown = StepTask::default();
        let Some((run, definition, place)) = self.executed_step(run, place).await? else { return Ok(shown) };
        let (def, step) = (&definition.block(run.block)[usize::from(place)], &run.steps[usize::from(place)]);
        let StepKind::Task { action, config, templated } = &def.kind else { return Ok(shown) };
        let id = TaskId::Step(run.id, place);
        let is_cached = matches!(step.cache.as_deref(), Some(StepCache::Hit(_)));
        let has_started =
            step.started_at.is_some_and(|at| at >= run.created_at) && step.skip.is_none() && !is_cached;
        let input = match self.cluster.task(&id).filter(|task| !task.is_seal()) {
            Some(task) => Some(task.payload.clone()),
            None if !templated => Some(config.clone()),
            None if has_started => self.recorded_input(&run, place).await?,
            None => None,
        };
        shown.task_id = has_started.then(|| id.to_string());
        shown.action = Some(action.to_string());
        shown.input =
            input.map(|input| if def.options.has_setup { without_setup(&input) } else { raw(&input) });
        self.cluster.masks_of(&run).await?.hide_in_json(shown.input.as_mut());
        Ok(shown)
    }

    /// Follows a step into the block that wraps it, or to the earlier run from which it was reused. Returns
    /// `None` if that run or its definition has been deleted.
    async fn executed_step(
        &self,
        mut run: Arc<Run>,
        mut place: StepIx,
    ) -> Result<Option<(Arc<Run>, Arc<Definition>, StepIx)>, Refusal> {
        for _ in 0..HOPS_MAX {
            let Some(definition) = self.cluster.find_definition(run.definition).await? else { break };
            let Some(def) = definition.block(run.block).get(usize::from(place)) else { break };
            let is_reused = run.steps[usize::from(place)].ended_at.is_some_and(|at| at < run.created_at);
            let wrapper = def.as_block().filter(|block| block.is_wrapper);
            let next = match (run.earlier.filter(|_| is_reused), wrapper.zip(last_round(&run, place))) {
                (Some(earlier), _) => earlier.run,
                (None, Some((block, child))) => {
                    place = StepIx::try_from(definition.block(block.body).len() - 1).unwrap_or(StepIx::MAX);
                    child
                }
                (None, None) => return Ok(Some((run, definition, place))),
            };
            let Some(next) = self.cluster.find_run(next).await? else { break };
            run = next;
        }
        Ok(None)
    }

    /// Reads the evaluated config from the event that started the step.
    async fn recorded_input(&self, run: &Run, place: StepIx) -> Result<Option<Json>, Refusal> {
        let (id, step) = (run.id, &run.steps[usize::from(place)]);
        // Evaluating the `outputs` of a step overwrites its start time.
        let is_start = |at: &Timestamp| step.history.first().is_none_or(|first| *at <= first.started_at);
        let after =
            self.last_event_before(step.started_at.filter(is_start).unwrap_or(run.created_at)).await?;
        let starts_step = move |recorded: &Recorded| matches!(recorded.event, Event::StepStarted { run, step, .. } if (run, step) == (id, place));
        Ok(self.first_event(after, starts_step).await?.and_then(|recorded| match &recorded.event {
            Event::StepStarted { config, .. } => config.clone(),
            _ => None,
        }))
    }

    /// Finds the sequence number of the last event before a time, by binary search.
    async fn last_event_before(&self, at: Timestamp) -> Result<u64, Refusal> {
        let (mut low, mut high) = (self.cluster.first_seq().saturating_sub(1), self.cluster.last_seq());
        while low < high {
            let middle = low + (high - low) / 2;
            match self.first_event(middle, |_| true).await? {
                Some(next) if next.at >= at => high = middle,
                Some(_) | None => low = middle + 1,
            }
        }
        Ok(low)
    }

    /// Returns `None` if the events have expired, or if none within the limit of one read matches.
    async fn first_event(
        &self,
        after: u64,
        filter: impl Fn(&Recorded) -> bool + Send + 'static,
    ) -> Result<Option<Arc<Recorded>>, Refusal> {
        match self.cluster.events_since(after, 1, filter).await {
            Ok(mut page) => Ok(page.events.pop()),
            Err(EventsError::Compacted { .. }) => Ok(None),
            Err(EventsError::Read(error)) => Err(error.into()),
        }
    }
}

/// Removes the field that the compiler has added to the user's config.
fn without_setup(config: &Json) -> Raw {
    let fields = serde_json::from_str::<BTreeMap<String, Raw>>(config.as_str());
    let Ok(mut fields) = fields else { return raw(config) };
    fields.remove(SETUP_FIELD);
    orc_api::raw(&fields).expect("the fields have string keys")
}
