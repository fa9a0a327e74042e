//! `orc doctor`: collects facts about a cluster, and prints each problem with its fix.

mod authority;
mod checks;
mod credentials;
mod patterns;
mod workers;

use std::time::{Duration, SystemTime};

use clap::Args;
use futures::future::join_all;
use orc_client::{
    Client, ClientBuilder,
    wire::{
        AccessMode, ArtifactCounts, ClusterStatus, HealthCheck, IntegrationStatus, NodeReport, NodeRole,
        StatusWithAccess, codes, paths,
    },
};
use serde::Serialize;

use crate::{
    Failure, Global, Out,
    connect::{self, Target, with_timeout},
    failure::START_LOCAL_NODE,
    healthcheck::reason_of,
    output::style,
};
use checks::{Finding, Severity};

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  orc doctor\n  orc --local /var/lib/orc doctor --strict -o json")]
pub struct DoctorArgs {
    /// Also exits with 1 if there are only warnings
    #[arg(long)]
    strict: bool,
}

/// The input of the checks.
struct Facts {
    cluster: ClusterStatus,
    /// An address at which this machine can read the manual.
    node_url: String,
    members: Vec<Member>,
    /// The addresses that the user gave and that do not answer, each with the reason.
    dead_addresses: Vec<(String, String)>,
    /// The latest health checks of the responding node.
    health: Vec<HealthCheck>,
    integrations: Vec<IntegrationStatus>,
    /// Unknown without a leader.
    access: Option<AccessMode>,
    /// A node of an older release does not report these.
    artifacts: Option<ArtifactCounts>,
}

struct Member {
    report: NodeReport,
    /// The result of calling the member from this machine, at the address that it advertises.
    probe: Result<Probe, String>,
}

impl Member {
    /// The answer of another node says nothing about this member.
    fn new(report: NodeReport, probe: Result<Probe, String>) -> Member {
        let probe = probe.and_then(|probe| match &probe.node {
            Some(other) if *other != report.node.id => Err(format!("{other} answers there")),
            Some(_) | None => Ok(probe),
        });
        Member { report, probe }
    }
}

struct Probe {
    /// The node that has answered.
    node: Option<String>,
    is_ready: bool,
    /// How far the node's wall clock is ahead of this machine's. It may be off by half a second.
    clock_ahead_ms: Option<i64>,
}

#[derive(Serialize)]
struct Diagnosis {
    status: Severity,
    checks: Vec<Finding>,
}

pub(super) async fn run(
    global: &Global,
    out: &Out,
    args: &DoctorArgs,
    commit: Option<&str>,
) -> Result<(), Failure> {
    let facts = with_timeout(global, collect(global)).await?;
    let mut checks = checks::all(&facts);
    if facts.cluster.leader.is_some() {
        checks.extend(with_timeout(global, check_with_leader(global, facts.cluster.rules)).await?);
    }
    checks.extend(with_timeout(global, authority::check(global)).await?);
    let status = checks.iter().map(|finding| finding.status).max().unwrap_or(Severity::Ok);
    let message = crate::version::describe(commit);
    checks.push(Finding { name: "program", status: Severity::Ok, message, fix: None });
    let diagnosis = Diagnosis { status, checks };
    Failure::ignoring_closed_stdout(out.item(&diagnosis, status.name(), || text(&diagnosis.checks)))?;
    match status {
        Severity::Ok => Ok(()),
        Severity::Warning if !args.strict => Ok(()),
        Severity::Warning | Severity::Error => Err(Failure::ChecksFailed),
    }
}

async fn check_with_leader(global: &Global, rules: u32) -> Result<Vec<Finding>, Failure> {
    let client = connect::builder(global)?.follow_leader(false).give_up_when_refused().build()?;
    let checked = [
        ("secrets", credentials::secrets(&client).await),
        ("tokens", credentials::tokens(&client).await),
        ("workers", workers::check(&client).await),
        ("patterns", patterns::check(&client, rules).await),
    ];
    let findings = checked.into_iter().flat_map(|(name, found)| {
        found.unwrap_or_else(|error| {
            let (message, fix) =
                (format!("the check did not finish: {error}"), "check your token, and run orc doctor again");
            vec![Finding { name, status: Severity::Warning, message, fix: Some(fix.to_owned()) }]
        })
    });
    Ok(findings.collect())
}

