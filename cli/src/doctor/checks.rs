//! The checks of `orc doctor`. Each one turns the collected facts into findings.

use std::{collections::BTreeMap, time::Duration};

use indicatif::HumanBytes;
use orc_client::wire::{AccessMode, HealthState, NodeRole};
use serde::Serialize;

use super::{Facts, Member};
use crate::{
    args::values::{counted, rough},
    status::is_failing,
};

/// Nodes adopt wall clocks after an outage only if the clocks agree within this time.
const CLOCK_DIFFERENCE_MAX_MS: i64 = 2_000;
/// Half of the default `raft.election-min`.
const ROUND_TRIP_MAX_MS: f64 = 250.0;
/// By default, a node refuses new work below a tenth of its disk, or this amount if that is less.
const LOW_DISK_BYTES_MAX: u64 = 5 << 30;
/// Health checks of a node that other findings cover for all members.
const COVERED_HEALTH_CHECKS: [&str; 2] = ["leader", "nodes"];
const FIX_OF_DISK: &str = "enlarge the disk, or keep less history";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Severity {
    Ok,
    Warning,
    Error,
}

impl Severity {
    pub(super) fn name(self) -> &'static str {
        match self {
            Severity::Ok => "ok",
            Severity::Warning => "warning",
            Severity::Error => "error",
        }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct Finding {
    pub(super) name: &'static str,
    pub(super) status: Severity,
    pub(super) message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) fix: Option<String>,
}

/// The problems that one check has found.
struct Problems {
    check: &'static str,
    found: Vec<Finding>,
}

impl Problems {
    fn warn(&mut self, message: impl Into<String>, fix: impl Into<String>) {
        self.add(Severity::Warning, message.into(), fix.into());
    }

    fn fail(&mut self, message: impl Into<String>, fix: impl Into<String>) {
        self.add(Severity::Error, message.into(), fix.into());
    }

    fn add(&mut self, status: Severity, message: String, fix: String) {
        self.found.push(Finding { name: self.check, status, message, fix: Some(fix) });
    }
}

/// A check adds its problems, and returns the message to show if there are none.
type Check = fn(&Facts, &mut Problems) -> String;

const CHECKS: [(&str, Check); 10] = [
    ("connection", connection),
    ("members", members),
    ("leader", leader),
    ("clocks", clocks),
    ("disk", disk),
    ("artifacts", artifacts),
    ("health", health),
    ("integration", integrations),
    ("versions", versions),
    ("access", access),
];

pub(super) fn all(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (name, check) in CHECKS {
        let mut problems = Problems { check: name, found: Vec::new() };
        let message = check(facts, &mut problems);
        if problems.found.is_empty() {
            findings.push(Finding { name, status: Severity::Ok, message, fix: None });
        }
        findings.extend(problems.found);
    }
    findings
}

impl Facts {
    /// Adds the address of a page of the manual to a fix.
    fn with_page(&self, fix: &str, page: &str) -> String {
        format!("{fix}; see {}/docs/operations/{page}", self.node_url)
    }

    /// The running member that has the address of a member that is down.
    fn successor_of(&self, member: &Member) -> Option<&Member> {
        let has_address = |other: &&Member| other.report.node.peer_addr == member.report.node.peer_addr;
        self.members.iter().filter(|other| member.is_down() && !other.is_down()).find(has_address)
    }

    /// Whether a member is a learner that waits for the removal of the voter at its address.
    fn awaits_removal(&self, member: &Member) -> bool {
        let mut successors =
            self.members.iter().filter(|old| !old.is_learner()).filter_map(|old| self.successor_of(old));
        member.is_learner() && successors.any(|new| new.id() == member.id())
    }
}

impl Member {
    fn id(&self) -> &str {
        &self.report.node.id
    }

    fn is_down(&self) -> bool {
        self.report.node.role == NodeRole::Down
    }

    fn is_ready(&self) -> bool {
        self.probe.as_ref().is_ok_and(|probe| probe.is_ready)
    }

    fn is_learner(&self) -> bool {
        !self.report.voter
    }
}

