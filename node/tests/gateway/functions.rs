//! Law 15 on a real node: durable functions of the Rust library, with workers that are killed and replaced.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use orc_client::wire::questions::Question;
use orc_client::wire::{Decide, PageQuery, RetryRun, TasksQuery};
use orc_client::{Client, Flow, Function, RunHandle, RunStatus, TaskError, Worker, WorkerError};
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::node::{WAIT_TIMEOUT, shared, until};

const DAY: Duration = Duration::from_hours(24);

/// The work that steps have done, in order.
#[derive(Clone, Default)]
struct Done(Arc<Mutex<Vec<String>>>);

impl Done {
    /// Returns how often this work has now been done.
    async fn add(&self, work: &str) -> Result<usize, TaskError> {
        let mut done = self.0.lock().expect("no step has panicked");
        done.push(work.to_owned());
        Ok(done.iter().filter(|other| *other == work).count())
    }

    fn list(&self) -> String {
        self.0.lock().expect("no step has panicked").join(", ")
    }
}

/// A worker that dies without draining when it is dropped.
struct Killable(JoinHandle<Result<(), WorkerError>>);

impl Drop for Killable {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn spawn(worker: Worker) -> Killable {
    Killable(tokio::spawn(worker.run(std::future::pending())))
}

/// Starts a worker with one slot, so a wait that kept its slot would block the others.
fn serve<In, Out>(orc: &Client, function: &Function<In, Out>) -> Killable {
    spawn(Worker::new(orc.clone()).slots(1).function(function))
}

async fn client() -> Client {
    Client::builder().nodes([shared().await.base.clone()]).build().expect("a client")
}

async fn start<Out>(orc: &Client, function: &Function<(), Out>) -> RunHandle {
    function.start(orc, &()).send().await.expect("the run starts")
}

async fn output(run: &RunHandle) -> Value {
    run.wait().timeout(WAIT_TIMEOUT).await.expect("the run ends").output().expect("the run completes")
}

async fn task_of(orc: &Client, run: &RunHandle) -> Option<orc_client::wire::TaskView> {
    let query = TasksQuery { run_id: Some(run.id().to_owned()), ..TasksQuery::default() };
    orc.tasks().list(&query).await.expect("a list").items.pop()
}

/// Waits until the run's task has given up its slot, and has this many open waits.
async fn parked(orc: &Client, run: &RunHandle, wait_count: usize) {
    until(|| async {
        let task = task_of(orc, run).await?;
        let journal = orc.journal(&task.id).await.expect("a journal");
        (task.token.is_none() && journal.open.len() == wait_count).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_killed_worker_repeats_only_the_running_step_without_effects() {
    let (orc, done) = (client().await, Done::default());
    let steps = done.clone();
    let function = Function::new("fn-killed", async move |flow: &mut Flow, (): ()| {
        let hangs_once = async |work| match steps.add(work).await? {
            1 => std::future::pending().await,
            count => Ok(count),
        };
        flow.step("first", "first", |work| steps.add(work)).await?;
        let both = flow.map("both", ["plain", "payment"], async |flow, work| {
            let step = flow.step("work", work, hangs_once);
            let result = if work == "payment" { step.effects().await } else { step.await };
            Ok(result.map_or_else(|error| error.code, |count| count.to_string()))
        });
        both.await
    });
    let worker = serve(&orc, &function);
    let run = start(&orc, &function).await;
    until(|| async { (done.list() == "first, plain, payment").then_some(()) }).await;
    drop(worker);
    let _worker = serve(&orc, &function);
    assert_eq!(output(&run).await, json!(["2", "OUTCOME_UNKNOWN"]));
    assert_eq!(done.list(), "first, plain, payment, plain");
}

#[tokio::test]
async fn waits_hold_no_slot_and_survive_their_worker() {
    let orc = client().await;
    let function = Function::new("fn-waits", async |flow: &mut Flow, (): ()| {
        flow.sleep("nap", Duration::from_millis(50)).await?;
        let none = flow.signal_within::<Value>("never", Duration::from_millis(50)).await?;
        let null = flow.signal_within::<Value>("go", DAY).await?;
        let answer = flow.ask(&Question::new("", "Which?")).await?;
        Ok(format!("{none:?} {null:?} {:?}", answer.comment))
    });
    let worker = serve(&orc, &function);
    let runs = [start(&orc, &function).await, start(&orc, &function).await];
    for run in &runs {
        run.signal("go", &()).await.expect("the signal is stored");
    }
    let questions = until(|| async {
        let mut open = orc.approvals().list(&PageQuery::default()).await.expect("a list").items;
        open.retain(|question| runs.iter().any(|run| run.id() == question.run_id));
        (open.len() == 2).then_some(open)
    })
    .await;
    drop(worker);
    let _worker = serve(&orc, &function);
    let words: Decide = serde_json::from_value(json!({ "comment": "this" })).expect("an answer");
    for question in questions {
        orc.approvals().approve(&question.id, &words).await.expect("the answer is accepted");
    }
    for run in &runs {
        assert_eq!(output(run).await, r#"None Some(Null) Some("this")"#);
    }
}

#[tokio::test]
async fn the_older_signal_wins_a_race_and_the_other_returns_to_the_run() {
    let orc = client().await;
    let function = Function::new("fn-race", async |flow: &mut Flow, (): ()| {
        flow.signal::<String>("go").await?;
        let accept = flow.race("choice").branch(async |flow| flow.signal::<String>("accept").await);
        let winner = accept.branch(async |flow| flow.signal("decline").await).await?;
        let slow =
            flow.race("limit").branch(async |flow| flow.step("slow", (), |()| std::future::pending()).await);
        slow.branch(async |flow| flow.sleep("limit", Duration::from_millis(50)).await).await?;
        Ok([winner, flow.signal("accept").await?])
    });
    let _worker = serve(&orc, &function);
    let run = start(&orc, &function).await;
    for name in ["decline", "accept", "go"] {
        run.signal(name, &name).await.expect("the signal is stored");
    }
    assert_eq!(output(&run).await, json!(["decline", "accept"]));
}

#[tokio::test]
async fn calls_run_as_children_and_a_replay_spends_nothing() {
    let orc = client().await;
    let function = Function::new("fn-calls", async |flow: &mut Flow, (): ()| {
        let doubled = flow.map("numbers", [1, 2, 3], async |flow, number: u32| {
            flow.spend(0.25).await?;
            flow.call::<u32>("double", json!({ "number": number })).await
        });
        let doubled = doubled.await?;
        Ok((doubled, flow.spend(0.5).await.expect_err("the budget is used up").code))
    });
    let double = json!({ "action": "fn-double", "with": { "number": "${{ call.number }}" } });
    let function = function.call("double", double).workflow_field("budget", json!({ "run": 1 }));
    let double = async |_, with: Value| Ok(with["number"].as_u64().map(|number| number * 2));
    let _worker = spawn(Worker::new(orc.clone()).slots(1).function(&function).task_fn("fn-double", double));
    let run = start(&orc, &function).await;
    assert_eq!(output(&run).await, json!([[2, 4, 6], "BUDGET_EXCEEDED"]));
    let budgets = orc.budgets().list(&PageQuery::default()).await.expect("a list").items;
    let own = budgets.iter().find(|account| account.key.contains(run.id())).expect("the run's account");
    assert_eq!(own.spent_usd, 1.25);
}

#[tokio::test]
async fn a_restart_empties_the_journal_and_keeps_the_signals() {
    let orc = client().await;
    let function = Function::new("fn-restart", async |flow: &mut Flow, input: Value| {
        let sum = input["sum"].as_u64().unwrap_or_default();
        match flow.signal::<u64>("add").await? {
            0 => Ok(sum),
            added => flow.restart(json!({ "sum": sum + added })).await,
        }
    });
    let run = function.start(&orc, &json!({ "sum": 1 })).send().await.expect("the run starts");
    for added in [2, 3] {
        run.signal("add", &added).await.expect("the signal is stored");
    }
    let _worker = serve(&orc, &function);
    parked(&orc, &run, 1).await;
    let task = task_of(&orc, &run).await.expect("a task");
    let journal = orc.journal(&task.id).await.expect("a journal");
    assert_eq!(Vec::from_iter(journal.entries.iter().map(|entry| &entry.key)), ["restart#0", "add#0"]);
    run.signal("add", &0).await.expect("the signal is stored");
    assert_eq!(output(&run).await, 6);
}

#[tokio::test]
async fn a_cancelled_function_cleans_up() {
    let (orc, done) = (client().await, Done::default());
    let steps = done.clone();
    let function = Function::new("fn-cancel", async move |flow: &mut Flow, (): ()| {
        let error = flow.sleep("nap", DAY).await.expect_err("the run is cancelled");
        flow.sleep("cool-down", Duration::from_millis(50)).await?;
        flow.step("undo", &error.code, |code| steps.add(code)).await?;
        Err::<(), _>(error)
    });
    let _worker = serve(&orc, &function);
    let run = start(&orc, &function).await;
    parked(&orc, &run, 1).await;
    run.cancel(None).await.expect("the run can be cancelled");
    let ended = run.wait().timeout(WAIT_TIMEOUT).await.expect("the run ends");
    assert_eq!((ended.status(), done.list().as_str()), (&RunStatus::Cancelled, "CANCELLED"));
}

#[tokio::test]
async fn a_retry_of_the_run_repeats_only_the_failed_step() {
    let (orc, done) = (client().await, Done::default());
    let steps = done.clone();
    let function = Function::new("fn-retry", async move |flow: &mut Flow, (): ()| {
        flow.step("charge", "charge", |work| steps.add(work)).effects().await?;
        let fails_once = async |work| match steps.add(work).await? {
            1 => Err(TaskError::new("DOWN", "the carrier is down")),
            count => Ok(count),
        };
        flow.step("ship", "ship", fails_once).attempts(1).await
    });
    let function = function.step_field("retry", json!({ "limit": 3 }));
    let _worker = serve(&orc, &function);
    let run = start(&orc, &function).await;
    let step = run.wait().timeout(WAIT_TIMEOUT).await.expect("the run ends").steps()[0].clone();
    assert_eq!((step.error.expect("an error").code.as_str(), step.attempts), ("DOWN", 1));
    let retry = run.retry(&RetryRun::default()).await.expect("the run can be retried");
    assert_eq!(output(&orc.runs().handle(retry.run_id)).await, 2);
    assert_eq!(done.list(), "charge, ship, ship");
}

#[tokio::test]
async fn changed_code_is_found_by_the_check_and_pauses_the_run() {
    let orc = client().await;
    let version = |price: u32| {
        Function::new("fn-changed", async move |flow: &mut Flow, (): ()| {
            let charged = flow.step("charge", price, async |price| Ok(price)).await?;
            flow.signal::<()>("go").await.map(|()| charged)
        })
    };
    let worker = serve(&orc, &version(1));
    let run = start(&orc, &version(1)).await;
    parked(&orc, &run, 1).await;
    assert_eq!(version(1).check(&orc).await.expect("the check runs"), []);
    let found = version(2).check(&orc).await.expect("the check runs");
    assert_eq!(
        Vec::from_iter(found.iter().map(|one| (one.run_id.as_deref(), &*one.key))),
        [(Some(run.id()), "charge#0")]
    );

    drop(worker);
    let worker = serve(&orc, &version(2));
    run.signal("go", &()).await.expect("the signal is stored");
    until(|| async { (run.get().await.expect("a run").status == RunStatus::Paused).then_some(()) }).await;
    drop(worker);
    let _worker = serve(&orc, &version(1));
    run.resume(None).await.expect("the run can be resumed");
    assert_eq!(output(&run).await, 1);
}

#[tokio::test]
async fn a_deployment_interrupts_no_step_with_effects() {
    let (orc, done) = (client().await, Done::default());
    let payroll = |pause: Duration| {
        let steps = done.clone();
        Function::new("fn-deployed", async move |flow: &mut Flow, (): ()| {
            let pay = async |work| {
                tokio::time::sleep(pause).await;
                steps.add(work).await
            };
            let mut count = 0;
            for _ in 0..30 {
                count = flow.step("pay", "pay", pay).effects().await?;
            }
            Ok(count)
        })
    };
    let (slow, quick) = (payroll(Duration::from_millis(300)), payroll(Duration::ZERO));
    let worker = Worker::new(orc.clone()).drain_timeout(Duration::from_secs(5)).function(&slow).start();
    let run = start(&orc, &slow).await;
    until(|| async { (!done.list().is_empty()).then_some(()) }).await;
    worker.stop().await.expect("the worker drains");
    let _worker = serve(&orc, &quick);
    assert_eq!(output(&run).await, 30);
}

#[tokio::test]
async fn a_paused_function_begins_no_further_step() {
    let (orc, done) = (client().await, Done::default());
    let (steps, pauser) = (done.clone(), orc.clone());
    let function = Function::new("fn-paused", async move |flow: &mut Flow, (): ()| {
        let id = flow.ctx().run_id().expect("the function has a run").to_owned();
        flow.step("pause", (), async |()| Ok(pauser.runs().handle(&id).pause(None).await.is_ok())).await?;
        flow.step("pay", "pay", async |work| steps.add(work).await).await
    });
    let _worker = serve(&orc, &function);
    let run = start(&orc, &function).await;
    let waits =
        || async { run.get().await.ok()?.steps[0].waiting_for.clone().filter(|why| why.reason == "pause") };
    until(waits).await;
    assert!(done.list().is_empty());
    run.resume(None).await.expect("the run resumes");
    assert_eq!(output(&run).await, 1);
}

#[tokio::test]
async fn a_long_journal_is_read_in_pages_and_a_draining_worker_parks_it() {
    let orc = client().await;
    let function = Function::new("fn-long", async |flow: &mut Flow, (): ()| {
        let numbers = flow.map("items", 0..1500, async |flow, item: u32| {
            flow.step("echo", item, async |item| Ok(item)).await
        });
        let sum: u32 = numbers.await?.iter().sum();
        flow.signal::<()>("go").await.map(|()| sum)
    });
    let worker = Worker::new(orc.clone()).function(&function).start();
    let run = start(&orc, &function).await;
    until(|| async {
        let journal = orc.journal(&task_of(&orc, &run).await?.id).await.expect("a journal");
        (journal.entries.len() == 1501).then_some(())
    })
    .await;
    worker.stop().await.expect("the worker drains");
    parked(&orc, &run, 1).await;
    let _worker = serve(&orc, &function);
    run.signal("go", &()).await.expect("the signal is stored");
    assert_eq!(output(&run).await, 1499 * 750);
}

#[tokio::test]
async fn each_entry_renews_the_timeout_of_a_task_without_a_run() {
    let orc = client().await;
    let function = Function::new("fn-standalone", async |flow: &mut Flow, (): ()| {
        for _ in 0..25 {
            flow.step("work", (), async |()| {
                tokio::time::sleep(Duration::from_millis(100)).await;
                Ok(())
            })
            .await?;
        }
        Ok(flow.sleep("nap", DAY).await.expect_err("only a run can wait").code)
    });
    let _worker = serve(&orc, &function);
    let task = orc.tasks().schedule("Alone").action("fn-standalone").timeout(Duration::from_secs(2));
    let ended = task.send().await.expect("a task").wait().timeout(WAIT_TIMEOUT).await.expect("the task ends");
    assert_eq!((ended.output::<String>().expect("an output").as_str(), ended.view().attempts), ("NO_RUN", 1));
}

#[tokio::test]
async fn a_large_value_passes_between_steps_as_an_artifact() {
    let orc = client().await;
    let function = Function::new("fn-artifact", async |flow: &mut Flow, (): ()| {
        let ctx = flow.ctx().clone();
        let file = flow.step("write", (), async |()| ctx.store(&"x".repeat(1 << 20)).await).await?;
        flow.sleep("nap", Duration::from_millis(50)).await?;
        flow.step("read", &file, async |file| Ok(ctx.fetch::<String>(file).await?.len())).await
    });
    let _worker = serve(&orc, &function);
    assert_eq!(output(&start(&orc, &function).await).await, 1 << 20);
}

#[tokio::test]
async fn a_stored_value_survives_an_equal_one_after_a_wait() {
    let orc = client().await;
    let function = Function::new("fn-equal-values", async |flow: &mut Flow, (): ()| {
        let ctx = flow.ctx().clone();
        let first = flow.step("write", (), async |()| ctx.store("same").await).await?;
        flow.signal::<()>("go").await?;
        flow.step("write", (), async |()| ctx.store("same").await).await?;
        flow.step("read", &first, async |file| ctx.fetch::<String>(file).await).await
    });
    let _worker = serve(&orc, &function);
    let run = start(&orc, &function).await;
    parked(&orc, &run, 1).await;
    run.signal("go", &()).await.expect("the signal is stored");
    assert_eq!(output(&run).await, "same");
}
