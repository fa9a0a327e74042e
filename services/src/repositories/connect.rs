//! The host's side of adding, repairing and removing a repository. The caller stores the result.

use std::time::Duration;

use orc_api::{
    paths,
    repo_actions::{LAND, PULL_REQUEST},
};
use orc_domain::{
    DeliverySource, DeliveryVia, HostKind, Rejection, Repository, RepositoryRejection, RepositorySettings,
    Text, Timestamp, pattern::covers,
};
use orc_internal::git_host::HostError;

use super::{Repositories, RepositoryError, client_kind, remote_with, stored_kind};
use crate::secrets::RepositoryCredentials;

/// Takes the place of the workflow in the path of a hook. No workflow can have this name.
const HOOK_OWNER: &str = "_repos";
const PUSH_CHECK_WITHIN: Duration = Duration::from_secs(5);
const TEST_DELIVERY_WITHIN: Duration = Duration::from_secs(10);

pub struct ConnectRequest {
    pub url: String,
    /// May be empty for a plain git URL.
    pub token: String,
    /// The GitHub App whose private key is `token`.
    pub app_id: Option<u64>,
    /// The default is the repository's path on its host.
    pub name: Option<String>,
    pub kind: Option<HostKind>,
    pub api_url: Option<String>,
    /// A repository that is polled gets no hook.
    pub poll: Option<Duration>,
    /// The address at which the host reaches the cluster.
    pub hook_base: String,
}

pub struct Connection {
    pub name: Text,
    pub settings: RepositorySettings,
    pub credentials: RepositoryCredentials,
}

/// The repository that the two last segments of a hook's path stand for.
pub fn name_in_hook(workflow: &str, hook: &str) -> Option<String> {
    (workflow == HOOK_OWNER).then(|| hook.replace('~', "/"))
}

/// Names the HTTPS address for one of SSH, which can only be a plain repository.
pub fn ssh_advice(url: &str) -> Option<String> {
    let (server, path) = match url.strip_prefix("ssh://") {
        Some(rest) => rest.split_once('/')?,
        None => {
            url.split_once(':').filter(|(server, path)| !server.contains('/') && !path.starts_with('/'))?
        }
    };
    let (host, path) = (server.rsplit('@').next()?.split(':').next()?, path.trim_end_matches(".git"));
    Some(format!(
        "an SSH address has no hook, statuses or pull requests, and needs `--poll`: for Gitea, Forgejo, GitHub or \
         GitLab, add https://{host}/{path} instead"
    ))
}

/// The name has no encoded slash, because some proxies refuse or decode those.
pub(super) fn hook_url(base: &str, name: &str) -> String {
    let path = paths::HOOK.replace("{workflow}", HOOK_OWNER).replace("{hook}", &name.replace('/', "~"));
    format!("{}{path}", base.trim_end_matches('/'))
}

impl Repositories {
    /// Finds the host, checks the token, and creates the hook.
    pub async fn connect(&self, request: ConnectRequest) -> Result<Connection, RepositoryError> {
        let mut remote =
            self.hosts()?.locate(&request.url, request.kind.map(client_kind), &request.token).await?;
        if let Some(api_url) = request.api_url {
            remote.api_url = api_url.trim_end_matches('/').to_owned();
        }
        let (name, host) =
            (Text::from(request.name.as_deref().unwrap_or(&remote.path)), stored_kind(remote.kind));
        if !Repository::is_name(&name) {
            let message =
                format!("`{name}` cannot name a repository: give `--name` with letters, digits and `._-/`");
            return Err(Rejection::Invalid(message).into());
        }
        if host == HostKind::Git && request.poll.is_none() {
            let message = ssh_advice(&request.url).unwrap_or_else(|| {
                "the address is not that of Gitea, Forgejo, GitHub or GitLab, so it cannot have a hook: \
                 add `--poll 1m`, or name the kind with `--host`"
                    .to_owned()
            });
            return Err(Rejection::Invalid(message).into());
        }
        // A new hook would replace the hook of the connected repository, with another secret.
        self.cluster.read_barrier().await?;
        if self.cluster.repository(&name).is_some() {
            return Err(Rejection::from(RepositoryRejection::Exists(name)).into());
        }
        let page = remote.clone_url.strip_suffix(".git").filter(|_| host != HostKind::Git);
        let settings = RepositorySettings {
            host,
            url: page.unwrap_or(&remote.clone_url).into(),
            clone_url: remote.clone_url.as_str().into(),
            api_url: remote.api_url.as_str().into(),
            path: remote.path.as_str().into(),
            default_branch: "main".into(),
            poll: request.poll,
            ..RepositorySettings::default()
        };
        let credentials = RepositoryCredentials {
            token: remote.token.clone(),
            app_id: request.app_id,
            ..Default::default()
        };
        let settings = self.identified(&settings, &credentials).await?;
        if request.name.is_none() {
            self.check_unconnected(&settings)?;
        }
        self.set_up(Connection { name, settings, credentials }, &request.hook_base).await
    }

