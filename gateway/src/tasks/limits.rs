//! The rate limits of actions, and the checks of a standalone task's rate limit and fairness key.

use std::{sync::Arc, time::Duration};

use orc_api::{ActionLimit, PacedTask};
use orc_domain::{BadScheduling, Command, Fairness, RateLimit, Scheduling};

use crate::{
    Gateway,
    http::{
        call::Call,
        paging,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    tasks::{backlog::action_name, create::ECHO},
};

/// `GET /actions/limits`
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.await_consistency(&call).await?;
    let rows: Vec<_> = gateway.cluster.action_limits().await?.into_iter().collect();
    let page =
        paging::page(&rows, None::<String>, |(action, rate)| view(action, Some((rate.limit, rate.per))));
    Ok(Reply::json(&page))
}

/// `PUT /actions/{action}/limit`
pub async fn set(gateway: Arc<Gateway>, call: Call) -> Answered {
    let orc_api::RateLimit { key, limit, per, .. } = call.json()?;
    if key.is_some() {
        return Err(Refusal::invalid("/key", "the limit of an action covers all its tasks: leave out `key`"));
    }
    RateLimit::check(limit, per.into())
        .map_err(|error| Refusal::invalid(field(error).trim_start_matches("rateLimit"), error.to_string()))?;
    gateway.limit_action(&call, Some((limit, per.into()))).await
}

/// `DELETE /actions/{action}/limit`
pub async fn remove(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.limit_action(&call, None).await
}

impl Gateway {
    async fn limit_action(&self, call: &Call, rate: Option<(u32, Duration)>) -> Answered {
        let action = action_name(call)?;
        let shown = view(&action, rate);
        let accepted = self.command(call, Command::LimitAction { action, rate }).await?;
        Ok(Reply::json(&shown).rev(accepted.rev).replayed(accepted.replayed))
    }
}

fn view(action: &str, rate: Option<(u32, Duration)>) -> ActionLimit {
    let mut view = ActionLimit::default();
    view.action = action.into();
    (view.limit, view.per) = rate.map(|(limit, per)| (limit, per.into())).unzip();
    view
}

/// Returns the scheduling settings of a task, if it has any. `place` is the task's index in a batch.
pub(super) fn scheduling_of(
    requested: &PacedTask,
    place: Option<usize>,
) -> Result<Option<Box<Scheduling>>, Refusal> {
    let PacedTask { task, rate_limit, fairness, .. } = requested;
    if rate_limit.is_none() && fairness.is_none() {
        return Ok(None);
    }
    let default_key = || format!("tasks/{}", task.action.as_deref().unwrap_or(ECHO));
    let rate_limits = rate_limit.iter().map(|rate| RateLimit {
        key: rate.key.clone().unwrap_or_else(default_key).into(),
        limit: rate.limit,
        per: rate.per.into(),
    });
    let fairness = fairness
        .as_ref()
        .map(|fair| Fairness { key: fair.key.as_str().into(), weight: fair.weight.unwrap_or(1) });
    let scheduling = Scheduling { rate_limits: rate_limits.collect(), fairness, ..Scheduling::default() };
    scheduling
        .check()
        .map_err(|error| Refusal::invalid(super::batch::pointer(place, field(error)), error.to_string()))?;
    Ok(Some(Box::new(scheduling)))
}

fn field(error: BadScheduling) -> &'static str {
    match error {
        BadScheduling::TooManyLimits => "rateLimit",
        BadScheduling::Limit => "rateLimit/limit",
        BadScheduling::Period => "rateLimit/per",
        BadScheduling::RateKey => "rateLimit/key",
        BadScheduling::FairnessKey => "fairness/key",
        BadScheduling::Weight => "fairness/weight",
        BadScheduling::Label => "labels",
    }
}
