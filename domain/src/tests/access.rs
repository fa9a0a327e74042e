//! Tokens, callers, owned components, approvals by proven names, stored secrets and the audit.

use crate::tests::*;

const HOUR: Duration = Duration::from_secs(3600);
const HASH: TokenHash = TokenHash([7; 32]);
const ENDED: Rejection = Rejection::Access(AccessRejection::CallerEnded);

fn id(name: &str) -> TokenId {
    format!("{name:0>10}").parse().expect("an id")
}

fn by(name: &str, command: impl Into<Command>) -> Command {
    command.into().by(Caller::Token(id(name)), None)
}

fn add(id: TokenId, name: &str) -> Command {
    let (roles, limits) = (vec![AccessRole::Admin], TokenLimits::default());
    AccessCommand::AddToken(NewToken {
        id,
        name: name.into(),
        hash: HASH,
        roles,
        limits,
        ttl: Some(HOUR),
        repositories: vec![],
    })
    .into()
}

fn session(name: &str) -> AccessCommand {
    AccessCommand::AddSession { id: id(name), hash: HASH, ttl: 12 * HOUR }
}

fn post() -> Command {
    Command::PostEvent { kind: "built".into(), data: Json::null() }
}

fn in_mode(mode: AccessMode) -> Cluster {
    let mut cluster = Cluster::new();
    for name in [ANN, BOB, "eve"] {
        cluster.ok(add(id(name), name));
    }
    cluster.ok(AccessCommand::SetMode { mode, audit_all: None }.into());
    cluster.state.journal.events.clear();
    cluster
}

fn audit(cluster: &Cluster) -> Vec<&str> {
    cluster
        .state
        .journal
        .events
        .iter()
        .filter_map(|recorded| Some(recorded.event.access()?.fact.what()))
        .collect()
}

#[test]
fn older_rules_accept_nothing_new() {
    let mut cluster = Cluster::under(Rules::V3);
    for command in [add(id(ANN), ANN), post().by(Caller::Local(NodeId(1)), None), create_run(1, &reviewed())]
    {
        assert_eq!(command.describe().feature.rules_min, Rules::V4);
        assert!(cluster.refused(command).to_string().contains("orc cluster upgrade"));
    }
    assert_eq!(cluster.state.waiting(), 0);
}

#[test]
fn a_revoked_token_is_rejected_with_its_sessions_invitations_and_replays() {
    let mut cluster = in_mode(AccessMode::On);
    cluster.ok(by(ANN, session("s")));
    cluster.ok(by("s", AccessCommand::AddInvite { id: id("i"), hash: HASH, ttl: HOUR }));
    let idempotency = Some(Idempotency { key: IdempotencyKey([1; 16]), request: 1 });
    let repeated = Proposal { command: by(ANN, post()), idempotency };
    cluster.propose(repeated.clone());
    assert!(cluster.propose(repeated.clone()).replayed);
    cluster.ok(by(BOB, AccessCommand::Revoke(id(ANN))));
    assert_eq!(cluster.propose(repeated).result, Err(ENDED));
    assert_eq!(cluster.refused(by("s", post())), ENDED);
    cluster.refused(AccessCommand::UseInvite { id: id("i"), node: NodeId(2) }.into());
    assert_eq!(audit(&cluster)[2..], ["event.post", "token.revoke", "invite.revoke", "session.revoke"]);
}

#[test]
fn sessions_are_limited_and_expire_with_their_token() {
    let mut cluster = in_mode(AccessMode::On);
    for number in 0..33 {
        cluster.ok(by(ANN, session(&number.to_string())));
    }
    assert_eq!(cluster.refused(by("0", post())), ENDED);
    assert!(matches!(cluster.refused(by("1", session("s"))), Rejection::Invalid(_)));
    cluster.pass(HOUR);
    assert_eq!([cluster.refused(by(ANN, post())), cluster.refused(by("1", post()))], [ENDED, ENDED]);
    cluster.pass(7 * 24 * HOUR);
    cluster.ok(add(id("new"), ANN));
    assert_eq!(cluster.state.tokens.len(), 1);
}

