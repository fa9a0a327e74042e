//! Turns the status of a pod into a report about its claim.

use orc_client::wire::pools::{ClaimReport, ClaimState, ContainerFault, FaultKind};
use serde_json::Value;

use super::pod::WORKER_CONTAINER;

/// The reasons for which a container waits because of its image.
const UNAVAILABLE: [&str; 6] = [
    "ErrImagePull",
    "ImagePullBackOff",
    "ErrImageNeverPull",
    "InvalidImageName",
    "CreateContainerConfigError",
    "CreateContainerError",
];
/// How much of the end of a container's output a report has.
const OUTPUT_BYTES_MAX: usize = 800;

pub(super) fn report(pod: &Value) -> ClaimReport {
    let status = &pod["status"];
    let containers = || list(&status["containerStatuses"]);
    let worker = containers().find(|container| container["name"] == WORKER_CONTAINER);
    if matches!(text(&status["phase"]), "Failed" | "Succeeded") {
        let cause =
            [&status["message"], &status["reason"]].into_iter().map(text).find(|cause| !cause.is_empty());
        let cause = cause.map(str::to_owned).or_else(|| worker.and_then(last_end).map(describe_end));
        return ClaimReport::new(
            ClaimState::Ended,
            format!("its pod has ended: {}", cause.unwrap_or_default()),
        );
    }
    let prepare = list(&status["initContainerStatuses"]);
    let failed = prepare.clone().filter_map(last_end).find(|end| end["exitCode"] != 0);
    if let Some(end) = worker.and_then(last_end).or(failed.filter(|_| !worker.is_some_and(is_running))) {
        return ClaimReport::new(ClaimState::Ended, format!("its worker {}", describe_end(end)));
    }
    let unplaced = condition(status, "PodScheduled", "False").map(|condition| text(&condition["message"]));
    let waiting = prepare.chain(worker).find_map(unavailable);
    let message = match (unplaced, waiting) {
        (Some(cause), _) => format!("no machine can take its pod: {cause}"),
        (None, Some(cause)) => format!("the worker's container cannot start: {cause}"),
        (None, None) => String::new(),
    };
    let mut report = ClaimReport::new(ClaimState::Live, message);
    // A container that ends with its pod has no fault of its own.
    if pod["metadata"]["deletionTimestamp"].is_null()
        && condition(status, "DisruptionTarget", "True").is_none()
    {
        let others = containers().filter(|container| container["name"] != WORKER_CONTAINER);
        report.faults.extend(others.filter_map(|own| Some((text(&own["name"]).to_owned(), fault(own)?))));
    }
    report
}

fn fault(container: &Value) -> Option<ContainerFault> {
    let Some(end) = last_end(container) else {
        return unavailable(container).map(|cause| ContainerFault::new(FaultKind::Unavailable, cause, 0));
    };
    let kind = match text(&end["reason"]) {
        "OOMKilled" => FaultKind::OutOfMemory,
        // The kubelet has lost sight of the container, so its program is not known to have failed.
        "ContainerStatusUnknown" | "Unknown" => return None,
        _ => FaultKind::Exited,
    };
    let restarts =
        container["restartCount"].as_u64().and_then(|count| u32::try_from(count).ok()).unwrap_or(0);
    Some(ContainerFault::new(
        kind,
        format!("it {}", describe_end(end)),
        restarts + u32::from(!is_running(container)),
    ))
}

fn is_running(container: &Value) -> bool {
    container["state"]["running"].is_object()
}

fn last_end(container: &Value) -> Option<&Value> {
    [&container["state"]["terminated"], &container["lastState"]["terminated"]]
        .into_iter()
        .find(|end| end.is_object())
}

fn describe_end(end: &Value) -> String {
    let output = text(&end["message"]).trim();
    // Only whole lines stay, because the cluster could not hide a part of a secret.
    let start = output.len().saturating_sub(OUTPUT_BYTES_MAX);
    let kept = match start {
        0 => output,
        _ => output[output.ceil_char_boundary(start)..].split_once('\n').map_or("", |(_, rest)| rest),
    };
    let colon = if kept.is_empty() { "" } else { ": " };
    format!("has ended with the exit code {} ({}){colon}{kept}", end["exitCode"], text(&end["reason"]))
}

fn unavailable(container: &Value) -> Option<String> {
    let waiting = &container["state"]["waiting"];
    let reason = Some(text(&waiting["reason"])).filter(|reason| UNAVAILABLE.contains(reason))?;
    Some(format!("{reason}: {}", text(&waiting["message"])))
}

fn condition<'a>(status: &'a Value, kind: &str, value: &str) -> Option<&'a Value> {
    list(&status["conditions"]).find(|condition| condition["type"] == kind && condition["status"] == value)
}

fn list(value: &Value) -> std::slice::Iter<'_, Value> {
    value.as_array().map_or(&[][..], Vec::as_slice).iter()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn summary(pod: &Value) -> String {
        let report = report(pod);
        let faults =
            report.faults.iter().map(|(name, fault)| format!(" {name}:{}:{}", fault.kind, fault.exits));
        format!("{} {}{}", report.state, report.message, String::from_iter(faults)).trim().to_owned()
    }

    #[test]
    fn a_pod_says_why_it_waits_and_only_a_sure_end_ends_its_claim() {
        let worker = json!({ "name": "worker", "state": { "running": {} } });
        let with =
            |other: Value| json!({ "status": { "phase": "Running", "containerStatuses": [worker, other] } });
        let end = |reason: &str| json!({ "terminated": { "exitCode": 137, "reason": reason } });
        let pulling = json!({ "waiting": { "reason": "ErrImagePull", "message": "not found" } });
        let crashed = with(json!({ "name": "db", "state": end("Error") }));
        let mut deleted = crashed.clone();
        deleted["metadata"]["deletionTimestamp"] = "2027-01-08T00:00:00Z".into();
        let unplaced =
            json!([{ "type": "PodScheduled", "status": "False", "message": "Insufficient memory" }]);
        for (pod, expected) in [
            (json!({}), "live"),
            (json!({ "status": { "phase": "Unknown" } }), "live"),
            (
                json!({ "status": { "conditions": unplaced } }),
                "live no machine can take its pod: Insufficient memory",
            ),
            (
                json!({ "status": { "initContainerStatuses": [{ "state": pulling }] } }),
                "live the worker's container cannot start: ErrImagePull: not found",
            ),
            (with(json!({ "name": "s", "state": pulling })), "live  s:unavailable:0"),
            (crashed, "live  db:exited:1"),
            (deleted, "live"),
            (with(json!({ "name": "db", "state": end("ContainerStatusUnknown") })), "live"),
            (
                with(
                    json!({ "name": "s", "restartCount": 1, "state": { "running": {} }, "lastState": end("OOMKilled") }),
                ),
                "live  s:outOfMemory:1",
            ),
            (
                json!({ "status": { "phase": "Failed", "reason": "Evicted" } }),
                "ended its pod has ended: Evicted",
            ),
            (
                json!({ "status": { "containerStatuses": [{ "name": "worker", "lastState": end("Error") }] } }),
                "ended its worker has ended with the exit code 137 (Error)",
            ),
        ] {
            assert_eq!(summary(&pod), expected, "{pod}");
        }
    }

    #[test]
    fn a_long_output_loses_whole_lines() {
        let end =
            json!({ "exitCode": 1, "reason": "Error", "message": format!("{}\nlast", "é".repeat(900)) });
        assert_eq!(describe_end(&end), "has ended with the exit code 1 (Error): last");
    }
}
