//! Generates random workflows with steps of every kind. Also generates the results of their expressions, and
//! external input such as signals and approvals.

use alloc::format;

use crate::tests::{
    random::{Rng, random_group, random_retry},
    *,
};

pub(super) fn random_definition(rng: &mut Rng, number: u128) -> Arc<Definition> {
    let count = 1 + rng.below(6) as StepIx;
    random_definition_of(rng, number, count)
}

pub(super) fn random_definition_of(rng: &mut Rng, number: u128, count: StepIx) -> Arc<Definition> {
    let bodies = rng.below(3) as BlockIx;
    let mut blocks: Vec<Vec<StepDef>> = Vec::new();
    for earlier in 0..bodies {
        let count = 1 + rng.below(2) as StepIx;
        let steps = random_steps(rng, count, earlier);
        blocks.push(linked(steps));
    }
    let mut steps = linked(random_steps(rng, count, bodies));
    let mut block = || (bodies > 0 && rng.chance(25)).then(|| 1 + rng.below(u64::from(bodies)) as BlockIx);
    let handlers = Handlers { on_failure: block(), on_cancel: block(), finally: block() };
    for step in &mut steps {
        step.compensate = block();
    }
    let seconds = if rng.chance(30) { 1 + rng.below(20) } else { 3_600 };
    let timeout = Duration::from_secs(seconds);
    let timeout = if rng.chance(50) { Definition::marked_as_default(timeout) } else { timeout };
    let outputs = if rng.chance(20) { vec![("x".into(), "inputs.x".into())] } else { vec![] };
    let definition = definition(number, Vec::new());
    Arc::new(Definition { steps, blocks, handlers, timeout, outputs, ..(*definition).clone() })
}

/// Generates random steps, which may refer to the blocks numbered 1 to `blocks`.
pub(super) fn random_steps(rng: &mut Rng, count: StepIx, blocks: BlockIx) -> Vec<StepDef> {
    let mut steps = Vec::new();
    for place in 0..count {
        let needs: Vec<StepIx> = (0..place).filter(|_| rng.chance(40)).take(6).collect();
        let kind = random_kind(rng, &needs, blocks);
        let mut step = step("s", &needs, kind);
        step.continue_on_error = rng.chance(15);
        step.timeout = Duration::from_millis(500 + rng.below(4_000));
        step.limit = rng.chance(40).then(|| Duration::from_millis(500 + rng.below(6_000)));
        step.queue_timeout = rng.chance(20).then(|| Duration::from_millis(500 + rng.below(5_000)));
        step.total_timeout = rng.chance(15).then(|| Duration::from_millis(1_000 + rng.below(8_000)));
        step.heartbeat_timeout = rng.chance(30).then(|| Duration::from_millis(500));
        step.retry = random_retry(rng);
        step.only_if = match rng.below(6) {
            0 => Some("inputs.x".into()),
            1 => Some("always()".into()),
            _ => None,
        };
        if matches!(step.kind, StepKind::Task { .. }) && rng.chance(15) {
            step.cache = Some(Cache { key: "k".into(), age_max: None });
        }
        if rng.chance(15) {
            step.outputs = vec![("x".into(), "output".into())];
        }
        steps.push(step);
    }
    steps
}

