//! Lands a person's pull request. A writer's command is the approval of the run's commit. With no agent to repair it,
//! an obstacle ends the landing with a comment.

use orc_domain::{GitEvent, RunId, RunStatus, State, Text};
use orc_internal::{
    commit_status::one_line,
    git_host::{HostError, Proposal, SentState, Thread},
    json_text,
};
use orc_raft::error::ReadError;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::OnceCell;

use super::{
    super::{Action, Failed, WorkerReport, marked, marker, readiness::names_in, texts::inert},
    Arguments, Landing, Pull, ended, is_of_agent,
    ledger::{Ledger, Signer},
    notes::claims,
    reviewers::UNANSWERED,
    unreadable,
};
use crate::replica::Cluster;

pub(super) const PUSHED: &str = "its branch has changed since the command. Read the new commits";
pub(super) const NOT_MERGED: &str = "This pull request is not merged, because";
const CAUSE_CHARS_MAX: usize = 4_000;

#[derive(Deserialize)]
struct Trigger {
    comment: Command,
}

#[derive(Deserialize)]
struct Command {
    id: u64,
    author: String,
}

/// A run of the trigger `comment` that has not ended.
pub(super) struct LiveCommand {
    run: RunId,
    file: Text,
    pub(super) number: u64,
}

/// The landing of an agent reads the commands of its pull request itself. After a failure or a cancel of its run, they
/// count as for a person's pull request.
pub(in crate::repositories) async fn is_left_to_agent(
    cluster: &Cluster,
    repo_id: u64,
    proposal: &Proposal,
) -> Result<bool, ReadError> {
    let signer = Signer::of(cluster, repo_id).filter(|_| is_of_agent(&proposal.request));
    let id = signer.and_then(|signer| Ledger::read(&proposal.body, &signer, &proposal.request.branch).run);
    let Some(id) = id else { return Ok(false) };
    let run = cluster.find_run(id).await?;
    Ok(run.is_some_and(|run| run.ended_at.is_none() || run.status == RunStatus::Completed))
}

impl Action<'_> {
    pub(super) async fn obey(&self, arguments: Arguments, report: WorkerReport) -> Result<Value, Failed> {
        let (number, command) = self.command()?;
        let own = self.runs.last().map(|top| top.id);
        let is_earlier =
            |live: &LiveCommand| live.number == number && live.file == self.git.path && Some(live.run) < own;
        if self.live_commands().await?.iter().any(is_earlier) {
            return Err(self.paused(&format!("#{number} is in the queue for an earlier command")));
        }
        let proposal = self.hosts.proposal(&self.remote, number).await?;
        if is_left_to_agent(self.cluster, self.git.repo_id, &proposal).await.map_err(unreadable)? {
            return Ok(ended(Some(number), None));
        }
        let (branch, target) = (proposal.request.branch.clone(), self.default_branch);
        let (head, tip) = self.head_and_tip(&branch, target).await?;
        let head =
            if proposal.request.is_fork { proposal.request.sha.clone() } else { head.unwrap_or_default() };
        let (open, signer, round) =
            (self.agents_pull_requests().await?, self.signer()?, self.fingerprint("command"));
        let mut landing = Landing {
            action: self,
            arguments,
            report,
            branch,
            target,
            tip,
            tip_files: OnceCell::new(),
            round,
            open,
            signer,
        };
        landing.follow_command(proposal, head, &command).await
    }

    /// The number of the pull request, and the comment that has started the run.
    fn command(&self) -> Result<(u64, Command), Failed> {
        let text = self.runs.last().and_then(|top| top.origin.trigger.as_ref());
        let trigger = text.and_then(|text| json_text::parse_stored::<Trigger>(text.as_str()).ok());
        let found = self.git.pr.zip(trigger.map(|trigger| trigger.comment));
        found.ok_or_else(|| Failed::invalid("no comment on a pull request has started this run"))
    }

    pub(super) async fn live_commands(&self) -> Result<Vec<LiveCommand>, Failed> {
        let repo_id = self.git.repo_id;
        self.cluster.inspect(move |state: &State| live_commands(state, repo_id)).await.map_err(unreadable)
    }

    /// Answers the command, unless a later comment has the same answer. That one may be for a second command.
    async fn tell(&self, text: &str) -> Result<(), Failed> {
        let (number, command) = self.command()?;
        let (thread, text) = (Thread::PullRequest(number), inert(&one_line(text, CAUSE_CHARS_MAX)));
        let is_told = match self.hosts.comments(&self.remote, thread, &text).await {
            Err(HostError::Invalid(_)) => false,
            found => found?.iter().any(|comment| comment.id > command.id),
        };
        if !is_told {
            self.check_wanted()?;
            self.hosts
                .add_comment(&self.remote, thread, &marked(&text, &marker(&self.fingerprint(&text))))
                .await?;
        }
        Ok(())
    }
}

