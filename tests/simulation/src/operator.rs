//! A simulated operator who changes the cluster's membership and upgrades its rules. When a new node has
//! become a voter, the operator removes another node.

use std::{rc::Rc, time::Duration};

use anyhow::{Result, ensure};
use fastrand::Rng;
use hyper::Method;
use orc_domain::Rules;
use tokio::time::{Instant, sleep};

use crate::{
    harness::{Harness, Phase, Replacement},
    http::{ApiRequest, Http},
    script::{status, voters},
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// All membership changes must finish within this time after the last fault.
const DONE_WITHIN: Duration = Duration::from_secs(60);

/// Carries out membership changes until the faults are over.
pub async fn operate(harness: Rc<Harness>, mut rng: Rng) -> Result<()> {
    while harness.phase() <= Phase::Recovery {
        if let Some(replacement) = harness.replacement.take() {
            let old = change(&harness, replacement, &mut rng).await;
            harness.removed.set(Some(old));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Waits until the cluster has its original number of nodes.
pub async fn done(harness: &Harness) -> Result<()> {
    let deadline = Instant::now() + DONE_WITHIN;
    while harness.is_changing() {
        ensure!(
            Instant::now() < deadline,
            "P24: the members still change {DONE_WITHIN:?} after the last fault"
        );
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Waits until the new node is a voter, then removes a node and returns its id.
async fn change(harness: &Harness, replacement: Replacement, rng: &mut Rng) -> u64 {
    let (mut http, new) = (Http::default(), Harness::node(replacement.new));
    loop {
        sleep(POLL_INTERVAL).await;
        let Some(cluster) = status(&mut http, harness.random_member(rng)).await else { continue };
        let voters = voters(&cluster);
        let Some(leader) = cluster["leader"].as_str().filter(|_| voters.contains(&new)) else { continue };
        let others: Vec<&String> = voters.iter().filter(|node| **node != leader && **node != new).collect();
        let old =
            if replacement.removes_leader { Some(leader) } else { rng.choice(others).map(String::as_str) };
        let Some(old) = old.and_then(Harness::number) else { continue };
        remove(harness, &mut http, old, rng).await;
        return old;
    }
}

async fn remove(harness: &Harness, http: &mut Http, old: u64, rng: &mut Rng) {
    harness.leaving.set(Some(old));
    let path = format!("/cluster/nodes/{}", Harness::node(old));
    loop {
        let asked = Harness::http(harness.random_member(rng));
        if let Ok(reply) = http.call(&asked, ApiRequest::new(Method::DELETE, &path)).await {
            tracing::info!(old, status = %reply.status, "the removal of a node was requested");
            if reply.status.is_success() || reply.status == hyper::StatusCode::NOT_FOUND {
                return;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Requests an upgrade of the rules repeatedly until the faults are over. The cluster rejects the request
/// while any node supports only the old rules.
pub async fn upgrade(harness: Rc<Harness>, mut rng: Rng) -> Result<()> {
    let mut http = Http::default();
    while harness.phase() <= Phase::Recovery {
        sleep(Duration::from_millis(rng.u64(500..4_000))).await;
        let node = harness.random_member(&mut rng);
        if let Ok(reply) =
            http.call(&Harness::http(node), ApiRequest::new(Method::POST, "/cluster/upgrade")).await
        {
            tracing::debug!(node, status = %reply.status, rules = %reply.body["rules"], "newer rules were asked for");
            if reply.status.is_success() && reply.body["rules"] == Rules::LATEST.number() {
                harness.has_newest_rules.set(true);
            }
        }
    }
    Ok(())
}
