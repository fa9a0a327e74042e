//! Turns the status of a pod into a report about its claim.
//!
//! `ended` lets the next deployment begin, so it needs the kubelet's word that neither the worker nor a script runs. A
//! missing pod or the phase `Failed` is no such word, because the control plane causes both for a machine that is cut
//! off. Every other end is reported as `vanished`, which also ends a claim whose worker has not connected.
//!
//! Each new message is a write to the cluster, so messages have no times and no counts.

#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use orc_client::wire::pools::{ClaimReport, ClaimState, ContainerFault, FaultKind};
use orc_internal::pod::PULLER_PREFIX;
use serde_json::Value;

use super::pod::{REVISION_ANNOTATION, SCRIPT_PREFIX, SERVICE_PREFIX, WORKER_CONTAINER};

/// With any other reason, the kubelet has lost sight of a container, and has not seen it end.
const SEEN_ENDS: [&str; 5] = ["Completed", "Error", "OOMKilled", "StartError", "ContainerCannotRun"];
/// What the container runtimes say about an image that is missing or denied. No name of an image has a space.
const FINAL_PULL_WORDS: [&str; 12] = [
    ": not found",
    "code = NotFound",
    "404 Not Found",
    "manifest unknown",
    "name unknown",
    "no match for platform",
    "access denied",
    " denied: ",
    " unauthorized: ",
    "401 Unauthorized",
    "403 Forbidden",
    "no basic auth credentials",
];
/// How long a worker may run without connecting.
const CONNECT_WITHIN: Duration = Duration::from_mins(3);
/// How long after its grace period a deleted pod may still be listed. That of a dead machine stays for ever.
const REMOVAL_WITHIN: Duration = Duration::from_mins(1);
/// How much of the end of a container's output a report has.
const OUTPUT_BYTES_MAX: usize = 800;

/// What earlier lists have shown of one pod.
#[derive(Default)]
pub(super) struct History {
    last: Option<ClaimReport>,
    stop_cause: Option<String>,
    eviction: Option<String>,
    started_since: Option<Instant>,
    worker_runs_since: Option<Instant>,
    deleted_since: Option<Instant>,
}

impl History {
    pub(super) fn report(&mut self, pod: &Value, has_worker: bool, now: Instant) -> ClaimReport {
        let cause = stop_cause(pod).or(self.passed_deadline(pod, now)).or(self.eviction.clone());
        self.stop_cause = cause.clone().or(self.stop_cause.take());
        let is_abandoned = is_deleted(pod) && (!has_worker || self.is_overdue(pod, now));
        let report = match self.end(pod, is_abandoned) {
            Some(end) => end,
            // The worker gives its attempts up before the pod ends, and their errors quote this message.
            None if has_worker => {
                let cause = cause.or_else(|| is_deleted(pod).then(|| "it was deleted".to_owned()));
                let message = cause.map(|cause| format!("{} is stopping: {cause}", subject(pod)));
                self.live(pod, message.unwrap_or_default())
            }
            None => self.before_connection(pod, now),
        };
        self.last.insert(report).clone()
    }

    pub(super) fn note_eviction(&mut self, event: &Value) {
        self.eviction = Some(describe_cause(event));
    }

    pub(super) fn report_missing(&self) -> ClaimReport {
        self.last.clone().filter(|last| last.state != ClaimState::Live).unwrap_or_else(|| {
            let cause = self.stop_cause.as_ref().or(self.eviction.as_ref());
            let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
            ClaimReport::new(ClaimState::Vanished, format!("its pod was deleted{cause}"))
        })
    }

    /// The kubelet names this cause only when all containers have ended.
    fn passed_deadline(&mut self, pod: &Value, now: Instant) -> Option<String> {
        pod["status"]["startTime"].as_str()?;
        let age = now - *self.started_since.get_or_insert(now);
        let seconds =
            pod["spec"]["activeDeadlineSeconds"].as_u64().filter(|limit| age.as_secs() >= *limit)?;
        Some(format!("it has run for its `activeDeadlineSeconds` of {seconds}"))
    }

