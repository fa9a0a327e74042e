//! Deliveries, and the runs that they start.

use crate::tests::{
    workflows::{applied, named},
    *,
};

pub(super) const REPO: &str = "acme/shop";
const PULL: &str = "refs/pull/7/head";

pub(super) fn connect(cluster: &mut Cluster) {
    let credentials = Some(Sealed { key_id: "key".into(), bytes: vec![1] });
    let put = RepositoryCommand::Put {
        name: REPO.into(),
        settings: Box::new(RepositorySettings { id_on_host: Some(7), ..RepositorySettings::default() }),
        credentials,
        expect: Expect::Absent,
    };
    cluster.ok(put.into());
}

pub(super) fn repo_id(cluster: &Cluster) -> u64 {
    cluster.state.repositories.get(&REPO.into()).expect("it is connected").id
}

pub(super) fn send(cluster: &mut Cluster, command: IntakeCommand) {
    cluster.ok(DeliveryCommand::Intake { repo: REPO.into(), repo_id: repo_id(cluster), command }.into());
}

pub(super) fn receive(id: &str, change: RefChange) -> IntakeCommand {
    let delivery = Delivery { id: id.into(), reference: Some(PULL.into()), ..Delivery::default() };
    IntakeCommand::Receive(Box::new(PendingDelivery::new(delivery, change)))
}

fn with_delivery() -> Cluster {
    let mut cluster = Cluster::new();
    connect(&mut cluster);
    send(&mut cluster, receive("first", RefChange::Proposed { sender: None }));
    cluster
}

pub(super) fn start(cluster: &mut Cluster, delivery: &str, run: u128, path: &str, failure: Option<Failure>) {
    let git = GitOrigin { path: path.into(), pr: Some(7), ..GitOrigin::default() };
    start_for(cluster, delivery, run, git, failure);
}

fn start_for(cluster: &mut Cluster, delivery: &str, run: u128, git: GitOrigin, failure: Option<Failure>) {
    let git = GitOrigin {
        repo: REPO.into(),
        repo_id: repo_id(cluster),
        sha: "abc".into(),
        trust: Trust::Branch,
        ..git
    };
    let body = definition(1, vec![step("test", &[], does("run"))]);
    let mut create = Box::new(CreateRun::new(run_id(run), body.id));
    (create.body, create.origin.git) = (Some(body), Some(Arc::new(git)));
    send(cluster, IntakeCommand::Start { delivery: delivery.into(), create, failure });
}

pub(super) fn finish(id: &str, head: HeadChange) -> IntakeCommand {
    IntakeCommand::Finish { delivery: id.into(), is_failed: false, reason: None, head }
}

fn results(cluster: &Cluster) -> Vec<(DeliveryResult, usize)> {
    let all = cluster.state.deliveries_of(&DeliverySource::Repository(REPO.into()));
    all.map(|delivery| (delivery.result, delivery.runs.len())).collect()
}

#[test]
fn a_repeated_delivery_starts_each_file_once() {
    let mut cluster = with_delivery();
    for (run, path) in [(1, "a"), (2, "a"), (3, "b")] {
        send(&mut cluster, receive("first", RefChange::Proposed { sender: None }));
        start(&mut cluster, "first", run, path, None);
    }
    send(&mut cluster, finish("first", HeadChange::Set { sha: "abc".into(), base: None }));
    send(&mut cluster, finish("first", HeadChange::Remove));
    send(&mut cluster, receive("first", RefChange::Proposed { sender: None }));
    start(&mut cluster, "first", 4, "c", None);
    assert_eq!(results(&cluster), [(DeliveryResult::Started, 2)]);
    assert!(cluster.state.runs.iter().map(|(id, _)| *id).eq([run_id(1), run_id(3)]));
}

#[test]
fn an_invalid_file_is_a_failed_run() {
    let mut cluster = with_delivery();
    let failure = Some(Failure::new("INVALID_DEFINITION", "a:1:2 error"));
    start(&mut cluster, "first", 1, "a", failure.clone());
    assert_eq!((cluster.run(1).status, &cluster.run(1).error), (RunStatus::Failed, &failure));
}

