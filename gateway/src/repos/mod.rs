//! `/repos`: lists and reads connected repositories, and runs their branches.

pub mod agent_work;
pub mod connection;
pub mod environments;
pub mod settings;

use std::sync::Arc;

use orc_api::{CheckRepo, DeliveryView, Page, PageQuery, RepoFilesQuery, RepoView, RunRepo, codes, paths};
use orc_domain::{DeliverySource, Idempotency, Rejection, Repository, RepositoryRejection, State, Text};
use orc_internal::git_host::HostError;
use orc_services::{render::repository as render, repositories::RepositoryError};
use uuid::Uuid;
use warp::http::header;

use crate::{
    Gateway,
    access::Need,
    http::{
        call::Call,
        paging,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

/// `GET /repos`
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: PageQuery = call.query()?;
    let (limit, after) = (paging::limit(query.limit)?, query.cursor.unwrap_or_default());
    gateway.await_consistency(&call).await?;
    let rights = gateway.repository_filter(&call.caller);
    let read = move |state: &State| -> Vec<Arc<Repository>> {
        let rows = state.repositories.iter().filter(|(_, row)| {
            *row.name > *after && rights.as_ref().is_none_or(|rights| rights.allows(row, Need::Read))
        });
        rows.take(limit + 1).filter_map(|(name, _)| state.repositories.share(name)).collect()
    };
    let rows = gateway.cluster.inspect(read).await?;
    let next_cursor = (rows.len() > limit).then(|| rows[limit - 1].name.to_string());
    // Each view may wait for its host.
    let views: Vec<_> = rows.into_iter().take(limit).map(|row| gateway.show_repository(row)).collect();
    let items = futures::future::try_join_all(views).await?;
    Ok(Reply::json(&Page { items, next_cursor, total: None, total_is_exact: None }))
}

/// `GET /repos/{repo}`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    let row = gateway.repository(&call).await?;
    Ok(Reply::json(&gateway.show_repository(row).await?))
}

/// `GET /repos/{repo}/deliveries`
pub async fn deliveries(gateway: Arc<Gateway>, call: Call) -> Answered {
    let row = gateway.repository(&call).await?;
    gateway.list_deliveries(DeliverySource::Repository(row.name.clone())).await
}

/// `GET /repos/{repo}/files`
pub async fn files(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: RepoFilesQuery = call.query()?;
    let row = gateway.repository(&call).await?;
    let items = gateway.repositories.list_files(&row, query.reference.as_deref()).await?;
    Ok(Reply::json(&Page { items, next_cursor: None, total: None, total_is_exact: None }))
}

/// `POST /repos/{repo}/check`
pub async fn check(gateway: Arc<Gateway>, call: Call) -> Answered {
    let body: CheckRepo = call.json_or_default()?;
    let row = gateway.repository(&call).await?;
    let coordinator = &gateway.actors()?.coordinator;
    Ok(Reply::json(&gateway.repositories.diagnose(&row, body.create_labels, coordinator).await?))
}

/// `GET /repos/{repo}/verdicts`
pub async fn verdicts(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: PageQuery = call.query()?;
    let limit = paging::limit(query.limit)?;
    let row = gateway.repository(&call).await?;
    Ok(Reply::json(&gateway.repositories.verdicts(&row, query.cursor, limit).await?))
}

/// `GET /repos/{repo}/badge.svg`: a private repository gets the same answer as an unknown one.
pub async fn badge(gateway: Arc<Gateway>, call: Call) -> Answered {
    let name = call.param("repo")?;
    let public = || {
        gateway.cluster.repository(&name).filter(|row| row.settings.has_public_badge).ok_or_else(|| {
            Refusal::not_found("there is no public badge at this address")
                .hint("an operator publishes it with `orc repo set NAME --public-badge`")
        })
    };
    // Only a public badge is worth a question to the leader.
    public()?;
    gateway.cluster.read_barrier().await?;
    let image = gateway.repositories.badge(public()?).await?;
    Ok(Reply::bytes("image/svg+xml", image.into()).header(header::CACHE_CONTROL, "no-cache"))
}

/// `POST /repos/{repo}/runs`
pub async fn run(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (body, idempotency): (RunRepo, _) = (call.json_or_default()?, call.idempotency()?);
    let row = gateway.repository(&call).await?;
    // A repeated call must find the delivery of the first one.
    let of_key = |plain: Idempotency| Uuid::from_bytes(call.caller.own_key(plain).key.0);
    let id = Text::from(idempotency.map_or_else(Uuid::now_v7, of_key).to_string());
    let accepted = match gateway.earlier_answer(&call, idempotency).await? {
        Some(accepted) => accepted,
        None => {
            let command = gateway.repositories.plan_run(&row, &body, id.clone()).await?;
            gateway.command(&call, command).await?
        }
    };
    let delivery = gateway.handled_delivery(&row, &id, accepted.rev).await?;
    Ok(Reply::json(&delivery).rev(gateway.cluster.applied()).replayed(accepted.replayed))
}

impl Gateway {
    /// The repository that the path names.
    pub(crate) async fn repository(&self, call: &Call) -> Result<Arc<Repository>, Refusal> {
        let name = call.param("repo")?;
        self.await_consistency(call).await?;
        self.named_repository(&name)
    }

    fn named_repository(&self, name: &str) -> Result<Arc<Repository>, Refusal> {
        let unknown = || Rejection::Repository(RepositoryRejection::Unknown(name.into())).into();
        self.cluster.repository(name).ok_or_else(unknown)
    }

    async fn show_repository(&self, row: Arc<Repository>) -> Result<RepoView, Refusal> {
        let mut view = self.repositories.view(&row).await?;
        let badge = paths::fill(paths::REPO_BADGE, &row.name);
        view.badge_url = row.settings.has_public_badge.then(|| self.links.to(&badge));
        Ok(view)
    }

    async fn handled_delivery(&self, row: &Repository, id: &Text, rev: u64) -> Result<DeliveryView, Refusal> {
        self.cluster.wait_applied(rev).await?;
        Ok(render::delivery(&self.repositories.await_delivery(&row.name, id).await?))
    }
}

impl From<RepositoryError> for Refusal {
    fn from(error: RepositoryError) -> Refusal {
        match error {
            // With 401 or 403, clients would blame the cluster's own token.
            RepositoryError::Host(HostError::Token(text) | HostError::Permission(text)) => {
                Refusal::new(codes::VALIDATION_FAILED, text)
                    .hint("`orc repo add` and `orc repo repair` ask for the token, or read ORC_REPO_TOKEN")
            }
            RepositoryError::Host(HostError::NotFound(text) | HostError::Invalid(text)) => {
                Refusal::new(codes::VALIDATION_FAILED, text)
            }
            RepositoryError::UnknownRef(..) => Refusal::not_found(error.to_string()),
            RepositoryError::Unreadable(error) => error.into(),
            RepositoryError::Inputs(error) => error.into(),
            RepositoryError::Rejected(rejection) => rejection.into(),
            RepositoryError::Unavailable(unavailable) => unavailable.into(),
            RepositoryError::Read(unread) => unread.into(),
            // With 503, clients would retry a mistyped address until their deadline.
            other => Refusal::new(codes::INVALID_TRANSITION, other.to_string()),
        }
    }
}
