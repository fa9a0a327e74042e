//! Finds changed code that would repeat an effect or lose a signal, because a recorded call has got another key.
//!
//! A *claim* is a recorded call that no other key may replace: a step that has `started`, a `call`, or a wait that has
//! taken a signal or still can. New work is *in doubt* while the execution has not reached
//!
//! - a claim that lies ahead of it, if both have effects. The new work may be that claim under another name;
//! - its twin: a claim with the same name and arguments anywhere else. The claim may have moved.
//!
//! Unchanged code reaches each claim without new work, so its doubts end when the other branches have replayed. The
//! exceptions are the losers of races, which have no claims, and the branches behind a limit, which are set aside.
//!
//! A claim lies ahead until its branch has read an entry whose `begunAfter` is at least the claim's number. Work that
//! begins before a claim gets a lower `begunAfter`, so an added step does not hide a renamed one in a later execution.
//!
//! Example: the journal has `charge#0` (entries 1 and 2) and `go#0` (3, begun after 2). A new `bill#0` with effects
//! before `go#0` is in doubt. Behind `go#0`, it is not, because the code has passed `charge#0` like any removed step.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

use super::engine::Exit;
use super::keys::{forks_above, levels};
use crate::wire::journal::{EntryKind, EntryState, JournalEntry, NewEntry};

/// The lanes of a branch are its explicit keys in brackets, and these two.
const ALL: &str = "*";
const COUNTED: &str = "";
const KEEP_WAIT: &str = "deploy code that keeps the old wait";

/// The claims that an execution has not reached.
#[derive(Default)]
pub(super) struct Unreached {
    /// Whether a claim in another branch casts no doubt, because that branch may still reach it.
    pub(super) trusts_branches: bool,
    /// All claims in the order of the journal. The other fields have indexes into it.
    claims: Vec<Claim>,
    unreached: HashMap<String, usize>,
    /// The unreached claims that are not set aside.
    twins: HashMap<Identity, BTreeSet<usize>>,
    /// By the prefix of a branch.
    below: HashMap<String, Vec<usize>>,
    /// By whether the claims are signals, and by the prefix with the lane.
    lanes: HashMap<(bool, String), Lane>,
    /// The highest `begunAfter` that was read, by the prefix with the lane.
    passed: HashMap<String, u32>,
    doubtful: VecDeque<(String, Identity)>,
    /// The `begunAfter` and the key of the latest wait for each signal that the code has called.
    last_waits: HashMap<String, (u32, String)>,
    /// The races that this run had recorded before the execution.
    won_races: HashSet<String>,
}

/// The calls of a branch in the order of the journal, with the claims in or below them.
type Lane = Vec<(String, Vec<usize>)>;

struct Claim {
    key: String,
    /// Of the `started` or `waiting` entry.
    number: u32,
    identity: Identity,
}

/// What twins have in common. A wait for a signal has only a name.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Identity {
    is_signal: bool,
    text: String,
}

pub(super) struct Doubt {
    pub(super) divergence: Exit,
    /// Whether another branch may still reach the claim.
    pub(super) may_end: bool,
}

impl Unreached {
    /// `claims` has the number and the last entry of each claim, in the order of those numbers.
    pub(super) fn new(claims: &[(u32, &JournalEntry)], won_races: HashSet<String>) -> Self {
        let mut all = Self { won_races, ..Self::default() };
        for (index, &(number, entry)) in claims.iter().enumerate() {
            let identity = Identity::of(&entry.key, &entry.kind, &entry.digest);
            for (prefix, segment) in levels(&entry.key) {
                all.below.entry(prefix.to_owned()).or_default().push(index);
                for lane in [ALL, lane_of(segment)] {
                    // The calls of a branch do not overlap, so the claims below one of them are adjacent.
                    let calls = all.lanes.entry((identity.is_signal, [prefix, lane].concat())).or_default();
                    match calls.last_mut().filter(|(last, _)| last == segment) {
                        Some((_, below)) => below.push(index),
                        None => calls.push((segment.to_owned(), vec![index])),
                    }
                }
            }
            all.unreached.insert(entry.key.clone(), index);
            all.twins.entry(identity.clone()).or_default().insert(index);
            all.claims.push(Claim { key: entry.key.clone(), number, identity });
        }
        all
    }

    /// Notes that the code has made a recorded call.
    pub(super) fn reach(&mut self, entry: &JournalEntry) {
        if self.unreached.is_empty() {
            return;
        }
        if let Some(&index) = self.unreached.get(&entry.key) {
            self.remove(index);
        }
        if entry.kind == EntryKind::Signal {
            self.note_wait(&entry.key, entry.begun_after);
        }
    }