fn connection(facts: &Facts, problems: &mut Problems) -> String {
    for (address, reason) in &facts.dead_addresses {
        let fix = match facts.members.iter().find(|one| address.ends_with(&one.report.node.http_addr)) {
            // Another line reports this member.
            Some(member) if member.is_down() || member.probe.is_err() => continue,
            Some(_) => "the node answers over plain HTTP: check its certificate, and ORC_CA or the context",
            None => "correct this address in --addr, ORC_ADDR or the context",
        };
        problems.warn(format!("{address}: {reason}"), fix);
    }
    for member in facts.members.iter().filter(|member| !member.is_down()) {
        if let Err(reason) = &member.probe {
            problems.warn(
                format!(
                    "this machine cannot reach {} at {}: {reason}",
                    member.id(),
                    member.report.node.http_addr
                ),
                "open that port, or correct the node's `advertise`; behind a proxy, run orc doctor on a node",
            );
        }
    }
    "this machine reaches every node that is up".to_owned()
}

fn members(facts: &Facts, problems: &mut Problems) -> String {
    let seen_by = &facts.cluster.seen_by;
    for member in &facts.members {
        let (id, peer) = (member.id(), &member.report.node.peer_addr);
        if let Some(successor) = facts.successor_of(member) {
            let fix = format!(
                "if its data is lost: orc cluster remove {id}; otherwise, start it at another address"
            );
            problems.fail(
                format!("{id} does not answer, and {} has its address {peer}", successor.id()),
                facts.with_page(&fix, "lost-node"),
            );
            continue;
        }
        match (member.is_down(), &member.probe) {
            (true, Ok(_)) => problems.fail(
                format!("{id} runs, but {seen_by} cannot reach it at {peer}"),
                format!(
                    "read the log of {id}; unless it is still starting, open that port between the nodes"
                ),
            ),
            (true, Err(_)) => problems.fail(
                format!("{id} is down"),
                facts.with_page(&format!("start {id}; if its data is lost, replace it"), "lost-node"),
            ),
            (false, _) if member.is_learner() && !facts.awaits_removal(member) => problems.warn(
                format!("{id} is a learner and has no vote"),
                "wait until it has caught up: orc cluster status -w",
            ),
            (false, _) => {}
        }
        if let Some(time) = member.report.round_trip_ms.filter(|time| *time > ROUND_TRIP_MAX_MS) {
            problems.warn(
                format!("a request from {seen_by} to {id} took {time:.0} ms"),
                "if this persists, raise raft.election-min and raft.election-max on all nodes",
            );
        }
    }
    let voters = facts.members.iter().filter(|member| !member.is_learner()).count();
    match voters {
        0..=2 => problems.warn(
            format!("a cluster of {} stops if one node fails", counted(voters, "voter", "voters")),
            "run three or five nodes: orc cluster add",
        ),
        even if even % 2 == 0 => problems.warn(
            format!("{even} voters survive no more failures than {}", even - 1),
            "add or remove one node",
        ),
        _ => {}
    }
    format!("{voters} voters are up; the cluster can lose {}", voters.saturating_sub(1) / 2)
}

fn leader(facts: &Facts, problems: &mut Problems) -> String {
    if let Some(leader) = &facts.cluster.leader {
        return format!("{leader} leads in term {}", facts.cluster.term);
    }
    let seen_by = &facts.cluster.seen_by;
    // Only a node with a leader is ready.
    match facts.members.iter().find(|member| member.id() != seen_by && member.is_ready()) {
        Some(ready) => problems.fail(
            format!("{seen_by} has no leader, but {} has one", ready.id()),
            format!("check the network between {seen_by} and the other nodes"),
        ),
        None => problems.fail(
            format!("{seen_by} has no leader and accepts no work"),
            facts.with_page("start and connect a majority of the voters", "lost-node"),
        ),
    }
    String::new()
}

