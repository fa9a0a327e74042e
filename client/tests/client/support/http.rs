//! A fake node that records HTTP requests and answers them from a predefined list of answers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// The request that opens a call channel. The fake node refuses it, so the client sends each call as an HTTP
/// request.
const CALLS: &str = "GET /api/v1/calls";

/// What the node does with a request.
#[derive(Clone, Debug)]
pub enum ScriptedAnswer {
    /// Answers with a status, header lines and a body.
    Answer(u16, &'static str, String),
    /// Answers with an event stream that ends when the connection closes.
    Stream(String),
    /// Starts an answer with these header lines and closes the connection before the end of the body.
    Cut(&'static str, String),
    /// Reads the request and closes the connection without an answer.
    Drop,
}

/// A request that the node has received.
#[derive(Clone, Debug)]
pub struct Request {
    /// The method and the path with its query, such as `GET /path?query`.
    pub line: String,
    /// The headers, with their names in lower case.
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

pub struct FakeHttp {
    pub url: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl FakeHttp {
    /// Starts a node that answers each request with the next entry of `script`. The last entry is repeated
    /// for all further requests.
    pub async fn start(script: impl IntoIterator<Item = ScriptedAnswer>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("bound"));
        let requests = Arc::new(Mutex::new(Vec::new()));
        let script = Arc::new(Mutex::new(script.into_iter().collect::<VecDeque<_>>()));
        let seen = Arc::clone(&requests);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, Arc::clone(&script), Arc::clone(&seen)));
            }
        });
        Self { url, requests }
    }

    pub fn requests(&self) -> Vec<Request> {
        self.requests.lock().expect("no panic").clone()
    }

    /// Returns the value of the header `name` for each recorded request.
    pub fn header(&self, name: &str) -> Vec<Option<String>> {
        self.requests().iter().map(|request| request.headers.get(name).cloned()).collect()
    }
}

async fn serve(
    stream: TcpStream,
    script: Arc<Mutex<VecDeque<ScriptedAnswer>>>,
    seen: Arc<Mutex<Vec<Request>>>,
) -> Option<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let request = read(&mut stream).await?;
        if request.line == CALLS {
            stream.write_all(b"HTTP/1.1 404 X\r\ncontent-length: 0\r\n\r\n").await.ok()?;
            continue;
        }
        seen.lock().expect("no panic").push(request);
        let scripted = {
            let mut script = script.lock().expect("no panic");
            if script.len() > 1 { script.pop_front() } else { script.front().cloned() }
        };
        match scripted? {
            ScriptedAnswer::Answer(status, headers, body) => {
                let answer =
                    format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len());
                stream.write_all(answer.as_bytes()).await.ok()?;
            }
            ScriptedAnswer::Stream(body) => {
                let answer = format!(
                    "HTTP/1.1 200 X\r\ncontent-type: text/event-stream\r\nconnection: close\r\n\r\n{body}"
                );
                stream.write_all(answer.as_bytes()).await.ok()?;
                return None;
            }
            ScriptedAnswer::Cut(headers, body) => {
                let answer = format!("HTTP/1.1 200 X\r\n{headers}\r\n{body}");
                stream.write_all(answer.as_bytes()).await.ok()?;
                return None;
            }
            ScriptedAnswer::Drop => return None,
        }
    }
}

async fn read(stream: &mut BufReader<TcpStream>) -> Option<Request> {
    let mut lines = Vec::new();
    loop {
        let mut line = String::new();
        if stream.read_line(&mut line).await.ok()? == 0 {
            return None;
        }
        match line.trim_end() {
            "" => break,
            line => lines.push(line.to_owned()),
        }
    }
    // A chunked body is not read, so its lines end the connection.
    let line = lines.first()?.strip_suffix(" HTTP/1.1")?.to_owned();
    let headers: BTreeMap<String, String> = lines
        .iter()
        .filter_map(|line| line.split_once(": "))
        .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
        .collect();
    let length = headers.get("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await.ok()?;
    Some(Request { line, headers, body: String::from_utf8(body).ok()? })
}
