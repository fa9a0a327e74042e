//! Uses a real browser to test which web pages can call a node. The pages come from another port, from
//! another site, from the node itself, and from a domain that resolves to the node.

use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use crate::{
    chromium::{self, Chromium},
    node::{Node, NodeClient, server, start},
};

/// Serves an empty page until the test ends; returns its port.
pub async fn serve_page() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let port = listener.local_addr().expect("an address").port();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut request = [0; 4096];
                // Answer only if a request arrives, because browsers also open connections that they never
                // use.
                if stream.read(&mut request).await.is_ok_and(|length| length > 0) {
                    let page = "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: 15\r\n\
                                Connection: close\r\n\r\n<!doctype html>";
                    stream.write_all(page.as_bytes()).await.ok();
                }
            });
        }
    });
    port
}

async fn node(flags: &[String]) -> Node {
    let mut command = server(1, None);
    command.args(["--bootstrap", "--preset", "testing"]).args(flags);
    start(command).await
}

/// Makes a page send every kind of request that needs no user consent. Returns the results that the page
/// could see.
async fn attempt(browser: &mut Chromium, page: &str, node: &str) -> Value {
    let script = r#"(async (node) => {
        const workflow = name => JSON.stringify({ name, steps: [{ id: "a", wait: "1ms" }] });
        const run = name => `{"definition":${workflow(name)}}`;
        const post = async (path, body, type, mode) => {
            const headers = type ? { "content-type": type } : {};
            try {
                const answer = await fetch(node + path, { method: "POST", body: new Blob([body]), headers, mode });
                return answer.type == "opaque" ? "sent" : answer.status;
            } catch { return "failed"; }
        };
        const opens = stream => new Promise(done => {
            stream.onopen = () => { stream.close(); done("open"); };
            stream.onerror = () => { stream.close(); done("failed"); };
        });
        const socket = path => opens(new WebSocket(node.replace("http", "ws") + path));
        return {
            untyped: await post("/runs", run("Untyped"), null, "no-cors"),
            text: await post("/workflows", workflow("Text"), "text/plain", "no-cors"),
            json: await post("/runs", run("Json"), "application/json", "cors"),
            calls: await socket("/calls"),
            component: await socket("/components/page/connect"),
            events: await opens(new EventSource(node + "/events/stream")),
            read: await fetch(node + "/info").then(answer => answer.status, () => "failed"),
        };
    })"#;
    let page = browser.open(page).await;
    browser.run(&page, &format!(r#"{script}("{node}/api/v1")"#)).await
}

/// The names of the workflows that were started or stored.
async fn effects(node: &NodeClient) -> Vec<String> {
    let mut names = Vec::new();
    for (path, field) in [("/runs", "workflow"), ("/workflows", "title")] {
        let list = node.read(path).await.ok(200);
        let items = list["items"].as_array().expect("a list");
        names.extend(items.iter().map(|item| item[field].as_str().expect("a name").to_owned()));
    }
    names.sort();
    names
}

#[tokio::test]
async fn pages_of_other_sites_start_nothing_in_a_real_browser() {
    let Some(program) = chromium::find() else { return };
    let (mut browser, port, node) = (Chromium::start(program).await, serve_page().await, node(&[]).await);
    let (api, base) = (node.client(), format!("http://{}", node.address));
    let (_, node_port) = node.address.rsplit_once(':').expect("a port");

    let seen_from_elsewhere = json!({"untyped": "sent", "text": "sent", "json": "failed", "calls": "failed",
                                     "component": "failed", "events": "failed", "read": "failed"});
    for page in [format!("http://127.0.0.1:{port}/"), format!("http://page.test:{port}/")] {
        assert_eq!(attempt(&mut browser, &page, &base).await, seen_from_elsewhere, "{page}");
        assert_eq!(effects(&api).await, [""; 0], "{page}");
    }

    // If the page's domain resolves to the node, the browser treats requests to the node as same-origin.
    let renamed = format!("http://page.test:{node_port}");
    let seen = attempt(&mut browser, &format!("{renamed}/api/v1/info"), &renamed).await;
    assert_eq!(
        seen,
        json!({"untyped": 403, "text": 403, "json": 403, "calls": "failed", "component": "failed",
               "events": "failed", "read": 403})
    );
    assert_eq!(effects(&api).await, [""; 0]);

    let seen = attempt(&mut browser, &format!("{base}/api/v1/info"), &base).await;
    assert_eq!(
        seen,
        json!({"untyped": 201, "text": 201, "json": 201, "calls": "open", "component": "open",
               "events": "open", "read": 200})
    );
    assert_eq!(effects(&api).await, ["Json", "Text", "Untyped"]);
}

#[tokio::test]
async fn pages_of_a_listed_origin_can_use_a_node_in_a_real_browser() {
    let Some(program) = chromium::find() else { return };
    let (mut browser, port) = (Chromium::start(program).await, serve_page().await);
    let page = format!("http://page.test:{port}");
    let node = node(&["--browser-origins".to_owned(), page.clone()]).await;
    let seen = attempt(&mut browser, &page, &format!("http://{}", node.address)).await;
    assert_eq!(
        seen,
        json!({"untyped": "sent", "text": "sent", "json": 201, "calls": "open", "component": "open",
               "events": "open", "read": 200})
    );
    assert_eq!(effects(&node.client()).await, ["Json", "Text", "Untyped"]);
}
