//! Decides which steps and `foreach` items a retry or rerun reuses from the earlier run.

use std::{collections::BTreeSet, sync::Arc};

use orc_domain::{
    Definition, DefinitionId, ForEachItem, Item, Job, Json, Manual, Repeat, Run, RunId, Skip, Step,
    StepCache, StepDef, StepIx, StepKind, StepOutcome, StepStatus, join_of,
};
use orc_workflow::expression::check_templates;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::PlanError;
use orc_workflow::definition::{BUDGET_FIELD, SETUP_FIELD, suggest::did_you_mean};

/// Where a new run begins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Start {
    /// Steps that run again even if they completed.
    pub anew: BTreeSet<StepIx>,
    /// The step named in `fromStep`.
    pub step: Option<StepIx>,
    /// If set, only this item of `step` runs again.
    pub item: Option<u32>,
    /// The manual steps that start without a person.
    pub played: Vec<StepIx>,
    /// The failed steps with `continueOnError` that do not run again.
    pub kept_failures: Vec<StepIx>,
}

impl Start {
    /// Parses `fromStep`, which names a step, such as `evaluate`, or one of its items, such as `evaluate[7]`.
    pub fn at(text: &str, steps: &[StepDef]) -> Result<Start, PlanError> {
        if let Some((outer, _)) = text.split_once('.') {
            let detail = format!("a rerun cannot begin inside a block or an item: begin with `{outer}`");
            return Err(PlanError::invalid("/fromStep", detail));
        }
        let (id, item) = match text.strip_suffix(']').and_then(|text| text.split_once('[')) {
            Some((id, index)) => {
                let wrong =
                    |_| PlanError::invalid("/fromStep", format!("`{index}` is not the place of an item"));
                (id, Some(index.parse::<u32>().map_err(wrong)?))
            }
            None => (text, None),
        };
        let found = (0..).zip(steps).find(|(_, step)| *step.id == *id);
        let Some((step_index, step)) = found else {
            let meant = did_you_mean(id, steps.iter().map(|step| &*step.id));
            return Err(PlanError::invalid("/fromStep", format!("the workflow has no step `{id}`{meant}")));
        };
        if item.is_some() && !matches!(step.kind, StepKind::ForEach { .. }) {
            let detail = format!("step `{id}` has no items: it is not a `foreach`");
            return Err(PlanError::invalid("/fromStep", detail));
        }
        if item.is_some() && step.options.join.is_some() {
            let detail = format!("the `join` of step `{id}` may not need this item: begin with `{id}`");
            return Err(PlanError::invalid("/fromStep", detail));
        }
        let played = step.options.manual.then_some(step_index).into_iter().collect();
        Ok(Start {
            anew: with_followers(step_index, steps),
            step: Some(step_index),
            item,
            played,
            ..Start::default()
        })
    }

    /// Selects the steps that a retry must repeat even if they completed. These are the steps that a
    /// compensation undid, and all steps that follow an undone or failed step.
    pub fn retry(run: &Run, steps: &[StepDef]) -> Start {
        let mut open = Vec::new();
        for ((step_index, step), done) in (0..).zip(steps).zip(&run.steps) {
            let failed =
                matches!(done.status, StepStatus::Failed | StepStatus::TimedOut | StepStatus::Cancelled);
            if was_compensated(run, step_index) {
                open.push(step_index);
            } else if failed && !step.continue_on_error && completed_join(run, steps, step_index).is_none() {
                open.extend(&step.followers);
            }
        }
        let anew = reached(open, steps, |step, open| open.extend(&step.followers));
        let played = (0..).zip(&run.steps).filter(|(_, step)| step.manual == Some(Manual::Played));
        Start { anew, played: played.map(|(step_index, _)| step_index).collect(), ..Start::default() }
    }

    /// Also repeats these steps, with all their items and followers. Returns false if that changes nothing.
    pub fn repeat(&mut self, more: Vec<StepIx>, steps: &[StepDef]) -> bool {
        let (before, more) =
            (self.anew.len(), reached(more, steps, |step, open| open.extend(&step.followers)));
        if self.step.is_some_and(|step| more.contains(&step)) {
            self.item = None;
        }
        self.anew.extend(more);
        self.anew.len() > before
    }
}

/// The child run of the latest round or attempt of a block.
pub fn last_round(run: &Run, step_index: StepIx) -> Option<RunId> {
    let progress = run.steps.get(usize::from(step_index))?.block_progress()?;
    let handlers = || run.handling.iter().flat_map(|handling| &handling.started);
    // The child that executes the block's compensations is not a round.
    progress
        .children(step_index)
        .map(|(child, _)| child)
        .rfind(|child| handlers().all(|(_, handler)| handler != child))
}

