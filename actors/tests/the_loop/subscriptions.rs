//! Tests that a subscription delivers matching events in order. If an event cannot be delivered, the
//! subscription must end.

use orc_actors::{Cut, Filter, Options, Subscription};
use orc_domain::{Command, Event, Expect, Json, Recorded};

use crate::support::{Cluster, WAIT_MAX, World, options, until};

fn set(key: &str, value: usize) -> Command {
    let value = Some(Json::from(value.to_string()));
    Command::SetState { key: key.parse().expect("a key"), value, expect: Expect::Any }
}

fn key_of(event: &Recorded) -> String {
    match &event.event {
        Event::StateChanged(change) => format!("{}@{}", change.key, change.version),
        other => panic!("{other:?}"),
    }
}

async fn next(subscription: &mut Subscription) -> Result<String, Cut> {
    let next = tokio::time::timeout(WAIT_MAX, subscription.next()).await;
    next.expect("an event arrives").map(|event| key_of(&event))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_delivers_matching_changes_in_order() {
    let cluster = Cluster::of(1);
    let watch = |pattern: &str| cluster.node(1).state_manager.watch(pattern.parse().expect("a pattern"));
    let mut parts = watch("app.*").await.expect("the subscription is accepted");
    let mut below = watch("app.**").await.expect("the subscription is accepted");
    let mut exact = watch("app.db.url").await.expect("the subscription is accepted");
    for key in ["app.version", "app.db.url", "other", "app.version", "app.x"] {
        cluster.accept(set(key, 1)).await;
    }
    for expected in ["app.version@1", "app.version@2", "app.x@1"] {
        assert_eq!(next(&mut parts).await.as_deref(), Ok(expected));
    }
    for expected in ["app.version@1", "app.db.url@1", "app.version@2", "app.x@1"] {
        assert_eq!(next(&mut below).await.as_deref(), Ok(expected));
    }
    assert_eq!(next(&mut exact).await.as_deref(), Ok("app.db.url@1"));
    until(|| exact.examined() == cluster.world.read(|state| state.meta.seq)).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_subscription_ends_with_the_position_to_resume_from() {
    let small = Options { subscriber_events_max: 3, ..options() };
    let cluster = Cluster::over(World::new(64), 1, small);
    let manager = cluster.node(1).state_manager.clone();
    let mut slow = manager.subscribe(Filter::all()).await.expect("the subscription is accepted");
    let mut quick =
        manager.watch("k9".parse().expect("a pattern")).await.expect("the subscription is accepted");
    for value in 0..10 {
        cluster.accept(set(&format!("k{value}"), value)).await;
    }
    assert_eq!(next(&mut quick).await.as_deref(), Ok("k9@1"), "a slow subscriber does not delay others");
    let mut seen = Vec::new();
    let cut = loop {
        match tokio::time::timeout(WAIT_MAX, slow.next())
            .await
            .expect("an event arrives, or the subscription ends")
        {
            Ok(event) => seen.push(event.seq),
            Err(cut) => break cut,
        }
    };
    // `seen` may be empty if all events arrive in one batch that overflows the subscriber's queue.
    let last = seen.last().copied().unwrap_or(0);
    assert_eq!(last, cut.resume_after, "no event is skipped before the subscription ends");
    assert!(seen.windows(2).all(|pair| pair[1] == pair[0] + 1));
    assert_eq!(cluster.node(1).health.status().totals.subscriptions_cut, 1);
    cluster.shutdown().await;
    assert!(matches!(quick.next().await, Err(Cut { .. })), "a shutdown ends subscriptions");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_are_received_only_while_there_are_subscribers() {
    let cluster = Cluster::of(1);
    let receivers = || cluster.world.event_receivers();
    for version in [1, 3] {
        let watch = cluster.node(1).state_manager.watch("k".parse().expect("a pattern"));
        let mut watch = watch.await.expect("the subscription is accepted");
        assert_eq!(receivers(), 1);
        cluster.accept(set("k", version)).await;
        assert_eq!(next(&mut watch).await, Ok(format!("k@{version}")), "events before the watch are no gap");
        drop(watch);
        cluster.accept(set("k", version + 1)).await;
        until(|| receivers() == 0).await;
    }
    cluster.shutdown().await;
}
