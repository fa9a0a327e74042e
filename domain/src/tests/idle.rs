//! Tests of suspended runs. Such a run releases its run slot, and the suspension does not count towards the
//! default time limit.

use crate::tests::{calls::calls, *};

const HOUR: Duration = Duration::from_secs(3_600);
const WEEKEND: Duration = Duration::from_secs(3 * 86_400);

fn approval() -> StepKind {
    let request = "{}".into();
    StepKind::Approval { request, templated: false, approvers: vec![], on_timeout: OnTimeout::Reject }
}

/// An approval, followed by a task.
fn approved_work() -> Vec<StepDef> {
    vec![step("ask", &[], approval()), StepDef { timeout: WEEKEND, ..step("work", &[0], does("a")) }]
}

fn without_timeout(id: u128, steps: Vec<StepDef>) -> Arc<Definition> {
    let timeout = Definition::marked_as_default(HOUR);
    Arc::new(Definition { timeout, ..(*definition(id, steps)).clone() })
}

impl Cluster {
    fn approve(&mut self, run: RunId, step: StepIx) {
        let (by, output) = ("amy".into(), "{}".into());
        self.ok(Command::DecideApproval { run, step, approved: true, by, comment: None, output });
    }

    /// Returns the numbers of executing, queued and suspended runs.
    fn run_counts(&self) -> (usize, usize, usize) {
        let counts = self.state.counts();
        (counts.runs_active - counts.runs_waiting, counts.runs_queued, counts.runs_waiting)
    }

    fn shown(&self, id: u128) -> &'static str {
        self.run(id).shown_status()
    }
}

#[test]
fn open_approvals_do_not_stop_other_runs() {
    let run_counts = |rules| {
        let mut cluster = Cluster::under(rules);
        cluster.connect(ANN, 10, vec![]);
        for id in 1..=50 {
            cluster.start_run(id, approved_work());
        }
        cluster.start_run(51, vec![step("work", &[], does("a"))]);
        (cluster.shown(51), cluster.run_counts())
    };
    assert_eq!(run_counts(Rules::V1), ("running", (1, 0, 50)));
    assert_eq!(run_counts(Rules::V0), ("queued", (10, 41, 0)));
}

#[test]
fn woken_runs_continue_in_order_and_before_new_runs() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.runs_active_max = 2);
    cluster.connect(ANN, 10, vec![]);
    for id in 1..=5 {
        cluster.start_run(id, approved_work());
    }
    cluster.pass(Duration::from_millis(1));
    cluster.start_run(6, vec![step("work", &[], does("a"))]);
    cluster.start_run(7, vec![step("work", &[], does("a"))]);
    cluster.start_run(8, vec![step("work", &[], does("a"))]);
    for id in 1..=5 {
        cluster.approve(run_id(id), 0);
    }
    assert_eq!(cluster.run_counts(), (2, 6, 0));
    assert_eq!(
        [1, 5, 6, 7, 8].map(|id| cluster.shown(id)),
        ["queued", "queued", "running", "running", "queued"]
    );
    cluster.complete(step_task(6, 0), "1");
    assert_eq!((cluster.shown(1), cluster.steps(1)), ("running", vec!["completed", "running"]));
    assert_eq!(cluster.shown(8), "queued", "runs that were active before come first");
    for id in [7, 1, 2, 3, 4, 5] {
        let task = if id == 7 { step_task(7, 0) } else { step_task(id, 1) };
        cluster.complete(task, "1");
        assert!(cluster.run_counts().0 <= 2);
    }
    cluster.complete(step_task(8, 0), "1");
    assert!(cluster.state.runs.is_empty());
}

#[test]
fn a_run_that_waits_holds_its_concurrency_group() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let definition = definition(9, approved_work());
    for id in [1, 2] {
        let group = Some(Group { name: "prod".into(), limit: 1, on_conflict: OnConflict::Queue });
        let body = Some(definition.clone());
        let create = CreateRun { body, group, ..CreateRun::new(run_id(id), definition.id) };
        cluster.ok(Command::CreateRun(Box::new(create)));
    }
    assert_eq!((cluster.shown(1), cluster.shown(2)), ("waiting", "queued"));
    assert_eq!(cluster.state.holders(&run_id(2)), [run_id(1)]);
    cluster.approve(run_id(1), 0);
    assert_eq!((cluster.shown(1), cluster.shown(2)), ("running", "queued"));
    cluster.complete(step_task(1, 1), "1");
    assert_eq!(cluster.shown(2), "waiting", "the run waits for its approval");
}

