//! Checks runs and their steps. Each is created once, ends once, and never changes after it has ended (P7). A
//! step starts only after its dependencies (P9). A condition is decided only once (P16). A restart of its job
//! begins the life of a step anew.

use std::collections::{BTreeMap, HashMap};

use super::{
    Cursor,
    attempts::{BEFORE_ITS_NEEDS, TOO_MANY_RUNNING},
    fields::{Ending, EventData, ending},
};
use crate::{
    log::Log,
    verdict::{Findings, Harm, Rule},
};

pub const ENDED_TWICE: Rule = Rule::new(7, "ended twice");
/// A step or task completed twice, so its result counted twice.
pub const COMPLETED_TWICE: Rule = Rule::new(11, "completed twice").harms(Harm::Duplicated);
/// An event changed a run, step or task that had ended.
pub const AFTER_ITS_END: Rule = Rule::new(7, "changed after its end");
/// An event refers to a run or task that the log never created.
pub const NEVER_CREATED: Rule = Rule::new(7, "event of an object that was never created");
/// A run was created, or a step started, a second time.
pub const STARTED_TWICE: Rule = Rule::new(7, "started twice").harms(Harm::Duplicated);
/// Some work has not ended, although it had enough time.
pub const NEVER_ENDED: Rule = Rule::new(8, "never ended");
/// The cluster itself reported work that can never make progress.
pub const NOTHING_CAN_WAKE: Rule = Rule::new(8, "stuck without a wake-up");
/// An attempt started in a run that was paused, being cancelled or timing out.
pub const STARTED_AFTER_STOP: Rule = Rule::new(15, "attempt after a pause or cancel");
pub const DECIDED_TWICE: Rule = Rule::new(16, "decided twice");

#[derive(Default)]
struct Run {
    created: usize,
    workflow: Option<String>,
    parent: Option<String>,
    is_handler: bool,
    /// The run executes a part of its parent's workflow, such as an item of a `foreach`. Its step ids are
    /// independent of the parent's step ids.
    is_part: bool,
    /// The run counts against the limit of concurrent runs.
    is_active: bool,
    paused: Option<(u64, usize)>,
    stopping: Option<(u64, usize)>,
    ended: Option<usize>,
    steps: BTreeMap<u64, Step>,
}

#[derive(Default)]
struct Step {
    id: Option<String>,
    started: Option<usize>,
    decided: Option<usize>,
    ended: Option<(usize, Ending)>,
    satisfies_needs: bool,
}

#[derive(Default)]
pub(super) struct Runs {
    runs: HashMap<String, Run>,
    active: u64,
    active_max: Option<u64>,
    /// Whether paused runs are exempt from the concurrency limit. They are exempt in every rules version
    /// except the first.
    paused_runs_are_exempt: bool,
}

impl Runs {
    pub(super) fn observe(&mut self, fields: &EventData, cursor: &mut Cursor<'_>) {
        let kind = cursor.kind();
        if let Some(settings) = fields.settings(kind) {
            self.active_max = settings.max_concurrent_workflows;
        }
        self.paused_runs_are_exempt |= kind == "cluster.rulesRaised" && fields.rules > Some(0);
        for (run, step) in fields.restarted(kind).iter().filter_map(EventData::step) {
            self.runs.get_mut(run).map(|run| run.steps.remove(&step));
        }
        let Some(id) = fields.run_id.as_deref() else { return };
        // These events refer to a run without changing it. A workspace outlives its run.
        if ["schedule.", "error", "workflow.workspace"].iter().any(|prefix| kind.starts_with(prefix)) {
            return;
        }
        if matches!(kind, "workflow.created" | "workflow.childCreated") {
            return self.created(id, fields, cursor);
        }
        let Some(run) = self.runs.get_mut(id) else {
            return cursor.violated(NEVER_CREATED, id, []);
        };
        if let Some(ended) = run.ended {
            let of_run = kind.starts_with("workflow.") && ending(kind).is_some();
            let rule = if of_run { ENDED_TWICE } else { AFTER_ITS_END };
            return cursor.violated(rule, id, [ended]);
        }
        let moment = Some((cursor.rev(), cursor.index));
        if kind == "workflow.waiting" || kind == "workflow.paused" && self.paused_runs_are_exempt {
            self.active -= u64::from(std::mem::take(&mut run.is_active));
        }
        match kind {
            // Child runs do not count against the limit of concurrent runs.
            "workflow.started" | "workflow.continued" if run.parent.is_none() && !run.is_active => {
                run.is_active = true;
                self.active += 1;
                if self.active_max.is_some_and(|max| self.active > max) {
                    cursor.violated(TOO_MANY_RUNNING, format!("{} runs", self.active), []);
                }
            }
            "workflow.paused" => run.paused = moment,
            "workflow.resumed" => run.paused = None,
            "workflow.cancelling" | "workflow.timingOut" => (run.paused, run.stopping) = (None, moment),
            _ if kind.starts_with("workflow.") && ending(kind).is_some() => {
                run.ended = Some(cursor.index);
                self.active -= u64::from(std::mem::take(&mut run.is_active));
            }
            _ if kind.starts_with("step.") => run.step(fields, cursor),
            _ => {}
        }
    }

