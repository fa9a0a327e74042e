//! Tests what the access modes do with credentials, how long calls end, browser sessions and refusal counts.

use futures::{SinkExt, StreamExt};
use orc_client::wire::calls::{AnswerHead, CallHead, join, split};
use reqwest::{Method, Response};
use serde_json::json;
use tokio::{net::TcpStream, time::timeout};
use tokio_tungstenite::{
    WebSocketStream, client_async,
    tungstenite::{Message, client::IntoClientRequest},
};

use super::support::{Secured, http_client};
use crate::node::{NodeClient, WAIT_TIMEOUT, until};

const WAITING: &str =
    r#"{"definition":{"name":"idle","steps":[{"id":"a","action":"absent"}]},"labels":{"orc.user":"forged"}}"#;

struct Channel(WebSocketStream<TcpStream>);

impl Channel {
    async fn open(cluster: &Secured, token: Option<&str>) -> Channel {
        let address = &cluster.nodes[0].address;
        let mut request = format!("ws://{address}/api/v1/calls").into_client_request().expect("a URL");
        if let Some(token) = token {
            request.headers_mut().insert("authorization", format!("Bearer {token}").parse().expect("ASCII"));
        }
        let stream = TcpStream::connect(address).await.expect("the node listens");
        Channel(client_async(request, stream).await.expect("an upgrade").0)
    }

    async fn send(&mut self, path: &str) {
        let head = CallHead {
            id: 1,
            method: "GET".into(),
            target: format!("/api/v1{path}").into(),
            headers: Vec::new(),
        };
        self.0.send(Message::Binary(join(&head, b""))).await.expect("sent");
    }

    /// The status of the next answer, or the close code.
    async fn status(&mut self) -> u16 {
        match timeout(WAIT_TIMEOUT, self.0.next()).await {
            Ok(Some(Ok(Message::Binary(message)))) => {
                split::<AnswerHead<'_>>(&message).expect("a head").0.status
            }
            Ok(Some(Ok(Message::Close(Some(frame))))) => frame.code.into(),
            other => panic!("{other:?}"),
        }
    }
}

async fn set_mode(cluster: &Secured, mode: &str) {
    cluster.admin(0).put("/access", &json!({ "mode": mode }).to_string()).await.ok(200);
}

async fn watch(client: &NodeClient) -> Response {
    client.get("/api/v1/state/watch?pattern=**").await.error_for_status().expect("a stream")
}

async fn start_run(client: &NodeClient) -> String {
    format!("/runs/{}", client.post("/runs", WAITING).await.ok(201)["runId"].as_str().expect("an id"))
}

