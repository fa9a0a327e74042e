//! Workflow definitions, which list the steps with their dependencies, actions and failure handling.

use alloc::{boxed::Box, vec::Vec};
use core::time::Duration;
use serde::{Deserialize, Serialize};

use crate::model::{
    action::ActionFacts,
    flow::{Block, Join, Stop},
    ids::{ActionName, BlockIx, DefinitionId, Json, Labels, Priority, StateKey, StepIx, Text},
    scheduling::{Scheduling, WorkspaceUse},
};
use crate::{rules::Rules, stored::layout};

/// A validated workflow with every default filled in.
///
/// The workflow compiler guarantees the following for `steps` and for each of `blocks`. The lists `needs` and
/// `followers` mirror each other, stay within their block, and contain no cycle. Every referenced block
/// exists and is not empty.
///
/// A `parallel` group is flattened into a step that depends on its children. The children inherit the group's
/// dependencies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Definition {
    /// Content hash of the source.
    pub id: DefinitionId,
    /// Name as the user wrote it.
    pub name: Text,
    /// The document as submitted, as JSON.
    pub source: Json,
    /// Steps in the order of the file. The children of a `parallel` come before their group.
    pub steps: Vec<StepDef>,
    /// The name and expression of each output. If the list is empty, the run returns the output of its last
    /// step.
    pub outputs: Vec<(Text, Text)>,
    /// The time limit of a run, measured from its start. See [`Definition::has_default_timeout`].
    pub timeout: Duration,
    /// The step lists that execute as child runs: `foreach` bodies, compensations and handlers. They are
    /// numbered from 1.
    pub blocks: Vec<Vec<StepDef>>,
    pub handlers: Handlers,
    pub concurrency: Option<Concurrency>,
    /// The default priority of the workflow's runs.
    pub priority: Priority,
    /// How long a run is retained after it ends. Defaults to the cluster's setting.
    pub retention: Option<Duration>,
    pub options: WorkflowOptions,
}

layout! {
    Definition in options: WorkflowOptions;
    fixed: id name source steps outputs timeout blocks handlers concurrency priority [retention];
    v3: vars uses_pipeline_forms;
    v4: permissions;
    4 since V5: has_default_timeout;
    5 since V5: has_title;
    6 since V5: cache_scope;
    7 since V5: has_flexible_budget;
}

/// The settings of a workflow that have a default. New fields go here.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WorkflowOptions {
    /// The declared variables with their initial values.
    pub vars: Vec<(Text, Json)>,
    /// True if the document uses a field of version 3 or 4 of the rules. From version 5 on, no rule reads it.
    pub uses_pipeline_forms: bool,
    pub permissions: Option<Box<crate::Permissions>>,
    /// `None` before version 5 of the rules. Read it through [`Definition::has_default_timeout`].
    pub has_default_timeout: Option<bool>,
    /// Whether runs get a title or other computed labels. `None` before version 5 of the rules.
    pub has_title: Option<bool>,
    /// The template for the label [`CACHE_SCOPE_LABEL`](crate::CACHE_SCOPE_LABEL) of each run.
    pub cache_scope: Option<Text>,
    /// A budget has an expression or `onExceeded`, which older nodes would ignore.
    pub has_flexible_budget: bool,
}

impl Definition {
    /// A definition with these steps, and defaults for everything else.
    pub fn new(id: DefinitionId, name: impl Into<Text>, steps: Vec<StepDef>) -> Definition {
        Definition {
            id,
            name: name.into(),
            source: Json::null(),
            steps,
            outputs: Vec::new(),
            timeout: Duration::from_secs(3600),
            blocks: Vec::new(),
            handlers: Handlers::default(),
            concurrency: None,
            priority: Priority::Normal,
            retention: None,
            options: WorkflowOptions::default(),
        }
    }

