//! P9: a step starts only after its dependencies have succeeded. Steps in handlers are exempt, as are steps
//! whose `if` allows failures. A false condition blocks the steps after it. A task starts only after its
//! dependencies have completed.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::tests::properties::*;

#[derive(Default)]
struct NeedsFirst {
    definitions: BTreeMap<RunId, (Arc<Definition>, BlockIx)>,
    /// Steps that allow their dependants to start.
    passed: BTreeSet<(RunId, StepIx)>,
    /// Steps that were blocked by a condition.
    gated: BTreeSet<(RunId, StepIx)>,
    /// Steps that are the target of a false condition's `goto`.
    gone_to: BTreeSet<(RunId, StepIx)>,
    /// Steps that have ended.
    over: BTreeSet<(RunId, StepIx)>,
    /// False conditions that block all later steps.
    gates: BTreeSet<(RunId, StepIx)>,
    /// Steps with a recorded decision.
    decided: BTreeSet<(RunId, StepIx)>,
    /// Handlers, whose steps continue after a failure.
    handlers: BTreeSet<RunId>,
    rules: Option<Rules>,
    completed: BTreeSet<TaskId>,
    dependencies: BTreeMap<TaskId, Vec<TaskId>>,
}

impl NeedsFirst {
    fn may_start(&self, run: RunId, place: StepIx) -> Result<(), String> {
        let Some((definition, block)) = self.definitions.get(&run) else { return Ok(()) };
        let step = &definition.block(*block)[usize::from(place)];
        let asks = step.only_if.as_deref() == Some("always()");
        let gone_to = self.gone_to.contains(&(run, place));
        let is_new = self.rules > Some(Rules::V0);
        let passed = |need: StepIx| {
            let goes_on = is_new && self.handlers.contains(&run) && self.over.contains(&(run, need));
            goes_on || self.passed.contains(&(run, need)) || (gone_to && self.gated.contains(&(run, need)))
        };
        if let Some(gate) = self.gate_before(run, place, definition.block(*block)).filter(|_| is_new && !asks)
        {
            return Err(format!("step {place} of {run} started behind the false condition {gate}"));
        }
        match step.needs.iter().find(|need| !passed(**need)) {
            Some(need) if !asks => Err(format!("step {place} of {run} started before step {need}")),
            Some(_) | None => Ok(()),
        }
    }

    fn gate_before(&self, run: RunId, place: StepIx, steps: &[StepDef]) -> Option<StepIx> {
        let (mut open, mut seen) = (vec![place], BTreeSet::new());
        while let Some(place) = open.pop() {
            for need in &steps[usize::from(place)].needs {
                if self.gates.contains(&(run, *need)) {
                    return Some(*need);
                }
                open.extend(seen.insert(*need).then_some(*need));
            }
        }
        None
    }

    /// Marks a step as the target of a `goto`. Since `Rules::V1`, targeting a group also targets all of its
    /// members.
    fn goto_target(&mut self, run: RunId, target: StepIx, steps: &[StepDef]) {
        if !self.gone_to.insert((run, target)) || self.rules == Some(Rules::V0) {
            return;
        }
        if let Some(StepKind::Parallel { children }) = steps.get(usize::from(target)).map(|step| &step.kind) {
            children.iter().for_each(|child| self.goto_target(run, *child, steps));
        }
    }

