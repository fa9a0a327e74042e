//! Waits for services whose hooks and probes really run.

use orc_client::wire::container::Service;
use tokio::net::TcpListener;

use super::kubelet::SERVICE;
use super::*;

const LAUNCHER: &str = "/run/orc/bin/launcher";
const SOCKET: &str = "/run/orc/socket/worker";

async fn awaited(kubelet: &Kubelet, ctx: &TaskCtx) -> Result<(), TaskError> {
    let services = [("db".to_owned(), kubelet.pod.0.plan.services["db"].service.clone())].into();
    within(kubelet.pod.await_services(ctx, &services)).await
}

async fn error_of(kubelet: &Kubelet) -> String {
    let error = awaited(kubelet, &context().0).await.unwrap_err();
    format!("{} {}", error.code, error.message)
}

#[tokio::test]
async fn a_service_is_ready_by_its_probe_however_late_that_begins() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(json!({ "image": "db", "ready": "check", "readyTimeout": 100 })).await;
    let (ctx, _stop) = context();
    kubelet.start_service().await;
    let late_probe = async {
        logged(&ctx, "Waiting for the service db").await;
        assert!(!kubelet.probe("echo 'not $(yet)'; false; true").await);
    };
    let (waited, ()) = tokio::join!(awaited(&kubelet, &ctx), late_probe);
    assert_eq!(waited.unwrap_err().code, "SERVICE_FAILED");
    assert!(error_of(&kubelet).await.contains("`ready` ended with exit code 1: not $(yet)"));
    assert!(kubelet.probe("true").await);
    awaited(&kubelet, &ctx).await.unwrap();
}

#[tokio::test]
async fn a_ready_without_a_shell_fails_although_no_probe_begins() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(json!({ "image": "db", "ready": "check", "readyTimeout": 100 })).await;
    assert!(kubelet.in_service(&["--tmpfs", "/bin", LAUNCHER, "mark", layout::MARKS.target], "").await);
    assert!(error_of(&kubelet).await.contains("exit code 127: the image has no /bin/sh"));
}

#[tokio::test]
async fn without_ready_the_port_is_awaited_and_without_a_port_only_the_start() {
    if !can_start_containers() {
        return;
    }
    let (socket, (ctx, _stop)) = (tokio::net::TcpSocket::new_v4().unwrap(), context());
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let port = socket.local_addr().unwrap().port();
    let kubelet = Kubelet::new(json!({ "image": "db", "port": port, "readyTimeout": 100 })).await;
    kubelet.start_service().await;
    assert!(error_of(&kubelet).await.contains("does not listen on its port"));
    let _listener = socket.listen(1).unwrap();
    awaited(&kubelet, &ctx).await.unwrap();

    let kubelet = Kubelet::new(json!({ "image": "db" })).await;
    kubelet.report(SERVICE, "unavailable", 0);
    assert!(error_of(&kubelet).await.starts_with("IMAGE_UNAVAILABLE"));
    kubelet.start_service().await;
    awaited(&kubelet, &ctx).await.unwrap();
    logged(&ctx, "neither `ready` nor `port`").await;
}

#[tokio::test]
async fn each_end_of_a_service_fails_one_step_and_the_next_waits_for_its_return() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(json!({ "image": "db", "ready": "check", "readyTimeout": 100 })).await;
    kubelet.report(SERVICE, "outOfMemory", 1);
    kubelet.start_service().await;
    kubelet.probe("true").await;
    assert!(error_of(&kubelet).await.starts_with("OUT_OF_MEMORY"));
    assert!(error_of(&kubelet).await.contains("its container does not run"));
    kubelet.start_service().await;
    assert!(error_of(&kubelet).await.contains("its first check has not ended"));
    kubelet.probe("true").await;
    awaited(&kubelet, &context().0).await.unwrap();
    kubelet.start_service().await;
    assert_eq!(error_of(&kubelet).await, "SERVICE_FAILED the service db has ended, and no report says why");
}

#[tokio::test]
async fn a_service_that_crashed_before_its_hook_counts_as_started_again() {
    if !can_start_containers() {
        return;
    }
    for is_back_before_the_report in [false, true] {
        let kubelet = Kubelet::new(json!({ "image": "db", "readyTimeout": 5000 })).await;
        kubelet.report(SERVICE, if is_back_before_the_report { "restarted" } else { "exited" }, 1);
        if is_back_before_the_report {
            kubelet.start_service().await;
        }
        assert!(error_of(&kubelet).await.contains("has stopped"));
        if !is_back_before_the_report {
            kubelet.start_service().await;
        }
        awaited(&kubelet, &context().0).await.unwrap();
        kubelet.start_service().await;
        assert!(error_of(&kubelet).await.contains("has ended"));
    }
}

#[tokio::test]
async fn a_service_that_its_machine_has_killed_is_no_verdict() {
    let (kubelet, (ctx, _stop)) = (Kubelet::new(json!({ "image": "db" })).await, context());
    kubelet.report(SERVICE, "lost", 1);
    tokio::select! {
        result = awaited(&kubelet, &ctx) => panic!("{result:?}"),
        reason = kubelet.pod.given_up() => assert!(reason.contains("the service db has stopped")),
    }
}