#[test]
fn an_invalid_file_cancels_the_run_of_the_commit_before_it() {
    let mut cluster = with_delivery();
    start(&mut cluster, "first", 1, "a", None);
    send(&mut cluster, finish("first", HeadChange::Keep));
    send(&mut cluster, receive("second", RefChange::Proposed { sender: None }));
    start(&mut cluster, "second", 2, "a", Some(Failure::new("INVALID_DEFINITION", "a:1:2 error")));
    assert_eq!([1, 2].map(|run| cluster.run(run).status), [RunStatus::Cancelled, RunStatus::Failed]);
}

fn set(sha: &str) -> HeadChange {
    HeadChange::Set { sha: sha.into(), base: None }
}

fn checks(cluster: &Cluster, reference: &str) -> Checks {
    cluster.state.head(&REPO.into(), reference).expect("the ref has a head").checks.clone()
}

fn ended(run: u128, status: RunStatus, code: Option<&str>) -> Check {
    Check::Ended { run: run_id(run), status, error_code: code.map(Text::from) }
}

#[test]
fn a_head_keeps_the_marks_and_results_of_its_files() {
    let mut cluster = with_delivery();
    start(&mut cluster, "first", 1, "a", Some(Failure::new("INVALID_DEFINITION", "a:1:2 error")));
    start(&mut cluster, "first", 2, "b", None);
    for path in ["a", "c"] {
        let git =
            GitOrigin { repo: REPO.into(), repo_id: repo_id(&cluster), ..commits::fork(7, "abc", path) };
        send(&mut cluster, IntakeCommand::Mark { git: Box::new(git), mark: Mark::Skipped });
    }
    send(&mut cluster, finish("first", set("abc")));
    let files = |cluster: &Cluster| Vec::from_iter(checks(cluster, PULL).files.into_values());
    let (invalid, skipped) =
        (ended(1, RunStatus::Failed, Some("INVALID_DEFINITION")), Check::Marked(Mark::Skipped));
    assert_eq!(files(&cluster), [invalid.clone(), Check::Live(run_id(2)), skipped.clone()]);
    assert!(cluster.state.open_statuses().is_empty(), "a plain git host has no statuses");

    // A retry of an older commit does not count, and the end of a replaced run does not either.
    for (run, sha) in [(3, "abc"), (4, "old")] {
        let git = GitOrigin { trust: Trust::Branch, needs_approval: false, ..commits::fork(7, sha, "b") };
        let file = definition(1, vec![step("test", &[], does("run"))]);
        cluster.ok(commits::request(&cluster, run, git, (*file).clone()));
    }
    for run in [3, 2] {
        // A newer run of the file may have cancelled it already.
        cluster.propose(Command::CancelRun { run: run_id(run), reason: "enough".into() });
    }
    let after = files(&cluster);
    assert_eq!((&after[0], &after[2]), (&invalid, &skipped));
    assert!(matches!(after[1], Check::Ended { run, status: RunStatus::Cancelled, .. } if run == run_id(3)));
}

#[test]
fn a_branch_keeps_its_last_results_while_no_file_applies() {
    const MAIN: &str = "refs/heads/main";
    let mut cluster = Cluster::new();
    connect(&mut cluster);
    let push = |cluster: &mut Cluster, id: &str| {
        let delivery = Delivery { id: id.into(), reference: Some(MAIN.into()), ..Delivery::default() };
        send(cluster, IntakeCommand::Receive(Box::new(PendingDelivery::new(delivery, RefChange::Requested))));
    };
    push(&mut cluster, "tested");
    let git = GitOrigin { path: "a".into(), branch: Some("main".into()), ..GitOrigin::default() };
    start_for(&mut cluster, "tested", 1, git, None);
    send(&mut cluster, finish("tested", set("abc")));
    for sha in ["second", "third"] {
        push(&mut cluster, sha);
        send(&mut cluster, finish(sha, set(sha)));
    }
    cluster.ok(Command::CancelRun { run: run_id(1), reason: "enough".into() });
    let Checks { files, tested_sha, is_partial } = checks(&cluster, MAIN);
    assert_eq!((tested_sha.as_deref(), is_partial), (Some("abc"), false));
    assert!(matches!(files["a"], Check::Ended { status: RunStatus::Cancelled, .. }));

    push(&mut cluster, "unread");
    let failed =
        IntakeCommand::Finish { delivery: "unread".into(), is_failed: true, reason: None, head: set("last") };
    send(&mut cluster, failed);
    assert_eq!(checks(&cluster, MAIN), Checks { is_partial: true, ..Checks::default() });
}