    /// The oldest version of the rules that can execute this definition.
    pub fn rules_min(&self) -> Rules {
        let of_step = |step: &StepDef| match &step.kind {
            StepKind::Block(block) => step.fields_rules_min().max(block.fields_rules_min()).max(Rules::V3),
            StepKind::Stop(_) => step.fields_rules_min().max(Rules::V3),
            StepKind::ForEach { .. } if step.options.join.is_some() => step.fields_rules_min().max(Rules::V5),
            _ => step.fields_rules_min(),
        };
        let groups = self.all_steps().filter_map(|step| step.as_block()?.concurrency.as_ref());
        let of_groups = groups.chain(&self.concurrency).map(Concurrency::rules_min);
        self.all_steps().map(of_step).chain(of_groups).fold(self.fields_rules_min(), Rules::max)
    }

    /// The steps of the workflow and of all its blocks.
    pub fn all_steps(&self) -> impl Iterator<Item = &StepDef> {
        self.steps.iter().chain(self.blocks.iter().flatten())
    }

    /// Whether a step of any block is a task with this action.
    pub fn has_action(&self, action: &str) -> bool {
        self.all_steps().filter_map(StepDef::action).any(|own| **own == *action)
    }

    /// Whether a step pays for an agent, opens or lands a pull request, or has `effects: true`.
    pub fn is_costly(&self) -> bool {
        self.all_steps().any(StepDef::is_costly)
    }

    /// Whether a step pays for an agent, or lands or plans its work.
    pub fn has_agent_work(&self) -> bool {
        self.all_steps().map(StepDef::facts).any(|facts| facts.is_agent || facts.takes_feedback)
    }

    /// The steps of a block. Block 0 is the workflow itself.
    pub fn block(&self, block: BlockIx) -> &[StepDef] {
        match block.checked_sub(1) {
            None => &self.steps,
            Some(place) => self.blocks.get(usize::from(place)).map_or(&[], Vec::as_slice),
        }
    }
}

/// Blocks that are executed after all steps of a run have ended.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handlers {
    /// Executed after a failure or a timeout.
    pub on_failure: Option<BlockIx>,
    /// Executed after a cancellation.
    pub on_cancel: Option<BlockIx>,
    /// Executed last, regardless of the run's result.
    pub finally: Option<BlockIx>,
}

/// The `concurrency` setting, which limits the number of active runs in a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Concurrency {
    /// A template (`${{ }}`) that computes the group name from the inputs. By default, all runs of the
    /// workflow form one group.
    pub group: Option<Text>,
    /// How many runs of the group may be active concurrently.
    pub limit: u32,
    pub on_conflict: OnConflict,
    /// A template that computes `on_conflict`.
    pub on_conflict_template: Option<Text>,
    /// `scope: cluster`
    pub is_cluster_wide: bool,
}

layout! {
    Concurrency;
    fixed: [group] limit on_conflict;
    4 since V5: on_conflict_template;
    5 since V5: is_cluster_wide;
}

impl Concurrency {
    pub fn new(group: Option<Text>, limit: u32, on_conflict: OnConflict) -> Concurrency {
        Concurrency { group, limit, on_conflict, on_conflict_template: None, is_cluster_wide: false }
    }

    fn rules_min(&self) -> Rules {
        if self.on_conflict == OnConflict::SkipOutdated { Rules::V5 } else { self.fields_rules_min() }
    }
}

/// What happens to a new run whose concurrency group is full.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnConflict {
    /// The new run waits.
    #[default]
    Queue,
    /// Older runs of the group are cancelled.
    CancelRunning,
    /// The new run is rejected.
    Reject,
    /// The new run waits, and older runs that have not started are dropped.
    SkipOutdated,
}

