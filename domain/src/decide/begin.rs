//! Starts a step, according to its kind, once its dependencies have ended.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet},
    format,
    string::String,
    vec,
    vec::Vec,
};

use crate::{
    command::{
        rejection::Rejection,
        request::{CreateRun, Expect},
    },
    decide::{
        block, child, groups,
        key::{create_snapshot, write},
        scheduling, step, stop,
    },
    event::Event,
    model::{
        cache::{CacheEvent, CacheKey, CachedOutput},
        child::{Earlier, Item, Repeat, Role, child_id},
        definition::{Definition, StepDef, StepKind},
        evaluation::{ChildStart, ContinuedChild},
        ids::{Json, Priority, StateKey, StepIx, Text, Timestamp},
        key::KeyWrite,
        round::BlockStart,
        run::{Failure, Run},
        snapshot::{NewSnapshot, SnapshotId, SnapshotMaker},
        step::{EvalPoint, Step, StepCache, StepOutcome},
        workflow::{Origin, StartedBy},
    },
    rules::Rules,
    state::State,
    stored::inferred,
};

/// The maximum depth of nested workflow calls. Without this limit, a recursive workflow might never end.
const CALL_DEPTH_MAX: usize = 16;

/// The maximum number of bytes that one step may read from state keys. The limit is just above the maximum
/// size of a single value.
const READ_BYTES_MAX: usize = (1 << 20) + 1024;

