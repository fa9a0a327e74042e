//! Random commands about state keys, their snapshots and durable messages.

use crate::tests::{random::Rng, *};

fn key(rng: &mut Rng) -> StateKey {
    rng.pick(&["app.a", "app.b", "app.c", "d"]).expect("the list is not empty").parse().expect("a legal key")
}

fn random_expect(rng: &mut Rng) -> Expect {
    match rng.below(8) {
        0 => Expect::Absent,
        1 => Expect::Present,
        2 => Expect::Version(rng.below(5)),
        _ => Expect::Any,
    }
}

pub(super) fn random_state_write(rng: &mut Rng) -> Command {
    let mut write = || KeyWrite {
        key: key(rng),
        value: rng.chance(75).then(|| Json::from(format!("{}", rng.below(100)))),
        expect: random_expect(rng),
        ttl: rng.chance(30).then(|| Duration::from_millis(rng.below(3_000))),
        restores: None,
    };
    let (first, second) = (write(), write());
    match rng.below(3) {
        0 => Command::SetState { key: first.key, value: first.value, expect: first.expect },
        1 => Command::Transact(Box::new(first.into())),
        _ => Command::Transact(Box::new(Transaction {
            compare: vec![(key(rng), random_expect(rng))],
            writes: vec![first, second],
        })),
    }
}

pub(super) fn random_snapshot(rng: &mut Rng, state: &State, next: u128) -> Command {
    let known: Vec<SnapshotId> = state.snapshots.iter().map(|(_, snapshot)| snapshot.id).collect();
    let snapshot = rng.pick(&known).unwrap_or(SnapshotId(Uuid::nil()));
    match rng.below(10) {
        0..=3 => Command::CreateSnapshot(Box::new(NewSnapshot {
            id: SnapshotId(Uuid::from_u128(next)),
            name: rng.chance(30).then(|| format!("s{}", rng.below(4)).into()),
            metadata: "{}".into(),
            automatic: rng.chance(30),
        })),
        4..=5 => Command::DeleteSnapshot { snapshot },
        _ => Command::RestoreSnapshot(Box::new(RestoreSnapshot {
            snapshot,
            prefix: rng.chance(40).then(|| "app.".into()),
            keep_new: rng.chance(30),
        })),
    }
}

pub(super) fn random_message(rng: &mut Rng, state: &State, next: u128) -> Command {
    let dead: Vec<MessageId> = state.dead_messages.iter().map(|(id, _)| *id).collect();
    let one = rng.pick(&dead).unwrap_or(MessageId(Uuid::from_u128(7)));
    let component: ComponentId = rng
        .pick(&[ANN, BOB, BOB, "cid", "nobody"])
        .expect("the list is not empty")
        .parse()
        .expect("a legal name");
    Command::Message(match rng.below(12) {
        0 => MessageCommand::Requeue(DeadMessages::Messages(vec![one, one])),
        1 => MessageCommand::Requeue(DeadMessages::Component(component)),
        2 => MessageCommand::Drop(DeadMessages::Messages(vec![one])),
        _ => MessageCommand::Send(
            (0..1 + u128::from(rng.below(4)))
                .map(|place| NewMessage {
                    id: MessageId(Uuid::from_u128(next + place)),
                    component: component.clone(),
                    kind: "note".into(),
                    payload: format!("{place}").into(),
                })
                .collect(),
        ),
    })
}

/// Acknowledges or returns an in-flight message. Usually picks the oldest message, and sometimes uses a stale
/// token.
pub(super) fn random_answer(rng: &mut Rng, state: &State, component: &ComponentId) -> Command {
    let with: Vec<&QueuedMessage> = state
        .messages
        .iter()
        .map(|(_, message)| message)
        .filter(|message| message.component == *component && message.delivery.is_some())
        .collect();
    let message = if rng.chance(80) { with.first().copied() } else { rng.pick(&with) };
    let message = message.expect("the outstanding work exists");
    let token = message.delivery.as_ref().expect("the message was delivered").token;
    let token = if rng.chance(90) { token } else { Token(token.0.saturating_sub(1)) };
    Command::Message(if rng.chance(60) {
        MessageCommand::Acknowledge { message: message.id, token }
    } else {
        MessageCommand::Return {
            message: message.id,
            token,
            failure: Failure::new("BUSY", "not now"),
            retry_after: rng.chance(50).then(|| Duration::from_millis(rng.below(500))),
        }
    })
}
