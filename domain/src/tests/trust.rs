//! Tests the table of trust: what the default branch, another branch and a fork may use.

use crate::tests::*;

const REPO: &str = "acme/shop";
const LEVELS: [(u128, Trust); 3] = [(1, Trust::Trusted), (2, Trust::Branch), (3, Trust::Fork)];

fn put(grants: Grants, expect: Expect) -> Command {
    let settings =
        Box::new(RepositorySettings { default_branch: "main".into(), grants, ..Default::default() });
    let credentials = Some(Sealed { key_id: "k".into(), bytes: vec![1] });
    RepositoryCommand::Put { name: REPO.into(), settings, credentials, expect }.into()
}

fn secret(environment: Option<&str>) -> Command {
    let (name, sealed) =
        (SecretScope::key(REPO, environment, "KEY"), Sealed { key_id: "k".into(), bytes: vec![1] });
    let scope =
        SecretScope { repo: REPO.into(), environment: environment.map(Text::from), for_branches: false };
    AccessCommand::SetScopedSecret { name, sealed, scope }.into()
}

fn labels(pairs: &[(&str, &str)]) -> Labels {
    pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect()
}

pub(super) fn connected(grants: Grants) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.ok(put(grants, Expect::Absent));
    add_worker(&mut cluster, ANN, &[(FORKS_LABEL, "true")]);
    cluster
}

fn add_worker(cluster: &mut Cluster, name: &str, own: &[(&str, &str)]) {
    let Command::RegisterComponent(mut info) = registration(name, 9) else { unreachable!("it registers") };
    info.capabilities.push("run".into());
    info.labels = labels(&[own, &[("orc.container", "true"), ("orc.checkout", "1")]].concat());
    let (component, session) = (info.id.clone(), SessionId(Uuid::from_u128(cluster.rev.into())));
    cluster.ok(Command::RegisterComponent(info));
    cluster.ok(Command::ConnectComponent { component, session, node: NodeId(1), held: vec![] });
}

pub(super) fn script() -> StepDef {
    StepDef { labels: labels(&[("orc.container", "true")]), ..step("work", &[], does("run")) }
}

/// Each run has a group of its own, so that no run waits for another.
fn commit(cluster: &Cluster, id: u128, trust: Trust, work: StepDef) -> CreateRun {
    let git = GitOrigin {
        repo: REPO.into(),
        repo_id: cluster.state.repositories.get(&REPO.into()).unwrap().id,
        path: ".orc/ci.yaml".into(),
        branch: (trust != Trust::Fork).then(|| if trust == Trust::Trusted { "main" } else { "fix" }.into()),
        pr: (trust == Trust::Fork).then_some(7),
        trust,
        ..GitOrigin::default()
    };
    let mut definition = definition(100 + id, vec![work]);
    Arc::make_mut(&mut definition).concurrency = Some(Concurrency::new(None, 1, OnConflict::Queue));
    CreateRun {
        body: Some(definition.clone()),
        origin: Origin { git: Some(git.into()), ..Origin::default() },
        group: Some(Group { name: id.to_string().into(), limit: 1, on_conflict: OnConflict::Queue }),
        ..CreateRun::new(run_id(id), definition.id)
    }
}

pub(super) fn start(cluster: &mut Cluster, id: u128, trust: Trust, work: StepDef) {
    cluster.ok(Command::CreateRun(commit(cluster, id, trust, work).into()));
}

fn is_refused(cluster: &mut Cluster, id: u128) -> bool {
    if cluster.run(id).steps[0].status == StepStatus::Evaluating {
        cluster.evaluated(id, 0, Evaluation::Proceed { config: None });
    }
    cluster.run(id).error.as_ref().is_some_and(|error| &*error.code == NOT_GRANTED)
}

fn granted() -> Grants {
    let own = vec![Text::from("ci.*")];
    let (workflows, actions) = (vec!["other".into()], vec!["http".into()]);
    Grants { state: own.clone(), events: own, workflows, actions, messages: true, ..Grants::default() }
}

#[test]
fn only_the_default_branch_and_listed_tags_are_trusted() {
    let trusted_tags = vec!["v*".into()];
    let settings = RepositorySettings { default_branch: "main".into(), trusted_tags, ..Default::default() };
    for (branch, tag, pr, expected) in [
        (Some("main"), None, None, Trust::Trusted),
        (None, Some("v1.2.3"), None, Trust::Trusted),
        (Some("v1"), None, None, Trust::Branch),
        (None, Some("main"), None, Trust::Branch),
        (Some("main"), None, Some(1), Trust::Branch),
    ] {
        let git =
            GitOrigin { branch: branch.map(Text::from), tag: tag.map(Text::from), pr, ..Default::default() };
        assert_eq!(
            [false, true].map(|is_fork| settings.trust_of(Rules::LATEST, &git, is_fork)),
            [expected, Trust::Fork]
        );
    }
}

