//! Replaces the state of a landing whose run has ended before it. The step cannot do that, because it gets no call
//! after a cancel, a timeout, the failure of another step or a restore.

use std::sync::Arc;

use orc_domain::{Definition, GitEvent, Repository, Run, RunId, State, StepKind};
use orc_internal::git_host::{HostError, Proposal, QueueRequest, QueueState, Remote, Thread};

use super::{
    super::branch::{branch_digits, is_loop},
    ledger::{Ledger, Signer},
    notes::{self, Notes},
};
use crate::repositories::{Repositories, RepositoryError, host_ci::HostCi, is_of_agent};

const LOST: &str = "it was lost in a restore";

impl Repositories {
    /// `run` has ended with `outcome`. Returns false if the call must be repeated later.
    pub(in crate::repositories) async fn mark_abandoned(
        &self,
        repository: &Repository,
        run: &Arc<Run>,
        outcome: &str,
    ) -> Result<bool, RepositoryError> {
        let Some(git) = run.origin.repository_file() else { return Ok(true) };
        let Some(signer) = Signer::of(&self.cluster, git.repo_id) else { return Ok(true) };
        let ended = Arc::clone(run);
        if self.cluster.inspect(move |state: &State| has_successor(state, &ended)).await? {
            return Ok(false);
        }
        let hosts = &**self.hosts()?;
        let remote = self.polling_remote(repository).await?;
        let notes = Notes { host: HostCi { hosts, remote: &remote }, signer: &signer };
        let ending = Ending { notes, run: run.id, outcome };
        if let Some((_, number)) = commanded_pull(run) {
            for (note, _) in notes.claims(number).await?.into_iter().filter(|(_, claimed)| *claimed == run.id)
            {
                if let Some(body) = ending.end(number, &note.body, &notes::subject(number)).await? {
                    hosts.edit_comment(&remote, Thread::PullRequest(number), note.id, &body).await?;
                }
            }
            // The agent of a command has a pull request of its own.
            let definition = self.cluster.find_definition(run.definition).await?;
            if definition.is_none_or(|definition| !definition.has_action("agent")) {
                return Ok(true);
            }
        }
        let suffix = self.suffix_of_branches(run).await?;
        let mut open = hosts.pull_requests(&remote).await?;
        open.retain(|request| is_of_agent(request) && request.branch.ends_with(&suffix));
        for listed in open {
            let proposal = hosts.proposal(&remote, listed.number).await?;
            let place = Place::of_agent(notes, &proposal).await?;
            if Ledger::claimed_run(&place.body) == Some(run.id) {
                ending.end_agent(&proposal, place).await?;
            }
        }
        Ok(true)
    }

    /// Ends the landings of unknown runs on a pull request. Returns false if the call must be repeated later.
    pub(in crate::repositories) async fn mark_lost(
        &self,
        repo_id: u64,
        remote: &Remote,
        number: u64,
    ) -> Result<bool, RepositoryError> {
        let Some(signer) = Signer::of(&self.cluster, repo_id) else { return Ok(true) };
        let (hosts, thread) = (&**self.hosts()?, Thread::PullRequest(number));
        let notes = Notes { host: HostCi { hosts, remote }, signer: &signer };
        let ending = |run| Ending { notes, run, outcome: LOST };
        let proposal = hosts.proposal(remote, number).await?;
        if is_of_agent(&proposal.request) {
            let place = Place::of_agent(notes, &proposal).await?;
            if let Some(run) = self.lost_run(&place.body, &signer, &proposal.request.branch).await? {
                ending(run).end_agent(&proposal, place).await?;
            }
        }
        for (note, _) in notes.claims(number).await? {
            if let Some(run) = self.lost_run(&note.body, &signer, &notes::subject(number)).await? {
                if self.cluster.inspect(move |state: &State| has_command(state, (repo_id, number))).await? {
                    return Ok(false);
                }
                if let Some(body) = ending(run).end(number, &note.body, &notes::subject(number)).await? {
                    hosts.edit_comment(remote, thread, note.id, &body).await?;
                }
            }
        }
        Ok(true)
    }

