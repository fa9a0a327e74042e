//! Durable messages: ordering, at-least-once delivery, and dead letters with their reasons.

use crate::tests::*;

fn ann() -> ComponentId {
    ANN.parse().expect("a legal name")
}

fn message(id: u128) -> NewMessage {
    NewMessage {
        id: MessageId(Uuid::from_u128(id)),
        component: ann(),
        kind: "note".into(),
        payload: "1".into(),
    }
}

fn send(ids: impl Iterator<Item = u128>) -> Command {
    Command::Message(MessageCommand::Send(ids.map(message).collect()))
}

impl Cluster {
    /// Unacknowledged messages of the component, with their tokens.
    fn in_flight(&self) -> Vec<(u128, Token)> {
        let all = self.state.messages.iter().map(|(_, message)| message);
        let in_flight = all.filter_map(|row| Some((row.id.0.as_u128(), row.delivery.as_ref()?.token)));
        in_flight.collect()
    }

    fn in_flight_ids(&self) -> Vec<u128> {
        self.in_flight().into_iter().map(|(id, _)| id).collect()
    }

    fn acknowledge(&mut self, id: u128, token: Token) -> Result<Answer, Rejection> {
        let message = MessageId(Uuid::from_u128(id));
        self.propose(Command::Message(MessageCommand::Acknowledge { message, token })).result
    }

    fn return_messages(&mut self, id: u128, token: Token) {
        let message = MessageId(Uuid::from_u128(id));
        let failure = Failure::new("BUSY", "not now");
        let command = MessageCommand::Return { message, token, failure, retry_after: None };
        self.ok(Command::Message(command));
    }

    fn dead(&self) -> Vec<(u128, &str)> {
        let dead = self.state.dead_messages.iter();
        dead.map(|(id, row)| (id.0.as_u128(), &*row.failure.code)).collect()
    }
}

#[test]
fn messages_are_delivered_in_order_within_a_window() {
    let mut cluster = Cluster::new();
    cluster.ok(registration(ANN, 1));
    cluster.ok(send(1..=100));
    assert_eq!(cluster.in_flight(), []);
    cluster.connect(ANN, 1, vec![]);
    assert_eq!(cluster.in_flight_ids(), (1..=64).collect::<Vec<u128>>());
    let first = cluster.in_flight()[0];
    assert_eq!(cluster.acknowledge(first.0, first.1), Ok(Answer::Done));
    assert_eq!(cluster.in_flight_ids(), (2..=65).collect::<Vec<u128>>());
    assert_eq!(
        cluster.acknowledge(first.0, first.1),
        Err(Rejection::MessageUnknown { message: MessageId(Uuid::from_u128(1)) })
    );
}

#[test]
fn a_returned_message_is_redelivered_in_order_after_a_delay() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 1, vec![]);
    cluster.ok(send(1..=3));
    let in_flight = cluster.in_flight();
    cluster.return_messages(2, in_flight[1].1);
    assert_eq!(cluster.in_flight_ids(), [1], "later messages return to the queue, too");
    assert!(matches!(cluster.acknowledge(3, in_flight[2].1), Err(Rejection::StaleDelivery { .. })));
    cluster.pass(Duration::from_millis(999));
    assert_eq!(cluster.in_flight_ids(), [1]);
    cluster.pass(Duration::from_millis(1));
    let again = cluster.in_flight();
    assert_eq!(cluster.in_flight_ids(), [1, 2], "only the failed message is delivered again");
    cluster.acknowledge(2, again[1].1).expect("the component has the message");
    assert_eq!(cluster.in_flight_ids(), [1, 3]);
    let deliveries: Vec<u32> = cluster.state.messages.iter().map(|(_, row)| row.deliveries).collect();
    assert_eq!(deliveries, [1, 1], "only the failed delivery is counted");
}

#[test]
fn a_message_that_always_fails_becomes_a_dead_letter() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 1, vec![]);
    cluster.ok(send(1..=2));
    for _ in 0..5 {
        let in_flight = cluster.in_flight();
        cluster.return_messages(1, in_flight[0].1);
        cluster.pass(Duration::from_secs(1));
    }
    assert_eq!((cluster.dead(), cluster.in_flight_ids()), (vec![(1, "BUSY")], vec![2]));
    let requeue = MessageCommand::Requeue(DeadMessages::All);
    assert_eq!(cluster.ok(Command::Message(requeue)), Answer::Count(1));
    assert_eq!(
        (cluster.dead(), cluster.in_flight_ids()),
        (vec![], vec![2, 1]),
        "a requeued message is the last of its queue"
    );
}

