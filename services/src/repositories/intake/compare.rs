//! Compares the host's refs with the handled ones. This serves `--poll`, and finds lost deliveries.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use orc_domain::{
    Delivery, DeliveryVia, GitEvent, Head, Intake, IntakeCommand, PendingDelivery, RefChange, RuleChange,
    State, Text, Timestamp,
};
use orc_internal::git_host::HostError;

use super::{
    refs::{LAG_MAX, just_delivered},
    turn::Turn,
};
use crate::repositories::{RepositoryError, deliveries::generated, reference};

const HEADS_PER_COMMAND: usize = 1_000;
const FIRST_RUN_WITHIN: Duration = Duration::from_secs(60);
/// A further comparison follows once these are handled.
const DELIVERIES_MAX: usize = 100;
/// A list of this length may be cut.
const PULL_REQUESTS_MAX: usize = 1_000;
const HISTORY_QUESTIONS_MAX: usize = 50;

/// A ref, with its commit unless it is gone.
pub(super) type Difference = (Text, Option<Text>);

/// The commits of all refs and open pull requests.
#[derive(Clone)]
pub(super) struct Listing {
    pub(super) shas: BTreeMap<Text, Text>,
    /// The target branch of each pull request.
    bases: BTreeMap<Text, Text>,
    pub(super) has_all_pull_requests: bool,
    has_tags: bool,
}

