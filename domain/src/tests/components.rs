//! Components and their sessions.

use crate::tests::*;

fn single(id: u128) -> TaskId {
    TaskId::Single(Uuid::from_u128(id))
}

fn lose(name: &str, session: SessionId) -> Command {
    Command::EndSession { component: name.parse().expect("a legal name"), session, end: SessionEnd::Lost }
}

#[test]
fn a_lost_connection_gets_its_grace_time() {
    let mut cluster = Cluster::new();
    let session = cluster.connect(ANN, 2, vec![]);
    cluster.ok(Command::CreateTasks { tasks: vec![new_task(1, "a", &[])] });
    let token = cluster.token(single(1));
    cluster.ok(lose(ANN, session));
    cluster.pass(Duration::from_millis(4_999));
    assert_eq!(cluster.token(single(1)), token);
    cluster.connect(ANN, 2, vec![HeldAttempt { task: single(1), token }]);
    cluster.pass(Duration::from_secs(60));
    assert_eq!(cluster.token(single(1)), token, "a component that reconnects keeps its attempts");
    assert!(
        cluster.refused(lose("nobody", session).connect_instead()).to_string().contains("not registered")
    );
}

impl Command {
    /// Converts an `EndSession` command into a `ConnectComponent` command for the same component and session.
    fn connect_instead(self) -> Command {
        match self {
            Command::EndSession { component, session, .. } => {
                Command::ConnectComponent { component, session, node: NodeId(1), held: Vec::new() }
            }
            other => other,
        }
    }
}

#[test]
fn a_lost_session_cannot_replace_a_newer_session() {
    let mut cluster = Cluster::new();
    let old = cluster.connect(ANN, 2, vec![]);
    let again = |cluster: &mut Cluster| {
        let (component, node): (ComponentId, _) = (ANN.parse().expect("a legal name"), NodeId(1));
        let known = component.clone();
        cluster.ok(Command::ReconnectComponent { component, session: old, node, held: vec![] });
        let found = cluster.state.components.get(&known).expect("the component is registered");
        found.live_session().map(|live| live.id)
    };
    cluster.ok(lose(ANN, old));
    assert_eq!(again(&mut cluster), Some(old));
    cluster.ok(lose(ANN, old));
    let new = cluster.connect(ANN, 2, vec![]);
    assert_eq!(again(&mut cluster), Some(new));
    cluster.ok(lose(ANN, new));
    assert_eq!(again(&mut cluster), None, "the task waits while the newer component may reconnect");
    cluster.pass(Duration::from_secs(60));
    assert_eq!(again(&mut cluster), Some(old), "no other component is connected");
}

#[test]
fn a_component_that_stays_away_loses_its_attempts() {
    let mut cluster = Cluster::new();
    let session = cluster.connect(ANN, 1, vec![]);
    cluster.ok(Command::CreateTasks { tasks: vec![new_task(1, "a", &[])] });
    cluster.connect(BOB, 1, vec![]);
    cluster.ok(lose(ANN, session));
    cluster.pass(Duration::from_secs(5));
    let assignment = cluster.task(1).assignment.clone().expect("tried again at once");
    assert_eq!(assignment.component.as_str(), BOB);
    assert_eq!((cluster.task(1).lost, cluster.task(1).failures), (1, 0), "lost attempts are counted apart");
}

#[test]
fn at_most_once_is_possible() {
    let mut cluster = Cluster::new();
    let session = cluster.connect(ANN, 1, vec![]);
    let mut task = new_task(1, "a", &[]);
    task.retry = Some(Retry { limit: 1, lost_max: 0, ..retry() });
    cluster.ok(Command::CreateTasks { tasks: vec![task] });
    cluster.ok(lose(ANN, session));
    cluster.pass(Duration::from_secs(5));
    cluster.connect(BOB, 1, vec![]);
    cluster.pass(Duration::from_secs(599));
    assert_eq!(cluster.task(1).status, TaskStatus::Running, "its worker may still return");
    cluster.pass(Duration::from_secs(1));
    assert_eq!((cluster.task(1).status, cluster.task(1).attempts), (TaskStatus::Failed, 1));
}

