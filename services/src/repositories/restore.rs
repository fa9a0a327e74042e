//! A restored cluster does not know the work since its backup. The time of the restore and the host's statuses tell
//! which work it could repeat.

use std::time::Duration;

use orc_domain::{Command, Expect, Json, RunId, StateKey, Timestamp};
use orc_internal::git_host::{HostError, HostKind, Remote, SentState, SentStatus, StatusPlace};
use orc_raft::error::ReadError;
use serde::{Deserialize, Serialize};

use super::{Repositories, RepositoryError};
use crate::Proposer;

pub const RESTORE_KEY: &str = "orc.restored";
/// For how long after a restore a new run may be the repetition of a lost one.
const CATCH_UP_FOR: Duration = Duration::from_hours(48);

/// The value of [`RESTORE_KEY`].
#[derive(Serialize, Deserialize)]
struct Stored {
    /// Each restore gives the cluster a new id, which makes the key in its backup void.
    cluster: String,
    at: Timestamp,
}

impl Repositories {
    /// Stores the current time, once for each restore. The restore's own log entry has the time of the backup.
    pub(super) async fn note_restore(&self, proposer: &Proposer) -> Result<(), RepositoryError> {
        if self.restored_at().is_some() {
            return Ok(());
        }
        let stored = Stored { cluster: self.cluster.replica().cluster().to_string(), at: self.cluster.now() };
        let value = Some(Json::from(serde_json::to_string(&stored).expect("it has no map")));
        let command = Command::SetState { key: state_key(), value, expect: Expect::Any };
        let outcome = proposer.propose(command).await?;
        if let Err(rejection) = &outcome.result {
            tracing::warn!(%rejection, "labels and commands from before the restore may start their runs again");
        }
        Ok(self.cluster.wait_applied(outcome.rev).await?)
    }

    /// Whether the lost cluster may have handled a label, comment or occurrence of this time.
    pub(super) fn precedes_restore(&self, at: orc_api::Timestamp) -> bool {
        self.restored_at().is_some_and(|restored| at.0 < restored.0)
    }

    pub(super) fn may_repeat_lost_run(&self, created_at: Timestamp) -> bool {
        self.restored_at().is_some_and(|restored| created_at < restored + CATCH_UP_FOR)
    }

    /// The newest result that the host has from an unknown run, or from the run `resumed`.
    pub(super) async fn lost_result(
        &self,
        remote: &Remote,
        place: &StatusPlace,
        resumed: Option<RunId>,
    ) -> Result<Option<SentState>, RepositoryError> {
        if remote.kind == HostKind::Git {
            return Ok(None);
        }
        for sent in or_empty(self.hosts()?.statuses(remote, place).await)? {
            let Some(id) = sent.run_id.as_deref().and_then(|id| id.parse::<RunId>().ok()) else { continue };
            if matches!(sent.state, SentState::Green | SentState::Red)
                && (Some(id) == resumed || self.cluster.find_run(id).await?.is_none())
            {
                return Ok(Some(sent.state));
            }
        }
        Ok(None)
    }

    pub(super) async fn known_run(&self, status: &SentStatus) -> Result<Option<RunId>, ReadError> {
        let Some(id) = status.run_id.as_deref().and_then(|id| id.parse().ok()) else { return Ok(None) };
        Ok(self.cluster.find_run(id).await?.map(|run| run.id))
    }

    fn restored_at(&self) -> Option<Timestamp> {
        let record = self.cluster.key(&state_key())?;
        let stored: Stored = serde_json::from_str(record.value.as_ref()?.as_str()).ok()?;
        (stored.cluster == self.cluster.replica().cluster().to_string()).then_some(stored.at)
    }
}

/// A lasting refusal ends the search for lost work, which must not hold up new work.
pub(super) fn or_empty<T: Default>(answer: Result<T, HostError>) -> Result<T, HostError> {
    match answer {
        Err(HostError::Invalid(_) | HostError::NotFound(_) | HostError::Permission(_)) => Ok(T::default()),
        answer => answer,
    }
}

fn state_key() -> StateKey {
    RESTORE_KEY.parse().expect("the key is valid")
}