    /// Notes that a call has its result. Further work must depend on a failure, so that counts with its number.
    pub(super) fn read(&mut self, entry: &JournalEntry) {
        if self.unreached.is_empty() || entry.kind == EntryKind::Race {
            return;
        }
        let is_failure = matches!(entry.state, EntryState::Failed | EntryState::Cancelled);
        for (prefix, segment) in levels(&entry.key) {
            let (own, number) =
                if is_failure { (COUNTED, entry.number) } else { (lane_of(segment), entry.begun_after) };
            for lane in [ALL, own] {
                let passed = self.passed.entry([prefix, lane].concat()).or_default();
                *passed = number.max(*passed);
            }
        }
    }

    /// The `begunAfter` of a new call, if a claim lies ahead of it.
    pub(super) fn begun_after(&mut self, key: &str) -> Option<u32> {
        [false, true].into_iter().filter_map(|is_signal| Some(self.ahead(key, is_signal)?.1)).min()
    }

    /// Says whether a branch waits for its turn behind a limit.
    pub(super) fn set_aside(&mut self, prefix: &str, is_aside: bool) {
        for &index in self.below.get(prefix).into_iter().flatten() {
            let Claim { key, identity, .. } = &self.claims[index];
            let twins = self.twins.get_mut(identity).expect("each claim has an identity");
            if is_aside {
                twins.remove(&index);
            } else if self.unreached.contains_key(key) {
                twins.insert(index);
            }
        }
    }

    /// Gives up the claims of a branch that has lost a race.
    pub(super) fn forget(&mut self, prefix: &str) {
        self.below.remove(prefix).into_iter().flatten().for_each(|index| self.remove(index));
    }

    /// Notes a new wait or step with effects, and returns the doubt about it.
    pub(super) fn begin(&mut self, call: &NewEntry, is_stopping: bool) -> Option<Doubt> {
        let key = &call.key;
        if call.kind != EntryKind::Step
            && let Some((race, _)) = forks_above(key).find(|(fork, _)| self.won_races.contains(*fork))
        {
            let reason = format!("was won by a branch without the new wait {key}, which would have no rival");
            let divergence = diverged(race, &reason, "deploy code that keeps the branches and their order");
            return Some(Doubt { divergence, may_end: false });
        }
        match call.kind {
            _ if self.unreached.is_empty() => return None,
            EntryKind::Signal => self.note_wait(key, u32::MAX),
            EntryKind::Step | EntryKind::Call => {}
            _ => return None,
        }
        let identity = Identity::of(key, &call.kind, &call.digest);
        let doubt = self.doubt_about(key, &identity, is_stopping)?;
        self.doubtful.push_back((key.clone(), identity));
        Some(doubt)
    }

    /// The oldest doubt that has not ended.
    pub(super) fn doubt(&mut self, is_stopping: bool) -> Option<Doubt> {
        while let Some((key, identity)) = self.doubtful.pop_front() {
            if let Some(doubt) = self.doubt_about(&key, &identity, is_stopping) {
                self.doubtful.push_front((key, identity));
                return Some(doubt);
            }
        }
        None
    }

    /// Must be called before the function parks, and with `is_final` before it returns or restarts.
    pub(super) fn lost_signal(&self, is_final: bool, has_signal: impl Fn(&str) -> bool) -> Option<Exit> {
        let waits = self.twins.iter().filter(|(identity, _)| identity.is_signal).flat_map(|(_, all)| all);
        BTreeSet::from_iter(waits).into_iter().find_map(|&index| {
            let Claim { key, number, identity } = &self.claims[index];
            match self.last_waits.get(&identity.text) {
                _ if is_final && !has_signal(key) => None,
                Some((begun_after, later)) if begun_after >= number && is_in_other_branch(key, later) => {
                    Some(moved(key, later))
                }
                _ => (is_final && *number > self.passed_in("", ALL))
                    .then(|| diverged(key, "is no longer reached, so its signal would be lost", KEEP_WAIT)),
            }
        })
    }

