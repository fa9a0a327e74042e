//! Generates the faults of a simulation. The seed determines the kind, time, target nodes and duration of
//! each fault. A minority of the nodes may stay down until the majority has shown that it can work alone.

use std::{collections::BTreeSet, rc::Rc, time::Duration};

use anyhow::{Result, ensure};
use fastrand::Rng;
use orc_check::guards::Injection;
use orc_runtime::simulation;
use turmoil::Sim;

use crate::{
    harness::{Harness, Phase, Replacement, SLEEP},
    kinds::{ALL, Kind, link, lose},
    nodes::{self, Nodes, host},
    power,
};

/// The time between two faults and the duration of a fault, in milliseconds.
const PAUSE: std::ops::Range<u64> = 200..3000;
const LASTS: std::ops::Range<u64> = 100..6000;
/// `LONG` is the duration of a long fault. The cluster must accept writes again within `RECOVERY_TIMEOUT`,
/// while the fault is still active. A write may still succeed just after the fault begins. `LONG` is twice
/// the timeout, so that such a write cannot hide an outage.
const LONG: Duration = Duration::from_secs(16);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(8);
const LATENCY_MAX: Duration = Duration::from_millis(3);
/// A delay longer than any simulation, used to prevent further faults.
const NEVER: Duration = Duration::from_secs(3600);

/// A membership change in progress.
struct Change {
    since: u64,
    /// The removed node, and the time at which it is switched off.
    leaves: Option<(u64, Duration)>,
}

struct Active {
    kind: Kind,
    nodes: Vec<u64>,
    since: u64,
    until: Duration,
    /// Whether a flapping link is currently cut, and when the link next changes state.
    flap: (bool, Duration),
}

/// The faults of one simulation.
pub struct Faults {
    harness: Rc<Harness>,
    nodes: Rc<Nodes>,
    rng: Rng,
    kinds: Vec<Kind>,
    active: Vec<Active>,
    change: Option<Change>,
    next: Duration,
    ends: Option<Duration>,
    lasts: Duration,
    /// The kinds of faults that have been injected.
    pub happened: BTreeSet<String>,
    /// The number of faults so far.
    pub count: u64,
}

impl Faults {
    /// Chooses the kinds of faults for this seed.
    pub fn new(
        harness: Rc<Harness>,
        nodes: Rc<Nodes>,
        mut rng: Rng,
        lasts: Duration,
        only: &[Kind],
    ) -> Faults {
        let mut kinds = if only.is_empty() { ALL.to_vec() } else { only.to_vec() };
        kinds.retain(|kind| *kind != Kind::Bridge || harness.nodes >= 5);
        rng.shuffle(&mut kinds);
        kinds.truncate(rng.usize(1..=5).max(only.len()));
        // `PowerAtVote` strikes only during an election, so add a fault that forces elections.
        if kinds == [Kind::PowerAtVote] {
            kinds.push(Kind::Kill);
        }
        tracing::info!(?kinds, "faults of this seed");
        Faults {
            harness,
            nodes,
            rng,
            kinds,
            active: Vec::new(),
            change: None,
            next: Duration::ZERO,
            ends: None,
            lasts,
            happened: BTreeSet::new(),
            count: 0,
        }
    }

    /// Starts and ends the faults that are due. Called after each step of the simulation.
    pub fn advance(&mut self, sim: &mut Sim<'_>) -> Result<()> {
        let now = sim.elapsed();
        self.advance_membership_change(sim, now)?;
        if self.harness.slept_at.get().is_some() {
            self.nodes.skew(1, SLEEP.as_millis() as i64);
        }
        match self.harness.phase() {
            Phase::Faults => {
                let ends = *self.ends.get_or_insert(now + self.lasts);
                if now >= ends {
                    return self.end_all(sim);
                }
            }
            Phase::Convergence if !self.harness.down.borrow().is_empty() => return self.start_all(sim),
            Phase::Bootstrap | Phase::Recovery | Phase::Ending | Phase::Convergence | Phase::Over => {
                return Ok(());
            }
        }
        self.flap(sim, now);
        self.cut_voters(sim)?;
        while let Some(place) = self.active.iter().position(|active| active.until <= now) {
            let active = self.active.remove(place);
            self.end(sim, active)?;
        }
        let alone = self.active.iter().any(|active| active.kind.is_exclusive());
        if now >= self.next && self.active.len() < 2 && !alone {
            self.next = now + Duration::from_millis(self.rng.u64(PAUSE));
            self.begin(sim, now)?;
        }
        Ok(())
    }

