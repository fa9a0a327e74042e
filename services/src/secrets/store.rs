//! Holds the decrypted secrets of a node in memory. A value that was replaced or deleted stays hidden while an
//! attempt that may have received it is running.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use orc_api::split_secret_name;
use orc_domain::{AccessRows, State, StoredSecret, Text, Timestamp, WorkflowName};
use orc_internal::redaction::Redactor;
use orc_workflow::pattern::Pattern;
use parking_lot::RwLock;

use super::{Absence, cipher::Cipher, missing::Confirmed};
use crate::{
    replica::{Catalog, Cluster},
    settings::Secrets,
};

/// The maximum size of all former values. Beyond it, the repository with the most bytes loses its oldest ones.
const FORMER_BYTES_MAX: usize = 512 << 10;
/// A former value stays hidden at least this long, because a lagging node may still deliver it.
const GRACE: Duration = Duration::from_secs(60);
/// How often former values and unreadable secrets are checked, while there are any.
const REVIEW_INTERVAL: Duration = Duration::from_secs(10);

pub struct SecretStore {
    pub(super) cluster: Cluster,
    pub(super) catalog: Arc<Catalog>,
    /// Peers ask for these on the consensus thread, which must not wait for a refresh of `known`.
    pub(super) local: Arc<Secrets>,
    known: RwLock<Arc<KnownSecrets>>,
    pub(super) confirmed: Confirmed,
}

/// The secrets of this node at one moment.
#[derive(Clone, Default)]
pub struct KnownSecrets {
    /// The node's own secrets.
    pub local: Arc<Secrets>,
    pub rows: Arc<AccessRows>,
    /// The values of the rows that this node can decrypt.
    pub(super) values: BTreeMap<Text, Text>,
    /// The names and values that were replaced or deleted, with the time of that change.
    former: BTreeMap<(Text, Text), Timestamp>,
    /// Covers `local`, `values` and `former`.
    pub(super) redactor: Arc<Redactor>,
}

impl SecretStore {
    pub fn new(local: Secrets, cluster: Cluster, catalog: Arc<Catalog>) -> SecretStore {
        let redactor = Arc::new(Redactor::new(local.iter()));
        let local = Arc::new(local);
        let known = KnownSecrets { local: local.clone(), redactor, ..KnownSecrets::default() };
        SecretStore {
            cluster,
            catalog,
            local,
            known: RwLock::new(Arc::new(known)),
            confirmed: Confirmed::default(),
        }
    }

    /// The secrets after the last log entry that this node has applied.
    pub fn current(&self) -> Arc<KnownSecrets> {
        let known = self.known.read().clone();
        if Arc::ptr_eq(&known.rows, &self.cluster.access()) { known } else { self.refresh(Timestamp(0)) }
    }

    /// Reads the newest rows, and forgets the values that were out of use before `unused_before`.
    fn refresh(&self, unused_before: Timestamp) -> Arc<KnownSecrets> {
        let mut known = self.known.write();
        let mut next = KnownSecrets::clone(&known);
        next.read_rows(&self.cluster);
        next.forget_former(unused_before);
        if !next.hidden().eq(known.hidden()) {
            next.redactor = Arc::new(Redactor::new(next.hidden()));
        }
        *known = Arc::new(next);
        known.clone()
    }
}

impl KnownSecrets {
    /// The value that a workflow gets. `workflow` is `None` for an inline definition.
    pub fn get(&self, name: &str, workflow: Option<&WorkflowName>) -> Result<&str, Absence> {
        self.local.get(name).map_or_else(|| self.stored(name, workflow), Ok)
    }

    /// Like [`KnownSecrets::get`], but ignores the node's own secrets.
    pub(super) fn stored(&self, name: &str, workflow: Option<&WorkflowName>) -> Result<&str, Absence> {
        // The key decides, because a deleted secret has no row.
        if matches!(split_secret_name(name), Some((Some(_), ..))) {
            return Err(Absence::OutOfScope);
        }
        let row = self.rows.secrets.get(name).ok_or(Absence::NotSet)?;
        let is_allowed = row.workflows.is_empty() || workflow.is_some_and(|workflow| is_named(row, workflow));
        if !is_allowed {
            return Err(Absence::OutOfScope);
        }
        self.values.get(name).map(|value| &**value).ok_or(Absence::Unreadable)
    }

