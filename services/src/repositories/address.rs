//! Finds the address that a repository has now. Its stored address may lead to another repository.

use orc_api::ReadRepository;
use orc_domain::{AgentFork, GitOrigin, HostKind, Repository, RepositorySettings, RuleChange, TaskId, Text};
use orc_internal::git_host::{HostError, Remote, Transfer};

use super::{Repositories, RepositoryError, remote_with};
use crate::secrets::RepositoryCredentials;

impl Repositories {
    /// Asks the host for the repository's path, and for its id if that is not stored yet.
    pub(super) async fn located(
        &self,
        stored: &RepositorySettings,
        credentials: &RepositoryCredentials,
    ) -> Result<RepositorySettings, RepositoryError> {
        let mut settings = stored.clone();
        if stored.host == HostKind::Git {
            return Ok(settings);
        }
        let found = self.hosts()?.identify(&remote_with(stored, credentials), stored.id_on_host).await?;
        if self.cluster.rules().has(RuleChange::RepositoriesHaveIds) {
            settings.id_on_host = Some(found.id);
        }
        if let Some(root) = stored.url.strip_suffix(&*stored.path)
            && !found.path.eq_ignore_ascii_case(&stored.path)
        {
            let url = format!("{root}{}", found.path);
            [settings.clone_url, settings.url, settings.path] =
                [format!("{url}.git"), url, found.path].map(Text::from);
        }
        Ok(settings)
    }

    /// Finds the fork at `path`, or else that of the token's account, which is created if necessary.
    pub async fn agent_fork(
        &self,
        settings: &RepositorySettings,
        credentials: &RepositoryCredentials,
        path: Option<&str>,
    ) -> Result<AgentFork, RepositoryError> {
        let remote = remote_with(&self.located(settings, credentials).await?, credentials);
        let found = self.hosts()?.fork(&remote, path).await?;
        Ok(AgentFork { id_on_host: found.id, path: found.path.into() })
    }

    /// Costs a request, unlike [`Repositories::remote`].
    pub(super) async fn confirmed_remote(&self, repository: &Repository) -> Result<Remote, RepositoryError> {
        let credentials = self.credentials(repository)?;
        Ok(remote_with(&self.located(&repository.settings, &credentials).await?, &credentials))
    }

    /// Like [`Repositories::confirmed_remote`], for a caller that repeats its reads.
    pub(super) async fn polling_remote(&self, repository: &Repository) -> Result<Remote, RepositoryError> {
        let stored = Remote { is_polling: true, ..self.remote(repository)? };
        let found = self.hosts()?.identify(&stored, repository.settings.id_on_host).await?;
        if found.path.eq_ignore_ascii_case(&stored.path) {
            return Ok(stored);
        }
        Ok(Remote { is_polling: true, ..self.confirmed_remote(repository).await? })
    }

    /// Answers a request of a worker that checks out the commit of `git`.
    pub async fn read(
        &self,
        task: TaskId,
        repository: &Repository,
        git: &GitOrigin,
        request: &ReadRepository,
    ) -> Result<Box<dyn Transfer>, RepositoryError> {
        if let Some(path) = &request.submodule {
            return self.read_submodule(repository, git, path, request).await;
        }
        // An id gives the same object in any repository, but the name of a branch does not.
        if !request.upload_pack.contains("command=ls-refs") {
            match self.read_remote(task, &self.remote(repository)?, git, request).await {
                // Git does not follow a rename.
                Err(RepositoryError::Host(HostError::Permission(_)))
                    if repository.settings.host != HostKind::Git => {}
                answer => return answer,
            }
        }
        self.read_remote(task, &self.confirmed_remote(repository).await?, git, request).await
    }

    async fn read_remote(
        &self,
        task: TaskId,
        remote: &Remote,
        git: &GitOrigin,
        request: &ReadRepository,
    ) -> Result<Box<dyn Transfer>, RepositoryError> {
        let answer = match self.copies.get().cloned() {
            Some(copies) => copies.read(task, remote, git, request),
            None => self.hosts()?.read(remote, &git.sha, request),
        };
        Ok(answer.await?)
    }
}