#[test]
fn attempts_missing_in_a_new_session_are_lost() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 2, vec![]);
    cluster.ok(Command::CreateTasks { tasks: vec![new_task(1, "a", &[]), new_task(2, "a", &[])] });
    let (kept, old) = (cluster.token(single(1)), cluster.token(single(2)));
    cluster.connect(ANN, 2, vec![HeldAttempt { task: single(1), token: kept }]);
    assert_eq!(cluster.token(single(1)), kept);
    assert!(cluster.token(single(2)) > old, "tried again");
    assert_eq!(cluster.task(2).lost, 1);
    let closes = |effect: &&Effect| matches!(effect, Effect::CloseSession { .. });
    assert_eq!(cluster.effects.iter().filter(closes).count(), 1, "the newer session takes over");
}

#[test]
fn an_old_session_cannot_end_a_newer_one() {
    let mut cluster = Cluster::new();
    let old = cluster.connect(ANN, 2, vec![]);
    cluster.connect(ANN, 2, vec![]);
    cluster.ok(lose(ANN, old));
    let ann = ANN.parse().expect("a legal name");
    assert_eq!(cluster.state.components.get(&ann).map(Component::status), Some(ComponentStatus::Connected));
}

#[test]
fn the_sessions_of_a_node_that_is_gone_are_lost() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 1, vec![]);
    let kept = cluster.connect(BOB, 1, vec![]);
    cluster.ok(Command::EndNodeSessions { node: NodeId(2), except: vec![] });
    assert_eq!(cluster.state.counts().components_connected, 2);
    cluster.ok(Command::EndNodeSessions { node: NodeId(1), except: vec![kept] });
    assert_eq!(cluster.state.counts().components_connected, 1);
    cluster.pass(Duration::from_secs(5));
    let ann = ANN.parse().expect("a legal name");
    assert_eq!(
        cluster.state.components.get(&ann).map(Component::status),
        Some(ComponentStatus::Disconnected)
    );
}

#[test]
fn draining_and_labels_decide_who_gets_work() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 5, vec![]);
    cluster.ok(Command::DrainComponent { component: ANN.parse().expect("a legal name"), within: None });
    let mut task = new_task(1, "a", &[]);
    task.labels.insert("gpu".into(), "true".into());
    cluster.ok(Command::CreateTasks { tasks: vec![task, new_task(2, "a", &[])] });
    assert_eq!(cluster.task(2).status, TaskStatus::Queued, "a draining component receives no task");
    cluster.connect(BOB, 5, vec![]);
    assert_eq!(cluster.task(2).status, TaskStatus::Running);
    assert_eq!(cluster.task(1).status, TaskStatus::Queued, "no component has the label");
    cluster.ok(Command::RegisterComponent(Box::new(RegisterComponent {
        id: BOB.parse().expect("a legal name"),
        name: BOB.into(),
        kind: "worker".into(),
        version: "2".into(),
        capabilities: vec!["a".into()],
        labels: [("gpu".into(), "true".into())].into(),
        slots: 5,
        ttl: None,
    })));
    assert_eq!(cluster.task(1).status, TaskStatus::Running, "the new registration has the label");
}

#[test]
fn the_component_with_most_free_slots_gets_the_task() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 2, vec![]);
    cluster.connect(BOB, 5, vec![]);
    cluster.ok(Command::CreateTasks { tasks: (1..=4).map(|id| new_task(id, "a", &[])).collect() });
    let runner = |id| cluster.task(id).assignment.as_ref().map(|assignment| assignment.component.to_string());
    let on = |name: &str| (1..=4).filter(|id| runner(*id).as_deref() == Some(name)).count();
    assert_eq!((on(ANN), on(BOB)), (1, 3));
}

