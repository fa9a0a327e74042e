//! Restarts dead actors and defines the messages that every actor handles. The `Supervisor` of actix is not
//! enough, because it does not restart an actor after a panic in a handler.

use std::{sync::Arc, time::Duration};

use actix::{dev::ToEnvelope, prelude::*};
use parking_lot::RwLock;
use tokio::sync::Semaphore;

use crate::interfaces::Leadership;

/// Calls an actor periodically. Unlike `run_interval`, this function does not catch up on calls that were
/// missed while the machine was suspended.
pub(crate) fn every<A>(ctx: &mut Context<A>, pause: Duration, call: fn(&mut A, &mut Context<A>))
where
    A: Actor<Context = Context<A>>,
{
    ctx.run_later(pause, move |actor, ctx| {
        call(actor, ctx);
        every(ctx, pause, call);
    });
}

/// Checks that an actor still processes its mailbox.
#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Ping;

#[derive(Message)]
#[rtype(result = "()")]
pub(crate) struct Stop;

/// Notifies an actor of the current leadership.
#[derive(Message, Clone, Copy)]
#[rtype(result = "()")]
pub(crate) struct LeadershipChanged(pub(crate) Leadership);

/// The addresses of a running actor.
struct Addresses {
    ping: Recipient<Ping>,
    stop: Recipient<Stop>,
    on_leadership: Option<Recipient<LeadershipChanged>>,
}

/// An actor that the orchestrator keeps running.
pub(crate) struct SupervisedActor {
    pub(crate) name: &'static str,
    start: Box<dyn Fn() -> Addresses>,
    addresses: Option<Addresses>,
    notified: Option<Leadership>,
    pub(crate) restarts: u64,
}

/// Supervises an actor that is notified of leadership changes.
pub(crate) fn with_leadership<A>(name: &'static str, make: impl Fn() -> A + 'static) -> SupervisedActor
where
    A: Actor<Context = Context<A>> + Handler<Ping> + Handler<Stop> + Handler<LeadershipChanged>,
{
    let start = move || {
        let address = make().start();
        let on_leadership = Some(address.clone().recipient());
        Addresses { ping: address.clone().recipient(), stop: address.recipient(), on_leadership }
    };
    SupervisedActor { name, start: Box::new(start), addresses: None, notified: None, restarts: 0 }
}

/// Supervises an actor that callers reach through an [`ActorRef`].
pub(crate) fn with_address<A>(
    name: &'static str,
    actor: ActorRef<A>,
    make: impl Fn() -> A + 'static,
) -> SupervisedActor
where
    A: Actor<Context = Context<A>> + Handler<Ping> + Handler<Stop>,
{
    let start = move || {
        let address = make().start();
        actor.set_address(address.clone());
        Addresses { ping: address.clone().recipient(), stop: address.recipient(), on_leadership: None }
    };
    SupervisedActor { name, start: Box::new(start), addresses: None, notified: None, restarts: 0 }
}

impl SupervisedActor {
    /// Starts the actor if it is not running, and notifies it if the leadership has changed.
    pub(crate) fn supervise(&mut self, leadership: Leadership) {
        let alive = self.addresses.as_ref().is_some_and(|addresses| addresses.ping.connected());
        if !alive {
            if self.addresses.is_some() {
                self.restarts += 1;
                tracing::error!(
                    actor = self.name,
                    restarts = self.restarts,
                    "an actor ended unexpectedly: restarting it"
                );
            }
            self.addresses = Some((self.start)());
            self.notified = None;
        }
        let on_leadership = self.addresses.as_ref().and_then(|addresses| addresses.on_leadership.as_ref());
        if self.notified != Some(leadership)
            && let Some(on_leadership) = on_leadership
            // If the actor's mailbox is full, the next call of this method sends the notification again.
            && on_leadership.try_send(LeadershipChanged(leadership)).is_ok()
        {
            self.notified = Some(leadership);
        }
    }

    /// Resolves to true if the actor answers.
    pub(crate) fn ping(&self) -> Option<impl Future<Output = bool> + use<>> {
        let answer = self.addresses.as_ref()?.ping.send(Ping);
        Some(async move { answer.await.is_ok() })
    }

