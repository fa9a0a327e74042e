//! Decides whether the head of a landing has all results that it needs.

use orc_internal::git_host::StatusPlace;

use super::{
    super::{facts::Facts, step::Decided},
    Decider,
};
use crate::repositories::is_of_agent;

impl Decider<'_> {
    /// Says which result the head lacks. A commit without statuses looks green, although its delivery may only be
    /// late. `is_current` tells whether the head contains the tip.
    pub(super) fn missing_result(&self, is_current: bool) -> Decided<Option<String>> {
        let facts @ Facts { head, tip, .. } = self.facts;
        let mut files = facts.tests(tip)?.to_vec();
        if !is_of_agent(&self.proposal.request) {
            // A person's commit runs its own files.
            files.retain(|_| is_current);
            files.extend_from_slice(facts.tests(head)?);
        } else if !is_current && !files.is_empty() {
            // A newer file of the tip has set no status.
            let earlier = facts.tests(if self.ledger.base.is_empty() { head } else { &self.ledger.base })?;
            files.retain(|path| earlier.contains(path));
        }
        let mut expected: Vec<String> = files.iter().map(|path| self.status_of(path)).collect();
        // Each other system that has tested the reviewed commit must also test its merge.
        if let Some(reviewed) = self.ledger.heads.first().filter(|reviewed| *reviewed != head) {
            let names = facts.statuses(reviewed)?.iter().map(|status| status.name.clone());
            expected.extend(names.filter(|name| !name.starts_with("orc/")));
        }
        let statuses = facts.statuses(head)?;
        Ok(match expected.iter().find(|name| statuses.iter().all(|status| status.name != **name)) {
            Some(name) => Some(format!("it has no result of `{name}` yet")),
            None if statuses.is_empty() => Some(
                "no test has reported a result. If the repository has no CI, add a file with the trigger \
                 `pullRequest`, or merge by hand"
                    .to_owned(),
            ),
            None => None,
        })
    }

    /// The name of the status that a `pullRequest` file sets.
    pub(super) fn status_of(&self, path: &str) -> String {
        let (sha, file) = (self.facts.head.clone(), path.to_owned());
        StatusPlace { sha, file, reference: None, pull_request: Some(self.number()) }.context()
    }
}