impl Turn<'_> {
    /// The refs that precede the connection start no runs. `orc repo add` asks for the default branch itself.
    pub(super) async fn add_baseline(&mut self) -> Result<(), RepositoryError> {
        let Listing { shas, bases, .. } = self.list(true, true).await?;
        let head = |(name, sha): (Text, Text)| {
            let base = bases.get(&name).cloned();
            (name, Head { sha, base, ..Head::default() })
        };
        let mut rest: Vec<_> = shas.into_iter().take(Intake::HEADS_MAX).map(head).collect();
        while !self.intake.has_baseline {
            let heads = rest.split_off(rest.len().saturating_sub(HEADS_PER_COMMAND));
            self.send(IntakeCommand::AddBaseline { heads, is_complete: rest.is_empty() }).await?;
        }
        Ok(())
    }

    pub(super) async fn compare(&mut self) -> Result<(), RepositoryError> {
        self.pace.is_cut = false;
        let was_in_doubt = self.pace.is_in_doubt || self.pace.compared_at == Timestamp(0);
        let (repo, now) = (self.repository.name.clone(), self.service.cluster.now());
        let expects_delivery =
            self.repository.settings.hook_id.is_some() && self.repository.settings.poll.is_none();
        let with_tags = was_in_doubt || !expects_delivery || self.pace.are_tags_due(now);
        let listing = self.list(with_tags, self.hosts.may_poll(&self.remote).await?).await?;
        self.refresh().await?;
        let follows_restore = self.service.may_repeat_lost_run(now);
        let first = (follows_restore && self.pace.first_listing.is_none()).then(|| (now, listing.clone()));
        let intake = self.intake.clone();
        let read = move |state: &State| {
            let prefixes: &[&str] =
                if listing.has_tags { &["refs/"] } else { &[reference::BRANCHES, reference::PULL_REQUESTS] };
            let heads = prefixes.iter().flat_map(|prefix| state.heads_of(&repo, prefix)).collect();
            let may_lag = just_delivered(state, &repo, &[DeliveryVia::Hook], now, LAG_MAX);
            (differences(&intake, &heads, &listing), may_lag)
        };
        let (mut found, may_lag) = self.service.cluster.inspect(read).await?;
        let lacks_id = self.repository.settings.id_on_host.is_none()
            && self.service.cluster.rules().has(RuleChange::RepositoriesHaveIds);
        // An idle repository costs no further request.
        if was_in_doubt || lacks_id || !found.is_empty() {
            self.confirm_address().await?;
        }
        if first.is_some() || !follows_restore {
            self.pace.first_listing = first;
        }
        if found.is_empty() {
            found.extend(self.missing_first_run().await?);
        }
        let earlier = std::mem::replace(&mut self.pace.awaited, found.clone());
        // A delivery is worth waiting for, because only it names the sender and each commit of a series.
        let is_lost = |found: &Difference| {
            (!expects_delivery || earlier.contains(found)) && !may_lag.contains(&found.0)
        };
        let mut lost: Vec<_> = found.into_iter().filter(is_lost).collect();
        let default = reference::of_branch(&self.repository.settings.default_branch);
        lost.sort_by_key(|(name, sha)| (*name != default, sha.is_none(), name.len()));
        let room = (Intake::PENDING_MAX as usize / 2).saturating_sub(self.intake.pending.len());
        self.pace.is_cut = lost.len() > DELIVERIES_MAX && room >= DELIVERIES_MAX;
        lost.truncate(DELIVERIES_MAX);
        // The order of the pushes is unknown. The default branch comes last, so that no tag outdates its deployment.
        let (mut tags, mut lost): (Vec<_>, Vec<_>) =
            lost.into_iter().partition(|(name, sha)| name.starts_with(reference::TAGS) && sha.is_some());
        self.sort_by_history(&mut tags).await?;
        lost.splice(..0, tags);
        lost.sort_by_key(|(name, _)| *name == default);
        for difference in lost {
            self.pace.awaited.remove(&difference);
            self.send(IntakeCommand::Receive(Box::new(delivery_of(difference.0, difference.1)))).await?;
        }
        Ok(())
    }

    /// Moves each tag before those that descend from it. The names usually have that order already.
    async fn sort_by_history(&self, tags: &mut [Difference]) -> Result<(), HostError> {
        let mut questions = 0..HISTORY_QUESTIONS_MAX;
        for sorted in 1..tags.len() {
            for place in (1..=sorted).rev() {
                let (earlier, later) = (&tags[place - 1].1, &tags[place].1);
                let is_reversed = earlier != later
                    && questions.next().is_some()
                    && self.belongs_after(earlier.as_ref(), later.as_deref().unwrap_or_default()).await?;
                if !is_reversed {
                    break;
                }
                tags.swap(place - 1, place);
            }
        }
        Ok(())
    }

    /// A tag can name a file or a tree. Git breaks off a comparison with one, which looks like an outage. Such a tag
    /// goes first, where it separates no others.
    async fn belongs_after(&self, sha: Option<&Text>, other: &str) -> Result<bool, HostError> {
        let answer = self.contains(sha, other).await;
        if matches!(answer, Err(HostError::Unavailable { retry_after: None, .. })) {
            for (id, is_after) in [(other, true), (sha.map_or(other, |sha| &**sha), false)] {
                let commit = self.hosts.commit(&self.remote, id).await;
                if matches!(commit, Err(HostError::NotFound(_) | HostError::Invalid(_))) {
                    return Ok(is_after);
                }
            }
        }
        answer
    }

    /// The default branch has no run if `orc repo add` was interrupted.
    async fn missing_first_run(&self) -> Result<Option<Difference>, RepositoryError> {
        let name = reference::of_branch(&self.repository.settings.default_branch);
        let is_late = self.service.cluster.now() > self.repository.created_at + FIRST_RUN_WITHIN;
        let head = self
            .head(&name)
            .await?
            .filter(|head| is_late && !head.is_handled && self.intake.pending.is_empty());
        Ok(head.map(|head| (name, Some(head.sha))))
    }

    async fn list(&mut self, has_tags: bool, with_pull_requests: bool) -> Result<Listing, RepositoryError> {
        self.tips.clear();
        let heads = self
            .heads([reference::BRANCHES].into_iter().chain(has_tags.then_some(reference::TAGS)).collect())
            .await?;
        if has_tags {
            self.pace.listed_tags(heads.refs.len(), self.service.cluster.now());
        }
        let pulls =
            if with_pull_requests { Some(self.hosts.pull_requests(&self.remote).await) } else { None };
        let pulls = match pulls {
            // The repository has switched pull requests off.
            Some(Err(HostError::NotFound(_) | HostError::Permission(_))) => None,
            pulls => pulls.transpose()?,
        };
        (self.pace.compared_at, self.pace.is_in_doubt) = (self.service.cluster.now(), false);
        let of_refs = heads.refs.iter().map(|(name, sha)| (Text::from(name.as_str()), sha));
        let of_pulls =
            pulls.iter().flatten().map(|pull| (reference::of_pull_request(pull.number), &pull.sha));
        Ok(Listing {
            shas: of_refs.chain(of_pulls).map(|(name, sha)| (name, sha.as_str().into())).collect(),
            bases: pulls
                .iter()
                .flatten()
                .map(|pull| (reference::of_pull_request(pull.number), pull.base.as_str().into()))
                .collect(),
            has_all_pull_requests: pulls.is_some_and(|pulls| pulls.len() < PULL_REQUESTS_MAX),
            has_tags,
        })
    }
}

