//! Adds, repairs and removes repositories. The service talks to the host, and the handlers store the result.

use std::{sync::Arc, time::Duration};

use orc_api::{AddRepo, DeliveryView, RepairRepo, RepoReport, RunRepo, paths};
use orc_domain::{
    Expect, Feature, HostKind, Rejection, Repository, RepositoryCommand, RepositoryRejection,
    RepositorySettings, Text,
};
use orc_services::repositories::{ConnectRequest, Connection, RepositoryError, ssh_advice};
use tokio::time::timeout;

use super::settings::{changed, check_submodules};
use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    settings::PublicUrl,
};

/// The id of the delivery that runs the default branch. A repeated call therefore starts no second run.
const FIRST_DELIVERY: &str = "connected";
const CANCEL_WITHIN: Duration = Duration::from_secs(10);

/// `POST /repos`
pub async fn add(gateway: Arc<Gateway>, call: Call) -> Answered {
    let body: AddRepo = call.json()?;
    let (changes, hook_base) = (body.settings.unwrap_or_default(), checked_base(body.hook_base)?);
    let unknown_kind = || Refusal::invalid("/host", "`host` is one of gitea, github, gitlab and git");
    let mut advice = Vec::from_iter(ssh_advice(&body.url));
    // This also refuses invalid settings before the host gets a hook.
    let RepositorySettings { poll, limits, .. } = changed(RepositorySettings::default(), &changes)?;
    let request = ConnectRequest {
        url: body.url,
        token: body.token.unwrap_or_default(),
        app_id: body.app_id,
        name: body.name,
        kind: body.host.map(|name| HostKind::named(&name).ok_or_else(unknown_kind)).transpose()?,
        api_url: body.api_url,
        poll,
        hook_base: gateway.hook_base(hook_base.as_deref()),
    };
    let has_submodules = changes.grant_submodules.as_ref().is_some_and(|patterns| !patterns.is_empty());
    for (is_used, feature) in [
        (body.app_id.is_some(), Feature::GITHUB_APP),
        (true, Feature::REPOSITORIES),
        (has_submodules, Feature::SUBMODULE_GRANTS),
        (limits != orc_domain::RepositoryLimits::default(), Feature::REPOSITORY_LIMITS),
        (changes.public == Some(true), Feature::PUBLIC_RUNS),
        (changes.share_ci_secrets == Some(true), Feature::AGENT_SECRETS),
        (changes.public_badge == Some(true), Feature::PUBLIC_BADGE),
    ] {
        if is_used {
            gateway.require_rules(feature).await?;
        }
    }
    gateway.check_ref_patterns("/settings/tags", changes.tags.as_deref()).await?;
    let cipher = gateway.shared_cipher().await?;
    let earlier = gateway.earlier_answer(&call, gateway.keyed_idempotency(&call)?).await?;
    let (row, accepted) = match (gateway.repositories.connect(request).await, earlier) {
        (
            Err(RepositoryError::Rejected(Rejection::Repository(RepositoryRejection::Exists(name)))),
            Some(earlier),
        ) => (gateway.named_repository(&name)?, earlier),
        (connection, _) => {
            let Connection { name, settings, mut credentials } = connection?;
            let mut settings = changed(RepositorySettings { hook_base, ..settings }, &changes)?;
            check_submodules(&settings)?;
            if let Err(refusal) = gateway.set_agent_fork(&mut settings, &credentials, &changes).await {
                advice.push(format!("the repository has no fork for agents: {}", refusal.detail()));
            }
            credentials.notify_url = changes.notify.clone().filter(|url| !url.is_empty());
            let mut connection = Connection { name, settings, credentials };
            advice.extend(gateway.set_tracker(&mut connection, &changes).await?);
            let Connection { name, settings, credentials } = connection;
            let sealed = cipher.seal_credentials(&name, &credentials);
            let hook_id = settings.hook_id.clone();
            let stored = gateway.put_repository(&call, &name, settings, Some(sealed), Expect::Absent).await;
            let restored = gateway.restore_hook(&name, hook_id).await?;
            let (row, accepted) = stored?;
            (restored.unwrap_or(row), accepted)
        }
    };
    // The test of the hook delivers the same commit, so it comes second.
    let first = gateway.run_default_branch(&call, &row).await;
    let mut report = gateway.test_connection(row).await?;
    report.warnings.extend(advice);
    match first {
        Ok(delivery) => report.delivery = Some(delivery),
        Err(refusal) => report.warnings.push(format!("the default branch has no run: {}", refusal.detail())),
    }
    let reply = Reply::json(&report).created(&paths::fill(paths::REPO, &report.repo.name));
    Ok(reply.rev(gateway.cluster.applied()).replayed(accepted.replayed))
}

