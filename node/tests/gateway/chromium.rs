//! Controls a headless Chromium over the DevTools protocol, to open pages and run scripts in them.

use std::{
    io::{BufRead, BufReader},
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use futures::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{net::TcpStream, time::timeout};
use tokio_tungstenite::{WebSocketStream, client_async, tungstenite::Message};

use crate::node::WAIT_TIMEOUT;

const NAMES: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];
/// Flags that disable the window, the GPU and background requests.
const QUIET: [&str; 8] = [
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--remote-debugging-port=0",
];

/// A browser process that is killed on drop.
pub struct Chromium {
    process: Child,
    socket: WebSocketStream<TcpStream>,
    last_id: u64,
    /// Events that arrived before the answer to a command.
    events: Vec<Value>,
    _profile: TempDir,
}

pub struct Page(Value);

/// Finds the browser on `PATH`. If there is no browser, the browser tests fail in CI and are skipped
/// elsewhere.
pub fn find() -> Option<PathBuf> {
    crate::needs::any_program(&NAMES)
}

impl Chromium {
    /// Starts the browser, configured to resolve all `.test` domains to this machine.
    pub async fn start(program: PathBuf) -> Chromium {
        Chromium::start_with(Command::new(program)).await
    }

    pub async fn start_with(mut command: Command) -> Chromium {
        let profile = tempfile::tempdir().expect("a folder");
        command.args(QUIET).arg("--host-resolver-rules=MAP *.test 127.0.0.1");
        command.arg(format!("--user-data-dir={}", profile.path().display()));
        if rustix::process::geteuid().is_root() {
            // When run as root, Chromium requires its sandbox to be disabled.
            command.arg("--no-sandbox");
        }
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut process = command.spawn().expect("the browser starts");
        let stderr = BufReader::new(process.stderr.take().expect("stderr is piped"));
        let (found, address) = tokio::sync::oneshot::channel();
        // Keep reading stderr, because the browser would block on a full pipe.
        std::thread::spawn(move || {
            let mut found = Some(found);
            for line in stderr.lines().map_while(Result::ok) {
                if let Some(url) = line.strip_prefix("DevTools listening on ")
                    && let Some(found) = found.take()
                {
                    found.send(url.to_owned()).ok();
                }
            }
        });
        let url = timeout(WAIT_TIMEOUT, address)
            .await
            .expect("the program starts in time")
            .expect("the program prints its address");
        let address = url.trim_start_matches("ws://").split('/').next().expect("an address");
        let stream = TcpStream::connect(address).await.expect("the browser listens");
        let (socket, _) = client_async(&url, stream).await.expect("a WebSocket");
        Chromium { process, socket, last_id: 0, events: Vec::new(), _profile: profile }
    }

    /// Opens a URL in a new tab, and waits until it is loaded.
    pub async fn open(&mut self, url: &str) -> Page {
        self.try_open(url).await.unwrap_or_else(|error| panic!("{url}: {error}"))
    }

    /// Returns the browser's error if the page cannot be loaded.
    pub async fn try_open(&mut self, url: &str) -> Result<Page, String> {
        let tab = self.call(&Value::Null, "Target.createTarget", json!({"url": "about:blank"})).await;
        let attach = json!({"targetId": tab["targetId"], "flatten": true});
        let page = self.call(&Value::Null, "Target.attachToTarget", attach).await["sessionId"].take();
        self.call(&page, "Page.enable", json!({})).await;
        self.events.clear();
        let navigated = self.call(&page, "Page.navigate", json!({"url": url})).await;
        if let Some(error) = navigated["errorText"].as_str() {
            return Err(error.to_owned());
        }
        let is_loaded =
            |event: &Value| event["method"] == "Page.loadEventFired" && event["sessionId"] == page;
        while !self.events.iter().any(is_loaded) {
            let message = self.next().await;
            self.events.push(message);
        }
        Ok(Page(page))
    }

    /// Evaluates an expression in a page, and awaits it if it is a promise.
    pub async fn run(&mut self, page: &Page, script: &str) -> Value {
        let script = json!({"expression": script, "awaitPromise": true, "returnByValue": true});
        let mut answer = self.call(&page.0, "Runtime.evaluate", script).await;
        assert_eq!(answer.get("exceptionDetails"), None);
        answer["result"]["value"].take()
    }

    async fn call(&mut self, session: &Value, method: &str, params: Value) -> Value {
        self.last_id += 1;
        let mut call = json!({"id": self.last_id, "method": method, "params": params});
        if !session.is_null() {
            call["sessionId"] = session.clone();
        }
        self.socket.send(Message::text(call.to_string())).await.expect("the browser listens");
        loop {
            let mut message = self.next().await;
            if message["id"] == self.last_id {
                assert_eq!(message.get("error"), None, "{method}");
                return message["result"].take();
            }
            self.events.push(message);
        }
    }

    async fn next(&mut self) -> Value {
        let message = timeout(WAIT_TIMEOUT, self.socket.next()).await.expect("the browser answers in time");
        let message = message.expect("the browser runs").expect("a message");
        serde_json::from_str(message.to_text().expect("text")).expect("JSON")
    }
}

impl Drop for Chromium {
    fn drop(&mut self) {
        // The browser may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
