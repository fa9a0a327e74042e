//! Shows in the tracker where the work on an issue stands: in replies, in a comment while it waits, and in its state.

use orc_api::to_usd;
use orc_domain::{State, Ticket, WorkItem, WorkOutcome, WorkStage};
use orc_internal::git_host::{Stage, Thread};

use super::turn::Turn;
use crate::repositories::{
    RepositoryError,
    actions::inert,
    place::Place,
    restore::or_empty,
    work::{
        self, issue_facts,
        standing::{self, Standings},
        steering::Reply,
    },
};

const WAIT_IS_OVER: &str = "The issue no longer waits.";

impl Turn<'_> {
    pub(super) async fn post_replies(
        &mut self,
        item: &WorkItem,
        replies: Vec<Reply>,
    ) -> Result<(), RepositoryError> {
        if replies.is_empty() || !work::takes_commands(&self.repository.settings) {
            return Ok(());
        }
        self.confirm_address().await?;
        for Reply { thread, id, text, to } in replies {
            let text = match text {
                Some(text) => text,
                None => self.status_of(item).await?,
            };
            let address = if to.is_empty() { String::new() } else { format!("@{to} ") };
            self.reply(thread, id, &format!("{address}{text}")).await?;
        }
        Ok(())
    }

    async fn status_of(&self, item: &WorkItem) -> Result<String, RepositoryError> {
        let (own, tally) = (item.clone(), item.tally());
        let standing =
            self.service.cluster.inspect(move |state: &State| Standings::new(state).of(&own)).await?;
        let links = item.pulls.iter().map(|pull| {
            format!(" Pull request: {}.", work::pull_link(&self.repository.settings, pull.number))
        });
        Ok(format!(
            "{}{} Rounds: {}. Cost: ${:.2}.",
            inert(&standing.reason),
            links.collect::<String>(),
            tally.round_count,
            to_usd(tally.spent)
        ))
    }

    /// `item` has the new ticket. Notes in `ticket` what the tracker shows now.
    pub(super) async fn show_progress(
        &mut self,
        item: &WorkItem,
        ticket: &mut Ticket,
    ) -> Result<(), RepositoryError> {
        let id = item.key.issue().filter(|id| self.repository.settings.issue(id.number) == **id);
        let Some(number) = id.map(|id| id.number).filter(|_| work::takes_commands(&self.repository.settings))
        else {
            return Ok(());
        };
        let text = ticket.hold.as_ref().map(|_| inert(&standing::of_request(item, ticket).reason));
        if text.as_deref() != ticket.notice.as_ref().map(|(_, shown)| &**shown) {
            self.confirm_address().await?;
            let place = Place { hosts: self.hosts, remote: &self.remote, thread: Thread::Issue(number) };
            let round = format!("{:?}", item.run.as_ref().map(|run| run.id).filter(|_| text.is_some()));
            let marker = format!("<!-- orc:waits {:.12} -->", issue_facts::hash(&[&item.key.file, &round]));
            let body = format!("**orc:** {}", text.as_deref().unwrap_or(WAIT_IS_OVER));
            // The comment of a locked or deleted issue counts as shown.
            let id = or_empty(
                place
                    .show(ticket.notice.as_ref().map(|(id, _)| *id).filter(|id| *id > 0), &marker, &body)
                    .await,
            )?;
            ticket.notice = text.map(|text| (id, text.into()));
        }
        let wanted = stage_of(item).map(|stage| (stage, item.pulls.len()));
        if let Some((stage, _)) = wanted.filter(|_| wanted != ticket.shown) {
            if !ticket.is_closed
                && (self.remote.linear.is_some() || stage == WorkStage::Done && self.closes(item).await?)
            {
                self.show_stage(number, item, stage).await?;
            }
            ticket.shown = wanted;
        }
        Ok(())
    }

    async fn show_stage(
        &mut self,
        number: u64,
        item: &WorkItem,
        stage: WorkStage,
    ) -> Result<(), RepositoryError> {
        let settings = &self.repository.settings;
        let pulls: Vec<_> =
            item.pulls.iter().map(|pull| (pull.number, work::pull_url(settings, pull.number))).collect();
        let stage = match stage {
            WorkStage::Started => Stage::Started,
            WorkStage::InReview => Stage::InReview,
            WorkStage::Done => Stage::Done,
        };
        self.confirm_address().await?;
        Ok(or_empty(self.hosts.show_stage(&self.remote, number, stage, &pulls).await)?)
    }

    /// A git host closes an issue itself, but only for a sole change on the default branch.
    async fn closes(&self, item: &WorkItem) -> Result<bool, RepositoryError> {
        let run = match &item.run {
            Some(run) if item.link.is_none() && item.plan.is_none() => {
                self.service.cluster.find_run(run.id).await?
            }
            _ => return Ok(true),
        };
        let git = run.as_ref().and_then(|run| run.origin.repository_file());
        Ok(git.is_some_and(|git| git.confined_to().is_some()) && item.pulls.iter().any(|pull| pull.is_sole))
    }
}

/// `None` leaves the state as it is, which people may have changed.
fn stage_of(item: &WorkItem) -> Option<WorkStage> {
    match (item.outcome(), item.live_run()) {
        (Some(WorkOutcome::Landed), _) if item.ticket.request.is_none() => Some(WorkStage::Done),
        (_, Some(_)) if item.pulls.iter().any(|pull| !pull.is_closed) => Some(WorkStage::InReview),
        (_, Some(_)) => Some(WorkStage::Started),
        (_, None) => None,
    }
}
