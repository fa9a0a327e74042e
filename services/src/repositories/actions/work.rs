//! What `repo.land` and `repo.plan` share: the row of their work, and the check that its ticket is up to date.

use orc_domain::{
    BlockerState, DeliveryCommand, IntakeCommand, RuleChange, WorkChange, WorkCommand, WorkItem, WorkKey,
};
use orc_internal::{
    git_host::{Comment, HostError, Thread},
    json_text,
};
use serde_json::Value;

use super::{Action, Failed, land::unreadable};
use crate::repositories::{
    deliveries,
    place::Place,
    work::{self, issue_facts, orders, plan_text},
};

impl Action<'_> {
    pub(super) fn has_work_items(&self) -> bool {
        self.cluster.rules().has(RuleChange::IssuesAreSteered)
    }

    /// `None` before the first note, and under earlier rules.
    pub(super) async fn work_item(&self) -> Result<Option<WorkItem>, Failed> {
        work::item(self.cluster, WorkKey::of(self.git)).await.map_err(unreadable)
    }

    pub(super) fn place(&self, thread: Thread) -> Place<'_> {
        Place { hosts: self.hosts, remote: &self.remote, thread }
    }

    /// The value of `trigger.issue.text`.
    pub(super) fn issue_text(&self) -> Option<String> {
        let trigger: Value =
            json_text::parse_stored(self.runs.last()?.origin.trigger.as_ref()?.as_str()).ok()?;
        trigger["issue"]["text"].as_str().map(str::to_owned)
    }

    /// Stores a change of a row unless the row has it. An attempt that is no longer the current one goes no further.
    pub(super) async fn report(&self, key: WorkKey, change: WorkChange) -> Result<(), Failed> {
        if !self.has_work_items() {
            return Ok(());
        }
        if let Some(item) = work::item(self.cluster, key.clone()).await.map_err(unreadable)? {
            let mut changed = item.clone();
            changed.apply(&change);
            if changed == item {
                return Ok(());
            }
        }
        let token = self.task.assignment.as_ref().map(|assignment| assignment.token).unwrap_or_default();
        self.send(IntakeCommand::Work(Box::new(WorkCommand::Report {
            task: self.task.id,
            token,
            key,
            change,
        })))
        .await
    }

    pub(super) async fn send(&self, command: IntakeCommand) -> Result<(), Failed> {
        let command =
            DeliveryCommand::Intake { repo: self.git.repo.clone(), repo_id: self.git.repo_id, command };
        let unstored =
            |cause: String| self.paused(&format!("the cluster cannot store the state of the work ({cause})"));
        let outcome = self
            .proposer
            .propose(orc_domain::Command::from(command))
            .await
            .map_err(|error| unstored(error.to_string()))?;
        outcome.result.map_err(|rejection| unstored(rejection.to_string()))?;
        self.cluster.wait_applied(outcome.rev).await.map_err(unreadable)
    }

    pub(super) async fn deliver_issue(&self, number: u64) -> Result<(), Failed> {
        match self.cluster.repository(&self.git.repo) {
            Some(repository) => self.send(deliveries::of_issue(&repository, number)).await,
            None => Ok(()),
        }
    }

    /// Call this before a paid round or a merge. `item` is the row on which the step has decided. If the tracker has a
    /// command, a label or a blocker that it lacks, the leader gets a delivery, and the attempt ends.
    pub(super) async fn check_ticket(
        &self,
        item: Option<&WorkItem>,
        pull: Option<u64>,
    ) -> Result<(), Failed> {
        let Some(item) = item else { return Ok(()) };
        if let Some(number) = pull {
            let unheard = self.unheard(Thread::PullRequest(number), item.ticket.heard.get(&number)).await?;
            if unheard.iter().any(|(_, order)| *order == orders::Order::Stop) {
                self.send(deliveries::of_comments(number)).await?;
                return Err(self.paused(&format!("#{number} has a new command")));
            }
        }
        if let Some(number) = self.own_issue()
            && self.has_news(item, number).await?
        {
            self.deliver_issue(number).await?;
            return Err(self.paused(&format!("{} has just changed", self.settings.issue(number))));
        }
        // The leader stores a stop before it cancels the run.
        if item.ticket.stop.is_some() || item.ticket.request.is_some() {
            return Err(self.paused("the run is being stopped"));
        }
        Ok(())
    }

    async fn has_news(&self, item: &WorkItem, number: u64) -> Result<bool, Failed> {
        let (hosts, remote, ticket) = (self.hosts, &self.remote, &item.ticket);
        let Some(issue) = hosts.issue(remote, number).await?.filter(|issue| issue.open) else {
            return Ok(true);
        };
        let lacks_label = ticket.label.as_ref().is_some_and(|label| !issue.has_label(&label.name));
        if lacks_label || ticket.is_closed || issue_facts::digest(&issue) != ticket.digest {
            return Ok(true);
        }
        let is_known = |name: &str| {
            ticket.blockers.iter().any(|known| *known.name == *name && known.state == BlockerState::Open)
        };
        if hosts.blockers(remote, number).await?.iter().any(|blocker| {
            blocker.is_open && !is_known(&blocker.name) && !plan_text::is_own_task(item, blocker.number)
        }) {
            return Ok(true);
        }
        Ok(!self.unheard(Thread::Issue(number), ticket.heard.get(&0)).await?.is_empty())
    }

    /// Comments that cannot be read may have a `/orc stop`.
    async fn unheard(
        &self,
        thread: Thread,
        heard: Option<&u64>,
    ) -> Result<Vec<(Comment, orders::Order)>, Failed> {
        orders::after(self.place(thread), heard.copied()).await.map_err(|error| match error {
            HostError::Invalid(cause) => self.paused(&format!("the comments cannot be read ({cause})")),
            other => other.into(),
        })
    }
}
