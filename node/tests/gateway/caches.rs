//! Tests with a real worker that caches save work and change no verdict.

use std::collections::BTreeSet;
use std::fs;

use bytes::Bytes;
use orc_client::{Client, Upload};
use serde_json::{Value, json};

use crate::{
    driver::{PollingWorker, ended, id_of, start_run, start_with},
    examples::Fixture,
    node::until,
    workspace_files::{logs, orc, retry, run, stdout},
};

async fn with_worker() -> Fixture {
    let mut fixture = Fixture::new().await;
    fixture.worker("scripts", &["--allow", "run"]).await;
    fixture
}

fn workflow(steps: Value) -> Value {
    json!({"name": "c", "defaults": {"retry": 1}, "steps": steps})
}

fn is_hit(run: &Value, step: usize) -> bool {
    run["steps"][step]["output"]["cacheHit"].as_bool().unwrap_or_else(|| panic!("{run}"))
}

/// A project whose test passes only for the value 1. An editable install leaves such a `.pth` file.
fn python_project(value: u32, before_test: &Value) -> Value {
    let install = r#"test -d .venv && exit 0
        /usr/bin/python3 -m venv --without-pip .venv
        echo "$PWD/src" > "$(echo .venv/lib/*/site-packages)/app.pth""#;
    let mut project = workflow(json!([
        {"run": format!("mkdir src; echo 'value = {value}' > src/app.py")},
        {"run": install, "cache": {"key": "venv", "restoreKeys": ["v"], "paths": [".venv"]}},
        before_test,
        {"run": ".venv/bin/python -c 'import app; print(app.value); assert app.value == 1'"},
    ]));
    project["workspace"] = true.into();
    project
}

#[tokio::test]
async fn a_cached_virtual_environment_tests_the_files_of_its_own_run() {
    let fixture = with_worker().await;
    let (node, nothing) = (&fixture.client, json!({"run": "true"}));
    run(node, &python_project(1, &nothing), "completed").await;
    let broken = run(node, &python_project(2, &nothing), "failed").await;
    assert_eq!((is_hit(&broken, 1), stdout(&broken, 3)), (true, "2"));

    let gate = PollingWorker::new(node, "gate", &["gate"]).await;
    let waiting = start_run(node, &python_project(1, &json!({"action": "gate"}))).await;
    let task = gate.take().await;
    for (value, hits) in [(3, false), (4, true)] {
        let parallel = run(node, &python_project(value, &nothing), "failed").await;
        assert_eq!((is_hit(&parallel, 1), stdout(&parallel, 3)), (hits, &*value.to_string()));
        assert_eq!(logs(node, &parallel).await.contains("run the step with `sandbox`"), !hits);
    }
    assert_eq!(stdout(&retry(node, &broken).await, 3), "2", "the waiting run has taken over this path");
    gate.finish(&task, json!({})).await;
    let waiting = ended(node, &waiting).await;
    assert_eq!((is_hit(&waiting, 1), stdout(&waiting, 3)), (true, "1"));
}

#[tokio::test]
async fn a_cache_that_the_first_release_stored_is_a_miss() {
    let fixture = with_worker().await;
    let node = &fixture.client;
    let old_worker = PollingWorker::new(node, "old", &["old"]).await;
    start_run(node, &workflow(json!([{"action": "old"}]))).await;
    let task = old_worker.take().await;
    let script = "mkdir -p .venv/bin; ln -s /bin/true .venv/bin/python; tar c .venv";
    let mut shell = tokio::process::Command::new("sh");
    let archive = shell.args(["-ec", script]).current_dir(fixture.path("work")).output().await.unwrap();
    let archive = Bytes::from(archive.stdout);
    // Release 0.1.0 derives this name from the key `venv` and the paths `[.venv]`.
    let upload =
        Upload::cache(task["taskId"].as_str().unwrap(), task["token"].as_u64().unwrap(), "c1da9c39:venv");
    let store = Client::builder().nodes([&node.base]).build().unwrap().artifacts();
    store.upload(&upload, || futures::stream::iter([Ok(archive.clone())])).await.unwrap();
    let broken = run(node, &python_project(2, &json!({"run": "true"})), "failed").await;
    assert_eq!((is_hit(&broken, 1), stdout(&broken, 3)), (false, "2"));
}

#[tokio::test]
async fn cached_programs_work_without_a_workspace() {
    let fixture = with_worker().await;
    let cache = json!({"key": "v", "paths": ["bin"]});
    let install =
        r##"mkdir bin; ln -s /bin/sh bin; printf "#!$PWD/bin/sh\necho ok" > bin/tool; chmod +x bin/tool"##;
    let steps = json!([{"run": install, "cache": cache}, {"run": "bin/tool", "cache": cache}]);
    assert_eq!(stdout(&run(&fixture.client, &workflow(steps), "completed").await, 1), "ok");
}

