//! Compares the log with the results that components reported (P11). An acknowledged result must be in the
//! log exactly once, at the rev given in the answer. A result for an attempt that has ended must be rejected.
//! Every attempt that a component received must be in the log. Each result has a unique output or error
//! message, called its mark.

use std::collections::{BTreeMap, HashMap, HashSet};

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;

use crate::{
    automaton::fields::{EventData, ending},
    history::{Call, History, Op, Outcome},
    lines::Quote,
    log::Log,
    receipts::{Delivery, Receipt},
    verdict::{Findings, Harm, Rule},
};

/// An acknowledged result is missing from the log, or appears at a different rev.
pub const LOST_RESULT: Rule = Rule::new(1, "lost result").harms(Harm::Lost);
/// A rejected result is in the log.
pub const REJECTED_RESULT: Rule = Rule::new(3, "rejected result appears");
/// One result has two effects.
pub const DOUBLED_RESULT: Rule = Rule::new(11, "a result counts twice").harms(Harm::Duplicated);
/// A result was accepted although its attempt had ended, or its token was never assigned.
pub const STALE_ACCEPTED: Rule = Rule::new(11, "stale result accepted").harms(Harm::Stale);
/// A component received an attempt that was not assigned to it.
pub const NEVER_ASSIGNED: Rule = Rule::new(11, "attempt that the log does not have");

/// Checks every result, and every attempt that a component received.
///
/// # Errors
/// Fails if the data of an event cannot be parsed.
pub fn check(history: &History, receipts: &[Receipt], log: &Log, findings: &mut Findings) -> Result<()> {
    let mut marks: BTreeMap<&str, Vec<&Op>> = BTreeMap::new();
    for op in &history.ops {
        if let Call::Report { mark, .. } = &op.call {
            marks.entry(mark).or_default().push(op);
        }
    }
    if marks.is_empty() && receipts.is_empty() {
        return Ok(());
    }
    let mut checker = Checker {
        log,
        logged: LoggedAttempts::read(log)?,
        known: Observations::of(history, receipts),
        findings,
    };
    let mut reported = HashSet::new();
    for (mark, ops) in marks {
        let Call::Report { task, token, .. } = &ops[0].call else { continue };
        checker.findings.counts.repeated += u64::from(!reported.insert((task, *token)));
        checker.mark(mark, task, *token, &ops);
    }
    receipts.iter().for_each(|receipt| checker.receipt(receipt));
    Ok(())
}

/// An attempt in the log.
struct Attempt {
    component: String,
    assigned: usize,
    ended: Option<usize>,
    /// Whether the attempt was asked to stop at a time limit. Its result then only ends it.
    is_overdue: bool,
}

/// An event that records a reported result.
struct Effect {
    index: usize,
    task: String,
    /// The token of the attempt that ended with this event.
    token: Option<u64>,
}

/// The attempts according to the log.
#[derive(Default)]
struct LoggedAttempts {
    attempts: HashMap<(String, u64), Attempt>,
    effects: HashMap<String, Vec<Effect>>,
    running: HashMap<String, u64>,
}

#[derive(Deserialize)]
struct ResultData {
    #[serde(default)]
    output: Value,
    #[serde(default)]
    error: Option<Message>,
}

#[derive(Deserialize)]
struct Message {
    #[serde(default)]
    message: String,
}

