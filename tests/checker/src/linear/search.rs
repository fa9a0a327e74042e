//! A backtracking search for a valid order of operations, with limits on time and memory. A linked list holds
//! the remaining call and return events, and a stack holds the operations placed so far. A cache prevents the
//! search from visiting the same state twice.

use std::{
    collections::{HashMap, HashSet},
    time::{Duration, Instant},
};

use super::register::{Action, Register};

/// The number of steps between two checks of the time limit.
const STEPS_PER_TIME_CHECK: u64 = 4096;
/// The size of a cache entry in bytes, excluding its bit set.
const ENTRY_BYTES: usize = 64;

/// An operation with the time span in which it can take effect.
#[derive(Clone, Copy, Debug)]
pub struct Interval {
    pub action: Action,
    pub called_at: u64,
    /// The latest time at which the operation can have taken effect, or `None` if its outcome is unknown.
    pub returned_at: Option<u64>,
    /// The search tries operations with lower ranks first. Operations that change nothing have rank 0, and
    /// acknowledged writes have rank 1. Writes with an unknown outcome have higher ranks. Among those writes,
    /// the most constrained ones come first.
    pub rank: u8,
    /// An earlier operation that is interchangeable with this one and must be placed first. Both have an
    /// unknown outcome.
    pub twin: Option<usize>,
}

pub const RANK_MAX: u8 = 5;

/// The limits of a search.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub time: Duration,
    /// The approximate maximum size of the cache.
    pub cache_bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Valid,
    Invalid(Stuck),
    /// The search reached a limit and gave up. The string says which limit. This does not count as a pass.
    Undecided(&'static str),
}

/// The furthest point that the search reached before it had to backtrack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stuck {
    /// The next operation that had to be placed but did not fit.
    pub op: usize,
    /// The last operation that was placed.
    pub after: Option<usize>,
    /// The number of placed operations.
    pub placed: usize,
}

/// Searches for a valid order. `ops` must be sorted by call time.
pub fn search(ops: &[Interval], limits: Limits) -> Verdict {
    let mut search = Search::new(ops);
    let (mut steps, started) = (0_u64, Instant::now());
    while search.list.open_returns > 0 {
        steps += 1;
        if steps.is_multiple_of(STEPS_PER_TIME_CHECK) && started.elapsed() > limits.time {
            return Verdict::Undecided("the time limit was reached");
        }
        if search.cache.bytes > limits.cache_bytes {
            return Verdict::Undecided("the memory limit was reached");
        }
        if !search.step() {
            return Verdict::Invalid(search.best);
        }
    }
    Verdict::Valid
}

struct Search<'a> {
    ops: &'a [Interval],
    list: List,
    cache: Cache,
    /// The value of each version, if an answer reported it. Only a write of that value can have created the
    /// version.
    known_values: HashMap<u64, Option<u32>>,
    /// The operations placed so far, each paired with the preceding register state.
    placed: Vec<(usize, Register)>,
    state: Register,
    /// The search is currently at entry `at` of `list`, and tries only operations whose rank is `rank`.
    at: usize,
    rank: u8,
    best: Stuck,
}

impl<'a> Search<'a> {
    fn new(ops: &'a [Interval]) -> Search<'a> {
        let list = List::new(ops);
        Search {
            ops,
            cache: Cache::new(ops),
            known_values: ops.iter().filter_map(|one| one.action.reported_version()).collect(),
            placed: Vec::new(),
            state: Register::default(),
            at: list.first(),
            rank: 0,
            best: Stuck::default(),
            list,
        }
    }

    /// Places an operation, skips one, or backtracks. Returns false if nothing is left to try.
    fn step(&mut self) -> bool {
        let Entry { op, is_return } = self.list.entries[self.at];
        if !is_return {
            match self.after(op) {
                Some(next) if self.cache.place(op, self.state, next) => {
                    self.placed.push((op, self.state));
                    self.state = next;
                    self.list.lift(op);
                    (self.at, self.rank) = (self.list.first(), 0);
                }
                // This operation does not change the state, so placing it now is at least as good as any
                // other choice. The cache shows that this placement has already failed, so backtrack.
                Some(next) if next == self.state => return self.backtrack(),
                Some(_) | None => self.at = self.list.next[self.at],
            }
            return true;
        }
        if self.rank < RANK_MAX {
            (self.at, self.rank) = (self.list.first(), self.rank + 1);
            return true;
        }
        if self.placed.len() >= self.best.placed {
            let after = self.placed.last().map(|(op, _)| *op);
            self.best = Stuck { op, after, placed: self.placed.len() };
        }
        self.backtrack()
    }

    /// Returns the state after `op`, or `None` if `op` cannot be placed next.
    fn after(&self, op: usize) -> Option<Register> {
        let Interval { action, rank, twin, .. } = self.ops[op];
        if rank != self.rank || twin.is_some_and(|twin| !self.cache.covers(twin)) {
            return None;
        }
        let next = self.state.after(action)?;
        let changes = next != self.state;
        let contradicts =
            changes && self.known_values.get(&next.version).is_some_and(|value| *value != next.value);
        (!contradicts).then_some(next)
    }

    /// Undoes placements, up to and including the latest one that changed the state. The search then tries
    /// the next candidate for that position.
    fn backtrack(&mut self) -> bool {
        while let Some((op, before)) = self.placed.pop() {
            self.cache.backtrack(op, before, self.state);
            self.list.put_back(op);
            let changed = before != self.state;
            self.state = before;
            if changed {
                (self.at, self.rank) = (self.list.next[self.list.call_of(op)], self.ops[op].rank);
                return true;
            }
        }
        false
    }
}

#[derive(Clone, Copy)]
struct Entry {
    op: usize,
    is_return: bool,
}

/// The call and return events of the unplaced operations, sorted by time. Entry 0 is the head of the list.
struct List {
    entries: Vec<Entry>,
    next: Vec<usize>,
    previous: Vec<usize>,
    /// The entries of each operation: its call and, if it has one, its return.
    of_op: Vec<(usize, Option<usize>)>,
    open_returns: usize,
}

impl List {
    fn new(ops: &[Interval]) -> List {
        let calls = ops.iter().enumerate().map(|(op, one)| (one.called_at, false, op));
        let ends = ops.iter().enumerate().filter_map(|(op, one)| Some((one.returned_at?, true, op)));
        let mut times: Vec<(u64, bool, usize)> = calls.chain(ends).collect();
        // If the times are equal, a call is sorted before a return, so the two operations count as
        // overlapping.
        times.sort_unstable();
        let mut of_op = vec![(0, None); ops.len()];
        let mut entries = vec![Entry { op: usize::MAX, is_return: false }];
        for (_, is_return, op) in times {
            match is_return {
                false => of_op[op].0 = entries.len(),
                true => of_op[op].1 = Some(entries.len()),
            }
            entries.push(Entry { op, is_return });
        }
        let length = entries.len();
        let open_returns = of_op.iter().filter(|(_, end)| end.is_some()).count();
        let next = (1..=length).collect();
        let previous = (0..length).map(|at| at.saturating_sub(1)).chain([length - 1]).collect();
        List { entries, next, previous, of_op, open_returns }
    }

