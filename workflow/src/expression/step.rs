//! Evaluates the expressions of a step or run. A step's `if` is evaluated first, followed by its condition or
//! the templates in its config.

use cel::Value as Cel;
use chrono::DateTime;
use orc_domain::{
    Decision, EvalPoint, Evaluation, Json, RunId, Scheduling, StepDef, StepIx, StepKind, Text, Timestamp,
    provider_label,
};
use orc_internal::toolchains;
use serde_json::{Map, Value};

use super::{
    NULL_OF_SCRIPT, RESULT_BYTES_MAX, block,
    convert::{number_of, text_of},
    error::ExpressionError,
    items::{ItemExpressions, items_of},
    output_key, paths, prompt,
    scope::{RunAncestry, Scope, parsed},
    template,
};
use crate::definition::SETUP_FIELD;

/// A step's call to another workflow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkflowCall {
    pub run: RunId,
    pub step: StepIx,
    pub name: Text,
    /// `None` selects the latest version.
    pub version: Option<u32>,
    /// A JSON object for `InputSchema::resolve_passed`.
    pub inputs: Json,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Evaluated {
    /// The evaluation is complete, and its result can be recorded.
    Known(Evaluation),
    /// The workflow to call, which must first be looked up by name.
    Workflow(WorkflowCall),
}

impl From<Evaluation> for Evaluated {
    fn from(evaluation: Evaluation) -> Self {
        Evaluated::Known(evaluation)
    }
}

/// Evaluates the expressions at one point of a run. An error becomes [`Evaluation::Failed`] and is never
/// treated as a false condition.
pub fn evaluate(family: &RunAncestry, point: EvalPoint) -> Evaluated {
    if let Some(outputs) = super::partial::outputs(family, point) {
        return Evaluation::Outputs(outputs).into();
    }
    let found = match point {
        EvalPoint::Step(step) => of_step(family, step),
        EvalPoint::Outputs => of_run(family).map(Evaluated::Known),
        EvalPoint::StepOutputs(step) => {
            let outputs = &family.definition.block(family.runs[0].block)[usize::from(step)].outputs;
            outputs_of(&Scope::new(family, point), outputs).map(|outputs| Evaluation::Outputs(outputs).into())
        }
    };
    found.unwrap_or_else(|error| Evaluation::Failed(error.failure()).into())
}

fn of_step(family: &RunAncestry, place: StepIx) -> Result<Evaluated, ExpressionError> {
    let scope = Scope::new(family, EvalPoint::Step(place));
    let step = &family.definition.block(family.runs[0].block)[usize::from(place)];
    if scope.has_failed_need() {
        return Ok(Evaluation::NeedFailed.into());
    }
    if let Some(only_if) = &step.only_if {
        let decision = decide(&scope, only_if)?;
        if !decision.value {
            return Ok(Evaluation::Skip(decision).into());
        }
    }
    let mut filler = TemplateFiller::new(&scope);
    Ok(match &step.kind {
        StepKind::Condition { expression, .. } => Evaluation::Condition(decide(&scope, expression)?).into(),
        StepKind::Task { .. } => of_task(family, step, &mut filler)?.into(),
        StepKind::Block(block) => block::start(family, step, block, &mut filler)?.into(),
        StepKind::Stop(stop) => block::stop(stop, &mut filler)?.into(),
        StepKind::Approval { request: template, templated: true, .. }
        | StepKind::Message { request: template, templated: true }
        | StepKind::Emit { data: template, templated: true, .. } => {
            Evaluation::Proceed { config: Some(filler.fill(template)?) }.into()
        }
        StepKind::State { writes, templated: true, .. } => {
            let values = writes.iter().map(|(_, value)| filler.fill(value)).collect::<Result<_, _>>()?;
            Evaluation::Values(values).into()
        }
        StepKind::ForEach { items, item, index, key, .. } => {
            let wanted = ItemExpressions { items, key: key.as_deref(), names: [item, index] };
            Evaluation::Items(items_of(&scope, &wanted)?).into()
        }
        StepKind::Until { expression } => Evaluation::Until(time_of(&scope, expression)?).into(),
        StepKind::Workflow { name, version, inputs, .. } => {
            let (run, inputs) = (family.runs[0].id, filler.fill_inputs(inputs)?);
            Evaluated::Workflow(WorkflowCall {
                run,
                step: place,
                name: name.clone(),
                version: *version,
                inputs,
            })
        }
        StepKind::Parallel { .. }
        | StepKind::Delay { .. }
        | StepKind::Signal { .. }
        | StepKind::Event { .. }
        | StepKind::Approval { .. }
        | StepKind::State { .. }
        | StepKind::Message { .. }
        | StepKind::Emit { .. } => Evaluation::Proceed { config: None }.into(),
    })
}