    /// Uses only the bridge's clock, which may differ from that of the API server.
    fn is_overdue(&mut self, deleted: &Value, now: Instant) -> bool {
        let grace =
            Duration::from_secs(deleted["metadata"]["deletionGracePeriodSeconds"].as_u64().unwrap_or(0));
        now - *self.deleted_since.get_or_insert(now) >= grace.saturating_add(REMOVAL_WITHIN)
    }

    fn end(&self, pod: &Value, is_abandoned: bool) -> Option<ClaimReport> {
        let (status, worker) = (&pod["status"], container(pod, WORKER_CONTAINER));
        // A worker that the kubelet starts again exits at once with 0, so a failure is the end that matters.
        let is_failure = |end: &&Value| end["exitCode"] != 0;
        let of_worker = ends(worker).find(is_failure).or_else(|| ends(worker).next());
        let of_init =
            list(&status["initContainerStatuses"]).filter(|_| !is_running(worker)).find_map(|init| {
                let end = ends(init).next().filter(is_failure)?;
                Some(format!("its init container {} {}", text(&init["name"]), describe_end(end)))
            });
        let end = of_worker.map(|end| format!("its worker {}", describe_end(end))).or(of_init);
        let is_over = matches!(text(&status["phase"]), "Failed" | "Succeeded") || is_abandoned;
        if end.is_none() && !is_over {
            return None;
        }
        let stop = match &self.stop_cause {
            Some(cause) => Some(format!("{} was stopped: {cause}", subject(pod))),
            None if is_deleted(pod) => Some(format!("{} was deleted", subject(pod))),
            None => end.is_none().then(|| format!("{} has ended", subject(pod))),
        };
        let parts = stop.into_iter().chain(end);
        let mut scripts = list(&pod["spec"]["containers"])
            .map(|spec| text(&spec["name"]))
            .filter(|name| name.starts_with(SCRIPT_PREFIX));
        let is_sure =
            of_worker.is_some() && is_stopped(worker) && scripts.all(|name| is_stopped(container(pod, name)));
        let state = if is_sure { ClaimState::Ended } else { ClaimState::Vanished };
        Some(ClaimReport::new(state, Vec::from_iter(parts).join("; ")))
    }

    fn before_connection(&mut self, pod: &Value, now: Instant) -> ClaimReport {
        let (status, worker, subject) = (&pod["status"], container(pod, WORKER_CONTAINER), subject(pod));
        let [name, namespace] = ["name", "namespace"].map(|field| text(&pod["metadata"][field]));
        let mut own = list(&status["initContainerStatuses"]).chain([worker]);
        let message = if is_running(worker) {
            if now - *self.worker_runs_since.get_or_insert(now) >= CONNECT_WITHIN {
                let advice = "Check that the pods can reach the bridge's --addr";
                let message =
                    format!("{subject} has run for {CONNECT_WITHIN:?} without connecting. {advice}");
                return ClaimReport::new(ClaimState::Vanished, message);
            }
            format!("{subject} runs but has not connected. See `kubectl logs -n {namespace} {name}`")
        } else if let Some(unplaced) = condition(status, "PodScheduled", "False") {
            format!("no machine can take {subject}: {}", text(&unplaced["message"]))
        } else if pod["spec"]["nodeName"].is_null() {
            format!("{subject} waits for a machine")
        } else if let Some((_, cause)) = own.find_map(obstacle) {
            format!("{subject} cannot start its worker: {cause}")
        } else {
            // Only the pod's events tell these apart.
            format!(
                "{subject} waits for its volumes, its network or an image. See `kubectl describe pod -n {namespace} {name}`"
            )
        };
        self.live(pod, message)
    }