#[test]
fn a_worker_that_requires_a_sandbox_fits_only_isolated_scripts_and_agents() {
    let mut cluster = Cluster::new();
    add_worker(
        &mut cluster,
        ANN,
        &[("orc.sandbox", "true"), ("orc.host", "false"), ("orc.host.agents", "false")],
    );
    let worker = cluster.state.components.get(&ANN.parse().unwrap()).unwrap();
    for action in ["run", "agent", "echo"] {
        assert_eq!(worker.fits(action, &labels(&[])), action == "echo");
        for label in ["orc.sandbox", "orc.container"] {
            assert!(worker.fits(action, &labels(&[(label, "true")])), "{action} with {label}");
        }
    }
}

#[test]
fn a_step_needs_its_grant_and_a_fork_has_none() {
    let writes = |key: &str, snapshot| StepKind::State {
        writes: vec![(key.parse().unwrap(), "1".into())],
        templated: false,
        reads: vec![],
        if_version: None,
        deletes: vec![],
        snapshot,
    };
    for (kind, is_covered) in [
        (does("http"), true),
        (does("deploy"), false),
        (writes("ci.last", None), true),
        (writes("prod.last", None), false),
        (writes("ci.last", Some(Json::null())), false),
        (StepKind::Emit { kind: "ci.done".into(), data: Json::null(), templated: false }, true),
        (StepKind::Event { kind: "ci.*".into(), filter: None }, true),
        (StepKind::Event { kind: "ci.**".into(), filter: None }, false),
        (StepKind::Message { request: "{}".into(), templated: false }, true),
    ] {
        for (grants, is_allowed) in [(Grants::default(), false), (granted(), is_covered)] {
            let mut cluster = connected(grants);
            for (id, trust) in LEVELS {
                start(&mut cluster, id, trust, step("work", &[], kind.clone()));
                assert_eq!(
                    is_refused(&mut cluster, id),
                    !is_allowed || trust == Trust::Fork,
                    "{kind:?} {trust:?}"
                );
            }
        }
    }
}

#[test]
fn permissions_cannot_exceed_the_grants() {
    for (keys, expected) in [("ci.a*", [false, false, true]), ("ci.**", [true; 3])] {
        let mut cluster = connected(granted());
        let refused = LEVELS.map(|(id, trust)| {
            let mut create = commit(&cluster, id, trust, script());
            let permissions = Permissions { state: vec![keys.into()], ..Permissions::default() };
            Arc::make_mut(create.body.as_mut().unwrap()).options.permissions = Some(permissions.into());
            cluster.ok(Command::CreateRun(create.into()));
            is_refused(&mut cluster, id)
        });
        assert_eq!(refused, expected);
    }
}

#[test]
fn tasks_reach_only_granted_workers_and_forks_only_those_that_opt_in() {
    let mut cluster = connected(Grants { workers: labels(&[("pool", "ci")]), ..Grants::default() });
    let assigned = |cluster: &Cluster| {
        LEVELS.map(|(id, _)| cluster.state.tasks.get(&step_task(id, 0)).unwrap().assignment.is_some())
    };
    for (id, trust) in LEVELS {
        start(&mut cluster, id, trust, script());
    }
    assert_eq!(assigned(&cluster), [false; 3]);
    add_worker(&mut cluster, BOB, &[("pool", "ci")]);
    assert_eq!(assigned(&cluster), [true, true, false]);
    add_worker(&mut cluster, "cy", &[("pool", "ci"), (FORKS_LABEL, "true")]);
    assert_eq!(assigned(&cluster), [true; 3]);

    start(&mut cluster, 4, Trust::Fork, step("host", &[], does("run")));
    start(&mut cluster, 5, Trust::Branch, StepDef { labels: labels(&[("pool", "prod")]), ..script() });
    start(&mut cluster, 6, Trust::Branch, StepDef { only_if: Some("true".into()), ..script() });
    let scheduling = Box::new(Scheduling { labels: labels(&[("pool", "prod")]), ..Scheduling::default() });
    cluster.evaluated(
        6,
        0,
        Evaluation::Scheduled { found: Evaluation::Proceed { config: None }.into(), scheduling },
    );
    assert_eq!([4, 5, 6].map(|id| is_refused(&mut cluster, id)), [true; 3]);
}

