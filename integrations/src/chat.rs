//! Posts the notices of repositories to the incoming hook of a chat. Slack and Mattermost read `text`, Discord
//! reads `content`, and programs read the other fields.

use std::sync::OnceLock;

use orc_internal::git_host::{HostError, Notice, NoticeKind};
use reqwest::header::CONTENT_TYPE;
use serde_json::{Value, json};

use crate::{http, markdown::code_span};

/// Discord refuses a message of more than 2,000 characters.
const QUOTE_CHARS_MAX: usize = 200;

/// Creates its HTTP client for the first message.
#[derive(Debug, Default)]
pub struct Chat(OnceLock<Result<reqwest::Client, String>>);

impl Chat {
    /// Fails with [`HostError::Invalid`] if the receiver refuses this very message. No error has the address,
    /// which is a credential.
    pub async fn post(&self, url: &str, notice: &Notice, link: &str) -> Result<(), HostError> {
        let unavailable = |message| HostError::Unavailable { message, retry_after: None };
        let client = self.0.get_or_init(|| http::client().map_err(|error| error.to_string()));
        let request = client.clone().map_err(unavailable)?.post(url);
        let sent =
            request.header(CONTENT_TYPE, "application/json").body(body(notice, link).to_string()).send();
        match sent.await.map_err(|error| unavailable(http::describe(error)))?.status().as_u16() {
            200..300 => Ok(()),
            status @ (400 | 413 | 422) => Err(HostError::Invalid(format!("the receiver answered {status}"))),
            status => {
                Err(unavailable(format!("the receiver answered {status}: check the address of --notify")))
            }
        }
    }
}

fn body(notice: &Notice, link: &str) -> Value {
    let git = &notice.git;
    let (event, news) = match notice.kind {
        NoticeKind::Broken => ("broken", "is broken"),
        NoticeKind::Recovered => ("recovered", "passes again"),
        NoticeKind::Approval => ("approval", "waits for approval"),
    };
    let place =
        git.pr.map(|number| format!("#{number}")).or_else(|| git.tag.clone()).or_else(|| git.branch.clone());
    let content = format!(
        "{} {news} on {} of {}{}\n{:.7} {} by {}\n{link}",
        quoted(&git.file),
        quoted(&place.unwrap_or_default()),
        quoted(&git.repo),
        notice.detail.as_ref().map(|detail| format!(": {}", quoted(detail))).unwrap_or_default(),
        git.sha,
        quoted(&git.message),
        quoted(&git.author),
    );
    json!({
        // Slack finds mentions such as <!channel> even in code.
        "text": content.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;"),
        "content": content,
        "allowed_mentions": {"parse": []},
        "event": event,
        "runId": notice.run_id,
        "url": link,
        "git": git,
        "detail": notice.detail,
    })
}

/// Slack knows no longer fences, so a backtick would end the code.
fn quoted(text: &str) -> String {
    code_span(&text.chars().take(QUOTE_CHARS_MAX).collect::<String>().replace('`', "'"))
}
