//! `orc status`: a short overview of the system.

use clap::Args;
use orc_client::{
    Client,
    wire::{
        AccessMode, ClusterReport, HealthCheck, HealthState, IntegrationStatus, NodeRole, StatusWithAccess,
        SystemStatus,
    },
};

use crate::{
    Failure, Global, Out, access,
    args::values,
    cluster,
    connect::{client, with_timeout},
    output::{
        style,
        watch::{Frame, watch},
    },
};

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  orc status\n  orc status -w")]
pub struct StatusArgs {
    /// Keeps updating the output
    #[arg(short, long)]
    watch: bool,
}

pub(super) async fn run(global: &Global, out: &Out, args: StatusArgs) -> Result<(), Failure> {
    let client = client(global)?;
    if args.watch {
        return with_timeout(global, watch(out, || frame(client.clone()))).await;
    }
    with_timeout(global, async {
        let whole = client.status_with_access().await?;
        out.item(&whole, health(&whole.status), || text_with_access(&whole))
    })
    .await
}

async fn frame(client: Client) -> Result<Frame, Failure> {
    let whole = client.status_with_access().await?;
    let json = serde_json::to_value(&whole).map_err(Failure::serialization)?;
    let (full, status) = (text_with_access(&whole), whole.status);
    let (runs, tasks) = (&status.components.workflow_manager, &status.components.task_scheduler);
    let state = match condition(&status, &whole.integrations) {
        Condition::Degraded(why) => format!("degraded: {why}"),
        Condition::Ok | Condition::Error => health(&status).to_owned(),
    };
    let line = format!(
        "{state} · runs {} active {} queued{} · tasks {} running {} queued · components {}",
        runs.active_workflows,
        runs.queued_workflows,
        if runs.waiting_workflows > 0 {
            format!(" {} waiting", runs.waiting_workflows)
        } else {
            String::new()
        },
        tasks.running_tasks,
        tasks.queued_tasks,
        status.components.component_coordinator.connected_components
    );
    Ok(Frame { full, line, json })
}

fn health(status: &SystemStatus) -> &'static str {
    if status.healthy { "healthy" } else { "unhealthy" }
}

/// The overall condition of the system.
#[derive(Debug, PartialEq, Eq)]
enum Condition {
    Ok,
    /// The system works, but a node or an integration does not.
    Degraded(String),
    Error,
}

/// The name of the health check that reports unresponsive nodes. The cluster can keep working when this check
/// fails.
const NODES: &str = "nodes";
/// The health check that reports the same failure as the integration of this name.
const POSTGRES: &str = "postgres";

fn condition(status: &SystemStatus, integrations: &[IntegrationStatus]) -> Condition {
    let failing: Vec<&str> =
        integrations.iter().filter(|one| one.error.is_some()).map(|one| one.name.as_str()).collect();
    let failed: Vec<_> = status.health.checks.iter().filter(|one| one.status != HealthState::Ok).collect();
    let is_serious = failed.iter().any(|check| check.name != NODES && check.name != POSTGRES)
        || (failed.is_empty() && !status.healthy);
    let nodes = cluster_of(status).map_or_else(Vec::new, |cluster| cluster.status.nodes);
    let down: Vec<&str> =
        nodes.iter().filter(|node| node.role == NodeRole::Down).map(|node| node.id.as_str()).collect();
    match (is_serious, down.as_slice(), failed.first()) {
        (true, ..) => Condition::Error,
        (false, [], _) if failing.len() == 1 => Condition::Degraded(format!("{} fails", failing[0])),
        (false, [], _) if failing.len() > 1 => {
            Condition::Degraded(format!("{} integrations fail", failing.len()))
        }
        (false, [], None) => Condition::Ok,
        (false, [], Some(check)) => Condition::Degraded(check.message.clone()),
        (false, [one], _) => Condition::Degraded(format!("{one} is down")),
        (false, many, _) => Condition::Degraded(format!("{} are down", many.join(", "))),
    }
}

fn cluster_of(status: &SystemStatus) -> Option<ClusterReport> {
    serde_json::from_value(status.cluster.clone()).ok()
}

fn text_with_access(whole: &StatusWithAccess) -> String {
    let text = text(&whole.status, &whole.integrations);
    let Some(mode) = &whole.access else { return text };
    let advice = if *mode == AccessMode::On { "" } else { " (orc --local DIR access on)" };
    format!("{text}\n{}{advice}", access::headline(mode))
}

