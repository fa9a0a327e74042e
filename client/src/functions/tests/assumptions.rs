//! What happens when a program breaks an assumption of the engine: that it is deterministic, that it keeps fitting its
//! journal, that its values are JSON, that its keys are distinct, and that it awaits each call to its end.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use futures::FutureExt;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{DAY, Done, entries, fail};
use crate::functions::testing::TestRun;
use crate::wire::journal::HIDDEN_SECRET;
use crate::wire::{Ending, WaitFor};
use crate::{Flow, Function, TaskError};

async fn echo(number: u32) -> Result<u32, TaskError> {
    Ok(number)
}

async fn panic_of(mut run: TestRun<u32>) -> String {
    let panic = AssertUnwindSafe(run.result()).catch_unwind().await.expect_err("the test kit fails");
    *panic.downcast().expect("a message")
}

#[tokio::test]
async fn code_that_is_not_deterministic_fails_its_first_test() {
    for (fault, expected) in [
        ("arguments", "a#0 had other arguments in a replay"),
        ("order", "one execution called b#0, and another c#0"),
        ("keys", "one execution called d#0, and another ended before it"),
        ("result", "after d#0, it returned Ok(RawValue(0))"),
    ] {
        let executions = Arc::new(AtomicU32::new(0));
        let function = Function::new("f", async move |flow: &mut Flow, (): ()| {
            let execution = executions.fetch_add(1, Ordering::Relaxed);
            let varies = |part| if fault == part { execution.min(1) } else { 0 };
            flow.step("a", varies("arguments"), echo).await?;
            for name in if varies("order") == 0 { ["b", "c"] } else { ["c", "b"] } {
                flow.step(name, 0, echo).await?;
            }
            if varies("keys") == 0 {
                flow.step("d", 0, echo).await?;
            }
            Ok(varies("result"))
        });
        let message = panic_of(function.test(&())).await;
        assert!(message.contains(expected), "{fault}: {message}");
    }
}

#[tokio::test]
async fn a_value_that_leaves_a_step_beside_its_result_is_noticed() {
    let function = Function::new("f", async |flow: &mut Flow, (): ()| {
        let side = AtomicU32::new(0);
        flow.step("a", (), async |()| Ok(side.swap(7, Ordering::Relaxed))).await?;
        flow.step("b", side.into_inner(), echo).await
    });
    assert!(panic_of(function.test(&())).await.contains("b#0 had other arguments"));
}

fn version(change: &'static str, done: &Done) -> Function<(), u32> {
    let done = done.clone();
    Function::new("f", async move |flow: &mut Flow, (): ()| {
        let added = flow.all("both").branch(async |flow| match change {
            "" => Ok(()),
            _ => flow.step("added", (), |()| done.add("added")).await.map(drop),
        });
        let both = added.branch(async |flow| {
            let caught = match change {
                "arguments" => flow.step("a", 2, echo).await.map(drop),
                "kind" => flow.sleep("a", DAY).await,
                "fork" => flow.all::<()>("a").await.map(drop),
                "type" => flow.step("a", 1, async |_| Ok(String::new())).await.map(drop),
                _ => flow.step("a", 1, echo).await.map(drop),
            };
            caught.or(Ok(()))
        });
        both.await?;
        flow.sleep("nap", DAY).await.map(|()| 0)
    })
}

#[tokio::test]
async fn changed_code_diverges_without_seeing_an_error_or_beginning_work() {
    for change in ["arguments", "kind", "fork", "type", "only a new step"] {
        let done = Done::default();
        let mut run = version("", &done).test(&());
        run.settle().await;
        run.deploy(&version(change, &done));
        if change == "only a new step" {
            assert_eq!((run.result().await, done.list().as_str()), (Ok(0), "added"));
        } else {
            let message = panic_of(run).await;
            assert!(message.contains("does not fit the journal at both#0/1/a#0"), "{change}: {message}");
            assert_eq!(done.list(), "");
        }
    }
}