    /// A renamed repository keeps its old name here, so it looks unconnected.
    fn check_unconnected(&self, new: &RepositorySettings) -> Result<(), Rejection> {
        let rows = self.cluster.access();
        let mut on_host = rows.repositories.values().filter(|row| row.settings.api_url == new.api_url);
        let found = on_host.find(|row| new.id_on_host.is_some() && row.settings.id_on_host == new.id_on_host);
        let Some(row) = found else { return Ok(()) };
        Err(Rejection::Invalid(format!(
            "{} is connected already as {}: use that name. A second connection runs each commit twice, and \
             needs `--name`",
            new.path, row.name
        )))
    }

    /// Checks the stored or a new token, and creates the hook again with the same secret.
    pub async fn repair(
        &self,
        repository: &Repository,
        token: Option<String>,
        app_id: Option<u64>,
        hook_base: &str,
    ) -> Result<Connection, RepositoryError> {
        let credentials = match token {
            Some(token) => {
                RepositoryCredentials { token, app_id, ..self.credentials(repository).unwrap_or_default() }
            }
            None => self.credentials(repository)?,
        };
        let settings =
            RepositorySettings { notifies: credentials.notify_url.is_some(), ..repository.settings.clone() };
        let settings = self.identified(&settings, &credentials).await?;
        let connection = Connection { name: repository.name.clone(), settings, credentials };
        let mut repaired = self.set_up(connection, hook_base).await?;
        if let Some(warning) = self.install_team_hook(&mut repaired, hook_base).await {
            tracing::warn!(repo = %repository.name, warning, "the repair has left Linear without a hook");
        }
        if let Some(old) =
            hook_id(&repository.settings).filter(|old| Some(*old) != hook_id(&repaired.settings))
        {
            let remote = remote_with(&repaired.settings, &repaired.credentials);
            self.hosts()?.remove_hook(&remote, old).await?;
        }
        Ok(repaired)
    }

    async fn identified(
        &self,
        settings: &RepositorySettings,
        credentials: &RepositoryCredentials,
    ) -> Result<RepositorySettings, RepositoryError> {
        if credentials.app_id.is_some() && settings.host != HostKind::GitHub {
            return Err(Rejection::Invalid(
                "only GitHub has apps: connect with a token, or add `--host github`".to_owned(),
            )
            .into());
        }
        self.located(settings, credentials).await
    }