#[test]
fn a_commit_from_before_the_upgrade_is_never_judged_by_a_part_of_its_files() {
    let mut cluster = Cluster::under(Rules::V5);
    let credentials = Some(Sealed { key_id: "key".into(), bytes: vec![1] });
    let (name, settings) = (REPO.into(), Box::default());
    cluster.ok(RepositoryCommand::Put { name, settings, credentials, expect: Expect::Absent }.into());
    send(&mut cluster, receive("old", RefChange::Proposed { sender: None }));
    start(&mut cluster, "old", 1, "a", None);
    send(&mut cluster, finish("old", set("abc")));
    send(&mut cluster, receive("interrupted", RefChange::Requested));
    start(&mut cluster, "interrupted", 2, "b", None);
    cluster.ok(Command::RaiseRules { to: Rules::V6 });

    cluster.ok(Command::CancelRun { run: run_id(1), reason: "enough".into() });
    start(&mut cluster, "interrupted", 3, "c", None);
    assert_eq!(checks(&cluster, PULL), Checks::default());
    send(&mut cluster, finish("interrupted", set("abc")));
    let Checks { files, is_partial, .. } = checks(&cluster, PULL);
    assert_eq!((Vec::from_iter(files.into_values()), is_partial), (vec![Check::Live(run_id(3))], true));
}

#[test]
fn closing_a_pull_request_cancels_its_runs() {
    let mut cluster = with_delivery();
    start(&mut cluster, "first", 1, "a", None);
    send(&mut cluster, receive("closed", RefChange::Removed));
    send(&mut cluster, finish("closed", HeadChange::Remove));
    assert_eq!(cluster.run(1).status, RunStatus::Cancelled);
}

#[test]
fn closing_a_pull_request_cancels_a_command_unless_it_lands() {
    for (action, is_cancelled) in [("repo.review", true), ("repo.land", false)] {
        let mut cluster = with_delivery();
        let git = GitOrigin {
            repo: REPO.into(),
            repo_id: repo_id(&cluster),
            pr: Some(7),
            event: GitEvent::Comment,
            ..GitOrigin::default()
        };
        let wait = step("wait", &[], StepKind::Signal { name: "go".into() });
        let body = definition(1, vec![wait, step("work", &[0], does(action))]);
        let mut create = Box::new(CreateRun::new(run_id(1), body.id));
        (create.body, create.origin.git) = (Some(body), Some(Arc::new(git)));
        send(&mut cluster, IntakeCommand::Start { delivery: "first".into(), create, failure: None });
        send(&mut cluster, receive("closed", RefChange::Removed));
        send(&mut cluster, finish("closed", HeadChange::Remove));
        assert_eq!(cluster.run(1).status == RunStatus::Cancelled, is_cancelled, "{action}");
    }
}

/// Creates the run that asks for the approval of a commit.
fn ask(cluster: &mut Cluster, run: u128, sha: &str) {
    let git = GitOrigin { is_approval_run: true, ..commits::fork(7, sha, "approval") };
    let wait = step("start", &[], StepKind::Signal { name: GitOrigin::FILES_STARTED.into() });
    cluster.ok(commits::request(cluster, run, git, (*definition(2, vec![wait])).clone()));
}

#[test]
fn an_approval_run_asks_for_its_files_once_and_ends_after_them() {
    let started = HeadChange::Set { sha: "abc".into(), base: None };
    for (head, status) in [(started, RunStatus::Completed), (HeadChange::Keep, RunStatus::Cancelled)] {
        let (mut cluster, id) = (Cluster::new(), run_id(1).to_string());
        connect(&mut cluster);
        ask(&mut cluster, 1, "abc");
        assert_eq!(results(&cluster), []);
        cluster.ok(commits::answer(run_id(1), true, ANN));
        start(&mut cluster, &id, 2, "a", None);
        assert_eq!(results(&cluster), [(DeliveryResult::Pending, 1)]);
        assert!(cluster.run(1).status.is_under_way());
        send(&mut cluster, finish(&id, head));
        assert_eq!(cluster.run(1).status, status);
    }
}

#[test]
fn an_approval_run_replaces_the_earlier_runs_of_its_pull_request() {
    let mut cluster = with_delivery();
    start(&mut cluster, "first", 1, "a", None);
    for (run, sha) in [(2, "new"), (3, "newer")] {
        ask(&mut cluster, run, sha);
    }
    assert_eq!([1, 2, 3].map(|run| cluster.run(run).shown_status()), ["cancelled", "cancelled", "waiting"]);
}