#[test]
fn a_run_keeps_its_slot_while_any_step_is_running() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.runs_active_max = 1);
    cluster.connect(ANN, 10, vec![]);
    let steps =
        vec![step("ask", &[], approval()), step("build", &[], does("a")), step("test", &[1], does("a"))];
    cluster.start_run(1, steps);
    cluster.start_run(2, vec![step("work", &[], does("a"))]);
    assert_eq!((cluster.shown(1), cluster.shown(2)), ("running", "queued"));
    cluster.complete(step_task(1, 1), "1");
    assert_eq!((cluster.shown(1), cluster.shown(2)), ("running", "queued"), "the next step starts at once");
    cluster.complete(step_task(1, 2), "1");
    assert_eq!((cluster.shown(1), cluster.shown(2)), ("waiting", "running"));
    cluster.approve(run_id(1), 0);
    assert_eq!(cluster.run(1).status, RunStatus::Completed, "a run needs no slot to end");
}

#[test]
fn a_run_is_suspended_while_its_children_wait() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.runs_active_max = 1);
    cluster.connect(ANN, 10, vec![]);
    let whole = definition(6, vec![step("each", &[], each("x", 2, true))]);
    let whole = Definition { blocks: vec![linked(approved_work())], ..(*whole).clone() };
    cluster.start(1, whole);
    cluster.evaluated(1, 0, Evaluation::Items((0..3).map(|item| Item::new(format!("{item}"))).collect()));
    let (whole, start) = calls(false, None);
    let Evaluation::Child(start) = start else { unreachable!("the call starts a child") };
    let other = definition(8, approved_work());
    cluster.start(2, whole);
    cluster.evaluated(2, 0, Evaluation::Child(Box::new(ChildStart { body: Some(other), ..*start })));
    assert_eq!((cluster.shown(1), cluster.shown(2), cluster.run_counts()), ("waiting", "waiting", (0, 0, 2)));

    let child = cluster.children(2)[0];
    cluster.approve(child, 0);
    assert_eq!((cluster.shown(2), cluster.run_counts()), ("running", (1, 0, 1)));
    let items = cluster.children(1);
    cluster.approve(items[0], 0);
    assert_eq!(cluster.shown(1), "queued", "the other run uses the only slot");
    assert_eq!(cluster.state.runs.get(&items[0]).map(|run| run.steps[1].status), Some(StepStatus::Pending));
    cluster.complete(TaskId::Step(child, 1), "1");
    cluster.complete(step_task(2, 1), "1");
    assert_eq!((cluster.shown(1), cluster.run_counts()), ("running", (1, 0, 0)));
    cluster.complete(TaskId::Step(items[0], 1), "1");
    assert_eq!(cluster.children(1).len(), 2, "the next item asks for its approval");
    assert_eq!((cluster.shown(1), cluster.run_counts()), ("waiting", (0, 0, 1)));
}

#[test]
fn callers_that_wait_for_a_busy_group_hold_no_run_slot() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.runs_active_max = 2);
    cluster.connect(ANN, 10, vec![]);
    let group = Group { name: "prod".into(), limit: 1, on_conflict: OnConflict::Queue };
    for id in 1..=4 {
        let (whole, start) = calls(false, Some(group.clone()));
        let Evaluation::Child(start) = start else { unreachable!("the call starts a child") };
        let body = Some(definition(8, approved_work()));
        cluster.start(id, whole);
        cluster.evaluated(id, 0, Evaluation::Child(Box::new(ChildStart { body, ..*start })));
    }
    assert_eq!(cluster.run_counts(), (0, 0, 4), "three deployments wait behind the unapproved first");
    let first = cluster.children(1)[0];
    cluster.approve(first, 0);
    cluster.complete(TaskId::Step(first, 1), "1");
    assert_eq!(cluster.steps(1), ["completed", "running"]);
    assert_eq!(cluster.state.approvals((run_id(0), 0), 9).len(), 1, "the next deployment asks");
}

