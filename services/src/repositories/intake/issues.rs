//! The trigger `issue`. A delivery only names the issue. The host's history says who added which label, so a
//! lost, late or repeated delivery has the same result. A file with an agent starts through its ticket (`steering`).

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use orc_domain::{GitEvent, HeadChange, HostKind, PendingDelivery, Text, Ticket};
use orc_internal::git_host::{HostError, Issue, Labeling, Thread};
use serde_json::Value;

use super::{
    files::WorkflowFile,
    issue_text,
    reactions::{Reaction, triggers_of},
    resolve::{RESTORED, Resolved},
    steering::{Depth, SteeredFile, TRACKER_LAG, Visit},
    turn::Turn,
};
use crate::repositories::{
    RepositoryError,
    place::Place,
    restore::or_empty,
    work::{issue_facts, standing, steering::SAME_DATE_FOR},
};

/// A shorter `poll` would use up the requests that Linear allows a key in an hour.
const LINEAR_PAUSE_MIN: Duration = Duration::from_secs(3);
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

/// An issue that the tracker cannot serve must not hide the later ones of a poll.
fn skip(issue: &Issue, error: RepositoryError) -> Result<bool, RepositoryError> {
    let RepositoryError::Host(HostError::Invalid(_) | HostError::NotFound(_)) = error else {
        return Err(error);
    };
    tracing::warn!(issue = issue.number, %error, "an issue cannot be examined");
    Ok(true)
}

