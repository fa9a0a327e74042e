//! Explains in plain sentences why a run or task is waiting, or how it ended.

use orc_api::{
    AttemptView, ErrorBody, Explanation, ItemView, RunReport, RunView, StepDetails, StepStatus, StepView,
    TaskView, WaitingFor,
};
use orc_domain::{OUTDATED, StepDef, StepKind};

/// The maximum number of steps in the explanation of a run.
const STEPS_MAX: usize = 20;
/// An item's value is shortened to this many characters.
const VALUE_MAX: usize = 40;

/// Explains a task. `because` holds the explanations of the dependencies that block the task or made it fail.
pub fn task(view: &TaskView, because: Vec<Explanation>) -> Explanation {
    let attempts = Attempts { started: view.attempts, lost: view.lost, of: &view.history };
    let mut unblock: Vec<String> =
        view.waiting_for.iter().map(|waiting| remedy(waiting, &view.action)).collect();
    if view.dead_at.is_some() {
        unblock.push(format!(
            "it is on the dead-letter list: `orc task retry {}` makes a new task of it",
            view.id
        ));
    }
    Explanation {
        id: view.id.clone(),
        name: view.name.clone(),
        status: view.status.to_string(),
        summary: summary(
            view.status.as_str(),
            view.waiting_for.as_ref(),
            view.error.as_ref(),
            &attempts,
            view.component.as_deref(),
        ),
        waiting_for: view.waiting_for.clone(),
        error: view.error.clone(),
        unblock,
        history: view.history.clone(),
        because,
    }
}

/// Explains a run by listing its running, waiting and failed steps. `steps` holds the step definitions.
pub fn run(report: &RunReport, steps: &[StepDef]) -> Explanation {
    let view = &report.run;
    let matters = |step: &&StepView| {
        let ended_badly = matches!(step.status, StepStatus::Failed | StepStatus::TimedOut);
        let waits = step.waiting_for.as_ref().is_some_and(|waiting| waiting.reason != "dependencies");
        let is_notable = report.details(&step.id).is_some_and(|details| {
            details.playable || !details.winners.is_empty() || details.stopped_by.is_some()
        });
        is_notable
            || ended_badly
            || (waits && !view.status.is_terminal())
            || step.status == StepStatus::Running
    };
    let explained = |shown: &StepView| with_details(step(shown), report.details(&shown.id), view);
    let because: Vec<Explanation> = report.steps().filter(matters).take(STEPS_MAX).map(explained).collect();
    let mut unblock: Vec<String> = view.waiting_for.iter().map(|waiting| remedy(waiting, "")).collect();
    if !because.is_empty() {
        unblock = because.iter().flat_map(|step| step.unblock.clone()).collect();
        unblock.dedup();
    }
    let none = Attempts { started: 0, lost: 0, of: &[] };
    let mut summary = match view.conclusion.as_deref() {
        Some("gated") => format!("it completed: {}, what followed was skipped", gate(report, steps)),
        _ => summary(view.status.as_str(), view.waiting_for.as_ref(), view.error.as_ref(), &none, None),
    };
    if let Some(pipeline) = &report.pipeline {
        if let Some(step) = &pipeline.stopped_by {
            summary = format!("stopped by `{step}`: {summary}");
        }
        let lost = pipeline.workspaces.iter().filter(|workspace| workspace.status == "lost");
        unblock.extend(lost.filter(|_| view.error.is_some()).map(|workspace| {
            let (name, run) = (&workspace.name, &view.id);
            format!("workspace `{name}` is lost: `orc runs retry {run}` repeats the steps that used it")
        }));
    }
    Explanation {
        id: view.id.clone(),
        name: view.workflow.clone(),
        status: view.status.to_string(),
        summary,
        waiting_for: view.waiting_for.clone(),
        error: view.error.clone(),
        unblock,
        history: Vec::new(),
        because,
    }
}

