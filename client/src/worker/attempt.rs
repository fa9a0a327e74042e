//! Runs one attempt and produces its result. A panic in the handler becomes an error. After a timeout or a
//! cancellation, the handler gets a grace period to finish.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::time::sleep;

use super::handler::{StopHandle, StopReason, TaskCtx, TaskError, TaskHandler};
use super::wait_reports;
use crate::wire::session::{Complete, ComponentMessage, Fail};
use crate::wire::setup::WithVars;
use crate::wire::{Ending, Raw, WaitFor, codes};

/// The maximum size of a result that the cluster stores, in bytes.
const RESULT_MAX: usize = 256 * 1024;

/// Runs an attempt until it ends. Returns the message that reports the result to the node.
pub(super) async fn run(
    handler: Option<Arc<dyn TaskHandler>>,
    ctx: &TaskCtx,
    stop: StopHandle,
    payload: Raw,
    grace: Duration,
) -> ComponentMessage {
    let (task_id, token) = (ctx.task_id().to_owned(), ctx.token());
    let result = match handler {
        Some(handler) => {
            let work = wait_reports::of_handler(ctx, async move { handler.run(ctx.clone(), payload).await });
            supervise(work, &stop, ctx, ctx.dropped_after().unwrap_or(grace)).await
        }
        None => {
            let message = format!("this worker has no handler for {}", ctx.action());
            Err(TaskError::permanent(codes::ACTION_UNKNOWN, message))
        }
    };
    match result {
        Ok(output) if output.get().len() > RESULT_MAX => {
            let message = format!("the result has {} bytes, the limit is {RESULT_MAX}", output.get().len());
            failure(task_id, token, TaskError::permanent(codes::INVALID_OUTPUT, message)).into()
        }
        Ok(_) if ctx.vars().is_some_and(|vars| vars.get().len() > RESULT_MAX) => {
            let message = format!("the variables have more than {RESULT_MAX} bytes");
            failure(task_id, token, TaskError::permanent(codes::INVALID_OUTPUT, message)).into()
        }
        Ok(output) => Complete { task_id, token, output }.into(),
        Err(error) => {
            let output = ctx.left().filter(|output| output.get().len() <= RESULT_MAX);
            Fail { output, ..failure(task_id, token, error) }.into()
        }
    }
}

/// Adds the optional fields to the result of an attempt that has just ended.
pub(super) fn report(
    message: ComponentMessage,
    ctx: &TaskCtx,
    stop: &StopHandle,
) -> WithVars<ComponentMessage> {
    let (vars, mut ending) = match &message {
        ComponentMessage::Fail(fail) if fail.error.code == codes::TASK_PARKED => {
            let is_function = ctx.ending().wait == Some(WaitFor::Journal);
            (None, if is_function { ctx.ending() } else { Ending::wait(WaitFor::Answer) })
        }
        ComponentMessage::Fail(_) if !stop.is_stopped() => (None, ctx.ending()),
        ComponentMessage::Fail(_) => (None, Ending::default()),
        _ => (ctx.vars(), Ending::default()),
    };
    // A handler that blocks its thread can outlast its deadline unnoticed.
    let has_time = ctx.deadline().is_none_or(|deadline| !deadline.time_left().is_zero());
    ending.in_time = Some(has_time && !stop.is_stopped());
    let mut report = WithVars::new(message, vars);
    report.ending = ending;
    report
}

/// The message that reports a failed attempt.
pub(super) fn failure(task_id: String, token: u64, error: TaskError) -> Fail {
    let retry_after = error.retry_after.map(|pause| u64::try_from(pause.as_millis()).unwrap_or(u64::MAX));
    Fail { task_id, token, error: error.into_body(), retry_after, output: None }
}

