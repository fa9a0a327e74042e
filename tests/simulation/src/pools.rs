//! A pool under faults. It starts a worker for each claim, and some workers die before or during their task. Each run must
//! complete, and a worker must get no task but that of its claim.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc, time::Duration};

use anyhow::{Result, ensure};
use fastrand::Rng;
use hyper::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    functions::await_end,
    harness::{Harness, Phase},
    http::ApiRequest,
};

const POOL: &str = "/components/w-pool";
const LIMIT: usize = 2;
const PAUSE: Duration = Duration::from_millis(200);
/// How often a worker polls for its task before it gives up.
const POLLS_MAX: u32 = 20;

/// The pool's report about each claim that has had a worker.
type Reports = Rc<RefCell<BTreeMap<String, Value>>>;

pub async fn run(harness: Rc<Harness>, mut rng: Rng) -> Result<()> {
    tokio::task::spawn_local(keep_pool(harness.clone(), rng.fork()));
    let retry = json!({"limit": 200, "delay": "200ms", "backoff": 1, "maxLost": 50});
    let definition = json!({"name": "pod", "steps": [{"action": "pod", "timeout": "3s", "retry": retry}]});
    let mut count = 0;
    while harness.phase() <= Phase::Recovery {
        let start =
            ApiRequest::new(Method::POST, "/runs").header("idempotency-key", format!("pod-{}", rng.u64(..)));
        let started = harness.require(start.json(json!({"definition": definition})), &mut rng).await?.body;
        let Some(run) = await_end(&harness, started["runId"].as_str().unwrap_or_default(), &mut rng).await?
        else {
            continue;
        };
        // Ten workers in a row may have failed to start during a long outage.
        ensure!(
            run["status"] == "completed" || run["error"]["code"] == "POOL_UNFIT",
            "a job of a pool has failed: {run:#}"
        );
        count += usize::from(run["status"] == "completed");
    }
    ensure!(count > 0, "no job of a pool has completed");
    harness.cases.borrow_mut().push((count, "jobs of a pool"));
    Ok(())
}

async fn keep_pool(harness: Rc<Harness>, mut rng: Rng) {
    let reports = Reports::default();
    let offer = json!({"capabilities": ["pod"], "slots": LIMIT, "labels": {"orc.pool": "true"}});
    while harness.phase() <= Phase::Ending {
        sleep(PAUSE).await;
        send(&harness, ApiRequest::new(Method::PUT, POOL), offer.clone(), &mut rng).await;
        let polled = send(&harness, post(&format!("{POOL}/poll")), json!({"wait": 0}), &mut rng).await;
        let request = json!({"reports": *reports.borrow(), "wait": 500});
        let answer = send(&harness, post(&format!("{POOL}/claims")), request, &mut rng).await;
        let Some(claims) = answer["items"].as_array() else { continue };
        if claims.len() > LIMIT || polled["tasks"][0].is_object() {
            harness.violations.borrow_mut().push(format!("the pool has got {answer} and {polled}"));
        }
        reports.borrow_mut().retain(|id, _| claims.iter().any(|claim| claim["id"] == **id));
        for claim in claims.iter().filter(|claim| claim["job"].is_object()) {
            let id = claim["id"].as_str().unwrap_or_default().to_owned();
            reports.borrow_mut().insert(id.clone(), json!({"state": "live"}));
            let (harness, reports, job, mut rng) =
                (harness.clone(), reports.clone(), claim["job"].clone(), rng.fork());
            tokio::task::spawn_local(async move {
                work(&harness, &id, &job, &mut rng).await;
                reports.borrow_mut().entry(id).and_modify(|report| *report = json!({"state": "ended"}));
            });
        }
    }
}

async fn work(harness: &Harness, claim: &str, job: &Value, rng: &mut Rng) {
    sleep(Duration::from_millis(rng.u64(..500))).await;
    if rng.u32(..10) == 0 {
        return;
    }
    let (component, own_task) = (format!("/components/{claim}"), &job["taskId"]);
    let (credential, poll) = (job["credential"].as_str(), format!("{component}/poll"));
    let offer = json!({"capabilities": ["pod"], "labels": {"orc.claim": claim}});
    send(harness, ApiRequest::new(Method::PUT, &component).token(credential), offer, rng).await;
    for _ in 0..POLLS_MAX {
        let polled = send(harness, post(&poll).token(credential), json!({"wait": 300}), rng).await;
        let order = &polled["tasks"][0];
        if order.is_object() && order["taskId"] != *own_task {
            let violation = format!("{claim} was started for {own_task}, but has got {order}");
            harness.violations.borrow_mut().push(violation);
        }
        if order.is_object() && rng.u32(..10) > 0 {
            let path = format!("/tasks/{}/complete", order["taskId"].as_str().unwrap_or_default());
            let result = json!({"token": order["token"], "output": 1});
            send(harness, post(&path).token(credential), result, rng).await;
        }
        if order.is_object() || polled.is_null() {
            break;
        }
    }
    // The session of a poll would outlast its process by a minute.
    harness.call(ApiRequest::new(Method::DELETE, &component), rng).await.ok();
}

fn post(path: &str) -> ApiRequest<'_> {
    ApiRequest::new(Method::POST, path)
}

/// Returns null unless the call has succeeded.
async fn send(harness: &Harness, request: ApiRequest<'_>, body: Value, rng: &mut Rng) -> Value {
    let reply = harness.ask(request.json(body), rng).await;
    reply.filter(|reply| reply.status.is_success()).map(|reply| reply.body).unwrap_or_default()
}
