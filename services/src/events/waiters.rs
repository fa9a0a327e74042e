//! Wakes API calls that are waiting for a run or task to end. The calls do not poll. Instead, an event wakes
//! each call, which then reads the state again.

use std::{collections::BTreeMap, sync::Arc};

use orc_domain::{Event, Recorded, RunId, TaskId};
use parking_lot::Mutex;
use tokio::sync::{broadcast, watch};

/// The run or task that a call waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Run(RunId),
    Task(TaskId),
}

impl Subject {
    pub fn ended_by(event: &Event) -> impl Iterator<Item = Subject> {
        event.ended_run().map(Subject::Run).into_iter().chain(event.ended_task().map(Subject::Task))
    }
}

/// One sender for each awaited run or task. Dropping the sender wakes the waiting calls.
type Waiting = BTreeMap<Subject, watch::Sender<()>>;

/// The API calls that are waiting on this node.
#[derive(Clone, Default)]
pub struct Waiters(Arc<Mutex<Waiting>>);

/// The subscription of one waiting call.
pub struct EndWaiter {
    subject: Subject,
    receiver: Option<watch::Receiver<()>>,
    waiting: Arc<Mutex<Waiting>>,
}

impl Waiters {
    /// Subscribes to the end of a run or task. The caller must check the status after subscribing and before
    /// waiting, because the run or task may have ended already.
    pub fn listen(&self, subject: Subject) -> EndWaiter {
        let receiver = self.0.lock().entry(subject).or_default().subscribe();
        EndWaiter { subject, receiver: Some(receiver), waiting: self.0.clone() }
    }

    fn wake(&self, subject: Subject) {
        // Dropping the sender wakes the waiting calls. There may be thousands of them, so release the lock
        // first.
        let waiting = self.0.lock().remove(&subject);
        drop(waiting);
    }

    fn wake_all(&self) {
        let waiting = std::mem::take(&mut *self.0.lock());
        drop(waiting);
    }

    /// If the event ends a run or task, wakes the calls that are waiting for that run or task.
    pub fn notify(&self, event: &Event) {
        Subject::ended_by(event).for_each(|subject| self.wake(subject));
    }
}

impl EndWaiter {
    /// Waits until the run or task may have ended. The caller must read the state to confirm this.
    pub async fn ended(mut self) {
        if let Some(receiver) = &mut self.receiver {
            // Nothing is sent; the wait ends when the sender is dropped.
            let _ = receiver.changed().await;
        }
    }
}

impl Drop for EndWaiter {
    fn drop(&mut self) {
        drop(self.receiver.take());
        let mut waiting = self.waiting.lock();
        if waiting.get(&self.subject).is_some_and(|sender| sender.receiver_count() == 0) {
            waiting.remove(&self.subject);
        }
    }
}

/// Wakes waiting calls as events arrive, until the node stops.
pub async fn follow(waiters: Waiters, mut events: broadcast::Receiver<Arc<[Arc<Recorded>]>>) {
    // After a restart, the events of the pause are missing.
    waiters.wake_all();
    loop {
        match events.recv().await {
            Ok(batch) if batch.is_empty() => waiters.wake_all(),
            Ok(batch) => {
                for recorded in batch.iter() {
                    waiters.notify(&recorded.event);
                }
            }
            Err(broadcast::error::RecvError::Lagged(_)) => waiters.wake_all(),
            Err(broadcast::error::RecvError::Closed) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use orc_domain::{Conclusion, Json, RunStatus};
    use uuid::Uuid;

    fn ended(run: RunId) -> Event {
        let (status, conclusion) = (RunStatus::Completed, Conclusion::Success);
        Event::RunEnded { run, status, conclusion, outputs: Json::null(), failure: None, parent: None }
    }

    #[tokio::test]
    async fn only_waiters_of_the_ended_run_are_woken() {
        let waiters = Waiters::default();
        let (one, other) = (RunId(Uuid::from_u128(1)), RunId(Uuid::from_u128(2)));
        let [gone, first, too] = [(); 3].map(|()| waiters.listen(Subject::Run(one)));
        let second = waiters.listen(Subject::Run(other));
        drop(gone);
        assert_eq!(waiters.0.lock().len(), 2, "other callers still wait");
        waiters.notify(&ended(one));
        first.ended().await;
        too.ended().await;
        assert_eq!(waiters.0.lock().len(), 1);
        drop(second);
        assert!(waiters.0.lock().is_empty(), "a cancelled wait leaves no entry");
    }
}