#[test]
fn closing_an_issue_cancels_only_its_own_runs() {
    let mut cluster = with_delivery();
    for (run, path, event) in
        [(1, "a", GitEvent::Issue(7)), (2, "b", GitEvent::Issue(8)), (3, "c", GitEvent::Failure)]
    {
        start_for(
            &mut cluster,
            "first",
            run,
            GitOrigin { path: path.into(), event, ..GitOrigin::default() },
            None,
        );
    }
    send(&mut cluster, receive("closed", RefChange::Issue(7)));
    send(&mut cluster, finish("closed", HeadChange::Remove));
    assert_eq!([1, 2, 3].map(|run| cluster.run(run).status == RunStatus::Cancelled), [true, false, false]);
}

#[test]
fn a_repository_that_is_added_again_has_no_old_deliveries() {
    let mut cluster = with_delivery();
    let command = receive("late", RefChange::Requested);
    let late = DeliveryCommand::Intake { repo: REPO.into(), repo_id: repo_id(&cluster), command };
    cluster.ok(RepositoryCommand::Remove { name: REPO.into() }.into());
    connect(&mut cluster);
    cluster.refused(late.into());
    assert_eq!(results(&cluster), []);
}

#[test]
fn an_occurrence_is_queued_once_and_never_early() {
    let mut cluster = Cluster::new();
    connect(&mut cluster);
    let [occurrence, next] = [60, 120].map(|seconds| {
        let instant = cluster.clock + Duration::from_secs(seconds);
        Occurrence { instant, due_at: instant }
    });
    let key = FileScheduleKey { path: "a".into(), trigger: "cron-1".into() };
    let set = |next| {
        let schedule = FileSchedule {
            key: key.clone(),
            cron: "* * * * *".into(),
            timezone: "UTC".into(),
            overlap: Overlap::Skip,
            catch_up: Duration::from_secs(600),
            jitter: Duration::ZERO,
            next,
            last_run: None,
        };
        IntakeCommand::SetSchedules { sha: None, schedules: vec![schedule] }
    };
    let due = |id| receive(id, RefChange::Due { schedule: key.clone(), occurrence, next });
    send(&mut cluster, set(occurrence));
    send(&mut cluster, due("early"));
    cluster.pass(Duration::from_secs(120));
    send(&mut cluster, set(next)); // a push must not drop the occurrence
    send(&mut cluster, due("on time"));
    send(&mut cluster, finish("on time", HeadChange::Keep));
    send(&mut cluster, due("again"));
    assert_eq!(results(&cluster), [(DeliveryResult::Ignored, 0)]);
}

#[test]
fn a_paused_schedule_outlasts_commits_and_skips_what_it_has_missed() {
    const NAME: &str = "acme/shop/.orc/ci.yaml:cron-1";
    let mut cluster = Cluster::new();
    connect(&mut cluster);
    let [first, missed, later] = [60, 120, 240].map(|seconds| {
        let instant = cluster.clock + Duration::from_secs(seconds);
        Occurrence { instant, due_at: instant }
    });
    let key = FileScheduleKey { path: ".orc/ci.yaml".into(), trigger: "cron-1".into() };
    let schedule = FileSchedule {
        key: key.clone(),
        cron: "* * * * *".into(),
        timezone: "UTC".into(),
        overlap: Overlap::Queue,
        catch_up: Duration::from_secs(600),
        jitter: Duration::ZERO,
        next: first,
        last_run: None,
    };
    let commit = |sha: &str, schedules| IntakeCommand::SetSchedules { sha: Some(sha.into()), schedules };
    let due = |id, occurrence, next| receive(id, RefChange::Due { schedule: key.clone(), occurrence, next });
    let pause = || Command::from(RepositoryCommand::PauseSchedule { schedule: NAME.into() });
    let resume = |cron: &str| {
        let (schedule, cron, timezone) = (NAME.into(), cron.into(), "UTC".into());
        Command::from(RepositoryCommand::ResumeSchedule { schedule, cron, timezone, next: later })
    };
    let intake = |cluster: &Cluster| cluster.state.intakes.get(&REPO.into()).expect("it is read").clone();
    send(&mut cluster, commit("a", vec![schedule.clone()]));
    cluster.pass(Duration::from_secs(180));
    send(&mut cluster, due("waiting", first, missed));
    cluster.ok(pause());
    assert_eq!(results(&cluster), [(DeliveryResult::Ignored, 0)]);

    send(&mut cluster, IntakeCommand::SetSchedules { sha: None, schedules: Vec::new() });
    send(&mut cluster, commit("b", vec![FileSchedule { next: missed, ..schedule }]));
    send(&mut cluster, due("paused", missed, later));
    assert_eq!(cluster.refused(resume("0 * * * *")), RepositoryRejection::Changed(REPO.into()).into());
    cluster.ok(resume("* * * * *"));
    send(&mut cluster, due("missed", missed, later));
    assert!(intake(&cluster).pending.is_empty());
    assert_eq!(intake(&cluster).due_schedules(later.due_at).count(), 1);

    cluster.ok(pause());
    send(&mut cluster, commit("c", Vec::new()));
    assert!(intake(&cluster).paused_schedules.is_empty());
    assert_eq!(cluster.refused(pause()), RepositoryRejection::ScheduleUnknown(NAME.into()).into());
}

