//! Rotates the cluster key. The key files of the members are the only record of progress, so any node can
//! continue an interrupted rotation. Once all members are at the same step, the member with the lowest id
//! takes the next one and passes its file on. Calls that overlap therefore work on the same rotation.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::try_join_all;
use orc_api::{KeyRotation, codes};
use orc_domain::NodeId;
use orc_raft::replica::{KeyCallError, KeyRequest, KeyStatus};
use orc_runtime::tls::{KeyId, KeyState};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    Gateway,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

const ROTATION_TIMEOUT: Duration = Duration::from_secs(25);
/// How long links may take to reopen. A link that never does must not keep the old key trusted.
const REOPEN_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);
/// A round can fail merely because another call has taken a step in the meantime.
const RETRIES_MAX: usize = 3;
const RESUME_HINT: &str = "all members must run and have the cluster key: repair or remove the others, then \
                           run `orc cluster key rotate` again";

type Members = BTreeMap<NodeId, KeyStatus>;

/// `POST /access/key/rotate`
pub async fn rotate(gateway: Arc<Gateway>, call: Call) -> Answered {
    let Some(trust) = gateway.cluster.replica().trust() else {
        let refusal = Refusal::new(codes::INVALID_TRANSITION, "this node has no cluster key to rotate");
        return Err(refusal.hint("`orc cluster key new cluster.pem` makes the first key"));
    };
    let old = trust.key().state().oldest();
    let mut answer = KeyRotation::default();
    answer.rules_raised = gateway.enable_access_rules().await?;
    gateway.note(&call, "key.rotate", &old.to_string()).await?;
    call.effect.happened();
    let mut rotation = Rotation { gateway: &gateway, old, answer };
    let state =
        timeout(ROTATION_TIMEOUT, rotation.run()).await.map_err(|_| stopped("it took too long"))??;
    let (key, mut answer) = (trust.key(), rotation.answer);
    answer.key = key.id().to_string();
    answer.fingerprint = key.fingerprint();
    answer.rotated = state.oldest() != rotation.old;
    answer.next = if answer.rotated {
        "Save the new cluster.pem, and give clients the new certificate from /api/v1/access/ca.pem.".into()
    } else {
        let purpose = if state.is_stable() { "begin another rotation" } else { "continue" };
        format!(
            "All nodes have {state}. Nodes do not write --cluster-key files: to {purpose}, run `orc cluster \
             key advance FILE`, give the file to these nodes, and run this command again."
        )
    };
    Ok(Reply::json(&answer))
}

struct Rotation<'a> {
    gateway: &'a Gateway,
    /// The key to retire.
    old: KeyId,
    answer: KeyRotation,
}

impl Rotation<'_> {
    /// Returns the state of all members, once the old key is retired or the operator must take a step.
    async fn run(&mut self) -> Result<KeyState, Refusal> {
        // This node may have finished a rotation that was interrupted on the others.
        if let Ok(members) = self.survey().await
            && let Some(member) = members.values().find(|member| !member.state.is_stable())
        {
            self.old = member.state.oldest();
        }
        let mut retries = 0;
        loop {
            match self.round().await {
                Ok(Some(state)) => return Ok(state),
                Ok(None) => {}
                Err(refusal) if retries == RETRIES_MAX => return Err(refusal),
                Err(_) => {
                    retries += 1;
                    sleep(PAUSE).await;
                }
            }
        }
    }

    async fn round(&mut self) -> Result<Option<KeyState>, Refusal> {
        let replica = self.gateway.cluster.replica();
        let members = self.survey().await?;
        self.answer.nodes = members.len();
        let states = || members.iter().map(|(node, status)| (*node, status.state));
        let (first, state) = states()
            .reduce(|ahead, other| if other.1.follows(ahead.1) { other } else { ahead })
            .expect("this node is a member");
        if let Some((behind, _)) = states().find(|(_, other)| *other != state) {
            replica.key_call(first, KeyRequest::SendTo(behind)).await?;
            return Ok(None);
        }
        if state.oldest() != self.old {
            return Ok(Some(state));
        }
        if matches!(state, KeyState::Signing { .. }) {
            self.wait_for_links().await?;
            let (cluster, proposer) = (&self.gateway.cluster, &self.gateway.actors()?.proposer);
            cluster.read_barrier().await?;
            self.answer.secrets += self.gateway.cipher()?.rewrap(cluster, proposer).await?;
        }
        if members.values().any(|status| status.is_external) {
            return Ok(Some(state));
        }
        replica.key_call(first, KeyRequest::Advance(state)).await?;
        Ok(None)
    }

    /// Asks every member, including those that were admitted while the others answered.
    async fn survey(&self) -> Result<Members, Refusal> {
        let cluster = &self.gateway.cluster;
        loop {
            let nodes = cluster.members();
            let answers = try_join_all(nodes.iter().map(|node| cluster.replica().key_status(*node))).await?;
            cluster.read_barrier().await?;
            if cluster.members() == nodes {
                return Ok(nodes.into_iter().zip(answers).collect());
            }
        }
    }

    async fn wait_for_links(&self) -> Result<(), Refusal> {
        let deadline = Instant::now() + REOPEN_TIMEOUT;
        while Instant::now() < deadline && self.survey().await?.values().any(|node| node.links.outdated > 0) {
            sleep(PAUSE).await;
        }
        Ok(())
    }
}

impl From<KeyCallError> for Refusal {
    fn from(error: KeyCallError) -> Refusal {
        stopped(&error.to_string())
    }
}

fn stopped(reason: &str) -> Refusal {
    Refusal::new(codes::INVALID_TRANSITION, format!("the rotation cannot continue: {reason}"))
        .hint(RESUME_HINT)
}