#[tokio::test]
async fn a_step_caches_its_home_and_a_parent_folder_by_the_hash_of_a_lock_file() {
    let fixture = with_worker().await;
    let caches = json!([
        {"keyFiles": "lock", "paths": ["$HOME/.npm", "../modules", "src"]},
        {"key": "build", "paths": "out"},
    ]);
    let script = "for f in ~/.npm ../modules out; do printf x >> $f; echo $(cat $f); done; cat src";
    for (lock, source, expected) in [(1, "a", "x x x a"), (1, "b", "xx xx xx b"), (2, "c", "x x xx c")] {
        let steps = json!([
            {"id": "get", "run": format!("echo {lock} > lock; echo {source} > src"), "artifacts": {"all": "*"}},
            {"run": script, "workdir": "app", "files": "get.all", "cache": caches},
        ]);
        let view = run(&fixture.client, &workflow(steps), "completed").await;
        assert_eq!((&*stdout(&view, 1).replace('\n', " "), is_hit(&view, 1)), (expected, source == "b"));
        fs::remove_file(fixture.path("home/.npm")).unwrap();
    }
    let unusable = json!([{"keyFiles": "typo", "paths": "f"}, {"key": "k", "paths": "../f"}]);
    let view =
        run(&fixture.client, &workflow(json!([{"run": "touch f", "cache": unusable}])), "completed").await;
    let logs = logs(&fixture.client, &view).await;
    assert!(logs.contains("no file matches `typo`") && logs.contains("leaves the step's folder"), "{logs}");
}

#[tokio::test]
async fn the_cache_of_a_failed_step_is_restored_but_is_no_hit() {
    let fixture = with_worker().await;
    let cache = json!({"key": "k", "paths": "f", "when": "always"});
    let definition = workflow(json!([{"run": "printf x >> f; cat f; test $(cat f) != x", "cache": cache}]));
    for (status, content, hits) in
        [("failed", "x", false), ("completed", "xx", false), ("completed", "xxx", true)]
    {
        let view = run(&fixture.client, &definition, status).await;
        assert_eq!((stdout(&view, 0), is_hit(&view, 0)), (content, hits));
    }
}

#[tokio::test]
async fn an_item_never_gets_the_cached_output_of_another() {
    let fixture = with_worker().await;
    let node = &fixture.client;
    let check = |value: &str| json!({"run": "test $I = x", "env": {"I": value}, "cache": {"key": "sha"}});
    node.put("/workflows/c", &workflow(json!([check("${{ inputs.i }}")])).to_string()).await.ok(201);
    for mut step in [check("${{ item }}"), json!({"workflow": "c", "inputs": {"i": "${{ item }}"}})] {
        step["foreach"] = json!({"items": ["x", "y"], "maxParallel": 1});
        let view = run(node, &workflow(json!([step])), "failed").await;
        assert!(view.to_string().contains("exit code 1"), "{view}");
    }
}

#[tokio::test]
async fn neither_a_draft_nor_a_pull_request_nor_its_calls_write_the_shared_cache() {
    let fixture = with_worker().await;
    let node = &fixture.client;
    let mut build = workflow(json!([{"run": "test -f by || echo $WHO > by; cat by",
        "env": {"WHO": "${{ inputs.who }}"}, "cache": {"key": "k", "paths": "by"}}]));
    build["cache"] = json!({"scope": "${{ inputs.who.startsWith('pr') ? inputs.who : '' }}"});
    node.put("/workflows/c", &build.to_string()).await.ok(201);
    let draft = start_with(node, &json!({"definition": build, "inputs": {"who": "draft"}})).await;
    assert_eq!(stdout(&ended(node, &draft).await, 0), "draft");
    for (scope, detach) in
        [("pr-call", false), ("pr-detach", true), ("${{ '' }}", false), ("${{ '' }}", true)]
    {
        let mut caller = workflow(json!([{"workflow": "c", "inputs": {"who": "called"}, "detach": detach}]));
        caller["cache"] = json!({"scope": scope});
        let view = run(node, &caller, "completed").await;
        if detach {
            ended(node, view["steps"][0]["output"]["runId"].as_str().unwrap()).await;
        }
    }
    for (who, restored) in [
        ("pr-1", "pr-1"),
        ("main", "main"),
        ("pr-2", "main"),
        ("pr-1", "pr-1"),
        ("pr-call", "called"),
        ("pr-detach", "called"),
    ] {
        let id = start_with(node, &json!({"workflow": "c", "inputs": {"who": who}})).await;
        assert_eq!(stdout(&ended(node, &id).await, 0), restored, "{who}");
    }
}

