//! Finds changed code that would repeat an effect or lose a signal, because a recorded call has got another key.
//!
//! A *claim* is a recorded call that no other key may replace: a step that has `started`, a `call`, or a wait that has
//! taken a signal or still can. New work is *in doubt* while the execution has not reached
//!
//! - a claim that its branch has not passed, if both have effects. The new work may be that claim under another name or
//!   in another place. A claim with an explicit key counts only for counted calls and for its own key;
//! - its twin: a claim with the same name and arguments anywhere else. The claim may have moved, or got another key.
//!
//! Unchanged code reaches each claim without new work, so its doubts end when the other branches have replayed, or when
//! a scouting execution has reached those behind the limit of a `map`. The effects of a race's losers are only twins, and
//! only for its winner.
//!
//! A claim is passed when the code has reached an entry whose `begunAfter` is at least the claim's number, and which is
//! not in another branch of a fork around the claim. Work that begins before a claim gets a lower `begunAfter`, so an
//! added step does not hide a renamed one in a later execution.
//!
//! Example: the journal has `charge#0` (entries 1 and 2) and `go#0` (3, begun after 2). A new `bill#0` with effects
//! before `go#0` is in doubt. Behind `go#0`, it is not, because the code has passed `charge#0` like any removed step.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

use super::engine::Exit;
use super::keys::{forks_above, levels};
use super::retry::LatestCalls;
use crate::wire::journal::{EntryKind, EntryState, JournalEntry, NewEntry};

/// The lanes of a branch are its explicit keys in brackets, and these two.
const ALL: &str = "*";
const COUNTED: &str = "";
const KEEP_WAIT: &str = "deploy code that keeps the old wait";
const KEEP_ORDER: &str = "deploy code that keeps the branches and their order";

