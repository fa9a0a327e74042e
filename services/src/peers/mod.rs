//! The requests that nodes send to each other outside the Raft log, and their answers.

pub mod vitals;

use std::{collections::BTreeSet, sync::Arc};

use orc_actors::CoordinatorHandle;
use orc_domain::Rules;
use orc_raft::transport::InvitationError;
use serde::{Deserialize, Serialize};
use serde_json::to_vec;
use tokio::sync::watch;

use crate::{
    Proposer, Services,
    access::{members, redeem},
    health::DiskSpace,
    replica::rules,
    task_logs,
};
use vitals::Vitals;

/// A request is encoded as JSON, so that nodes of different versions understand it.
#[derive(Serialize, Deserialize)]
pub enum PeerRequest {
    #[serde(rename = "knownRules")]
    KnownRules {},
    /// Asks which of these secrets the node has.
    HasSecrets(BTreeSet<String>),
    /// Asks for a report once the node has applied this log index.
    #[serde(rename = "accessReport")]
    AccessReport {
        rev: u64,
    },
    /// Asks when each token was last used.
    TokenUse,
    DiskSpace,
    Heartbeats,
    Integrations,
    ReadLogs(task_logs::Request),
    /// Asks a node to store its logs before its removal. The answer says whether it has finished.
    StoreLogs,
    /// Asks for how long the node has been receiving log lines without a restart.
    LogUptime,
    /// Asks whether the node has read this session up to the component's close.
    HasReadSession(orc_domain::SessionId),
    /// Asks for the next piece of a kept commit. The answer is not JSON.
    ReadBundle(crate::repositories::BundleRequest),
    /// Asks a node to keep commits. The answer lists those that it keeps.
    KeepCommits(crate::repositories::KeepRequest),
}

pub struct Responder {
    pub services: Services,
    pub proposer: Proposer,
    pub coordinator: CoordinatorHandle,
    pub room: watch::Receiver<DiskSpace>,
    /// The newest version of the rules that this node supports.
    pub rules: Rules,
}

impl Responder {
    /// Answers requests and invitations until the responder is dropped. A stopped node sends empty answers.
    pub fn serve(self: &Arc<Self>) {
        // The responder owns the replica, which owns the handlers.
        let (replica, weak) = (self.services.cluster.replica(), Arc::downgrade(self));
        replica.set_ask_handler(Arc::new(move |_, request| {
            let Some(this) = weak.upgrade() else { return Box::pin(async { Vec::new() }) };
            Box::pin(async move { this.answer(&request).await })
        }));
        let weak = Arc::downgrade(self);
        replica.set_invitation_handler(Arc::new(move |request| {
            let Some(this) = weak.upgrade() else {
                return Box::pin(async { Err(InvitationError::Unavailable) });
            };
            Box::pin(async move { redeem::accept(&this.services.cluster, &this.proposer, request).await })
        }));
    }

    async fn answer(&self, request: &[u8]) -> Vec<u8> {
        let Services { access, cluster, logs, metrics, repositories, secrets, .. } = &self.services;
        let answer = match serde_json::from_slice(request) {
            Ok(PeerRequest::KnownRules {}) => to_vec(&rules::Answer { known_rules: self.rules.number() }),
            Ok(PeerRequest::HasSecrets(wanted)) => to_vec(&secrets.own_among(&wanted)),
            Ok(PeerRequest::AccessReport { rev }) => to_vec(&members::own_report(access, rev).await),
            Ok(PeerRequest::TokenUse) => to_vec(&access.token_use.known()),
            Ok(PeerRequest::DiskSpace) => to_vec(&Vitals::of_disk(*self.room.borrow())),
            Ok(PeerRequest::Heartbeats) => to_vec(&Vitals::of_sessions(&self.coordinator)),
            Ok(PeerRequest::Integrations) => to_vec(&Vitals::of_integrations(&metrics.integrations)),
            Ok(PeerRequest::ReadLogs(request)) => to_vec(&logs.read(cluster.node(), &request).await),
            Ok(PeerRequest::StoreLogs) => to_vec(&logs.hand_over().await),
            Ok(PeerRequest::LogUptime) => to_vec(&logs.started.elapsed()),
            Ok(PeerRequest::HasReadSession(session)) => to_vec(&logs.has_read(session)),
            Ok(PeerRequest::ReadBundle(request)) => return repositories.bundle_piece(request).await,
            Ok(PeerRequest::KeepCommits(request)) => to_vec(&repositories.keep_for_peer(request).await),
            // The coordinators have their own requests, and answer any other with `NotUnderstood`.
            Err(_) => return self.coordinator.handle_ask(request).await,
        };
        answer.expect("an answer has only string keys")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_have_the_bytes_that_older_nodes_expect() {
        let logs = task_logs::Request { after: vec![], wanted: Default::default(), wait: Default::default() };
        let of_logs = format!(r#"{{"ReadLogs":{}}}"#, serde_json::to_string(&logs).unwrap());
        for (request, bytes) in [
            (PeerRequest::KnownRules {}, r#"{"knownRules":{}}"#),
            (PeerRequest::HasSecrets(["A".to_owned()].into()), r#"{"HasSecrets":["A"]}"#),
            (PeerRequest::AccessReport { rev: 7 }, r#"{"accessReport":{"rev":7}}"#),
            (PeerRequest::DiskSpace, r#""DiskSpace""#),
            (PeerRequest::Heartbeats, r#""Heartbeats""#),
            (PeerRequest::ReadLogs(logs), &of_logs),
        ] {
            assert_eq!(serde_json::to_string(&request).unwrap(), bytes);
        }
    }
}
