//! `POST /workflows/validate`: checks a workflow definition without storing it, and returns its graph or all
//! of its errors.

use std::{collections::BTreeMap, sync::Arc};

use orc_api::{ProblemError, ValidateQuery};
use serde::Serialize;

use super::definitions::UPGRADE_HINT;
use crate::{
    Gateway,
    http::{
        call::Call,
        problem::definition_errors,
        reply::{Answered, Reply},
    },
};
use orc_workflow::definition::{
    Compiled, Compiler,
    outline::{self, StepOutline},
};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Validated<'c> {
    valid: bool,
    errors: Vec<ProblemError>,
    warnings: Vec<String>,
    /// Declared secrets that no node has. Runs are refused until these secrets are set.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    missing_secrets: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    workflow: Option<&'c str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    graph: Option<Vec<StepOutline<'c>>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    handlers: BTreeMap<&'static str, Vec<StepOutline<'c>>>,
}

/// Validates a definition in JSON or YAML. An invalid definition also gets status 200, with `valid: false`
/// and a list of errors.
pub async fn validate(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: ValidateQuery = call.query()?;
    let text = call.document()?;
    let compiled = Compiler::new(&gateway.cluster.config()).text(&text);
    Ok(match compiled {
        Ok(compiled) => {
            let stored = compiled.workflow.parse().ok().filter(|_| !query.inline);
            let lacking = gateway.lacking(&compiled.secrets, stored.as_ref()).await;
            let warnings = compiled.warnings.iter().cloned().chain(lacking.iter().map(ToString::to_string));
            let upgrade = gateway.missing_rules(&compiled.definition);
            let warnings = warnings.chain(upgrade.map(|detail| format!("{detail}: {UPGRADE_HINT}")));
            let missing = lacking.iter().filter(|secret| !secret.elsewhere).map(|secret| secret.name.clone());
            Reply::json(&Validated {
                warnings: warnings.collect(),
                missing_secrets: missing.collect(),
                ..valid(&compiled)
            })
        }
        Err(errors) => Reply::json(&Validated {
            valid: false,
            errors: definition_errors(errors),
            warnings: Vec::new(),
            missing_secrets: Vec::new(),
            workflow: None,
            mode: None,
            graph: None,
            handlers: BTreeMap::new(),
        }),
    })
}

fn valid(compiled: &Compiled) -> Validated<'_> {
    Validated {
        valid: true,
        errors: Vec::new(),
        warnings: Vec::new(),
        missing_secrets: Vec::new(),
        workflow: Some(&compiled.workflow),
        mode: Some(compiled.mode.name()),
        graph: Some(outline::steps(&compiled.definition)),
        handlers: outline::handlers(&compiled.definition),
    }
}
