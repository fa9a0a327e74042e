//! Reads and writes the statuses of a connected repository.

use orc_internal::{
    commit_status::{Shown, Status},
    git_host::{SentStatus, StatusPlace},
};
use serde::Deserialize;
use serde_json::Value;

use super::{
    answers::{field, read},
    rest::{Repository, by_host},
};
use crate::git_hosts::{
    commit::Commit,
    gitlab::REQUEST_REFS,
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
                is_final: !matches!(state.as_str(), "pending" | "running"),
                is_red: state == "failure",
            };
            (is_of_ref && name == context).then_some((id, sent))
        };
        let url = by_host!(self.service, statuses_url(self, &place.sha));
        let mut all: Vec<_> = self.list(url, of_place).await?.into_iter().flatten().collect();
        all.sort_by_key(|(id, _)| std::cmp::Reverse(*id));
        Ok(all.into_iter().map(|(_, sent)| sent).collect())
    }

    pub(super) async fn show(
        &self,
        place: &StatusPlace,
        status: &Status,
        shown: Option<Shown>,
    ) -> Result<Shown, Failure> {
        let of_request = place.pull_request.map(|number| format!("{REQUEST_REFS}{number}/head"));
        let reference = of_request.or_else(|| place.reference.clone());
        let commit = Commit { repository: self.remote.path.clone(), sha: place.sha.clone(), reference };
        self.account.show(&Target { commit, context: place.context() }, status, shown).await
    }
}
