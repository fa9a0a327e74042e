//! Proposes the task results that a component sends through its session. Several proposals can be pending
//! concurrently. For each result, the component receives "accepted", "refused" or "retry". While too many
//! proposals are pending, the session stops reading from the component.

use std::{sync::Arc, time::Duration};

use orc_api::{
    Ending, codes,
    session::{Accepted, Ack, Complete, Fail, Nack, NodeMessage, Refused, RetryResult, Settled},
};
use orc_domain::{
    AccessRejection, AttemptResult, Command, ComponentId, HeldAttempt, MessageCommand, MessageId, Outcome,
    Rejection, TaskId, Token, Unavailable,
};
use serde_json::value::RawValue;
use tokio::sync::{Semaphore, mpsc};

use crate::{
    Gateway,
    access::Caller,
    components::attempts::{Report, redacted_failure},
    http::problem::Refusal,
};

/// The maximum number of pending results of one session.
const IN_FLIGHT_MAX: usize = 256;

/// Proposes the results of one session.
pub struct Results {
    pub(super) gateway: Arc<Gateway>,
    pub(super) caller: Caller,
    component: ComponentId,
    answers: mpsc::Sender<NodeMessage>,
    permits: Arc<Semaphore>,
}

/// The attempt that a result belongs to, as the component identifies it.
struct AttemptRef {
    task_id: String,
    token: u64,
}

impl Results {
    pub fn new(
        gateway: Arc<Gateway>,
        caller: Caller,
        component: ComponentId,
        answers: mpsc::Sender<NodeMessage>,
    ) -> Results {
        Results { gateway, caller, component, answers, permits: Arc::new(Semaphore::new(IN_FLIGHT_MAX)) }
    }

    /// Completes an attempt. If the state cannot store the output, the attempt fails instead.
    pub async fn complete(&self, complete: Complete, vars: Option<&RawValue>, ending: Ending) {
        let Complete { task_id, token, output } = complete;
        let result = |report: Report<'_>| self.gateway.completed(report, output.get(), vars);
        self.propose(AttemptRef { task_id, token }, ending, result).await;
    }

    pub async fn fail(&self, fail: Fail, ending: Ending) {
        let Fail { task_id, token, error, retry_after, output } = fail;
        let retry_after = retry_after.map(Duration::from_millis);
        let output = output.as_deref().map(RawValue::get);
        let result = |report: Report<'_>| self.gateway.failed(report, &error, retry_after, output);
        self.propose(AttemptRef { task_id, token }, ending, result).await;
    }

    /// Ends an overdue standalone task, because its worker has stopped it without a result.
    pub async fn time_out(&self, HeldAttempt { task, token }: HeldAttempt) {
        if task.step().is_some() || self.gateway.cluster.task(&task).is_none_or(|task| task.overdue.is_none())
        {
            return;
        }
        let Ok(permit) = self.permits.clone().acquire_owned().await else { return };
        let command = Command::ExtendAttempt { task, token, time_left: Duration::ZERO };
        let (gateway, caller) = (self.gateway.clone(), self.caller.clone());
        tokio::spawn(async move {
            // If the proposal is lost, the worker's result ends the attempt a little later.
            let _ = gateway.propose_as(&caller, None, command).await;
            drop(permit);
        });
    }

    /// Acknowledges a durable message.
    pub async fn acknowledge(&self, ack: Ack) {
        let Ack { message_id, token } = ack;
        let command = |message| MessageCommand::Acknowledge { message, token: Token(token) };
        self.settle(Settled { message_id, token, stale: false }, command).await;
    }

    /// Returns a durable message to its queue.
    pub async fn give_back(&self, nack: Nack) {
        let Nack { message_id, token, error, retry_after } = nack;
        let why = redacted_failure(&self.gateway.secrets.redaction(None), &error);
        let retry_after = retry_after.map(Duration::from_millis);
        let command =
            |message| MessageCommand::Return { message, token: Token(token), failure: why, retry_after };
        self.settle(Settled { message_id, token, stale: false }, command).await;
    }

