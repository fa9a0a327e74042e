//! Connected repositories: their hooks, their deliveries, and the leader's jobs that start their runs and send
//! their statuses. See decision 069.

mod actions;
mod address;
mod badge;
mod comment_text;
mod connect;
mod copies;
mod deliveries;
mod diagnosis;
mod disk;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod host_ci;
mod inputs;
pub mod intake;
mod place;
mod reference;
mod restore;
mod schedules;
mod statuses;
mod submodules;
mod titles;
mod tracker;
mod verdicts;
mod views;
pub mod work;
mod writers;

use std::sync::{Arc, OnceLock};

use orc_actors::plan::PlanError;
use orc_domain::{
    AccessCommand, Command, DeliveryCommand, GitOrigin, HostKind, IntakeCommand, Note, Rejection, Repository,
    RepositorySettings, Text, Unavailable,
};
use orc_internal::{
    git_host::{self, GitHosts, HostError, PullRequest, Remote},
    locks::Locks,
};
use orc_raft::error::ReadError;

use crate::{Proposer, replica::Cluster, secrets::RepositoryCredentials};
pub use actions::{BuiltCommit, WorkerReport, check_pull_request};
pub use connect::{ConnectRequest, Connection, name_in_hook, ssh_advice};
pub use copies::{BundleRequest, Copies, KeepRequest, PeerBundle, WantedCommit};
pub use disk::limit_disk;
pub use restore::RESTORE_KEY;
pub use statuses::{COMMENTS_KEY, Render, Reporter};
pub use submodules::host_address;
pub use tracker::TrackerRequest;

const KINDS: [(HostKind, git_host::HostKind); 4] = [
    (HostKind::Git, git_host::HostKind::Git),
    (HostKind::Gitea, git_host::HostKind::Gitea),
    (HostKind::GitHub, git_host::HostKind::GitHub),
    (HostKind::GitLab, git_host::HostKind::GitLab),
];

pub struct Repositories {
    cluster: Cluster,
    /// `None` in a build without integrations.
    hosts: Option<Arc<dyn GitHosts>>,
    copies: OnceLock<Arc<dyn Copies>>,
    status_locks: Locks,
    listed_files: views::ListedFiles,
    known_verdicts: host_ci::verdicts::KnownVerdicts,
    known_titles: titles::KnownTitles,
    last_reasons: actions::LastReasons,
}

#[derive(Debug, thiserror::Error)]
pub enum RepositoryError {
    #[error(transparent)]
    Host(#[from] HostError),
    #[error(transparent)]
    Rejected(#[from] Rejection),
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Unreadable(#[from] orc_domain::Unreadable),
    /// The inputs of a manual run do not fit its file.
    #[error(transparent)]
    Inputs(PlanError),
    #[error(
        "the cluster's key does not decrypt the token of {0}: run `orc repo repair {0}` with a new token"
    )]
    Credentials(Text),
    #[error("the repository has no branch, tag or open pull request `{0}`")]
    UnknownRef(String),
    /// The new address is stored. Answers from the old one are void.
    #[error("the repository has moved")]
    Moved,
    #[error("this build of orc has no clients for git hosts")]
    NoHosts,
}

impl Repositories {
    pub fn new(cluster: Cluster, hosts: Option<Arc<dyn GitHosts>>) -> Arc<Repositories> {
        Arc::new(Repositories {
            cluster,
            hosts,
            copies: OnceLock::new(),
            status_locks: Locks::default(),
            listed_files: views::ListedFiles::default(),
            known_verdicts: host_ci::verdicts::KnownVerdicts::default(),
            known_titles: titles::KnownTitles::default(),
            last_reasons: actions::LastReasons::default(),
        })
    }

    pub fn hosts(&self) -> Result<&Arc<dyn GitHosts>, RepositoryError> {
        self.hosts.as_ref().ok_or(RepositoryError::NoHosts)
    }

    pub fn credentials(&self, repository: &Repository) -> Result<RepositoryCredentials, RepositoryError> {
        RepositoryCredentials::read(&self.cluster, repository)
            .ok_or_else(|| RepositoryError::Credentials(repository.name.clone()))
    }

    pub fn remote(&self, repository: &Repository) -> Result<Remote, RepositoryError> {
        Ok(remote_with(&repository.settings, &self.credentials(repository)?))
    }
}

fn remote_with(settings: &RepositorySettings, credentials: &RepositoryCredentials) -> Remote {
    Remote {
        kind: client_kind(settings.host),
        path: settings.path.to_string(),
        clone_url: settings.clone_url.to_string(),
        api_url: settings.api_url.to_string(),
        token: credentials.token.clone(),
        app_id: credentials.app_id,
        is_polling: false,
        agent_fork: settings
            .agent_fork
            .as_ref()
            .map(|fork| git_host::Identity { id: fork.id_on_host, path: fork.path.to_string() }),
        linear: settings.linear.as_ref().map(|team| git_host::LinearAccess {
            team: team.key.to_string(),
            api_url: team.api_url.to_string(),
            key: credentials.linear_key.clone().unwrap_or_default(),
        }),
    }
}

/// Records that an account of the host has decided about `subject`. Call it before the decision takes effect.
async fn audit_decision(proposer: &Proposer, login: &str, subject: &str) -> Result<(), Unavailable> {
    let note = Note { what: Note::ON_HOST.into(), subject: format!("host:{login} {subject}").into() };
    proposer.propose(Command::from(AccessCommand::Note(note))).await.map(drop)
}

fn is_of_agent(request: &PullRequest) -> bool {
    !request.is_fork && request.branch.starts_with(GitOrigin::AGENT_BRANCHES)
}

/// Takes an answer of [`GitHosts::author`].
fn login_of(author: &str) -> Option<&str> {
    author.split_once(" <").map(|(login, _)| login)
}

/// Whether this is a writer or can be the token's account. A GitHub App is no collaborator.
async fn is_insider(hosts: &dyn GitHosts, remote: &Remote, login: &str) -> Result<bool, HostError> {
    Ok(login.ends_with("[bot]") || hosts.may_write(remote, login).await?)
}

fn client_kind(stored: HostKind) -> git_host::HostKind {
    KINDS.iter().find(|kind| kind.0 == stored).expect("the table has every kind").1
}

fn stored_kind(of_client: git_host::HostKind) -> HostKind {
    KINDS.iter().find(|kind| kind.1 == of_client).expect("the table has every kind").0
}

fn intake_command(repository: &Repository, command: IntakeCommand) -> Command {
    DeliveryCommand::Intake { repo: repository.name.clone(), repo_id: repository.id, command }.into()
}
