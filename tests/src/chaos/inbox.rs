//! Generates a load of durable messages. Each message has its own idempotency key, and clients retry until
//! the message is acknowledged. Components record each message before processing it, and occasionally reject
//! a message.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use orc_check::{
    history::{Answer, Call, Outcome},
    receipts::Delivery,
};
use orc_client::{Client, TaskError, Worker, wire::MessagesQuery};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{
    harness::Harness,
    http::{HttpClient, outcome},
};
use crate::login;

const PAUSE: Duration = Duration::from_millis(40);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The maximum number of calls for one message.
const CALLS_MAX: u64 = 20;
const TAKEN_WITHIN: Duration = Duration::from_secs(60);

/// The components that receive messages.
pub const INBOXES: [&str; 2] = ["inbox-0", "inbox-1"];

pub async fn register(client: &Client) -> Result<()> {
    for name in INBOXES {
        client.components().register(name, &Default::default()).await?;
    }
    Ok(())
}

/// Sends messages until the load ends.
pub async fn send(harness: Arc<Harness>, name: String, mut rng: Rng) -> Result<()> {
    let (http, mut number) = (HttpClient::new()?, 0u64);
    while harness.should_continue().await {
        number += 1;
        let mark = format!("{name}-{number}");
        let component = INBOXES[rng.usize(..INBOXES.len())].to_owned();
        let path = format!("/components/{component}/messages");
        for call in 0..CALLS_MAX {
            let place = rng.usize(..harness.urls.len());
            let request = http.request(Method::POST, &harness.urls[place], &path);
            let body = json!({"type": "n", "payload": mark, "durable": true});
            let request = request.header("idempotency-key", &mark).json(&body);
            let answer = |answer: Answer, body: &Value| Answer {
                id: body["messageId"].as_str().map(str::to_owned),
                ..answer
            };
            let sent = Call::Send { component: component.clone(), mark: mark.clone() };
            let asked = outcome(request, false, answer);
            let op = number * CALLS_MAX + call;
            if let Outcome::Ok(_) = harness.recorded(&name, op, &Harness::node(place), sent, asked).await? {
                break;
            }
            sleep(RETRY_DELAY).await;
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Receives messages until the harness is closed. The component restarts when the credentials change.
pub async fn receive(harness: Arc<Harness>, name: &'static str, rng: Rng) -> Result<()> {
    let (noted, shared_rng) = (harness.clone(), Arc::new(std::sync::Mutex::new(rng)));
    let handle = move |mark: String| {
        let got = noted.record_receipt(name, Delivery::Message { mark: mark.clone() });
        let rejects = shared_rng.lock().is_ok_and(|mut shared_rng| shared_rng.u32(..50) == 0);
        async move {
            match got {
                Ok(()) if !rejects => Ok(()),
                Ok(()) => Err(TaskError::new("NO_LUCK", mark)),
                Err(error) => Err(TaskError::new("NOT_NOTED", error.to_string())),
            }
        }
    };
    while !harness.is_closed() {
        let (mut logins, closing) = (login::changes(), harness.clone());
        let client = login::client(&harness.urls).timeout(TAKEN_WITHIN).build()?;
        let worker = Worker::new(client).id(name).slots(0).on_message("n", handle.clone());
        let stop = async move {
            tokio::select! {
                () = closing.closed() => {}
                _ = logins.changed() => {}
            }
        };
        worker.run(stop).await.context("a component that gets messages")?;
    }
    Ok(())
}

/// Waits until every message has been acknowledged or dead-lettered.
pub async fn all_delivered(client: &Client) -> Result<()> {
    let deadline = Instant::now() + TAKEN_WITHIN;
    let query = MessagesQuery { limit: Some(1), ..MessagesQuery::default() };
    for name in INBOXES {
        while let Some(left) = client.components().queue(name, &query).await?.items.first() {
            ensure!(Instant::now() < deadline, "not delivered after {TAKEN_WITHIN:?}: {left:?}");
            sleep(Duration::from_millis(50)).await;
        }
    }
    Ok(())
}
