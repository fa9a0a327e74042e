//! Decisions about the questions of a task: ask, answer, expire, and park the task in between.

use alloc::{boxed::Box, vec, vec::Vec};

use crate::{
    AskQuestion, Awaited, Event, Limited, OpenQuestion, QuestionChange, QuestionStatus, Questions, Rejection,
    Run, RunId, State, StepIx, Task,
    decide::{Decided, budget, run::live, signal::Verdict},
};

pub(super) fn ask(state: &State, ask: &AskQuestion) -> Decided {
    let AskQuestion { task, token, .. } = *ask;
    if !state.tasks.get(&task).is_some_and(|task| task.is_current(token) && !task.is_stopping()) {
        return Err(Rejection::StaleAttempt { task, token });
    }
    let Some((run, place)) = task.step() else {
        return Err(Rejection::Invalid("only the task of a step can ask a question".into()));
    };
    let step = &live(state, run)?.steps[usize::from(place)];
    match step.question(&ask.key) {
        Some((number, QuestionStatus::Open(open))) if open.token != token => {
            return Ok(vec![QuestionChange::Repeated { number, token }.of(run, place)]);
        }
        Some(_) => return Ok(Vec::new()),
        None => {}
    }
    let asked = step.questions.as_ref().map_or(0, |questions| questions.asked.len());
    let number = u32::try_from(asked + 1).unwrap_or(u32::MAX);
    if number > Questions::ASKED_MAX {
        return Err(Rejection::LimitExceeded { what: Limited::Questions, limit: Questions::ASKED_MAX });
    }
    let is_wait =
        |number| step.journal.iter().any(|journal| journal.wait_for(&Awaited::Question(number)).is_some());
    let (own, abandoned): (Vec<_>, Vec<_>) =
        step.open_questions().partition(|(number, open)| open.token == token || is_wait(*number));
    if own.len() >= Questions::OPEN_MAX as usize {
        return Err(Rejection::LimitExceeded { what: Limited::OpenQuestions, limit: Questions::OPEN_MAX });
    }
    let question = Box::new(OpenQuestion {
        request: ask.request.clone(),
        approvers: ask.approvers.clone(),
        self_approval: ask.self_approval,
        token,
        since: state.meta.now,
        until: state.meta.now + ask.timeout,
        budget: ask.budget.clone(),
    });
    let withdrawn = abandoned.into_iter().map(|(number, _)| QuestionChange::Withdrawn { number });
    let changes = withdrawn.chain([QuestionChange::Asked { number, key: ask.key.clone(), question }]);
    let changes = changes.chain(budget::answer_at_once(state, ask, number)?);
    Ok(changes.map(|change| change.of(run, place)).collect())
}

pub(super) fn answer(
    state: &State,
    run: RunId,
    place: StepIx,
    number: u32,
    verdict: &Verdict<'_>,
) -> Decided {
    let open = live(state, run)?.steps.get(usize::from(place)).and_then(|step| step.open_question(number));
    let open = open.ok_or(Rejection::ApprovalNotAwaited { run, step: place })?;
    verdict.check_approver(state, run, &open.approvers, open.self_approval)?;
    verdict.check_digest(&open.request)?;
    let answered = QuestionChange::Answered {
        number,
        approved: verdict.approved,
        by: verdict.by.clone(),
        comment: verdict.comment.cloned(),
        answer: verdict.output.clone(),
    };
    let mut events = vec![answered.of(run, place)];
    if verdict.approved {
        events.extend(budget::approved(state, crate::TaskId::Step(run, place), open));
    }
    Ok(events)
}

pub(super) fn expire(state: &State, run: &Run, place: StepIx) -> Vec<Event> {
    let late =
        run.steps[usize::from(place)].open_questions().filter(|(_, open)| open.until <= state.meta.now);
    late.map(|(number, _)| QuestionChange::Expired { number }.of(run.id, place)).collect()
}

/// Returns `None` unless the task has asked since it last parked.
pub(super) fn park(state: &State, task: &Task) -> Option<Event> {
    let (run, place) = task.id.step().filter(|_| !task.is_stopping())?;
    let questions = state.runs.get(&run)?.steps[usize::from(place)].questions.as_ref()?;
    questions.may_park.then(|| QuestionChange::Parked.of(run, place))
}
