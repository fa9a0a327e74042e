//! Reads and writes the statuses of a connected repository.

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

impl Repository<'_> {
    /// The kind of the error decides when the status is sent again.
    pub(super) fn unsent(&self, failure: Failure) -> HostError {
        match HostError::from(&failure) {
            HostError::Permission(_) => self.explain(Need::Statuses, failure),
            error => error,
        }
    }

    pub(super) async fn statuses(&self, place: &StatusPlace) -> Result<Vec<SentStatus>, Failure> {
        let (context, [context_field, state_field]) =
            (place.context(), by_host!(self.service, STATUS_FIELDS));
        let of_place = |status: &Value| -> Option<(u64, SentStatus)> {
            let Listed { id, target_url, r#ref: reference } = read(status).ok()?;
            let (name, state): (String, String) =
                (field(status, context_field).ok()?, field(status, state_field).ok()?);
            let is_of_ref = place.reference.as_ref().is_none_or(|wanted| {
                reference.as_ref().is_none_or(|other| other == wanted || other.starts_with(REQUEST_REFS))
            });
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
            (is_of_ref && name == context).then_some((id, sent))
        };
        let merged = match (self.service, place.pull_request) {
            (Service::GitLab, Some(_)) => merged_sha(&self.account, &self.commit_of(place)).await?,
            _ => None,
        };
        let mut all = Vec::new();
        for sha in merged.iter().chain([&place.sha]) {
            let url = by_host!(self.service, statuses_url(self, sha));
            all.extend(self.list(url, &of_place).await?.into_iter().flatten());
        }
        all.sort_by_key(|(id, _)| std::cmp::Reverse(*id));
        Ok(all.into_iter().map(|(_, sent)| sent).collect())
    }

    pub(super) async fn show(
        &self,
        place: &StatusPlace,
        status: &Status,
        shown: Option<Shown>,
    ) -> Result<Shown, Failure> {
        let target = Target { commit: self.commit_of(place), context: place.context() };
        self.account.show(&target, status, shown).await
    }

    fn commit_of(&self, place: &StatusPlace) -> Commit {
        let of_request = place.pull_request.map(|number| format!("{REQUEST_REFS}{number}/head"));
        let reference = of_request.or_else(|| place.reference.clone());
        Commit { repository: self.remote.path.clone(), sha: place.sha.clone(), reference }
    }
}
