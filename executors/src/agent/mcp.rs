//! Notices that the MCP server of an allowed tool has not started. Claude Code would work without the tool and
//! report success.

use orc_client::TaskError;
use serde_json::Value;
use tokio::sync::watch;

use super::request::{Request, Setting};
use super::{stream, tools};

/// The MCP servers that a step needs. Clones share what they have observed.
#[derive(Clone)]
pub(super) struct McpServers {
    /// The allowed tools of these servers, as `SERVER__` or `SERVER__TOOL__`.
    tools: Vec<String>,
    failure: watch::Sender<Option<TaskError>>,
}

impl McpServers {
    pub(super) fn of(request: &Request) -> Self {
        let list = Setting::AllowedTools.of(request).unwrap_or_default();
        let tools = tools::rules(&list).filter_map(|rule| Some(format!("{}__", rule.strip_prefix("mcp__")?)));
        Self { tools: tools.collect(), failure: watch::Sender::new(None) }
    }

    /// Reads the states of the servers, if this line of the agent's output has them.
    pub(super) fn observe(&self, line: &str) {
        if self.tools.is_empty() {
            return;
        }
        let Some(message) = stream::message(line, "system").map(Value::Object) else { return };
        for server in message["mcp_servers"].as_array().into_iter().flatten() {
            if let Some(name) = server["name"].as_str().filter(|name| self.needs(name))
                && let Some(status @ ("failed" | "needs-auth")) = server["status"].as_str()
            {
                let message = format!(
                    "the MCP server `{name}` did not start ({status}): check it with `claude mcp list` on the \
                     worker, or remove its tools from `allowedTools`"
                );
                self.failure.send_replace(Some(TaskError::new("AGENT_FAILED", message)));
            }
        }
    }

    fn needs(&self, server: &str) -> bool {
        let prefix =
            server.replace(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-', "_") + "__";
        self.tools.iter().any(|tool| tool.starts_with(&prefix))
    }

    pub(super) fn failure(&self) -> Option<TaskError> {
        self.failure.borrow().clone()
    }

    /// Returns only when a server has failed.
    pub(super) async fn watch(&self) -> Result<(), TaskError> {
        self.failure.subscribe().wait_for(Option::is_some).await.ok();
        self.failure().map_or(Ok(()), Err)
    }
}
