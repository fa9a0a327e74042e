//! Runs real scripts through the launcher. `tests/kubernetes` runs whole jobs in real pods.

mod kubelet;
#[expect(dead_code, reason = "these tests look for no program on PATH")]
#[path = "../../../../tests/src/needs.rs"]
mod needs;
mod services;

use orc_client::wire::setup::WorkspaceOrder;
use orc_client::worker::StopHandle;
use orc_internal::pod as layout;
use rustix::process::Signal;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use self::kubelet::{Kubelet, SCRIPTS, can_start_containers, logged, signal, within};
use super::*;
use crate::tests::context;

/// Waits until the file `go` is in the workspace.
const GATE: &str = "echo waiting; until [ -e go ]; do sleep 0.02; done";

#[tokio::test]
async fn a_script_runs_in_an_image_that_has_only_a_shell() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(Value::Null).await;
    let _container = kubelet.start();
    let script = r#"echo "$PWD $HOME $PATH $VERSION $OF_POOL $OWN $1"; cat "$ORC_INPUT" >&2; echo n=1 >> "$ORC_OUTPUT"
                    echo ::add-mask::hidden-value; echo hidden-value; echo fine > "$ORC_SUMMARY""#;
    let payload = json!({ "run": script, "env": { "OWN": "a\n$(b)" }, "args": ["c d"], "given": 2 });
    let output = kubelet.run(payload).await.unwrap();
    let seen =
        "/workspace /home/orc /bin:/home/orc/.local/bin:/home/orc/.cargo/bin 1 pool a\n$(b) c d\n***\n";
    assert_eq!([&output["stdout"], &output["stderr"]], [seen, r#"{"given":2}"#]);
    assert_eq!(output["n"], 1);
    assert!(output.to_string().contains("fine"), "{output}");
}

#[tokio::test]
async fn a_failure_has_the_code_that_it_has_in_a_container() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(Value::Null).await;
    let _container = kubelet.start();
    for (payload, code, message) in [
        (json!({ "run": "head -c 3000000 /dev/zero; echo why >&2; exit 3" }), "EXIT_3", "exit code 3: why"),
        (json!({ "run": "kill -9 $$" }), "EXIT_137", "exit code 137"),
        (json!({ "run": "kill $PPID 1; kill 0" }), "EXIT_143", "exit code 143"),
        (json!({ "run": ":", "shell": "bash" }), "EXIT_127", "bash: not found: add it to the image"),
        (json!({ "run": ":", "workdir": kubelet.volume.path() }), "EXIT_125", "cannot enter its `workdir`"),
        (json!({ "run": ":", "env": { "A": "\0" } }), "INVALID_CONTAINER", "zero byte"),
        (json!({ "run": ":", "args": ["\0aextra"] }), "SPAWN_FAILED", "zero byte"),
        (json!({ "run": ":", "args": ["x".repeat(3 << 20)] }), "SPAWN_FAILED", "longer than"),
    ] {
        let error = kubelet.run(payload).await.unwrap_err();
        assert!(error.code == code && error.message.contains(message), "{error:?}");
    }
}

#[tokio::test]
async fn the_worker_follows_no_link_that_a_script_leaves() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(Value::Null).await;
    let (_container, private) = (kubelet.start(), kubelet.volume.path().join(layout::WORKER_TEMP));
    std::fs::write(private.join("output"), "leaked=1").unwrap();
    for script in [
        r#"ln -sf "$PRIVATE/output" "$ORC_OUTPUT""#,
        r#"rm -r "${ORC_OUTPUT%/*}"; ln -s "$PRIVATE" "${ORC_OUTPUT%/*}""#,
        r#"rm "$ORC_OUTPUT"; mkfifo "$ORC_OUTPUT""#,
    ] {
        let error = kubelet.run(json!({ "run": script, "env": { "PRIVATE": private } })).await.unwrap_err();
        assert_eq!(error.code, "INVALID_OUTPUT", "{script}");
    }
    assert!(private.join("output").exists());
}