impl LoggedAttempts {
    fn read(log: &Log) -> Result<LoggedAttempts> {
        let mut logged = LoggedAttempts::default();
        for (index, event) in log.events.iter().enumerate() {
            let kind = event.kind.as_str();
            let ends = matches!(kind, "step.returned" | "step.ending") || ending(kind).is_some();
            let of_task = kind.starts_with("task.") || kind.starts_with("step.");
            if !of_task
                || !(ends || matches!(kind, "task.assigned" | "task.timingOut" | "task.attemptFailed"))
            {
                continue;
            }
            let fields: EventData = event.data().with_context(|| log.place(index).to_string())?;
            let Some(task) = fields.task() else { continue };
            if kind == "task.assigned" {
                logged.assigned(task, &fields, index);
                continue;
            }
            if kind == "task.timingOut" {
                let token = logged.running.get(&task).copied().unwrap_or_default();
                logged.attempts.entry((task, token)).and_modify(|attempt| attempt.is_overdue = true);
                continue;
            }
            let result: ResultData = event.data().with_context(|| log.place(index).to_string())?;
            let (mark, token) = match (kind, result) {
                ("task.attemptFailed", result) => {
                    logged.running.remove(&task);
                    (result.error.map(|error| error.message), fields.token)
                }
                (_, ResultData { output: Value::String(mark), .. }) => {
                    (Some(mark), logged.running.remove(&task))
                }
                _ => (None, logged.running.remove(&task)),
            };
            let attempt = token.and_then(|token| logged.attempts.get_mut(&(task.clone(), token)));
            if let Some(attempt) = attempt {
                attempt.ended.get_or_insert(index);
            }
            if let Some(mark) = mark {
                logged.effects.entry(mark).or_default().push(Effect { index, task, token });
            }
        }
        Ok(logged)
    }

    fn assigned(&mut self, task: String, fields: &EventData, index: usize) {
        let (token, component) = (fields.token.unwrap_or_default(), fields.component_id.clone());
        self.running.insert(task.clone(), token);
        let attempt = Attempt {
            component: component.unwrap_or_default(),
            assigned: index,
            ended: None,
            is_overdue: false,
        };
        self.attempts.entry((task, token)).or_insert(attempt);
    }
}

/// The revs and assignments that clients and components observed over time.
struct Observations {
    /// Pairs of a time and the highest rev observed by then, in ascending order.
    revs: Vec<(u64, u64)>,
    /// For each task, the arrival time and token of every attempt that a component received.
    received: HashMap<String, Vec<(u64, u64)>>,
}

impl Observations {
    fn of(history: &History, receipts: &[Receipt]) -> Observations {
        let answers = history.ops.iter().filter_map(|op| Some((op.returned_at()?, op.ok()?.rev)));
        let mut revs: Vec<(u64, u64)> = answers.collect();
        revs.sort_unstable();
        let mut newest = 0;
        for (_, rev) in &mut revs {
            newest = newest.max(*rev);
            *rev = newest;
        }
        let mut received: HashMap<String, Vec<(u64, u64)>> = HashMap::new();
        for receipt in receipts {
            if let Delivery::Attempt { task, token } = &receipt.got {
                received.entry(task.clone()).or_default().push((receipt.at, *token));
            }
        }
        Observations { revs, received }
    }

    /// Returns the highest rev among the answers received before the time `at`.
    fn rev_before(&self, at: u64) -> u64 {
        let before = self.revs.partition_point(|(answered, _)| *answered < at);
        before.checked_sub(1).map_or(0, |last| self.revs[last].1)
    }

    fn newer_received_before(&self, task: &str, token: u64, at: u64) -> bool {
        let received = self.received.get(task).into_iter().flatten();
        { received }.any(|(when, newer)| *when < at && *newer > token)
    }
}

struct Checker<'a> {
    log: &'a Log,
    logged: LoggedAttempts,
    known: Observations,
    findings: &'a mut Findings,
}

