//! Speaks the control protocol of Claude Code over its standard input: the worker sends the prompt, reads the
//! running cost, and answers questions and requests for permissions.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use orc_client::TaskError;
use orc_client::wire::questions::Question;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::process::ChildStdin;
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, timeout};

use super::account::BUDGET_UNSUPPORTED;
use super::attempt::Attempt;
use crate::process::Program;

const COST_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum number of subagents that are tracked, and of requests that wait.
const OPEN_MAX: usize = 1024;
/// How long an interrupted agent may take to print its result, and then to exit.
const INTERRUPT_GRACE: Duration = Duration::from_secs(10);
const QUESTION_TOOL: &str = "AskUserQuestion";
const NO_ATTACHMENTS: [(&str, &str); 2] =
    [("CLAUDE_CODE_DISABLE_ATTACHMENTS", "1"), ("ENABLE_TOOL_SEARCH", "false")];

/// The state of one process, as far as its output tells it.
#[derive(Default)]
pub(super) struct Control {
    /// Newer versions begin a continued session with the cost of the earlier one.
    pub(super) start_usd: f64,
    /// The ids of the calls about which a person was asked.
    pub(super) asked: BTreeSet<String>,
    /// Why the worker has stopped the agent.
    pub(super) failure: Option<TaskError>,
    /// The unread reply to a request for the cost.
    cost_reply: Option<String>,
    requests: VecDeque<Value>,
    subagents: BTreeSet<String>,
    /// After its last `result` message, Claude Code waits for the end of its input.
    is_done: bool,
}

impl Control {
    pub(super) fn observe(&mut self, message: &Value) {
        match message["type"].as_str() {
            Some("control_response") if message["response"]["request_id"] != "stop" => {
                self.cost_reply = Some(crate::text(message["response"]["response"]["text"].clone()));
            }
            Some("control_request") if self.requests.len() < OPEN_MAX => {
                self.requests.push_back(message.clone())
            }
            Some("control_request") => self.fail("it has too many open requests"),
            Some("control_cancel_request") => {
                self.requests.retain(|request| request["request_id"] != message["request_id"]);
            }
            // After a success, another result follows when the subagents have ended.
            Some("result") => self.is_done |= self.subagents.is_empty() || message["is_error"] == true,
            Some("system") => self.observe_subagent(message),
            _ => {}
        }
    }

    /// Takes a line that is no JSON. The agent would wait forever for the reply to a request that was cut.
    pub(super) fn observe_text(&mut self, line: &str) {
        if line.starts_with(r#"{"type":"control_request""#) {
            self.fail("it has asked about a call of more than 1 MiB");
        }
    }

    fn observe_subagent(&mut self, message: &Value) {
        let Some(id) = message["task_id"].as_str() else { return };
        let spends = matches!(message["task_type"].as_str(), Some("local_agent" | "local_workflow"));
        let has_ended =
            matches!(message["patch"]["status"].as_str(), Some("completed" | "failed" | "killed"));
        if message["subtype"] == "task_started" && spends && self.subagents.len() < OPEN_MAX {
            self.subagents.insert(id.to_owned());
        } else if message["subtype"] == "task_notification" || has_ended {
            self.subagents.remove(id);
        }
    }

    fn fail(&mut self, why: &str) {
        self.failure = Some(TaskError::new("AGENT_FAILED", format!("the agent was stopped, because {why}")));
        self.is_done = true;
    }
}