#[tokio::test]
async fn a_revocation_ends_streams_waits_and_channels_on_every_node() {
    let cluster = Secured::start(3).await;
    let token = cluster.token("ann", &["developer"]).await;
    let ann = cluster.http(2, &token);
    let (stream, run) = (watch(&ann).await, start_run(&ann).await);
    assert_eq!(ann.read(&run).await.ok(200)["labels"]["orc.user"], "ann");
    let write = || ann.call_with(Method::PUT, "/state/keys/a", r#"{"value":1}"#, &[("idempotency-key", "k")]);
    write().await.ok(200);
    let mut channel = Channel::open(&cluster, Some(&token)).await;
    channel.send(&format!("{run}/wait?timeout=300000")).await;
    channel.send(&run).await;
    assert_eq!(channel.status().await, 200);

    cluster.revoke(&token).await;
    ann.read(&run).await.problem(401, "UNAUTHENTICATED");
    write().await.problem(401, "UNAUTHENTICATED");
    assert_eq!([channel.status().await, channel.status().await], [401, 1008]);
    stream.text().await.expect("the stream ends");
}

#[tokio::test]
async fn an_expiry_ends_streams_and_waits() {
    let cluster = Secured::start(1).await;
    let token = cluster.token_with(json!({ "name": "ann", "roles": ["developer"], "ttl": "4s" })).await;
    let ann = cluster.http(0, &token);
    let stream = watch(&ann).await;
    let problem = ann.post("/runs?wait=300000", WAITING).await.problem(401, "UNAUTHENTICATED");
    assert_eq!(problem["detail"], "the token of ann has expired");
    assert_ne!(problem["executed"], false, "the run was started");
    stream.text().await.expect("the stream ends");
}

#[tokio::test]
async fn switching_access_on_ends_exactly_the_calls_that_observe_counted() {
    let cluster = Secured::start(1).await;
    let worker = cluster.token("gpu", &["worker"]).await;
    let limited = cluster.token_with(json!({ "name": "ci", "roles": ["viewer"], "keys": ["a"] })).await;
    set_mode(&cluster, "observe").await;
    let mut streams = Vec::new();
    for token in ["foreign", "foreign", &worker, &limited] {
        streams.push(watch(&cluster.http(0, token)).await);
    }
    let mut anonymous = Channel::open(&cluster, None).await;
    let mut allowed = watch(&cluster.admin(0)).await;
    let status = cluster.admin(0).read("/access").await.ok(200);
    let counted = status["wouldRefuse"].as_array().expect("a list").iter();
    let mut counted: Vec<_> =
        counted.map(|calls| json!([calls["reason"], calls["name"], calls["count"]])).collect();
    counted.sort_by_key(ToString::to_string);
    assert_eq!(
        json!(counted),
        json!([["limit", "ci", 1], ["malformed", null, 2], ["missing", null, 1], ["role", "gpu", 1]])
    );

    set_mode(&cluster, "on").await;
    cluster.admin(0).put("/state/keys/later", r#"{"value":1}"#).await.ok(200);
    assert_eq!(anonymous.status().await, 1008);
    for stream in streams {
        assert!(!stream.text().await.expect("the stream ends").contains("later"));
    }
    let mut text = String::new();
    while !text.contains("later") {
        text += &String::from_utf8_lossy(&allowed.chunk().await.expect("data").expect("the stream goes on"));
    }
}

#[tokio::test]
async fn open_access_ignores_a_revoked_token_except_for_administration() {
    let cluster = Secured::start(1).await;
    let token = cluster.token("ann", &["admin"]).await;
    set_mode(&cluster, "open").await;
    let (ann, mut channel) = (cluster.http(0, &token), Channel::open(&cluster, Some(&token)).await);
    let audit = ann.get("/api/v1/access/log/stream").await.error_for_status().expect("a stream");
    cluster.revoke(&token).await;
    audit.text().await.expect("the stream ends");
    for (path, status) in [(&*start_run(&ann).await, 200), ("/access/tokens", 401), ("/access/me", 401)] {
        channel.send(path).await;
        assert_eq!([channel.status().await, ann.read(path).await.status], [status; 2], "{path}");
    }
}

#[tokio::test]
async fn a_browser_session_has_the_rights_of_its_token_and_ends_with_it() {
    let cluster = Secured::start(1).await;
    let token = cluster.token("ann", &["viewer"]).await;
    for (scheme, name) in [("https", "__Host-orc="), ("http", "orc=")] {
        let client =
            |token| http_client(format!("{scheme}://{}", cluster.nodes[0].address), Some(&cluster.ca), token);
        let opened = client(Some(&token)).post("/access/session", "").await;
        assert_eq!(opened.ok(200)["kind"], "session");
        let (cookie, flags) = opened.header("set-cookie").split_once(';').expect("a cookie");
        assert!(cookie.starts_with(name) && flags.contains("HttpOnly; SameSite=Strict"));
        assert_eq!(flags.contains("Secure"), scheme == "https");
        let status = async |method, path, site| {
            client(None)
                .call_with(method, path, "", &[("cookie", cookie), ("sec-fetch-site", site)])
                .await
                .status
        };
        assert_eq!(status(Method::POST, "/runs", "same-origin").await, 403);
        assert_eq!(status(Method::POST, "/access/session", "same-origin").await, 403);
        assert_eq!(status(Method::DELETE, "/access/session", "same-site").await, 403);
        assert_eq!(status(Method::GET, "/runs", "same-origin").await, 200);
        match scheme {
            "https" => assert_eq!(status(Method::DELETE, "/access/session", "same-origin").await, 204),
            _ => cluster.revoke(&token).await,
        }
        assert_eq!(status(Method::GET, "/runs", "same-origin").await, 401);
    }
}

#[tokio::test]
async fn a_listed_page_may_send_a_token_and_no_page_may_frame_the_manual() {
    const PAGE: &str = "https://ci.example.com";
    let cluster = Secured::start_with(1, |node| {
        node.args(["--browser-origins", PAGE]);
    })
    .await;
    let headers = [
        ("origin", PAGE),
        ("access-control-request-method", "GET"),
        ("access-control-request-headers", "authorization"),
    ];
    let browser = cluster.anonymous(0);
    let preflight = browser.call_with(Method::OPTIONS, "/runs", "", &headers).await;
    assert_eq!((preflight.status, preflight.header("access-control-allow-headers")), (204, "authorization"));
    let refused = browser.call_with(Method::GET, "/runs", "", &headers[..1]).await;
    assert_eq!((refused.status, refused.header("access-control-allow-origin")), (401, PAGE));
    assert!(
        browser.get("/docs/").await.headers()["content-security-policy"]
            .as_bytes()
            .ends_with(b"frame-ancestors 'none'")
    );
}

#[tokio::test]
async fn refusals_are_counted_and_never_quote_a_credential() {
    let cluster = Secured::start(1).await;
    let (admin, anonymous, token) = (cluster.admin(0), cluster.anonymous(0), &cluster.admin_token);
    for _ in 0..5 {
        let refused = anonymous.put(&format!("/state/keys/{token}"), &" ".repeat(100_000)).await;
        assert_eq!((refused.status, refused.header("www-authenticate")), (401, "Bearer"));
        assert!(!refused.text.contains(token));
    }
    assert!(!admin.read(&format!("/state/keys/{token}")).await.text.contains(token));
    let metrics = admin.get("/metrics").await.text().await.expect("metrics");
    assert!(metrics.contains("orc_access_refused_total{reason=\"missing\"} 5"));
    let reported =
        || async { Some(admin.read("/access/log").await.text).filter(|log| log.contains("access.refused")) };
    let log = until(reported).await;
    assert!((1..=2).contains(&log.matches("PUT /api/v1/state/keys/{key}").count()), "{log}");
}

#[tokio::test]
async fn a_wait_for_many_checks_each_id_against_the_limits() {
    let cluster = Secured::start(1).await;
    let admin = cluster.admin(0);
    let create = async |path, body, field: &str| admin.post(path, body).await.ok(201)[field].clone();
    create("/workflows", r#"{"name":"own","steps":[{"action":"absent"}]}"#, "name").await;
    let own = create("/runs", r#"{"workflow":"own"}"#, "runId").await;
    let other = create("/runs", WAITING, "runId").await;
    let task = create("/tasks", r#"{"name":"a","action":"absent"}"#, "taskId").await;
    let limited = r#"{"name":"ci","roles":["developer"],"workflows":["own"]}"#;
    let token = create("/access/tokens", limited, "token").await;
    let limited = cluster.http(0, token.as_str().expect("a token"));

    let all = json!({ "ids": [own, other, task, "missing"] }).to_string();
    assert_eq!(admin.post("/wait", &all).await.ok(200)["ready"], json!(["missing"]));
    for beyond in [other, task, json!("missing")] {
        limited.post("/wait", &json!({ "ids": [own, beyond] }).to_string()).await.problem(403, "FORBIDDEN");
    }

    let one = json!({ "ids": [own] }).to_string();
    assert_eq!(limited.post("/wait?timeout=1", &one).await.ok(200)["ready"], json!([]));
    let end = format!("/runs/{}/terminate", own.as_str().expect("an id"));
    let (woken, _) = tokio::join!(limited.post("/wait", &one), admin.post(&end, "{}"));
    assert_eq!(woken.ok(200)["ready"], json!([own]));
    for count in [0, 10_001] {
        let body = json!({ "ids": vec!["a"; count] }).to_string();
        admin.post("/wait", &body).await.problem(422, "VALIDATION_FAILED");
    }
}

#[tokio::test]
async fn a_batch_acts_under_the_name_of_its_caller() {
    let cluster = Secured::start(1).await;
    let (admin, bob) = (cluster.admin(0), cluster.http(0, &cluster.token("bob", &["operator"]).await));
    let run = start_run(&admin).await;
    bob.post("/batches", r#"{"action":"terminate","filter":{"workflow":"idle"}}"#).await.ok(202);
    admin.read(&format!("{run}/wait")).await.ok(200);
    bob.post("/batches", r#"{"action":"retry","filter":{"workflow":"idle"}}"#).await.ok(202);
    until(|| async {
        (admin.read("/runs").await.json()["items"][0]["labels"]["orc.user"] == "bob").then_some(())
    })
    .await;
    let log = admin.read("/access/log?name=bob").await.text;
    assert!(["batch.start", "run.terminate", "run.repeat"].iter().all(|what| log.contains(what)), "{log}");
}

#[tokio::test]
async fn plain_http_from_another_address_reaches_only_probes_and_the_authority() {
    // A connection to loopback from this machine's network address looks like one from another machine.
    let addresses = std::process::Command::new("hostname")
        .arg("-I")
        .output()
        .map(|output| output.stdout)
        .unwrap_or_default();
    let own = String::from_utf8_lossy(&addresses).split_whitespace().find_map(|text| text.parse().ok());
    let own = own.map(std::net::IpAddr::V4);
    if !crate::needs::met(own.is_some(), "an IPv4 address besides loopback") {
        return;
    }
    let cluster = Secured::start(1).await;
    let http = reqwest::Client::builder().no_proxy().local_address(own).build().expect("a client");
    let remote = NodeClient::new(format!("http://{}", cluster.nodes[0].address), http);
    let bearer = format!("Bearer {}", cluster.admin_token);
    remote
        .call_with(Method::GET, "/runs", "", &[("authorization", &bearer)])
        .await
        .problem(403, "TLS_REQUIRED");
    remote.post("/hooks/a/b", "").await.problem(403, "TLS_REQUIRED");
    for path in ["/healthz", "/readyz", "/api/v1/access/ca.pem"] {
        assert_eq!(remote.get(path).await.status(), 200, "{path}");
    }
    set_mode(&cluster, "observe").await;
    remote.read("/runs").await.ok(200);
}
