//! Index of the runs that wait to start or to continue, of those at work, and of room in concurrency groups.
//! A top-level run is one without a parent.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::{
    model::{
        ids::{RunId, Text},
        run::{Run, RunStatus},
    },
    planted::{Bug, planted},
    rules::Rules,
    state::indexes::Place,
};

/// Name of the workflow, and name of the group.
type GroupKey = (Text, Text);

/// The index entry of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Candidate {
    run: RunId,
    phase: Phase,
    /// Child runs take no place of their own under `maxConcurrentWorkflows`.
    child: bool,
    group: Option<(GroupKey, u32)>,
}

/// Whether a run needs or has a place under `maxConcurrentWorkflows`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// It has not started, and waits at this position.
    Queued(Place),
    /// It has started, gave up its place, and waits for one again. It still counts in its concurrency group.
    Woken(Place),
    /// It has a place.
    Executing,
    /// It has started and needs no place now.
    Suspended,
}

impl Candidate {
    pub fn run(&self) -> RunId {
        self.run
    }

    pub(crate) fn of(run: &Run, place: Place, rules: Rules) -> Candidate {
        let group = |group: &crate::model::run::Group| {
            ((run.origin.concurrency_name(&run.workflow, rules), group.name.clone()), group.limit)
        };
        Candidate {
            run: run.id,
            phase: match run.status {
                RunStatus::Queued => Phase::Queued(place),
                RunStatus::Woken => Phase::Woken(place),
                RunStatus::Waiting | RunStatus::Paused if rules >= Rules::V1 => Phase::Suspended,
                _ => Phase::Executing,
            },
            child: run.parent.is_some(),
            group: run.group.as_ref().map(group),
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Group {
    /// Started runs, whether they are at work or waiting.
    active: BTreeSet<RunId>,
    /// Waiting runs with their limits; first top-level runs, then children. They are separate because a
    /// top-level run may have to wait for a place whose owner waits for one of these children.
    waiting: [BTreeMap<(Place, RunId), u32>; 2],
}

impl Group {
    /// The first waiting top-level run and the first waiting child, if the group has room.
    fn next(&self) -> [Option<(Place, RunId)>; 2] {
        self.waiting.each_ref().map(|waiting| {
            let (first, limit) = waiting.first_key_value()?;
            (self.active.len() < *limit as usize + usize::from(planted(Bug::LimitOffByOne))).then_some(*first)
        })
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Admission {
    /// Top-level runs: those with a place, those that wait for one, and those that need none now.
    executing: BTreeSet<RunId>,
    queued: u32,
    suspended: u32,
    /// Top-level runs that only `maxConcurrentWorkflows` keeps from starting or continuing.
    open: BTreeSet<(Place, RunId)>,
    /// Children that can start.
    open_children: BTreeSet<(Place, RunId)>,
    groups: BTreeMap<GroupKey, Group>,
}

impl Admission {
    pub(crate) fn enter(&mut self, candidate: Candidate) {
        let Candidate { run, phase, child, group } = candidate;
        if !child {
            match phase {
                Phase::Queued(_) => self.queued += 1,
                Phase::Woken(place) => {
                    self.queued += 1;
                    self.open.insert((place, run));
                }
                Phase::Executing => drop(self.executing.insert(run)),
                Phase::Suspended => self.suspended += 1,
            }
        }
        match (group, phase) {
            (None, Phase::Queued(place)) => drop(self.list(child).insert((place, run))),
            (None, _) => {}
            (Some((key, limit)), phase) => self.change_group(key, |group| match phase {
                Phase::Queued(place) => drop(group.waiting[usize::from(child)].insert((place, run), limit)),
                Phase::Woken(_) | Phase::Executing | Phase::Suspended => drop(group.active.insert(run)),
            }),
        }
    }

    pub(crate) fn leave(&mut self, candidate: &Candidate) {
        let Candidate { run, phase, child, group } = candidate;
        if !child {
            match phase {
                Phase::Queued(_) => self.queued -= 1,
                Phase::Woken(place) => {
                    self.queued -= 1;
                    self.open.remove(&(*place, *run));
                }
                Phase::Executing => drop(self.executing.remove(run)),
                Phase::Suspended => self.suspended -= 1,
            }
        }
        match (group, phase) {
            (None, Phase::Queued(place)) => drop(self.list(*child).remove(&(*place, *run))),
            (None, _) => {}
            (Some((key, _)), phase) => self.change_group(key.clone(), |group| match phase {
                Phase::Queued(place) => drop(group.waiting[usize::from(*child)].remove(&(*place, *run))),
                Phase::Woken(_) | Phase::Executing | Phase::Suspended => drop(group.active.remove(run)),
            }),
        }
    }

    fn list(&mut self, child: bool) -> &mut BTreeSet<(Place, RunId)> {
        if child { &mut self.open_children } else { &mut self.open }
    }

    fn change_group(&mut self, key: GroupKey, change: impl FnOnce(&mut Group)) {
        let group = self.groups.entry(key.clone()).or_default();
        let before = group.next();
        change(group);
        let after = group.next();
        if group.active.is_empty() && group.waiting.iter().all(BTreeMap::is_empty) {
            self.groups.remove(&key);
        }
        for (child, (before, after)) in [false, true].into_iter().zip(before.into_iter().zip(after)) {
            let list = self.list(child);
            if let Some(first) = before {
                list.remove(&first);
            }
            list.extend(after);
        }
    }

    /// The next run to start or to continue; `limit` is `maxConcurrentWorkflows`.
    pub(crate) fn next(&self, limit: u32) -> Option<RunId> {
        let whole = self.open.first().filter(|_| self.executing.len() < limit as usize);
        self.open_children.first().into_iter().chain(whole).min().map(|(_, run)| *run)
    }

    /// Top-level runs that have a place.
    pub(crate) fn executing(&self) -> &BTreeSet<RunId> {
        &self.executing
    }

    /// Number of started top-level runs that need no place now.
    pub(crate) fn suspended(&self) -> u32 {
        self.suspended
    }

    /// Number of top-level runs that wait for a place.
    pub(crate) fn queued(&self) -> u32 {
        self.queued
    }

    /// The started and the waiting runs of a group; the waiting ones are in queue order.
    pub(crate) fn group(&self, workflow: &Text, name: &Text) -> (Vec<RunId>, Vec<RunId>) {
        let Some(group) = self.groups.get(&(workflow.clone(), name.clone())) else {
            return (Vec::new(), Vec::new());
        };
        let mut waiting: Vec<_> = group.waiting.iter().flat_map(BTreeMap::keys).collect();
        waiting.sort();
        (group.active.iter().copied().collect(), waiting.into_iter().map(|(_, run)| *run).collect())
    }
}
