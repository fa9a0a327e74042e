//! A deployment moves the wait for a signal to another key.

use std::panic::AssertUnwindSafe;

use futures::FutureExt;

use super::{HOUR, entries};
use crate::functions::check::{order, replay};
use crate::functions::engine::Exit;
use crate::wire::journal::JournalPage;
use crate::wire::raw;
use crate::{Flow, Function};

/// Waits for `paid` in this branch of a race, or without a race, and then for `paid` and `stop`.
fn payment(position: Option<usize>) -> Function<(), [u32; 3]> {
    Function::new("payment", async move |flow: &mut Flow, (): ()| {
        let (left, right) = if position == Some(0) { ("paid", "refunded") } else { ("stop", "paid") };
        let first = match position {
            None => flow.signal("paid").await?,
            Some(_) => {
                let race = flow.race("either").branch(async move |flow: &mut Flow| flow.signal(left).await);
                race.branch(async move |flow: &mut Flow| flow.signal(right).await).await?
            }
        };
        Ok([first, flow.signal("paid").await?, flow.signal("stop").await?])
    })
}

#[tokio::test]
async fn a_moved_wait_diverges_and_a_rollback_gets_each_signal() {
    let key =
        |position: Option<usize>| position.map_or("paid#0".into(), |at| format!("either#0/{at}/paid#0"));
    for (old, new) in [(None, Some(1)), (Some(0), None), (Some(0), Some(1)), (Some(1), Some(0))] {
        let expected = format!("{} is no longer reached, so the new wait {} would miss", key(old), key(new));
        let mut run = payment(old).test(&());
        run.settle().await;

        let mut page = JournalPage::default();
        page.entries = run.journal();
        page.length = run.memory().lock().length();
        let body = payment(new).untyped.body;
        let checked = replay(&body, order("payment", raw(&()).unwrap()), page, |_, _, _| {}).await;
        assert!(
            matches!(&checked, Exit::Diverged { message, .. } if message.contains(&expected)),
            "{checked:?}"
        );

        run.signal("paid", 1);
        let before = entries(&run);
        run.deploy(&payment(new));
        let panic = AssertUnwindSafe(run.settle()).catch_unwind().await.unwrap_err();
        assert!(panic.downcast_ref::<String>().unwrap().contains(&expected));
        assert_eq!(entries(&run), before);

        run.deploy(&payment(old));
        run.settle().await;
        run.signal("paid", 2);
        run.signal("stop", 3);
        assert_eq!(run.result().await, Ok([1, 2, 3]));
    }
}

#[tokio::test]
async fn a_signal_in_a_branch_that_has_not_begun_is_not_lost() {
    let limited = |limit| {
        Function::new("limited", async move |flow: &mut Flow, (): ()| {
            let all = flow.all("each").branch(async |flow: &mut Flow| {
                flow.sleep("first", HOUR).await?;
                flow.signal::<u32>("paid").await
            });
            all.branch(async |flow: &mut Flow| flow.signal("paid").await).limit(limit).await
        })
    };
    let mut run = limited(2).test(&());
    run.signal("paid", 1);
    run.settle().await;
    run.deploy(&limited(1));
    run.advance(HOUR).await;
    run.signal("paid", 2);
    assert_eq!(run.result().await, Ok(vec![2, 1]));
}
