//! A server of the host that lags exactly when a scripted case wants it to.

use std::ops::RangeInclusive;

use super::repository::State;

/// A kind of request that the server can answer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Read {
    Refs,
    PullRequest,
    /// A [`State`] has no issues, so this server lacks all of them.
    Issue,
}

#[derive(Default)]
pub struct LaggingServer {
    plan: Option<(Read, RangeInclusive<u32>, State)>,
    /// The requests of the planned kind since the plan was made, whichever server has answered them.
    pub read_count: u32,
}

impl LaggingServer {
    /// Of the next requests of this kind, counted from 1, those in `numbers` get their answer from `state`.
    pub fn answer(&mut self, read: Read, numbers: RangeInclusive<u32>, state: State) {
        *self = LaggingServer { plan: Some((read, numbers, state)), read_count: 0 };
    }

    /// Counts a request, and returns the state of this server if the request reaches it.
    pub fn receive(&mut self, read: Read) -> Option<State> {
        let (_, numbers, state) = self.plan.as_ref().filter(|(planned, ..)| *planned == read)?;
        self.read_count += 1;
        numbers.contains(&self.read_count).then(|| state.clone())
    }
}
