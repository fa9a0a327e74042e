//! Checks that revs respect real-time order. If operation A ended before operation B was called, B's rev must
//! be at least A's rev. If both operations are writes, B's rev must be strictly higher. For a read, the check
//! uses the rev of the returned state.

use std::collections::HashMap;

use super::reads::{self, STALE_READ};
use crate::{
    history::{History, Op},
    keys::Keys,
    log::Log,
    verdict::{Findings, Harm, Rule},
};

/// A client process saw an older state than in one of its earlier operations.
pub const GOES_BACK: Rule = Rule::new(2, "a session reads an older state than before").harms(Harm::Stale);
/// An operation has a lower rev than an operation that ended before it was called.
pub const OUT_OF_ORDER: Rule =
    Rule::new(2, "older than an operation that had ended before").harms(Harm::Stale);

/// Checks every answer.
pub(super) fn check(history: &History, log: &Log, keys: &Keys, findings: &mut Findings) {
    let begins = begins(history);
    let mut called: Vec<Placed<'_>> = Vec::new();
    for op in &history.ops {
        let (Some(answer), Some(end)) = (op.ok(), op.returned_at()) else { continue };
        let begin = op.call.deduplication_key().map_or(op.called_at, |once| begins[once]);
        called.push(Placed { op, begin, end, rev: answer.rev });
    }
    called.sort_by_key(|placed| placed.begin);
    let mut ends: Vec<usize> = (0..called.len()).collect();
    ends.sort_by_key(|index| called[*index].end);
    let mut ended = ends.into_iter().peekable();
    let mut newest = Newest::default();
    for index in 0..called.len() {
        while let Some(earlier) = ended.next_if(|earlier| called[*earlier].end < called[index].begin) {
            newest.note(&called[earlier]);
        }
        let mut checker = Checker { log, keys, findings, newest: &newest };
        called[index].rev = checker.place(&called[index]);
    }
}

/// The time of the first call with each idempotency key. A repeated call returns the original answer, so it
/// is treated as having started with the first call.
fn begins(history: &History) -> HashMap<&str, u64> {
    let mut begins = HashMap::new();
    for op in &history.ops {
        if let Some(once) = op.call.deduplication_key() {
            let begin = begins.entry(once).or_insert(op.called_at);
            *begin = op.called_at.min(*begin);
        }
    }
    begins
}

/// An operation with its place in the log.
#[derive(Clone, Copy)]
struct Placed<'a> {
    op: &'a Op,
    begin: u64,
    end: u64,
    rev: u64,
}

/// The ended operations with the highest revs: overall, among the writes, and for each client process.
#[derive(Default)]
struct Newest<'a> {
    any: Option<Placed<'a>>,
    write: Option<Placed<'a>>,
    of_process: HashMap<&'a str, Placed<'a>>,
}

impl<'a> Newest<'a> {
    fn note(&mut self, placed: &Placed<'a>) {
        let newer = |known: Option<&Placed<'a>>| known.is_none_or(|known| known.rev < placed.rev);
        if newer(self.any.as_ref()) {
            self.any = Some(*placed);
        }
        if !placed.op.call.is_read() && newer(self.write.as_ref()) {
            self.write = Some(*placed);
        }
        if newer(self.of_process.get(placed.op.process.as_str())) {
            self.of_process.insert(&placed.op.process, *placed);
        }
    }
}

struct Checker<'a> {
    log: &'a Log,
    keys: &'a Keys,
    findings: &'a mut Findings,
    newest: &'a Newest<'a>,
}

impl Checker<'_> {
    /// Returns the position of an operation in the log, which is normally the rev in its answer. A read may
    /// have an earlier position, because its data can be older than that rev.
    fn place(&mut self, placed: &Placed<'_>) -> u64 {
        let Placed { op, rev, .. } = *placed;
        let own = self.newest.of_process.get(op.process.as_str());
        let repeats =
            |write: &Placed<'_>| !op.call.is_read() && write.rev == rev && !is_repeated(write.op, op);
        let broken = match (own, self.newest.any, self.newest.write) {
            (Some(own), ..) if own.rev > rev => Some((GOES_BACK, *own)),
            (_, Some(any), _) if any.rev > rev => Some((OUT_OF_ORDER, any)),
            (_, _, Some(write)) if repeats(&write) => Some((OUT_OF_ORDER, write)),
            _ => None,
        };
        if let Some((rule, earlier)) = broken {
            let what = format!("rev {rev} after rev {} had been answered", earlier.rev);
            self.findings.violated(rule, what, [earlier.op.quote(), op.quote()].concat());
            return rev;
        }
        if op.call.is_read() { self.place_read(op) } else { rev }
    }

    fn place_read(&mut self, op: &Op) -> u64 {
        let oldest = self.newest.any.map_or(0, |any| any.rev);
        let misplaced = match reads::place(op, self.keys, oldest) {
            Ok(rev) => return rev,
            Err(misplaced) => misplaced,
        };
        let own = self.newest.of_process.get(op.process.as_str());
        let goes_back = own.is_some_and(|own| reads::place(op, self.keys, own.rev).is_err());
        let (rule, earlier) = match misplaced.rule {
            STALE_READ if goes_back => (GOES_BACK, own.copied()),
            rule => (rule, self.newest.any),
        };
        let mut lines = earlier.map(|earlier| earlier.op.quote()).unwrap_or_default();
        lines.extend(op.quote());
        lines.extend(misplaced.changes.iter().map(|change| self.log.quote(change.index)));
        self.findings.violated(rule, misplaced.what, lines);
        oldest
    }
}

fn is_repeated(one: &Op, other: &Op) -> bool {
    one.call.deduplication_key().is_some() && one.call == other.call
}