fn clocks(facts: &Facts, problems: &mut Problems) -> String {
    let offset = |member: &Member| member.probe.as_ref().ok()?.clock_ahead_ms;
    let offsets: Vec<(i64, &str)> =
        facts.members.iter().filter_map(|member| Some((offset(member)?, member.id()))).collect();
    let (Some((behind, slowest)), Some((ahead, fastest))) = (offsets.iter().min(), offsets.iter().max())
    else {
        problems.warn("no node's clock could be read", "run orc doctor on a node");
        return String::new();
    };
    let time = |millis: i64| rough(Duration::from_millis(millis.unsigned_abs()));
    if ahead - behind > CLOCK_DIFFERENCE_MAX_MS {
        problems.warn(
            format!("the clock of {fastest} is {} ahead of that of {slowest}", time(ahead - behind)),
            facts.with_page("synchronize the clocks of all nodes, for example with chrony", "clocks"),
        );
    } else if ahead.abs() > CLOCK_DIFFERENCE_MAX_MS {
        let direction = if *ahead > 0 { "behind" } else { "ahead of" };
        problems.warn(
            format!("the clock of this machine is {} {direction} the nodes", time(*ahead)),
            "synchronize the clocks of this machine and of the nodes, for example with chrony",
        );
    }
    format!("this machine and {} agree within 2 s", counted(offsets.len(), "node", "nodes"))
}

fn disk(facts: &Facts, problems: &mut Problems) -> String {
    // A size of zero is unknown.
    let space = |member: &Member| {
        member.report.disk_free_bytes.zip(member.report.disk_total_bytes.filter(|total| *total > 0))
    };
    let disks: Vec<((u64, u64), &str)> =
        facts.members.iter().filter_map(|member| Some((space(member)?, member.id()))).collect();
    for ((free, total), id) in &disks {
        if *free < 2 * (total / 10).min(LOW_DISK_BYTES_MAX) {
            problems.warn(
                format!("{id} has only {} of {} free", HumanBytes(*free), HumanBytes(*total)),
                facts.with_page(FIX_OF_DISK, "disk-and-memory"),
            );
        }
    }
    match disks.iter().min() {
        Some(((free, _), id)) => format!("{id} has the least free space, {}", HumanBytes(*free)),
        None => "no node has reported the size of its disk yet".to_owned(),
    }
}

fn artifacts(facts: &Facts, problems: &mut Problems) -> String {
    let Some(counts) = &facts.artifacts else {
        return format!("{} does not report missing copies", facts.cluster.seen_by);
    };
    if counts.lost > 0 {
        let fix = "restore the files, or retry the runs that need them and delete the others";
        let message = counted(counts.lost, "artifact is lost", "artifacts are lost");
        problems.warn(message, facts.with_page(fix, "artifact-store"));
    }
    if counts.degraded > 0 {
        let fix = "start the nodes that are down, or wait for the repair, which needs room on two nodes";
        let message = counted(counts.degraded, "file lacks a copy", "files lack a copy");
        problems.warn(message, facts.with_page(fix, "artifact-store"));
    }
    for node in &counts.nearly_full {
        let fix = "raise the limit, set artifacts.age, or delete runs: a full node evicts caches, then refuses files";
        let message = format!("node-{node} has used at least 80 % of artifacts.bytes-per-node");
        problems.warn(message, facts.with_page(fix, "artifact-store"));
    }
    "no artifact lacks a copy".to_owned()
}

fn health(facts: &Facts, problems: &mut Problems) -> String {
    let seen_by = &facts.cluster.seen_by;
    let failed = facts.health.iter().filter(|check| check.status != HealthState::Ok);
    let is_covered =
        |name: &str| COVERED_HEALTH_CHECKS.contains(&name) || is_failing(&facts.integrations, name);
    for check in failed.filter(|check| !is_covered(&check.name)) {
        let message = format!("{seen_by} fails its check {}: {}", check.name, check.message);
        problems.fail(message, fix_of_health_check(&check.name));
    }
    for member in &facts.members {
        if member.probe.is_ok() && !member.is_ready() && !facts.awaits_removal(member) {
            problems.fail(
                format!("{} is not ready", member.id()),
                "orc --local DIR healthcheck on that node prints the reason",
            );
        }
    }
    format!("the reachable nodes are ready, and {seen_by} passes its checks")
}