impl Landing<'_> {
    pub(super) fn is_commanded(&self) -> bool {
        self.action.git.event == GitEvent::Comment
    }

    async fn follow_command(
        &mut self,
        proposal: Proposal,
        head: String,
        command: &Command,
    ) -> Result<Value, Failed> {
        let (action, mut pull) = (self.action, self.with_ledger(proposal, head).await?);
        // A merged pull request keeps the name that its target had.
        if action.git.base.as_deref() == Some(&pull.proposal.request.base)
            && let Some(commit) = pull.proposal.merged_as.clone()
        {
            return self.merged(pull, commit).await;
        }
        if pull.proposal.request.base != self.target {
            return self.stop(pull, &format!("the queue takes only pull requests for {}", self.target)).await;
        }
        if action.git.base.as_deref() != Some(self.target) {
            return self.stop(pull, "its target has changed since the command").await;
        }
        if let Some(commit) = self.merged_as(&pull).await? {
            return self.merged(pull, commit).await;
        }
        if !pull.proposal.is_open {
            self.finish(&mut pull, "The pull request is closed, so it has left the queue.").await;
            return Ok(ended(Some(pull.number), None));
        }
        if !pull
            .ledger
            .heads
            .iter()
            .skip_while(|sha| sha.as_str() != &*action.git.sha)
            .any(|sha| *sha == pull.head)
        {
            return self.examine_push(pull).await;
        }
        let (author, thread) = (&command.author, Thread::PullRequest(pull.number));
        if !pull.ledger.is_audited
            && action.hosts.edited_comments(&action.remote, thread).await?.contains(&command.id)
        {
            return self.stop(pull, "the comment with the command is edited").await;
        }
        if !action.hosts.may_write(&action.remote, author).await? {
            return self.stop(pull, &format!("{author} has no write access")).await;
        }
        let progress = self.review_progress(&pull).await?;
        pull.reviews = action.hosts.reviews(&action.remote, pull.number).await?;
        if let Some(login) = action.objector(&pull.reviews).await? {
            let cause = format!("{login} has requested changes. Get their approval, or dismiss the review");
            return self.stop(pull, &cause).await;
        }
        let statuses = action.hosts.commit_statuses(&action.remote, &pull.head, Some(pull.number)).await?;
        if let Some(names) = names_in(&statuses, &[SentState::Red]) {
            let is_merge = pull.ledger.heads.first() != Some(&pull.head);
            let subject = if is_merge { format!("its merge with {}", self.target) } else { "it".to_owned() };
            return self.stop(pull, &format!("{subject} fails {names}. Fix the cause")).await;
        }
        if self.awaits_review(progress).await? {
            self.take_back(&mut pull).await?;
            return Err(self.leave(pull, UNANSWERED).await);
        }
        if let Some(cause) = self.unread_block(&pull, command.id).await? {
            return self.stop(pull, &cause).await;
        }
        pull.ledger.merged_onto.take_if(|tip| *tip != self.tip);
        self.audit(&mut pull, author).await?;
        self.queue(pull, None, &statuses).await
    }

    /// A command continues a ledger that lists its commit, so it also covers the clean merges of an earlier command.
    async fn with_ledger(&self, proposal: Proposal, head: String) -> Result<Pull, Failed> {
        let (number, commit) = (proposal.request.number, self.action.git.sha.to_string());
        let notes = self.notes_on(number).await?;
        let (note, mut ledger) = match notes.into_iter().find(|(_, ledger)| ledger.heads.contains(&commit)) {
            Some((note, ledger)) => (Some(note), ledger),
            None => (None, Ledger { heads: vec![commit], ..Ledger::default() }),
        };
        if ledger.round != self.round {
            ledger.round.clone_from(&self.round);
            (ledger.entry, ledger.is_audited, ledger.is_handed_over) = (None, false, false);
            ledger.unguarded_under = None;
        }
        let mut pull = Pull { number, proposal, head, ledger, note, reviews: Vec::new() };
        if pull.note.is_none() {
            // A void note of this run may hide a hand-over.
            let own = self.action.runs.last().map(|top| top.id);
            let all = claims(self.action.hosts, &self.action.remote, number).await?;
            pull.note = all.into_iter().find(|(_, run)| Some(*run) == own).map(|(void, _)| void);
            pull.ledger.is_handed_over = pull.note.is_some();
            self.take_back(&mut pull).await?;
        }
        Ok(pull)
    }

    /// Ends the landing without a merge. `cause` follows "because".
    pub(super) async fn stop(&self, mut pull: Pull, cause: &str) -> Result<Value, Failed> {
        self.take_back(&mut pull).await?;
        let text = format!("{NOT_MERGED} {cause}. A new command queues it again.");
        self.action.tell(&text).await?;
        self.finish(&mut pull, "This pull request has left the queue.").await;
        let mut output = ended(Some(pull.number), None);
        output["feedback"] = text.into();
        Ok(output)
    }
}

pub(super) fn describe_conflict(target: &str, paths: &[String]) -> String {
    let quoted: Vec<String> = paths.iter().map(|path| format!("`{}`", path.replace('`', "'"))).collect();
    let place = if paths.is_empty() { String::new() } else { format!(" in {}", quoted.join(", ")) };
    format!("it conflicts with {target}{place}. Merge {target} into its branch")
}

fn live_commands(state: &State, repo_id: u64) -> Vec<LiveCommand> {
    let top_level = state.runs_with_commit().filter(|run| run.parent.is_none() && run.ended_at.is_none());
    top_level
        .filter_map(|run| {
            let git = run.origin.repository_file()?;
            let number = git.pr.filter(|_| git.repo_id == repo_id && git.event == GitEvent::Comment)?;
            Some(LiveCommand { run: run.id, file: git.path.clone(), number })
        })
        .collect()
}
