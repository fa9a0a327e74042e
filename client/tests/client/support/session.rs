//! A fake node that speaks the component protocol.

use std::collections::VecDeque;

use futures::{SinkExt, StreamExt};
use orc_client::wire::session::{ComponentMessage, Hello, frame_lines};
use tokio::net::{TcpListener, TcpStream};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{WebSocketStream, accept_async};

use super::with_timeout;

/// The cluster time in every `welcome` message, in milliseconds since 1970. It is far in the past, so a test
/// can detect a worker that uses its own clock instead.
pub const TIME: u64 = 1_000_000;

pub struct FakeNode {
    pub url: String,
    listener: TcpListener,
}

pub struct FakeSession {
    pub hello: Hello,
    /// How many frames with messages have been read.
    pub frame_count: usize,
    socket: WebSocketStream<TcpStream>,
    lines: VecDeque<String>,
}

impl FakeNode {
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("bound"));
        Self { url, listener }
    }

    /// Waits for a component, reads its `hello` and answers with `welcome`.
    pub async fn welcome(&self) -> FakeSession {
        let accept = async {
            let (stream, _) = self.listener.accept().await.expect("accepts");
            accept_async(stream).await.expect("upgrades")
        };
        let socket = with_timeout("a session", accept).await;
        let empty = Hello {
            name: String::new(),
            kind: String::new(),
            version: String::new(),
            capabilities: Vec::new(),
            labels: std::collections::BTreeMap::new(),
            slots: 0,
            held: Vec::new(),
            ttl: None,
        };
        let mut session = FakeSession { hello: empty, frame_count: 0, socket, lines: VecDeque::new() };
        match session.next().await {
            Some(ComponentMessage::Hello(hello)) => session.hello = hello,
            other => panic!("expected a hello, not {other:?}"),
        }
        let welcome = format!(
            r#"{{"type":"welcome","componentId":"w","session":"s","node":"n","heartbeatInterval":15000,"time":{TIME}}}"#
        );
        session.send(&welcome).await;
        session
    }
}

impl FakeSession {
    /// Sends one frame.
    pub async fn send(&mut self, frame: &str) {
        self.socket.send(Message::text(frame)).await.expect("the component listens");
    }

    pub async fn send_task(&mut self, task: &str, token: u64, action: &str, payload: &str) {
        let order = format!(
            r#"{{"type":"task","taskId":"{task}","token":{token},"attempt":1,"attemptsMax":3,"action":"{action}","payload":{payload}}}"#
        );
        self.send(&order).await;
    }

    pub async fn accept(&mut self, task: &str, token: u64) {
        self.send(&format!(r#"{{"type":"accepted","taskId":"{task}","token":{token}}}"#)).await;
    }

    /// Returns the next message as JSON and skips heartbeats. Returns `None` if the component closed the
    /// session.
    pub async fn line(&mut self) -> Option<String> {
        loop {
            match self.lines.pop_front() {
                Some(line) if line.contains("\"heartbeat\"") => continue,
                Some(line) => return Some(line),
                None => {}
            }
            match with_timeout("a message", self.socket.next()).await? {
                Ok(Message::Text(text)) => {
                    self.frame_count += 1;
                    self.lines.extend(frame_lines(&text).map(str::to_owned));
                }
                Ok(Message::Close(_)) | Err(_) => return None,
                Ok(_) => {}
            }
        }
    }

    pub async fn next(&mut self) -> Option<ComponentMessage> {
        self.line()
            .await
            .map(|line| ComponentMessage::from_line(&line).expect("the component speaks the protocol"))
    }
}
