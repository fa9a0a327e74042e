//! `repo.pull_request`: pushes a worker's commit to the run's own branch, and opens or updates its pull request.

use orc_internal::{
    git_host::{Draft, Push},
    skip_marks::disarm,
};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{Action, Failed, marked, marker};
use crate::repositories::reference;

pub(super) const TITLE_CHARS_MAX: usize = 200;

pub struct BuiltCommit {
    pub sha: String,
    pub pack: Vec<u8>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Arguments {
    change: Map<String, Value>,
    title: String,
    #[serde(default)]
    body: String,
    branch: Option<String>,
}

impl Action<'_> {
    pub(super) async fn pull_request(&self, commit: Option<BuiltCommit>) -> Result<Value, Failed> {
        let Arguments { change, title, body, branch } = self.arguments()?;
        // The worker asks for the author before it builds the commit.
        let Some(BuiltCommit { sha, pack }) = commit else {
            let author = self.hosts.author(&self.remote).await?;
            return Ok(json!({"author": author}));
        };
        let (mut change, branch, base) = (Value::from(change), self.branch(branch).await?, self.target()?);
        self.check_change_base(change["base"].as_str().unwrap_or_default(), base).await?;
        let title: String =
            disarm(&title).trim().lines().next().unwrap_or_default().chars().take(TITLE_CHARS_MAX).collect();
        if title.is_empty() {
            return Err(Failed::invalid("the `title` of a pull request must not be empty"));
        }
        self.check_publishable().await?;
        let name = reference::of_branch(&branch);
        let head = self.hosts.heads(&self.remote, &[&name]).await?.refs.remove(&*name);
        let open = if head.is_some() { self.hosts.pull_requests(&self.remote).await? } else { Vec::new() };
        let own: Vec<_> = open.iter().filter(|open| !open.is_fork && open.branch == branch).collect();
        let number = own.iter().find(|open| open.base == base).map(|open| open.number);
        if let (None, Some(other)) = (number, own.first()) {
            self.await_retarget(other.number).await?;
        }
        if head.as_ref() != Some(&sha) {
            if let Some(head) = &head {
                self.check_own(&branch, head, number).await?;
            }
            self.check_wanted()?;
            self.hosts
                .push(&self.remote, Push { branch: &branch, old: head.as_deref(), new: &sha, pack })
                .await?;
        }
        let body = marked(&disarm(&body), &marker(&sha));
        let draft = Draft { number, branch: &branch, base, title: &title, body: &body };
        let (number, url) = self.hosts.propose(&self.remote, draft).await?;
        change["commit"] = json!(sha);
        change["pullRequest"] = json!({"number": number, "url": url});
        Ok(json!({"number": number, "url": url, "branch": branch, "commit": sha, "change": change}))
    }

    /// A base outside the target branch could bring along commits that the diff does not show.
    async fn check_change_base(&self, base: &str, target: &str) -> Result<(), Failed> {
        let own: &str = &self.git.sha;
        if base == own && self.git.branch.as_deref() == Some(target) {
            return Ok(());
        }
        let name = reference::of_branch(target);
        let tip = self.hosts.heads(&self.remote, &[&name]).await?.refs.remove(&*name);
        let is_id = base.len() == own.len() && base.bytes().all(|digit| digit.is_ascii_hexdigit());
        if let Some(tip) = tip.filter(|_| is_id)
            && self.hosts.contains(&self.remote, &tip, base).await?
            && self.hosts.contains(&self.remote, base, own).await?
        {
            return Ok(());
        }
        Err(Failed::invalid(format!(
            "the change must begin at the run's commit {own}, or at a later one of {target}: check out no other \
             one, and end `change.onto` with a commit of that branch"
        )))
    }

    /// A new round replaces the branch's commit, which must not discard the work of a person.
    async fn check_own(&self, branch: &str, head: &str, number: Option<u64>) -> Result<(), Failed> {
        let Some(number) = number else {
            return Err(Failed::new(
                "PULL_REQUEST_CLOSED",
                format!("{branch} has no open pull request: reopen it, and retry the run"),
            ));
        };
        if self.hosts.proposal(&self.remote, number).await?.body.contains(&marker(head)) {
            return Ok(());
        }
        let message = format!(
            "{branch} has the commit {head:.12}, which this run did not push: finish #{number} by hand, or start a new run"
        );
        Err(Failed::new("HEAD_MOVED", message))
    }
}
