//! Names the workers that block a run, that cannot take jobs, or that an upgrade has left out.

use orc_client::{
    Client, Error,
    wire::{ComponentReport, ComponentsQuery, abilities},
};

use super::checks::{Finding, Severity};

pub(super) async fn check(client: &Client) -> Result<Vec<Finding>, Error> {
    let query =
        ComponentsQuery { status: Some("connected,draining".to_owned()), ..ComponentsQuery::default() };
    let connected = client.components().reports(&query).await?.items;
    let all = client.components().reports(&ComponentsQuery::default()).await?.items;
    Ok(all.iter().flat_map(blocked_runs).chain(connected.iter().filter_map(finding)).collect())
}

fn blocked_runs(worker: &ComponentReport) -> impl Iterator<Item = Finding> {
    worker.load.blocked_runs.iter().map(|run| Finding {
        name: "workers",
        status: Severity::Warning,
        message: format!("{run} keeps its group or environment, because {} has not reported its step", worker.component.id),
        fix: Some(format!("bring the worker back. If it is gone for good, check the step's target, and use `orc runs release {run}`")),
    })
}

fn finding(ComponentReport { component: worker, load, .. }: &ComponentReport) -> Option<Finding> {
    let has = |ability: abilities::Ability| worker.labels.contains_key(ability.label);
    let (fault, fix) = match worker.labels.get(abilities::UNFIT_LABEL) {
        Some(fault) => (
            format!("takes no new tasks, because {fault}"),
            "read the worker's log, and free or enlarge its disk",
        ),
        None if has(abilities::JOB) && has(abilities::SCRIPT) && !has(abilities::CHECKOUT) => (
            "takes no jobs of a repository, because it has no git".to_owned(),
            "install git there, and restart the worker",
        ),
        None if has(abilities::CHECKPOINT) && !has(abilities::JOB) => (
            "runs an older program, which logs masked values and whose jobs cannot start again".to_owned(),
            "after the nodes, install the new program there, and end the worker with `orc component drain`",
        ),
        None if has(abilities::CHECKOUT) && has(abilities::JOB) && !has(abilities::SEAL) => (
            "runs an older program, which stores no seals: a job that leaves it repeats its finished scripts. After a \
             broken connection, its work can also time out although it ended in time"
                .to_owned(),
            "after the nodes, install the new program there, and end the worker with `orc component drain`",
        ),
        None if load.older_protocol && !worker.capabilities.is_empty() => (
            "speaks an older protocol: after a broken connection, its work can time out although it ended in time, and \
             a task that it never received can count as lost"
                .to_owned(),
            "after the nodes, install the new program or library there, and end the worker with `orc component drain`",
        ),
        None => return None,
    };
    Some(Finding {
        name: "workers",
        status: Severity::Warning,
        message: format!("{} {fault}", worker.id),
        fix: Some(fix.to_owned()),
    })
}