fn fix_of_health_check(name: &str) -> &'static str {
    match name {
        "diskSpace" => FIX_OF_DISK,
        "diskLatency" => "move the data folder to a faster disk, or raise the election timeouts",
        "voters" => "orc cluster status shows which voters are down",
        "memory" => "add memory, or reduce the live work",
        "applyLag" => "reduce the load, or give the node more processor time",
        "clock" => "compare that wall clock with a trusted one; the page `operations/clocks` has the steps",
        "tls" => "replace the files of tls.cert and tls.key",
        "postgres" => "check the database and postgres.url",
        "heartbeats" => "check the network between this node and its workers",
        _ => "read the node's log, and restart the node if the check keeps failing",
    }
}

fn integrations(facts: &Facts, problems: &mut Problems) -> String {
    for integration in &facts.integrations {
        if let Some(error) = &integration.error {
            problems.fail(
                format!("{}: {error}", integration.name),
                format!(
                    "check that system and its credential; see {}/docs/integrations/failures",
                    facts.node_url
                ),
            );
        }
    }
    let names: Vec<&str> = facts.integrations.iter().map(|one| one.name.as_str()).collect();
    match names.is_empty() {
        true => format!("{} reports no integration", facts.cluster.seen_by),
        false => format!("no failure of {}", names.join(", ")),
    }
}

fn versions(facts: &Facts, problems: &mut Problems) -> String {
    let own = env!("CARGO_PKG_VERSION");
    let mut by_version: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for member in &facts.members {
        if let Some(version) = &member.report.node.version {
            by_version.entry(version).or_default().push(member.id());
        }
    }
    let (rules, known) = (facts.cluster.rules, facts.cluster.rules_known);
    let listed: Vec<String> =
        by_version.iter().map(|(version, ids)| format!("{version} on {}", ids.join(", "))).collect();
    if by_version.len() > 1 {
        problems.warn(
            format!("the nodes run different versions: {}", listed.join("; ")),
            facts.with_page("finish the upgrade, one node at a time", "upgrade"),
        );
    } else if rules < known {
        problems.warn(
            format!("the cluster uses rules of version {rules}, but version {known} is available"),
            "when you no longer need the way back to the old program: orc cluster upgrade",
        );
    }
    if let Some(version) = by_version.keys().next_back().filter(|_| !by_version.contains_key(own)) {
        problems.warn(
            format!("this program has version {own}, and the nodes have {version}"),
            format!("install orc {version} on this machine"),
        );
    }
    format!("the nodes and this program have version {own}, with rules of version {rules}")
}

