//! The payload of the action `agent`, and how it is passed to the agent: prompt, settings and environment.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::num::NonZeroU32;
use std::path::PathBuf;

use orc_client::wire::Millis;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::ask::Ask;
use super::check::Check;
use super::mcp::McpServer;
use super::providers::CLAUDE_CODE;
use crate::change::ChangeOptions;

/// An agent inherits the worker's environment variables with these prefixes. These variables hold the agent's
/// API keys and settings.
const INHERITED_PREFIXES: [&str; 3] = ["ANTHROPIC_", "CLAUDE_", "OPENAI_"];
/// The variables that an agent needs to reach its API from a company network. Their names are matched
/// case-insensitively.
const NETWORK_VARIABLES: [&str; 7] = [
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
    "NODE_EXTRA_CA_CERTS",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
];
/// Each pair holds the variable that enables a cloud provider, and the prefixes of that provider's variables.
/// Cloud credentials grant access to more than just models. An agent therefore inherits them only if the
/// worker's own environment enables the provider.
const CLOUDS: [(&str, &[&str]); 3] = [
    ("CLAUDE_CODE_USE_BEDROCK", &["AWS_"]),
    ("CLAUDE_CODE_USE_VERTEX", &["CLOUD_ML_", "CLOUDSDK_", "GCLOUD_", "GOOGLE_", "VERTEX_"]),
    ("CLAUDE_CODE_USE_FOUNDRY", &["AZURE_"]),
];
/// The maximum size of a setting that is passed as an environment variable. Linux limits each variable to 128
/// KiB, including its name.
const VARIABLE_BYTES_MAX: usize = 64 * 1024;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Request {
    provider: Option<String>,
    prompt: String,
    /// The agent's working directory. Defaults to a temporary folder.
    pub(super) workdir: Option<PathBuf>,
    allowed_tools: Option<Vec<String>>,
    /// Whether the attempt can succeed although the agent was denied a tool.
    #[serde(default)]
    pub(super) allow_denials: bool,
    /// Whether the agent loads settings and hooks from its working directory. By default, it does.
    pub(super) project_settings: Option<bool>,
    max_turns: Option<NonZeroU32>,
    model: Option<String>,
    /// A JSON Schema that the answer must match.
    pub(super) output_schema: Option<Value>,
    #[serde(default, deserialize_with = "crate::texts")]
    pub(super) env: BTreeMap<String, String>,
    pub(super) timeout: Option<Millis>,
    pub(super) idle_timeout: Option<Millis>,
    /// An expression can make the name a number.
    pub(super) session: Option<Value>,
    pub(super) check: Option<Check>,
    pub(super) ask: Option<Ask>,
    pub(super) change: Option<ChangeOptions>,
    #[serde(default)]
    pub(super) mcp_servers: BTreeMap<String, McpServer>,
    /// Present if the step's file sets a budget. The cluster tells the amounts.
    #[serde(rename = "orc.budget")]
    pub(super) budget: Option<IgnoredAny>,
    /// Comes from the task's setup, and not from the payload.
    #[serde(skip)]
    pub(super) is_sandboxed: bool,
}

impl Request {
    pub(super) fn provider(&self) -> &str {
        self.provider.as_deref().unwrap_or(CLAUDE_CODE)
    }

    /// Adds the worker's variables, and returns the credentials among them. The agent of a review gets only those of
    /// its model, and no settings from the commit.
    pub(super) fn apply_worker(
        &mut self,
        workdir: &crate::Workdir,
        is_review: bool,
    ) -> Vec<(String, String)> {
        let mut passed = BTreeMap::new();
        let credentials = workdir.pass_env(&mut passed);
        if is_review {
            passed.retain(|name, _| INHERITED_PREFIXES.iter().any(|prefix| name.starts_with(prefix)));
            self.project_settings = Some(false);
        }
        passed.append(&mut self.env);
        self.env = passed;
        credentials
    }

    pub(super) fn needs_checkpoints(&self) -> bool {
        self.session.is_some() || self.check.is_some() || self.ask.is_some() || self.change.is_some()
    }

