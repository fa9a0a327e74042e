//! Plain TCP connections for clients that need to control their source address and how much they read.

use std::{net::IpAddr, time::Duration};

use anyhow::{Context, Result, bail};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    time::timeout,
};

use super::harness::socket_of;

/// The time limit for connecting and for receiving the response headers.
const TIMEOUT: Duration = Duration::from_secs(75);

/// Connects to a node from one of the loopback addresses, with a receive buffer of `room` bytes.
pub async fn connect(url: &str, from: IpAddr, room: u32) -> Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(room)?;
    socket.bind((from, 0).into())?;
    let stream = timeout(TIMEOUT, socket.connect(socket_of(url)?)).await.context("connecting")??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// The head of a `GET` request for a path below `/api/v1`.
pub fn get(path: &str) -> String {
    format!("GET /api/v1{path} HTTP/1.1\r\nhost: localhost\r\n\r\n")
}

pub async fn send(stream: &mut TcpStream, bytes: &[u8]) -> Result<()> {
    Ok(timeout(TIMEOUT, stream.write_all(bytes)).await.context("writing")??)
}

/// Reads the beginning of an answer, and returns its status with the error code.
pub async fn answer(stream: &mut TcpStream) -> Result<String> {
    let mut text = Vec::new();
    let mut piece = [0; 1024];
    loop {
        let count = timeout(TIMEOUT, stream.read(&mut piece)).await.context("reading")??;
        text.extend_from_slice(&piece[..count]);
        let head = String::from_utf8_lossy(&text);
        let status = head.strip_prefix("HTTP/1.1 ").and_then(|rest| rest.get(..3));
        match status {
            Some(status) if status.starts_with('2') => return Ok(status.to_owned()),
            Some(status) => {
                let code = head.split_once("\"code\":\"").and_then(|(_, rest)| rest.split_once('"'));
                if let Some((code, _)) = code {
                    return Ok(format!("{status} {code}"));
                }
                if count == 0 || head.contains("content-length: 0") {
                    return Ok(status.to_owned());
                }
            }
            None if count == 0 => bail!("closed"),
            None => {}
        }
    }
}

/// Waits for data and reads it. Returns false if the connection closes first.
pub async fn take_available(stream: &mut TcpStream) -> Result<bool> {
    Ok(stream.read(&mut [0; 1024]).await? > 0)
}

/// Reads `bytes` bytes. Returns false if the connection closes first.
pub async fn take(stream: &mut TcpStream, bytes: usize) -> Result<bool> {
    let mut piece = vec![0; bytes.min(64 << 10)];
    let mut left = bytes;
    while left > 0 {
        let wanted = left.min(piece.len());
        let count = stream.read(&mut piece[..wanted]).await?;
        if count == 0 {
            return Ok(false);
        }
        left -= count;
    }
    Ok(true)
}
