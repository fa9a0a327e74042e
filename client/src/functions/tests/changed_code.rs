//! Changed code repeats no effect and loses no signal, and unchanged code never diverges.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::json;

use self::Part::{Fork, List, Words};
use super::{DAY, Done, HOUR, entries, fail};
use crate::functions::check::{order, replay};
use crate::functions::engine::{Exit, execute};
use crate::functions::testing::{TestHost, TestRun};
use crate::wire::journal::JournalPage;
use crate::wire::raw;
use crate::{Flow, Function, TaskCtx, TaskError};

#[derive(Clone, Copy, Debug)]
enum Part {
    /// Each word is a call: `pay!` has effects, `go?` is a signal, `nap~` a sleep, `child>` a call, and `pay!a` has a key.
    /// `flaky` fails the first time.
    Words(&'static str),
    /// The name, and the words of each branch. A `race` is a race, and a `queue` has the limit 1.
    Fork(&'static str, &'static [&'static str]),
    List(&'static [Part]),
}

fn perform<'a>(flow: &'a mut Flow, part: Part, done: &'a Done) -> BoxFuture<'a, Result<(), TaskError>> {
    Box::pin(async move {
        match part {
            Words(words) => {
                for word in words.split_whitespace() {
                    call(flow, word, done).await?;
                }
            }
            List(parts) => {
                for part in parts {
                    perform(flow, *part, done).await?;
                }
            }
            Fork("race", branches) => {
                let race =
                    flow.race("race").branch(async |flow| perform(flow, Words(branches[0]), done).await);
                race.branch(async |flow| perform(flow, Words(branches[1]), done).await).await?;
            }
            Fork(name, branches) => {
                let map = flow.map(name, 0..branches.len(), async |flow, position: usize| {
                    perform(flow, Words(branches[position]), done).await
                });
                map.limit(if name == "queue" { 1 } else { usize::MAX }).await?;
            }
        }
        Ok(())
    })
}

async fn call(flow: &mut Flow, word: &str, done: &Done) -> Result<(), TaskError> {
    let (name, rest) = word.split_at(word.find(['!', '?', '~', '>']).unwrap_or(word.len()));
    let work = async |()| done.add(word).await.map(drop);
    match rest {
        "" if name == "restart" => flow.restart(()).await,
        "" if name == "flaky" => {
            let work = async |()| if done.add(word).await? == 1 { fail("BROKEN") } else { Ok(()) };
            flow.step(name, (), work).await
        }
        "" => flow.step(name, (), work).await,
        "?" => flow.signal(name).await,
        "~" => flow.sleep(name, HOUR).await,
        ">" => flow.call(name, ()).await,
        "!" => flow.step(name, (), work).effects().await,
        keyed => flow.step(name, (), work).effects().key(&keyed[1..]).await,
    }
}

fn version(program: Part, done: &Done) -> Function<(), ()> {
    let done = done.clone();
    Function::new("tested", async move |flow: &mut Flow, (): ()| perform(flow, program, &done).await)
        .call("child", json!({}))
}

async fn started(program: Part, done: &Done) -> TestRun<()> {
    let mut run = version(program, done).test(&());
    run.stub("child", Duration::ZERO, |_: serde_json::Value| Ok(()));
    run.settle().await;
    run
}

/// The divergence that the check before a deployment finds.
async fn checked(run: &TestRun<()>, function: Function<(), ()>) -> Option<(String, String)> {
    let mut page = JournalPage::default();
    (page.entries, page.length) = (run.journal(), run.memory().lock().length());
    match replay(&function.untyped.body, order("tested", raw(&()).unwrap()), page, |_, _| {}).await {
        Exit::Diverged { key, message } => Some((key, message)),
        _ => None,
    }
}

async fn panic_of<T>(work: impl Future<Output = T>) -> String {
    let panic = AssertUnwindSafe(work).catch_unwind().await.err().expect("the kit panics");
    *panic.downcast::<String>().unwrap()
}

const END: Part = Words("end?");
const FORKED: Part = List(&[Fork("all", &["pay!"]), END]);

/// The old and the new program, with the two keys of the divergence.
const CHANGED_KEYS: &[(Part, Part, &str)] = &[
    (Words("pay! ship! end?"), Words("bill! ship! end?"), "pay#0 bill#0"),
    (Words("pay! end?"), FORKED, "pay#0 all#0/0/pay#0"),
    (FORKED, Words("pay! end?"), "all#0/0/pay#0 pay#0"),
    (FORKED, List(&[Fork("both", &["pay!"]), END]), "all#0/0/pay#0 both#0/0/pay#0"),
    (FORKED, Words("all! end?"), "all#0/0/pay#0 all#0"),
    (Fork("all", &["pay!", "end?"]), Fork("all", &["", "pay! end?"]), "all#0/0/pay#0 all#0/1/pay#0"),
    (Words("pay! log end?"), List(&[Words("log"), FORKED]), "pay#0 all#0/0/pay#0"),
    (Words("child> end?"), List(&[Fork("all", &["child>"]), END]), "child#0 all#0/0/child#0"),
    (Words("pay! end?"), Words("pay!a end?"), "pay#0 pay[a]"),
    (Words("pay!a end?"), Words("pay!b end?"), "pay[a] pay[b]"),
    (Fork("all", &["pay!", "end?"]), Fork("all", &["", "bill! end?"]), "all#0/0/pay#0 all#0/1/bill#0"),
    (Fork("queue", &["", "pay! end?"]), Fork("queue", &["pay!", "end?"]), "queue#0/1/pay#0 queue#0/0/pay#0"),
    (Fork("queue", &["", "end?"]), Fork("queue", &["end?", ""]), "queue#0/1/end#0 queue#0/0/end#0"),
    (Words("pay!a look!b end?"), Words("look!b bill!a end?"), "pay[a] bill[a]"),
    (END, Fork("race", &["stop?", "end?"]), "end#0 race#0/1/end#0"),
    (Fork("race", &["end?", "stop?"]), END, "race#0/0/end#0 end#0"),
    (Fork("race", &["end?", "stop?"]), Fork("race", &["other?", "end?"]), "race#0/0/end#0 race#0/1/end#0"),
    (Fork("all", &["end?", "nap~"]), Fork("all", &["nap~", "end?"]), "all#0/0/end#0 all#0/1/end#0"),
    (Fork("all", &["log", "end?"]), Fork("all", &["log end?", "nap~"]), "all#0/1/end#0 all#0/0/end#0"),
    (Fork("all", &["", "nap~", "end?"]), Fork("all", &["end?", "nap~"]), "all#0/2/end#0 all#0/0/end#0"),
    (
        List(&[Fork("race", &["log", "nap~"]), END]),
        List(&[Fork("race", &["nap~", "log"]), END]),
        "race#0 race#0/0/nap#0",
    ),
    (
        List(&[Fork("race", &["pay! nap~", "log log"]), END]),
        List(&[Fork("race", &["log log", "pay! nap~"]), END]),
        "race#0/0/pay#0 race#0/1/pay#0",
    ),
    (
        List(&[Fork("all", &["pay!", "log log log"]), END]),
        List(&[Fork("all", &["", "log log log"]), Words("bill! end?")]),
        "all#0/0/pay#0 bill#0",
    ),
    (
        Fork("all", &["pay!a look!b", "end?"]),
        Fork("all", &["look!b", "bill!a end?"]),
        "all#0/0/pay[a] all#0/1/bill[a]",
    ),
];

#[tokio::test(start_paused = true)]
async fn a_changed_key_pauses_the_run_before_it_writes_and_a_rollback_continues() {
    for &(old, new, keys) in CHANGED_KEYS {
        let (done, (old_key, new_key)) = (Done::default(), keys.split_once(' ').unwrap());
        let mut run = started(old, &done).await;
        let (key, message) = checked(&run, version(new, &done)).await.expect(keys);
        assert!(key == old_key && message.contains(&format!(" {new_key}")), "{keys}: {message}");

        run.signal("end", ());
        let before = (entries(&run), done.list());
        run.deploy(&version(new, &done));
        assert!(panic_of(run.settle()).await.ends_with(&message), "{keys}");
        assert_eq!((entries(&run), done.list()), before, "{keys}");

        run.deploy(&version(old, &done));
        assert_eq!((run.result().await, done.list()), (Ok(()), before.1), "{keys}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_step_that_the_code_has_passed_is_ignored() {
    let table = [
        (Words("pay! end?"), Words("end? ship!"), "pay!, ship!"),
        (Words("pay! end?"), Words("check pay! end? ship!"), "pay!, check, ship!"),
        (Words("pay!a end?"), Words("end? ship!a"), "pay!a, ship!a"),
        (Words("pay!a end?"), Words("look!b pay!a end?"), "pay!a, look!b"),
        (Fork("all", &["pay! end?", "pay! nap~"]), Fork("all", &["end? ship!", "nap~"]), "pay!, pay!, ship!"),
        (Fork("all", &["end?", "nap~"]), Fork("all", &["check end?", "nap~"]), "check"),
        (Fork("all", &["pay!a", "end?"]), Fork("all", &["", "end? ship!b"]), "pay!a, ship!b"),
        (
            List(&[Fork("all", &["pay! log", "log"]), END]),
            List(&[Fork("all", &["log", "log"]), END, Words("ship!")]),
            "log, pay!, log, ship!",
        ),
    ];
    for (old, new, expected) in table {
        let done = Done::default();
        let mut run = started(old, &done).await;
        assert_eq!(checked(&run, version(new, &done)).await, None, "{new:?}");
        run.deploy(&version(new, &done));
        run.signal("end", ());
        assert_eq!((run.result().await, done.list().as_str()), (Ok(()), expected), "{new:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn added_steps_do_not_hide_a_renamed_one_in_a_later_execution() {
    let done = Done::default();
    let mut run = started(Words("pay! end?"), &done).await;
    for _ in 0..2 {
        run.deploy(&version(Words("check nap~ check bill! end?"), &done));
        assert!(panic_of(run.advance(HOUR)).await.contains("pay#0 has had its effects"));
    }
    assert_eq!(done.list(), "pay!, check, check");
}

#[tokio::test(start_paused = true)]
async fn a_step_added_behind_a_fork_does_not_hide_an_effect_in_it() {
    let done = Done::default();
    let mut run = started(List(&[Fork("all", &["pay!", "log log log"]), END]), &done).await;
    for _ in 0..2 {
        run.deploy(&version(List(&[Fork("all", &["", "log log log"]), Words("check bill! end?")]), &done));
        assert!(panic_of(run.advance(HOUR)).await.contains("all#0/0/pay#0 has had its effects"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_retried_winner_may_do_what_a_loser_has_done() {
    let done = Done::default();
    let mut run = started(Fork("race", &["pay! nap~", "log log flaky pay!"]), &done).await;
    assert_eq!(run.result().await, fail("BROKEN"));
    run.retry();
    assert_eq!((run.result().await, done.list().matches("pay!").count()), (Ok(()), 2));
}

#[tokio::test(start_paused = true)]
async fn a_retry_keeps_the_effects_of_a_loser_if_the_winner_has_not_failed() {
    let done = Done::default();
    let mut run = started(List(&[Fork("race", &["pay! nap~", "log log"]), Words("flaky")]), &done).await;
    assert_eq!(run.result().await, fail("BROKEN"));
    run.retry();
    run.deploy(&version(Fork("race", &["log log", "pay! nap~"]), &done));
    assert!(panic_of(run.settle()).await.contains("race#0/0/pay#0 has had its effects in a loser"));
}

#[tokio::test(start_paused = true)]
async fn branches_behind_a_limit_keep_their_order_in_replays_and_retries() {
    for (first, has_lock) in [("log", false), ("log", true), ("flaky", false), ("flaky", true)] {
        let done = Done::default();
        let function = Function::new("f", async move |flow: &mut Flow, (): ()| {
            let (order, lock) = (Done::default(), tokio::sync::Mutex::new(()));
            let map = flow.map("each", ["a", "b", "c"], async |flow, item: &'static str| {
                let _guard = if has_lock { Some(lock.lock().await) } else { None };
                if item == "a" {
                    tokio::task::yield_now().await;
                    perform(flow, Words(first), &done).await?;
                }
                perform(flow, Words("pay! nap~ ship!"), &done).await?;
                order.add(item).await
            });
            map.limit(1).await?;
            Ok((order.list(), done.list().matches("pay!").count()))
        });
        let mut run = function.test(&());
        if first == "flaky" {
            assert_eq!(run.result().await, fail("BROKEN"));
            run.retry();
        }
        assert_eq!(run.result().await, Ok(("a, b, c".to_owned(), 3)), "{first} {has_lock}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_function_does_not_end_with_a_signal_that_it_has_not_had() {
    for new in ["item? write", "item? write restart"] {
        let done = Done::default();
        let mut run = started(Words("item? item? item?"), &done).await;
        run.signal("item", ());
        run.settle().await;
        run.signal("item", ());
        run.deploy(&version(Words(new), &done));
        assert!(
            panic_of(run.settle()).await.contains("item#1 is no longer reached, so its signal would be lost")
        );
    }
}

#[tokio::test(start_paused = true)]
async fn branches_behind_a_lowered_limit_begin_no_work_before_their_turn() {
    let done = Done::default();
    let limited = |limit| {
        let done = done.clone();
        Function::new("limited", async move |flow: &mut Flow, (): ()| {
            let words = ["pay! nap~ mail! end?", "pay! nap~ ship!", "log"];
            let map = flow
                .map("each", words, async |flow, own: &'static str| perform(flow, Words(own), &done).await);
            map.limit(limit).await.map(drop)
        })
    };
    let mut run = limited(2).test(&());
    run.settle().await;
    run.deploy(&limited(1));
    run.advance(HOUR).await;
    assert_eq!(done.list(), "pay!, pay!, mail!");
    run.signal("end", ());
    assert_eq!((run.result().await, done.list().as_str()), (Ok(()), "pay!, pay!, mail!, ship!, log"));
}

#[tokio::test(start_paused = true)]
async fn a_signal_in_a_branch_that_has_not_begun_is_not_lost() {
    let done = Done::default();
    let limited = |limit| {
        let done = done.clone();
        Function::new("limited", async move |flow: &mut Flow, (): ()| {
            let all = flow.all("each").branch(async |flow| perform(flow, Words("nap~ paid?"), &done).await);
            all.branch(async |flow| perform(flow, Words("paid?"), &done).await).limit(limit).await
        })
    };
    let mut run = limited(2).test(&());
    run.signal("paid", ());
    run.settle().await;
    run.deploy(&limited(1));
    run.advance(HOUR).await;
    run.signal("paid", ());
    assert_eq!(run.result().await, Ok(vec![(), ()]));
}

#[tokio::test(start_paused = true)]
async fn branches_may_get_a_lock_in_another_order() {
    let done = Done::default();
    let paying = |first: u32| {
        let done = done.clone();
        Function::new("paying", async move |flow: &mut Flow, (): ()| {
            let lock = tokio::sync::Mutex::new(());
            let map = flow.map("each", 0..2, async |flow, item: u32| {
                tokio::time::sleep(Duration::from_millis(u64::from(item != first))).await;
                let _guard = lock.lock().await;
                perform(flow, Words(if first == 1 { "pay! end?" } else { "pay!" }), &done).await
            });
            map.await.map(drop)
        })
    };
    // The first worker dies while the second branch has the lock.
    let mut run = paying(1).test(&());
    assert!(tokio::time::timeout(HOUR, run.settle()).await.is_err());
    let (memory, body) = (run.memory(), paying(0).untyped.body);
    let (ctx, _stop) = TaskCtx::detached(order("paying", raw(&()).unwrap()));
    let (length, host) = (memory.lock().length(), TestHost::untraced(memory.clone()));
    let exit = execute(&body, Box::new(host), ctx, raw(&()).unwrap(), length).await;
    assert!(matches!(exit, Exit::Returned(Ok(_))), "{exit:?}");
    assert_eq!(done.list(), "pay!, pay!");
}

#[tokio::test(start_paused = true)]
async fn a_retry_repeats_a_step_before_the_branches_behind_a_limit() {
    let is_broken = Arc::new(AtomicBool::new(true));
    let seen = is_broken.clone();
    let function = Function::new("f", async move |flow: &mut Flow, (): ()| {
        let map = flow.map("each", 0..3, async |flow, item: u32| {
            let fails = item == 0 && seen.load(Ordering::Relaxed);
            flow.step("pay", (), async move |()| if fails { fail("BROKEN") } else { Ok(item) })
                .effects()
                .await
        });
        map.limit(1).await
    });
    let mut run = function.test(&());
    assert_eq!(run.result().await, fail("BROKEN"));
    is_broken.store(false, Ordering::Relaxed);
    run.retry();
    assert_eq!(run.result().await, Ok(vec![0, 1, 2]));
}

#[tokio::test(start_paused = true)]
async fn a_retry_repeats_a_race_that_a_cancel_has_decided() {
    let mut run = started(Fork("race", &["nap~", "go?"]), &Done::default()).await;
    run.cancel("enough");
    assert_eq!(run.result().await, Err(TaskError::cancelled("enough")));
    run.retry();
    run.signal("go", ());
    assert_eq!((run.result().await, run.elapsed().as_secs()), (Ok(()), 0));
}

#[tokio::test(start_paused = true)]
async fn a_cancel_loses_no_charge() {
    let function = Function::new("f", async |flow: &mut Flow, (): ()| {
        flow.signal::<()>("go").await?;
        flow.spend(1.0).await?;
        flow.sleep("nap", DAY).await
    });
    let mut run = function.test(&());
    run.settle().await;
    run.signal("go", ());
    run.cancel("enough");
    assert_eq!((run.result().await, run.spent_usd()), (Err(TaskError::cancelled("enough")), 1.0));
}

#[tokio::test]
async fn the_kit_replays_after_each_entry_unless_it_is_quick() {
    let executions = Arc::new(AtomicU32::new(0));
    let counted = executions.clone();
    let function = Function::new("f", async move |flow: &mut Flow, (): ()| {
        let is_odd = counted.fetch_add(1, Ordering::Relaxed) == 210;
        for index in 0..220 {
            flow.step("work", is_odd && index == 209, async |_| Ok(())).await?;
        }
        Ok(())
    });
    assert!(panic_of(function.test(&()).settle()).await.contains("work#209"));
    executions.store(0, Ordering::Relaxed);
    assert_eq!((function.test(&()).quick().result().await, executions.load(Ordering::Relaxed)), (Ok(()), 10));
}