    fn first(&self) -> usize {
        self.next[0]
    }

    fn call_of(&self, op: usize) -> usize {
        self.of_op[op].0
    }

    /// Removes an operation from the list.
    fn lift(&mut self, op: usize) {
        let (call, end) = self.of_op[op];
        self.unlink(call);
        if let Some(end) = end {
            self.unlink(end);
            self.open_returns -= 1;
        }
    }

    /// Reverts the last `lift`.
    fn put_back(&mut self, op: usize) {
        let (call, end) = self.of_op[op];
        if let Some(end) = end {
            self.link(end);
            self.open_returns += 1;
        }
        self.link(call);
    }

    fn unlink(&mut self, at: usize) {
        let (previous, next) = (self.previous[at], self.next[at]);
        self.next[previous] = next;
        self.previous[next] = previous;
    }

    fn link(&mut self, at: usize) {
        let (previous, next) = (self.previous[at], self.next[at]);
        self.next[previous] = at;
        self.previous[next] = at;
    }
}

/// The visited search states. Each consists of the register and a bit set of the placed operations. Each bit
/// set is trimmed: full words are dropped from the start, and empty words from the end. Most sets therefore
/// stay small, even in a long history.
struct Cache {
    /// The bit set of placed operations. It also includes compare-and-sets that expect an outdated version,
    /// because they cannot affect the rest of the search.
    covered: Vec<u64>,
    /// Compare-and-set operations with an unknown outcome, indexed by expected version.
    bound_to: HashMap<u64, Vec<usize>>,
    /// The number of leading words in `covered` that have all bits set.
    full: usize,
    tried: HashSet<(u32, Box<[u64]>, Register)>,
    bytes: usize,
}

impl Cache {
    fn new(ops: &[Interval]) -> Cache {
        let mut bound_to: HashMap<u64, Vec<usize>> = HashMap::new();
        for (op, one) in ops.iter().enumerate().filter(|(_, one)| one.returned_at.is_none()) {
            match one.action {
                Action::CompareAndSet { expected, .. } if expected > 0 => {
                    bound_to.entry(expected).or_default().push(op)
                }
                _ => {}
            }
        }
        let covered = vec![0; ops.len().div_ceil(64)];
        Cache { covered, bound_to, full: 0, tried: HashSet::new(), bytes: 0 }
    }

    fn covers(&self, op: usize) -> bool {
        self.covered[op / 64] & (1 << (op % 64)) != 0
    }

    /// Places an operation that leads from `state` to `next`. Returns false, and places nothing, if this
    /// combination was tried before.
    fn place(&mut self, op: usize, state: Register, next: Register) -> bool {
        self.cover(op);
        if next.version > state.version {
            for passed in self.bound_to.get(&state.version).cloned().unwrap_or_default() {
                self.cover(passed);
            }
        }
        while self.covered.get(self.full) == Some(&u64::MAX) {
            self.full += 1;
        }
        let words = &self.covered[self.full..];
        let length = words.iter().rposition(|word| *word != 0).map_or(0, |last| last + 1);
        let start = u32::try_from(self.full).unwrap_or(u32::MAX);
        let fresh = self.tried.insert((start, words[..length].into(), next));
        if fresh {
            self.bytes += ENTRY_BYTES + 8 * length;
        } else {
            self.backtrack(op, state, next);
        }
        fresh
    }

    fn backtrack(&mut self, op: usize, state: Register, next: Register) {
        self.uncover(op);
        if next.version > state.version {
            for open in self.bound_to.get(&state.version).cloned().unwrap_or_default() {
                self.uncover(open);
            }
        }
    }

    fn cover(&mut self, op: usize) {
        self.covered[op / 64] |= 1 << (op % 64);
    }

    fn uncover(&mut self, op: usize) {
        self.covered[op / 64] &= !(1 << (op % 64));
        self.full = self.full.min(op / 64);
    }
}
