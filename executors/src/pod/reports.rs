//! Reads what the bridge has reported about the pod. A report is some seconds old, and may be absent for any time.

use std::time::Duration;

use orc_client::Client;
use orc_client::wire::pools::{ClaimReport, ContainerFault};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

pub(super) const REPORT_INTERVAL: Duration = Duration::from_millis(500);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// How long the worker waits for the report that explains the end of a container.
const EXPLANATION_WITHIN: Duration = Duration::from_secs(if cfg!(test) { 2 } else { 20 });

pub(super) struct Reports {
    client: Client,
    claim: String,
    latest: Mutex<Option<(Instant, Option<ClaimReport>)>>,
}

impl Reports {
    pub(super) fn new(client: Client, claim: &str) -> Self {
        Self { client, claim: claim.to_owned(), latest: Mutex::default() }
    }

    async fn latest(&self) -> Option<ClaimReport> {
        let mut latest = self.latest.lock().await;
        if latest.as_ref().is_none_or(|(read_at, _)| read_at.elapsed() >= REPORT_INTERVAL) {
            let answer = timeout(ANSWER_WITHIN, Box::pin(self.client.components().claim(&self.claim))).await;
            *latest = Some((Instant::now(), answer.ok().and_then(|claim| claim.ok()?.report)));
        }
        latest.as_ref()?.1.clone()
    }

    pub(super) async fn fault(&self, container: &str) -> Option<ContainerFault> {
        self.latest().await?.faults.remove(container)
    }

    /// Waits for the fault of a container that has ended `exits` times.
    pub(super) async fn explain(&self, container: &str, exits: u32) -> Option<ContainerFault> {
        let poll = async {
            loop {
                match self.fault(container).await {
                    Some(fault) if fault.exits >= exits => return fault,
                    _ => sleep(REPORT_INTERVAL).await,
                }
            }
        };
        timeout(EXPLANATION_WITHIN, poll).await.ok()
    }
}