/// The group of this step, if it has a `join` that completed.
fn completed_join(run: &Run, steps: &[StepDef], member: StepIx) -> Option<StepIx> {
    join_of(steps, member).filter(|group| run.steps[usize::from(*group)].status == StepStatus::Completed)
}

fn was_compensated(run: &Run, step_index: StepIx) -> bool {
    let started = run.handling.iter().flat_map(|handling| &handling.started);
    started.map(|(job, _)| *job).any(|job| job == Job::Compensate(step_index))
}

/// Returns a step and all steps that follow it, including the children of `parallel` steps.
fn with_followers(step_index: StepIx, steps: &[StepDef]) -> BTreeSet<StepIx> {
    reached(vec![step_index], steps, |step, open| {
        open.extend(&step.followers);
        if let StepKind::Parallel { children } = &step.kind {
            open.extend(children);
        }
    })
}

/// Returns the steps in `open` and all steps that are reachable from them through `next`.
pub fn reached(
    mut open: Vec<StepIx>,
    steps: &[StepDef],
    next: impl Fn(&StepDef, &mut Vec<StepIx>),
) -> BTreeSet<StepIx> {
    let mut found = BTreeSet::new();
    while let Some(step_index) = open.pop() {
        if found.insert(step_index) {
            next(&steps[usize::from(step_index)], &mut open);
        }
    }
    found
}

/// Returns the steps that a new run reuses. A step is reused if it completed or was deliberately skipped,
/// unless `start` requires it to run again. A reused join keeps its unsuccessful members as they ended.
pub fn carried(run: &Run, steps: &[StepDef], start: &Start) -> Vec<(StepIx, Step)> {
    let good = |step: &Step| match step.status {
        StepStatus::Completed => true,
        StepStatus::Skipped => step.skip == Some(Skip::Chosen),
        StepStatus::Pending
        | StepStatus::Evaluating
        | StepStatus::Running
        | StepStatus::Waiting
        | StepStatus::Failed
        | StepStatus::Cancelled
        | StepStatus::TimedOut => false,
    };
    let is_settled = |step_index, step: &Step| {
        step.status.is_terminal()
            && completed_join(run, steps, step_index).is_some_and(|group| !start.anew.contains(&group))
    };
    // The `stop` that ended the run is decided again. Reusing it would let the later steps pass.
    let stop = run.stopped().map(|stopped| stopped.step);
    let kept = (0..).zip(&run.steps).filter(|(step_index, step)| {
        (good(step) || start.kept_failures.contains(step_index) || is_settled(*step_index, step))
            && !start.anew.contains(step_index)
            && stop != Some(*step_index)
    });
    let mut carried = kept.map(|(step_index, step)| (step_index, step.clone())).collect();
    start.played.iter().for_each(|step_index| mark_played(&mut carried, *step_index));
    carried
}

/// Lets a manual step start as soon as its dependencies are met, unless its result is reused.
pub fn mark_played(carried: &mut Vec<(StepIx, Step)>, step_index: StepIx) {
    if carried.iter().all(|(done, _)| *done != step_index) {
        // The person asked for the work, so an output from the cache does not replace it.
        let mut step = Step { cache: Some(Box::new(StepCache::Anew(None))), ..Step::pending() };
        step.manual = Some(Manual::Played);
        carried.push((step_index, step));
    }
}

/// Returns the steps that must bypass the output cache in a retry. These are the compensated steps, the steps
/// after them, and any steps that an earlier rerun left unfinished.
pub fn uncached_steps(run: &Run, steps: &[StepDef], carried: &[(StepIx, Step)]) -> Vec<(StepIx, Step)> {
    let undone = (0..)
        .zip(steps)
        .map(|(step_index, _)| step_index)
        .filter(|step_index| was_compensated(run, *step_index))
        .collect();
    let after = reached(undone, steps, |step, open| open.extend(&step.followers));
    let is_rerun = run.earlier.is_some_and(|earlier| earlier.how == Repeat::Rerun);
    let is_anew = |(step_index, step): &(StepIx, &Step)| {
        is_rerun || after.contains(step_index) || matches!(step.cache.as_deref(), Some(StepCache::Anew(_)))
    };
    let open =
        (0..).zip(&run.steps).filter(|(step_index, _)| carried.iter().all(|(done, _)| done != step_index));
    let anew = || Step { cache: Some(Box::new(StepCache::Anew(None))), ..Step::pending() };
    open.filter(is_anew).map(|(step_index, _)| (step_index, anew())).collect()
}

/// Whether a `foreach` step that runs again can reuse its completed items. False if `start` requires all of
/// its items to run again.
pub fn keeps_items(start: &Start, step_index: StepIx) -> bool {
    !start.anew.contains(&step_index) || (start.step == Some(step_index) && start.item.is_some())
}

