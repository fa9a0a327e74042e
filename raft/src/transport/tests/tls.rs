//! Transport tests with cluster keys.

use orc_runtime::tls::{ClusterKey, KEY_FILE, KeySource, Trust, connect_pinned};
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::{net::TcpStream, time::timeout};

use super::*;
use crate::{
    replica::KeyRequest,
    transport::{
        Class, InvitationError, Redeem, Redeemed, Security, hello::greet, message::SecretText, redeem_at,
    },
};

/// An echo that records what it receives.
struct Recorder {
    echo: Echo,
    received: Mutex<Vec<Bytes>>,
}

impl Service for Recorder {
    fn admit(&self, hello: &Hello) -> Result<(), Refusal> {
        self.echo.admit(hello)
    }

    fn serve(&self, from: &Hello, request: Request) -> BoxFuture<Response> {
        self.received.lock().push(if let Request::Ask(text) = &request {
            text.clone()
        } else {
            Bytes::new()
        });
        self.echo.serve(from, request)
    }

    fn redeem(&self, request: Redeem) -> BoxFuture<Redeemed> {
        self.received.lock().push(request.invitation.0.into());
        Box::pin(async { Err(InvitationError::Ended) })
    }
}

struct Pair {
    peers: Peers,
    listener: Security,
    address: String,
    service: Arc<Recorder>,
    _running: (Server, [TempDir; 2]),
}

impl Pair {
    async fn new(caller: Option<&ClusterKey>, listener: Option<&ClusterKey>) -> Pair {
        let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [caller, listener] = [(caller, &folders[0]), (listener, &folders[1])].map(|(key, folder)| {
            let path = folder.path().join(KEY_FILE);
            let open =
                |key: &ClusterKey| key.create(&path).and_then(|()| Trust::open(&path, KeySource::DataFolder));
            Security::new(key.map(open).transpose().unwrap())
        });
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let echo = Echo { gate: Some(Arc::new(Semaphore::new(0))), ..Echo::default() };
        let service = Arc::new(Recorder { echo, received: Mutex::default() });
        let server =
            Server::start(socket, local(THEM), listener.clone(), service.clone(), &Default::default());
        let peers = Peers::new(local(US), caller);
        peers.set_address(THEM, &address);
        Pair { peers, listener, address, service, _running: (server, folders) }
    }
}

fn install(security: &Security, key: &ClusterKey) {
    security.trust().unwrap().install(key.clone()).unwrap();
}

async fn until(condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, waiting).await.unwrap();
}

#[tokio::test]
async fn large_messages_arrive_completely_over_tls() {
    let key = ClusterKey::generate();
    let pair = Pair::new(Some(&key), Some(&key)).await;
    let large = Bytes::from(vec![7; 7 << 20]);
    let answer = pair.peers.call(THEM, &Request::Ask(large.clone()), TIMEOUT).await;
    assert!(matches!(answer, Ok(Response::Ask(echoed)) if echoed == large));
    assert_eq!((pair.listener.links().tls, pair.listener.links().plain), (1, 0));
}

#[tokio::test]
async fn without_a_common_key_links_are_plain_until_either_side_requires_tls() {
    let (key, other) = (ClusterKey::generate(), ClusterKey::generate());
    for (caller, listener) in [(Some(&key), None), (None, Some(&key)), (Some(&key), Some(&other))] {
        for strict in 0..2 {
            let pair = Pair::new(caller, listener).await;
            echo(&pair.peers, "plain").await.unwrap();
            let sides = [pair.peers.security(), &pair.listener];
            assert_eq!(sides.map(|side| side.links().plain), [1, 1]);
            let about_key =
                pair.peers.ask_once(&pair.address, &Request::Key(KeyRequest::Status), TIMEOUT).await;
            assert!(about_key.unwrap_err().is_certainly_not_sent());

            sides[strict].require_tls(true);
            until(|| sides.iter().all(|side| side.links().plain == 0)).await;
            assert!(echo(&pair.peers, "refused").await.unwrap_err().is_certainly_not_sent());
            assert_eq!(*pair.service.received.lock(), ["plain"]);
        }
    }
}

