//! Workload W4: sends a message to a component, and waits for the reply. Messages and replies are 100 bytes
//! long. The senders and the components run inside the benchmark process. They start at different nodes, and
//! then follow the leader.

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
    let nodes = clients.len();
    // `in_flight` determines the number of components even if the benchmark runs at a fixed rate.
    let each_node = options.in_flight.div_ceil(nodes).div_ceil(CALLERS_PER_COMPONENT);
    let mut workers = Vec::new();
    let mut ids = Vec::new();
    for number in 0..nodes * each_node {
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
        let to = &ids[receiver(index, nodes, each_node)];
        let send = clients[index % nodes].components().send(to, KIND, &payload);
        async move { send.await.map(|_| ()) }
    })
    .await;
    local.end().await;
    recorder.measured()
}

/// Chooses the component that a caller sends to. The callers of one node are spread evenly over the
/// components of the next node.
fn receiver(index: usize, nodes: usize, each_node: usize) -> usize {
    let node = (index + 1) % nodes;
    let number = (index / nodes) % each_node;
    number * nodes + node
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_receiver_is_at_another_node_and_below_its_limit() {
        let (in_flight, nodes) = (500_usize, 3);
        let each_node = in_flight.div_ceil(nodes).div_ceil(CALLERS_PER_COMPONENT);
        let mut asked = vec![0; nodes * each_node];
        for index in 0..in_flight {
            let receiver = receiver(index, nodes, each_node);
            assert_ne!(receiver % nodes, index % nodes);
            asked[receiver] += 1;
        }
        assert!(asked.iter().all(|count| (1..=CALLERS_PER_COMPONENT).contains(count)), "{asked:?}");
    }
}