/// `POST /repos/{repo}/repair`
pub async fn repair(gateway: Arc<Gateway>, call: Call) -> Answered {
    let body: RepairRepo = call.json_or_default()?;
    let row = gateway.repository(&call).await?;
    if body.app_id.is_some() {
        body.token.as_ref().ok_or_else(|| Refusal::invalid("/token", "an app needs its private key"))?;
        gateway.require_rules(Feature::GITHUB_APP).await?;
    }
    let hook_base = checked_base(body.hook_base)?.or_else(|| row.settings.hook_base.clone());
    let cipher = gateway.shared_cipher().await?;
    let (row, accepted) = match gateway.earlier_answer(&call, gateway.keyed_idempotency(&call)?).await? {
        Some(earlier) => (row, earlier),
        None => {
            let base = gateway.hook_base(hook_base.as_deref());
            let Connection { name, settings, credentials } =
                gateway.repositories.repair(&row, body.token, body.app_id, &base).await?;
            let settings = RepositorySettings { hook_base, ..settings };
            let sealed = cipher.seal_credentials(&name, &credentials);
            gateway.put_repository(&call, &name, settings, Some(sealed), Expect::Version(row.version)).await?
        }
    };
    Ok(Reply::json(&gateway.test_connection(row).await?).rev(accepted.rev).replayed(accepted.replayed))
}

/// `DELETE /repos/{repo}`: also works while the host is down.
pub async fn remove(gateway: Arc<Gateway>, call: Call) -> Answered {
    let name = Text::from(&*call.param("repo")?);
    gateway.cluster.read_barrier().await?;
    let (row, mut report) = (gateway.cluster.repository(&name), RepoReport::default());
    report.repo.name = name.to_string();
    let open = gateway.repositories.open_places(name.clone()).await?;
    let accepted = gateway.command(&call, RepositoryCommand::Remove { name }.into()).await?;
    if let Some(row) = row.filter(|_| !accepted.replayed) {
        report.repo = super::render::view(&row, None);
        if let Err(error) = gateway.repositories.disconnect(&row).await {
            report.warnings.push(format!("the hook remains, so delete it on the host yourself: {error}"));
        }
        if !matches!(
            timeout(CANCEL_WITHIN, gateway.repositories.cancel_statuses(&row, &open)).await,
            Ok(Ok(()))
        ) {
            report.warnings.push(
                "the host did not take all statuses, so some commits still show a running check".to_owned(),
            );
        }
    }
    Ok(Reply::json(&report).rev(accepted.rev).replayed(accepted.replayed))
}

fn checked_base(given: Option<String>) -> Result<Option<Text>, Refusal> {
    match given {
        Some(url) if PublicUrl::parse(&url).is_none() => Err(Refusal::invalid(
            "/hookBase",
            "`hookBase` must be an address such as https://ci.example.test",
        )),
        url => Ok(url.map(|url| url.trim_end_matches('/').into())),
    }
}

impl Gateway {
    pub(super) fn hook_base(&self, given: Option<&str>) -> String {
        given.map_or_else(|| self.links.to(""), str::to_owned)
    }

    /// If an overlapping call has stored the repository, the hook `installed` has replaced that call's hook, and
    /// has the wrong secret.
    async fn restore_hook(
        &self,
        name: &Text,
        installed: Option<Text>,
    ) -> Result<Option<Arc<Repository>>, Refusal> {
        self.cluster.read_barrier().await?;
        let row = self
            .cluster
            .repository(name)
            .filter(|row| installed.is_some() && row.settings.hook_id != installed);
        let Some(row) = row else { return Ok(None) };
        let base = self.hook_base(row.settings.hook_base.as_deref());
        let settings = Box::new(self.repositories.repair(&row, None, None, &base).await?.settings);
        let expect = Expect::Version(row.version);
        let put = RepositoryCommand::Put { name: name.clone(), settings, credentials: None, expect };
        let outcome = self.propose(None, put.into()).await?;
        self.cluster.wait_applied(outcome.rev).await?;
        Ok(self.cluster.repository(name))
    }

    async fn run_default_branch(&self, call: &Call, row: &Repository) -> Result<DeliveryView, Refusal> {
        let id = Text::from(FIRST_DELIVERY);
        let command = self.repositories.plan_run(row, &RunRepo::default(), id.clone()).await?;
        let accepted = self.accepted(call, self.propose_as(&call.caller, None, command).await?).await?;
        self.handled_delivery(row, &id, accepted.rev).await
    }

    async fn test_connection(&self, row: Arc<Repository>) -> Result<RepoReport, Refusal> {
        let mut report = RepoReport::default();
        report.warnings.extend(self.repositories.hook_warning(&row).await);
        report.warnings.extend(self.repositories.push_warning(&row).await);
        report.repo = self.show_repository(row).await?;
        Ok(report)
    }
}