    async fn set_up(
        &self,
        mut connection: Connection,
        hook_base: &str,
    ) -> Result<Connection, RepositoryError> {
        let (hosts, Connection { name, settings, credentials }) = (self.hosts()?, &mut connection);
        let remote = &remote_with(settings, credentials);
        hosts.check(remote).await?;
        if let Some(branch) = hosts.heads(remote, &[]).await?.default_branch {
            settings.default_branch = branch.into();
        }
        if credentials.hook_secret.is_empty() {
            let mut secret = [0; 32];
            aws_lc_rs::rand::fill(&mut secret).expect("the system has random numbers");
            credentials.hook_secret = hex::encode(secret);
        }
        if settings.host != HostKind::Git && (settings.poll.is_none() || settings.hook_id.is_some()) {
            let url = hook_url(hook_base, name);
            let id = hosts.install_hook(remote, &url, &credentials.hook_secret).await?;
            (settings.hook_id, settings.hook_url) = (Some(id.to_string().into()), Some(url.into()));
        }
        Ok(connection)
    }

    /// Warns if the hook of a repository that was just stored delivers nothing.
    pub async fn hook_warning(&self, repository: &Repository) -> Option<String> {
        let url = repository.settings.hook_url.as_ref()?;
        match self.test_hook(repository, repository.updated_at).await {
            Ok(true) => None,
            Ok(false) => Some(format!(
                "the host's test delivery did not reach {url}, so runs will start late.\n{}",
                hook_advice(repository)
            )),
            Err(error) => Some(format!("the hook was not tested: {error}")),
        }
    }

    /// Asks the host for a delivery. Returns false if the repository has a hook and none has arrived `since`.
    pub(super) async fn test_hook(
        &self,
        repository: &Repository,
        since: Timestamp,
    ) -> Result<bool, RepositoryError> {
        let Some(id) = hook_id(&repository.settings) else { return Ok(true) };
        self.hosts()?.test_hook(&self.remote(repository)?, id).await?;
        let source = DeliverySource::Repository(repository.name.clone());
        let found = self.wait_for(&source, TEST_DELIVERY_WITHIN, move |delivery| {
            delivery.via == DeliveryVia::Hook && delivery.received_at >= since
        });
        Ok(found.await?.is_some())
    }

    /// Warns if runs may open pull requests, but the token may not push. The first push comes after a paid agent.
    pub async fn push_warning(&self, repository: &Repository) -> Option<String> {
        let RepositorySettings { host, grants, .. } = &repository.settings;
        let is_granted = |action: &&str| grants.actions.iter().any(|pattern| covers(pattern, action));
        let action = [PULL_REQUEST, LAND].into_iter().find(is_granted)?;
        if *host == HostKind::Git {
            return None;
        }
        let (hosts, remote) = (self.hosts().ok()?, self.remote(repository).ok()?);
        let checked = tokio::time::timeout(PUSH_CHECK_WITHIN, hosts.check_push(&remote)).await;
        let Ok(Err(HostError::Permission(cause))) = checked else { return None };
        let name = &repository.name;
        Some(format!("{action} will fail, because {cause}. Store such a token with `orc repo repair {name}`"))
    }

    /// Deletes the hook.
    pub async fn disconnect(&self, repository: &Repository) -> Result<(), RepositoryError> {
        if let Some(id) = hook_id(&repository.settings) {
            self.remove_team_hook(&repository.settings, &self.credentials(repository)?).await;
            self.hosts()?.remove_hook(&self.confirmed_remote(repository).await?, id).await?;
        }
        Ok(())
    }
}

/// The remedies for a hook that delivers nothing, each on a line.
pub(super) fn hook_advice(row: &Repository) -> String {
    let setting = match row.settings.host {
        HostKind::Gitea => {
            "\nGitea delivers to a private address only if its [webhook] ALLOWED_HOST_LIST has it."
        }
        HostKind::GitLab => {
            "\nGitLab delivers to a private address only if its outbound requests allow that."
        }
        HostKind::GitHub | HostKind::Git => "",
    };
    format!(
        "If the host knows the cluster by another address: orc repo repair {name} --hook-base URL\n\
         If it cannot reach the cluster, or does not trust its certificate: orc repo set {name} --poll 1m{setting}",
        name = row.name
    )
}

pub(super) fn hook_id(settings: &RepositorySettings) -> Option<u64> {
    settings.hook_id.as_ref()?.parse().ok()
}
