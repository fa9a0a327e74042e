//! `/repos`: lists and reads connected repositories, and runs their branches.

pub mod connection;
pub mod environments;
pub mod settings;

use std::sync::Arc;

use orc_api::{DeliveryView, Page, PageQuery, RepoView, RunRepo, codes};
use orc_domain::{DeliverySource, Idempotency, Rejection, Repository, RepositoryRejection, State, Text};
use orc_internal::git_host::HostError;
use orc_services::{render::repository as render, repositories::RepositoryError};
use uuid::Uuid;

use crate::{
    Gateway,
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
    let read = move |state: &State| -> Vec<RepoView> {
        let rows = state.repositories.iter().filter(|(_, row)| *row.name > *after);
        rows.take(limit + 1).map(|(_, row)| view(state, row)).collect()
    };
    let mut items = gateway.cluster.inspect(read).await?;
    let next_cursor = (items.len() > limit).then(|| items[limit - 1].name.clone());
    items.truncate(limit);
    let items = items.into_iter().map(|view| gateway.mark_unreadable(view)).collect();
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

fn view(state: &State, row: &Repository) -> RepoView {
    render::view(row, state.deliveries_of(&DeliverySource::Repository(row.name.clone())).next())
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
        Ok(self.mark_unreadable(self.cluster.inspect(move |state| view(state, &row)).await?))
    }

    fn mark_unreadable(&self, mut view: RepoView) -> RepoView {
        let row = self.cluster.repository(&view.name);
        view.unreadable = row.is_some_and(|row| self.repositories.credentials(&row).is_err());
        view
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
            RepositoryError::Inputs(error) => error.into(),
            RepositoryError::Rejected(rejection) => rejection.into(),
            RepositoryError::Unavailable(unavailable) => unavailable.into(),
            RepositoryError::Read(unread) => unread.into(),
            // With 503, clients would retry a mistyped address until their deadline.
            other => Refusal::new(codes::INVALID_TRANSITION, other.to_string()),
        }
    }
}
