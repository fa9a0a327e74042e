//! Tests of sessions. They cover what happens to attempts after a reconnect, and how slow and silent
//! components are handled.

use std::{sync::mpsc::sync_channel, time::Duration};

use orc_actors::{Connect, Filter, Goodbye, Order, SessionHandle};
use orc_domain::{
    ClusterConfig, Command, Component, ComponentStatus, Effect, Event, Expect, HeldAttempt, MessageCommand,
    MessageId, NewMessage, NodeId, Rejection, Rules, SessionEnd, SessionId, State, TaskStatus, Token,
};
use uuid::Uuid;

use crate::support::{Cluster, World, component, component_id, next, next_task, options, single_task, until};

fn ann(state: &State) -> &Component {
    state.components.get(&component_id("ann")).expect("the component is registered")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_component_that_reconnects_in_time_keeps_its_attempt() {
    let cluster = Cluster::of(2);
    let mut session = cluster.connect(1, "ann", Vec::new()).await;
    let (id, create) = single_task("1");
    cluster.accept(create).await;
    let (task, token) = next_task(&mut session).await;
    drop(session);
    cluster.world.until(|state| ann(state).status() == ComponentStatus::Lost).await;
    let mut session = cluster.connect(2, "ann", vec![HeldAttempt { task, token }]).await;
    let (other, create) = single_task("2");
    cluster.accept(create).await;
    assert_eq!(next_task(&mut session).await.0, other, "the held attempt is not delivered again");
    cluster.complete(id, token, "1").await.expect("the attempt was kept");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_attempt_not_reported_as_held_is_retried() {
    let cluster = Cluster::of(1);
    let mut session = cluster.connect(1, "ann", Vec::new()).await;
    let (_, create) = single_task("1");
    cluster.accept(create).await;
    let (task, token) = next_task(&mut session).await;
    drop(session);
    let mut session = cluster.connect(1, "ann", Vec::new()).await;
    let (again, second) = next_task(&mut session).await;
    assert!(again == task && second > token);
    assert_eq!(cluster.complete(task, token, "1").await, Err(Rejection::StaleAttempt { task, token }));
    cluster.complete(task, second, "1").await.expect("the new attempt counts");
    cluster.shutdown().await;
}

async fn resume(cluster: &Cluster, previous: SessionId, held: Vec<HeldAttempt>) -> SessionHandle {
    let register = Command::RegisterComponent(Box::new(component("ann", 4)));
    let request = Connect {
        component: component_id("ann"),
        register,
        held,
        resumes: Some(previous),
        process: None,
        orders_max: 64,
    };
    cluster.node(2).coordinator.connect_with(request).await.expect("the component connects")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resumed_session_gets_only_the_attempts_that_never_arrived() {
    let cluster = Cluster::of(2);
    let mut old = cluster.connect(1, "ann", Vec::new()).await;
    cluster.accept(single_task("1").1).await;
    let (task, token) = next_task(&mut old).await;
    cluster.accept(single_task("2").1).await;
    let missed = next_task(&mut old).await;
    let mut new = resume(&cluster, old.link().id(), vec![HeldAttempt { task, token }]).await;
    assert_eq!(next_task(&mut new).await, missed, "the attempt keeps its token");
    let (later, create) = single_task("3");
    cluster.accept(create).await;
    assert_eq!(next_task(&mut new).await.0, later, "the held attempt is not delivered again");
    cluster.complete(task, token, "1").await.expect("the held attempt was kept");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_that_resumes_at_a_lagging_follower_gets_its_missed_attempt() {
    let cluster = Cluster::of(2);
    let mut old = cluster.connect(1, "ann", Vec::new()).await;
    cluster.accept(single_task("1").1).await;
    let missed = next_task(&mut old).await;
    let row = cluster.world.read(|state| state.components.share(&component_id("ann")));
    *cluster.world.stale_component.lock() = row;
    let mut new = resume(&cluster, old.link().id(), Vec::new()).await;
    assert!(tokio::time::timeout(Duration::from_millis(100), new.next()).await.is_err(), "the node lags");
    *cluster.world.stale_component.lock() = None;
    assert_eq!(next_task(&mut new).await, missed);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_does_not_cancel_a_drain() {
    let no_checks = orc_actors::Options { session_check_interval: Duration::from_secs(3_600), ..options() };
    let cluster = Cluster::over(World::new(64), 2, no_checks);
    let old = cluster.connect(1, "ann", Vec::new()).await;
    cluster.accept(Command::DrainComponent { component: component_id("ann"), within: None }).await;
    let mut new = resume(&cluster, old.link().id(), Vec::new()).await;
    assert_eq!(next(&mut new).await, Some(Order::Bye(Goodbye::Drained)));
    assert!(cluster.world.read(|state| ann(state).session.is_none()));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_draining_component_that_handles_a_durable_message_gets_a_new_session() {
    let cluster = Cluster::of(2);
    let mut old = cluster.connect(1, "ann", Vec::new()).await;
    let (id, component) = (MessageId(Uuid::from_u128(1)), component_id("ann"));
    let message = NewMessage { id, component, kind: "note".into(), payload: "1".into() };
    cluster.accept(Command::Message(MessageCommand::Send(vec![message]))).await;
    assert!(matches!(next(&mut old).await, Some(Order::Durable(_))));
    cluster.accept(Command::DrainComponent { component: component_id("ann"), within: None }).await;
    let new = resume(&cluster, old.link().id(), Vec::new()).await;
    let session = cluster.world.read(|state| ann(state).session.as_ref().map(|session| session.id));
    assert_eq!(session, Some(new.link().id()));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_attempts_of_another_process_are_not_resumed() {
    let cluster = Cluster::of(2);
    let first = cluster.connect(1, "ann", Vec::new()).await.link().id();
    let mut other = cluster.connect(1, "ann", Vec::new()).await;
    cluster.accept(single_task("1").1).await;
    let (task, token) = next_task(&mut other).await;
    let (again, newer) = next_task(&mut resume(&cluster, first, Vec::new()).await).await;
    assert!(again == task && newer > token, "the other process may have started the attempt");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_component_that_does_not_reconnect_loses_its_attempt() {
    let cluster = Cluster::of(1);
    let config = ClusterConfig { disconnect_grace: Duration::from_millis(50), ..Default::default() };
    cluster.accept(Command::Configure(Box::new(config))).await;
    let mut session = cluster.connect(1, "ann", Vec::new()).await;
    let (task, create) = single_task("1");
    cluster.accept(create).await;
    next_task(&mut session).await;
    let mut other = cluster.connect(1, "bob", Vec::new()).await;
    drop(session);
    let (again, token) = next_task(&mut other).await;
    assert_eq!(again, task);
    cluster.complete(task, token, "1").await.expect("the result is accepted");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_component_that_reconnects_too_late_gets_a_cancel() {
    let cluster = Cluster::of(2);
    let config = ClusterConfig { disconnect_grace: Duration::from_millis(50), ..Default::default() };
    cluster.accept(Command::Configure(Box::new(config))).await;
    let mut session = cluster.connect(1, "ann", Vec::new()).await;
    cluster.accept(single_task("1").1).await;
    let (task, token) = next_task(&mut session).await;
    let mut other = cluster.connect(1, "bob", Vec::new()).await;
    drop(session);
    let (_, current) = next_task(&mut other).await;
    let mut session = cluster.connect(2, "ann", vec![HeldAttempt { task, token }]).await;
    let Some(Order::Cancel(cancel)) = next(&mut session).await else { panic!("a cancel is expected") };
    assert_eq!((cancel.task, cancel.token), (task, token));
    cluster.complete(task, current, "1").await.expect("the new attempt is not affected");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_attempt_that_ends_while_effects_are_missed_is_cancelled() {
    let cluster = Cluster::of(1);
    let mut session = cluster.connect(1, "ann", Vec::new()).await;
    cluster.accept(single_task("1").1).await;
    let (running, current) = next_task(&mut session).await;
    cluster.accept(single_task("2").1).await;
    let (task, token) = next_task(&mut session).await;
    cluster.world.install_snapshot([
        Command::CancelTask { task, reason: "not needed".into() },
        Command::CompleteTask { task, token, output: "1".into() },
    ]);
    let Some(Order::Cancel(cancel)) = next(&mut session).await else { panic!("a cancel is expected") };
    assert_eq!((cancel.task, cancel.token, &*cancel.reason), (task, token, "the attempt has ended"));
    let (later, create) = single_task("3");
    cluster.accept(create).await;
    assert_eq!(next_task(&mut session).await.0, later, "no other attempt is cancelled");
    cluster.complete(running, current, "1").await.expect("the other attempt is not affected");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_connect_request_of_the_same_process_does_not_tell_it_to_exit() {
    let cluster = Cluster::of(2);
    cluster.accept(Command::RaiseRules { to: Rules::LATEST }).await;
    let connect = async |node, process: &str| {
        let register = Command::RegisterComponent(Box::new(component("ann", 4)));
        let (component, process) = (component_id("ann"), Some(process.into()));
        let request =
            Connect { component, register, held: Vec::new(), resumes: None, process, orders_max: 64 };
        cluster.node(node).coordinator.connect_with(request).await.expect("the component connects")
    };
    let mut current = connect(1, "one").await;
    let mut late = connect(2, "one").await;
    assert_eq!(next(&mut current).await, Some(Order::Bye(Goodbye::Shutdown)));
    let _successor = connect(1, "two").await;
    assert_eq!(next(&mut late).await, Some(Order::Bye(Goodbye::Superseded)));

    // The first process was cut off and missed that goodbye. It must not evict its replacement.
    let register = Command::RegisterComponent(Box::new(component("ann", 4)));
    let (resumes, process) = (Some(late.link().id()), Some("one".into()));
    let request = Connect {
        component: component_id("ann"),
        register,
        held: Vec::new(),
        resumes,
        process,
        orders_max: 64,
    };
    let mut returned = cluster.node(2).coordinator.connect_with(request).await.expect("the node answers");
    assert_eq!(next(&mut returned).await, Some(Order::Bye(Goodbye::Superseded)));
    assert_eq!(cluster.world.read(|state| ann(state).process.clone()), Some("two".into()));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_newer_session_takes_over_on_any_node() {
    let cluster = Cluster::of(2);
    let mut first = cluster.connect(1, "ann", Vec::new()).await;
    let mut second = cluster.connect(1, "ann", Vec::new()).await;
    assert_eq!(next(&mut first).await, Some(Order::Bye(Goodbye::Superseded)));
    assert_eq!(next(&mut first).await, None);
    let third = cluster.connect(2, "ann", Vec::new()).await;
    assert_eq!(next(&mut second).await, Some(Order::Bye(Goodbye::Superseded)));
    drop((first, second));
    let live = cluster.world.read(|state| ann(state).live_session().map(|session| session.id));
    assert_eq!(live, Some(third.link().id()), "dropping old sessions does not end the new session");
    cluster.accept(Command::DeregisterComponent { component: component_id("ann") }).await;
    let mut third = third;
    assert_eq!(next(&mut third).await, Some(Order::Bye(Goodbye::Deregistered)));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_attempt_is_delivered_once() {
    let cluster = Cluster::of(1);
    let mut session = cluster.connect(1, "ann", Vec::new()).await;
    let (_, create) = single_task("1");
    cluster.accept(create).await;
    let (task, token) = next_task(&mut session).await;
    for _ in 0..10 {
        cluster.world.repeat(Effect::DeliverTask { component: component_id("ann"), task, token });
    }
    let (other, create) = single_task("2");
    cluster.accept(create).await;
    assert_eq!(next_task(&mut session).await.0, other);
    cluster.complete(task, token, "1").await.expect("the result is accepted");
    cluster.world.repeat(Effect::DeliverTask { component: component_id("ann"), task, token });
    let (third, create) = single_task("3");
    cluster.accept(create).await;
    assert_eq!(next_task(&mut session).await.0, third);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_is_delivered_while_the_thread_of_the_actors_is_busy() {
    let cluster = Cluster::of(1);
    let mut session = cluster.connect(1, "ann", Vec::new()).await;
    cluster.accept(single_task("1").1).await;
    next_task(&mut session).await;
    // The filter runs on that thread. Its second message blocks until the receiver is dropped.
    let (sender, gate) = sync_channel(0);
    let blocking = Filter::new(move |_| sender.send(1).and_then(|()| sender.send(2)).is_ok());
    let _subscription = cluster.node(1).state_manager.subscribe(blocking).await.expect("it is accepted");
    let key = "k".parse().expect("a key");
    cluster.accept(Command::SetState { key, value: Some("1".into()), expect: Expect::Any }).await;
    until(|| gate.try_recv().is_ok()).await;

    let (task, create) = single_task("2");
    cluster.accept(create).await;
    assert_eq!(next_task(&mut session).await.0, task);
    drop(gate);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_reader_is_disconnected_and_does_not_delay_others() {
    let cluster = Cluster::of(1);
    let coordinator = &cluster.node(1).coordinator;
    let mut slow =
        coordinator.connect(component("ann", 50), Vec::new(), 2).await.expect("the component connects");
    for _ in 0..10 {
        let (_, create) = single_task("1");
        cluster.accept(create).await;
    }
    cluster.world.until(|state| ann(state).status() == ComponentStatus::Lost).await;
    let mut given = 0;
    while next(&mut slow).await.is_some() {
        given += 1;
    }
    assert_eq!(given, 2);
    assert_eq!(cluster.node(1).health.status().totals.sessions_cut, 1);
    let mut other = cluster.connect(1, "bob", Vec::new()).await;
    let (_, create) = single_task("1");
    cluster.accept(create).await;
    let (task, token) = next_task(&mut other).await;
    cluster.complete(task, token, "1").await.expect("the result is accepted");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_component_loses_its_session() {
    let cluster = Cluster::of(1);
    let config = ClusterConfig { heartbeat_interval: Duration::from_millis(100), ..Default::default() };
    cluster.accept(Command::Configure(Box::new(config))).await;
    let mut session = cluster.connect(1, "ann", Vec::new()).await;
    let lively = cluster.connect(1, "bob", Vec::new()).await;
    let link = lively.link();
    let beats = tokio::spawn(async move {
        loop {
            link.heartbeat();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    cluster.world.until(|state| ann(state).status() == ComponentStatus::Lost).await;
    assert_eq!(next(&mut session).await, None);
    let bob = cluster.world.read(|state| state.components.get(&component_id("bob")).map(Component::status));
    assert_eq!(bob, Some(ComponentStatus::Connected));
    beats.abort();
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_short_component_timeout_ends_a_silent_session_that_began_under_it() {
    let cluster = Cluster::of(1);
    let _earlier = cluster.connect(1, "bob", Vec::new()).await;
    let config = ClusterConfig { component_timeout: Duration::from_secs(1), ..Default::default() };
    cluster.accept(Command::Configure(Box::new(config))).await;
    let _session = cluster.connect(1, "ann", Vec::new()).await;
    cluster.world.until(|state| ann(state).status() == ComponentStatus::Lost).await;
    let bob = cluster.world.read(|state| state.components.get(&component_id("bob")).map(Component::status));
    assert_eq!(bob, Some(ComponentStatus::Connected));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suspended_node_ends_no_live_session() {
    let cluster = Cluster::of(1);
    let config = ClusterConfig { heartbeat_interval: Duration::from_millis(100), ..Default::default() };
    cluster.accept(Command::Configure(Box::new(config))).await;
    *cluster.world.awake_for.lock() = Duration::from_millis(120);
    let _session = cluster.connect(1, "ann", Vec::new()).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    let heartbeats = cluster.node(1).coordinator.heartbeats();
    assert_eq!((heartbeats.expected, heartbeats.overdue.len()), (1, 0), "{heartbeats:?}");
    cluster.world.read(|state| assert_eq!(ann(state).status(), ComponentStatus::Connected));
    *cluster.world.awake_for.lock() = Duration::MAX;
    cluster.world.until(|state| ann(state).status() == ComponentStatus::Lost).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_component_finishes_and_is_disconnected() {
    let cluster = Cluster::of(1);
    let mut session = cluster.connect(1, "ann", Vec::new()).await;
    let (_, create) = single_task("1");
    cluster.accept(create).await;
    let (task, token) = next_task(&mut session).await;
    session.link().drain().await.expect("there is a leader").result.expect("the command is accepted");
    let (later, create) = single_task("2");
    cluster.accept(create).await;
    cluster.complete(task, token, "1").await.expect("the result is accepted");
    assert_eq!(next(&mut session).await, Some(Order::Bye(Goodbye::Drained)));
    cluster.world.until(|state| ann(state).status() == ComponentStatus::Disconnected).await;
    let status = cluster.world.read(|state| state.tasks.get(&later).map(|task| task.status));
    assert_eq!(status, Some(TaskStatus::Queued));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_live_session_ended_by_mistake_is_reconnected() {
    let cluster = Cluster::of(1);
    let mut session = cluster.connect(1, "ann", Vec::new()).await;
    let (_, create) = single_task("1");
    cluster.accept(create).await;
    let (task, token) = next_task(&mut session).await;
    let connects = |command: &Command| {
        matches!(command, Command::ConnectComponent { .. } | Command::ReconnectComponent { .. })
    };
    let connections = || cluster.world.count(connects);
    cluster.accept(Command::EndNodeSessions { node: NodeId(1), except: Vec::new() }).await;
    until(|| connections() == 2).await;
    cluster.world.until(|state| ann(state).status() == ComponentStatus::Connected).await;
    cluster.complete(task, token, "1").await.expect("the attempt was kept");
    assert_eq!(connections(), 2);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_from_before_a_restart_end_at_startup() {
    let world = World::new(64);
    world.apply(Command::RegisterComponent(Box::new(component("ann", 1))).into());
    let session = SessionId(Uuid::new_v4());
    let connect =
        |node| Command::ConnectComponent { component: component_id("ann"), session, node, held: Vec::new() };
    world.apply(connect(NodeId(1)).into());
    let cluster = Cluster::over(world, 1, options());
    let lost = |event: &Event| match event {
        Event::SessionEnded { session: ended, end: SessionEnd::Lost, .. } => {
            (*ended == session).then_some(())
        }
        _ => None,
    };
    cluster.world.event(lost).await;
    let now = cluster.connect(1, "ann", Vec::new()).await;
    let ends = |command: &Command| matches!(command, Command::EndNodeSessions { .. });
    assert_eq!(cluster.world.count(ends), 1);
    drop(now);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_component_keeps_its_attempt_when_its_node_shuts_down() {
    let cluster = Cluster::of(2);
    let mut session = cluster.connect(2, "ann", Vec::new()).await;
    let (_, create) = single_task("1");
    cluster.accept(create).await;
    let (task, token) = next_task(&mut session).await;
    let mut nodes = cluster.nodes;
    let (first, second) = (nodes.remove(0), nodes.remove(0));
    second.shutdown().await;
    assert_eq!(next(&mut session).await, Some(Order::Bye(Goodbye::Shutdown)));
    assert_eq!(cluster.world.read(|state| ann(state).status()), ComponentStatus::Lost);
    let held = vec![HeldAttempt { task, token }];
    let again = first
        .coordinator
        .connect(component("ann", 4), held, 8)
        .await
        .expect("the component connects to another node");
    let complete = Command::CompleteTask { task, token, output: "1".into() };
    first.proposer.propose(complete).await.expect("there is a leader").result.expect("the attempt was kept");
    drop(again);
    first.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_attempt_without_heartbeats_is_retried() {
    let cluster = Cluster::of(2);
    let mut session = cluster.connect(1, "ann", Vec::new()).await;
    for create in [watched_task(), watched_task()] {
        cluster.accept(create).await;
    }
    let (alive, kept) = next_task(&mut session).await;
    let (silent, token) = next_task(&mut session).await;
    let link = session.link();
    let beats = tokio::spawn(async move {
        loop {
            link.attempt_heartbeat(&HeldAttempt { task: alive, token: kept });
            // This heartbeat has the wrong token and must be ignored. The task `silent` then times out,
            // although its component keeps sending valid heartbeats for the other task.
            link.attempt_heartbeat(&HeldAttempt { task: silent, token: Token(token.0 + 7) });
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    let cancelled = next(&mut session).await;
    assert!(matches!(&cancelled, Some(Order::Cancel(cancel)) if cancel.task == silent), "{cancelled:?}");
    let (task, again) = next_task(&mut session).await;
    assert!(task == silent && again > token, "the task is retried");
    assert_eq!(cluster.world.count(|command| matches!(command, Command::ExpireHeartbeat { .. })), 1);
    beats.abort();
    drop(session);
    let held = [(alive, kept), (silent, again)].map(|(task, token)| HeldAttempt { task, token });
    let mut session = cluster.connect(2, "ann", held.into()).await;
    assert!(
        matches!(next(&mut session).await, Some(Order::Cancel(_))),
        "the new node also checks heartbeats"
    );
    cluster.shutdown().await;
}

fn watched_task() -> Command {
    let (_, create) = single_task("1");
    let Command::CreateTasks { mut tasks } = create else { unreachable!("the helper creates a task") };
    tasks[0].heartbeat_timeout = Some(Duration::from_millis(1_500));
    Command::CreateTasks { tasks }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_renews_a_grace_that_ended_while_there_was_no_leader() {
    let world = World::new(64);
    let grace = |disconnect_grace| {
        Command::Configure(ClusterConfig { disconnect_grace, ..ClusterConfig::default() }.into())
    };
    let (session, node) = (SessionId(Uuid::from_u128(1)), NodeId(1));
    for command in [
        Command::RaiseRules { to: Rules::LATEST },
        grace(Duration::from_millis(100)),
        Command::RegisterComponent(Box::new(component("ann", 1))),
        Command::ConnectComponent { component: component_id("ann"), session, node, held: Vec::new() },
        Command::EndNodeSessions { node, except: Vec::new() },
        grace(Duration::from_secs(600)),
    ] {
        world.apply(command.into()).result.expect("the command is accepted");
    }
    let ended = world.read(State::next_due);
    tokio::time::sleep(Duration::from_millis(100)).await;
    let cluster = Cluster::over(world, 1, options());
    cluster.world.until(|state| state.next_due() != ended).await;
    assert_eq!(cluster.world.read(|state| ann(state).status()), ComponentStatus::Lost);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_renews_the_grace_of_many_workers_again_but_not_forever() {
    let (world, node) = (World::new(4_096), NodeId(1));
    let accept = |command: Command| world.apply(command.into()).result.expect("the command is accepted");
    let config = ClusterConfig { disconnect_grace: Duration::from_millis(100), ..Default::default() };
    accept(Command::RaiseRules { to: Rules::LATEST });
    accept(Command::Configure(config.into()));
    for number in 0..1_000 {
        let (info, session) = (component(&format!("w{number}"), 1), SessionId(Uuid::from_u128(number)));
        accept(Command::RegisterComponent(Box::new(info.clone())));
        accept(Command::ConnectComponent { component: info.id, session, node, held: Vec::new() });
    }
    accept(Command::EndNodeSessions { node, except: Vec::new() });
    let cluster = Cluster::over(world, 1, options());
    cluster.world.until(|state| state.components.iter().all(|(_, row)| row.session.is_none())).await;
    assert!(cluster.world.count(|command| *command == Command::RenewGrace) >= 3);
    cluster.shutdown().await;
}