fn text(status: &SystemStatus, integrations: &[IntegrationStatus]) -> String {
    let parts = &status.components;
    let condition = condition(status, integrations);
    let word = match &condition {
        Condition::Ok => style::status("ok"),
        Condition::Degraded(why) => format!("{}: {why}", style::status("degraded")),
        Condition::Error => style::status("error"),
    };
    let mut lines = vec![format!(
        "System      {word}, up {}",
        values::rough(std::time::Duration::from_millis(status.uptime))
    )];
    let has_other_line = |check: &HealthCheck| {
        (check.name == NODES && condition != Condition::Error) || is_failing(integrations, &check.name)
    };
    let unhealthy = status.health.checks.iter().filter(|check| check.status != HealthState::Ok);
    lines.extend(
        unhealthy
            .filter(|check| !has_other_line(check))
            .map(|check| format!("Unhealthy   {}: {}", check.name, check.message)),
    );
    lines.extend([
        format!(
            "Runs        {} active, {} queued, {} waiting",
            parts.workflow_manager.active_workflows,
            parts.workflow_manager.queued_workflows,
            parts.workflow_manager.waiting_workflows
        ),
        format!(
            "Tasks       {} running, {} queued, {} dead",
            parts.task_scheduler.running_tasks,
            parts.task_scheduler.queued_tasks,
            parts.task_scheduler.dead_tasks
        ),
        format!(
            "Components  {} connected of {}, {} slots free",
            parts.component_coordinator.connected_components,
            parts.component_coordinator.registered_components,
            parts.component_coordinator.free_slots
        ),
        format!(
            "State       {}, event {}, rev {}",
            values::counted(parts.state_manager.keys, "key", "keys"),
            parts.state_manager.last_event,
            parts.state_manager.rev
        ),
    ]);
    let paused = &parts.task_scheduler.paused_actions;
    if !paused.is_empty() {
        lines.push(format!("Paused      {}", paused.join(", ")));
    }
    lines.extend(parts.task_scheduler.deadlocks.iter().map(|work| format!("Deadlock    {work}")));
    if let Some(cluster) = cluster_of(status) {
        lines.push(cluster::headline(&cluster));
    }
    lines.extend(integration_lines(integrations));
    lines.join("\n")
}

/// A health check with the name of a failing integration reports the same failure.
pub(crate) fn is_failing(integrations: &[IntegrationStatus], name: &str) -> bool {
    integrations.iter().any(|one| one.name == name && one.error.is_some())
}

/// The working integrations share one line.
fn integration_lines(integrations: &[IntegrationStatus]) -> Vec<String> {
    let (mut lines, mut working) = (Vec::new(), Vec::new());
    let glyph = |status: &str| style::status_style(status).glyph();
    for IntegrationStatus { name, error, .. } in integrations {
        match error {
            Some(error) => lines.push(format!("Integration {} {name}: {error}", glyph("error"))),
            None => working.push(name.as_str()),
        }
    }
    if !working.is_empty() {
        lines.push(format!("Integration {} {}", glyph("ok"), working.join(", ")));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn status(down: &[&str], failed: &[&str]) -> SystemStatus {
        let role = |id: &str| if down.contains(&id) { "down" } else { "follower" };
        let nodes: Vec<Value> =
            ["node-1", "node-2", "node-3"].iter().map(|id| json!({"id": id, "role": role(id)})).collect();
        let check = |name: &&str| json!({"name": name, "status": "unhealthy", "limit": 0, "unit": "x", "message": "m"});
        let checks: Vec<Value> = failed.iter().map(check).collect();
        let document = json!({
            "healthy": failed.is_empty(), "uptime": 60_000,
            "health": {"healthy": failed.is_empty(), "checks": checks},
            "cluster": {"term": 1, "leader": "node-1", "nodes": nodes},
        });
        serde_json::from_value(document).expect("a status")
    }

    fn first_line(down: &[&str], failed: &[&str]) -> String {
        let text = text(&status(down, failed), &[]);
        anstream::adapter::strip_str(text.lines().next().unwrap_or_default()).to_string()
    }

    #[test]
    fn a_failing_integration_degrades_the_system_on_the_leader_and_on_followers() {
        let integrations = [("otlp", None), ("postgres", Some("refused")), ("s3", None)]
            .map(|(name, error)| IntegrationStatus::new(name.to_owned(), error.map(str::to_owned)));
        for status in [status(&[], &["postgres"]), status(&[], &[])] {
            let text = anstream::adapter::strip_str(&text(&status, &integrations)).to_string();
            assert!(text.starts_with("System      ▲ degraded: postgres fails, up 1m\nRuns"), "{text}");
            assert!(text.ends_with("Integration ✕ postgres: refused\nIntegration ✓ otlp, s3"), "{text}");
        }
    }

    #[test]
    fn a_single_dead_node_is_reported_as_degraded() {
        assert_eq!(first_line(&[], &[]), "System      ✓ ok, up 1m");
        assert_eq!(first_line(&["node-3"], &[]), "System      ▲ degraded: node-3 is down, up 1m");
        assert_eq!(first_line(&["node-3"], &["nodes"]), "System      ▲ degraded: node-3 is down, up 1m");
        assert_eq!(first_line(&["node-3"], &["nodes", "diskSpace"]), "System      ✕ error, up 1m");
    }
}
