//! `/agent-work`: what the agents of repositories have done, and what it has cost.

use std::sync::Arc;

use orc_api::{AgentFiguresQuery, AgentWorkQuery, Millis, codes};
use orc_domain::{Rejection, Repository, RepositoryRejection, State};
use orc_services::repositories::work::{self, WorkFilter};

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

/// `GET /agent-work`
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: AgentWorkQuery = call.query()?;
    let (limit, cursor) = (paging::limit(query.limit)?, query.cursor);
    if query.plan.is_some() && query.repo.is_none() {
        let detail = "`plan` needs `repo`, because each repository has its own numbers";
        return Err(Refusal::new(codes::VALIDATION_FAILED, detail));
    }
    gateway.await_consistency(&call).await?;
    let mut filter = readable_work(&gateway, &call, query.repo, query.since)?;
    (filter.plan, filter.needs_person) = (query.plan, query.needs_person);
    let read = move |state: &State| work::list(state, &filter, cursor.as_deref(), limit);
    Ok(Reply::json(&gateway.cluster.inspect(read).await?))
}

/// `GET /agent-work/figures`
pub async fn figures(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: AgentFiguresQuery = call.query()?;
    gateway.await_consistency(&call).await?;
    let filter = readable_work(&gateway, &call, query.repo, query.since)?;
    let items = gateway.cluster.inspect(move |state: &State| work::counted(state, &filter)).await?;
    Ok(Reply::json(&work::figures(&items)))
}

/// A repository that the caller may not read gets the same answer as an unknown one.
fn readable_work(
    gateway: &Gateway,
    call: &Call,
    repo: Option<String>,
    since: Option<Millis>,
) -> Result<WorkFilter<impl Fn(&Repository) -> bool + Send + use<>>, Refusal> {
    let rights = gateway.repository_filter(&call.caller);
    let may_read =
        move |row: &Repository| rights.as_ref().is_none_or(|rights| rights.allows(row, Need::Read));
    if let Some(name) = repo.as_deref()
        && !gateway.cluster.repository(name).is_some_and(|row| may_read(&row))
    {
        return Err(Rejection::Repository(RepositoryRejection::Unknown(name.into())).into());
    }
    Ok(WorkFilter {
        allows: move |row: &Repository| {
            repo.as_deref().is_none_or(|name| *row.name == *name) && may_read(row)
        },
        now: gateway.cluster.now(),
        since: since.map(Into::into),
        plan: None,
        needs_person: false,
    })
}