    pub(crate) fn stop(&mut self) -> Option<impl Future<Output = ()> + use<>> {
        let answer = self.addresses.take()?.stop.send(Stop);
        Some(async move {
            if let Err(error) = answer.await {
                tracing::debug!(%error, "an actor had ended before it was stopped");
            }
        })
    }
}

/// The maximum number of concurrent messages to one actor.
const MESSAGES_MAX: usize = 256;

/// The address of an actor that may be restarted. A semaphore admits at most [`MESSAGES_MAX`] concurrent
/// callers. The mailbox limit alone is not enough, because every clone of an `Addr` gets an extra slot.
pub(crate) struct ActorRef<A: Actor> {
    address: Arc<RwLock<Option<Addr<A>>>>,
    permits: Arc<Semaphore>,
}

impl<A: Actor> Clone for ActorRef<A> {
    fn clone(&self) -> Self {
        ActorRef { address: self.address.clone(), permits: self.permits.clone() }
    }
}

/// The actor did not answer: it is restarting, overloaded or stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the actor did not answer")]
pub struct NoAnswer;

impl<A: Actor> ActorRef<A> {
    pub(crate) fn new() -> Self {
        ActorRef { address: Arc::default(), permits: Arc::new(Semaphore::new(MESSAGES_MAX)) }
    }

    pub(crate) fn set_address(&self, address: Addr<A>) {
        *self.address.write() = Some(address);
    }

    /// Sends a message to the actor and returns the answer. The request runs in a separate Tokio task.
    /// Otherwise, a stalled caller would keep its semaphore permit and block other callers.
    pub(crate) async fn send<M>(&self, message: M, within: Duration) -> Result<M::Result, NoAnswer>
    where
        M: Message + Send + 'static,
        M::Result: Send,
        A: Handler<M>,
        A::Context: ToEnvelope<A, M>,
    {
        let permit = self.permits.clone().try_acquire_owned().map_err(|_| NoAnswer)?;
        let actor = self.clone();
        let asked = tokio::spawn(async move {
            let _permit = permit;
            let answer = async { actor.wait_for_address().await.send(message).await.map_err(|_| NoAnswer) };
            tokio::time::timeout(within, answer).await.map_err(|_| NoAnswer)?
        });
        asked.await.map_err(|_| NoAnswer)?
    }

    /// Waits until the actor runs.
    async fn wait_for_address(&self) -> Addr<A> {
        loop {
            let address = self.address.read().clone();
            if let Some(address) = address.filter(Addr::connected) {
                return address;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

/// Runs `work` for each term in which this node leads, and drops it when the leadership ends. Returns when
/// `work` does.
pub async fn while_leader<F: Future>(
    mut leadership: tokio::sync::watch::Receiver<Leadership>,
    mut work: impl FnMut(u64) -> F,
) {
    loop {
        let Ok(term) = leadership.wait_for(|now| now.is_leader).await.map(|now| now.term) else { return };
        tokio::select! {
            biased;
            ended = leadership.wait_for(|now| !now.is_leader || now.term != term) => if ended.is_err() {
                return;
            },
            _ = work(term) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    struct Quick;

    impl Actor for Quick {
        type Context = Context<Self>;
    }

    impl Handler<Ping> for Quick {
        type Result = ();

        fn handle(&mut self, _: Ping, _: &mut Context<Self>) {}
    }

    #[test]
    fn a_caller_that_is_not_polled_holds_no_permit() {
        const WITHIN: Duration = Duration::from_secs(5);
        System::new().block_on(async {
            let actor = ActorRef::new();
            actor.set_address(Quick.start());
            let mut asked: Vec<_> = (0..MESSAGES_MAX).map(|_| Box::pin(actor.send(Ping, WITHIN))).collect();
            for one in &mut asked {
                assert!(one.now_or_never().is_none(), "the actor has not answered yet");
            }
            assert_eq!(actor.send(Ping, WITHIN).await, Err(NoAnswer), "the mailbox is full");
            let all_back = async {
                while actor.permits.available_permits() < MESSAGES_MAX {
                    tokio::task::yield_now().await;
                }
            };
            tokio::time::timeout(WITHIN, all_back).await.expect("the actor has answered them");
            assert_eq!(actor.send(Ping, WITHIN).await, Ok(()));
            assert_eq!(asked.remove(0).await, Ok(()), "the answer is kept for the caller");
        });
    }
}
