//! Tells the cluster that a handler waits for a task or a run while it holds its slot. The cluster reports handlers
//! that block each other in this way.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use super::TaskCtx;
use crate::http::Call;
use crate::wire::{ReportWait, WaitReported, paths};

/// A shorter wait is not reported.
pub(crate) const FIRST_REPORT: Duration = Duration::from_secs(1);
/// The pause after a failed report, as on a node without the route.
const FAILURE_PAUSE: Duration = Duration::from_secs(10);

tokio::task_local! {
    /// The attempt whose handler is being polled, and when any of its waits may report next.
    static ATTEMPT: (TaskCtx, Arc<Mutex<Option<Instant>>>);
}

pub(super) fn of_handler<F: Future>(ctx: &TaskCtx, handler: F) -> impl Future<Output = F::Output> + use<F> {
    ATTEMPT.scope((ctx.clone(), Arc::default()), handler)
}

pub(crate) fn is_in_handler() -> bool {
    ATTEMPT.try_with(|_| ()).is_ok()
}

/// Awaits `wait`, which lasts until the task or run `id` has ended.
pub(crate) async fn reported<T>(id: &str, wait: impl Future<Output = T>) -> T {
    let Ok((ctx, next)) = ATTEMPT.try_with(Clone::clone) else { return wait.await };
    tokio::select! {
        biased;
        result = wait => result,
        never = Box::pin(report_while_waiting(&ctx, &next, id)) => match never {},
    }
}

async fn report_while_waiting(ctx: &TaskCtx, next: &Mutex<Option<Instant>>, id: &str) -> Infallible {
    sleep(FIRST_REPORT).await;
    loop {
        let known = next.lock().filter(|at| *at > Instant::now());
        if let Some(at) = known {
            sleep_until(at).await;
            continue;
        }
        // The other waits of the attempt keep quiet during the call.
        *next.lock() = Some(Instant::now() + FIRST_REPORT);
        let pause = report(ctx, id).await.unwrap_or(FAILURE_PAUSE);
        *next.lock() = Some(Instant::now() + pause);
    }
}

async fn report(ctx: &TaskCtx, id: &str) -> Option<Duration> {
    let mut body = ReportWait::default();
    (body.token, body.id) = (ctx.token(), id.to_owned());
    let call = Call::post_repeatable(paths::fill(paths::TASK_AWAITS, ctx.task_id()), &body).ok()?;
    let answer: WaitReported = ctx.client()?.call(call).await.ok()?;
    Some(Duration::from_millis(answer.again_after))
}