#[tokio::test]
async fn a_triggered_run_stays_in_the_scope_of_its_cause() {
    let fixture = Fixture::new().await;
    let node = &fixture.client;
    let triggers = json!({"event": [{"id": "heard", "type": "app.built"}], "workflow": [{"name": "c"}]});
    let next =
        json!({"name": "next", "triggers": triggers, "cache": {"scope": "own"}, "steps": [{"delay": "1ms"}]});
    let cause = json!({"name": "c", "cache": {"scope": "pr-1"}, "steps": [{"emit": {"type": "app.built"}}]});
    node.put("/workflows/c", &cause.to_string()).await.ok(201);
    node.put("/workflows/next", &next.to_string()).await.ok(201);
    start_with(node, &json!({"workflow": "c"})).await;
    let runs = until(|| async {
        node.read("/runs?workflow=next").await.ok(200)["items"]
            .as_array()
            .filter(|runs| runs.len() == 2)
            .cloned()
    });
    for run in runs.await {
        assert_eq!(run["labels"]["orc.cacheScope"], "pr-1");
    }
}

#[tokio::test]
async fn a_scheduled_run_has_the_scope_of_its_workflow() {
    let fixture = Fixture::new().await;
    let node = &fixture.client;
    let definition = json!({"name": "c", "steps": [{"delay": "1ms"}], "cache": {"scope": "${{ trigger.type }}"},
        "triggers": {"cron": [{"id": "yearly", "schedule": "0 0 1 1 *"}]}});
    node.put("/workflows/c", &definition.to_string()).await.ok(201);
    let id = id_of(&node.post("/schedules/c.yearly/trigger", "{}").await.json());
    assert_eq!(ended(node, &id).await["labels"]["orc.cacheScope"], "cron");
}

#[tokio::test]
async fn the_cached_build_of_a_parallel_run_is_older_than_the_sources() {
    let fixture = with_worker().await;
    let node = &fixture.client;
    let project = |source: &str, pause: Value| {
        workflow(json!([
            {"id": "get", "run": format!("echo {source} > src"), "artifacts": {"src": "src"}},
            pause,
            {"run": "test out -nt src || cp src out; cat out", "files": "get.src", "cache": {"key": "k", "paths": "out"}},
        ]))
    };
    let gate = PollingWorker::new(node, "gate", &["gate"]).await;
    let slow = start_run(node, &project("broken", json!({"action": "gate"}))).await;
    let task = gate.take().await;
    run(node, &project("good", json!({"run": "true"})), "completed").await;
    gate.finish(&task, json!({})).await;
    let slow = ended(node, &slow).await;
    assert_eq!((is_hit(&slow, 2), stdout(&slow, 2)), (true, "broken"));
}

#[tokio::test]
async fn a_worker_of_the_first_release_uses_only_relocatable_caches_in_a_workspace() {
    let fixture = Fixture::new().await;
    let node = &fixture.client;
    let worker = json!({"capabilities": ["run"], "labels": {"orc.setup": "1", "orc.disk": "d"}});
    node.put("/components/old", &worker.to_string()).await.ok(200);
    let store = Client::builder().nodes([&node.base]).build().unwrap().artifacts();
    for relocatable in [true, false] {
        let cache = json!({"key": "k", "paths": "f", "relocatable": relocatable});
        start_run(node, &workflow(json!([{"run": "true", "workspace": true, "cache": cache}]))).await;
        let task = until(|| async {
            node.post("/components/old/poll", "{}").await.ok(200)["tasks"].get(0).cloned()
        })
        .await;
        let (id, token) = (task["taskId"].as_str().unwrap(), task["token"].as_u64().unwrap());
        let content = || futures::stream::iter([Ok(Bytes::from("files"))]);
        assert_eq!(store.upload(&Upload::cache(id, token, "k"), content).await.is_ok(), relocatable);
        assert_eq!(store.find_cache(id, "k", &[]).await.unwrap().is_some(), relocatable);
        node.post(&format!("/tasks/{id}/complete"), &json!({"token": token}).to_string()).await.ok(200);
    }
}