    fn begin(&mut self, sim: &mut Sim<'_>, now: Duration) -> Result<()> {
        let Some(kind) = self.rng.choice(&self.kinds).copied() else { return Ok(()) };
        let all = self.harness.members();
        let busy = self.busy();
        let any = self.rng.choice(&all).copied().unwrap_or(1);
        let leader = self.harness.leader.get().filter(|leader| all.contains(leader));
        let node = leader.filter(|_| self.rng.bool()).unwrap_or(any);
        let other = all[(all.iter().position(|other| *other == node).unwrap_or(0) + 1) % all.len()];
        let nodes = match kind {
            Kind::PowerAll | Kind::Slow | Kind::Loss => all.clone(),
            Kind::SlowDisk if self.rng.bool() => all.clone(),
            Kind::PowerAtVote | Kind::Members => Vec::new(),
            Kind::Cut | Kind::Flapping | Kind::Bridge => vec![node, other],
            _ => vec![node],
        };
        // The cluster must recover while a long fault is still active, so no other fault may happen at the
        // same time.
        let changing = self.change.is_some();
        let crowded = kind.is_exclusive() && !self.active.is_empty()
            || kind.is_long() && (changing || leader != Some(node));
        let repeated = kind.can_overlap() && self.active.iter().any(|active| active.kind == kind)
            || kind == Kind::Members && changing;
        let held = !kind.can_overlap() && nodes.iter().any(|node| busy.contains(node));
        if crowded || repeated || held {
            return Ok(());
        }
        tracing::info!(?kind, ?nodes, "a fault begins");
        if kind != Kind::PowerAtVote {
            self.happens(kind);
        }
        if kind == Kind::Members {
            self.begin_change(sim, &all, now);
            return Ok(());
        }
        let mut lasts = if kind.is_long() { LONG.as_millis() as u64 } else { self.rng.u64(LASTS) };
        match kind {
            Kind::Kill | Kind::Power | Kind::PowerAll => {
                lasts = lasts.min(3000);
                nodes.iter().for_each(|node| sim.crash(host(*node)));
                if kind != Kind::Kill {
                    for node in &nodes {
                        self.cut_power(*node)?;
                        tracing::info!(node, "the power is gone");
                    }
                }
            }
            Kind::Isolate | Kind::Mute | Kind::Deaf | Kind::Stall | Kind::Unheard | Kind::Bridge => {
                self.others(&nodes).for_each(|other| link(sim, kind, &host(node), &other, true));
            }
            Kind::Cut | Kind::Flapping => link(sim, kind, &host(node), &host(other), true),
            Kind::Clock => self.set_clock(node),
            Kind::Slow => sim.set_max_message_latency(Duration::from_millis(self.rng.u64(10..60))),
            Kind::Loss => {
                let of = self.rng.u32(200..2000);
                lose(sim, &nodes, 1.0 / f64::from(of));
            }
            Kind::SlowDisk => {
                let most = self.rng.u64(5..120);
                nodes.iter().for_each(|node| self.nodes.slow_disk(*node, most));
            }
            // The power must fail at the next vote, so clear the record of earlier votes.
            Kind::PowerAtVote => drop(simulation::votes_given()),
            Kind::Members => {}
        }
        self.harness.written.set((now, Duration::ZERO));
        let until = now + Duration::from_millis(lasts);
        let flap = (true, now + Duration::from_millis(self.rng.u64(100..1500)));
        self.active.push(Active { kind, nodes, since: self.nanos(now), until, flap });
        Ok(())
    }

