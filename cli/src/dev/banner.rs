//! The output of `orc dev`. The process id and addresses of each node go to stdout, and everything else goes
//! to stderr.

use std::{io::Write, process::ExitStatus, time::Duration};

use orc_client::{
    contexts::Contexts,
    wire::{ClusterStatus, paths},
};

use super::{
    Credentials, DevOptions,
    plan::{NodePlan, Plan},
};
use crate::output::note;

/// Prints the node's process id and addresses on one machine-readable line.
pub(super) fn node_started(node: &NodePlan, pid: u32) {
    let line = format!("node-{} pid {pid} {} peer {}", node.number, node.http_url(), node.peer_address());
    // If stdout is closed, the cluster keeps running without output.
    writeln!(std::io::stdout().lock(), "{line}").ok();
}

pub(super) fn node_ended(node: &NodePlan, ended: ExitStatus, pause: Duration) {
    note(&format!(" node-{} ended ({ended}), starts again in {:.0} s", node.number, pause.as_secs_f64()));
}

pub(super) fn node_excluded(node: &NodePlan) {
    let log = node.log_file.display();
    note(&format!(" node-{} is refused by the cluster and stays down; {log} says why", node.number));
}

/// Shows the cluster's addresses. `status` is `None` if the cluster did not form in time.
pub(super) fn show(
    plan: &Plan,
    options: &DevOptions,
    status: Option<&ClusterStatus>,
    credentials: Option<&Credentials>,
) {
    let leader = match status {
        Some(status) => format!("{} leader (term {})", status.leader.as_deref().unwrap_or("no"), status.term),
        None => "no leader yet".to_owned(),
    };
    let retention = if plan.is_persistent() { "kept; --ephemeral to drop" } else { "dropped at the end" };
    note(&format!(
        " orc {} · dev · {leader} · data {} ({retention})",
        env!("CARGO_PKG_VERSION"),
        plan.folder.display()
    ));
    plan.notes.iter().for_each(|text| note(&format!("   Note       {text}")));
    // Plain HTTP works on this machine in every access mode, and browsers do not know the cluster's authority.
    if let Some(node) = plan.nodes.first() {
        note(&format!("   Dashboard  {}{}", node.http_url(), paths::UI));
    }
    let addresses = plan.urls(credentials.is_some());
    let urls: Vec<String> = addresses.iter().map(|address| format!("{address}/api/v1")).collect();
    note(&format!("   API        {}", urls.join("  ")));
    let first = addresses.first().cloned().unwrap_or_default();
    note(&format!("   Metrics    {first}/metrics      Logs {}", plan.folder.join("node-*.log").display()));
    if options.worker_slots == 0 {
        note("   Worker     none: start one with `orc worker`");
    } else {
        note(&format!(
            "   Worker     built-in, {} slots: {}",
            options.worker_slots,
            orc_executors::BUILTIN.join(", ")
        ));
    }
    if let Some(Credentials { ca, admin_token, .. }) = credentials {
        note("   Access     use the administrator's token in another shell:");
        note(&format!("     export ORC_ADDR={}", addresses.join(",")));
        for (name, path) in [("ORC_TOKEN_FILE", admin_token), ("ORC_CA", ca)] {
            note(&format!("     export {name}='{}'", path.to_string_lossy().replace('\'', r"'\''")));
        }
    }
    let context = Contexts::active(&[]).ok().flatten();
    if let Some((name, _)) = &context {
        note(&format!("   Note       commands without an address use the context {name}"));
    }
    let addr = match plan.nodes.first().filter(|_| credentials.is_none()) {
        Some(node) if node.http_port != 7420 || context.is_some() => format!(" --addr {first}"),
        Some(_) | None => String::new(),
    };
    let example = "orc init && orc run .orc/ci.yaml --watch";
    note(&format!(" Try: orc status -w{addr}   ·   {example}{addr}   ·   Ctrl-C ends it"));
}