fn of_task(
    family: &RunAncestry,
    step: &StepDef,
    filler: &mut TemplateFiller<'_>,
) -> Result<Evaluation, ExpressionError> {
    let StepKind::Task { action, config: written, templated } = &step.kind else {
        unreachable!("the caller has matched a task")
    };
    let key = step.cache.as_ref().map(|cache| filler.fill(&quoted(&cache.key))).transpose()?;
    let config = templated.then(|| filler.fill_config(action, written)).transpose()?;
    if let Some(filled) = &config {
        paths::check(step, action, written, filled)?;
    }
    let mut scheduling =
        step.options.scheduling.as_ref().map(|wanted| scheduling_of(wanted, filler)).transpose()?;
    if **action == *"agent"
        && let Some(provider) = parsed(config.as_ref().unwrap_or(written))["provider"].as_str()
    {
        scheduling.get_or_insert_default().labels.insert(provider_label(provider), "true".into());
    }
    let key = key.and_then(|key| {
        Some(format!("{}{}", key.as_str(), exact_tools(config.as_ref().unwrap_or(written))?))
    });
    let found = match key {
        Some(key) => {
            let key = output_key::of(family, [&step.id, action, written.as_str(), key.as_str()]);
            Evaluation::Cacheable { key, config }
        }
        None => Evaluation::Proceed { config },
    };
    Ok(match scheduling {
        Some(scheduling) => {
            Evaluation::Scheduled { found: Box::new(found), scheduling: Box::new(scheduling) }
        }
        None => found,
    })
}

/// The versions of a task's tools, for the key of its output. Returns `None` if only the worker knows one of them, so
/// that no release gets the output of another.
fn exact_tools(config: &Json) -> Option<String> {
    let config = parsed(config);
    let Some(tools) = config[SETUP_FIELD]["tools"].as_object() else { return Some(String::new()) };
    let is_exact = |version: &Value| version.as_str().is_some_and(toolchains::is_exact);
    tools.values().all(is_exact).then(|| config[SETUP_FIELD]["tools"].to_string())
}

/// Fills in the label values and the keys. The state machine checks their lengths.
fn scheduling_of(
    wanted: &Scheduling,
    filler: &mut TemplateFiller<'_>,
) -> Result<Scheduling, ExpressionError> {
    let mut filled = wanted.clone();
    let rates = filled.rate_limits.iter_mut().map(|limit| &mut limit.key);
    let fairness = filled.fairness.iter_mut().map(|fairness| &mut fairness.key);
    for text in filled.labels.values_mut().chain(rates).chain(fairness) {
        *text = filler.text(text)?.into();
    }
    Ok(filled)
}

fn quoted(text: &str) -> Json {
    Json::from(Value::from(text).to_string())
}

/// Fills in templates and limits the total size of the results. A config that expands to thousands of large
/// values is therefore rejected early.
pub(super) struct TemplateFiller<'s> {
    scope: &'s Scope<'s>,
    bytes: usize,
}

impl<'s> TemplateFiller<'s> {
    pub(super) fn new(scope: &'s Scope<'s>) -> Self {
        TemplateFiller { scope, bytes: 0 }
    }

    pub(super) fn text(&mut self, template: &str) -> Result<String, ExpressionError> {
        Ok(text_of(&parsed(&self.fill(&quoted(template))?)))
    }