    fn created(&mut self, id: &str, fields: &EventData, cursor: &mut Cursor<'_>) {
        if let Some(known) = self.runs.get(id) {
            return cursor.violated(STARTED_TWICE, id, [known.created]);
        }
        let run = Run {
            created: cursor.index,
            workflow: fields.workflow.clone(),
            parent: fields.parent_run_id.clone(),
            is_handler: fields.handler.is_some(),
            is_part: cursor.kind() == "workflow.childCreated",
            ..Run::default()
        };
        self.runs.insert(id.to_owned(), run);
    }

    /// Returns the event, if any, that paused or stopped this run or an ancestor before `rev`. Such an event
    /// forbids new attempts. As an exception, the handlers of a stopping run may start attempts, even if an
    /// ancestor is paused.
    pub(super) fn blocked_by(&self, id: &str, rev: u64) -> Option<usize> {
        let (mut at, mut ends_with) = (id, true);
        // Bound the loop, because a corrupt log could make a run its own ancestor.
        for _ in 0..self.runs.len() {
            let run = self.runs.get(at)?;
            if !ends_with && run.stopping.is_some() {
                return None;
            }
            let stopped = run.stopping.filter(|_| ends_with);
            let holds = run.paused.into_iter().chain(stopped).find(|(since, _)| *since < rev);
            if let Some((_, index)) = holds {
                return Some(index);
            }
            ends_with &= !run.is_handler;
            at = run.parent.as_deref()?;
        }
        None
    }

    pub(super) fn workflow(&self, id: &str) -> Option<&str> {
        self.runs.get(id)?.workflow.as_deref()
    }

    /// Reports the runs that have not ended.
    pub(super) fn end(&self, log: &Log, findings: &mut Findings) {
        let mut open: Vec<(&String, &Run)> =
            self.runs.iter().filter(|(_, run)| run.ended.is_none()).collect();
        open.sort_by_key(|(_, run)| run.created);
        for (id, run) in open {
            findings.violated(NEVER_ENDED, id.clone(), vec![log.quote(run.created)]);
        }
    }
}

impl Run {
    fn step(&mut self, fields: &EventData, cursor: &mut Cursor<'_>) {
        let (Some(place), kind) = (fields.step, cursor.kind()) else { return };
        let needed = (kind == "step.started").then(|| self.missing_need(fields, cursor)).flatten();
        if let Some(need) = needed {
            cursor.violated(
                BEFORE_ITS_NEEDS,
                format!("step {place} started before `{need}` had completed"),
                [],
            );
        }
        let step = self.steps.entry(place).or_default();
        step.id = step.id.take().or_else(|| fields.step_id.clone());
        if let Some((ended, how)) = step.ended {
            let rule = match ending(kind) {
                Some(Ending::Completed) if how == Ending::Completed => COMPLETED_TWICE,
                Some(_) => ENDED_TWICE,
                // `step.outputKept` is valid for an ended step: it follows the completion within the same log
                // entry.
                None if kind == "step.outputKept" => return,
                None => AFTER_ITS_END,
            };
            return cursor.violated(rule, format!("step {place}"), [ended]);
        }
        if let Some(how) = ending(kind) {
            step.ended = Some((cursor.index, how));
            let chosen = how == Ending::Skipped && fields.why.as_deref() == Some("chosen");
            step.satisfies_needs = how == Ending::Completed || chosen;
        }
        let (once, rule) = match kind {
            "step.started" => (&mut step.started, STARTED_TWICE),
            "step.decided" => (&mut step.decided, DECIDED_TWICE),
            _ => return,
        };
        if let Some(before) = once.replace(cursor.index) {
            cursor.violated(rule, format!("step {place}"), [before]);
        }
    }

    fn missing_need(&self, fields: &EventData, cursor: &Cursor<'_>) -> Option<String> {
        let plan =
            cursor.plan(self.workflow.as_deref(), fields.step_id.as_deref()).filter(|_| !self.is_part)?;
        let passed = |need: &&String| {
            self.steps.values().any(|step| step.id.as_ref() == Some(need) && step.satisfies_needs)
        };
        plan.needs.iter().find(|need| !passed(need)).cloned()
    }
}
