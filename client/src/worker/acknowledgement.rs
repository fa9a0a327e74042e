//! Runs callbacks when the cluster no longer waits for an attempt.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

type Callback = Box<dyn FnOnce() + Send>;

/// A node has accepted or rejected the result of an attempt, or has assigned its task again.
#[derive(Clone, Default)]
pub(super) struct Acknowledgement(Arc<Mutex<Shared>>);

#[derive(Default)]
struct Shared {
    has_arrived: bool,
    callbacks: Vec<Callback>,
}

impl Acknowledgement {
    pub(super) fn subscribe(&self, callback: Callback) {
        let mut shared = self.0.lock();
        if shared.has_arrived {
            drop(shared);
            callback();
        } else {
            shared.callbacks.push(callback);
        }
    }

    pub(super) fn arrive(&self) {
        let callbacks = {
            let mut shared = self.0.lock();
            shared.has_arrived = true;
            std::mem::take(&mut shared.callbacks)
        };
        for callback in callbacks {
            callback();
        }
    }
}

impl fmt::Debug for Acknowledgement {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Acknowledgement").finish_non_exhaustive()
    }
}
