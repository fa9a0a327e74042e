//! Tests with random histories from a correct register and a faulty register. The search and the witness
//! check must both accept correct histories. On faulty histories, the search must agree with a brute-force
//! search. `SEED=n` repeats one history.

use std::{env, time::Instant};

use super::*;
use crate::{
    history::Answer,
    keys::Keys,
    testing::{LogBuilder, SplitMix64, history, op},
    witness,
};

/// A history with its log.
struct Generated {
    ops: Vec<Op>,
    logged: LogBuilder,
}

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    Nothing,
    /// The register loses one acknowledged write.
    Forgets,
}

/// Generates a history of concurrent clients on one key. Each operation takes effect at a random time between
/// its call and its return.
fn make(rng: &mut SplitMix64, clients: u64, operations: u64, fault: Fault) -> Generated {
    let mut moments: Vec<(u64, usize)> = Vec::new();
    let mut ops: Vec<Op> = Vec::new();
    let mut free = vec![0_u64; clients as usize];
    for number in 0..operations {
        let client = rng.below(clients) as usize;
        let called_at = free[client] + 1 + rng.below(20);
        let moment = called_at + 1 + rng.below(30);
        let returned_at = moment + 1 + rng.below(30);
        free[client] = returned_at;
        let call = match rng.below(10) {
            0..4 => Call::Read { key: "k".to_owned() },
            4..7 => Call::Write { key: "k".to_owned(), value: number.into() },
            7..9 => Call::CompareAndSet { key: "k".to_owned(), version: 0, value: number.into() },
            _ => Call::Delete { key: "k".to_owned() },
        };
        moments.push((moment * operations + number, ops.len()));
        ops.push(op(&format!("c{client}"), (called_at, returned_at), call, Outcome::Unknown));
    }
    moments.sort_unstable();
    let mut store = Store {
        rng,
        register: (0, None),
        rev: 1,
        logged: LogBuilder::default(),
        forgets: fault == Fault::Forgets,
    };
    for (_, index) in moments {
        store.happen(&mut ops[index]);
    }
    Generated { logged: store.logged, ops }
}

/// A simulated register that records its changes in an event log.
struct Store<'a> {
    rng: &'a mut SplitMix64,
    register: (u64, Option<u64>),
    rev: u64,
    logged: LogBuilder,
    forgets: bool,
}