    fn fill_config(&mut self, action: &str, written: &Json) -> Result<Json, ExpressionError> {
        let filled = self.fill(written)?;
        if action != "agent" {
            return Ok(filled);
        }
        let mut filled = parsed(&filled);
        prompt::guard(&parsed(written), &mut filled, |source| self.scope.evaluate(source)?.json())?;
        bounded(&filled)
    }

    /// Fills in the inputs of a template or called workflow, for `InputSchema::resolve_passed`.
    pub(super) fn fill_inputs(&mut self, template: &Json) -> Result<Json, ExpressionError> {
        let (written, mut filled) = (parsed(template), parsed(&self.fill(template)?));
        for (name, value) in filled.as_object_mut().into_iter().flatten() {
            if value.is_null() && self.output_of_script(&written[name]) == Some(Value::Null) {
                *value = Value::from(NULL_OF_SCRIPT);
            }
        }
        bounded(&filled)
    }

    /// The value that a script wrote, if the template only names a field of a script's output.
    fn output_of_script(&self, template: &Value) -> Option<Value> {
        let source = template::Template::parse(template.as_str()?).ok()?.expressions().next()?;
        let (parent, field) = source.rsplit_once('.')?;
        let output = self.scope.evaluate(parent).ok()?.json().ok()?;
        output.get(field).filter(|_| output["exitCode"].is_number()).cloned()
    }

    pub(super) fn fill(&mut self, template: &Json) -> Result<Json, ExpressionError> {
        let template = parsed(template);
        let filled = template::fill(&template, &mut |source| {
            let value = self.scope.evaluate(source)?.json()?;
            self.bytes += bounded(&value)?.as_str().len();
            if self.bytes > RESULT_BYTES_MAX {
                return Err(ExpressionError::Large { bytes: self.bytes });
            }
            Ok(value)
        })?;
        bounded(&filled)
    }
}

fn time_of(scope: &Scope<'_>, expression: &str) -> Result<Timestamp, ExpressionError> {
    let found = scope.evaluate(expression)?;
    let value = found.json()?;
    let millis = match (number_of(&value), &value) {
        _ if matches!(found.value, Cel::Duration(_)) => None,
        (Some(millis), _) => millis.as_f64().map(|millis| millis as i64),
        (None, Value::String(text)) => {
            DateTime::parse_from_rfc3339(text).ok().map(|time| time.timestamp_millis())
        }
        (None, _) => None,
    };
    let time = millis.and_then(|millis| u64::try_from(millis).ok()).map(Timestamp);
    time.ok_or_else(|| {
        found.program.wrong_type(&found.value, "a time (RFC 3339, or milliseconds since 1970)")
    })
}

fn of_run(family: &RunAncestry) -> Result<Evaluation, ExpressionError> {
    if let Some(block) = family.block(0) {
        return block::after_round(family, block);
    }
    if family.definition.outputs.is_empty() {
        let last = family.runs[0].steps.last().and_then(|step| step.output.clone());
        return Ok(Evaluation::Outputs(last.unwrap_or_else(Json::null)));
    }
    outputs_of(&Scope::new(family, EvalPoint::Outputs), &family.definition.outputs).map(Evaluation::Outputs)
}

pub(super) fn outputs_of(scope: &Scope<'_>, named: &[(Text, Text)]) -> Result<Json, ExpressionError> {
    let mut outputs = Map::new();
    for (name, expression) in named {
        outputs.insert(name.to_string(), scope.evaluate(expression)?.json()?);
    }
    bounded(&Value::Object(outputs))
}

pub(super) fn decide(scope: &Scope<'_>, expression: &str) -> Result<Decision, ExpressionError> {
    let found = scope.evaluate(expression)?;
    Ok(Decision { value: found.program.boolean(&found.value)?, inputs: found.inputs() })
}

fn bounded(value: &Value) -> Result<Json, ExpressionError> {
    let text = value.to_string();
    if text.len() > RESULT_BYTES_MAX {
        return Err(ExpressionError::Large { bytes: text.len() });
    }
    Ok(Json::from(text))
}
