//! Repeats a transfer that a broken connection or an outage of the cluster has ended. The attempt's clock stops
//! meanwhile, so a script that has ended in time neither times out nor runs again.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use orc_client::wire::{LogStream, codes};
use orc_client::{TaskCtx, TaskError};
use tokio::time::{Instant, sleep};

/// How often a running transfer checks the connection. A break can cost the attempt this much of its time.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long the clock stops for a transfer whose node may have been cut off.
const HANG_MAX: Duration = Duration::from_mins(10);

/// Returns `None` if the transfer has failed during a break that is now over. The caller then repeats it.
pub(crate) async fn unless_broken<T>(
    ctx: &TaskCtx,
    transfer: impl Future<Output = Result<T, TaskError>>,
) -> Option<Result<T, TaskError>> {
    let had_break = AtomicBool::new(false);
    let check = async || {
        sleep(CHECK_INTERVAL).await;
        // The transfer may end during the check, which then counts as failed.
        let before = had_break.swap(true, Relaxed);
        had_break.store(ctx.reach_cluster().await || before, Relaxed);
    };
    let watch = async {
        let node = ctx.current_node();
        while ctx.current_node() == node {
            check().await;
        }
        // Another node answers the checks now, but the transfer may hang on the one that the client has left.
        had_break.store(true, Relaxed);
        let until = Instant::now() + HANG_MAX;
        let while_it_may_hang = async {
            while Instant::now() < until {
                check().await;
            }
        };
        ctx.without_clock(while_it_may_hang).await;
        loop {
            check().await;
        }
    };
    // A check that fails does not end the transfer, because a large upload may have delayed it.
    let ended = tokio::select! {
        ended = transfer => ended,
        never = Box::pin(watch) => never,
    };
    let had_break = had_break.into_inner();
    let may_pass =
        ended.as_ref().is_err_and(|error| error.retryable || error.code == codes::STORE_UNAVAILABLE);
    // After a break, this call also tells the cluster how much time the attempt has left.
    let has_waited = (may_pass || had_break) && Box::pin(ctx.reach_cluster()).await;
    if !may_pass || ctx.is_cancelled() || !(has_waited || had_break) {
        return Some(ended);
    }
    ctx.log_to(&LogStream::System, "Trying again, because the cluster could not be reached");
    None
}
