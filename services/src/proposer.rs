//! Proposes the commands of the gateway and the services, and measures them.

use std::{sync::Arc, time::Instant};

use orc_actors::ProposerHandle;
use orc_domain::{Outcome, Proposal, Rejection, Unavailable};

use crate::metrics::Metrics;

#[derive(Clone)]
pub struct Proposer {
    pub handle: ProposerHandle,
    pub metrics: Arc<Metrics>,
}

#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error(transparent)]
    Rejected(#[from] Rejection),
}

impl Proposer {
    pub async fn propose(&self, proposal: impl Into<Proposal>) -> Result<Outcome, Unavailable> {
        let started = Instant::now();
        let outcome = self.handle.propose(proposal).await;
        self.metrics.proposal(started.elapsed(), outcome.is_ok());
        outcome
    }
}