    /// A function that cleans up may leave signals behind.
    fn doubt_about(&mut self, key: &str, identity: &Identity, is_stopping: bool) -> Option<Doubt> {
        let ahead = match identity.is_signal {
            true if is_stopping => return None,
            true => None,
            false => self.ahead(key, false).map(|(last, passed)| self.earliest(key, passed).unwrap_or(last)),
        };
        let old = &self.claims[ahead.or_else(|| self.twins.get(identity)?.first().copied())?].key;
        let may_end = is_in_other_branch(old, key);
        let divergence = if identity.is_signal {
            moved(old, key)
        } else {
            let reason =
                format!("has had its effects and is not reached, so the new {key} might repeat them");
            diverged(old, &reason, "deploy code that keeps the old key and adds new effects only behind it")
        };
        (!(may_end && self.trusts_branches)).then_some(Doubt { divergence, may_end })
    }

    /// A claim that cannot run beside this call, with the number that its branch has passed.
    fn ahead(&mut self, key: &str, is_signal: bool) -> Option<(usize, u32)> {
        if self.unreached.is_empty() {
            return None;
        }
        for (prefix, segment) in Vec::from_iter(levels(key)).into_iter().rev() {
            let open_fork = (prefix.len() + segment.len() < key.len()).then_some(segment);
            let lanes = match lane_of(segment) {
                COUNTED => vec![(ALL, ALL)],
                own => vec![(COUNTED, ALL), (own, own)],
            };
            for (lane, passed_lane) in lanes {
                let passed = self.passed_in(prefix, COUNTED).max(self.passed_in(prefix, passed_lane));
                let last = self.last_claim(&(is_signal, [prefix, lane].concat()), open_fork);
                if let Some(index) = last.filter(|index| self.claims[*index].number > passed) {
                    return Some((index, passed));
                }
            }
        }
        None
    }

    /// Discards the reached claims that it meets, so all searches together take linear time.
    fn last_claim(&mut self, lane: &(bool, String), open_fork: Option<&str>) -> Option<usize> {
        let calls = self.lanes.get_mut(lane)?;
        for place in (0..calls.len()).rev() {
            let (segment, claims) = &mut calls[place];
            while claims.pop_if(|index| !self.unreached.contains_key(&self.claims[*index].key)).is_some() {}
            match claims.last() {
                None => _ = calls.remove(place),
                Some(&index) if open_fork != Some(segment.as_str()) => return Some(index),
                Some(_) => {}
            }
        }
        None
    }

    /// The index yields the last claim that lies ahead, but a renamed step is the first.
    fn earliest(&self, key: &str, passed: u32) -> Option<usize> {
        self.claims.iter().position(|claim| {
            claim.number > passed
                && !(claim.identity.is_signal || key.ends_with(']') || is_in_other_branch(&claim.key, key))
                && self.unreached.contains_key(&claim.key)
        })
    }

    fn passed_in(&self, prefix: &str, lane: &str) -> u32 {
        self.passed.get(&[prefix, lane].concat()).copied().unwrap_or(0)
    }

    fn note_wait(&mut self, key: &str, begun_after: u32) {
        let last = self.last_waits.entry(name_of(key).to_owned()).or_default();
        if begun_after >= last.0 {
            *last = (begun_after, key.to_owned());
        }
    }

    fn remove(&mut self, index: usize) {
        let Claim { key, identity, .. } = &self.claims[index];
        self.unreached.remove(key);
        self.twins.get_mut(identity).expect("each claim has an identity").remove(&index);
    }
}

impl Identity {
    fn of(key: &str, kind: &EntryKind, digest: &str) -> Self {
        let (is_signal, mut text) = (*kind == EntryKind::Signal, name_of(key).to_owned());
        if !is_signal {
            text.extend(["/", digest].into_iter().chain(levels(key).map(|(_, segment)| lane_of(segment))));
        }
        Self { is_signal, text }
    }
}

fn name_of(key: &str) -> &str {
    let segment = key.rsplit_once('/').map_or(key, |(_, segment)| segment);
    segment.split_once(['#', '[']).map_or(segment, |(name, _)| name)
}

fn lane_of(segment: &str) -> &str {
    segment.find('[').map_or(COUNTED, |start| &segment[start..])
}

/// Whether two keys are in different branches of one fork.
fn is_in_other_branch(old: &str, new: &str) -> bool {
    old.split('/').zip(new.split('/')).position(|(one, other)| one != other).is_some_and(|at| at % 2 == 1)
}

fn moved(old: &str, new: &str) -> Exit {
    diverged(old, &format!("is no longer reached, so the new wait {new} would miss its signal"), KEEP_WAIT)
}

fn diverged(key: &str, reason: &str, remedy: &str) -> Exit {
    Exit::Diverged { key: key.to_owned(), message: format!("{key} {reason}: {remedy}, and resume the run") }
}