    /// Skews the wall clock of a node. Sometimes the monotonic clock jumps too.
    fn set_clock(&mut self, node: u64) {
        // Give each node a different offset. If most clocks showed the same wrong time, a restarted cluster
        // would accept that time.
        let off = self.rng.i64(-36..35) * 100_000 + 5_000 * node as i64;
        self.nodes.skew(node, off);
        // The monotonic clock may jump only while most nodes have a correct wall clock. Otherwise, the
        // cluster could not detect the jump.
        let leaps = off > 0 && 2 * self.nodes.wrong_clocks() < self.harness.nodes && self.rng.bool();
        if leaps {
            self.nodes.leap(node, Duration::from_millis(off.unsigned_abs()));
        }
        tracing::info!(node, off, leaps, "a clock jumps");
    }

    fn end(&mut self, sim: &mut Sim<'_>, active: Active) -> Result<()> {
        let Active { kind, nodes, since, .. } = &active;
        let (kind, nodes, since) = (*kind, nodes.clone(), *since);
        tracing::info!(?kind, ?nodes, "a fault ends");
        match kind {
            Kind::Kill | Kind::Power | Kind::PowerAll => {
                // Do not restart nodes that were removed from the cluster and switched off during the fault.
                let members = self.harness.members();
                nodes.iter().filter(|node| members.contains(node)).for_each(|node| sim.bounce(host(*node)));
                if kind == Kind::PowerAll && 2 * self.nodes.wrong_clocks() >= self.harness.nodes {
                    self.harness.time_lost.set(true);
                }
            }
            Kind::Isolate | Kind::Mute | Kind::Deaf | Kind::Stall | Kind::Unheard | Kind::Bridge => {
                self.others(&nodes).for_each(|other| link(sim, kind, &host(nodes[0]), &other, false));
            }
            Kind::Cut | Kind::Flapping => link(sim, kind, &host(nodes[0]), &host(nodes[1]), false),
            // A clock stays wrong until its next jump or until it is corrected.
            Kind::Clock if self.rng.bool() => self.nodes.skew(nodes[0], 0),
            Kind::Clock => {}
            Kind::Slow => sim.set_max_message_latency(LATENCY_MAX),
            Kind::Loss => lose(sim, &nodes, 0.0),
            Kind::SlowDisk => nodes.iter().for_each(|node| self.nodes.slow_disk(*node, 0)),
            Kind::PowerAtVote if !self.happened.contains(&format!("{kind:?}")) => return Ok(()),
            Kind::PowerAtVote | Kind::Members => {}
        }
        if kind.is_long() && sim.elapsed() >= active.until {
            let began = Duration::from_nanos(since);
            let (last, longest) = self.harness.written.get();
            let longest = longest.max(sim.elapsed().saturating_sub(last));
            ensure!(
                longest <= RECOVERY_TIMEOUT,
                "P20: under {kind:?} of node-{} no write was acknowledged for {longest:?}, the last one at {last:?}",
                nodes[0]
            );
            // Under `Unheard`, the old leader receives no packets from its peers. It must notice that it has
            // no quorum and reject calls.
            let refused = self.harness.refused.borrow().get(&format!("node-{}", nodes[0])).copied();
            ensure!(
                kind != Kind::Unheard || refused.is_some_and(|last| last > began + RECOVERY_TIMEOUT),
                "P21: node-{} had no followers and refused no call for {RECOVERY_TIMEOUT:?}: the last refusal was {refused:?}",
                nodes[0]
            );
            if kind == Kind::Unheard {
                self.harness.streams.check_cut_off(nodes[0], began)?;
            }
        }
        let node = nodes.first().filter(|_| nodes.len() == 1).map(|node| format!("node-{node}"));
        let end = Some(self.nanos(sim.elapsed()));
        self.harness.injected(&Injection { at: since, fault: format!("{kind:?}"), node, end })
    }

    fn flap(&mut self, sim: &mut Sim<'_>, now: Duration) {
        for active in self.active.iter_mut().filter(|active| active.kind == Kind::Flapping) {
            if active.flap.1 <= now {
                let cut = !active.flap.0;
                active.flap = (cut, now + Duration::from_millis(self.rng.u64(100..1500)));
                link(sim, Kind::Cut, &host(active.nodes[0]), &host(active.nodes[1]), cut);
            }
        }
    }

