//! Queries about access: the mode, valid tokens, and the users who count as starters of a run.

use alloc::format;

use crate::{
    AccessMode, AccessRows, AccessSettings, AccessToken, Labels, Rules, RunId, STARTERS_LABEL, State,
    TokenId, USER_LABEL,
};

/// The key of the only row in [`State::access_settings`].
pub(crate) const SETTINGS_KEY: u64 = 0;
/// A longer list of starters becomes [`EVERY_USER`]. Dropping a name would let that user approve.
const STARTERS_BYTES_MAX: usize = 4 * 1024;
const EVERY_USER: &str = "*";

impl State {
    pub fn access(&self) -> AccessSettings {
        self.access_settings.get(&SETTINGS_KEY).copied().unwrap_or_default()
    }

    pub fn access_rows(&self) -> AccessRows {
        AccessRows {
            settings: self.access(),
            tokens: self.tokens.share_all(),
            secrets: self.secrets.share_all(),
            sealed_settings: self.sealed_settings.share_all(),
            repositories: self.repositories.share_all(),
        }
    }

    pub(crate) fn valid_token(&self, id: &TokenId) -> Option<&AccessToken> {
        self.tokens.get(id).filter(|row| row.is_valid(self.meta.now))
    }

    pub(crate) fn valid_tokens(&self) -> impl Iterator<Item = &AccessToken> {
        self.tokens.iter().map(|(_, row)| row).filter(|row| row.is_valid(self.meta.now))
    }

    /// Whether this user is a starter of a live run or of a run above it.
    pub(crate) fn is_starter(&self, run: RunId, name: &str) -> bool {
        self.labels_upwards(run).any(|labels| has_starter(labels, name))
    }

    /// Whether a commit, and no user, has started a live run.
    pub(crate) fn is_started_by_commit(&self, run: RunId) -> bool {
        self.runs.get(&run).is_some_and(|run| run.origin.git.is_some())
            && self.labels_upwards(run).flat_map(starters).next().is_none()
    }

    /// While access is on, a request or workflow file cannot name the users of a run.
    pub(crate) fn drop_claimed_users(&self, labels: &mut Labels) {
        if !labels.is_empty() && self.access().mode == AccessMode::On {
            labels.remove(USER_LABEL);
            labels.remove(STARTERS_LABEL);
        }
    }

    /// Copies the starters of a live run to the labels of a run that will outlive it.
    pub(crate) fn pass_on_starters(&self, run: RunId, labels: &mut Labels) {
        if self.rules() < Rules::V4 {
            return;
        }
        if let Some(user) = self.labels_upwards(run).last().and_then(|top| top.get(USER_LABEL)) {
            labels.insert(USER_LABEL.into(), user.clone());
        }
        self.labels_upwards(run).flat_map(starters).for_each(|name| add_starter(labels, name));
    }

    fn labels_upwards(&self, run: RunId) -> impl Iterator<Item = &Labels> {
        core::iter::successors(self.runs.get(&run), |run| self.runs.get(&run.parent.as_ref()?.run))
            .map(|run| &run.labels)
    }
}

fn starters(labels: &Labels) -> impl Iterator<Item = &str> {
    [USER_LABEL, STARTERS_LABEL]
        .into_iter()
        .filter_map(|label| labels.get(label))
        .flat_map(|names| names.split(','))
}

fn has_starter(labels: &Labels, name: &str) -> bool {
    starters(labels).any(|starter| starter == name || starter == EVERY_USER)
}

pub(crate) fn add_starter(labels: &mut Labels, name: &str) {
    if has_starter(labels, name) {
        return;
    }
    let names = match labels.get(STARTERS_LABEL) {
        None => name.into(),
        Some(names) if names.len() + name.len() < STARTERS_BYTES_MAX => format!("{names},{name}").into(),
        Some(_) => EVERY_USER.into(),
    };
    labels.insert(STARTERS_LABEL.into(), names);
}