#[test]
fn a_timeout_resolves_a_deadlock_of_concurrency_groups() {
    let mut cluster = Cluster::under(Rules::V4);
    cluster.connect(ANN, 10, vec![]);
    for (id, own, other) in [(1, "one", "two"), (2, "two", "one")] {
        let group = |name: &str| Some(Group { name: name.into(), limit: 1, on_conflict: OnConflict::Queue });
        let (whole, start) = calls(false, group(other));
        let Evaluation::Child(start) = start else { unreachable!("the call starts a child") };
        let whole = Arc::new(Definition { timeout: Definition::marked_as_default(HOUR), ..whole });
        let workflow = start.workflow.clone();
        if id == 1 {
            cluster.ok(crate::tests::workflows::applied("other", 1));
        }
        let create = CreateRun {
            body: Some(whole.clone()),
            group: group(own),
            origin: Origin { workflow: Some(workflow), ..Origin::default() },
            ..CreateRun::new(run_id(id), whole.id)
        };
        cluster.ok(Command::CreateRun(Box::new(create)));
        if id == 2 {
            cluster.evaluated(1, 0, calls(false, group("two")).1);
            cluster.evaluated(2, 0, Evaluation::Child(start));
        }
    }
    assert_eq!(cluster.run_counts(), (0, 0, 2), "the runs wait for each other");
    cluster.pass(HOUR);
    assert_eq!([1, 2].map(|id| cluster.shown(id)), ["timed_out", "running"], "the other run continues");
}

#[test]
fn a_paused_run_releases_its_slot_and_queues_on_resume() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.runs_active_max = 1);
    cluster.connect(ANN, 10, vec![]);
    let two = || vec![step("one", &[], does("a")), step("two", &[0], does("a"))];
    cluster.start_run(1, two());
    cluster.start_run(2, two());
    cluster.ok(Command::PauseRun { run: run_id(1) });
    assert_eq!((cluster.shown(1), cluster.shown(2)), ("paused", "running"));
    cluster.complete(step_task(1, 0), "1");
    let answer = cluster.ok(Command::ResumeRun { run: run_id(1) });
    assert_eq!(answer, Answer::Run { id: run_id(1), status: RunStatus::Woken });
    assert_eq!((cluster.shown(1), cluster.steps(1)), ("queued", vec!["completed", "pending"]));
    cluster.ok(Command::PauseRun { run: run_id(2) });
    assert_eq!((cluster.shown(1), cluster.steps(1)), ("running", vec!["completed", "running"]));

    let mut older = Cluster::under(Rules::V0);
    older.configure(|config| config.runs_active_max = 1);
    older.start_run(1, two());
    older.start_run(2, two());
    older.ok(Command::PauseRun { run: run_id(1) });
    assert_eq!(older.shown(2), "queued");
}

#[test]
fn a_run_that_waits_can_be_paused_and_cancelled_like_any_other() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    for id in [1, 2] {
        cluster.start_run(id, approved_work());
        cluster.ok(Command::PauseRun { run: run_id(id) });
        cluster.approve(run_id(id), 0);
    }
    assert_eq!((cluster.shown(1), cluster.steps(1)), ("paused", vec!["completed", "pending"]));
    cluster.ok(Command::ResumeRun { run: run_id(1) });
    assert_eq!((cluster.shown(1), cluster.steps(1)), ("running", vec!["completed", "running"]));
    cluster.ok(Command::CancelRun { run: run_id(2), reason: "enough".into() });
    cluster.start_run(3, approved_work());
    cluster.ok(Command::CancelRun { run: run_id(3), reason: "enough".into() });
    cluster.start_run(4, approved_work());
    cluster.ok(Command::TerminateRun { run: run_id(4), reason: "enough".into() });
    assert_eq!([2, 3, 4].map(|id| cluster.shown(id)), ["cancelled"; 3]);
}

#[test]
fn waiting_does_not_count_towards_the_default_time_limit() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    cluster.ok(create_run(1, &without_timeout(1, approved_work())));
    cluster.pass(WEEKEND);
    cluster.approve(run_id(1), 0);
    cluster.pass(HOUR - Duration::from_millis(1));
    assert_eq!(cluster.steps(1), ["completed", "running"]);
    cluster.pass(Duration::from_millis(1));
    assert!(cluster.run(1).timing_out, "the limit is one hour of execution");

    for (rules, definition) in
        [(Rules::V0, without_timeout(1, approved_work())), (Rules::V1, definition(1, approved_work()))]
    {
        let mut cluster = Cluster::under(rules);
        cluster.ok(create_run(1, &definition));
        cluster.pass(HOUR);
        assert_eq!(cluster.run(1).status, RunStatus::TimedOut, "an explicit time limit includes waiting");
    }
}

