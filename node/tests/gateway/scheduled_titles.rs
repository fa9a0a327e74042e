//! The titles of runs that a schedule starts.

use serde_json::json;

use crate::{
    driver::{ended, id_of},
    node::{shared, until},
};

#[tokio::test]
async fn a_schedule_gives_its_runs_the_title_of_the_latest_version() {
    let node = shared().await;
    for word in ["Old", "New"] {
        let title = word.to_owned() + " ${{ inputs.zone }} ${{ trigger.manual }}";
        let cron = json!({"schedule": "0 3 29 2 *", "inputs": {"zone": "eu"}});
        let steps = json!([{"id": "pause", "delay": "1ms"}]);
        let mut document =
            json!({"name": "titled", "title": title, "triggers": {"cron": cron}, "steps": steps});
        document["labels"] = json!({"zone": "${{ inputs.zone }}"});
        node.post("/workflows", &document.to_string()).await.ok(201);
        until(|| async {
            let planned = node.read("/events?types=schedule.titled").await;
            planned.text.contains(&format!("{word} eu false")).then_some(())
        })
        .await;
    }
    let run = id_of(&node.post("/schedules/titled.cron-1/trigger", "{}").await.ok(201));
    let view = ended(&node, &run).await;
    assert_eq!([&view["title"], &view["labels"]["zone"]], ["New eu true", "eu"]);
}
