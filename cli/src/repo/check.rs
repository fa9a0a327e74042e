//! `orc repo check`: prints whether a repository's files can run, and the fix for each problem.

use orc_client::{
    Client,
    wire::{CheckRepo, RepoChecks, RepoSettings},
};

use crate::{Failure, Global, Out, connect::with_timeout, doctor, output::note};

pub(super) async fn run(
    global: &Global,
    out: &Out,
    client: &Client,
    name: &str,
    create_labels: bool,
) -> Result<(), Failure> {
    let report = request(global, client, name, create_labels).await?;
    Failure::ignoring_closed_stdout(out.item(&report, &report.status, || text(&report)))?;
    verdict(&report)
}

/// For `orc repo add --agent`, whose stdout has the new repository. With `may_fork`, it keeps agents from the
/// secrets of the host's CI.
pub(super) async fn after_adding(
    global: &Global,
    out: &Out,
    client: &Client,
    name: &str,
    may_fork: bool,
) -> Result<(), Failure> {
    let again = || {
        format!("the repository stays connected; to check it again: orc repo check {name} --create-labels")
    };
    let mut report = request(global, client, name, true).await.map_err(|failure| failure.advise(again()))?;
    if may_fork && report.checks.iter().any(|check| check.name == "secrets" && check.status == "error") {
        let mut settings = RepoSettings::default();
        settings.agent_fork = Some("auto".to_owned());
        match with_timeout(global, async { Ok(client.repos().set(name, &settings).await?) }).await {
            Ok(_) => {
                report =
                    request(global, client, name, true).await.map_err(|failure| failure.advise(again()))?
            }
            Err(failure) => note(&format!("warning: the repository has no fork for agents: {failure}")),
        }
    }
    note(&text(&report));
    verdict(&report).map_err(|failure| failure.advise(again()))?;
    out.hint("next, if the tests of the default branch pass: add the label of the trigger to an issue");
    Ok(())
}

/// Creates the labels in the new tracker, and shows the checks that concern it.
pub(super) async fn after_new_tracker(global: &Global, client: &Client, name: &str) -> Result<(), Failure> {
    let mut report = request(global, client, name, true).await?;
    report.checks.retain(|check| ["tracker", "label"].contains(&check.name.as_str()));
    note(&text(&report));
    if report.checks.iter().any(|check| check.status == "error") {
        Err(Failure::ChecksFailed)
    } else {
        Ok(())
    }
}

async fn request(
    global: &Global,
    client: &Client,
    name: &str,
    create_labels: bool,
) -> Result<RepoChecks, Failure> {
    let mut body = CheckRepo::default();
    body.create_labels = create_labels;
    with_timeout(global, async { Ok(client.repos().check(name, &body).await?) }).await
}

fn text(report: &RepoChecks) -> String {
    let lines = report
        .checks
        .iter()
        .map(|check| doctor::line(&check.status, &check.name, &check.message, check.fix.as_deref()));
    lines.collect::<Vec<_>>().join("\n")
}

fn verdict(report: &RepoChecks) -> Result<(), Failure> {
    if report.status == "error" { Err(Failure::ChecksFailed) } else { Ok(()) }
}
