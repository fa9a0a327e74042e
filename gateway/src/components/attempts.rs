//! Plain HTTP endpoints that complete an attempt, fail it, or send its heartbeat. The fencing token
//! identifies the attempt, so no session is needed.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc, time::Duration};

use orc_api::{
    AttemptClock, AttemptHeartbeat, AttemptPulse, CompleteAttemptWithVars, Ending, ErrorBody,
    FailAttemptLeaving, Raw, TaskChanged, TaskStatus, WaitFor, codes,
};
use orc_domain::{
    AttemptEnd, AttemptResult, Command, Failure, FailureReport, HeldAttempt, Json, NoVerdict, Rejection,
    Rules, Task, TaskId, Text, Token, Unfit, Wait,
};
use orc_internal::{json_text, redaction::End};
use orc_services::secrets::Redaction;
use orc_workflow::surrogates;
use serde_json::value::RawValue;

use crate::{
    Gateway,
    access::Caller,
    http::{
        access::Accepted,
        call::Call,
        json::nests_too_deep,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render,
    tasks::create::PAYLOAD_MAX,
};

/// A worker's estimate of the cluster time lags by the delay of a message.
const CLOCKS_DIFFER_MAX: Duration = Duration::from_millis(500);

/// `POST /tasks/{id}/complete`
pub async fn complete(gateway: Arc<Gateway>, call: Call) -> Answered {
    let task = call.task_id()?;
    let body: CompleteAttemptWithVars = call.json()?;
    let output = body.output.as_ref().map_or("null", |output| output.get());
    if output.len() > PAYLOAD_MAX {
        return Err(too_large());
    }
    if body.vars.is_some() {
        gateway.confirm_rules(Rules::V3).await?;
    }
    let report = Report { caller: &call.caller, task, token: Token(body.token), ending: call.added_query()? };
    let result = gateway.completed(report, output, body.vars.as_deref());
    let is_complete = matches!(result, AttemptResult::Completed { .. });
    let accepted = gateway.command(&call, gateway.end_command(report, result)).await?;
    gateway
        .changed(task, accepted, if is_complete { TaskStatus::Completed } else { TaskStatus::Failed })
        .await
}

/// `POST /tasks/{id}/fail`
pub async fn fail(gateway: Arc<Gateway>, call: Call) -> Answered {
    let task = call.task_id()?;
    let body: FailAttemptLeaving = call.json()?;
    let retry_after = body.retry_after.map(Into::into);
    let output = body.output.as_deref().map(RawValue::get);
    if output.is_some_and(|output| output.len() > PAYLOAD_MAX) {
        return Err(too_large());
    }
    if output.is_some() {
        gateway.confirm_rules(Rules::V1).await?;
    }
    let report = Report { caller: &call.caller, task, token: Token(body.token), ending: call.added_query()? };
    let result = gateway.failed(report, &body.error, retry_after, output);
    let accepted = gateway.command(&call, gateway.end_command(report, result)).await?;
    gateway.changed(task, accepted, TaskStatus::Failed).await
}

fn too_large() -> Refusal {
    let refusal = Refusal::new(codes::PAYLOAD_TOO_LARGE, format!("a result has at most {PAYLOAD_MAX} bytes"));
    refusal.hint("keep large data elsewhere and answer with a reference to it, or fail the attempt")
}

/// Converts a failure that a component reported, and removes secrets from it.
pub(crate) fn redacted_failure(redaction: &Redaction<'_>, error: &ErrorBody) -> Failure {
    // Retry policies compare codes, so only a secret of 8 bytes or more changes a code.
    let redacted = redaction.without_secrets(error.code.clone());
    let code = if redacted.replace('*', "").len() + 8 <= error.code.len() { &redacted } else { &error.code };
    failure(code, &redaction.text(error.message.clone()))
}

/// Text that is too long for the replicated state is truncated.
pub fn failure(code: &str, message: &str) -> Failure {
    let cut = |text: &str, most: usize| Text::from(&text[..text.floor_char_boundary(most)]);
    let code = if code.is_empty() { codes::TASK_FAILED } else { code };
    Failure { code: cut(code, 128), message: cut(message, 16 * 1024) }
}

/// `POST /tasks/{id}/heartbeat`: writes no log entry. The answer says whether the component should stop the
/// attempt.
pub async fn heartbeat(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.task_id()?;
    let body: AttemptHeartbeat = call.json()?;
    let token = Token(body.token);
    gateway.await_consistency(&call).await?;
    let stale = || Refusal::from(Rejection::StaleAttempt { task: id, token });
    let task = gateway.cluster.task(&id).filter(|task| task.is_current(token)).ok_or_else(stale)?;
    gateway.check_assignee(&call.caller, &task)?;
    if let Some(assignment) = &task.assignment
        && let Ok(actors) = gateway.actors()
    {
        let attempt = HeldAttempt { task: id, token };
        actors.coordinator.attempt_heartbeat(&assignment.component, attempt).await;
    }
    if let Some(time_left) = call.added_query::<AttemptClock>()?.time_left.map(Duration::from)
        && gateway.cluster.rules() >= Rules::V7
        && task
            .due_at()
            .is_some_and(|due| due + CLOCKS_DIFFER_MAX < gateway.cluster.now() + time_left.min(task.timeout))
    {
        gateway
            .propose_as(&call.caller, None, Command::ExtendAttempt { task: id, token, time_left })
            .await?
            .result?;
    }
    Ok(Reply::json(&pulse(&task)))
}

fn pulse(task: &Task) -> AttemptPulse {
    let deadline = task.assignment.as_ref().map(|assignment| render::time(assignment.deadline));
    AttemptPulse { cancel_requested: task.is_stopping(), deadline }
}

/// Checks that expressions will be able to parse a result or a reply. Raw JSON may contain values that the
/// parser rejects, such as `1e400`. The error is a message for the user.
pub fn readable(json: &str) -> Result<Cow<'_, str>, String> {
    if nests_too_deep(json.as_bytes()) {
        return Err("the result nests too deep".to_owned());
    }
    let json = surrogates::replace_lone(json);
    json_text::parse(json.as_bytes()).map_err(|error| format!("the result cannot be read: {error}"))?;
    Ok(json)
}