#[test]
fn without_access_on_an_ended_token_counts_as_none_but_changes_no_rights() {
    let mut cluster = in_mode(AccessMode::Observe);
    cluster.pass(HOUR);
    cluster.ok(by(ANN, post()));
    assert_eq!(cluster.refused(by(ANN, add(id("new"), ANN))), ENDED);
    assert!(audit(&cluster).is_empty());
}

#[test]
fn a_token_cannot_have_the_name_of_another_kind_of_caller() {
    for name in ["", "local", "task:1", "ann,bob", "*"] {
        Cluster::new().refused(add(id("1"), name));
    }
}

#[test]
fn an_invitation_works_once_and_only_for_joining() {
    let mut cluster = in_mode(AccessMode::On);
    cluster.ok(AccessCommand::AddInvite { id: id("i"), hash: HASH, ttl: HOUR }.into());
    let join = |name| AccessCommand::UseInvite { id: id(name), node: NodeId(2) }.into();
    assert_eq!(cluster.refused(by("i", post())), ENDED);
    cluster.refused(join(ANN));
    cluster.ok(join("i"));
    assert_eq!(cluster.refused(join("i")), AccessRejection::InviteEnded.into());
}

#[test]
fn only_the_owner_speaks_for_a_component_while_access_is_on() {
    for mode in AccessMode::ALL {
        let mut cluster = in_mode(mode);
        cluster.connect("gpu", 1, vec![]);
        cluster.ok(by(ANN, registration("gpu", 1)));
        cluster.start_run(1, vec![step("work", &[], does("a"))]);
        let task = step_task(1, 0);
        let result = Command::CompleteTask { task, token: cluster.token(task), output: Json::null() };
        for command in [by(BOB, result), by(BOB, registration("gpu", 2)), registration("gpu", 3)] {
            assert_eq!(cluster.propose(command).result.is_err(), mode == AccessMode::On);
        }
    }
}

/// An approval with `selfApproval: false`, and a manual step.
pub(super) fn reviewed() -> Arc<Definition> {
    let kind = StepKind::Approval {
        request: "{}".into(),
        templated: false,
        approvers: vec![],
        on_timeout: OnTimeout::Reject,
    };
    let mut steps = vec![step("review", &[], kind), step("deploy", &[], does("b"))];
    steps[0].options.self_approval = Some(false);
    steps[1].options.manual = true;
    definition(8, steps)
}

pub(super) fn approve(run: RunId, name: &str) -> Command {
    Command::DecideApproval {
        run,
        step: 0,
        approved: true,
        by: name.into(),
        comment: None,
        output: Json::null(),
    }
}

fn assert_starters(cluster: &mut Cluster, run: RunId, starters: &[&str]) {
    for &name in starters {
        assert_eq!(
            cluster.refused(by(name, approve(run, name))),
            AccessRejection::SelfApproval { name: name.into() }.into()
        );
        assert_eq!(
            cluster.refused(by(name, approve(run, "eve"))),
            AccessRejection::OtherName { name: name.into() }.into()
        );
    }
    cluster.ok(by("eve", approve(run, "eve")));
}

#[test]
fn users_who_started_played_or_repeated_a_run_cannot_approve_it() {
    let mut cluster = in_mode(AccessMode::On);
    let labelled = |run, user: &str, earlier| {
        let labels = [(USER_LABEL.into(), user.into())].into();
        Command::CreateRun(Box::new(CreateRun {
            labels,
            earlier,
            body: Some(reviewed()),
            ..CreateRun::new(run_id(run), reviewed().id)
        }))
    };
    cluster.ok(by(ANN, labelled(1, "eve", None)));
    cluster.ok(by(BOB, Command::PlayStep { run: run_id(1), step: 1 }));
    assert_starters(&mut cluster, run_id(1), &[ANN, BOB]);
    cluster.ok(by(BOB, labelled(2, ANN, Some(Earlier { run: run_id(1), how: Repeat::Retry }))));
    assert_starters(&mut cluster, run_id(2), &[ANN, BOB]);
    cluster.ok(labelled(3, "eve", None));
    assert!(cluster.run(3).labels.is_empty(), "a run without a caller has no user");
}

