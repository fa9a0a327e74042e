//! The agents that a worker can run: each has a name and a command.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::sync::Arc;

use orc_client::TaskError;

use super::agentapi::{InvalidAgentApiUrl, Server};
use super::request::{Request, Setting};
use super::tools;
use crate::Workdir;

/// The name of the agent that is used if the payload has no `provider`.
pub(super) const CLAUDE_CODE: &str = "claude-code";

/// The coding agents that [`crate::agent_handler`] can run, by name. The default contains only `claude-code`,
/// which runs `claude -p --output-format stream-json --verbose` with the prompt on its standard input.
#[derive(Clone, Debug)]
pub struct Agents {
    providers: BTreeMap<String, Provider>,
    /// The providers that are AgentAPI servers. No name is in both maps.
    pub(super) servers: BTreeMap<String, Arc<Server>>,
    pub(super) workdir: Workdir,
}

impl Default for Agents {
    fn default() -> Self {
        let providers = BTreeMap::from([(CLAUDE_CODE.to_owned(), Provider::claude_code())]);
        Self { providers, servers: BTreeMap::new(), workdir: Workdir::default() }
    }
}

impl Agents {
    /// Adds an agent, replacing any agent with the same name. `command` is a program and its arguments. The
    /// program receives the task's settings as environment variables and the prompt on its standard input
    /// (see [`crate::agent_handler`]).
    #[must_use]
    pub fn with(self, name: impl Into<String>, command: Vec<String>) -> Self {
        self.with_program(name.into(), command, Protocol::Plain)
    }

    /// Like [`Agents::with`], for a program that speaks the Agent Client Protocol.
    #[must_use]
    pub fn with_acp(self, name: impl Into<String>, command: Vec<String>) -> Self {
        self.with_program(name.into(), command, Protocol::Acp)
    }

    fn with_program(mut self, name: String, command: Vec<String>, protocol: Protocol) -> Self {
        let arguments = command.into_iter().map(|text| Argument::Text(text.into())).collect();
        self.servers.remove(&name);
        self.providers.insert(name, Provider { arguments, protocol });
        self
    }

    /// Adds the AgentAPI server at `url` as an agent, replacing any agent with the same name. The server works
    /// on one step at a time. Steps with a budget fail with `BUDGET_UNSUPPORTED`, and steps with options such
    /// as `allowedTools` fail with `INVALID_PAYLOAD`.
    ///
    /// # Errors
    /// [`InvalidAgentApiUrl`] if `url` is not an HTTP or HTTPS address.
    pub fn with_agentapi(mut self, name: impl Into<String>, url: &str) -> Result<Self, InvalidAgentApiUrl> {
        let name = name.into();
        self.providers.remove(&name);
        self.servers.insert(name.clone(), Arc::new(Server::new(&name, url)?));
        Ok(self)
    }

    /// Sets the working directory of the agents.
    #[must_use]
    pub fn working_in(mut self, workdir: Workdir) -> Self {
        self.workdir = workdir;
        self
    }

    /// The labels that tell the cluster which providers the worker has. Without `claude` on the `PATH`, the
    /// built-in provider is only a fallback, for steps that install the program or set `PATH`.
    pub(super) fn labels(&self) -> impl Iterator<Item = (String, String)> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let has_claude = std::env::split_paths(&path).any(|folder| folder.join("claude").is_file());
        let servers = self.servers.keys().map(|name| (format!("orc.provider.{name}"), "true".to_owned()));
        servers.chain(self.providers.iter().map(move |(name, provider)| {
            let needs_claude =
                matches!(provider.arguments.first(), Some(Argument::Text(program)) if program == "claude");
            let value = if needs_claude && !has_claude { "fallback" } else { "true" };
            (format!("orc.provider.{name}"), value.to_owned())
        }))
    }

    pub(super) fn find(&self, name: &str) -> Result<&Provider, TaskError> {
        self.providers.get(name).ok_or_else(|| {
            let known: Vec<&str> =
                self.providers.keys().chain(self.servers.keys()).map(String::as_str).collect();
            let message = format!("there is no provider {name}, only {}", known.join(", "));
            TaskError::permanent("UNKNOWN_PROVIDER", message)
        })
    }
}

#[derive(Clone, Debug)]
pub(super) struct Provider {
    arguments: Vec<Argument>,
    pub(super) protocol: Protocol,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    ClaudeCode,
    Acp,
    /// The program reads a prompt and prints an answer. It has no conversation to continue.
    Plain,
}

#[derive(Clone, Debug)]
enum Argument {
    Text(OsString),
    /// A command-line flag, followed by the value of a setting. Both are omitted if the task's payload lacks
    /// that setting.
    Flag(&'static str, fn(&Request) -> Option<String>),
    /// Arguments that are passed only if the request meets a condition.
    When(fn(&Request) -> bool, &'static [&'static str]),
}

