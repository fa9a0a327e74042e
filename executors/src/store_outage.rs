//! Repeats a transfer that an attempt cannot do without, while the artifact store is unavailable. The wait ends
//! before the attempt's `timeout`, because an attempt that times out is executed again.

use std::time::Duration;

use orc_client::wire::{LogStream, codes};
use orc_client::{TaskCtx, TaskError};
use tokio::time::{Instant, sleep, timeout};

use crate::cluster_outage::unless_broken;
use crate::setup::{FILES_FAILED, transfer_failed, unless_cancelled};

const OUTAGE_MAX: Duration = Duration::from_secs(30 * 60);
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The time to report the failure of an upload that has neither ended nor failed.
const RESERVE_MAX: Duration = Duration::from_secs(10);

/// Whether the attempt has done its work when it needs the store.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Work {
    /// The work keeps half of the remaining time, and another attempt may follow.
    Pending,
    /// Another attempt would repeat the work only to meet the same store, so the failure is permanent.
    Done,
}

pub(crate) async fn wait_out<T, F>(
    ctx: &TaskCtx,
    work: Work,
    mut transfer: impl FnMut() -> F,
) -> Result<T, TaskError>
where
    F: Future<Output = Result<T, TaskError>>,
{
    loop {
        if let Some(ended) = unless_broken(ctx, Box::pin(wait_for_store(ctx, work, &mut transfer))).await {
            return ended;
        }
    }
}

async fn wait_for_store<T, F>(
    ctx: &TaskCtx,
    work: Work,
    mut transfer: impl FnMut() -> F,
) -> Result<T, TaskError>
where
    F: Future<Output = Result<T, TaskError>>,
{
    let left = ctx.time_left().filter(|_| work == Work::Done && !ctx.is_cancelled());
    let limit = left.map_or(Duration::MAX, |left| left - RESERVE_MAX.min(left / 5));
    let mut last = match timeout(limit, Box::pin(transfer())).await.map_err(|_| out_of_time())? {
        Err(error) if error.code == codes::STORE_UNAVAILABLE && !ctx.is_cancelled() => error,
        ended => return ended,
    };
    let limit = match work {
        Work::Pending => ctx.time_left().map_or(Duration::MAX, |left| left / 2),
        Work::Done => time_for_uploads(ctx),
    };
    let (began, mut pause) = (Instant::now(), PAUSE_MIN);
    while began.elapsed() + pause < limit.min(OUTAGE_MAX) {
        ctx.log_to(&LogStream::System, format!("Trying again in {} s: {}", pause.as_secs(), last.message));
        unless_cancelled(ctx, sleep(pause)).await?;
        pause = (pause * 2).min(PAUSE_MAX);
        match timeout(limit.saturating_sub(began.elapsed()), Box::pin(transfer())).await {
            Ok(Err(error)) if may_pass(&error) && !ctx.is_cancelled() => last = error,
            Ok(ended) => return ended,
            Err(_) => break,
        }
    }
    Err(TaskError { retryable: work == Work::Pending, ..last })
}

/// Slow uploads must not make a step that has done its work exceed its time limit.
pub(crate) fn time_for_uploads(ctx: &TaskCtx) -> Duration {
    ctx.time_left().map_or(Duration::MAX, |left| left / 5 * 4)
}

/// Limits the upload of a checkpoint or a transcript, so that a frozen store leaves time for the step's work.
pub(crate) async fn in_spare_time<T>(
    ctx: &TaskCtx,
    upload: impl Future<Output = Result<T, orc_client::Error>>,
) -> Result<T, TaskError> {
    let limit = ctx.time_left().filter(|_| !ctx.is_cancelled()).map_or(Duration::MAX, |left| left / 3);
    let ended = timeout(limit, upload).await.map_err(|_| TaskError { retryable: true, ..out_of_time() })?;
    ended.map_err(transfer_failed)
}

pub(crate) fn out_of_time() -> TaskError {
    let message = "an upload cannot finish within the step's `timeout`: raise it, or check `orc status`";
    TaskError::permanent(codes::STORE_UNAVAILABLE, message)
}

/// An election or a restart of a node during the outage does not end the wait.
fn may_pass(error: &TaskError) -> bool {
    error.retryable && ![FILES_FAILED, codes::ARTIFACT_LOST].contains(&error.code.as_str())
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;
    use crate::tests::context;

    const DOWN: &str = codes::STORE_UNAVAILABLE;

    #[tokio::test(start_paused = true)]
    async fn only_an_outage_of_the_store_is_waited_out() {
        let table = [
            (vec![DOWN; 20], None),
            (vec![DOWN, codes::NO_LEADER, DOWN], None),
            (vec![DOWN, codes::ARTIFACT_LOST], Some(codes::ARTIFACT_LOST)),
            (vec![codes::INSUFFICIENT_STORAGE], Some(codes::INSUFFICIENT_STORAGE)),
        ];
        for (failures, expected) in table {
            let (ctx, _stop) = context();
            let mut errors = failures.iter().map(|code| TaskError::new(*code, ""));
            let ended = wait_out(&ctx, Work::Done, || ready(errors.next().map_or(Ok(()), Err))).await;
            assert_eq!(ended.err(), expected.map(|code| TaskError::new(code, "")), "{failures:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lasting_outage_does_not_repeat_finished_work() {
        for (work, is_retried) in [(Work::Done, false), (Work::Pending, true)] {
            let ((ctx, _stop), began) = (context(), Instant::now());
            let ended = wait_out(&ctx, work, || ready(Err::<(), _>(TaskError::new(DOWN, "")))).await;
            assert_eq!(ended.unwrap_err().retryable, is_retried, "{work:?}");
            assert!(began.elapsed().abs_diff(OUTAGE_MAX) <= PAUSE_MAX);
        }
    }
}
