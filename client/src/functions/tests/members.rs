//! The rules of each member of `Flow`.

use std::time::Duration;

use serde_json::{Value, json};

use super::{DAY, Done, HOUR, entries, fail};
use crate::wire::questions::Question;
use crate::{Flow, Function, TaskError};

#[tokio::test]
async fn a_step_is_tried_as_often_as_its_error_and_options_allow() {
    let tries = Function::new("tries", async |flow: &mut Flow, (): ()| {
        let done = Done::default();
        let busy = async |name| Err::<(), _>(TaskError::new("BUSY", done.add(name).await?.to_string()));
        let broken = async |name| Err::<(), _>(TaskError::permanent("NO", done.add(name).await?.to_string()));
        let errors = [
            flow.step("plain", "a", busy).await,
            flow.step("effects", "b", busy).effects().await,
            flow.step("five", "c", busy).attempts(5).backoff(DAY).await,
            flow.step("permanent", "d", broken).await,
            flow.step("panics", 0, async |zero: u32| Ok(1 / zero)).attempts(1).await.map(drop),
        ];
        Ok(errors.map(|error| error.unwrap_err()).map(|error| (error.code, error.message, error.retryable)))
    });
    let errors = tries.test(&()).result().await.unwrap();
    assert_eq!(errors.each_ref().map(|error| &error.1)[..4], ["3", "1", "5", "1"]);
    assert_eq!(errors[4].0, "HANDLER_PANIC");
    assert!(errors.iter().all(|error| !error.2), "a recorded failure is final");
}

#[tokio::test]
async fn a_retry_repeats_only_the_step_that_ended_the_function() {
    let done = Done::default();
    let steps = done.clone();
    let function = Function::new("f", async move |flow: &mut Flow, (): ()| {
        let flaky = async |name| if steps.add(name).await? == 1 { fail("DOWN") } else { Ok(name.len()) };
        let handled = flow.step("handled", "handled", flaky).await.unwrap_or(0);
        Ok(handled + flow.step("last", "last", flaky).await?)
    });
    let mut run = function.test(&());
    assert_eq!(run.result().await, fail("DOWN"));
    run.retry();
    assert_eq!((run.result().await, done.list().as_str()), (Ok(4), "handled, last, last"));
}

#[tokio::test]
async fn a_retry_does_not_repeat_effects_whose_result_was_not_recorded() {
    let done = Done::default();
    let steps = done.clone();
    let function = Function::new("f", async move |flow: &mut Flow, (): ()| {
        let pay = async |name| steps.add(name).await.map(|_| "x".repeat(300_000));
        Ok(flow.step("pay", "pay", pay).effects().await?.len())
    });
    let mut run = function.test(&());
    assert_eq!(run.result().await.unwrap_err().code, "RESULT_TOO_LARGE");
    run.retry();
    assert!(run.result().await.unwrap_err().message.contains("it has had its effects"));
    assert_eq!(done.list(), "pay");
}

#[tokio::test]
async fn a_timeout_differs_from_a_signal_without_data() {
    let function = Function::new("f", async |flow: &mut Flow, (): ()| {
        let first = flow.signal_within::<Value>("s", HOUR).await?;
        let wrong = flow.signal::<u32>("s").await.unwrap_err();
        let third = flow.signal_within::<Value>("s", HOUR).await?;
        Ok(format!("{first:?} {} {third:?}", wrong.code))
    });
    let mut run = function.test(&());
    run.signal("s", ());
    run.signal("s", "text");
    assert_eq!(run.result().await.unwrap(), "Some(Null) INVALID_PAYLOAD None");
}

#[tokio::test]
async fn a_map_keeps_its_limit_and_the_order_of_its_items() {
    let function = Function::new("f", async |flow: &mut Flow, (): ()| {
        let unit = HOUR;
        let nap = flow.map("naps", [3, 1, 1, 1], async |flow, hours: u32| {
            flow.sleep("nap", unit * hours).await?;
            Ok(hours)
        });
        nap.limit(2).await
    });
    let mut run = function.test(&());
    run.settle().await;
    assert_eq!(run.waiting(), ["naps#0/0/nap#0", "naps#0/1/nap#0"]);
    assert_eq!((run.result().await, run.elapsed()), (Ok(vec![3, 1, 1, 1]), HOUR * 3));
}

#[tokio::test]
async fn a_fan_out_is_split_into_writes_that_the_cluster_accepts() {
    let function = Function::new("f", async |flow: &mut Flow, (): ()| {
        let texts = flow.map("items", 0..600, async |flow, item: usize| {
            flow.step("text", item, async |item| Ok("x".repeat(if item < 6 { 250_000 } else { 1 }))).await
        });
        Ok(texts.await?.concat().len())
    });
    assert_eq!(function.test(&()).result().await, Ok(1_500_594));
}

#[tokio::test]
async fn all_waits_for_each_branch_and_returns_the_error_of_the_first() {
    let function = Function::new("f", async |flow: &mut Flow, (): ()| {
        let all = flow.all("all").branch(async |flow| flow.sleep("a", HOUR).await.and(fail("FIRST")));
        all.branch(async |_| fail("SECOND")).branch(async |flow| flow.sleep("c", DAY).await).await
    });
    let mut run = function.test(&());
    assert_eq!((run.result().await, run.elapsed()), (fail("FIRST"), DAY));
}

