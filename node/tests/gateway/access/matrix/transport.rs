//! The ways in which a call and its credential reach a node.

use futures::{SinkExt, StreamExt};
use orc_api::calls::{AnswerHead, CallHead, join, split};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    time::timeout,
};
use tokio_tungstenite::{
    WebSocketStream, client_async,
    tungstenite::{Error, Message, client::IntoClientRequest},
};

use super::fixture::Headers;
use crate::node::{NodeClient, WAIT_TIMEOUT};

pub struct Request {
    pub method: &'static str,
    pub target: String,
    pub headers: Headers,
    pub body: String,
}

pub enum Transport {
    Https(NodeClient),
    /// Plain HTTP to this address. Unlike an HTTP library, it does not normalize the path.
    Verbatim(String),
    Channel(Box<WebSocketStream<TcpStream>>),
}

impl Transport {
    /// Opens a call channel, or returns the status of the refusal.
    pub async fn channel(address: &str, headers: &Headers) -> Result<Transport, u16> {
        let mut request = format!("ws://{address}/api/v1/calls").into_client_request().expect("a URL");
        for (name, value) in headers {
            request.headers_mut().append(*name, value.parse().expect("ASCII"));
        }
        match client_async(request, TcpStream::connect(address).await.expect("the node listens")).await {
            Ok((channel, _)) => Ok(Transport::Channel(Box::new(channel))),
            Err(Error::Http(answer)) => Err(answer.status().as_u16()),
            Err(error) => panic!("{error}"),
        }
    }

    /// Returns the status of the answer, or `None` if a channel was closed first.
    pub async fn status(&mut self, request: &Request) -> Option<u16> {
        let status = async {
            match self {
                Transport::Https(client) => Some(over_https(client, request).await),
                Transport::Verbatim(address) => Some(verbatim(address, request).await),
                Transport::Channel(channel) => over_channel(channel, request).await,
            }
        };
        timeout(WAIT_TIMEOUT, status).await.unwrap_or_else(|_| panic!("no answer to {}", request.target))
    }
}

async fn over_https(client: &NodeClient, request: &Request) -> u16 {
    let mut builder = client.request(request.method.parse().expect("a method"), &request.target);
    for (name, value) in &request.headers {
        builder = builder.header(*name, value);
    }
    let response = builder.body(request.body.clone()).send().await.expect("an answer");
    let status = response.status().as_u16();
    // Reading the body lets the next call reuse the connection. A stream has no length and no end.
    if response.content_length().is_some() {
        response.bytes().await.expect("a body");
    }
    status
}

async fn verbatim(address: &str, request: &Request) -> u16 {
    let Request { method, target, headers, body } = request;
    let mut lines =
        vec![format!("{method} {target} HTTP/1.1\r\nhost: {address}\r\ncontent-length: {}", body.len())];
    lines.extend(headers.iter().map(|(name, value)| format!("{name}: {value}")));
    let mut stream = TcpStream::connect(address).await.expect("the node listens");
    stream.write_all(format!("{}\r\n\r\n{body}", lines.join("\r\n")).as_bytes()).await.expect("sent");
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).await.expect("an answer");
    line.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status line")
}

async fn over_channel(channel: &mut WebSocketStream<TcpStream>, request: &Request) -> Option<u16> {
    let headers = request.headers.iter().map(|(name, value)| ((*name).into(), value.into())).collect();
    let head = CallHead { id: 1, method: request.method.into(), target: (&request.target).into(), headers };
    channel.send(Message::Binary(join(&head, request.body.as_bytes()))).await.ok()?;
    loop {
        if let Message::Binary(message) = channel.next().await?.ok()? {
            return Some(split::<AnswerHead<'static>>(&message).expect("a head").0.status);
        }
    }
}
