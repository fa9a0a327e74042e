//! The journals of functions: writes, waits, calls, cancelling, retries and deletion.

use crate::tests::{questions::shown, *};

const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(24 * 3_600);

pub(super) type New = (EntryKind, NewEntry);

pub(super) fn done(value: &str) -> New {
    (EntryKind::Step, NewEntry::Known(EntryState::Completed(value.into())))
}

pub(super) fn sleep(duration: Duration) -> New {
    (EntryKind::Sleep, NewEntry::Sleep(duration))
}

pub(super) fn signal(name: &str, timeout: Option<Duration>) -> New {
    (EntryKind::Signal, NewEntry::Signal { name: name.into(), timeout })
}

pub(super) fn call(name: &str) -> New {
    (EntryKind::Call, NewEntry::Call { name: name.into(), input: "{}".into() })
}

pub(super) fn ask(timeout: Duration) -> New {
    let request = r#"{"prompt":"Which?"}"#.into();
    (EntryKind::Ask, NewEntry::Ask { request, approvers: Vec::new(), self_approval: true, timeout })
}

pub(super) fn begun() -> New {
    (EntryKind::Step, NewEntry::Known(EntryState::Started))
}

pub(super) fn restart() -> New {
    (EntryKind::Restart, NewEntry::Known(EntryState::Completed("{}".into())))
}

/// A write of a worker that has read the whole journal.
pub(super) fn writing(state: &State, task: TaskId, entries: Vec<New>, dropped: &[u32]) -> WriteJournal {
    let token =
        state.tasks.get(&task).and_then(|task| task.assignment.as_ref()).expect("an attempt runs").token;
    let after = state.journal_of(task).map_or(0, |journal| journal.length);
    let name = |kind| EntryName { key: "key".into(), kind, digest: "".into(), begun_after: after };
    let entries = entries.into_iter().map(|(kind, entry)| (name(kind), entry)).collect();
    WriteJournal { task, token, after, entries, dropped: dropped.to_vec() }
}

pub(super) fn command(write: WriteJournal) -> Command {
    Command::Journal(Box::new(JournalCommand::Write(write)))
}

/// A function with the action `a`, which may call `work` with the action `b`.
pub(super) fn function(id: u128, cancel_grace: Option<Duration>) -> Arc<Definition> {
    let mut main = step("main", &[], does("a"));
    (main.options.calls, main.options.cancel_grace) = (vec![("work".into(), 1)], cancel_grace);
    let mut definition = Definition::clone(&definition(id, vec![main]));
    definition.blocks = vec![vec![step("work", &[], does("b"))]];
    definition.options.has_default_timeout = Some(true);
    Arc::new(definition)
}

/// One slot for runs, and one for tasks.
fn started(cancel_grace: Option<Duration>) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.runs_active_max = 1);
    cluster.connect(ANN, 1, vec![]);
    cluster.ok(create_run(1, &function(1, cancel_grace)));
    cluster
}

impl Cluster {
    fn write(&mut self, run: u128, entries: Vec<New>, dropped: &[u32]) {
        self.ok(command(writing(&self.state, step_task(run, 0), entries, dropped)));
    }

    fn park(&mut self, seen: u32) {
        self.report(step_task(1, 0), AttemptResult::Parked { seen }, None);
    }

    fn signal(&mut self, name: &str, data: &str) {
        self.ok(Command::SignalRun { run: run_id(1), name: name.into(), data: data.into() });
    }

    fn journal(&self, run: u128) -> &TaskJournal {
        self.run(run).steps[0].journal.as_ref().expect("the step has a journal")
    }

    /// The value of each entry, or else its state.
    fn entries(&self, run: u128) -> Vec<alloc::string::String> {
        let shown = |key| match self.state.journal_entries.latest(&key).map(|entry| &entry.state) {
            Some(EntryState::Completed(value)) => value.as_str().to_string(),
            Some(EntryState::Failed(failure)) => failure.code.to_string(),
            Some(EntryState::Waiting(_)) => "waiting".to_string(),
            Some(EntryState::Cancelled(_)) => "cancelled".to_string(),
            other => format!("{other:?}"),
        };
        self.journal(run).keys_after(0).map(shown).collect()
    }