impl Checker<'_> {
    /// Checks all calls that reported the same result.
    fn mark(&mut self, mark: &str, task: &str, token: u64, ops: &[&Op]) {
        let begin = ops.iter().map(|op| op.called_at).min().unwrap_or_default();
        let effects = self.logged.effects.get(mark).map_or(&[][..], Vec::as_slice);
        let lines = || -> Vec<Quote> {
            let quoted = effects.iter().take(3).map(|effect| self.log.quote(effect.index));
            ops[0].quote().into_iter().chain(quoted).collect()
        };
        let mut broken: Vec<(Rule, String)> = Vec::new();
        let answers: Vec<u64> = ops.iter().filter_map(|op| op.ok()).map(|answer| answer.rev).collect();
        let overdue =
            self.logged.attempts.get(&(task.to_owned(), token)).filter(|attempt| attempt.is_overdue);
        let timed_out_at = overdue.and_then(|attempt| attempt.ended).map(|index| self.rev(index));
        let at_its_rev = |rev: &u64| {
            timed_out_at == Some(*rev) || effects.iter().any(|effect| self.rev(effect.index) == *rev)
        };
        if let Some(rev) = answers.iter().find(|rev| !at_its_rev(rev) && !self.cancelled(task, **rev)) {
            broken.push((LOST_RESULT, format!("{mark} of {task}, acknowledged at rev {rev}")));
        }
        let kinds: HashSet<&str> =
            effects.iter().map(|effect| self.log.events[effect.index].kind.as_str()).collect();
        if effects.len() > kinds.len() {
            broken.push((DOUBLED_RESULT, format!("{mark} of {task} has {} effects", effects.len())));
        }
        let is_over = self.was_over(task, token, begin);
        let of_another = effects.first().filter(|effect| effect.token != Some(token) || effect.task != task);
        let is_accepted = !answers.is_empty() || !effects.is_empty();
        let is_stale_accepted = of_another.is_some() || is_over && is_accepted;
        if is_stale_accepted {
            let what = format!("{mark} of {task} with token {token}, whose attempt did not run");
            broken.push((STALE_ACCEPTED, what));
        }
        let all_rejected = ops.iter().all(|op| matches!(op.outcome, Outcome::Rejected { .. }));
        if all_rejected && !effects.is_empty() {
            broken.push((REJECTED_RESULT, format!("{mark} of {task}")));
        }
        let broken: Vec<(Rule, String, Vec<Quote>)> =
            broken.into_iter().map(|(rule, what)| (rule, what, lines())).collect();
        let counts = &mut self.findings.counts;
        counts.results += u64::from(!answers.is_empty());
        counts.stale_offered += u64::from(is_over || is_stale_accepted);
        counts.stale_refused += u64::from(is_over && all_rejected);
        counts.stale_accepted += u64::from(is_stale_accepted);
        for (rule, what, lines) in broken {
            self.findings.violated(rule, what, lines);
        }
    }

    fn rev(&self, index: usize) -> u64 {
        self.log.events[index].rev
    }

    /// Whether the task was being cancelled at `rev`. In that case, the cluster acknowledges a result but
    /// ignores it.
    fn cancelled(&self, task: &str, rev: u64) -> bool {
        let from = self.log.events.partition_point(|event| event.rev < rev);
        let then = self.log.events[from..].iter().take_while(|event| event.rev == rev);
        let ends = then.filter(|event| matches!(&*event.kind, "task.cancelled" | "step.cancelled"));
        { ends }
            .any(|event| event.data::<EventData>().is_ok_and(|fields| fields.task().as_deref() == Some(task)))
    }

    /// Whether an attempt had certainly ended by this time, or never existed.
    fn was_over(&self, task: &str, token: u64, at: u64) -> bool {
        let Some(attempt) = self.logged.attempts.get(&(task.to_owned(), token)) else { return true };
        let ended = attempt.ended.is_some_and(|index| self.rev(index) <= self.known.rev_before(at));
        ended || self.known.newer_received_before(task, token, at)
    }

    fn receipt(&mut self, receipt: &Receipt) {
        let Delivery::Attempt { task, token } = &receipt.got else { return };
        let attempt = self.logged.attempts.get(&(task.clone(), *token));
        if attempt.is_some_and(|attempt| attempt.component == receipt.component) {
            return;
        }
        let assigned = attempt.map(|attempt| self.log.quote(attempt.assigned));
        let what = format!("{} was given {task} with token {token}", receipt.component);
        let lines = assigned.into_iter().chain([receipt.quote()]).collect();
        self.findings.violated(NEVER_ASSIGNED, what, lines);
    }
}

#[cfg(test)]
mod tests;