#[tokio::test]
async fn the_processes_of_a_step_end_with_it_and_spare_a_parallel_step() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(Value::Null).await;
    let (_container, (ctx, _stop)) = (kubelet.start(), context());
    let parallel = kubelet.begin(&ctx, json!({ "run": format!("cd /dev; {GATE}; ps -o args") }));
    logged(&ctx, "waiting").await;
    let script =
        "(setsid sh -c 'touch up; exec sleep 777' &); until [ -e up ]; do sleep 0.02; done; ps -o args";
    assert!(
        kubelet.run(json!({ "run": script })).await.unwrap()["stdout"]
            .as_str()
            .unwrap()
            .contains("sleep 777")
    );
    kubelet.run(json!({ "run": "[ ! -e up ] && touch /dev/go" })).await.unwrap();
    let left = within(parallel).await.unwrap().unwrap();
    assert!(!left["stdout"].as_str().unwrap().contains("777"), "{left}");
}

#[tokio::test]
async fn a_script_that_kills_its_servers_and_workers_by_name_keeps_its_result() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(Value::Null).await;
    let _container = kubelet.start();
    let script = "ps -o pid,args > all
                  while read -r id args; do case $args in *serve* | *worker*) kill -9 $id;; esac; done < all";
    kubelet.run(json!({ "run": script })).await.unwrap();
}

#[tokio::test]
async fn a_cancel_reaches_each_process_once_and_waits_for_its_cleanup() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(Value::Null).await;
    let (_container, (ctx, stop)) = (kubelet.start(), context());
    let child =
        r#"trap 'sleep 0.2 && echo clean=true >> $ORC_OUTPUT; exit' TERM; echo waiting; sleep 600 & wait"#;
    let attempt = kubelet.begin(&ctx, json!({ "run": "setsid sh -c \"$1\" & wait", "args": [child] }));
    logged(&ctx, "waiting").await;
    stop.cancel("enough");
    assert_eq!(within(attempt).await.unwrap().unwrap_err().code, "CANCELLED");
    assert!(ctx.left().unwrap().get().contains(r#""clean":true"#));
}

#[tokio::test]
async fn a_script_that_ignores_its_stop_is_killed_and_so_is_an_abandoned_one() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(Value::Null).await;
    let _container = kubelet.start();
    let stubborn = "trap '' TERM; echo waiting; exec sleep 777";
    let ((ctx, stop), (abandoned_ctx, _stop)) = (context(), context());
    let abandoned = kubelet.begin(&abandoned_ctx, json!({ "run": stubborn }));
    logged(&abandoned_ctx, "waiting").await;
    abandoned.abort();
    let attempt = kubelet.begin(&ctx, json!({ "run": stubborn }));
    logged(&ctx, "waiting").await;
    stop.cancel("enough");
    assert_eq!(within(attempt).await.unwrap().unwrap_err().code, "CANCELLED");
    logged(&ctx, "Killed the program after").await;
    let left = kubelet.run(json!({ "run": "ps -o args" })).await.unwrap();
    assert!(!left["stdout"].as_str().unwrap().contains("777"), "{left}");
    let timed_out = kubelet.run(json!({ "run": "sleep 600", "timeout": 100 })).await;
    assert_eq!(timed_out.unwrap_err().code, "TASK_TIMEOUT");
}

#[tokio::test]
async fn a_step_waits_for_its_container_unless_that_cannot_start() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(Value::Null).await;
    for (kind, exits, code) in [
        ("unavailable", 0, "IMAGE_UNAVAILABLE"),
        ("pullFailing", 0, "IMAGE_UNAVAILABLE"),
        ("outOfMemory", 1, "OUT_OF_MEMORY"),
        ("exited", 1, "CONTAINER_FAILED"),
    ] {
        kubelet.report(SCRIPTS, kind, exits);
        assert_eq!(kubelet.run(json!({ "run": ":" })).await.unwrap_err().code, code);
    }
    kubelet.report("another", "unavailable", 0);
    assert_eq!(kubelet.run(json!({ "run": ":", "timeout": 100 })).await.unwrap_err().code, "TASK_TIMEOUT");
    let (ctx, _stop) = context();
    let attempt = kubelet.begin(&ctx, json!({ "run": ":" }));
    logged(&ctx, "Waiting for the container of busybox: the machine may be pulling").await;
    kubelet.report(SCRIPTS, "pullFailing", 0);
    logged(&ctx, "will try the pull again: details").await;
    kubelet.report(SCRIPTS, "blocked", 0);
    logged(&ctx, "check the pool's template: details").await;
    let _container = kubelet.start();
    within(attempt).await.unwrap().unwrap();
}