    fn function_task(&self) -> &Task {
        self.state.tasks.get(&step_task(1, 0)).expect("the task is live")
    }

    fn called_task(&self, place: usize) -> TaskId {
        TaskId::Step(self.journal(1).children(0).nth(place).expect("the call has started").0, 0)
    }

    fn step_message(&self) -> &str {
        &self.run(1).steps[0].error.as_ref().expect("the step has ended without success").message
    }

    fn cancel_function(&mut self) {
        self.ok(Command::CancelRun { run: run_id(1), reason: "enough".into() });
    }

    /// Retries the ended run 1 as this run.
    fn retry_as(&mut self, id: u128) {
        let earlier = self.run(1);
        let journal = Some(Box::new(self.journal(1).continued()));
        self.ok(Command::CreateRun(Box::new(CreateRun {
            earlier: Some(Earlier { run: earlier.id, how: Repeat::Retry }),
            carried: vec![(0, Step { journal, ..Step::pending() })],
            mailbox: earlier.mailbox_for_retry(),
            ..CreateRun::new(run_id(id), earlier.definition)
        })));
    }

    fn release(&mut self, run: u128) -> Outcome {
        let spans = self.journal(run).spans.iter().map(|span| (run_id(run), *span)).collect();
        self.propose(Command::Journal(Box::new(JournalCommand::Release(spans))))
    }
}

#[test]
fn a_repeated_or_delayed_write_adds_nothing() {
    let mut cluster = started(None);
    let first = command(writing(&cluster.state, step_task(1, 0), vec![done("1"), done("2")], &[]));
    cluster.ok(first.clone());
    cluster.ok(first.clone());
    cluster.write(1, vec![done("3")], &[]);
    cluster.ok(first);
    assert_eq!(cluster.entries(1), ["1", "2", "3"]);
}

#[test]
fn a_lost_attempt_cannot_write() {
    let mut cluster = started(None);
    let late = command(writing(&cluster.state, step_task(1, 0), vec![done("1")], &[]));
    cluster.connect(ANN, 1, vec![]);
    assert!(matches!(cluster.refused(late), Rejection::StaleAttempt { .. }));
}

#[test]
fn a_function_that_makes_progress_outlasts_its_time_limits_and_any_number_of_workers() {
    let mut cluster = started(None);
    for _ in 0..40 {
        cluster.pass(4 * MINUTE);
        cluster.write(1, vec![done("1")], &[]);
        cluster.pass(4 * MINUTE);
        cluster.write(1, vec![done("1")], &[]);
        cluster.connect(ANN, 1, vec![]);
    }
    assert_eq!((cluster.run(1).status, cluster.function_task().failures), (RunStatus::Running, 0));
}

#[test]
fn a_sleeping_function_holds_no_slot_and_continues_its_attempt() {
    let mut cluster = started(None);
    cluster.write(1, vec![sleep(90 * DAY)], &[]);
    cluster.park(1);
    assert_eq!(cluster.run(1).status, RunStatus::Waiting);
    cluster.start_run(2, vec![step("other", &[], does("a"))]);
    cluster.complete(step_task(2, 0), "1");
    cluster.pass(90 * DAY - MINUTE);
    assert!(cluster.function_task().awaits_entry());
    cluster.pass(MINUTE);
    let task = cluster.function_task();
    let deadline = task.assignment.as_ref().map(|assignment| assignment.deadline);
    assert_eq!((task.attempts, deadline), (1, Some(cluster.clock + task.timeout)));
    assert_eq!(cluster.entries(1), ["waiting", "null"]);
}

#[test]
fn a_signal_that_arrives_while_the_task_parks_wakes_it() {
    let mut cluster = started(None);
    cluster.write(1, vec![signal("paid", None)], &[]);
    cluster.signal("paid", "7");
    cluster.park(1);
    assert_eq!(
        (cluster.function_task().status, cluster.entries(1).pop()),
        (TaskStatus::Running, Some("7".into()))
    );
    cluster.park(1);
    assert_eq!(cluster.steps(1), ["failed"], "a worker that reads nothing cannot park for ever");
}

