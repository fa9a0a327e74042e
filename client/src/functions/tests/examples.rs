//! Whole programs, tested as their authors would test them.

use serde::{Deserialize, Serialize};

use super::{DAY, Done, HOUR, fail};
use crate::{Flow, Function, TaskError};

#[derive(Serialize, Deserialize)]
struct User {
    name: String,
}

async fn welcome(user: &User) -> Result<String, TaskError> {
    Ok(format!("Hello, {}", user.name))
}

#[tokio::test]
async fn a_trial_is_charged_after_14_days() {
    let done = Done::default();
    let charges = done.clone();
    let trial = Function::new("trial", async move |flow: &mut Flow, user: User| {
        let greeting = flow.step("welcome", &user, welcome).await?;
        flow.sleep("trial", DAY * 14).await?;
        flow.step("charge", &user, |user| charges.add(&user.name)).effects().await?;
        Ok(greeting)
    });
    let mut run = trial.test(&User { name: "Ada".to_owned() });
    run.advance(DAY * 14 - HOUR).await;
    assert_eq!((run.waiting(), done.list()), (vec!["trial#0".to_owned()], String::new()));
    assert_eq!(run.result().await.unwrap(), "Hello, Ada");
    assert_eq!((run.elapsed(), done.list()), (DAY * 14, "Ada".to_owned()));
}

/// Books three parts of a trip, and waits for its payment. After an error, it undoes the bookings in reverse order.
fn trip(done: &Done, sold_out: &'static str) -> Function<(), ()> {
    let done = done.clone();
    Function::new("trip", async move |flow: &mut Flow, (): ()| {
        let mut booked = Vec::new();
        let result = async {
            for part in ["flight", "hotel", "car"] {
                let book =
                    async |part| if part == sold_out { fail("SOLD_OUT") } else { done.add(part).await };
                flow.step("book", part, book).effects().await?;
                booked.push(part);
            }
            flow.signal::<()>("paid").await
        };
        let Err(error) = result.await else { return Ok(()) };
        for part in booked.into_iter().rev() {
            flow.step("undo", part, async |part| done.add(&format!("undo {part}")).await).await?;
        }
        Err(error)
    })
}

#[tokio::test]
async fn a_saga_undoes_its_bookings_once_after_a_failure() {
    let done = Done::default();
    let mut run = trip(&done, "car").test(&());
    assert_eq!(run.result().await, fail("SOLD_OUT"));
    run.retry();
    let error = run.result().await.unwrap_err();
    assert!(error.message.starts_with("as planned. The retry has not repeated book#2, because"), "{error}");
    assert!(error.code == "SOLD_OUT" && error.message.contains("`orc runs rerun`"), "{error}");
    assert_eq!(done.list(), "flight, hotel, undo hotel, undo flight");
}

#[tokio::test]
async fn a_saga_undoes_its_bookings_after_a_cancel() {
    let done = Done::default();
    let mut run = trip(&done, "").test(&());
    run.settle().await;
    run.cancel("no holiday");
    assert_eq!(run.result().await, Err(TaskError::cancelled("no holiday")));
    assert_eq!(done.list(), "flight, hotel, car, undo car, undo hotel, undo flight");
}
