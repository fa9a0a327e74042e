//! Tests the worker's side of pipelines with real workers: workspace folders, files, caches and variables.

use std::{fs, path::Path, process::Stdio};

use orc_client::{Client, TaskCtx, Worker};
use serde_json::{Value, json};
use tokio::process::{Child, Command};

use crate::{
    driver::{PollingWorker, ended, id_of, start_run, start_with},
    examples::Fixture,
    node::{NodeClient, server_at, start, until},
};

/// Starts a worker without a name. Its home cannot be written, so its workspaces are in `temp`.
fn worker(node: &NodeClient, temp: &Path, arguments: &[&str]) -> Child {
    fs::write(temp.join("home"), "").expect("a file");
    let mut command = Command::new(env!("CARGO_BIN_EXE_orc"));
    command.args(["worker", "--allow", "run", "--addr", &node.base]).args(arguments);
    command.env("HOME", temp.join("home")).env("TMPDIR", temp).env_remove("XDG_STATE_HOME");
    command.env("PATH", "/usr/bin:/bin");
    command.stdin(Stdio::null()).kill_on_drop(true).spawn().expect("the binary starts")
}

pub async fn run(node: &NodeClient, definition: &Value, status: &str) -> Value {
    let view = ended(node, &start_run(node, definition).await).await;
    assert_eq!(view["status"], status, "{view}");
    view
}

pub async fn logs(node: &NodeClient, run: &Value) -> String {
    node.read(&format!("/runs/{}/logs", run["id"].as_str().expect("an id"))).await.text
}

pub async fn retry(node: &NodeClient, run: &Value) -> Value {
    ended(
        node,
        &id_of(&node.post(&format!("/runs/{}/retry", run["id"].as_str().expect("an id")), "{}").await.json()),
    )
    .await
}

