//! The trigger `issue`. A delivery only names the issue. The host's history says who added which label, so a
//! lost, late or repeated delivery has the same result.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use orc_domain::{
    DeliveryVia, GitEvent, HeadChange, HostKind, IntakeCommand, PendingDelivery, RefChange, Text,
};
use orc_internal::git_host::{Issue, Labeling, Thread};
use serde_json::json;

use super::{
    issue_text,
    reactions::{Reaction, triggers_of},
    resolve::{RESTORED, Resolved},
    turn::Turn,
};
use crate::repositories::{RepositoryError, deliveries::generated, reference, restore::or_empty};

/// An older label starts nothing, so a new trigger does not start a run for each issue of a backlog.
const LABEL_AGE_MS_MAX: u64 = 48 * 3_600_000;
/// How far the host's clock may be behind.
const SKEW_MS: u64 = 60_000;
pub(super) const SAME_REQUEST_FOR: Duration = Duration::from_hours(6);
const CHANGED: &str = "the issue has changed since it got its label, and its author has no write access: read it, and add the label again";
const CONFIDENTIAL: &str =
    "the issue is confidential, and a run could publish it: `confidential: true` in the trigger allows that";
const CLOSED: &str = "the issue is closed";
const UNWANTED: &str = "no valid file of the default branch has the trigger `issue`";

impl Turn<'_> {
    pub(super) async fn resolve_issue(
        &mut self,
        pending: &PendingDelivery,
        number: u64,
    ) -> Result<Resolved, RepositoryError> {
        let Some(sha) = self.newest_sha().await? else { return Ok(Resolved::Ignored(UNWANTED)) };
        let files = self.workflow_files(&sha).await?;
        let labels: BTreeSet<String> =
            triggers_of(&files).filter_map(|(_, of)| of.issue_label.clone()).collect();
        if labels.is_empty() && self.head(&reference::of_issue(number)).await?.is_none() {
            return Ok(Resolved::Ignored(UNWANTED));
        }
        let issue = match self.hosts.issue(&self.remote, number).await? {
            Some(issue) if issue.open => issue,
            Some(_) => return Ok(Resolved::Removed(CLOSED)),
            None => return Ok(self.missing(pending, CLOSED).await?),
        };
        let added = self.new_labelings(&issue, &labels).await?;
        let Some(last) = added.iter().max_by_key(|labeling| labeling.id) else {
            return Ok(Resolved::Ignored(
                "the issue has no new label of a trigger from a user with write access",
            ));
        };
        let mark = Some(Text::from(last.id.to_string()));
        let (doubtful, added): (Vec<&Labeling>, Vec<&Labeling>) =
            added.iter().partition(|labeling| self.service.precedes_restore(labeling.at));
        for labeling in doubtful {
            self.ask_for_label(number, labeling).await?;
        }
        if added.is_empty() {
            return Ok(Resolved::Declined(RESTORED, HeadChange::Set { sha, base: mark }));
        }
        // The label vouches for the text that its sender saw.
        if !self.hosts.may_write(&self.remote, &issue.author).await?
            && self.hosts.is_edited(&self.remote, &issue, last.at).await?
        {
            return Ok(Resolved::Ignored(CHANGED));
        }
        let mut starts = Vec::new();
        for (path, triggers) in
            triggers_of(&files).filter(|(_, of)| of.takes_confidential_issues || !issue.confidential)
        {
            if let Some(labeling) = added.iter().find(|new| triggers.issue_label.as_ref() == Some(&new.label))
            {
                let mut cause = json!(issue);
                cause["sender"] = labeling.sender.as_str().into();
                starts.push((path.clone(), cause));
            }
        }
        if starts.is_empty() {
            return Ok(Resolved::Ignored(CONFIDENTIAL));
        }
        let text = issue_text::read(self.hosts, &self.remote, &issue).await?;
        for (_, cause) in &mut starts {
            cause["text"] = text.as_str().into();
        }
        Ok(Resolved::Reaction(Box::new(Reaction { event: GitEvent::Issue(number), sha, starts, mark })))
    }

    async fn ask_for_label(&mut self, number: u64, labeling: &Labeling) -> Result<(), RepositoryError> {
        let Labeling { id, label, sender, .. } = labeling;
        let text = format!(
            "@{sender} Nothing has started, because {RESTORED}. Look for an earlier pull request. To start a run, \
             remove the label `{label}` and add it again."
        );
        self.confirm_address().await?;
        Ok(or_empty(self.reply(Thread::Issue(number), *id, &text).await)?)
    }

    pub(super) async fn find_issues(&mut self) -> Result<(), RepositoryError> {
        let (labels, now) = (self.pace.interests.labels.clone(), self.service.cluster.now());
        if labels.is_empty()
            || self.repository.settings.host == HostKind::Git
            || !self.hosts.may_poll(&self.remote).await?
        {
            return Ok(());
        }
        let read_at = self.pace.interests.issues_read_at;
        let since = read_at.0.saturating_sub(SKEW_MS).max(self.oldest_label_ms());
        let changed = self.hosts.changed_issues(&self.remote, orc_api::Timestamp(since)).await?;
        // The request keeps its address while nothing changes, so that the host can answer it for free.
        let moves_on = !changed.is_empty() || now.since(read_at) > SAME_REQUEST_FOR;
        for issue in changed {
            let name = reference::of_issue(issue.number);
            let is_due = match issue.open {
                _ if self.is_pending(&name) => false,
                true => !self.new_labelings(&issue, &labels).await?.is_empty(),
                false => self.head(&name).await?.is_some(),
            };
            if is_due {
                let delivery = generated(DeliveryVia::Poll, GitEvent::Issue(issue.number), Some(name));
                let pending = PendingDelivery::new(delivery, RefChange::Issue(issue.number));
                self.send(IntakeCommand::Receive(Box::new(pending))).await?;
            }
        }
        self.pace.interests.issues_read_at = if moves_on { now } else { read_at };
        Ok(())
    }

    /// The wanted labels that the issue has from users with write access, and that have started no run yet.
    async fn new_labelings(
        &self,
        issue: &Issue,
        wanted: &BTreeSet<String>,
    ) -> Result<Vec<Labeling>, RepositoryError> {
        if !issue.labels.iter().any(|label| wanted.contains(label)) {
            return Ok(Vec::new());
        }
        let head = self.head(&reference::of_issue(issue.number)).await?;
        let handled: Option<u64> = head.and_then(|head| head.base.as_deref()?.parse().ok());
        let all = self.hosts.labelings(&self.remote, issue.number).await?;
        let newest: BTreeMap<String, Labeling> =
            all.into_iter().map(|labeling| (labeling.label.clone(), labeling)).collect();
        let mut found = Vec::new();
        for (label, labeling) in newest {
            let is_new = Some(labeling.id) > handled && labeling.at.0 >= self.oldest_label_ms();
            if is_new
                && wanted.contains(&label)
                && issue.labels.contains(&label)
                && self.hosts.may_write(&self.remote, &labeling.sender).await?
            {
                found.push(labeling);
            }
        }
        Ok(found)
    }

    pub(super) fn oldest_label_ms(&self) -> u64 {
        let connected = self.repository.created_at.0.saturating_sub(SKEW_MS);
        self.service.cluster.now().0.saturating_sub(LABEL_AGE_MS_MAX).max(connected)
    }
}
