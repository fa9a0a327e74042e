//! Creates clusters with many live runs. The runs are either inactive, or queued for a busy worker.

use std::sync::Arc;

use orc_domain::{Command, Definition, Expect, Json, NewTask, SessionEnd, SessionId, StepKind, TaskId};

use crate::{
    cluster::{Cluster, WORKER},
    task,
    worker::{connect, named, register, three_tasks},
    workflow::{LONG, create_run, in_a_row, no_limits},
};

/// The number of commands in one log entry while a cluster is filled.
const CHUNK: usize = 256;
/// The number of busy workers, and the number of slots per worker. These workers hold the attempts of a third
/// of the runs.
const BUSY: (usize, u32) = (40, 1_000);
/// The number of state keys. All versions of each key are kept.
pub const KEYS: u64 = 1_000;
/// The number of attempts that the worker executes concurrently in the backlog benchmarks.
pub const BACKLOG_SLOTS: u32 = 64;
/// A component that never gets a task.
pub const VISITOR: &str = "visitor";

/// A workflow of three tasks for [`WORKER`].
pub fn echoes() -> Arc<Definition> {
    three_tasks(1, "echo")
}

/// Creates a cluster with runs that stay unchanged during the benchmarks. A third of the runs have running
/// attempts, a third are queued, and a third wait for a timer. [`WORKER`] has free slots, and [`VISITOR`] is
/// connected.
pub fn at_rest(live: usize) -> Cluster {
    let mut cluster = Cluster::new();
    for number in 0..BUSY.0 {
        arrive(&mut cluster, &format!("busy-{number}"), "busy", BUSY.1);
    }
    arrive(&mut cluster, WORKER, "echo", 1_024);
    arrive(&mut cluster, VISITOR, "visit", 4);
    let task = StepKind::Task { action: "busy".into(), config: Json::from("{}"), templated: false };
    let timer = StepKind::Delay { duration: LONG };
    let kinds =
        [three_tasks(2, "busy"), three_tasks(3, "nobody"), in_a_row(4, vec![timer, task.clone(), task])];
    let mut definitions = kinds.iter().cycle();
    while cluster.state.runs.len() < live {
        let count = CHUNK.min(live - cluster.state.runs.len());
        let some = definitions.by_ref().take(count);
        let commands = some.map(|definition| create_run(cluster.id(), definition)).collect();
        cluster.record(commands);
    }
    for _ in 0..=cluster.state.config().versions_max {
        let commands = (0..KEYS).map(|number| set(number, 1)).collect();
        cluster.record(commands);
    }
    assert_eq!(cluster.state.counts().tasks_running, live.div_ceil(3));
    cluster
}

/// Creates a cluster in which every run waits for one of the few slots of [`WORKER`]. The runs are spread
/// evenly over the three steps.
pub fn backlog(live: usize) -> Cluster {
    let mut cluster = Cluster::new();
    let slots = u32::try_from(live).expect("a sensible number");
    let session = arrive(&mut cluster, WORKER, "echo", slots);
    let definition = echoes();
    for number in 0..live {
        let create = create_run(cluster.id(), &definition);
        cluster.record(vec![create]);
        for _ in 0..number % 3 {
            let newest = cluster.attempts.pop_back().expect("there is a slot for each run");
            cluster.attempts.push_front(newest);
            let result = cluster.results(1);
            cluster.record(result);
        }
    }
    // The worker disconnects, so all attempts are lost and queued again. The worker then reconnects with only
    // a few slots.
    cluster.attempts.clear();
    let end = SessionEnd::Closed;
    cluster.record(vec![Command::EndSession { component: named(WORKER), session, end }]);
    arrive(&mut cluster, WORKER, "echo", BACKLOG_SLOTS);
    assert_eq!(cluster.attempts.len(), BACKLOG_SLOTS as usize);
    cluster
}

/// A cluster with an idle worker and `count` task queues. Each queue has one task, which needs a label that
/// no worker has.
pub fn queues(count: u64) -> Cluster {
    let mut cluster = Cluster::new();
    arrive(&mut cluster, WORKER, "echo", 64);
    for number in 0..count {
        let mut task = new_task(&mut cluster);
        task.labels = [("host".into(), number.to_string().into())].into();
        cluster.record(vec![Command::CreateTasks { tasks: vec![task] }]);
    }
    cluster
}

/// Registers and connects a component.
pub fn arrive(cluster: &mut Cluster, name: &str, action: &str, slots: u32) -> SessionId {
    let session = cluster.id();
    cluster.record(vec![register(name, action, slots), connect(name, session)]);
    SessionId(session)
}

/// A task for [`WORKER`].
pub fn new_task(cluster: &mut Cluster) -> NewTask {
    task::new_task(TaskId::Single(cluster.id()))
}

/// Writes 256 bytes to one of the keys.
pub fn set(key: u64, value: u64) -> Command {
    Command::SetState {
        key: format!("bench.key.{}", key % KEYS).parse().expect("a legal key"),
        value: Some(Json::from(format!("\"{value:0>254}\""))),
        expect: Expect::Any,
    }
}

/// A command that reapplies the current settings.
pub fn configure() -> Command {
    no_limits()
}
