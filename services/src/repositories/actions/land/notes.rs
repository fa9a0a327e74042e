//! Shows the state of a landing to people, in one comment together with its ledger. An edit of the description would
//! restart each workflow that runs on edits, and the description of a person's pull request belongs to its author.
//!
//! The description of an agent's pull request has the first ledger, which counts until the comment exists. Under
//! earlier rules, it has the current one and the state, because an older node reads no comment.

use std::collections::BTreeMap;

use orc_domain::{RuleChange, RunId};
use orc_internal::{
    commit_status::one_line,
    git_host::{Draft, HostError, Proposal, PullRequest, Thread},
};

use super::{
    super::Failed,
    Landing,
    facts::Request,
    ledger::{LEDGER_START, Ledger, STATE_START, Signer, without_state},
};
use crate::repositories::{host_ci::HostCi, is_insider};

const STATE_CHARS_MAX: usize = 1_000;
/// A host's client returns this many comments.
const COMMENTS_MAX: usize = 1_000;

/// A comment that has a ledger.
pub(super) struct Note {
    pub(super) id: u64,
    pub(super) body: String,
}

/// Reads and writes the notes of a repository's pull requests.
#[derive(Clone, Copy)]
pub(super) struct Notes<'a> {
    pub(super) host: HostCi<'a>,
    pub(super) signer: &'a Signer,
}

impl Landing<'_> {
    pub(super) fn notes(&self) -> Notes<'_> {
        Notes { host: self.action.ci(), signer: &self.signer }
    }

    /// Whether the ledger of an agent's pull request belongs into a comment.
    pub(super) fn takes_notes(&self) -> bool {
        self.action.cluster.rules().has(RuleChange::LandingsKnowTheHost)
    }

    /// The step has its result, even if the pull request keeps an older state.
    pub(super) async fn finish(&mut self, state: &str) {
        (self.ledger.entry, self.ledger.is_final) = (None, true);
        match &self.facts.request {
            Request::Command(_) if self.note.is_none() => return,
            Request::Command(_) => {}
            Request::Round(round) => self.ledger.ended_in = Some((round.step.clone(), round.index)),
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
        let Some(proposal) = &self.facts.proposal else { return Ok(()) };
        let (state, number) = (one_line(state, STATE_CHARS_MAX), proposal.request.number);
        (self.ledger.run, self.ledger.is_of_agent) = (self.facts.top, !self.facts.is_commanded());
        let description = if self.facts.is_commanded() {
            return self.save_note(number, &state).await;
        } else if self.takes_notes() {
            let outdated = without_state(&proposal.body);
            self.save_note(number, &state).await?;
            outdated
        } else {
            self.ledger.write(&proposal.body, &state, &self.signer, &self.facts.branch)?
        };
        if let Some(body) = description {
            self.action.check_wanted()?;
            self.notes().describe(&self.proposal().request, &body).await?;
            self.facts.proposal.iter_mut().for_each(|proposal| proposal.body.clone_from(&body));
        }
        Ok(())
    }

    pub(super) async fn save_note(&mut self, number: u64, state: &str) -> Result<(), Failed> {
        let old = self.note.as_ref().map_or("", |note| note.body.as_str());
        let subject = if self.facts.is_commanded() { subject(number) } else { self.facts.branch.clone() };
        let Some(body) = self.ledger.write(old, state, &self.signer, &subject)? else { return Ok(()) };
        self.action.check_wanted()?;
        let (hosts, remote, thread) = (self.action.hosts, &self.action.remote, Thread::PullRequest(number));
        let id = match &self.note {
            Some(note) => match hosts.edit_comment(remote, thread, note.id, &body).await {
                Err(HostError::NotFound(_)) => {
                    return Err(self.action.paused("its comment was just deleted"));
                }
                edited => edited.map(|()| note.id)?,
            },
            None => hosts.add_comment(remote, thread, &body).await?,
        };
        (self.note, self.facts.has_lost_note) = (Some(Note { id, body }), false);
        Ok(())
    }
}