/// Adds the facts about a step's template, round, join, stop and container to its explanation.
fn with_details(mut step: Explanation, details: Option<&StepDetails>, run: &RunView) -> Explanation {
    let Some(details) = details else { return step };
    let mut facts = Vec::new();
    facts.extend(details.template.iter().map(|name| format!("template `{name}`")));
    facts.extend(details.round.iter().map(|round| format!("round {} of {}", round.number, round.max)));
    facts.extend(
        details.attempt.iter().map(|attempt| format!("attempt {} of {}", attempt.number, attempt.max)),
    );
    facts.extend((!details.winners.is_empty()).then(|| format!("won by {}", details.winners.join(" and "))));
    facts.extend(details.stopped_by.iter().map(|step| format!("stopped by `{step}`")));
    let workspace = details.workspace.iter().map(|name| format!("workspace `{name}`"));
    facts.extend(workspace.filter(|words| !step.summary.contains(words)));
    facts.extend(details.image.iter().map(|name| format!("image `{name}`")));
    facts.extend(details.services.keys().map(|name| format!("service `{name}`")));
    if details.playable {
        step.summary = "it runs only if a person starts it".to_owned();
        step.unblock = vec![format!("`orc runs play {} {}` starts it", run.id, step.id)];
    } else if !facts.is_empty() {
        step.summary = format!("{}: {}", facts.join(", "), step.summary);
    }
    step
}

/// Moves the explanation of each inner step below the explanation of its block, which precedes it.
pub fn nested(steps: Vec<Explanation>) -> Vec<Explanation> {
    fn place(level: &mut Vec<Explanation>, step: Explanation) {
        match level.last_mut().filter(|block| step.id.starts_with(&format!("{}.", block.id))) {
            Some(block) => {
                add_advice(&mut block.unblock, &step);
                place(&mut block.because, step);
            }
            None => level.push(step),
        }
    }
    let mut top = Vec::new();
    steps.into_iter().for_each(|step| place(&mut top, step));
    top
}

/// Adds the advice for an inner step or an item, without repeating any.
pub fn add_advice(unblock: &mut Vec<String>, inner: &Explanation) {
    for advice in &inner.unblock {
        if !unblock.contains(advice) {
            unblock.push(advice.clone());
        }
    }
}

/// Describes the condition that ended a run early.
fn gate(report: &RunReport, steps: &[StepDef]) -> String {
    let mut errors = report.steps().filter_map(|step| Some((&step.id, step.error.as_ref()?)));
    if let Some((step, error)) = errors.find(|(_, error)| error.code == OUTDATED) {
        return format!("`{step}` was outdated ({})", error.message);
    }
    let view = &report.run;
    let gate = view.steps.iter().find(|step| step.decision == Some(false) && step.status.is_terminal());
    let Some(gate) = gate else {
        let deploys = steps.iter().find(|step| step.as_block().is_some_and(|block| block.is_deployment));
        return deploys.map_or_else(
            || "a condition was false".to_owned(),
            |step| format!("`{}` did not deploy", step.id),
        );
    };
    match steps.iter().find(|step| *step.id == *gate.id).map(|step| &step.kind) {
        Some(StepKind::Condition { expression, .. }) => {
            format!("the condition `{}` was false ({expression})", gate.id)
        }
        Some(_) | None => format!("`{}` ended at a condition that was false", gate.id),
    }
}

/// Explains an item of a `foreach` step.
pub fn item(step: &str, view: &ItemView, waiting: Option<WaitingFor>) -> Explanation {
    let why = view.error.as_ref().map(|error| format!(": {}: {}", error.code, error.message));
    let why = why.or_else(|| {
        waiting
            .as_ref()
            .map(|waiting| format!(" waits: {}", waiting.detail.as_ref().unwrap_or(&waiting.reason)))
    });
    let summary = match &view.run_id {
        Some(run) => format!("{run}{}", why.unwrap_or_default()),
        None => why.unwrap_or_default().trim_start_matches(": ").to_owned(),
    };
    Explanation {
        id: format!("{step}[{}]", view.index),
        name: view.key.clone().unwrap_or_else(|| view.value.get().chars().take(VALUE_MAX).collect()),
        status: view.status.to_string(),
        summary,
        unblock: waiting.iter().map(|waiting| remedy(waiting, "")).collect(),
        waiting_for: waiting,
        error: view.error.clone(),
        history: Vec::new(),
        because: Vec::new(),
    }
}

