//! Changes the settings of a repository, and stores them together with its encrypted credentials.

use std::{sync::Arc, time::Duration};

use orc_api::RepoSettings;
use orc_domain::{
    Expect, Feature, HostKind, Repository, RepositoryCommand, RepositorySettings, Sealed, Text, ref_pattern,
};
use orc_internal::submodules;
use orc_services::{
    repositories::{Connection, TrackerRequest},
    secrets::RepositoryCredentials,
};

use crate::{
    Gateway,
    http::{
        access::Accepted,
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    settings::is_http_url,
};

const POLL_MS: std::ops::RangeInclusive<u64> = 1_000..=86_400_000;

/// `PATCH /repos/{repo}`
pub async fn change(gateway: Arc<Gateway>, call: Call) -> Answered {
    let changes: RepoSettings = call.json()?;
    let row = gateway.repository(&call).await?;
    gateway.check_ref_patterns("/tags", changes.tags.as_deref()).await?;
    let (mut settings, mut sealed) = (changed(row.settings.clone(), &changes)?, None);
    if settings.poll.is_none() && settings.host == HostKind::Git {
        return Err(Refusal::invalid("/poll", "a repository without a host needs `poll`"));
    }
    check_submodules(&settings)?;
    if changes.agent_fork.is_some() {
        let credentials = gateway.repositories.credentials(&row)?;
        gateway.set_agent_fork(&mut settings, &credentials, &changes).await?;
    }
    let mut warning = None;
    if changes.notify.is_some() || changes.tracker.is_some() {
        let (cipher, credentials) = (gateway.shared_cipher().await?, gateway.repositories.credentials(&row)?);
        let mut connection = Connection { name: row.name.clone(), settings, credentials };
        if let Some(url) = &changes.notify {
            connection.credentials.notify_url = Some(url.clone()).filter(|url| !url.is_empty());
        }
        warning = gateway.set_tracker(&mut connection, &changes).await?;
        (settings, sealed) =
            (connection.settings, Some(cipher.seal_credentials(&row.name, &connection.credentials)));
    }
    let expect = Expect::Version(row.version);
    let (row, accepted) = gateway.put_repository(&call, &row.name, settings, sealed, expect).await?;
    let mut view = gateway.show_repository(row.clone()).await?;
    view.warnings.extend(warning);
    if changes.grant_actions.is_some() {
        view.warnings.extend(gateway.repositories.push_warning(&row).await);
    }
    Ok(Reply::json(&view).rev(accepted.rev).replayed(accepted.replayed))
}

/// Applies the changes, and checks the result.
pub(super) fn changed(
    mut settings: RepositorySettings,
    changes: &RepoSettings,
) -> Result<RepositorySettings, Refusal> {
    if let Some(interval) = changes.poll {
        if interval.0 != 0 && !POLL_MS.contains(&interval.0) {
            return Err(Refusal::invalid("/poll", "`poll` must be between 1s and 1d, or 0 to turn it off"));
        }
        settings.poll = (interval.0 != 0).then_some(Duration::from(interval));
    }
    if let Some(url) = &changes.notify {
        settings.notifies = !url.is_empty();
        if settings.notifies && !is_http_url(url) {
            return Err(Refusal::invalid("/notify", "`notify` must be an http:// or https:// address"));
        }
    }
    match &changes.tracker {
        Some(tracker) => drop(TrackerRequest::team(tracker)?),
        None if changes.tracker_key.is_some() || changes.tracker_url.is_some() => {
            return Err(Refusal::invalid("/tracker", "a key or an address of a tracker needs `tracker`"));
        }
        None => {}
    }
    let (grants, text) = (&mut settings.grants, |text: &String| Text::from(text.as_str()));
    for (list, given) in [
        (&mut settings.trusted_tags, &changes.tags),
        (&mut grants.state, &changes.grant_state),
        (&mut grants.events, &changes.grant_events),
        (&mut grants.workflows, &changes.grant_workflows),
        (&mut grants.actions, &changes.grant_actions),
        (&mut grants.submodules, &changes.grant_submodules),
    ] {
        if let Some(given) = given {
            *list = given.iter().map(text).collect();
        }
    }
    if let Some(labels) = &changes.grant_workers {
        grants.workers = labels.iter().map(|(name, value)| (text(name), text(value))).collect();
    }
    grants.messages = changes.grant_messages.unwrap_or(grants.messages);
    settings.has_public_badge = changes.public_badge.unwrap_or(settings.has_public_badge);
    settings.has_public_runs = changes.public.unwrap_or(settings.has_public_runs);
    settings.shares_secrets_with_agents =
        changes.share_ci_secrets.unwrap_or(settings.shares_secrets_with_agents);
    let limits = &mut settings.limits;
    for (limit, given) in [
        (&mut limits.running_tasks, changes.max_running_tasks),
        (&mut limits.active_runs, changes.max_active_runs),
        (&mut limits.live_runs, changes.max_live_runs),
        (&mut limits.definition_mib, changes.max_definition_mib),
    ] {
        *limit = given.or(*limit).filter(|count| *count > 0);
    }
    limits.fork_timeout =
        changes.fork_timeout.map(Duration::from).or(limits.fork_timeout).filter(|time| !time.is_zero());
    settings.check()?;
    if let Some(text) = changes.grant_submodules.iter().flatten().find(|text| !submodules::is_pattern(text)) {
        let message =
            format!("`{text:.80}` is not a pattern: write a path on the host, such as acme/lib or acme/*");
        return Err(Refusal::invalid("/grantSubmodules", message));
    }
    Ok(settings)
}

/// The neighbours of a plain repository may be any folders of a node.
pub(super) fn check_submodules(settings: &RepositorySettings) -> Result<(), Refusal> {
    if settings.host == HostKind::Git && !settings.grants.submodules.is_empty() {
        let message =
            "a grant of submodules needs Gitea, GitHub or GitLab: give the workers git credentials instead";
        return Err(Refusal::invalid("/grantSubmodules", message));
    }
    Ok(())
}

impl Gateway {
    /// Asks the host for the fork, and creates it for `auto`.
    pub(super) async fn set_agent_fork(
        &self,
        settings: &mut RepositorySettings,
        credentials: &RepositoryCredentials,
        changes: &RepoSettings,
    ) -> Result<(), Refusal> {
        settings.agent_fork = match changes.agent_fork.as_deref() {
            None => return Ok(()),
            Some("") => None,
            Some(path) => {
                self.require_rules(Feature::AGENT_SECRETS).await?;
                let path = Some(path).filter(|path| *path != "auto");
                Some(self.repositories.agent_fork(settings, credentials, path).await?)
            }
        };
        Ok(())
    }

    /// Returns a warning.
    pub(super) async fn set_tracker(
        &self,
        connection: &mut Connection,
        changes: &RepoSettings,
    ) -> Result<Option<String>, Refusal> {
        let Some(tracker) = &changes.tracker else { return Ok(None) };
        self.require_rules(Feature::TRACKER).await?;
        let hook_base = &self.hook_base(connection.settings.hook_base.as_deref());
        let request = TrackerRequest {
            tracker,
            key: changes.tracker_key.as_deref(),
            api_url: changes.tracker_url.as_deref(),
            hook_base,
        };
        self.repositories.set_tracker(connection, request).await.map_err(|error| match error {
            // The usual hint is about the token of the git host.
            orc_services::repositories::RepositoryError::Host(error) => {
                Refusal::invalid("/tracker", error.to_string())
            }
            error => error.into(),
        })
    }

    /// The rules accept any pattern, because a stored one must not prevent other changes.
    pub(super) async fn check_ref_patterns(
        &self,
        field: &str,
        given: Option<&[String]>,
    ) -> Result<(), Refusal> {
        let patterns = given.unwrap_or_default();
        if let Some(mistake) = ref_pattern::mistake(patterns) {
            return Err(Refusal::invalid(field, mistake));
        }
        if patterns.iter().any(|pattern| ref_pattern::needs_new_rules(pattern)) {
            self.require_rules(Feature::REF_PATTERNS).await?;
        }
        Ok(())
    }

    pub(super) async fn put_repository(
        &self,
        call: &Call,
        name: &Text,
        settings: RepositorySettings,
        credentials: Option<Sealed>,
        expect: Expect,
    ) -> Result<(Arc<Repository>, Accepted), Refusal> {
        let put =
            RepositoryCommand::Put { name: name.clone(), settings: Box::new(settings), credentials, expect };
        let outcome = self.propose_as(&call.caller, self.keyed_idempotency(call)?, put.into()).await?;
        let accepted = self.accepted(call, outcome).await?;
        self.cluster.wait_applied(accepted.rev).await?;
        Ok((self.named_repository(name)?, accepted))
    }
}