/// Prepares a process for `prompt`, and returns whether it needs [`converse`]. Other processes read the prompt
/// as plain text.
pub(super) fn configure(program: &mut Program, attempt: &Attempt<'_>, prompt: &str) -> bool {
    // The leader guards the step's own prompt. An `@PATH` in an answer or in a check's output must stay text too.
    if prompt.strip_prefix(&attempt.request.full_prompt()).unwrap_or(prompt).contains('@') {
        program.env.extend(NO_ATTACHMENTS.map(|(name, value)| (name.into(), value.into())));
    }
    // A project may turn on Claude Code's own sandbox, which cannot start inside the worker's.
    if attempt.place.setup.sandbox.is_some() {
        program.argv.extend(["--settings".into(), r#"{"sandbox":{"enabled":false}}"#.into()]);
    }
    let is_metered = !attempt.is_proxied();
    let left_usd = attempt.account.left_usd().filter(|_| is_metered);
    if let Some(usd) = left_usd {
        program.argv.extend(["--max-budget-usd".into(), format!("{usd:.6}").into()]);
    }
    // With a plain prompt, Claude Code waits only 3 s for it, and tells its cost only at the end. That form remains
    // for the steps whose wrapper scripts may rely on it.
    let is_dialogue = needs_dialogue(attempt) || attempt.place.is_binary(program);
    if is_dialogue {
        program.argv.extend(["--input-format".into(), "stream-json".into()]);
    }
    // Claude Code prints its cost after SIGINT, but not after SIGTERM.
    program.is_interrupted_first = is_metered && left_usd.is_none();
    is_dialogue
}

fn needs_dialogue(attempt: &Attempt<'_>) -> bool {
    attempt.request.needs_checkpoints() || attempt.is_proxied() || attempt.account.left_usd().is_some()
}

/// Sends the prompt, and serves the agent until it is done. An error stops the agent.
pub(super) async fn converse(
    stdin: ChildStdin,
    attempt: &Attempt<'_>,
    control: &watch::Sender<Control>,
    prompt: &str,
) -> Result<(), TaskError> {
    let dialogue = Dialogue { stdin: Mutex::new(stdin), attempt, control };
    tokio::select! {
        biased;
        () = dialogue.until(|control| control.is_done) => {}
        served = dialogue.serve(prompt) => served?,
    }
    drop(dialogue);
    let Some(failure) = control.borrow().failure.clone() else { return Ok(()) };
    // The agent writes the end of its conversation as it exits.
    sleep(INTERRUPT_GRACE).await;
    Err(failure)
}

struct Dialogue<'a> {
    stdin: Mutex<ChildStdin>,
    attempt: &'a Attempt<'a>,
    control: &'a watch::Sender<Control>,
}

impl Dialogue<'_> {
    async fn serve(&self, prompt: &str) -> Result<(), TaskError> {
        let is_metered = !self.attempt.is_proxied();
        // Asking first ensures that a program which cannot tell its cost spends nothing.
        let start_usd = if is_metered && needs_dialogue(self.attempt) { self.cost().await? } else { 0.0 };
        self.control.send_modify(|control| control.start_usd = start_usd);
        self.send(json!({ "type": "user", "message": { "role": "user", "content": prompt } })).await;
        tokio::select! {
            metered = self.meter(start_usd), if is_metered => metered,
            error = self.attempt.account.watch(), if is_metered => Err(error),
            () = self.answer_requests() => Ok(()),
        }
    }

    async fn meter(&self, start_usd: f64) -> Result<(), TaskError> {
        let account = &self.attempt.account;
        let earlier_usd = account.cost_usd().unwrap_or_default();
        loop {
            account.set_cost(earlier_usd + self.cost().await? - start_usd);
            sleep(COST_INTERVAL).await;
        }
    }

    /// The cost of the session.
    async fn cost(&self) -> Result<f64, TaskError> {
        self.control.send_modify(|control| control.cost_reply = None);
        let request = json!({ "subtype": "get_session_cost" });
        self.send(json!({ "type": "control_request", "request_id": "cost", "request": request })).await;
        self.until(|control| control.cost_reply.is_some()).await;
        let usd = self.control.borrow().cost_reply.as_deref().and_then(cost_in);
        usd.or(self.attempt.account.left_usd().is_none().then_some(0.0)).ok_or_else(|| {
            let message = "the step has a budget, but this version of Claude Code does not tell its cost: \
                           install a version that the guide to Claude Code names";
            TaskError::permanent(BUDGET_UNSUPPORTED, message)
        })
    }

    /// Answers one request at a time. Returns only after it has interrupted the agent.
    async fn answer_requests(&self) {
        let failure = loop {
            self.until(|control| !control.requests.is_empty()).await;
            let mut next = None;
            self.control.send_modify(|control| next = control.requests.pop_front());
            let Some(message) = next else { continue };
            let (id, request) = (&message["request_id"], &message["request"]);
            let response = if request["subtype"] == "can_use_tool"
                && self.attempt.request.serves_permissions()
            {
                match Box::pin(self.decide(request)).await {
                    Ok(decision) => json!({ "subtype": "success", "request_id": id, "response": decision }),
                    Err(error) => break error,
                }
            } else {
                json!({ "subtype": "error", "request_id": id, "error": "the worker does not serve this request" })
            };
            self.send(json!({ "type": "control_response", "response": response })).await;
        };
        self.control.send_modify(|control| control.failure = Some(failure));
        // A denial would stop only a subagent, and its parent would send another paid request.
        let request = json!({ "subtype": "interrupt" });
        self.send(json!({ "type": "control_request", "request_id": "stop", "request": request })).await;
        timeout(INTERRUPT_GRACE, self.until(|control| control.is_done)).await.ok();
    }

    async fn decide(&self, request: &Value) -> Result<Value, TaskError> {
        let (tool, input) = (request["tool_name"].as_str().unwrap_or("a tool"), &request["input"]);
        // An empty update keeps the original input. The worker's copy lacks its secrets.
        let allow = json!({ "behavior": "allow", "updatedInput": {} });
        if tool != QUESTION_TOOL && self.attempt.request.allows_every_call(tool) {
            return Ok(allow);
        }
        if self.attempt.request.ask.is_none() {
            return Ok(json!({ "behavior": "deny", "message": "The step does not allow this call." }));
        }
        let id = request["tool_use_id"].as_str().map(str::to_owned);
        self.control.send_modify(|control| control.asked.extend(id));
        if let Some(asked) = input["questions"].as_array().filter(|_| tool == QUESTION_TOOL) {
            let questions = Vec::from_iter(asked.iter().map(question));
            let answers = self.attempt.answers(questions).await?;
            let mut input = input.clone();
            input["answers"] =
                asked.iter().map(|one| crate::text(one["question"].clone())).zip(answers).collect();
            return Ok(json!({ "behavior": "allow", "updatedInput": input }));
        }
        Ok(match self.attempt.permit(tool, input).await? {
            Ok(()) => allow,
            Err(message) => json!({ "behavior": "deny", "message": message }),
        })
    }

    async fn until(&self, condition: fn(&Control) -> bool) {
        self.control.subscribe().wait_for(condition).await.ok();
    }

    async fn send(&self, message: Value) {
        let line = format!("{message}\n");
        // Writing fails only if the program has ended, and its exit status explains that better.
        self.stdin.lock().await.write_all(line.as_bytes()).await.ok();
    }
}

fn question(asked: &Value) -> Question {
    let mut question = Question::new(crate::random_name(), crate::text(asked["question"].clone()));
    for option in asked["options"].as_array().into_iter().flatten() {
        let [label, description] = ["label", "description"].map(|field| crate::text(option[field].clone()));
        question.prompt += &format!("\n- {label}: {description}");
        question.options.push(label);
    }
    question
}

/// The first line of a session's summary has the cost. Its label differs between versions.
fn cost_in(summary: &str) -> Option<f64> {
    summary.lines().next()?.split_whitespace().find_map(|word| word.strip_prefix('$')?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cost_is_read_from_the_summary_of_the_session() {
        for (summary, expected) in [
            ("Total cost:     $0.0600\nTotal duration (API):  0s", Some(0.06)),
            ("Estimated cost: $12.50 (inexact)", Some(12.5)),
            ("Total cost: unknown\nOne model: $1", None),
            ("", None),
        ] {
            assert_eq!(cost_in(summary), expected, "{summary}");
        }
    }
}