/// The refs that have changed without a pending delivery.
fn differences(intake: &Intake, heads: &BTreeMap<&str, &Head>, listing: &Listing) -> BTreeSet<Difference> {
    // Beyond the limit, an unknown ref may be an old one.
    let knows_all = listing.shas.len().max(intake.heads.len() + intake.head_count) < Intake::HEADS_MAX;
    let is_retargeted =
        |name: &Text, head: &Head| head.base.is_some() && head.base.as_ref() != listing.bases.get(name);
    let moved = listing.shas.iter().filter(|(name, sha)| {
        heads.get(&***name).map_or(knows_all, |head| head.sha != **sha || is_retargeted(name, head))
    });
    // A repository that is being restored is empty for a while. Its old tags must not run again afterwards.
    let gone = heads.keys().copied().filter(|name| {
        !listing.shas.is_empty()
            && !listing.shas.contains_key(*name)
            && (listing.has_all_pull_requests || reference::pull_request_number(name).is_none())
    });
    let of_changes = intake.pending.iter().filter(|pending| pending.covers_all_files());
    let pending: BTreeSet<&Text> =
        of_changes.filter_map(|pending| pending.delivery.reference.as_ref()).collect();
    let all = moved
        .map(|(name, sha)| (name.clone(), Some(sha.clone())))
        .chain(gone.map(|name| (name.into(), None)));
    all.filter(|(name, _)| !pending.contains(name)).collect()
}

pub(super) fn delivery_of(name: Text, sha: Option<Text>) -> PendingDelivery {
    let (event, change) = match reference::pull_request_number(&name) {
        Some(_) => (GitEvent::PullRequest, RefChange::Proposed { sender: None }),
        None => (GitEvent::Push, RefChange::Pushed { before: None, commit: None }),
    };
    let change = if sha.is_some() { change } else { RefChange::Removed };
    PendingDelivery::new(Delivery { sha, ..generated(DeliveryVia::Poll, event, Some(name)) }, change)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compared(intake: &Intake, listing: &Listing) -> BTreeSet<Difference> {
        differences(intake, &intake.heads.iter().map(|(name, head)| (&**name, head)).collect(), listing)
    }

    #[test]
    fn only_a_complete_list_shows_that_a_ref_is_gone() {
        let [main, pull, tag] = ["refs/heads/main", "refs/pull/1/head", "refs/tags/v1"];
        let heads = [main, pull, tag]
            .map(|name| (Text::from(name), Head { sha: "old".into(), is_handled: true, ..Head::default() }));
        let intake = Intake { heads: heads.into(), ..Intake::default() };
        for (shas, has_all_pull_requests, expected) in [
            (vec![(main, "new"), (tag, "old")], true, vec![(main, Some("new")), (pull, None)]),
            (vec![(main, "old")], false, vec![(tag, None)]),
            (vec![], true, vec![]),
        ] {
            let shas = shas.into_iter().map(|(name, sha)| (name.into(), sha.into())).collect();
            let found = compared(
                &intake,
                &Listing { shas, bases: BTreeMap::new(), has_all_pull_requests, has_tags: true },
            );
            assert_eq!(
                found.iter().map(|(name, sha)| (&**name, sha.as_deref())).collect::<Vec<_>>(),
                expected
            );
        }
    }

    #[test]
    fn a_pull_request_with_another_base_has_changed() {
        let name = Text::from("refs/pull/1/head");
        let head =
            Head { sha: "abc".into(), is_handled: true, base: Some("stack".into()), ..Head::default() };
        let intake = Intake { heads: BTreeMap::from([(name.clone(), head)]), ..Intake::default() };
        for (base, count) in [("stack", 0), ("main", 1)] {
            let [shas, bases] = ["abc", base].map(|text| BTreeMap::from([(name.clone(), Text::from(text))]));
            assert_eq!(
                compared(&intake, &Listing { shas, bases, has_all_pull_requests: true, has_tags: true })
                    .len(),
                count
            );
        }
    }
}