    /// Ends all faults, at least for a majority of the nodes.
    fn end_all(&mut self, sim: &mut Sim<'_>) -> Result<()> {
        for active in std::mem::take(&mut self.active) {
            self.end(sim, active)?;
        }
        let mut all = self.harness.members();
        all.iter().for_each(|node| self.nodes.skew(*node, 0));
        let minority = (self.harness.nodes - 1) / 2;
        // Sometimes keep a minority of the nodes down. Never do so during a membership change, which may
        // still need the node that is about to be removed.
        if self.rng.u32(..3) == 0 && self.change.is_none() {
            self.rng.shuffle(&mut all);
            all.truncate(minority);
            all.iter().for_each(|node| sim.crash(host(*node)));
            tracing::info!(nodes = ?all, "stay down");
            *self.harness.down.borrow_mut() = all;
        }
        self.harness.enter(Phase::Recovery);
        self.next = sim.elapsed() + NEVER;
        Ok(())
    }

    fn start_all(&mut self, sim: &mut Sim<'_>) -> Result<()> {
        for node in self.harness.down.take() {
            sim.bounce(host(node));
        }
        Ok(())
    }

    /// Cuts the power of nodes that voted in the last simulation step, before they do anything else.
    fn cut_voters(&mut self, sim: &mut Sim<'_>) -> Result<()> {
        if !self.active.iter().any(|active| active.kind == Kind::PowerAtVote) {
            return Ok(());
        }
        let busy = self.busy();
        for node in simulation::votes_given().into_iter().filter(|node| !busy.contains(node)) {
            sim.crash(host(node));
            self.cut_power(node)?;
            tracing::info!(node, "the power is gone after a vote");
            self.happens(Kind::PowerAtVote);
            sim.bounce(host(node));
        }
        Ok(())
    }

    fn cut_power(&mut self, node: u64) -> Result<()> {
        self.harness.limits.logs.note_power_cut(node);
        Ok(power::cut(&host(node), self.rng.u64(..))?)
    }

    /// Adds a node. The simulated operator then removes a different node.
    fn begin_change(&mut self, sim: &mut Sim<'_>, members: &[u64], now: Duration) {
        let new = self.harness.add_member();
        nodes::add(sim, &self.harness, &self.nodes, new, members);
        let removes_leader = self.rng.bool();
        tracing::info!(new, removes_leader, "a node joins");
        self.harness.replacement.set(Some(Replacement { new, removes_leader }));
        self.change = Some(Change { since: self.nanos(now), leaves: None });
    }

    /// Lets a removed node run for a while, and then switches it off.
    fn advance_membership_change(&mut self, sim: &mut Sim<'_>, now: Duration) -> Result<()> {
        let Some(change) = &mut self.change else { return Ok(()) };
        if let Some(old) = self.harness.removed.take() {
            change.leaves = Some((old, now + Duration::from_millis(self.rng.u64(0..1500))));
        }
        let (since, leaves) = (change.since, change.leaves);
        let Some((old, _)) = leaves.filter(|(_, at)| *at <= now) else { return Ok(()) };
        tracing::info!(old, "a node that was removed is switched off");
        sim.crash(host(old));
        self.nodes.skew(old, 0);
        self.harness.remove_member(old);
        self.change = None;
        let (node, end) = (Some(format!("node-{old}")), Some(self.nanos(now)));
        self.harness.injected(&Injection { at: since, fault: format!("{:?}", Kind::Members), node, end })
    }

    fn happens(&mut self, kind: Kind) {
        self.happened.insert(format!("{kind:?}"));
        self.count += 1;
    }

    /// The nodes that already have a fault.
    fn busy(&self) -> Vec<u64> {
        let holds = |active: &&Active| !active.kind.can_overlap();
        self.active.iter().filter(holds).flat_map(|active| active.nodes.clone()).collect()
    }

    fn others(&self, nodes: &[u64]) -> impl Iterator<Item = String> + use<> {
        let nodes = nodes.to_vec();
        self.harness.members().into_iter().filter(move |other| !nodes.contains(other)).map(host)
    }

    fn nanos(&self, now: Duration) -> u64 {
        u64::try_from(now.as_nanos()).unwrap_or(u64::MAX)
    }
}
