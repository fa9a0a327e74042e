//! Creates calls that stay unanswered for a long time. The number of calls slightly exceeds the limits per
//! component and per connection.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use orc_client::{Client, wire::RegisterComponent};
use serde_json::json;
use tokio::{task::JoinSet, time::sleep};

use super::harness::{Harness, refusal};

/// Components that receive messages and never reply. Messages to the first component overflow its queue.
/// Messages to the other components exceed the limit on calls per connection.
const MUTE: [&str; 6] = ["mute", "mute-1", "mute-2", "mute-3", "mute-4", "mute-5"];
/// Slightly more than `components.maxQueueSize`.
const MESSAGES: usize = 1_000 + 8;
/// Slightly more than the maximum number of calls per connection.
const CALLS: usize = 4_096 + 8;
/// The timeout of a call, in seconds. It varies, so that the calls do not end at the same time.
const WAITS: std::ops::Range<u64> = 100..290;
const PAUSE: Duration = Duration::from_secs(5);

/// The limits that this module exceeds, with the expected answers.
pub const EXPECTED: [(&str, &str); 2] =
    [("messages without a reply", "429 QUEUE_FULL"), ("calls of a channel", "429 OVERLOADED")];

/// Starts all calls.
pub async fn hold(harness: &Arc<Harness>, tasks: &mut JoinSet<()>) -> Result<()> {
    let client = harness.client()?;
    for mute in MUTE {
        client.components().register(mute, &RegisterComponent::default()).await?;
        let polling = client.clone();
        tasks.spawn(async move {
            loop {
                if polling.components().poll(mute, 1_000, Duration::from_secs(10)).await.is_err() {
                    sleep(PAUSE).await;
                }
            }
        });
    }
    // Give each component time to send its first poll, which connects it to the cluster.
    sleep(Duration::from_secs(1)).await;
    for _ in 0..MESSAGES {
        tasks.spawn(send(harness.clone(), client.clone(), MUTE[0], EXPECTED[0].0));
    }
    // All calls of this client share one connection to one node.
    let long = Duration::from_secs(400);
    let builder = Client::builder().nodes([harness.url(0)]).timeout(long).attempt_timeout(long);
    let channel = builder.without_retries().build()?;
    for number in 0..CALLS {
        let mute = MUTE[1 + number % (MUTE.len() - 1)];
        tasks.spawn(send(harness.clone(), channel.clone(), mute, EXPECTED[1].0));
    }
    Ok(())
}

/// Sends messages repeatedly, and counts the rejections. A missing reply is not counted as a rejection.
async fn send(harness: Arc<Harness>, client: Client, mute: &'static str, limit: &'static str) {
    loop {
        let time_limit = Duration::from_secs(fastrand::u64(WAITS));
        let sent = client.components().send(mute, "hm", json!({"so": "what"})).timeout(time_limit).await;
        if let Err(error) = sent {
            match error.problem() {
                Some(problem) if problem.status == 504 => continue,
                Some(_) | None => harness.tally.count(limit, refusal(&error)),
            }
        }
        sleep(PAUSE).await;
    }
}