async fn supervise(
    work: impl Future<Output = Result<Raw, TaskError>>,
    stop: &StopHandle,
    ctx: &TaskCtx,
    grace: Duration,
) -> Result<Raw, TaskError> {
    let mut work = pin!(AssertUnwindSafe(work).catch_unwind());
    let at_deadline = async {
        match ctx.deadline() {
            Some(deadline) => deadline.passed().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        _ = stop.stopped() => {}
        result = &mut work => return result.unwrap_or_else(|panic| Err(panicked(panic.as_ref()))),
        () = at_deadline => stop.stop(StopReason::Deadline),
    }
    let after_grace = async {
        sleep(grace).await;
        ctx.await_delays().await;
    };
    let late = tokio::select! {
        biased;
        result = work => Some(result),
        () = after_grace => None,
    };
    match (stop.stopped().await, late) {
        (StopReason::Cancelled(reason), late) => {
            if let Some(Ok(Ok(output))) = late {
                ctx.leave_result(output);
            }
            Err(TaskError::cancelled(reason))
        }
        (StopReason::Deadline, Some(Ok(Ok(output)))) => Ok(output),
        (StopReason::Deadline, Some(Ok(Err(error)))) if error.is_parked() => Err(error),
        (StopReason::Deadline, _) => {
            Err(TaskError::new(codes::TASK_TIMEOUT, "the attempt did not end before its deadline"))
        }
    }
}

/// Converts a panic in a handler into an error.
pub(crate) fn panicked(panic: &(dyn Any + Send)) -> TaskError {
    let text =
        panic.downcast_ref::<&str>().copied().or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    TaskError::new(codes::HANDLER_PANIC, format!("the handler panicked: {}", text.unwrap_or("no text")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::handler::{FnHandler, TaskCtx};
    use super::*;
    use crate::wire::{session::TaskOrder, setup::Grace};
    use crate::worker::{logs::Logs, time::ClusterTime};

    const GRACE: Duration = Duration::from_secs(5);

    fn order(payload: &str, deadline: Option<u64>) -> TaskOrder {
        let mut order: TaskOrder =
            serde_json::from_str(&format!(r#"{{"taskId":"t","token":1,"action":"a","payload":{payload}}}"#))
                .expect("reads");
        order.deadline = deadline;
        order
    }

    /// Runs `handler` and returns its output or error code. If the payload is `99`, the attempt is cancelled
    /// as soon as it starts.
    async fn outcome<F, Work>(payload: &str, deadline: Option<u64>, handler: F) -> String
    where
        F: Fn(TaskCtx, u64) -> Work + Send + Sync + 'static,
        Work: Future<Output = Result<u64, TaskError>> + Send + 'static,
    {
        let order = order(payload, deadline);
        let payload = order.payload.clone();
        let (ctx, stop) = TaskCtx::detached(order);
        if payload.get() == "99" {
            stop.cancel("enough");
        }
        match run(Some(Arc::new(FnHandler::new(handler))), &ctx, stop, payload, GRACE).await {
            ComponentMessage::Complete(complete) => complete.output.get().to_owned(),
            ComponentMessage::Fail(fail) => format!("{} {:?}", fail.error.code, fail.error.retryable),
            other => panic!("no outcome: {other:?}"),
        }
    }

    async fn never(_: TaskCtx, _: u64) -> Result<u64, TaskError> {
        std::future::pending().await
    }

    #[tokio::test(start_paused = true)]
    async fn each_kind_of_failure_has_its_code() {
        assert_eq!(outcome("2", None, async |_, n| Ok(n * 2)).await, "4");
        assert_eq!(outcome("\"2\"", None, async |_, n| Ok(n)).await, "INVALID_PAYLOAD Some(false)");
        assert_eq!(outcome("2", None, async |_, n| Ok(1 / (n - 2))).await, "HANDLER_PANIC Some(true)");
        assert_eq!(
            outcome("2", None, |_, _| -> std::future::Ready<_> { panic!("early") }).await,
            "HANDLER_PANIC Some(true)"
        );
        assert_eq!(outcome("2", Some(1), never).await, "TASK_TIMEOUT Some(true)");
        assert_eq!(outcome("99", None, never).await, "CANCELLED Some(false)");
        let late = async |ctx: TaskCtx, n| {
            ctx.cancelled().await;
            Ok(n)
        };
        assert_eq!(outcome("2", Some(1), late).await, "2");
        assert_eq!(outcome("99", None, late).await, "CANCELLED Some(false)");
    }

    #[tokio::test(start_paused = true)]
    async fn a_stopped_handler_has_the_grace_of_its_step_and_keeps_its_output() {
        for (grace, kept) in [(None, None), (Some(Grace::new(GRACE * 2, GRACE)), Some("7"))] {
            let order = order("7", None);
            let payload = order.payload.clone();
            let (ctx, stop) = TaskCtx::detached(order);
            stop.cancel("enough");
            let slow = FnHandler::new(|_: TaskCtx, number: u64| async move {
                tokio::time::sleep(GRACE * 2).await;
                Ok::<_, TaskError>(number)
            });
            match run(Some(Arc::new(slow)), &ctx.with_grace(grace), stop, payload, GRACE).await {
                ComponentMessage::Fail(fail) => {
                    assert_eq!(fail.output.as_ref().map(|output| output.get()), kept)
                }
                other => panic!("no failure: {other:?}"),
            }
        }
    }

    #[tokio::test]
    async fn a_failed_attempt_can_have_an_output() {
        let left = async |output: String| {
            let (ctx, stop) = TaskCtx::detached(order("1", None));
            let handler = FnHandler::new(move |ctx: TaskCtx, _: u64| {
                ctx.leave(&json!({ "server": output }));
                async { Err::<u64, _>(TaskError::new("EXIT_1", "why")) }
            });
            let payload = crate::wire::raw(&json!(1)).expect("writes");
            match run(Some(Arc::new(handler)), &ctx, stop, payload, GRACE).await {
                ComponentMessage::Fail(fail) => fail.output.map(|output| output.get().to_owned()),
                other => panic!("no failure: {other:?}"),
            }
        };
        assert_eq!(left("s1".to_owned()).await.as_deref(), Some(r#"{"server":"s1"}"#));
        assert_eq!(left("x".repeat(RESULT_MAX)).await, None, "the value is too long");
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_are_sent_while_an_attempt_works() {
        let (heartbeats, mut receiver) = tokio::sync::mpsc::channel(64);
        let mut order = order("1", None);
        order.heartbeat_timeout = Some(300);
        let (ctx, _stop) =
            TaskCtx::attached(order, ClusterTime::new(None), Logs::default(), Some(heartbeats));
        ctx.alive_while(tokio::time::sleep(Duration::from_millis(950))).await;
        drop(ctx);
        let mut received = Vec::new();
        while let Some(attempt) = receiver.recv().await {
            received.push((attempt.task_id, attempt.token));
        }
        assert_eq!(received, vec![("t".to_owned(), 1); 10], "one heartbeat every 100 ms");
    }

    #[tokio::test]
    async fn an_unknown_action_is_not_retried() {
        let (ctx, stop) = TaskCtx::detached(order("1", None));
        let payload = crate::wire::raw(&json!(1)).expect("writes");
        let ComponentMessage::Fail(fail) = run(None, &ctx, stop, payload, GRACE).await else {
            panic!("no handler")
        };
        assert_eq!((fail.error.code.as_str(), fail.error.retryable), (codes::ACTION_UNKNOWN, Some(false)));
    }
}
