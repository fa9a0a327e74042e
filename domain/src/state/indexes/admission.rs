//! Tracks which runs are queued or executing, and which concurrency groups have room. A top-level run is a
//! run without a parent. It needs one of the `maxConcurrentWorkflows` run slots to execute.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::{
    model::{
        group::GroupKey,
        ids::RunId,
        run::{Run, RunStatus},
        share::Share,
    },
    rules::{RuleChange, Rules},
    state::indexes::lanes::{set_entry, set_member},
};

/// The position by time and priority, and then by arrival in the group.
type Place = (super::Place, u64);

/// The index entry of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Candidate {
    run: RunId,
    phase: Phase,
    /// Child runs do not count towards `maxConcurrentWorkflows`.
    child: bool,
    group: Option<(GroupKey, u32)>,
    /// Only set for a top-level run.
    share: Option<Share>,
    is_trusted: bool,
}

/// Whether a run holds or needs a run slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The run has not started and is queued at this position.
    Queued(Place),
    /// The run released its slot and is queued for a new one. The run still counts towards its concurrency
    /// group.
    Woken(Place),
    /// The run holds a slot.
    Executing,
    /// The run is waiting or paused and needs no slot.
    Suspended,
}

impl Candidate {
    pub fn run(&self) -> RunId {
        self.run
    }

