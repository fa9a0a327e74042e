//! Breaks of 1 to 120 s between workers and nodes, and outages of the cluster. One follows another.

use std::{rc::Rc, time::Duration};

use fastrand::Rng;
use turmoil::Sim;

use super::{Target, worker::Worker};
use crate::{
    harness::{Harness, Phase},
    kinds::{Kind, link},
    nodes::host,
};

const WORKERS: [&str; 3] = ["ann", "bob", "cid"];
const PAUSE_MS: std::ops::Range<u64> = 1_000..20_000;

#[derive(Debug, Clone, Copy)]
enum Break {
    /// The links of a worker to all nodes fail in this way.
    Worker(usize, Kind),
    /// The worker's connection is closed, and it gets no new one.
    Reset(usize),
    /// A node and a worker reach only each other.
    Zone(usize, u64),
    /// The processes of this many nodes are killed.
    Outage(u64),
}

pub struct Breaks {
    harness: Rc<Harness>,
    workers: [Rc<Worker>; 3],
    rng: Rng,
    active: Option<Break>,
    next: Duration,
    left: u32,
    pub count: u64,
}

impl Breaks {
    /// The number of breaks in a seed.
    const COUNT: u32 = 12;

    /// Also starts the workers.
    pub fn new(sim: &mut Sim<'_>, harness: &Rc<Harness>, target: &Rc<Target>, mut rng: Rng) -> Breaks {
        let workers = WORKERS.map(|name| Worker::new(name, harness, target));
        for worker in workers.clone() {
            let rng = rng.fork();
            sim.host(worker.name, move || worker.clone().run(rng.clone()));
        }
        let next = Duration::from_secs(20);
        Breaks { harness: harness.clone(), workers, rng, active: None, next, left: Self::COUNT, count: 0 }
    }

    /// Called after each step of the simulation.
    pub fn advance(&mut self, sim: &mut Sim<'_>) {
        if self.harness.phase() != Phase::Faults || sim.elapsed() < self.next {
            return;
        }
        let lasts = if let Some(fault) = self.active.take() {
            self.set(sim, fault, false);
            self.rng.u64(PAUSE_MS)
        } else if self.left == 0 {
            return self.harness.enter(Phase::Recovery);
        } else {
            let fault = self.choose();
            self.set(sim, fault, true);
            (self.active, self.left, self.count) = (Some(fault), self.left - 1, self.count + 1);
            let longest = if self.rng.bool() { 15_000 } else { 120_000 };
            self.rng.u64(1_000..=longest)
        };
        self.next = sim.elapsed() + Duration::from_millis(lasts);
    }

    fn choose(&mut self) -> Break {
        let worker = self.rng.usize(..WORKERS.len());
        match self.rng.u8(..8) {
            0 => Break::Worker(worker, Kind::Isolate),
            1 => Break::Worker(worker, Kind::Mute),
            2 => Break::Worker(worker, Kind::Deaf),
            3 => Break::Worker(worker, Kind::Stall),
            4 => Break::Reset(worker),
            5 => Break::Zone(worker, self.harness.leader.get().unwrap_or(1)),
            6 => Break::Outage(2),
            _ => Break::Outage(3),
        }
    }

    fn set(&self, sim: &mut Sim<'_>, fault: Break, is_on: bool) {
        tracing::info!(?fault, is_on, "a break changes");
        let nodes = self.harness.members();
        match fault {
            Break::Worker(worker, kind) => {
                nodes.iter().for_each(|node| link(sim, kind, WORKERS[worker], &host(*node), is_on));
            }
            Break::Reset(worker) => self.workers[worker].is_refused.set(is_on),
            Break::Zone(worker, node) => {
                let inside = [WORKERS[worker].to_owned(), host(node)];
                let all = WORKERS.map(str::to_owned).into_iter().chain(nodes.into_iter().map(host));
                for other in all.filter(|other| !inside.contains(other)) {
                    inside.iter().for_each(|one| link(sim, Kind::Isolate, one, &other, is_on));
                }
            }
            Break::Outage(count) if is_on => (1..=count).for_each(|node| sim.crash(host(node))),
            Break::Outage(count) => (1..=count).for_each(|node| sim.bounce(host(node))),
        }
    }
}
