//! Compares the reports with the statuses that a kubelet writes.

use serde_json::json;

use super::*;

/// `script-1` has a memory limit, and `service-1` has none.
fn pod(containers: &[Value]) -> Value {
    let limited = json!({ "name": "script-1", "resources": { "limits": { "memory": "1Gi" } } });
    json!({
        "metadata": { "name": "job-1", "namespace": "jobs" },
        "spec": { "nodeName": "m", "containers": [{ "name": "worker" }, limited, { "name": "service-1" }] },
        "status": { "phase": "Running", "containerStatuses": containers },
    })
}

fn with(mut pod: Value, part: &str, fields: &Value) -> Value {
    pod[part].as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    pod
}

fn deleted(pod: Value) -> Value {
    with(pod, "metadata", &json!({ "deletionTimestamp": "2027-01-08T00:00:00Z" }))
}

fn running(name: &str) -> Value {
    json!({ "name": name, "state": { "running": {} } })
}

fn ended(name: &str, reason: &str) -> Value {
    let code = if reason == "Completed" { 0 } else { 137 };
    json!({ "name": name, "state": { "terminated": { "exitCode": code, "reason": reason } } })
}

fn waiting(name: &str, reason: &str, message: &str) -> Value {
    json!({ "name": name, "state": { "waiting": { "reason": reason, "message": message } } })
}

fn after(reason: &str, mut container: Value) -> Value {
    container["lastState"] = ended("", reason)["state"].take();
    container["restartCount"] = 1.into();
    container
}

fn report(pod: &Value, has_worker: bool) -> ClaimReport {
    History::default().report(pod, has_worker, Instant::now())
}

fn fault_in(history: &mut History, container: Value) -> String {
    let faults = history.report(&pod(&[running("worker"), container]), true, Instant::now()).faults;
    faults.values().map(|fault| format!("{}:{}", fault.kind, fault.exits)).collect()
}

#[test]
fn a_pod_that_may_still_deploy_has_only_vanished() {
    let (worker, script) = (ended("worker", "Error"), ended("script-1", "Completed"));
    let failed = |pod| with(pod, "status", &json!({ "phase": "Failed" }));
    for (pod, expected) in [
        (pod(&[worker.clone(), script.clone(), running("service-1")]), "ended"),
        (pod(&[worker.clone(), waiting("script-1", "ErrImagePull", "")]), "ended"),
        (pod(&[worker.clone(), running("script-1")]), "vanished"),
        (pod(&[worker.clone(), ended("script-1", "ContainerStatusUnknown")]), "vanished"),
        (pod(&[worker]), "vanished"),
        (pod(&[after("Error", running("worker")), script.clone()]), "vanished"),
        (failed(pod(&[ended("worker", "ContainerStatusUnknown"), script])), "vanished"),
        (failed(pod(&[running("worker"), running("script-1")])), "vanished"),
        (failed(pod(&[waiting("worker", "PodInitializing", ""), waiting("script-1", "", "")])), "vanished"),
        (deleted(pod(&[running("worker"), running("script-1")])), "live"),
        (with(pod(&[]), "status", &json!({ "phase": "Unknown" })), "live"),
    ] {
        let mut history = History::default();
        assert_eq!(history.report(&pod, true, Instant::now()).state.as_str(), expected, "{pod}");
        assert_eq!(history.report_missing().state.as_str(), expected.replace("live", "vanished"), "{pod}");
    }
    assert_eq!(History::default().report_missing().state, ClaimState::Vanished);
}

#[test]
fn a_pod_that_stays_terminating_on_a_dead_machine_frees_its_slot() {
    let grace = json!({ "deletionGracePeriodSeconds": 600 });
    let stuck = with(deleted(pod(&[running("worker"), running("script-1")])), "metadata", &grace);
    let (mut history, begun) = (History::default(), Instant::now());
    for (seconds, expected) in [(0, "live"), (659, "live"), (660, "vanished")] {
        let now = begun + Duration::from_secs(seconds);
        assert_eq!(history.report(&stuck, true, now).state.as_str(), expected, "{seconds}");
    }
}

#[test]
fn the_end_of_a_pod_says_why() {
    let late = json!({ "phase": "Failed", "reason": "DeadlineExceeded", "message": "Too long" });
    let message = report(&with(pod(&[]), "status", &late), true).message;
    assert_eq!(message, "its pod job-1 on m was stopped: Too long (DeadlineExceeded)");
    let message = report(&pod(&[after("OOMKilled", ended("worker", "Completed"))]), true).message;
    assert_eq!(message, "its worker has ended with the exit code 137 (OOMKilled)");
    let inits = json!({ "initContainerStatuses": [ended("prepare", "Completed"), ended("vault", "Error")] });
    let message = report(&with(pod(&[]), "status", &inits), false).message;
    assert_eq!(message, "its init container vault has ended with the exit code 137 (Error)");

    let evicted = json!({ "type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI" });
    let evicted = with(pod(&[running("worker")]), "status", &json!({ "conditions": [evicted] }));
    let mut history = History::default();
    history.report(&evicted, true, Instant::now());
    assert_eq!(history.report_missing().message, "its pod was deleted: (EvictionByEvictionAPI)");
}