#[test]
fn a_worker_of_agents_tests_their_commits_but_not_those_of_forks() {
    for (action, own, tests_agent_commit, is_taken) in [
        ("agent", ("pool", "ci"), true, true),
        ("agent", ("pool", "ci"), false, false),
        ("agent", ("orc.agent.commits", "false"), true, false),
        ("agent", ("orc.sandbox", "false"), true, false),
        ("agent", ("orc.checkout", "0"), true, false),
        ("http", ("pool", "ci"), true, false),
        ("http", (FORKS_LABEL, "true"), true, true),
    ] {
        let mut cluster = Cluster::new();
        cluster.ok(put(Grants::default(), Expect::Absent));
        let Command::RegisterComponent(mut info) = registration(ANN, 1) else { unreachable!("it registers") };
        info.capabilities = vec!["run".into(), action.into()];
        info.labels = labels(&[("orc.sandbox", "true"), ("orc.checkout", "1")]);
        info.labels.extend(labels(&[own]));
        let (component, session) = (info.id.clone(), SessionId(Uuid::from_u128(1)));
        cluster.ok(Command::RegisterComponent(info));
        cluster.ok(Command::ConnectComponent { component, session, node: NodeId(1), held: vec![] });

        let work = StepDef { labels: labels(&[("orc.sandbox", "true")]), ..script() };
        let mut create = commit(&cluster, 1, Trust::Fork, work);
        Arc::make_mut(create.origin.git.as_mut().unwrap()).tests_agent_commit = tests_agent_commit;
        cluster.ok(Command::CreateRun(create.into()));
        let task = cluster.state.tasks.get(&step_task(1, 0)).unwrap();
        assert_eq!(task.assignment.is_some(), is_taken, "{action} {own:?} {tests_agent_commit}");
    }
}

#[test]
fn a_review_has_only_sandboxes_and_the_actions_for_its_pull_request() {
    let (review, comment, sandbox) = (GitEvent::Review, GitEvent::Comment, "orc.sandbox");
    for (event, granted, action, label, is_allowed) in [
        (review, "agent", "agent", sandbox, true),
        (review, "agent", "agent", "pool", false),
        (review, "http", "agent", sandbox, false),
        (review, "http", "run", "orc.container.sandbox", true),
        (review, "**", "run", "orc.container", false),
        (review, "repo.*", "repo.review", "pool", true),
        (comment, "repo.*", "repo.comment", "pool", true),
        (comment, "**", "http", "pool", false),
        (comment, "**", "repo.get_issue", "pool", false),
        (comment, "**", "repo.merge", "pool", false),
        (comment, "**", "repo.land", "pool", false),
        (comment, "repo.land", "repo.land", "pool", true),
        (review, "repo.land", "repo.land", "pool", false),
    ] {
        let state = vec!["**".into()];
        let cluster = connected(Grants { actions: vec![granted.into()], state, ..Grants::default() });
        let repository = cluster.state.repositories.get(&REPO.into());
        let git = GitOrigin { repo_id: repository.unwrap().id, event, ..GitOrigin::default() };
        let work = StepDef { labels: labels(&[(label, "true")]), ..step("work", &[], does(action)) };
        let rights = Rights::of(&git, repository);
        assert_eq!(
            rights.check_step(&work, None).is_ok(),
            is_allowed,
            "{event:?} {granted} {action} {label}"
        );
        assert!(rights.check_state("key").is_err());
    }
}

#[test]
fn only_the_scripts_of_a_review_need_a_worker_that_confines_them() {
    for (action, is_confined) in [("run", true), ("repo.review", false)] {
        let mut cluster = connected(Grants { actions: vec!["repo.*".into()], ..Grants::default() });
        let work = StepDef { labels: labels(&[("orc.sandbox", "true")]), ..step("work", &[], does(action)) };
        let mut create = commit(&cluster, 1, Trust::Fork, work);
        Arc::make_mut(create.origin.git.as_mut().unwrap()).event = GitEvent::Review;
        cluster.ok(Command::CreateRun(create.into()));
        let demanded = &cluster.state.tasks.get(&step_task(1, 0)).unwrap().labels;
        assert_eq!(["orc.review", FORKS_LABEL].map(|name| demanded.contains_key(name)), [is_confined; 2]);
    }
}