#[tokio::test]
async fn each_item_of_a_matrix_restores_its_own_cache_in_any_order() {
    let fixture = with_worker().await;
    for relocatable in [true, false] {
        for (values, parallel_max, expected) in [(["a", "b"], 2, ["a", "b"]), (["b", "a"], 1, ["bb", "aa"])] {
            let step = json!({
                "matrix": {"v": values, "maxParallel": parallel_max},
                "env": {"V": "${{ matrix.v }}"},
                "cache": {"key": "k", "restoreKeys": "k", "paths": "out", "relocatable": relocatable},
                "run": "printf $V >> out; cat out",
            });
            let view = run(&fixture.client, &workflow(json!([step])), "completed").await;
            assert_eq!([0, 1].map(|item| &view["steps"][0]["output"][item]["stdout"]), expected);
        }
    }
}

#[tokio::test]
async fn two_packages_with_one_key_keep_their_own_relocatable_files() {
    let fixture = with_worker().await;
    let cache = json!({"key": "k", "paths": "deps", "relocatable": true});
    for (package, expected) in [("web", "web"), ("api", "api"), ("web", "webweb")] {
        let step =
            json!({"workdir": package, "cache": cache, "run": format!("printf {package} >> deps; cat deps")});
        let mut definition = workflow(json!([{"run": "mkdir web api"}, step]));
        definition["workspace"] = json!(true);
        assert_eq!(stdout(&run(&fixture.client, &definition, "completed").await, 1), expected);
    }
}

#[tokio::test]
async fn four_shards_of_a_matrix_store_equal_files_once_and_keep_their_own_times() {
    let fixture = with_worker().await;
    let node = &fixture.client;
    let script =
        "test -d d || { mkdir d; seq 9999 > d/a; ln d/a d/b; touch -d @2 d/in; touch -d @$N.5 d/out; }
        seq 9999 | cmp - d/b; echo -n $(stat -c %.1Y d/in d/out)";
    let definition = workflow(json!([{
        "matrix": {"shard": [1, 2, 3, 4]},
        "env": {"N": "${{ matrix.shard }}"},
        "cache": {"key": "k", "paths": "d", "relocatable": true},
        "run": script,
    }]));
    let store = Client::builder().nodes([&node.base]).build().unwrap().artifacts();
    for (hits, loses_times) in [(0, false), (4, true), (3, false), (4, false)] {
        let view = run(node, &definition, "completed").await;
        let items = [0, 1, 2, 3].map(|item| &view["steps"][0]["output"][item]);
        assert_eq!(items.map(|item| &item["stdout"]), ["2.0 1.5", "2.0 2.5", "2.0 3.5", "2.0 4.5"]);
        assert_eq!(items.iter().filter(|item| item["cacheHit"] == true).count(), hits);
        let (archives, times): (Vec<_>, Vec<_>) =
            store.caches(None).await.unwrap().into_iter().partition(|file| file.bytes > 100);
        let streams = BTreeSet::from_iter(archives.iter().map(|file| file.stored_sha256.clone().unwrap()));
        assert_eq!((streams.len(), times.len()), (1, 4));
        if loses_times {
            orc(node, &["cache", "delete", "c", &times[0].id, "--yes"]).await;
        }
    }
    assert_eq!(orc(node, &["cache", "list", "-q"]).await.lines().count(), 4);
    assert_eq!(orc(node, &["cache", "delete", "c", "k", "--yes", "-q"]).await.lines().count(), 4);
    assert!(store.caches(None).await.unwrap().is_empty());
}

#[tokio::test]
async fn a_path_that_is_a_link_gives_a_hit_only_with_its_target() {
    let fixture = with_worker().await;
    let build = "mkdir real; touch real/app other; ln -s real out";
    for (paths, restored, is_complete) in [
        (json!(["out"]), "*", false),
        (json!(["out/**", "other"]), "other", false),
        (json!(["out", "real"]), "out real", true),
    ] {
        let cache = json!({"key": "k", "paths": paths, "relocatable": true});
        let steps =
            Value::from_iter([build, "true", "echo *"].map(|script| json!({"run": script, "cache": cache})));
        let view = run(&fixture.client, &workflow(steps), "completed").await;
        assert_eq!((stdout(&view, 2), is_hit(&view, 2)), (restored, is_complete));
        assert_eq!(logs(&fixture.client, &view).await.contains("lacks out, which is a link"), !is_complete);
    }
}

#[tokio::test]
async fn steps_pass_a_cache_until_the_image_of_one_of_them_changes() {
    let fixture = with_worker().await;
    let cache = json!({"key": "k", "restoreKeys": "k", "paths": "out", "relocatable": true});
    for (image, content, hit) in [("a", "x", false), ("a", "xx", true), ("b", "x", false)] {
        let steps = json!([
            {"run": "printf x >> out; cat out", "cache": cache},
            {"run": "cat out", "cache": cache},
            {"if": "1 == 2", "image": image, "run": "true", "cache": cache},
        ]);
        let view = run(&fixture.client, &workflow(steps), "completed").await;
        assert_eq!((stdout(&view, 0), is_hit(&view, 0), is_hit(&view, 1)), (content, hit, true));
    }
}

