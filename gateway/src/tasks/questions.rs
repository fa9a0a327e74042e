//! `POST /tasks/{id}/questions`: a running task asks a person, and later reads the answer.

use std::{sync::Arc, time::Duration};

use orc_api::{
    codes,
    questions::{AskQuestion, Question, QuestionAnswer, QuestionAsked},
};
use orc_domain::{Command, Json, QuestionStatus, Rejection, TaskId, Text, Token};
use orc_services::secrets::Redaction;
use serde_json::json;

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render::runs::approval_view::ApprovalId,
};

const QUESTION_BYTES_MAX: usize = 64 * 1024;
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(24 * 3_600);
const TIMEOUT_MAX: Duration = Duration::from_secs(30 * 24 * 3_600);

/// Only an assignment's first call for a question writes to the log.
pub async fn ask(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (task, body): (_, AskQuestion) = (call.task_id()?, call.json()?);
    let token = Token(body.token);
    gateway.cluster.read_barrier().await?;
    gateway.confirm(&call.caller)?;
    gateway.attempt(&call.caller, task, token)?;
    let command = command(&gateway, task, token, &body.question)?;
    let key = command.key.clone();
    let known = match (find(&gateway, task, &key).await?, &body.question.earlier_task) {
        (Some((_, QuestionStatus::Open(open))), _) if open.token != token => None,
        (None, Some(earlier)) => earlier_answer(&gateway, earlier, &key).await?,
        (own, _) => own,
    };
    if let Some((id, status)) = known {
        return reply(id, &status);
    }
    let command = Command::AskQuestion(Box::new(command));
    gateway.propose_as(&call.caller, None, command).await?.result?;
    gateway.cluster.read_barrier().await?;
    let (id, status) = find(&gateway, task, &key).await?.ok_or(Rejection::StaleAttempt { task, token })?;
    reply(id, &status)
}

fn command(
    gateway: &Gateway,
    task: TaskId,
    token: Token,
    question: &Question,
) -> Result<orc_domain::AskQuestion, Refusal> {
    let request = shown(question, &mut gateway.secrets.redaction(Some(task)));
    let request = request.map_err(|why| Refusal::invalid("/question", why))?;
    // An answer counts only for this workflow, and only for the content that the person saw.
    let workflow = task.step().and_then(|(run, _)| Some(gateway.cluster.run(&run)?.workflow.to_string()));
    let budget = question.budget.as_deref().map(str::parse::<orc_domain::StateKey>).transpose();
    Ok(orc_domain::AskQuestion {
        task,
        token,
        key: Json::from(json!([workflow, question.key, request.as_str()]).to_string()).digest(),
        request,
        approvers: question.approvers.iter().map(|name| Text::from(name.as_str())).collect(),
        self_approval: question.self_approval != Some(false),
        timeout: timeout(question),
        budget: budget.map_err(|_| Refusal::invalid("/question/budget", "the task has no such budget"))?,
    })
}

/// The JSON that the approvers see. The error is a message for the user.
pub(super) fn shown(question: &Question, redaction: &mut Redaction<'_>) -> Result<Json, String> {
    let mut shown = json!(question);
    if let Some(fields) = shown.as_object_mut() {
        fields.retain(|name, _| !matches!(name.as_str(), "key" | "timeout" | "earlierTask"));
    }
    let shown = shown.to_string();
    if shown.len() > QUESTION_BYTES_MAX {
        return Err(format!("a question has at most {QUESTION_BYTES_MAX} bytes"));
    }
    Ok(redaction.result(&shown, "question"))
}

pub(super) fn timeout(question: &Question) -> Duration {
    question.timeout.map_or(TIMEOUT_DEFAULT, Duration::from).min(TIMEOUT_MAX)
}

type Found = Option<(ApprovalId, QuestionStatus)>;

async fn find(gateway: &Gateway, task: TaskId, key: &str) -> Result<Found, Refusal> {
    let Some((id, place)) = task.step() else { return Ok(None) };
    let run = gateway.cluster.find_run(id).await?;
    let question = run.as_ref().and_then(|run| run.steps.get(usize::from(place))?.question(key));
    Ok(question.map(|(number, status)| (ApprovalId(id, place, Some(number)), status.clone())))
}

/// A question that an earlier run left unanswered is asked again.
async fn earlier_answer(gateway: &Gateway, task: &str, key: &str) -> Result<Found, Refusal> {
    let Ok(task) = task.parse::<TaskId>() else { return Ok(None) };
    Ok(find(gateway, task, key).await?.filter(|(_, status)| matches!(status, QuestionStatus::Answered(_))))
}

fn reply(id: ApprovalId, status: &QuestionStatus) -> Answered {
    let answer = match status {
        QuestionStatus::Answered(answer) => Some(answer.as_str()),
        QuestionStatus::Expired => Some(QuestionStatus::EXPIRED_ANSWER),
        QuestionStatus::Open(_) | QuestionStatus::Withdrawn => None,
    };
    let answer = answer.map(serde_json::from_str::<QuestionAnswer>).transpose().map_err(|error| {
        Refusal::new(codes::INVALID_TRANSITION, format!("the answer to {id} cannot be read: {error}"))
    })?;
    Ok(Reply::json(&QuestionAsked::new(id.to_string(), answer)))
}
