//! The output of `orc dev`. The process id and addresses of each node go to stdout, and everything else goes
//! to stderr.

use std::{io::Write, process::ExitStatus, time::Duration};

use orc_client::wire::ClusterStatus;

use super::{
    DevOptions,
    plan::{Place, Plan},
};

/// Prints a line in a format that programs can read.
pub(super) fn node_started(place: &Place, pid: u32) {
    let line = format!("node-{} pid {pid} {} peer {}", place.number, place.http_url(), place.peer_address());
    // If stdout is closed, the cluster keeps running without output.
    writeln!(std::io::stdout().lock(), "{line}").ok();
}

pub(super) fn node_ended(place: &Place, ended: ExitStatus, pause: Duration) {
    say(&format!(" node-{} ended ({ended}), starts again in {:.0} s", place.number, pause.as_secs_f64()));
}

/// Shows the cluster's addresses. `status` is `None` if the cluster did not form in time.
pub(super) fn show(plan: &Plan, options: &DevOptions, status: Option<&ClusterStatus>) {
    let leader = match status {
        Some(status) => format!("{} leader (term {})", status.leader.as_deref().unwrap_or("no"), status.term),
        None => "no leader yet".to_owned(),
    };
    let kept = if plan.is_kept() { "kept; --ephemeral to drop" } else { "dropped at the end" };
    say(&format!(
        " orc {} · dev · {leader} · data {} ({kept})",
        env!("CARGO_PKG_VERSION"),
        plan.folder.display()
    ));
    plan.notes.iter().for_each(|note| say(&format!("   Note       {note}")));
    let urls: Vec<String> = plan.places.iter().map(|place| format!("{}/api/v1", place.http_url())).collect();
    say(&format!("   API        {}", urls.join("  ")));
    let first = plan.places.first().map(Place::http_url).unwrap_or_default();
    say(&format!("   Metrics    {first}/metrics      Logs {}", plan.folder.join("node-*.log").display()));
    if options.worker_slots == 0 {
        say("   Worker     none: start one with `orc worker`");
    } else {
        say(&format!(
            "   Worker     built-in, {} slots: {}",
            options.worker_slots,
            orc_executors::BUILTIN.join(", ")
        ));
    }
    let addr = match plan.places.first() {
        Some(place) if place.http_port != 7420 => format!(" --addr {first}"),
        Some(_) | None => String::new(),
    };
    let example = "orc run examples/data-processing.yaml --watch";
    say(&format!(" Try: orc status -w{addr}   ·   {example}{addr}   ·   Ctrl-C ends it"));
}

fn say(line: &str) {
    // If stderr is closed, the cluster keeps running without output.
    writeln!(anstream::stderr().lock(), "{line}").ok();
}
