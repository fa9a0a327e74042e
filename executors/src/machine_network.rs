//! The variables with which programs reach the network of a company: its proxy, and the certificates of its authority.

use std::path::PathBuf;

const PROXIES: [&str; 4] = ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY"];
const CERTIFICATES: [&str; 10] = [
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "NODE_EXTRA_CA_CERTS",
    "NPM_CONFIG_CAFILE",
    "REQUESTS_CA_BUNDLE",
    "PIP_CERT",
    "CURL_CA_BUNDLE",
    "GIT_SSL_CAINFO",
    "CARGO_HTTP_CAINFO",
    "AWS_CA_BUNDLE",
];

/// Whether this is such a variable, in any case.
fn has(name: &str) -> bool {
    names_file(name) || PROXIES.iter().any(|known| known.eq_ignore_ascii_case(name))
}

pub(crate) fn names_file(name: &str) -> bool {
    CERTIFICATES.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Those of this process. Their paths become absolute, because a script runs in another folder.
#[must_use]
pub fn variables() -> Vec<(String, String)> {
    let all = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let absolute = |(name, value): (String, String)| match std::path::absolute(&value) {
        Ok(path) if names_file(&name) => (name, path.display().to_string()),
        Ok(_) | Err(_) => (name, value),
    };
    all.filter(|(name, _)| has(name)).map(absolute).collect()
}

/// The files that these variables name. A folder is left out, because it may hold more than certificates.
#[must_use]
pub fn files(variables: &[(String, String)]) -> Vec<PathBuf> {
    let named = variables.iter().filter(|(name, _)| names_file(name));
    named.map(|(_, path)| PathBuf::from(path)).filter(|path| path.is_file()).collect()
}