    pub(crate) fn of(run: &Run, place: super::Place, rules: Rules) -> Candidate {
        if run.held_step().is_some() {
            // The run joins its group once it is approved.
            return Candidate {
                run: run.id,
                phase: Phase::Suspended,
                child: run.parent.is_some(),
                group: None,
                share: None,
                is_trusted: false,
            };
        }
        let place = match &run.membership {
            // A rollback goes before the next deployment.
            Some(membership) => (
                if run.is_compensation() || run.is_forced_deployment() { 0 } else { place },
                membership.arrival,
            ),
            None => (place, 0),
        };
        Candidate {
            run: run.id,
            phase: match run.status {
                RunStatus::Queued if run.awaits_lineage => Phase::Suspended,
                RunStatus::Queued => Phase::Queued(place),
                RunStatus::Woken => Phase::Woken(place),
                RunStatus::Waiting | RunStatus::Paused if rules >= Rules::V1 => Phase::Suspended,
                _ if run.has_released_slot => Phase::Suspended,
                _ => Phase::Executing,
            },
            child: run.parent.is_some(),
            group: run.group_key(rules).zip(run.group.as_ref().map(|group| group.limit)),
            share: run
                .origin
                .share()
                .filter(|_| run.parent.is_none() && rules.has(RuleChange::RepositoriesHaveShares)),
            is_trusted: run.origin.has_trusted_commit(),
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Group {
    /// The runs that have started, including suspended runs.
    active: BTreeSet<RunId>,
    /// The queued runs, each with its concurrency limit. Top-level runs are at index 0, and child runs at
    /// index 1. A shared queue could deadlock. Suppose that run A is first in the queue and needs the slot
    /// held by run B. If B's child is queued behind A, neither A nor B can continue.
    waiting: [BTreeMap<(Place, RunId), u32>; 2],
}

impl Group {
    /// The first waiting top-level run and the first waiting child, if the group has room.
    fn next(&self) -> [Option<(Place, RunId)>; 2] {
        self.waiting.each_ref().map(|waiting| {
            let (first, limit) = waiting.first_key_value()?;
            (self.active.len() < *limit as usize).then_some(*first)
        })
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Admission {
    /// The top-level runs that hold a run slot. `queued` and `suspended` count the other top-level runs.
    executing: BTreeSet<RunId>,
    queued: u32,
    suspended: u32,
    /// The top-level runs without a share that can start or continue as soon as a run slot is free.
    open: BTreeSet<(Place, RunId)>,
    open_by_share: BTreeMap<Share, BTreeSet<(Place, RunId)>>,
    /// The runs of trusted commits among these.
    open_trusted: BTreeMap<Share, BTreeSet<(Place, RunId)>>,
    executing_by_share: BTreeMap<Share, BTreeSet<RunId>>,
    /// The share of each run, and whether its commit is trusted.
    shares: BTreeMap<RunId, (Share, bool)>,
    /// Children that can start.
    open_children: BTreeSet<(Place, RunId)>,
    groups: BTreeMap<GroupKey, Group>,
}

impl Admission {
    pub(crate) fn enter(&mut self, candidate: Candidate) {
        let Candidate { run, phase, child, group, share, is_trusted } = candidate;
        if let Some(share) = share {
            set_entry(&mut self.executing_by_share, &share, &run, phase == Phase::Executing);
            self.shares.insert(run, (share, is_trusted));
        }
        if !child {
            match phase {
                Phase::Queued(_) => self.queued += 1,
                Phase::Woken(place) => {
                    self.queued += 1;
                    self.set_open(false, (place, run), true);
                }
                Phase::Executing => drop(self.executing.insert(run)),
                Phase::Suspended => self.suspended += 1,
            }
        }
        match (group, phase) {
            (None, Phase::Queued(place)) => self.set_open(child, (place, run), true),
            (None, _) => {}
            (Some((key, limit)), phase) => self.change_group(key, |group| match phase {
                Phase::Queued(place) => drop(group.waiting[usize::from(child)].insert((place, run), limit)),
                Phase::Woken(_) | Phase::Executing | Phase::Suspended => drop(group.active.insert(run)),
            }),
        }
    }

    pub(crate) fn leave(&mut self, candidate: &Candidate) {
        let Candidate { run, phase, child, group, share, .. } = candidate;
        if !child {
            match phase {
                Phase::Queued(_) => self.queued -= 1,
                Phase::Woken(place) => {
                    self.queued -= 1;
                    self.set_open(false, (*place, *run), false);
                }
                Phase::Executing => drop(self.executing.remove(run)),
                Phase::Suspended => self.suspended -= 1,
            }
        }
        match (group, phase) {
            (None, Phase::Queued(place)) => self.set_open(*child, (*place, *run), false),
            (None, _) => {}
            (Some((key, _)), phase) => self.change_group(key.clone(), |group| match phase {
                Phase::Queued(place) => drop(group.waiting[usize::from(*child)].remove(&(*place, *run))),
                Phase::Woken(_) | Phase::Executing | Phase::Suspended => drop(group.active.remove(run)),
            }),
        }
        if let Some(share) = share {
            set_entry(&mut self.executing_by_share, share, run, false);
            self.shares.remove(run);
        }
    }

    fn set_open(&mut self, child: bool, entry: (Place, RunId), is_in: bool) {
        match self.shares.get(&entry.1) {
            Some((share, is_trusted)) => {
                set_entry(&mut self.open_by_share, share, &entry, is_in);
                set_entry(&mut self.open_trusted, share, &entry, is_in && *is_trusted);
            }
            None if child => set_member(&mut self.open_children, Some(entry), is_in),
            None => set_member(&mut self.open, Some(entry), is_in),
        }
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
            if let Some(first) = before {
                self.set_open(child, first, false);
            }
            if let Some(first) = after {
                self.set_open(child, first, true);
            }
        }
    }

    /// The next run to start or to continue; `limit` is `maxConcurrentWorkflows`. Only the share with the
    /// lowest `turn` competes with the other runs. A share without a turn is at its limit.
    pub(crate) fn next<T: Ord>(
        &self,
        limit: u32,
        turn: impl Fn(&Share) -> Option<T>,
        needs_trust: impl Fn(&Share) -> bool,
    ) -> Option<RunId> {
        if self.executing.len() >= limit as usize {
            return self.open_children.first().map(|(_, run)| *run);
        }
        let shares = self.open_by_share.iter().filter_map(|(share, open)| {
            let open = if needs_trust(share) { self.open_trusted.get(share)? } else { open };
            Some((turn(share)?, open.first()?))
        });
        let firsts = [self.open_children.first(), self.open.first(), shares.min().map(|(_, first)| first)];
        firsts.into_iter().flatten().min().map(|(_, run)| *run)
    }

    /// The shares with a run that needs only a slot.
    pub(crate) fn waiting_shares(&self) -> impl Iterator<Item = &Share> {
        self.open_by_share.keys()
    }

    pub(crate) fn executing_by_share(&self) -> &BTreeMap<Share, BTreeSet<RunId>> {
        &self.executing_by_share
    }

    /// The top-level runs that hold a run slot.
    pub(crate) fn executing(&self) -> &BTreeSet<RunId> {
        &self.executing
    }

    /// The number of top-level runs that have started, or need only a slot to start.
    pub(crate) fn demand(&self) -> usize {
        let shared: usize = self.open_by_share.values().map(BTreeSet::len).sum();
        self.executing.len() + self.suspended as usize + self.open.len() + shared
    }

    /// The number of top-level runs that are suspended or paused.
    pub(crate) fn suspended(&self) -> u32 {
        self.suspended
    }

    /// The number of top-level runs that are queued to start or continue.
    pub(crate) fn queued(&self) -> u32 {
        self.queued
    }

    pub(crate) fn holders(&self, key: &GroupKey) -> Vec<RunId> {
        self.groups.get(key).map_or_else(Vec::new, |group| group.active.iter().copied().collect())
    }

    /// Returns the started runs of a group, and its queued runs in queue order.
    pub(crate) fn group(&self, key: &GroupKey) -> (Vec<RunId>, Vec<RunId>) {
        let Some(group) = self.groups.get(key) else {
            return (Vec::new(), Vec::new());
        };
        let mut waiting: Vec<_> = group.waiting.iter().flat_map(BTreeMap::keys).collect();
        waiting.sort();
        (group.active.iter().copied().collect(), waiting.into_iter().map(|(_, run)| *run).collect())
    }
}
