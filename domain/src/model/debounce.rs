//! Runs that a trigger with `debounce` holds back until its events pause.

use alloc::{format, sync::Arc, vec::Vec};
use core::{ops::RangeInclusive, time::Duration};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    command::request::CreateRun,
    model::{
        ids::{Json, RunId, Text, Timestamp},
        names::WorkflowName,
    },
    state::State,
};

/// A workflow, and the hash of a trigger's id and key.
pub type DebounceId = (WorkflowName, u64);

/// The request to start a run later, unless a newer request with the same id replaces it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DebounceRun {
    pub id: DebounceId,
    pub trigger: Text,
    /// Empty if the trigger has no key.
    pub key: Text,
    /// The sequence number of the event. A hook has none.
    pub seq: Option<u64>,
    /// The run starts after this time without a newer request.
    pub quiet: Duration,
    /// The run starts at the latest this long after the first request.
    pub wait_max: Duration,
    pub create: CreateRun,
}

/// A run that is held back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DebouncedRun {
    pub last: DebounceRun,
    /// The number of requests so far.
    pub count: u32,
    pub first_at: Timestamp,
    pub due_at: Timestamp,
}

impl DebouncedRun {
    /// The maximum number of such runs in a cluster.
    pub const COUNT_MAX: u32 = 10_000;
    /// The maximum number of such runs of one workflow.
    pub const OF_WORKFLOW_MAX: u32 = 1_000;

    /// The ids that belong to a workflow.
    pub(crate) fn ids_of(workflow: &WorkflowName) -> RangeInclusive<DebounceId> {
        (workflow.clone(), 0)..=(workflow.clone(), u64::MAX)
    }

    /// The run to create at `now`. Its id gets the current time, because runs are listed by id.
    pub(crate) fn run(&self, now: Timestamp) -> CreateRun {
        let mut create = self.last.create.clone();
        let random = create.id.0.as_u128() & ((1 << 80) - 1);
        create.id = RunId(Uuid::from_u128(u128::from(now.0) << 80 | random));
        // The gateway writes a trigger as a compact object with at least one field.
        let trigger = &mut create.origin.trigger;
        if let Some(fields) = trigger.as_ref().and_then(|trigger| trigger.as_str().strip_suffix('}')) {
            *trigger = Some(Json::from(format!(r#"{fields},"debounced":{}}}"#, self.count)));
        }
        create
    }
}

impl State {
    /// The runs that the triggers of a workflow hold back.
    pub fn debounced_runs(&self, workflow: &WorkflowName) -> Vec<Arc<DebouncedRun>> {
        let rows = self.debounced.range(DebouncedRun::ids_of(workflow));
        rows.filter_map(|(id, _)| self.debounced.share(id)).collect()
    }
}
