//! Reads the budgets of coding agents: `budget` at the top of a workflow, and `agent.budget` of a step.

use std::time::Duration;

use orc_api::abilities;
use orc_domain::{Definition, Json, StepKind};
use serde_json::{Value as JsonValue, json};

use super::{
    duration::{duration_of_number, parse_duration},
    error::code,
    handlers::template_before_run,
    read::Reader,
    step::Options,
    template,
    tree::{Node, Value},
};
use crate::expression::{ExpressionError, number_of, text_before_run};

/// The field of an agent's config that says that its file sets a budget. `step` in it is the step's own
/// budget. The workers that keep to budgets have a label of the same name.
pub const BUDGET_FIELD: &str = "orc.budget";

const USD_MIN: f64 = 0.01;
const USD_MAX: f64 = 1_000_000.0;
const PERIOD_MIN: Duration = Duration::from_secs(1);
const PERIOD_MAX: Duration = Duration::from_hours(366 * 24);

/// The `budget` at the top of a workflow, in US dollars.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Budgets {
    /// The limit of each run.
    pub run: Option<f64>,
    /// The limit of all runs together, and its period.
    pub workflow: Option<(f64, Duration)>,
    /// Whether the budgets of the workflow and of its steps have `onExceeded: ask`.
    pub asks: bool,
}

/// The expression of a budget has not given an amount.
#[derive(Debug, thiserror::Error)]
pub enum BadAmount {
    #[error("`{0}` cannot be computed: {1}")]
    Expression(&'static str, Box<ExpressionError>),
    #[error("`{0}` must be from {USD_MIN} to {USD_MAX} US dollars, not {1:.80}")]
    Value(&'static str, String),
}

impl Budgets {
    /// Reads the budgets from the source of a compiled workflow. They cannot be part of its steps, because
    /// they also apply to the steps of the workflows that it calls.
    pub fn of(definition: &Definition, inputs: &Json, trigger: Option<&Json>) -> Result<Budgets, BadAmount> {
        let source = definition.source.as_str();
        if !source.contains(r#""budget""#) {
            return Ok(Budgets::default());
        }
        let document: JsonValue = crate::json::parse_stored(source).unwrap_or_default();
        let budget = &document["budget"];
        let period = match &budget["per"] {
            JsonValue::Number(number) => duration_of_number(number).ok(),
            other => other.as_str().and_then(|text| parse_duration(text).ok()),
        };
        let limit = |field: &'static str, given: &JsonValue| -> Result<Option<f64>, BadAmount> {
            let Some(template) = given.as_str() else { return Ok(given.as_f64()) };
            let trigger =
                trigger.and_then(|trigger| crate::json::parse_stored::<JsonValue>(trigger.as_str()).ok());
            let text = text_before_run(template, definition, inputs, &trigger.unwrap_or_default())
                .map_err(|error| BadAmount::Expression(field, Box::new(error)))?;
            computed(field, &text.into()).map(Some)
        };
        Ok(Budgets {
            run: limit("budget.run", &budget["run"])?,
            workflow: limit("budget.workflow", &budget["workflow"])?.zip(period),
            asks: budget["onExceeded"] == "ask",
        })
    }

    /// Reads a step's own budget from the payload of its task.
    pub fn of_step(payload: &Json) -> Result<Option<f64>, BadAmount> {
        let payload: JsonValue = crate::json::parse_stored(payload.as_str()).unwrap_or_default();
        payload[BUDGET_FIELD].get("step").map(|given| computed("agent.budget", given)).transpose()
    }
}

fn computed(field: &'static str, value: &JsonValue) -> Result<f64, BadAmount> {
    let usd = number_of(value).and_then(|number| number.as_f64());
    usd.filter(|usd| (USD_MIN..=USD_MAX).contains(usd))
        .ok_or_else(|| BadAmount::Value(field, value.to_string()))
}

/// Checks the `budget` of a workflow. Returns whether it sets a limit.
pub(super) fn read(reader: &mut Reader<'_>, root: &Node) -> bool {
    let Some(node) = root.get("budget") else { return false };
    let is_map = reader.fields(node, "`budget`", &["run", "workflow", "per", "onExceeded"], &[]);
    let has_limit = node.get("run").or(node.get("workflow")).is_some();
    let is_empty = !has_limit && node.get("onExceeded").is_none();
    if is_map && is_empty {
        reader.report.at(node, code::MISSING_FIELD, "`budget` needs `run` or `workflow`");
    }
    if is_empty {
        reader.report.hint("write `budget: { run: 5, workflow: 100, per: 1d }`, in US dollars");
        return false;
    }
    if reader.choice(node, "onExceeded", [("fail", ()), ("ask", ())]).is_some() {
        reader.has_flexible_budget = true;
    }
    for key in ["run", "workflow"] {
        amount(reader, node, key);
        if let Some(given) = node.get(key).filter(|given| template_of(given).is_some()) {
            template_before_run(reader, given, "budget");
        }
    }
    reader.duration_within(node, "per", PERIOD_MIN..=PERIOD_MAX);
    match (node.get("workflow"), node.get("per")) {
        (Some(_), None) => {
            reader.report.at(
                node,
                code::MISSING_FIELD,
                "`budget.workflow` needs a period, such as `per: 1d`",
            );
        }
        (None, Some(per)) => reader.report.at(per, code::CONFLICT, "`per` applies only to `budget.workflow`"),
        _ => {}
    }
    has_limit
}

/// Marks the task of an agent that has a budget, and keeps it from workers that would ignore the budget.
pub(super) fn apply(reader: &mut Reader<'_>, step: &Node, kind: &mut StepKind, options: &mut Options) {
    let StepKind::Task { action, config, .. } = kind else { return };
    let own = step.get("agent").and_then(|agent| amount(reader, agent, "budget"));
    if &**action != "agent" || (own.is_none() && !reader.has_budget) {
        return;
    }
    let mut fields: JsonValue =
        serde_json::from_str(config.as_str()).expect("the compiler wrote this object");
    fields[BUDGET_FIELD] = own.map_or_else(|| json!({}), |usd| json!({ "step": usd }));
    *config = Json::from(fields.to_string());
    options.labels.extend([abilities::BUDGET.pair()]);
}

fn amount(reader: &mut Reader<'_>, parent: &Node, key: &str) -> Option<JsonValue> {
    let node = parent.get(key)?;
    if let Some(template) = template_of(node) {
        reader.has_flexible_budget = true;
        return Some(template.into());
    }
    let Value::Number(number) = &node.value else {
        reader.wrong_type(node, &format!("`{key}`"), "a number of US dollars, such as 2.50");
        return None;
    };
    let usd = number.as_f64().filter(|usd| (USD_MIN..=USD_MAX).contains(usd));
    if usd.is_none() {
        let message = format!("`{key}` must be from {USD_MIN} to {USD_MAX} US dollars, not {number}");
        reader.report.at(node, code::BAD_VALUE, message);
    }
    usd.map(JsonValue::from)
}

/// Returns the text of a field if it contains an expression.
pub(super) fn template_of(node: &Node) -> Option<&str> {
    let Value::Text(text) = &node.value else { return None };
    template::has_any(text).then_some(&**text)
}
