//! The HTTP calls of AgentAPI. Errors name the provider instead of the address, which may contain a password.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use orc_client::wire::Timestamp;
use orc_client::{TaskError, tls};
use orc_internal::json_text;
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, Response, StatusCode, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::sync::Mutex;

use crate::cut;

pub(super) const AGENT_FAILED: &str = "AGENT_FAILED";
const AGENT_UNREACHABLE: &str = "AGENT_UNREACHABLE";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The server answers no call while it waits for the agent to react to a prompt.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
const READ_TRIES: u32 = 4;
const READ_PAUSE: Duration = Duration::from_secs(1);
/// The limit for a whole conversation, and for one event.
pub(super) const BYTES_MAX: usize = 32 * 1024 * 1024;
const QUOTE_BYTES_MAX: usize = 300;

/// The error for an address that [`crate::Agents::with_agentapi`] cannot use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the address must begin with http:// or https://, such as http://localhost:3284")]
#[non_exhaustive]
pub struct InvalidAgentApiUrl;

pub(in crate::agent) struct Server {
    name: String,
    url: Url,
    http: Client,
    reservation: Arc<Mutex<()>>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Message {
    pub(super) id: u64,
    pub(super) role: Role,
    #[serde(alias = "message")]
    pub(super) content: String,
    pub(super) time: Timestamp,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Role {
    Agent,
    User,
}

/// What became of a prompt.
pub(super) enum Delivery {
    Accepted,
    /// The agent was working, so the server has not typed the prompt.
    Busy,
    /// The prompt may have reached the terminal. The text says why that is not known.
    Unknown(String),
}

impl Server {
    pub(in crate::agent) fn new(name: &str, url: &str) -> Result<Self, InvalidAgentApiUrl> {
        let url = Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let http = tls::http_builder().no_proxy().redirect(Policy::none()).connect_timeout(CONNECT_TIMEOUT);
        Ok(Self {
            name: name.to_owned(),
            url: url.ok_or(InvalidAgentApiUrl)?,
            http: http.build().expect("certificates are loaded only at the first handshake"),
            reservation: Arc::default(),
        })
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// The lock that lets the steps of this worker use the agent in the order of their arrival.
    pub(super) fn reservation(&self) -> Arc<Mutex<()>> {
        Arc::clone(&self.reservation)
    }

    /// Whether the agent waits for input.
    pub(super) async fn is_stable(&self) -> Result<bool, TaskError> {
        #[derive(Deserialize)]
        struct Status {
            status: String,
            transport: Option<String>,
        }
        let Status { status, transport } = self.read("status").await?;
        // With ACP, the server answers no call during a turn, and the Escape key would be another prompt.
        if transport.as_deref() == Some("acp") {
            return Err(self.unusable("uses ACP, which cannot be interrupted: remove --experimental-acp"));
        }
        Ok(status == "stable")
    }

    pub(super) async fn messages(&self) -> Result<Vec<Message>, TaskError> {
        #[derive(Deserialize)]
        struct Conversation {
            messages: Vec<Message>,
        }
        Ok(self.read::<Conversation>("messages").await?.messages)
    }

    pub(super) async fn send(&self, prompt: &str) -> Result<Delivery, TaskError> {
        let response = match self.post("user", prompt).send().await {
            Ok(response) if response.status().is_success() => return Ok(Delivery::Accepted),
            Ok(response) => response,
            Err(error) if error.is_connect() => return Err(self.unreachable(error)),
            Err(error) => return Ok(Delivery::Unknown(cause(error))),
        };
        if !response.status().is_server_error() {
            return Err(self.refusal(response).await);
        }
        // Only the text distinguishes a busy agent from a failure.
        let reason = self.reason(response).await;
        Ok(if reason.contains("waiting for user input") { Delivery::Busy } else { Delivery::Unknown(reason) })
    }

    pub(super) async fn press_escape(&self) -> Result<(), TaskError> {
        self.call(self.post("raw", "\u{1b}")).await.map(drop)
    }

    /// Opens the stream of events. It begins with all messages and with the stored errors.
    pub(super) async fn events(&self) -> Result<Response, TaskError> {
        let opened = tokio::time::timeout(CALL_TIMEOUT, self.call(self.http.get(self.url_of("events"))));
        opened.await.unwrap_or_else(|_| Err(self.error(AGENT_UNREACHABLE, "does not answer")))
    }

    /// Reads a resource, and outlasts a short outage.
    async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, TaskError> {
        let mut body = self.read_once(path).await;
        for _ in 1..READ_TRIES {
            if body.as_ref().is_err_and(|error| error.retryable) {
                tokio::time::sleep(READ_PAUSE).await;
                body = self.read_once(path).await;
            }
        }
        serde_json::from_slice(&body?).map_err(|error| {
            self.unusable(&format!("does not answer /{path} like AgentAPI ({error}): check its address"))
        })
    }

    async fn read_once(&self, path: &str) -> Result<Vec<u8>, TaskError> {
        let request = self.http.get(self.url_of(path)).timeout(CALL_TIMEOUT);
        self.body(self.call(request).await?).await
    }

    fn post(&self, kind: &str, content: &str) -> RequestBuilder {
        let body = json!({ "type": kind, "content": content });
        self.http.post(self.url_of("message")).json(&body).timeout(CALL_TIMEOUT)
    }

    fn url_of(&self, path: &str) -> Url {
        let mut url = self.url.clone();
        url.set_path(&format!("{}/{path}", self.url.path().trim_end_matches('/')));
        url
    }

    async fn call(&self, request: RequestBuilder) -> Result<Response, TaskError> {
        let response = request.send().await.map_err(|error| self.unreachable(error))?;
        if response.status().is_success() { Ok(response) } else { Err(self.refusal(response).await) }
    }

    async fn body(&self, mut response: Response) -> Result<Vec<u8>, TaskError> {
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|error| self.unreachable(error))? {
            body.extend_from_slice(&chunk);
            if body.len() > BYTES_MAX {
                return Err(self.unusable("has a conversation of more than 32 MiB: restart it"));
            }
        }
        Ok(body)
    }

    async fn refusal(&self, response: Response) -> TaskError {
        let status = response.status();
        let hint = match status {
            StatusCode::BAD_REQUEST => ". Is the host of its address in --allowed-hosts?",
            _ => "",
        };
        let reason = format!("answered {}{hint}", self.reason(response).await);
        if status.is_server_error() { self.error(AGENT_UNREACHABLE, &reason) } else { self.unusable(&reason) }
    }

    async fn reason(&self, response: Response) -> String {
        let status = response.status().as_u16();
        let body = self.body(response).await.unwrap_or_default();
        let problem = json_text::parse(&body).unwrap_or_default();
        let text = String::from_utf8_lossy(&body);
        let text = problem["errors"][0]["message"].as_str().unwrap_or(text.trim());
        format!("status {status}: {}", cut::head(text, QUOTE_BYTES_MAX))
    }

    fn unreachable(&self, error: reqwest::Error) -> TaskError {
        let what =
            format!("cannot be reached ({}). It exits when its agent does: start it again", cause(error));
        self.error(AGENT_UNREACHABLE, &what)
    }

    fn unusable(&self, what: &str) -> TaskError {
        TaskError { retryable: false, ..self.error(AGENT_FAILED, what) }
    }

    pub(super) fn error(&self, code: &str, what: &str) -> TaskError {
        TaskError::new(code, format!("the AgentAPI server {} {what}", self.name))
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Server").field("name", &self.name).finish_non_exhaustive()
    }
}

fn cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let mut cause: &dyn std::error::Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}
