//! The part of a new run that a retry and a rerun share.

use std::sync::Arc;

use orc_api::trace::{TRACEPARENT_LABEL, TRACESTATE_LABEL};
use orc_domain::{
    CreateRun, DeploymentOrder, Earlier, Origin, Repeat, RuleChange, Rules, Run, RunId, StartedBy,
};
use uuid::Uuid;

/// Prepares a new run with the inputs and labels of `run`, but neither its results nor its trace.
pub fn again(run: &Run, how: Repeat, rules: Rules) -> CreateRun {
    let mut labels = run.labels.clone();
    labels.remove(TRACEPARENT_LABEL);
    labels.remove(TRACESTATE_LABEL);
    let mut origin = Origin { by: StartedBy::Api, ..run.origin.clone() };
    if rules.has(RuleChange::DeploymentsFollowHistory) && origin.repository_file().is_some() {
        origin.git.iter_mut().for_each(|git| Arc::make_mut(git).order = DeploymentOrder::ByHistory);
    }
    CreateRun {
        inputs: run.inputs.clone(),
        labels,
        priority: run.priority,
        origin,
        earlier: Some(Earlier { run: run.id, how }),
        group: run.group.clone(),
        age: (rules >= Rules::V5).then(|| run.age()),
        dedupe: run.dedupe.clone(),
        masks: run.masks_in_inputs(),
        ..CreateRun::new(RunId(Uuid::now_v7()), run.definition)
    }
}