fn eight(mut step: Value) -> Value {
    step["foreach"] = json!({"items": Vec::from_iter(1..=8), "maxParallel": 8});
    step
}

#[tokio::test]
async fn eight_items_download_once_and_replace_a_damaged_copy() {
    let mut fixture = Fixture::new().await;
    let base = fixture.path("base");
    fixture.worker("scripts", &["--allow=run", "--slots=8", "--workspaces", base.to_str().unwrap()]).await;
    let damage = "for f in */content; do printf damage | dd of=$f bs=1 seek=999 conv=notrunc; done";
    let cache = json!({"key": "k", "paths": "c", "relocatable": true});
    let check = json!({"run": "seq 9999 | cmp - a; cmp a c", "files": "make.a", "cache": cache});
    for (between, from_copy, repaired) in [("true", 16, 0), (damage, 14, 2), ("rm */content", 14, 0)] {
        let mut definition = workflow(json!([
            {"id": "make", "run": "seq 9999 | tee a > c", "artifacts": {"a": "a"}, "cache": cache},
            {"run": between, "workdir": base.join("copies")},
            eight(check.clone()),
        ]));
        definition["name"] = format!("c{from_copy}{repaired}").into();
        let view = run(&fixture.client, &definition, "completed").await;
        let logs = orc(&fixture.client, &["logs", view["id"].as_str().unwrap()]).await;
        let counts = ["from this worker's copy", "was damaged"].map(|text| logs.matches(text).count());
        assert_eq!(counts, [from_copy, repaired], "{logs}");
    }
}

#[tokio::test]
async fn shards_store_one_cache_with_its_hard_links_also_without_copies() {
    let mut fixture = Fixture::new().await;
    fixture.worker("scripts", &["--allow=run", "--slots=8", "--copies-mib=0"]).await;
    let cache = |key: &str| json!({"key": key, "restoreKeys": "k", "paths": "d", "relocatable": true});
    let steps = json!([
        eight(json!({"run": "mkdir -p d; echo 1 > d/a; rm -f d/b; ln d/a d/b", "cache": cache("k1")})),
        {"run": "stat -c %h d/a; rm d/b", "cache": cache("k2")},
        {"run": "stat -c %h d/a", "cache": cache("k3")},
        {"run": "stat -c %h d/a", "cache": cache("k1")},
    ]);
    let view = run(&fixture.client, &workflow(steps), "completed").await;
    assert_eq!([1, 2, 3].map(|step| stdout(&view, step)), ["2", "1", "2"]);
    let logs = orc(&fixture.client, &["logs", view["id"].as_str().unwrap()]).await;
    assert_eq!(
        ["Uploaded cache k1", "worker's copy"].map(|text| logs.matches(text).count()),
        [1, 0],
        "{logs}"
    );
}

#[tokio::test]
async fn eight_parallel_runs_in_sandboxes_hit_one_cache_and_test_their_own_files() {
    let trial = ["--unshare-all", "--ro-bind", "/", "/", "--proc", "/proc", "--dev", "/dev", "perl", "-e1"];
    let probe = tokio::process::Command::new("bwrap").args(trial).output().await;
    if !crate::needs::met(probe.is_ok_and(|output| output.status.success()), "bubblewrap and perl") {
        return;
    }
    let fixture = with_worker().await;
    fixture.client.put("/cluster/config", r#"{"maxConcurrentWorkflows":8}"#).await.ok(200);
    let (node, gate) = (&fixture.client, PollingWorker::new(&fixture.client, "gate", &["gate"]).await);
    let project = |value: u32| {
        let mut project = python_project(value, &json!({"action": "gate"}));
        project["sandbox"] = true.into();
        project
    };
    let main = project(1);
    tokio::join!(run(node, &main, "completed"), gate.complete(json!({})));
    let mut branches = Vec::new();
    for value in 2..=9 {
        branches.push((value, start_run(node, &project(value)).await, gate.take().await));
    }
    for (.., task) in &branches {
        gate.finish(task, json!({})).await;
    }
    for (value, id, _) in branches {
        let view = ended(node, &id).await;
        assert_eq!((is_hit(&view, 1), stdout(&view, 3)), (true, &*value.to_string()));
    }
}