#[test]
fn a_called_workflow_has_the_starters_of_its_caller() {
    for detach in [false, true] {
        let mut cluster = in_mode(AccessMode::On);
        let (whole, Evaluation::Child(mut start)) = calls::calls(detach, None) else { unreachable!() };
        start.body = Some(reviewed());
        cluster.ok(by(ANN, create_run(1, &Arc::new(whole))));
        cluster.evaluated(1, 0, Evaluation::Child(start));
        let (child, _) = cluster.state.approvals((run_id(0), 0), 1)[0];
        assert_starters(&mut cluster, child, &[ANN]);
    }
}

#[test]
fn a_task_acts_for_the_starter_of_its_run_until_its_attempt_ends() {
    let mut cluster = in_mode(AccessMode::On);
    cluster.connect("gpu", 1, vec![]);
    cluster.ok(by(ANN, create_run(1, &definition(1, vec![step("work", &[], does("a"))]))));
    let task = Caller::Attempt(step_task(1, 0), cluster.token(step_task(1, 0)));
    cluster.ok(create_run(2, &reviewed()).by(task, None));
    cluster.complete(step_task(1, 0), "1");
    assert_eq!(cluster.refused(post().by(task, None)), ENDED);
    assert_starters(&mut cluster, run_id(2), &[ANN]);
}

#[test]
fn the_audit_changes_no_answer_and_records_state_writes_only_on_request() {
    let mut cluster = in_mode(AccessMode::On);
    let apply = Command::ApplyWorkflow(Box::new(ApplyWorkflow {
        name: "flow".parse().expect("a name"),
        definition: reviewed(),
        expect: Expect::Any,
        schedules: vec![],
        others: vec![],
    }));
    let write =
        Command::SetState { key: "a".parse().expect("a key"), value: Some("1".into()), expect: Expect::Any };
    for made in [true, false] {
        assert_eq!(cluster.ok(by(ANN, apply.clone())), Answer::Version { version: 1, made });
        cluster.ok(by(ANN, write.clone()));
        cluster.ok(AccessCommand::SetMode { mode: AccessMode::On, audit_all: Some(true) }.into());
    }
    assert_eq!(audit(&cluster), ["workflow.apply", "access.set", "workflow.apply", "state.set"]);
}

#[test]
fn a_rewrap_never_replaces_a_newer_value() {
    let mut cluster = Cluster::new();
    let sealed = |byte| Sealed { key_id: "key".into(), bytes: vec![byte; 150_000] };
    let set = |name: &str, byte| {
        AccessCommand::SetSecret { name: name.into(), sealed: sealed(byte), workflows: vec![] }.into()
    };
    let rewrap =
        |old| AccessCommand::RewrapSecret { name: "A".into(), old: sealed(old), new: sealed(9) }.into();
    for name in ["A", "B", "C", "D", "E", "F"] {
        cluster.ok(set(name, 1));
    }
    assert!(cluster.refused(set("G", 1)).to_string().contains("all secrets together"));
    assert_eq!(cluster.ok(set("A", 2)), Answer::Version { version: 2, made: true });
    cluster.refused(rewrap(1));
    cluster.ok(rewrap(2));
    let secret = &cluster.state.access_rows().secrets["A"];
    assert_eq!((secret.version, &secret.sealed), (2, &sealed(9)));
}

pub(super) fn changed_names(cluster: &Cluster) -> Vec<Text> {
    let names = |recorded: &Arc<Recorded>| match &recorded.event.access()?.fact {
        AccessFact::Changed(.., names) => Some(names.clone()),
        _ => None,
    };
    cluster.state.journal.events.iter().filter_map(names).flatten().collect()
}

#[test]
fn a_user_who_sets_a_variable_is_recorded_and_cannot_approve() {
    let mut cluster = in_mode(AccessMode::On);
    cluster.connect("gpu", 1, vec![]);
    cluster.start(1, approvals::with_target(vec![approvals::ask(&[1]), step("build", &[], does("a"))]));
    cluster.ok(by(BOB, approvals::set_target(run_id(1))));
    cluster.complete(step_task(1, 1), "1");
    assert_starters(&mut cluster, run_id(1), &[BOB]);
    assert_eq!(changed_names(&cluster), [Text::from("target")]);
}