#[test]
fn a_new_session_receives_unacknowledged_messages() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 1, vec![]);
    cluster.ok(send(1..=2));
    let before = cluster.in_flight();
    cluster.connect(ANN, 1, vec![]);
    let after = cluster.in_flight();
    assert_eq!(cluster.in_flight_ids(), [1]);
    assert!(before[0].1 < after[0].1);
    assert!(matches!(cluster.acknowledge(1, before[0].1), Err(Rejection::StaleDelivery { .. })));
    for _ in 0..4 {
        cluster.connect(ANN, 1, vec![]);
    }
    assert_eq!(
        cluster.dead(),
        [(1, "CONNECTION_BROKE")],
        "the message may be the cause of the broken connection"
    );
    assert_eq!(cluster.in_flight_ids(), [2]);
}

#[test]
fn the_first_message_has_an_acknowledgement_deadline() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 1, vec![]);
    cluster.ok(send(1..=2));
    cluster.pass(Duration::from_secs(20));
    let first = cluster.in_flight()[0];
    cluster.acknowledge(first.0, first.1).expect("the component has the message");
    cluster.pass(Duration::from_secs(29));
    assert_eq!(cluster.in_flight_ids(), [2], "the deadline starts when the message is the first");
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.in_flight(), []);
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.in_flight_ids(), [2]);
}

#[test]
fn queues_are_bounded_and_removed_components_leave_dead_letters() {
    let mut cluster = Cluster::new();
    cluster.configure(|config| config.messages_waiting_max = 3);
    assert!(matches!(cluster.refused(send(1..=1)), Rejection::ComponentUnknown { .. }));
    cluster.ok(registration(ANN, 1));
    cluster.ok(send(1..=2));
    assert!(matches!(cluster.refused(send(3..=4)), Rejection::QueueFull { limit: 3, .. }));
    assert!(matches!(cluster.refused(send(2..=2)), Rejection::MessageExists { .. }));
    cluster.ok(Command::DeregisterComponent { component: ann() });
    assert_eq!(cluster.dead(), [(1, "COMPONENT_DEREGISTERED"), (2, "COMPONENT_DEREGISTERED")]);
    let one = DeadMessages::Messages(vec![MessageId(Uuid::from_u128(1))]);
    assert_eq!(cluster.ok(Command::Message(MessageCommand::Drop(one.clone()))), Answer::Count(1));
    assert!(matches!(
        cluster.refused(Command::Message(MessageCommand::Drop(one))),
        Rejection::MessageNotDead { .. }
    ));
    cluster.configure(|config| config.switches.message_queues = false);
    assert!(matches!(cluster.refused(send(9..=9)), Rejection::SwitchedOff { .. }));
}

#[test]
fn dead_letters_without_room_in_their_queue_stay_on_the_list() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 1, vec![]);
    cluster.ok(registration(BOB, 1));
    cluster.ok(send(1..=2));
    let bob = |id| NewMessage { component: BOB.parse().expect("a legal name"), ..message(id) };
    cluster.ok(Command::Message(MessageCommand::Send(vec![bob(3)])));
    cluster.ok(Command::DeregisterComponent { component: ann() });
    cluster.ok(Command::DeregisterComponent { component: BOB.parse().expect("a legal name") });
    assert_eq!(cluster.dead().len(), 3);
    cluster.ok(registration(ANN, 1));
    let all = MessageCommand::Requeue(DeadMessages::All);
    assert_eq!(cluster.ok(Command::Message(all)), Answer::Count(2), "a message without a component stays");
    assert_eq!(cluster.dead(), [(3, "COMPONENT_DEREGISTERED")]);
    cluster.ok(registration(BOB, 1));
    let twice = vec![MessageId(Uuid::from_u128(3)); 2];
    let twice = MessageCommand::Requeue(DeadMessages::Messages(twice));
    assert_eq!(cluster.ok(Command::Message(twice)), Answer::Count(1));
    assert_eq!(cluster.state.messages.len(), 3);
}

#[test]
fn a_failed_message_is_redelivered_alone() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 1, vec![]);
    cluster.ok(send(1..=3));
    let in_flight = cluster.in_flight();
    cluster.return_messages(1, in_flight[0].1);
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.in_flight_ids(), [1], "the message is delivered alone");
    let again = cluster.in_flight()[0];
    cluster.acknowledge(again.0, again.1).expect("the component has the message");
    assert_eq!(cluster.in_flight_ids(), [2, 3]);
}

#[test]
fn a_component_that_drains_gets_no_more_messages() {
    let mut cluster = Cluster::new();
    cluster.connect(ANN, 1, vec![]);
    cluster.ok(send(1..=1));
    cluster.ok(Command::DrainComponent { component: ann(), within: None });
    cluster.ok(send(2..=2));
    assert_eq!(cluster.in_flight_ids(), [1]);
    cluster.connect(ANN, 1, vec![]);
    assert_eq!(
        cluster.in_flight_ids(),
        [1],
        "a new connection ends the drain, and the failed message is redelivered alone"
    );
}