    fn live(&self, pod: &Value, message: String) -> ClaimReport {
        let mut report = ClaimReport::new(ClaimState::Live, message);
        // A container that ends with its pod has no fault of its own.
        if is_deleted(pod) || condition(&pod["status"], "DisruptionTarget", "True").is_some() {
            return report;
        }
        for spec in list(&pod["spec"]["containers"]) {
            let name = text(&spec["name"]);
            if [SCRIPT_PREFIX, SERVICE_PREFIX, PULLER_PREFIX].iter().any(|prefix| name.starts_with(prefix)) {
                let earlier = self.last.as_ref().and_then(|last| last.faults.get(name));
                let fault = comparison(pod, name).or_else(|| fault_of(spec, container(pod, name), earlier));
                report.faults.extend(fault.map(|fault| (name.to_owned(), fault)));
            }
        }
        report
    }
}

/// A pod keeps the settings with which it was made. If they have changed, it must not wait for their repair.
pub(super) fn end_if_outdated(report: &mut ClaimReport, pod: &Value, has_worker: bool, revision: &str) {
    let made_with = pod["metadata"]["annotations"][REVISION_ANNOTATION].as_str();
    if report.state != ClaimState::Live || made_with.is_none_or(|made_with| made_with == revision) {
        return;
    }
    let message = format!("{} has an earlier image or template of the pool", subject(pod));
    if !has_worker {
        *report = ClaimReport::new(ClaimState::Vanished, message);
        return;
    }
    for fault in report.faults.values_mut().filter(|fault| fault.kind == FaultKind::Blocked) {
        let message = format!("{message}: {}", fault.message);
        *fault = ContainerFault::new(FaultKind::Lost, message, fault.exits.saturating_add(1));
    }
}

fn fault_of(spec: &Value, container: &Value, earlier: Option<&ContainerFault>) -> Option<ContainerFault> {
    // No pool can repair this, so the service counts as ended.
    if text(&container["state"]["waiting"]["message"]).contains("no command specified") {
        return Some(ContainerFault::new(FaultKind::Exited, "its image has no command, so set `command`", 1));
    }
    let end = ends(container).next();
    let exits = restart_count(container).saturating_add(u32::from(end.is_some() && !is_running(container)));
    if let Some((kind, cause)) = obstacle(container) {
        // Before Kubernetes 1.32, the pause between two pulls does not repeat the error.
        let is_pause = cause.starts_with("Back-off pulling");
        let is_of_pull = |fault: &&ContainerFault| fault.kind == FaultKind::Unavailable || fault.kind == kind;
        let earlier = earlier.filter(is_of_pull).filter(|earlier| is_pause && earlier.exits == exits);
        return Some(earlier.cloned().unwrap_or_else(|| ContainerFault::new(kind, cause, exits)));
    }
    let end = end?;
    let (kind, note) = match text(&end["reason"]) {
        "OOMKilled" if spec["resources"]["limits"]["memory"].is_null() => {
            (FaultKind::Lost, "it has no memory limit, so its machine lacked memory, and ")
        }
        "OOMKilled" => (FaultKind::OutOfMemory, ""),
        reason if !SEEN_ENDS.contains(&reason) => (FaultKind::Lost, ""),
        _ if is_running(container) => (FaultKind::Restarted, ""),
        _ => (FaultKind::Exited, ""),
    };
    Some(ContainerFault::new(kind, format!("{note}it {}", describe_end(end)), exits))
}

/// The result of a puller's restart. It ignores the last end, which a kubelet can forget at once.
fn comparison(pod: &Value, name: &str) -> Option<ContainerFault> {
    let (other, puller) = (container(pod, name.strip_prefix(PULLER_PREFIX)?), container(pod, name));
    let exits = Some(restart_count(puller)).filter(|count| *count > 0 && is_running(puller))?;
    match [other, puller].map(|container| text(&container["imageID"])) {
        ["", _] | [_, ""] => None,
        [used, pulled] if used == pulled => Some(ContainerFault::new(FaultKind::ImageUnchanged, "", exits)),
        [used, pulled] => {
            Some(ContainerFault::new(FaultKind::ImageChanged, format!("from {used} to {pulled}"), exits))
        }
    }
}

fn restart_count(container: &Value) -> u32 {
    container["restartCount"].as_u64().and_then(|count| u32::try_from(count).ok()).unwrap_or(0)
}