pub async fn orc(node: &NodeClient, arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_orc"));
    let output = command.args(["--addr", &node.base]).args(arguments).output().await.expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub fn stdout(run: &Value, step: usize) -> &str {
    run["steps"][step]["output"]["stdout"].as_str().unwrap_or_else(|| panic!("{run}")).trim()
}

#[tokio::test]
async fn a_workspace_survives_a_killed_worker_and_is_removed_after_its_run() {
    let (fixture, temp) = (Fixture::new().await, tempfile::tempdir().unwrap());
    let node = &fixture.client;
    let mut first = worker(node, temp.path(), &[]);
    let definition = json!({"name": "w", "workspace": {"keep": "1s"}, "steps": [
        {"id": "fill", "run": "ls -A; mkdir src; echo 7 > src/f; chmod 500 src; echo $ORC_WORKSPACE"},
        {"id": "exec", "action": "show", "workspace": "default"},
        {"id": "read", "run": "cat f", "workdir": "src"},
    ]});
    let id = start_run(node, &definition).await;
    until(|| async {
        node.read(&format!("/runs/{id}")).await.json()["steps"][0]["output"].is_object().then_some(())
    })
    .await;
    first.kill().await.unwrap();
    let _second = worker(node, temp.path(), &["--exec", "show=cat $ORC_WORKSPACE/src/f"]);
    let view = ended(node, &id).await;
    assert_eq!((stdout(&view, 2), &view["steps"][1]["output"]), ("7", &json!(7)));
    let folder = Path::new(stdout(&view, 0)).parent().unwrap();
    assert!(folder.starts_with(temp.path()), "{view}");
    until(|| async { (!folder.exists()).then_some(()) }).await;
}

#[tokio::test]
async fn scripts_get_ci_and_the_variables_of_their_worker() {
    let (fixture, temp) = (Fixture::new().await, tempfile::tempdir().unwrap());
    let mut refused = worker(&fixture.client, temp.path(), &["--env=ORC_TOKEN"]);
    assert!(!refused.wait().await.unwrap().success());
    let flags = ["--env=A=b=c", "--env=NPM_TOKEN=0123456789", "--env=CARGO_PKG_NAME", "--env=NOT_SET"];
    let _worker = worker(&fixture.client, temp.path(), &flags);
    let steps = json!([
        {"run": "echo $CI $A $NPM_TOKEN ${NOT_SET-none} $CARGO_PKG_NAME"},
        {"run": "echo $CI $A", "env": {"CI": "false", "A": "own"}},
    ]);
    let view = run(&fixture.client, &json!({"name": "w", "steps": steps}), "completed").await;
    let expected = format!("true b=c *** none {}", std::env::var("CARGO_PKG_NAME").unwrap_or_default());
    assert_eq!([stdout(&view, 0), stdout(&view, 1)], [expected.trim(), "false own"]);
}

#[tokio::test]
async fn merged_streams_keep_the_order_of_their_lines() {
    let (fixture, temp) = (Fixture::new().await, tempfile::tempdir().unwrap());
    let _worker = worker(&fixture.client, temp.path(), &[]);
    let script = "echo 1; echo 2 >&2; echo 3";
    let steps = json!([{"run": script}, {"run": script, "mergeStreams": false}]);
    let definition = json!({"name": "w", "defaults": {"mergeStreams": true}, "steps": steps});
    let view = run(&fixture.client, &definition, "completed").await;
    assert_eq!([stdout(&view, 0), stdout(&view, 1)], ["1\n2\n3", "1\n3"]);
}

#[tokio::test]
async fn a_masked_value_stays_hidden_in_the_later_steps_of_its_workspace() {
    let (fixture, temp) = (Fixture::new().await, tempfile::tempdir().unwrap());
    let _worker = worker(&fixture.client, temp.path(), &[]);
    let steps = json!([
        {"run": "T=t0ken; echo ::add-mask::$T; echo T=$T >>$ORC_ENV; echo first"},
        {"run": "echo $T ${#T}"},
    ]);
    let view =
        run(&fixture.client, &json!({"name": "w", "workspace": true, "steps": steps}), "completed").await;
    assert_eq!([stdout(&view, 0), stdout(&view, 1)], ["first", "*** 5"]);
}

#[tokio::test]
async fn a_masked_output_or_variable_stays_hidden_in_other_jobs_and_in_a_retry() {
    let (fixture, temp) = (Fixture::new().await, tempfile::tempdir().unwrap());
    let _worker = worker(&fixture.client, temp.path(), &[]);
    let login = "T=t0k$((1+1)); V=v4r$((1+1)); echo ::add-mask::$T; echo ::add-mask::$V; \
                 echo token=$T >>$ORC_OUTPUT; echo key=$V >>$ORC_VARS";
    let show = "echo got $T $V ${#T}; echo $T >>$ORC_SUMMARY; exit 1";
    // Only the first job has a workspace, so the worker shares no masks between the two.
    let steps = json!([
        {"id": "a", "workspace": true, "steps": [{"id": "login", "run": login, "outputs": {"t": "output.token"}}]},
        {"id": "b", "run": show, "env": {"T": "${{ steps.a.outputs.login.t }}", "V": "${{ vars.key }}"}},
    ]);
    let definition = json!({"name": "w", "vars": {"key": ""}, "steps": steps});
    let first = run(&fixture.client, &definition, "failed").await;
    let second = retry(&fixture.client, &first).await;
    for view in [first, second] {
        let step = &view["steps"][1];
        assert_eq!(step["output"]["stdout"], "got *** *** 4\n", "{view}");
        assert_eq!(step["output"]["summary"], "***\n");
        assert!(step["error"]["message"].as_str().unwrap().contains("got *** *** 4"), "{view}");
        let logged = until(|| async {
            Some(logs(&fixture.client, &view).await).filter(|logged| logged.contains("got *** *** 4"))
        })
        .await;
        assert!(!logged.contains("t0k2") && !logged.contains("v4r2"), "{logged}");
    }
}

#[tokio::test]
async fn a_step_fails_if_its_run_cannot_hide_more_values() {
    let (fixture, temp) = (Fixture::new().await, tempfile::tempdir().unwrap());
    let _worker = worker(&fixture.client, temp.path(), &[]);
    let job = |name: &str| {
        let script = format!(
            "for i in $(seq 40); do V=$(printf {name}%01000d $i); echo ::add-mask::$V; echo k$i=$V >>$ORC_OUTPUT; done; \
             echo key=$V >>$ORC_VARS"
        );
        json!({"id": name, "workspace": true, "steps": [{"run": script}]})
    };
    let definition = json!({"name": "w", "vars": {"key": ""}, "steps": [job("a"), job("b")]});
    let view = run(&fixture.client, &definition, "failed").await;
    assert_eq!(view["steps"][0]["status"], "completed", "{view}");
    assert!(view["error"]["message"].as_str().unwrap().contains("a run can hide 1024 values"), "{view}");
    assert!(!view.to_string().contains(&"0".repeat(100)), "{view}");
}

#[tokio::test]
async fn the_readers_of_a_run_get_no_masked_value_even_after_a_restart_or_its_deletion() {
    let (data, temp) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let cluster = async || {
        let mut command = server_at("127.0.0.1:0", 1, Some(data.path()));
        command.args(["--bootstrap", "--preset", "testing"]);
        start(command).await
    };
    let first = cluster().await;
    let node = first.client();
    let _worker = worker(&node, temp.path(), &[]);
    let login = "T=t0k$((1+1)); V=v4r$((1+1)); echo ::add-mask::$T; echo ::add-mask::$V; \
                 echo token=$T >>$ORC_OUTPUT; echo key=$V >>$ORC_VARS";
    let env = json!({"T": "${{ steps.a.outputs.token }}", "V": "${{ vars.key }}"});
    let definition = json!({"name": "w", "vars": {"key": ""}, "outputs": {"t": "${{ steps.a.outputs.token }}"}, "steps": [
        {"id": "a", "run": login},
        {"id": "b", "run": "test $T$V = t0k$((1+1))v4r$((1+1))", "env": env},
        {"id": "c", "foreach": {"items": "${{ [steps.a.outputs.token] }}"}, "run": "true"},
    ]});
    let view = run(&node, &definition, "completed").await;
    assert_eq!(view["outputs"], json!({"t": "***"}));
    let undeclared = json!({"name": "w", "defaults": {"retry": 1}, "steps": [{"run": login}]});
    let declined = run(&node, &undeclared, "failed").await;
    assert!(!declined.to_string().contains("v4r2"), "{declined}");

    let is_hidden = async |node: &NodeClient| {
        let own = format!("/runs/{}", view["id"].as_str().unwrap());
        let paths = ["", "/wait", "/steps/b", "/steps/c/items", "/events"].map(|rest| format!("{own}{rest}"));
        for path in paths.iter().map(String::as_str).chain(["/events?limit=200"]) {
            let text = node.read(path).await.text;
            assert!(
                text.contains("***") && !text.contains("t0k2") && !text.contains("v4r2"),
                "{path}: {text}"
            );
        }
    };
    is_hidden(&node).await;
    drop(first);
    let second = cluster().await;
    let node = second.client();
    is_hidden(&node).await;

    let own = format!("/runs/{}", view["id"].as_str().unwrap());
    assert_eq!(node.call(reqwest::Method::DELETE, &own, "").await.status, 204);
    let events = node.read("/events?limit=200").await.text;
    assert!(events.contains("workflow.deleted") && events.contains(r#""t":"***""#), "{events}");
    assert!(!events.contains("t0k2") && !events.contains("v4r2"), "{events}");
}

#[tokio::test]
async fn a_run_that_follows_another_gets_no_masked_value() {
    let (fixture, temp) = (Fixture::new().await, tempfile::tempdir().unwrap());
    let node = &fixture.client;
    let _worker = worker(node, temp.path(), &[]);
    let login = "T=t0k$((1+1)); echo ::add-mask::$T; echo token=$T >>$ORC_OUTPUT";
    let first = json!({"name": "first", "outputs": {"t": "${{ steps.a.outputs.token }}"},
        "steps": [{"id": "a", "run": login}]});
    let next =
        json!({"name": "next", "triggers": {"workflow": {"name": "first"}}, "steps": [{"delay": "1ms"}]});
    for definition in [first, next] {
        node.post("/workflows", &definition.to_string()).await.ok(201);
    }
    start_with(node, &json!({"workflow": "first"})).await;
    let id = until(|| async {
        let page = node.read("/runs?workflow=next").await.ok(200);
        page["items"][0]["id"].as_str().map(str::to_owned)
    })
    .await;
    assert_eq!(ended(node, &id).await["trigger"]["outputs"], json!({"t": "***"}));
}

#[tokio::test]
async fn a_cached_output_brings_no_masked_value_into_another_run() {
    let (fixture, temp) = (Fixture::new().await, tempfile::tempdir().unwrap());
    let node = &fixture.client;
    let _worker = worker(node, temp.path(), &["--exec", "copy=cat"]);
    let login = "T=t0k$((1+1))-$ORC_TASK_ID; echo ::add-mask::$T; echo token=$T >>$ORC_OUTPUT";
    let definition = json!({"name": "w", "steps": [
        {"id": "a", "run": login},
        {"id": "b", "action": "copy", "with": {"t": "${{ steps.a.outputs.token }}"}, "cache": {"key": "k"}},
    ]});
    node.post("/workflows", &definition.to_string()).await.ok(201);
    for _ in 0..2 {
        let view = ended(node, &start_with(node, &json!({"workflow": "w"})).await).await;
        assert_eq!(view["steps"][1]["output"], json!({"t": "***"}), "{view}");
    }
}

#[tokio::test]
async fn a_missing_folder_is_a_lost_workspace() {
    let (fixture, temp) = (Fixture::new().await, tempfile::tempdir().unwrap());
    let _worker = worker(&fixture.client, temp.path(), &[]);
    let steps = json!([{"run": "rmdir \"$ORC_WORKSPACE\""}, {"run": "true"}]);
    let view = run(&fixture.client, &json!({"name": "w", "workspace": true, "steps": steps}), "failed").await;
    assert_eq!(view["steps"][1]["error"]["code"], "WORKSPACE_LOST", "{view}");
}

#[tokio::test]
async fn files_travel_between_scripts_and_agents() {
    let mut fixture = Fixture::new().await;
    fixture.worker("scripts", &["--allow", "run"]).await;
    fixture.worker("agents", &["--agent", "joiner=cat in/0/d/f in/1/d/f > both; echo done"]).await;
    let definition = json!({"name": "f", "steps": [
        {"id": "make", "foreach": {"items": [1, 2]}, "env": {"N": "${{ item }}"},
         "run": "mkdir d; echo $N > d/f; seq 200000 > d/large", "artifacts": {"d": "d/**"}},
        {"id": "join", "agent": {"provider": "joiner", "prompt": "join"},
         "files": [{"from": "make.d", "path": "in/{index}"}],
         "artifacts": {"both": "both", "none": {"paths": ["none"], "optional": true}}},
        {"id": "read", "run": "cat * $ORC_INPUT", "files": ["join.both", "join.none"]},
    ]});
    let view = run(&fixture.client, &definition, "completed").await;
    assert_eq!(stdout(&view, 2), "1\n2\n{}");
    let logs = logs(&fixture.client, &view).await;
    assert!(logs.contains("Uploaded artifact both") && logs.contains("Downloaded join.both"), "{logs}");
}

#[tokio::test]
async fn parallel_steps_can_unpack_the_same_read_only_folder() {
    let (fixture, temp) = (Fixture::new().await, tempfile::tempdir().unwrap());
    let _worker = worker(&fixture.client, temp.path(), &["--slots", "4"]);
    let read = json!({"run": "test $(ls -A d | wc -l) = 500", "files": ["make.d"], "retry": 1});
    let definition = json!({"name": "f", "steps": [
        {"id": "make", "run": "mkdir d; cd d; touch $(seq 500); chmod -R a-w .", "artifacts": {"d": "d"}},
        {"parallel": [read, read, read, read], "workspace": true},
    ]});
    run(&fixture.client, &definition, "completed").await;
    Command::new("chmod").args(["-R", "u+w"]).arg(temp.path()).status().await.unwrap();
}

#[tokio::test]
async fn a_timeout_keeps_the_late_lines_the_output_and_the_always_artifacts() {
    const HANG: &str = "trap 'echo why >report; echo dump; exit 0' TERM; printf 'test_x '; sleep 600 & wait";
    let mut fixture = Fixture::new().await;
    fixture.worker("scripts", &["--allow", "run", "--slots", "2", "--agent", &format!("hang={HANG}")]).await;
    let time_out = async |mut step: Value| {
        (step["id"], step["timeout"], step["retry"]) = (json!("test"), json!("4s"), json!(1));
        step["artifacts"] = json!({"dist": "report", "report": {"paths": ["report"], "when": "always"}});
        let cleanup = json!({"run": "echo found $(cat report)", "files": ["test.report"]});
        let view =
            run(&fixture.client, &json!({"name": "f", "steps": [step], "finally": [cleanup]}), "failed")
                .await;
        let (logs, step) = (logs(&fixture.client, &view).await, &view["steps"][0]);
        assert!(logs.contains("test_x dump") && logs.contains("found why"), "{logs}");
        assert!(
            step["error"]["code"] == "TASK_TIMEOUT" && step["output"]["artifacts"]["dist"].is_null(),
            "{view}"
        );
        step["output"].clone()
    };
    let agent = json!({"agent": {"provider": "hang", "prompt": "p"}});
    let (script, agent) = tokio::join!(time_out(json!({"run": HANG})), time_out(agent));
    assert_eq!((script.get("exitCode"), &script["stdout"]), (Some(&Value::Null), &json!("test_x dump\n")));
    assert_eq!(agent["text"], "test_x dump");
}

#[tokio::test]
async fn exported_variables_and_folders_reach_the_later_steps_of_their_workspace() {
    let mut fixture = Fixture::new().await;
    fixture.worker("scripts", &["--allow", "run", "--env", "A=worker"]).await;
    let export = r#"mkdir bin; printf '#!/bin/sh\nprintf "$A $B $C"' >bin/show; chmod +x bin/show
        echo bin >>"$ORC_PATH"; printf 'A=1.10\nB<<END\n"x"\ny\nEND\nC=lost\n' >>"$ORC_ENV"; exit 1"#;
    let definition = json!({"name": "e", "workspace": true, "steps": [
        {"run": export, "continueOnError": true},
        {"run": "show", "env": {"C": "own"}},
        {"run": "printf $A", "workspace": "other"}]});
    let view = run(&fixture.client, &definition, "completed").await;
    assert_eq!((stdout(&view, 1), stdout(&view, 2)), ("1.10 \"x\"\ny own", "worker"));
}

#[tokio::test]
async fn an_empty_artifact_is_an_error_and_a_failed_step_can_leave_files() {
    let mut fixture = Fixture::new().await;
    fixture.worker("scripts", &["--allow", "run"]).await;
    let artifacts = json!({"dist": "dist", "report": {"paths": ["report"], "when": "always"}});
    for (script, code) in
        [("echo why > report; mkdir dist", "ARTIFACT_EMPTY"), ("echo why > report; exit 3", "EXIT_3")]
    {
        let definition = json!({"name": "f",
            "steps": [{"id": "test", "run": script, "retry": 1, "artifacts": artifacts}],
            "finally": [{"run": "echo found $(cat report)", "files": ["test.report", "test.dist"]}]});
        let view = run(&fixture.client, &definition, "failed").await;
        assert_eq!(view["steps"][0]["error"]["code"], code, "{view}");
        assert!(logs(&fixture.client, &view).await.contains("found why"), "{view}");
    }
}

#[tokio::test]
async fn a_cache_is_restored_by_key_or_prefix_and_never_fails_its_step() {
    let mut fixture = Fixture::new().await;
    fixture.worker("scripts", &["--allow", "run"]).await;
    let cached = |key: &str, script: &str| {
        let cache = json!({"key": key, "restoreKeys": ["deps-"], "paths": ["deps"]});
        json!({"name": "c", "steps": [{"run": script, "cache": cache}]})
    };
    for (key, content, hit) in [("deps-1", "x", false), ("deps-1", "xx", true), ("deps-2", "xx", false)] {
        let definition = cached(key, "mkdir -p deps; printf x >> deps/f; cat deps/f");
        let view = run(&fixture.client, &definition, "completed").await;
        assert_eq!((stdout(&view, 0), &view["steps"][0]["output"]["cacheHit"]), (content, &json!(hit)));
    }
    let view = run(&fixture.client, &cached("deps-3", "truncate -s 1T deps/f"), "completed").await;
    assert!(logs(&fixture.client, &view).await.contains("Warning: the cache was not saved"));
}

#[tokio::test]
async fn every_kind_of_worker_sets_variables_without_secrets() {
    let mut fixture = Fixture::new().await;
    fixture.worker("scripts", &["--allow", "run", "--exec", "program=echo b=2 > $ORC_VARS"]).await;
    let node = &fixture.client;
    let client = Client::builder().nodes([&node.base]).build().unwrap();
    let _rust =
        Worker::new(client).task_fn("rust", async |ctx: TaskCtx, _: Value| ctx.set_var("c", &3)).start();
    let poller = PollingWorker::new(node, "poller", &["poll"]).await;
    let definition = json!({"name": "v", "secrets": ["DEPLOY_TOKEN"],
        "vars": {"a": "", "b": 0, "c": 0, "d": 0}, "steps": [
        {"run": "echo a=is $KEY >> $ORC_VARS", "env": {"KEY": "${{ secrets.DEPLOY_TOKEN }}"}},
        {"action": "program"}, {"action": "rust"}, {"action": "poll"},
    ], "outputs": {"all": "${{ [vars.a, vars.b, vars.c, vars.d] }}"}});
    let id = start_run(node, &definition).await;
    let task = poller.take().await;
    let body = json!({"token": task["token"], "vars": {"d": 4}}).to_string();
    node.post(&format!("/tasks/{}/complete", task["taskId"].as_str().unwrap()), &body).await.ok(200);
    assert_eq!(ended(node, &id).await["outputs"]["all"], json!(["is ***", 2, 3, 4]));
    for script in ["echo $KEY=1 > $ORC_VARS", "echo $KEY > $ORC_VARS"] {
        let steps = json!([{"run": script, "env": {"KEY": "${{ secrets.DEPLOY_TOKEN }}"}}]);
        let view =
            run(node, &json!({"name": "v", "secrets": ["DEPLOY_TOKEN"], "steps": steps}), "failed").await;
        let error = view["steps"][0]["error"].to_string();
        assert!(error.contains("INVALID_OUTPUT") && !error.contains("s3cret"), "{error}");
    }
}

#[tokio::test]
async fn an_unused_secret_is_hidden_only_in_the_name_of_an_undeclared_variable() {
    let mut fixture = Fixture::new().await;
    fixture.worker("scripts", &["--allow", "run"]).await;
    let node = &fixture.client;
    let mut definition = json!({"name": "v", "steps": [{"run": "echo swordfish=1 > $ORC_VARS"}]});
    let view = run(node, &definition, "failed").await;
    let error = view["steps"][0]["error"].to_string();
    assert!(error.contains("no variable `***`"), "{error}");

    definition["vars"] = json!({"swordfish": 0});
    run(node, &definition, "completed").await;
}

#[tokio::test]
async fn a_poll_delivers_the_setup_beside_the_payload() {
    let fixture = Fixture::new().await;
    let node = &fixture.client;
    let body = json!({"capabilities": ["run"], "labels": {"orc.setup": "1", "orc.disk": "d"}});
    node.put("/components/p", &body.to_string()).await.ok(200);
    let steps = json!([{"run": "true", "workspace": true, "artifacts": {"a": "*"}}]);
    start_run(node, &json!({"name": "p", "steps": steps})).await;
    let task =
        until(|| async { node.post("/components/p/poll", "{}").await.ok(200)["tasks"].get(0).cloned() })
            .await;
    assert_eq!(task["setup"]["workspace"]["create"], true, "{task}");
    assert_eq!(task["setup"]["artifacts"]["a"]["paths"], json!(["*"]));
    assert_eq!(task["payload"].get("orc.setup"), None);
}

#[tokio::test]
async fn retries_and_blocks_find_the_files_in_the_folder_of_their_run() {
    let (fixture, temp) = (Fixture::new().await, tempfile::tempdir().unwrap());
    let node = &fixture.client;
    let _worker = worker(node, temp.path(), &["--workdir", &format!("{}/{{run}}", temp.path().display())]);
    let gate = PollingWorker::new(node, "gate", &["gate"]).await;
    let definition = json!({"name": "r", "steps": [
        {"run": "echo kept > f"}, {"action": "gate"}, {"steps": [{"run": "cp f g", "retry": 1}]}, {"run": "cat g"},
    ]});
    let (first, _) = tokio::join!(run(node, &definition, "failed"), gate.fail());
    // This retry executes no script, so it leaves no folder.
    let (second, _) = tokio::join!(retry(node, &first), gate.fail());
    let (third, _) = tokio::join!(retry(node, &second), gate.complete(json!({})));
    assert_eq!(stdout(&third, 3), "kept");
}

#[tokio::test]
async fn a_retry_of_all_steps_starts_in_an_empty_folder() {
    let (fixture, temp) = (Fixture::new().await, tempfile::tempdir().unwrap());
    let node = &fixture.client;
    let _worker = worker(node, temp.path(), &["--workdir", &format!("{}/{{run}}", temp.path().display())]);
    let steps = json!([{"run": "ls; touch f"}, {"run": "ls; exit 3", "retry": 1}]);
    let first = run(node, &json!({"name": "r", "steps": steps}), "failed").await;
    let path = format!("/runs/{}/retry", first["id"].as_str().unwrap());
    let second = ended(node, &id_of(&node.post(&path, r#"{"failedOnly":false}"#).await.json())).await;
    assert_eq!(stdout(&second, 0), "");
}

#[tokio::test]
async fn another_cluster_at_the_same_address_leaves_workspaces_alone() {
    let temp = tempfile::tempdir().unwrap();
    let cluster = async |address: &str| {
        let mut command = server_at(address, 1, None);
        command.args(["--bootstrap", "--preset", "testing"]);
        start(command).await
    };
    let first = cluster("127.0.0.1:0").await;
    let (node, address) = (first.client(), first.address.clone());
    let _worker = worker(&node, temp.path(), &[]);
    let definition =
        |keep: &str| json!({"name": "w", "workspace": {"keep": keep}, "steps": [{"run": "pwd"}]});
    let kept = run(&node, &definition("1h"), "completed").await;
    drop(first);
    let second = cluster(&address).await;
    let expired = run(&second.client(), &definition("1s"), "completed").await;
    until(|| async { (!Path::new(stdout(&expired, 0)).exists()).then_some(()) }).await;
    assert!(Path::new(stdout(&kept, 0)).exists());
}

#[tokio::test]
async fn a_cache_is_not_replaced_after_a_conflict_or_shared_with_other_paths() {
    let mut fixture = Fixture::new().await;
    fixture.worker("scripts", &["--allow", "run"]).await;
    let cache = |path: &str| json!({"key": "k", "restoreKeys": ["k"], "paths": [path], "relocatable": true});
    let definition = json!({"name": "c", "steps": [
        {"run": "mkdir n; touch n/a n/z; ln -s a n/m", "cache": cache("n")},
        {"run": "mkdir -p n/m; touch n/m/f", "workspace": "w"},
        {"run": "echo n/*", "workspace": "w", "cache": cache("n")},
        {"run": "ls; touch e", "cache": cache("e")},
        {"run": "echo n/*", "cache": cache("n")},
        {"run": "ls", "cache": cache("e")},
    ]});
    let view = run(&fixture.client, &definition, "completed").await;
    assert_eq!([2, 3, 4, 5].map(|step| stdout(&view, step)), ["n/m", "", "n/a n/m n/z", "e"]);
    assert!(logs(&fixture.client, &view).await.contains("will not be saved: n/m"));
    assert_eq!(orc(&fixture.client, &["cache", "delete", "c", "k", "--yes", "-q"]).await.lines().count(), 2);
}

#[tokio::test]
async fn an_item_keeps_its_index_and_a_relative_workdir_is_temporary() {
    let mut fixture = Fixture::new().await;
    fixture.worker("scripts", &["--allow", "run"]).await;
    let definition = json!({"name": "f", "steps": [
        {"id": "make", "foreach": {"items": ["f", "other", "f"]}, "env": {"N": "${{ item }}"}, "workdir": "p",
         "run": "touch $N", "artifacts": {"f": {"paths": ["f", "typo"], "optional": true}}},
        {"run": "echo ../*/*/*", "workdir": "p", "files": [{"from": "make.f", "path": "{index}"}]},
    ]});
    let view = run(&fixture.client, &definition, "completed").await;
    assert_eq!(stdout(&view, 1), "../p/0/f ../p/2/f");
    assert!(!fixture.path("work/p").exists());
}

#[tokio::test]
async fn the_log_warns_of_missing_link_targets_and_of_items_that_overwrite_each_other() {
    let mut fixture = Fixture::new().await;
    fixture.worker("scripts", &["--allow", "run"]).await;
    let definition = json!({"name": "f", "steps": [
        {"id": "make", "foreach": {"items": [1, 2]}, "env": {"N": "${{ item }}"},
         "run": "mkdir x; echo $N > x/f; ln -s $PWD/x result", "artifacts": {"all": "result/", "link": "result"}},
        {"run": "cat result/f", "files": ["make.all"]},
    ]});
    let view = run(&fixture.client, &definition, "completed").await;
    assert_eq!(stdout(&view, 1), "2");
    let logs = orc(&fixture.client, &["logs", view["id"].as_str().unwrap()]).await;
    assert!(
        logs.contains("other content: result/f") && logs.contains("without their targets: result"),
        "{logs}"
    );
}

#[tokio::test]
async fn unreadable_files_never_repeat_a_script() {
    let (fixture, temp) = (Fixture::new().await, tempfile::tempdir().unwrap());
    let mut command = Command::new("setpriv");
    if std::os::unix::fs::MetadataExt::uid(&temp.path().metadata().unwrap()) == 0 {
        // With these capabilities, root can read every file.
        command.args(["--inh-caps=-all", "--bounding-set=-dac_override,-dac_read_search"]);
    }
    command.args([env!("CARGO_BIN_EXE_orc"), "worker", "--allow", "run", "--addr", &fixture.client.base]);
    command.env("HOME", temp.path()).env("TMPDIR", temp.path()).env_remove("XDG_STATE_HOME");
    let _worker = command.stdin(Stdio::null()).kill_on_drop(true).spawn().unwrap();
    for (paths, status, line) in [
        ("**/*.xml", "completed", "skips unreadable folders: db"),
        ("db/**", "failed", "db: Permission denied"),
        ("key", "failed", "key: Permission denied"),
    ] {
        let step = json!({"run": "mkdir db; touch a.xml key; chmod 0 db key", "retry": 3, "artifacts": {"a": paths}});
        let view = run(&fixture.client, &json!({"name": "f", "steps": [step]}), status).await;
        let shown = format!("{view}{}", logs(&fixture.client, &view).await);
        assert!(view["steps"][0]["attempts"] == 1 && shown.contains(line), "{shown}");
    }
}

#[tokio::test]
async fn a_download_takes_the_artifact_of_the_last_round() {
    let mut fixture = Fixture::new().await;
    fixture.worker("scripts", &["--allow", "run"]).await;
    let step = json!({"id": "poll", "repeat": {"until": "repeat.index == 1"}, "artifacts": {"f": "f"},
        "env": {"N": "${{ repeat.index }}"}, "run": "echo round $N > f"});
    let view = run(&fixture.client, &json!({"name": "f", "steps": [step]}), "completed").await;
    let arguments = ["runs", "artifacts", view["id"].as_str().unwrap(), "poll.f", "--tar"];
    assert!(orc(&fixture.client, &arguments).await.contains("round 1"));
}

#[tokio::test]
async fn a_step_can_install_claude_on_a_worker_with_other_agents() {
    let (fixture, temp) = (Fixture::new().await, tempfile::tempdir().unwrap());
    let _worker = worker(&fixture.client, temp.path(), &["--agent", "other=cat"]);
    let definition = json!({"name": "a", "steps": [
        {"run": "printf '#!/bin/sh\\necho hello' > claude; chmod +x claude", "workdir": temp.path()},
        {"agent": {"provider": "claude-code", "prompt": "hi"},
         "env": {"PATH": temp.path(), "CLAUDE_CONFIG_DIR": temp.path()}},
    ]});
    let view = run(&fixture.client, &definition, "completed").await;
    assert_eq!(view["steps"][1]["output"]["text"].as_str().map(str::trim), Some("hello"));
}
