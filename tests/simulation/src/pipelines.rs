//! Simulated users of pipelines. They start each form once, and decide approvals.

use std::{rc::Rc, time::Duration};

use anyhow::Result;
use fastrand::Rng;
use hyper::Method;
use serde_json::json;
use tokio::time::sleep;

use crate::{
    harness::{Harness, Phase},
    http::{ApiRequest, Http},
    workflows,
};

/// Runs before the faults, so an invalid file is an error here. These runs are never cancelled.
pub async fn begin(harness: &Harness, http: &mut Http) -> Result<()> {
    let node = Harness::http(1);
    http.require(&node, ApiRequest::new(Method::PUT, "/workflows/called").json(workflows::called())).await?;
    if harness.has_newest_rules.get() {
        harness.artifacts.are_expected.set(true);
        for form in workflows::FORMS.iter() {
            http.require(&node, ApiRequest::new(Method::POST, "/runs").json(json!({"definition": form})))
                .await?;
        }
    }
    Ok(())
}

/// Grants or rejects approvals. The pauses are long enough for some approvals to expire.
pub async fn approve(harness: Rc<Harness>, mut rng: Rng) -> Result<()> {
    while harness.phase() <= Phase::Recovery {
        sleep(Duration::from_millis(rng.u64(500..3000))).await;
        let Some(list) = harness.ask(ApiRequest::new(Method::GET, "/approvals"), &mut rng).await else {
            continue;
        };
        for id in list.body["items"].as_array().into_iter().flatten().filter_map(|item| item["id"].as_str()) {
            let path = format!("/approvals/{id}/{}", if rng.bool() { "approve" } else { "reject" });
            harness.ask(ApiRequest::new(Method::POST, &path).json(json!({"by": "admin"})), &mut rng).await;
        }
    }
    Ok(())
}
