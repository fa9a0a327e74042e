//! Runs of a durable function that records three steps, timed from the request to the final result. The steps return the
//! same values as those of the service that `make bench-peers` gives to Restate.

use std::time::Duration;

use orc_client::{Flow, Function, Worker, Workflow, wire};
use serde::{Deserialize, Serialize, de::IgnoredAny};

use super::{
    BenchError, Options, environment::Environment, load::load, recorder::Recorder, report::RoundResult,
    workers::LocalComponents,
};

const STEPS: u32 = 3;
/// A run counts as failed if it exceeds this time.
const RUN_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Serialize, Deserialize)]
struct StepResult {
    step: u32,
    ok: bool,
    id: String,
    payload: String,
}

/// The workers run inside the benchmark process, because `orc worker` executes no functions.
pub(super) async fn measure(
    environment: &mut Environment,
    options: &Options,
) -> Result<RoundResult, BenchError> {
    let (function, clients) = (function(), environment.clients());
    let mut workers = Vec::new();
    for index in 0..usize::from(options.workers) {
        let client = environment.client_from(index).build()?;
        let worker = Worker::new(client).slots(options.slots).function(&function);
        workers.push((environment.component_id(&format!("function{index}")), worker));
    }
    let local = LocalComponents::start(&clients[0], workers).await?;
    let workflow = wire::raw(&function.definition()).expect("a definition has a JSON form");
    let recorder = Recorder::starting(options);
    load(options, &recorder, move |index, _| {
        let start = clients[index % clients.len()].runs().start(Workflow::definition(&workflow));
        async move { start.wait().without_steps().timeout(RUN_TIMEOUT).await?.output::<IgnoredAny>().map(drop) }
    })
    .await;
    local.end().await;
    recorder.measured()
}

fn function() -> Function<(), Option<StepResult>> {
    Function::new(format!("bench-{}", std::process::id()), async |flow: &mut Flow, (): ()| {
        let work = async |step| {
            Ok(StepResult { step, ok: true, id: "step-result".to_owned(), payload: "x".repeat(40) })
        };
        let mut last = None;
        for step in 0..STEPS {
            last = Some(flow.step("step", step, work).await?);
        }
        Ok(last)
    })
}
