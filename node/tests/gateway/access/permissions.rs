//! Tests that the permissions of an identity say which calls the caller can make.

use reqwest::Method;
use serde_json::json;

use super::support::Secured;
use crate::node::NodeClient;

const RUN: &str = "00000000000000000000000000";

async fn permissions(client: &NodeClient) -> String {
    let me = client.read("/access/me").await.ok(200);
    let names: Vec<String> = serde_json::from_value(me["permissions"].clone()).expect("a list of names");
    names.join(" ")
}

/// Makes one call for each permission, and lists those that are not refused.
async fn admitted(client: &NodeClient) -> String {
    let calls = [
        ("read", Method::GET, "/api/v1/runs".to_owned()),
        ("write", Method::POST, format!("/api/v1/runs/run_{RUN}/pause")),
        ("approve", Method::POST, format!("/api/v1/approvals/appr_{RUN}-0/reject")),
        ("work", Method::POST, "/api/v1/components/absent/heartbeat".to_owned()),
        ("operate", Method::DELETE, format!("/api/v1/runs/run_{RUN}")),
        ("metrics", Method::GET, "/metrics".to_owned()),
        ("admin", Method::GET, "/api/v1/access/tokens".to_owned()),
    ];
    let mut names = Vec::new();
    for (name, method, path) in calls {
        let status = client.request(method, &path).send().await.expect("an answer").status().as_u16();
        names.extend((status != 401 && status != 403).then_some(name));
    }
    names.join(" ")
}

#[tokio::test]
async fn permissions_name_the_calls_that_are_admitted() {
    let cluster = Secured::start(1).await;
    let check = async |client: NodeClient, expected: &str| {
        assert_eq!(permissions(&client).await, expected);
        assert_eq!(admitted(&client).await, expected);
    };
    let with_role = async |role| cluster.http(0, &cluster.token(role, &[role]).await);
    check(with_role("viewer").await, "read").await;
    check(with_role("approver").await, "read approve").await;
    check(with_role("worker").await, "work").await;
    check(with_role("operator").await, "read write operate metrics").await;
    check(cluster.admin(0), "read write approve work operate metrics admin").await;

    cluster.admin(0).put("/access", r#"{"mode":"open"}"#).await.ok(200);
    check(cluster.anonymous(0), "read write approve work operate metrics").await;
    check(with_role("viewer").await, "read write approve work operate metrics").await;
}

#[tokio::test]
async fn a_limited_token_lacks_the_permissions_that_its_limits_make_useless() {
    let cluster = Secured::start(1).await;
    let limited = async |kind: &str| {
        let body = json!({"name": "ann", "roles": ["operator", "approver"], kind: ["team-*"]});
        cluster.http(0, &cluster.token_with(body).await)
    };
    assert_eq!(permissions(&limited("keys").await).await, "read write");
    let client = limited("workflows").await;
    assert_eq!(permissions(&client).await, "read write approve");
    client.read("/runs?workflow=team-a&startedBy=cron").await.ok(200);
    client.read("/runs?startedBy=cron").await.problem(403, "FORBIDDEN");
}