fn step(view: &StepView) -> Explanation {
    let lost = view.history.iter().filter(|attempt| attempt.lost).count();
    let attempts =
        Attempts { started: view.attempts, lost: u32::try_from(lost).unwrap_or(u32::MAX), of: &view.history };
    Explanation {
        id: view.id.clone(),
        name: view.name.clone(),
        status: view.status.to_string(),
        summary: summary(
            view.status.as_str(),
            view.waiting_for.as_ref(),
            view.error.as_ref(),
            &attempts,
            view.component.as_deref(),
        ),
        waiting_for: view.waiting_for.clone(),
        error: view.error.clone(),
        unblock: view.waiting_for.iter().map(|waiting| remedy(waiting, "")).collect(),
        history: view.history.clone(),
        because: Vec::new(),
    }
}

struct Attempts<'a> {
    started: u32,
    lost: u32,
    of: &'a [AttemptView],
}

impl Attempts<'_> {
    fn count(&self) -> String {
        let attempts = match self.started {
            0 => return "without an attempt".to_owned(),
            1 => "after 1 attempt".to_owned(),
            many => format!("after {many} attempts"),
        };
        match self.lost {
            0 => attempts,
            1 => format!("{attempts}, 1 of them lost"),
            lost => format!("{attempts}, {lost} of them lost"),
        }
    }
}

/// Summarizes the status in one sentence, without a full stop.
fn summary(
    status: &str,
    waiting: Option<&WaitingFor>,
    error: Option<&ErrorBody>,
    attempts: &Attempts<'_>,
    component: Option<&str>,
) -> String {
    let why = error.map(|error| format!(": {}: {}", error.code, error.message)).unwrap_or_default();
    if let Some(waiting) = waiting {
        return format!("it waits: {}", waiting.detail.as_ref().unwrap_or(&waiting.reason));
    }
    match status {
        "completed" => match attempts.of.last() {
            Some(last) => format!("it completed on {} {}", last.component, attempts.count()),
            None => "it completed".to_owned(),
        },
        "failed" | "timed_out" if attempts.started > 0 => {
            let word = if status == "failed" { "failed" } else { "timed out" };
            format!("it {word} {}{why}", attempts.count())
        }
        "failed" => format!("it failed{why}"),
        "timed_out" => format!("it timed out{why}"),
        "cancelled" => format!("it was cancelled{why}"),
        "running" => match component {
            Some(component) => format!("attempt {} runs on {component}", attempts.started),
            None => "it is at work".to_owned(),
        },
        other => format!("it is {other}"),
    }
}

