//! Workload W2: worker processes execute no-op tasks. Throughput is measured from the first enqueue until the
//! last task ends. Latency is the time that it takes to enqueue a task.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use futures::future::try_join_all;
use orc_client::{
    Client, TaskHandle,
    wire::{self, Raw},
};
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::{task::JoinSet, time::sleep};

use super::{
    BenchError, Options,
    environment::Environment,
    load::{FOREVER, PAUSE},
    recorder::Recorder,
    report::RoundResult,
};

/// The length of the text that each task echoes. It is chosen so that the task's payload and output are 92
/// bytes of JSON each.
const TEXT_LENGTH: usize = 81;
/// How long to wait for the remaining tasks to end after the last enqueue.
const DONE_WITHIN: Duration = Duration::from_secs(120);
/// The maximum age of the task counts in a node's status response.
const COUNT_AGE_MAX: Duration = Duration::from_millis(120);

/// Measures `count` tasks. If `count` is `None`, tasks are enqueued for the duration `options.length`.
pub(super) async fn measure(
    environment: &Environment,
    options: &Options,
    count: Option<u64>,
) -> Result<RoundResult, BenchError> {
    let clients = environment.clients();
    let begun = Instant::now();
    let dropped = Recorder::new(begun, begun + FOREVER);
    let last = enqueue(&clients, options, &dropped, begun + options.warm_up, None).await;
    all_done(&clients[0], last).await?;

    let begun = Instant::now();
    let recorder = Recorder::new(begun, begun + FOREVER);
    let until = if count.is_some() { begun + FOREVER } else { begun + options.length };
    let last = enqueue(&clients, options, &recorder, until, count).await;
    let done = all_done(&clients[0], last).await?;
    recorder.measured_over(done.duration_since(begun))
}

/// Enqueues tasks until the deadline passes or `count` is reached. Returns the last task of each producer.
async fn enqueue(
    clients: &[Client],
    options: &Options,
    recorder: &Arc<Recorder>,
    until: Instant,
    count: Option<u64>,
) -> Vec<TaskHandle> {
    let payload = wire::raw(&json!({"text": "x".repeat(TEXT_LENGTH)})).expect("a document has a JSON form");
    let left = Arc::new(AtomicU64::new(count.unwrap_or(u64::MAX)));
    let mut producers = JoinSet::new();
    for index in 0..options.in_flight {
        let (client, payload) = (clients[index % clients.len()].clone(), payload.clone());
        let (recorder, left) = (recorder.clone(), left.clone());
        producers.spawn(async move {
            let mut last = None;
            while Instant::now() < until && take_one(&left) {
                last = enqueue_one(&client, &payload, &recorder).await.or(last);
            }
            last
        });
    }
    producers.join_all().await.into_iter().flatten().collect()
}

fn take_one(left: &AtomicU64) -> bool {
    left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
}

async fn enqueue_one(client: &Client, payload: &Raw, recorder: &Recorder) -> Option<TaskHandle> {
    let start = Instant::now();
    let result = client.tasks().schedule("bench").action("echo").payload(payload).send().await;
    recorder.ended(start, &result);
    if result.is_err() {
        sleep(PAUSE).await;
    }
    result.ok()
}

/// Waits until all tasks have ended, and returns that time. It first waits for the tasks in `last`, and then
/// polls the cluster's task counts.
async fn all_done(client: &Client, last: Vec<TaskHandle>) -> Result<Instant, BenchError> {
    let deadline = Instant::now() + DONE_WITHIN;
    try_join_all(last.iter().map(async |task| {
        let result = task.wait().timeout(DONE_WITHIN).await?;
        result.output::<IgnoredAny>()
    }))
    .await?;
    let mut done = Instant::now();
    sleep(COUNT_AGE_MAX).await;
    loop {
        let tasks = client.status().await?.components.task_scheduler;
        if tasks.running_tasks + tasks.queued_tasks == 0 {
            return Ok(done);
        }
        if Instant::now() > deadline {
            let (running, queued) = (tasks.running_tasks, tasks.queued_tasks);
            let text = format!("after {DONE_WITHIN:?}, {running} tasks are running and {queued} are queued");
            return Err(BenchError::Missing(text));
        }
        sleep(Duration::from_millis(20)).await;
        done = Instant::now();
    }
}
