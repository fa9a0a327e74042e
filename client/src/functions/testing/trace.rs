//! Compares the calls that each branch makes in different executions.

use std::collections::HashMap;

use crate::functions::engine::Place;

/// A branch, after the `restart` entry with this number.
type Branch = (u32, String);
/// The key and the digest of a call, or `None` for the end of the branch.
type Call = Option<(String, String)>;

#[derive(Default)]
pub(super) struct Trace {
    /// The calls of each branch as far as any execution has got.
    known: HashMap<Branch, Vec<Call>>,
    /// The last call that any branch has made in the current execution.
    pub(super) last_key: String,
    pub(super) difference: Option<String>,
}

impl Trace {
    pub(super) fn add(&mut self, place: Place<'_>, call: Option<(&str, &str)>) {
        let call = call.map(|(key, digest)| (key.to_owned(), digest.to_owned()));
        if let Some((key, _)) = &call {
            self.last_key.clone_from(key);
        }
        let known = self.known.entry((place.restart, place.branch.to_owned())).or_default();
        match known.get(place.position) {
            None => known.push(call),
            Some(first) if *first == call => {}
            Some(first) => _ = self.difference.get_or_insert_with(|| describe(first, &call)),
        }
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
