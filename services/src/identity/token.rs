//! Computes the identity token of an attempt when its task is delivered. No node stores it.

use std::time::Duration;

use orc_domain::{DeploymentIdentity, NoIdentity, RunId, Task};
use orc_raft::error::ReadError;
use serde_json::json;
use uuid::Uuid;

use super::{IssuerError, active, read, require_access};
use crate::replica::Cluster;

pub(super) const LIFETIME_MAX: Duration = Duration::from_secs(3_600);
pub(super) const CLAIMS: &str =
    "iss sub aud iat nbf exp jti repo environment ref sha file event run approved_by";
/// A verifier's clock may be this far behind.
const EARLY_SECONDS: u64 = 60;

#[derive(Debug, thiserror::Error)]
pub(crate) enum NotIssued {
    #[error(transparent)]
    Run(#[from] NoIdentity),
    #[error(transparent)]
    Issuer(#[from] IssuerError),
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// `run` is the run whose secrets the task gets.
pub(crate) async fn issue(cluster: &Cluster, run: RunId, task: &Task) -> Result<String, NotIssued> {
    let DeploymentIdentity { subject, audience, environment, git, run, approved_by } =
        cluster.inspect(move |state| state.identity_of(run)).await??;
    require_access(cluster)?;
    let setting = read(cluster);
    let (issuer, now, id) = (active(&setting)?, cluster.now(), Uuid::new_v4().to_string());
    let deadline = task.assignment.as_ref().ok_or(NoIdentity::Ended)?.deadline;
    // A verifier compares these times with its wall clock, from which the cluster time may differ by hours.
    let (wall, lifetime) = (cluster.replica().wall_time(), deadline.since(now).min(LIFETIME_MAX));
    let [issued_at, expires_at] = [wall, wall + lifetime].map(|time| time.0 / 1_000);
    let mut claims = json!({
        "iss": issuer.url, "sub": subject, "aud": audience, "jti": id,
        "iat": issued_at, "nbf": issued_at.saturating_sub(EARLY_SECONDS), "exp": expires_at,
        "repo": git.repo, "environment": environment, "ref": git.reference(), "sha": git.sha,
        "file": git.path, "event": git.event.name(), "run": run.to_string(),
    });
    if let Some(name) = approved_by {
        claims["approved_by"] = json!(name);
    }
    let token = issuer.keys.signer(now).sign(&claims)?;
    tracing::info!(task = %task.id, %subject, jti = %id, "issued an identity token");
    Ok(token)
}