    fn ended(&mut self, run: RunId, place: StepIx, outcome: &StepOutcome) {
        self.over.insert((run, place));
        let forgiven = self.definitions.get(&run).is_some_and(|(definition, block)| {
            definition.block(*block)[usize::from(place)].continue_on_error
        });
        let passes = match outcome {
            StepOutcome::Completed(_) => true,
            StepOutcome::Skipped { why, .. } => *why == Skip::Chosen,
            StepOutcome::Failed(_) | StepOutcome::TimedOut(_) => forgiven,
            StepOutcome::Cancelled(_) => false,
        };
        if passes {
            self.passed.insert((run, place));
        }
        if matches!(outcome, StepOutcome::Skipped { why: Skip::Gated, .. }) {
            self.gated.insert((run, place));
        }
        let Some((definition, block)) = self.definitions.get(&run).cloned() else { return };
        let steps = definition.block(block);
        let was_false = self.decided.contains(&(run, place)) && matches!(outcome, StepOutcome::Completed(_));
        match &steps[usize::from(place)].kind {
            StepKind::Condition { on_false: OnFalse::Goto(target), .. } if was_false => {
                self.goto_target(run, *target, steps);
            }
            StepKind::Condition { .. } | StepKind::ForEach { .. } | StepKind::Workflow { .. }
                if was_false =>
            {
                self.gates.insert((run, place));
            }
            _ => {}
        }
    }
}

impl Property for NeedsFirst {
    fn watch(&mut self, happened: &AppliedCommand<'_>) -> Result<(), String> {
        self.rules = Some(happened.state.rules());
        for recorded in happened.events {
            match &recorded.event {
                Event::StepDecided { run, step, decision } if !decision.value => {
                    self.decided.insert((*run, *step));
                }
                Event::RunCreated(create) => {
                    let of_steps = [&mut self.passed, &mut self.gated, &mut self.gone_to];
                    let more = [&mut self.over, &mut self.gates, &mut self.decided];
                    for steps in of_steps.into_iter().chain(more) {
                        steps.retain(|(run, _)| *run != create.id);
                    }
                    self.handlers.remove(&create.id);
                    let role = create.parent.as_ref().map(|parent| parent.role);
                    self.handlers.extend(matches!(role, Some(Role::Handler(_))).then_some(create.id));
                    let shared = happened.state.definitions.share(&create.definition);
                    if let Some(definition) = shared {
                        self.definitions.insert(create.id, (definition, create.block));
                    }
                    let done = create.carried.iter().filter(|(_, step)| step.status == StepStatus::Completed);
                    self.passed.extend(done.map(|(place, _)| (create.id, *place)));
                }
                Event::StepStarted { run, step, .. } => self.may_start(*run, *step)?,
                Event::StepEnded { run, step, outcome } => {
                    self.ended(*run, *step, outcome);
                    if matches!(outcome, StepOutcome::Completed(_)) {
                        self.completed.insert(TaskId::Step(*run, *step));
                    }
                }
                Event::StepReturned { run, step, .. } => {
                    self.completed.insert(TaskId::Step(*run, *step));
                }
                Event::TaskCreated(task) => {
                    let waits = task.waits_for.iter().copied().collect();
                    self.dependencies.insert(task.id, waits);
                }
                Event::TaskEnded { task, outcome: StepOutcome::Completed(_) } => {
                    self.completed.insert(*task);
                }
                Event::TaskAssigned { task, .. } => {
                    let needs = self.dependencies.get(task).into_iter().flatten();
                    if let Some(open) = { needs }.find(|need| !self.completed.contains(need)) {
                        return Err(format!("{task} started before {open}"));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[test]
fn nothing_starts_before_its_dependencies() {
    holds::<NeedsFirst>();
}

#[test]
fn a_step_that_starts_too_early_is_noticed() {
    let broken = breaks::<NeedsFirst>(|state, _| {
        let early =
            state.runs.iter().filter(|(_, run)| run.status == RunStatus::Running).find_map(|(id, run)| {
                let steps = state.definitions.get(&run.definition)?.block(run.block);
                let waits = |(place, step): (StepIx, &Step)| {
                    let def = &steps[usize::from(place)];
                    let open = def
                        .needs
                        .iter()
                        .any(|need| run.steps[usize::from(*need)].status == StepStatus::Running);
                    let asks = def.only_if.is_some();
                    (step.status == StepStatus::Pending && open && !asks).then_some((*id, place))
                };
                (0..).zip(&run.steps).find_map(waits)
            });
        early.map(|(run, step)| Event::StepStarted { run, step, config: None }).into_iter().collect()
    });
    assert!(broken.contains("started before"), "{broken}");
}
