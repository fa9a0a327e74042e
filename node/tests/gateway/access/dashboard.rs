//! Tests how the dashboard's page signs in, and how it calls the other nodes of its cluster. These tests
//! imitate a browser's headers.

use reqwest::Method;

use super::support::{Secured, http_client};
use crate::node::{Answer, NodeClient, until};

async fn page(node: &NodeClient, host: &str) -> Answer {
    Answer::of(node.request(Method::GET, "/ui/").header("host", host).send().await.expect("an answer")).await
}

#[tokio::test]
async fn a_page_learns_the_other_members_unless_a_proxy_serves_it() {
    let cluster = Secured::start(2).await;
    let [own, other] = [0, 1].map(|index| cluster.nodes[index].address.clone());
    let by_name = |text: &str| text.replace("127.0.0.1", "localhost");
    let (plain, secure) = (http_client(format!("http://{own}"), None, None), cluster.anonymous(0));
    for (node, host, nodes) in [
        (&secure, own.clone(), format!("https://{other}")),
        (&plain, by_name(&own), format!("http://{}", by_name(&other))),
        (&plain, "proxy.localhost".to_owned(), String::new()),
    ] {
        let page = page(node, &host).await;
        assert!(page.text.contains(&format!(r#"<meta name="orc-nodes" content="{nodes}""#)), "{}", page.text);
        let sources = format!("{};", format!("connect-src 'self' {nodes}").trim_end());
        assert!(page.header("content-security-policy").contains(&sources), "{:?}", page.headers);
    }
}

#[tokio::test]
async fn the_page_of_a_failed_member_may_call_with_its_cookie() {
    let mut cluster = Secured::start(3).await;
    let (origin, browser) = (cluster.url(2), cluster.anonymous(0));
    let from_page = [("origin", &*origin), ("sec-fetch-site", "same-site")];
    let opened = cluster.admin(0).call_with(Method::POST, "/access/session", "", &from_page).await;
    let (cookie, flags) = opened.header("set-cookie").split_once(';').expect("a cookie");
    assert!(flags.ends_with("SameSite=Strict; Secure"), "{flags}");
    drop(cluster.nodes.pop());

    let asks = [("access-control-request-method", "PUT"), ("access-control-request-headers", "if-match")];
    let preflight =
        browser.call_with(Method::OPTIONS, "/state/keys/a", "", &[from_page, asks].concat()).await;
    assert_eq!((preflight.status, preflight.header("access-control-allow-headers")), (204, "if-match"));
    // This node has not had a call from a page before.
    let second = cluster.anonymous(1);
    let headers = [from_page[0], from_page[1], ("cookie", cookie)];
    let written = until(|| async {
        let answer = second.call_with(Method::PUT, "/state/keys/a", r#"{"value":1}"#, &headers).await;
        (answer.status < 500).then_some(answer)
    })
    .await;
    written.ok(200);
    let exposed: Vec<&str> = written.header("access-control-expose-headers").split(", ").collect();
    assert!(["etag", "orc-index", "x-request-id"].iter().all(|name| exposed.contains(name)), "{exposed:?}");
    let refused = browser.call_with(Method::GET, "/access/me", "", &from_page).await;
    refused.problem(401, "UNAUTHENTICATED");
    for answer in [opened, preflight, written, refused] {
        assert_eq!(answer.header("access-control-allow-origin"), origin);
        assert_eq!(
            (answer.header("access-control-allow-credentials"), answer.header("vary")),
            ("true", "origin")
        );
    }
}

#[tokio::test]
async fn only_the_page_of_a_member_gets_a_cookie_for_another_site() {
    const LISTED: &str = "https://ci.example.com";
    let cluster = Secured::start_with(2, |node| {
        node.args(["--browser-origins", LISTED]);
    })
    .await;
    let (member, own) = (cluster.url(1), &*cluster.nodes[0].address);
    let session = async |method, origin: &str, host| {
        let headers = [("origin", origin), ("host", host), ("sec-fetch-site", "cross-site")];
        cluster.admin(0).call_with(method, "/access/session", "", &headers).await
    };
    for (method, seconds) in [(Method::POST, 43_200), (Method::DELETE, 0)] {
        let answer = session(method, &member, own).await;
        let flags = format!("Max-Age={seconds}; HttpOnly; SameSite=None; Secure; Partitioned");
        assert!(answer.header("set-cookie").ends_with(&flags), "{}", answer.status);
    }
    let listed = session(Method::POST, LISTED, own).await;
    assert!(listed.header("set-cookie").contains("SameSite=Strict"));
    assert_eq!(listed.header("access-control-allow-credentials"), "");

    let without_tls = member.replace("https:", "http:");
    for (origin, host) in [(&*without_tls, own), ("https://127.0.0.1:1", own), (&member, "proxy.localhost")] {
        let answer = session(Method::POST, origin, host).await;
        answer.problem(403, "FORBIDDEN");
        assert_eq!(answer.header("access-control-allow-origin"), "", "{origin} at {host}");
    }
}

#[tokio::test]
async fn a_page_must_sign_in_only_while_access_is_on() {
    let cluster = Secured::start(1).await;
    let token = cluster.token("ann", &["viewer"]).await;
    let cookie = async || {
        let opened = cluster.http(0, &token).post("/access/session", "").await;
        opened.header("set-cookie").split_once(';').expect("a cookie").0.to_owned()
    };
    let (valid, ended, browser) = (cookie().await, cookie().await, cluster.anonymous(0));
    assert_eq!(
        browser.call_with(Method::DELETE, "/access/session", "", &[("cookie", &ended)]).await.status,
        204
    );
    let foreign = Secured::start(1).await.admin(0).post("/access/session", "").await;
    let foreign = foreign.header("set-cookie").split_once(';').expect("a cookie").0;

    let me = async |header| browser.call_with(Method::GET, "/access/me", "", &[header]).await;
    for mode in ["on", "observe", "open"] {
        cluster.admin(0).put("/access", &format!(r#"{{"mode":"{mode}"}}"#)).await.ok(200);
        for header in [
            ("dnt", "1"),
            ("cookie", &*ended),
            ("cookie", foreign),
            ("cookie", "__Host-orc=junk"),
            ("authorization", "Basic YTpi"),
        ] {
            let answer = me(header).await;
            if mode == "on" {
                answer.problem(401, "UNAUTHENTICATED");
            } else {
                let identity = answer.ok(200);
                assert_eq!([&identity["kind"], &identity["mode"]], ["anonymous", mode]);
                browser.call_with(Method::GET, "/runs", "", &[header]).await.ok(200);
            }
        }
        assert_eq!(me(("cookie", &*valid)).await.ok(200)["name"], "ann");
        me(("authorization", "Bearer mistyped")).await.problem(401, "UNAUTHENTICATED");
    }
}
