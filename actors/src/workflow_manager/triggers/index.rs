//! An index of the triggers and waiting steps at one position of the event log. The index matches event
//! types and the keys of [`Waiters`]. Filters are evaluated later, for the events that match.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use orc_domain::{
    AwaitedEvent, Definition, DefinitionId, Event, JournalEvent, Recorded, Role, Run, RunId, SchedulingEvent,
    StepIx, Text, Unreadable, WorkflowEvent, WorkflowName,
};
use orc_workflow::pattern::{BadPattern, Pattern};
use serde_json::Value;
use tokio::task::coop::consume_budget;
use tracing::warn;

use super::{
    Leader,
    waiters::{Key, Waiters},
};
use crate::TriggerSource;
use orc_workflow::definition::Compiled;

/// The number of workflow versions to read at a time.
const VERSIONS: usize = 50;

#[derive(Default)]
pub(super) struct TriggerIndex {
    workflows: BTreeMap<WorkflowName, Arc<TriggeredWorkflow>>,
    /// Keyed by the pattern's text.
    patterns: BTreeMap<Text, Listeners>,
    /// Maps each workflow to its downstream workflows, which are triggered when one of its runs ends.
    after: BTreeMap<WorkflowName, BTreeSet<WorkflowName>>,
    waits: BTreeMap<(RunId, StepIx), Text>,
}

/// A version of a workflow that has event triggers.
pub(super) struct TriggeredWorkflow {
    pub(super) name: WorkflowName,
    pub(super) version: u64,
    pub(super) definition: Arc<Definition>,
    pub(super) compiled: Arc<Compiled>,
}

/// The triggers and steps for one pattern.
struct Listeners {
    pattern: Pattern,
    /// Workflows with the indexes of their triggers.
    triggers: BTreeSet<(WorkflowName, usize)>,
    waits: Waiters,
}

/// An event and a possible reaction to it. Filters have not been evaluated yet.
pub(super) struct Candidate {
    pub(super) event: Arc<Recorded>,
    pub(super) reaction: Reaction,
}

pub(super) enum Reaction {
    /// An event trigger may start a run.
    Event { target: Arc<TriggeredWorkflow>, position: usize },
    /// The end of a run may start another run.
    End { target: Arc<TriggeredWorkflow>, position: usize, run: Arc<Run> },
    /// A waiting step may receive the event.
    Wait { run: RunId, step: StepIx },
}

impl TriggerIndex {
    /// Builds the index from the triggers as of log index `rev` and from the steps that are currently
    /// waiting. Each step records the event at which it began to wait.
    pub(super) async fn at(
        leader: &Leader,
        rev: u64,
        awaited: &[AwaitedEvent],
    ) -> Result<TriggerIndex, Unreadable> {
        let mut index = TriggerIndex::default();
        for AwaitedEvent { run, step, wait } in awaited {
            index.wait(leader, (*run, *step), &wait.kind, wait.since);
            consume_budget().await;
        }
        for workflow in leader.state.workflows() {
            let name = &workflow.name;
            let found = match workflow.rev <= rev {
                true => Some((workflow.version, workflow.definition)),
                false if rev == 0 => None,
                false => version_at(leader, name, rev).await?,
            };
            if let Some((version, definition)) = found {
                index.insert(load_triggers(leader, name, version, definition).await?);
            }
        }
        Ok(index)
    }

