//! Sends the spans of each ended run to an OpenTelemetry receiver. The event log is the exporter's queue: it
//! holds one batch in memory, and moves on only when the receiver has answered. See decision 038.

mod position;
mod receiver;
mod settings;
mod spans;

use std::{convert::Infallible, time::Duration};

use opentelemetry_proto::tonic::trace::v1::Span;
use orc_internal::outside::{Backoff, Health, times};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tracing::{error, info, warn};

pub use settings::{Settings, SettingsError};

use crate::source::{Events, Source, Stopped};
use position::Position;
use receiver::{Outcome, Receiver};

/// How long the spans of ended runs are collected for one batch.
const EXPORT_EVERY: Duration = Duration::from_secs(1);
const PAGE_RUNS: usize = 1_024;
const BATCH_SPANS_MAX: usize = 512;
/// The longest pause that a receiver can request with `Retry-After`.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);
/// A batch that causes status 500 for this long is dropped, because it holds up all later spans.
const FAILED_PATIENCE: Duration = Duration::from_secs(3600);

/// What the exporter reports for the node's metrics.
#[derive(Debug, Clone, Copy)]
pub enum Progress {
    /// The receiver accepted this many spans.
    Sent(u64),
    /// The receiver rejected this many spans.
    Dropped(u64),
    /// A request failed, and will be repeated.
    Retry,
    /// Events or a run were deleted before the exporter read them.
    Gap,
}

/// Exports until the node stops, or the future is dropped.
pub async fn export(
    source: impl Source,
    settings: Settings,
    health: Health,
    report: impl Fn(Progress) + Send + Sync,
) {
    info!(receiver = ?settings, "exporting traces");
    let receiver = match Receiver::new(settings, &source.cluster_id()) {
        Ok(receiver) => receiver,
        Err(error) => {
            error!(%error, "traces cannot be exported");
            health.failed(error);
            return std::future::pending().await;
        }
    };
    let position = Position::load(&source);
    let Err(Stopped) = Exporter { source, receiver, health, report, position, trouble: None }.run().await;
}

struct Exporter<S, R> {
    source: S,
    receiver: Receiver,
    health: Health,
    report: R,
    position: Position,
    /// The failure that was logged last. A failure that repeats is not logged again.
    trouble: Option<String>,
}

impl<S: Source, R: Fn(Progress)> Exporter<S, R> {
    async fn run(&mut self) -> Result<Infallible, Stopped> {
        let mut ticks = interval(EXPORT_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            self.position.save_if_due(&self.source).await;
            ticks.tick().await;
            let last_seq = self.source.last_seq();
            while self.position.seq() < last_seq {
                self.export_page().await?;
                self.position.save_if_due(&self.source).await;
            }
        }
    }

    async fn export_page(&mut self) -> Result<(), Stopped> {
        let (runs, upto) = match self.source.run_ends(self.position.seq(), PAGE_RUNS).await? {
            Events::Page { items, upto } => (items, upto),
            Events::Compacted { first_seq } => {
                warn!(first_seq, "older events were deleted before their runs were exported as traces");
                (self.report)(Progress::Gap);
                self.position.advance(first_seq.saturating_sub(1), true);
                return Ok(());
            }
        };
        let mut batch = Vec::new();
        for run in &runs {
            for span in self.spans_of(run).await? {
                batch.push(span);
                if batch.len() == BATCH_SPANS_MAX {
                    self.deliver(std::mem::take(&mut batch)).await;
                }
            }
        }
        if !batch.is_empty() {
            self.deliver(batch).await;
        }
        self.position.advance(upto, !runs.is_empty());
        Ok(())
    }

    async fn spans_of(&self, id: &str) -> Result<Vec<Span>, Stopped> {
        let run = self.source.run(id).await?;
        let Some((run, trace)) = run.as_ref().and_then(|run| Some((run, run.report.trace.as_ref()?))) else {
            (self.report)(Progress::Gap);
            return Ok(Vec::new());
        };
        if !trace.traceparent.is_sampled() {
            return Ok(Vec::new());
        }
        let origin = match &run.report.run.origin {
            Some(origin) => self.source.run(&origin.run_id).await?.and_then(|origin| origin.report.trace),
            None => None,
        };
        Ok(spans::of_run(run, trace, origin.map(|origin| origin.traceparent)))
    }

    /// Sends a batch until the receiver accepts or rejects it.
    async fn deliver(&mut self, spans: Vec<Span>) {
        let count = spans.len() as u64;
        let (batch, mut backoff) = (self.receiver.encode(spans), Backoff::up_to(times().pause_max));
        let mut failed_since = None;
        loop {
            let (reason, retry_after) = match self.receiver.send(batch.clone(), count).await {
                Outcome::Accepted => {
                    self.health.succeeded();
                    if self.trouble.take().is_some() {
                        info!("the OTLP receiver accepts spans again");
                    }
                    return (self.report)(Progress::Sent(count));
                }
                Outcome::Rejected { count: dropped, reason } => {
                    match dropped == count {
                        true => self.health.failed(format!("the receiver rejects all spans: {reason}")),
                        false => self.health.succeeded(),
                    };
                    self.log_trouble("the OTLP receiver rejects spans, and they are dropped", reason);
                    (self.report)(Progress::Dropped(dropped));
                    return (self.report)(Progress::Sent(count - dropped));
                }
                Outcome::Failed
                    if failed_since.get_or_insert_with(Instant::now).elapsed() >= FAILED_PATIENCE =>
                {
                    warn!(count, "the OTLP receiver keeps failing, so a batch of spans is dropped");
                    return (self.report)(Progress::Dropped(count));
                }
                Outcome::Failed => ("HTTP status 500".to_owned(), None),
                Outcome::Unavailable { reason, retry_after } => (reason, retry_after),
            };
            self.health.failed(format!("cannot send spans: {reason}"));
            self.log_trouble("the OTLP receiver is unavailable, so spans are sent later", reason);
            (self.report)(Progress::Retry);
            sleep(backoff.next_pause().max(retry_after.unwrap_or_default().min(RETRY_AFTER_MAX))).await;
        }
    }

    fn log_trouble(&mut self, message: &str, reason: String) {
        if self.trouble.as_ref() != Some(&reason) {
            warn!(%reason, "{message}");
        }
        self.trouble = Some(reason);
    }
}
