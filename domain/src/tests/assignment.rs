//! Compares the indexed assignment with a plain scan of all queues and workers. In the tests of this crate, every
//! decision to assign is compared. The seeded histories here add workers and tasks with all kinds of labels.

extern crate std;

use core::cmp::Reverse;

use crate::{
    state::indexes::{Indexes, scheduling::ReadyQueue},
    tests::{random::Rng, rate_limits::running, *},
};

/// The next task and its worker, found without the index of workers.
pub(crate) fn scan(state: &State) -> Option<(TaskId, &Component)> {
    let served = |queue| Some((scan_workers(state, &queue)?, queue));
    let mut queues: Vec<_> = state.indexes.all_queues().filter_map(served).collect();
    queues.retain(|(_, queue)| queue.source.share.is_none_or(|share| state.task_turn(share).is_some()));
    let turns = queues.iter().filter_map(|(_, queue)| {
        Some((state.task_turn(queue.source.share?), queue.head.oldest, queue.source.share?))
    });
    let share = turns.min().map(|(.., share)| share);
    queues.retain(|(_, queue)| queue.source.share.is_none() || queue.source.share == share);
    let (worker, front) = queues.iter().min_by_key(|(_, queue)| queue.oldest(state.config().head_start))?;
    let Some(rotation) = state.indexes.scheduler.rotation_of(front) else {
        return Some((front.head.oldest?.1, *worker));
    };
    let rivals = queues.iter().filter(|(_, queue)| {
        (queue.action, queue.priority, queue.source.share)
            == (front.action, front.priority, front.source.share)
    });
    let turns = rivals.flat_map(|(worker, queue)| {
        let unkeyed = queue.head.unkeyed.map(|position| (rotation.unkeyed, position));
        unkeyed.into_iter().chain(queue.head.keyed).map(move |turn| (turn, *worker))
    });
    turns.min_by_key(|(turn, _)| *turn).map(|((_, (_, task)), worker)| (task, worker))
}

fn scan_workers<'a>(state: &'a State, queue: &ReadyQueue<'_>) -> Option<&'a Component> {
    let ReadyQueue { action, labels, source, .. } = *queue;
    if state.meta.paused_actions.contains(action) || state.indexes.scheduler.is_limited(action) {
        return None;
    }
    let is_plain = state.rules() < Rules::V3;
    let mut workers: Vec<&Component> = state.components.iter().map(|(_, worker)| worker).collect();
    workers.retain(|worker| worker.capabilities.contains(action));
    workers.retain(|worker| if is_plain { worker.has_labels(labels) } else { worker.fits(action, labels) });
    workers.retain(|worker| state.rules() < Rules::V5 || worker.serves(source));
    workers.retain(|worker| worker.session.is_some() && !worker.draining && worker.slots > 0);
    if !is_plain && workers.iter().any(|worker| !worker.is_fallback(labels)) {
        workers.retain(|worker| !worker.is_fallback(labels));
    }
    if workers.iter().any(|worker| worker.live_session().is_some() && !worker.has_refused(source)) {
        workers.retain(|worker| !worker.has_refused(source));
    }
    workers.retain(|worker| state.indexes.free_slots(worker) > 0);
    workers.retain(|worker| !source.is_suspect || !state.attempts_on(&worker.id).any(Task::is_suspect));
    workers
        .into_iter()
        .min_by_key(|worker| (worker.is_pool, Reverse(state.indexes.free_slots(worker)), worker.id.clone()))
}

const ACTIONS: [&str; 3] = ["a", "run", "agent"];
const LABELS: [(&str, &[&str]); 8] = [
    ("os", &["linux", "mac"]),
    ("zone", &["east", "west"]),
    ("orc.disk", &["one", "two", "*"]),
    ("orc.container", &["true"]),
    ("orc.host", &["true", "false"]),
    ("orc.host.agents", &["true", "false"]),
    ("orc.action.run", &["true"]),
    ("orc.provider.x", &["true", "fallback"]),
];

fn random_labels(rng: &mut Rng, percent: u64) -> Labels {
    let mut labels = Labels::new();
    for (name, values) in LABELS {
        if rng.chance(percent) {
            labels.insert(name.into(), rng.pick(values).unwrap().into());
        }
    }
    labels
}