#[tokio::test]
async fn a_service_that_ends_while_the_image_of_its_need_is_missing_fails_no_step() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(json!({ "image": "db", "needs": ["store"] })).await;
    let (ctx, _stop) = context();
    let all =
        kubelet.pod.0.plan.services.iter().map(|(name, planned)| (name.clone(), planned.service.clone()));
    let services = all.collect();
    kubelet.start_service().await;
    kubelet.report(SERVICE, "exited", 1);
    let late_need = async {
        logged(&ctx, "Waiting for the service store").await;
        std::fs::write(kubelet.path(layout::MARKS, "store").join(layout::STARTS_MARK), "x").unwrap();
        kubelet.start_service().await;
    };
    let (waited, ()) = tokio::join!(within(kubelet.pod.await_services(&ctx, &services)), late_need);
    waited.unwrap();
}

#[tokio::test]
async fn a_later_step_with_pull_always_does_not_use_a_service_in_the_old_image() {
    if !can_start_containers() {
        return;
    }
    let (kubelet, (ctx, _stop)) = (Kubelet::new(json!({ "image": "db", "pull": true })).await, context());
    kubelet.start_service().await;
    let name = "puller-service-1";
    let unchanged = async {
        let puller = kubelet.restart_puller(name).await;
        kubelet.report(name, "imageUnchanged", 1);
        puller
    };
    let (waited, mut puller) = tokio::join!(awaited(&kubelet, &ctx), unchanged);
    waited.unwrap();

    let (next, _stop) = context();
    let changed = async {
        within(puller.wait()).await.unwrap();
        let puller = kubelet.start_launcher(name, "3");
        // The worker has the report of the earlier pull until now.
        logged(&next, "whether db has changed").await;
        kubelet.report(name, "imageChanged", 2);
        puller
    };
    let error = tokio::join!(awaited(&kubelet, &next), changed).0.unwrap_err();
    assert!(error.code == NOT_IN_POD && error.message.contains("the service db already runs"), "{error:?}");
}

#[test]
fn a_changed_secret_does_not_make_another_service() {
    let planned = json!({ "image": "db", "env": { "URL": "pg://old@a", "MODE": "a" } });
    for (env, is_same) in [
        (json!({ "URL": "pg://secret@a", "MODE": "a" }), true),
        (json!({ "URL": "pg://secret@b", "MODE": "a" }), false),
        (json!({ "URL": "pg://secret@a", "MODE": "b" }), false),
        (json!({ "URL": "pg://secret@a" }), false),
    ] {
        let current = json!({ "image": "db", "env": env });
        assert_eq!(
            crate::pod::services::differs_only_in(&["secret"], &planned, &current),
            is_same,
            "{current}"
        );
    }
}

/// Runs the hook of a needed service, and then that of a gate. The container must outlast the first of them.
fn with_gate<'a>(seconds: &'a str, port: &'a str, check: &'a [String]) -> Vec<&'a str> {
    let script = "$0 \"$@\" && touch $2/returned && $0 hold $2";
    let hook = ["sh", "-c", script, LAUNCHER, "mark", layout::MARKS.target, SOCKET, seconds, port];
    hook.into_iter().chain(check.iter().map(String::as_str)).collect()
}

#[tokio::test]
async fn a_needed_service_holds_up_only_its_gate_until_it_is_ready_or_its_time_is_over() {
    if !can_start_containers() {
        return;
    }
    let (kubelet, listener) =
        (Kubelet::new(json!({ "image": "db" })).await, TcpListener::bind("127.0.0.1:0").await);
    let (check, listener) = (layout::ready_command(layout::MARKS.target), listener.unwrap());
    let later = "cd /run/orc/marks; [ -e returned ]; [ -e tried ] || { touch tried; false; }";
    assert!(kubelet.in_service(&with_gate("600", "0", &check), later).await);
    assert_eq!(std::fs::read(kubelet.path(layout::MARKS, "service-1/code")).unwrap(), b"0\n");
    assert!(kubelet.in_service(&with_gate("1", "0", &check), "sleep 600").await);
    let port = listener.local_addr().unwrap().port().to_string();
    assert!(kubelet.in_service(&with_gate("600", &port, &[]), "").await);
    within(listener.accept()).await.unwrap();
}

#[tokio::test]
async fn a_gate_does_not_keep_the_pod_of_a_cancelled_job() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(json!({ "image": "db" })).await;
    let check = ["sleep", "600"].map(str::to_owned);
    let mut hook = kubelet.begin_in_service(&with_gate("600", "0", &check), "");
    let (connection, _) = within(kubelet.pod.0._of_services[0].accept()).await.unwrap();
    assert!(hook.try_wait().unwrap().is_none());
    drop(connection);
    assert!(within(hook.wait()).await.unwrap().success());
}

#[tokio::test]
async fn a_service_that_the_pod_lacks_is_named_with_the_cause() {
    let kubelet = Kubelet::new(json!({ "image": "db" })).await;
    for (name, cause) in [("late", "it reads steps.build"), ("db", "another service has its name")] {
        let services = [(name.to_owned(), Service::default())].into();
        let error = kubelet.pod.await_services(&context().0, &services).await.unwrap_err();
        assert!(error.code == NOT_IN_POD && error.message.contains(cause), "{error:?}");
    }
}

#[tokio::test]
async fn the_stop_of_a_service_waits_until_the_worker_is_gone() {
    if !can_start_containers() {
        return;
    }
    let kubelet = Kubelet::new(json!({ "image": "db" })).await;
    let mut hook = kubelet.begin_in_service(&[LAUNCHER, "wait", SOCKET], "");
    let (connection, _) = within(kubelet.pod.0._of_services[0].accept()).await.unwrap();
    kubelet.start_service().await;
    assert!(hook.try_wait().unwrap().is_none());
    drop(connection);
    assert!(within(hook.wait()).await.unwrap().success());
}