#[tokio::test]
async fn the_first_execution_sees_a_result_as_a_replay_does() {
    #[derive(Serialize, Deserialize)]
    struct Lossy(#[serde(skip)] u32, u32);
    let function = Function::new("f", async |flow: &mut Flow, (): ()| {
        Ok(flow.step("a", (), async |()| Ok(Lossy(7, 7))).await?.0)
    });
    assert_eq!(function.test(&()).result().await, Ok(0));
}

#[tokio::test]
async fn bad_values_and_keys_give_errors_that_name_the_step() {
    let function = Function::new("f", async |flow: &mut Flow, (): ()| {
        let large = "x".repeat(2 << 20);
        flow.step("tool", 1, echo).key("c7").await?;
        let errors = [
            flow.step("in", f64::NAN, async |_| Ok(())).await,
            flow.step("out", (), async |()| Ok(f64::NAN)).await.map(drop),
            flow.step("large", (), async |()| Ok(large.clone())).await.map(drop),
            flow.call("list", [1]).await,
            flow.call("big", json!({ "text": large })).await,
            flow.step("tool", 1, echo).key("c7").await.map(drop),
            flow.sleep(&large, DAY).await,
            flow.all("fork").branch(async |flow| flow.restart::<()>(()).await).await.map(drop),
            flow.race("empty").await,
            flow.spend(-1.0).await,
        ];
        Ok(errors.map(|error| error.unwrap_err().to_string()))
    });
    let expected = [
        "INVALID_PAYLOAD: the input of in has no JSON form",
        "INVALID_OUTPUT: the result of out#0 has no JSON form",
        "RESULT_TOO_LARGE: the result of large#0 has 2097154 bytes",
        "INVALID_PAYLOAD: the input of the call list must be an object",
        "PAYLOAD_TOO_LARGE: the input of big has",
        "FLOW_MISUSED: the key tool[c7] is used twice",
        "FLOW_MISUSED: the key xxx",
        "FLOW_MISUSED: the branch fork#0/0/ cannot restart",
        "FLOW_MISUSED: the race empty has no branch",
        "FLOW_MISUSED: spend needs an amount",
    ];
    for (error, start) in function.test(&()).result().await.unwrap().iter().zip(expected) {
        assert!(error.starts_with(start), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_dropped_before_its_end_fails_the_task() {
    for continues in [false, true] {
        let function = Function::new("f", async move |flow: &mut Flow, (): ()| {
            let slow = flow.step("slow", (), |()| std::future::pending::<Result<(), _>>());
            tokio::time::timeout(DAY, slow).await.ok();
            if continues { flow.step("next", 1, echo).await.or(Ok(0)) } else { Ok(0) }
        });
        let mut run = function.test(&());
        let error = run.result().await.unwrap_err();
        assert!(error.to_string().starts_with("FLOW_MISUSED: the call slow#0 was dropped"), "{error}");
        assert_eq!(entries(&run), [""; 0]);
    }
}

#[tokio::test]
async fn a_test_that_cannot_end_says_why() {
    let waits = Function::new("f", async |flow: &mut Flow, (): ()| flow.signal::<u32>("go").await);
    assert!(panic_of(waits.test(&())).await.contains(r#"waits for ["go#0"]"#));
    let calls = Function::new("f", async |flow: &mut Flow, (): ()| flow.call::<u32>("fix", ()).await);
    assert!(panic_of(calls.call("fix", json!({})).test(&())).await.contains("the call fix has no stub"));
}

#[tokio::test]
async fn a_step_whose_service_is_busy_is_not_recorded() {
    let function = Function::new("f", async |flow: &mut Flow, (): ()| {
        let ctx = flow.ctx().clone();
        let busy = async |()| {
            ctx.end_without_verdict(Ending::wait(WaitFor::Time));
            fail::<u32>("BUSY")
        };
        flow.step("prompt", (), busy).await.or(Ok(0))
    });
    let mut run = function.test(&());
    assert_eq!(run.result().await.unwrap_err().code, "BUSY");
    assert_eq!(entries(&run), [""; 0]);
}

#[tokio::test]
async fn the_kit_stores_large_values_without_a_cluster() {
    let function = Function::new("f", async |flow: &mut Flow, (): ()| {
        let ctx = flow.ctx().clone();
        let file = flow.step("write", (), async |()| ctx.store(&"x".repeat(300_000)).await).await?;
        flow.sleep("nap", DAY).await?;
        flow.step("read", &file, async |file| Ok(ctx.fetch::<String>(file).await?.len())).await
    });
    assert_eq!(function.test(&()).result().await, Ok(300_000));
}

#[tokio::test]
async fn the_hidden_digest_of_a_run_with_masked_values_fits_any_arguments() {
    let version = |pin: u32| {
        Function::new("f", async move |flow: &mut Flow, (): ()| {
            let unlocked = flow.step("unlock", pin, echo).await?;
            flow.signal::<()>("go").await.map(|()| unlocked)
        })
    };
    let mut run = version(1).test(&());
    run.settle().await;
    HIDDEN_SECRET.clone_into(&mut run.memory().lock().entries[0].digest);
    run.deploy(&version(2));
    run.signal("go", ());
    assert_eq!(run.result().await, Ok(1));
}

#[tokio::test]
async fn a_call_that_the_run_lacks_diverges() {
    let function =
        Function::new("f", async |flow: &mut Flow, (): ()| flow.call::<u32>("added", ()).await.or(Ok(0)));
    assert!(panic_of(function.test(&())).await.contains("added#0: it is not in the `calls`"));
}
