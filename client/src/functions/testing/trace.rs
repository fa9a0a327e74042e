//! Compares the calls that each branch makes in different executions.

use std::collections::HashMap;

/// A branch, after the `restart` entry with this number.
type Branch = (u32, String);
/// The key and the digest of a call, or `None` for the end of the branch.
type Call = Option<(String, String)>;

#[derive(Default)]
pub(super) struct Trace {
    /// The calls of each branch as far as any execution has got.
    known: HashMap<Branch, Vec<Call>>,
    /// How many calls each branch has made in the current execution.
    positions: HashMap<Branch, usize>,
    /// The last call that any branch has made in the current execution.
    pub(super) last_key: String,
    pub(super) difference: Option<String>,
}

impl Trace {
    pub(super) fn begin_execution(&mut self) {
        self.positions.clear();
    }

    pub(super) fn add(&mut self, restart: u32, branch: &str, call: Option<(&str, &str)>) {
        let call = call.map(|(key, digest)| (key.to_owned(), digest.to_owned()));
        if let Some((key, _)) = &call {
            self.last_key.clone_from(key);
        }
        let position = self.positions.entry((restart, branch.to_owned())).or_default();
        let known = self.known.entry((restart, branch.to_owned())).or_default();
        match known.get(*position) {
            None => known.push(call),
            Some(first) if *first == call => {}
            Some(first) => _ = self.difference.get_or_insert_with(|| describe(first, &call)),
        }
        *position += 1;
    }
}

fn describe(first: &Call, second: &Call) -> String {
    match (first, second) {
        (Some((first, _)), Some((second, _))) if first == second => {
            format!("{first} had other arguments in a replay")
        }
        (Some((first, _)), Some((second, _))) => {
            format!("one execution called {first}, and another {second}")
        }
        (Some((key, _)), None) | (None, Some((key, _))) => {
            format!("one execution called {key}, and another ended before it")
        }
        (None, None) => unreachable!("the calls differ"),
    }
}