#[test]
fn a_pause_stays_with_its_trigger_when_the_list_changes() {
    for (after, expected) in [
        ("1 2", "cron-1"),
        ("3 1 2", "cron-2"),
        ("2 1", "cron-2"),
        ("3 2", "cron-1"),
        ("2 2", "cron-1"),
        ("2", ""),
    ] {
        let mut cluster = Cluster::new();
        connect(&mut cluster);
        let instant = cluster.clock + Duration::from_secs(60);
        for (sha, hours) in [("a", "1 2"), ("b", after)] {
            let schedules = hours.split(' ').zip(1..).map(|(hour, place): (&str, u32)| FileSchedule {
                key: FileScheduleKey {
                    path: ".orc/ci.yaml".into(),
                    trigger: alloc::format!("cron-{place}").into(),
                },
                cron: alloc::format!("0 {hour} * * *").into(),
                timezone: "UTC".into(),
                overlap: Overlap::Skip,
                catch_up: Duration::ZERO,
                jitter: Duration::ZERO,
                next: Occurrence { instant, due_at: instant },
                last_run: None,
            });
            send(
                &mut cluster,
                IntakeCommand::SetSchedules { sha: Some(sha.into()), schedules: schedules.collect() },
            );
            if sha == "a" {
                let schedule = "acme/shop/.orc/ci.yaml:cron-1".into();
                cluster.ok(Command::from(RepositoryCommand::PauseSchedule { schedule }));
            }
        }
        let intake = cluster.state.intakes.get(&REPO.into()).expect("it is read");
        let paused: Vec<&str> = intake.paused_schedules.iter().map(|key| &*key.trigger).collect();
        assert_eq!(paused.concat(), expected, "{after}");
    }
}

#[test]
fn a_hook_keeps_its_last_deliveries_until_its_workflow_is_deleted() {
    let mut cluster = Cluster::new();
    cluster.ok(applied("deploy", 1));
    let source = DeliverySource::Hook(named("deploy"), "git".into());
    for number in 0..52 {
        let delivery = Delivery { id: number.to_string().into(), ..Delivery::default() };
        cluster.ok(DeliveryCommand::Record { source: source.clone(), delivery }.into());
    }
    let ids: Vec<&str> = cluster.state.deliveries_of(&source).map(|delivery| &*delivery.id).collect();
    assert_eq!((ids.len(), ids[0], ids[49]), (50, "51", "2"));
    cluster.ok(Command::DeleteWorkflow { name: named("deploy"), expect: Expect::Any });
    assert!(cluster.state.deliveries.is_empty());
}

#[test]
fn each_file_counts_its_runs_and_a_restore_repeats_no_number() {
    let mut cluster = with_delivery();
    for (run, path) in [(1, "a"), (2, "b"), (3, "a"), (4, "a"), (5, "new")] {
        if run == 4 {
            send(&mut cluster, IntakeCommand::AddBaseline { heads: vec![], is_complete: true });
            cluster.ok(Command::StartFromBackup { token_min: Token(0) });
        }
        send(&mut cluster, receive(&run.to_string(), RefChange::Requested));
        start(&mut cluster, &run.to_string(), run, path, None);
    }
    let numbers = [1, 2, 3, 4, 5].map(|run| cluster.run(run).origin.git.as_ref()?.run_number);
    assert_eq!(numbers, [1, 1, 2, 1_000_003, 1_000_001].map(Some));
}