impl Provider {
    fn claude_code() -> Self {
        let fixed = ["claude", "-p", "--output-format", "stream-json", "--verbose"];
        let flags = [
            // The hooks of a checked-out project can run any command, regardless of `allowedTools`.
            Argument::When(|request| request.project_settings == Some(false), &["--setting-sources", "user"]),
            Argument::When(Request::allows_no_tools, &["--tools", "", "--strict-mcp-config"]),
            Argument::When(Request::serves_permissions, &["--permission-prompt-tool", "stdio"]),
            // That flag also turns on the tools that need a person.
            Argument::When(
                |request| request.serves_permissions() && request.ask.is_none(),
                &["--disallowedTools", "AskUserQuestion,EnterPlanMode,ExitPlanMode"],
            ),
            Argument::Flag("--allowedTools", |request| {
                Some(tools::confined(&Setting::AllowedTools.of(request)?, request.is_sandboxed))
            }),
            Argument::Flag("--max-turns", |request| Setting::MaxTurns.of(request)),
            Argument::Flag("--model", |request| Setting::Model.of(request)),
        ];
        let arguments = fixed.into_iter().map(|text| Argument::Text(text.into())).chain(flags).collect();
        Self { arguments, protocol: Protocol::ClaudeCode }
    }

    /// Returns the command line that runs the agent for `request`.
    pub(super) fn argv(&self, request: &Request) -> Result<Vec<OsString>, TaskError> {
        if self.arguments.is_empty() {
            return Err(TaskError::permanent("SPAWN_FAILED", "the command is empty"));
        }
        let mut argv = Vec::new();
        for argument in &self.arguments {
            match argument {
                Argument::Text(text) => argv.push(text.clone()),
                Argument::When(applies, words) => {
                    if applies(request) {
                        argv.extend(words.iter().map(OsString::from));
                    }
                }
                Argument::Flag(flag, setting) => {
                    if let Some(value) = setting(request).filter(|value| !value.is_empty()) {
                        argv.extend([(*flag).into(), value.into()]);
                    }
                }
            }
        }
        Ok(argv)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn arguments(agents: &Agents, payload: Value) -> Result<String, TaskError> {
        let request: Request = serde_json::from_value(payload).expect("a request");
        let argv = agents.find(request.provider())?.argv(&request)?;
        Ok(argv.join(" ".as_ref()).to_string_lossy().into_owned())
    }

    #[test]
    fn a_flag_is_passed_only_if_its_setting_is_given() {
        let agents = Agents::default();
        let bare = arguments(&agents, json!({ "prompt": "p" })).expect("a command");
        assert_eq!(bare, "claude -p --output-format stream-json --verbose");
        let full = json!({ "prompt": "p", "allowedTools": ["Read", "Grep"], "maxTurns": 3, "model": "m" });
        let full = arguments(&agents, full).expect("a command");
        assert_eq!(full, format!("{bare} --allowedTools Read(./**),Grep(./**) --max-turns 3 --model m"));
    }

    #[test]
    fn in_a_sandbox_a_listed_tool_is_allowed_everywhere() {
        let payload =
            json!({ "prompt": "p", "allowedTools": ["Read", "Write", "Bash"], "isSandboxed": true });
        let mut request: Request = serde_json::from_value(payload).expect("a request");
        assert!(!request.allows_every_call("Bash") && !request.serves_permissions());
        request.is_sandboxed = true;
        assert!(request.allows_every_call("Bash") && !request.allows_every_call("WebFetch"));
        let argv = Provider::claude_code().argv(&request).expect("a command");
        let command = Vec::from_iter(argv.iter().map(|word| word.to_string_lossy())).join(" ");
        assert!(command.contains("--permission-prompt-tool stdio --disallowedTools AskUserQuestion"));
        assert!(command.ends_with("--allowedTools Read(//**),Edit(//**),Bash"), "{command}");
    }

    #[test]
    fn providers_are_added_and_replaced() {
        let agents = Agents::default().with("aider", Vec::new());
        let ask = |provider: &str| json!({ "prompt": "p", "provider": provider });
        let unknown = arguments(&agents, ask("codex")).expect_err("unknown");
        assert_eq!((unknown.code.as_str(), unknown.retryable), ("UNKNOWN_PROVIDER", false));
        assert_eq!(unknown.message, "there is no provider codex, only aider, claude-code");
        assert_eq!(arguments(&agents, ask("aider")).expect_err("empty").code, "SPAWN_FAILED");
        let agents = agents.with("claude-code", vec!["mine".to_owned()]);
        assert_eq!(arguments(&agents, ask("claude-code")).as_deref(), Ok("mine"));
    }

    #[test]
    fn tools_and_project_settings_can_be_turned_off() {
        let payload = json!({ "prompt": "p", "allowedTools": [], "projectSettings": false });
        let command = arguments(&Agents::default(), payload).expect("a command");
        assert!(command.ends_with("--setting-sources user --tools  --strict-mcp-config"), "{command}");
    }
}
