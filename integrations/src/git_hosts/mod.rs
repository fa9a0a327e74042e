//! The clients of Gitea, GitHub and GitLab. `orc bridge` reports runs as the statuses of their commits.
//!
//! `bridge` follows the events. `runs`, `selection` and `commit` find the commit of a run. A `host`
//! sends its status, and `journal` keeps it across restarts.
//! `repositories` serves the repositories that are connected to the cluster.

mod account;
mod bridge;
mod commit;
mod conditions;
mod github;
mod gitlab;
mod host;
mod journal;
pub(crate) mod repositories;
mod runs;
mod selection;

use std::path::PathBuf;

use orc_client::Client;

use crate::Error;
use account::Account;
use commit::Service;
use github::Checks;
use host::Api;
pub(crate) use repositories::locate::{api_url, locate};
pub use repositories::{Hosts, RepositoryCopy};
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use repositories::{fuzz_ancestry, fuzz_pictures, fuzz_refs};
use selection::Selection;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Reports runs to GitHub as commit statuses or checks
    ///
    /// With a token in GITHUB_TOKEN or in the file GITHUB_TOKEN_FILE, runs appear as commit statuses. With
    /// --app-id, they appear as checks that list the steps.
    #[command(after_help = "Examples:
  orc bridge github --repo 'acme/*'
  orc bridge github --app-id 1234 --app-key app.pem --workflow ci")]
    Github(GitHubArgs),
    /// Reports runs to GitLab as commit statuses
    ///
    /// The token is read from GITLAB_TOKEN or from the file GITLAB_TOKEN_FILE.
    #[command(after_help = "Examples:
  orc bridge gitlab --repo 'acme/*'
  orc bridge gitlab --api-url https://gitlab.example.com/api/v4")]
    Gitlab(GitLabArgs),
    /// Reports runs to Gitea or Forgejo as commit statuses
    ///
    /// The token is read from GITEA_TOKEN or from the file GITEA_TOKEN_FILE.
    #[command(after_help = "Examples:
  orc bridge gitea --api-url https://git.example.com/api/v1 --repo 'acme/*'")]
    Gitea(GiteaArgs),
}

#[derive(Debug, clap::Args)]
pub struct GiteaArgs {
    /// The address of the API, which ends with /api/v1
    #[arg(long, value_name = "URL")]
    api_url: String,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Debug, clap::Args)]
pub struct GitHubArgs {
    /// The address of the API. For GitHub Enterprise Server, it ends with /api/v3
    #[arg(long, value_name = "URL", default_value = "https://api.github.com")]
    api_url: String,
    /// Create checks as this GitHub App
    #[arg(long, value_name = "ID")]
    app_id: Option<u64>,
    /// The app's private key, a PEM file. Without it, the key is read from GITHUB_APP_KEY
    #[arg(long, value_name = "FILE", requires = "app_id")]
    app_key: Option<PathBuf>,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Debug, clap::Args)]
pub struct GitLabArgs {
    /// The address of the API, which ends with /api/v4
    #[arg(long, value_name = "URL", default_value = "https://gitlab.com/api/v4")]
    api_url: String,
    #[command(flatten)]
    selection: Selection,
}

/// Reports runs until `stop` completes.
///
/// # Errors
/// Fails if a flag is wrong, or if a credential is rejected: by the Git host at the start, or by the cluster.
pub async fn run(
    client: Client,
    command: Command,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), Error> {
    let (service, api_url, selection) = match command {
        Command::Github(GitHubArgs { api_url, app_id: Some(id), app_key, selection }) => {
            let checks = Checks::new(Api::new(Service::GitHub, &api_url)?, id, app_key.as_deref())?;
            return bridge::run(client, checks, selection, stop).await;
        }
        Command::Github(GitHubArgs { api_url, selection, .. }) => (Service::GitHub, api_url, selection),
        Command::Gitlab(GitLabArgs { api_url, selection }) => (Service::GitLab, api_url, selection),
        Command::Gitea(GiteaArgs { api_url, selection }) => (Service::Gitea, api_url, selection),
    };
    bridge::run(client, Account::from_env(service, &api_url)?, selection, stop).await
}
