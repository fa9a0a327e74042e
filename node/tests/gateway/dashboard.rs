//! Tests how a node serves the dashboard, and the links that lead to it.

use std::{fs, io::Read};

use flate2::read::GzDecoder;
use reqwest::{Method, Response, redirect::Policy};
use serde_json::json;

use crate::{
    driver,
    node::{Answer, Node, NodeClient, server, shared, start, until},
};

/// Sends a request without following redirects or decompressing the answer.
async fn send(node: &NodeClient, path: &str, headers: &[(&str, &str)]) -> Response {
    let http = reqwest::Client::builder().redirect(Policy::none()).no_gzip().build().expect("a client");
    let request = NodeClient::new(&node.base, http).request(Method::GET, path);
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    request.send().await.expect("an answer")
}

async fn get(node: &NodeClient, path: &str, headers: &[(&str, &str)]) -> Answer {
    Answer::of(send(node, path, headers).await).await
}

async fn with(setting: &str, value: &str) -> Node {
    let mut command = server(1, None);
    command.args(["--bootstrap", "--preset", "testing"]).env(setting, value);
    start(command).await
}

#[tokio::test]
async fn every_path_that_names_no_file_gets_the_page() {
    let node = shared().await;
    let page = get(&node, "/ui/", &[]).await;
    assert_eq!((page.status, page.header("content-type")), (200, "text/html; charset=utf-8"));
    assert!(page.text.contains(r#"<base href="/ui/""#), "{}", page.text);
    assert_eq!(
        page.header("content-security-policy"),
        "default-src 'self'; connect-src 'self'; img-src 'self' data:; object-src 'none'; base-uri 'self'; \
         form-action 'self'; frame-ancestors 'none'; require-trusted-types-for 'script'"
    );
    for path in ["index.html", "runs", "runs/", "workflows/a.b", "workers/w.js", "state/%FF?a=b.c"] {
        let answer = get(&node, &format!("/ui/{path}"), &[]).await;
        assert_eq!((answer.status, &answer.text), (200, &page.text), "{path}");
        assert_eq!(answer.header("content-security-policy"), page.header("content-security-policy"));
    }
    get(&node, "/ui/absent.js", &[]).await.problem(404, "NOT_FOUND");
}

#[tokio::test]
async fn only_a_browser_is_led_from_the_root_to_the_dashboard() {
    let node = shared().await;
    for (path, accept) in [("/ui", "*/*"), ("/", "text/html,application/xml;q=0.9,*/*;q=0.8")] {
        let answer = get(&node, path, &[("accept", accept)]).await;
        assert_eq!((answer.status, answer.header("location")), (302, "/ui/"), "{path}");
    }
    get(&node, "/", &[("accept", "*/*")]).await.problem(404, "NOT_FOUND");
}

#[tokio::test]
async fn every_built_file_is_served_with_its_type_and_text_is_compressed() {
    let node = shared().await;
    let files: Vec<_> = orc_ui::FILES.iter().filter(|(name, _)| *name != "index.html").collect();
    assert!(!files.is_empty());
    for (name, content) in files {
        let path = format!("/ui/{name}");
        let plain = send(&node, &path, &[]).await;
        assert_ne!(plain.headers()["content-type"], "application/octet-stream", "{name}");
        assert_eq!(plain.headers()["x-content-type-options"], "nosniff");
        assert!(plain.bytes().await.expect("a body") == content, "{name}");

        let packed = send(&node, &path, &[("accept-encoding", "br, gzip")]).await;
        assert_eq!(packed.headers().contains_key("content-encoding"), !name.ends_with(".woff2"), "{name}");
        if !name.ends_with(".woff2") {
            let mut unpacked = Vec::new();
            GzDecoder::new(&*packed.bytes().await.expect("a body")).read_to_end(&mut unpacked).expect("gzip");
            assert!(unpacked == *content, "{name}");
        }
    }
}

#[tokio::test]
async fn a_file_that_the_browser_has_is_not_sent_again() {
    let node = shared().await;
    let first = get(&node, "/ui/", &[]).await;
    let tag = first.header("etag");
    assert!(tag.starts_with('"'), "{tag}");
    for held in [tag.to_owned(), format!("\"other\", W/{tag}")] {
        let again = get(&node, "/ui/", &[("if-none-match", &held)]).await;
        assert_eq!((again.status, &*again.text, again.header("etag")), (304, "", tag));
        assert_eq!((again.header("cache-control"), again.header("vary")), ("no-cache", "accept-encoding"));
    }
    let compressed = send(&node, "/ui/", &[("if-none-match", tag), ("accept-encoding", "gzip")]).await;
    assert_eq!(compressed.status(), 200, "each encoding has its own tag");
}

#[tokio::test]
async fn a_folder_replaces_the_built_files_and_shows_nothing_around_it() {
    let outer = tempfile::tempdir().expect("a folder");
    let folder = outer.path().join("dist");
    fs::create_dir_all(folder.join("inner")).expect("folders");
    for (name, text) in [("index.html", "page"), ("a.js", "1"), ("../b.js", "2"), ("inner/b.js", "3")] {
        fs::write(folder.join(name), text).expect("a file");
    }
    let process = with("ORC_UI_DIR", folder.to_str().expect("UTF-8")).await;
    let node = process.client();
    let first = get(&node, "/ui/a.js", &[]).await;
    fs::write(folder.join("a.js"), "new").expect("a file");
    let second = get(&node, "/ui/a.js", &[("if-none-match", first.header("etag"))]).await;
    assert_eq!([first.text, second.text], ["1", "new"]);
    for path in ["/ui/..%2Fb.js", "/ui/inner/b.js", &format!("/ui/{}/b.js", outer.path().display())] {
        assert_eq!(get(&node, path, &[]).await.text, "page", "{path}");
    }
    get(&node, "/ui/b.js", &[]).await.problem(404, "NOT_FOUND");
}

#[tokio::test]
async fn behind_a_proxy_the_page_has_the_path_of_the_public_url() {
    let process = with("ORC_PUBLIC_URL", "https://ci.test/orc/").await;
    let node = process.client();
    for (header, base) in [
        (("host", "ci.test"), "/orc/ui/"),
        (("x-forwarded-for", "10.0.0.1"), "/orc/ui/"),
        (("dnt", "1"), "/ui/"),
    ] {
        let page = get(&node, "/ui/runs", &[header]).await.text;
        assert!(page.contains(&format!(r#"<base href="{base}""#)), "{header:?}: {page}");
        assert_eq!(get(&node, "/ui", &[header]).await.header("location"), base);
    }
}

#[tokio::test]
async fn expressions_and_answers_link_to_the_run() {
    let process = with("ORC_PUBLIC_URL", "https://ci.test/orc").await;
    for (node, public) in
        [(process.client(), "https://ci.test/orc".to_owned()), (shared().await, shared().await.base)]
    {
        let steps = json!([{ "id": "ask", "approval": { "prompt": "${{ run.url }}" } }]);
        let body = json!({ "definition": { "name": "Linked", "steps": steps } });
        let started = node.post("/runs", &body.to_string()).await.ok(201);
        let id = driver::id_of(&started);
        let url = format!("{public}/ui/runs/{id}");
        assert_eq!(started["url"], url);
        let approval = until(|| async {
            let page = node.read("/approvals?limit=500").await.ok(200);
            page["items"].as_array()?.iter().find(|approval| approval["runId"] == id).cloned()
        })
        .await;
        assert_eq!(approval["request"]["prompt"], url);
        assert_eq!(approval["url"], format!("{url}?step=ask"));
        node.post(&format!("/runs/{id}/cancel"), "").await;
        assert_eq!(driver::ended(&node, &id).await["url"], url);

        let again = node.post(&format!("/runs/{id}/rerun"), "").await.ok(201);
        assert_eq!(again["url"], format!("{public}/ui/runs/{}", driver::id_of(&again)));
        node.post(&format!("/runs/{}/cancel", driver::id_of(&again)), "").await;
    }
}

#[tokio::test]
async fn no_other_answer_can_pass_for_a_script() {
    let node = shared().await;
    node.put("/state/keys/dashboard.script", r#"{"value":"<script>alert(1)</script>"}"#).await.ok(200);
    for path in ["/api/v1/state/keys/dashboard.script", "/api/v1/absent.js", "/healthz", "/docs/"] {
        let answer = get(&node, path, &[("accept", "text/html")]).await;
        assert_eq!(answer.header("x-content-type-options"), "nosniff", "{path}");
        let is_page = answer.header("content-type").starts_with("text/html");
        assert_eq!(
            answer.header("content-security-policy").starts_with("default-src 'none'"),
            is_page,
            "{path}"
        );
    }
}

#[tokio::test]
async fn the_manual_is_served_with_its_folders_and_pictures() {
    let node = shared().await;
    for path in ["", "start", "reference/errors.md", "internals/decisions/"] {
        let page = Answer::of(node.get(&format!("/docs/{path}")).await).await;
        assert!(page.status == 200 && page.text.contains("<h1"), "{path}: {}", page.text);
    }
    let picture = node.get("/docs/pictures/run.png").await.bytes().await.expect("a body");
    assert!(picture.starts_with(b"\x89PNG"));
    Answer::of(node.get("/docs/absent").await).await.problem(404, "NOT_FOUND");
}

#[tokio::test]
async fn the_manual_is_searched_and_redirects_moved_pages() {
    let node = shared().await;
    let found = get(&node, "/docs/?q=stale_attempt+409&other=1", &[]).await;
    assert!(found.text.contains("/docs/reference/errors#stale-attempt"), "{}", found.text);
    assert!(found.header("content-security-policy").starts_with("default-src 'none'"));
    assert_eq!(get(&node, "/docs/?q=+", &[]).await.text, get(&node, "/docs/", &[]).await.text);
    for path in ["/docs/internals/rules-and-tests", "/docs/internals/rules-and-tests.md"] {
        let moved = get(&node, path, &[]).await;
        assert_eq!(moved.status, 302);
        assert!(moved.header("location").starts_with("/docs/internals/testing#"));
    }
}
