//! Shows the state of a landing to people, together with its ledger. The description of a person's pull request belongs
//! to its author, so that landing keeps both in a comment.

use std::collections::BTreeMap;

use orc_domain::RunId;
use orc_internal::{
    commit_status::one_line,
    git_host::{Draft, GitHosts, HostError, PullRequest, Remote, Thread},
};

use super::{
    super::Failed,
    Landing,
    facts::Facts,
    ledger::{LEDGER_START, Ledger, STATE_START, Signer},
};
use crate::repositories::is_insider;

const STATE_CHARS_MAX: usize = 1_000;

/// The comment that has the ledger of a person's pull request.
pub(super) struct Note {
    pub(super) id: u64,
    pub(super) body: String,
}

impl Landing<'_> {
    /// The step has its result, even if the pull request keeps an older state.
    pub(super) async fn finish(&mut self, state: &str) {
        (self.ledger.entry, self.ledger.is_final) = (None, true);
        if self.facts.is_commanded() && self.note.is_none() {
            return;
        }
        if let Err(failed) = self.write(state).await {
            tracing::warn!(number = self.number(), cause = %failed.error.message, "a pull request keeps its state");
        }
    }

    /// Writes the ledger and the state that people see, unless the host has both.
    pub(super) async fn save(&mut self, state: &str) -> Result<(), Failed> {
        self.ledger.is_final = false;
        self.write(state).await
    }

    async fn write(&mut self, state: &str) -> Result<(), Failed> {
        self.ledger.run = self.action.runs.last().map(|top| top.id);
        let state = one_line(state, STATE_CHARS_MAX);
        if self.facts.is_commanded() {
            return self.save_note(&state).await;
        }
        let Facts { proposal: Some(proposal), branch, target, .. } = &mut self.facts else { return Ok(()) };
        let Some(body) = self.ledger.write(&proposal.body, &state, &self.signer, branch)? else {
            return Ok(());
        };
        self.action.check_wanted()?;
        let PullRequest { number, title, .. } = &proposal.request;
        let draft = Draft { number: Some(*number), branch, base: target, title, body: &body };
        self.action.hosts.propose(&self.action.remote, draft).await?;
        proposal.body = body;
        Ok(())
    }

    async fn save_note(&mut self, state: &str) -> Result<(), Failed> {
        let (old, number) = (self.note.as_ref().map_or("", |note| note.body.as_str()), self.number());
        let Some(body) = self.ledger.write(old, state, &self.signer, &subject(number))? else {
            return Ok(());
        };
        self.action.check_wanted()?;
        let (hosts, remote, thread) = (self.action.hosts, &self.action.remote, Thread::PullRequest(number));
        let id = match &self.note {
            Some(note) => hosts.edit_comment(remote, thread, note.id, &body).await.map(|()| note.id)?,
            None => hosts.add_comment(remote, thread, &body).await?,
        };
        self.note = Some(Note { id, body });
        Ok(())
    }

    pub(super) async fn notes_on(&self, number: u64) -> Result<Vec<(Note, Ledger)>, HostError> {
        read(self.action.hosts, &self.action.remote, &self.signer, number).await
    }
}

pub(super) fn waiting(cause: &str) -> String {
    format!("This pull request waits, because {cause}.")
}

/// The comments of a pull request that have a valid ledger, oldest first. A stranger's copy does not count.
pub(super) async fn read(
    hosts: &dyn GitHosts,
    remote: &Remote,
    signer: &Signer,
    number: u64,
) -> Result<Vec<(Note, Ledger)>, HostError> {
    let (mut all, mut authors) = (Vec::new(), BTreeMap::<String, bool>::new());
    for comment in hosts.comments(remote, Thread::PullRequest(number), LEDGER_START).await? {
        let ledger = Ledger::read(&comment.body, signer, &subject(number));
        let is_own = match authors.get(&comment.author).copied() {
            _ if ledger.heads.is_empty() => continue,
            Some(known) => known,
            None => is_insider(hosts, remote, &comment.author).await?,
        };
        authors.insert(comment.author, is_own);
        all.extend(is_own.then_some((Note { id: comment.id, body: comment.body }, ledger)));
    }
    Ok(all)
}

/// The comments that name a run as following the pull request, even if a restore has lost the key of their signature.
pub(super) async fn claims(
    hosts: &dyn GitHosts,
    remote: &Remote,
    number: u64,
) -> Result<Vec<(Note, RunId)>, HostError> {
    let (mut all, mut strangers) = (Vec::new(), Vec::<String>::new());
    for comment in hosts.comments(remote, Thread::PullRequest(number), LEDGER_START).await? {
        if comment.body.trim_start().starts_with(STATE_START)
            && !strangers.contains(&comment.author)
            && let Some(run) = Ledger::claimed_run(&comment.body)
        {
            if is_insider(hosts, remote, &comment.author).await? {
                all.push((Note { id: comment.id, body: comment.body }, run));
            } else {
                strangers.push(comment.author);
            }
        }
    }
    Ok(all)
}

/// Takes the place of the branch in a signature, because forks can have branches of the same name.
pub(super) fn subject(number: u64) -> String {
    format!("#{number}")
}