/// The evaluated expressions of a step.
pub(super) enum StepInput<'a> {
    /// The evaluated config, or `None` if the config contains no expressions.
    Config(Option<&'a Json>),
    Items(&'a [Item]),
    Until(Timestamp),
    Values(&'a [Json]),
    Child(&'a ChildStart, Option<&'a ContinuedChild>),
    Cacheable(CacheKey, Option<&'a Json>),
    Block(&'a BlockStart),
    /// The outputs and the reason.
    Stop(Option<&'a Json>, Option<&'a Text>),
}

/// The context for a decision about a step: the step, its run and its definition.
#[derive(Clone, Copy)]
pub(crate) struct StepContext<'a> {
    pub(super) state: &'a State,
    pub(super) run: &'a Run,
    pub(super) definition: &'a Definition,
    pub(super) place: StepIx,
}

impl<'a> StepContext<'a> {
    pub(crate) fn new(state: &'a State, run: &'a Run, place: StepIx) -> Self {
        StepContext { state, run, definition: step::definition(state, run), place }
    }

    /// The step's status and results in this run.
    pub(super) fn progress(&self) -> &'a Step {
        &self.run.steps[usize::from(self.place)]
    }

    pub(crate) fn step(&self) -> &'a StepDef {
        &self.definition.block(self.run.block)[usize::from(self.place)]
    }

    /// Requests the evaluation of the step's expressions, or begins the step if there is nothing to evaluate.
    pub(super) fn begin(self) -> Vec<Event> {
        let (step, inputs) = (self.step(), self.passed_inputs());
        let evaluates = match &step.kind {
            StepKind::Task { templated, .. }
            | StepKind::Approval { templated, .. }
            | StepKind::Message { templated, .. } => *templated && inputs.is_none(),
            // An `emit` step normally ends immediately. Inside a `foreach`, the step always waits for the
            // leader to evaluate it. This spreads the items over several log entries.
            StepKind::Emit { templated, .. } => *templated || self.is_repeated(),
            // A step that reads state keys always waits for an evaluation by the leader. Otherwise, a single
            // log entry could execute all such steps of a run and copy too much data.
            StepKind::State { templated, reads, .. } => *templated || !reads.is_empty() || self.is_repeated(),
            StepKind::Condition { .. }
            | StepKind::Until { .. }
            | StepKind::ForEach { .. }
            | StepKind::Workflow { .. }
            | StepKind::Block(_)
            | StepKind::Stop(_) => true,
            StepKind::Parallel { .. }
            | StepKind::Delay { .. }
            | StepKind::Signal { .. }
            | StepKind::Event { .. } => false,
        };
        // A step can fail without a start only after an evaluation.
        let is_refused = || super::trust::check_step(self, &StepInput::Config(inputs)).is_err();
        if evaluates
            || is_refused()
            || step.only_if.is_some()
            || step.cache.is_some()
            || scheduling::needs_evaluation(self.state, step)
        {
            return vec![self.await_evaluation()];
        }
        self.proceed(&StepInput::Config(inputs)).expect("a step without expressions can always proceed")
    }

    /// The payload of a task that gets exactly the inputs of its workflow, as each function does. Its evaluation would
    /// only cost a further log entry.
    fn passed_inputs(self) -> Option<&'a Json> {
        let StepKind::Task { config, templated: true, .. } = &self.step().kind else { return None };
        let (run, is_passed) = (self.run, config.as_str() == r#""${{ inputs }}""#);
        let is_own = run.block == 0 && run.inputs.as_str().starts_with('{');
        (is_passed && is_own && self.state.rules() >= Rules::V7).then_some(&run.inputs)
    }

    pub(super) fn await_evaluation(self) -> Event {
        Event::EvaluationAwaited { run: self.run.id, point: EvalPoint::Step(self.place) }
    }

    pub(super) fn ended(self, outcome: StepOutcome) -> Event {
        Event::StepEnded { run: self.run.id, step: self.place, outcome }
    }

    fn started(self, config: Option<Json>) -> Event {
        Event::StepStarted { run: self.run.id, step: self.place, config }
    }

    /// Starts the step with its evaluated expressions. Returns `None` if they do not match the kind of step.
    pub(super) fn proceed(self, given: &StepInput<'_>) -> Option<Vec<Event>> {
        match super::trust::check_step(self, given) {
            Ok(()) => self.start(given),
            Err(refusal) => Some(vec![self.ended(StepOutcome::Failed(refusal))]),
        }
    }

    fn start(self, given: &StepInput<'_>) -> Option<Vec<Event>> {
        let (run, step) = (self.run.id, self.place);
        let kind = &self.step().kind;
        Some(match (kind, given) {
            (StepKind::Parallel { .. }, StepInput::Config(_)) => {
                vec![self.ended(StepOutcome::Completed(Json::null()))]
            }
            (StepKind::Task { .. }, StepInput::Config(config)) => vec![self.started(config.cloned())],
            (StepKind::Task { .. }, StepInput::Cacheable(key, config)) => self.look_up(*key, *config),
            (StepKind::Delay { .. }, StepInput::Config(_)) => vec![self.started(None)],
            (StepKind::Until { .. }, StepInput::Until(until)) => {
                vec![self.started(None), Event::TimeAwaited { run, step, until: *until }]
            }
            (StepKind::Signal { name }, StepInput::Config(_)) => {
                vec![self.started(None), Event::SignalAwaited { run, step, name: name.clone() }]
            }
            (StepKind::Event { kind, .. }, StepInput::Config(_)) => {
                vec![self.started(None), Event::EventAwaited { run, step, kind: kind.clone() }]
            }
            (StepKind::Approval { request, .. }, StepInput::Config(filled)) => {
                let request = filled.unwrap_or(request).clone();
                vec![self.started(None), Event::ApprovalAwaited { run, step, request }]
            }
            (StepKind::Message { request, .. }, StepInput::Config(filled)) => {
                let request = filled.unwrap_or(request).clone();
                vec![self.started(None), Event::MessageAwaited { run, step, request }]
            }
            (StepKind::Emit { kind, data, .. }, StepInput::Config(filled)) => {
                let (kind, data) = (kind.clone(), filled.unwrap_or(data).clone());
                let emitted = Event::Emitted { run, step, kind, data };
                vec![self.started(None), emitted, self.ended(StepOutcome::Completed(Json::null()))]
            }
            (StepKind::ForEach { .. }, StepInput::Items(items)) => {
                let started = vec![Event::ForEachStarted { run, step, items: items.to_vec().into() }];
                self.start_with(None, self.check_items(items).map(|()| started))
            }
            (StepKind::Workflow { detach, .. }, StepInput::Child(start, continued)) => {
                self.start_with(Some(start.inputs.clone()), self.called(start, *continued, *detach))
            }
            (StepKind::State { writes, .. }, StepInput::Config(_)) => {
                self.write(&writes.iter().map(|(_, value)| value.clone()).collect::<Vec<_>>())
            }
            (StepKind::State { .. }, StepInput::Values(values)) => self.write(values),
            (StepKind::Block(block), StepInput::Block(start)) => {
                self.start_with(None, block::start(self, block, start))
            }
            (StepKind::Stop(stop), StepInput::Stop(outputs, reason)) => {
                self.start_with(None, Ok(stop::execute(self, stop, *outputs, *reason)))
            }
            (
                StepKind::Parallel { .. }
                | StepKind::Task { .. }
                | StepKind::Condition { .. }
                | StepKind::Delay { .. }
                | StepKind::Until { .. }
                | StepKind::Signal { .. }
                | StepKind::Event { .. }
                | StepKind::Approval { .. }
                | StepKind::ForEach { .. }
                | StepKind::Workflow { .. }
                | StepKind::State { .. }
                | StepKind::Message { .. }
                | StepKind::Emit { .. }
                | StepKind::Block(_)
                | StepKind::Stop(_),
                _,
            ) => return None,
        })
    }

    /// Reuses the cached output for a key. On a cache miss, starts the task that produces the output.
    fn look_up(self, key: CacheKey, config: Option<&Json>) -> Vec<Event> {
        let (run, step) = (self.run.id, self.place);
        let age_max = self.step().cache.as_ref().and_then(|cache| cache.age_max);
        let young =
            |kept: &&CachedOutput| age_max.is_none_or(|max| self.state.meta.now.since(kept.at) <= max);
        let (key, own) = self.run.origin.repository_file().map_or((key, None), |git| {
            let [shared, own] = key.shared_and_own(git.has_granted_submodules);
            (shared, (git.trust < crate::Trust::Trusted).then_some(own))
        });
        let found = own.iter().chain([&key]).filter_map(|key| self.state.outputs.get(key)).find(young);
        let (found, key) = (found.filter(|_| !self.ignores_cache()), own.unwrap_or(key));
        let Some(kept) = found else {
            let missed = Event::Cache(CacheEvent::Missed { run, step, key });
            return vec![self.started(config.cloned()), missed];
        };
        let hit = Event::Cache(CacheEvent::Hit { run, step, from: kept.run });
        [vec![hit], step::complete(self.state, self.run, step, kept.output.clone())].concat()
    }

    /// The run and its ancestors.
    pub(super) fn runs(&self) -> impl Iterator<Item = &'a Run> {
        self.state.with_ancestors(self.run)
    }

    /// Whether the step belongs to an item of a `foreach` or to a further round of a block. Many of these may
    /// start in the same log entry.
    fn is_repeated(&self) -> bool {
        let mut parents = self.runs().filter_map(|run| run.parent.as_ref());
        parents.any(|parent| {
            parent.role.is_item_or_call() || matches!(parent.role, Role::Round { index: 1.., .. })
        })
    }

    /// Whether the cache must be bypassed, because the run, this step or an enclosing step is being
    /// re-executed.
    fn ignores_cache(&self) -> bool {
        let around = |run: &Run| run.parent.as_ref()?.role.step();
        let places = core::iter::once(Some(self.place)).chain(self.runs().map(around));
        let is_anew = |(run, place): (&Run, Option<StepIx>)| {
            let step = place.map(|place| &run.steps[usize::from(place)]);
            step.is_some_and(|step| matches!(step.cache.as_deref(), Some(StepCache::Anew(_))))
        };
        let is_rerun = |run: &Run| run.earlier.is_some_and(|earlier| earlier.how == Repeat::Rerun);
        self.runs().any(is_rerun) || self.runs().zip(places).any(is_anew)
    }

    /// The nesting depth of workflow calls at this step. Detached calls are not counted.
    fn call_depth(&self) -> usize {
        let is_call = |run: &&Run| run.parent.as_ref().is_some_and(|of| matches!(of.role, Role::Step(_)));
        self.runs().filter(is_call).count()
    }

    /// Returns the priority of a called workflow. It is at least the caller's priority, because the caller
    /// may be waiting for the result. As an exception, a workflow with priority `LOW` keeps that priority.
    fn priority_of(&self, create: &CreateRun) -> Priority {
        let definition = self.state.definitions.get(&create.definition).or(create.body.as_deref());
        match definition.map(|definition| definition.priority) {
            Some(Priority::Low) => Priority::Low,
            own => own.map_or(create.priority, |own| own.max(create.priority)),
        }
    }

    fn check_items(&self, items: &[crate::Item]) -> Result<(), Failure> {
        super::share::check_children(self.state, self.run)?;
        super::journal::check_items(self.progress(), items)
    }

    /// Starts the step, and then records its work or its failure.
    fn start_with(self, config: Option<Json>, work: Result<Vec<Event>, Failure>) -> Vec<Event> {
        let mut events = vec![self.started(config)];
        match work {
            Ok(work) => events.extend(work),
            Err(failure) => events.push(self.ended(StepOutcome::Failed(failure))),
        }
        events
    }

    fn called(
        self,
        start: &ChildStart,
        continued: Option<&ContinuedChild>,
        detach: bool,
    ) -> Result<Vec<Event>, Failure> {
        let ChildStart { workflow, definition, body, inputs, labels, group } = start;
        if !detach && self.call_depth() >= CALL_DEPTH_MAX {
            let message =
                format!("workflows call one another {CALL_DEPTH_MAX} deep: end that by an `if`, or `detach`");
            return Err(Failure::new("CALLS_TOO_DEEP", message));
        }
        super::workflow::check_not_retired(self.state, &workflow.name, workflow.version)
            .map_err(|retired| Failure::new("WORKFLOW_RETIRED", format!("{retired}")))?;
        child::check_room(self.state, self.run, detach)?;
        let blank = child::blank(self.state, self.run, Role::Step(self.place));
        let mut create = CreateRun {
            definition: *definition,
            body: body.clone(),
            inputs: inputs.clone(),
            labels: labels.clone(),
            group: group.clone(),
            origin: Origin {
                by: StartedBy::Run,
                workflow: Some(workflow.clone()),
                trigger: None,
                edited_step: None,
                git: self.run.origin.git.clone(),
            },
            ..blank
        };
        self.state.drop_claimed_users(&mut create.labels);
        if let Some(ContinuedChild { earlier, carried, kept, .. }) = continued {
            create.earlier = Some(Earlier { run: *earlier, how: Repeat::Retry });
            (create.carried, create.kept) = (carried.clone(), kept.clone());
        }
        if self.state.rules() >= Rules::V1 {
            create.priority = self.priority_of(&create);
        }
        if detach {
            create.age = groups::age_of_detached(self, &create);
            create = child::detached(self.state, create, self.run.id);
        }
        let cancels = groups::enter(self.state, &mut create, Some(self))
            .map_err(|busy| Failure::new("CONCURRENCY_CONFLICT", format!("{busy}")))?;
        let create = CreateRun { body: None, ..create };
        let mut events = Vec::new();
        if !self.state.definitions.contains(definition) {
            let unknown = || Failure::new("WORKFLOW_UNKNOWN", "the definition of the workflow is gone");
            let body = body.as_ref().filter(|body| body.id == *definition).ok_or_else(unknown)?;
            events.push(Event::DefinitionAdded(body.clone()));
        }
        if detach {
            let output = Json::from(format!("{{\"runId\":\"{}\"}}", create.id));
            events.push(Event::RunCreated(Box::new(create)));
            events.extend(cancels);
            events.push(self.ended(StepOutcome::Completed(output)));
        } else {
            events.extend(child::launch(create));
            events.extend(cancels);
        }
        Ok(events)
    }

    /// Executes a `state` step: writes and reads its keys, and ends the step within the current log entry.
    fn write(self, values: &[Json]) -> Vec<Event> {
        let mut events = vec![self.started(None)];
        match self.written(values) {
            Ok((changes, output)) => {
                events.extend(changes);
                events.extend(step::complete(self.state, self.run, self.place, output));
            }
            Err(rejection) => {
                let code = match rejection {
                    Rejection::StateVersionConflict { .. } => "STATE_VERSION_CONFLICT",
                    Rejection::ReadsTooLong { .. } => "RESULT_TOO_LARGE",
                    _ => "STATE_WRITE_FAILED",
                };
                let failure = Failure::new(code, format!("{rejection}"));
                events.push(self.ended(StepOutcome::Failed(failure)));
            }
        }
        events
    }

    fn snapshot_origin(&self) -> (SnapshotId, SnapshotMaker) {
        let (now, run, step) = (self.state.meta.now, self.run, self.step().id.clone());
        let workflow = run.origin.concurrency_name(&run.workflow, Rules::V1);
        let id = match (Rules::V1..Rules::V5).contains(&self.state.rules()) {
            true => inferred::snapshot_id(now, run.id, &workflow, &step),
            false => SnapshotId(child_id(now, run.id, Role::Step(self.place)).0),
        };
        (id, SnapshotMaker::Step { workflow, step })
    }

    fn written(self, values: &[Json]) -> Result<(Vec<Event>, Json), Rejection> {
        let StepKind::State { writes, reads, if_version, deletes, snapshot, .. } = &self.step().kind else {
            return Ok((Vec::new(), Json::null()));
        };
        let expect = match if_version {
            None => Expect::Any,
            Some(0) => Expect::Absent,
            Some(version) => Expect::Version(*version),
        };
        let (mut events, mut versions, mut made) = (Vec::new(), Vec::new(), String::new());
        if let Some(metadata) = snapshot {
            let (id, maker) = self.snapshot_origin();
            let new = NewSnapshot { id, name: None, metadata: metadata.clone(), automatic: false };
            events.extend(create_snapshot(self.state, &new, maker)?);
            made = format!(",\"snapshot\":\"{id}\"");
        }
        let value_of = |key: &StateKey| self.state.keys.get(key).and_then(|record| record.value.as_ref());
        let sets = writes.iter().zip(values).map(|((key, _), value)| (key, Some(value)));
        let mut named = BTreeSet::new();
        let gone = deletes.iter().filter(|key| value_of(key).is_some() && named.insert(*key));
        let gone: Vec<&StateKey> = gone.collect();
        let changed: BTreeMap<&StateKey, Option<&Json>> =
            gone.iter().map(|key| (*key, None)).chain(sets.clone()).collect();
        for (key, value) in sets.chain(gone.into_iter().map(|key| (key, None))) {
            let expect = if value.is_some() { expect } else { Expect::Any };
            let change = write(self.state, &KeyWrite::new(key.clone(), value.cloned(), expect))?;
            versions.push(format!("\"{key}\":{}", change.version));
            events.push(Event::StateChanged(change));
        }
        events.extend(super::access::step_wrote(self.state, self.run.id, changed.keys().copied()));
        let read =
            |key| changed.get(key).copied().unwrap_or_else(|| value_of(key)).map_or("null", Json::as_str);
        let read: Vec<(&StateKey, &str)> = reads.iter().map(|key| (key, read(key))).collect();
        // Check the total size before copying any value, because the step may read the same large value many
        // times.
        let limit = READ_BYTES_MAX.min(step::output_room(self.run));
        if read.iter().map(|(key, value)| key.as_str().len() + value.len()).sum::<usize>() > limit {
            return Err(Rejection::ReadsTooLong { limit: limit as u64 });
        }
        let values: Vec<String> = read.iter().map(|(key, value)| format!("\"{key}\":{value}")).collect();
        let (versions, values) = (versions.join(","), values.join(","));
        Ok((events, Json::from(format!("{{\"versions\":{{{versions}}},\"values\":{{{values}}}{made}}}"))))
    }
}