#[test]
fn a_stopping_pod_says_why_while_its_worker_drains() {
    let started = with(pod(&[running("worker")]), "status", &json!({ "startTime": "2027-01-08T00:00:00Z" }));
    let limited = with(started.clone(), "spec", &json!({ "activeDeadlineSeconds": 60 }));
    let target =
        json!({ "type": "DisruptionTarget", "status": "True", "reason": "Preempted", "message": "Room" });
    let preempted = deleted(with(started.clone(), "status", &json!({ "conditions": [target] })));
    for (pod, seconds, expected) in [
        (limited.clone(), 59, None),
        (limited, 60, Some("it has run for its `activeDeadlineSeconds` of 60")),
        (preempted, 0, Some("Room (Preempted)")),
        (deleted(started), 0, Some("it was deleted")),
    ] {
        let (mut history, begun) = (History::default(), Instant::now());
        history.report(&pod, true, begun);
        let message = expected.map(|cause| format!("its pod job-1 on m is stopping: {cause}"));
        let report = history.report(&pod, true, begun + Duration::from_secs(seconds));
        assert_eq!(report, ClaimReport::new(ClaimState::Live, message.unwrap_or_default()));
    }
}

#[test]
fn a_soft_eviction_is_named_before_the_status_of_its_pod_has_it() {
    let mut history = History::default();
    history.note_eviction(&json!({ "reason": "Evicted", "message": "Low on memory. " }));
    assert_eq!(history.report_missing().message, "its pod was deleted: Low on memory. (Evicted)");
    let report = history.report(&pod(&[running("worker")]), true, Instant::now());
    assert_eq!(report.message, "its pod job-1 on m is stopping: Low on memory. (Evicted)");
}

#[test]
fn a_pod_whose_worker_has_not_connected_says_why() {
    let unplaced = json!([{ "type": "PodScheduled", "status": "False", "message": "Insufficient memory" }]);
    let new = with(pod(&[]), "spec", &json!({ "nodeName": null }));
    let init = |reason| {
        with(pod(&[]), "status", &json!({ "initContainerStatuses": [waiting("prepare", reason, "why")] }))
    };
    for (pod, expected) in [
        (new.clone(), "live its pod job-1 waits for a machine"),
        (
            with(new, "status", &json!({ "conditions": unplaced })),
            "live no machine can take its pod job-1: Insufficient memory",
        ),
        (init("PodInitializing"), "live its pod job-1 on m waits for its volumes"),
        (init("ErrImagePull"), "live its pod job-1 on m cannot start its worker: why"),
        (pod(&[running("worker")]), "live its pod job-1 on m runs but has not connected"),
        (deleted(init("PodInitializing")), "vanished its pod job-1 on m was deleted"),
    ] {
        let ClaimReport { state, message, .. } = report(&pod, false);
        assert!(format!("{state} {message}").starts_with(expected), "{state} {message}");
    }
}

#[test]
fn a_stuck_pod_makes_way_when_its_pool_is_repaired() {
    let blocked = waiting("script-1", "CreateContainerConfigError", "secret \"typo\" not found");
    for (containers, has_worker, revision, expected) in [
        (vec![], false, "old", "live"),
        (vec![], false, "new", "vanished"),
        (vec![running("worker"), running("script-1")], true, "new", "live"),
        (vec![running("worker"), blocked.clone()], true, "old", "live blocked:0"),
        (vec![running("worker"), blocked], true, "new", "live lost:1"),
    ] {
        let pod =
            with(pod(&containers), "metadata", &json!({ "annotations": { REVISION_ANNOTATION: "old" } }));
        let mut report = report(&pod, has_worker);
        end_if_outdated(&mut report, &pod, has_worker, revision);
        let faults: String =
            report.faults.values().map(|fault| format!(" {}:{}", fault.kind, fault.exits)).collect();
        assert_eq!(format!("{}{faults}", report.state), expected);
    }
}

#[test]
fn a_worker_that_never_connects_loses_its_claim() {
    let (mut history, pod, begun) = (History::default(), pod(&[running("worker")]), Instant::now());
    let first = history.report(&pod, false, begun);
    assert_eq!(history.report(&pod, false, begun + CONNECT_WITHIN / 2), first);
    assert_eq!(history.report(&pod, false, begun + CONNECT_WITHIN).state, ClaimState::Vanished);
    assert_eq!(history.report(&pod, true, begun + CONNECT_WITHIN), ClaimReport::new(ClaimState::Live, ""));
}

