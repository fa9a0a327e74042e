//! Tests that the client does not treat a node as unresponsive while a large answer is still arriving.

use std::time::Duration;

use crate::support::with_timeout;
use futures::StreamExt;
use orc_client::{Client, Error, TransportError, wire::RepoSettings};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const BODY: [u8; 50] = [b'x'; 50];

/// Answers one call and takes 5 s to send the body.
async fn answer_slowly(mut stream: TcpStream, is_plain: bool) -> Option<()> {
    let head = if is_plain {
        stream.read_buf(&mut Vec::with_capacity(4096)).await.ok()?;
        format!("HTTP/1.1 200 X\r\ncontent-length: {}\r\n\r\n", BODY.len()).into_bytes()
    } else {
        tokio_tungstenite::accept_async(&mut stream).await.ok()?.next().await?.ok()?;
        let head = b"{\"id\":1,\"status\":200}\n";
        let binary_frame = [0x82, u8::try_from(head.len() + BODY.len()).ok()?];
        [&binary_frame[..], &head[..]].concat()
    };
    stream.write_all(&head).await.ok()?;
    for byte in BODY {
        tokio::time::sleep(Duration::from_millis(100)).await;
        stream.write_u8(byte).await.ok()?;
    }
    std::future::pending().await
}

async fn call(is_plain: bool, transfer_timeout: Duration) -> Result<String, Error> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let builder = Client::builder().nodes([listener.local_addr().expect("bound").to_string()]);
    tokio::spawn(async move { answer_slowly(listener.accept().await.ok()?.0, is_plain).await });
    let limit = Duration::from_secs(3);
    let builder = builder.timeout(limit).attempt_timeout(limit).transfer_timeout(transfer_timeout);
    let client = if is_plain { builder.plain_http() } else { builder }.build()?;
    with_timeout("the end of the call", client.metrics()).await
}

#[tokio::test]
async fn an_answer_that_keeps_arriving_is_not_silence() {
    let (channel, plain) = tokio::join!(call(false, Duration::MAX), call(true, Duration::MAX));
    assert_eq!(channel.expect("an answer on a channel").as_bytes(), BODY);
    assert_eq!(plain.expect("a plain answer").as_bytes(), BODY);
}

#[tokio::test]
async fn a_slow_answer_does_not_outlast_the_total_time_limit() {
    let ends = tokio::join!(call(false, Duration::ZERO), call(true, Duration::ZERO));
    assert!(matches!(ends, (Err(Error::Unreachable { .. }), Err(Error::Unreachable { .. }))), "{ends:?}");
    assert_http_timeout(&ends.1);
}

fn assert_http_timeout(end: &Result<String, Error>) {
    let Err(Error::Unreachable { last: TransportError::Http(error), executed: None, .. }) = end else {
        panic!("{end:?}")
    };
    assert!(error.is_timeout(), "{error:?}");
}

#[tokio::test]
async fn a_plain_request_without_an_answer_ends_with_an_http_timeout() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let builder = Client::builder().nodes([listener.local_addr().expect("bound").to_string()]);
    let builder = builder.plain_http().without_retries().attempt_timeout(Duration::from_millis(200));
    assert_http_timeout(&builder.build().expect("an address").metrics().await);
    listener.set_nonblocking(true).expect("a socket");
    assert!(listener.incoming().map_while(Result::ok).count() <= 1, "no second request is sent");
}

#[tokio::test]
async fn a_change_of_a_repository_waits_for_a_slow_tracker() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let builder = Client::builder().nodes([listener.local_addr().expect("bound").to_string()]);
    let limit = Duration::from_millis(100);
    let client = builder.plain_http().timeout(limit).attempt_timeout(limit).build().expect("an address");
    let (repos, settings) = (client.repos(), RepoSettings::default());
    let end = tokio::time::timeout(limit * 5, repos.set("acme/shop", &settings)).await;
    assert!(end.is_err(), "the call has given up: {end:?}");
}
