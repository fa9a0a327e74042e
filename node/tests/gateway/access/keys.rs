//! Tests of the cluster key: TLS between nodes, invitations and rotation.

use std::{cell::Cell, fs, process::Command};

use futures::future::join_all;
use orc_api::credential::{Credential, Kind, compose};
use orc_domain::NodeId;
use orc_raft::{
    replica::{KeyRequest, StartFailure},
    transport::{
        CallError, InvitationError, Local, Peers, Redeem, Refusal, Security,
        message::{Request, Response, SecretText},
        redeem_at,
    },
};
use orc_runtime::tls::{ClusterKey, KEY_FILE, KeySource, KeyState, Trust};
use orc_services::access::redeem::fetch_key;

use super::support::{Secured, refused_start};
use crate::node::{self, Answer, WAIT_TIMEOUT, until};

fn trust(cluster: &Secured, index: usize) -> Trust {
    Trust::open(cluster.data(index).join(KEY_FILE), KeySource::External).expect("a key")
}

fn states(cluster: &Secured) -> Vec<KeyState> {
    (0..cluster.nodes.len()).map(|index| trust(cluster, index).key().state()).collect()
}

/// Sends a request to the peer port of a node, as another node with this key would.
async fn ask(
    cluster: &Secured,
    index: usize,
    trust: Option<Trust>,
    request: Request,
) -> Result<Response, CallError> {
    let identity =
        orc_raft::identity::Identity::read(&cluster.data(index)).expect("readable").expect("an identity");
    let local = Local { node: 99, incarnation: Default::default(), cluster: Some(identity.cluster_id) };
    Peers::new(local, Security::new(trust))
        .ask_once(&cluster.peer_address(index).await, &request, WAIT_TIMEOUT)
        .await
}

async fn refuses(cluster: &Secured, index: usize, trust: Option<Trust>) -> bool {
    matches!(
        ask(cluster, index, trust, Request::Status).await,
        Err(CallError::Refused { refusal: Refusal::TlsRequired, .. })
    )
}

async fn rotate(cluster: &Secured, index: usize) -> Answer {
    cluster.admin(index).post("/access/key/rotate", "").await
}

async fn invite(cluster: &Secured, body: &str) -> String {
    cluster.admin(0).post("/access/invites", body).await.ok(201)["invitation"]
        .as_str()
        .expect("a text")
        .into()
}

async fn redeem(cluster: &Secured, index: usize, node: u64, invitation: &str) -> Result<(), InvitationError> {
    match fetch_key(&[cluster.peer_address(index).await], NodeId(node), invitation).await {
        Ok(_) => Ok(()),
        Err(StartFailure::Invitation(error)) => Err(error),
        Err(other) => panic!("{other}"),
    }
}

/// Keeps a busy machine from causing elections.
fn slow_elections(command: &mut Command) {
    command.args(["--set=raft.election-min=4s", "--set=raft.election-max=5s"]);
}