impl Notes<'_> {
    /// The note of an agent's landing, and the ledger that counts. Fails with [`HostError::Invalid`] if a flood of
    /// comments may hide the note.
    pub(super) async fn of_agent(self, proposal: &Proposal) -> Result<(Option<Note>, Ledger), HostError> {
        let PullRequest { number, branch, author, .. } = &proposal.request;
        let mut own = self.own(*number, Some(author), true).await?;
        let read = |body: &str| {
            Some(Ledger::read(body, self.signer, branch)).filter(|ledger| *ledger != Ledger::default())
        };
        // A later one is that of an attempt whose request has arrived late.
        own.sort_by_key(|note| read(&note.body).is_none());
        let note = own.into_iter().next();
        let ledger = note.as_ref().and_then(|note| read(&note.body)).or_else(|| read(&proposal.body));
        Ok((note, ledger.unwrap_or_default()))
    }

    /// The notes of commands that have a valid ledger, oldest first.
    pub(super) async fn of_commands(self, number: u64) -> Result<Vec<(Note, Ledger)>, HostError> {
        let read = |note: Note| {
            let ledger = Ledger::read(&note.body, self.signer, &subject(number));
            (!ledger.heads.is_empty()).then_some((note, ledger))
        };
        Ok(self.own(number, None, false).await?.into_iter().filter_map(read).collect())
    }

    /// The notes of commands that name a run as following the pull request, even if a restore has lost the key of their
    /// signature.
    pub(super) async fn claims(self, number: u64) -> Result<Vec<(Note, RunId)>, HostError> {
        let claim = |note: Note| Ledger::claimed_run(&note.body).map(|run| (note, run));
        Ok(self.own(number, None, false).await?.into_iter().filter_map(claim).collect())
    }

    /// The comments that claim to have a ledger of this kind, oldest first. A stranger's copy does not count. `known` is
    /// an account that counts.
    async fn own(self, number: u64, known: Option<&str>, is_of_agent: bool) -> Result<Vec<Note>, HostError> {
        let HostCi { hosts, remote } = self.host;
        let comments = hosts.comments(remote, Thread::PullRequest(number), LEDGER_START).await?;
        let is_full = comments.len() >= COMMENTS_MAX;
        let mut authors: BTreeMap<String, bool> =
            known.map(|login| (login.to_owned(), true)).into_iter().collect();
        let mut all = Vec::new();
        for comment in comments {
            let is_wanted = comment.body.trim_start().starts_with(STATE_START)
                && Ledger::claimed(&comment.body).is_some_and(|ledger| ledger.is_of_agent == is_of_agent);
            // Each further author would cost a call.
            let is_needless = is_of_agent && !all.is_empty();
            let is_own = match authors.get(&comment.author).copied() {
                _ if !is_wanted => continue,
                Some(is_own) => is_own,
                None => !is_needless && is_insider(hosts, remote, &comment.author).await?,
            };
            authors.insert(comment.author, is_own);
            all.extend(is_own.then_some(Note { id: comment.id, body: comment.body }));
        }
        if is_full && all.is_empty() && is_of_agent {
            return Err(HostError::Invalid(format!(
                "more than {COMMENTS_MAX} comments imitate the landing's own"
            )));
        }
        Ok(all)
    }

    pub(super) async fn describe(self, request: &PullRequest, body: &str) -> Result<(), HostError> {
        let PullRequest { number, branch, base, title, .. } = request;
        self.host
            .hosts
            .propose(self.host.remote, Draft { number: Some(*number), branch, base, title, body })
            .await
            .map(drop)
    }
}

pub(super) fn waiting(cause: &str) -> String {
    format!("This pull request waits, because {cause}.")
}

/// Takes the place of the branch in a signature, because forks can have branches of the same name.
pub(super) fn subject(number: u64) -> String {
    format!("#{number}")
}
