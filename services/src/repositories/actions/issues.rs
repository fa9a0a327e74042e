//! `repo.get_issue` and `repo.comment`.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use orc_domain::NOT_GRANTED;
use orc_internal::git_host::{HostError, HostKind, Issue, Picture, Thread};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Action, Failed, PICTURES, marked, marker};
use crate::repositories::work::confidential::hidden_requirement;

/// A step's output may have 256 KiB.
const OUTPUT_BYTES_MAX: usize = 240 * 1024;
const COMMENTS_MAX: usize = 100;
const PICTURES_BYTES_MAX: usize = 10 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Lookup {
    issue: Option<u64>,
    #[serde(default)]
    pictures: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct NewComment {
    body: String,
    issue: Option<u64>,
    pull_request: Option<u64>,
}

impl Action<'_> {
    pub(super) async fn get_issue(&self) -> Result<Value, Failed> {
        let Lookup { issue, pictures } = self.arguments()?;
        let issue = self.issue(issue).await?;
        let mut all = self.hosts.comments(&self.remote, Thread::Issue(issue.number), "").await?;
        let (mut output, count) = (json!(issue), all.len());
        let (mut bytes, mut kept, mut writers) =
            (output.to_string().len(), Vec::new(), BTreeMap::<String, bool>::new());
        while let Some(comment) = all.pop() {
            let can_write = match writers.get(&comment.author) {
                Some(known) => *known,
                None => self.hosts.may_steer(&self.remote, &comment.author).await?,
            };
            let shown = json!({"author": comment.author, "canWrite": can_write, "body": comment.body, "at": comment.at});
            writers.insert(comment.author, can_write);
            bytes += shown.to_string().len();
            if bytes > OUTPUT_BYTES_MAX || kept.len() == COMMENTS_MAX {
                break;
            }
            kept.push(shown);
        }
        output["truncated"] = (kept.len() < count).into();
        output["comments"] = kept.into_iter().rev().collect();
        if pictures {
            self.add_pictures(&issue, &mut output).await?;
        }
        Ok(output)
    }

    /// The run's own issue gives the pictures of the text that a writer has vouched for. Another one gives those of its body.
    async fn add_pictures(&self, issue: &Issue, output: &mut Value) -> Result<(), Failed> {
        let vouched = self.issue_text().filter(|_| self.own_issue() == Some(issue.number));
        let all =
            self.hosts.pictures(&self.remote, issue.number, vouched.as_ref().unwrap_or(&issue.body)).await?;
        let (mut files, mut notes, mut room) = (BTreeMap::new(), Vec::new(), PICTURES_BYTES_MAX);
        for Picture { address, content } in all {
            let named = content.and_then(|bytes| {
                Ok((extension_of(&bytes).ok_or("it is no PNG, JPEG, GIF or WebP")?, bytes))
            });
            notes.push(match named {
                Ok((extension, bytes)) if bytes.len() <= room => {
                    room -= bytes.len();
                    let name = format!("picture-{}.{extension}", files.len() + 1);
                    files.insert(name.clone(), STANDARD.encode(bytes));
                    format!("{address} is the file {name}.")
                }
                Ok(_) => format!("{address} is left out, because the pictures have more than 10 MiB."),
                Err(cause) => format!("{address} is left out, because {cause}."),
            });
        }
        (output[PICTURES], output["pictureNotes"]) = (json!(files), notes.join("\n").into());
        Ok(())
    }

    pub(super) async fn comment(&self) -> Result<Value, Failed> {
        let NewComment { body, issue, pull_request } = self.arguments()?;
        let own = self.git.pr.filter(|_| self.git.event.is_review());
        if own.is_some() && (issue.is_some() || (pull_request.is_some() && pull_request != own)) {
            let message =
                "this run may comment only on its own pull request: remove `issue` and `pullRequest`";
            return Err(Failed::new(NOT_GRANTED, message));
        }
        // Gitea reports the comments of a missing issue as an outage, so the number is checked first.
        let thread = match (issue, own.or(pull_request)) {
            _ if body.trim().is_empty() => {
                return Err(Failed::invalid("the `body` of a comment must not be empty"));
            }
            (Some(_), Some(_)) => return Err(Failed::invalid("write either `issue` or `pullRequest`")),
            (None, Some(number)) => {
                Thread::PullRequest(self.hosts.proposal(&self.remote, number).await?.request.number)
            }
            (_, None) => Thread::Issue(self.issue(issue).await?.number),
        };
        let step = self.task.id.step().map(|(_, step)| step);
        let marker = marker(&self.fingerprint(&json!([self.roles, step, body]).to_string()));
        if let Some(comment) = self.hosts.comments(&self.remote, thread, &marker).await?.first() {
            return Ok(json!({"id": comment.id}));
        }
        self.check_wanted()?;
        // The text may be a stranger's, and a landing would take it for a blocking review of the own account.
        let body = body.replace("<!-- orc:", "&lt;!-- orc:");
        let id = self.hosts.add_comment(&self.remote, thread, &marked(&body, &marker)).await?;
        Ok(json!({"id": id}))
    }

    pub(super) async fn post_once(&self, thread: Thread, text: &str, id: &str) -> Result<(), Failed> {
        let marker = marker(id);
        if text.is_empty() || !self.hosts.comments(&self.remote, thread, &marker).await?.is_empty() {
            return Ok(());
        }
        self.check_wanted()?;
        self.hosts.add_comment(&self.remote, thread, &marked(text, &marker)).await?;
        Ok(())
    }

    /// An issue, or the requirement whose task it is, may become confidential after its run has started.
    pub(super) async fn check_publishable(&self) -> Result<(), Failed> {
        let (hosts, remote) = (self.hosts, &self.remote);
        let Some(own) = self.own_issue().filter(|_| remote.kind == HostKind::GitLab) else { return Ok(()) };
        let hidden = if !self.began_confidential
            && hosts.issue(remote, own).await?.is_some_and(|issue| issue.confidential)
        {
            Some(own)
        } else if let Some(item) = self.work_item().await?.map(Box::new) {
            Box::pin(hidden_requirement(self.cluster, hosts, remote, &item)).await?
        } else {
            None
        };
        let Some(number) = hidden else { return Ok(()) };
        let message = format!(
            "issue #{number} has become confidential, and this step would publish work on it: make the issue \
             public, and retry the run"
        );
        Err(Failed::new(NOT_GRANTED, message))
    }

    async fn issue(&self, given: Option<u64>) -> Result<Issue, Failed> {
        let number = given.or(self.own_issue());
        let number =
            number.ok_or_else(|| Failed::invalid("no issue has started this run: write `issue: NUMBER`"))?;
        let found = self.hosts.issue(&self.remote, number).await?;
        Ok(found.ok_or_else(|| HostError::NotFound(format!("{} has no issue #{number}", self.git.repo)))?)
    }
}

/// The formats that models can see.
fn extension_of(bytes: &[u8]) -> Option<&'static str> {
    match bytes {
        [0x89, b'P', b'N', b'G', ..] => Some("png"),
        [0xff, 0xd8, 0xff, ..] => Some("jpg"),
        [b'G', b'I', b'F', b'8', ..] => Some("gif"),
        [b'R', b'I', b'F', b'F', _, _, _, _, b'W', b'E', b'B', b'P', ..] => Some("webp"),
        _ => None,
    }
}