fn tools(done: &Done, order: [&'static str; 2]) -> Function<(), Vec<String>> {
    let done = done.clone();
    Function::new("tools", async move |flow: &mut Flow, (): ()| {
        let calls = order.map(str::to_owned);
        let results = flow.map_keyed(
            "tools",
            &calls,
            |id| (*id).clone(),
            async |flow, id| {
                flow.step("run", id, |id| done.add(id)).await?;
                flow.signal::<String>(id).await
            },
        );
        results.await
    })
}

#[tokio::test]
async fn keyed_branches_may_change_their_order() {
    let done = Done::default();
    let mut run = tools(&done, ["c1", "c2"]).test(&());
    run.settle().await;
    assert_eq!(run.waiting(), ["tools#0/[c1]/c1#0", "tools#0/[c2]/c2#0"]);
    run.deploy(&tools(&done, ["c2", "c1"]));
    run.signal("c1", "one");
    run.signal("c2", "two");
    assert_eq!(run.result().await.unwrap(), ["two", "one"]);
    assert_eq!(done.list(), "c1, c2");
    assert_eq!(tools(&done, ["c1", "c1"]).test(&()).result().await.unwrap_err().code, "FLOW_MISUSED");
}

#[tokio::test]
async fn the_older_signal_wins_a_race_and_the_other_returns_to_the_run() {
    let done = Done::default();
    let steps = done.clone();
    let function = Function::new("f", async move |flow: &mut Flow, (): ()| {
        let accept = flow.race("choice").branch(async |flow| {
            let order = flow.signal::<String>("accept").await?;
            flow.step("ship", (), |()| steps.add("ship")).await?;
            Ok(order)
        });
        let winner = accept.branch(async |flow| flow.signal("decline").await).await?;
        Ok([winner, flow.signal("accept").await?])
    });
    let mut run = function.test(&());
    run.signal("decline", "no");
    run.signal("accept", "yes");
    assert_eq!(run.result().await.unwrap(), ["no", "yes"]);
    assert_eq!(done.list(), "", "a loser begins no step");
}

#[tokio::test(start_paused = true)]
async fn a_timer_wins_against_a_step_that_never_ends() {
    let function = Function::new("f", async |flow: &mut Flow, (): ()| {
        let slow =
            flow.race("limit").branch(async |flow| flow.step("slow", (), |()| std::future::pending()).await);
        slow.branch(async |flow| flow.sleep("limit", Duration::from_secs(90)).await).await
    });
    let mut run = function.test(&());
    run.result().await.unwrap();
    assert_eq!(
        entries(&run),
        ["limit#0/1/limit#0 waiting", "limit#0/1/limit#0 completed", "limit#0 completed"]
    );
}

#[tokio::test]
async fn calls_questions_and_costs_are_recorded() {
    let function = Function::new("repair", async |flow: &mut Flow, (): ()| {
        let patch: String = flow.call("fix", json!({ "task": "typo" })).await?;
        flow.map("costs", [0.25, 0.5], async |flow, usd| flow.spend(usd).await).await?;
        let first = flow.ask(&Question::new("", format!("Publish {patch}?"))).await?;
        let second = flow.ask(&Question::new("", "Announce?")).await?;
        Ok((first.approved, second.timed_out))
    });
    let mut run = function.call("fix", json!({ "agent": { "prompt": "${{ call.task }}" } })).test(&());
    run.stub("fix", HOUR, |input: Value| Ok(input["task"].clone()));
    run.advance(HOUR).await;
    assert_eq!(run.decide(true).await.prompt, "Publish typo?");
    assert_eq!(run.result().await, Ok((true, true)));
    assert_eq!((run.spent_usd(), run.elapsed()), (0.75, HOUR + DAY));
}

#[tokio::test]
async fn a_restart_empties_the_journal_and_keeps_the_signals() {
    let counter =
        Function::new("counter", async |flow: &mut Flow, sum: u32| match flow.signal::<u32>("add").await? {
            0 => Ok(sum),
            added => flow.restart(sum + added).await,
        });
    let mut run = counter.test(&1);
    run.signal("add", 2);
    run.signal("add", 3);
    run.settle().await;
    assert_eq!(entries(&run), ["restart#0 completed", "add#0 waiting"]);
    run.signal("add", 0);
    assert_eq!(run.result().await, Ok(6));
}

#[tokio::test]
async fn each_branch_sees_a_cancel_once_and_can_then_clean_up() {
    let function = Function::new("f", async |flow: &mut Flow, (): ()| {
        let naps = flow.map("naps", 0..2, async |flow, _: u32| flow.sleep("nap", DAY).await).limit(1).await;
        flow.sleep("cleanup", HOUR).await?;
        Ok(naps.unwrap_err().code)
    });
    let mut run = function.test(&());
    run.settle().await;
    run.cancel("enough");
    assert_eq!(run.result().await.unwrap(), "CANCELLED");
    let expected = ["naps#0/0/nap#0 cancelled", "naps#0/1/nap#0 cancelled", "cleanup#0 waiting"];
    assert_eq!(entries(&run)[1..4], expected);
}

#[test]
fn the_definition_has_one_step_with_the_added_fields() {
    let function = Function::new("f", async |_: &mut Flow, (): ()| Ok(()))
        .call("test", json!({ "run": "make" }))
        .step_field("cancelGrace", "5m")
        .workflow_field("budget", 3);
    let calls = json!({ "test": { "run": "make" } });
    let step =
        json!({ "id": "main", "action": "f", "with": "${{ inputs }}", "cancelGrace": "5m", "calls": calls });
    assert_eq!(function.definition(), json!({ "name": "f", "budget": 3, "steps": [step] }));
}
