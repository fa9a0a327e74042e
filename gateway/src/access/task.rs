//! Issues and verifies the credentials of running tasks and of claims. A credential names its attempt or claim, and carries
//! an HMAC, so it is stored nowhere. Its body is hexadecimal and has no checksum, because one is written for every task.

use std::{iter::successors, sync::Arc};

use hmac::{Hmac, KeyInit, Mac};
use orc_api::setup::TaskCredential;
use orc_domain::{AccessMode, ClaimId, Permissions, Repeat, Run, RunId, StepIx, TaskId, Text, Token};
use orc_runtime::tls::KeyId;
use parking_lot::Mutex;
use sha2::Sha256;
use uuid::Uuid;

use crate::{Gateway, access::Principal, http::problem::Refusal};

const PREFIX: &str = "orck_";
const PURPOSE: &str = "task credentials";
/// The UUID of the task or its run, the step's index plus one (0 without a run), and the fencing token.
const CLAIM_BYTES: usize = 16 + 4 + 8;
const TAG_BYTES: usize = 16;
const LENGTH: usize = PREFIX.len() + 2 * (CLAIM_BYTES + TAG_BYTES);
const RETIRED_KEY_MS: u64 = 24 * 3_600_000;
/// No attempt has this fencing token. It marks the credential of a claim, whose id takes the place of the task's.
const OF_CLAIM: Token = Token(0);
/// How many retries a task may look back.
const EARLIER_RUNS_MAX: usize = 100;

/// The rights of a running attempt.
#[derive(Debug, Clone)]
pub struct TaskGrant {
    pub task: TaskId,
    pub token: Token,
    /// The task's run and the runs around it, up to the run of the whole workflow.
    pub runs: Vec<RunId>,
    /// The patterns in the workflow's `permissions`.
    pub state: Vec<Text>,
    pub events: Vec<Text>,
    pub start: Vec<Text>,
}

impl TaskGrant {
    pub fn is_current(&self, gateway: &Gateway) -> bool {
        gateway.cluster.task(&self.task).is_some_and(|task| task.is_current(self.token))
    }
}

/// Caches the signing key, because deriving it costs more than a signature.
#[derive(Default)]
pub struct TaskSigner(Mutex<Option<(KeyId, Hmac<Sha256>)>>);

impl Gateway {
    /// The credential of an attempt, or `None` if access is open or the cluster has no key.
    pub(crate) fn task_credential(&self, task: TaskId, token: Token) -> Option<TaskCredential> {
        let key =
            self.cluster.replica().trust().filter(|_| self.cluster.access_mode() != AccessMode::Open)?.key();
        let mut cached = self.task_signer.0.lock();
        cached.take_if(|(id, _)| *id != key.id());
        let mac = cached.get_or_insert_with(|| (key.id(), keyed(&key.derive(PURPOSE).bytes))).1.clone();
        drop(cached);
        Some(sign(mac, task, token))
    }

    pub(crate) fn claim_credential(&self, id: ClaimId) -> Option<TaskCredential> {
        self.task_credential(TaskId::Single(Uuid::from_u64_pair(0, id.0)), OF_CLAIM)
    }

    /// Returns `None` if the credential is not authentic, or its attempt or claim has ended.
    pub(crate) async fn verify_signed(&self, text: &str) -> Result<Option<Principal>, Refusal> {
        let Some(trust) = self.cluster.replica().trust() else { return Ok(None) };
        let signed = trust
            .key()
            .derive_all(PURPOSE)
            .find_map(|key| Some((verify(keyed(&key.bytes), text)?, key.retired_at_ms)));
        let Some(((task, token), retired_at)) = signed else { return Ok(None) };
        let holder = || match task {
            TaskId::Single(id) if token == OF_CLAIM => {
                self.claim_holder(ClaimId(id.as_u64_pair().1), retired_at)
            }
            _ => self.grant(task, token, retired_at).map(|grant| Principal::Task(Arc::new(grant))),
        };
        if let Some(holder) = holder() {
            return Ok(Some(holder));
        }
        // Another node may have delivered the attempt a moment ago.
        self.cluster.read_barrier().await?;
        Ok(holder())
    }

    fn claim_holder(&self, id: ClaimId, key_retired_at: Option<u64>) -> Option<Principal> {
        let worker = self.cluster.component(&id.component())?;
        let name = worker.claim.as_ref()?.holder.clone();
        self.key_counts(key_retired_at, worker.registered_at.0).then_some(Principal::Claim(id, name))
    }

