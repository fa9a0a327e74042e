//! API methods that connect repositories to a cluster.

use std::time::Duration;

use reqwest::Method;

use crate::http::Call;
use crate::wire::{
    AddRepo, AgentFigures, AgentFiguresQuery, AgentWork, AgentWorkQuery, CheckRepo, DeliveryView, Page,
    PageQuery, RepairRepo, RepoChecks, RepoFileView, RepoFilesQuery, RepoReport, RepoSettings, RepoView,
    RunRepo, VerdictView, paths,
};
use crate::{Client, Error};

/// How long a node may wait for the repository's host.
const HOST_WAIT: Duration = Duration::from_secs(120);

/// API methods for connected repositories. See [`Client::repos`].
#[derive(Clone, Debug)]
pub struct Repos {
    pub(crate) client: Client,
}

impl Client {
    /// Returns the API methods for connected repositories.
    #[must_use]
    pub fn repos(&self) -> Repos {
        Repos { client: self.clone() }
    }
}

impl Repos {
    /// Connects a repository, and runs its default branch.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails, or if the host refuses the token.
    pub async fn add(&self, repo: &AddRepo) -> Result<RepoReport, Error> {
        self.client.call(Call::post(paths::REPOS, repo)?.server_wait(HOST_WAIT)).await
    }

    /// Lists repositories, sorted by name.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn list(&self, query: &PageQuery) -> Result<Page<RepoView>, Error> {
        self.client.call(Call::get(paths::REPOS).query(query)).await
    }

    /// Reads a repository.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn get(&self, name: &str) -> Result<RepoView, Error> {
        self.client.call(Call::get(paths::fill(paths::REPO, name))).await
    }

    /// Changes the given settings, and keeps the others.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn set(&self, name: &str, settings: &RepoSettings) -> Result<RepoView, Error> {
        let call = Call::mutation(Method::PATCH, paths::fill(paths::REPO, name)).json(settings)?;
        self.client.call(call.server_wait(HOST_WAIT)).await
    }

    /// Checks the token, and creates and tests the hook again.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails, or if the host refuses the token.
    pub async fn repair(&self, name: &str, repair: &RepairRepo) -> Result<RepoReport, Error> {
        let call = Call::post(paths::fill(paths::REPO_REPAIR, name), repair)?;
        self.client.call(call.server_wait(HOST_WAIT)).await
    }

    /// Checks that the files of the default branch can run: the token, the hook, the grants and the workers.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. A failed check is part of the answer.
    pub async fn check(&self, name: &str, request: &CheckRepo) -> Result<RepoChecks, Error> {
        let call = Call::post(paths::fill(paths::REPO_CHECK, name), request)?;
        self.client.call(call.server_wait(HOST_WAIT)).await
    }

    /// Runs the workflow files of a branch or tag, or else of the default branch.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn run(&self, name: &str, request: &RunRepo) -> Result<DeliveryView, Error> {
        self.client
            .call(Call::post(paths::fill(paths::REPO_RUNS, name), request)?.server_wait(HOST_WAIT))
            .await
    }

    /// Lists the workflow files of a branch or tag, or else of the default branch.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails, or if the node cannot read the files from the host.
    pub async fn files(&self, name: &str, query: &RepoFilesQuery) -> Result<Page<RepoFileView>, Error> {
        let call = Call::get(paths::fill(paths::REPO_FILES, name)).query(query);
        self.client.call(call.server_wait(HOST_WAIT)).await
    }

    /// Lists the verdicts of the open pull requests, and then those of the branches.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn verdicts(&self, name: &str, query: &PageQuery) -> Result<Page<VerdictView>, Error> {
        self.client.call(Call::get(paths::fill(paths::REPO_VERDICTS, name)).query(query)).await
    }

    /// Lists the last 50 deliveries, newest first.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn deliveries(&self, name: &str) -> Result<Page<DeliveryView>, Error> {
        self.client.call(Call::get(paths::fill(paths::REPO_DELIVERIES, name))).await
    }

    /// Lists the work of agents, newest first, with one item for each issue and workflow file.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn agent_work(&self, query: &AgentWorkQuery) -> Result<Page<AgentWork>, Error> {
        self.client.call(Call::get(paths::AGENT_WORK).query(query)).await
    }

    /// Adds up the merges, the cost and the waste of agents.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn agent_figures(&self, query: &AgentFiguresQuery) -> Result<AgentFigures, Error> {
        self.client.call(Call::get(paths::AGENT_FIGURES).query(query)).await
    }

    /// Cancels the repository's runs, and deletes its hook, secrets and environments.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. A hook that cannot be deleted causes only a warning.
    pub async fn remove(&self, name: &str) -> Result<RepoReport, Error> {
        let call = Call::mutation(Method::DELETE, paths::fill(paths::REPO, name));
        self.client.call(call.server_wait(HOST_WAIT)).await
    }
}
