//! `POST /workflows/validate`: checks a workflow definition without storing it, and returns its graph or all
//! of its errors.

use std::sync::Arc;

use orc_api::{ValidateQuery, ValidatedStep, ValidationReport, codes};
use orc_domain::{Feature, Rules};

use crate::{
    Gateway,
    cluster::UPGRADE_HINT,
    http::{
        call::Call,
        problem::definition_errors,
        reply::{Answered, Reply},
    },
};
use orc_workflow::definition::{
    DefinitionErrors,
    outline::{self, StepOutline},
};

/// Validates a definition in JSON or YAML. An invalid definition also gets status 200, with `valid: false`
/// and a list of errors.
pub async fn validate(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: ValidateQuery = call.query()?;
    let text = call.document()?;
    let mut report = ValidationReport::default();
    let rules = gateway.confirm_rules(Rules::LATEST).await?;
    let checked = gateway.catalog.validate(&text, rules).await.and_then(|compiled| {
        let stored =
            if query.inline || compiled.is_of_repository { None } else { Some(compiled.storable()?.name) };
        Ok((compiled, stored))
    });
    let (compiled, stored) = match checked {
        Ok(checked) => checked,
        Err(errors) => {
            report.errors = definition_errors(errors);
            return Ok(Reply::json(&report));
        }
    };
    let lacking = gateway.secrets.lacking(&compiled.secrets, stored.as_ref()).await;
    let upgrade = gateway.rules_shortfall(Feature::of_workflow(&compiled.definition));
    report.valid = true;
    report.warning_details = definition_errors(DefinitionErrors(compiled.located_warnings.clone()));
    report.warnings.extend(compiled.warnings.iter().cloned().chain(lacking.iter().map(ToString::to_string)));
    report.warnings.extend(upgrade.map(|detail| format!("{detail}: {UPGRADE_HINT}")));
    // `PUT` stores such a file, so it is valid. The caller may not be allowed to read the other name.
    if let Some(name) = stored.filter(|_| !compiled.has_id)
        && let Err(refusal) = gateway.refuse_id_collision(&name, &compiled).await
        && refusal.code() == codes::VALIDATION_FAILED
    {
        report
            .warnings
            .push(format!("a workflow of another name has the id `{name}`: give this one an `id`"));
    }
    let missing = lacking.iter().filter(|secret| !secret.elsewhere);
    report.missing_secrets = missing.map(|secret| secret.name.clone()).collect();
    report.workflow = Some(compiled.workflow.to_string());
    report.mode = Some(compiled.mode.name().to_owned());
    report.graph = Some(steps(outline::steps(&compiled.definition)));
    let handlers = outline::handlers(&compiled.definition).into_iter();
    report.handlers = handlers.map(|(kind, outlines)| (kind.to_owned(), steps(outlines))).collect();
    Ok(Reply::json(&report))
}

fn steps(outlines: Vec<StepOutline<'_>>) -> Vec<ValidatedStep> {
    let view = |outline: StepOutline<'_>| {
        let mut step = ValidatedStep::default();
        step.id = outline.id.to_owned();
        step.name = outline.name.to_owned();
        step.kind = outline.kind.to_owned();
        step.needs = outline.needs.into_iter().map(str::to_owned).collect();
        step.goto = outline.goto.map(str::to_owned);
        step.each = steps(outline.each);
        step.compensate = steps(outline.compensate);
        step.steps = steps(outline.steps);
        step.on_failure = steps(outline.on_failure);
        step.finally = steps(outline.finally);
        step.notes = outline.notes;
        step
    };
    outlines.into_iter().map(view).collect()
}