#[test]
fn attempts_are_lost_after_the_drain_deadline() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 2, vec![]);
    cluster.ok(Command::CreateTasks { tasks: vec![new_task(1, "a", &[])] });
    cluster.connect(BOB, 1, vec![]);
    let (component, within) = (ANN.parse().expect("a legal name"), Some(Duration::from_secs(3)));
    cluster.ok(Command::DrainComponent { component, within });
    cluster.pass(Duration::from_millis(2_999));
    let of = |cluster: &Cluster| cluster.task(1).assignment.clone().expect("an attempt runs").component;
    assert_eq!(of(&cluster).as_str(), ANN, "the attempt may end before the deadline");
    cluster.pass(Duration::from_millis(1));
    assert_eq!((of(&cluster).as_str(), cluster.task(1).lost), (BOB, 1));
    let told = |effect: &Effect| matches!(effect, Effect::CancelAttempt { component, .. } if component.as_str() == ANN);
    assert!(cluster.effects.iter().any(told), "the component is notified that its attempt has ended");
    let row = &cluster
        .state
        .components
        .get(&ANN.parse().expect("a legal name"))
        .expect("the component is registered");
    assert!(row.draining && row.session.is_some(), "the component stays connected and receives no new task");
}

#[test]
fn a_reconnected_component_keeps_draining() {
    let mut cluster = Cluster::new();
    let session = cluster.connect(ANN, 2, vec![]);
    cluster.ok(Command::CreateTasks { tasks: vec![new_task(1, "a", &[])] });
    let held = vec![HeldAttempt { task: single(1), token: cluster.token(single(1)) }];
    let component: ComponentId = ANN.parse().expect("a legal name");
    let within = Some(Duration::from_secs(60));
    cluster.ok(Command::DrainComponent { component: component.clone(), within });
    let until = |cluster: &Cluster| {
        cluster.state.components.get(&component).map(|row| (row.draining, row.drain_until))
    };
    let before = until(&cluster);
    let again = |session, held| {
        let (component, node) = (component.clone(), NodeId(1));
        Command::ReconnectComponent { component, session, node, held }
    };
    cluster.ok(Command::EndNodeSessions { node: NodeId(1), except: vec![] });
    cluster.ok(again(session, held.clone()));
    assert_eq!(until(&cluster), before);
    let session = cluster.connect(ANN, 2, held);
    assert_eq!(until(&cluster), before, "the component reconnected before the loss was reported");
    cluster.ok(Command::EndNodeSessions { node: NodeId(1), except: vec![] });
    cluster.pass(Duration::from_secs(6));
    cluster.ok(again(session, vec![]));
    assert_eq!(until(&cluster), before, "the node was silent for longer than the grace time");
    cluster.ok(lose(ANN, session));
    cluster.connect(ANN, 2, vec![]);
    assert_eq!(until(&cluster), Some((false, None)), "a new process in its place takes work");
}

#[test]
fn a_disconnected_component_is_removed_after_its_ttl() {
    let mut cluster = Cluster::new();
    let Command::RegisterComponent(mut info) = registration(ANN, 1) else {
        unreachable!("`registration` returns this command")
    };
    info.ttl = Some(Duration::from_secs(60));
    cluster.ok(Command::RegisterComponent(info.clone()));
    cluster.pass(Duration::from_secs(59));
    let component: ComponentId = ANN.parse().expect("a legal name");
    let session = SessionId(Uuid::from_u128(7));
    cluster.ok(Command::ConnectComponent {
        component: component.clone(),
        session,
        node: NodeId(1),
        held: vec![],
    });
    cluster.pass(Duration::from_secs(600));
    assert!(cluster.state.components.contains(&component), "a connected component is not removed");
    cluster.ok(lose(ANN, session));
    cluster.pass(Duration::from_secs(5));
    cluster.pass(Duration::from_secs(59));
    assert!(cluster.state.components.contains(&component));
    cluster.pass(Duration::from_secs(1));
    assert!(!cluster.state.components.contains(&component));
}