#[tokio::test]
async fn plain_peers_are_refused_while_access_is_on_and_after_a_crash() {
    let mut cluster = Secured::start(1).await;
    let marker = cluster.data(0).join("tls-required");
    assert!(refuses(&cluster, 0, None).await);
    for (mode, is_on) in [("open", false), ("on", true)] {
        cluster.admin(0).put("/access", &format!(r#"{{"mode":"{mode}"}}"#)).await.ok(200);
        until(|| async { (marker.exists() == is_on).then_some(()) }).await;
        assert_eq!(refuses(&cluster, 0, None).await, is_on);
    }
    cluster.nodes.clear();
    let (key, path) = (trust(&cluster, 0).key(), cluster.data(0).join(KEY_FILE));
    fs::remove_file(&path).unwrap();
    let (code, error) = refused_start(cluster.server(0)).await;
    assert!(code == Some(64) && error.contains("no cluster key"), "{code:?} {error}");
    key.create(&path).unwrap();
    cluster.nodes.push(node::start(cluster.server(0)).await);
    assert!(refuses(&cluster, 0, None).await);
}

#[tokio::test]
async fn an_invitation_admits_one_node() {
    let mut cluster = Secured::start_with(1, slow_elections).await;
    let invitation = invite(&cluster, "").await;
    let mut second = cluster.server(1);
    slow_elections(second.args(["--join", &cluster.peer_address(0).await, "--invite", &invitation]));
    cluster.nodes.push(node::start(second).await);
    assert!(refuses(&cluster, 1, None).await);
    assert_eq!(redeem(&cluster, 1, 3, &invitation).await, Err(InvitationError::Ended));

    let invitation = invite(&cluster, "").await;
    let (one, other) = tokio::join!(redeem(&cluster, 0, 3, &invitation), redeem(&cluster, 1, 4, &invitation));
    assert_eq!((one.or(other), one.and(other)), (Ok(()), Err(InvitationError::Ended)));
}

#[tokio::test]
async fn wrong_expired_and_foreign_invitations_yield_no_key() {
    let cluster = Secured::start(1).await;
    let (short, valid) = (invite(&cluster, r#"{"ttl":"1s"}"#).await, invite(&cluster, "").await);
    let parsed = Credential::parse(&valid).unwrap();
    let made_up = |pin: &str| compose(Kind::Invitation, &[parsed.id(), &"x".repeat(32), pin].concat());
    for (node, text, error) in [
        (2, &valid[..valid.len() - 1], InvitationError::Malformed),
        (2, &cluster.admin_token, InvitationError::Malformed),
        (2, &made_up(parsed.suffix()), InvitationError::Ended),
        (2, &made_up(&ClusterKey::generate().pin()), InvitationError::OtherKey),
        (1, &valid, InvitationError::IdInUse),
    ] {
        assert_eq!(redeem(&cluster, 0, node, text).await, Err(error));
    }
    assert_eq!(redeem(&cluster, 0, 2, &valid).await, Ok(()));
    // With the id 1, these attempts cannot use up the invitation.
    until(|| async { (redeem(&cluster, 0, 1, &short).await == Err(InvitationError::Ended)).then_some(()) })
        .await;

    let earlier = Redeem { node: 2, invitation: SecretText(invite(&cluster, "").await) };
    rotate(&cluster, 0).await.ok(200);
    let answer = redeem_at(&cluster.peer_address(0).await, &trust(&cluster, 0).key().pin(), &earlier).await;
    assert_eq!(answer.unwrap().err(), Some(InvitationError::OtherKey));
}

#[tokio::test]
async fn overlapping_rotations_under_load_fail_no_call_and_lock_out_the_old_key() {
    let cluster = &Secured::start_with(3, slow_elections).await;
    let term = async || cluster.admin(0).read("/cluster").await.ok(200)["term"].as_u64().unwrap();
    let (old, first_term, is_done) = (trust(cluster, 0), term().await, &Cell::new(false));
    let load = join_all((0..3).map(|index| async move {
        while !is_done.get() {
            // Each client opens a new connection, and trusts only the first authority.
            let (client, path) = (cluster.admin(index), format!("/state/keys/load.{index}"));
            let written = client.put(&path, r#"{"value":1}"#).await;
            assert!(written.status < 300, "{}", written.text);
            client.read(&path).await.ok(200);
        }
    }));
    let rotations = async {
        for answer in join_all((0..3).map(|index| rotate(cluster, index))).await {
            assert_eq!(answer.ok(200)["rotated"], true);
        }
        assert_eq!(rotate(cluster, 2).await.ok(200)["nodes"], 3);
        is_done.set(true);
    };
    tokio::join!(load, rotations);
    assert_eq!(term().await, first_term);
    assert_eq!(states(cluster), [KeyState::Stable(trust(cluster, 0).key().id()); 3]);
    for index in 0..3 {
        assert!(refuses(cluster, index, Some(old.clone())).await);
    }
}

#[tokio::test]
async fn an_interrupted_rotation_continues_on_another_node() {
    let mut cluster = Secured::start_with(3, slow_elections).await;
    let step = Request::Key(KeyRequest::Advance(states(&cluster)[2]));
    ask(&cluster, 2, Some(trust(&cluster, 2)), step).await.unwrap();
    let KeyState::Trusting { new, .. } = states(&cluster)[2] else { panic!("step 1 was not stored") };
    cluster.nodes.pop();
    let stopped = rotate(&cluster, 0).await.problem(409, "INVALID_TRANSITION");
    assert!(stopped["detail"].as_str().unwrap().contains("node-3"), "{stopped}");

    let mut third = cluster.server(2);
    slow_elections(&mut third);
    cluster.nodes.push(node::start(third).await);
    rotate(&cluster, 1).await.ok(200);
    assert_eq!(states(&cluster), [KeyState::Stable(new); 3]);
}

#[tokio::test]
async fn a_node_that_has_finished_an_interrupted_rotation_does_not_begin_another() {
    let cluster = Secured::start_with(2, slow_elections).await;
    let order =
        async |request| ask(&cluster, 0, Some(trust(&cluster, 0)), Request::Key(request)).await.unwrap();
    for step in 1..=3 {
        order(KeyRequest::Advance(states(&cluster)[0])).await;
        if step < 3 {
            order(KeyRequest::SendTo(NodeId(2))).await;
        }
    }
    let finished = states(&cluster)[0];
    assert_eq!(rotate(&cluster, 0).await.ok(200)["rotated"], true);
    assert_eq!(states(&cluster), [finished; 2]);
}

#[tokio::test]
async fn an_operator_rotates_an_external_file_step_by_step() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join(KEY_FILE);
    ClusterKey::generate().create(&path).unwrap();
    let mut cluster =
        Secured::start_with(1, |command| slow_elections(command.arg("--cluster-key").arg(&path))).await;
    let mut invited = cluster.server(1);
    slow_elections(invited.args([
        "--join",
        &cluster.peer_address(0).await,
        "--invite",
        &invite(&cluster, "").await,
    ]));
    cluster.nodes.push(node::start(invited).await);
    assert!(cluster.admin(0).put("/secrets/KEY", r#"{"value":"a value"}"#).await.status < 300);
    assert_eq!(rotate(&cluster, 1).await.ok(200)["rotated"], false);
    for step in 1..=3 {
        let advanced =
            cluster.orc(&cluster.admin_token).args(["cluster", "key", "advance"]).arg(&path).output();
        assert!(advanced.unwrap().status.success());
        let answer = rotate(&cluster, 1).await.ok(200);
        assert_eq!(answer["secrets"], u64::from(step == 2));
        assert_eq!(answer["rotated"], step == 3);
        assert_eq!(trust(&cluster, 1).key().state(), ClusterKey::read(&path).unwrap().state());
    }
}
