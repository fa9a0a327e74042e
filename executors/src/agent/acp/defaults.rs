//! The variables with which Codex and OpenCode work in a sandbox. Other agents ignore them.

use std::ffi::OsString;

use serde_json::json;

/// Adds the variables unless the step or the worker sets them. `allowed_tools` is separated by commas.
pub(super) fn apply(env: &mut Vec<(OsString, OsString)>, allowed_tools: &str) {
    let mut defaults = vec![
        // OpenCode would choose its own service, which the proxy does not lead to.
        ("OPENCODE_CONFIG_CONTENT", json!({ "disabled_providers": ["opencode"] }).to_string()),
        ("OPENCODE_DISABLE_AUTOUPDATE", "1".to_owned()),
        ("OPENCODE_DISABLE_MODELS_FETCH", "1".to_owned()),
    ];
    // Codex ignores this variable, and the proxy refuses a request that offers its web search.
    if let Some((_, address)) = env.iter().rfind(|(name, _)| name == "OPENAI_BASE_URL") {
        let (address, features) = (address.to_string_lossy(), json!({ "plugins": false, "apps": false }));
        let config = json!({ "openai_base_url": address, "web_search": "disabled", "features": features });
        defaults.push(("CODEX_CONFIG", config.to_string()));
    }
    // The sandbox of Codex cannot start inside the worker's. Without it, Codex asks for no permission.
    if allowed_tools.split(',').any(|tool| matches!(tool.trim(), "Bash" | "execute")) {
        defaults.push(("INITIAL_AGENT_MODE", "agent-full-access".to_owned()));
    }
    for (name, value) in defaults {
        if !env.iter().any(|(own, _)| own == name) {
            env.push((name.into(), value.into()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codex_calls_the_proxy_and_gets_full_access_only_if_commands_are_allowed() {
        for (tools, has_access) in [("Edit,Bash", true), ("execute", true), ("edit", false), ("", false)] {
            let given = [("OPENAI_BASE_URL", "http://proxy/openai"), ("OPENCODE_CONFIG_CONTENT", "own")];
            let mut env =
                Vec::from_iter(given.map(|(name, value)| (OsString::from(name), OsString::from(value))));
            apply(&mut env, tools);
            let value =
                |name: &str| env.iter().rfind(|(own, _)| own == name).and_then(|(_, value)| value.to_str());
            assert!(value("CODEX_CONFIG").unwrap().contains(r#""openai_base_url":"http://proxy/openai""#));
            assert_eq!(value("OPENCODE_CONFIG_CONTENT"), Some("own"));
            assert_eq!(value("INITIAL_AGENT_MODE").is_some(), has_access, "{tools}");
        }
    }
}
