//! Clients that occupy connections. They read streams at various speeds, send incomplete requests, or never
//! read their answers. A client that loses its connection opens another, so the node stays at its limits.

use std::{net::IpAddr, sync::Arc, time::Duration};

use anyhow::{Result, bail};
use tokio::{
    io::AsyncWriteExt,
    net::TcpStream,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{
    harness::{Harness, address},
    sockets::{self, connect},
};

/// The clients' source addresses, each with its number of connections. The first address opens more
/// connections than a node allows per address. The second uses up most of the node's remaining capacity. At
/// any time, about a quarter of the clients are waiting to reconnect.
const PEERS: [(u8, usize); 2] = [(11, 720), (12, 600)];
/// The pause after a connection was closed or rejected.
const PAUSE: Duration = Duration::from_secs(2);
/// The pause before reconnecting, for clients that send a lot of data.
const LONG_PAUSE: Duration = Duration::from_secs(20);
/// The size of a slow reader's receive buffer, in bytes.
const SMALL: u32 = 4 << 10;
/// How long a stalled reader reads nothing, in seconds. Nodes close such connections after 30 s.
const STALLS: std::ops::Range<u64> = 45..95;
/// More bytes than the kernel can buffer for one connection.
const BUFFERED_MAX: usize = 1 << 20;
/// A stream is considered broken after this much time without any data, including heartbeats.
const SILENT_MAX: Duration = Duration::from_secs(40);
/// The longest time that a client holds one connection before it starts over.
const HOLD: Duration = Duration::from_secs(100);

/// The prefix of keys with values of nearly the maximum size.
pub const BIG: &str = "big";
/// The prefix of keys with small values.
pub const SMALL_KEYS: &str = "small";

/// The limits that this module exceeds, with the expected answers.
pub const EXPECTED: [(&str, &str); 5] = [
    ("connections of an address", "503 OVERLOADED"),
    ("headers that trickle", "closed"),
    ("bodies that trickle", "408 BAD_REQUEST"),
    ("answers that are not read", "closed"),
    ("streams that are not read", "closed"),
];

/// Opens connections until every node is at its connection limit.
pub fn hold(harness: &Arc<Harness>, tasks: &mut JoinSet<()>) {
    for node in 0..harness.urls.len() {
        for (peer, count) in PEERS {
            for number in 0..count {
                tasks.spawn(hold_one(harness.clone(), node, address(peer), number));
            }
        }
    }
}

async fn hold_one(harness: Arc<Harness>, node: usize, peer: IpAddr, number: usize) {
    // Stagger the clients' start times.
    sleep(Duration::from_millis(fastrand::u64(..5_000))).await;
    let url = harness.url(node).to_owned();
    loop {
        let (limit, held) = match number % 20 {
            0..=3 => (EXPECTED[4].0, stall(&url, peer, "/state/watch?pattern=big.**").await),
            4 => (EXPECTED[4].0, stall(&url, peer, "/events/stream").await),
            5..=6 => ("streams read slowly", read(&url, peer, BIG, Some(16 << 10)).await),
            7..=9 => ("streams that keep up", read(&url, peer, SMALL_KEYS, None).await),
            10..=12 => (EXPECTED[1].0, slow_head(&url, peer).await),
            13..=14 => (EXPECTED[2].0, slow_body(&url, peer).await),
            15 => (EXPECTED[3].0, take_nothing(&url, peer).await),
            _ => ("connections without a request", idle(&url, peer).await),
        };
        match held {
            Ok(status) if status == "503 OVERLOADED" => harness.tally.count(EXPECTED[0].0, status),
            Ok(status) => harness.tally.count(limit, status),
            Err(error) => harness.tally.count(limit, format!("{error:#}")),
        }
        sleep(if limit == EXPECTED[2].0 { LONG_PAUSE } else { PAUSE }).await;
    }
}

/// How a connection ended.
type Held = Result<String>;

/// Stalls for a long time and then drains the socket's buffer. Returns whether the node has closed the
/// connection.
async fn closed(stream: &mut TcpStream) -> Held {
    // Vary the duration, so that the stalls end at different times.
    sleep(Duration::from_secs(fastrand::u64(STALLS))).await;
    let rest = timeout(Duration::from_secs(5), sockets::take(stream, BUFFERED_MAX)).await;
    Ok(if matches!(rest, Ok(Ok(false) | Err(_))) { "closed" } else { "held" }.to_owned())
}

/// Opens a stream and does not read it.
async fn stall(url: &str, peer: IpAddr, path: &str) -> Held {
    let mut stream = connect(url, peer, SMALL).await?;
    match ask(&mut stream, path).await? {
        status if status == "200" => closed(&mut stream).await,
        status => Ok(status),
    }
}

async fn ask(stream: &mut TcpStream, path: &str) -> Held {
    // A node that rejects the request may close the connection before the whole request has been sent.
    let sent = sockets::send(stream, sockets::get(path).as_bytes()).await;
    let status = sockets::answer(stream).await;
    sent.and(status)
}

/// Reads a stream of state changes at `bytes_per_second`, or as fast as possible if no rate is given.
async fn read(url: &str, peer: IpAddr, keys: &str, bytes_per_second: Option<usize>) -> Held {
    let mut stream = connect(url, peer, if bytes_per_second.is_some() { SMALL } else { 64 << 10 }).await?;
    let status = ask(&mut stream, &format!("/state/watch?pattern={keys}.**")).await?;
    if status != "200" {
        return Ok(status);
    }
    let deadline = Instant::now() + HOLD;
    while Instant::now() < deadline {
        // A healthy stream is never silent for long, because the node sends a heartbeat every 15 s.
        let taken = match bytes_per_second {
            Some(bytes) => {
                sleep(Duration::from_secs(1)).await;
                timeout(SILENT_MAX, sockets::take(&mut stream, bytes)).await
            }
            None => timeout(SILENT_MAX, sockets::take_available(&mut stream)).await,
        };
        match taken {
            Ok(Ok(true)) => {}
            Ok(Ok(false) | Err(_)) => return Ok("closed".to_owned()),
            Err(_) if bytes_per_second.is_some() => {}
            Err(_) => return Ok("silent".to_owned()),
        }
    }
    Ok("read".to_owned())
}

/// Sends one header line per second, indefinitely.
async fn slow_head(url: &str, peer: IpAddr) -> Held {
    let mut stream = connect(url, peer, SMALL).await?;
    sockets::send(&mut stream, b"GET /healthz HTTP/1.1\r\nhost: localhost\r\n").await?;
    trickle(&mut stream, b"x-a: b\r\n", Duration::from_secs(1)).await
}

/// Sends most of a body immediately, and then one byte every five seconds.
async fn slow_body(url: &str, peer: IpAddr) -> Held {
    let mut stream = connect(url, peer, SMALL).await?;
    let length = 1_000_000;
    let head = format!(
        "PUT /api/v1/state/keys/slow HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n\r\n"
    );
    let sent = match sockets::send(&mut stream, head.as_bytes()).await {
        Ok(()) => sockets::send(&mut stream, &vec![b'1'; length - 50_000]).await,
        failed => failed,
    };
    if sent.is_err() {
        return sockets::answer(&mut stream).await;
    }
    trickle(&mut stream, b"1", Duration::from_secs(5)).await
}

/// Sends a few bytes repeatedly, until there is an answer or the connection is closed.
async fn trickle(stream: &mut TcpStream, little: &[u8], pause: Duration) -> Held {
    let deadline = Instant::now() + HOLD;
    while Instant::now() < deadline {
        match timeout(pause, sockets::answer(stream)).await {
            Ok(Ok(status)) => return Ok(status),
            Ok(Err(_)) => return Ok("closed".to_owned()),
            Err(_) if stream.write_all(little).await.is_err() => return Ok("closed".to_owned()),
            Err(_) => {}
        }
    }
    Ok("held".to_owned())
}

/// Requests a large value repeatedly without reading the answers.
async fn take_nothing(url: &str, peer: IpAddr) -> Held {
    let mut stream = connect(url, peer, SMALL).await?;
    match ask(&mut stream, &format!("/state/keys/{BIG}.0")).await? {
        status if status == "200" => {
            let more = sockets::get(&format!("/state/keys/{BIG}.0")).repeat(20);
            // Use a timeout, because the write blocks once the node stops reading the pipelined requests.
            let _ = timeout(PAUSE, stream.write_all(more.as_bytes())).await;
            closed(&mut stream).await
        }
        status => Ok(status),
    }
}

/// Opens a connection and never sends a request.
async fn idle(url: &str, peer: IpAddr) -> Held {
    let mut stream = connect(url, peer, SMALL).await?;
    match timeout(HOLD, sockets::answer(&mut stream)).await {
        Ok(Ok(status)) => Ok(status),
        Ok(Err(_)) => Ok("closed".to_owned()),
        Err(_) => bail!("the connection was not closed"),
    }
}
