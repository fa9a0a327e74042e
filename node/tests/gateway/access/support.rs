//! Starts clusters with a cluster key, and makes tokens and clients for them.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

use orc_client::Client;
use reqwest::header::{AUTHORIZATION, HeaderMap};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::node::{self, Node, NodeClient, WAIT_TIMEOUT, until};

/// A cluster with access on. Nodes are indexed from 0, and stop when this value is dropped.
pub struct Secured {
    pub nodes: Vec<Node>,
    /// The certificate of the cluster's authority, in PEM form.
    pub ca: String,
    /// A token with the name and the role `admin`.
    pub admin_token: String,
    /// Holds the data folders. Tests may put their own files beside them.
    pub folder: TempDir,
}

impl Secured {
    pub async fn start(count: usize) -> Secured {
        Secured::start_with(count, |_| {}).await
    }

    /// Starts `count` nodes, and waits until all of them vote. `configure` adds flags or variables to each.
    pub async fn start_with(count: usize, configure: impl Fn(&mut Command)) -> Secured {
        let folder = tempfile::tempdir().expect("a folder");
        let mut cluster =
            Secured { nodes: Vec::new(), ca: String::new(), admin_token: String::new(), folder };
        let mut first = cluster.server(0);
        configure(first.args(["--bootstrap", "--access", "on"]));
        cluster.nodes.push(node::start(first).await);
        cluster.ca = local_key(&cluster.data(0), "ca");
        let admin = json!({ "name": "admin", "roles": ["admin"] });
        cluster.admin_token = create_token(&cluster.local(0), &admin).await;
        for index in 1..count {
            let key = |index| cluster.data(index).join("cluster.pem");
            fs::create_dir(cluster.data(index)).expect("a data folder");
            fs::copy(key(0), key(index)).expect("the key is copied");
            let mut next = cluster.server(index);
            configure(next.args(["--access", "on", "--join", &cluster.peer_address(0).await]));
            cluster.nodes.push(node::start(next).await);
        }
        let votes = |member: &Value| member["role"] == "leader" || member["role"] == "follower";
        // A second node stays a learner until there is a third.
        until(|| async { (count == 2 || cluster.members(0).await.iter().all(votes)).then_some(()) }).await;
        cluster
    }

    /// The command that starts or restarts a node, without `--bootstrap` or `--join`.
    pub fn server(&self, index: usize) -> Command {
        node::server(index as u64 + 1, Some(&self.data(index)))
    }

    pub fn data(&self, index: usize) -> PathBuf {
        self.folder.path().join(format!("node-{}", index + 1))
    }

    pub fn url(&self, index: usize) -> String {
        format!("https://{}", self.nodes[index].address)
    }

    pub async fn peer_address(&self, index: usize) -> String {
        self.members(index).await[index]["peerAddr"].as_str().expect("an address").to_owned()
    }

    async fn members(&self, index: usize) -> Vec<Value> {
        self.local(index).read("/cluster").await.ok(200)["nodes"].as_array().expect("a list").clone()
    }

    pub async fn token(&self, name: &str, roles: &[&str]) -> String {
        self.token_with(json!({ "name": name, "roles": roles })).await
    }

    /// Creates a token from the body of `POST /access/tokens`.
    pub async fn token_with(&self, body: Value) -> String {
        create_token(&self.admin(0), &body).await
    }

    pub async fn revoke(&self, token: &str) {
        let path = format!("/access/tokens/{}", &token[5..15]);
        let answer = self.admin(0).call(reqwest::Method::DELETE, &path, "").await;
        assert!(answer.status < 300, "{}", answer.text);
    }

    /// An HTTPS client that sends this credential.
    pub fn http(&self, index: usize, token: &str) -> NodeClient {
        http_client(self.url(index), Some(&self.ca), Some(token))
    }

    pub fn admin(&self, index: usize) -> NodeClient {
        self.http(index, &self.admin_token)
    }

    pub fn anonymous(&self, index: usize) -> NodeClient {
        http_client(self.url(index), Some(&self.ca), None)
    }

    /// A client that sends the node's local key.
    pub fn local(&self, index: usize) -> NodeClient {
        local_client(&self.data(index))
    }

    /// A client of the Rust library for all nodes.
    pub fn client(&self, token: &str) -> Client {
        let urls = (0..self.nodes.len()).map(|index| self.url(index));
        Client::builder().nodes(urls).ca(&self.ca).token(token).build().expect("a client")
    }

    /// The command line with `ORC_ADDR`, `ORC_CA` and `ORC_TOKEN` for the first node.
    pub fn orc(&self, token: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_orc"));
        command.env("ORC_ADDR", self.url(0)).env("ORC_CA", &self.ca).env("ORC_TOKEN", token);
        command.env("XDG_CONFIG_HOME", self.folder.path().join("config"));
        command
    }
}

/// Reads a field of the file `local.key` in a data folder.
pub fn local_key(data: &Path, field: &str) -> String {
    let text = fs::read_to_string(data.join("local.key")).expect("the node wrote its local key");
    let table: toml::Table = toml::from_str(&text).expect("the file is TOML");
    table[field].as_str().expect("a text").to_owned()
}

/// A client with the local key of any node, whatever its access mode.
pub fn local_client(data: &Path) -> NodeClient {
    http_client(local_key(data, "address"), None, Some(&local_key(data, "token")))
}

pub fn http_client(url: String, ca: Option<&str>, token: Option<&str>) -> NodeClient {
    let roots = ca.map(|ca| reqwest::Certificate::from_pem_bundle(ca.as_bytes()).expect("certificates"));
    let bearer = token.map(|token| (AUTHORIZATION, format!("Bearer {token}").parse().expect("a header")));
    let builder = reqwest::Client::builder().no_proxy().tls_certs_only(roots.unwrap_or_default());
    NodeClient::new(url, builder.default_headers(HeaderMap::from_iter(bearer)).build().expect("a client"))
}

async fn create_token(client: &NodeClient, body: &Value) -> String {
    let created = client.post("/access/tokens", &body.to_string()).await.ok(201);
    created["token"].as_str().expect("a token").to_owned()
}

/// Runs a node that must refuse to start. Returns its exit code and its error output.
pub async fn refused_start(command: Command) -> (Option<i32>, String) {
    let mut command = tokio::process::Command::from(command);
    let mut child = command.stderr(Stdio::piped()).kill_on_drop(true).spawn().expect("the binary starts");
    let _stdin = child.stdin.take();
    let ended = tokio::time::timeout(WAIT_TIMEOUT, child.wait_with_output()).await.expect("the node exits");
    let Output { status, stderr, .. } = ended.expect("its output");
    (status.code(), String::from_utf8_lossy(&stderr).into_owned())
}