#[test]
fn a_task_cannot_park_without_a_wait() {
    let mut cluster = started(None);
    cluster.write(1, vec![done("1")], &[]);
    cluster.park(1);
    assert_eq!(cluster.steps(1), ["failed"]);
}

#[test]
fn the_loser_of_a_race_gives_its_signal_back() {
    let mut cluster = started(None);
    [("remove", "1"), ("add", "2"), ("add", "3")].iter().for_each(|(name, data)| cluster.signal(name, data));
    cluster.write(1, vec![signal("add", None), signal("remove", None)], &[]);
    assert_eq!(cluster.entries(1)[2..], ["1", "2"], "the oldest signal comes first");
    cluster.write(1, vec![done("1"), signal("add", None)], &[1]);
    cluster.write(1, vec![done("1"), signal("add", Some(MINUTE)), signal("add", Some(MINUTE))], &[1]);
    cluster.pass(MINUTE);
    let values = Vec::from_iter(cluster.entries(1).into_iter().skip(4).filter(|entry| entry != "waiting"));
    assert_eq!(values, ["1", "2", "1", "3", "Some(TimedOut)"]);
}

#[test]
fn a_wait_fails_if_the_signal_of_a_loser_is_forgotten() {
    for (has_loser_a_signal, status) in [(true, RunStatus::Failed), (false, RunStatus::Running)] {
        let mut cluster = started(None);
        cluster.write(1, vec![signal("kept", None)], &[]);
        if has_loser_a_signal {
            cluster.signal("kept", "1");
        }
        for _ in 0..10 {
            cluster.write(1, vec![signal("large", None)], &[]);
            cluster.signal("large", &"1".repeat(60_000));
        }
        cluster.write(1, vec![done("1"), signal("kept", Some(MINUTE))], &[1]);
        let code = cluster.run(1).error.as_ref().map(|failure| &*failure.code);
        assert_eq!((cluster.run(1).status, code), (status, has_loser_a_signal.then_some("SIGNAL_FORGOTTEN")));
        if has_loser_a_signal {
            cluster.retry_as(2);
            cluster.write(2, vec![signal("kept", Some(MINUTE))], &[]);
            assert_eq!(cluster.run(2).status, RunStatus::Failed, "a retry lacks the signal too");
        }
    }
}

#[test]
fn a_wait_that_ends_during_the_write_of_a_race_is_no_forgotten_signal() {
    for loser in [sleep(MINUTE), signal("late", Some(MINUTE))] {
        let mut cluster = started(None);
        cluster.write(1, vec![loser], &[]);
        cluster.pass(MINUTE - Duration::from_secs(1));
        for _ in 0..10 {
            cluster.write(1, vec![signal("large", None)], &[]);
            cluster.signal("large", &"1".repeat(60_000));
        }
        let race = writing(&cluster.state, step_task(1, 0), vec![done("1"), signal("next", None)], &[1]);
        cluster.pass(Duration::from_secs(1));
        assert_eq!(cluster.journal(1).length, race.after + 1, "the loser has ended");
        cluster.ok(command(race));
        assert_eq!(cluster.run(1).status, RunStatus::Running);
    }
}

#[test]
fn any_answer_wakes_a_function_and_leaves_its_other_questions_open() {
    let mut cluster = started(None);
    cluster.write(1, vec![ask(DAY), ask(2 * DAY), sleep(3 * DAY)], &[]);
    cluster.park(3);
    cluster.ok(Command::DecideShown(shown(Some(2)).into()));
    cluster.park(4);
    cluster.pass(DAY);
    cluster.park(5);
    cluster.pass(2 * DAY);
    assert_eq!(cluster.entries(1)[3..], ["7", QuestionStatus::EXPIRED_ANSWER, "null"]);
    assert_eq!(cluster.function_task().attempts, 1);
}

#[test]
fn a_call_needs_no_second_slot() {
    let mut cluster = started(None);
    cluster.write(1, vec![call("work"), call("work"), call("other")], &[]);
    cluster.park(3);
    cluster.complete(cluster.called_task(0), "5");
    cluster.park(4);
    cluster.fail(cluster.called_task(1), "BROKEN");
    assert_eq!(cluster.entries(1)[2..], ["CALL_UNKNOWN", "5", "BROKEN"]);
    cluster.complete(step_task(1, 0), "1");
    assert_eq!(cluster.run(1).status, RunStatus::Completed, "the function has handled the failures");
}

