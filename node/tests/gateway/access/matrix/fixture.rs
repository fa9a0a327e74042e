//! A node with objects for the routes to act on, and a caller for every kind of credential.

use orc_api::credential::{Kind, compose};
use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    access::support::{Secured, local_key},
    node::{NodeClient, until},
};

/// The roles, and the needs that each of them covers.
const ROLES: [(&str, &str); 8] = [
    ("viewer", "read"),
    ("developer", "read write"),
    ("operator", "read write operate metrics"),
    ("approver", "read approve"),
    ("worker", "work own"),
    ("metrics", "metrics"),
    ("admin", EVERYTHING),
    ("approver worker", "read approve work own"),
];
const EVERYTHING: &str = "read write operate metrics approve work own admin";
/// The local key has another name than the owner of the components.
const LOCAL: &str = "read write operate metrics approve work admin";
const WORKFLOW: &str = "deploy-web";
/// Stands for a limit that covers none of the fixture's objects.
pub const BEYOND: char = 'x';

pub type Headers = Vec<(&'static str, String)>;

pub struct Caller {
    pub label: String,
    pub headers: Headers,
    /// The needs that the credential covers. `None` if it is not valid.
    pub covers: Option<&'static str>,
    /// The letter that a route must have in the table, if the credential is limited.
    pub limit: Option<char>,
}

impl Caller {
    fn invalid(label: &str, headers: Headers) -> Caller {
        Caller { label: label.to_owned(), headers, covers: None, limit: None }
    }

    fn valid(label: &str, headers: Headers, covers: &'static str, limit: Option<char>) -> Caller {
        Caller { label: label.to_owned(), headers, covers: Some(covers), limit }
    }

    pub fn has_token(&self) -> bool {
        self.headers.iter().any(|(_, value)| value.starts_with("Bearer orct_"))
    }
}

pub fn bearer(text: &str) -> Headers {
    vec![("authorization", format!("Bearer {text}"))]
}

/// The cookie has one name with TLS and another without.
fn cookie(text: &str) -> Headers {
    vec![("cookie", format!("__Host-orc={text}; orc={text}"))]
}

fn text(value: &Value) -> String {
    value.as_str().expect("a text").to_owned()
}

pub struct Fixture {
    pub cluster: Secured,
    pub callers: Vec<Caller>,
    admin: NodeClient,
    placeholders: Vec<(&'static str, String)>,
}

impl Fixture {
    pub async fn start(mode: &str) -> Fixture {
        let cluster = Secured::start(1).await;
        let expired = cluster.token_with(json!({"name": "ann", "roles": ["admin"], "ttl": "1s"})).await;
        let admin = cluster.admin(0);
        let mut fixture = Fixture { cluster, callers: Vec::new(), admin, placeholders: Vec::new() };
        fixture.add_tasks().await;
        fixture.add_objects().await;
        fixture.add_valid_callers().await;
        fixture.add_invalid_callers(&expired).await;
        fixture.admin.put("/access", &json!({ "mode": mode }).to_string()).await.ok(200);
        fixture
    }

    /// Replaces placeholders such as `:run`.
    pub fn fill(&self, template: &str) -> String {
        self.placeholders.iter().fold(template.to_owned(), |text, (name, value)| text.replace(name, value))
    }

    /// The events after `seq`, except the reports of refusals. Every change of a row causes an event.
    pub async fn changes_since(&self, seq: u64) -> Vec<String> {
        let page = self.admin.read(&format!("/events?since={seq}&limit=500")).await.ok(200);
        let kinds = page["items"].as_array().expect("a list").iter().map(|event| text(&event["type"]));
        // Health events come from the load of the machine, not from calls.
        kinds.filter(|kind| kind != "access.refused" && !kind.starts_with("health.")).collect()
    }

    pub async fn last_seq(&self) -> u64 {
        self.admin.read("/events?limit=1").await.ok(200)["lastSeq"].as_u64().expect("a number")
    }

    async fn add_tasks(&mut self) {
        let worker = self.cluster.http(0, &self.cluster.token("ann", &["worker"]).await);
        assert!(
            worker.put("/components/holder", r#"{"capabilities": ["hold"], "slots": 4}"#).await.status < 300
        );
        assert!(worker.put("/components/spare", "{}").await.status < 300);
        let permissions = json!({"state": ["app.**"], "events": ["build.*"], "start": [WORKFLOW]});
        let own = self.running_task(&worker, json!({ "name": WORKFLOW })).await;
        let other = self.running_task(&worker, json!({ "name": "other" })).await;
        let permitted =
            self.running_task(&worker, json!({"name": "permitted", "permissions": permissions})).await;
        let ended = self.running_task(&worker, json!({"name": "ended", "permissions": permissions})).await;
        self.admin.post(&format!("/runs/{}/terminate", text(&ended["runId"])), "").await;

        let credential = |task: &Value| bearer(&text(&task["credential"]));
        self.callers.extend([
            Caller::valid("a task of this run", credential(&own), EVERYTHING, Some('t')),
            Caller::valid("a task of another run", credential(&other), EVERYTHING, Some(BEYOND)),
            Caller::valid("a task with permissions", credential(&permitted), EVERYTHING, Some('p')),
            Caller::invalid("a task that has ended", credential(&ended)),
        ]);
        let (task, fence) = (text(&own["taskId"]), own["token"].to_string());
        let artifact =
            worker.post(&format!("/tasks/{task}/artifacts?name=out&token={fence}"), "{}").await.ok(201);
        self.placeholders.extend([
            (":run", text(&own["runId"])),
            (":task", task),
            (":fence", fence),
            (":artifact", text(&artifact["id"])),
        ]);
        // The attempts last only while their worker polls.
        let poll =
            worker.request(Method::POST, "/api/v1/components/holder/poll").json(&json!({"wait": 5000}));
        tokio::spawn(async move { while poll.try_clone().expect("a plain body").send().await.is_ok() {} });
    }

    async fn running_task(&self, worker: &NodeClient, mut workflow: Value) -> Value {
        workflow["steps"] = json!([
            {"id": "hold", "action": "hold", "timeout": "1h"},
            {"id": "ask", "needs": [], "approval": {"prompt": "Go?"}},
        ]);
        self.admin.post("/workflows", &workflow.to_string()).await.ok(201);
        self.admin.post("/runs", &json!({"workflow": workflow["name"]}).to_string()).await.ok(201);
        until(|| async {
            worker.post("/components/holder/poll", r#"{"wait": 1000}"#).await.ok(200)["tasks"].get(0).cloned()
        })
        .await
    }

    async fn add_objects(&mut self) {
        for (method, path, body) in [
            (Method::PUT, "/state/keys/app.url", json!({"value": 1})),
            (Method::PUT, "/schedules/rare", json!({"workflow": WORKFLOW, "cron": "0 0 29 2 *"})),
            (Method::PUT, "/secrets/PASSWORD", json!({"value": "the first value"})),
            (Method::POST, "/state/snapshots", json!({"name": "before"})),
        ] {
            let answer = self.admin.call(method, path, &body.to_string()).await;
            assert!(answer.status < 300, "{}", answer.text);
        }
        let path = format!("/approvals?workflow={WORKFLOW}");
        let approval =
            until(|| async { self.admin.read(&path).await.ok(200)["items"].get(0).cloned() }).await;
        let spare = self.cluster.token("spare", &["viewer"]).await;
        let values = [
            (":approval", approval["id"].as_str().expect("an id")),
            (":token", &spare[5..15]),
            (":workflow", WORKFLOW),
            (":key", "app.url"),
            (":schedule", "rare"),
            (":secret", "PASSWORD"),
            (":snapshot", "before"),
            (":component", "spare"),
            (":step", "hold"),
            (":node", "node-9"),
            (":number", "1"),
            (":none", "none"),
        ];
        self.placeholders.extend(values.map(|(name, value)| (name, value.to_owned())));
    }

    async fn add_valid_callers(&mut self) {
        for (roles, covers) in ROLES {
            let token = self.cluster.token("ann", &roles.split(' ').collect::<Vec<_>>()).await;
            self.callers.push(Caller::valid(roles, bearer(&token), covers, None));
        }
        let strong = (json!(["operator", "approver"]), "read write operate metrics approve");
        let weak = (json!(["viewer"]), "read");
        for ((roles, covers), field, pattern, limit) in [
            (&strong, "workflows", "deploy-*", 'w'),
            (&strong, "workflows", "deploy", BEYOND),
            (&strong, "keys", "app.**", 'k'),
            (&strong, "keys", "application.**", BEYOND),
            (&weak, "workflows", "deploy-*", 'w'),
            (&weak, "keys", "app.**", 'k'),
        ] {
            let token =
                self.cluster.token_with(json!({"name": "ann", "roles": roles, field: [pattern]})).await;
            self.callers.push(Caller::valid(
                &format!("{roles} for {pattern}"),
                bearer(&token),
                covers,
                Some(limit),
            ));
        }
        let session = self.session(&self.cluster.token("ann", &["developer"]).await).await;
        self.callers.extend([
            Caller::valid(
                "another worker",
                bearer(&self.cluster.token("bob", &["worker"]).await),
                "work",
                None,
            ),
            Caller::valid("a session", cookie(&session), "read write", None),
            Caller::valid("the local key", bearer(&local_key(&self.cluster.data(0), "token")), LOCAL, None),
        ]);
    }

    async fn add_invalid_callers(&mut self, expired: &str) {
        let revoked = self.cluster.token("ann", &["admin"]).await;
        let session = self.session(&revoked).await;
        self.cluster.revoke(&revoked).await;
        let invitation = text(&self.admin.post("/access/invites", "").await.ok(201)["invitation"]);
        let client = self.cluster.http(0, expired);
        until(|| async { (client.read("/info").await.status == 401).then_some(()) }).await;
        let good = &self.cluster.admin_token;
        let made_up = |kind, id: &str| bearer(&compose(kind, &format!("{id}{}", "7".repeat(32))));
        self.callers.extend([
            Caller::invalid("no credential", Vec::new()),
            Caller::invalid("only the scheme", vec![("authorization", "Bearer".to_owned())]),
            Caller::invalid("another scheme", vec![("authorization", format!("Basic {good}"))]),
            Caller::invalid("any text", bearer("x")),
            Caller::invalid("two headers", [bearer(good), bearer(good)].concat()),
            Caller::invalid("a wrong checksum", bearer(&format!("{}zzzzzz", &good[..47]))),
            Caller::invalid("a wrong secret", made_up(Kind::Token, &good[5..15])),
            Caller::invalid("an unknown id", made_up(Kind::Token, "0123456789")),
            Caller::invalid("a wrong local key", made_up(Kind::Local, "0123456789")),
            Caller::invalid("an expired token", bearer(expired)),
            Caller::invalid("a revoked token", bearer(&revoked)),
            Caller::invalid("a session of a revoked token", cookie(&session)),
            Caller::invalid("an invitation", bearer(&invitation)),
        ]);
    }

    async fn session(&self, token: &str) -> String {
        let answer = self.cluster.http(0, token).post("/access/session", "").await;
        answer.header("set-cookie").split(['=', ';']).nth(1).expect("a cookie").to_owned()
    }
}
