//! How the runs of a repository start: cancelling, queueing, and approvals of forks and deployments.

use crate::tests::*;

pub(super) const REPO: &str = "acme/shop";

pub(super) fn connected() -> Cluster {
    let mut cluster = Cluster::new();
    let credentials = Some(Sealed { key_id: "key".into(), bytes: vec![1] });
    let settings = Box::default();
    cluster
        .ok(RepositoryCommand::Put { name: REPO.into(), settings, credentials, expect: Expect::Absent }
            .into());
    cluster
}

pub(super) fn branch(name: &str) -> GitOrigin {
    let trust = if name == "main" { Trust::Trusted } else { Trust::Branch };
    GitOrigin { branch: Some(name.into()), trust, ..GitOrigin::default() }
}

pub(super) fn fork(pr: u64, sha: &str, path: &str) -> GitOrigin {
    GitOrigin {
        pr: Some(pr),
        sha: sha.into(),
        path: path.into(),
        needs_approval: true,
        ..GitOrigin::default()
    }
}

fn pause() -> Vec<StepDef> {
    vec![step("test", &[], StepKind::Delay { duration: Duration::from_secs(60) })]
}

pub(super) fn request(cluster: &Cluster, id: u128, git: GitOrigin, definition: Definition) -> Command {
    let repo_id = cluster.state.repositories.get(&REPO.into()).expect("it is connected").id;
    let git = Some(Arc::new(GitOrigin { repo: REPO.into(), repo_id, ..git }));
    let create = CreateRun::new(run_id(id), definition.id);
    let origin = Origin { git, ..Origin::default() };
    Command::CreateRun(Box::new(CreateRun { body: Some(Arc::new(definition)), origin, ..create }))
}

/// Starts a run that has cleanup.
fn push(cluster: &mut Cluster, id: u128, git: GitOrigin) {
    let handlers = Handlers { finally: Some(1), ..Handlers::default() };
    let file = Definition { handlers, blocks: vec![pause()], ..(*definition(1, pause())).clone() };
    cluster.ok(request(cluster, id, git, file));
}

fn retry_as(cluster: &mut Cluster, earlier: u128, id: u128) {
    let git = cluster.run(earlier).origin.git.as_deref().expect("the run has a commit").clone();
    push(cluster, id, git);
}

pub(super) fn answer(run: RunId, approved: bool, by: &str) -> Command {
    Command::DecideApproval { run, step: 0, approved, by: by.into(), comment: None, output: Json::null() }
}

/// `held` for a run that waits for its approval, and `started` for one that is under way.
fn phases<const N: usize>(cluster: &Cluster, ids: [u128; N]) -> [&'static str; N] {
    ids.map(|id| match cluster.run(id) {
        run if run.held_step().is_some() => "held",
        run if run.status.is_under_way() => "started",
        run => run.status.name(),
    })
}

#[test]
fn a_new_commit_cancels_only_the_run_of_its_side_branch_or_pull_request() {
    let tag = |name: &str| GitOrigin { branch: None, tag: Some(name.into()), ..branch(name) };
    let pull = |pr| GitOrigin { branch: None, pr: Some(pr), ..branch("topic") };
    let about = |event| GitOrigin { event, ..branch("main") };
    let scheduled = GitOrigin { event: GitEvent::Schedule, ..branch("main") };
    for (first, second, expected) in [
        (branch("topic"), branch("topic"), ["cancelling", "queued"]),
        (pull(1), pull(1), ["cancelling", "queued"]),
        (branch("main"), branch("main"), ["started", "queued"]),
        (tag("v1"), tag("v1"), ["started", "queued"]),
        (tag("v1"), branch("v1"), ["started", "started"]),
        (pull(1), pull(2), ["started", "started"]),
        (branch("topic"), pull(1), ["started", "started"]),
        (branch("topic"), GitOrigin { path: "other".into(), ..branch("topic") }, ["started", "started"]),
        (about(GitEvent::Issue(1)), about(GitEvent::Issue(1)), ["started", "queued"]),
        (about(GitEvent::Issue(1)), about(GitEvent::Issue(2)), ["started", "started"]),
        (about(GitEvent::Failure), about(GitEvent::Failure), ["cancelling", "queued"]),
        (scheduled, branch("main"), ["started", "started"]),
        (branch("main"), fork(1, "a", ""), ["started", "held"]),
    ] {
        let mut cluster = connected();
        push(&mut cluster, 1, first.clone());
        push(&mut cluster, 2, second.clone());
        assert_eq!(phases(&cluster, [1, 2]), expected, "{first:?} and then {second:?}");
    }
}

#[test]
fn an_approval_covers_all_files_and_retries_of_one_commit() {
    let mut cluster = connected();
    push(&mut cluster, 1, fork(1, "a", "ci"));
    push(&mut cluster, 2, fork(1, "a", "lint"));
    push(&mut cluster, 3, fork(2, "a", "ci"));
    assert_eq!(
        (cluster.run(1).shown_status(), cluster.state.approvals((run_id(0), 0), 9).len()),
        ("waiting", 3)
    );
    cluster.ok(answer(run_id(1), true, ANN));
    assert_eq!(phases(&cluster, [1, 2, 3]), ["started", "started", "held"]);
    cluster.ok(Command::TerminateRun { run: run_id(1), reason: "enough".into() });
    retry_as(&mut cluster, 1, 4);
    assert_eq!(phases(&cluster, [4]), ["started"]);
    push(&mut cluster, 5, fork(1, "b", "ci"));
    assert_eq!(phases(&cluster, [3, 4, 5]), ["held", "cancelling", "held"]);
}

