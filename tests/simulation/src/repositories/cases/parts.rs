//! An environment with two parts. Each is deployed only if `git.changed` has it. Law 10 demands that the
//! environment has all parts of the commit that it lists.

use anyhow::{Context, Result};
use hyper::Method;
use serde_json::{Value, json};

use super::site::{Site, expect};
use crate::repositories::{
    files::File,
    git::{Id, MAIN},
};

const PARTS: [&str; 2] = ["web", "api"];
const HOTFIX: &str = "refs/heads/hotfix";

pub async fn a_rollback_restores_the_parts_that_its_commit_has_not_changed(mut site: Site) -> Result<()> {
    connect(&mut site).await?;
    let good = push(&mut site, MAIN, &[("web", json!(1))]).await?;
    push(&mut site, MAIN, &[("api", json!(2))]).await?;
    site.force(good).await?;
    await_runs(&mut site, good, 2).await?;
    expect_parts(&site, "1 0")
}

pub async fn the_merge_of_a_hotfix_restores_the_parts_that_the_hotfix_took_back(
    mut site: Site,
) -> Result<()> {
    connect(&mut site).await?;
    let hotfix = site.commit(HOTFIX, &[("web", json!(1))]);
    push(&mut site, MAIN, &[("api", json!(2))]).await?;
    site.call(Method::POST, "/runs", json!({"ref": "hotfix", "file": File::Ci.path()})).await?;
    await_runs(&mut site, hotfix, 1).await?;
    expect_parts(&site, "1 0")?;
    push(&mut site, MAIN, &[("web", json!(1))]).await?;
    expect_parts(&site, "1 2")
}

async fn connect(site: &mut Site) -> Result<()> {
    let file = |steps: Value| {
        let (triggers, env) = (json!({"push": {"branches": ["main"]}}), json!({"FILE": File::Ci.path()}));
        (File::Ci.path(), json!({"name": "CI", "triggers": triggers, "env": env, "steps": steps}))
    };
    let deploy = |part: &str| {
        json!({
            "id": part, "needs": [], "if": format!("git.changed == null || '{part}' in git.changed"),
            "environment": "production", "env": {"TARGET": "target", "PART": part}, "run": "cp $PART $TARGET",
        })
    };
    site.connect(&[file(json!([{"id": "pause", "delay": "1ms"}]))]).await?;
    site.call(Method::PUT, "/environments/production", json!({"branches": ["main", "hotfix"]})).await?;
    push(site, MAIN, &[file(json!(PARTS.map(deploy))), ("web", json!(0)), ("api", json!(0))]).await?;
    expect_parts(site, "0 0")
}

async fn push(site: &mut Site, reference: &str, files: &[(&str, Value)]) -> Result<Id> {
    let commit = site.commit(reference, files);
    site.deliver(reference, Some(commit));
    await_runs(site, commit, 1).await?;
    Ok(commit)
}

async fn await_runs(site: &mut Site, commit: Id, count: usize) -> Result<()> {
    let probe = async |site: &mut Site| {
        let statuses = site.statuses_of_runs(commit).await?;
        Ok((statuses == vec!["completed"; count]).then_some(()))
    };
    site.until(&format!("commit {commit} has {count} completed runs"), probe).await
}

fn expect_parts(site: &Site, contents: &str) -> Result<()> {
    let deployed = PARTS.map(|part| site.deployed(part).unwrap_or_default());
    expect(deployed.join(" "), contents).context("law 10: the environment lacks a part of its commit")
}