#[tokio::test]
async fn a_plain_link_changes_to_tls_once_the_keys_fit() {
    let old = ClusterKey::generate();
    let both = old.advance(0).unwrap();
    let pair = Pair::new(Some(&both.advance(0).unwrap()), Some(&old)).await;
    echo(&pair.peers, "plain").await.unwrap();
    assert_eq!(pair.listener.links().plain, 1);
    install(&pair.listener, &both);
    until(|| (pair.listener.links().tls, pair.listener.links().plain) == (1, 0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rotation_neither_fails_nor_reorders_requests() {
    let mut key = ClusterKey::generate();
    let pair = Pair::new(Some(&key), Some(&key)).await;
    let slow = pair.peers.send(THEM, &ask("slow")).unwrap();
    let mut numbers = (0_u64..).map(|number| Request::Ask(number.to_be_bytes().to_vec().into()));
    let mut burst = async || {
        let sent: Vec<_> =
            numbers.by_ref().take(200).map(|request| pair.peers.send(THEM, &request)).collect();
        for answer in sent {
            answer.unwrap().within(TIMEOUT).await.unwrap();
        }
    };
    for _ in 0..3 {
        key = key.advance(0).unwrap();
        for side in [pair.peers.security(), &pair.listener] {
            install(side, &key);
            burst().await;
        }
        let reopened = async {
            while pair.peers.security().links().outdated > 0 {
                burst().await;
            }
        };
        timeout(TIMEOUT, reopened).await.unwrap();
    }
    pair.service.echo.gate.as_ref().unwrap().add_permits(1);
    slow.within(TIMEOUT).await.unwrap();
    assert!(pair.service.received.lock()[1..].is_sorted());
    until(|| pair.listener.links().tls == 1).await;
}

#[tokio::test]
async fn the_links_of_a_retired_key_are_closed_and_refused() {
    let mut key = ClusterKey::generate();
    let pair = Pair::new(Some(&key), Some(&key)).await;
    pair.listener.require_tls(true);
    echo(&pair.peers, "before").await.unwrap();
    for _ in 0..3 {
        key = key.advance(0).unwrap();
        install(&pair.listener, &key);
    }
    until(|| pair.peers.security().links().tls == 0).await;
    assert!(echo(&pair.peers, "after").await.unwrap_err().is_certainly_not_sent());
}

#[tokio::test]
async fn a_caller_without_a_certificate_cannot_ask_about_keys() {
    let key = ClusterKey::generate();
    let pair = Pair::new(None, Some(&key)).await;
    let hello = Hello::new(local(US), Class::Key, None);
    let (mut reader, mut writer) = TcpStream::connect(&pair.address).await.unwrap().into_split();
    assert_eq!(greet(&mut reader, &mut writer, &hello).await.unwrap(), Err(Refusal::TlsRequired));
    let stream = TcpStream::connect(&pair.address).await.unwrap();
    let (mut reader, mut writer) = tokio::io::split(connect_pinned(stream, &key.pin()).await.unwrap());
    assert!(greet(&mut reader, &mut writer, &hello).await.is_err());
}

#[tokio::test]
async fn only_a_node_with_the_pinned_key_receives_the_invitation() {
    let (key, other) = (ClusterKey::generate(), ClusterKey::generate());
    let request = Redeem { node: US, invitation: SecretText("secret".into()) };
    for (listener, received) in [(None, 0), (Some(&other), 0), (Some(&key), 1)] {
        let pair = Pair::new(None, listener).await;
        let answer = redeem_at(&pair.address, &key.pin(), &request).await;
        assert_eq!(pair.service.received.lock().len(), received, "{answer:?}");
    }
}