/// Checks the output or the variables of an attempt.
fn storable(json: &str) -> Result<Cow<'_, str>, String> {
    if json.len() > PAYLOAD_MAX {
        return Err(format!("the result is longer than {PAYLOAD_MAX} bytes"));
    }
    readable(json)
}

/// The parts of a worker's report that every result has.
#[derive(Clone, Copy)]
pub struct Report<'a> {
    pub caller: &'a Caller,
    pub task: TaskId,
    pub token: Token,
    pub ending: Ending,
}

fn no_verdict(ending: Ending) -> Option<NoVerdict> {
    Some(match (ending.wait, ending.unfit) {
        (Some(WaitFor::Answer), _) => NoVerdict::Wait(Wait::Answer),
        (Some(WaitFor::Time), _) => NoVerdict::Wait(Wait::Time),
        (Some(WaitFor::Wake), _) => NoVerdict::Wait(Wait::Wake),
        (_, Some(orc_api::Unfit::BeforeStart)) => NoVerdict::Unfit(Unfit::BeforeStart),
        (_, Some(orc_api::Unfit::Halfway)) => NoVerdict::Unfit(Unfit::Halfway),
        (_, Some(orc_api::Unfit::FolderLost)) => NoVerdict::Unfit(Unfit::FolderLost),
        (_, Some(orc_api::Unfit::Code)) => NoVerdict::Unfit(Unfit::Code),
        _ => return None,
    })
}

impl Gateway {
    /// The command for a result. Rules before version 7 ignore the report's `ending`.
    pub fn end_command(
        &self,
        Report { task, token, ending, .. }: Report<'_>,
        result: AttemptResult,
    ) -> Command {
        let rules = self.cluster.rules();
        match result {
            AttemptResult::Completed { output, vars } if rules < Rules::V7 && vars.is_empty() => {
                Command::CompleteTask { task, token, output }
            }
            AttemptResult::Completed { output, vars } if rules < Rules::V7 => {
                Command::CompleteTaskWithVars { task, token, output, vars }
            }
            AttemptResult::Failed(FailureReport {
                failure,
                is_retryable: retryable,
                retry_after,
                output,
                ..
            }) if rules < Rules::V7 => match output.filter(|_| rules >= Rules::V1) {
                Some(output) => {
                    Command::FailTaskWithOutput { task, token, failure, retryable, retry_after, output }
                }
                None => Command::FailTask { task, token, failure, retryable, retry_after },
            },
            result => {
                Command::EndAttempt(Box::new(AttemptEnd { task, token, result, was_in_time: ending.in_time }))
            }
        }
    }

