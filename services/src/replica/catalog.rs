//! Stored workflows with their compiled definitions.

use std::sync::Arc;

use orc_domain::{
    ChildStart, Definition, DefinitionId, Failure, Json, Labels, Rules, ScheduleSpec, TITLE_LABEL, Timestamp,
    Workflow, WorkflowName, WorkflowRef,
};
use orc_raft::{error::ReadError, replica::Replica};
use orc_workflow::expression::{WorkflowCall, group_of};
use serde_json::{Value, json};
use tokio::sync::Mutex;

use orc_workflow::definition::{Compiled, Compiler, DefinitionErrors, Definitions};

/// A longer text can take milliseconds to compile.
const SHORT_TEXT_BYTES_MAX: usize = 8 << 10;

pub struct Catalog {
    replica: Replica,
    /// A cache of compiled definitions, keyed by their source text.
    pub definitions: Definitions,
    /// Long texts are compiled one at a time, which limits the memory.
    compiling: Arc<Mutex<()>>,
}

pub struct Stored {
    pub version: u64,
    /// The part of the workflow that is needed to execute a run.
    pub definition: Arc<Definition>,
    /// The whole compiled workflow, including its inputs and triggers.
    pub compiled: Arc<Compiled>,
}

#[derive(Debug, thiserror::Error)]
pub enum CatalogError {
    #[error("there is no workflow {0}")]
    UnknownWorkflow(WorkflowName),
    #[error("workflow {0} has no version {1}")]
    UnknownVersion(WorkflowName, u64),
    /// This release no longer accepts the definition.
    #[error("version {1} of workflow {0} can no longer be read: {2}")]
    Unreadable(WorkflowName, u64, DefinitionErrors),
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl Catalog {
    pub fn new(replica: Replica) -> Arc<Catalog> {
        Arc::new(Catalog { replica, definitions: Definitions::default(), compiling: Arc::default() })
    }

    /// Compiles a caller's text, and caches the result.
    pub async fn compile(
        self: &Arc<Self>,
        text: &str,
        rules: Rules,
    ) -> Result<Arc<Compiled>, DefinitionErrors> {
        let (config, catalog) = (self.replica.reader().config(), self.clone());
        match self.definitions.cached(text, &config, rules) {
            Some(compiled) => Ok(compiled),
            None => self.run_compiler(text, move |text| catalog.definitions.get(text, &config, rules)).await,
        }
    }

    /// Compiles a draft. It stays out of the cache, where it could evict the definitions that runs use.
    pub async fn validate(&self, text: &str, rules: Rules) -> Result<Compiled, DefinitionErrors> {
        let config = self.replica.reader().config();
        self.run_compiler(text, move |text| Compiler::new(&config).under(rules).text(text)).await
    }

    /// A long text gets another thread, so it delays no ordinary calls.
    async fn run_compiler<T: Send + 'static>(
        &self,
        text: &str,
        compile: impl FnOnce(&str) -> T + Send + 'static,
    ) -> T {
        if text.len() <= SHORT_TEXT_BYTES_MAX {
            return compile(text);
        }
        let (turn, text) = (self.compiling.clone().lock_owned().await, text.to_owned());
        let compiled = orc_runtime::blocking(move || {
            let _turn = turn;
            compile(&text)
        });
        compiled.await.expect("the compiler does not panic")
    }

    /// Loads a version of a workflow, or the latest version if `version` is `None`.
    pub async fn stored(&self, name: &WorkflowName, version: Option<u64>) -> Result<Stored, CatalogError> {
        let reader = self.replica.reader();
        let workflow = reader.workflow(name).ok_or_else(|| CatalogError::UnknownWorkflow(name.clone()))?;
        let version = version.unwrap_or(workflow.version);
        let unknown = || CatalogError::UnknownVersion(name.clone(), version);
        let id = match version == workflow.version {
            true => workflow.definition,
            false => {
                let row = reader.find_workflow_version(name.clone(), version).await?;
                row.ok_or_else(unknown)?.definition
            }
        };
        let definition = reader.find_definition(id).await?.ok_or_else(unknown)?;
        let compiled = self.definitions.stored(definition.source.as_str(), &reader.config());
        let compiled = compiled.map_err(|errors| CatalogError::Unreadable(name.clone(), version, errors))?;
        Ok(Stored { version, definition, compiled })
    }

