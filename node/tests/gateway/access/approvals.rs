//! Tests that the token says who decides an approval, that `selfApproval: false` demands a second person, and
//! that an approval binds the rest of its run.

use reqwest::Method;
use serde_json::json;

use super::{
    limits::{check, store_and_start},
    support::Secured,
    workers::{ended, id_of, poll, register, start_run},
};
use crate::node::{NodeClient, until};

/// Stores the workflow `deploy`, and returns clients for ann and ben.
async fn setup() -> (Secured, NodeClient, NodeClient) {
    let cluster = Secured::start(1).await;
    let ask = json!({ "id": "ask", "approval": { "prompt": "Go?", "selfApproval": false } });
    let deploy = json!({ "id": "deploy", "name": "Go live", "steps": [{ "id": "block", "steps": [ask] }] });
    cluster.admin(0).post("/workflows", &deploy.to_string()).await.ok(201);
    let ann = cluster.http(0, &cluster.token("ann", &["operator", "approver"]).await);
    let ben = cluster.http(0, &cluster.token("ben", &["operator", "approver"]).await);
    (cluster, ann, ben)
}

async fn pending(user: &NodeClient) -> String {
    until(|| async { user.read("/approvals").await.ok(200)["items"].get(0).map(id_of) }).await
}

/// Checks that these users cannot approve the pending approval. The admin then rejects it.
async fn assert_excluded(cluster: &Secured, users: &[&NodeClient], case: &str) {
    let id = pending(users[0]).await;
    for user in users {
        let answer = user.post(&format!("/approvals/{id}/approve"), "{}").await;
        assert!(answer.status == 403 && answer.text.contains("selfApproval"), "{case}: {}", answer.text);
    }
    cluster.admin(0).post(&format!("/approvals/{id}/reject"), "{}").await.ok(200);
}