/// Why the kubelet cannot start a container.
fn obstacle(container: &Value) -> Option<(FaultKind, String)> {
    let waiting = &container["state"]["waiting"];
    let (reason, message) = (text(&waiting["reason"]), text(&waiting["message"]));
    let kind = match reason {
        "InvalidImageName" | "ErrImageNeverPull" | "SignatureValidationFailed" => FaultKind::Unavailable,
        "CreateContainerConfigError" | "CreateContainerError" => FaultKind::Blocked,
        "ErrImagePull" | "ImagePullBackOff" | "RegistryUnavailable" | "ImageInspectError" => {
            // The first two reasons alternate, with the same cause.
            let cause = message.split_once("ErrImagePull: ").map_or(message, |(_, cause)| cause);
            let is_final = FINAL_PULL_WORDS.iter().any(|words| cause.contains(words));
            let kind = if is_final { FaultKind::Unavailable } else { FaultKind::PullFailing };
            return Some((kind, cause.to_owned()));
        }
        _ => return None,
    };
    // Each try has a new id.
    let is_id = |word: &str| word.len() == 64 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let words = Vec::from_iter(message.split(' ').filter(|word| !is_id(word.trim_matches('"'))));
    Some((kind, format!("{reason}: {}", words.join(" "))))
}

/// Such as an eviction, a preemption or a deadline.
fn stop_cause(pod: &Value) -> Option<String> {
    let status = &pod["status"];
    let mut sources = [status].into_iter().chain(condition(status, "DisruptionTarget", "True"));
    sources.find(|source| !text(&source["reason"]).is_empty()).map(describe_cause)
}

fn describe_cause(source: &Value) -> String {
    format!("{} ({})", text(&source["message"]).trim(), text(&source["reason"])).trim_start().to_owned()
}

fn subject(pod: &Value) -> String {
    let machine = pod["spec"]["nodeName"].as_str().map(|machine| format!(" on {machine}"));
    format!("its pod {}{}", text(&pod["metadata"]["name"]), machine.unwrap_or_default())
}

fn is_deleted(pod: &Value) -> bool {
    !pod["metadata"]["deletionTimestamp"].is_null()
}

/// The status of a container, or null.
fn container<'a>(pod: &'a Value, name: &str) -> &'a Value {
    list(&pod["status"]["containerStatuses"])
        .find(|container| container["name"] == name)
        .unwrap_or(&Value::Null)
}

fn is_running(container: &Value) -> bool {
    container["state"]["running"].is_object()
}

/// Whether the kubelet has seen the container end, or has not started it.
fn is_stopped(container: &Value) -> bool {
    container.is_object()
        && !is_running(container)
        && ends(container).all(|end| SEEN_ENDS.contains(&text(&end["reason"])))
}

/// The latest end comes first.
fn ends(container: &Value) -> impl Iterator<Item = &Value> {
    [&container["state"]["terminated"], &container["lastState"]["terminated"]]
        .into_iter()
        .filter(|end| end.is_object())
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

fn condition<'a>(status: &'a Value, kind: &str, value: &str) -> Option<&'a Value> {
    list(&status["conditions"]).find(|condition| condition["type"] == kind && condition["status"] == value)
}

fn list(value: &Value) -> std::slice::Iter<'_, Value> {
    value.as_array().map_or(&[][..], Vec::as_slice).iter()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Reports the pod twice, with and without a worker. A changing report would be a write to the cluster for each list.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn fuzz_pod(pod: &Value) {
    for has_worker in [false, true] {
        let (mut history, now) = (History::default(), Instant::now());
        let mut report = history.report(pod, has_worker, now);
        assert_eq!(history.report(pod, has_worker, now), report);
        end_if_outdated(&mut report, pod, has_worker, "1");
        history.report(pod, has_worker, now + CONNECT_WITHIN + REMOVAL_WITHIN);
        assert_ne!(history.report_missing().state, ClaimState::Live);
    }
}