    pub fn is_readable(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    fn read_rows(&mut self, cluster: &Cluster) {
        let old_rows = std::mem::replace(&mut self.rows, cluster.access());
        let old_values = std::mem::take(&mut self.values);
        for (name, row) in &self.rows.secrets {
            if let Some(value) = old_values.get(name).filter(|_| old_rows.secrets.get(name) == Some(row)) {
                self.values.insert(name.clone(), value.clone());
            } else if let Some(plain) = Cipher::read(cluster, row) {
                let is_new = old_values.get(name).is_none_or(|old| **old != plain.value);
                self.values.insert(name.clone(), plain.value.into());
                if is_new && !plain.previous.is_empty() {
                    let at =
                        self.former.entry((name.clone(), plain.previous.into())).or_insert(row.updated_at);
                    *at = row.updated_at.max(*at);
                }
            } else if old_rows.secrets.get(name) != Some(row) {
                tracing::warn!(secret = %name, hint = Absence::Unreadable.hint(name), "a secret cannot be decrypted");
            }
        }
        let gone = old_values.into_iter().filter(|(name, value)| self.values.get(name) != Some(value));
        self.former.extend(gone.map(|secret| (secret, cluster.now())));
    }

    fn forget_former(&mut self, unused_before: Timestamp) {
        self.former.retain(|_, at| *at + GRACE >= unused_before);
        while let Some(secret) = self.excess_former() {
            self.former.remove(&secret);
        }
    }

    fn excess_former(&self) -> Option<(Text, Text)> {
        let mut bytes = BTreeMap::<Option<&str>, usize>::new();
        for (name, value) in self.former.keys() {
            *bytes.entry(split_secret_name(name).and_then(|(repo, ..)| repo)).or_default() += value.len();
        }
        if bytes.values().sum::<usize>() <= FORMER_BYTES_MAX {
            return None;
        }
        let (largest, _) = bytes.into_iter().max_by_key(|(_, count)| *count)?;
        let own = self
            .former
            .iter()
            .filter(|((name, _), _)| split_secret_name(name).and_then(|(repo, ..)| repo) == largest);
        own.min_by_key(|(_, at)| **at).map(|(secret, _)| secret.clone())
    }

    pub(super) fn hidden(&self) -> impl Iterator<Item = (&str, &str)> {
        let former = self.former.keys().map(|(name, value)| (&**name, &**value));
        self.values.iter().map(|(name, value)| (&**name, &**value)).chain(former).chain(self.local.iter())
    }
}

fn is_named(row: &StoredSecret, workflow: &WorkflowName) -> bool {
    let mut patterns = row.workflows.iter().filter_map(|pattern| pattern.parse::<Pattern>().ok());
    patterns.any(|pattern| pattern.matches(workflow.as_str()))
}

/// Decrypts each value as soon as it is stored. An idle node must know it, too: a worker may move to that
/// node after the secret was deleted.
pub async fn follow(store: Arc<SecretStore>) {
    let mut changes = store.cluster.watch_access();
    loop {
        let mut known = store.current();
        let needs_review =
            |known: &KnownSecrets| !known.former.is_empty() || known.values.len() < known.rows.secrets.len();
        if needs_review(&known)
            && let Ok(oldest) = store.cluster.inspect(oldest_attempt).await
        {
            known = store.refresh(oldest.unwrap_or_else(|| store.cluster.now()));
        }
        tokio::select! {
            biased;
            changed = changes.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(REVIEW_INTERVAL), if needs_review(&known) => {}
        }
    }
}

/// When the oldest running attempt was assigned.
fn oldest_attempt(state: &State) -> Option<Timestamp> {
    let running = state.running().values().flatten();
    running.filter_map(|id| Some(state.tasks.get(id)?.assignment.as_ref()?.assigned_at)).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_value_is_hidden_until_older_attempts_have_ended() {
        let huge = "x".repeat(FORMER_BYTES_MAX);
        let former = [(huge.as_str(), 1), ("first", 2), ("second", 3)]
            .map(|(value, at)| (("A".into(), value.into()), Timestamp(at)));
        let mut known = KnownSecrets { former: former.into(), ..KnownSecrets::default() };
        known.forget_former(Timestamp(0));
        assert!(known.hidden().eq([("A", "first"), ("A", "second")]), "the oldest value exceeds the limit");
        known.forget_former(Timestamp(3) + GRACE);
        assert!(known.hidden().eq([("A", "second")]));
    }

    #[test]
    fn the_former_values_of_a_repository_do_not_affect_other_work() {
        let huge = "x".repeat(FORMER_BYTES_MAX);
        let former = [("pay/api:A", "older", 1), ("web/shop:A", huge.as_str(), 2)]
            .map(|(name, value, at)| ((name.into(), value.into()), Timestamp(at)));
        let mut known = KnownSecrets { former: former.into(), ..KnownSecrets::default() };
        known.forget_former(Timestamp(0));
        assert!(known.hidden().eq([("pay/api:A", "older")]));
        assert!(matches!(known.get("pay/api:A", None), Err(Absence::OutOfScope)));
    }
}
