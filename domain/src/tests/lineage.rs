//! Deployments that wait for the leader's answer about the history of their commits.

use crate::tests::{
    commits::{REPO, answer, connected, request},
    deliveries::{finish, send},
    *,
};

/// Returns a cluster with the environment `prod`.
fn shop() -> Cluster {
    let mut cluster = connected();
    let change = ProtectionChange::default();
    cluster
        .ok(RepositoryCommand::SetEnvironment { name: REPO.into(), environment: "prod".into(), change }
            .into());
    cluster
}

fn tag(name: &str) -> GitOrigin {
    let order = DeploymentOrder::ByHistory;
    GitOrigin {
        tag: Some(name.into()),
        sha: name.into(),
        trust: Trust::Trusted,
        order,
        ..GitOrigin::default()
    }
}

fn forced(name: &str) -> GitOrigin {
    GitOrigin { order: DeploymentOrder::Forced, ..tag(name) }
}

/// Starts a run, which reaches its deployment with [`arrive`].
fn push(cluster: &mut Cluster, id: u128, git: GitOrigin) {
    push_with(cluster, id, git, StepKind::Delay { duration: Duration::from_secs(1) }, hook());
}

fn hook() -> StartedBy {
    StartedBy::Webhook(REPO.into())
}

fn push_with(cluster: &mut Cluster, id: u128, git: GitOrigin, work: StepKind, by: StartedBy) {
    let block = Block { body: 1, is_wrapper: true, is_deployment: true, ..Block::default() };
    let main = definition(id, vec![step("deploy", &[], StepKind::Block(Box::new(block)))]);
    let upload = step("upload", &[], work);
    let mut command = request(cluster, id, git, Definition { blocks: vec![vec![upload]], ..(*main).clone() });
    if let Command::CreateRun(create) = &mut command {
        create.origin.by = by;
    }
    cluster.ok(command);
}

/// Returns the child run that deploys.
fn arrive(cluster: &mut Cluster, id: u128) -> RunId {
    let point = outstanding(&cluster.state).find_map(|effect| match effect {
        Effect::Evaluate { run, point } if run == run_id(id) => Some(point),
        _ => None,
    });
    let group = Some(Group { name: "prod".into(), limit: 1, on_conflict: OnConflict::SkipOutdated });
    let evaluation = Evaluation::Block(Box::new(BlockStart { group, ..BlockStart::default() }));
    cluster.ok(Command::RecordEvaluation {
        run: run_id(id),
        point: point.expect("the step waits"),
        evaluation,
    });
    cluster.state.indexes.children(&run_id(id)).next().unwrap_or(run_id(0))
}

fn report(cluster: &mut Cluster, run: RunId, lineage: Lineage) {
    let repo_id = cluster.state.repositories.get(&REPO.into()).expect("it is connected").id;
    let command = IntakeCommand::ReportLineage { run, lineage };
    cluster.ok(DeliveryCommand::Intake { repo: REPO.into(), repo_id, command }.into());
    cluster.pass(Duration::from_secs(2));
}

fn deploy(cluster: &mut Cluster, id: u128, git: GitOrigin, lineage: Lineage) {
    push(cluster, id, git);
    let child = arrive(cluster, id);
    report(cluster, child, lineage);
}

fn delete_tag(cluster: &mut Cluster, name: &str) {
    let reference = Some(alloc::format!("refs/tags/{name}").into());
    let delivery = Delivery { id: "gone".into(), reference, ..Delivery::default() };
    send(cluster, IntakeCommand::Receive(Box::new(PendingDelivery::new(delivery, RefChange::Removed))));
    send(cluster, finish("gone", HeadChange::Remove));
}

fn prod(cluster: &Cluster) -> &Environment {
    cluster.state.environment(REPO, "prod").expect("it exists")
}

fn latest(cluster: &Cluster) -> &str {
    prod(cluster).latest.as_ref().map_or("", |latest| &latest.sha)
}

#[test]
fn the_history_decides_before_the_age() {
    for (lineage, deployed, status) in [
        (Lineage::Ahead, "older", RunStatus::Completed),
        (Lineage::Unordered, "newer", RunStatus::Failed),
        (Lineage::Behind, "newer", RunStatus::Failed),
        (Lineage::Withdrawn, "newer", RunStatus::Completed),
    ] {
        let mut cluster = shop();
        push(&mut cluster, 1, tag("older"));
        deploy(&mut cluster, 2, tag("newer"), Lineage::Unordered);
        let child = arrive(&mut cluster, 1);
        report(&mut cluster, child, lineage);
        assert_eq!((latest(&cluster), cluster.run(1).status), (deployed, status), "{lineage:?}");
    }
}

