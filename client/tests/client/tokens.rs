//! Tests how the client sends its token, and how it reacts when a node refuses the token.

use crate::support::http::{FakeHttp, ScriptedAnswer::Answer};
use futures::StreamExt;
use orc_client::{Client, Upload, wire::ExportQuery};

#[tokio::test]
async fn a_refusal_or_redirect_ends_every_kind_of_call_at_the_first_node() {
    let other = FakeHttp::start([]).await;
    let location = &*format!("location: {}\r\n", other.url).leak();
    for status in [401, 403, 307] {
        let node = FakeHttp::start([Answer(status, location, String::new())]).await;
        let client = Client::builder().nodes([&node.url, &other.url]).token("one").build().expect("a client");
        let mut errors =
            vec![client.status().await.err(), client.state().export(&ExportQuery::default()).await.err()];
        if status != 307 {
            errors.push(client.state().watch_since("a", 0).next().await.and_then(Result::err));
        }
        errors
            .push(client.artifacts().upload(&Upload::cache("t", 1, "k"), futures::stream::empty).await.err());
        assert_eq!(node.header("authorization"), vec![Some("Bearer one".to_owned()); errors.len()]);
        for error in errors {
            assert_eq!(error.expect("the call fails").code(), format!("HTTP_{status}"));
        }
    }
    assert!(other.requests().is_empty());
}

#[tokio::test]
async fn a_call_is_repeated_only_if_the_token_file_has_changed() {
    let file = format!("{}/token-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    std::fs::write(&file, "\u{feff}one\r\n").expect("a file");
    let node = FakeHttp::start([Answer(401, "", String::new())]).await;
    let client = Client::builder().nodes([&node.url]).token_file(&file).build().expect("a client");
    for content in ["one", "two\n", ""] {
        std::fs::write(&file, content).expect("a file");
        client.status().await.expect_err("the node refuses every token");
    }
    assert_eq!(
        node.header("authorization"),
        ["one", "one", "two", "two"].map(|token| Some(format!("Bearer {token}")))
    );
    std::fs::remove_file(file).expect("the file exists");
}
