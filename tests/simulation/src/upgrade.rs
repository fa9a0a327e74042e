//! A simulated operator who requests newer rules repeatedly. The cluster rejects this while a node supports
//! only the old ones.

use std::{rc::Rc, time::Duration};

use anyhow::Result;
use fastrand::Rng;
use hyper::Method;
use tokio::time::sleep;

use crate::{
    http::{Ask, Http},
    scene::{Phase, Scene},
};

/// Requests an upgrade of the rules repeatedly until the faults are over. The cluster rejects the request
/// while any node supports only the old rules.
pub async fn upgrade(scene: Rc<Scene>, mut rng: Rng) -> Result<()> {
    let mut http = Http::default();
    while scene.phase() <= Phase::Calm {
        sleep(Duration::from_millis(rng.u64(500..4_000))).await;
        let node = scene.any(&mut rng);
        if let Ok(reply) = http.ask(&Scene::http(node), Ask::new(Method::POST, "/cluster/upgrade")).await {
            tracing::debug!(node, status = %reply.status, rules = %reply.body["rules"], "newer rules were asked for");
        }
    }
    Ok(())
}