/// The claims that an execution has not reached.
#[derive(Default)]
pub(super) struct Unreached {
    /// The prefixes of the branches with claims that have begun and not ended.
    pub(super) live: HashSet<String>,
    /// Whether a claim in another live branch casts no doubt, because that branch may wait for a lock.
    pub(super) trusts_branches: bool,
    /// Whether the branches behind the limits have replayed.
    pub(super) has_scouted: bool,
    /// All claims in the order of the journal. The other fields have indexes into it.
    claims: Vec<Claim>,
    unreached: HashMap<String, usize>,
    twins: HashMap<Identity, VecDeque<usize>>,
    /// The claims with effects that other branches may have to wait for, by their explicit keys.
    effects: HashMap<String, VecDeque<usize>>,
    /// The keys of the effects of losers, by their race and identity.
    lost_effects: HashMap<(String, Identity), String>,
    /// By the prefix of a branch.
    below: HashMap<String, Vec<usize>>,
    /// By whether the claims are signals, and by the prefix with the lane.
    lanes: HashMap<(bool, String), Lane>,
    passed: Passed,
    /// The number of the last failure that was read, by the prefix.
    failed: HashMap<String, u32>,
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

/// By the prefix with the lane, the two calls in or below which the highest `begunAfter` was reached.
#[derive(Default)]
struct Passed(HashMap<String, LatestCalls>);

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
            all.twins.entry(identity.clone()).or_default().push_back(index);
            if !identity.is_signal {
                all.effects.entry(explicit_keys_of(&entry.key)).or_default().push_back(index);
            }
            all.claims.push(Claim { key: entry.key.clone(), number, identity });
        }
        all
    }

    /// Notes a step with effects or a call below a loser of a recorded race.
    pub(super) fn add_lost_effect(&mut self, race: &str, entry: &JournalEntry) {
        let identity = Identity::of(&entry.key, &entry.kind, &entry.digest);
        self.lost_effects.insert((race.to_owned(), identity), entry.key.clone());
    }

    /// Keeps for the next execution what a scouting one has reached.
    pub(super) fn begin_again(&mut self) {
        (self.trusts_branches, self.has_scouted) = (false, true);
        (self.live, self.doubtful) = Default::default();
    }

    /// Notes that the code has made a recorded call.
    pub(super) fn reach(&mut self, entry: &JournalEntry) {
        if self.unreached.is_empty() {
            return;
        }
        self.unreached.remove(&entry.key);
        self.pass(entry, entry.begun_after);
        if entry.kind == EntryKind::Signal {
            self.note_wait(&entry.key, entry.begun_after);
        }
    }

    /// Notes that a call has its result. Further work must depend on a failure, so that counts with its number.
    pub(super) fn read(&mut self, entry: &JournalEntry) {
        if self.unreached.is_empty() {
            return;
        }
        let is_failure = matches!(entry.state, EntryState::Failed | EntryState::Cancelled);
        self.pass(entry, if is_failure { entry.number } else { entry.begun_after });
        for (prefix, _) in levels(&entry.key).filter(|_| is_failure) {
            let failed = self.failed.entry(prefix.to_owned()).or_default();
            *failed = entry.number.max(*failed);
        }
    }

    /// The `begunAfter` of a new call, if a claim lies ahead of it.
    pub(super) fn begun_after(&mut self, key: &str) -> Option<u32> {
        [false, true].into_iter().filter_map(|is_signal| Some(self.ahead(key, is_signal)?.1)).min()
    }

    /// Whether the journal has claims in or below a branch.
    pub(super) fn has_claims(&self, prefix: &str) -> bool {
        self.below.contains_key(prefix)
    }

    pub(super) fn set_live(&mut self, prefix: &str, is_live: bool) {
        if is_live && self.has_claims(prefix) {
            self.live.insert(prefix.to_owned());
        } else {
            self.live.remove(prefix);
        }
    }

    /// Gives up the claims of a branch that has lost a race, or may wait for a lock.
    pub(super) fn forget(&mut self, prefix: &str) {
        for index in self.below.remove(prefix).into_iter().flatten() {
            self.unreached.remove(&self.claims[index].key);
        }
    }

    /// Notes a new wait or step with effects, and returns the doubt about it.
    pub(super) fn begin(&mut self, call: &NewEntry, is_stopping: bool) -> Option<Doubt> {
        let key = &call.key;
        if let Some(divergence) = self.divergence_in_winner(call) {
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

    fn divergence_in_winner(&self, call: &NewEntry) -> Option<Exit> {
        let (key, has_effects) = (&call.key, matches!(call.kind, EntryKind::Step | EntryKind::Call));
        forks_above(key).find_map(|(fork, _)| {
            let twin = || (fork.to_owned(), Identity::of(key, &call.kind, &call.digest));
            if has_effects
                && !self.lost_effects.is_empty()
                && let Some(old) = self.lost_effects.get(&twin())
            {
                let reason = format!("has had its effects in a loser, so the new {key} might repeat them");
                return Some(diverged(old, &reason, KEEP_ORDER));
            }
            (call.kind != EntryKind::Step && self.won_races.contains(fork)).then(|| {
                let reason =
                    format!("was won by a branch without the new wait {key}, which would have no rival");
                diverged(fork, &reason, KEEP_ORDER)
            })
        })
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
        let waits = self.unreached.values().filter(|index| self.claims[**index].identity.is_signal);
        BTreeSet::from_iter(waits).into_iter().find_map(|&index| {
            let claim @ Claim { key, number, identity } = &self.claims[index];
            match self.last_waits.get(&identity.text) {
                _ if is_final && !has_signal(key) => None,
                Some((begun_after, later)) if begun_after >= number && is_in_other_branch(key, later) => {
                    Some(moved(key, later))
                }
                _ => (is_final && !self.passed.includes(claim, "", false))
                    .then(|| diverged(key, "is no longer reached, so its signal would be lost", KEEP_WAIT)),
            }
        })
    }

    /// A function that cleans up may leave signals behind.
    fn doubt_about(&mut self, key: &str, identity: &Identity, is_stopping: bool) -> Option<Doubt> {
        let ahead = match identity.is_signal {
            true if is_stopping => return None,
            true => None,
            false => self.ahead(key, false).map(|(last, _)| self.earliest(key).unwrap_or(last)),
        };
        let index = ahead.or_else(|| self.elsewhere(key, identity))?;
        let old = &self.claims[index].key;
        let may_end = is_in_other_branch(old, key);
        let divergence = if identity.is_signal {
            moved(old, key)
        } else {
            let reason =
                format!("has had its effects and is not reached, so the new {key} might repeat them");
            diverged(old, &reason, "deploy code that keeps the old key and adds new effects only behind it")
        };
        Some(Doubt { divergence, may_end })
    }

    /// A twin, or a claim that another branch has not passed. Discards the others that it meets.
    fn elsewhere(&mut self, key: &str, identity: &Identity) -> Option<usize> {
        let [counted, own] = [String::new(), explicit_keys_of(key)].map(Some);
        for explicit_keys in [None, counted, own].into_iter().take(if identity.is_signal { 1 } else { 3 }) {
            let indexes = match &explicit_keys {
                None => self.twins.get_mut(identity),
                Some(keys) => self.effects.get_mut(keys),
            };
            let Some(indexes) = indexes else { continue };
            while let Some(&index) = indexes.front() {
                let claim = &self.claims[index];
                let branch = branch_apart(&claim.key, key);
                let is_trusted =
                    self.trusts_branches && branch.is_some_and(|branch| self.live.contains(branch));
                let counts = explicit_keys.is_none()
                    || branch.is_some_and(|branch| !self.passed.includes(claim, branch, true));
                if self.unreached.contains_key(&claim.key) && !is_trusted && counts {
                    return Some(index);
                }
                indexes.pop_front();
            }
        }
        None
    }

    /// A claim that cannot run beside this call, with the number that its branch has passed.
    fn ahead(&mut self, key: &str, is_signal: bool) -> Option<(usize, u32)> {
        if self.unreached.is_empty() {
            return None;
        }
        for (prefix, segment) in Vec::from_iter(levels(key)).into_iter().rev() {
            let open_fork = (prefix.len() + segment.len() < key.len()).then_some(segment);
            let lanes = match lane_of(segment) {
                COUNTED => vec![ALL],
                own => vec![COUNTED, own],
            };
            if let Some((index, passed)) =
                lanes.into_iter().find_map(|lane| self.last_claim(prefix, lane, is_signal, open_fork))
            {
                return Some((index, passed.max(self.failed.get(prefix).copied().unwrap_or(0))));
            }
        }
        None
    }

    /// Discards the reached and passed claims that it meets, so all searches together take linear time.
    fn last_claim(
        &mut self,
        prefix: &str,
        lane: &str,
        is_signal: bool,
        open_fork: Option<&str>,
    ) -> Option<(usize, u32)> {
        let calls = self.lanes.get_mut(&(is_signal, [prefix, lane].concat()))?;
        let is_own_key = lane.ends_with(']');
        let counts = |claim: &Claim| {
            self.unreached.contains_key(&claim.key) && !self.passed.includes(claim, prefix, is_own_key)
        };
        for place in (0..calls.len()).rev() {
            let (segment, claims) = &mut calls[place];
            while claims.pop_if(|index| !counts(&self.claims[*index])).is_some() {}
            match claims.last() {
                None => _ = calls.remove(place),
                Some(&index) if open_fork != Some(segment.as_str()) => {
                    return Some((index, self.passed.beside(prefix, segment, is_own_key)));
                }
                Some(_) => {}
            }
        }
        None
    }

    /// The index yields the last claim that lies ahead, but a renamed step is the first.
    fn earliest(&self, key: &str) -> Option<usize> {
        self.claims.iter().position(|claim| {
            self.unreached.contains_key(&claim.key)
                && !(claim.identity.is_signal || key.ends_with(']') || is_in_other_branch(&claim.key, key))
                && !self.passed.includes(claim, "", false)
        })
    }

    fn note_wait(&mut self, key: &str, begun_after: u32) {
        let last = self.last_waits.entry(name_of(key).to_owned()).or_default();
        if begun_after >= last.0 {
            *last = (begun_after, key.to_owned());
        }
    }

    fn pass(&mut self, entry: &JournalEntry, number: u32) {
        for (prefix, segment) in levels(&entry.key).filter(|_| entry.kind != EntryKind::Race) {
            for lane in [ALL, lane_of(segment)] {
                self.passed.0.entry([prefix, lane].concat()).or_default().add(segment, number);
            }
        }
    }
}

impl Passed {
    /// Whether the entries in or below `branch` have passed a claim.
    fn includes(&self, claim: &Claim, branch: &str, is_own_key: bool) -> bool {
        levels(&claim.key).any(|(prefix, segment)| {
            prefix.len() >= branch.len() && self.beside(prefix, segment, is_own_key) >= claim.number
        })
    }

    /// The highest `begunAfter` of a branch's other calls. With `is_own_key`, other explicit keys do not count.
    fn beside(&self, prefix: &str, segment: &str, is_own_key: bool) -> u32 {
        let of = |lane: &str| self.0.get(&[prefix, lane].concat()).map_or(0, |calls| calls.beside(segment));
        match lane_of(segment) {
            own if is_own_key && own != COUNTED => of(COUNTED).max(of(own)),
            _ => of(ALL),
        }
    }
}

impl Identity {
    fn of(key: &str, kind: &EntryKind, digest: &str) -> Self {
        let is_signal = *kind == EntryKind::Signal;
        Self {
            is_signal,
            text: if is_signal { name_of(key).to_owned() } else { [name_of(key), "/", digest].concat() },
        }
    }
}

fn name_of(key: &str) -> &str {
    let segment = key.rsplit_once('/').map_or(key, |(_, segment)| segment);
    segment.split_once(['#', '[']).map_or(segment, |(name, _)| name)
}

fn explicit_keys_of(key: &str) -> String {
    levels(key).map(|(_, segment)| lane_of(segment)).collect()
}

fn lane_of(segment: &str) -> &str {
    segment.find('[').map_or(COUNTED, |start| &segment[start..])
}

fn is_in_other_branch(old: &str, new: &str) -> bool {
    branch_apart(old, new).is_some()
}

/// The prefix of the branch with `old`, if the keys are in different branches of one fork.
fn branch_apart<'a>(old: &'a str, new: &str) -> Option<&'a str> {
    let at =
        old.split('/').zip(new.split('/')).position(|(one, other)| one != other).filter(|at| at % 2 == 1)?;
    old.match_indices('/').nth(at).map(|(end, _)| &old[..=end])
}

fn moved(old: &str, new: &str) -> Exit {
    diverged(old, &format!("is no longer reached, so the new wait {new} would miss its signal"), KEEP_WAIT)
}

fn diverged(key: &str, reason: &str, remedy: &str) -> Exit {
    Exit::Diverged { key: key.to_owned(), message: format!("{key} {reason}: {remedy}, and resume the run") }
}
