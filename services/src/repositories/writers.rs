//! Finds out which authors of a thread may write to the repository.

use std::collections::BTreeMap;

use orc_internal::git_host::HostError;

use super::place::Place;

/// Each account costs a call to the host, and any stranger can comment.
const LOOKUPS_MAX: usize = 50;

#[derive(Default)]
pub(super) struct Writers(BTreeMap<String, bool>);

impl Writers {
    /// Asks the host about the first [`LOOKUPS_MAX`] unknown accounts.
    pub(super) async fn look_up(&mut self, place: Place<'_>, logins: Vec<&str>) -> Result<(), HostError> {
        let count_max = self.0.len() + LOOKUPS_MAX;
        for login in logins {
            if self.0.len() < count_max && !self.is_known(login) {
                self.set(login, place.may_write(login).await?);
            }
        }
        Ok(())
    }

    pub(super) fn set(&mut self, login: &str, may_write: bool) {
        self.0.insert(login.to_owned(), may_write);
    }

    /// An unknown account is neither a writer nor a stranger.
    pub(super) fn is_known(&self, login: &str) -> bool {
        self.0.contains_key(login)
    }

    pub(super) fn is_writer(&self, login: &str) -> bool {
        self.0.get(login) == Some(&true)
    }

    pub(super) fn is_stranger(&self, login: &str) -> bool {
        self.0.get(login) == Some(&false)
    }
}