#[tokio::test]
async fn the_name_of_the_token_decides() {
    let (cluster, ann, ben) = setup().await;
    ann.post("/runs", r#"{"workflow":"deploy"}"#).await.ok(201);
    let id = pending(&ann).await;
    let path = format!("/approvals/{id}/approve");
    ann.post(&path, r#"{"by":"ben"}"#).await.problem(403, "FORBIDDEN");
    let request = ben.request(Method::POST, &format!("/api/v1{path}")).header("orc-user", "eve");
    assert_eq!(request.send().await.unwrap().status(), 403);
    assert_eq!(ben.read("/approvals?workflow=other").await.ok(200)["items"], json!([]));
    let token =
        cluster.token_with(json!({ "name": "cy", "roles": ["approver"], "workflows": ["deploy"] })).await;
    for (args, part) in [(["list", "--workflow=deploy"], &*id), (["approve", &id], "approved by cy")] {
        let output = cluster.orc(&token).arg("approval").args(args).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains(part), "{output:?}");
    }
}

#[tokio::test]
async fn a_repeated_run_excludes_both_of_its_users() {
    let (cluster, ann, ben) = setup().await;
    for how in ["batch", "retry", "rerun"] {
        let run = id_of(&ann.post("/runs", r#"{"workflow":"deploy"}"#).await.ok(201));
        assert_excluded(&cluster, &[&ann], "start").await;
        ended(&ann, &run, "failed").await;
        let answer = match how {
            "batch" => ben.post("/batches", r#"{"action":"retry","filter":{"workflow":"deploy"}}"#).await,
            _ => ben.post(&format!("/runs/{run}/{how}"), "{}").await,
        };
        assert!(answer.status < 300, "{}", answer.text);
        assert_excluded(&cluster, &[&ann, &ben], how).await;
    }
}

#[tokio::test]
async fn an_indirect_start_excludes_its_user() {
    let (cluster, ann, ben) = setup().await;
    for detach in [false, true] {
        start_run(&ann, json!({ "name": "W", "steps": [{ "workflow": "deploy", "detach": detach }] })).await;
        assert_excluded(&cluster, &[&ann], "child").await;
    }
    for delay in ["1ms", "1m"] {
        let steps = json!([{ "id": "go", "workflow": "deploy", "manual": true }, { "delay": delay }]);
        let run = start_run(&ann, json!({ "name": "W", "steps": steps })).await;
        if delay == "1ms" {
            ended(&ann, &run, "completed").await;
        }
        let answer = ben.post(&format!("/runs/{run}/steps/go/play"), "{}").await;
        assert!(answer.status < 300, "{}", answer.text);
        assert_excluded(&cluster, &[&ann, &ben], "play").await;
    }
    let schedule =
        ben.post("/schedules", r#"{"id":"s","workflow":"deploy","cron":"0 0 29 2 *"}"#).await.ok(201);
    ann.post(&format!("/schedules/{}/trigger", id_of(&schedule)), "").await;
    assert_excluded(&cluster, &[&ann], "schedule").await;

    register(&cluster.admin(0)).await;
    start_run(
        &ann,
        json!({ "name": "W", "permissions": { "start": "deploy" }, "steps": [{ "action": "a" }] }),
    )
    .await;
    let task = cluster.http(0, poll(&cluster.admin(0), "tasks").await["credential"].as_str().unwrap());
    task.post("/runs", r#"{"workflow":"deploy"}"#).await.ok(201);
    assert_excluded(&cluster, &[&ann], "task").await;
}

/// Stores `ship`, whose output is `number`.
async fn store_ship(user: &NodeClient, number: u32) {
    let outputs = json!({ "number": format!("${{{{ {number} }}}}") });
    let ship = json!({ "name": "ship", "steps": [{ "delay": "1ms" }], "outputs": outputs });
    user.post("/workflows", &ship.to_string()).await.ok(201);
}

/// Starts a workflow that calls `deploy` for its approval, and then `ship`.
async fn start_release(user: &NodeClient) -> String {
    store_ship(user, 1).await;
    let release = json!({
        "id": "release",
        "name": "Release",
        "inputs": { "v": { "type": "string", "default": "1" } },
        "vars": { "target": "staging" },
        "steps": [
            { "id": "gate", "workflow": "deploy" },
            { "id": "ship", "workflow": "ship" },
            { "id": "again", "workflow": "ship", "manual": true },
        ],
    });
    store_and_start(user, release).await
}

#[tokio::test]
async fn nothing_that_changes_after_the_request_runs_as_approved() {
    let (_cluster, ann, ben) = setup().await;
    let shipped =
        async |run: &str, step: usize| ended(&ann, run, "completed").await["steps"][step]["output"].clone();
    let run = start_release(&ann).await;
    let id = pending(&ben).await;
    check(&ann, &[("RUN", &run)], r#"409 POST /runs/RUN/vars {"target":"production"}"#).await;
    check(&ann, &[("RUN", &run)], "400 POST /runs/RUN/steps/again/play?force=null").await;
    store_ship(&ann, 2).await;
    ben.post(&format!("/approvals/{id}/approve"), "").await.ok(200);
    assert_eq!(shipped(&run, 1).await["number"], 1);

    let unchanged = r#"{"fromStep":"ship","inputs":{"v":"1"}}"#;
    for (route, body, step) in [("rerun", unchanged, 1), ("steps/again/play", "{}", 2)] {
        let next = id_of(&ann.post(&format!("/runs/{run}/{route}"), body).await.ok(201));
        assert_eq!(shipped(&next, step).await["number"], 1, "{route}");
        check(&ann, &[("RUN", &next)], r#"403 POST /runs/RUN/rerun {"fromStep":"ship","inputs":{"v":"2"}}"#)
            .await;
    }
    let changed = r#"{"fromStep":"gate","inputs":{"v":"2"}}"#;
    let next = id_of(&ann.post(&format!("/runs/{run}/rerun"), changed).await.ok(201));
    ben.post(&format!("/approvals/{}/approve", pending(&ben).await), "").await.ok(200);
    assert_eq!(shipped(&next, 1).await["number"], 2);
}

#[tokio::test]
async fn an_approval_in_a_called_workflow_belongs_to_the_calling_run_too() {
    let (cluster, ann, _) = setup().await;
    let run = start_release(&ann).await;
    let id = pending(&ann).await;
    let token =
        cluster.token_with(json!({ "name": "cy", "roles": ["approver"], "workflows": ["release"] })).await;
    assert_eq!(
        cluster.http(0, &token).read("/approvals?workflow=release").await.ok(200)["items"][0]["id"],
        id
    );
    let output = cluster.orc(&token).args(["runs", "approve", &run, "gate.block.ask"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    ended(&ann, &run, "completed").await;
}

#[tokio::test]
async fn an_approver_sees_if_the_build_was_made_with_other_inputs() {
    let (_cluster, ann, ben) = setup().await;
    let steps = json!([{ "id": "build", "delay": "1ms" }, { "id": "ask", "approval": { "prompt": "Go?" } }]);
    let mut run = start_run(&ann, json!({ "name": "W", "steps": steps })).await;
    for (rerun, shown) in [
        (r#"{"fromStep":"ask"}"#, "W"),
        (r#"{"fromStep":"ask","inputs":{"v":2}}"#, "W (edited)"),
        (r#"{"fromStep":"ask"}"#, "W (edited)"),
        (r#"{"inputs":{"v":3}}"#, "W"),
    ] {
        ben.post(&format!("/approvals/{}/approve", pending(&ben).await), "").await.ok(200);
        ended(&ann, &run, "completed").await;
        run = id_of(&ann.post(&format!("/runs/{run}/rerun"), rerun).await.ok(201));
        pending(&ben).await;
        assert_eq!(ben.read("/approvals").await.ok(200)["items"][0]["workflow"], shown, "{rerun}");
    }
}

#[tokio::test]
async fn values_that_cannot_reach_an_ordinary_question_can_still_change() {
    let (_cluster, ann, _) = setup().await;
    let number = json!({ "type": "number", "default": 1 });
    let web = json!({
        "id": "web",
        "name": "Web",
        "inputs": { "shown": number, "note": number },
        "vars": { "shown": 1, "note": 1 },
        "steps": [
            { "id": "ask", "approval": { "prompt": "${{ inputs.shown }} ${{ vars.shown }}?" } },
            { "id": "ship", "action": "a", "with": { "notes": "${{ [inputs.note, vars.note] }}" } },
        ],
    });
    let run = store_and_start(&ann, web).await;
    ann.post(&format!("/approvals/{}/approve", pending(&ann).await), "").await.ok(200);
    let table = r#"
        409 POST /runs/RUN/vars {"shown":2}
        200 POST /runs/RUN/vars {"note":2}
        200 POST /runs/RUN/terminate
        403 POST /runs/RUN/rerun {"fromStep":"ship","inputs":{"shown":2}}
        403 POST /runs/RUN/rerun {"fromStep":"ship","stepInput":{}}
        201 POST /runs/RUN/rerun {"fromStep":"ship","inputs":{"note":2}}"#;
    check(&ann, &[("RUN", &run)], table).await;
}