/// Returns the completed items of a row, except for the item that `start` repeats.
pub fn reusable_items(
    start: &Start,
    step_index: StepIx,
    from: u32,
    items: &[ForEachItem],
) -> Vec<(u32, Item, Json)> {
    let again = start.item.filter(|_| start.step == Some(step_index));
    let completed = (from..).zip(items).filter_map(|(index, item)| match &item.outcome {
        Some(StepOutcome::Completed(output)) if again != Some(index) => {
            Some((index, item.given.clone(), output.clone()))
        }
        Some(_) | None => None,
    });
    completed.collect()
}

/// The approximate size of a reused step, in bytes.
pub fn size_of(step: &Step) -> usize {
    let decided = step.decision.as_ref().map_or(0, |decision| decision.inputs.as_str().len());
    let items = step.continued.iter().map(|(_, item)| item.given.value.as_str().len());
    let journals = step.journals().map(|journal| 64 + 32 * journal.spans.len());
    64 + step.json_bytes() + decided + items.chain(journals).sum::<usize>()
}

/// Copies a definition and replaces the config of one task. The copy gets a new id.
pub fn with_input(
    definition: &Definition,
    step_index: StepIx,
    input: &str,
) -> Result<Arc<Definition>, PlanError> {
    let mut edited = definition.clone();
    let wrapper = definition.steps[usize::from(step_index)].as_block().filter(|block| block.is_wrapper);
    let wrapped = wrapper.and_then(|block| edited.blocks[usize::from(block.body) - 1].last_mut());
    let step = wrapped.unwrap_or(&mut edited.steps[usize::from(step_index)]);
    let StepKind::Task { config, templated, .. } = &mut step.kind else {
        return Err(PlanError::NoTask(step.id.clone()));
    };
    let mut value: Value = orc_workflow::json::parse_stored(input)?;
    let keeps_fields = step.options.has_setup || step.labels.contains_key(BUDGET_FIELD);
    if keeps_fields {
        let detail =
            "`stepInput` must be an object, because the step has files, a cache, an image or a budget";
        let fields = value.as_object_mut().ok_or_else(|| PlanError::invalid("/stepInput", detail))?;
        let written: Value = orc_workflow::json::parse_stored(config.as_str())?;
        let kept = |name: &str| Some((name.to_owned(), written.get(name)?.clone()));
        fields.extend([SETUP_FIELD, BUDGET_FIELD].into_iter().filter_map(kept));
    }
    *templated = check_templates(&value)
        .map_err(|(pointer, error)| PlanError::invalid(format!("/stepInput{pointer}"), error.to_string()))?;
    *config = if keeps_fields { Json::from(value.to_string()) } else { Json::from(input) };
    let mut hash = Sha256::new();
    hash.update(definition.id.0);
    hash.update(step_index.to_be_bytes());
    hash.update(input);
    let digest = hash.finalize();
    edited.id = DefinitionId(std::array::from_fn(|byte| digest[byte]));
    Ok(Arc::new(edited))
}

#[cfg(test)]
mod tests {
    use super::*;
    use orc_domain::{Conclusion, CreateRun, Handling, Timestamp};
    use uuid::Uuid;

    fn task() -> StepKind {
        StepKind::Task { action: "a".into(), config: Json::from("{}"), templated: false }
    }

    fn each() -> StepKind {
        let items = "[]".into();
        StepKind::ForEach {
            items,
            block: 1,
            item: "item".into(),
            index: "index".into(),
            key: None,
            parallel_max: 1,
            fail_fast: false,
        }
    }

    /// A workflow in which `s0` and `s1` are children of the `parallel` step `s2`. The `foreach` step `s3`
    /// depends on `s2`, and `s4` has no dependencies.
    fn workflow() -> Definition {
        let group = StepKind::Parallel { children: vec![0, 1] };
        let retry = orc_domain::ClusterConfig::default().step_retry;
        let kinds = (0..).zip([task(), task(), group, each(), task()]);
        let steps = kinds.map(|(place, kind)| StepDef::new(format!("s{place}"), kind, retry.clone()));
        let mut definition = Definition::new(DefinitionId([1; 16]), "w", steps.collect());
        for (from, to) in [(0, 2), (1, 2), (2, 3)] {
            definition.steps[from].followers.push(to);
            definition.steps[usize::from(to)].needs.push(StepIx::try_from(from).expect("the index is small"));
        }
        definition
    }