    /// The result of a completed attempt. If the output cannot be stored, the attempt fails instead.
    pub fn completed(&self, report: Report<'_>, output: &str, vars: Option<&RawValue>) -> AttemptResult {
        let Report { caller, task, token, .. } = report;
        let mut redaction = self.secrets.redaction(Some(task));
        let result = storable(output)
            .map(|output| redaction.output(&output, End::Complete))
            .and_then(|output| Ok((output, self.storable_vars(task, vars, &mut redaction)?)));
        self.log_notices(caller, task, token, redaction.notices);
        match result {
            Ok((output, vars)) => AttemptResult::Completed { output, vars },
            Err(message) => {
                AttemptResult::Failed(FailureReport::permanent(failure(codes::INVALID_OUTPUT, &message)))
            }
        }
    }

    /// Checks the variables that an attempt sets, and removes secrets from their names and values.
    fn storable_vars(
        &self,
        task: TaskId,
        vars: Option<&RawValue>,
        redaction: &mut Redaction<'_>,
    ) -> Result<Vec<(Text, Json)>, String> {
        let Some(vars) = vars else { return Ok(Vec::new()) };
        let vars = storable(vars.get()).map_err(|reason| format!("in `vars`, {reason}"))?;
        let vars = redaction.result(&vars, "variable");
        let vars: BTreeMap<String, Raw> =
            serde_json::from_str(vars.as_str()).map_err(|_| "`vars` must be a JSON object")?;
        if !vars.is_empty() && task.step().is_none() {
            return Err("the task belongs to no run, so it cannot set variables".to_owned());
        }
        if !vars.is_empty() && self.cluster.rules() < Rules::V3 {
            return Err("variables need newer rules: run `orc cluster upgrade`".to_owned());
        }
        let run = task.step().and_then(|(run, _)| self.cluster.run(&run));
        let definition = run.and_then(|run| self.cluster.definition(&run.definition));
        let declared = || definition.iter().flat_map(|found| &found.options.vars).map(|(name, _)| &**name);
        // The attempt's error quotes an undeclared name, and errors hide more secrets than results do.
        let hidden =
            |name: String| if declared().any(|known| known == name) { name } else { redaction.text(name) };
        Ok(vars.into_iter().map(|(name, value)| (hidden(name).into(), value.get().into())).collect())
    }

    /// The result of a failed attempt. The attempt's output is included if it is within the limits.
    pub fn failed(
        &self,
        Report { caller, task, token, ending }: Report<'_>,
        error: &ErrorBody,
        retry_after: Option<Duration>,
        output: Option<&str>,
    ) -> AttemptResult {
        let mut redaction = self.secrets.redaction(Some(task));
        let failure = redacted_failure(&redaction, error);
        match ending.wait.filter(|_| self.cluster.rules() >= Rules::V7) {
            Some(WaitFor::Journal) => return AttemptResult::Parked { seen: ending.seen.unwrap_or(0) },
            Some(WaitFor::Resume) => return AttemptResult::Diverged(failure),
            _ => {}
        }
        let is_retryable = error.retryable.unwrap_or(true);
        let output = output.and_then(|output| Some(redaction.output(&storable(output).ok()?, End::Open)));
        self.log_notices(caller, task, token, redaction.notices);
        AttemptResult::Failed(FailureReport {
            failure,
            is_retryable,
            retry_after,
            output,
            no_verdict: no_verdict(ending),
        })
    }

    /// Waits until a task's result has been applied, then answers with the task's status. If the task has
    /// already been deleted, the answer contains the status that the component reported.
    async fn changed(&self, id: TaskId, accepted: Accepted, reported: TaskStatus) -> Answered {
        self.cluster.wait_applied(accepted.rev).await?;
        let status = match self.cluster.find_task(id).await? {
            Some(task) => render::task_status(task.status),
            None => reported,
        };
        let changed = TaskChanged { id: id.to_string(), status };
        Ok(Reply::json(&changed).rev(accepted.rev).replayed(accepted.replayed))
    }
}
