//! Transport tests with two nodes. One node runs an echo service.

mod tls;

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use orc_runtime::jobs::Jobs;
use tokio::{
    io::AsyncReadExt,
    net::TcpListener,
    sync::Semaphore,
    time::{Instant, sleep},
};
use uuid::Uuid;

use super::{
    BoxFuture, CallError, Hello, Local, Peers, Refusal, Server, Service,
    message::{Request, Response},
};
use crate::replica::tests::{crash, until};

const TIMEOUT: Duration = Duration::from_secs(20);
const US: u64 = 1;
const THEM: u64 = 2;

fn local(node: u64) -> Local {
    Local { node, incarnation: Uuid::from_u128(u128::from(node)), cluster: Some(Uuid::from_u128(99)) }
}

/// Echoes requests. The request `slow` first waits for a permit from `gate`. The request `long` gets a
/// response that exceeds the frame limit.
#[derive(Default)]
struct Echo {
    served: AtomicUsize,
    gate: Option<Arc<Semaphore>>,
}

impl Service for Echo {
    fn admit(&self, hello: &Hello) -> Result<(), Refusal> {
        if hello.node == US { Ok(()) } else { Err(Refusal::WrongIncarnation) }
    }

    fn serve(&self, _from: &Hello, request: Request) -> BoxFuture<Response> {
        self.served.fetch_add(1, Ordering::Relaxed);
        let gate = self.gate.clone();
        Box::pin(async move {
            match (request, gate) {
                (Request::Ask(text), Some(gate)) if text == "slow" => {
                    gate.acquire().await.unwrap().forget();
                    Response::Ask(text)
                }
                (Request::Ask(text), _) if text == "long" => Response::Ask(vec![0; super::FRAME_MAX].into()),
                (Request::Ask(text), _) => Response::Ask(text),
                (request, _) => Response::Unable(format!("{:?} is not for the echo", request.class())),
            }
        })
    }
}

async fn served_by(service: Arc<Echo>) -> (Server, Peers, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = Server::start(listener, local(THEM), Default::default(), service, &Default::default());
    let peers = Peers::new(local(US), Default::default());
    peers.set_address(THEM, &address);
    (server, peers, address)
}

fn ask(text: &'static str) -> Request {
    Request::Ask(Bytes::from_static(text.as_bytes()))
}

async fn echo(peers: &Peers, text: &'static str) -> Result<String, CallError> {
    match peers.call(THEM, &ask(text), TIMEOUT).await? {
        Response::Ask(answer) => Ok(String::from_utf8(answer.into()).unwrap()),
        other => panic!("not an echo: {other:?}"),
    }
}

#[tokio::test]
async fn answers_find_their_requests_in_any_order() {
    let gate = Arc::new(Semaphore::new(0));
    let service = Arc::new(Echo { gate: Some(gate.clone()), ..Echo::default() });
    let (_server, peers, _) = served_by(service).await;
    let slow = peers.send(THEM, &ask("slow")).unwrap();
    assert_eq!(echo(&peers, "quick").await, Ok("quick".into()));
    assert!(peers.silent_for(THEM).is_some_and(|silent| silent < TIMEOUT));
    // Stay idle until the silence timeout has passed. Pings must keep the connection open.
    sleep(Duration::from_secs(4)).await;
    gate.add_permits(1);
    assert!(matches!(slow.within(TIMEOUT).await, Ok(Response::Ask(text)) if text == "slow"));
    assert!(peers.ping(THEM, TIMEOUT).await);
}

