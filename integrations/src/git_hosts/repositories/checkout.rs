//! Forwards the requests of a worker's checkout. The node chooses each address and only reads, so a worker can do
//! nothing else with the host's token.

use std::{io, path::Path, process::Stdio, time::Duration};

use bytes::{Bytes, BytesMut};
use orc_client::wire::{LfsObject, ReadRepository};
use orc_internal::git_host::{Answer, HostError, HostKind, Remote, Transfer};
use orc_internal::{git_protocol, json_text};
use reqwest::{Client, RequestBuilder, Response, Url};
use serde_json::json;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    process::Child,
    time::timeout,
};

use super::{
    Hosts, RepositoryCopy, first_line,
    plain::{self, Mirrors},
    unavailable,
};
use crate::http;

/// A worker gives up much earlier if no data arrives.
const TRANSFER_TIMEOUT: Duration = Duration::from_hours(6);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const PIECE_BYTES: usize = 64 * 1024;
const REDIRECTS_MAX: usize = 5;
const LFS_JSON: &str = "application/vnd.git-lfs+json";

pub(super) enum Content {
    Http(Response),
    /// The start of a transfer that has been inspected, and its rest.
    Resumed(Option<Bytes>, Box<dyn Transfer>),
    Local {
        reader: Box<dyn AsyncRead + Send + Unpin>,
        _git: Option<Box<Child>>,
    },
}

impl Transfer for Content {
    fn next_piece(&mut self) -> Answer<'_, Option<Bytes>> {
        Box::pin(async move {
            match self {
                Content::Http(response) => response.chunk().await.map_err(outage),
                Content::Resumed(start, rest) => match start.take() {
                    None => rest.next_piece().await,
                    start => Ok(start),
                },
                Content::Local { reader, .. } => {
                    let mut piece = BytesMut::with_capacity(PIECE_BYTES);
                    let length = reader.read_buf(&mut piece).await.map_err(unreadable)?;
                    Ok((length > 0).then(|| piece.freeze()))
                }
            }
        })
    }
}

/// Like [`read`], but the node's copy answers if the host has pruned a kept commit. The host still checks the token.
pub(super) async fn read_or_recover(
    copy: &RepositoryCopy<'_>,
    sha: &str,
    request: &ReadRepository,
    is_arriving: bool,
) -> Result<Box<dyn Transfer>, HostError> {
    let (hosts, remote) = (copy.hosts, copy.remote);
    let not_yet = || unavailable(format!("the node is still fetching the commit {sha}"));
    let mut transfer = match read(hosts, remote, sha, request).await {
        Err(HostError::NotFound(_)) if is_arriving => return Err(not_yet()),
        answer => answer?,
    };
    if remote.kind == HostKind::Git || request.lfs.is_some() || !(is_arriving || copy.keeps(sha).await) {
        return Ok(transfer);
    }
    let mut start = BytesMut::new();
    while start.len() < PIECE_BYTES && git_protocol::split_packet(&start).is_none() {
        let Some(piece) = transfer.next_piece().await? else { break };
        start.extend_from_slice(&piece);
    }
    let reason = git_protocol::split_packet(&start)
        .and_then(|(packet, _)| git_protocol::refusal(packet))
        .unwrap_or_default();
    if let Some((_, pruned)) = reason.split_once("not our ref ") {
        if copy.keeps(sha).await && copy.keeps(pruned).await {
            let remote = hosts.signed_in(remote).await?;
            return Ok(Box::new(read_copy(&copy.mirrors, &remote, sha, &request.upload_pack).await?));
        }
        if is_arriving {
            return Err(not_yet());
        }
    }
    Ok(Box::new(Content::Resumed(Some(start.freeze()), transfer)))
}

pub(super) async fn read(
    hosts: &Hosts,
    remote: &Remote,
    sha: &str,
    request: &ReadRepository,
) -> Result<Box<dyn Transfer>, HostError> {
    let signed_in = hosts.signed_in(remote).await?;
    match read_as(hosts, &signed_in, sha, request).await {
        Err(HostError::Token(_)) if remote.app_id.is_some() => {
            hosts.forget_token(remote, &signed_in.token);
            read_as(hosts, &*hosts.signed_in(remote).await?, sha, request).await
        }
        answer => answer,
    }
}

