//! Waits with `since: run`: a run takes each event once, the oldest first.

use serde_json::{Value, json};

use crate::{
    driver::{PollingWorker, ended, id_of, start_run},
    node::{NodeClient, shared},
};

async fn post(node: &NodeClient, kind: &str, numbers: std::ops::Range<u32>) {
    for n in numbers {
        node.post("/events", &json!({"type": kind, "data": {"n": n}}).to_string()).await.ok(202);
    }
}

fn wait(id: &str, kind: &str) -> Value {
    json!({"id": id, "wait": {"event": kind, "since": "run"}, "outputs": {"n": "output.data.data.n"}})
}

#[tokio::test]
async fn steps_rounds_and_items_share_the_events_of_their_run() {
    let node = shared().await;
    let [mut picked, mut rounds, mut items, late] =
        ["picked", "rounds", "items", "late"].map(|id| wait(id, "parcel.*"));
    picked["wait"]["filter"] = json!("event.data.data.n == 2");
    rounds["repeat"] = json!({"max": 2});
    items["foreach"] = json!({"items": "lists.range(70)"});
    let steps = json!([wait("go", "parcels.sent"), picked, rounds, items, late]);
    let outputs = json!({"picked": "steps.picked.outputs.n", "rounds": "steps.rounds.outputs.n",
                         "late": "steps.late.outputs.n"});
    let document = json!({"name": "Parcels", "steps": steps, "outputs": outputs});
    post(&node, "parcel.came", 0..1).await;
    let runs = [start_run(&node, &document).await, start_run(&node, &document).await];
    post(&node, "parcel.came", 1..70).await;
    post(&node, "parcels.sent", 0..1).await;
    post(&node, "parcel.came", 70..80).await;
    for run in runs {
        let run = ended(&node, &run).await;
        assert_eq!(run["outputs"], json!({"picked": 2, "rounds": 3, "late": 74}), "{run}");
    }
}

#[tokio::test]
async fn a_retry_continues_with_the_events_of_the_failed_run() {
    let node = shared().await;
    let worker = PollingWorker::new(&node, "letter-reader", &["read_letter"]).await;
    let read = json!({"id": "read", "action": "read_letter"});
    let steps = json!([wait("first", "letter.came"), read, wait("second", "letter.came")]);
    let run = start_run(&node, &json!({"name": "Letters", "steps": steps})).await;
    post(&node, "letter.came", 1..4).await;
    worker.fail().await;
    ended(&node, &run).await;
    let retry = id_of(&node.post(&format!("/runs/{run}/retry"), "{}").await.ok(201));
    worker.complete(json!({})).await;
    assert_eq!(ended(&node, &retry).await["outputs"], json!({"n": 2}));
}