fn random_kind(rng: &mut Rng, needs: &[StepIx], blocks: BlockIx) -> StepKind {
    let templated = rng.chance(50);
    match rng.below(20) {
        0 => StepKind::Delay { duration: Duration::from_millis(rng.below(3_000)) },
        1 => StepKind::Condition {
            expression: "x".into(),
            on_false: match rng.below(3) {
                0 => OnFalse::Skip,
                1 => OnFalse::Fail,
                _ => OnFalse::Goto(needs.len() as StepIx + 2),
            },
        },
        2 if !needs.is_empty() => StepKind::Parallel { children: needs.to_vec() },
        3 => StepKind::Task { action: "a".into(), config: "{}".into(), templated: true },
        4 => StepKind::Until { expression: "x".into() },
        5 => StepKind::Signal { name: rng.pick(&["go", "stop"]).expect("the list is not empty").into() },
        6 => StepKind::Approval {
            request: "{}".into(),
            templated,
            approvers: if rng.chance(30) { vec!["amy".into()] } else { vec![] },
            on_timeout: rng
                .pick(&[OnTimeout::Reject, OnTimeout::Approve, OnTimeout::Fail])
                .expect("the list is not empty"),
        },
        7..=9 if blocks > 0 => StepKind::ForEach {
            items: "x".into(),
            block: 1 + rng.below(u64::from(blocks)) as BlockIx,
            item: "item".into(),
            index: "index".into(),
            key: rng.chance(30).then(|| "item".into()),
            parallel_max: 1 + rng.below(3) as u32,
            fail_fast: rng.chance(50),
        },
        10 => StepKind::Workflow {
            name: "other".into(),
            version: None,
            inputs: "{}".into(),
            detach: rng.chance(20),
        },
        11 => StepKind::State {
            writes: vec![("app.a".parse().expect("a legal key"), "1".into())],
            templated,
            reads: vec!["app.b".parse().expect("a legal key")],
            if_version: rng.chance(30).then(|| rng.below(3)),
            deletes: if rng.chance(30) { vec!["d".parse().expect("a legal key")] } else { vec![] },
            snapshot: rng.chance(10).then(|| "{}".into()),
        },
        12 => StepKind::Message { request: "{}".into(), templated },
        14 => StepKind::Event { kind: "user.*".into(), filter: None },
        13 => StepKind::Emit { kind: "user.event".into(), data: "{}".into(), templated },
        _ => does(if rng.chance(70) { "a" } else { "b" }),
    }
}

pub(super) fn random_evaluation(rng: &mut Rng, state: &State, id: RunId, point: EvalPoint) -> Evaluation {
    if rng.chance(10) {
        return Evaluation::Failed(Failure::new("EXPRESSION_FAILED", "unknown name"));
    }
    if point == EvalPoint::Outputs && state.runs.get(&id).is_some_and(|run| run.round().is_some()) {
        return Evaluation::Round { outputs: None, until: rng.chance(50) };
    }
    let EvalPoint::Step(place) = point else { return Evaluation::Outputs("{}".into()) };
    let decision = Decision { value: rng.chance(60), inputs: "{}".into() };
    let run = state.runs.get(&id).expect("outstanding work belongs to live runs");
    let definition = state.definitions.get(&run.definition).expect("a live run's definition is in memory");
    let step = &definition.block(run.block)[usize::from(place)];
    if run.is_handler() && run.error.is_some() && rng.chance(20) {
        return Evaluation::NeedFailed;
    }
    match &step.kind {
        _ if step.only_if.is_some() && rng.chance(40) => {
            Evaluation::Skip(Decision { value: false, ..decision })
        }
        StepKind::Condition { .. } => Evaluation::Condition(decision),
        StepKind::Task { .. } if step.cache.is_some() => {
            Evaluation::Cacheable { key: CacheKey([rng.below(20) as u8; 16]), config: None }
        }
        StepKind::ForEach { key, .. } => {
            let count = if rng.chance(2) { 130 } else { rng.below(6) };
            let item = |number: u64| {
                let value = format!("{number}");
                Item { key: key.is_some().then(|| value.as_str().into()), ..Item::new(value) }
            };
            Evaluation::Items((0..count).map(item).collect())
        }
        StepKind::Until { .. } => {
            Evaluation::Until(Timestamp(state.meta.now.0.saturating_sub(500) + rng.below(3_000)))
        }
        StepKind::State { writes, templated: true, .. } => {
            let found = Evaluation::Values(writes.iter().map(|_| Json::from("7")).collect());
            if state.rules() == Rules::V0 || rng.chance(50) {
                return found;
            }
            let record = state.keys.iter().next();
            let versions = record.map(|(key, record)| (key.clone(), record.version - rng.below(2)));
            Evaluation::OfState { found: Box::new(found), versions: versions.into_iter().collect() }
        }
        StepKind::Workflow { .. } => random_call(rng, state, run),
        StepKind::Block(block) => {
            let group = block.concurrency.as_ref().map(|_| random_group(rng));
            Evaluation::Block(Box::new(BlockStart { group, ..BlockStart::default() }))
        }
        StepKind::Stop(stop) => Evaluation::Stop { outputs: stop.outputs.clone(), reason: None },
        StepKind::Task { .. }
        | StepKind::Parallel { .. }
        | StepKind::Delay { .. }
        | StepKind::Signal { .. }
        | StepKind::Event { .. }
        | StepKind::Approval { .. }
        | StepKind::State { .. }
        | StepKind::Message { .. }
        | StepKind::Emit { .. } => Evaluation::Proceed { config: None },
    }
}

