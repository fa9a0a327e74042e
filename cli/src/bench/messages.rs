//! Workload W4: sends a message to a component, and waits for the reply. Messages and replies are 100 bytes
//! long. The senders and the components run inside the benchmark process. Both follow the leader.

use orc_client::{
    Worker,
    wire::{self, Raw},
};

use super::{
    BenchError, Options, environment::Environment, load::load, recorder::Recorder, report::RoundResult,
    workers::LocalComponents,
};

const KIND: &str = "bench";
/// Including its quotes, the payload is 100 bytes of JSON.
const TEXT_LENGTH: usize = 98;
/// The number of callers per component. A component handles at most 64 concurrent messages and rejects
/// further messages with `BUSY`, so this number stays well below 64.
const CALLERS_PER_COMPONENT: usize = 48;

pub(super) async fn measure(
    environment: &mut Environment,
    options: &Options,
) -> Result<RoundResult, BenchError> {
    let clients = environment.clients();
    // `in_flight` determines the number of components even if the benchmark runs at a fixed rate.
    let components = options.in_flight.div_ceil(CALLERS_PER_COMPONENT);
    let mut workers = Vec::new();
    let mut ids = Vec::new();
    for number in 0..components {
        let client = environment.client_from(number).build()?;
        let worker = Worker::new(client).slots(0).on_message(KIND, async |payload: Raw| Ok(payload));
        let id = environment.component_id(&format!("b{number}"));
        ids.push(id.clone());
        workers.push((id, worker));
    }
    let local = LocalComponents::start(&clients[0], workers).await?;
    let payload = wire::raw(&"m".repeat(TEXT_LENGTH)).expect("text has a JSON form");
    let recorder = Recorder::starting(options);
    load(options, &recorder, move |index, _| {
        let to = &ids[index % components];
        let send = clients[index % clients.len()].components().send(to, KIND, &payload);
        async move { send.await.map(|_| ()) }
    })
    .await;
    local.end().await;
    recorder.measured()
}
