//! Holds a whole conversation with an ACP agent whose output is given, and checks the worker's side of it. The step
//! allows only edits. No program starts, and no file is touched.

use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use orc_client::{TaskCtx, TaskError};
use orc_internal::json_text;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::connection::{Connection, Failure};
use super::progress::Progress;
use super::{MESSAGE_BYTES_MAX, SESSION_ID_BYTES_MAX, converse};
use crate::agent::account::Account;
use crate::agent::answer::Answer;
use crate::agent::attempt::{Attempt, Environment};
use crate::agent::checkpoints::{Checkpoints, Wanted};
use crate::agent::providers::Agents;
use crate::agent::request::Request;
use crate::agent::transcript::Transcript;
use crate::place::Place;
use crate::process::{Folder, dialogue_lines};
use crate::setup::StepSetup;
use crate::workdir::AttemptDir;

const WORKDIR: &str = "/job";
const PROVIDER: &str = "acp";
const PROMPT: &str = "Fix the build";

static AGENTS: LazyLock<Agents> = LazyLock::new(|| Agents::default().with_acp(PROVIDER, Vec::new()));
static FOLDER: LazyLock<Folder> = LazyLock::new(Folder::absent);

struct Exchange {
    /// The worker's messages.
    sent: Vec<Value>,
    outcome: Result<(), Failure>,
    /// Why the step fails even if the agent ends its turn.
    failure: Option<TaskError>,
    answer: Answer,
}

/// Reads the bytes as the output of an agent.
pub(crate) fn acp_messages(bytes: &[u8]) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    let order = json!({ "taskId": "task_1", "token": 17, "attempt": 1, "attemptsMax": 1, "action": "agent" });
    let (ctx, _stop) = TaskCtx::detached(serde_json::from_str(&order.to_string()).expect("an order"));
    let lines = runtime.block_on(dialogue_lines(&ctx, bytes, usize::MAX));
    assert_eq!(runtime.block_on(dialogue_lines(&ctx, bytes, 3)), lines, "the chunks have changed the lines");

    let exchange = runtime.block_on(exchange(&ctx, &lines));
    let received = Vec::from_iter(lines.iter().filter_map(|line| json_text::parse(line).ok()));
    check_messages(&received, &exchange);
    let has_ended_turn = received.iter().any(|message| message["result"]["stopReason"] == "end_turn");
    assert!(has_ended_turn || exchange.outcome.is_err(), "unfinished work counts as a success");
    assert!(exchange.failure.is_none_or(|error| error.message.len() <= MESSAGE_BYTES_MAX + 128));
    let output = exchange.answer.to_text_output().expect("every answer fits into a result");
    assert!(output["agent"]["sessionId"].as_str().is_none_or(|id| id.len() <= SESSION_ID_BYTES_MAX));
}

async fn exchange(ctx: &TaskCtx, lines: &[String]) -> Exchange {
    let request = json!({ "prompt": PROMPT, "model": "a-model", "allowedTools": ["edit"] });
    let request: Request = serde_json::from_str(&request.to_string()).expect("a request");
    let (workdir, dir) = (&AGENTS.workdir, AttemptDir::inside(PathBuf::from(WORKDIR), None));
    let mut setup = StepSetup::default();
    let wanted = Wanted { session: None, provider: PROVIDER, prompt: PROMPT, is_stored: false };
    let checkpoints =
        Checkpoints::open(ctx, workdir, &dir, &mut setup, wanted).await.expect("nothing is loaded");
    // The agent's capabilities then decide between `session/load` and `session/new`.
    checkpoints.set_acp_session("earlier");
    let account = Account::open(ctx, false).await.expect("the step has no budget");
    let attempt = Attempt {
        ctx,
        request: &request,
        provider: AGENTS.find(PROVIDER).expect("the provider was added"),
        place: Place { ctx, workdir, setup: &setup, dir: &dir, folder: &FOLDER, path_front: "" },
        account: &account,
        checkpoints: &checkpoints,
        environment: Environment { variables: Vec::new(), credentials: Vec::new(), models: None },
        transcript: Transcript::new(ctx, &[]),
        notes: Arc::default(),
        is_waiting: false.into(),
        saving: ().into(),
        begun_at: Instant::now(),
    };
    let (sender, receiver) = mpsc::channel(lines.len() + 1);
    for line in lines {
        sender.try_send(line.clone()).expect("the channel has room");
    }
    drop(sender);
    let mut progress = Progress::new(&attempt).expect("`edit` is a kind of call");
    let mut stdin = Vec::<u8>::new();
    let outcome = converse(Connection::new(&mut stdin, receiver, &mut progress), &attempt, PROMPT).await;
    let stdin = String::from_utf8(stdin).expect("the worker writes text");
    let sent = stdin.lines().map(|line| json_text::parse(line).expect("each line is a message")).collect();
    let failure = progress.failure();
    Exchange { sent, outcome, failure, answer: progress.into_answer() }
}