    /// Without the old key, a known run may have ended before the repository had a token again.
    async fn lost_run(
        &self,
        body: &str,
        signer: &Signer,
        subject: &str,
    ) -> Result<Option<RunId>, RepositoryError> {
        let Some(run) = Ledger::claimed_run(body) else { return Ok(None) };
        let is_void = Ledger::read(body, signer, subject).run.is_none();
        let known = self.cluster.find_run(run).await?;
        Ok(known.is_none_or(|known| is_void && known.ended_at.is_some()).then_some(run))
    }

    /// Saves a request for each pull request of another run. It is empty if the run can have several branches.
    async fn suffix_of_branches(&self, run: &Arc<Run>) -> Result<String, RepositoryError> {
        let definition = self.cluster.find_definition(run.definition).await?;
        let has_several = |own: Arc<Definition>| {
            own.all_steps()
                .any(|step| matches!(step.kind, StepKind::ForEach { .. }) || !step.options.calls.is_empty())
                || own.all_steps().filter(|step| is_loop(step)).count() > 1
        };
        if definition.is_none_or(has_several) {
            return Ok(String::new());
        }
        Ok(branch_digits(self.original_of(Arc::clone(run)).await?, &[]))
    }
}

/// The text that has the ledger of an agent's landing.
struct Place {
    /// `None` for the description.
    note: Option<u64>,
    body: String,
}

impl Place {
    async fn of_agent(notes: Notes<'_>, proposal: &Proposal) -> Result<Place, HostError> {
        Ok(match notes.of_agent(proposal).await {
            Ok((Some(note), _)) => Place { note: Some(note.id), body: note.body },
            Ok((None, _)) | Err(HostError::Invalid(_)) => Place { note: None, body: proposal.body.clone() },
            Err(error) => return Err(error),
        })
    }
}

struct Ending<'a> {
    notes: Notes<'a>,
    run: RunId,
    outcome: &'a str,
}

impl Ending<'_> {
    async fn end_agent(&self, Proposal { request, .. }: &Proposal, place: Place) -> Result<(), HostError> {
        let Some(body) = self.end(request.number, &place.body, &request.branch).await? else { return Ok(()) };
        let HostCi { hosts, remote } = self.notes.host;
        match place.note {
            Some(id) => hosts.edit_comment(remote, Thread::PullRequest(request.number), id, &body).await,
            None => self.notes.describe(request, &body).await,
        }
    }

    /// Takes the pull request out of the host's queue, and returns its new `body`.
    async fn end(&self, number: u64, body: &str, subject: &str) -> Result<Option<String>, HostError> {
        let Ending { notes: Notes { host: HostCi { hosts, remote }, signer }, run, outcome } = *self;
        let ledger = Ledger::read(body, signer, subject);
        let is_handed_over = ledger.may_be_in_host_queue()
            && matches!(hosts.host_queue(remote, number, QueueRequest::Leave).await?, QueueState::Refused(_));
        let warning = if is_handed_over { " The host's queue may still merge it." } else { "" };
        let text = format!(
            "The run `{run}` has ended, and no longer follows this pull request: {outcome}.{warning}"
        );
        let is_of_agent = Ledger::claimed(body).is_some_and(|claimed| claimed.is_of_agent);
        let ledger = Ledger { is_final: true, is_of_agent, entry: None, is_handed_over, ..ledger };
        Ok(ledger.write(body, &text, signer, subject).ok().flatten())
    }
}

/// Whether a retry or another command may be writing the same ledger. No host compares a text before it replaces it.
fn has_successor(state: &State, ended: &Run) -> bool {
    let mut live = state.runs_with_commit().filter(|run| run.ended_at.is_none());
    live.any(|run| run.earlier.is_some_and(|earlier| earlier.run == ended.id))
        || commanded_pull(ended).is_some_and(|pull| has_command(state, pull))
}

fn has_command(state: &State, pull: (u64, u64)) -> bool {
    state.runs_with_commit().any(|run| run.ended_at.is_none() && commanded_pull(run) == Some(pull))
}

/// The repository's id and the number of the pull request, if a command has started the run.
fn commanded_pull(run: &Run) -> Option<(u64, u64)> {
    let git = run.origin.repository_file().filter(|git| git.event == GitEvent::Comment)?;
    Some((git.repo_id, git.pr?))
}
