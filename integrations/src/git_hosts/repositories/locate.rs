//! Finds the kind of host and its API from the address of a repository.

use orc_internal::git_host::{HostError, HostKind, Remote};
use orc_internal::json_text;
use reqwest::Url;

use super::unavailable;
use crate::http;

const PROBE_BYTES_MAX: usize = 4096;
/// How many folders deep an installation of GitLab is searched for.
const ROOT_DEPTH_MAX: usize = 2;

/// The result has no token.
pub(crate) async fn locate(
    client: &reqwest::Client,
    address: &str,
    kind: Option<HostKind>,
) -> Result<Remote, HostError> {
    let Some(url) = web_url(address)?.filter(|_| kind != Some(HostKind::Git)) else {
        return plain(address, kind);
    };
    let parts = parts(url.path());
    let Some(owner) = parts.len().checked_sub(2) else { return plain(address, kind) };
    let origin = url.origin().ascii_serialization();
    let hosted = |kind, depth: usize| {
        let root = parts[..depth].iter().fold(origin.clone(), |root, part| format!("{root}/{part}"));
        let api_url = api_url(kind, &root);
        let path = parts[depth..].join("/");
        Remote {
            kind,
            clone_url: format!("{root}/{path}.git"),
            path,
            api_url,
            token: String::new(),
            app_id: None,
            is_polling: false,
            agent_fork: None,
            linear: None,
        }
    };
    match (kind, origin.as_str()) {
        (Some(HostKind::GitLab), _) | (None, "https://gitlab.com") => return Ok(hosted(HostKind::GitLab, 0)),
        (None, "https://github.com") => return Ok(hosted(HostKind::GitHub, 0)),
        (Some(kind), _) => return Ok(hosted(kind, owner)),
        (None, _) => {}
    }
    let mut candidates = vec![hosted(HostKind::Gitea, owner), hosted(HostKind::GitHub, 0)];
    candidates.extend((0..=owner.min(ROOT_DEPTH_MAX)).map(|depth| hosted(HostKind::GitLab, depth)));
    for candidate in candidates {
        match answers(client, &candidate).await {
            Ok(true) => return Ok(candidate),
            Ok(false) => {}
            Err(error) => {
                let cause = http::describe(error);
                return Err(unavailable(format!(
                    "{origin} is unavailable ({cause}): check that the nodes can reach it"
                )));
            }
        }
    }
    plain(address, None)
}

/// The API of the host whose pages are at `root`.
pub(crate) fn api_url(kind: HostKind, root: &str) -> String {
    match kind {
        HostKind::GitHub if root == "https://github.com" => "https://api.github.com".to_owned(),
        HostKind::GitHub => format!("{root}/api/v3"),
        HostKind::GitLab => format!("{root}/api/v4"),
        HostKind::Gitea | HostKind::Git => format!("{root}/api/v1"),
    }
}

/// Refuses credentials, because the address is stored and shown as it is.
fn web_url(address: &str) -> Result<Option<Url>, HostError> {
    let Ok(url) = Url::parse(address) else {
        let is_malformed = address.contains("://");
        return if is_malformed { Err(not_an_address()) } else { Ok(None) };
    };
    let is_web = matches!(url.scheme(), "http" | "https");
    if url.password().is_some() || (is_web && (!url.username().is_empty() || url.query().is_some())) {
        let fix = "remove it, and give the token separately";
        return Err(HostError::Invalid(format!("the address has a user, password or query: {fix}")));
    }
    Ok(is_web.then_some(url))
}

fn parts(path: &str) -> Vec<&str> {
    let path = path.trim_end_matches('/');
    path.strip_suffix(".git").unwrap_or(path).split(['/', ':']).filter(|part| !part.is_empty()).collect()
}

/// Each host can be recognized without a token, also if it shows nothing to visitors.
async fn answers(client: &reqwest::Client, remote: &Remote) -> reqwest::Result<bool> {
    let call = if remote.kind == HostKind::GitHub { "meta" } else { "version" };
    let response = client.get(format!("{}/{call}", remote.api_url)).send().await?;
    if response.status().is_server_error() {
        response.error_for_status_ref()?;
    }
    if remote.kind == HostKind::GitHub {
        return Ok(response.headers().contains_key("x-github-request-id"));
    }
    let body = json_text::parse(http::body(response, PROBE_BYTES_MAX).await?).unwrap_or_default();
    let refusal = if remote.kind == HostKind::Gitea { "Only signed in user" } else { "401 Unauthorized" };
    Ok(body["version"].is_string() || body["message"].as_str().is_some_and(|text| text.starts_with(refusal)))
}

fn plain(address: &str, kind: Option<HostKind>) -> Result<Remote, HostError> {
    let is_known = match address.split_once("://") {
        Some((scheme, _)) => ["file", "git", "http", "https", "ssh"].contains(&scheme),
        // Two colons would name a program that git starts.
        None => address.starts_with('/') || (address.contains(':') && !address.contains("::")),
    };
    let parts = parts(address);
    let is_safe = !address.starts_with('-') && !address.contains(char::is_control);
    if !is_known || !is_safe || parts.is_empty() || kind.is_some_and(|kind| kind != HostKind::Git) {
        return Err(not_an_address());
    }
    let path = parts[parts.len().saturating_sub(2)..].join("/");
    Ok(Remote {
        kind: HostKind::Git,
        path,
        clone_url: address.to_owned(),
        api_url: String::new(),
        token: String::new(),
        app_id: None,
        is_polling: false,
        agent_fork: None,
        linear: None,
    })
}

fn not_an_address() -> HostError {
    let fix = "write https://HOST/OWNER/NAME, or with --poll a git URL or an absolute path";
    HostError::Invalid(format!("this is not the address of a repository: {fix}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// None of these addresses causes a request.
    #[tokio::test]
    async fn an_address_gives_the_path_and_the_api_or_is_refused() {
        let table = [
            ("http://127.0.0.1/git/a/b.git/", Some(HostKind::Gitea), Some("a/b http://127.0.0.1/git/api/v1")),
            ("http://127.0.0.1/a/b/c", Some(HostKind::GitLab), Some("a/b/c http://127.0.0.1/api/v4")),
            ("/srv/a/b/.git", None, Some("a/b ")),
            ("git@localhost:a/b.git", None, Some("a/b ")),
            ("git@localhost:a/b.git", Some(HostKind::GitHub), None),
            ("http://token@127.0.0.1/a/b", Some(HostKind::Git), None),
            ("ext::true", None, None),
            ("--option=a:b", None, None),
            ("a/b", None, None),
        ];
        let client = http::client().unwrap();
        for (address, kind, expected) in table {
            let found = locate(&client, address, kind)
                .await
                .map(|remote| format!("{} {}", remote.path, remote.api_url));
            assert_eq!(found.ok().as_deref(), expected, "{address}");
        }
    }
}