/// Generates the child run for a `workflow` step. The child sometimes reuses results, as it would in a retry.
fn random_call(rng: &mut Rng, state: &State, run: &Run) -> Evaluation {
    let number = u128::from(rng.below(30)) << 64 | u128::from(rng.below(1_000));
    let definition = random_definition_of(rng, number, 2);
    // Only children of top-level runs join this group, so a child is never queued behind its own parent.
    let group = (run.parent.is_none() && rng.chance(40)).then(|| Group {
        name: "child".into(),
        limit: 1,
        on_conflict: OnConflict::Queue,
    });
    let is_task = |step: &StepDef| matches!(step.kind, StepKind::Task { .. });
    let task = (0..).zip(&definition.steps).find(|(_, step)| is_task(step)).map(|(place, _)| place);
    let start = ChildStart {
        workflow: WorkflowRef { name: "other".parse().expect("a legal name"), version: 1 },
        definition: definition.id,
        body: Some(definition),
        inputs: "{}".into(),
        labels: Labels::new(),
        group,
    };
    let Some(task) = task.filter(|_| state.rules() >= Rules::V2 && rng.chance(30)) else {
        return Evaluation::Child(Box::new(start));
    };
    let done = Step { status: StepStatus::Completed, output: Some("1".into()), ..Step::pending() };
    let (earlier, carried) = (run_id(7), vec![(task, done)]);
    Evaluation::ContinuedChild(Box::new(ContinuedChild { start, earlier, carried, kept: vec![] }))
}

/// Generates a signal, an event or an approval decision.
pub(super) fn random_outside(rng: &mut Rng, state: &State, run: RunId) -> Command {
    let by = rng.pick(&["amy", "bob"]).expect("the list is not empty").into();
    let approvals: Vec<(RunId, StepIx)> = state.approvals((run_id(0), 0), 1_000);
    let awaited = state.following().awaited;
    if let Some(AwaitedEvent { run, step, .. }) = rng.pick(&awaited).filter(|_| rng.chance(40)) {
        let failed = || Failure::new("EXPRESSION_FAILED", "unknown name");
        let event = if rng.chance(90) { Ok("{}".into()) } else { Err(failed()) };
        return Command::DeliverEvent { run, step, seq: state.meta.seq.saturating_sub(rng.below(20)), event };
    }
    match rng.pick(&approvals) {
        Some((run, step)) if rng.chance(60) => Command::DecideApproval {
            run,
            step,
            approved: rng.chance(70),
            by,
            comment: rng.chance(50).then(|| "because".into()),
            output: "{\"approved\":true}".into(),
        },
        _ => Command::SignalRun {
            run,
            name: rng.pick(&["go", "stop"]).expect("the list is not empty").into(),
            data: "{}".into(),
        },
    }
}

/// Returns the signal, event or approval that unblocks the first waiting step.
pub(super) fn awaited_from_outside(state: &State) -> Option<Command> {
    state.runs.iter().find_map(|(id, run)| {
        (0..).zip(&run.steps).find_map(|(place, step)| {
            let work = step.work.as_deref().filter(|_| step.status == StepStatus::Waiting)?;
            match work {
                Work::Signal(name) => {
                    Some(Command::SignalRun { run: *id, name: name.clone(), data: "{}".into() })
                }
                Work::Approval(_) => Some(Command::DecideApproval {
                    run: *id,
                    step: place,
                    approved: true,
                    by: "amy".into(),
                    comment: None,
                    output: "{}".into(),
                }),
                Work::Event(wait) if wait.since < state.meta.seq => {
                    let (seq, event) = (state.meta.seq, Ok("{}".into()));
                    Some(Command::DeliverEvent { run: *id, step: place, seq, event })
                }
                Work::Event(_) | Work::Message(_) | Work::Child(_) | Work::ForEach(_) | Work::Block(_) => {
                    None
                }
            }
        })
    })
}