impl Store<'_> {
    fn happen(&mut self, op: &mut Op) {
        let (version, value) = self.register;
        let current = if value.is_some() { version } else { 0 };
        let wanted = match &mut op.call {
            Call::Read { .. } => {
                let (value, version) = (value.map(Into::into), (current > 0).then_some(current));
                op.outcome = Outcome::Ok(Answer { rev: self.rev, version, value, id: None });
                return;
            }
            Call::CompareAndSet { version, value, .. } => {
                // Most compare-and-sets are given the current version, so that they succeed.
                *version = if self.rng.below(3) > 0 { current } else { self.rng.below(4) };
                if *version != current {
                    op.outcome = Outcome::Rejected { conflict: true };
                    return;
                }
                value.as_u64()
            }
            Call::Delete { .. } if value.is_none() => {
                op.outcome = Outcome::Rejected { conflict: true };
                return;
            }
            Call::Delete { .. } => None,
            Call::Write { value, .. } => value.as_u64(),
            Call::Start { .. } | Call::Report { .. } | Call::Send { .. } => return,
        };
        match self.rng.below(10) {
            // The outcome stays unknown in cases 0 and 1. The write takes effect only in case 1.
            0 => return,
            1 => {}
            _ => {
                op.outcome = Outcome::Ok(Answer {
                    rev: self.rev + 1,
                    version: Some(version + 1),
                    ..Answer::default()
                });
            }
        }
        self.rev += 1;
        if std::mem::take(&mut self.forgets) {
            return;
        }
        let number =
            |value: Option<u64>, name| value.map(|value| format!(r#","{name}":{value}"#)).unwrap_or_default();
        let (old, new) = (number(value, "oldValue"), number(wanted, "newValue"));
        let data = format!(r#"{{"key":"k","version":{}{old}{new}}}"#, version + 1);
        self.logged.event(self.rev, "state.changed", &data);
        self.register = (version + 1, wanted);
    }
}

fn by_witness(made: &Generated) -> bool {
    let mut findings = Findings::default();
    let log = made.logged.read(&mut findings);
    let keys = Keys::read(&log, &mut findings).expect("events");
    witness::check(&history(made.ops.clone()), &log, &keys, &mut findings).expect("events");
    findings.broken().is_empty()
}

fn sorted(ops: &[Op]) -> Vec<Interval> {
    let history = history(ops.to_vec());
    intervals(&history.ops.iter().collect::<Vec<_>>()).1
}

fn by_search(ops: &[Op]) -> bool {
    match search(&sorted(ops), Limits::default()) {
        Verdict::Valid => true,
        Verdict::Invalid(_) => false,
        Verdict::Undecided(why) => panic!("undecided: {why}"),
    }
}

/// Tries every order of the remaining operations.
fn by_brute_force(left: &[Interval], state: Register) -> bool {
    if left.iter().all(|op| op.returned_at.is_none()) {
        return true;
    }
    (0..left.len()).any(|at| {
        let earlier = |other: &Interval| other.returned_at.is_some_and(|end| end < left[at].called_at);
        if left.iter().any(earlier) {
            return false;
        }
        let rest = [&left[..at], &left[at + 1..]].concat();
        state.after(left[at].action).is_some_and(|next| by_brute_force(&rest, next))
    })
}

fn seeds(count: u64) -> std::ops::Range<u64> {
    let one = env::var("SEED").ok().and_then(|text| text.parse::<u64>().ok());
    one.map_or(0..count, |seed| seed..seed + 1)
}

#[test]
fn histories_of_a_register_that_works_are_accepted() {
    for seed in seeds(100) {
        let made = make(&mut SplitMix64(seed), 1 + seed % 10, 100, Fault::Nothing);
        assert!(by_search(&made.ops), "SEED={seed}");
        assert!(by_witness(&made), "SEED={seed}");
    }
}

#[test]
fn the_search_agrees_with_brute_force() {
    let mut illegal = 0;
    for seed in seeds(3_000) {
        let rng = &mut SplitMix64(seed);
        let mut made = make(rng, 3, 7, Fault::Nothing);
        let value = rng.below(7);
        let is_read = |op: &&mut Op| op.call.is_read();
        if let Some(Op { outcome: Outcome::Ok(answer), .. }) = made.ops.iter_mut().find(is_read) {
            answer.value = (value > 0).then(|| value.into());
            answer.version = None;
        }
        let legal = by_brute_force(&sorted(&made.ops), Register::default());
        illegal += u32::from(!legal);
        assert_eq!(by_search(&made.ops), legal, "SEED={seed}");
        // The witness check does not verify why an operation was rejected. Clear the reasons, so that the
        // brute-force search ignores them too.
        for op in made.ops.iter_mut().filter(|op| matches!(op.outcome, Outcome::Rejected { .. })) {
            op.outcome = Outcome::Rejected { conflict: false };
        }
        let legal = by_brute_force(&sorted(&made.ops), Register::default());
        assert!(
            legal || !by_witness(&made),
            "SEED={seed}: the witness accepts a history that is not linearizable"
        );
    }
    assert!(illegal > 300 || env::var("SEED").is_ok(), "only {illegal} were illegal");
}

#[test]
fn a_write_that_a_store_forgets_is_found() {
    let (mut forgotten, mut seen) = (0, 0);
    for seed in seeds(1_000) {
        let made = make(&mut SplitMix64(seed), 3, 7, Fault::Forgets);
        let legal = by_brute_force(&sorted(&made.ops), Register::default());
        assert_eq!(by_search(&made.ops), legal, "SEED={seed}");
        assert!(legal || !by_witness(&made), "SEED={seed}");
        let acknowledged = made.ops.iter().filter(|op| op.ok().is_some() && !op.call.is_read()).count();
        let lost = acknowledged > 0 && !by_witness(&made);
        (forgotten, seen) = (forgotten + u32::from(lost), seen + u32::from(!legal));
    }
    assert!(forgotten > 700 && seen > 300 || env::var("SEED").is_ok(), "{forgotten} found, {seen} visible");
}

#[test]
fn many_operations_of_many_clients_are_decided() {
    for operations in [1_000, 5_000] {
        for faulty in [false, true] {
            let mut made = make(&mut SplitMix64(7), 10, operations, Fault::Nothing);
            if faulty {
                let last = made.ops.iter_mut().rfind(|op| op.call.is_read()).expect("there are reads");
                last.outcome = Outcome::Ok(Answer { value: Some(1.into()), ..Answer::default() });
            }
            let (intervals, started) = (sorted(&made.ops), Instant::now());
            let verdict = search(&intervals, Limits::default());
            println!("{operations} operations, faulty {faulty}: {:?}", started.elapsed());
            assert_eq!(verdict == Verdict::Valid, !faulty, "{verdict:?}");
        }
    }
}