#[test]
fn each_run_that_may_repeat_work_gets_its_own_answer() {
    let mut cluster = connected();
    let repeated = GitOrigin { needs_approval: true, may_repeat_work: true, ..branch("main") };
    push(&mut cluster, 1, GitOrigin { path: "fix".into(), ..repeated.clone() });
    push(&mut cluster, 2, repeated);
    push(&mut cluster, 3, branch("main"));
    cluster.ok(answer(run_id(1), true, ANN));
    assert_eq!(phases(&cluster, [1, 2, 3]), ["started", "held", "started"]);
}

#[test]
fn an_unapproved_run_executes_no_cleanup_and_its_retry_asks_again() {
    for ending in ["APPROVAL_REJECTED", "APPROVAL_TIMEOUT", "CANCELLED", "replaced"] {
        let mut cluster = connected();
        push(&mut cluster, 1, fork(1, "a", "ci"));
        cluster.refused(Command::PauseRun { run: run_id(1) });
        match ending {
            "APPROVAL_REJECTED" => drop(cluster.ok(answer(run_id(1), false, ANN))),
            "APPROVAL_TIMEOUT" => cluster.pass(crate::decide::hold::DURATION_MAX),
            "CANCELLED" => drop(cluster.ok(Command::CancelRun { run: run_id(1), reason: "no".into() })),
            _ => push(&mut cluster, 2, fork(1, "b", "renamed")),
        }
        let error = cluster.run(1).error.clone().expect("the run has ended");
        assert_eq!(&*error.code, ending.replace("replaced", "CANCELLED"));
        cluster.refused(answer(run_id(1), true, ANN));
        retry_as(&mut cluster, 1, 3);
        assert_eq!(phases(&cluster, [3]), ["held"]);
        assert!(!cluster.event_names().contains(&"RunStarted".to_string()), "{ending}");
    }
}

#[test]
fn the_number_of_unapproved_runs_is_limited() {
    let mut cluster = connected();
    for number in 1..=500 {
        push(&mut cluster, u128::from(number), fork(number, "a", "ci"));
    }
    let one_more = request(&cluster, 501, fork(501, "a", "ci"), (*definition(2, pause())).clone());
    assert_eq!(
        cluster.refused(one_more),
        Rejection::LimitExceeded { what: Limited::UnapprovedRuns, limit: 500 }
    );
    push(&mut cluster, 502, fork(1, "b", "ci"));
    assert_eq!(phases(&cluster, [1, 502]), ["cancelled", "held"]);
}

#[test]
fn only_a_current_approver_releases_a_deployment() {
    let mut cluster = connected();
    let set = |approver: &str| {
        let change =
            ProtectionChange { approvers: Some(vec![approver.into()]), ..ProtectionChange::default() };
        Command::from(RepositoryCommand::SetEnvironment {
            name: REPO.into(),
            environment: "prod".into(),
            change,
        })
    };
    cluster.ok(set(ANN));
    let block = Block { body: 1, is_wrapper: true, is_deployment: true, ..Block::default() };
    let options = WorkflowOptions { has_default_timeout: Some(true), ..WorkflowOptions::default() };
    let main = definition(1, vec![step("deploy", &[], StepKind::Block(Box::new(block)))]);
    cluster.ok(request(
        &cluster,
        1,
        branch("main"),
        Definition { blocks: vec![pause()], options, ..(*main).clone() },
    ));
    let group = Some(Group { name: "prod".into(), limit: 1, on_conflict: OnConflict::SkipOutdated });
    let evaluation = Evaluation::Block(Box::new(BlockStart { group, ..BlockStart::default() }));
    cluster.ok(Command::RecordEvaluation { run: run_id(1), point: EvalPoint::Step(0), evaluation });
    let (child, _) = cluster.state.approvals((run_id(0), 0), 1)[0];
    let passed = |cluster: &Cluster| cluster.state.runs.get(&child).and_then(Run::environment).cloned();

    cluster.ok(set(BOB));
    cluster.pass(Duration::from_secs(24 * 3_600));
    assert_eq!(cluster.refused(answer(child, true, ANN)), Rejection::NotAnApprover { by: ANN.into() });
    assert_eq!(passed(&cluster), None);
    cluster.ok(answer(child, true, BOB));
    assert_eq!(passed(&cluster), Some("prod".into()));
    cluster.pass(Duration::from_secs(60));
    assert_eq!(phases(&cluster, [1]), ["completed"]);
    cluster.ok(RepositoryCommand::Remove { name: REPO.into() }.into());
    assert!(cluster.state.environments.is_empty());
}

#[test]
fn an_audience_is_one_short_word_and_needs_new_rules() {
    let set = |audience: &str| {
        let change = ProtectionChange { audience: Some(audience.into()), ..ProtectionChange::default() };
        Command::from(RepositoryCommand::SetEnvironment {
            name: REPO.into(),
            environment: "prod".into(),
            change,
        })
    };
    assert_eq!(set("").describe().feature.rules_min, Rules::V6);
    let mut cluster = connected();
    cluster.ok(set("api://exchange"));
    for audience in ["a b", "a\n", &"a".repeat(257)] {
        assert!(cluster.refused(set(audience)).to_string().contains("the audience"));
    }
}
