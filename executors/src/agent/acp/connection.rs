//! JSON-RPC on an agent's standard input and output, with one message on each line.

use orc_client::TaskError;
use orc_internal::json_text;
use serde_json::{Value, json};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;

use super::progress::Progress;

const METHOD_NOT_FOUND: i32 = -32601;
const AUTHENTICATION_REQUIRED: i32 = -32000;

/// The reason why a conversation has ended early.
pub(super) enum Failure {
    /// The agent's output has ended.
    Closed,
    /// The agent has reported an error or broken the protocol.
    Agent(String),
    /// The agent opens no session without a login.
    Login(String),
    /// The worker has ended it, for example to park the task.
    Worker(TaskError),
}

impl From<TaskError> for Failure {
    fn from(error: TaskError) -> Self {
        Self::Worker(error)
    }
}

/// Dropping this value ends the agent's input.
pub(super) struct Connection<'p, 'a, W> {
    stdin: W,
    lines: mpsc::Receiver<String>,
    pub(super) progress: &'p mut Progress<'a>,
    last_id: u64,
}

impl<'p, 'a, W: AsyncWrite + Unpin> Connection<'p, 'a, W> {
    pub(super) fn new(stdin: W, lines: mpsc::Receiver<String>, progress: &'p mut Progress<'a>) -> Self {
        Self { stdin, lines, progress, last_id: 0 }
    }

    /// Sends a request, and serves the agent's messages until the answer arrives.
    pub(super) async fn call(&mut self, method: &str, parameters: Value) -> Result<Value, Failure> {
        self.last_id += 1;
        self.send(json!({ "id": self.last_id, "method": method, "params": parameters })).await;
        while let Some(line) = self.lines.recv().await {
            let mut message = json_text::parse(&line).unwrap_or_default();
            if message["method"].is_string() {
                self.serve(&message).await?;
            } else if message["id"] != self.last_id {
                self.skip(&line)?;
            } else if let Some(error) = message.get("error").filter(|error| !error.is_null()) {
                let text = error["message"].as_str().unwrap_or_default();
                let data = error.get("data").map(|data| format!(" {data}")).unwrap_or_default();
                let text = format!("the agent has failed in {method}: {text}{data}");
                let needs_login = error["code"] == AUTHENTICATION_REQUIRED && method != "session/prompt";
                return Err(if needs_login { Failure::Login(text) } else { Failure::Agent(text) });
            } else {
                return Ok(message["result"].take());
            }
        }
        Err(Failure::Closed)
    }

    /// Like [`Connection::call`], but logs in with the method `login` if the agent demands it.
    pub(super) async fn call_with_login(
        &mut self,
        method: &str,
        parameters: Value,
        login: Option<&str>,
    ) -> Result<Value, Failure> {
        let answer = self.call(method, parameters.clone()).await;
        match (answer, login) {
            (Err(Failure::Login(_)), Some(login)) => {
                self.call("authenticate", json!({ "methodId": login })).await?;
                self.call(method, parameters).await
            }
            (answer, _) => answer,
        }
    }

    async fn serve(&mut self, message: &Value) -> Result<(), TaskError> {
        let parameters = &message["params"];
        match (message["method"].as_str(), message.get("id")) {
            (Some("session/update"), None) => self.progress.update(&parameters["update"]),
            (Some("session/request_permission"), Some(id)) => match self.progress.decide(parameters).await {
                Ok(outcome) => self.send(json!({ "id": id, "result": { "outcome": outcome } })).await,
                Err(error) => {
                    // Otherwise, the agent would take the missing answer for a refusal, and work on.
                    let session = json!({ "sessionId": parameters["sessionId"] });
                    self.send(json!({ "method": "session/cancel", "params": session })).await;
                    self.send(json!({ "id": id, "result": { "outcome": { "outcome": "cancelled" } } })).await;
                    return Err(error);
                }
            },
            (_, Some(id)) => {
                let error = json!({ "code": METHOD_NOT_FOUND, "message": "Method not found" });
                self.send(json!({ "id": id, "error": error })).await;
            }
            (_, None) => {}
        }
        Ok(())
    }

    /// Records a line that is no message. After a lost request or answer, both sides would wait forever.
    fn skip(&self, line: &str) -> Result<(), Failure> {
        if line.starts_with('{') && line.contains(r#""jsonrpc""#) && !line.contains(r#""session/update""#) {
            return Err(Failure::Agent(format!(
                "a message of the agent is invalid or longer than 1 MiB: {line}"
            )));
        }
        self.progress.note(line);
        Ok(())
    }

    async fn send(&mut self, mut message: Value) {
        message["jsonrpc"] = "2.0".into();
        // If the agent has ended, its exit status explains more than this error.
        self.stdin.write_all(format!("{message}\n").as_bytes()).await.ok();
    }
}
