//! The state and the events of control flow: stops, manual steps, variables, joins and blocks.

use alloc::{boxed::Box, collections::BTreeMap, vec::Vec};
use serde::{Deserialize, Serialize};

use crate::model::{
    definition::Definition,
    flow::StopAs,
    ids::{Json, RunId, StepIx, Text, Timestamp},
    round::Round,
    run::{Failure, Group, Run},
    step::{Step, StepOutcome, StepStatus},
};

/// The part of a run that only control flow uses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunFlow {
    pub round: Option<Round>,
    /// True if the run is a copy of a completed block and only executes the block's compensations.
    pub undoes: bool,
    pub stopped: Option<Stopped>,
    /// The variables that were set. The others have their initial values, see [`Run::vars`].
    pub vars: BTreeMap<Text, Json>,
    /// True once a manual step was offered.
    pub has_offered: bool,
    /// Set if the run executes a manual step of a run that did not complete. This run then fails too.
    pub inherited_failure: Option<Failure>,
    /// The partial outputs of unsuccessful items, until their `foreach` ends.
    pub partial_items: BTreeMap<StepIx, BTreeMap<u32, Json>>,
}

/// How a `stop` step ended a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stopped {
    /// The id of the `stop` step.
    pub by: Text,
    /// The step of this run that is the `stop` step or contains it.
    pub step: StepIx,
    pub ends_as: StopAs,
    /// Replaces the outputs of the run.
    pub outputs: Option<Json>,
    pub reason: Text,
}

/// The progress of a manual step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Manual {
    /// The step's dependencies are met. It stays pending until a person starts it.
    Offered,
    Played,
}

/// An event of control flow in one run. Events are stored, so add new variants only at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FlowEvent {
    BlockStarted {
        step: StepIx,
        inputs: Option<Json>,
        group: Option<Group>,
    },
    /// A block runs again at the time `at`. This is a retry if `next.failure` is set.
    RoundScheduled {
        step: StepIx,
        next: Round,
        at: Timestamp,
    },
    /// The pause before a block's next round or attempt has ended.
    RoundDue {
        step: StepIx,
    },
    /// The current round of a loop is its last one.
    LoopEnded {
        step: StepIx,
    },
    /// The `join` of a group is decided. The group ends next.
    Joined {
        step: StepIx,
    },
    /// A `stop` step ends the run. The run's other steps are being cancelled.
    Stopped(Stopped),
    /// A manual step can be started.
    Offered {
        step: StepIx,
    },
    Played {
        step: StepIx,
    },
    VarsSet(Vec<(Text, Json)>),
    /// The work of a step did not complete. The step ends with `outcome` once its `outputs` are evaluated.
    StepEnding {
        step: StepIx,
        outcome: StepOutcome,
    },
    /// A task of a suspended run could start. The event repeats if the run gets no slot at once.
    Woken,
    /// A step passed on masked values. See [`Run::masks`].
    MasksAdded {
        masks: Vec<Json>,
    },
}

impl FlowEvent {
    /// Whether a suspended run must continue after this event.
    pub(crate) fn wakes_run(&self) -> bool {
        matches!(
            self,
            FlowEvent::Woken | FlowEvent::RoundDue { .. } | FlowEvent::Stopped(_) | FlowEvent::Played { .. }
        )
    }

    /// The size of the event's user data in bytes.
    pub(crate) fn weight(&self) -> usize {
        match self {
            FlowEvent::BlockStarted { inputs: json, .. }
            | FlowEvent::RoundScheduled { next: Round { previous: json, .. }, .. }
            | FlowEvent::Stopped(Stopped { outputs: json, .. }) => {
                json.as_ref().map_or(0, |json| json.as_str().len())
            }
            FlowEvent::VarsSet(vars) => vars.iter().map(|(_, value)| value.as_str().len()).sum(),
            FlowEvent::MasksAdded { masks } => masks.iter().map(|mask| mask.as_str().len()).sum(),
            FlowEvent::RoundDue { .. }
            | FlowEvent::Woken
            | FlowEvent::LoopEnded { .. }
            | FlowEvent::Joined { .. }
            | FlowEvent::StepEnding { .. }
            | FlowEvent::Offered { .. }
            | FlowEvent::Played { .. } => 0,
        }
    }

    pub(crate) fn of(self, run: RunId) -> crate::Event {
        crate::Event::Flow { run, event: Box::new(self) }
    }
}

impl Run {
    pub fn stopped(&self) -> Option<&Stopped> {
        self.flow.as_ref()?.stopped.as_ref()
    }

    /// See [`RunFlow::inherited_failure`].
    pub fn inherited_failure(&self) -> Option<&Failure> {
        self.flow.as_ref()?.inherited_failure.as_ref()
    }

    pub(crate) fn partial_items(&self, step: StepIx) -> Option<&BTreeMap<u32, Json>> {
        self.flow.as_ref()?.partial_items.get(&step)
    }

    /// See [`RunFlow::undoes`].
    pub fn undoes(&self) -> bool {
        self.flow.as_ref().is_some_and(|flow| flow.undoes)
    }

    /// The declared variables with their current values. Only the workflow's own run has variables.
    pub fn vars<'a>(&'a self, definition: &'a Definition) -> impl Iterator<Item = (&'a Text, &'a Json)> {
        definition.options.vars.iter().map(|(name, initial)| {
            let set = self.flow.as_ref().and_then(|flow| flow.vars.get(name));
            (name, set.unwrap_or(initial))
        })
    }

    /// The control flow state that a retry of this run starts with. A retry keeps only the variables.
    pub fn flow_for_retry(&self) -> Option<Box<RunFlow>> {
        let flow = self.flow.as_ref().filter(|flow| !flow.vars.is_empty())?;
        Some(Box::new(RunFlow { vars: flow.vars.clone(), ..RunFlow::default() }))
    }

    pub(crate) fn flow_mut(&mut self) -> &mut RunFlow {
        self.flow.get_or_insert_default()
    }
}

impl Step {
    /// Whether a person can start this manual step now.
    pub fn is_offered(&self) -> bool {
        self.status == StepStatus::Pending && self.manual == Some(Manual::Offered)
    }
}
