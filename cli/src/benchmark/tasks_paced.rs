//! Workload W2 at a fixed rate. It measures the time from when a task is due to be enqueued until its handler
//! starts. The two workers run inside the benchmark process, so both timestamps come from the same clock.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use futures::{FutureExt, future::BoxFuture};
use orc_client::{Client, TaskCtx, TaskError, TaskHandler, Worker, wire::Raw};
use tokio::time::sleep;

use super::{
    BenchError, Options, load::open_loop, recorder::Recorder, report::Measured, scene::Scene,
    workers::LocalComponents,
};

/// Concurrent tasks per worker.
const SLOTS: u32 = 256;
/// How long to wait for the remaining tasks to start after the last enqueue.
const TASK_START_TIMEOUT: Duration = Duration::from_secs(10);

/// A task handler that only records its start time. The task's payload is the scheduled enqueue time, in
/// nanoseconds since `begun`.
struct Clock {
    begun: Instant,
    /// Empty until the load starts. The workers connect before the recorder exists.
    recorder: OnceLock<Arc<Recorder>>,
    started: AtomicU64,
}

impl TaskHandler for Clock {
    fn run(&self, _: TaskCtx, payload: Raw) -> BoxFuture<'static, Result<Raw, TaskError>> {
        let intended = payload.get().parse().map(|nanos| self.begun + Duration::from_nanos(nanos));
        if let (Ok(intended), Some(recorder)) = (intended, self.recorder.get()) {
            recorder.ended(intended, &Ok::<_, TaskError>(()));
            self.started.fetch_add(1, Ordering::Relaxed);
        }
        std::future::ready(Ok(payload)).boxed()
    }
}

pub(super) async fn measure(scene: &mut Scene, options: &Options, rate: u32) -> Result<Measured, BenchError> {
    let action = format!("bench-{}", std::process::id());
    let clients = scene.clients();
    let clock = Clock { begun: Instant::now(), recorder: OnceLock::new(), started: AtomicU64::new(0) };
    let clock = Arc::new(clock);
    let mut workers = Vec::new();
    for place in 0..2 {
        let client = Client::builder().nodes(scene.urls_from(place)).build()?;
        let worker = Worker::new(client).slots(SLOTS).handler(&action, clock.clone());
        workers.push((scene.guest(&format!("clock{place}")), worker));
    }
    let inside = LocalComponents::start(&clients[0], workers).await?;
    let recorder = clock.recorder.get_or_init(|| Recorder::starting(options));
    let accepted = Arc::new(AtomicU64::new(0));
    open_loop(rate, recorder.until(), |number, intended| {
        let client = clients[usize::try_from(number).unwrap_or_default() % clients.len()].clone();
        let (recorder, accepted, action) = (recorder.clone(), accepted.clone(), action.clone());
        let nanos = u64::try_from(intended.duration_since(clock.begun).as_nanos()).unwrap_or(u64::MAX);
        async move {
            match client.tasks().schedule("bench").action(action).payload(nanos).send().await {
                Ok(_) => drop(accepted.fetch_add(1, Ordering::Relaxed)),
                Err(error) => recorder.failed(1, &error),
            }
        }
    })
    .await;
    let deadline = Instant::now() + TASK_START_TIMEOUT;
    let missing = || accepted.load(Ordering::Relaxed).saturating_sub(clock.started.load(Ordering::Relaxed));
    while missing() > 0 && Instant::now() < deadline {
        sleep(Duration::from_millis(10)).await;
    }
    if missing() > 0 {
        recorder.failed(missing(), &format!("not started within {TASK_START_TIMEOUT:?}"));
    }
    inside.end().await;
    recorder.measured()
}
