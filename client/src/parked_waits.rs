//! Lets any number of waits share two calls of `POST /wait`. Decision 053 describes the design.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::http::Call;
use crate::wait::millis;
use crate::wire::{ReadyIds, WAIT_IDS_MAX, WaitForAny, WaitQuery, paths};
use crate::{Client, Error, backoff};

const LONG_HOLD: Duration = Duration::from_secs(5);
const SHORT_HOLD: Duration = Duration::from_millis(100);
/// Limits how many ids a node must look up in a second.
const PAUSE_PER_ID: Duration = Duration::from_micros(20);
/// After a failed call, as on a node without the route, each wait reads for itself after this time.
const FALLBACK_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(crate) struct ParkedWaits {
    /// Dropping a sender wakes the waits for its id.
    by_id: HashMap<String, watch::Sender<()>>,
    /// The ids in the call of the long lane.
    held: HashSet<String>,
    running: HashSet<Lane>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Lane {
    Long,
    /// Covers the ids that the current call of the long lane lacks.
    Short,
}

/// Returns when the run or task may have ended, or after `limit`.
pub(crate) async fn park(client: &Client, id: &str, limit: Duration) {
    let parked = &client.waits().parked;
    let mut woken = parked.lock().by_id.entry(id.to_owned()).or_default().subscribe();
    for lane in [Lane::Long, Lane::Short] {
        if parked.lock().running.insert(lane) {
            tokio::spawn(Poller { client: client.clone(), lane, is_done: false }.run());
        }
    }
    let _ = timeout(limit, woken.changed()).await;
}

struct Poller {
    client: Client,
    lane: Lane,
    is_done: bool,
}

impl Poller {
    async fn run(mut self) {
        while !self.is_done {
            for ids in self.next_ids().chunks(WAIT_IDS_MAX) {
                self.poll(ids).await;
            }
        }
    }

    fn next_ids(&mut self) -> Vec<String> {
        let mut parked = self.client.waits().parked.lock();
        parked.by_id.retain(|_, waits| !waits.is_closed());
        let ids: Vec<String> = match self.lane {
            Lane::Long => {
                parked.held = parked.by_id.keys().take(WAIT_IDS_MAX).cloned().collect();
                parked.held.iter().cloned().collect()
            }
            Lane::Short => parked.by_id.keys().filter(|id| !parked.held.contains(*id)).cloned().collect(),
        };
        if ids.is_empty() {
            parked.running.remove(&self.lane);
            self.is_done = true;
        }
        ids
    }

    async fn poll(&self, ids: &[String]) {
        let hold = if self.lane == Lane::Long { LONG_HOLD } else { SHORT_HOLD };
        let sent_at = Instant::now();
        let outcome = self.call(ids, hold).await;
        self.client.waits().record(&outcome);
        let Ok(ReadyIds { ready, .. }) = outcome else {
            sleep(FALLBACK_PAUSE).await;
            return self.wake(ids);
        };
        self.wake(&ready);
        // A node that is stopping answers at once.
        if ready.is_empty() && sent_at.elapsed() < hold {
            sleep(backoff::pause(0)).await;
        }
        sleep(PAUSE_PER_ID.mul_f64(ids.len() as f64)).await;
    }

    async fn call(&self, ids: &[String], hold: Duration) -> Result<ReadyIds, Error> {
        let mut body = WaitForAny::default();
        body.ids = ids.to_vec();
        let query = WaitQuery { timeout: Some(millis(hold)) };
        self.client.call(Call::post(paths::WAIT, &body)?.query(&query).server_wait(hold)).await
    }

    fn wake(&self, ids: &[String]) {
        let mut parked = self.client.waits().parked.lock();
        for id in ids {
            parked.by_id.remove(id);
        }
    }
}

impl Drop for Poller {
    /// If this task's runtime shuts down, the waits of other runtimes wake up and start a new task.
    fn drop(&mut self) {
        if !self.is_done {
            let mut parked = self.client.waits().parked.lock();
            parked.running.remove(&self.lane);
            parked.by_id.clear();
        }
    }
}
