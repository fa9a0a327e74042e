//! Starts the runs of issues that nothing holds any more, by priority and then by age.

use std::{cmp::Reverse, collections::BTreeSet, sync::Arc, time::Duration};

use orc_actors::plan::{PlanError, progress};
use orc_domain::{
    BlockerState, CreateRun, GitEvent, GitOrigin, IntakeCommand, PendingDelivery, Priority, Repeat,
    RuleChange, RunStatus, State, Text, Timestamp, WorkHold, WorkItem,
};
use orc_internal::git_host::Issue;

use super::{
    files::WorkflowFile,
    issue_text,
    starts::Details,
    steering::{Depth, SteeredFile},
    turn::Turn,
};
use crate::{
    repetition::again,
    repositories::{
        RepositoryError, deliveries, reference,
        restore::or_empty,
        work::{self, issue_facts, steering::Steering},
    },
};

/// A delivery that has failed, or that has found no room, is not repeated sooner.
const OFFER_PAUSE: Duration = Duration::from_secs(20);
/// The pause after each request of a sweep, where requests are counted: 80 in an hour.
const COUNTED_PAUSE: Duration = Duration::from_secs(45);
const UNCOUNTED_PAUSE: Duration = Duration::from_secs(2);

impl Turn<'_> {
    /// Makes a delivery for each request that may start. That delivery reads all facts again.
    pub(super) async fn offer_ready(&mut self) -> Result<(), RepositoryError> {
        let (repo, files, now) =
            (self.repository.name.clone(), self.pace.interests.steered.clone(), self.service.cluster.now());
        let team = self.repository.settings.issue(0).team;
        let read = move |state: &State| {
            let is_own = |item: &&WorkItem| item.key.issue().is_none_or(|id| id.team == team);
            let mut ready: Vec<&WorkItem> =
                state.work_items_of(&repo).filter(|item| is_ready(item)).filter(is_own).collect();
            ready.sort_by_key(|item| rank(item));
            let mut taken = std::collections::BTreeMap::<&Text, usize>::new();
            ready.retain(|item| {
                let Some(limit) = limit_of(&files, item) else { return true };
                let count = taken.entry(&item.key.file).or_insert_with(|| live_count(state, item));
                *count += 1;
                *count <= limit as usize
            });
            ready.into_iter().cloned().collect::<Vec<WorkItem>>()
        };
        self.pace.offered.retain(|_, (_, at)| now.since(*at) < OFFER_PAUSE);
        for item in self.service.cluster.inspect(read).await? {
            let name = item.key.text();
            if self.pace.offered.get(&name).is_some_and(|(version, _)| *version == item.version) {
                continue;
            }
            match (item.key.issue(), item.pulls.last()) {
                (Some(id), _) => self.deliver_issue(id.number).await?,
                (None, Some(pull)) => self.send(deliveries::of_comments(pull.number)).await?,
                (None, None) => {}
            }
            self.pace.offered.insert(name, (item.version, now));
        }
        Ok(())
    }

    /// Looks at one unfinished issue in turn. No list of changes has a deleted issue, or the end of a blocker in another
    /// repository, and GitHub does not promise to date an issue for a new link.
    pub(super) async fn sweep(&mut self) -> Result<(), RepositoryError> {
        let (now, (due_at, last)) = (self.service.cluster.now(), self.pace.swept);
        if now < due_at {
            return Ok(());
        }
        let (repo, team) = (self.repository.name.clone(), self.repository.settings.issue(0).team);
        let read = move |state: &State| {
            let unfinished = state.work_items_of(&repo).filter(|item| item.is_unfinished());
            let own = unfinished.filter_map(|item| {
                Some((item.key.issue().filter(|id| id.team == team)?.number, item.ticket.blockers.len()))
            });
            own.min_by_key(|(number, _)| (*number <= last, *number))
        };
        let Some((number, blocker_count)) = self.service.cluster.inspect(read).await? else { return Ok(()) };
        let is_counted =
            self.remote.linear.is_some() || self.remote.kind == orc_internal::git_host::HostKind::GitHub;
        let request_count = 2 + 2 * u32::try_from(blocker_count).unwrap_or_default();
        self.pace.swept =
            (now + if is_counted { COUNTED_PAUSE * request_count } else { UNCOUNTED_PAUSE }, number);
        let issue = self.hosts.issue(&self.polling(), number).await?;
        self.revisit(number, issue.as_ref(), Depth::Blockers).await
    }

    /// `before` has the rows from before this delivery. With a limit, an issue that has only just become ready waits for
    /// [`Turn::offer_ready`], which compares it with the others of its batch.
    pub(super) async fn start_work(
        &mut self,
        pending: &PendingDelivery,
        issue: &Issue,
        files: &[WorkflowFile],
        before: &[WorkItem],
    ) -> Result<(), RepositoryError> {
        for item in self.items_of(issue.number).await? {
            let file = files.iter().find(|file| file.path == item.key.file);
            let Some(file) = file.filter(|_| is_ready(&item) && item.ticket.hold.is_none()) else { continue };
            let has_limit =
                file.compiled.as_ref().is_ok_and(|compiled| compiled.triggers.issue_limit.is_some());
            if has_limit && !before.iter().any(|old| old.key == item.key && is_ready(old)) {
                continue;
            }
            self.confirm_address().await?;
            if !self.resume(pending, &item).await? {
                Box::pin(self.begin(pending, issue, file, &item)).await?;
            }
            if let Some(started) = work::item(&self.service.cluster, item.key).await? {
                Box::pin(self.carry_out(&started, Steering::new(&started, self.service.cluster.now())))
                    .await?;
            }
        }
        Ok(())
    }

    async fn begin(
        &mut self,
        pending: &PendingDelivery,
        issue: &Issue,
        file: &WorkflowFile,
        item: &WorkItem,
    ) -> Result<(), RepositoryError> {
        let Some(sha) = self.tip_for(issue).await? else { return Ok(()) };
        let branch = self.target_of(issue);
        let git =
            self.describe(GitEvent::Issue(issue.number), &reference::of_branch(&branch), sha, None).await?.0;
        let text = issue_text::for_work(&self.service.cluster, self.hosts, &self.remote, issue, item).await?;
        let sender = item.ticket.request.as_ref().map_or("", |request| &request.sender);
        let cause = self.cause_of(issue, sender, &text);
        let details = Details { cause, priority: item.ticket.priority, ..Details::default() };
        self.start(pending, &GitOrigin { path: file.path.clone(), ..git }, file, &details).await
    }

    /// Starts the retry that a pull request has asked for, if no issue has started the work.
    pub(super) async fn resume_by_pull(
        &mut self,
        pending: &PendingDelivery,
        number: u64,
    ) -> Result<(), RepositoryError> {
        let item =
            self.item_with_pull(number).await?.filter(|item| item.key.issue().is_none() && is_ready(item));
        if let Some(item) = item
            && !self.resume(pending, &item).await?
        {
            let mut steering = Steering::new(&item, self.service.cluster.now());
            steering.ticket.request = None;
            let text = "The run cannot be retried from here. `orc runs retry` names the cause.";
            let id = item.ticket.heard.get(&number).map_or(0, |id| u64::MAX - id);
            self.reply(orc_internal::git_host::Thread::PullRequest(number), id, text).await?;
            Box::pin(self.carry_out(&item, steering)).await?;
        }
        Ok(())
    }

    /// Returns false unless a retry was wanted and possible.
    async fn resume(&mut self, pending: &PendingDelivery, item: &WorkItem) -> Result<bool, RepositoryError> {
        let Some(create) = Box::pin(self.plan_retry(item)).await? else { return Ok(false) };
        match self
            .send(IntakeCommand::Start { delivery: pending.delivery.id.clone(), create, failure: None })
            .await
        {
            Err(error @ RepositoryError::Rejected(_)) if !error.is_at_limit() => Ok(false),
            sent => sent.map(|()| true),
        }
    }

    /// A retry keeps the text, the commit and the pull requests of its run, so all of them must still be right. Only the
    /// API checks whether it would repeat a step with `effects`.
    async fn plan_retry(&self, item: &WorkItem) -> Result<Option<Box<CreateRun>>, RepositoryError> {
        let (cluster, ticket) = (&self.service.cluster, &item.ticket);
        // A planner needs the present tasks, which only the text of a new run has.
        let is_wanted = ticket.request.as_ref().is_some_and(|request| request.resumes)
            && item.plan.is_none()
            && item.pulls.iter().all(|pull| !pull.is_closed || pull.merged_as.is_some());
        let last = item.run.as_ref().filter(|last| {
            is_wanted && last.digest == ticket.digest && last.end != Some(RunStatus::Completed)
        });
        let Some(last) = last else { return Ok(None) };
        let Some(run) = cluster.find_run(last.id).await? else { return Ok(None) };
        let definition = cluster.find_definition(run.definition).await?;
        let is_safe = |own: &Arc<orc_domain::Definition>| {
            own.has_agent_work() && !own.blocks.iter().flatten().any(orc_domain::StepDef::has_effects)
        };
        let (Some(definition), Some(git)) = (definition.filter(is_safe), run.origin.repository_file()) else {
            return Ok(None);
        };
        for blocker in &ticket.blockers {
            let BlockerState::Landed(commits) = &blocker.state else { continue };
            for commit in commits {
                if !or_empty(self.hosts.contains(&self.remote, &git.sha, commit).await)? {
                    return Ok(None);
                }
            }
        }
        let mut create = again(&run, Repeat::Retry, cluster.rules());
        (create.origin.by, create.priority) =
            (run.origin.by.clone(), ticket.priority.unwrap_or(run.priority));
        // The item names the newest retry, so no other one needs a check.
        create.checked_runs = cluster.rules().has(RuleChange::RetriesAreLinked).then(BTreeSet::new);
        match progress::retry(cluster, cluster.rules(), &run, &definition, true, &mut create).await {
            Ok(()) => Ok(Some(Box::new(CreateRun { body: Some(definition), ..create }))),
            Err(PlanError::Read(error)) => Err(error.into()),
            Err(_) => Ok(None),
        }
    }

    /// The value of `trigger.issue`.
    pub(super) fn cause_of(&self, issue: &Issue, sender: &str, text: &str) -> serde_json::Value {
        let mut cause = serde_json::json!(issue);
        (cause["sender"], cause["text"]) = (sender.into(), text.into());
        cause["name"] = self.repository.settings.issue(issue.number).to_string().into();
        cause["branch"] = issue_facts::branch(issue)
            .unwrap_or_else(|| self.repository.settings.default_branch.to_string())
            .into();
        cause
    }
}

