//! The public form of the events about spending.

use orc_api::to_usd;
use orc_domain::{BudgetEvent, StateKey};

use super::view::{EventContent, Names, of_task};
use crate::render::data::Data;

pub(super) fn kind(event: &BudgetEvent) -> &'static str {
    match event {
        BudgetEvent::CarriedOver { .. } => "budget.carriedOver",
        BudgetEvent::MeterOpened { .. } => "budget.meterOpened",
        BudgetEvent::Spent { .. } | BudgetEvent::SpentGuess { .. } => "budget.spent",
        BudgetEvent::Raised { .. } => "budget.raised",
        BudgetEvent::Expired { .. } => "budget.expired",
    }
}

pub(super) fn describe(event: &BudgetEvent, names: &dyn Names) -> EventContent {
    let of_account = |key: &StateKey| EventContent(key.to_string(), Data::default().text("key", key));
    match event {
        BudgetEvent::CarriedOver { key, balance } => {
            of_account(key).and(|data| data.with("usd", to_usd(balance.spent)))
        }
        BudgetEvent::MeterOpened { task, .. } => of_task(*task, names),
        BudgetEvent::Spent { task, amount, model, .. }
        | BudgetEvent::SpentGuess { task, amount, model, .. } => {
            let mark = matches!(event, BudgetEvent::SpentGuess { .. }).then_some(true);
            of_task(*task, names).and(|data| {
                data.with("usd", to_usd(*amount)).with("model", model.as_deref()).maybe("isGuess", mark)
            })
        }
        BudgetEvent::Raised { key, amount } => of_account(key).and(|data| data.with("usd", to_usd(*amount))),
        BudgetEvent::Expired { key } => of_account(key),
    }
}