#[test]
fn work_before_and_after_a_wait_counts_together() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    let steps = vec![
        step("build", &[], StepKind::Task { action: "a".into(), config: "{}".into(), templated: false }),
        step("ask", &[0], approval()),
        step("deploy", &[1], does("a")),
    ];
    let steps = steps.into_iter().map(|step| StepDef { timeout: WEEKEND, ..step }).collect();
    cluster.ok(create_run(1, &without_timeout(1, steps)));
    cluster.pass(HOUR / 2);
    cluster.complete(step_task(1, 0), "1");
    cluster.pass(WEEKEND);
    cluster.approve(run_id(1), 1);
    cluster.pass(HOUR / 2 - Duration::from_millis(1));
    assert!(!cluster.run(1).timing_out);
    cluster.pass(Duration::from_millis(1));
    assert!(cluster.run(1).timing_out);
}

#[test]
fn a_pause_does_not_count_towards_the_run_timeout() {
    for definition in [definition(1, approved_work()), without_timeout(1, approved_work())] {
        let mut cluster = Cluster::new();
        cluster.ok(create_run(1, &definition));
        cluster.ok(Command::PauseRun { run: run_id(1) });
        cluster.pass(WEEKEND);
        assert_eq!(cluster.shown(1), "paused");
        cluster.ok(Command::ResumeRun { run: run_id(1) });
        assert_eq!(cluster.shown(1), "waiting");
    }
    let mut cluster = Cluster::under(Rules::V0);
    cluster.ok(create_run(1, &definition(1, approved_work())));
    cluster.ok(Command::PauseRun { run: run_id(1) });
    cluster.pass(HOUR);
    assert_eq!(cluster.run(1).status, RunStatus::TimedOut);
}

#[test]
fn upgrading_the_rules_frees_the_slots_of_waiting_runs() {
    let mut cluster = Cluster::under(Rules::V0);
    cluster.connect(ANN, 10, vec![]);
    for id in 1..=10 {
        cluster.ok(create_run(id, &without_timeout(1, approved_work())));
    }
    cluster.start_run(11, vec![step("work", &[], does("a"))]);
    cluster.ok(Command::PauseRun { run: run_id(10) });
    assert_eq!((cluster.shown(11), cluster.run_counts()), ("queued", (10, 1, 0)));
    cluster.ok(Command::RaiseRules { to: Rules::V1 });
    assert_eq!((cluster.shown(11), cluster.run_counts()), ("running", (1, 0, 10)));
    cluster.pass(WEEKEND);
    assert_eq!((cluster.shown(1), cluster.shown(10)), ("waiting", "paused"));
}

#[test]
fn enabling_parallel_execution_wakes_a_waiting_run() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 10, vec![]);
    cluster.configure(|config| config.switches.parallel_steps = false);
    cluster.start_run(1, vec![step("ask", &[], approval()), step("work", &[], does("a"))]);
    assert_eq!((cluster.shown(1), cluster.steps(1)), ("waiting", vec!["waiting", "pending"]));
    cluster.configure(|config| config.switches.parallel_steps = true);
    assert_eq!((cluster.shown(1), cluster.steps(1)), ("running", vec!["waiting", "running"]));
}

#[test]
fn searches_skip_a_run_while_it_waits_for_input() {
    let mut cluster = Cluster::new();
    cluster.start_run(1, approved_work());
    assert_eq!(cluster.state.indexes.subsets, Default::default());
    cluster.approve(run_id(1), 0);
    assert!(cluster.state.indexes.subsets.awake.contains(&run_id(1)));
}

#[test]
fn stuck_work_is_found_once_on_every_page() {
    let mut cluster = Cluster::new();
    cluster.start_run(1, vec![step("work", &[], does("a"))]);
    let run = cluster.run(1).clone();
    let mut state = cluster.state;
    let task = state.tasks.get(&TaskId::Step(run.id, 0)).expect("the step has a task").clone();
    for number in 100..400 {
        let (id, orphan) = (run_id(number), TaskId::Step(run_id(number + 1_000), 0));
        state.runs.restore(id, Run { id, ..run.clone() });
        state.tasks.restore(orphan, Task { id: orphan, ..task.clone() });
    }
    state.restore_indexes();
    assert!(!StuckSearch::default().advance(&state).advance(&state).is_done());
    let report = StuckSearch::complete(&state).new_report(&state, &[]).expect("the findings are new");
    assert_eq!((state.stuck().len(), report.len()), (600, 600));
}