    pub(super) fn allows_no_tools(&self) -> bool {
        self.allowed_tools.as_ref().is_some_and(Vec::is_empty)
    }

    /// Claude Code asks about some calls of a listed tool, such as `sleep 5 &`. In a sandbox, the worker allows them.
    pub(super) fn allows_every_call(&self, tool: &str) -> bool {
        self.is_sandboxed && self.allowed_tools.iter().flatten().any(|list| super::tools::lists(list, tool))
    }

    /// Whether Claude Code sends its requests for permissions to the worker.
    pub(super) fn serves_permissions(&self) -> bool {
        let lists_tools = self.allowed_tools.as_ref().is_some_and(|tools| !tools.is_empty());
        self.ask.is_some() || (self.is_sandboxed && lists_tools)
    }

    /// The prompt, followed by the output schema if there is one.
    pub(super) fn full_prompt(&self) -> String {
        let Some(schema) = &self.output_schema else { return self.prompt.clone() };
        format!(
            "{}\n\nEnd your answer with one fenced ```json block that holds one JSON value and nothing else. The value must \
             be valid against this JSON Schema:\n{schema}\n",
            self.prompt
        )
    }

    /// Builds the agent's environment from the worker's API keys, the request's `env` field and the request's
    /// settings.
    pub(super) fn environment(
        &self,
        worker: impl Iterator<Item = (OsString, OsString)>,
    ) -> Vec<(OsString, OsString)> {
        let worker: BTreeMap<OsString, OsString> = worker.collect();
        let is_used = |switch: &str| worker.get(OsStr::new(switch)).is_some_and(|value| is_on(value));
        let clouds =
            CLOUDS.into_iter().filter(|(switch, _)| is_used(switch)).flat_map(|(_, prefixes)| prefixes);
        let prefixes: Vec<&str> = clouds.copied().chain(INHERITED_PREFIXES).collect();
        let is_inherited = |name: &OsString| {
            let name = name.to_string_lossy();
            prefixes.iter().any(|prefix| name.starts_with(prefix))
                || NETWORK_VARIABLES.iter().any(|known| name.eq_ignore_ascii_case(known))
        };
        let own = self.env.iter().map(|(name, value)| (name.into(), value.into()));
        let settings = Setting::ALL.into_iter().filter_map(|setting| {
            Some((setting.variable().into(), setting.of(self).filter(|value| fits(value))?.into()))
        });
        worker.into_iter().filter(|(name, _)| is_inherited(name)).chain(own).chain(settings).collect()
    }
}

/// Whether this variable can hold the key or a setting of a model's API.
pub(super) fn is_of_model(variable: &str) -> bool {
    INHERITED_PREFIXES.iter().chain(&["GEMINI_", "GOOGLE_"]).any(|prefix| variable.starts_with(prefix))
}

/// Whether this is a setting of Gemini. Only ACP agents inherit these.
pub(super) fn is_of_gemini(variable: &OsStr) -> bool {
    ["GEMINI_", "GOOGLE_GEMINI_"].iter().any(|prefix| variable.to_string_lossy().starts_with(prefix))
}

/// Replaces the prompt in an environment with the message for one process.
pub(super) fn set_prompt(env: &mut Vec<(OsString, OsString)>, prompt: &str) {
    let variable = Setting::Prompt.variable();
    env.retain(|(name, _)| name != variable);
    env.extend(fits(prompt).then(|| (variable.into(), prompt.into())));
}

fn fits(value: &str) -> bool {
    value.len() <= VARIABLE_BYTES_MAX && !value.contains('\0')
}

/// Whether Claude Code reads the value of a variable as true.
pub(super) fn is_on(value: &OsStr) -> bool {
    ["1", "true", "yes", "on"].iter().any(|on| value.eq_ignore_ascii_case(on))
}

/// A field of the task's payload that is also passed to the agent as an environment variable.
#[derive(Clone, Copy, Debug)]
pub(super) enum Setting {
    Prompt,
    Model,
    MaxTurns,
    AllowedTools,
    OutputSchema,
}

impl Setting {
    const ALL: [Self; 5] =
        [Self::Prompt, Self::Model, Self::MaxTurns, Self::AllowedTools, Self::OutputSchema];