#[test]
fn changes_of_reserved_keys_are_always_recorded() {
    let mut cluster = in_mode(AccessMode::On);
    let key = |name: &str| name.parse::<StateKey>().unwrap();
    for (name, value) in [("orchid", Some("1")), ("orc.a", Some("1")), ("orc.a", None)] {
        cluster.ok(by(
            ANN,
            Command::SetState { key: key(name), value: value.map(Json::from), expect: Expect::Any },
        ));
    }
    let writes = vec![(key("a"), "1".into()), (key("orc.b"), "1".into())];
    let kind = StepKind::State {
        writes,
        templated: false,
        reads: vec![],
        if_version: None,
        deletes: vec![],
        snapshot: None,
    };
    cluster.start_run(1, vec![step("write", &[], kind)]);
    assert_eq!(audit(&cluster), ["state.set", "state.delete", "state.transact"]);
    assert_eq!(changed_names(&cluster), ["orc.a", "orc.a", "orc.b"].map(Text::from));
}

#[test]
fn an_idempotency_key_belongs_to_a_name_and_outlasts_the_upgrade() {
    let mut cluster = Cluster::under(Rules::V4);
    for (token, name) in [(ANN, ANN), ("ann2", ANN), (BOB, BOB), ("eve", "eve")] {
        cluster.ok(add(id(token), name));
    }
    let call = |cluster: &mut Cluster, token, key, request| {
        let idempotency = Some(Idempotency { key: IdempotencyKey([key; 16]), request });
        let Outcome { replayed, result, .. } =
            cluster.propose(Proposal { command: by(token, post()), idempotency });
        result.ok().map(|_| replayed)
    };
    assert_eq!(call(&mut cluster, ANN, 1, 1), Some(false));
    cluster.ok(Command::RaiseRules { to: Rules::V5 });
    for (token, key, request, replayed) in [
        (ANN, 1, 1, Some(true)),
        (ANN, 2, 1, Some(false)),
        ("ann2", 2, 1, Some(true)),
        (ANN, 2, 2, None),
        (BOB, 2, 1, Some(false)),
        ("eve", 2, 2, Some(false)),
    ] {
        assert_eq!(call(&mut cluster, token, key, request), replayed, "{token} {key} {request}");
    }
}

#[test]
fn a_limited_worker_gets_only_unedited_runs_of_its_workflows() {
    let mut cluster = in_mode(AccessMode::On);
    let limits = TokenLimits { workflows: vec!["test".into(), "deploy-*".into()], ..TokenLimits::default() };
    let token = NewToken {
        id: id("prod"),
        name: "prod".into(),
        hash: HASH,
        roles: vec![AccessRole::Worker],
        limits,
        ttl: None,
        repositories: vec![],
    };
    let add = Command::from(AccessCommand::AddToken(token));
    assert_eq!(add.describe().feature.rules_min, Rules::V5);
    for command in [add, workflows::applied("deploy-a", 1), workflows::applied("other", 1)] {
        cluster.ok(command);
    }
    let start = |run, name: Option<&str>, edited: Option<&str>| {
        let workflow = name.map(|name| WorkflowRef { name: workflows::named(name), version: 1 });
        let origin = Origin { workflow, edited_step: edited.map(Text::from), ..Origin::default() };
        Command::CreateRun(Box::new(CreateRun {
            origin,
            ..CreateRun::new(run_id(run), definition(1, vec![]).id)
        }))
    };
    let Command::RegisterComponent(mut info) = registration("w", 9) else { unreachable!() };
    info.labels.insert("orc.workflows".into(), "**".into());
    let (component, session) = (info.id.clone(), SessionId(Uuid::max()));
    for command in [
        Command::CreateTasks { tasks: vec![new_task(1, "a", &[])] },
        start(1, None, None),
        start(2, Some("other"), None),
        start(3, Some("deploy-a"), Some("one")),
        start(4, Some("deploy-a"), None),
        by("prod", Command::RegisterComponent(info)),
        Command::ConnectComponent { component, session, node: NodeId(1), held: vec![] },
        start(5, Some("deploy-a"), None),
    ] {
        cluster.ok(command);
    }
    let running: Vec<TaskId> = cluster.state.running().values().flatten().copied().collect();
    assert_eq!(running, [step_task(4, 0), step_task(5, 0)]);
    cluster.connect("any", 9, vec![]);
    assert_eq!(cluster.state.counts().tasks_running, 6);
}