fn with_merge(retry_limit: u32) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.ok(put(Grants { actions: vec!["repo.*".into()], ..Grants::default() }, Expect::Absent));
    let Command::RegisterComponent(mut info) = registration(ANN, 1) else { unreachable!("it registers") };
    info.capabilities.push("repo.merge".into());
    let (component, session) = (info.id.clone(), SessionId(Uuid::from_u128(1)));
    cluster.ok(Command::RegisterComponent(info));
    cluster.ok(Command::ConnectComponent { component, session, node: NodeId(1), held: vec![] });
    let mut work = StepDef { timeout: Duration::from_secs(200), ..step("merge", &[], does("repo.merge")) };
    work.retry.limit = retry_limit;
    start(&mut cluster, 1, Trust::Trusted, work);
    cluster
}

#[test]
fn only_the_wait_for_the_host_ends_early() {
    for (code, is_woken) in [("MERGE_REFUSED", true), ("HOST_UNAVAILABLE", false)] {
        let (mut cluster, id) = (with_merge(3), step_task(1, 0));
        let (token, failure) = (cluster.token(id), Failure::new(code, "not now"));
        let retry_after = Some(Duration::from_secs(30));
        cluster.ok(Command::FailTask { task: id, token, failure, retryable: true, retry_after });
        let (repo, repo_id) =
            cluster.state.repositories.iter().map(|(name, row)| (name.clone(), row.id)).next().unwrap();
        // The second command meets a running attempt.
        for _ in 0..2 {
            let command = crate::IntakeCommand::WakeMerges { tasks: vec![id, id, step_task(2, 0)] };
            cluster.ok(Command::from(crate::DeliveryCommand::Intake {
                repo: repo.clone(),
                repo_id,
                command,
            }));
            let task = cluster.state.tasks.get(&id).unwrap();
            assert_eq!((task.assignment.is_some(), task.attempts), (is_woken, 1), "{code}");
        }
    }
}

#[test]
fn a_merge_waits_without_a_slot_until_its_timeout() {
    let (mut cluster, id) = (with_merge(1), step_task(1, 0));
    let (began, mut pause_count) = (cluster.clock, 0);
    loop {
        let (token, failure) = (cluster.token(id), Failure::new("MERGE_REFUSED", "a status is pending"));
        let retry_after = Some(Duration::from_secs(1));
        cluster.ok(Command::FailTask { task: id, token, failure, retryable: true, retry_after });
        let Some(task) = cluster.state.tasks.get(&id).filter(|task| !task.status.is_terminal()) else {
            break;
        };
        assert_eq!((task.attempts, task.failures, task.assignment.is_some()), (0, 0, false));
        let pause = task.retry_at.expect("the task has a pause").since(cluster.clock);
        cluster.pass(pause);
        pause_count += 1;
    }
    assert!(pause_count > 20, "the limit for unfit workers does not apply");
    assert!((160..200).contains(&cluster.clock.since(began).as_secs()));
    assert_eq!(cluster.run(1).steps[0].status, StepStatus::Failed);
}

#[test]
fn a_fork_cannot_use_up_the_rate_limit_of_its_repository() {
    let (mut cluster, mut work) = (connected(Grants::default()), script());
    let rate_limits = vec![RateLimit { key: "api".into(), limit: 1, per: Duration::from_secs(60) }];
    work.options.scheduling = Some(Box::new(Scheduling { rate_limits, ..Scheduling::default() }));
    for (id, trust, starts) in [(1, Trust::Fork, true), (2, Trust::Trusted, true), (3, Trust::Branch, false)]
    {
        start(&mut cluster, id, trust, work.clone());
        assert_eq!(cluster.state.tasks.get(&step_task(id, 0)).unwrap().assignment.is_some(), starts);
    }
}