impl Turn<'_> {
    pub(super) async fn resolve_issue(
        &mut self,
        pending: &PendingDelivery,
        number: u64,
    ) -> Result<Resolved, RepositoryError> {
        let name = self.repository.settings.issue_reference(number);
        if pending.delivery.reference.as_ref() != Some(&name) {
            return Ok(Resolved::Ignored("the repository has another tracker now"));
        }
        let Some(sha) = self.newest_sha().await? else { return Ok(Resolved::Ignored(UNWANTED)) };
        let files = self.workflow_files(&sha).await?;
        let labels: BTreeSet<String> =
            triggers_of(&files).filter_map(|(_, of)| of.issue_label.clone()).collect();
        let before = self.items_of(number).await?;
        if labels.is_empty() && before.is_empty() && self.head(&name).await?.is_none() {
            return Ok(Resolved::Ignored(UNWANTED));
        }
        let issue = self.hosts.issue(&self.polling(), number).await?;
        let gone = match &issue {
            Some(issue) => (!issue.open).then_some(Resolved::Removed(CLOSED)),
            None => Some(self.missing(pending, CLOSED).await?),
        };
        let open = issue.as_ref().filter(|issue| issue.open);
        let new = match open {
            Some(issue) => self.new_labelings(issue, &labels).await?,
            None => Vec::new(),
        };
        let (doubtful, added): (Vec<&Labeling>, Vec<&Labeling>) =
            new.iter().partition(|labeling| self.service.precedes_restore(labeling.at));
        for labeling in doubtful {
            self.ask_for_label(number, labeling).await?;
        }
        let steered = if self.steers() {
            SteeredFile::all_of(&files, &self.repository.settings)
        } else {
            Arc::default()
        };
        if self.steers() && !matches!(gone, Some(Resolved::Waits)) {
            let is_patient = self.service.cluster.now().since(pending.delivery.received_at) < TRACKER_LAG;
            let visit = Visit {
                number,
                issue: issue.as_ref(),
                files: &steered,
                added: &added,
                depth: Depth::All,
                is_patient,
            };
            if !Box::pin(self.steer_and_start(pending, &visit, &files, &before)).await? {
                return Ok(Resolved::Waits);
            }
        }
        let (None, Some(issue)) = (&gone, open) else { return Ok(gone.unwrap_or(Resolved::Removed(CLOSED))) };
        let Some(last) = new.iter().max_by_key(|labeling| labeling.id) else {
            return self.explain_issue(pending, number, HeadChange::Keep).await;
        };
        let mark = Some(Text::from(last.id.to_string()));
        if added.is_empty() {
            return Ok(Resolved::Declined(RESTORED, HeadChange::Set { sha, base: mark }));
        }
        let is_steered = added.iter().any(|new| steered.iter().any(|file| file.label == new.label));
        match self.plain_starts(issue, &files, &steered, &added).await? {
            Ok(starts) => Ok(Resolved::Reaction(Box::new(Reaction {
                event: GitEvent::Issue(number),
                sha,
                starts,
                mark,
            }))),
            Err(_) if is_steered && !self.items_of(number).await?.is_empty() => {
                self.explain_issue(pending, number, HeadChange::Set { sha, base: mark }).await
            }
            Err(reason) => Ok(Resolved::Ignored(reason)),
        }
    }

    /// Returns false if the visit must be repeated. `before` has the rows from before this delivery.
    async fn steer_and_start(
        &mut self,
        pending: &PendingDelivery,
        visit: &Visit<'_>,
        files: &[WorkflowFile],
        before: &[orc_domain::WorkItem],
    ) -> Result<bool, RepositoryError> {
        self.end_pulls(before.to_vec()).await?;
        if !Box::pin(self.visit(visit)).await? {
            return Ok(false);
        }
        let open = visit.issue.filter(|issue| issue.open);
        if let Some(issue) = open {
            Box::pin(self.start_work(pending, issue, files, before)).await?;
        }
        Box::pin(self.visit_followers(visit.number, open.is_some(), true)).await?;
        Ok(true)
    }

    /// The files without an agent start at once. The inner error says why none does.
    async fn plain_starts(
        &self,
        issue: &Issue,
        files: &[WorkflowFile],
        steered: &[SteeredFile],
        added: &[&Labeling],
    ) -> Result<Result<Vec<(Text, Value)>, &'static str>, RepositoryError> {
        let mut wanted = Vec::new();
        let is_plain = |path: &Text| steered.iter().all(|file| file.path != *path);
        for (path, triggers) in triggers_of(files)
            .filter(|(path, of)| is_plain(path) && (of.takes_confidential_issues || !issue.confidential))
        {
            wanted.extend(
                added
                    .iter()
                    .find(|new| triggers.issue_label.as_ref() == Some(&new.label))
                    .map(|new| (path, *new)),
            );
        }
        let Some(last) = wanted.iter().map(|(_, labeling)| labeling.at).max() else {
            return Ok(Err(CONFIDENTIAL));
        };
        // The label vouches for the text that its sender saw.
        if self.may_have_strangers_text(issue).await?
            && self.hosts.is_edited(&self.remote, issue, last).await?
        {
            return Ok(Err(CHANGED));
        }
        let text = issue_text::read(self.hosts, &self.remote, issue, false).await?;
        Ok(Ok(wanted
            .into_iter()
            .map(|(path, new)| (path.clone(), self.cause_of(issue, &new.sender, &text)))
            .collect()))
    }

    /// Ends a delivery that starts no plain file.
    async fn explain_issue(
        &self,
        pending: &PendingDelivery,
        number: u64,
        head: HeadChange,
    ) -> Result<Resolved, RepositoryError> {
        let own = self.intake.pending.iter().find(|known| known.delivery.id == pending.delivery.id);
        if own.is_some_and(|own| !own.started.is_empty()) {
            return Ok(Resolved::Finished(None, head));
        }
        let items = self.items_of(number).await?;
        let reason = match items.iter().find(|item| item.ticket.request.is_some()) {
            Some(item) => standing::of_request(item, &item.ticket).reason.into(),
            None => "the issue has no new label of a trigger from a user with write access".into(),
        };
        Ok(Resolved::Finished(Some(reason), head))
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
        let is_early = self.remote.linear.is_some() && now < self.pace.issues_polled_at + LINEAR_PAUSE_MIN;
        if labels.is_empty()
            || is_early
            || self.repository.settings.host == HostKind::Git
            || !self.hosts.may_poll_issues(&self.remote).await?
        {
            return Ok(());
        }
        self.pace.issues_polled_at = now;
        let read_at = self.pace.interests.issues_read_at;
        let since = read_at.0.saturating_sub(SKEW_MS).max(self.oldest_issue_label_ms());
        let changed = self.hosts.changed_issues(&self.remote, orc_api::Timestamp(since)).await?;
        // The request keeps its address while nothing changes, so that the host can answer it for free.
        let moves_on = !changed.is_empty() || now.since(read_at) > SAME_REQUEST_FOR;
        self.pace.examined.retain(|number, _| changed.iter().any(|issue| issue.number == *number));
        for issue in changed {
            if !self.is_pending(&self.repository.settings.issue_reference(issue.number))
                && self.is_news(&issue).await?
                && Box::pin(self.examine(&issue, &labels)).await.or_else(|error| skip(&issue, error))?
            {
                let first_at = self
                    .pace
                    .examined
                    .get(&issue.number)
                    .filter(|(at, ..)| *at == issue.changed_at)
                    .map(|(_, first, _)| *first);
                self.pace
                    .examined
                    .insert(issue.number, (issue.changed_at, first_at.unwrap_or(now), first_at.is_some()));
            }
        }
        self.pace.interests.issues_read_at = if moves_on { now } else { read_at };
        if self.steers() { Box::pin(self.sweep()).await } else { Ok(()) }
    }

    /// A list has an issue for a minute after its change. The leader examines it twice, because a second change may have
    /// got the same date. The tickets tell a new leader the same.
    async fn is_news(&self, issue: &Issue) -> Result<bool, RepositoryError> {
        let now = self.service.cluster.now();
        if let Some((_, first_at, is_confirmed)) =
            self.pace.examined.get(&issue.number).filter(|(at, ..)| *at == issue.changed_at)
        {
            return Ok(!is_confirmed && now >= *first_at + SAME_DATE_FOR);
        }
        let items = self.items_of(issue.number).await?;
        let is_read =
            |ticket: &Ticket| ticket.changed_at.0 == issue.changed_at.0 && ticket.unconfirmed_since.is_none();
        // Only a delivery takes a label, and it may have failed.
        let is_taken = |label: &String| {
            items.iter().any(|item| item.ticket.label.as_ref().is_some_and(|own| *own.name == **label))
        };
        let has_new_label = issue.open
            && self.pace.interests.labels.iter().any(|label| issue.has_label(label) && !is_taken(label));
        Ok(items.is_empty() || has_new_label || !items.iter().all(|item| is_read(&item.ticket)))
    }

    /// Returns false if it has left the issue to a delivery.
    async fn examine(&mut self, issue: &Issue, labels: &BTreeSet<String>) -> Result<bool, RepositoryError> {
        let is_due = match issue.open {
            true => !self.new_labelings(issue, labels).await?.is_empty(),
            false => self.head(&self.repository.settings.issue_reference(issue.number)).await?.is_some(),
        };
        if is_due {
            // If that delivery fails, the next poll makes another one.
            return self.deliver_issue(issue.number).await.map(|()| false);
        }
        if self.steers() {
            self.revisit(issue.number, Some(issue), Depth::Comments).await?;
            self.visit_followers(issue.number, issue.open, false).await?;
        }
        Ok(true)
    }

    /// The wanted labels that the issue has from users with write access, and that have started no run yet. Each has
    /// the spelling of its file.
    async fn new_labelings(
        &self,
        issue: &Issue,
        wanted: &BTreeSet<String>,
    ) -> Result<Vec<Labeling>, RepositoryError> {
        if !wanted.iter().any(|label| issue.has_label(label)) {
            return Ok(Vec::new());
        }
        let head = self.head(&self.repository.settings.issue_reference(issue.number)).await?;
        let handled: Option<u64> = head.and_then(|head| head.base.as_deref()?.parse().ok());
        let all = self.hosts.labelings(&self.polling(), issue.number).await?;
        let mut found = Vec::new();
        for label in wanted {
            let newest = all.iter().rfind(|labeling| issue.is_same_label(&labeling.label, label));
            let Some(labeling) = newest else { continue };
            let is_new = Some(labeling.id) > handled && labeling.at.0 >= self.oldest_issue_label_ms();
            if is_new && issue.has_label(label) && self.may_label(issue, &labeling.sender).await? {
                found.push(Labeling { label: label.clone(), ..labeling.clone() });
            }
        }
        Ok(found)
    }

    /// The label of a plan may come from a GitHub App, which is no collaborator.
    async fn may_label(&self, issue: &Issue, login: &str) -> Result<bool, HostError> {
        let place = Place { hosts: self.hosts, remote: &self.polling(), thread: Thread::Issue(issue.number) };
        if issue_facts::is_task(issue) && login == issue.author {
            place.is_insider(login).await
        } else {
            place.may_write(login).await
        }
    }

    fn oldest_issue_label_ms(&self) -> u64 {
        let connected = self
            .repository
            .settings
            .linear
            .as_ref()
            .map_or(0, |team| team.connected_at.0.saturating_sub(SKEW_MS));
        self.oldest_label_ms().max(connected)
    }

    pub(super) fn oldest_label_ms(&self) -> u64 {
        let connected = self.repository.created_at.0.saturating_sub(SKEW_MS);
        self.service.cluster.now().0.saturating_sub(LABEL_AGE_MS_MAX).max(connected)
    }
}
