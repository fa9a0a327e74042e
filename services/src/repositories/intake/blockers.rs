//! Reads the blockers of an issue, and finds out which of them have landed. A closed issue proves nothing, so a blocker
//! counts as landed only if the target contains a commit that has merged it.

use std::collections::BTreeSet;

use orc_domain::{Blocker, BlockerState, GitOrigin, State, Text, WorkItem};
use orc_internal::git_host::{BlockingIssue, HostError, Issue};

use super::turn::Turn;
use crate::repositories::{
    RepositoryError, reference,
    restore::or_empty,
    work::{self, issue_facts, plan_text},
};

/// The open ones come first, so an issue with more blockers still waits for them all.
const BLOCKERS_MAX: usize = 100;

impl Turn<'_> {
    /// The branch that gets the issue's change.
    pub(super) fn target_of(&self, issue: &Issue) -> Text {
        issue_facts::branch(issue).map_or_else(|| self.repository.settings.default_branch.clone(), Text::from)
    }

    /// The commit from which an agent would start.
    pub(super) async fn tip_for(&mut self, issue: &Issue) -> Result<Option<Text>, RepositoryError> {
        let branch = self.target_of(issue);
        let is_malformed = branch.contains(|sign: char| sign.is_control() || sign == ' ');
        if branch.starts_with(GitOrigin::AGENT_BRANCHES) || is_malformed {
            return Ok(None);
        }
        self.current_sha(&reference::of_branch(&branch)).await
    }

    /// Unless `is_fresh`, a blocker that had landed is not examined again. With `is_patient`, it returns `None` if the
    /// target lacks a merge that is news, because the server with the target may lag.
    pub(super) async fn read_blockers(
        &mut self,
        issue: &Issue,
        known: &[Blocker],
        is_fresh: bool,
        is_patient: bool,
    ) -> Result<Option<Vec<Blocker>>, RepositoryError> {
        let mut all = Vec::new();
        for link in self.links_of(issue, known).await? {
            let before =
                known.iter().find(|blocker| *blocker.name == *link.name).map(|blocker| &blocker.state);
            let state = match before {
                _ if link.is_open => BlockerState::Open,
                Some(landed @ BlockerState::Landed(_)) if !is_fresh => landed.clone(),
                _ => match self.state_of_closed(issue, &link).await? {
                    None if is_patient && before != Some(&BlockerState::Dropped) => return Ok(None),
                    state => state.unwrap_or(BlockerState::Dropped),
                },
            };
            all.push(Blocker {
                is_foreign: link.number.is_none(),
                name: link.name.into(),
                number: link.number.filter(|_| !link.is_pull_request),
                state,
            });
        }
        // The leader cannot look these up, so only a writer can release the issue.
        let vanished =
            known.iter().filter(|blocker| blocker.is_foreign).map(|blocker| (blocker.name.clone(), true));
        let unreadable = self.named_blockers(issue).others.into_iter().map(|name| (name.into(), false));
        for (name, is_foreign) in vanished.chain(unreadable).take(BLOCKERS_MAX) {
            if all.iter().all(|blocker| blocker.name != name) {
                all.push(Blocker { name, number: None, is_foreign, state: BlockerState::Dropped });
            }
        }
        Ok(Some(all))
    }

    fn named_blockers(&self, issue: &Issue) -> issue_facts::NamedBlockers {
        issue_facts::named_blockers(issue, &issue_facts::prefix_of(&self.repository.settings))
    }

    /// The tracker's links, the issues that the body names, and the earlier blockers whose link has ended with them.
    async fn links_of(&self, issue: &Issue, known: &[Blocker]) -> Result<Vec<BlockingIssue>, HostError> {
        let (remote, settings) = (self.polling(), &self.repository.settings);
        let mut links = self.hosts.blockers(&remote, issue.number).await?;
        let named = self.named_blockers(issue).numbers;
        let others: BTreeSet<u64> =
            named.iter().copied().chain(known.iter().filter_map(|blocker| blocker.number)).collect();
        for number in others {
            if links.len() > BLOCKERS_MAX || links.iter().any(|link| link.number == Some(number)) {
                continue;
            }
            let (is_open, is_pull_request) = match self.hosts.issue(&remote, number).await? {
                Some(other) => (other.open, false),
                None if remote.linear.is_some() => (false, false),
                None => {
                    let proposal = or_empty(self.hosts.proposal(&remote, number).await.map(Some))?;
                    (proposal.as_ref().is_some_and(|proposal| proposal.is_open), proposal.is_some())
                }
            };
            // A person has removed the link of an open one. A tracker does so for a deleted or finished issue.
            if named.contains(&number) || !is_open {
                let name = settings.issue(number).to_string();
                links.push(BlockingIssue { name, number: Some(number), is_open, is_pull_request });
            }
        }
        links.sort_by(|one, other| {
            (!one.is_open, one.number, &one.name).cmp(&(!other.is_open, other.number, &other.name))
        });
        links.truncate(BLOCKERS_MAX);
        Ok(links)
    }

    /// `None` if the blocker has a merge that the target lacks.
    async fn state_of_closed(
        &mut self,
        issue: &Issue,
        link: &BlockingIssue,
    ) -> Result<Option<BlockerState>, RepositoryError> {
        let (remote, Some(number)) = (self.polling(), link.number) else {
            return Ok(Some(BlockerState::Dropped));
        };
        let items = if link.is_pull_request { Vec::new() } else { self.items_of(number).await? };
        let mut commits = work::landed_commits(&items);
        if commits.is_empty() && items.iter().any(|item| item.live_run().is_some()) {
            return Ok(Some(BlockerState::Ending));
        }
        // A person may have resolved it.
        if commits.is_empty() {
            let of_host = match link.is_pull_request {
                true => self
                    .hosts
                    .proposal(&remote, number)
                    .await
                    .map(|proposal| Vec::from_iter(proposal.merged_as)),
                false => self.hosts.closing_commits(&remote, number).await,
            };
            commits.extend(or_empty(of_host)?.into_iter().map(Text::from));
        }
        let Some(tip) = self.tip_for(issue).await?.filter(|_| !commits.is_empty()) else {
            return Ok(Some(BlockerState::Dropped));
        };
        for commit in &commits {
            if !or_empty(self.hosts.contains(&remote, &tip, commit).await)? {
                return Ok(None);
            }
        }
        Ok(Some(BlockerState::Landed(commits)))
    }
}

/// The names on a way from the item's issue through open blockers back to it. Only issues with a row are followed.
/// A requirement waits for the tasks of its plan.
pub(super) fn cycle(state: &State, item: &WorkItem) -> Option<Vec<Text>> {
    let own = item.key.issue()?;
    let open = |item: &WorkItem| -> Vec<u64> {
        item.ticket
            .blockers
            .iter()
            .filter(|blocker| blocker.state == BlockerState::Open)
            .filter_map(|blocker| blocker.number)
            .chain(plan_text::task_numbers(item))
            .collect()
    };
    let id = |number| orc_domain::IssueId { team: own.team.clone(), number };
    let (mut seen, mut paths) =
        (BTreeSet::new(), Vec::from_iter(open(item).into_iter().map(|next| vec![own.number, next])));
    while let Some(path) = paths.pop() {
        let last = *path.last()?;
        if last == own.number {
            return Some(path.into_iter().map(|number| id(number).to_string().into()).collect());
        }
        if seen.insert(last) {
            let rows =
                state.work_items_of_issue(&item.key.repo, &id(last)).filter(|other| other.is_unfinished());
            paths.extend(rows.flat_map(open).map(|next| [path.as_slice(), &[next]].concat()));
        }
    }
    None
}
