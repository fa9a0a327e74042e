//! Connects a repository to a team in Linear, or back to the issues of its host. The caller stores the result.

use orc_domain::{HostKind, LinearTeam, Rejection, RepositorySettings, State, Text};
use orc_internal::git_host::LinearAccess;

use super::{Connection, Repositories, RepositoryError, connect::hook_url, remote_with};
use crate::secrets::RepositoryCredentials;

const TEAM_BYTES_MAX: usize = 16;

pub struct TrackerRequest<'a> {
    /// `linear:TEAM`, or `host`. An empty text means the same.
    pub tracker: &'a str,
    /// The default is the stored one, unless the address changes.
    pub key: Option<&'a str>,
    pub api_url: Option<&'a str>,
    /// The address at which Linear reaches the cluster.
    pub hook_base: &'a str,
}

impl TrackerRequest<'_> {
    /// The key of the team. `None` stands for the host's issues.
    pub fn team(tracker: &str) -> Result<Option<Text>, Rejection> {
        let is_key = |key: &&str| {
            (1..=TEAM_BYTES_MAX).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_alphanumeric())
        };
        match tracker.strip_prefix("linear:").filter(is_key) {
            Some(key) => Ok(Some(key.to_ascii_uppercase().into())),
            None if ["", "host"].contains(&tracker) => Ok(None),
            None => Err(Rejection::Invalid(
                "a tracker is `host`, or `linear:` and the key of a team, such as linear:ENG".to_owned(),
            )),
        }
    }
}

impl Repositories {
    /// Checks the key, and moves the hook. Returns a warning if Linear has taken no hook.
    pub async fn set_tracker(
        &self,
        connection: &mut Connection,
        request: TrackerRequest<'_>,
    ) -> Result<Option<String>, RepositoryError> {
        let invalid = |message: &str| RepositoryError::from(Rejection::Invalid(message.to_owned()));
        let (team, old) = (TrackerRequest::team(request.tracker)?, connection.settings.linear.clone());
        let kept = old.as_ref().filter(|old| Some(&old.key) == team.as_ref());
        let name = connection.name.clone();
        let is_busy = move |state: &State| {
            state.work_items_of(&name).any(|item| item.key.issue().is_some() && item.live_run().is_some())
        };
        if kept.is_none() && (old.is_some() || team.is_some()) && self.cluster.inspect(is_busy).await? {
            return Err(invalid(
                "agents are working on issues of the present tracker: wait for their runs, or cancel them",
            ));
        }
        let (mut settings, mut credentials) = (connection.settings.clone(), connection.credentials.clone());
        (settings.linear, credentials.linear_key) = (None, None);
        if let Some(key) = team {
            if settings.host == HostKind::Git {
                return Err(invalid(
                    "a plain git repository has no pull requests, so agents cannot work on its issues",
                ));
            }
            let stored_url = old.as_ref().map(|old| &*old.api_url);
            let api_url = request.api_url.or(stored_url).unwrap_or(LinearAccess::API_URL);
            // The stored key must not reach another server.
            let stored = connection.credentials.linear_key.as_deref().filter(|_| stored_url == Some(api_url));
            let secret = request
                .key
                .or(stored)
                .ok_or_else(|| invalid("Linear needs an API key: set LINEAR_API_KEY"))?;
            let connected_at = kept.map_or(self.cluster.now(), |old| old.connected_at);
            settings.linear = Some(LinearTeam { key, api_url: api_url.into(), hook_id: None, connected_at });
            credentials.linear_key = Some(secret.to_owned());
            self.hosts()?.check_team(&remote_with(&settings, &credentials)).await?;
        }
        self.remove_team_hook(&connection.settings, &connection.credentials).await;
        (connection.settings, connection.credentials) = (settings, credentials);
        Ok(self.install_team_hook(connection, request.hook_base).await)
    }

    /// A repository without a hook on its host is out of Linear's reach too. Polls find every change.
    pub(super) async fn install_team_hook(
        &self,
        connection: &mut Connection,
        hook_base: &str,
    ) -> Option<String> {
        let Connection { name, settings, credentials } = connection;
        let (remote, has_hook) = (remote_with(settings, credentials), settings.hook_id.is_some());
        let team = settings.linear.as_mut().filter(|_| has_hook)?;
        let url = hook_url(hook_base, name);
        let installed = self.hosts().ok()?.set_team_hook(&remote, &url, Some(&credentials.hook_secret)).await;
        team.hook_id = installed.clone().ok().flatten().map(Text::from);
        installed.err().map(|error| {
            format!("Linear has no hook, so labels and commands take effect minutes late ({error}). Use the key of an administrator, or add --poll 10s")
        })
    }

    /// A hook that remains does no harm, because the cluster ignores its deliveries.
    pub(super) async fn remove_team_hook(
        &self,
        settings: &RepositorySettings,
        credentials: &RepositoryCredentials,
    ) {
        if let (Ok(hosts), Some(url)) = (self.hosts(), &settings.hook_url)
            && settings.linear.as_ref().is_some_and(|team| team.hook_id.is_some())
            && let Err(error) = hosts.set_team_hook(&remote_with(settings, credentials), url, None).await
        {
            tracing::warn!(%error, "a hook remains in Linear");
        }
    }
}