/// Whether the file has a free place for this item, after the ready ones that come first.
pub(super) fn has_room(state: &State, item: &WorkItem, limit: u32) -> bool {
    let is_ahead =
        |other: &&WorkItem| is_of_same_file(other, item) && is_ready(other) && rank(other) < rank(item);
    live_count(state, item) + state.work_items_of(&item.key.repo).filter(is_ahead).count() < limit as usize
}

fn live_count(state: &State, item: &WorkItem) -> usize {
    state
        .work_items_of(&item.key.repo)
        .filter(|other| is_of_same_file(other, item) && other.live_run().is_some())
        .count()
}

fn is_of_same_file(other: &WorkItem, item: &WorkItem) -> bool {
    other.key != item.key
        && other.key.file == item.key.file
        && other.key.issue().map(|id| &id.team) == item.key.issue().map(|id| &id.team)
}

fn limit_of(files: &[SteeredFile], item: &WorkItem) -> Option<u32> {
    files.iter().find(|file| file.path == item.key.file && item.key.issue().is_some())?.limit
}

fn is_ready(item: &WorkItem) -> bool {
    item.ticket.request.is_some()
        && item.live_run().is_none()
        && matches!(item.ticket.hold, None | Some(WorkHold::Limit(_)))
}

fn rank(item: &WorkItem) -> (Reverse<Priority>, Option<Timestamp>, Option<u64>) {
    let asked_at = item.ticket.request.as_ref().map(|request| request.at);
    (Reverse(item.ticket.priority.unwrap_or_default()), asked_at, item.key.issue().map(|id| id.number))
}