#[test]
fn a_ref_reads_trusted_file_caches_and_writes_its_own() {
    let mut cluster = connected(Grants::default());
    for (id, trust) in LEVELS {
        start(&mut cluster, id, trust, script());
    }
    for (writer, expected) in [(3, [0, 0, 3]), (1, [1, 1, 3]), (2, [1, 2, 3])] {
        assert!(cache_scopes::save(&mut cluster, writer, "deps", 9));
        let find = |run| cluster.state.find_cache(step_task(run, 0), &"deps".into(), &[]);
        assert_eq!([1, 2, 3].map(|run| find(run).map_or(0, |cache| cache.id().0.as_u128())), expected);
    }
    let config = format!(r#"{{"id":"{}"}}"#, ArtifactId(Uuid::from_u128(2))).into();
    let kind = StepKind::Task { action: "run".into(), config, templated: false };
    start(&mut cluster, 4, Trust::Fork, StepDef { kind, ..script() });
    assert!(is_refused(&mut cluster, 4), "the id of another run's file gives no access");
}

#[test]
fn a_ref_reads_trusted_outputs_and_stores_its_own() {
    let mut cluster = connected(Grants::default());
    let work = StepDef { cache: Some(Cache { key: "k".into(), age_max: None }), ..script() };
    for (id, trust, maker) in
        [(1, Trust::Fork, "1"), (2, Trust::Trusted, "2"), (3, Trust::Branch, "2"), (4, Trust::Fork, "1")]
    {
        start(&mut cluster, id, trust, work.clone());
        let mut key = CacheKey([1; 16]);
        key.0[8..].fill(trust as u8);
        cluster.evaluated(id, 0, Evaluation::Cacheable { key, config: None });
        if cluster.steps(id) == ["running"] {
            cluster.complete(step_task(id, 0), &id.to_string());
        }
        assert_eq!(cluster.run(id).outputs, Some(maker.into()));
    }
}

#[test]
fn a_group_of_the_same_name_cancels_only_runs_of_the_same_ref() {
    let mut cluster = connected(Grants::default());
    for (id, trust) in LEVELS.into_iter().chain([(4, Trust::Fork)]) {
        let group = Some(Group { name: "g".into(), limit: 1, on_conflict: OnConflict::CancelRunning });
        cluster.ok(Command::CreateRun(CreateRun { group, ..commit(&cluster, id, trust, script()) }.into()));
    }
    assert_eq!([1, 2, 3].map(|id| cluster.run(id).status.name()), ["running", "running", "cancelling"]);
    assert_eq!(&*cluster.run(1).workflow_name(), "acme/shop/.orc/ci.yaml");
}

#[test]
fn a_workflow_that_a_branch_calls_keeps_the_level_and_waits_in_its_group() {
    let mut cluster = connected(granted());
    let group = Group { name: "g".into(), limit: 1, on_conflict: OnConflict::CancelRunning };
    let (caller, call) = calls::calls(false, Some(group));
    for (id, trust) in LEVELS {
        start(&mut cluster, id, trust, step("call", &[], caller.steps[0].kind.clone()));
        cluster.evaluated(id, 0, call.clone());
    }
    assert!(is_refused(&mut cluster, 3));
    let children = [1, 2].map(|id| cluster.state.runs.get(&cluster.children(id)[0]).unwrap());
    let seen = children.map(|run| (run.status, run.origin.trusted_workflow().is_some()));
    assert_eq!(seen, [(RunStatus::Running, true), (RunStatus::Queued, false)]);
}

#[test]
fn the_calls_of_a_task_keep_the_level_of_its_commit() {
    let mut cluster = connected(granted());
    cluster.ok(workflows::applied("other", 1));
    start(&mut cluster, 1, Trust::Branch, script());
    let task = Caller::Attempt(step_task(1, 0), cluster.token(step_task(1, 0)));
    let workflow = Some(WorkflowRef { name: "other".parse().unwrap(), version: 1 });
    let stored = CreateRun {
        origin: Origin { workflow, ..Origin::default() },
        ..commit(&cluster, 2, Trust::Trusted, script())
    };
    cluster.ok(Command::CreateRun(stored.into()).by(task, None));
    assert_eq!(cluster.run(2).origin.git, cluster.run(1).origin.git);

    let first = cluster.state.journal.events.len();
    cluster.ok(Command::PostEvent { kind: "ci.done".into(), data: Json::null() }.by(task, None));
    assert_eq!(cluster.state.journal.events[first].event.acting_run(), Some((run_id(1), 1)));
}

#[test]
fn a_repository_with_a_reused_name_inherits_nothing() {
    let mut cluster = connected(Grants::default());
    start(&mut cluster, 1, Trust::Trusted, script());
    assert!(cache_scopes::save(&mut cluster, 1, "deps", 9));
    let old = commit(&cluster, 2, Trust::Trusted, script());
    assert_eq!(
        cluster.refused(put(granted(), Expect::Absent)),
        RepositoryRejection::Exists(REPO.into()).into()
    );
    cluster.ok(secret(None));
    cluster.ok(RepositoryCommand::Remove { name: REPO.into() }.into());
    assert_eq!((cluster.run(1).status, cluster.state.caches().len()), (RunStatus::Cancelling, 0));
    assert!(cluster.state.secrets.is_empty());
    assert_eq!(cluster.refused(secret(None)), RepositoryRejection::Unknown(REPO.into()).into());

    cluster.ok(put(granted(), Expect::Absent));
    let mut edited = commit(&cluster, 3, Trust::Trusted, script());
    edited.origin.edited_step = Some("work".into());
    for create in [old, edited] {
        let rejection = cluster.refused(Command::CreateRun(create.into()));
        assert!(matches!(rejection, Rejection::Repository(RepositoryRejection::Untrusted(_))));
    }
}

#[test]
fn a_secret_of_an_environment_exists_only_together_with_it() {
    let mut cluster = connected(Grants::default());
    assert_eq!(
        cluster.refused(secret(Some("live"))),
        RepositoryRejection::EnvironmentUnknown("live".into()).into()
    );
    let change = ProtectionChange::default();
    cluster
        .ok(RepositoryCommand::SetEnvironment { name: REPO.into(), environment: "live".into(), change }
            .into());
    cluster.ok(secret(Some("live")));
    cluster.ok(secret(None));
    cluster.ok(RepositoryCommand::RemoveEnvironment { name: REPO.into(), environment: "live".into() }.into());
    assert_eq!(Vec::from_iter(cluster.state.secrets.iter().map(|(name, _)| &**name)), ["acme/shop:KEY"]);
}

#[test]
fn untrusted_outputs_are_evicted_before_trusted_ones() {
    let mut cluster = connected(Grants::default());
    let work = StepDef { cache: Some(Cache { key: "k".into(), age_max: None }), ..script() };
    for (id, trust) in LEVELS {
        start(&mut cluster, id, trust, work.clone());
        cluster.evaluated(id, 0, Evaluation::Cacheable { key: CacheKey(id.to_le_bytes()), config: None });
        cluster.complete(step_task(id, 0), "1");
        cluster.pass(Duration::from_secs(1));
    }
    let (mut index, now) = (cluster.state.indexes.outputs.clone(), cluster.clock);
    let huge = CachedOutput {
        output: "1".repeat(CachedOutput::BYTES_MAX).into(),
        run: run_id(9),
        at: now,
        rank: cluster.rev,
    };
    index.add(CacheKey([9; 16]), &huge);
    for maker in [2, 3, 1] {
        let key = index.output_to_evict(now).unwrap();
        let evicted = cluster.state.outputs.get(&key).unwrap();
        assert_eq!(evicted.run, run_id(maker));
        index.remove(key, evicted);
    }
}

#[test]
fn a_fork_gets_neither_granted_submodules_nor_the_caches_of_their_runs() {
    for (has_grant, has_submodules) in [(true, true), (true, false), (false, true)] {
        let submodules = Vec::from_iter(has_grant.then(|| Text::from("acme/*")));
        let mut cluster = connected(Grants { submodules, ..Grants::default() });
        let work = StepDef { cache: Some(Cache { key: "k".into(), age_max: None }), ..script() };
        let is_private = has_grant && has_submodules;
        for (id, trust) in LEVELS {
            let mut create = commit(&cluster, id, trust, work.clone());
            Arc::make_mut(create.origin.git.as_mut().unwrap()).has_submodules = has_submodules;
            cluster.ok(Command::CreateRun(create.into()));
            let git = cluster.run(id).origin.git.clone().unwrap();
            let rights = Rights::of(&git, cluster.state.repositories.get(&REPO.into()));
            assert_eq!(rights.submodules().is_empty(), !is_private || trust == Trust::Fork);
        }
        cluster.ok(put(Grants::default(), Expect::Any));
        // This run must not pass the files on to forks in a cache of its own.
        start(&mut cluster, 4, Trust::Trusted, work);
        let cacheable = Evaluation::Cacheable { key: CacheKey([2; 16]), config: None };
        cluster.evaluated(1, 0, cacheable.clone());
        assert!(cache_scopes::save(&mut cluster, 1, "deps", 9));
        cluster.complete(step_task(1, 0), "1");
        for (id, hits) in [(2, true), (3, !is_private), (4, !is_private)] {
            assert_eq!(cluster.state.find_cache(step_task(id, 0), &"deps".into(), &[]).is_some(), hits);
            cluster.evaluated(id, 0, cacheable.clone());
            assert_eq!(cluster.run(id).outputs == Some("1".into()), hits);
        }
    }
}
