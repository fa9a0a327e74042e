//! Moves and deletes branches with git's own protocol, and finds the author of a pushed commit. See decision 079.

use orc_internal::{
    commit_status::one_line,
    git_host::{HostError, Push},
    git_protocol::split_packet,
};
use reqwest::{Client, StatusCode, Url};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::{
    answers::{Malformed, field},
    checked,
    checkout::git_request,
    first_line,
    rest::{Need, Repository, by_host},
    unavailable,
};
use crate::git_hosts::{commit::Service, host::Failure};

const ANSWER_BYTES_MAX: usize = 1024 * 1024;
const EXPLANATION_CHARS_MAX: usize = 1_000;
const EMPTY_PACK: &[u8] = b"PACK\0\0\0\x02\0\0\0\0";
const EMPTY_PACK_SHA1: &str = "029d08823bd8a8eab510ad6ac75c823cfd3ed31e";

impl Repository<'_> {
    pub(super) async fn push(&self, http: &Client, push: Push<'_>) -> Result<(), HostError> {
        checked(push.new)?;
        self.update(http, push).await
    }

    pub(super) async fn delete_branch(
        &self,
        http: &Client,
        branch: &str,
        sha: &str,
    ) -> Result<(), HostError> {
        let absent = "0".repeat(sha.len());
        self.update(http, Push { branch, old: Some(sha), new: &absent, pack: Vec::new() }).await
    }

    /// Sends a push without commands, as git does before a large one.
    pub(super) async fn check_push(&self, http: &Client) -> Result<(), HostError> {
        // Gitea accepts that from any reader, because readers may push to `refs/for/`.
        if self.service == Service::Gitea && self.describe().await?["permissions"]["push"] == false {
            let message = "its account may only read".to_owned();
            return Err(
                self.explain(Need::Changes, Failure::Denied { status: StatusCode::FORBIDDEN, message })
            );
        }
        self.receive_pack(http, b"0000".to_vec()).await.map(drop)
    }

    pub(super) async fn author(&self) -> Result<Option<String>, HostError> {
        let user = match self.account.get(self.account.api.url_of(["user"])).await {
            // An app has no account, and a token on Gitea may lack the scope.
            Err(Failure::Denied { status: StatusCode::FORBIDDEN | StatusCode::NOT_FOUND, .. }) => {
                return Ok(None);
            }
            user => user.map_err(|failure| self.explain(Need::Code, failure))?,
        };
        let url = Url::parse(&self.remote.clone_url).ok();
        let host = url.as_ref().and_then(Url::host_str).unwrap_or_default();
        Ok(author_of(self.service, &user, host).ok())
    }

    async fn update(&self, http: &Client, push: Push<'_>) -> Result<(), HostError> {
        let (service, Push { branch, old, new, pack }) = (self.service, push);
        let absent = "0".repeat(new.len());
        let old = old.map(checked).transpose()?.unwrap_or(&absent);
        let format = if new.len() == 64 { " object-format=sha256" } else { "" };
        let command = format!("{old} {new} refs/heads/{branch}\0 report-status side-band-64k{format}");
        let mut body = format!("{:04x}{command}0000", command.len() + 4).into_bytes();
        body.extend(pack);
        let (report, explanation) = split_bands(&self.receive_pack(http, body).await?);
        match report.split_once(&format!("ng refs/heads/{branch} ")) {
            Some((_, reason)) => {
                let explanation = explanation.replace(&self.remote.token, "***");
                let cause =
                    format!("{}: {}", first_line(reason), one_line(&explanation, EXPLANATION_CHARS_MAX));
                let fix = match service {
                    Service::GitHub => {
                        ", and that the token has the scope `workflow`, or the permission Workflows"
                    }
                    Service::Gitea | Service::GitLab => "",
                };
                Err(HostError::Invalid(format!(
                    "{service} refused the push to {branch} ({}): check the rules that protect this branch{fix}",
                    cause.trim_end_matches(": ")
                )))
            }
            None if report.contains(&format!("ok refs/heads/{branch}")) => Ok(()),
            None => Err(unavailable(format!("{service} did not confirm the push to {branch}"))),
        }
    }

    async fn receive_pack(&self, http: &Client, body: Vec<u8>) -> Result<Vec<u8>, HostError> {
        let request = git_request(http, &self.remote, "receive-pack").body(body);
        let answer = self.account.api.download(&self.remote.clone_url, request, ANSWER_BYTES_MAX).await;
        answer.map(|(_, _, body)| body).map_err(|failure| self.explain(Need::Changes, failure))
    }
}

/// Returns git's report, and the words that the host's hooks have printed.
fn split_bands(mut rest: &[u8]) -> (String, String) {
    let (mut report, mut printed) = (Vec::<u8>::new(), Vec::<u8>::new());
    while let Some((packet, after)) = split_packet(rest) {
        match packet {
            [1, bytes @ ..] => report.extend_from_slice(bytes),
            [2 | 3, bytes @ ..] => printed.extend_from_slice(bytes),
            // The server has ignored the request for bands.
            bytes => report.extend_from_slice(bytes),
        }
        rest = after;
    }
    let printed = String::from_utf8_lossy(&printed);
    let words: Vec<&str> = printed.split_whitespace().filter(|word| *word != "error:").collect();
    (String::from_utf8_lossy(&report).into_owned(), words.join(" "))
}

/// The address is one that the host links to the account, and that publishes no private one.
fn author_of(service: Service, user: &Value, host: &str) -> Result<String, Malformed> {
    let (login, id): (String, u64) = (field(user, by_host!(service, LOGIN_FIELD))?, field(user, "id")?);
    let login = login.replace(|character: char| character.is_control() || "<>".contains(character), "");
    let address = match service {
        Service::Gitea => format!("{login}@noreply.{host}"),
        Service::GitHub => format!("{id}+{login}@users.noreply.{host}"),
        Service::GitLab => format!("{id}-{login}@users.noreply.{host}"),
    };
    Ok(format!("{login} <{address}>"))
}

/// `sha` is any id of the repository. Its length tells the hash function.
pub(super) fn empty_pack(sha: &str) -> Vec<u8> {
    let checksum = match sha.len() {
        64 => Sha256::digest(EMPTY_PACK).to_vec(),
        _ => hex::decode(EMPTY_PACK_SHA1).expect("the constant is hexadecimal"),
    };
    [EMPTY_PACK, checksum.as_slice()].concat()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_refused_push_keeps_the_words_of_the_hook() {
        let report = "000eunpack ok\n0031ng refs/heads/main pre-receive hook declined\n0000";
        let printed = "\nerror:\nerror: branch main is the default branch and cannot be deleted\nerror:\n";
        let answer = format!("0053\x02{printed}0048\x01{report}0000");
        let words = "branch main is the default branch and cannot be deleted";
        assert_eq!(split_bands(answer.as_bytes()), (report.to_owned(), words.to_owned()));
        let (plain, words) = split_bands(report.as_bytes());
        assert_eq!((&*plain, &*words), ("unpack ok\nng refs/heads/main pre-receive hook declined\n", ""));
    }

    #[test]
    fn the_author_has_the_private_address_of_the_account() {
        let user = json!({"id": 7, "login": "ann", "username": "<a>\nnn", "email": "ann@home.test"});
        for (service, address) in [
            (Service::Gitea, "ann@noreply.git.test"),
            (Service::GitHub, "7+ann@users.noreply.git.test"),
            (Service::GitLab, "7-ann@users.noreply.git.test"),
        ] {
            assert_eq!(author_of(service, &user, "git.test"), Ok(format!("ann <{address}>")));
        }
    }
}