#[test]
fn a_deployment_is_withdrawn_until_its_first_script_begins() {
    // A worker takes the script before the change of the ref, before the host's answer, or afterwards.
    for (worker_comes, lineage, deployed) in [
        (0, Lineage::Withdrawn, "v2"),
        (1, Lineage::Withdrawn, "v2"),
        (2, Lineage::Withdrawn, "v1"),
        (2, Lineage::Unordered, "v2"),
    ] {
        let mut cluster = shop();
        deploy(&mut cluster, 1, tag("v1"), Lineage::Unordered);
        push_with(&mut cluster, 2, tag("v2"), does("echo"), hook());
        let child = arrive(&mut cluster, 2);
        report(&mut cluster, child, Lineage::Ahead);
        for turn in 0..3 {
            if turn == worker_comes {
                crate::tests::workspaces::join_offering(&mut cluster, "worker", 1, &[], "echo");
            }
            if turn == 0 {
                delete_tag(&mut cluster, "v2");
            } else if turn == 1 {
                send(&mut cluster, IntakeCommand::ReportLineage { run: child, lineage });
            }
        }
        assert_eq!(latest(&cluster), deployed, "{worker_comes} {lineage:?}");
        if deployed == "v2" {
            cluster.complete(TaskId::Step(child, 0), "{}");
        }
        let step = if deployed == "v2" { "completed" } else { "skipped" };
        assert_eq!((cluster.run(2).status, cluster.steps(2)), (RunStatus::Completed, vec![step]));
        assert_eq!(prod(&cluster).deployed.as_ref().map(|last| &*last.sha), Some(deployed));
    }
}

#[test]
fn a_deployment_whose_attempt_was_taken_back_is_not_withdrawn() {
    let mut cluster = shop();
    push_with(&mut cluster, 1, tag("v1"), does("echo"), hook());
    let child = arrive(&mut cluster, 1);
    report(&mut cluster, child, Lineage::Unordered);
    crate::tests::workspaces::join_offering(&mut cluster, "worker", 1, &[], "echo");
    let task = TaskId::Step(child, 0);
    let token =
        cluster.state.tasks.get(&task).and_then(|task| task.assignment.as_ref()).expect("it runs").token;
    let (failure, retry_after) = (Failure::new("MODEL_BUSY", "overloaded"), Some(Duration::from_secs(60)));
    cluster.ok(Command::FailTask { task, token, failure, retryable: true, retry_after });
    assert_eq!(cluster.state.tasks.get(&task).map(|task| task.attempts), Some(0));
    delete_tag(&mut cluster, "v1");
    assert!(cluster.state.runs.get(&child).is_some_and(|run| !run.awaits_lineage));
}

#[test]
fn a_withdrawn_deployment_fails_if_a_person_has_started_it() {
    let mut cluster = shop();
    push_with(&mut cluster, 1, tag("v1"), does("echo"), StartedBy::Api);
    let child = arrive(&mut cluster, 1);
    report(&mut cluster, child, Lineage::Unordered);
    delete_tag(&mut cluster, "v1");
    report(&mut cluster, child, Lineage::Withdrawn);
    assert_eq!((latest(&cluster), cluster.run(1).status), ("", RunStatus::Failed));
    let error = cluster.run(1).error.clone().expect("the run has failed");
    assert!(&*error.code == "DEPLOYMENT_OUTDATED" && error.message.contains("--force"), "{error:?}");
}

#[test]
fn a_commit_that_the_hosts_ci_has_not_passed_is_not_deployed() {
    for (lineage, fault) in [
        (Lineage::Red, "has failed on"),
        (Lineage::Untested, "has no result for"),
        (Lineage::Ambiguous, "keeps one status"),
    ] {
        let mut cluster = shop();
        let change = ProtectionChange { after: Some(vec!["ci.yml".into()]), ..ProtectionChange::default() };
        cluster.ok(RepositoryCommand::SetEnvironment {
            name: REPO.into(),
            environment: "prod".into(),
            change,
        }
        .into());
        deploy(&mut cluster, 1, tag("v1"), lineage);
        let error = cluster.run(1).error.clone().expect("the run has failed");
        assert_eq!((latest(&cluster), &*error.code), ("", "DEPLOYMENT_UNTESTED"));
        assert!(
            error.message.contains(&alloc::format!("needs ci.yml, and the host's CI {fault}")),
            "{error:?}"
        );
    }
}

