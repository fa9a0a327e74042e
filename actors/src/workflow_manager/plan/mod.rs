//! Plans a new run: its inputs, labels and group, and the results that it reuses from an earlier run. Triggers,
//! retried steps and API calls share these functions.

pub mod debounce;
pub mod files;
pub mod journals;
pub mod manual;
pub mod progress;
pub mod request;
pub mod reuse;

use orc_domain::Unreadable;
use orc_workflow::definition::DefinitionErrors;

#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// The request has a wrong value at this JSON pointer.
    #[error("{detail}")]
    Invalid { pointer: String, detail: String },
    #[error(transparent)]
    Malformed(#[from] serde_json::Error),
    #[error("{0}")]
    Inputs(DefinitionErrors),
    #[error("the inputs are longer than {} bytes", request::INPUTS_BYTES_MAX)]
    InputsTooLarge,
    #[error("the results to take over have more than {} bytes", progress::REUSED_BYTES_MAX)]
    ResultsTooLarge,
    #[error("the signals to take over have more than {} bytes", progress::SIGNAL_BYTES_MAX)]
    SignalsTooLarge,
    #[error(
        "the run's files are gone, and making them again would repeat step `{0}`, which has effects outside"
    )]
    RepeatsEffects(orc_domain::Text),
    #[error("the workflow has no `concurrency`, so no groups")]
    NoGroups,
    #[error("step `{0}` is not a task: it has no config to replace")]
    NoTask(orc_domain::Text),
    #[error("the key of `debounce` {0}")]
    DebounceKey(String),
    #[error(transparent)]
    Read(#[from] Unreadable),
}

impl PlanError {
    fn invalid(pointer: impl Into<String>, detail: impl Into<String>) -> Self {
        PlanError::Invalid { pointer: pointer.into(), detail: detail.into() }
    }
}
