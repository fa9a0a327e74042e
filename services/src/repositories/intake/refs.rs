//! Reads single refs, from the host and from the state. The cost of a push does not grow with the other refs.

use std::{collections::BTreeSet, time::Duration};

use orc_domain::{
    Delivery, DeliveryResult, DeliverySource, DeliveryVia, Head, HostKind, PendingDelivery, RefChange,
    RepositorySettings, State, Text, Timestamp,
};
use orc_internal::git_host::Heads;
use orc_raft::error::ReadError;

use super::{resolve::Resolved, turn::Turn};
use crate::repositories::{RepositoryError, reference};

/// For how long a host's answers may be behind its deliveries.
pub(super) const LAG_MAX: Duration = Duration::from_secs(30);
/// For how long a delivery waits for such a host. Quick pushes to a pull request wait too, so it is shorter.
const USUAL_LAG_MAX: Duration = Duration::from_secs(5);
const FROM_HOST: &[DeliveryVia] = &[DeliveryVia::Hook, DeliveryVia::Poll];
const REFS_PER_REQUEST: usize = 100;

impl Turn<'_> {
    /// The last handled commit of a ref.
    pub(super) async fn head(&self, reference: &str) -> Result<Option<Head>, ReadError> {
        let (repo, reference) = (self.repository.name.clone(), reference.to_owned());
        self.service.cluster.inspect(move |state: &State| state.head(&repo, &reference).cloned()).await
    }

    /// Whether the ref has just changed in another way. A server that lags might then confirm its earlier commit.
    pub(super) async fn is_unsettled(
        &self,
        pending: &PendingDelivery,
        head: Option<&Text>,
    ) -> Result<bool, ReadError> {
        let delivery = &pending.delivery;
        let replaces = delivery.sha.is_some() && delivery.sha.as_ref() != head;
        if !replaces || !FROM_HOST.contains(&delivery.via) || !pending.started.is_empty() {
            return Ok(false);
        }
        self.was_just_delivered(delivery.reference.as_deref().unwrap_or_default(), self.service.cluster.now())
            .await
    }

    /// The host lacks the subject of a delivery. If that subject is new, the answer may come from a server that lags,
    /// and must not cancel its runs.
    pub(super) async fn missing(
        &self,
        pending: &PendingDelivery,
        reason: &'static str,
    ) -> Result<Resolved, ReadError> {
        let delivery = &pending.delivery;
        // A hook's first removal is news. A further one may repeat a delivery from before the ref's return.
        let is_announced = pending.change == RefChange::Removed && delivery.via == DeliveryVia::Hook;
        let reference = delivery.reference.as_deref().unwrap_or_default();
        let may_lag = self.head(reference).await?.is_some()
            && self.was_just_delivered(reference, self.began_at).await?
            && (!is_announced || self.was_removed_before(delivery).await?);
        Ok(if may_lag { Resolved::Waits } else { Resolved::Removed(reason) })
    }

    /// Whether a hook or a poll reported the present state of a ref shortly before `at`.
    /// A plain git repository has one server, which cannot lag.
    pub(super) async fn was_just_delivered(&self, reference: &str, at: Timestamp) -> Result<bool, ReadError> {
        let (repo, name) = (self.repository.name.clone(), Text::from(reference));
        let is_recent =
            move |state: &State| just_delivered(state, &repo, FROM_HOST, at, USUAL_LAG_MAX).contains(&name);
        Ok(self.repository.settings.host != HostKind::Git && self.service.cluster.inspect(is_recent).await?)
    }

    /// The log does not store the kind of a delivery, so each handled one without a commit counts as a removal.
    async fn was_removed_before(&self, removal: &Delivery) -> Result<bool, ReadError> {
        let (source, name) =
            (DeliverySource::Repository(self.repository.name.clone()), removal.reference.clone());
        let is_removal = move |known: &Delivery| {
            known.result != DeliveryResult::Pending && known.reference == name && known.sha.is_none()
        };
        self.service.cluster.inspect(move |state: &State| state.deliveries_of(&source).any(is_removal)).await
    }

    /// The commit that a ref has on the host. The request also covers other pending deliveries.
    pub(super) async fn current_sha(&mut self, reference: &str) -> Result<Option<Text>, RepositoryError> {
        if !self.tips.contains_key(reference) {
            let pending = self.intake.pending.iter().filter_map(|pending| pending.delivery.reference.clone());
            let unread = pending.filter(|name| reference::is_of_git(name) && !self.tips.contains_key(name));
            let names: Vec<Text> = unread.take(REFS_PER_REQUEST).chain([reference.into()]).collect();
            let refs = self.heads(names.iter().map(|name| &**name).collect()).await?.refs;
            for name in names {
                let sha = refs.get(&*name).map(|sha| sha.as_str().into());
                self.tips.insert(name, sha);
            }
        }
        Ok(self.tips.get(reference).cloned().flatten())
    }

    /// Also follows a change of the default branch, on which the trust in a commit depends.
    pub(super) async fn heads(&mut self, prefixes: Vec<&str>) -> Result<Heads, RepositoryError> {
        let stored = self.repository.settings.clone();
        let default = reference::of_branch(&stored.default_branch);
        let prefixes: Vec<&str> = prefixes.into_iter().chain([&*default]).collect();
        let mut heads = self.hosts.heads(&self.remote, &prefixes).await?;
        // In a working copy, HEAD names the branch that is checked out, which must not become trusted.
        let is_fixed = stored.host == HostKind::Git && heads.refs.contains_key(&*default);
        if stored.host == HostKind::Git && !is_fixed {
            heads.default_branch = self.hosts.heads(&self.remote, &[]).await?.default_branch;
        }
        if let Some(branch) = heads.default_branch.as_deref().filter(|_| !is_fixed)
            && *branch != *stored.default_branch
        {
            self.confirm_address().await?;
            self.store(RepositorySettings {
                default_branch: branch.into(),
                ..self.repository.settings.clone()
            })
            .await?;
        }
        Ok(heads)
    }
}

/// The refs whose head one of `sources` has just set or removed. The host may still list their earlier commits.
pub(super) fn just_delivered(
    state: &State,
    repo: &Text,
    sources: &[DeliveryVia],
    now: Timestamp,
    within: Duration,
) -> BTreeSet<Text> {
    let deliveries = state.deliveries_of(&DeliverySource::Repository(repo.clone()));
    let recent = deliveries.filter(|delivery| {
        sources.contains(&delivery.via)
            && delivery.result != DeliveryResult::Pending
            && now.since(delivery.received_at) < within
    });
    recent
        .filter_map(|delivery| {
            let name = delivery.reference.clone()?;
            (state.head(repo, &name).map(|head| &head.sha) == delivery.sha.as_ref()).then_some(name)
        })
        .collect()
}
