//! Shows direct messages, broadcasts and durable messages between components. A disconnected component
//! receives its durable messages in order when it reconnects.
//!
//! Run it with `cargo run -p orc-client --example component_communication`. Set `ORC_ADDR` to the addresses
//! of the nodes. The default is the node on this machine.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use orc_client::wire::{ComponentStatus, MessagesQuery, RegisterComponent};
use orc_client::{Client, TaskError, Worker};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::timeout;

const PROCESSOR: &str = "example-data-processor";
const NOTIFIER: &str = "example-notifier";
const TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<()> {
    let orc = Client::from_env()?;

    // Registering a component only describes it. The component counts as connected once its program opens a
    // session.
    let registration = RegisterComponent {
        name: Some("Data Processing Service".into()),
        kind: Some("processor".into()),
        version: Some("2.1.0".into()),
        capabilities: ["validate", "transform", "enrich"].map(str::to_owned).into(),
        ..RegisterComponent::default()
    };
    let known = orc.components().register(PROCESSOR, &registration).await?;
    println!("{} ({}) is {}, it can {}", known.name, known.kind, known.status, known.capabilities.join(", "));
    ensure!(known.status != ComponentStatus::Connected, "the component is not connected yet");

    let (noted, mut notes) = mpsc::channel(16);
    let processor = processor(&orc).start().connected().await?;
    let notifier = notifier(&orc, noted.clone()).start().connected().await?;

    // Send a message to one component. The component may be connected to any node.
    let question = json!({ "data": [3, 1, 2], "operation": "normalize" });
    let answer = orc.components().send(PROCESSOR, "process", question).timeout(TIMEOUT).await?;
    println!("{PROCESSOR} answers {answer}");
    ensure!(answer == json!([1, 2, 3]), "normalized");

    // If the component replies with an error, the sender receives the component's own error code.
    let refused = orc.components().send(PROCESSOR, "process", json!({ "operation": "divide" })).await;
    let refused = refused.err().context("the operation is unknown")?;
    println!("{PROCESSOR} refuses: {refused}");
    ensure!(refused.code() == "UNKNOWN_OPERATION", "the sender receives the code of the component");

    // Broadcast to all connected components. The result has a reply or an error for each component.
    let news = json!({ "version": "2.0.0" });
    let replies = orc.components().broadcast("system-update", news, TIMEOUT).await?;
    for reply in &replies {
        let payload = reply.payload.as_deref().map(ToString::to_string);
        let error_code = reply.error.as_ref().map(|error| error.code.clone());
        println!("  {}: {}", reply.component_id, payload.or(error_code).unwrap_or_default());
    }
    for id in [PROCESSOR, NOTIFIER] {
        let own = replies.iter().find(|reply| reply.component_id == id);
        ensure!(own.is_some_and(|reply| reply.payload.is_some()), "{id} replies");
    }

    // The cluster stores durable messages until the receiving component is connected.
    notifier.stop().await?;
    for number in 1..=3 {
        orc.components().send_durable(NOTIFIER, "note", number).await?;
    }
    let waiting = orc.components().queue(NOTIFIER, &MessagesQuery::default()).await?.items;
    println!("{} messages wait for {NOTIFIER}", waiting.len());
    ensure!(waiting.len() == 3, "all three messages wait");

    let notifier = self::notifier(&orc, noted).start();
    for expected in 1..=3 {
        let note = timeout(TIMEOUT, notes.recv()).await?.context("the notifier runs")?;
        println!("{NOTIFIER} is back and receives {note}");
        ensure!(note == expected, "messages arrive in the order they were sent");
    }
    notifier.stop().await?;
    processor.stop().await?;
    for id in [PROCESSOR, NOTIFIER] {
        orc.components().deregister(id).await?;
    }
    Ok(())
}

fn processor(orc: &Client) -> Worker {
    Worker::new(orc.clone())
        .id(PROCESSOR)
        .name("Data Processing Service")
        .kind("processor")
        .version("2.1.0")
        .slots(0)
        .on_message("process", |order: Value| async move {
            let mut data: Vec<i64> =
                order["data"].as_array().into_iter().flatten().filter_map(Value::as_i64).collect();
            if order["operation"] != "normalize" {
                let text = format!("there is no operation {}", order["operation"]);
                return Err(TaskError::permanent("UNKNOWN_OPERATION", text));
            }
            data.sort_unstable();
            Ok(data)
        })
        .on_message(
            "system-update",
            |news: Value| async move { Ok(format!("ready for {}", news["version"])) },
        )
}

fn notifier(orc: &Client, noted: mpsc::Sender<u64>) -> Worker {
    Worker::new(orc.clone())
        .id(NOTIFIER)
        .slots(0)
        .on_message("system-update", |_: Value| async { Ok("noted") })
        .on_message("note", move |number: u64| {
            let noted = noted.clone();
            async move {
                noted
                    .send(number)
                    .await
                    .map_err(|_| TaskError::new("CLOSED", "the receiver of the notes is closed"))
            }
        })
}
