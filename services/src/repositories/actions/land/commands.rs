//! The commands with which writers ask for the merge of a pull request, and the replies to them.

use orc_domain::{GitEvent, RunId, RunStatus, State, Text};
use orc_internal::{
    commit_status::one_line,
    git_host::{HostError, Proposal, Thread},
    json_text,
};
use serde::Deserialize;

use super::{
    super::{Action, Failed, marked, marker, texts::inert},
    facts::Command,
    ledger::Signer,
    notes::Notes,
    unreadable,
};
use crate::{
    replica::Cluster,
    repositories::{RepositoryError, host_ci::HostCi, is_of_agent},
};

pub(super) const NOT_MERGED: &str = "This pull request is not merged, because";
const CAUSE_CHARS_MAX: usize = 4_000;

#[derive(Deserialize)]
struct Trigger {
    comment: Comment,
}

#[derive(Deserialize)]
struct Comment {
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
    host: HostCi<'_>,
    repo_id: u64,
    proposal: &Proposal,
) -> Result<bool, RepositoryError> {
    let Some(signer) = Signer::of(cluster, repo_id).filter(|_| is_of_agent(&proposal.request)) else {
        return Ok(false);
    };
    let (_, ledger) = Notes { host, signer: &signer }.of_agent(proposal).await?;
    let Some(id) = ledger.run else { return Ok(false) };
    let run = cluster.find_run(id).await?;
    Ok(run.is_some_and(|run| run.ended_at.is_none() || run.status == RunStatus::Completed))
}

impl Action<'_> {
    pub(super) async fn follows_earlier_command(&self, number: u64) -> Result<bool, Failed> {
        let own = self.runs.last().map(|top| top.id);
        let is_earlier =
            |live: &LiveCommand| live.number == number && live.file == self.git.path && Some(live.run) < own;
        Ok(self.live_commands().await?.iter().any(is_earlier))
    }

    /// The number of the pull request, and the comment that has started the run.
    pub(super) fn command(&self) -> Result<(u64, Command), Failed> {
        let text = self.runs.last().and_then(|top| top.origin.trigger.as_ref());
        let trigger = text.and_then(|text| json_text::parse_stored::<Trigger>(text.as_str()).ok());
        let found = self.git.pr.zip(trigger.map(|Trigger { comment: Comment { id, author } }| {
            let (commit, base) = (self.git.sha.to_string(), self.git.base.as_deref().map(str::to_owned));
            Command { id, author, commit, base }
        }));
        found.ok_or_else(|| Failed::invalid("no comment on a pull request has started this run"))
    }

    pub(super) async fn live_commands(&self) -> Result<Vec<LiveCommand>, Failed> {
        let repo_id = self.git.repo_id;
        self.cluster.inspect(move |state: &State| live_commands(state, repo_id)).await.map_err(unreadable)
    }

    /// Answers the command, unless a later comment has the same answer. That one may be for a second command.
    pub(super) async fn reply(&self, text: &str) -> Result<(), Failed> {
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