    /// Whether the latest version of any workflow has event triggers.
    pub(super) async fn any_now(leader: &Leader) -> Result<bool, Unreadable> {
        for workflow in leader.state.workflows() {
            let found = load_triggers(leader, &workflow.name, workflow.version, workflow.definition).await?;
            if found.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.workflows.is_empty() && self.waits.is_empty()
    }

    pub(super) fn has_triggers(&self) -> bool {
        !self.workflows.is_empty()
    }

    /// Updates the index for an event that changes triggers or waiting steps. Returns true if the index
    /// gained its first trigger or lost its last trigger.
    pub(super) async fn update(&mut self, leader: &Leader, recorded: &Recorded) -> Result<bool, Unreadable> {
        let had_triggers = self.has_triggers();
        let event = &recorded.event;
        if let Event::Workflow(WorkflowEvent::Applied { name, version, definition }) = event {
            self.remove_workflow(name);
            self.insert(load_triggers(leader, name, *version, *definition).await?);
        } else if let Event::Workflow(WorkflowEvent::Deleted { name }) = event {
            self.remove_workflow(name);
        } else if let Event::EventAwaited { run, step, kind } = event {
            self.wait(leader, (*run, *step), kind, recorded.seq);
        } else if !self.waits.is_empty() {
            self.end_waits(event);
        }
        Ok(had_triggers != self.has_triggers())
    }

    /// Adds the possible reactions to an event to `found`.
    pub(super) async fn find(
        &self,
        leader: &Leader,
        event: &Arc<Recorded>,
        found: &mut Vec<Candidate>,
    ) -> Result<(), Unreadable> {
        if self.is_empty() {
            return Ok(());
        }
        let mut add = |reaction| found.push(Candidate { event: event.clone(), reaction });
        if let Event::RunEnded { run, conclusion, parent, .. } = &event.event
            && !self.after.is_empty()
            && parent.as_ref().is_none_or(|parent| matches!(parent.role, Role::Step(_)))
            && let Some(run) = leader.state.archive().find_run(*run).await?
            && let Some(name) = run.origin.workflow.as_ref().map(|workflow| &workflow.name)
        {
            for target in
                self.after.get(name).into_iter().flatten().filter_map(|after| self.workflows.get(after))
            {
                let ends = target.compiled.triggers.ends.iter().enumerate();
                let on = ends.filter(|(_, end)| end.workflow == *name && end.on.contains(conclusion));
                on.for_each(|(position, _)| {
                    add(Reaction::End { target: target.clone(), position, run: run.clone() })
                });
            }
        }
        let starts = !has_unknown_chain(&event.event);
        for (text, listeners) in &self.patterns {
            if !has_type(&*leader.state, &event.event, text, &listeners.pattern) {
                continue;
            }
            let triggers = listeners.triggers.iter().filter(|_| starts);
            for (name, position) in triggers {
                if let Some(target) = self.workflows.get(name) {
                    add(Reaction::Event { target: target.clone(), position: *position });
                }
            }
            let content = if listeners.waits.has_keys() {
                let render = leader.state.renderer(std::slice::from_ref(event)).await;
                render(event)
            } else {
                Value::Null
            };
            for (run, step) in listeners.waits.candidates(event.seq, &content) {
                add(Reaction::Wait { run, step });
            }
        }
        Ok(())
    }

    fn listeners(&mut self, kind: &Text) -> Option<&mut Listeners> {
        if !self.patterns.contains_key(kind) {
            let pattern = match kind.parse() {
                Ok(pattern) => pattern,
                Err(error) => {
                    let error: BadPattern = error;
                    warn!(%error, "a stored event pattern is invalid: its triggers do not fire");
                    return None;
                }
            };
            let listeners = Listeners { pattern, triggers: BTreeSet::new(), waits: Waiters::default() };
            self.patterns.insert(kind.clone(), listeners);
        }
        self.patterns.get_mut(kind)
    }

    fn insert(&mut self, target: Option<TriggeredWorkflow>) {
        let Some(target) = target.map(Arc::new) else { return };
        for (position, event) in target.compiled.triggers.events.iter().enumerate() {
            if let Some(listeners) = self.listeners(&event.kind) {
                listeners.triggers.insert((target.name.clone(), position));
            }
        }
        for end in &target.compiled.triggers.ends {
            self.after.entry(end.workflow.clone()).or_default().insert(target.name.clone());
        }
        self.workflows.insert(target.name.clone(), target);
    }

    fn remove_workflow(&mut self, name: &WorkflowName) {
        let Some(target) = self.workflows.remove(name) else { return };
        for end in &target.compiled.triggers.ends {
            if let Some(names) = self.after.get_mut(&end.workflow) {
                names.remove(name);
            }
        }
        self.after.retain(|_, names| !names.is_empty());
        for listeners in self.patterns.values_mut() {
            listeners.triggers.retain(|(owner, _)| owner != name);
        }
        self.sweep();
    }

    fn wait(&mut self, leader: &Leader, step: (RunId, StepIx), kind: &Text, since: u64) {
        if let Some(listeners) = self.listeners(kind) {
            let key = leader.family(step.0).and_then(|family| Key::of_step(&family, step.1));
            listeners.waits.insert(step, since, key);
            self.waits.insert(step, kind.clone());
        }
    }

    fn end_waits(&mut self, event: &Event) {
        if let Event::StepEnded { run, step, .. } | Event::StepReturned { run, step, .. } = event {
            self.end_wait((*run, *step));
        } else if let Event::RunEnded { run, .. } = event {
            let of_run = self.waits.range((*run, 0)..=(*run, StepIx::MAX)).map(|(step, _)| *step);
            of_run.collect::<Vec<_>>().into_iter().for_each(|step| self.end_wait(step));
        }
    }

    fn end_wait(&mut self, step: (RunId, StepIx)) {
        let Some(kind) = self.waits.remove(&step) else { return };
        if let Some(listeners) = self.patterns.get_mut(&kind) {
            listeners.waits.remove(step);
            if listeners.is_empty() {
                self.patterns.remove(&kind);
            }
        }
    }

    fn sweep(&mut self) {
        self.patterns.retain(|_, listeners| !listeners.is_empty());
    }
}

impl Listeners {
    fn is_empty(&self) -> bool {
        self.triggers.is_empty() && self.waits.is_empty()
    }
}

/// Whether the type of an event matches `pattern`, which is the parsed form of `text`.
pub(super) fn has_type(state: &dyn TriggerSource, event: &Event, text: &str, pattern: &Pattern) -> bool {
    // Custom events may also begin with `artifact` or `access`. Their listeners must not receive the
    // built-in events.
    if matches!(
        event,
        Event::Artifact(_) | Event::Access(_) | Event::Repository(_) | Event::Delivery(_) | Event::Budget(_)
    ) {
        return false;
    }
    state
        .event_type(event)
        .is_some_and(|kind| if is_slot_event(event) { text == kind } else { pattern.matches(kind) })
}

/// Whether an event only reports that a run took or released a concurrency slot. A trigger must name such an
/// event exactly, because patterns like `workflow.*` do not match it.
fn is_slot_event(event: &Event) -> bool {
    matches!(event, Event::RunWaits { .. } | Event::RunContinued { .. })
        || matches!(event, Event::Flow { event, .. } if **event == orc_domain::FlowEvent::Woken)
}

/// Whether this event may have been caused by a run but does not identify that run. Such events must not fire
/// triggers, because loop detection needs to trace each event back to its cause.
fn has_unknown_chain(event: &Event) -> bool {
    matches!(
        event,
        Event::DefinitionAdded(_)
            | Event::RunsDeleted { .. }
            | Event::TasksDeleted(_)
            | Event::Scheduling(SchedulingEvent::WindowMoved { .. } | SchedulingEvent::WorkspaceRemoved(_))
            | Event::Workflow(WorkflowEvent::StartsSkipped(_))
            | Event::Workflow(WorkflowEvent::Debounced(_) | WorkflowEvent::DebounceEnded { .. })
    ) || matches!(event, Event::Journal(event) if matches!(**event, JournalEvent::Released(_)))
}

/// Finds the version of a workflow that was current at log index `rev`.
async fn version_at(
    leader: &Leader,
    name: &WorkflowName,
    rev: u64,
) -> Result<Option<(u64, DefinitionId)>, Unreadable> {
    let mut before = None;
    loop {
        let versions = leader.state.workflow_versions(name.clone(), before, VERSIONS).await?;
        if let Some(found) = versions.iter().find(|version| version.rev <= rev) {
            return Ok(Some((found.version, found.definition)));
        }
        match versions.last() {
            Some(last) if last.version > 1 => before = Some(last.version),
            Some(_) | None => return Ok(None),
        }
    }
}

/// Loads a version of a workflow if it has event triggers. Most workflows have no such triggers, so the
/// source text is searched first to avoid needless compilation.
async fn load_triggers(
    leader: &Leader,
    name: &WorkflowName,
    version: u64,
    definition: DefinitionId,
) -> Result<Option<TriggeredWorkflow>, Unreadable> {
    let Some(definition) = leader.state.archive().find_definition(definition).await? else { return Ok(None) };
    let source = definition.source.as_str();
    if !source.contains("\"triggers\"")
        || !["\"event\"", "\"workflow\""].iter().any(|key| source.contains(key))
    {
        return Ok(None);
    }
    match leader.state.definitions().stored(source, &leader.state.config()) {
        Ok(compiled) if compiled.triggers.follow_events() => {
            Ok(Some(TriggeredWorkflow { name: name.clone(), version, definition, compiled }))
        }
        Ok(_) => Ok(None),
        Err(error) => {
            warn!(workflow = %name, version, %error, "this workflow can no longer be read, so nothing triggers it");
            Ok(None)
        }
    }
}
