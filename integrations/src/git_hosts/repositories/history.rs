//! Finds the earlier runs of a commit through the links of its statuses, because the cluster remembers only the
//! statuses of recent commits. GitLab does not need this, since each of its refs has its own statuses.

use orc_client::wire::GitView;
use orc_internal::git_host::StatusPlace;
use serde_json::Value;

use super::{reporter::OpenRun, rest::Repository};
use crate::{
    git_hosts::{host::Failure, status::Status},
    source::{Source, Stopped},
};

const RUNS_MAX: usize = 100;
const TRUST_LEVELS: [&str; 3] = ["fork", "branch", "trusted"];

/// A status that the host has received.
#[derive(Clone)]
pub(super) struct Sent {
    run_id: String,
    is_red: bool,
}

impl Repository<'_> {
    /// Newest first.
    pub(super) async fn history(&self, place: &StatusPlace) -> Result<Vec<Sent>, Failure> {
        let context = place.context();
        let read = |status: &Value| {
            let url = status["target_url"].as_str().filter(|_| status["context"] == context)?;
            let is_red = status["state"] == "failure" || status["status"] == "failure";
            Some((status["id"].as_u64(), Sent { run_id: url.rsplit('/').next()?.to_owned(), is_red }))
        };
        let mut all: Vec<_> = self
            .list(self.url(&["commits", &place.sha, "statuses"], &[]), read)
            .await?
            .into_iter()
            .flatten()
            .collect();
        all.sort_by_key(|(id, _)| std::cmp::Reverse(*id));
        all.dedup_by(|older, newer| older.1.run_id == newer.1.run_id);
        Ok(all.into_iter().take(RUNS_MAX).map(|(_, sent)| sent).collect())
    }
}

/// Puts the newest run of each further ref before `runs`. Returns whether the commit must keep the failure of a
/// deleted run. Its ref is unknown, so only the default branch or a manual run replaces it.
pub(super) async fn add_earlier(
    source: &impl Source,
    history: &[Sent],
    runs: &mut Vec<(Status, OpenRun)>,
) -> Result<bool, Stopped> {
    let own: Vec<GitView> = runs.iter().filter_map(|(status, _)| git_of(status).cloned()).collect();
    let may_replace = own.iter().any(|git| git.trust == "trusted" && git.branch.is_some())
        || runs
            .iter()
            .filter_map(|(status, _)| status.report.as_ref())
            .any(|report| report.run.started_by == "api");
    for (age, sent) in history.iter().enumerate() {
        let status = Status::new(sent.run_id.clone(), source.run(&sent.run_id).await?.map(|run| run.report));
        if status.report.is_none() && age == 0 && sent.is_red && !may_replace {
            return Ok(true);
        }
        let (Some(git), Some(first)) = (git_of(&status), own.first()) else { continue };
        let is_same_ref =
            |other: &GitView| (&other.branch, &other.tag, other.pr) == (&git.branch, &git.tag, git.pr);
        if (&git.repo, &git.sha, &git.file) == (&first.repo, &first.sha, &first.file)
            && !runs.iter().filter_map(|(status, _)| git_of(status)).any(is_same_ref)
        {
            let trust =
                (0..).zip(TRUST_LEVELS).find(|(_, name)| git.trust == *name).map_or(0, |(level, _)| level);
            let run = OpenRun { id: sent.run_id.clone(), trust, ..runs[0].1.clone() };
            runs.insert(0, (status, run));
        }
    }
    Ok(false)
}

fn git_of(status: &Status) -> Option<&GitView> {
    status.report.as_ref()?.git.as_ref()
}
