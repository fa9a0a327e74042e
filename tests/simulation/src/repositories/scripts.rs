//! Executes the scripts of the generated workflow files, and records what each has received.

use std::{rc::Rc, time::Duration};

use fastrand::Rng;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    World,
    files::File,
    git::{BRANCHES, TAGS, of_sha},
    record::Execution,
};
use crate::{
    session::{Scripts, failure},
    system::elapsed,
};

const SECRET_PREFIX: &str = "secret-of-";

pub fn secret_value(history: usize, name: &str) -> String {
    format!("{SECRET_PREFIX}{history}-{name}.")
}

pub fn of_worker(world: &Rc<World>, reserved_worker: Option<&'static str>) -> Scripts {
    let world = world.clone();
    Rc::new(move |order, rng| Box::pin(execute(world.clone(), reserved_worker, order, rng)))
}

async fn execute(
    world: Rc<World>,
    reserved_worker: Option<&'static str>,
    order: Value,
    mut rng: Rng,
) -> Value {
    let variable = |name: &str| order["payload"]["env"][name].as_str().filter(|text| !text.is_empty());
    let file = variable("FILE").and_then(File::at).expect("each file names itself");
    let (history, commit) = variable("ORC_GIT_SHA").and_then(of_sha).expect("each script has a commit");
    let reference = match (variable("ORC_GIT_BRANCH"), variable("ORC_GIT_TAG")) {
        (Some(branch), _) => format!("{BRANCHES}{branch}"),
        (None, Some(tag)) => format!("{TAGS}{tag}"),
        (None, None) => {
            format!("refs/pull/{}/head", order["payload"]["env"]["ORC_GIT_PR"].to_string().trim_matches('"'))
        }
    };
    let secret = |text: &str| {
        let (history, name) = text.split_once('.')?.0.split_once('-')?;
        Some((history.parse().ok()?, name.to_owned()))
    };
    let secrets = order.to_string().split(SECRET_PREFIX).skip(1).filter_map(secret).collect();
    let inner_run = order["runId"].as_str().expect("each script has a run").to_owned();
    let run = order["setup"]["outerRunId"].as_str().unwrap_or(&inner_run).to_owned();
    let deploys = variable("TARGET").is_some();
    let takes = Duration::from_millis(rng.u64(100..if deploys { 1_500 } else { 6_000 }));
    let (at, ends_at) = (elapsed(), elapsed() + takes);
    let mut execution = Execution {
        at,
        ends_at,
        run,
        inner_run,
        file,
        commit,
        reference,
        deploys,
        part: variable("PART").map(str::to_owned),
        secrets,
        reserved_worker,
        identity_token: None,
    };
    tracing::info!(history, ?execution, "a script begins");
    // The signature differs in each replay, so it must stay out of the trace.
    execution.identity_token = variable("IDENTITY").map(str::to_owned);
    world.records.borrow_mut()[history].executions.push(execution);
    sleep(takes).await;
    if deploys || file.passes(&world.host.lock().repositories[history].commits.0[commit].files) {
        json!({"type": "complete", "output": {"exitCode": 0}})
    } else {
        failure("EXIT_STATUS", false)
    }
}