    /// The computed labels for a run of a schedule, as far as the rules can store them, and their definition.
    pub async fn scheduled_labels(
        &self,
        spec: &ScheduleSpec,
        instant: Timestamp,
        manual: bool,
    ) -> Option<(DefinitionId, Labels)> {
        let rules = self.replica.reader().rules();
        if rules < Rules::V3 {
            return None;
        }
        let stored = self.stored(&spec.workflow, None).await.ok()?;
        let trigger =
            json!({"type": "cron", "schedule": spec.id.as_str(), "scheduledAt": instant.0, "manual": manual});
        let trigger = Json::from(trigger.to_string());
        let mut labels = stored.compiled.computed_labels(&spec.inputs, Some(&trigger));
        stored.compiled.set_cache_scope(&mut labels, &spec.inputs, Some(&trigger));
        labels.retain(|name, _| rules >= Rules::V5 || &**name == TITLE_LABEL);
        (!labels.is_empty()).then_some((stored.definition.id, labels))
    }

    /// Validates the inputs of a `workflow` step and prepares its child run.
    pub async fn child(&self, call: &WorkflowCall) -> Result<ChildStart, Failure> {
        let WorkflowCall { name, inputs, .. } = call;
        let unknown = |error: &dyn std::fmt::Display| Failure::new("WORKFLOW_UNKNOWN", error.to_string());
        let name: WorkflowName = name.parse().map_err(|error: orc_domain::BadId| unknown(&error))?;
        let version = self.called_version(&name, call).await?;
        let stored = self.stored(&name, version).await.map_err(|error| unknown(&error))?;
        if self.replica.reader().workflow(&name).is_some_and(|workflow| workflow.paused) {
            return Err(Failure::new("WORKFLOW_PAUSED", format!("workflow {name} is paused")));
        }
        let refused = |error: &dyn std::fmt::Display| {
            Failure::new("INPUTS_INVALID", format!("workflow {name} does not take these inputs: {error}"))
        };
        let given: Value =
            orc_internal::json_text::parse_stored(inputs.as_str()).map_err(|error| refused(&error))?;
        let inputs = stored.compiled.inputs.resolve_passed(&given).map_err(|errors| refused(&errors))?;
        let mut labels = stored.compiled.labels_of_run(&inputs, None);
        stored.compiled.set_cache_scope(&mut labels, &inputs, None);
        let group = group_of(&stored.definition, &inputs, &Value::Null).map_err(|error| refused(&error))?;
        Ok(ChildStart {
            workflow: WorkflowRef { name, version: stored.version },
            definition: stored.definition.id,
            labels,
            body: Some(stored.definition),
            inputs,
            group,
        })
    }

    /// After the request of an approval, a run calls only versions that existed at that moment.
    async fn called_version(&self, name: &WorkflowName, call: &WorkflowCall) -> Result<Option<u64>, Failure> {
        let (reader, wanted) = (self.replica.reader(), call.version.map(u64::from));
        let top =
            std::iter::successors(reader.run(&call.run), |run| reader.run(&run.parent.as_ref()?.run)).last();
        let Some(rev) = top.and_then(|run| run.binding.as_ref().map(|binding| binding.rev)) else {
            return Ok(wanted);
        };
        if let Some(unchanged) = reader.workflow(name).filter(|workflow| workflow.rev <= rev) {
            return Ok(wanted.or(Some(unchanged.version)));
        }
        let page = reader.list_workflow_versions(name.clone(), None, Workflow::VERSIONS_MAX as usize).await;
        let rows = page.map_err(|error| Failure::new("WORKFLOW_UNKNOWN", error.to_string()))?.rows;
        let found =
            rows.iter().find(|row| row.rev <= rev && wanted.is_none_or(|wanted| wanted == row.version));
        found.map(|row| Some(row.version)).ok_or_else(|| {
            let message = format!(
                "workflow {name} has no matching version from before this run's approval: start a new run"
            );
            Failure::new("WORKFLOW_UNKNOWN", message)
        })
    }
}
