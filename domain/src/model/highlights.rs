//! The steps that a summary of a run must name, however deep they are nested: the one that made the run fail,
//! and those that passed only on a later attempt.

use alloc::{
    format,
    string::{String, ToString},
    vec::Vec,
};
use serde::{Deserialize, Serialize};

use crate::model::{
    child::Item,
    definition::{StepDef, StepKind},
    ids::{RunId, Text},
    run::Run,
    step::{Step, StepStatus},
};
use crate::rules::{RuleChange, Rules};

/// A longer key or value does not appear in the path of an item.
const LABEL_BYTES_MAX: usize = 40;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Highlights {
    pub failed: Option<FailedStep>,
    /// The path of each step, with the attempt on which it passed.
    pub retried: Vec<(Text, u32)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedStep {
    /// Such as `tests[3.11].pytest`.
    pub path: Text,
    /// The run that has the step, and the step's id there.
    pub run: RunId,
    pub step: Text,
    /// The index of the item, if the path begins with one.
    pub item: Option<u32>,
}

impl Highlights {
    pub(crate) const RETRIED_MAX: usize = 20;

    /// Turns the paths of a child run into paths of its parent. `name` is the parent's step or item.
    pub(crate) fn prefix(&mut self, step: &str, name: &str) {
        let failed = self.failed.iter_mut().map(|failed| &mut failed.path);
        for path in failed.chain(self.retried.iter_mut().map(|(path, _)| path)) {
            // A step with `foreach` or `repeat` is wrapped in a step with the same id.
            let rest = path.strip_prefix(step).filter(|rest| rest.is_empty() || rest.starts_with(['.', '[']));
            *path = rest.map_or_else(|| format!("{name}.{path}"), |rest| format!("{name}{rest}")).into();
        }
    }
}

impl Run {
    /// `steps` are the definitions of the run's steps.
    pub fn highlights(&self, steps: &[StepDef]) -> Highlights {
        self.highlights_under(Rules::LATEST, steps)
    }

    pub(crate) fn highlights_under(&self, rules: Rules, steps: &[StepDef]) -> Highlights {
        let mut retried = Vec::new();
        for (step, definition) in self.steps.iter().zip(steps) {
            let attempts = step.block_progress().map_or(step.attempts, |block| block.round.failures + 1);
            // A block has no history, and counts only its failures.
            let has_failed = !rules.has(RuleChange::LossesAreNoRetries)
                || step.history.is_empty()
                || step.history.iter().any(|attempt| attempt.failure.is_some() && !attempt.lost);
            if step.status == StepStatus::Completed && attempts > 1 && has_failed {
                retried.push((definition.id.clone(), attempts));
            }
            retried.extend(step.inner.iter().flat_map(|inner| inner.retried.iter().cloned()));
        }
        retried.truncate(Highlights::RETRIED_MAX);
        Highlights { failed: self.failed_step(steps), retried }
    }

    /// The run has the error of its first failed step that was not tolerated.
    fn failed_step(&self, steps: &[StepDef]) -> Option<FailedStep> {
        let error = self.error.as_ref()?;
        let causes = self.steps.iter().zip(steps).filter(|(step, definition)| {
            matches!(step.status, StepStatus::Failed | StepStatus::TimedOut)
                && !definition.continue_on_error
                && step.error.as_ref().is_some_and(|own| own.code == error.code)
        });
        let (step, definition) = causes.min_by_key(|(step, definition)| {
            (step.error != self.error, step.ended_at, matches!(definition.kind, StepKind::Parallel { .. }))
        })?;
        let id = &definition.id;
        let own = || FailedStep { path: id.clone(), run: self.id, step: id.clone(), item: None };
        Some(step.inner.as_ref().and_then(|inner| inner.failed.clone()).unwrap_or_else(own))
    }
}

impl Step {
    /// Names a failed item in an error, such as ``item 0 (`tests[3.11].pytest`)``.
    pub(crate) fn item_name(&self, index: usize) -> String {
        let failed = self.inner.as_ref().and_then(|inner| inner.failed.as_ref());
        match failed.filter(|failed| failed.item == u32::try_from(index).ok()) {
            Some(failed) => format!("item {index} (`{}`)", failed.path),
            None => format!("item {index}"),
        }
    }
}

impl Item {
    /// The key of the item or its value, if that is short and plain. Otherwise, its index. A number that is the
    /// index of another of the `total` items gets a leading `=`, so that a path names only one item.
    pub fn label(&self, index: u32, total: u32) -> Text {
        let text = self.key.as_deref().unwrap_or_else(|| self.value.as_str().trim_matches('"'));
        let is_plain = !text.contains(|letter: char| letter.is_control() || "\\[]{}`".contains(letter));
        if text.parse().is_ok_and(|number: u32| number < total && number != index) {
            format!("={text}").into()
        } else if is_plain && (1..=LABEL_BYTES_MAX).contains(&text.len()) {
            text.into()
        } else {
            index.to_string().into()
        }
    }
}
