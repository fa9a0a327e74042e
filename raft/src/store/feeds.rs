//! The [`StateReader`] methods for subscriptions, progress reports, and requests to the store's threads.

use std::{
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use orc_domain::{AccessRows, State, Timestamp};
use tokio::sync::{broadcast, oneshot, watch};

use super::{
    Core,
    apply::{AppliedPosition, Job},
    deferred::PromptApply,
    enqueue,
    flusher::{FlusherHandle, Request},
    published::{Effects, Events},
    reader::StateReader,
};
use crate::{clock::TimeEstimate, codec::Position, error::ReadError, ticker::Ticks, types::LogId};

impl StateReader {
    /// Subscribes to future effects, with one message per group of log entries. A receiver that lags or gets
    /// an empty message has missed effects, and must read the state.
    pub fn effects(&self) -> broadcast::Receiver<Effects> {
        self.core.published.effects.subscribe()
    }

    /// Subscribes to future events, with one message per group of log entries. A receiver that lags can catch
    /// up with [`StateReader::events_since`].
    pub fn events(&self) -> broadcast::Receiver<Events> {
        self.core.published.events.subscribe()
    }

    /// Lets this node apply the entries of other leaders in groups, each at most `delay` after its commit.
    pub fn apply_in_groups(&self, delay: Duration) {
        self.core.deferred.set_delay(delay);
    }

    /// Suspends [`StateReader::apply_in_groups`] while a caller waits for changes of the state.
    pub fn apply_promptly(&self) -> PromptApply {
        self.core.deferred.prompt()
    }

    /// The access rows. Drop the result quickly, because it blocks their next change.
    pub fn access(&self) -> watch::Ref<'_, Arc<AccessRows>> {
        self.core.published.access.borrow()
    }

    pub fn watch_access(&self) -> watch::Receiver<Arc<AccessRows>> {
        self.core.published.access.subscribe()
    }

    /// False before the first log entry is applied, and while a snapshot is being loaded.
    pub fn access_is_known(&self) -> bool {
        self.core.published.access_is_known.load(Ordering::Acquire)
    }

    /// Whether the access settings have ever been changed, even if they were changed back since.
    pub(crate) fn access_was_set(&self) -> bool {
        self.core.published.access_was_set.load(Ordering::Acquire)
    }

    /// The cluster time of the last applied log entry.
    pub fn now(&self) -> Timestamp {
        Timestamp(self.core.published.now.load(Ordering::Acquire))
    }

    /// Reads the local tick counter.
    pub(crate) fn ticks(&self) -> Ticks {
        self.core.published.ticker.read()
    }

    /// Simulates a jump of the monotonic clock.
    #[cfg(test)]
    pub(crate) fn leap(&self, by: Duration) {
        self.core.published.ticker.read_at(std::time::Instant::now() + by, orc_runtime::uptime());
    }

    /// Simulates a sleep of the machine, during which the monotonic clock stands still.
    #[cfg(test)]
    pub(crate) fn suspend(&self, lasts: Duration) {
        self.core.published.ticker.read_at(std::time::Instant::now(), orc_runtime::uptime() + lasts);
    }

    /// The estimated cluster time, measured from 1970, when the local tick counter reads `at`.
    pub(crate) fn estimated_time(&self, at: Duration) -> Duration {
        self.core.published.estimated_time.lock().at(at)
    }

    /// Adopts the time that a leader reported.
    pub(crate) fn adopt_time(&self, time: Timestamp) {
        self.core.published.estimated_time.lock().adopt(TimeEstimate::new(time, self.ticks().counted));
    }

    pub fn last_seq(&self) -> u64 {
        self.core.published.ring.read().next() - 1
    }

    /// The sequence number of the first event that can still be read.
    pub fn first_seq(&self) -> u64 {
        self.core.published.events_first.load(Ordering::Acquire)
    }

    pub fn applied(&self) -> watch::Receiver<Option<LogId>> {
        self.core.published.applied.subscribe()
    }

    /// Returns an upper bound for the log index of all data read before this call.
    pub fn newest(&self) -> u64 {
        self.core.published.newest.load(Ordering::Acquire)
    }

    /// The last log entry whose changes are synced to the state database.
    pub fn durable_applied(&self) -> Option<LogId> {
        *self.core.published.durable.borrow()
    }

    /// When the next timer of the state is due.
    pub fn next_due(&self) -> watch::Receiver<Option<Timestamp>> {
        self.core.published.next_due.subscribe()
    }

    /// The number of rows, events and stored answers that are not on the disk yet.
    pub fn waiting(&self) -> usize {
        self.core.published.waiting.load(Ordering::Relaxed)
    }

    /// Runs `inspection` on the whole state. It must finish quickly, because no log entry is applied
    /// meanwhile.
    pub async fn inspect<T: Send + 'static>(
        &self,
        inspection: impl FnOnce(&State) -> T + Send + 'static,
    ) -> Result<T, ReadError> {
        let (answer, answered) = oneshot::channel();
        let inspection = Box::new(move |state: &State| {
            // Sending fails if the caller has stopped waiting, which is harmless.
            let _ = answer.send(inspection(state));
        });
        enqueue(&self.core, Core::jobs, Job::Inspect(inspection))?;
        answered.await.map_err(|_| ReadError::Stopped)
    }

    /// The log position of the state; `None` once the node is stopping.
    pub(crate) async fn applied_position(&self) -> Option<AppliedPosition> {
        let (answer, answered) = oneshot::channel();
        enqueue(&self.core, Core::jobs, Job::ReportPosition(answer)).ok()?;
        answered.await.ok()
    }

    /// Writes all changes that were applied before this call to the database.
    pub async fn flush(&self) -> Result<Position, ReadError> {
        self.flusher().request(Request::Flush).await.ok_or(ReadError::Stopped)
    }

    /// Writes and syncs all changes. A node calls this before it exits, to make its next start quick.
    pub async fn sync(&self) -> Result<Position, ReadError> {
        self.flusher().request(Request::Sync).await.ok_or(ReadError::Stopped)
    }

    /// The applied log index and the hash of the state. Nodes at the same index have the same hash.
    pub async fn state_hash(&self) -> Result<(u64, u64), ReadError> {
        let position = self.flush().await?;
        Ok((position.index(), position.hash))
    }

    /// The folder of the newest finished snapshot.
    pub fn snapshot_folder(&self) -> Option<PathBuf> {
        self.snapshots.current().map(|snapshot| snapshot.snapshot.path)
    }

    pub(crate) fn flusher(&self) -> FlusherHandle {
        FlusherHandle::new(self.core.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{OpenOptions, apply::JOBS_MAX, open};
    use super::*;
    use tokio::time::timeout;

    #[tokio::test]
    async fn a_stalled_reader_does_not_hold_a_queue_slot() {
        let folder = tempfile::tempdir().unwrap();
        let reader = open(folder.path(), OpenOptions::new(1)).unwrap().reader;
        let (go_on, gate) = std::sync::mpsc::sync_channel::<()>(1);
        let mut first = Box::pin(reader.inspect(move |_| gate.recv().is_ok()));
        assert!(
            timeout(Duration::from_millis(20), &mut first).await.is_err(),
            "the reader waits at the gate"
        );
        let mut idle: Vec<_> = (0..3 * JOBS_MAX).map(|_| Box::pin(reader.inspect(|_| ()))).collect();
        for waits in &mut idle {
            assert!(timeout(Duration::ZERO, waits).await.is_err(), "the reader keeps waiting");
        }
        go_on.send(()).unwrap();
        assert!(first.await.unwrap());
        let later = timeout(Duration::from_secs(10), reader.inspect(|_| 7)).await;
        assert_eq!(later.expect("no other reader blocks it").unwrap(), 7);
        for waits in idle {
            waits.await.unwrap();
        }
    }
}