#[test]
fn a_run_ends_only_after_the_calls_that_its_function_has_left() {
    let mut cluster = started(None);
    cluster.connect(BOB, 2, vec![]);
    cluster.write(1, vec![call("work"), call("work")], &[]);
    cluster.write(1, vec![done("0")], &[1]);
    cluster.fail_for_good(step_task(1, 0), "BUG", "null");
    for place in [0, 1] {
        let task = cluster.called_task(place);
        assert!(
            cluster.state.tasks.get(&task).is_some_and(Task::is_stopping)
                && !cluster.run(1).status.is_terminal()
        );
        cluster.complete(task, "5");
    }
    assert_eq!(cluster.run(1).status, RunStatus::Failed);
    assert_eq!(cluster.entries(1)[2..], ["0", "5"], "a retry finds the result that was still needed");
}

#[test]
fn a_cancel_reaches_the_calls_of_a_parked_function() {
    let mut cluster = started(None);
    cluster.write(1, vec![call("work"), sleep(DAY)], &[]);
    cluster.park(2);
    cluster.cancel_function();
    cluster.fail(cluster.called_task(0), "CANCELLED");
    assert_eq!((cluster.run(1).status, cluster.state.next_due()), (RunStatus::Cancelled, None));
}

#[test]
fn a_call_that_crosses_a_cancel_starts_no_child() {
    let mut cluster = started(None);
    cluster.write(1, vec![done("1")], &[]);
    cluster.cancel_function();
    cluster.write(1, vec![call("work")], &[]);
    assert_eq!((cluster.entries(1), cluster.state.runs.len()), (vec!["1".into(), "cancelled".into()], 1));
}

#[test]
fn a_parked_function_cleans_up_within_its_grace_even_if_its_run_was_paused() {
    let mut cluster = started(Some(MINUTE));
    cluster.write(1, vec![ask(DAY)], &[]);
    cluster.park(1);
    cluster.ok(Command::PauseRun { run: run_id(1) });
    cluster.cancel_function();
    assert_eq!(cluster.state.approvals((run_id(0), 0), 1), []);
    cluster.write(1, vec![call("work")], &[]);
    cluster.park(3);
    cluster.complete(cluster.called_task(0), "5");
    cluster.fail_for_good(step_task(1, 0), "CANCELLED", "null");
    assert_eq!(cluster.entries(1), ["waiting", "cancelled", "waiting", "5"]);
    assert_eq!((cluster.steps(1), cluster.run(1).status), (vec!["cancelled"], RunStatus::Cancelled));
}

#[test]
fn a_wait_that_crosses_the_cancel_is_cancelled_and_the_cleanup_has_a_limit() {
    let mut cluster = started(Some(MINUTE));
    cluster.write(1, vec![done("1")], &[]);
    cluster.cancel_function();
    cluster.write(1, vec![sleep(DAY)], &[]);
    cluster.write(1, vec![sleep(DAY)], &[]);
    assert_eq!(cluster.entries(1), ["1", "cancelled", "waiting"]);
    cluster.park(3);
    cluster.pass(MINUTE);
    assert_eq!(cluster.run(1).status, RunStatus::Cancelled);
    assert_eq!(cluster.step_message(), "enough; its cleanup did not end within `cancelGrace`");
}

#[test]
fn a_cancelled_function_names_a_failure_of_its_cleanup() {
    for (code, is_named) in [("CANCELLED", false), ("ROLLBACK_FAILED", true)] {
        let mut cluster = started(Some(MINUTE));
        cluster.write(1, vec![done("1")], &[]);
        cluster.cancel_function();
        cluster.fail_for_good(step_task(1, 0), code, "null");
        assert_eq!(cluster.run(1).status, RunStatus::Cancelled);
        assert_eq!(cluster.step_message().contains(&format!("its cleanup failed with {code}")), is_named);
    }
}

