//! Reads what users see of a repository: its settings with its schedules, and its workflow files.

use std::{collections::BTreeMap, sync::Arc};

use orc_api::{RepoFileView, RepoView};
use orc_domain::{DeliverySource, Rejection, Repository, State, Text};
use orc_internal::git_host::Remote;
use orc_raft::error::ReadError;
use parking_lot::Mutex;

use super::{
    Repositories, RepositoryError,
    intake::{files::Source, schedules::default_sha},
    reference,
};
use crate::render::repository as render;

const KEPT_LISTS_MAX: usize = 256;
const KEPT_LIST_BYTES_MAX: usize = 128 << 10;

/// The files of default branches with their commits, by the id of the repository. Without them, each list of
/// workflows would use up requests of the hosts' rate limits.
#[derive(Default)]
pub(super) struct ListedFiles(Mutex<BTreeMap<u64, (Text, Vec<RepoFileView>)>>);

impl ListedFiles {
    fn get(&self, repo_id: u64, sha: &Text) -> Option<Vec<RepoFileView>> {
        self.0.lock().get(&repo_id).filter(|(kept, _)| kept == sha).map(|(_, files)| files.clone())
    }

    fn keep(&self, repo_id: u64, sha: Text, files: &[RepoFileView]) {
        if serde_json::to_vec(files).is_ok_and(|bytes| bytes.len() <= KEPT_LIST_BYTES_MAX) {
            let mut kept = self.0.lock();
            kept.insert(repo_id, (sha, files.to_vec()));
            if kept.len() > KEPT_LISTS_MAX {
                kept.pop_first();
            }
        }
    }
}

impl Repositories {
    pub async fn view(&self, repository: &Arc<Repository>) -> Result<RepoView, ReadError> {
        let row = repository.clone();
        let read = move |state: &State| {
            let source = DeliverySource::Repository(row.name.clone());
            let mut view = render::view(&row, state.deliveries_of(&source).next());
            render::add_limits(&mut view, state, &row);
            if let Some(intake) = state.intakes.get(&row.name) {
                view.schedules = intake
                    .schedules
                    .iter()
                    .map(|schedule| render::schedule(&row, intake, schedule))
                    .collect();
            }
            view
        };
        let mut view = self.cluster.inspect(read).await?;
        view.verdict = self.verdict_of_default_branch(repository).await?.map(|judged| judged.view);
        view.unreadable = self.credentials(repository).is_err();
        Ok(view)
    }

    /// The files of a branch or tag, or else of the last handled commit of the default branch.
    pub async fn list_files(
        &self,
        repository: &Repository,
        wanted: Option<&str>,
    ) -> Result<Vec<RepoFileView>, RepositoryError> {
        if let Some(name) = wanted {
            // The files of a fork stay unread until its approval. Hosts differ in their names for its ref.
            let is_own =
                [reference::BRANCHES, reference::TAGS].iter().any(|prefix| name.starts_with(*prefix));
            if reference::is_of_git(name) && !is_own {
                return Err(Rejection::Invalid(
                    "`ref` must be a branch or tag, not a pull request".to_owned(),
                )
                .into());
            }
            let remote = self.confirmed_remote(repository).await?;
            let (_, sha) = self.find_ref(repository, &remote, wanted, None).await?;
            return self.file_views(repository, &remote, &sha).await;
        }
        let row = repository.clone();
        let read = move |state: &State| default_sha(state, &row);
        let Some(sha) = self.cluster.inspect(read).await? else { return Ok(Vec::new()) };
        if let Some(files) = self.listed_files.get(repository.id, &sha) {
            return Ok(files);
        }
        let remote = self.confirmed_remote(repository).await?;
        let files = self.file_views(repository, &remote, &sha).await?;
        self.listed_files.keep(repository.id, sha, &files);
        Ok(files)
    }

    async fn file_views(
        &self,
        repository: &Repository,
        remote: &Remote,
        sha: &str,
    ) -> Result<Vec<RepoFileView>, RepositoryError> {
        let source = Source { cluster: &self.cluster, hosts: &**self.hosts()?, remote };
        let files = source.read(sha).await?;
        Ok(files.iter().map(|file| render::file(repository, &file.path, &file.compiled)).collect())
    }
}
