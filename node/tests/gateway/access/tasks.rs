//! Tests the credentials of running tasks, and how programs receive them.

use orc_client::{TaskCtx, Worker};
use reqwest::Method;
use serde_json::{Value, json};

use super::{
    support::Secured,
    workers::{ended, id_of, poll, register, spawn_worker, start_run},
};

#[tokio::test]
async fn a_task_has_its_permissions_on_every_node_until_its_attempt_ends() {
    let cluster = Secured::start(2).await;
    let (admin, worker) = (cluster.admin(0), cluster.http(0, &cluster.token("gpu", &["worker"]).await));
    register(&worker).await;
    admin.post("/workflows", r#"{"name":"child","steps":[{"action":"a"}]}"#).await.ok(201);
    let other = start_run(&admin, json!({ "name": "Other", "steps": [{ "delay": "1m" }] })).await;
    let permissions = json!({ "state": "release.**", "events": "build.*" });
    let steps = json!([{ "id": "block", "steps": [{ "action": "a" }] }, { "workflow": "child" }]);
    let run = start_run(&admin, json!({ "name": "W", "permissions": permissions, "steps": steps })).await;
    let order = poll(&worker, "tasks").await;
    let (task, id) =
        (cluster.http(1, order["credential"].as_str().unwrap()), order["taskId"].as_str().unwrap());
    let (fence, value) = (json!({ "token": order["token"] }).to_string(), r#"{"value":1}"#);
    admin.post("/access/key/rotate", "").await.ok(200);
    for (call, body, is_allowed) in [
        (&*format!("GET /runs/{run}"), "", true),
        (&format!("POST /runs/{run}/signals/go"), "{}", true),
        (&format!("POST /tasks/{id}/heartbeat"), &fence, true),
        ("PUT /state/keys/release.a", value, true),
        ("POST /events", r#"{"type":"build.done"}"#, true),
        (&format!("GET /runs/{other}"), "", false),
        (&format!("POST /runs/{run}/cancel"), "", false),
        (&format!("POST /tasks/{id}/complete"), &fence, false),
        ("PUT /state/keys/other", value, false),
        ("POST /events", r#"{"type":"other"}"#, false),
        ("POST /runs", r#"{"workflow":"child"}"#, false),
    ] {
        let (method, path) = call.split_once(' ').unwrap();
        let answer = task.call(method.parse().unwrap(), path, body).await;
        assert!(
            if is_allowed { answer.status < 300 } else { answer.status == 403 },
            "{call}: {}",
            answer.text
        );
    }
    worker.post(&format!("/tasks/{id}/complete"), &fence).await.ok(200);
    assert_eq!(task.read(&format!("/runs/{run}")).await.status, 401);

    let child = cluster.http(1, poll(&worker, "tasks").await["credential"].as_str().unwrap());
    child.call(Method::PUT, "/state/keys/release.a", value).await.problem(403, "FORBIDDEN");
    child.read(&format!("/runs/{run}")).await.problem(403, "FORBIDDEN");
}

#[tokio::test]
async fn programs_receive_the_token_of_their_task_and_not_of_their_worker() {
    let cluster = Secured::start(1).await;
    let mut command = cluster.orc(&cluster.token("gpu", &["worker"]).await);
    // The flag overrides the variable, so the task's token must not go to the variable's address.
    command.env("ORC_SECRET_OWN", "1").env("ORC_ADDR", "127.0.0.1:1").args(["--addr", &cluster.url(0)]);
    let read = format!("'{}' runs get $ORC_RUN_ID >&2", env!("CARGO_BIN_EXE_orc"));
    let check = format!("{read} && ! env | grep -e =orct_ -e ^ORC_SECRET_ && echo $ORC_TOKEN >&2 && echo 1");
    let program = format!("a={check}");
    let _worker =
        spawn_worker(&cluster, command, &["--allow", "run", "--exec", &program, "--agent", &program]);
    let steps = json!([
        { "action": "a" },
        { "run": format!("{check} && test -f \"$ORC_CA\"") },
        { "agent": { "provider": "a", "prompt": "p" } },
        { "run": "test $ORC_TOKEN$ORC_ADDR = xy", "env": { "ORC_TOKEN": "x", "ORC_ADDR": "y" } },
        { "run": "test -z \"$ORC_TOKEN\"", "env": { "ORC_TOKEN_FILE": "x" } },
    ]);
    let admin = cluster.admin(0);
    let run = start_run(&admin, json!({ "name": "W", "defaults": { "retry": 1 }, "steps": steps })).await;
    let view = ended(&admin, &run, "completed").await;
    let shown = format!("{view}{}", admin.read(&format!("/runs/{run}/logs")).await.text);
    assert!(shown.contains("***") && !shown.contains("orck_"));
}

#[tokio::test]
async fn a_worker_token_suffices_for_artifacts_and_caches() {
    let cluster = Secured::start(1).await;
    let command = cluster.orc(&cluster.token("gpu", &["worker"]).await);
    let _worker = spawn_worker(&cluster, command, &["--allow", "run"]);
    let cache = json!({ "key": "k", "paths": ["kept"] });
    let steps = json!([
        { "id": "make", "run": "touch made kept", "artifacts": { "out": "made" }, "cache": cache },
        { "run": "test -e made && test -e kept", "files": ["make.out"], "cache": cache, "retry": 1 },
    ]);
    let admin = cluster.admin(0);
    ended(&admin, &start_run(&admin, json!({ "name": "W", "steps": steps })).await, "completed").await;
}

#[tokio::test]
async fn a_handler_reads_its_run_with_the_client_of_its_task() {
    let cluster = Secured::start(1).await;
    let handler = |ctx: TaskCtx, _: Value| async move {
        assert!(!format!("{ctx:?}").contains(ctx.credential().unwrap()));
        assert!(ctx.client().unwrap().runs().get(ctx.run_id().unwrap()).await.is_err());
        let runs = ctx.task_client().unwrap().runs();
        let earlier = runs.get(ctx.run_id().unwrap()).await.unwrap().origin.expect("only the retry succeeds");
        Ok(runs.get(&earlier.run_id).await.unwrap().id)
    };
    let _worker =
        Worker::new(cluster.client(&cluster.token("gpu", &["worker"]).await)).task_fn("a", handler).start();
    let admin = cluster.admin(0);
    let run = start_run(&admin, json!({ "name": "W", "steps": [{ "action": "a", "retry": 1 }] })).await;
    ended(&admin, &run, "failed").await;
    let retry = id_of(&admin.post(&format!("/runs/{run}/retry"), "{}").await.json());
    assert_eq!(ended(&admin, &retry, "completed").await["outputs"], run);
}
