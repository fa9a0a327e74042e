//! The part of a run's comment that names its pull requests, its outcome and the next step.

use std::collections::BTreeMap;

use orc_domain::{Repository, Run, RunId, State, WaitsOn, WorkKey};
use orc_raft::error::ReadError;

use crate::{
    replica::Cluster,
    repositories::{
        actions::inert,
        work::{pull_link, standing::Standings},
    },
};

/// The number of pull requests, and who is awaited. A change of either updates the comment at once.
pub(super) type Progress = (usize, Option<WaitsOn>);

pub(super) fn of_live_runs(state: &State) -> BTreeMap<RunId, Progress> {
    let progress = |run: &Run| {
        let item = state.work_item(&WorkKey::of(run.origin.repository_file()?))?;
        Some((run.id, (item.pulls.len(), item.wait.as_ref().map(|wait| wait.on))))
    };
    state.runs_with_commit().filter(|run| run.parent.is_none()).filter_map(progress).collect()
}

/// `None` unless the run is the newest one of its issue. The waits of a queue are left to the pull request.
pub(super) async fn describe(
    cluster: &Cluster,
    repository: &Repository,
    run: &Run,
) -> Result<Option<String>, ReadError> {
    let Some(git) = run.origin.repository_file() else { return Ok(None) };
    let (key, id, settings) = (WorkKey::of(git), run.id, repository.settings.clone());
    let read = move |state: &State| {
        let item = state.work_item(&key).filter(|item| item.run.as_ref().is_some_and(|own| own.id == id))?;
        let links: Vec<String> = item.pulls.iter().map(|pull| pull_link(&settings, pull.number)).collect();
        let pulls = (!links.is_empty()).then(|| format!("Pull request: {}.", links.join(", ")));
        let standing = Standings::new(state).of(item);
        let is_news =
            item.ticket.request.is_none() && (item.live_run().is_none() || standing.actor.is_some());
        let parts: Vec<String> = pulls.into_iter().chain(is_news.then(|| inert(&standing.reason))).collect();
        Some(parts.join(" "))
    };
    cluster.inspect(read).await
}