async fn read_as(
    hosts: &Hosts,
    remote: &Remote,
    sha: &str,
    request: &ReadRepository,
) -> Result<Box<dyn Transfer>, HostError> {
    let content = match &request.lfs {
        Some(object) if remote.clone_url.starts_with("http") => {
            Content::Http(lfs(hosts.http()?, remote, object).await?)
        }
        Some(object) => local_lfs(remote, object).await?,
        None if remote.kind == HostKind::Git => {
            read_copy(&hosts.mirrors, remote, sha, &request.upload_pack).await?
        }
        None => {
            let request = git_request(hosts.http()?, remote, "upload-pack")
                .header("git-protocol", "version=2")
                .timeout(TRANSFER_TIMEOUT)
                .body(request.upload_pack.clone());
            Content::Http(accepted(remote, request.send().await.map_err(outage)?)?)
        }
    };
    Ok(Box::new(content))
}

async fn read_copy(
    mirrors: &Mirrors,
    remote: &Remote,
    sha: &str,
    request: &str,
) -> Result<Content, HostError> {
    let mirror = match further_wants(request, sha).as_slice() {
        _ if request.contains("command=ls-refs") => mirrors.with_refs(remote, sha).await?,
        [] => mirrors.with_commit(remote, sha).await?,
        ids => mirrors.with_objects(remote, sha, ids).await?,
    };
    upload_pack(&mirror, request).await.map_err(unreadable)
}

/// A worker may want the ids that another node has listed. A search for an ancestor needs no refs. Only that search
/// has a `have` without `thin-pack`.
fn further_wants<'r>(request: &'r str, sha: &str) -> Vec<&'r str> {
    if request.contains("have ") && !request.contains("thin-pack") {
        return Vec::new();
    }
    let ids = request.split("want ").skip(1).filter_map(|rest| rest.lines().next());
    ids.filter(|id| *id != sha).collect()
}