    #[test]
    fn a_rerun_repeats_the_given_step_and_all_later_steps() {
        let steps = workflow().steps;
        let check = |text: &str, expected: Result<(&[StepIx], Option<u32>), &str>| match (
            Start::at(text, &steps),
            expected,
        ) {
            (Ok(start), Ok((anew, item))) => {
                assert_eq!((start.anew.into_iter().collect::<Vec<_>>().as_slice(), start.item), (anew, item));
            }
            (Err(error), Err(words)) => assert!(error.to_string().contains(words), "{error}"),
            (found, expected) => panic!("{text}: {found:?} is not {expected:?}"),
        };
        check("s1", Ok((&[0, 1, 2, 3], None)));
        check("s2", Ok((&[0, 1, 2, 3], None)));
        check("s3[7]", Ok((&[3], Some(7))));
        check("s4", Ok((&[4], None)));
        check("s4[0]", Err("no items"));
        check("s3[x]", Err("`x` is not the place"));
        check("s9", Err("no step `s9`"));
    }

    #[test]
    fn a_rerun_cannot_begin_with_one_item_of_a_join() {
        let mut steps = workflow().steps;
        steps[3].options.join = Some(orc_domain::Join { count: 1, cancel: true });
        assert_eq!(["s3", "s3[0]"].map(|from| Start::at(from, &steps).is_ok()), [true, false]);
    }

    #[test]
    fn finished_steps_are_reused_unless_they_must_be_repeated() {
        let definition = workflow();
        let create = CreateRun::new(RunId(Uuid::from_u128(9)), definition.id);
        let mut run = Run::created(&create, &definition, Timestamp(1), 1);
        for (step_index, status) in
            [(0, StepStatus::Completed), (1, StepStatus::Skipped), (2, StepStatus::Completed)]
        {
            run.steps[step_index].status = status;
        }
        (run.steps[3].status, run.steps[4].status) = (StepStatus::Failed, StepStatus::Completed);
        let places = |run: &Run, start: &Start| -> Vec<StepIx> {
            carried(run, &definition.steps, start).into_iter().map(|(step_index, _)| step_index).collect()
        };
        let retried = |run: &Run| places(run, &Start::retry(run, &definition.steps));
        assert_eq!(retried(&run), [0, 2, 4], "a gated step is repeated");
        run.steps[1].skip = Some(Skip::Chosen);
        assert_eq!(retried(&run), [0, 1, 2, 4]);
        let start = Start::at("s2", &definition.steps).expect("the step exists");
        assert_eq!(places(&run, &start), [4]);
        let started = vec![(Job::Compensate(4), RunId(Uuid::from_u128(1)))];
        let conclusion = Conclusion::Failure;
        run.handling = Some(Box::new(Handling { conclusion, waiting: vec![], current: None, started }));
        assert_eq!(retried(&run), [0, 1, 2], "compensated steps are repeated");
        run.handling.as_mut().expect("handlers have started").started[0].0 = Job::Compensate(0);
        assert_eq!(retried(&run), [1, 4], "later steps are repeated, too");
        run.handling = None;
        run.steps[0].status = StepStatus::Failed;
        assert_eq!(retried(&run), [1, 4], "steps that ran after a failure are repeated, too");
    }

    #[test]
    fn completed_items_are_reused_except_for_the_named_item() {
        let definition = workflow();
        let item = |outcome| ForEachItem { outcome, ..ForEachItem::new(Item::new("1")) };
        let done = || Some(StepOutcome::Completed(Json::from("2")));
        let items = [item(done()), item(None), item(done()), item(Some(StepOutcome::Cancelled("x".into())))];
        let indexes = |start: &Start| -> Vec<u32> {
            reusable_items(start, 3, 64, &items).into_iter().map(|(index, ..)| index).collect()
        };
        assert_eq!(indexes(&Start::default()), [64, 66]);
        let one = Start::at("s3[66]", &definition.steps).expect("the step exists");
        assert_eq!(indexes(&one), [64]);
        let whole = Start::at("s3", &definition.steps).expect("the step exists");
        assert!(keeps_items(&Start::default(), 3) && keeps_items(&one, 3) && !keeps_items(&whole, 3));
    }

    #[test]
    fn replacing_a_task_config_changes_the_definition_id() {
        let definition = workflow();
        let edited = with_input(&definition, 4, "{\"v\":\"${{ inputs.x }}\"}").expect("the step is a task");
        assert_ne!(edited.id, definition.id);
        assert!(matches!(&edited.steps[4].kind, StepKind::Task { templated: true, .. }));
        assert!(with_input(&definition, 3, "1").is_err(), "a foreach has no config");
        let error =
            with_input(&definition, 4, "{\"v\":[\"${{ 1 + }}\"]}").expect_err("the expression is invalid");
        assert!(matches!(error, PlanError::Invalid { pointer, .. } if pointer == "/stepInput/v/0"));
    }
}
