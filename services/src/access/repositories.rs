//! Decides what a token that is limited to repositories, or a caller without a token, may reach. An object that
//! belongs to no connected repository is out of reach. See decision 104.

use std::{collections::BTreeSet, sync::Arc};

use orc_api::routes::Need;
use orc_domain::{AccessRows, AccessToken, Artifact, ArtifactId, Facet, Repository, Run, RunId, State, Text};
use orc_raft::{
    error::ReadError,
    store::{Found, Group, Place, Query},
};

use super::covers;
use crate::replica::Cluster;

/// A list of runs uses the index for at most this many repositories.
const INDEXED_MAX: usize = 50;

/// The rights of one caller at one moment. A clone is cheap.
#[derive(Clone)]
pub struct RepositoryRights {
    pub(super) cluster: Cluster,
    rows: Arc<AccessRows>,
    token: Option<Arc<AccessToken>>,
}

impl RepositoryRights {
    pub fn new(cluster: &Cluster, token: Option<Arc<AccessToken>>) -> RepositoryRights {
        RepositoryRights { cluster: cluster.clone(), rows: cluster.access(), token }
    }

    pub fn allows(&self, repository: &Repository, need: Need) -> bool {
        self.token.as_ref().is_some_and(|token| token.roles_in(repository).any(|role| covers(role, need)))
    }

    pub fn allows_name(&self, name: &str, need: Need) -> bool {
        self.rows.repositories.get(name).is_some_and(|row| self.allows(row, need))
    }

    /// Whether the run executes a file of a repository in which the caller meets the need.
    pub fn allows_run(&self, run: &Run, need: Need) -> bool {
        self.repository_of(run).is_some_and(|row| self.allows(row, need))
    }

    pub fn is_public(&self, run: &Run) -> bool {
        self.repository_of(run).is_some_and(|row| row.settings.has_public_runs)
    }

    /// A token also reads the stored workflows that its runs call, as the tasks of those runs do.
    pub async fn reads_run(&self, id: RunId) -> Result<bool, ReadError> {
        let mut next = Some(id);
        while let Some(id) = next {
            let Some(run) = self.cluster.find_run(id).await? else { break };
            if self.allows_run(&run, Need::Read) {
                return Ok(true);
            }
            next = run.parent.as_ref().map(|parent| parent.run);
        }
        Ok(false)
    }

    /// A cache outlasts its run, and that of a called workflow is shared with other callers.
    pub async fn allows_file(&self, id: ArtifactId, need: Need) -> Result<bool, ReadError> {
        let Some(file) = self.cluster.artifact(id).await? else { return Ok(false) };
        if file.is_cache() {
            return Ok(self.allowed(need).any(|row| Some(row.id) == file.scope.repo_id));
        }
        Ok(file.checkpoint.is_none()
            && self.cluster.find_run(file.run).await?.is_some_and(|run| self.allows_run(&run, need)))
    }

    pub async fn allows_schedule(&self, name: Text, need: Need) -> Result<bool, ReadError> {
        let owner = move |state: &State| state.file_schedule(&name).ok().map(|(repo, ..)| repo);
        Ok(self.cluster.inspect(owner).await?.is_some_and(|repo| self.allows_name(&repo, need)))
    }

    pub fn retain_caches(&self, caches: &mut Vec<Arc<Artifact>>) {
        let ids: BTreeSet<u64> = self.allowed(Need::Read).map(|row| row.id).collect();
        caches.retain(|cache| cache.scope.repo_id.is_some_and(|id| ids.contains(&id)));
    }

    /// Lists the caller's runs. A search can pause at any run, but a cursor must name one of the caller's.
    pub async fn list_runs(&self, mut query: Query<RunId, Run>) -> Result<Found<RunId, Run>, ReadError> {
        if self.allowed(Need::Read).next().is_none() {
            return Ok(Found { rows: Vec::new(), next: None });
        }
        let (rights, filter) = (self.clone(), query.filter.clone());
        query.filter = Arc::new(move |run: &Run| rights.allows_run(run, Need::Read) && filter(run));
        query.is_plain = false;
        query.labels.extend(self.run_labels());
        loop {
            let (mut found, _) = self.cluster.list_runs(query.clone()).await?;
            let Some(next) = found.next.clone() else { return Ok(found) };
            if self.reads_run(next.key).await? {
                return Ok(found);
            }
            if let Some(last) = found.rows.last() {
                let ended_at = last.ended_at.filter(|_| query.order.is_by_end()).unwrap_or(next.ended_at);
                found.next = Some(Place { ended_at, key: last.id });
                return Ok(found);
            }
            query.after = Some(next);
        }
    }

    /// Labels that shorten a search for the caller's runs. They prove nothing, because any run can have them.
    fn run_labels(&self) -> Option<Vec<Group>> {
        let label = |row: &Repository| Group::of(&Facet::Label("repo".into(), row.name.clone()));
        let labels: Vec<Group> = self.allowed(Need::Read).take(INDEXED_MAX + 1).map(label).collect();
        (1..=INDEXED_MAX).contains(&labels.len()).then_some(labels)
    }

    fn allowed(&self, need: Need) -> impl Iterator<Item = &Repository> {
        self.rows.repositories.values().map(|row| &**row).filter(move |row| self.allows(row, need))
    }

    /// A stored workflow has `origin.git`, too, and the name may have passed to another repository.
    fn repository_of(&self, run: &Run) -> Option<&Repository> {
        let git = run.origin.repository_file()?;
        self.rows.repositories.get(&git.repo).map(|row| &**row).filter(|row| git.is_of(row))
    }
}