    /// A retired key may have leaked, so it does not count for work that began later.
    fn key_counts(&self, retired_at: Option<u64>, began: u64) -> bool {
        retired_at.is_none_or(|at| began <= at && self.cluster.now().0.saturating_sub(at) <= RETIRED_KEY_MS)
    }

    fn grant(&self, task: TaskId, token: Token, key_retired_at: Option<u64>) -> Option<TaskGrant> {
        let row = self.cluster.task(&task).filter(|row| row.is_current(token))?;
        if !self.key_counts(key_retired_at, row.assignment.as_ref()?.assigned_at.0) {
            return None;
        }
        let (mut runs, mut permissions) = (Vec::new(), None);
        if let Some((run, _)) = task.step() {
            let run = self.cluster.run(&run)?;
            permissions = self.cluster.definition(&run.definition)?.options.permissions.clone();
            let outer =
                |run: &Arc<Run>| self.cluster.run(&run.parent.as_ref().filter(|_| run.block > 0)?.run);
            runs.extend(successors(Some(run), outer).map(|run| run.id));
        }
        let Permissions { state, events, start } = *permissions.unwrap_or_default();
        Some(TaskGrant { task, token, runs, state, events, start })
    }

    /// Whether a run is one of the task's own, or an earlier run that one of these retries.
    pub(crate) async fn task_may_read(&self, grant: &TaskGrant, wanted: RunId) -> Result<bool, Refusal> {
        let mut runs = grant.runs.clone();
        for _ in 0..EARLIER_RUNS_MAX {
            if runs.is_empty() || runs.contains(&wanted) {
                break;
            }
            for id in std::mem::take(&mut runs) {
                let run = self.cluster.find_run(id).await?;
                let earlier = run.as_ref().and_then(|run| run.earlier.as_ref());
                runs.extend(
                    earlier.filter(|earlier| earlier.how == Repeat::Retry).map(|earlier| earlier.run),
                );
            }
        }
        Ok(runs.contains(&wanted))
    }
}

fn keyed(key: &[u8]) -> Hmac<Sha256> {
    Hmac::new_from_slice(key).expect("HMAC takes keys of any length")
}

fn sign(mac: Hmac<Sha256>, task: TaskId, token: Token) -> TaskCredential {
    let (id, step) = match task {
        TaskId::Single(id) => (id, 0),
        TaskId::Step(run, step) => (run.0, u32::from(step) + 1),
    };
    let mut bytes = [0; CLAIM_BYTES + TAG_BYTES];
    let (claim, tag) = bytes.split_at_mut(CLAIM_BYTES);
    claim[..16].copy_from_slice(id.as_bytes());
    claim[16..20].copy_from_slice(&step.to_be_bytes());
    claim[20..].copy_from_slice(&token.0.to_be_bytes());
    tag.copy_from_slice(&mac.chain_update(claim).finalize().into_bytes()[..TAG_BYTES]);
    TaskCredential::new(&format!("{PREFIX}{}", hex::encode(bytes)))
}

fn verify(mac: Hmac<Sha256>, text: &str) -> Option<(TaskId, Token)> {
    let body = text.strip_prefix(PREFIX).filter(|_| text.len() == LENGTH)?;
    let bytes = hex::decode(body).ok().filter(|_| !body.bytes().any(|digit| digit.is_ascii_uppercase()))?;
    let (claim, tag) = bytes.split_at(CLAIM_BYTES);
    mac.chain_update(claim).verify_truncated_left(tag).ok()?;
    let id = Uuid::from_bytes(*claim.first_chunk()?);
    let task = match u32::from_be_bytes(*claim[16..].first_chunk()?) {
        0 => TaskId::Single(id),
        step => TaskId::Step(RunId(id), StepIx::try_from(step - 1).ok()?),
    };
    Some((task, Token(u64::from_be_bytes(*claim.last_chunk()?))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_names_its_attempt_and_survives_no_change() {
        let id = Uuid::from_u128(u128::MAX / 7);
        for task in [TaskId::Single(id), TaskId::Step(RunId(id), 0), TaskId::Step(RunId(id), StepIx::MAX)] {
            let credential = sign(keyed(b"key"), task, Token(17));
            let text = credential.as_str();
            assert_eq!(verify(keyed(b"key"), text), Some((task, Token(17))));
            assert_eq!(verify(keyed(b"other"), text), None);
            assert_eq!(orc_api::credential::find(text).next(), Some(0..LENGTH), "redaction finds it");
            for place in 0..LENGTH {
                for other in ["", "0", "A", "ä"] {
                    let changed = [&text[..place], other, &text[place + 1..]].concat();
                    assert!(changed == text || verify(keyed(b"key"), &changed).is_none(), "{place} {other}");
                }
            }
        }
    }
}
