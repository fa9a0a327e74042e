//! A host with several servers. One server answers from an earlier state of the repository.

use std::time::Duration;

use anyhow::{Result, ensure};
use hyper::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::site::{Site, expect};
use crate::repositories::{
    files::File,
    forum::{ISSUES, LABEL},
    git::MAIN,
    lagging::Read,
    repository::pull_ref,
};

/// A node expects the host's answers to be behind for this long after a change.
const USUAL_LAG: Duration = Duration::from_secs(5);
const WORK: &str = "refs/heads/work";

pub async fn a_server_that_lacks_a_new_pull_request_does_not_close_it(mut site: Site) -> Result<()> {
    site.connect(&[ci(json!([short_step()]))]).await?;
    let head = site.commit(WORK, &[("src/a", json!(1))]);
    let without_pull = site.host(|host| host.now().clone());
    let reference = pull_ref(site.host(|host| host.open_pull(WORK.to_owned())));
    site.shows(head, true, "success").await?;

    // Each of two further deliveries reads the pull request once.
    site.host(|host| host.lagging.answer(Read::PullRequest, 2..=2, without_pull));
    site.deliver(&reference, Some(head));
    site.deliver(&reference, Some(head));
    expect(site.ignored_reasons(&reference, 3).await?, ["this commit was handled before"])?;
    expect_a_later_read(&site, 2)
}

pub async fn a_repeated_removal_does_not_cancel_the_runs_of_a_branch_that_a_server_lacks(
    mut site: Site,
) -> Result<()> {
    site.connect(&[ci(json!([short_step()]))]).await?;
    let without_branch = site.host(|host| host.now().clone());
    site.deliver(WORK, None);
    site.ignored_reasons(WORK, 1).await?;
    let commit = site.commit(WORK, &[ci(json!([waiting_step()]))]);
    site.deliver(WORK, Some(commit));
    site.shows(commit, false, "Running").await?;

    site.host(|host| host.lagging.answer(Read::Refs, 1..=1, without_branch));
    site.deliver(WORK, Some(commit));
    site.deliver(WORK, None);
    expect(&site.ignored_reasons(WORK, 4).await?[0], "the ref exists again")?;
    expect(site.statuses_of_runs(commit).await?, ["waiting"])?;
    expect_a_later_read(&site, 1)
}

pub async fn a_poll_of_a_server_that_lags_undoes_no_change_of_a_branch(mut site: Site) -> Result<()> {
    let [created, moved, deleted] = ["refs/heads/created", "refs/heads/moved", "refs/heads/deleted"];
    site.connect(&[ci(json!([short_step()]))]).await?;
    site.poll_every_second().await?;
    for branch in [moved, deleted] {
        let commit = site.commit(branch, &[("code", json!(1))]);
        site.shows(commit, false, "success").await?;
    }
    // Changes within this time would wait, and the lag below would then exceed it.
    sleep(USUAL_LAG).await;
    let earlier = site.host(|host| host.now().clone());
    for branch in [created, moved] {
        site.commit(branch, &[("code", json!(2))]);
    }
    site.host(|host| host.change_silently(|state| state.refs.retain(|name, _| name != deleted)));
    for (branch, count) in [(created, 1), (moved, 2), (deleted, 2)] {
        site.ignored_reasons(branch, count).await?;
    }

    // One answer goes to the poll, and one to the check of the changes that the poll has found.
    site.host(|host| host.lagging.answer(Read::Refs, 1..=2, earlier));
    let outdated = "this commit is no longer the newest one";
    for (branch, count, reason) in
        [(created, 2, "the ref exists again"), (moved, 3, outdated), (deleted, 3, outdated)]
    {
        expect(site.ignored_reasons(branch, count).await?.first().map(String::as_str), Some(reason))?;
    }
    Ok(())
}

pub async fn a_server_that_lags_does_not_withdraw_the_deployment_of_a_polled_commit(
    mut site: Site,
) -> Result<()> {
    site.connect(&[ci(json!([short_step()]))]).await?;
    site.poll_every_second().await?;
    site.call(Method::PUT, "/environments/production", json!({})).await?;
    let earlier = site.host(|host| host.now().clone());
    let deploy = json!({"id": "deploy", "environment": "production", "steps": [short_step()]});
    let commit = site.commit(MAIN, &[ci(json!([waiting_step(), deploy]))]);
    site.signal(commit, "go", |site| site.host(|host| host.lagging.answer(Read::Refs, 1..=2, earlier)))
        .await?;
    site.shows(commit, false, "success: Completed").await?;
    expect(site.statuses_of_runs(commit).await?, ["completed"])?;
    expect_a_later_read(&site, 2)
}

pub async fn a_server_that_lacks_a_new_issue_does_not_cancel_the_run_that_a_hook_started(
    mut site: Site,
) -> Result<()> {
    open_issue(&mut site).await?;
    site.deliver(&format!("{ISSUES}1"), None);
    expect_the_issue_to_keep_its_run(site).await
}

pub async fn a_server_that_lacks_a_new_issue_does_not_cancel_the_run_that_a_poll_started(
    mut site: Site,
) -> Result<()> {
    open_issue(&mut site).await?;
    site.poll_every_second().await?;
    expect_the_issue_to_keep_its_run(site).await
}

/// Opens an issue without a delivery. The second read of it reaches a server that lacks it.
async fn open_issue(site: &mut Site) -> Result<()> {
    let agent = json!({"name": "Agent", "triggers": {"issue": {"label": LABEL}}, "steps": [waiting_step()]});
    site.connect(&[ci(json!([short_step()])), (".orc/agent.yaml", agent)]).await?;
    site.host(|host| {
        host.lagging.answer(Read::Issue, 2..=2, host.now().clone());
        host.open_issue(1, LABEL);
        host.outbox.clear();
    });
    Ok(())
}

async fn expect_the_issue_to_keep_its_run(mut site: Site) -> Result<()> {
    let reference = format!("{ISSUES}1");
    // The second delivery follows as soon as the leader has read the issue for the first one.
    let is_read = async |site: &mut Site| Ok(site.host(|host| host.lagging.read_count > 0).then_some(()));
    site.until("the issue is read", is_read).await?;
    site.deliver(&reference, None);
    let reason = "the issue has no new label of a trigger from a user with write access";
    expect(site.ignored_reasons(&reference, 2).await?, [reason])?;
    expect(site.statuses_of_runs_with("event", "issue").await?, ["waiting"])?;
    expect_a_later_read(&site, 2)
}

/// Shows that the node has received the outdated answer with this number, and has asked again.
fn expect_a_later_read(site: &Site, outdated: u32) -> Result<()> {
    let count = site.host(|host| host.lagging.read_count);
    ensure!(count > outdated, "the node has asked only {count} times");
    Ok(())
}

fn ci(steps: Value) -> (&'static str, Value) {
    let triggers = json!({"push": {}, "pullRequest": {"paths": ["src/**"]}});
    (File::Ci.path(), json!({"name": "CI", "triggers": triggers, "steps": steps}))
}

fn short_step() -> Value {
    json!({"delay": "1ms"})
}

fn waiting_step() -> Value {
    json!({"wait": {"signal": "go"}})
}
