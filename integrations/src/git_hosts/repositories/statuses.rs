//! Reads and writes the statuses of a connected repository.

use std::collections::BTreeSet;

use orc_internal::{
    commit_status::{Shown, Status},
    git_host::{HostError, SentState, SentStatus, StatusPlace},
};
use serde::Deserialize;
use serde_json::Value;

use super::{
    answers::{field, read},
    rest::{Need, Repository, by_host},
};
use crate::git_hosts::{
    commit::{Commit, Service},
    gitlab::{REQUEST_REFS, merged_sha},
    host::{Failure, Host},
    selection::Target,
};

/// The fields that have the same name on all hosts.
#[derive(Deserialize)]
struct Listed {
    id: u64,
    target_url: Option<String>,
    /// GitLab has separate statuses for each branch.
    r#ref: Option<String>,
}

/// One status of a commit.
struct Entry {
    id: u64,
    context: String,
    reference: Option<String>,
    sent: SentStatus,
}

impl Repository<'_> {
    /// The kind of the error decides when the status is sent again.
    pub(super) fn unsent(&self, failure: Failure) -> HostError {
        match HostError::from(&failure) {
            HostError::Permission(_) => self.explain(Need::Statuses, failure),
            error => error,
        }
    }

    pub(super) async fn statuses(&self, place: &StatusPlace) -> Result<Vec<SentStatus>, Failure> {
        let context = place.context();
        let mut all = self.status_entries(&place.sha, place.pull_request).await?;
        all.retain(|entry| {
            let is_of_ref = place.reference.as_ref().is_none_or(|wanted| {
                entry
                    .reference
                    .as_ref()
                    .is_none_or(|other| other == wanted || other.starts_with(REQUEST_REFS))
            });
            is_of_ref && entry.context == context
        });
        Ok(all.into_iter().map(|entry| entry.sent).collect())
    }

    pub(super) async fn pending_files(
        &self,
        sha: &str,
        pull_request: Option<u64>,
    ) -> Result<BTreeSet<String>, Failure> {
        Ok(pending_among(&self.status_entries(sha, pull_request).await?, pull_request))
    }

    /// Newest first.
    async fn status_entries(&self, sha: &str, pull_request: Option<u64>) -> Result<Vec<Entry>, Failure> {
        let [context_field, state_field] = by_host!(self.service, STATUS_FIELDS);
        let read_entry = |status: &Value| -> Option<Entry> {
            let Listed { id, target_url, r#ref: reference } = read(status).ok()?;
            let (context, state): (String, String) =
                (field(status, context_field).ok()?, field(status, state_field).ok()?);
            let run_id = target_url.as_deref().and_then(|url| url.rsplit('/').next());
            let sent = SentStatus {
                run_id: run_id.filter(|id| !id.is_empty()).map(str::to_owned),
                state: match state.as_str() {
                    "pending" | "running" => SentState::Pending,
                    "success" => SentState::Green,
                    "error" | "canceled" => SentState::Cancelled,
                    _ => SentState::Red,
                },
            };
            Some(Entry { id, context, reference, sent })
        };
        let merged = match (self.service, pull_request) {
            (Service::GitLab, Some(_)) => {
                merged_sha(&self.account, &self.commit_of(sha, pull_request, None)).await?
            }
            _ => None,
        };
        let mut all: Vec<Entry> = Vec::new();
        for sha in merged.as_deref().into_iter().chain([sha]) {
            let mut url = by_host!(self.service, statuses_url(self, sha));
            if matches!(self.service, Service::GitLab) {
                // GitLab otherwise omits the statuses that a newer one has replaced.
                url.query_pairs_mut().append_pair("all", "true");
            }
            all.extend(self.list(url, &read_entry).await?.into_iter().flatten());
        }
        all.sort_by_key(|entry| std::cmp::Reverse(entry.id));
        Ok(all)
    }

    pub(super) async fn show(
        &self,
        place: &StatusPlace,
        status: &Status,
        shown: Option<Shown>,
    ) -> Result<Shown, Failure> {
        let commit = self.commit_of(&place.sha, place.pull_request, place.reference.clone());
        self.account.show(&Target { commit, context: place.context() }, status, shown).await
    }

    fn commit_of(&self, sha: &str, pull_request: Option<u64>, reference: Option<String>) -> Commit {
        let reference = pull_request.map(|number| format!("{REQUEST_REFS}{number}/head")).or(reference);
        Commit { repository: self.remote.path.clone(), sha: sha.to_owned(), reference }
    }
}

/// Takes the newest entry first.
fn pending_among(entries: &[Entry], pull_request: Option<u64>) -> BTreeSet<String> {
    let (mut seen, mut files) = (BTreeSet::new(), BTreeSet::new());
    for Entry { context, reference, sent, .. } in entries {
        if seen.insert((context, reference)) && sent.state == SentState::Pending {
            files.extend(StatusPlace::file_of(context, pull_request));
        }
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_pending_while_the_newest_status_of_any_ref_is() {
        let entries = [
            ("orc/ended.yaml (push)", "main", SentState::Green),
            ("orc/ended.yaml (push)", "main", SentState::Pending),
            ("orc/ci.yaml (push)", "main", SentState::Red),
            ("orc/ci.yaml (push)", "v1", SentState::Pending),
            ("orc/approval (pull request)", "topic", SentState::Pending),
            ("orc/bridged", "main", SentState::Pending),
            ("other/lint (push)", "main", SentState::Pending),
        ];
        let entries = entries.map(|(context, reference, state)| Entry {
            id: 0,
            context: context.to_owned(),
            reference: Some(reference.to_owned()),
            sent: SentStatus { run_id: None, state },
        });
        assert_eq!(Vec::from_iter(pending_among(&entries, None)), [".orc/ci.yaml"]);
        assert_eq!(Vec::from_iter(pending_among(&entries, Some(7))), [".orc/approval"]);
    }
}
