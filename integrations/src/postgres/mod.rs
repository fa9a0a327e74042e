//! Projects the cluster's events, runs, steps, tasks and state keys into tables of PostgreSQL.
//!
//! The leader writes each batch of events in one transaction, together with the rows that the events changed
//! and with the checkpoint. After any failure it continues from the checkpoint, so each event is written once.

mod batch;
mod checkpoint;
mod database;
mod error;
mod json;
mod rows;
mod schema;
mod tls;
mod url;
mod writer;

use std::{convert::Infallible, time::Duration};

use orc_internal::outside::{Backoff, times};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tokio_postgres::{Client, Transaction};
use tracing::{info, warn};

pub use database::Database;

use crate::source::{Events, Source, Stopped};
use batch::Batch;
use error::ProjectionError;
use writer::Writer;

/// How long events are collected for the next batch. A short run is then written once, not at every event.
const COLLECT_FOR: Duration = Duration::from_millis(50);
/// How often the checkpoint of an idle cluster is renewed, which shows readers that the tables are current.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

pub struct Projection {
    database: Database,
    progress: Mutex<Progress>,
}

#[derive(Debug, Clone, Default)]
pub struct Progress {
    /// The last event in the database. Until the checkpoint has been read, it is the last event before this
    /// node's term.
    pub seq: u64,
    /// Why the last attempt failed, until an attempt succeeds.
    pub error: Option<String>,
    /// The number of events that this process has written.
    pub events: u64,
    /// The number of gaps that this process has recorded.
    pub gaps: u64,
}

/// How far the database is behind the cluster.
#[derive(Debug, Clone, Copy, Default)]
pub struct Lag {
    pub events: u64,
    /// The age of the oldest event that waits to be written.
    pub age: Duration,
}

impl Projection {
    #[must_use]
    pub fn new(database: Database) -> Self {
        Projection { database, progress: Mutex::default() }
    }

    /// Keeps the database current while the node leads in `term`. The future can be dropped at any time.
    pub async fn run(&self, source: &impl Source, term: u64) -> Infallible {
        {
            let mut progress = self.progress.lock();
            (progress.seq, progress.error) = (source.last_seq(), None);
        }
        let mut backoff = Backoff::up_to(times().pause_max);
        loop {
            let Err(error) = self.connect_and_follow(source, term).await;
            let message = error.to_string();
            let previous = self.progress.lock().error.replace(message.clone());
            if previous.is_none() {
                backoff.reset();
            }
            if previous != Some(message) {
                warn!(database = %self.database, %error, "cannot write to PostgreSQL, and will keep trying");
            }
            sleep(backoff.next_pause()).await;
        }
    }

    async fn connect_and_follow(
        &self,
        source: &impl Source,
        term: u64,
    ) -> Result<Infallible, ProjectionError> {
        let (client, connection) = self.database.connect().await?;
        tokio::select! {
            biased;
            failed = self.follow(client, source, term) => failed,
            closed = connection => Err(closed.map_or_else(ProjectionError::from, |()| ProjectionError::Closed)),
        }
    }

    async fn follow(
        &self,
        mut client: Client,
        source: &impl Source,
        term: u64,
    ) -> Result<Infallible, ProjectionError> {
        in_time(schema::prepare(&mut client)).await?;
        let mut checkpoint = in_time(checkpoint::claim(&mut client, source, term)).await?;
        info!(database = %self.database, after = checkpoint.seq, "writing to PostgreSQL");
        self.progress.lock().seq = checkpoint.seq;
        let mut writer = Writer::new(client, source);
        let mut batch = Batch::read(source, &checkpoint).await?;
        loop {
            let write = async {
                writer.write(&checkpoint, &batch).await?;
                self.record(&batch);
                Ok::<_, ProjectionError>(())
            };
            let ((), next) = tokio::try_join!(write, batch_after(&batch, source))?;
            (checkpoint, batch) = (batch.checkpoint, next);
        }
    }

    fn record(&self, batch: &Batch) {
        let mut progress = self.progress.lock();
        (progress.seq, progress.error) = (batch.checkpoint.seq, None);
        progress.events += batch.events.len() as u64;
        if let Some(gap) = &batch.gap {
            progress.gaps += 1;
            let (first, last) = (gap.start(), gap.end());
            warn!(
                first,
                last, "events expired before they were written to PostgreSQL: reloading the other tables"
            );
        }
    }

    #[must_use]
    pub fn progress(&self) -> Progress {
        self.progress.lock().clone()
    }

    /// Measures the lag. It means something only while [`Projection::run`] is running.
    pub async fn lag(&self, source: &impl Source) -> Result<Lag, Stopped> {
        let seq = self.progress.lock().seq;
        let (now, mut after) = (source.now(), seq);
        let oldest = loop {
            match source.events(after, 1).await? {
                Events::Page { items, .. } => break items.first().map_or(now, |oldest| oldest.event.at),
                Events::Compacted { first_seq } => after = first_seq - 1,
            }
        };
        let age = Duration::from_millis(now.0.saturating_sub(oldest.0));
        Ok(Lag { events: source.last_seq().saturating_sub(seq), age })
    }
}

async fn batch_after(batch: &Batch, source: &impl Source) -> Result<Batch, ProjectionError> {
    if batch.is_last {
        timeout(IDLE_INTERVAL, source.await_event_after(batch.checkpoint.seq)).await.ok();
        sleep(COLLECT_FOR).await;
    }
    Ok(Batch::read(source, &batch.checkpoint).await?)
}

/// Starts a transaction. Behind a pooler, the session is shared with other clients, so settings are local and
/// statements are unnamed: use only the driver's `_typed` calls.
async fn begin(client: &mut Client) -> Result<Transaction<'_>, ProjectionError> {
    // A frozen leader would keep the checkpoint locked, so the server ends its transaction. Statements end before
    // the client gives up on them. Compiling a statement takes longer than a batch does.
    let statement_millis = times().answer.as_millis() * 5 / 6;
    let settings = format!(
        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
         SET LOCAL idle_in_transaction_session_timeout = '15s';
         SET LOCAL statement_timeout = {statement_millis};
         SET LOCAL client_min_messages = warning;
         SET LOCAL jit = off"
    );
    let transaction = client.transaction().await?;
    transaction.batch_execute(&settings).await?;
    Ok(transaction)
}

/// Limits one statement. A transaction has no limit, because a batch of large runs would exceed it at every attempt.
async fn in_time<T>(
    work: impl Future<Output = Result<T, impl Into<ProjectionError>>>,
) -> Result<T, ProjectionError> {
    within(times().answer, work).await
}

async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, impl Into<ProjectionError>>>,
) -> Result<T, ProjectionError> {
    timeout(limit, work).await.map_err(|_| ProjectionError::Silent(limit))?.map_err(Into::into)
}