#[tokio::test]
async fn a_panic_on_either_side_loses_only_the_pending_requests() {
    let folder = tempfile::tempdir().unwrap();
    let (jobs, listener) =
        (Jobs::with_panics(folder.path()), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let peers = Peers::with_jobs(local(US), Default::default(), jobs.clone());
    peers.set_address(THEM, &listener.local_addr().unwrap().to_string());
    let service = Arc::new(Echo { gate: Some(Arc::new(Semaphore::new(0))), ..Echo::default() });
    let _server = Server::start(listener, local(THEM), Default::default(), service, &jobs);
    for job in ["peerLinks", "peerListener"] {
        let lost = peers.send(THEM, &ask("slow")).unwrap();
        assert_eq!(echo(&peers, "before").await, Ok("before".into()));
        crash(folder.path(), job).await;
        assert_eq!(lost.within(TIMEOUT).await.err(), Some(CallError::Lost { node: THEM }));
        assert_eq!(until(async || echo(&peers, "after").await.ok()).await, "after");
        assert!(jobs.health().iter().any(|found| (found.name, found.restarts) == (job, 1)));
    }
}

#[tokio::test]
async fn only_a_node_that_accepts_no_connection_is_unreachable() {
    let (_server, peers, _) = served_by(Arc::default()).await;
    assert!(!peers.is_unreachable(THEM, TIMEOUT).await);
    let paused = TcpListener::bind("127.0.0.1:0").await.unwrap();
    peers.set_address(THEM, &paused.local_addr().unwrap().to_string());
    assert!(!peers.is_unreachable(THEM, Duration::from_millis(100)).await);
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    peers.set_address(THEM, &closed.to_string());
    assert!(peers.is_unreachable(THEM, TIMEOUT).await);
}

#[tokio::test]
async fn an_oversized_answer_does_not_fail_other_requests() {
    let gate = Arc::new(Semaphore::new(0));
    let service = Arc::new(Echo { gate: Some(gate.clone()), ..Echo::default() });
    let (_server, peers, _) = served_by(service).await;
    let slow = peers.send(THEM, &ask("slow")).unwrap();
    let long = peers.call(THEM, &ask("long"), TIMEOUT).await;
    assert!(matches!(&long, Ok(Response::Unable(why)) if why.contains("too long")), "{:?}", long.err());
    gate.add_permits(1);
    assert!(matches!(slow.within(TIMEOUT).await, Ok(Response::Ask(text)) if text == "slow"));
}

#[tokio::test]
async fn unsent_requests_are_distinguished_from_lost_ones() {
    let service = Arc::new(Echo { gate: Some(Arc::new(Semaphore::new(0))), ..Echo::default() });
    let (server, peers, address) = served_by(service.clone()).await;
    let lost = peers.send(THEM, &ask("slow")).unwrap();
    assert_eq!(echo(&peers, "first").await, Ok("first".into()));
    drop(server);
    assert_eq!(lost.within(TIMEOUT).await.err(), Some(CallError::Lost { node: THEM }));
    let refused = echo(&peers, "second").await.unwrap_err();
    assert!(refused.is_certainly_not_sent(), "{refused}");
    assert!(
        echo(&Peers::new(local(US), Default::default()), "third").await.unwrap_err().is_certainly_not_sent()
    );

    let listener = TcpListener::bind(&address).await.unwrap();
    let _server = Server::start(listener, local(THEM), Default::default(), service, &Default::default());
    let until = Instant::now() + TIMEOUT;
    while echo(&peers, "again").await.is_err() {
        assert!(Instant::now() < until, "the connection is opened again");
        sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn the_connection_to_a_silent_peer_is_closed() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peers = Peers::new(local(US), Default::default());
    peers.set_address(THEM, &listener.local_addr().unwrap().to_string());
    let silent = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let (mut reader, mut writer) = stream.split();
        super::hello::listen(&mut reader).await.unwrap().unwrap();
        super::hello::reply(&mut writer, Ok(())).await.unwrap();
        let mut rest = Vec::new();
        reader.read_to_end(&mut rest).await.unwrap();
        rest.len()
    });
    assert_eq!(echo(&peers, "hello?").await, Err(CallError::Lost { node: THEM }));
    assert!(silent.await.unwrap() > 0, "the connection was closed after requests and pings");
}

#[tokio::test]
async fn refusals_are_typed_and_requests_stay_in_their_class() {
    let service = Arc::new(Echo::default());
    let (_server, _, address) = served_by(service.clone()).await;
    let refused = async |local: Local, node: u64| {
        let peers = Peers::new(local, Default::default());
        peers.set_address(node, &address);
        match peers.call(node, &ask("x"), TIMEOUT).await {
            Err(CallError::Refused { refusal, .. }) => refusal,
            other => panic!("not refused: {other:?}"),
        }
    };
    assert_eq!(refused(local(3), THEM).await, Refusal::WrongIncarnation);
    assert_eq!(refused(local(US), 5).await, Refusal::WrongNode(THEM));
    let foreign = Local { cluster: Some(Uuid::nil()), ..local(US) };
    assert_eq!(refused(foreign, THEM).await, Refusal::ForeignCluster);
    assert_eq!(service.served.load(Ordering::Relaxed), 0, "rejected peers are not served");
    let long = Request::Ask(Bytes::from(vec![0; super::FRAME_MAX + 1]));
    let peers = Peers::new(local(US), Default::default());
    peers.set_address(THEM, &address);
    assert!(matches!(peers.send(THEM, &long), Err(CallError::TooLong { .. })));
}
