//! Starts node processes for the tests and provides an HTTP client for them. Most tests share one node.

use std::{
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Child, ChildStdin, Command, Stdio},
    sync::Arc,
    time::Duration,
};

use reqwest::{
    Method, RequestBuilder, Response,
    header::{AUTHORIZATION, HeaderMap},
};
use serde_json::Value;
use tokio::sync::OnceCell;

use crate::{
    leak_check::{self, SearchOnDrop},
    leaks,
};

/// How long a test waits for anything.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A node process. It stops when this value is dropped or the test process exits.
pub struct Node {
    pub address: String,
    pub child: Child,
    pub _stdin: Option<ChildStdin>,
}

/// Returns a client for the node that most tests share. The node has a temporary data folder and short
/// timeouts.
pub async fn shared() -> NodeClient {
    static NODE: OnceCell<Node> = OnceCell::const_new();
    let node = NODE
        .get_or_init(|| async {
            let mut command = server(1, None);
            command.args(["--bootstrap", "--preset", "testing", "--set", "limits.header-timeout=1s"]);
            // These timeouts let the disk of a busy machine pass the health check.
            command.args(["--set=raft.election-min=2s", "--set=raft.election-max=3s"]);
            command.env("ORC_SECRET_TEST_HOOK", "s3cret");
            start(command).await
        })
        .await;
    NodeClient { _search: Some(Arc::new(SearchOnDrop(node.child.id()))), ..node.client() }
}

/// Builds the command that starts a node on free ports.
pub fn server(id: u64, data: Option<&Path>) -> Command {
    server_at("127.0.0.1:0", id, data)
}

/// Builds the command that starts a node at this HTTP address.
pub fn server_at(address: &str, id: u64, data: Option<&Path>) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_orc"));
    command.args(["server", "--node-id", &id.to_string(), "--exit-with-stdin"]);
    command.args(["--listen", address, "--peer-listen", "127.0.0.1:0"]);
    // Disable the disk space limits, so that the tests also pass on a machine whose disk is nearly full.
    command.args(
        ["disk.low-percent=0", "disk.low-bytes=0", "disk.full-percent=0"].map(|text| format!("--set={text}")),
    );
    if let Some(data) = data {
        command.arg("--data-dir").arg(data);
    }
    command.env_remove("RUST_LOG").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(leak_check::log());
    command.env(leaks::SECRET_VARIABLE, leaks::SECRET);
    command
}

/// Returns the environment variable for coverage data. Pass it to any process that starts with a cleared
/// environment.
pub fn coverage() -> impl Iterator<Item = (String, String)> {
    std::env::vars().filter(|(name, _)| name == "LLVM_PROFILE_FILE")
}

/// Starts a node and waits until it is ready.
pub async fn start(mut command: Command) -> Node {
    let mut child = command.spawn().expect("the binary starts");
    let stdin = child.stdin.take();
    let mut line = String::new();
    BufReader::new(child.stdout.take().expect("stdout is piped"))
        .read_line(&mut line)
        .expect("the program prints its address");
    leak_check::register(child.id());
    leaks::assert_none(&leaks::in_bytes("the banner", line.as_bytes()));
    let address =
        line.split_once("://").and_then(|(_, rest)| rest.split_once(',')).expect("an address").0.to_owned();
    let node = Node { address, child, _stdin: stdin };
    let api = node.client();
    until(|| async { (api.get("/readyz").await.status() == 200).then_some(()) }).await;
    node
}

impl Node {
    pub fn client(&self) -> NodeClient {
        NodeClient::at(&self.address)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            leak_check::register(self.child.id());
        }
        // The node may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let found = leak_check::search(self.child.id());
        leak_check::forget(self.child.id());
        for folder in temporary_folders(self.child.id()) {
            let _ = std::fs::remove_dir_all(folder);
        }
        leaks::assert_none(&found);
    }
}

/// The data folders that a process has created for itself under the preset `testing`.
pub fn temporary_folders(pid: u32) -> Vec<PathBuf> {
    let prefix = format!("orc-testing-{pid}-");
    let entries = std::fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix))
        .map(|entry| entry.path())
        .collect()
}

