//! The results of expressions. The leader evaluates expressions outside the state machine and records each
//! result with a command.

use alloc::{boxed::Box, sync::Arc, vec::Vec};
use serde::{Deserialize, Serialize};

use crate::Rules;
use crate::model::{
    cache::CacheKey,
    child::{Item, ReusedItems},
    definition::Definition,
    ids::{DefinitionId, Json, Labels, RunId, StateKey, StepIx, Text, Timestamp},
    round::BlockStart,
    run::{Failure, Group},
    scheduling::Scheduling,
    step::{Decision, Step},
    workflow::WorkflowRef,
};

/// The result of an evaluation on the leader. Results are stored in the log, so add new variants only at the
/// end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Evaluation {
    /// The step may start.
    Proceed {
        /// The evaluated config, or `None` if the config contains no expressions.
        config: Option<Json>,
    },
    /// The step's `if` is false.
    Skip(Decision),
    Condition(Decision),
    /// Outputs of the run or of a step, as a JSON object.
    Outputs(Json),
    /// An expression cannot be evaluated.
    Failed(Failure),
    /// The items of a `foreach`.
    Items(Vec<Item>),
    /// The time at which the wait ends.
    Until(Timestamp),
    /// Values that a `state` step writes, in the order of its keys.
    Values(Vec<Json>),
    /// The child run to start for a `workflow` step.
    Child(Box<ChildStart>),
    /// The task is executed, unless the cache has an output for this key.
    Cacheable {
        key: CacheKey,
        /// The evaluated config, or `None` if the config contains no expressions.
        config: Option<Json>,
    },
    /// The result for a step that both writes state keys and reads state keys in its expressions. The result
    /// becomes invalid if any key in `versions` changes.
    OfState {
        found: Box<Evaluation>,
        /// Versions of the keys that were read, or 0 for a key that was never written.
        versions: Vec<(StateKey, u64)>,
    },
    /// The step belongs to a handler, and one of the steps in its `needs` has failed.
    NeedFailed,
    /// The child run to start for a `workflow` step when the parent run is retried. The new child continues
    /// where the previous child failed.
    ContinuedChild(Box<ContinuedChild>),
    /// A task step may start.
    Scheduled {
        /// `Proceed` or `Cacheable`.
        found: Box<Evaluation>,
        scheduling: Box<Scheduling>,
    },
    /// A block may start.
    Block(Box<BlockStart>),
    /// The result of a block's child run whose steps have ended.
    Round {
        /// The `outputs` of the template, or `None` for [`Run::block_output`](crate::Run::block_output).
        outputs: Option<Json>,
        /// The value of `until`, or false if the block has none.
        until: bool,
    },
    /// The evaluated fields of a `stop` step.
    Stop {
        outputs: Option<Json>,
        reason: Option<Text>,
    },
}

impl Evaluation {
    pub(crate) fn rules_min(&self) -> Rules {
        match self {
            Self::OfState { .. } | Self::NeedFailed => Rules::V1,
            Self::ContinuedChild(_) => Rules::V2,
            Self::Scheduled { .. } | Self::Block(_) | Self::Round { .. } | Self::Stop { .. } => Rules::V3,
            _ => Rules::V0,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChildStart {
    pub workflow: WorkflowRef,
    pub definition: DefinitionId,
    /// The full definition. The leader includes it only if it is missing from the state.
    pub body: Option<Arc<Definition>>,
    /// Validated inputs, as a JSON object.
    pub inputs: Json,
    pub labels: Labels,
    pub group: Option<Group>,
}

/// A child run that reuses the completed work of an earlier child run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContinuedChild {
    /// The parameters that a fresh child run would start with.
    pub start: ChildStart,
    pub earlier: RunId,
    /// The steps whose results are reused.
    pub carried: Vec<(StepIx, Step)>,
    /// The `foreach` items whose results are reused.
    pub kept: Vec<ReusedItems>,
}
