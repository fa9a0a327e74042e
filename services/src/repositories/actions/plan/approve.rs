//! Handles a writer's `/orc approve`. It covers a task only if the issue has had its present text since before the command.

use std::collections::{BTreeMap, BTreeSet};

use orc_domain::{PlanApproval, PlanLink, TaskChange, Text, WorkChange, WorkItem, WorkOutcome};
use orc_internal::git_host::{Issue, Stage, Thread};

use super::{super::Failed, Planning, is_fixed};
use crate::repositories::{audit_decision, comment_text::COMMAND, work::issue_facts};

/// The blockers of each dropped task.
type Dropped = BTreeMap<u64, Vec<u64>>;

/// An unlanded task, as the tracker shows it now.
struct Read {
    place: usize,
    item: WorkItem,
    /// `None` if it is deleted.
    issue: Option<Issue>,
}

impl Planning<'_> {
    pub(super) async fn approve(&mut self, approval: &PlanApproval) -> Result<(), Failed> {
        let is_outdated = self.plan.announced.as_ref().is_some_and(|(_, comment)| approval.id < *comment)
            && self.plan.tasks.iter().any(|task| task.change.is_some());
        let refusal = match is_outdated {
            true => Some("The plan has changed since this command. Read it".to_owned()),
            // People may have deleted the label or changed the file since the proposal.
            false => match self.file_of_tasks().await? {
                Ok(_) => self.approve_tasks(approval).await?,
                Err(cause) => Some(format!(
                    "Nothing is approved, because {cause}. Correct that, or give the plan its new label with \
                     `{COMMAND} stop` and `{COMMAND} retry`"
                )),
            },
        };
        let text = match refusal {
            Some(cause) => {
                format!("@{} {cause}, and comment `{COMMAND} approve` again.", approval.author)
            }
            None => format!(
                "@{} The plan is approved. Each task starts when its blockers have landed.",
                approval.author
            ),
        };
        self.action
            .post_once(Thread::Issue(self.number), &text, &format!("approval-{}", approval.id))
            .await?;
        self.plan.obeyed = approval.id;
        self.save().await
    }

    /// Returns the words about the tasks that the approval does not cover.
    async fn approve_tasks(&mut self, approval: &PlanApproval) -> Result<Option<String>, Failed> {
        let action = self.action;
        action.check_publishable().await?;
        let subject = format!("{} {} plan", action.git.repo, action.settings.issue(self.number));
        let audited = audit_decision(action.proposer, &approval.author, &subject).await;
        audited.map_err(|error| action.paused(&format!("the audit log is unavailable: {error}")))?;
        // The writes below date other issues, so all reads come first.
        let mut all = self.read_tasks().await?;
        let mut dropped = Dropped::new();
        for Read { place, item, issue } in &all {
            let number = self.plan.tasks[*place].number.unwrap_or_default();
            match issue {
                Some(issue)
                    if issue.open
                        && self.plan.tasks[*place].change == Some(TaskChange::Removed)
                        && !is_fixed(item) =>
                {
                    action.check_wanted()?;
                    self.drop_task(number).await?;
                }
                Some(issue) if issue.open => continue,
                // The writer may not have known of this one.
                Some(issue) if !item.ticket.is_closed && issue.changed_at.0 > approval.at.0 => continue,
                _ => {}
            }
            action.deliver_issue(number).await?;
            let planned = self.plan.tasks[*place].after.iter().copied();
            dropped.insert(number, planned.chain(known_blockers(item)).collect());
        }
        all.retain(|read| {
            self.plan.tasks[read.place].number.is_some_and(|number| !dropped.contains_key(&number))
        });
        // With a limit of the file, the first label takes a free place.
        all.sort_by_key(|read| std::cmp::Reverse(read.item.ticket.priority.unwrap_or_default()));
        let mut changed = Vec::new();
        for Read { place, item, issue } in all {
            if let Some(issue) = issue.filter(|issue| issue.open)
                && !self.approve_task(place, &item, &issue, approval, &dropped).await?
            {
                changed.push(action.settings.issue(issue.number).to_string());
            }
        }
        Ok((!changed.is_empty()).then(|| {
            format!(
                "The approval does not cover {}, which may have changed after the command. Read it",
                changed.join(", ")
            )
        }))
    }

    async fn read_tasks(&self) -> Result<Vec<Read>, Failed> {
        let mut all = Vec::new();
        for (place, row) in self.rows().await?.into_iter().enumerate() {
            let item = row.map(|(item, _)| item).filter(|item| item.outcome() != Some(WorkOutcome::Landed));
            if let Some((item, number)) = item.zip(self.plan.tasks[place].number) {
                all.push(Read {
                    place,
                    item,
                    issue: self.action.hosts.issue(&self.action.remote, number).await?,
                });
            }
        }
        Ok(all)
    }

    /// Gitea closes no issue that has an open blocker.
    async fn drop_task(&self, number: u64) -> Result<(), Failed> {
        let (hosts, remote) = (self.action.hosts, &self.action.remote);
        for blocker in hosts
            .blockers(remote, number)
            .await?
            .into_iter()
            .filter(|blocker| blocker.is_open)
            .filter_map(|blocker| blocker.number)
        {
            hosts.set_blocker(remote, number, blocker, false).await?;
        }
        Ok(hosts.show_stage(remote, number, Stage::Dropped, &[]).await?)
    }

    /// Returns false if the task may have changed after the command.
    async fn approve_task(
        &mut self,
        place: usize,
        item: &WorkItem,
        issue: &Issue,
        approval: &PlanApproval,
        dropped: &Dropped,
    ) -> Result<bool, Failed> {
        let (action, task, mut digest) =
            (self.action, self.plan.tasks[place].clone(), issue_facts::digest(issue));
        let Some(old) = item.link.as_deref() else { return Ok(true) };
        let written_at = if item.ticket.digest == digest {
            item.ticket.digest_at.0.min(issue.changed_at.0)
        } else {
            issue.changed_at.0
        };
        if old.approved.as_ref() != Some(&digest) && written_at >= approval.at.0 && item.live_run().is_none()
        {
            return Ok(false);
        }
        let after = self.with_inherited(issue.number, item, &task.after, dropped).await?;
        if after != task.after {
            let (before, edited) = self.edit(issue.number, None, &task.after, &after).await?;
            if before != digest {
                return Ok(false);
            }
            digest = edited;
        }
        let waived: BTreeSet<Text> =
            dropped.keys().map(|number| action.settings.issue(*number).to_string().into()).collect();
        let link = PlanLink {
            approved: if item.live_run().is_some() { old.approved.clone() } else { Some(digest) },
            approval: if task.change.is_some() { Some(approval.clone()) } else { old.approval.clone() },
            waived,
            ..old.clone()
        };
        action.report(item.key.clone(), WorkChange::Link(Box::new(link))).await?;
        // A label that vanishes before the leader has read it leaves a task that still waits for an approval.
        let is_unstarted = item.run.is_none() && item.ticket.stop.is_none();
        if (task.change.is_some() || is_unstarted) && !issue.has_label(&self.label) {
            action.check_wanted()?;
            action.hosts.add_label(&action.remote, issue.number, &self.label).await?;
            action.deliver_issue(issue.number).await?;
        }
        self.plan.tasks[place].change = None;
        self.save().await?;
        Ok(true)
    }

    /// A task that came after a dropped one still comes after the blockers of that one, also if a person has linked them.
    async fn with_inherited(
        &self,
        number: u64,
        item: &WorkItem,
        after: &[u64],
        dropped: &Dropped,
    ) -> Result<Vec<u64>, Failed> {
        let mut all = after.to_vec();
        if dropped.is_empty() {
            return Ok(all);
        }
        let links = self.action.hosts.blockers(&self.action.remote, number).await?;
        let mut unvisited = after.to_vec();
        unvisited.extend(links.iter().filter_map(|link| link.number).chain(known_blockers(item)));
        while let Some(next) = unvisited.pop() {
            for blocker in dropped.get(&next).into_iter().flatten().copied() {
                if blocker != number && !all.contains(&blocker) {
                    all.push(blocker);
                    unvisited.push(blocker);
                }
            }
        }
        Ok(all)
    }
}

/// The row also has the blockers of the body, and those whose link has ended with them.
fn known_blockers(item: &WorkItem) -> impl Iterator<Item = u64> {
    item.ticket.blockers.iter().filter_map(|blocker| blocker.number)
}
