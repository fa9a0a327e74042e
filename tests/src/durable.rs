//! Generates a load of durable messages and checks that they all arrive in order. Several clients send
//! numbered messages, and one component records the arrivals.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use anyhow::{Result, ensure};
use orc_client::{Client, TaskError, Worker, wire::MessagesQuery};
use serde_json::json;
use tokio::{
    sync::oneshot,
    task::JoinHandle,
    time::{Instant, sleep},
};

const COMPONENT: &str = "inbox";

/// The sender and number of each received message, in order of arrival.
type Arrivals = Arc<Mutex<Vec<(u32, u32)>>>;

/// The running senders and the component.
pub struct DurableLoad {
    client: Client,
    arrivals: Arrivals,
    senders: Vec<JoinHandle<Result<()>>>,
    each: u32,
    stop: Option<oneshot::Sender<()>>,
    worker: JoinHandle<()>,
    begun: Instant,
}

#[derive(Debug)]
pub struct DurableReport {
    /// The number of acknowledged messages.
    pub sent: u32,
    /// The number of redeliveries.
    pub doubled: usize,
    /// The time from sending the first message to receiving the last one.
    pub lasted: Duration,
}

impl DurableLoad {
    /// Starts the senders and the receiving component. `each` is the number of messages that every sender
    /// sends in sequence. The component connects through the client `worker`.
    pub async fn start(client: Client, worker: Client, senders: u32, each: u32) -> Result<Self> {
        client.components().register(COMPONENT, &Default::default()).await?;
        client.cluster().set_config(&json!({"components": {"maxQueueSize": senders * each}})).await?;
        let arrivals = Arrivals::default();
        let recorded = arrivals.clone();
        let worker =
            Worker::new(worker).id(COMPONENT).slots(0).on_message("n", move |numbers: (u32, u32)| {
                recorded.lock().expect("no thread panics while it has the lock").push(numbers);
                async { Ok::<_, TaskError>(()) }
            });
        let (stop, stopped) = oneshot::channel::<()>();
        let worker = tokio::spawn(async move {
            let ended = worker.run(async move {
                // Dropping the channel's sender also stops the worker.
                let _ = stopped.await;
            });
            ended.await.expect("the worker ends well");
        });
        let send = |sender: u32| {
            let client = client.clone();
            tokio::spawn(async move {
                for number in 0..each {
                    client.components().send_durable(COMPONENT, "n", (sender, number)).await?;
                }
                Ok(())
            })
        };
        let senders = (0..senders).map(send).collect();
        let begun = Instant::now();
        Ok(DurableLoad { client, arrivals, senders, each, stop: Some(stop), worker, begun })
    }

    /// The number of messages received so far.
    pub fn handled(&self) -> usize {
        self.arrivals.lock().expect("no thread panics while it has the lock").len()
    }

    /// Waits until all messages have been sent and received, and checks their order.
    pub async fn finish(mut self, within: Duration) -> Result<DurableReport> {
        let senders = u32::try_from(self.senders.len())?;
        for sender in self.senders.drain(..) {
            sender.await??;
        }
        let deadline = Instant::now() + within;
        let query = MessagesQuery { limit: Some(1), ..MessagesQuery::default() };
        while !self.client.components().queue(COMPONENT, &query).await?.items.is_empty() {
            ensure!(Instant::now() < deadline, "messages are left in the queue after {within:?}");
            sleep(Duration::from_millis(50)).await;
        }
        let lasted = self.begun.elapsed();
        drop(self.stop.take());
        self.worker.await?;
        let dead = self.client.components().dead_messages(&query).await?;
        ensure!(dead.items.is_empty(), "given up: {:?}", dead.items);
        let arrivals = self.arrivals.lock().expect("no thread panics while it has the lock");
        let doubled = in_order(&arrivals, senders, self.each)?;
        Ok(DurableReport { sent: senders * self.each, doubled, lasted })
    }
}

/// Checks that all messages from each sender arrived in order, apart from redeliveries. Returns the number of
/// redeliveries.
fn in_order(arrivals: &[(u32, u32)], senders: u32, each: u32) -> Result<usize> {
    let mut next: BTreeMap<u32, u32> = BTreeMap::new();
    let mut doubled = 0;
    for (sender, number) in arrivals {
        let expected = next.entry(*sender).or_default();
        ensure!(number <= expected, "sender {sender}: {number} came before {expected}");
        match number == expected {
            true => *expected += 1,
            false => doubled += 1,
        }
    }
    for sender in 0..senders {
        let got = next.get(&sender).copied().unwrap_or(0);
        ensure!(got == each, "sender {sender}: {got} of {each} came");
    }
    Ok(doubled)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicates_are_counted_and_gaps_are_errors() {
        assert_eq!(in_order(&[(0, 0), (1, 0), (0, 1), (0, 0), (1, 1)], 2, 2).expect("in order"), 1);
        assert!(in_order(&[(0, 1), (0, 0)], 1, 2).is_err(), "out of order");
        assert!(in_order(&[(0, 0)], 1, 2).is_err(), "lost");
    }
}