#[test]
fn a_fault_of_the_registry_or_the_machine_is_not_one_of_the_job() {
    let pull = |message| waiting("script-1", "ErrImagePull", message);
    for (container, expected) in [
        (pull("failed to resolve reference \"a:1\": a:1: not found"), "unavailable:0"),
        (pull("pull access denied, repository does not exist"), "unavailable:0"),
        (waiting("script-1", "InvalidImageName", ""), "unavailable:0"),
        (pull("\"acme/denied:1\": dial tcp 10.0.0.1:443: connect: connection refused"), "pullFailing:0"),
        (pull("429 Too Many Requests"), "pullFailing:0"),
        (after("Error", pull("pull QPS exceeded")), "pullFailing:2"),
        (waiting("script-1", "CreateContainerConfigError", "secret \"absent\": not found"), "blocked:0"),
        (waiting("script-1", "ContainerCreating", ""), ""),
        (after("OOMKilled", running("script-1")), "outOfMemory:1"),
        (ended("service-1", "OOMKilled"), "lost:1"),
        (ended("service-1", "ContainerStatusUnknown"), "lost:1"),
        (ended("service-1", "Error"), "exited:1"),
        (after("Error", running("service-1")), "restarted:1"),
        (ended("sidecar", "Error"), ""),
    ] {
        assert_eq!(fault_in(&mut History::default(), container.clone()), expected, "{container}");
    }
    assert!(report(&deleted(pod(&[running("worker"), ended("service-1", "Error")])), true).faults.is_empty());
}

#[test]
fn the_restart_of_a_puller_shows_whether_the_tag_has_moved() {
    let name = "puller-service-1";
    let without_last_end = json!({ "name": name, "state": { "running": {} }, "restartCount": 1 });
    for (mut puller, pulled, expected) in [
        (without_last_end, "db@1", "imageUnchanged:1"),
        (running(name), "db@1", ""),
        (after("Error", running(name)), "db@1", "imageUnchanged:1"),
        (after("Error", running(name)), "db@2", "imageChanged:1"),
        (after("Error", running(name)), "", "restarted:1"),
        (after("Error", waiting(name, "CrashLoopBackOff", "")), "db@1", "exited:2"),
        (after("Error", waiting(name, "ErrImagePull", "429 Too Many Requests")), "db@1", "pullFailing:2"),
    ] {
        let mut service = running("service-1");
        (service["imageID"], puller["imageID"]) = ("db@1".into(), pulled.into());
        let mut pod = pod(&[running("worker"), service, puller]);
        pod["spec"]["containers"].as_array_mut().unwrap().push(json!({ "name": name }));
        let fault = report(&pod, true).faults.remove(name);
        assert_eq!(
            fault.map(|fault| format!("{}:{}", fault.kind, fault.exits)).unwrap_or_default(),
            expected
        );
    }
}

#[test]
fn the_pause_between_two_pulls_changes_no_report() {
    let mut history = History::default();
    let reports = [
        ("ErrImagePull", "a:1: not found"),
        ("ImagePullBackOff", "Back-off pulling image \"a:1\""),
        ("ImagePullBackOff", "Back-off pulling image \"a:1\": ErrImagePull: a:1: not found"),
    ]
    .map(|(reason, message)| {
        history.report(&pod(&[waiting("script-1", reason, message)]), true, Instant::now())
    });
    assert!(reports[0] == reports[1] && reports[1] == reports[2], "{reports:?}");
}

#[test]
fn a_service_without_a_command_does_not_wait_for_the_operator() {
    let message = "failed to generate spec: no command specified";
    let service = waiting("service-1", "CreateContainerError", message);
    assert_eq!(fault_in(&mut History::default(), service), "exited:1");
}

#[test]
fn another_try_to_create_a_container_changes_no_report() {
    let [first, second] = ["a", "1"].map(|digit| {
        let message = format!("failed to generate container \"{}\" spec: no profile", digit.repeat(64));
        report(&pod(&[waiting("script-1", "CreateContainerError", &message)]), true)
    });
    assert_eq!(first, second);
    assert!(first.faults["script-1"].message.ends_with("container spec: no profile"), "{first:?}");
}

#[test]
fn a_long_output_loses_whole_lines() {
    let end = json!({ "exitCode": 1, "reason": "Error", "message": format!("{}\nlast", "é".repeat(900)) });
    assert_eq!(describe_end(&end), "has ended with the exit code 1 (Error): last");
}