async fn upload_pack(mirror: &Path, request: &str) -> io::Result<Content> {
    let mut command = plain::git();
    command.env("GIT_PROTOCOL", "version=2").args(["upload-pack", "--stateless-rpc"]).arg(mirror);
    let mut git = command.stdin(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let mut input = git.stdin.take().expect("the stream is piped");
    // Git may refuse a request before it has read all of it. Its answer then has the reason.
    timeout(REQUEST_TIMEOUT, input.write_all(request.as_bytes())).await?.ok();
    Ok(output_of(git))
}

pub(super) fn output_of(mut git: Child) -> Content {
    let output = git.stdout.take().expect("the stream is piped");
    Content::Local { reader: Box::new(output), _git: Some(Box::new(git)) }
}

/// The node downloads the file itself, because Gitea puts the token into the instructions for the download.
async fn lfs(client: &Client, remote: &Remote, object: &LfsObject) -> Result<Response, HostError> {
    let base = remote.clone_url.strip_suffix(".git").unwrap_or(&remote.clone_url);
    let batch = post(client, remote, format!("{base}.git/info/lfs/objects/batch"))
        .header("content-type", LFS_JSON)
        .header("accept", LFS_JSON)
        .body(json!({"operation": "download", "transfers": ["basic"], "objects": [object]}).to_string());
    let answer = accepted(remote, batch.send().await.map_err(outage)?)?;
    let answer = http::body(answer, PIECE_BYTES).await.map_err(outage)?;
    let answer = json_text::parse(&answer).unwrap_or_default();
    let download = &answer["objects"][0]["actions"]["download"];
    let first = download["href"].as_str().and_then(|url| Url::parse(url).ok()).ok_or_else(|| {
        let reason =
            first_line(answer["objects"][0]["error"]["message"].as_str().unwrap_or("no reason given"));
        HostError::NotFound(format!(
            "the host does not send this LFS file ({reason}): push it with `git lfs push`"
        ))
    })?;
    let mut request = client.get(first);
    for (name, value) in download["header"].as_object().into_iter().flatten() {
        request = request.header(name.as_str(), value.as_str().unwrap_or_default());
    }
    accepted(remote, self::download(client, request).await?)
}

/// Follows redirects. Only the origin of the first request gets its headers, which may have a credential.
pub(super) async fn download(client: &Client, first: RequestBuilder) -> Result<Response, HostError> {
    let first = first.build().map_err(outage)?;
    let mut url = first.url().clone();
    for _ in 0..REDIRECTS_MAX {
        let mut request = client.get(url.clone()).timeout(TRANSFER_TIMEOUT);
        if url.origin() == first.url().origin() {
            request = request.headers(first.headers().clone());
        }
        let response = request.send().await.map_err(outage)?;
        let next = response.headers().get("location").and_then(|next| url.join(next.to_str().ok()?).ok());
        match next.filter(|_| response.status().is_redirection()) {
            Some(next) => url = next,
            None => return Ok(response),
        }
    }
    Err(HostError::Invalid(format!("the host redirected a download {REDIRECTS_MAX} times")))
}

async fn local_lfs(remote: &Remote, object: &LfsObject) -> Result<Content, HostError> {
    let folder = Path::new(remote.clone_url.trim_start_matches("file://"));
    if let Some(path) = object.path().filter(|_| folder.is_absolute()) {
        for path in [folder.join(".git").join(&path), folder.join(&path)] {
            if let Ok(file) = tokio::fs::File::open(path).await {
                return Ok(Content::Local { reader: Box::new(file), _git: None });
            }
        }
    }
    Err(HostError::NotFound(
        "the node finds no such LFS file: add the repository with its HTTP address".to_owned(),
    ))
}

/// A request to one of git's services, such as `upload-pack`.
pub(super) fn git_request(client: &Client, remote: &Remote, service: &str) -> RequestBuilder {
    post(client, remote, format!("{}/git-{service}", remote.clone_url))
        .header("content-type", format!("application/x-git-{service}-request"))
        .header("accept", format!("application/x-git-{service}-result"))
}

fn post(client: &Client, remote: &Remote, url: String) -> RequestBuilder {
    let request = client.post(url);
    if remote.token.is_empty() {
        request
    } else {
        request.basic_auth(remote.kind.git_user(), Some(&remote.token))
    }
}

/// The body of a refusal is left out, because it could repeat the token.
fn accepted(remote: &Remote, response: Response) -> Result<Response, HostError> {
    let message = format!("the host of {} answered {}", remote.path, response.status());
    match response.status().as_u16() {
        200 => Ok(response),
        401 => Err(HostError::Token(format!("{message}: store a new token with `orc repo repair`"))),
        408 | 429 | 500.. => Err(unavailable(message)),
        _ => Err(HostError::Permission(format!(
            "{message}: check the address and the token with `orc repo repair`"
        ))),
    }
}

fn outage(error: reqwest::Error) -> HostError {
    unavailable(format!("the node cannot reach the repository's host: {}", http::describe(error)))
}

fn unreadable(error: io::Error) -> HostError {
    unavailable(format!("the node cannot read its copy of the repository: {error}"))
}

#[cfg(test)]
mod tests {
    use orc_internal::git_protocol::request;

    use super::*;

    #[test]
    fn only_a_request_beyond_the_commit_needs_refs() {
        for (arguments, expected) in
            [(["want aa", "deepen 1"], ""), (["want bb", "have aa"], ""), (["want aa", "want bb"], "bb")]
        {
            let text = request("fetch", false, &arguments.map(String::from));
            assert_eq!(further_wants(&text, "aa").concat(), expected, "{text}");
        }
        let of_worker = request("fetch", false, &["want bb", "thin-pack", "have aa"].map(String::from));
        assert_eq!(further_wants(&of_worker, "aa"), ["bb"]);
    }
}