#[test]
fn a_backport_deploys_only_for_a_person() {
    let mut cluster = shop();
    deploy(&mut cluster, 1, tag("v1.10.0"), Lineage::Unordered);
    deploy(&mut cluster, 2, tag("v1.9.1"), Lineage::Diverged);
    assert_eq!((latest(&cluster), cluster.run(2).status), ("v1.10.0", RunStatus::Failed));
    deploy(&mut cluster, 3, forced("v1.9.1"), Lineage::Diverged);
    assert_eq!(latest(&cluster), "v1.9.1");
}

#[test]
fn a_list_of_changes_is_not_deployed_after_another_ref() {
    for (between, path, deployed) in [("main", "", "merge"), ("hotfix", "", "fix"), ("main", "other", "fix")]
    {
        let mut cluster = shop();
        let on = |name: &str, sha| GitOrigin { tag: None, branch: Some(name.into()), ..tag(sha) };
        deploy(&mut cluster, 1, GitOrigin { path: path.into(), ..on(between, "fix") }, Lineage::Unordered);
        deploy(&mut cluster, 2, GitOrigin { lists_changes: true, ..on("main", "merge") }, Lineage::Ahead);
        assert_eq!(latest(&cluster), deployed);
    }
}

#[test]
fn a_deployment_holds_its_environment_while_it_waits_for_the_host() {
    let mut cluster = shop();
    let [first, second] = [(1, "a"), (2, "b")].map(|(id, name)| {
        push(&mut cluster, id, tag(name));
        arrive(&mut cluster, id)
    });
    report(&mut cluster, second, Lineage::Ahead);
    assert_eq!(latest(&cluster), "");
    report(&mut cluster, first, Lineage::Unordered);
    report(&mut cluster, second, Lineage::Ahead);
    assert_eq!([1, 2].map(|run| cluster.run(run).status), [RunStatus::Completed; 2]);
}

#[test]
fn a_manual_run_of_an_old_commit_does_not_outdate_the_head() {
    let mut cluster = shop();
    let on_main = |sha: &str| GitOrigin { tag: None, branch: Some("main".into()), ..tag(sha) };
    push(&mut cluster, 1, on_main("head"));
    deploy(&mut cluster, 2, GitOrigin { event: GitEvent::Manual, ..on_main("old") }, Lineage::Unordered);
    let child = arrive(&mut cluster, 1);
    report(&mut cluster, child, Lineage::Ahead);
    assert_eq!(latest(&cluster), "head");
}

#[test]
fn a_rollback_does_not_wait_for_the_host() {
    let mut cluster = shop();
    for (id, git) in [(1, tag("a")), (2, tag("b")), (3, forced("a"))] {
        push(&mut cluster, id, git);
        arrive(&mut cluster, id);
    }
    assert_eq!(latest(&cluster), "a");
}

#[test]
fn a_rollback_remembers_each_replaced_commit_until_a_new_one() {
    let mut cluster = shop();
    for (id, git) in [(1, tag("good")), (2, forced("bad")), (3, forced("good"))] {
        deploy(&mut cluster, id, git, Lineage::Unordered);
    }
    assert_eq!(prod(&cluster).rolled_back, [Text::from("bad")]);
    deploy(&mut cluster, 4, tag("bad"), Lineage::RolledBack);
    assert_eq!(latest(&cluster), "good");
    deploy(&mut cluster, 5, tag("fixed"), Lineage::Ahead);
    assert_eq!((latest(&cluster), prod(&cluster).rolled_back.len()), ("fixed", 0));
}

#[test]
fn a_restore_makes_a_waiting_deployment_ask() {
    let mut cluster = shop();
    push(&mut cluster, 1, tag("a"));
    let child = arrive(&mut cluster, 1);
    cluster.ok(Command::StartFromBackup { token_min: Token(0) });
    report(&mut cluster, child, Lineage::Unordered);
    assert_eq!(latest(&cluster), "");
    cluster.ok(answer(child, true, ANN));
    report(&mut cluster, child, Lineage::Unordered);
    assert_eq!(latest(&cluster), "a");
}

#[test]
fn a_restore_adds_its_warning_to_an_open_request() {
    let mut cluster = shop();
    let change = ProtectionChange { approvers: Some(vec!["ann".into()]), ..ProtectionChange::default() };
    cluster
        .ok(RepositoryCommand::SetEnvironment { name: REPO.into(), environment: "prod".into(), change }
            .into());
    push(&mut cluster, 1, tag("a"));
    let child = arrive(&mut cluster, 1);
    cluster.ok(Command::StartFromBackup { token_min: Token(0) });
    let work = cluster.state.runs.get(&child).expect("the deployment waits").steps[0].work.as_deref();
    assert!(matches!(work, Some(Work::Approval(asked)) if asked.as_str().contains("was restored")));
}
