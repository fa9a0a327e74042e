//! Applies events about durable messages to the state.

use crate::{
    model::message::{DeadMessage, MessageEvent, MessagePlace, QueuedMessage},
    state::State,
};

pub(super) fn changed(state: &mut State, event: &MessageEvent) {
    match event {
        MessageEvent::Queued(message) => {
            state.meta.messages_sent = message.number;
            add(state, (**message).clone());
        }
        MessageEvent::Delivered { place, delivery, .. } => {
            state.meta.token = delivery.token;
            change(state, place, |message| {
                message.delivery = Some(delivery.clone());
                message.deliveries += 1;
            });
        }
        MessageEvent::Acknowledged { place, .. } => {
            take(state, place);
            set_first_deadline(state, place);
        }
        MessageEvent::Returned { place, failure, retry_at, .. } => {
            if failure.is_some() {
                void_later_deliveries(state, place);
            }
            change(state, place, |message| {
                message.delivery = None;
                message.retry_at = *retry_at;
                match failure {
                    Some(_) => message.failure.clone_from(failure),
                    None => message.deliveries -= 1,
                }
            });
        }
        MessageEvent::Ready { place, .. } => change(state, place, |message| message.retry_at = None),
        MessageEvent::DeadLettered { place, message: id, failure } => {
            void_later_deliveries(state, place);
            if let Some(message) = take(state, place) {
                let message = QueuedMessage { delivery: None, retry_at: None, ..message };
                let dead = DeadMessage { message, failure: failure.clone(), at: state.meta.now };
                state.dead_messages.insert(*id, dead);
            }
            set_first_deadline(state, place);
        }
        MessageEvent::Requeued(id) => state.dead_messages.remove(id),
        MessageEvent::Dropped { messages, .. } => {
            messages.iter().for_each(|message| state.dead_messages.remove(message));
        }
    }
}

fn void_later_deliveries(state: &mut State, (component, _): &MessagePlace) {
    state.change_component(component, |component| component.rounds += 1);
}

/// Starts the acknowledgement timeout of the component's oldest in-flight message, unless that timeout is
/// already running.
fn set_first_deadline(state: &mut State, (component, _): &MessagePlace) {
    let first = state.indexes.messages.in_flight(component).next();
    let Some(place) = first.map(|number| (component.clone(), number)) else { return };
    let deadline = state.meta.now + state.config().message_timeout;
    change(state, &place, |message| {
        if let Some(delivery) = &mut message.delivery {
            delivery.deadline.get_or_insert(deadline);
        }
    });
}

fn add(state: &mut State, message: QueuedMessage) {
    let place = message.place();
    state.indexes.add_message(&message, state.components.get(&message.component));
    state.messages.insert(place, message);
}

fn take(state: &mut State, place: &MessagePlace) -> Option<QueuedMessage> {
    let message = state.messages.get(place)?.clone();
    state.indexes.remove_message(&message, state.components.get(&place.0));
    state.messages.remove(place);
    Some(message)
}

fn change(state: &mut State, place: &MessagePlace, change: impl FnOnce(&mut QueuedMessage)) {
    if let Some(message) = state.messages.get(place) {
        let component = state.components.get(&place.0);
        state.indexes.remove_message(message, component);
        state.messages.update(place, change);
        let message = state.messages.get(place).expect("the row was found above");
        state.indexes.add_message(message, component);
    }
}