impl OnConflict {
    /// The keywords in workflow files.
    pub const NAMES: [(&'static str, OnConflict); 4] = [
        ("queue", OnConflict::Queue),
        ("cancelRunning", OnConflict::CancelRunning),
        ("skipOutdated", OnConflict::SkipOutdated),
        ("reject", OnConflict::Reject),
    ];
}

/// One step of a workflow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepDef {
    /// Identifier in expressions, unique in its block.
    pub id: Text,
    /// Name as the user wrote it.
    pub name: Text,
    /// Steps that must end before this one starts.
    pub needs: Vec<StepIx>,
    /// The steps that depend on this step.
    pub followers: Vec<StepIx>,
    /// The `if` expression.
    pub only_if: Option<Text>,
    pub kind: StepKind,
    /// Time limit of one attempt.
    pub timeout: Duration,
    /// How long the step's task may wait for a worker.
    pub queue_timeout: Option<Duration>,
    pub retry: Retry,
    /// If true, the run continues normally when this step fails, and later steps are not blocked.
    pub continue_on_error: bool,
    /// Labels that a component must have.
    pub labels: Labels,
    /// Defaults to the priority of the run.
    pub priority: Option<Priority>,
    /// The time limit of the whole step. Applies only to steps that are not tasks.
    pub limit: Option<Duration>,
    /// The name and expression of each output. The expressions can read the raw result as `output`. If the
    /// list is empty, the raw result is the step's output.
    pub outputs: Vec<(Text, Text)>,
    /// The block that undoes the step if the run fails or is cancelled.
    pub compensate: Option<BlockIx>,
    /// Longest time between two heartbeats of an attempt.
    pub heartbeat_timeout: Option<Duration>,
    /// The time limit for the whole step, measured from its start and covering all attempts.
    pub total_timeout: Option<Duration>,
    /// Caches the step's output for later runs. Applies only to task steps.
    pub cache: Option<Cache>,
    pub options: StepOptions,
}

layout! {
    StepDef in options: StepOptions;
    fixed: id name needs followers only_if kind timeout queue_timeout retry continue_on_error labels
        priority limit outputs compensate heartbeat_timeout total_timeout [cache];
    v3: workspace scheduling has_setup join manual since_run;
    v4: self_approval;
    4 since V5: runs_after_failure;
    5 since V5: cancel_grace;
    6 since V5: is_uninterruptible;
    7 since V5: has_subject;
    8 since V6: has_effects;
    9 since V6: allows_repeat;
    10 since V6: passed_secrets;
    11 since V7: facts;
    12 since V7: calls;
}

/// The settings of a step that have a default. New fields go here.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StepOptions {
    /// Applies only to task steps.
    pub workspace: Option<WorkspaceUse>,
    /// Applies only to task steps.
    pub scheduling: Option<Box<Scheduling>>,
    /// True if the task's config has an `orc.setup` field with files, caches or containers for the worker.
    pub has_setup: bool,
    /// Applies only to `parallel` groups and, from version 5 of the rules, to `foreach`.
    pub join: Option<Join>,
    /// The step runs only if a person starts it.
    pub manual: bool,
    /// A wait for an event also accepts events since the start of the run.
    pub since_run: bool,
    /// The `selfApproval` of an approval, if the file sets it.
    pub self_approval: Option<bool>,
    /// `None` without an `if`, and before version 5 of the rules. Read it through [`StepDef::runs_after_failure`].
    pub runs_after_failure: Option<bool>,
    /// How long the work of a task may take to stop after a cancel or a timeout.
    pub cancel_grace: Option<Duration>,
    /// `interruptible: false`
    pub is_uninterruptible: bool,
    /// The request of an approval has a `subject`, so it can be granted only with its digest.
    pub has_subject: bool,
    /// `effects: true`
    pub has_effects: bool,
    /// The file sets a `retry` that allows a further attempt of this task.
    pub allows_repeat: bool,
    /// The secrets of the repository that a called workflow may get. `None` passes all of them.
    pub passed_secrets: Option<Vec<Text>>,
    /// `None` unless the step is a task, and before version 7 of the rules. Read it through [`StepDef::facts`].
    pub facts: Option<ActionFacts>,
    /// The name and the block of each step that the task's function may call.
    pub calls: Vec<(Text, BlockIx)>,
}

