//! Recognizes the credentials in the worker's environment. Nodes do not know these values, so the worker must
//! hide those that it passes on to a program.

use std::ffi::OsString;
use std::path::Path;

/// A variable holds a credential if a word of its name ends like this.
const SECRET_WORDS: [&str; 7] = ["KEY", "TOKEN", "SECRET", "PASSWORD", "PASSWD", "PASSPHRASE", "CREDENTIALS"];
/// A variable whose name ends like this only describes a credential.
const SETTING_ENDINGS: [&str; 8] = ["_PREFIX", "_FILE", "_PATH", "_DIR", "_URL", "_URI", "_NAME", "_MS"];
/// The prefix of a node's secrets. A worker may share its environment with a node.
pub(crate) const NODE_SECRET: &str = "ORC_SECRET_";

/// Returns each credential with the name of its variable.
pub(crate) fn among(variables: impl Iterator<Item = (OsString, OsString)>) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (name, value) in variables {
        let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
        let credentials = in_variable(&name.to_ascii_uppercase(), value.trim());
        found.extend(credentials.into_iter().map(|credential| (name.to_string(), credential.to_owned())));
    }
    found
}

fn in_variable<'v>(name: &str, value: &'v str) -> Vec<&'v str> {
    let mut found = Vec::new();
    let is_file = || value.starts_with('/') && Path::new(value).exists();
    if name.starts_with(NODE_SECRET) || (names_credential(name) && !is_file()) {
        found.push(value);
    }
    if name.ends_with("_HEADERS") {
        for (header, value) in value.split(['\n', ',']).filter_map(|header| header.split_once([':', '='])) {
            let header = header.trim().to_ascii_uppercase().replace('-', "_");
            if names_credential(&header) || header.contains("AUTH") || header == "COOKIE" {
                let value = value.trim();
                found.push(
                    ["Bearer ", "Basic "]
                        .iter()
                        .find_map(|scheme| value.strip_prefix(scheme))
                        .unwrap_or(value),
                );
            }
        }
    }
    let address = value.split_once("://").map(|(_, rest)| rest).or(name.ends_with("_PROXY").then_some(value));
    if let Some((login, _)) = address.and_then(|address| address.split('/').next()?.rsplit_once('@'))
        && let Some((_, password)) = login.split_once(':')
    {
        // A password that is too short to be searched for is still hidden next to its user.
        found.extend([login, password]);
    }
    found
}

fn names_credential(name: &str) -> bool {
    name.split('_').any(|word| SECRET_WORDS.iter().any(|ending| word.ends_with(ending)))
        && !SETTING_ENDINGS.iter().any(|ending| name.ends_with(ending))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_told_from_settings() {
        for (name, value, expected) in [
            ("ANTHROPIC_API_KEY", "a", "a"),
            ("CLAUDE_CODE_OAUTH_TOKEN", "a", "a"),
            ("AWS_BEARER_TOKEN_BEDROCK", "a", "a"),
            ("AWS_SECRET_ACCESS_KEY", "/a+b", "/a+b"),
            ("PGPASSWORD", "a", "a"),
            ("ORC_SECRET_HOOK_URL", "a", "a"),
            ("ANTHROPIC_CUSTOM_HEADERS", "X-Team: a\nX-Api-Key: b\nAuthorization: Bearer c=", "b c="),
            ("HTTPS_PROXY", "ann:a@b@proxy:1", "ann:a@b a@b"),
            ("ANTHROPIC_BASE_URL", "https://ann:a@host/x@y", "ann:a a"),
            ("ANTHROPIC_BASE_URL", "https://host:1/x@y", ""),
            ("ANTHROPIC_MODEL", "a", ""),
            ("CLAUDE_CODE_MAX_OUTPUT_TOKENS", "1", ""),
            ("CLAUDE_CODE_API_KEY_HELPER_TTL_MS", "1", ""),
            ("GOOGLE_APPLICATION_CREDENTIALS", "/dev/null", ""),
        ] {
            assert_eq!(in_variable(name, value).join(" "), expected, "{name}");
        }
    }
}
