//! Records actions in the audit log that are not commands of the log, such as removing a member.

use std::time::Duration;

use orc_domain::{AccessCommand, Note, Rules};
use tokio::time::timeout;

use crate::{
    Gateway,
    http::{call::Call, problem::Refusal},
};

/// How long an action that may proceed without its record waits for the cluster.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(2);

impl Gateway {
    /// Records that the caller is about to do something. With access on, the action is refused if the cluster
    /// cannot record it. The local key is exempt, so that an operator can act without a majority.
    pub async fn note(&self, call: &Call, what: &str, subject: &str) -> Result<(), Refusal> {
        if call.caller.is_anonymous() || self.cluster.rules() < Rules::V4 {
            return Ok(());
        }
        let note = AccessCommand::Note(Note { what: what.into(), subject: subject.into() });
        let proposal = self.propose_as(&call.caller, None, note.into());
        if self.enforces() && !call.caller.is_local() {
            let hint = "the audit log must record this call first; without a majority, use `orc --local DIR` on a node";
            proposal.await.map_err(|refusal| refusal.hint(hint))?.result?;
        } else if !matches!(timeout(OPTIONAL_TIMEOUT, proposal).await, Ok(Ok(outcome)) if outcome.result.is_ok())
        {
            let (name, request_id) = (call.caller.name(), &**call.caller.request_id());
            tracing::warn!(name, what, subject, request_id, "an action may be missing from the audit log");
        }
        Ok(())
    }
}
