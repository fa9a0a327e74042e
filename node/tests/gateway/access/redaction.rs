//! Tests whose secrets are hidden in a task's texts, and that the log reports changed outputs.

use serde_json::json;

use super::{support::Secured, workers::spawn_worker};
use crate::{
    driver::{PollingWorker, ended, start_run, start_with},
    node::NodeClient,
};

/// All lines of a run's log.
pub async fn log_of(node: &NodeClient, run: &str) -> String {
    let (mut log, mut from) = (String::new(), String::new());
    loop {
        let page = node.read(&format!("/runs/{run}/logs?limit=5000{from}")).await.ok(200);
        let lines = page["items"].as_array().expect("lines");
        log.extend(lines.iter().flat_map(|line| [line["text"].as_str().expect("a text"), "\n"]));
        if page["more"] == false {
            return log;
        }
        from = format!("&from={}", page["next"].as_str().expect("a cursor"));
    }
}

#[tokio::test]
async fn a_secret_changes_only_the_results_of_runs_that_can_have_received_it() {
    let cluster = Secured::start(1).await;
    let node = cluster.admin(0);
    let _worker = spawn_worker(&cluster, cluster.orc(&cluster.admin_token), &["--allow", "run"]);
    node.put("/secrets/DBUSER", r#"{"value":"postgres","workflows":["deploy-*"]}"#).await.ok(201);
    node.put("/secrets/SHARED", r#"{"value":"alpine"}"#).await.ok(201);
    let write = json!({"run": "echo image=postgres:15-alpine | tee $ORC_OUTPUT $ORC_VARS # secrets.DBUSER"});

    let run = start_run(&node, &json!({"name": "other", "vars": {"image": ""}, "steps": [write]})).await;
    assert_eq!(ended(&node, &run).await["steps"][0]["output"]["image"], "postgres:15-alpine");
    assert_eq!(log_of(&node, &run).await, "image=postgres:15-***\n");

    let uses = json!({"run": "echo $U >&2", "env": {"U": "${{ secrets.DBUSER }}"}});
    let deploy =
        json!({"name": "deploy-a", "secrets": ["DBUSER"], "vars": {"image": ""}, "steps": [uses, write]});
    node.post("/workflows", &deploy.to_string()).await.ok(201);
    let run = start_with(&node, &json!({"workflow": "deploy-a"})).await;
    assert_eq!(ended(&node, &run).await["steps"][1]["output"]["image"], "***:15-alpine");
    let log = log_of(&node, &run).await;
    for place in ["output `image`", "variable `image`", "output `stderr`"] {
        assert!(log.contains(&format!("the {place} contained the secret DBUSER")), "{log}");
    }
}

#[tokio::test]
async fn callers_and_called_workflows_hide_the_secrets_of_each_other() {
    let cluster = Secured::start(1).await;
    let node = cluster.admin(0);
    let step = |name: &str| json!({"action": "use", "with": {"key": format!("${{{{ secrets.{name} }}}}")}});
    for (name, steps) in
        [("inner", json!([step("INNER")])), ("outer", json!([{"workflow": "inner"}, step("OUTER")]))]
    {
        let (secret, body) =
            (name.to_uppercase(), json!({"value": format!("of-{name}"), "workflows": [name]}));
        node.put(&format!("/secrets/{secret}"), &body.to_string()).await.ok(201);
        node.post("/workflows", &json!({"name": name, "secrets": [secret], "steps": steps}).to_string())
            .await
            .ok(201);
    }
    start_with(&node, &json!({"workflow": "outer"})).await;
    let worker = PollingWorker::new(&node, "user", &["use"]).await;
    for (index, own) in [json!({"INNER": "of-inner"}), json!({"OUTER": "of-outer"})].into_iter().enumerate() {
        let task = worker.complete(json!({"file": "of-inner of-outer"})).await;
        assert_eq!(task["secrets"], own, "a worker receives only the secrets of its task");
        let run = ended(&node, task["runId"].as_str().unwrap()).await;
        assert_eq!(run["steps"][index]["output"]["file"], "*** ***");
    }

    let newer = node.put("/workflows/inner", r#"{"name":"inner","steps":[{"action":"use"}]}"#).await;
    assert!(newer.status < 300, "{}", newer.text);
    let pinned = json!({"name": "pinned", "steps": [{"workflow": "inner@1"}, {"action": "use"}]});
    let run = start_run(&node, &pinned).await;
    for _ in 0..2 {
        worker.complete(json!({"file": "of-inner of-outer"})).await;
    }
    assert_eq!(ended(&node, &run).await["steps"][1]["output"]["file"], "*** of-outer");
}

#[tokio::test]
async fn a_worker_hides_the_credentials_that_its_programs_inherit() {
    const PROGRAM: &str = r#"a=all="$ANTHROPIC_API_KEY $HTTPS_PROXY $ANTHROPIC_MODEL"; echo "$all" >&2
        echo "all=$all" >"${ORC_VARS:-/dev/null}"; echo "{\"type\":\"result\",\"result\":\"$all\"}"; ! grep -q fail"#;
    let cluster = Secured::start(1).await;
    let (node, mut command) = (cluster.admin(0), cluster.orc(&cluster.admin_token));
    command
        .env("ANTHROPIC_API_KEY", "sk-dummy-0123456789")
        .env("ANTHROPIC_MODEL", "a-model-with-a-long-name");
    command.env("HTTPS_PROXY", "http://ann:dummy-password@proxy.invalid");
    let _worker = spawn_worker(&cluster, command, &["--exec", PROGRAM, "--agent", PROGRAM]);
    let agent = |prompt: &str| json!({"agent": {"provider": "a", "prompt": prompt}, "retry": 1});
    let steps = [json!({"action": "a"}), agent("work"), agent("fail")];
    let run = start_run(&node, &json!({"name": "w", "vars": {"all": ""}, "steps": steps})).await;
    let (view, log) = (ended(&node, &run).await, log_of(&node, &run).await);
    let hidden = "*** http://***@proxy.invalid a-model-with-a-long-name";
    assert_eq!(view["steps"][0]["output"]["result"], hidden, "{view}");
    assert_eq!(view["steps"][1]["output"]["text"], hidden, "{view}");
    assert!(view["error"].to_string().contains(hidden), "{view}");
    assert!(log.contains("$ORC_VARS contained the secret ANTHROPIC_API_KEY"), "{log}");
    assert!(!format!("{view}{log}").contains("dummy"), "{view}{log}");
}
