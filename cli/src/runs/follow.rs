//! Follows a run until it ends, even if a node fails. The run's state is fetched after each of its events,
//! and also at regular intervals.

use std::{
    future::Future,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream::BoxStream};
use orc_client::{
    Client, Error,
    wire::{Event, RunReport},
};

use crate::{Failure, output::note};

/// The minimum interval between requests for the run's state.
const READ_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The maximum interval between requests for the run's state. Polling makes up for any missed events.
const READ_INTERVAL_MAX: Duration = Duration::from_secs(3);
/// Interval at which the output is redrawn, so that elapsed times advance.
const REDRAW_INTERVAL: Duration = Duration::from_millis(500);
/// The command gives up if the cluster has not responded for this long.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Calls `draw` repeatedly until the run ends. `draw` receives the latest state of the run and the age of
/// that state. Returns the last state without drawing it.
pub(super) async fn follow(
    client: &Client,
    id: &str,
    mut draw: impl FnMut(&RunReport, Duration),
) -> Result<RunReport, Failure> {
    // A limited token cannot read the cluster's events, so the run is polled more often instead.
    let has_events = !client.has_limited_token().await;
    let poll_interval = if has_events { READ_INTERVAL_MAX } else { REDRAW_INTERVAL };
    // Subscribe to events before fetching the run, so that no change is missed between the two requests.
    let mut events = if has_events { subscribe(client).await } else { None };
    let mut view = client.runs().report(id).await?;
    let (mut read_at, mut answered_at, mut due) = (Instant::now(), Instant::now(), false);
    loop {
        if view.run.status.is_terminal() {
            return Ok(view);
        }
        draw(&view, read_at.elapsed());
        let pause = if due { READ_INTERVAL_MIN.saturating_sub(read_at.elapsed()) } else { REDRAW_INTERVAL };
        tokio::select! {
            event = next(&mut events) => match event {
                Some(Ok(event)) => due |= shown_runs(&view).any(|run| concerns(&event, run)),
                Some(Err(Error::EventsReset { .. })) => due = true,
                Some(Err(_)) | None => events = None,
            },
            () = tokio::time::sleep(pause) => {}
        }
        let should_read =
            (due && read_at.elapsed() >= READ_INTERVAL_MIN) || read_at.elapsed() >= poll_interval;
        if !should_read {
            continue;
        }
        due = false;
        match read_run(client, id).await {
            Ok(newer) => {
                if answered_at.elapsed() > READ_INTERVAL_MAX * 3 {
                    note("the cluster answers again");
                }
                (view, answered_at) = (newer, Instant::now());
            }
            Err(error) if error.is_retryable() && answered_at.elapsed() < UNREACHABLE_TIMEOUT => {
                note(&format!("waiting for the cluster, the run goes on without it: {error}"));
            }
            Err(error) => return Err(error.into()),
        }
        read_at = Instant::now();
        if has_events && events.is_none() {
            events = subscribe(client).await;
        }
    }
}

fn read_run(client: &Client, id: &str) -> impl Future<Output = Result<RunReport, Error>> {
    let (runs, id) = (client.runs(), id.to_owned());
    async move { runs.report(&id).await }
}

type Stream = BoxStream<'static, Result<Event, Error>>;

/// Subscribes to the events of runs, steps and tasks. Returns `None` on failure, in which case the caller
/// falls back to polling.
async fn subscribe(client: &Client) -> Option<Stream> {
    client
        .events()
        .types(["workflow.*", "step.*", "task.*"])
        .since_now()
        .stream()
        .await
        .ok()
        .map(StreamExt::boxed)
}

async fn next(events: &mut Option<Stream>) -> Option<Result<Event, Error>> {
    match events {
        Some(events) => events.next().await,
        None => std::future::pending().await,
    }
}

/// The run, and the child runs that execute its blocks.
fn shown_runs(report: &RunReport) -> impl Iterator<Item = &str> {
    let inner = report.pipeline.iter().flat_map(|pipeline| &pipeline.inner_steps);
    let open = report.run.steps.iter().chain(inner).filter(|step| !step.status.is_terminal());
    open.filter_map(|step| step.child_run_id.as_deref()).chain([report.run.id.as_str()])
}

fn concerns(event: &Event, run: &str) -> bool {
    event.subject == run
        || event.subject.contains(run.trim_start_matches("run_"))
        || event.data.get().contains(run)
}
