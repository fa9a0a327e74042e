//! Applies events about questions, and stops the clock of an attempt while it waits for answers.

use crate::{
    Question, QuestionChange, QuestionEvent, QuestionStatus, Questions, State, Task, TaskId, TaskStatus,
    Timestamp,
};

pub(super) fn changed(state: &mut State, event: &QuestionEvent) {
    let (id, now) = (TaskId::Step(event.run, event.step), state.meta.now);
    let token = state.tasks.get(&id).and_then(|task| Some(task.assignment.as_ref()?.token));
    let (mut is_waiting, mut waits_until) = (false, None);
    state.change_step(event.run, event.step, |step| {
        record(step.questions.get_or_insert_default(), &event.change);
        step.wakes_at = step.next_wake_of_task();
        let own = step.open_questions().filter(|(_, open)| Some(open.token) == token);
        waits_until = own.map(|(_, open)| open.until).max();
        is_waiting = step.open_questions().next().is_some() || step.journal.iter().any(|all| all.is_parked);
        step.questions.get_or_insert_default().is_parked &= is_waiting;
    });
    state.change_task(&id, |task| match event.change {
        QuestionChange::Parked => park(task, now),
        _ => move_deadline(task, waits_until, now),
    });
    if !is_waiting && state.tasks.get(&id).is_some_and(Task::is_parked) {
        super::task::requeued(state, &id);
    }
}

fn record(questions: &mut Questions, change: &QuestionChange) {
    let asked = &mut questions.asked;
    let place = |number: &u32| *number as usize - 1;
    match change {
        QuestionChange::Asked { key, question, .. } => {
            asked.push(Question { key: key.clone(), status: QuestionStatus::Open(question.clone()) });
            questions.may_park = true;
        }
        QuestionChange::Repeated { number, token } => {
            if let QuestionStatus::Open(open) = &mut asked[place(number)].status {
                open.token = *token;
            }
            questions.may_park = true;
        }
        QuestionChange::Answered { number, answer, .. } => {
            asked[place(number)].status = QuestionStatus::Answered(answer.clone());
        }
        QuestionChange::Expired { number } => asked[place(number)].status = QuestionStatus::Expired,
        QuestionChange::Withdrawn { number } => asked[place(number)].status = QuestionStatus::Withdrawn,
        QuestionChange::Parked => (questions.may_park, questions.is_parked) = (false, true),
    }
}

fn park(task: &mut Task, now: Timestamp) {
    let left = task.end_attempt().map(|assignment| assignment.deadline.since(now));
    task.time_left = task.time_left.or(left);
    task.status = TaskStatus::Blocked;
}

/// The rest of the attempt's time begins when its wait ends.
fn move_deadline(task: &mut Task, waits_until: Option<Timestamp>, now: Timestamp) {
    let Some(assignment) = &mut task.assignment else { return };
    let left = task.time_left.unwrap_or_else(|| assignment.deadline.since(now));
    assignment.deadline = waits_until.unwrap_or(now) + left;
    task.time_left = waits_until.map(|_| left);
}
