//! Gives an expression access to the outputs and statuses of the preceding steps in one run.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    rc::Rc,
};

use orc_domain::{
    Block, Conclusion, Definition, EvalPoint, OnFalse, Role, Run, Skip, StepDef, StepIx, StepKind,
    StepStatus, join_of,
};
use serde_json::{Map, Value, json};

use super::{
    error::ExpressionError,
    scope::{RunAncestry, parsed},
    source::explicit_needs,
};

/// The name under which a step in `calls` reads its input.
pub const CALL_INPUT: &str = "call";

/// A run and the point in that run at which an expression is evaluated.
pub(super) struct Frame<'a> {
    pub(super) run: &'a Run,
    pub(super) steps: &'a [StepDef],
    /// The block that the run executes, if the run is one of its rounds.
    pub(super) block: Option<&'a Block>,
    point: EvalPoint,
    outputs: RefCell<BTreeMap<StepIx, Rc<Value>>>,
}

impl<'a> Frame<'a> {
    /// Creates the frame of the run at `level` of a family. The innermost run is positioned at `point`. A
    /// parent is positioned at the step that started its child, or after its last step if the child is a
    /// handler.
    pub(super) fn new(family: &'a RunAncestry, level: usize, point: EvalPoint) -> Self {
        let child = level.checked_sub(1).and_then(|child| family.runs[child].parent.as_ref());
        let point = match child.map(|child| child.role) {
            Some(
                Role::Item { step, .. }
                | Role::Round { step, .. }
                | Role::Step(step)
                | Role::Call { step, .. },
            ) => EvalPoint::Step(step),
            Some(Role::Handler(_)) => EvalPoint::Outputs,
            None => point,
        };
        let run = &family.runs[level];
        let steps = family.definition.block(run.block);
        Frame { run, steps, block: family.block(level), point, outputs: RefCell::default() }
    }

    pub(super) fn output(&self, step: StepIx) -> Rc<Value> {
        let parse = || match self.run.steps.get(usize::from(step)).and_then(|step| step.output.as_ref()) {
            Some(output) => Rc::new(parsed(output)),
            None => Rc::new(Value::Null),
        };
        self.outputs.borrow_mut().entry(step).or_insert_with(parse).clone()
    }

    /// Returns the step outputs that are accessible by unqualified name. The outputs of a failed, cancelled
    /// or timed-out step are excluded, so that they do not shadow an earlier step's outputs.
    pub(super) fn named(&self, step: StepIx) -> Rc<Value> {
        match self.run.steps.get(usize::from(step)).map(|step| step.status) {
            Some(StepStatus::Failed | StepStatus::Cancelled | StepStatus::TimedOut) => Rc::new(Value::Null),
            Some(_) | None => self.output(step),
        }
    }

    /// Returns the raw output of the current step while its `outputs` field is being evaluated.
    pub(super) fn own_output(&self) -> Option<Rc<Value>> {
        match self.point {
            EvalPoint::StepOutputs(step) => Some(self.output(step)),
            EvalPoint::Step(_) | EvalPoint::Outputs => None,
        }
    }

    /// Whether this run executes a handler of its parent, such as `finally`.
    pub(super) fn is_handler(&self) -> bool {
        matches!(self.run.parent.as_ref().map(|parent| parent.role), Some(Role::Handler(_)))
    }

    /// If `child` runs a `foreach` item, returns the names and values of its loop variables. A call has its input.
    pub(super) fn item_names(&self, child: &Run) -> Vec<(String, Value)> {
        let Some(parent) = child.parent.as_ref().filter(|parent| parent.role.is_item_or_call()) else {
            return Vec::new();
        };
        let value = parent.item.as_ref().map_or(Value::Null, parsed);
        let Role::Item { step, index } = parent.role else { return vec![(CALL_INPUT.to_owned(), value)] };
        let StepKind::ForEach { item, index: place, .. } = &self.steps[usize::from(step)].kind else {
            return Vec::new();
        };
        vec![(item.to_string(), value), (place.to_string(), Value::from(index))]
    }

    pub(super) fn step_object(&self, place: StepIx) -> Value {
        let step = &self.run.steps[usize::from(place)];
        let outputs = match self.output(place).as_ref() {
            Value::Null => Value::Object(Map::new()),
            output => output.clone(),
        };
        let error =
            step.error.as_ref().map(|error| json!({ "code": &*error.code, "message": &*error.message }));
        json!({ "outputs": outputs, "status": step.status.name(), "conclusion": self.conclusion(place),
                "error": error, "attempts": step.attempts })
    }