/// The worker numbers its own requests, and answers each request of the agent once and in order.
fn check_messages(received: &[Value], exchange: &Exchange) {
    assert!(exchange.sent.iter().all(|message| message["jsonrpc"] == "2.0"));
    let (calls, replies): (Vec<&Value>, Vec<&Value>) =
        exchange.sent.iter().partition(|message| is_request(message));
    assert!(calls.iter().zip(1_u64..).all(|(call, id)| call["id"] == id), "{calls:?}");
    let requests = Vec::from_iter(received.iter().filter(|message| is_request(message)));
    assert!(replies.len() <= requests.len(), "{replies:?}");
    if matches!(exchange.outcome, Err(Failure::Closed)) {
        assert_eq!(replies.len(), requests.len(), "a request has no answer");
    }
    for (request, reply) in requests.into_iter().zip(replies) {
        assert_eq!(reply["id"], echoed(&request["id"]));
        if let Some(selected) = reply["result"]["outcome"].get("optionId") {
            check_permission(&request["params"], selected);
        }
    }
}

fn is_request(message: &Value) -> bool {
    message["method"].is_string() && message.get("id").is_some()
}

/// A permission is valid for one call, which is an edit inside the working directory.
fn check_permission(request: &Value, selected: &Value) {
    let is_selected = |kind: &str| {
        let mut options = request["options"].as_array().into_iter().flatten();
        options.any(|option| option["kind"] == kind && echoed(&option["optionId"]) == *selected)
    };
    if is_selected("reject_once") {
        return;
    }
    assert!(is_selected("allow_once"), "{request}");
    // An earlier update may have brought the fields that the request lacks.
    let call = &request["toolCall"];
    assert!(call["kind"].is_null() || call["kind"] == "edit", "{request}");
    let parts = [&call["locations"], &call["content"]].into_iter().filter_map(Value::as_array).flatten();
    for path in parts.filter_map(|part| part["path"].as_str()) {
        assert!(!path.starts_with('/') || Path::new(path).starts_with(WORKDIR), "{path}");
        assert!(path.split('/').all(|name| name != ".."), "{path}");
    }
}

/// Writing and parsing a float can change its last digit.
fn echoed(value: &Value) -> Value {
    json_text::parse(value.to_string()).expect("a value is JSON")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::context;

    const DENIED_COMMAND: &str = include_str!("../../../../tests/fuzz/corpus/acp/denied_command");
    const ALLOWED_EDIT: &str = include_str!("../../../../tests/fuzz/corpus/acp/allowed_edit");

    async fn replay(output: &str) -> Exchange {
        let (ctx, _stop) = context();
        exchange(&ctx, &Vec::from_iter(output.lines().map(str::to_owned))).await
    }

    #[tokio::test]
    async fn an_allowed_edit_ends_with_the_last_message() {
        let exchange = replay(ALLOWED_EDIT).await;
        assert!(exchange.outcome.is_ok() && exchange.failure.is_none());
        assert_eq!(exchange.answer.to_text_output().unwrap()["text"], "Fixed ✓");
    }

    #[tokio::test]
    async fn an_agent_that_demands_a_login_gets_only_the_one_with_a_key() {
        let output = r#"{"id":1,"result":{"protocolVersion":1,"authMethods":[{"id":"chat-gpt"},{"id":"api-key"}]}}
            {"id":2,"error":{"code":-32000,"message":"Authentication required"}}
            {"id":3,"result":{}}
            {"id":4,"result":{"sessionId":"one"}}
            {"id":5,"result":{}}
            {"id":6,"result":{"stopReason":"end_turn"}}"#;
        let exchange = replay(output).await;
        assert!(exchange.outcome.is_ok());
        assert_eq!(exchange.sent[2]["method"], "authenticate");
        assert_eq!(exchange.sent[2]["params"]["methodId"], "api-key");
        let exchange = replay(&output.replace("api-key", "browser")).await;
        assert!(matches!(exchange.outcome, Err(Failure::Login(_))) && exchange.sent.len() == 2);
    }

    #[tokio::test]
    async fn codex_fails_if_its_answer_is_an_error() {
        let output = r#"{"id":1,"result":{"protocolVersion":1}}
            {"id":2,"result":{"sessionId":"one"}}
            {"id":3,"result":{}}
            {"method":"session/update","params":{"update":{"sessionUpdate":"session_info_update","_meta":META}}}
            {"method":"session/update","params":{"update":{"sessionUpdate":"agent_message_chunk","content":{"text":"No"}}}}
            {"id":4,"result":{"stopReason":"end_turn"}}"#;
        for (status, expected) in [("systemError", Some("AGENT_FAILED")), ("idle", None)] {
            let meta = json!({ "codex": { "threadStatus": { "type": status } } });
            let exchange = replay(&output.replace("META", &meta.to_string())).await;
            assert!(exchange.outcome.is_ok());
            assert_eq!(exchange.failure.as_ref().map(|error| error.code.as_str()), expected);
        }
    }

    #[tokio::test]
    async fn a_denial_quotes_a_limited_part_of_the_kind_of_call() {
        let output = DENIED_COMMAND.replace("execute", &"x".repeat(100_000));
        let error = replay(&output).await.failure.unwrap();
        assert_eq!(error.code, "AGENT_DENIED");
        assert!(error.message.len() < 2 * MESSAGE_BYTES_MAX, "{}", error.message.len());
    }

    #[tokio::test]
    async fn a_message_with_the_reserved_key_is_invalid() {
        let exchange =
            replay(r#"{"jsonrpc":"2.0","id":1,"result":{"$serde_json::private::RawValue":"1"}}"#).await;
        assert!(matches!(exchange.outcome, Err(Failure::Agent(message)) if message.contains("is invalid")));
    }
}
