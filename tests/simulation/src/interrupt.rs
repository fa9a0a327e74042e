//! A simulated user who cancels some runs and pauses others for a while.

use std::{rc::Rc, time::Duration};

use anyhow::Result;
use fastrand::Rng;
use hyper::Method;
use tokio::time::{Instant, sleep};

use crate::{
    harness::{Harness, Interrupted, Phase},
    http::{ApiRequest, Http},
};

/// The number of most recent runs that may be interrupted. Older runs have already ended.
const LATEST: usize = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(300);

struct Paused {
    run: String,
    until: Instant,
    /// Whether the pause was acknowledged. An unacknowledged pause may still take effect.
    known: bool,
}

/// Interrupts runs until the faults are over, and then resumes all paused runs.
pub async fn interrupt(harness: Rc<Harness>, mut rng: Rng) -> Result<()> {
    let (mut http, mut paused): (Http, Vec<Paused>) = (Http::default(), Vec::new());
    while harness.phase() <= Phase::Ending {
        sleep(POLL_INTERVAL).await;
        let latest: Vec<String> = harness.started.borrow().iter().rev().take(LATEST).cloned().collect();
        if harness.phase() <= Phase::Recovery
            && rng.u32(..4) == 0
            && let Some(run) = rng.choice(latest)
        {
            let until = Instant::now() + Duration::from_millis(rng.u64(100..2000));
            let cancels = rng.bool();
            let what = if cancels { "cancel" } else { "pause" };
            let done = send_action(&harness, &mut http, &run, what, &mut rng).await;
            if !cancels && done != Some(false) {
                paused.push(Paused { run, until, known: done == Some(true) });
            }
        }
        for place in (0..paused.len()).rev() {
            let Paused { run, until, known } = &paused[place];
            if *until <= Instant::now() {
                let done = send_action(&harness, &mut http, run, "resume", &mut rng).await;
                if done == Some(true) || done == Some(false) && *known {
                    paused.swap_remove(place);
                }
            }
        }
    }
    Ok(())
}

/// Cancels, pauses or resumes a run. Returns whether the request was executed, or `None` if that is unknown.
async fn send_action(
    harness: &Harness,
    http: &mut Http,
    run: &str,
    what: &'static str,
    rng: &mut Rng,
) -> Option<bool> {
    let path = format!("/runs/{run}/{what}");
    let request = ApiRequest::new(Method::POST, &path).json(serde_json::json!({}));
    let reply = http.call(&Harness::http(harness.random_member(rng)), request).await.ok()?;
    if let Some(rev) = reply.rev.filter(|_| reply.status.is_success()) {
        harness.interrupted.borrow_mut().push(Interrupted { run: run.to_owned(), what, rev });
    }
    let refused = reply.status.is_client_error() && reply.body["executed"] == false;
    if reply.status.is_success() { Some(true) } else { refused.then_some(false) }
}
