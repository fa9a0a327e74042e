//! A repository on the simulated host. It keeps every earlier state, for lagging servers and for the laws.

use std::{collections::BTreeMap, time::Duration};

use fastrand::Rng;
use serde::{Deserialize, Serialize};

use super::{
    files::File,
    forum::Forum,
    git::{Commits, FORKED, Id, MAIN},
    lagging::LaggingServer,
};
use crate::system::elapsed;

/// The longest time for which some servers of the host answer from an earlier state.
pub const LAG_MAX: Duration = Duration::from_secs(4);
/// The longest time after which the host executes a request whose answer was lost.
pub const LATE_MAX: Duration = Duration::from_secs(20);
pub const PULLS: &str = "refs/pull/";

#[derive(Clone, Default)]
pub struct State {
    pub since: Duration,
    /// From this time on, no server answers from an earlier state.
    settled_at: Duration,
    /// Includes the branches of the fork.
    pub refs: BTreeMap<String, Id>,
    pub pulls: BTreeMap<u64, Pull>,
    pub commit_count: usize,
}

#[derive(Clone, PartialEq, Eq)]
pub struct Pull {
    pub source: String,
    pub head: Id,
    pub is_open: bool,
    pub is_merged: bool,
}

/// The body of a delivery. A ref without `after` is deleted, or is that of a closed pull request.
#[derive(Clone, Serialize, Deserialize)]
pub struct Event {
    pub history: usize,
    pub reference: String,
    pub before: Option<Id>,
    pub after: Option<Id>,
}

#[derive(Clone)]
pub struct Status {
    pub at: Duration,
    pub commit: Id,
    pub path: String,
    pub is_of_pull_request: bool,
    pub state: &'static str,
    pub description: String,
    pub run: Option<String>,
}

pub struct Repository {
    pub history: usize,
    pub path: String,
    /// The host is reliable: it has no lag, and loses no request or delivery.
    pub is_calm: bool,
    pub commits: Commits,
    pub states: Vec<State>,
    /// Sorted by their times, which may lie ahead for a request that the host executes late.
    pub statuses: Vec<Status>,
    pub forum: Forum,
    /// The address and the secret.
    pub hook: Option<(String, String)>,
    pub outbox: Vec<Event>,
    pub down_until: Duration,
    pub lagging: LaggingServer,
    pub rng: Rng,
}

pub fn pull_ref(number: u64) -> String {
    format!("{PULLS}{number}/head")
}

impl State {
    /// The commits of all refs and open pull requests.
    pub fn heads(&self) -> BTreeMap<String, Id> {
        let own = self.refs.iter().filter(|(name, _)| !name.starts_with(FORKED));
        let open = self.pulls.iter().filter(|(_, pull)| pull.is_open);
        own.map(|(name, id)| (name.clone(), *id))
            .chain(open.map(|(number, pull)| (pull_ref(*number), pull.head)))
            .collect()
    }

    /// Whether a branch has an open pull request.
    pub fn is_proposed(&self, branch: &str) -> bool {
        self.pulls.values().any(|pull| pull.is_open && pull.source == branch)
    }

    pub fn is_of_fork(&self, reference: &str) -> bool {
        self.pulls
            .iter()
            .any(|(number, pull)| pull_ref(*number) == reference && pull.source.starts_with(FORKED))
    }
}

impl Repository {
    pub fn new(history: usize, is_calm: bool, rng: Rng) -> Repository {
        Repository {
            history,
            path: format!("dev/h{history}"),
            is_calm,
            commits: Commits::default(),
            states: vec![State::default()],
            statuses: Vec::new(),
            forum: Forum::default(),
            hook: None,
            outbox: Vec::new(),
            down_until: Duration::ZERO,
            lagging: LaggingServer::default(),
            rng,
        }
    }

    pub fn is_gitea(&self) -> bool {
        self.history.is_multiple_of(2)
    }

    pub fn now(&self) -> &State {
        self.states.last().expect("a repository begins with a state")
    }

    /// The state from which one request is answered.
    pub fn answering(&mut self) -> State {
        let may_lag = self.rng.bool();
        let is_known = |state: &&State| !may_lag || state.settled_at <= elapsed();
        self.states.iter().rfind(is_known).unwrap_or(self.now()).clone()
    }

    /// Pull requests follow their branches, and each change of a head is announced.
    pub fn change(&mut self, change: impl FnOnce(&mut State)) {
        let before = self.now().heads();
        self.change_silently(change);
        let after = self.now().heads();
        for name in after.keys().chain(before.keys().filter(|name| !after.contains_key(*name))) {
            let (before, after) = (before.get(name).copied(), after.get(name).copied());
            if before != after && self.hook.is_some() {
                self.outbox.push(Event { history: self.history, reference: name.clone(), before, after });
            }
        }
    }

    pub fn change_silently(&mut self, change: impl FnOnce(&mut State)) {
        let mut state = self.now().clone();
        change(&mut state);
        for pull in state.pulls.values_mut().filter(|pull| pull.is_open && !state.refs.is_empty()) {
            match state.refs.get(&pull.source) {
                Some(head) => pull.head = *head,
                None => pull.is_open = false,
            }
        }
        let lags = !self.is_calm && self.rng.u32(..4) == 0;
        let lag = if lags { LAG_MAX.mul_f64(self.rng.f64()) } else { Duration::ZERO };
        (state.since, state.commit_count) = (elapsed(), self.commits.0.len());
        state.settled_at = state.settled_at.max(state.since + lag);
        self.states.push(state);
    }

    /// From now on, all servers know the current state.
    pub fn end_lag(&mut self) {
        self.states.last_mut().expect("a repository begins with a state").settled_at = elapsed();
    }

    /// Merges a pull request if the protection of `main` allows it, and returns whether it did.
    pub fn merge(&mut self, number: u64) -> bool {
        let (main, head) = (self.now().refs[MAIN], self.now().pulls[&number].head);
        let is_green =
            self.status(head, File::Ci.path(), true).is_some_and(|status| status.state == "success");
        let Some(changes) = self.commits.merge(main, head).filter(|_| is_green) else { return false };
        let merged = self.commits.add(vec![main, head], &changes, "Merge");
        self.change(|state| {
            state.refs.insert(MAIN.to_owned(), merged);
            state.pulls.entry(number).and_modify(|pull| (pull.is_open, pull.is_merged) = (false, true));
        });
        true
    }

    /// The statuses of one context that have arrived, newest first.
    pub fn statuses_of(
        &self,
        commit: Id,
        path: &str,
        is_of_pull_request: bool,
    ) -> impl Iterator<Item = &Status> {
        self.statuses.iter().rev().filter(move |status| {
            (status.commit, &*status.path, status.is_of_pull_request) == (commit, path, is_of_pull_request)
                && status.at <= elapsed()
        })
    }

    pub fn status(&self, commit: Id, path: &str, is_of_pull_request: bool) -> Option<&Status> {
        self.statuses_of(commit, path, is_of_pull_request).next()
    }

    /// The commits that a ref had between two times. `None` stands for a time without the ref.
    pub fn tips(&self, reference: &str, from: Duration, to: Duration) -> Vec<Option<Id>> {
        let first = self.states.iter().rposition(|state| state.since < from).unwrap_or(0);
        let states = self.states[first..].iter().take_while(|state| state.since <= to);
        let mut tips: Vec<_> = states.map(|state| state.heads().get(reference).copied()).collect();
        tips.dedup();
        tips
    }
}