/// Kills the container while a script runs in it.
async fn interrupt(kubelet: &Kubelet) -> (JoinHandle<Result<Value, TaskError>>, StopHandle) {
    let (container, (ctx, stop)) = (kubelet.start(), context());
    let attempt = kubelet.begin(&ctx, json!({ "run": GATE }));
    logged(&ctx, "waiting").await;
    signal(&container, Signal::KILL);
    (attempt, stop)
}

#[tokio::test]
async fn only_a_current_report_of_its_memory_makes_a_verdict_of_a_killed_container() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(Value::Null).await;
    let (attempt, _stop) = interrupt(&kubelet).await;
    kubelet.report(SCRIPTS, "outOfMemory", 1);
    assert_eq!(within(attempt).await.unwrap().unwrap_err().code, "OUT_OF_MEMORY");
    let (attempt, _stop) = interrupt(&kubelet).await;
    assert!(within(kubelet.pod.given_up()).await.contains("no report says why"));
    assert!(!attempt.is_finished());
}

#[tokio::test]
async fn a_container_that_was_killed_between_steps_fails_no_step() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(Value::Null).await;
    let mut container = kubelet.start();
    kubelet.run(json!({ "run": ":" })).await.unwrap();
    signal(&container, Signal::KILL);
    within(container.wait()).await.unwrap();
    kubelet.report(SCRIPTS, "outOfMemory", 1);
    let (ctx, _stop) = context();
    let attempt = kubelet.begin(&ctx, json!({ "run": ":" }));
    logged(&ctx, "Waiting for the container").await;
    let _container = kubelet.start();
    within(attempt).await.unwrap().unwrap();
}

#[tokio::test]
async fn in_a_stopping_pod_scripts_go_on_and_a_failure_is_no_verdict() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(Value::Null).await;
    let (container, (ctx, _stop)) = (kubelet.start(), context());
    let attempt = kubelet.begin(&ctx, json!({ "run": GATE }));
    logged(&ctx, "waiting").await;
    signal(&container, Signal::TERM);
    kubelet.pod.begin_stop();
    std::fs::write(kubelet.path(layout::WORKSPACE, "go"), "").unwrap();
    within(attempt).await.unwrap().unwrap();
    let attempt = kubelet.begin(&ctx, json!({ "run": "exit 1" }));
    assert!(within(kubelet.pod.given_up()).await.contains("its pod was stopping"));
    assert!(!attempt.is_finished());
}

#[tokio::test]
async fn a_terminated_launcher_exits_after_its_worker() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(Value::Null).await;
    let mut container = kubelet.start();
    kubelet.run(json!({ "run": ":" })).await.unwrap();
    signal(&container, Signal::TERM);
    kubelet.run(json!({ "run": ":" })).await.unwrap();
    drop((kubelet.pod, kubelet.workdir));
    assert!(within(container.wait()).await.unwrap().success());
}

#[tokio::test]
async fn no_process_of_a_container_outlives_the_worker() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(Value::Null).await;
    let mut container = kubelet.start();
    let connection = kubelet.pod.0.launchers[0].accept().await;
    // Without its session, only the end of the container stops this script.
    let argv = ["/bin/sh", "-c", "kill -9 $PPID; exec sleep 600"].map(str::to_owned).into();
    let session = connection.start(&launcher::Request { argv, ..Default::default() }).await.unwrap();
    assert_eq!(within(crate::process::relay_until_exit(session, tokio::io::sink())).await, None);
    drop((kubelet.pod, kubelet.workdir));
    assert!(within(container.wait()).await.unwrap().success());
    assert_eq!([(); 2].map(|()| Pod::record_start(kubelet.volume.path()).unwrap()), [true, false]);
}