#[test]
fn code_that_does_not_fit_pauses_the_run_and_uses_no_attempt() {
    let mut cluster = started(None);
    cluster.write(1, vec![sleep(MINUTE)], &[]);
    cluster.report(step_task(1, 0), AttemptResult::Diverged(Failure::new("JOURNAL_DIVERGED", "`key`")), None);
    cluster.pass(DAY);
    assert_eq!((cluster.run(1).status, &cluster.function_task().assignment), (RunStatus::Paused, &None));
    assert!(cluster.journal(1).divergence.is_some());
    cluster.ok(Command::ResumeRun { run: run_id(1) });
    assert_eq!((cluster.function_task().status, cluster.function_task().attempts), (TaskStatus::Running, 1));
}

#[test]
fn a_retry_keeps_the_entries_and_takes_no_signal_twice() {
    let mut cluster = started(None);
    cluster.signal("paid", "7");
    cluster.write(1, vec![signal("paid", None), sleep(DAY)], &[]);
    cluster.fail_for_good(step_task(1, 0), "BUG", "null");
    cluster.retry_as(2);
    cluster.write(2, vec![signal("paid", None)], &[]);
    assert!(cluster.release(2).result.is_err(), "the run is live");
    for _ in 0..2 {
        cluster.release(1).result.expect("the run has ended");
        assert_eq!(cluster.entries(2), ["waiting", "waiting", "7", "waiting"]);
    }
    cluster.complete(step_task(2, 0), "1");
    cluster.release(2).result.expect("the run has ended");
    assert_eq!((cluster.entries(2), cluster.state.journal_users.len()), (vec!["None".to_string(); 4], 0));
}

#[test]
fn a_restart_ends_the_waits_and_deletes_the_entries() {
    let mut cluster = started(None);
    cluster.write(1, vec![done("1"), sleep(MINUTE), call("work")], &[]);
    cluster.write(1, vec![restart()], &[]);
    cluster.pass(2 * MINUTE);
    assert_eq!((cluster.entries(1), cluster.state.runs.len()), (vec!["{}".to_string()], 1));
    assert!(cluster.state.journal_entries.is_forgotten(&(step_task(1, 0), 1)));
}

#[test]
fn a_full_journal_keeps_its_entries_and_can_restart() {
    let mut cluster = started(None);
    let large = format!("\"{}\"", "x".repeat((256 << 10) - 10));
    cluster.write(1, vec![done(&large); 256], &[]);
    let more = command(writing(&cluster.state, step_task(1, 0), vec![done(&large)], &[]));
    assert_eq!(cluster.refused(more), Rejection::JournalFull { key: "key".into() });
    assert_eq!(cluster.journal(1).length, 256);
    cluster.write(1, vec![restart()], &[]);
    cluster.write(1, vec![done(&large)], &[]);
}

#[test]
fn a_task_without_a_run_records_steps_until_it_ends() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 1, vec![]);
    let new = new_task(1, "a", &[]);
    cluster.ok(Command::CreateTasks { tasks: vec![new.clone()] });
    cluster.ok(command(writing(&cluster.state, new.id, vec![done("1"), sleep(DAY)], &[])));
    let wait = cluster.state.journal_entries.latest(&(new.id, 2)).map(|entry| &entry.state);
    assert!(matches!(wait, Some(EntryState::Failed(failure)) if &*failure.code == "NO_RUN"));
    cluster.complete(new.id, "1");
    assert!(cluster.state.journal_entries.is_forgotten(&(new.id, 1)) && cluster.task(1).journal.is_none());
}

#[test]
fn a_restored_cluster_asks_before_a_function_goes_on() {
    let mut cluster = started(None);
    cluster.write(1, vec![sleep(MINUTE)], &[]);
    cluster.park(1);
    cluster.ok(Command::StartFromBackup { token_min: Token(1) });
    assert_eq!(cluster.run(1).status, RunStatus::Paused);
}

#[test]
fn a_function_without_entries_in_the_backup_begins_no_effects_unasked() {
    let mut cluster = started(None);
    cluster.ok(Command::StartFromBackup { token_min: Token(1) });
    cluster.connect(ANN, 1, vec![]);
    cluster.write(1, vec![done("1")], &[]);
    assert_eq!(cluster.run(1).status, RunStatus::Running);
    cluster.write(1, vec![begun()], &[]);
    assert_eq!((cluster.run(1).status, &cluster.function_task().assignment), (RunStatus::Paused, &None));
    assert_eq!(cluster.entries(1), ["1"]);
    cluster.ok(Command::ResumeRun { run: run_id(1) });
    cluster.write(1, vec![begun()], &[]);
    assert_eq!(cluster.entries(1), ["1", "Some(Started)"]);
}

