//! A single subscription with its filter, its queue, and its position in the event stream.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use orc_domain::{Event, Recorded};
use tokio::sync::mpsc;

use orc_workflow::pattern::Pattern;

type Accepts = dyn Fn(&Event) -> bool + Send + Sync;

#[derive(Clone)]
pub struct Filter {
    accepts: Arc<Accepts>,
}

impl Filter {
    pub fn all() -> Self {
        Filter::new(|_| true)
    }

    /// Matches changes of the state keys that match `pattern`.
    pub fn keys(pattern: Pattern) -> Self {
        Filter::new(
            move |event| matches!(event, Event::StateChanged(change) if pattern.matches(change.key.as_str())),
        )
    }

    /// Matches the events for which `accepts` returns true. The function is called for every event of the
    /// cluster and must return quickly.
    pub fn new(accepts: impl Fn(&Event) -> bool + Send + Sync + 'static) -> Self {
        Filter { accepts: Arc::new(accepts) }
    }
}

/// The subscription has ended because the subscriber read too slowly or events were missed. Subscribe again,
/// and read the events after `resume_after` from the archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the subscription was cut after event {resume_after}")]
pub struct Cut {
    /// Every matching event up to this sequence number was delivered. The number can be 0 if there has
    /// been no event since the subscription began.
    pub resume_after: u64,
}

/// An ordered stream of events without gaps. The stream ends with a [`Cut`] error. Dropping the stream
/// unsubscribes.
#[derive(Debug)]
pub struct Subscription {
    events: mpsc::Receiver<Arc<Recorded>>,
    examined: Arc<AtomicU64>,
}

impl Subscription {
    /// Returns the next matching event. Cancel safe.
    pub async fn next(&mut self) -> Result<Arc<Recorded>, Cut> {
        self.events.recv().await.ok_or_else(|| Cut { resume_after: self.examined() })
    }

    /// Every matching event up to this sequence number was delivered or is queued. The number can be 0 if
    /// there has been no event since the subscription began.
    pub fn examined(&self) -> u64 {
        self.examined.load(Ordering::Acquire)
    }
}

pub(super) struct Subscriber {
    filter: Filter,
    events: mpsc::Sender<Arc<Recorded>>,
    examined: Arc<AtomicU64>,
}

pub(super) fn pair(filter: Filter, seen: u64, waiting_max: usize) -> (Subscriber, Subscription) {
    let (sender, events) = mpsc::channel(waiting_max);
    let examined = Arc::new(AtomicU64::new(seen));
    (Subscriber { filter, events: sender, examined: examined.clone() }, Subscription { events, examined })
}

impl Subscriber {
    /// Queues an event if it matches. Returns false if the subscriber must be removed.
    pub(super) fn deliver(&self, event: &Arc<Recorded>) -> bool {
        if (self.filter.accepts)(&event.event) && self.events.try_send(event.clone()).is_err() {
            return false;
        }
        self.examined.store(event.seq, Ordering::Release);
        true
    }

    pub(super) fn is_open(&self) -> bool {
        !self.events.is_closed()
    }
}