/// The `cache` setting, which determines when the output of an earlier run is reused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cache {
    /// A template (`${{ }}`) for the cache key. An output is reused only if both the key and the step's work
    /// are unchanged.
    pub key: Text,
    /// Maximum age of a reused output.
    pub age_max: Option<Duration>,
}

impl StepDef {
    /// `None` unless the step is a task.
    pub fn action(&self) -> Option<&ActionName> {
        if let StepKind::Task { action, .. } = &self.kind { Some(action) } else { None }
    }

    /// The blocks of the steps that the task's function may call.
    pub fn called_blocks(&self) -> impl Iterator<Item = BlockIx> + '_ {
        self.options.calls.iter().map(|(_, block)| *block)
    }

    /// Whether this task, or another one of its workspace, checks out the commit.
    pub fn has_checkout(&self) -> bool {
        self.labels.contains_key(super::job::CHECKOUT_LABEL.0)
    }

    /// Whether the step is a deployment, or has `effects: true`.
    pub fn has_effects(&self) -> bool {
        self.options.has_effects || self.as_block().is_some_and(|block| block.is_deployment)
    }

    pub(crate) fn is_costly(&self) -> bool {
        self.options.has_effects || self.facts().is_costly
    }

    /// A step with default settings and without dependencies.
    pub fn new(id: impl Into<Text>, kind: StepKind, retry: Retry) -> StepDef {
        let id = id.into();
        StepDef {
            name: id.clone(),
            id,
            needs: Vec::new(),
            followers: Vec::new(),
            only_if: None,
            kind,
            timeout: Duration::from_secs(300),
            queue_timeout: None,
            retry,
            continue_on_error: false,
            labels: Labels::new(),
            priority: None,
            limit: None,
            outputs: Vec::new(),
            compensate: None,
            heartbeat_timeout: None,
            total_timeout: None,
            cache: None,
            options: StepOptions::default(),
        }
    }

    /// The step at which the run continues if this condition is false.
    pub fn goto_target(&self) -> Option<StepIx> {
        let StepKind::Condition { on_false: OnFalse::Goto(place), .. } = self.kind else { return None };
        Some(place)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepKind {
    /// Runs an action on a component.
    Task {
        action: ActionName,
        /// Input for the component.
        config: Json,
        /// `config` contains expressions that must be evaluated first.
        templated: bool,
    },
    /// Decides whether the following steps run.
    Condition {
        expression: Text,
        on_false: OnFalse,
    },
    /// Ends when all of its children have ended.
    Parallel {
        children: Vec<StepIx>,
    },
    Delay {
        duration: Duration,
    },
    /// Waits until the time given by an expression.
    Until {
        /// Yields RFC 3339 text or milliseconds since 1970.
        expression: Text,
    },
    /// Waits until the run receives a signal. A signal that arrived before the step started also ends the
    /// wait.
    Signal {
        name: Text,
    },
    /// Waits until a person approves or rejects.
    Approval {
        /// Shown to the approvers, as a JSON object.
        request: Json,
        /// `request` contains expressions that must be evaluated first.
        templated: bool,
        /// The people who may approve or reject. An empty list allows everyone.
        approvers: Vec<Text>,
        on_timeout: OnTimeout,
    },
    /// Runs a block once for each item of a list.
    ForEach {
        /// An expression that yields a list.
        items: Text,
        block: BlockIx,
        /// Name of the item in expressions.
        item: Text,
        /// Name of the item's position in expressions.
        index: Text,
        /// An expression that computes the key of an item.
        key: Option<Text>,
        /// How many items may run concurrently.
        parallel_max: u32,
        /// If true, the first failed item cancels the remaining items.
        fail_fast: bool,
    },
    /// Runs another workflow as a child.
    Workflow {
        name: Text,
        /// Defaults to the latest version.
        version: Option<u32>,
        /// A JSON object.
        inputs: Json,
        /// If true, the step does not wait for the child run to end.
        detach: bool,
    },
    /// Writes and reads state keys. A single log entry does this work and completes the step.
    State {
        /// Keys with their new values, in order.
        writes: Vec<(StateKey, Json)>,
        /// Values contain expressions that must be evaluated first.
        templated: bool,
        /// Keys to read after the writes.
        reads: Vec<StateKey>,
        /// The version that the key must have before the write, or 0 if the key must not exist. Applies to
        /// steps that write one key.
        if_version: Option<u64>,
        /// Keys to delete, if they have a value.
        deletes: Vec<StateKey>,
        /// If set, the step creates a snapshot before it writes anything. This JSON object becomes the
        /// snapshot's metadata.
        snapshot: Option<Json>,
    },
    /// Sends a message to one or all components, and waits for the reply.
    Message {
        /// Recipient and content, as a JSON object.
        request: Json,
        /// `request` contains expressions that must be evaluated first.
        templated: bool,
    },
    /// Records a custom event.
    Emit {
        kind: Text,
        data: Json,
        /// `data` contains expressions that must be evaluated first.
        templated: bool,
    },
    /// Waits for an event. Events from before the start of the wait are ignored.
    Event {
        /// Type of the event, or a pattern.
        kind: Text,
        /// A boolean expression that the event must satisfy. It can also read the same variables as the
        /// step's other expressions.
        filter: Option<Text>,
    },
    Block(Box<Block>),
    Stop(Box<Stop>),
}

/// What happens when an approval reaches its time limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnTimeout {
    /// Counts as a rejection.
    #[default]
    Reject,
    /// Counts as an approval.
    Approve,
    /// The step times out.
    Fail,
}