    /// Proposes the command that acknowledges or returns a durable message. The proposal is retried until the
    /// cluster decides on it or the session ends, so the component need not resend its request.
    async fn settle(&self, named: Settled, command: impl FnOnce(MessageId) -> MessageCommand) {
        let stale = Settled { stale: true, ..named.clone() };
        let Ok(message) = named.message_id.parse() else { return self.send_answer(stale.into()).await };
        let Ok(permit) = self.permits.clone().acquire_owned().await else { return };
        let command = self.gateway.attributed(&self.caller, Command::Message(command(message)));
        let (gateway, answers) = (self.gateway.clone(), self.answers.clone());
        tokio::spawn(async move {
            let Ok(proposer) = gateway.actors().map(|actors| actors.proposer.handle.clone()) else { return };
            let outcome = proposer.decide(command, || !answers.is_closed()).await;
            let Some(outcome) = outcome else { return };
            // If the cluster no longer knows the message, report success. The message may have been
            // acknowledged already, for example by an earlier proposal of this command. Otherwise, the
            // cluster has given up on delivery.
            let is_stale =
                matches!(outcome.result, Err(Rejection::StaleDelivery { .. } | Rejection::Access(_)));
            // If the session has ended, the component misses this answer. That is safe, because the cluster
            // redelivers any message that was not acknowledged.
            let _ = answers.send(if is_stale { stale } else { named }.into()).await;
            drop(permit);
        });
    }

    /// Waits until the number of pending results is below the limit, then proposes the result in the
    /// background. The component receives the answer later.
    async fn propose(
        &self,
        named: AttemptRef,
        ending: Ending,
        result: impl FnOnce(Report<'_>) -> AttemptResult,
    ) {
        let task = match named.task_id.parse::<TaskId>() {
            Ok(task) => task,
            Err(error) => {
                return self.send_answer(refused(named, codes::NOT_FOUND, &error.to_string())).await;
            }
        };
        let Ok(permit) = self.permits.clone().acquire_owned().await else { return };
        let report = Report { caller: &self.caller, task, token: Token(named.token), ending };
        let command = self.attributed(task, report.token, self.gateway.end_command(report, result(report)));
        let (gateway, answers) = (self.gateway.clone(), self.answers.clone());
        tokio::spawn(async move {
            let answer = gateway.result(named, command).await;
            // Sending fails if the session has ended. The component then resends the result in its next
            // session.
            let _ = answers.send(answer).await;
            drop(permit);
        });
    }

    /// Names the caller, so that the rules check the attempt's owner. The usual result is for an attempt of this
    /// session's component, and needs neither that check nor its bytes in the log.
    fn attributed(&self, task: TaskId, token: Token, command: Command) -> Command {
        let is_own = || {
            self.gateway.cluster.task(&task).is_some_and(|task| {
                task.assignment.as_ref().is_some_and(|to| to.token == token && to.component == self.component)
            })
        };
        if self.caller.is_anonymous() || is_own() {
            command
        } else {
            self.gateway.attributed(&self.caller, command)
        }
    }

    async fn send_answer(&self, answer: NodeMessage) {
        // Sending fails only if the session has ended.
        let _ = self.answers.send(answer).await;
    }
}

impl Gateway {
    async fn result(&self, named: AttemptRef, command: Command) -> NodeMessage {
        let proposer = match self.actors() {
            Ok(actors) => &actors.proposer,
            Err(_) => return retry(named, &Unavailable::ShuttingDown),
        };
        match proposer.propose(command).await {
            Ok(Outcome { result: Ok(_), .. }) => {
                NodeMessage::Accepted(Accepted { task_id: named.task_id, token: named.token })
            }
            // The worker keeps the result for a session with its next token.
            Ok(Outcome { result: Err(Rejection::Access(AccessRejection::CallerEnded)), .. }) => {
                retry(named, &Unavailable::Unknown)
            }
            Ok(Outcome { result: Err(rejection), .. }) => {
                let refusal = Refusal::from(rejection);
                refused(named, refusal.code(), refusal.detail())
            }
            Err(unavailable) => retry(named, &unavailable),
        }
    }
}

fn refused(named: AttemptRef, code: &str, detail: &str) -> NodeMessage {
    let AttemptRef { task_id, token } = named;
    NodeMessage::Refused(Refused { task_id, token, code: code.to_owned(), detail: detail.to_owned() })
}

fn retry(named: AttemptRef, unavailable: &Unavailable) -> NodeMessage {
    let pause = match unavailable {
        Unavailable::Overloaded { retry_after } => *retry_after,
        Unavailable::NoLeader | Unavailable::Unknown | Unavailable::ShuttingDown => {
            Duration::from_millis(200)
        }
    };
    let retry_after = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
    NodeMessage::Retry(RetryResult { task_id: named.task_id, token: named.token, retry_after })
}