fn access(facts: &Facts, problems: &mut Problems) -> String {
    match facts.access {
        Some(AccessMode::On) => return "callers need a token".to_owned(),
        Some(_) => {}
        None => {
            problems.warn("the access mode cannot be read without a leader", "run orc doctor again later");
            return String::new();
        }
    }
    let is_loopback = |address: &str| {
        address.starts_with("localhost:")
            || address.parse::<std::net::SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
    };
    let addresses =
        facts.members.iter().flat_map(|one| [&one.report.node.http_addr, &one.report.node.peer_addr]);
    let fix = facts.with_page("switch access on", "secure-a-cluster");
    match addresses.into_iter().find(|address| !is_loopback(address)) {
        Some(address) => problems.fail(format!("every program that reaches {address} can run commands"), fix),
        None => problems.warn("every program on the nodes' machine can run commands", fix),
    }
    String::new()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::doctor::{Probe, with_voters};

    fn from<T: serde::de::DeserializeOwned>(value: Value) -> T {
        serde_json::from_value(value).expect("the document is valid")
    }

    fn member(number: u8) -> Member {
        let report = json!({
            "id": format!("node-{number}"), "role": if number == 1 { "leader" } else { "follower" },
            "httpAddr": format!("10.0.0.{number}:7420"), "peerAddr": format!("10.0.0.{number}:7520"),
            "voter": true, "version": env!("CARGO_PKG_VERSION"), "diskFreeBytes": 11_u64 << 30, "diskTotalBytes": 1_u64 << 40,
        });
        Member {
            report: from(report),
            probe: Ok(Probe { node: None, is_ready: true, clock_ahead_ms: Some(400) }),
        }
    }

    fn healthy() -> Facts {
        Facts {
            cluster: from(json!({"leader": "node-1", "seenBy": "node-1", "rules": 4, "rulesKnown": 4})),
            node_url: "https://10.0.0.1:7420".to_owned(),
            members: (1..=3).map(member).collect(),
            dead_addresses: Vec::new(),
            health: Vec::new(),
            integrations: vec![from(json!({"name": "s3", "status": "ok"}))],
            access: Some(AccessMode::On),
            artifacts: Some(from(json!({"files": 9, "degraded": 0, "lost": 0}))),
        }
    }

    /// Changes the facts of a healthy cluster, and compares the beginnings of the problems.
    #[track_caller]
    fn check(change: impl FnOnce(&mut Facts), expected: &[&str]) {
        let mut facts = healthy();
        change(&mut facts);
        let problems = all(&facts).into_iter().filter(|finding| finding.status != Severity::Ok);
        let found: Vec<String> =
            problems.map(|one| format!("{} {}: {}", one.status.name(), one.name, one.message)).collect();
        let is_match =
            found.len() == expected.len() && found.iter().zip(expected).all(|(a, b)| a.starts_with(b));
        assert!(is_match, "{found:#?}");
    }

    fn stop(member: &mut Member) {
        (member.report.node.role, member.probe) = (NodeRole::Down, Err("refused".to_owned()));
    }

    fn set_clock(member: &mut Member, ahead_ms: i64) {
        member.probe = Ok(Probe { node: None, is_ready: true, clock_ahead_ms: Some(ahead_ms) });
    }

    #[test]
    fn a_healthy_cluster_has_no_problem() {
        check(|_| {}, &[]);
    }

    #[test]
    fn a_stopped_node_is_distinguished_from_a_closed_port() {
        let stopped = |facts: &mut Facts| {
            stop(&mut facts.members[2]);
            facts.dead_addresses.push(("https://10.0.0.3:7420".to_owned(), "refused".to_owned()));
        };
        check(stopped, &["error members: node-3 is down"]);
        check(
            |facts| facts.members[2].report.node.role = NodeRole::Down,
            &["error members: node-3 runs, but node-1 cannot reach it at 10.0.0.3:7520"],
        );
        check(
            |facts| facts.members[2].probe = Err("refused".to_owned()),
            &["warning connection: this machine cannot reach node-3 at 10.0.0.3:7420: refused"],
        );
        check(
            |facts| facts.dead_addresses.push(("https://typo:7420".to_owned(), "unknown".to_owned())),
            &["warning connection: https://typo:7420: unknown"],
        );
    }

    #[test]
    fn the_answer_of_another_node_does_not_count_for_a_member() {
        let answered_by_other = |facts: &mut Facts| {
            let probe = Probe { node: Some("node-9".to_owned()), is_ready: true, clock_ahead_ms: None };
            facts.members[2] = Member::new(member(3).report, Ok(probe));
        };
        check(
            answered_by_other,
            &["warning connection: this machine cannot reach node-3 at 10.0.0.3:7420: node-9"],
        );
        let is_down_too = |facts: &mut Facts| {
            answered_by_other(facts);
            facts.members[2].report.node.role = NodeRole::Down;
        };
        check(is_down_too, &["error members: node-3 is down"]);
    }

    #[test]
    fn a_bad_certificate_of_a_running_node_is_reported() {
        check(
            |facts| facts.dead_addresses.push(("https://10.0.0.2:7420".to_owned(), "expired".to_owned())),
            &["warning connection: https://10.0.0.2:7420: expired"],
        );
    }

    #[test]
    fn a_cluster_without_a_majority_has_no_leader() {
        let lose_majority = |facts: &mut Facts| {
            facts.members[1..].iter_mut().for_each(stop);
            (facts.cluster.leader, facts.access) = (None, None);
        };
        check(
            lose_majority,
            &[
                "error members: node-2",
                "error members: node-3",
                "error leader: node-1 has no leader and",
                "warning access",
            ],
        );
    }

    #[test]
    fn a_node_that_is_cut_off_does_not_speak_for_the_cluster() {
        check(
            |facts| facts.cluster.leader = None,
            &["error leader: node-1 has no leader, but node-2 has one"],
        );
    }

    #[test]
    fn too_few_or_an_even_number_of_voters_is_a_warning() {
        check(|facts| facts.members.truncate(1), &["warning members: a cluster of 1 voter stops"]);
        check(|facts| facts.members.push(member(4)), &["warning members: 4 voters survive no more"]);
        check(|facts| facts.members.extend([member(4), member(5)]), &[]);
    }

    #[test]
    fn the_voters_of_an_older_release_are_not_taken_for_learners() {
        let reports = ["leader", "down", "learner"].map(|role| from(json!({"id": "node-1", "role": role})));
        let voters: Vec<bool> = with_voters(reports.to_vec()).iter().map(|report| report.voter).collect();
        assert_eq!(voters, [true, true, false]);
    }

    #[test]
    fn a_wrong_clock_is_attributed_to_a_node_or_to_this_machine() {
        check(|facts| set_clock(&mut facts.members[1], -1_500), &[]);
        check(
            |facts| set_clock(&mut facts.members[1], 300_400),
            &["warning clocks: the clock of node-2 is 5m ahead of that of node-1"],
        );
        check(
            |facts| facts.members.iter_mut().for_each(|member| set_clock(member, -60_000)),
            &["warning clocks: the clock of this machine is 1m ahead of the nodes"],
        );
    }

    #[test]
    fn a_disk_is_reported_before_its_node_refuses_work() {
        let mut facts = healthy();
        (facts.members[0].report.disk_free_bytes, facts.members[0].report.disk_total_bytes) =
            (Some(0), Some(0));
        assert!(
            all(&facts).iter().any(|finding| finding.message == "node-2 has the least free space, 11.00 GiB")
        );
        check(
            |facts| facts.members[1].report.disk_free_bytes = Some(9 << 30),
            &["warning disk: node-2 has only 9.00 GiB of 1.00 TiB free"],
        );
    }

    #[test]
    fn failed_health_checks_and_unready_nodes_are_errors() {
        let failed = |name| from(json!({"name": name, "status": "unhealthy", "message": "too much"}));
        check(
            |facts| facts.health = vec![failed("memory"), failed("nodes")],
            &["error health: node-1 fails its check memory: too much"],
        );
        check(
            |facts| {
                facts.members[1].probe = Ok(Probe { node: None, is_ready: false, clock_ahead_ms: Some(0) })
            },
            &["error health: node-2 is not ready"],
        );
    }

    #[test]
    fn lost_artifacts_and_missing_copies_are_warnings() {
        check(
            |facts| facts.artifacts = Some(from(json!({"files": 9, "degraded": 2, "lost": 1}))),
            &["warning artifacts: 1 artifact is lost", "warning artifacts: 2 files lack a copy"],
        );
        check(|facts| facts.artifacts = None, &[]);
    }

    #[test]
    fn a_failing_integration_is_one_error() {
        let failing = json!({"name": "postgres", "status": "unhealthy", "error": "refused"});
        check(
            |facts| {
                (facts.health, facts.integrations) =
                    (vec![from(failing.clone())], vec![from(failing.clone())])
            },
            &["error integration: postgres: refused"],
        );
    }

    #[test]
    fn an_unfinished_upgrade_is_a_warning() {
        let set = |member: &mut Member| member.report.node.version = Some("9.0.0".to_owned());
        check(|facts| set(&mut facts.members[2]), &["warning versions: the nodes run different versions"]);
        check(
            |facts| facts.members.iter_mut().for_each(set),
            &["warning versions: this program has version"],
        );
        check(|facts| facts.cluster.rules = 3, &["warning versions: the cluster uses rules of version 3"]);
    }

    #[test]
    fn open_access_is_an_error_if_other_machines_can_reach_the_nodes() {
        for mode in [AccessMode::Open, AccessMode::Observe] {
            check(
                |facts| facts.access = Some(mode),
                &["error access: every program that reaches 10.0.0.1:7420"],
            );
        }
    }
}
