//! Steps that wait for an event, and the leader's progress through the events.

use crate::tests::*;

fn awaits() -> StepKind {
    StepKind::Event { kind: "eval.*".into(), filter: None }
}

fn give(run: u128, step: StepIx, seq: u64, event: Result<Json, Failure>) -> Command {
    Command::DeliverEvent { run: run_id(run), step, seq, event }
}

impl Cluster {
    /// Records an event and returns its number.
    fn happens(&mut self) -> u64 {
        self.ok(Command::SetState {
            key: "a".parse().unwrap(),
            value: Some("1".into()),
            expect: Expect::Any,
        });
        self.state.meta.seq
    }
}

#[test]
fn an_event_ends_only_waits_that_began_before_it() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 1, vec![]);
    let before = cluster.happens();
    cluster.start_run(1, vec![step("wait", &[], awaits()), step("work", &[0], does("a"))]);
    assert_eq!((cluster.steps(1), cluster.run(1).shown_status()), (vec!["waiting", "pending"], "waiting"));
    let [awaited] = cluster.state.following().awaited.try_into().expect("one step waits");
    assert_eq!((awaited.run, awaited.step, &*awaited.wait.kind), (run_id(1), 0, "eval.*"));
    let facts = cluster.state.journal.events.iter();
    let says = |fact: &&Arc<Recorded>| matches!(fact.event, Event::EventAwaited { .. });
    let said = { facts }.find(says).map(|fact| fact.seq);
    assert_eq!(Some(awaited.wait.since), said, "the wait begins at the `EventAwaited` event");
    let none = |step| Rejection::EventNotAwaited { run: run_id(1), step };
    let since = awaited.wait.since;
    for (step, seq) in [(0, before), (0, since), (0, cluster.state.meta.seq + 1), (1, since), (9, since)] {
        assert_eq!(cluster.refused(give(1, step, seq, Ok("1".into()))), none(step), "{step}, {seq}");
    }
    let seq = cluster.happens();
    cluster.ok(give(1, 0, seq, Ok("{\"seq\":7}".into())));
    assert_eq!(cluster.run(1).steps[0].output, Some("{\"seq\":7}".into()));
    assert_eq!(cluster.steps(1), ["completed", "running"]);
    assert!(cluster.state.following().awaited.is_empty());
    assert_eq!(cluster.refused(give(1, 0, seq, Ok("1".into()))), none(0), "once");
    assert_eq!(cluster.refused(give(2, 0, seq, Ok("1".into()))), Rejection::RunNotLive { run: run_id(2) });
}

#[test]
fn an_event_that_does_not_come_in_time_ends_the_step() {
    let mut cluster = Cluster::new();
    let mut waits = step("wait", &[], awaits());
    waits.limit = Some(Duration::from_secs(3));
    cluster.start_run(1, vec![waits]);
    cluster.pass(Duration::from_millis(2_999));
    assert_eq!(cluster.steps(1), ["waiting"]);
    cluster.pass(Duration::from_millis(1));
    let error = cluster.run(1).error.clone().expect("the run has failed");
    assert_eq!((&*error.code, &*error.message), ("EVENT_TIMEOUT", "no event `eval.*` came in time"));
    assert_eq!(cluster.steps(1), ["timed_out"]);
}

#[test]
fn a_broken_event_filter_fails_the_step() {
    let mut cluster = Cluster::new();
    for run in [1, 2] {
        cluster.start_run(run, vec![step("wait", &[], awaits())]);
    }
    let seq = cluster.happens();
    cluster.ok(give(1, 0, seq, Err(Failure::new("EXPRESSION_FAILED", "unknown name"))));
    assert_eq!(cluster.run(1).error.as_ref().map(|error| &*error.code), Some("EXPRESSION_FAILED"));
    cluster.ok(Command::CancelRun { run: run_id(2), reason: "enough".into() });
    assert_eq!(cluster.steps(2), ["cancelled"]);
    assert!(cluster.state.following().awaited.is_empty());
}

fn skipped(seq: u64) -> SkippedStarts {
    let (workflow, trigger) = ("flow".parse().unwrap(), "event-1".into());
    SkippedStarts {
        workflow,
        trigger,
        seq,
        count: 2,
        cause: SkippedStartCause::GroupBusy,
        detail: "full".into(),
    }
}

#[test]
fn the_event_cursor_only_moves_forward() {
    let mut cluster = Cluster::new();
    let (seq, rev) = (cluster.happens(), cluster.rev);
    let follow = |seq, rev, skipped: Vec<SkippedStarts>| Command::FollowEvents {
        upto: EventCursor { seq, rev },
        skipped,
    };
    let too_far = cluster.refused(follow(seq + 1, rev, vec![]));
    assert!(matches!(too_far, Rejection::Invalid(_)), "{too_far}");
    cluster.ok(follow(seq, rev, vec![]));
    assert_eq!(cluster.state.meta.followed, EventCursor { seq, rev });
    assert_eq!(cluster.state.meta.seq, seq, "storing the position is not an event");
    let (next, rev) = (cluster.happens(), cluster.rev);
    cluster.ok(follow(next, rev, vec![skipped(next)]));
    cluster.ok(follow(next, rev, vec![skipped(next)]));
    cluster.ok(follow(seq, 1, vec![skipped(seq)]));
    assert_eq!(cluster.state.meta.followed, EventCursor { seq: next, rev });
    let told = cluster.state.journal.events.iter().filter(|recorded| {
        matches!(&recorded.event, Event::Workflow(WorkflowEvent::StartsSkipped(told)) if *told == skipped(next))
    });
    assert_eq!((told.count(), cluster.state.meta.seq), (1, next + 1));
}

/// Starts run 1 with a plain wait, followed by a wait with `since: run`.
fn start_two_waits(cluster: &mut Cluster) {
    let mut steps = vec![step("plain", &[], awaits()), step("since", &[0], awaits())];
    steps[1].options.since_run = true;
    let mut waits = definition(1, steps);
    Arc::make_mut(&mut waits).options.uses_pipeline_forms = true;
    cluster.ok(create_run(1, &waits));
}

#[test]
fn a_run_takes_each_event_since_its_creation_once() {
    let mut cluster = Cluster::new();
    let before = cluster.happens();
    start_two_waits(&mut cluster);
    let (first, second) = (cluster.happens(), cluster.happens());
    cluster.ok(give(1, 0, second, Ok("1".into())));
    for seq in [before, second] {
        let refused = cluster.refused(give(1, 1, seq, Ok("1".into())));
        assert_eq!(refused, Rejection::EventNotAwaited { run: run_id(1), step: 1 });
    }
    cluster.ok(give(1, 1, first, Ok("1".into())));
    assert_eq!(cluster.steps(1), ["completed", "completed"]);
}

#[test]
fn a_full_inbox_fails_only_waits_for_earlier_events() {
    let mut cluster = Cluster::new();
    start_two_waits(&mut cluster);
    cluster.state.runs.update(&run_id(1), |run| {
        run.inbox.as_mut().expect("the run has an inbox").taken =
            vec![(0, Arc::default()); EventInbox::TAKEN_MAX];
    });
    for step in [0, 1] {
        let seq = cluster.happens();
        cluster.ok(give(1, step, seq, Ok("1".into())));
    }
    assert_eq!(cluster.steps(1), ["completed", "failed"]);
}