async fn collect(global: &Global) -> Result<Facts, Failure> {
    // All calls should describe one node's view, so the client does not move to the leader in between.
    let client = connect::builder(global)?.follow_leader(false).give_up_when_refused().build()?;
    let mut cluster = client.cluster().status().await.map_err(|error| first_failure(global, error))?;
    let system = match cluster.leader {
        Some(_) => confirmed_status(&client).await?,
        None => None,
    };
    // A node that has lost its majority can still name the last leader.
    cluster.leader = cluster.leader.filter(|_| system.is_some());
    let reports = with_voters(client.cluster().nodes().await?);
    // Probes need no token, and nodes answer them over plain HTTP even if they have a certificate.
    let anonymous = Target::select(global)?.credentials.without_token().timeout(PROBE_TIMEOUT);
    let members = reports.into_iter().map(|report| async {
        let probe =
            probe(Client::builder().without_token().timeout(PROBE_TIMEOUT), &report.node.http_addr).await;
        Member::new(report, probe)
    });
    let given = client
        .nodes()
        .iter()
        .map(|address| async { Some((address.clone(), probe(anonymous.clone(), address).await.err()?)) });
    let artifacts = async { client.cluster().artifact_counts().await.ok() };
    let (members, given, artifacts) = tokio::join!(join_all(members), join_all(given), artifacts);
    let answering = given.iter().position(Option::is_none).unwrap_or_default();
    Ok(Facts {
        cluster,
        node_url: client.nodes()[answering].clone(),
        members,
        artifacts,
        dead_addresses: given.into_iter().flatten().collect(),
        access: system.as_ref().map(|system| system.access.clone().unwrap_or_default()),
        integrations: system.as_ref().map(|system| system.integrations.clone()).unwrap_or_default(),
        health: system.map(|system| system.status.health.checks).unwrap_or_default(),
    })
}

/// On a node's machine, a stopped node is a failed check.
fn first_failure(global: &Global, error: orc_client::Error) -> Failure {
    match &global.local {
        Some(folder) if error.problem().is_none() => {
            Failure::NotReady(format!("the node of {} does not answer", folder.display()))
                .advise(START_LOCAL_NODE.to_owned())
        }
        Some(_) | None => error.into(),
    }
}

/// Returns `None` if no leader confirms the read.
async fn confirmed_status(client: &Client) -> Result<Option<StatusWithAccess>, Failure> {
    match client.status_with_access().await {
        Ok(system) => Ok(Some(system)),
        Err(error) if error.is_retryable() && error.code() != codes::OVERLOADED => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// An older release does not say which nodes are voters, so their roles decide.
fn with_voters(mut reports: Vec<NodeReport>) -> Vec<NodeReport> {
    if !reports.iter().any(|report| report.voter) {
        reports.iter_mut().for_each(|report| report.voter = report.node.role != NodeRole::Learner);
    }
    reports
}

async fn probe(builder: ClientBuilder, address: &str) -> Result<Probe, String> {
    let client = builder.nodes([address]).build().map_err(|error| error.to_string())?;
    let (status, _) = client.probe(paths::READYZ).await.map_err(|error| reason_of(&error))?;
    let sent = SystemTime::now();
    let date = client.wall_clock().await.map_err(|error| reason_of(&error))?;
    let local = sent + sent.elapsed().unwrap_or_default() / 2;
    // The node's time is rounded down to whole seconds.
    let clock_ahead_ms = date.map(|date| millis_between(local, date + Duration::from_millis(500)));
    let node = client.node_id().await.map_err(|error| reason_of(&error))?;
    Ok(Probe { node, is_ready: status == 200, clock_ahead_ms })
}

fn millis_between(earlier: SystemTime, later: SystemTime) -> i64 {
    let millis = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
    later.duration_since(earlier).map_or_else(|behind| -millis(behind.duration()), millis)
}

fn text(findings: &[Finding]) -> String {
    let of = |found: &Finding| line(found.status.name(), found.name, &found.message, found.fix.as_deref());
    findings.iter().map(of).collect::<Vec<_>>().join("\n")
}

/// The result of one check, with its fix below it.
pub(crate) fn line(status: &str, name: &str, message: &str, fix: Option<&str>) -> String {
    let symbol = style::status_style(status).glyph();
    let fixes = fix.into_iter().flat_map(str::lines).map(|fix| format!("\n{:14}fix: {fix}", ""));
    format!("{symbol} {name:<11} {message}{}", fixes.collect::<Vec<_>>().concat())
}