    fn variable(self) -> &'static str {
        match self {
            Self::Prompt => "ORC_AGENT_PROMPT",
            Self::Model => "ORC_AGENT_MODEL",
            Self::MaxTurns => "ORC_AGENT_MAX_TURNS",
            Self::AllowedTools => "ORC_AGENT_ALLOWED_TOOLS",
            Self::OutputSchema => "ORC_AGENT_OUTPUT_SCHEMA",
        }
    }

    /// The setting's value, or `None` if the request does not have it.
    pub(super) fn of(self, request: &Request) -> Option<String> {
        let text = match self {
            Self::Prompt => Some(request.full_prompt()),
            Self::Model => request.model.clone(),
            Self::MaxTurns => request.max_turns.map(|turns| turns.to_string()),
            Self::AllowedTools => request.allowed_tools.as_ref().map(|tools| tools.join(",")),
            Self::OutputSchema => request.output_schema.as_ref().map(Value::to_string),
        };
        // An empty list of tools means "no tools", which differs from a missing list.
        text.filter(|text| !text.is_empty() || matches!(self, Self::AllowedTools))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn environment(payload: Value, worker: &[(&str, &str)]) -> Vec<String> {
        let request: Request = serde_json::from_value(payload).expect("a request");
        let worker = worker.iter().map(|&(name, value)| (name.into(), value.into()));
        let text = |(name, value): (OsString, OsString)| {
            format!("{}={}", name.to_string_lossy(), value.to_string_lossy())
        };
        request.environment(worker).into_iter().map(text).collect()
    }

    #[test]
    fn an_agent_inherits_its_api_keys_but_no_other_secrets() {
        let worker = [
            ("ANTHROPIC_API_KEY", "a"),
            ("AWS_SECRET_ACCESS_KEY", "b"),
            ("CLAUDE_CONFIG_DIR", "c"),
            ("MY_OPENAI_KEY", "d"),
            ("OPENAI_API_KEY", "e"),
        ];
        let given =
            environment(json!({ "prompt": "p", "env": { "MINE": "1", "OPENAI_API_KEY": "f" } }), &worker);
        // A variable may occur twice in this list. The agent's process gets the last value.
        let expected = [
            "ANTHROPIC_API_KEY=a",
            "CLAUDE_CONFIG_DIR=c",
            "OPENAI_API_KEY=e",
            "MINE=1",
            "OPENAI_API_KEY=f",
            "ORC_AGENT_PROMPT=p",
        ];
        assert_eq!(given, expected);
    }

    #[test]
    fn empty_or_oversized_settings_are_not_passed_as_variables() {
        let given = environment(
            json!({ "prompt": "x".repeat(VARIABLE_BYTES_MAX + 1), "model": "m", "maxTurns": 3, "allowedTools": ["a", "b"] }),
            &[],
        );
        assert_eq!(given, ["ORC_AGENT_MODEL=m", "ORC_AGENT_MAX_TURNS=3", "ORC_AGENT_ALLOWED_TOOLS=a,b"]);
        let given = environment(json!({ "prompt": "a\0b", "model": "", "allowedTools": [] }), &[]);
        assert_eq!(given, ["ORC_AGENT_ALLOWED_TOOLS="], "an empty list means no tools");
    }

    #[test]
    fn an_agent_inherits_the_proxy_and_the_selected_cloud() {
        for (switch, value, expected) in [
            ("CLAUDE_CODE_USE_BEDROCK", "1", "AWS_REGION=a https_proxy=c"),
            ("CLAUDE_CODE_USE_VERTEX", "true", "CLOUD_ML_REGION=b https_proxy=c"),
            ("CLAUDE_CODE_USE_BEDROCK", "0", "https_proxy=c"),
        ] {
            let worker =
                [("AWS_REGION", "a"), ("CLOUD_ML_REGION", "b"), ("https_proxy", "c"), (switch, value)];
            let mut given = environment(json!({ "prompt": "" }), &worker);
            given.retain(|variable| !variable.starts_with(switch));
            assert_eq!(given.join(" "), expected);
        }
    }
}
