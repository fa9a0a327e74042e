//! Keeps streams open on every node, to check that a node which is cut off ends them. Only a stream that has asked
//! for stale data may stay.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc, time::Duration};

use anyhow::{Result, ensure};
use futures::future::join_all;
use http_body_util::BodyExt;
use hyper::Method;
use tokio::time::sleep;

use crate::{
    harness::{Harness, Phase},
    http::{ApiRequest, Http},
};

/// The filters match no event, so a stream carries only heartbeats.
const CURRENT: [&str; 2] = ["/state/watch?pattern=quiet.*", "/events/stream?types=quiet.*"];
const STALE: &str = "/state/watch?pattern=quiet.*&consistency=stale";
/// A node needs 2 s to notice that it has no leader, and then waits 3 s for an election.
const ENDED_WITHIN: Duration = Duration::from_secs(8);
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// For each node and path, when the node last ended the stream. The value is `None` while the stream is open.
#[derive(Default)]
pub struct Streams(RefCell<BTreeMap<(u64, &'static str), Option<Duration>>>);

impl Streams {
    /// Checks a node that has been cut off from its peers since `began`.
    pub fn check_cut_off(&self, node: u64, began: Duration) -> Result<()> {
        for ((_, path), ended) in self.0.borrow().iter().filter(|((at, _), _)| *at == node) {
            let is_right = match *path {
                STALE => ended.is_none(),
                _ => ended.is_some_and(|ended| ended <= began + ENDED_WITHIN),
            };
            ensure!(
                is_right,
                "node-{node} was cut off at {began:?}, and the end of its stream {path} is {ended:?}"
            );
        }
        Ok(())
    }
}

/// Holds the streams of the first members until the faults are over.
pub async fn hold(harness: Rc<Harness>) -> Result<()> {
    let paths = |node| CURRENT.into_iter().chain([STALE]).map(move |path| (node, path));
    let streams = harness.members().into_iter().flat_map(paths);
    tokio::select! {
        biased;
        () = harness.reached(Phase::Recovery) => {}
        _ = join_all(streams.map(|(node, path)| reopen(&harness, node, path))) => {}
    }
    Ok(())
}

async fn reopen(harness: &Harness, node: u64, path: &'static str) {
    let note = |ended| harness.streams.0.borrow_mut().insert((node, path), ended);
    while harness.members().contains(&node) {
        let sent = Http::default().send(&Harness::http(node), ApiRequest::new(Method::GET, path)).await;
        if let Some(response) = sent.ok().filter(|response| response.status().is_success()) {
            note(None);
            let mut body = response.into_body();
            while let Some(Ok(_)) = body.frame().await {}
            note(turmoil::sim_elapsed());
        }
        sleep(RETRY_DELAY).await;
    }
}