#[tokio::test]
async fn a_later_step_with_pull_always_does_not_run_in_the_old_image() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::with_image(json!({ "image": "app", "pull": true }), Value::Null).await;
    kubelet.pod.0.first_attempt.set(("task_0".to_owned(), 1)).unwrap();
    let (mut old, (ctx, _stop)) = (kubelet.start_with("1"), context());
    let attempt = kubelet.begin(&ctx, json!({ "run": format!("cd /dev; {GATE}; echo version $VERSION") }));
    assert!(!within(old.wait()).await.unwrap().success());
    kubelet.report(SCRIPTS, "exited", 1);
    logged(&ctx, "Waiting for the container").await;
    let _new = kubelet.start_with("2");
    logged(&ctx, "waiting").await;
    let (name, payload) = ("puller-script-1", json!({ "run": "touch /dev/go" }));
    let ((second, _stop), (third, _stop_third)) = (context(), context());
    let parallel = kubelet.begin(&second, payload.clone());
    let mut puller = kubelet.restart_puller(name).await;
    kubelet.report(name, "imageChanged", 1);
    let error = within(parallel).await.unwrap().unwrap_err();
    assert!(error.code == NOT_IN_POD && error.message.contains("app has changed"), "{error:?}");
    let parallel = kubelet.begin(&third, payload);
    within(puller.wait()).await.unwrap();
    let _puller = kubelet.start_launcher(name, "3");
    kubelet.report(name, "imageUnchanged", 2);
    within(parallel).await.unwrap().unwrap();
    assert_eq!(within(attempt).await.unwrap().unwrap()["stdout"], "waiting\nversion 2\n");
}

#[tokio::test]
async fn caches_follow_the_variables_of_an_image_and_not_its_pod() {
    if !can_start_containers() {
        return;
    }
    let mut hashes = Vec::new();
    for version in ["1", "1", "2"] {
        let (kubelet, (ctx, _stop)) = (Kubelet::new(Value::Null).await, context());
        let _container = kubelet.start_with(version);
        hashes
            .push(within(kubelet.pod.image_hash(&ctx, &kubelet.pod.0.plan.default_container)).await.unwrap());
    }
    assert!(hashes[0] == hashes[1] && hashes[1] != hashes[2]);
}

#[tokio::test]
async fn a_step_that_the_pod_has_no_place_for_is_refused() {
    let kubelet = Kubelet::new(Value::Null).await;
    for (setup, cause) in [
        (json!({ "container": { "image": "busybox", "memory": 1 } }), "not known when the job began"),
        (json!({ "sandbox": {} }), "no `sandbox`"),
        (json!({ "tools": { "node": "26" } }), "no `tools`"),
    ] {
        let error = kubelet.pod.admit(&mut StepSetup::deserialize(setup).unwrap()).unwrap_err();
        assert!(error.code == NOT_IN_POD && error.message.contains(cause), "{error:?}");
    }
}

#[tokio::test]
async fn the_shared_folders_belong_to_one_job() {
    let kubelet = Kubelet::new(Value::Null).await;
    let enter = |id| kubelet.workdir.workspaces.as_ref().unwrap().enter(&WorkspaceOrder::new(id, true));
    let workspace = enter("first").unwrap();
    assert_eq!(workspace.path(), kubelet.pod.volume().path(layout::WORKSPACE));
    std::fs::write(workspace.private.join("confined/home/kept"), "").unwrap();
    assert_eq!(enter("second").unwrap_err().code, "NO_FOLDER");
    assert_eq!(kubelet.run(json!({ "run": ":" })).await.unwrap_err().code, "WORKER_UNFIT");
    assert!(kubelet.path(layout::HOME, "kept").exists());
}

#[tokio::test]
async fn the_worker_offers_what_its_pool_promises() {
    let kubelet = Kubelet::new(Value::Null).await;
    let worker = orc_client::Worker::new(Client::builder().nodes(["127.0.0.1:1"]).build().unwrap());
    let mut labels = crate::builtin_in(worker, &["run"], &kubelet.workdir).unwrap().registration().labels;
    assert_eq!(labels.remove(abilities::DISK.label).as_deref(), Some("claim-1"));
    labels.remove(abilities::PATHS_LABEL);
    assert_eq!(labels, BTreeMap::from_iter(pod_labels()));
}
