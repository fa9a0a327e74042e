//! Status, health and metrics of this node.

use std::sync::Arc;

use bytes::Bytes;
use orc_api::{
    ActivityQuery, ComponentCoordinatorStatus, NodeInfo, NodeRole, StateManagerStatus, StatusComponents,
    StatusWithAccess, SystemStatus, TaskSchedulerStatus, WorkflowManagerStatus, codes,
};
use orc_services::{health::integrations, settings::switched_off};

use crate::{
    Gateway, Phase,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    metrics::{Readings, activity::Window},
};

const TEXT: &str = "text/plain; charset=utf-8";
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

/// `GET /healthz`: succeeds as long as the process is alive.
pub async fn healthz(_: Arc<Gateway>, _: Call) -> Answered {
    Ok(Reply::bytes(TEXT, Bytes::from_static(b"ok\n")))
}

/// `GET /readyz`: succeeds if the node votes, can call a leader, has applied nearly all committed log entries, and
/// can write to its disk.
pub async fn readyz(gateway: Arc<Gateway>, call: Call) -> Answered {
    let refuse = |code, reason: String| {
        let is_hidden = gateway.enforces() && call.caller.is_anonymous();
        let detail = if is_hidden { "this node is not ready; send a token to see why" } else { &reason };
        Err(Refusal::new(code, detail).retry_after(std::time::Duration::from_secs(1)))
    };
    if let Some(reason) = gateway.not_ready_reason() {
        let code = if gateway.phase() >= Phase::Draining { codes::SHUTTING_DOWN } else { codes::NO_LEADER };
        return refuse(code, reason);
    }
    // An unready node keeps an orchestrator from stopping a further one while the cluster lacks a voter.
    if let Some(voter) = gateway.cluster.replica().predecessor() {
        let remedy = format!("if the data of {voter} is lost, run `orc cluster remove {voter}`");
        return refuse(
            codes::NOT_READY,
            format!("this node has the address of {voter}, and no vote: {remedy}"),
        );
    }
    if !gateway.cluster.replica().has_full_vote() {
        return refuse(codes::NOT_READY, "this node has no vote yet".to_owned());
    }
    let progress = gateway.cluster.replica().progress().await;
    let reasons = gateway.health().readiness_failures(&progress);
    match reasons.is_empty() {
        true => Ok(Reply::bytes(TEXT, Bytes::from_static(b"ready\n"))),
        false => refuse(codes::NOT_READY, reasons.join("; ")),
    }
}

/// `GET /metrics`
pub async fn metrics(gateway: Arc<Gateway>, _: Call) -> Answered {
    if !gateway.cluster.config().switches.monitoring {
        let refusal = Refusal::not_found("monitoring is off (enableMonitoring)");
        return Err(refusal.hint("switch it on: orc cluster config --set enableMonitoring=true"));
    }
    let actors = gateway.actors.get();
    let readings = Readings {
        work: gateway.work(),
        message_queues: actors.map(|actors| actors.coordinator.message_queues()).unwrap_or_default(),
        room: gateway.room(),
        memory: gateway.memory(),
        health: gateway.health(),
        jobs: actors.map(|actors| actors.jobs.health()).unwrap_or_default(),
        artifact_disk_bytes: gateway.artifacts.disk_bytes(),
    };
    let text = gateway.metrics.render(&gateway.cluster, readings).await;
    Ok(Reply::bytes(PROMETHEUS, Bytes::from(text)))
}

/// `GET /activity`
pub async fn activity(gateway: Arc<Gateway>, call: Call) -> Answered {
    let window = match call.query::<ActivityQuery>()?.window.as_deref() {
        None | Some("1h") => Window::HOUR,
        Some("24h") => Window::DAY,
        Some(other) => {
            return Err(Refusal::bad_request(format!(
                "in the query: `window` must be 1h or 24h, not `{other}`"
            )));
        }
    };
    let activity = gateway.metrics.activity_in(window, &gateway.cluster).await?;
    Ok(Reply::json(&activity))
}

/// `GET /info`
pub async fn info(gateway: Arc<Gateway>, _: Call) -> Answered {
    let mut info = NodeInfo::default();
    info.api = "/api/v1".to_owned();
    info.cluster_id = gateway.cluster.replica().cluster().to_string();
    info.name = "orc".to_owned();
    info.node = gateway.cluster.node().to_string();
    info.version = env!("CARGO_PKG_VERSION").to_owned();
    Ok(Reply::json(&info))
}

/// `GET /status`: the same data as `getStatus()` in the JavaScript orchestrator API.
pub async fn status(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.await_consistency(&call).await?;
    let census = gateway.cluster.census().await?;
    let number = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
    let counts = census.counts;
    let (cluster, mut up) = (gateway.cluster_status().await, gateway.cluster.members());
    up.retain(|id| {
        cluster.status.nodes.iter().any(|node| node.role != NodeRole::Down && node.id == id.to_string())
    });
    let cluster = serde_json::to_value(cluster).unwrap_or_default();
    let report = gateway.health();
    let waiting = gateway.work().map_or(0, |work| work.messages_waiting);
    let status = SystemStatus {
        initialized: gateway.phase() >= Phase::Ready,
        healthy: report.is_healthy() && gateway.not_ready_reason().is_none(),
        uptime: u64::try_from(gateway.started.elapsed().as_millis()).unwrap_or(u64::MAX),
        components: StatusComponents {
            workflow_manager: WorkflowManagerStatus {
                active_workflows: number(counts.runs_active - counts.runs_waiting),
                queued_workflows: number(counts.runs_queued),
                waiting_workflows: number(counts.runs_waiting),
            },
            task_scheduler: TaskSchedulerStatus {
                running_tasks: number(counts.tasks_running),
                queued_tasks: number(counts.tasks_queued),
                dead_tasks: number(counts.tasks_dead),
                dead_tasks_overflowed: census.dead_overflowed,
                paused_actions: census.paused_actions.iter().map(ToString::to_string).collect(),
                deadlocks: census.stuck.iter().map(ToString::to_string).collect(),
            },
            component_coordinator: ComponentCoordinatorStatus {
                connected_components: number(counts.components_connected),
                registered_components: number(counts.components),
                free_slots: census.slots_free,
                messages_waiting: number(waiting),
            },
            state_manager: StateManagerStatus {
                keys: number(counts.keys),
                last_event: gateway.cluster.last_seq(),
                rev: gateway.cluster.applied(),
            },
        },
        health: report.show(),
        disabled: switched_off(&gateway.cluster.config()),
        cluster,
    };
    let mut whole = StatusWithAccess::new(status, gateway.cluster.access_mode().name().into());
    whole.integrations = integrations::of_cluster(&gateway.cluster, &gateway.metrics.integrations, up).await;
    Ok(Reply::json(&whole))
}

impl Gateway {
    /// The reason why callers should use another node. `None` if this node is ready.
    pub fn not_ready_reason(&self) -> Option<String> {
        match self.phase() {
            Phase::Starting => Some("this node is still starting".to_owned()),
            Phase::Draining | Phase::Closed => Some("this node is shutting down".to_owned()),
            Phase::Ready => self.cluster.replica().ready().err().map(|reason| reason.to_string()),
        }
    }
}
