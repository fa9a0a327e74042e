//! Tests that a backup download fails over to other nodes and that an incomplete backup is an error.

use crate::support::http::{FakeHttp, ScriptedAnswer};
use crate::support::with_timeout;
use orc_client::{Client, Error};
use serde_json::json;

fn refusal(status: u16, code: &str) -> ScriptedAnswer {
    ScriptedAnswer::Answer(status, "", json!({ "status": status, "code": code }).to_string())
}

#[tokio::test]
async fn a_backup_comes_from_the_first_node_that_sends_one() {
    let first = FakeHttp::start([ScriptedAnswer::Drop, refusal(503, "NO_LEADER")]).await;
    let whole = ScriptedAnswer::Answer(200, "orc-index: 7\r\n", "a whole backup".to_owned());
    let second = FakeHttp::start([refusal(429, "LIMIT_EXCEEDED"), whole]).await;
    let client = Client::builder().nodes([&first.url, &second.url]).build().expect("nodes");
    let mut backup = with_timeout("a backup", client.cluster().backup()).await.expect("the download starts");
    assert_eq!((backup.rev(), backup.size()), (7, 14));
    let mut file = Vec::new();
    assert_eq!(backup.write_to(&mut file).await.expect("the whole backup arrives"), 14);
    assert_eq!(file, b"a whole backup");
    assert_eq!(second.requests()[1].line, "GET /api/v1/cluster/backup");
}

#[tokio::test]
async fn a_permanent_refusal_is_returned_at_once() {
    let node = FakeHttp::start([refusal(403, "FORBIDDEN")]).await;
    let client = Client::builder().nodes([&node.url]).build().expect("a node");
    let refused = with_timeout("an answer", client.cluster().backup_stale()).await;
    assert!(matches!(refused, Err(Error::Problem(problem)) if problem.code == "FORBIDDEN"));
    assert_eq!(node.requests()[0].line, "GET /api/v1/cluster/backup?consistency=stale");
}

#[tokio::test]
async fn an_incomplete_backup_is_an_error() {
    let node =
        FakeHttp::start([ScriptedAnswer::Cut("orc-index: 7\r\ncontent-length: 100\r\n", "half".to_owned())])
            .await;
    let client = Client::builder().nodes([&node.url]).build().expect("a node");
    let mut backup = with_timeout("a backup", client.cluster().backup()).await.expect("the download starts");
    let error = with_timeout("the end", backup.write_to(&mut Vec::new()))
        .await
        .expect_err("the backup is incomplete");
    assert!(matches!(error, Error::Unreachable { .. }), "{error:?}");
}

#[tokio::test]
async fn a_download_gives_up_when_all_nodes_refuse() {
    let closed = tokio::net::TcpSocket::new_v4().expect("a socket");
    closed.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    let address = closed.local_addr().expect("bound").to_string();
    let client = Client::builder().nodes([&address, &address]).give_up_when_refused().build().expect("nodes");
    let refused = with_timeout("the error", client.cluster().backup()).await;
    assert!(matches!(refused, Err(Error::Unreachable { attempts: 2, .. })));
}