/// Repeats a check until it returns `Some`.
pub async fn until<T, F: Future<Output = Option<T>>>(check: impl Fn() -> F) -> T {
    let found = async {
        loop {
            if let Some(found) = check().await {
                return found;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, found).await.expect("the condition is met in time")
}

/// A client for one node.
#[derive(Clone)]
pub struct NodeClient {
    pub base: String,
    pub http: reqwest::Client,
    /// The shared node is never dropped, so it is searched when a test drops its last client.
    _search: Option<Arc<SearchOnDrop>>,
}

/// An HTTP response whose body has been read.
#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    pub headers: HeaderMap,
    pub text: String,
}

impl Answer {
    pub async fn of(response: Response) -> Answer {
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        let text = response.text().await.expect("a whole answer");
        if status >= 400 {
            leaks::assert_none(&leaks::in_bytes("an error", format!("{headers:?} {text}").as_bytes()));
        }
        Answer { status, headers, text }
    }

    pub fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|error| panic!("{error}: {}", self.text))
    }

    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().expect("ASCII"))
    }

    /// Asserts that the response is an error with this status and code, and returns its body.
    #[track_caller]
    pub fn problem(&self, status: u16, code: &str) -> Value {
        let problem = self.json();
        assert_eq!((self.status, problem["code"].as_str()), (status, Some(code)), "{}", self.text);
        assert_eq!(self.header("content-type"), "application/problem+json");
        assert_eq!(problem["status"], status);
        assert_eq!(problem["requestId"], self.header("x-request-id"));
        problem
    }

    /// Asserts that the response has this status, and returns its body.
    #[track_caller]
    pub fn ok(&self, status: u16) -> Value {
        assert_eq!(self.status, status, "{}", self.text);
        self.json()
    }
}

impl NodeClient {
    /// A client whose calls carry the marked token. No cluster knows that token, and an open one ignores it.
    pub fn at(address: &str) -> NodeClient {
        let bearer = format!("Bearer {}", leaks::token()).parse().expect("a token is ASCII");
        let http =
            reqwest::Client::builder().default_headers(HeaderMap::from_iter([(AUTHORIZATION, bearer)]));
        NodeClient::new(format!("http://{address}"), http.build().expect("a client"))
    }

    pub fn new(base: impl Into<String>, http: reqwest::Client) -> NodeClient {
        NodeClient { base: base.into(), http, _search: None }
    }

    /// A client for the same node that sends no credential.
    pub fn anonymous(&self) -> NodeClient {
        NodeClient { http: reqwest::Client::new(), ..self.clone() }
    }

    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, format!("{}{path}", self.base)).timeout(WAIT_TIMEOUT)
    }

    pub async fn get(&self, path: &str) -> Response {
        self.request(Method::GET, path).send().await.expect("an answer")
    }

    /// Sends a `GET` request to a path under `/api/v1`.
    pub async fn read(&self, path: &str) -> Answer {
        Answer::of(self.get(&format!("/api/v1{path}")).await).await
    }

    /// Sends a JSON body to a path under `/api/v1`.
    pub async fn call(&self, method: Method, path: &str, body: &str) -> Answer {
        self.call_with(method, path, body, &[]).await
    }

    /// Sends a JSON body and extra headers to a path under `/api/v1`.
    pub async fn call_with(
        &self,
        method: Method,
        path: &str,
        body: &str,
        headers: &[(&str, &str)],
    ) -> Answer {
        let mut request = self.request(method, &format!("/api/v1{path}"));
        if !body.is_empty() {
            request = request.header("content-type", "application/json").body(body.to_owned());
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        Answer::of(request.send().await.expect("an answer")).await
    }

    pub async fn post(&self, path: &str, body: &str) -> Answer {
        self.call(Method::POST, path, body).await
    }

    pub async fn put(&self, path: &str, body: &str) -> Answer {
        self.call(Method::PUT, path, body).await
    }
}