#[test]
fn a_run_pauses_only_when_the_code_of_no_worker_fits() {
    let mut cluster = started(None);
    cluster.write(1, vec![done("1")], &[]);
    cluster.connect(BOB, 1, vec![]);
    let mut diverge = || {
        cluster.report(
            step_task(1, 0),
            AttemptResult::Diverged(Failure::new("JOURNAL_DIVERGED", "`key`")),
            None,
        );
        let worker =
            cluster.function_task().assignment.as_ref().map(|assignment| assignment.component.to_string());
        (cluster.run(1).status, worker)
    };
    assert_eq!(
        [diverge(), diverge()],
        [(RunStatus::Running, Some(BOB.to_string())), (RunStatus::Paused, None)]
    );
    cluster.ok(Command::ResumeRun { run: run_id(1) });
    assert_eq!((cluster.function_task().status, cluster.function_task().attempts), (TaskStatus::Running, 1));
}

#[test]
fn a_continued_item_is_found_by_its_key_and_a_missing_one_releases_its_journal() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 2, vec![]);
    let mut orders = Definition::clone(&definition(1, vec![step("each", &[], each("orders", 2, false))]));
    orders.blocks = vec![vec![step("pay", &[], does("a"))]];
    cluster.ok(create_run(1, &Arc::new(orders)));
    let item = |key: &str| Item { value: "1".into(), key: Some(key.into()) };
    cluster.evaluated(1, 0, Evaluation::Items(vec![item("gone"), item("kept")]));
    let tasks = Vec::from_iter(cluster.children(1).into_iter().map(|child| TaskId::Step(child, 0)));
    let mut continued = Vec::new();
    for ((index, key), task) in (0..).zip(["gone", "kept"]).zip(&tasks) {
        cluster.ok(command(writing(&cluster.state, *task, vec![begun()], &[])));
        let journal = cluster.state.journal_of(*task).map(|journal| Box::new(journal.continued()));
        let carried = vec![(0, Step { journal, ..Step::pending() })];
        continued.push((index, ForEachItem { carried, ..ForEachItem::new(item(key)) }));
        cluster.fail_for_good(*task, "BUG", "null");
    }
    cluster.ok(Command::CreateRun(Box::new(CreateRun {
        earlier: Some(Earlier { run: run_id(1), how: Repeat::Retry }),
        carried: vec![(0, Step { continued, ..Step::pending() })],
        ..CreateRun::new(run_id(2), cluster.run(1).definition)
    })));
    cluster.evaluated(2, 0, Evaluation::Items(vec![item("kept"), item("new")]));
    let first_entry = |child| cluster.state.journal_of(TaskId::Step(child, 0))?.keys_after(0).next();
    assert_eq!(Vec::from_iter(cluster.children(2).into_iter().map(first_entry)), [Some((tasks[1], 1)), None]);
    let is_used =
        |task| cluster.state.journal_users.get(task).is_some_and(|users| users.0.contains(&run_id(2)));
    assert_eq!([is_used(&tasks[0]), is_used(&tasks[1])], [false, true]);
}

#[test]
fn a_function_gets_its_inputs_without_an_evaluation() {
    let config = Json::from(r#""${{ inputs }}""#);
    let main = step("main", &[], StepKind::Task { action: "a".into(), config, templated: true });
    for (rules, payload) in [(Rules::V6, None), (Rules::V7, Some(r#"{"n":1}"#))] {
        let (mut cluster, body) = (Cluster::under(rules), definition(1, vec![main.clone()]));
        let create = CreateRun { inputs: r#"{"n":1}"#.into(), ..CreateRun::new(run_id(1), body.id) };
        cluster.ok(Command::CreateRun(Box::new(CreateRun { body: Some(body), ..create })));
        assert_eq!(cluster.state.tasks.get(&step_task(1, 0)).map(|task| task.payload.as_str()), payload);
    }
}
