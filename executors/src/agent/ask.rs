//! Asks people for an answer, a permission or more money. The open questions are part of the checkpoint, so the
//! task can give up its worker while it waits.

use std::sync::atomic::Ordering;
use std::time::Duration;

use orc_client::TaskError;
use orc_client::wire::Millis;
use orc_client::wire::questions::{Question, QuestionAnswer};
use orc_internal::transcript::Event;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::attempt::Attempt;
use crate::random_name;

/// How long a task keeps its slot while it waits, unless the worker has [`GRACE_VARIABLE`].
const GRACE: Duration = Duration::from_secs(60);
const GRACE_VARIABLE: &str = "ORC_ASK_GRACE_MS";
/// A person must see the whole call, and an approval has at most 64 KiB.
const QUESTION_BYTES_MAX: usize = 56 * 1024;

/// The field `ask` of a step.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Ask {
    timeout: Option<Millis>,
    approvers: Vec<String>,
    self_approval: Option<bool>,
}

/// The questions for one tool call, and their answers so far.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Pending {
    questions: Vec<Question>,
    answers: Vec<QuestionAnswer>,
    /// The call, if it waits for a permission.
    call: Option<Value>,
    /// The task that has asked last. A retry of the run has another one.
    task: String,
}

impl Attempt<'_> {
    /// Asks for the permission to make one call. The inner error is the refusal, worded for the agent.
    pub(super) async fn permit(&self, tool: &str, input: &Value) -> Result<Result<(), String>, TaskError> {
        let call = identity(tool, input);
        let is_granted = self.notes().grant.take_if(|grant| *grant == call).is_some();
        if !is_granted {
            let mut question = Question::new(random_name(), format!("Allow this call of {tool}?\n{input:#}"));
            question.kind = "permission".to_owned();
            let answers = self.ask(vec![question], Some(call)).await?;
            if let Some(refused) = answers.iter().find(|answer| !answer.approved) {
                return Ok(Err(refusal(refused)));
            }
        }
        // Otherwise, the attempt after a lost one would find the permission unused.
        self.save_required().await?;
        Ok(Ok(()))
    }

    /// Returns the text of the answer to each question.
    pub(super) async fn answers(&self, questions: Vec<Question>) -> Result<Vec<String>, TaskError> {
        Ok(self.ask(questions, None).await?.iter().map(answer_text).collect())
    }

    async fn ask(
        &self,
        questions: Vec<Question>,
        call: Option<Value>,
    ) -> Result<Vec<QuestionAnswer>, TaskError> {
        if questions.iter().any(|question| json!(question).to_string().len() > QUESTION_BYTES_MAX) {
            let mut refused = QuestionAnswer::default();
            refused.comment =
                Some(format!("A person can review at most {QUESTION_BYTES_MAX} bytes at once."));
            return Ok(vec![refused; questions.len()]);
        }
        let task = self.ctx.task_id().to_owned();
        let pending = Pending { questions, answers: Vec::new(), call, task };
        self.notes().pending = Some(pending.clone());
        self.is_waiting.store(true, Ordering::Relaxed);
        self.save_settled().await.ok();
        let answered = self.complete(pending).await;
        self.transcript.touch();
        self.is_waiting.store(false, Ordering::Relaxed);
        Ok(answered?.answers)
    }

    /// Gets the answers for which an earlier process was stopped, and makes them the agent's next message.
    pub(super) async fn resume_pending(&self) -> Result<(), TaskError> {
        let Some(pending) = self.notes().pending.clone() else { return Ok(()) };
        let Pending { questions, answers, call, .. } = self.complete(pending).await?;
        let mut message =
            "Your last tool call was interrupted only to wait for a person, who has now replied.".to_owned();
        for (question, answer) in questions.iter().zip(&answers) {
            let reply = match call {
                Some(_) if answer.approved => {
                    "Allowed once. Repeat the call with exactly this input.".to_owned()
                }
                Some(_) => refusal(answer),
                None => answer_text(answer),
            };
            message += &format!("\n\nQuestion: {}\nAnswer: {reply}", question.prompt);
        }
        let mut notes = self.notes();
        notes.message = Some(message + "\n\nContinue the task.");
        notes.grant = call.filter(|_| answers.iter().all(|answer| answer.approved));
        Ok(())
    }

    /// Asks the remaining questions one after another. After an error, the notes have the progress.
    async fn complete(&self, mut pending: Pending) -> Result<Pending, TaskError> {
        while let Some(question) = pending.questions.get_mut(pending.answers.len()) {
            let (mut asked, redaction) = (question.clone(), &self.transcript.redaction);
            redaction.masks().map_or(Ok(()), |masks| masks.check(None))?;
            for text in asked.options.iter_mut().chain([&mut asked.prompt]) {
                *text = redaction.without_masks(std::mem::take(text));
            }
            asked.earlier_task = Some(pending.task.clone()).filter(|task| task != self.ctx.task_id());
            let answer = self.wait_for(asked).await?;
            self.ctx.task_id().clone_into(&mut pending.task);
            if answer.timed_out {
                // With a new key, a retry of the run asks again.
                question.key = random_name();
                self.notes().pending = Some(pending);
                let message = "the agent's question was not answered in time: retry the run to ask again, or \
                               raise `ask.timeout`";
                return Err(TaskError::permanent("AGENT_UNANSWERED", message));
            }
            pending.answers.push(answer);
            self.notes().pending = Some(pending.clone());
        }
        self.notes().pending = None;
        Ok(pending)
    }

    /// Fails if a budget is used up, unless it has `onExceeded: ask` and a person raises it.
    pub(super) async fn ensure_budget(&self) -> Result<(), TaskError> {
        self.account.settle().await?;
        let mut last = None;
        while let Some(question) = self.account.question().filter(|question| last.as_ref() != Some(question))
        {
            // After a refusal, the budget is unchanged and so is its question.
            self.wait_for(question.clone()).await?;
            self.account.refresh().await?;
            last = Some(question);
        }
        self.account.exceeded().map_or(Ok(()), Err)
    }

    /// Returns the answer, or the error that parks the task.
    async fn wait_for(&self, mut question: Question) -> Result<QuestionAnswer, TaskError> {
        if let Some(ask) = &self.request.ask {
            question.approvers.clone_from(&ask.approvers);
            (question.timeout, question.self_approval) = (ask.timeout, ask.self_approval);
        }
        let answer = match Box::pin(self.ctx.ask_now(&question)).await? {
            Some(answer) => answer,
            None => {
                if let Some(pending) = &mut self.notes().pending {
                    self.ctx.task_id().clone_into(&mut pending.task);
                }
                self.transcript.record(Event::Question { text: question.prompt.clone() });
                self.transcript.store().await;
                // Parking would lose a temporary folder that is too large for a checkpoint.
                let limit = if self.checkpoints.keeps_folder() { grace() } else { Duration::MAX };
                timeout(limit, Box::pin(self.ctx.ask(&question))).await.map_err(|_| TaskError::parked())??
            }
        };
        if !answer.timed_out {
            let QuestionAnswer { approved, by, comment, .. } = answer.clone();
            self.transcript.record(Event::Answer { text: comment.unwrap_or_default(), approved, by });
        }
        Ok(answer)
    }
}

/// The parts of a call that a permission covers. A model may describe the same command in other words.
fn identity(tool: &str, input: &Value) -> Value {
    let mut input = input.clone();
    if let Some(fields) = input.as_object_mut().filter(|_| tool == "Bash") {
        fields.remove("description");
    }
    json!([tool, input])
}

fn answer_text(answer: &QuestionAnswer) -> String {
    let text = answer.comment.clone().or_else(|| answer.data.as_ref().map(Value::to_string));
    text.filter(|_| answer.approved).unwrap_or_else(|| refusal(answer))
}

fn refusal(answer: &QuestionAnswer) -> String {
    format!("This was refused. {}", answer.comment.as_deref().unwrap_or("Go on without it."))
}

fn grace() -> Duration {
    std::env::var(GRACE_VARIABLE).ok().and_then(|text| text.parse().ok()).map_or(GRACE, Duration::from_millis)
}