/// Describes how the wait will end, or what the user can do to end it.
fn remedy(waiting: &WaitingFor, action: &str) -> String {
    let on = waiting.on.first().map_or("", String::as_str);
    let action = if action.is_empty() { "its action" } else { action };
    match waiting.reason.as_str() {
        "dependencies" => format!("{} must complete first", waiting.on.join(", ")),
        "component" if on.is_empty() => format!("start a worker that offers {action}"),
        "component" => {
            format!("connect {}, or start another worker that offers {action}", waiting.on.join(", "))
        }
        "labels" if waiting.detail.as_ref().is_some_and(|detail| detail.starts_with("its workspace")) => {
            "restart that worker with what the step needs, or give the step `workspace: false`".to_owned()
        }
        "labels" if waiting.detail.as_ref().is_some_and(|detail| detail.starts_with("no worker")) => {
            "start such a worker".to_owned()
        }
        "workspace" => match waiting.until {
            Some(until) => format!("start {on} again before {until}, when the workspace counts as lost"),
            None => format!("start {on} again, or the workspace will be lost"),
        },
        "claim" => format!("it starts when {on} connects; if that takes long, look at the pod of this name"),
        "rateLimit" => match waiting.until {
            Some(until) => format!("the limit lets the next task start at {until}"),
            None => "it goes on by itself".to_owned(),
        },
        "labels" => format!("start a worker that offers {action} and has these labels"),
        "slot" => {
            format!("it starts when {} has a free slot; more slots or workers help", waiting.on.join(" or "))
        }
        "limit" => {
            let holders = match waiting.on.get(1..).unwrap_or_default() {
                [] => "its holders".to_owned(),
                some => some.join(", "),
            };
            format!("it starts when one of {holders} ends; PUT /api/v1/cluster/config raises {on}")
        }
        "timer" => match waiting.until {
            Some(until) => format!("it goes on by itself at {until}"),
            None => "it goes on by itself".to_owned(),
        },
        "merge" => "it goes on when the git host allows the merge, which may need a person".to_owned(),
        "landing" => format!(
            "a person may have to act: `orc repo agents {}` and the dashboard's page Agents say who, and why",
            if on.is_empty() { "NAME" } else { on }
        ),
        "pause" if on.starts_with("run_") => format!("`orc runs resume {on}`"),
        "pause" if !on.is_empty() => format!("`orc task backlog resume {on}`"),
        "pause" => "`orc runs resume` lets it go on".to_owned(),
        "worker" => format!(
            "it goes on when {on} reports, or restarts on its disk. If {on} is gone for good, check the step's target, and use \
             `orc runs release`"
        ),
        "signal" => format!("`orc runs signal` with `{on}` lets it go on"),
        "approval" if on.is_empty() => "a person has to decide: `orc approval list`".to_owned(),
        "approval" => format!("{} decides: `orc approval list`", waiting.on.join(" or ")),
        "message" => "it goes on with the component's reply".to_owned(),
        "children" if on.is_empty() => "it goes on when its items have ended".to_owned(),
        "children" => format!("it goes on when {on} has ended"),
        "concurrency" if on.is_empty() => "it starts when a run of its group ends".to_owned(),
        "concurrency" => format!("it starts when one of {} ends", waiting.on.join(", ")),
        "handlers" => format!("it ends after {on}"),
        "history" => "it starts when the host answers: `orc status` shows a failing repository".to_owned(),
        "evaluation" => "the leader answers within moments".to_owned(),
        other => format!("it waits for: {other}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting(reason: &str, on: &[&str]) -> WaitingFor {
        let on = on.iter().map(ToString::to_string).collect();
        WaitingFor { reason: reason.to_owned(), detail: None, on, until: None }
    }

    #[test]
    fn every_wait_reason_has_a_specific_remedy() {
        let check = |waiting: WaitingFor, expected: &str| {
            let remedy = remedy(&waiting, "train");
            assert!(remedy.contains(expected), "{expected:?} is not in {remedy:?}");
        };
        check(waiting("dependencies", &["task_1", "task_2"]), "task_1, task_2 must complete");
        check(waiting("component", &[]), "offers train");
        check(waiting("component", &["ann"]), "connect ann");
        check(waiting("limit", &["maxConcurrentTasks", "task_9"]), "one of task_9 ends");
        check(waiting("pause", &["run_1"]), "orc runs resume run_1");
        check(waiting("pause", &["train"]), "orc task backlog resume train");
        check(waiting("landing", &["acme/shop"]), "`orc repo agents acme/shop`");
        check(waiting("merge", &[]), "may need a person");
        check(waiting("signal", &["go"]), "`go`");
        check(waiting("approval", &["ann", "bob"]), "ann or bob decides");
        check(waiting("concurrency", &["run_1", "run_2"]), "one of run_1, run_2 ends");
        check(waiting("something new", &[]), "something new");
    }

    #[test]
    fn a_summary_counts_the_attempts() {
        let error = ErrorBody::new("FLAKY", "it broke");
        let explanation = |status, started, lost| {
            summary(status, None, Some(&error), &Attempts { started, lost, of: &[] }, None)
        };
        assert_eq!(
            explanation("failed", 3, 1),
            "it failed after 3 attempts, 1 of them lost: FLAKY: it broke"
        );
        assert_eq!(explanation("timed_out", 0, 0), "it timed out: FLAKY: it broke");
        assert_eq!(explanation("cancelled", 0, 0), "it was cancelled: FLAKY: it broke");
    }
}