    /// Returns the conclusion of a step, or `None` if the step has not ended. Steps have the same conclusions
    /// as runs, plus `skipped`.
    fn conclusion(&self, place: StepIx) -> Option<&'static str> {
        let (step, def) = (&self.run.steps[usize::from(place)], &self.steps[usize::from(place)]);
        let goes_on = matches!(def.kind, StepKind::Condition { on_false: OnFalse::Goto(_), .. });
        match step.status {
            StepStatus::Completed if step.is_false() && !goes_on => Some(Conclusion::Gated.name()),
            StepStatus::Completed => Some(Conclusion::Success.name()),
            StepStatus::Failed => Some(Conclusion::Failure.name()),
            StepStatus::Skipped => Some(step.status.name()),
            StepStatus::Cancelled => Some(Conclusion::Cancelled.name()),
            StepStatus::TimedOut => Some(Conclusion::TimedOut.name()),
            StepStatus::Pending | StepStatus::Evaluating | StepStatus::Running | StepStatus::Waiting => None,
        }
    }

    /// Returns the preceding steps in reverse topological order, nearest first. Parallel steps are returned
    /// in reverse source order. When the run's outputs are being evaluated, all steps are returned.
    pub(super) fn before(&self) -> Vec<StepIx> {
        let needs = |step: StepIx| self.steps[usize::from(step)].needs.iter().copied();
        let mut open: Vec<StepIx> = match self.point {
            EvalPoint::Step(step) | EvalPoint::StepOutputs(step) => needs(step).collect(),
            EvalPoint::Outputs => (0..).zip(self.steps).map(|(place, _)| place).collect(),
        };
        let mut needed_by: BTreeMap<StepIx, usize> = BTreeMap::new();
        while let Some(step) = open.pop() {
            if let Entry::Vacant(new) = needed_by.entry(step) {
                new.insert(0);
                open.extend(needs(step));
            }
        }
        let all: Vec<StepIx> = needed_by.keys().copied().collect();
        for need in all.iter().flat_map(|step| needs(*step)) {
            *needed_by.entry(need).or_default() += 1;
        }
        let mut next: BTreeSet<StepIx> = all.into_iter().filter(|step| needed_by[step] == 0).collect();
        let mut order = Vec::with_capacity(needed_by.len());
        while let Some(step) = next.pop_last() {
            order.push(step);
            for need in needs(step) {
                let left = needed_by.entry(need).or_default();
                *left -= 1;
                if *left == 0 {
                    next.insert(need);
                }
            }
        }
        order
    }

    /// Looks up an output in the nearest preceding step that has it. If parallel steps have different values
    /// for the output, the lookup fails as ambiguous. In the run's `outputs` field, however, such a lookup
    /// uses the step that comes last in the file.
    pub(super) fn nearest(&self, name: &str) -> Result<Option<Value>, ExpressionError> {
        let mut farther: BTreeSet<StepIx> = BTreeSet::new();
        let mut found: Option<(StepIx, Value)> = None;
        for step in self.before() {
            let is_farther = farther.contains(&step);
            let value = if is_farther { None } else { self.named(step).get(name).cloned() };
            if is_farther || value.is_some() {
                farther.extend(&self.steps[usize::from(step)].needs);
            }
            match (&found, value) {
                (None, Some(value)) => found = Some((step, value)),
                (Some((last, known)), Some(value)) if self.point != EvalPoint::Outputs && *known != value => {
                    let steps = [step, *last].map(|step| self.steps[usize::from(step)].id.to_string());
                    return Err(ExpressionError::Ambiguous { name: name.to_owned(), steps });
                }
                _ => {}
            }
        }
        Ok(found.map(|(_, value)| value))
    }

    /// Evaluates `success()`, `failure()` or `always()`. `success()` is true if all steps in `needs`
    /// succeeded, no earlier step failed, and no earlier condition was false. `failure()` is true if an
    /// earlier step failed.
    pub(super) fn status(&self, function: &str) -> bool {
        let needs: Vec<StepIx> = match self.point {
            EvalPoint::Step(step) | EvalPoint::StepOutputs(step) => {
                self.steps[usize::from(step)].needs.clone()
            }
            EvalPoint::Outputs => (0..).zip(self.steps).map(|(place, _)| place).collect(),
        };
        let failed = || self.before().iter().any(|step| self.has_failed(*step));
        match function {
            "success()" => {
                needs.iter().all(|need| self.has_succeeded(*need))
                    && !failed()
                    && !self.is_after_false_condition()
            }
            "failure()" => failed(),
            _ => true,
        }
    }

    fn has_succeeded(&self, place: StepIx) -> bool {
        let step = &self.run.steps[usize::from(place)];
        match step.status {
            StepStatus::Completed => true,
            StepStatus::Skipped if step.skip == Some(Skip::Gated) => {
                matches!(self.point, EvalPoint::Step(_)) && !self.is_after_false_condition()
            }
            StepStatus::Skipped => step.skip == Some(Skip::Chosen),
            StepStatus::Failed | StepStatus::TimedOut => self.steps[usize::from(place)].continue_on_error,
            StepStatus::Pending
            | StepStatus::Evaluating
            | StepStatus::Running
            | StepStatus::Waiting
            | StepStatus::Cancelled => false,
        }
    }

    /// Whether an earlier condition was false and no `goto` leads to this step.
    fn is_after_false_condition(&self) -> bool {
        match self.point {
            EvalPoint::Step(place) => self.run.gate_before(place, self.steps).is_some(),
            EvalPoint::StepOutputs(_) | EvalPoint::Outputs => false,
        }
    }

    /// Whether an explicit dependency of this handler step has failed. Other earlier steps are ignored,
    /// because a handler continues after a failure.
    pub(super) fn has_failed_need(&self, definition: &Definition) -> bool {
        let EvalPoint::Step(place) = self.point else { return false };
        if !self.is_handler() {
            return false;
        }
        let step = &self.steps[usize::from(place)];
        if step.runs_after_failure() || !step.needs.iter().any(|need| self.has_failed(*need)) {
            return false;
        }
        explicit_needs(definition, self.run.block, place).iter().any(|need| self.has_failed(*need))
    }

    /// Whether the step failed, or was skipped because an earlier one had failed.
    fn has_failed(&self, place: StepIx) -> bool {
        // The members of a `join` do not count, because the group itself fails if too many of them fail.
        let counts = || join_of(self.steps, place).is_none();
        let step = &self.run.steps[usize::from(place)];
        match step.status {
            StepStatus::Failed | StepStatus::TimedOut => {
                !self.steps[usize::from(place)].continue_on_error && counts()
            }
            StepStatus::Skipped => step.skip == Some(Skip::Failure) && counts(),
            StepStatus::Completed
            | StepStatus::Pending
            | StepStatus::Evaluating
            | StepStatus::Running
            | StepStatus::Waiting
            | StepStatus::Cancelled => false,
        }
    }
}