impl StepKind {
    /// The keyword in workflow files.
    pub fn name(&self) -> &'static str {
        match self {
            StepKind::Task { .. } => "task",
            StepKind::Condition { .. } => "condition",
            StepKind::Parallel { .. } => "parallel",
            StepKind::Delay { .. } => "delay",
            StepKind::Until { .. } | StepKind::Signal { .. } | StepKind::Event { .. } => "wait",
            StepKind::Approval { .. } => "approval",
            StepKind::ForEach { .. } => "foreach",
            StepKind::Workflow { .. } => "workflow",
            StepKind::State { .. } => "state",
            StepKind::Message { .. } => "message",
            StepKind::Emit { .. } => "emit",
            StepKind::Block(_) => "block",
            StepKind::Stop(_) => "stop",
        }
    }
}

/// What happens after a false condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnFalse {
    /// The following steps are skipped, and the run completes as `gated`.
    Skip,
    /// The step fails.
    Fail,
    /// The run continues at the given step and skips the steps in between.
    Goto(StepIx),
}

/// When and how often a failed or lost attempt is repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retry {
    /// The maximum number of attempts, at least 1. Lost attempts do not count.
    pub limit: u32,
    /// Delay before the second attempt.
    pub delay: Duration,
    /// The factor by which the delay grows, in percent. With 100, the delay is constant.
    pub backoff_percent: u32,
    pub delay_max: Duration,
    /// If true, each delay is a pseudo-random value between zero and the full delay.
    pub jitter: bool,
    /// Failure codes that are never retried.
    pub non_retryable: Vec<Text>,
    /// How many lost attempts are retried before the task fails.
    pub lost_max: u32,
    /// The failure codes that are retried. An empty list matches every code.
    pub on: Vec<Text>,
}

impl Retry {
    /// Whether to retry a task that has failed `failures` times. `code` is the code of the latest failure.
    pub fn follows(&self, code: &str, failures: u32) -> bool {
        let names = |codes: &[Text]| codes.iter().any(|known| **known == *code);
        failures < self.limit && !names(&self.non_retryable) && (self.on.is_empty() || names(&self.on))
    }
}