fn connect(cluster: &mut Cluster, name: &str, slots: u32, capabilities: Vec<ActionName>, labels: Labels) {
    let Command::RegisterComponent(info) = registration(name, slots) else { unreachable!("it registers") };
    let (component, session) = (info.id.clone(), SessionId(Uuid::from_u128(cluster.rev.into())));
    cluster.ok(Command::RegisterComponent(Box::new(RegisterComponent { capabilities, labels, ..*info })));
    cluster.ok(Command::ConnectComponent { component, session, node: NodeId(cluster.rev % 5), held: vec![] });
}

fn random_task(rng: &mut Rng, id: u64) -> NewTask {
    let fairness = rng.chance(70).then(|| Fairness { key: rng.below(3).to_string().into(), weight: 1 });
    let limit = RateLimit { key: "api".into(), limit: 1, per: Duration::from_secs(2) };
    let rate_limits = Vec::from_iter(rng.chance(50).then_some(limit));
    let scheduling = Scheduling { rate_limits, fairness, labels: Labels::new() };
    NewTask {
        labels: random_labels(rng, 15),
        priority: rng.pick(&[Priority::Normal, Priority::High]).unwrap(),
        scheduling: rng.chance(30).then(|| scheduling.into()),
        ..new_task(id.into(), rng.pick(&ACTIONS).unwrap(), &[])
    }
}

fn act(cluster: &mut Cluster, rng: &mut Rng) {
    let name = format!("w{}", rng.below(8));
    let component: ComponentId = name.parse().unwrap();
    let action: ActionName = rng.pick(&ACTIONS).unwrap().into();
    let command = match (rng.below(30), rng.pick(&running(cluster))) {
        (0..=3, _) => {
            let actions = (0..3).map(|_| rng.pick(&ACTIONS).unwrap().into()).collect();
            return connect(cluster, &name, rng.below(4) as u32, actions, random_labels(rng, 50));
        }
        (4..=10, Some(task)) => return cluster.complete(task, "null"),
        (11, Some(task)) => return cluster.fail(task, "BROKEN"),
        (12 | 13, _) => return cluster.pass(Duration::from_millis(rng.below(3_000))),
        (14, _) => Command::DrainComponent { component, within: None },
        (15, _) => Command::DeregisterComponent { component },
        (16, _) => Command::EndNodeSessions { node: NodeId(rng.below(5)), except: vec![] },
        (17, _) if rng.chance(30) => Command::PauseAction { action },
        (17 | 18, _) => Command::ResumeAction { action },
        _ => Command::CreateTasks { tasks: vec![random_task(rng, cluster.rev)] },
    };
    // Old rules reject some tasks, and the component may be unknown.
    cluster.propose(command);
}

#[test]
fn the_index_chooses_the_same_tasks_and_workers_as_a_plain_scan() {
    let mut assignments = 0;
    for seed in 0..36 {
        let rules = [Rules::V0, Rules::V3, Rules::LATEST][seed as usize % 3];
        let (mut cluster, mut rng) = (Cluster::under(rules), Rng(seed));
        cluster.configure(|config| {
            config.tasks_running_max = if seed % 2 == 0 { 3 } else { 50 };
            config.head_start = Duration::from_secs(2);
        });
        std::println!("seed {seed}");
        for _ in 0..150 {
            act(&mut cluster, &mut rng);
            assert_eq!(cluster.state.indexes, Indexes::of(&cluster.state));
        }
        assignments += cluster.state.meta.token.0;
    }
    assert!(assignments > 500, "only {assignments} assignments were compared");
}

#[test]
fn neither_queues_of_busy_workers_nor_workers_with_other_labels_are_examined() {
    let mut cluster = Cluster::new();
    let labels =
        |host: u128| Labels::from([("arch".into(), "arm".into()), ("host".into(), host.to_string().into())]);
    for host in 0..20 {
        connect(&mut cluster, &format!("w{host}"), 1, vec!["a".into()], labels(host));
    }
    let tasks = (0..20).map(|id| NewTask { labels: labels(id / 2), ..new_task(id, "a", &[]) }).collect();
    cluster.ok(Command::CreateTasks { tasks });
    let indexes = &cluster.state.indexes;
    assert_eq!((indexes.all_queues().count(), indexes.open_queues(Priority::Normal).count()), (10, 0));
    assert_eq!(indexes.workers.free_for(&"a".into(), &labels(15)).count(), 1);
}
