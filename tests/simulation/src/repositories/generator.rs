//! Draws the next step of a history from the repository as it is now.

use std::collections::BTreeMap;

use fastrand::Rng;
use serde::Serialize;

use super::{
    files::{File, INVALID},
    git::{BRANCHES, Changes, FORKED, Id, MAIN, SKIP_MARK, TAGS},
    repository::Repository,
};

#[derive(Debug, Clone, Serialize)]
#[serde(tag = "do", rename_all = "camelCase")]
pub enum Step {
    /// The commits get the next numbers. Each ref is forced to its commit, or deleted.
    Push {
        commits: Vec<NewCommit>,
        refs: BTreeMap<String, Option<Id>>,
    },
    Open {
        source: String,
    },
    Close {
        number: u64,
    },
    Reopen {
        number: u64,
    },
    /// The host decides by its branch protection.
    Merge {
        number: u64,
    },
    /// Approves every request of the repository.
    Approve,
    /// Forces the deployment before the last one again.
    RollBack {
        environment: &'static str,
    },
    RunAgain {
        reference: String,
    },
    /// With `stranger`, another repository takes the old name and gets this commit.
    Rename {
        stranger: Option<NewCommit>,
    },
    /// The host is empty for a while, and then has the refs of an earlier state. It announces neither change.
    RestoreHost {
        state: usize,
    },
    Outage {
        seconds: u64,
    },
}

#[derive(Debug, Clone, Serialize)]
pub struct NewCommit {
    pub parents: Vec<Id>,
    pub changes: Changes,
    pub message: String,
}

pub struct Generator<'a> {
    pub repository: &'a Repository,
    pub rng: &'a mut Rng,
}

impl Generator<'_> {
    pub fn first(&mut self) -> Step {
        let library = self.rng.bool().then_some(File::Lib);
        let workflows = [File::Ci, File::Release].into_iter().chain(library);
        let mut changes: Changes = workflows
            .map(|file| (file.path().to_owned(), Some(file.text(self.rng.usize(..3), self.repository))))
            .collect();
        changes.extend(["src/a", "lib/a"].map(|path| (path.to_owned(), Some("good".to_owned()))));
        let commits = vec![NewCommit { parents: Vec::new(), changes, message: "Start".to_owned() }];
        Step::Push { commits, refs: BTreeMap::from([(MAIN.to_owned(), Some(0))]) }
    }

    pub fn next(&mut self) -> Step {
        (0..100).find_map(|_| self.draw()).unwrap_or(Step::Approve)
    }

    /// Returns `None` if the drawn kind of step is impossible now.
    fn draw(&mut self) -> Option<Step> {
        match self.rng.u32(..130) {
            kind @ ..88 => self.push(kind),
            kind => self.other_step(kind),
        }
    }

    fn push(&mut self, kind: u32) -> Option<Step> {
        let (state, commits) = (self.repository.now(), &self.repository.commits);
        let main = state.refs[MAIN];
        let is_ahead = |head: Id| !commits.contains(main, head);
        Some(match kind {
            0..22 => self.commit(MAIN.to_owned(), main),
            22..48 => {
                let prefix = if self.rng.u32(..4) == 0 { FORKED } else { BRANCHES };
                let name = format!("{prefix}topic{}", self.rng.u32(..2));
                let base = if self.rng.u32(..4) == 0 { self.ancestor(main) } else { main };
                self.commit(name.clone(), state.refs.get(&name).copied().unwrap_or(base))
            }
            48..58 => {
                let (name, tip) = self.reference(|_| true)?;
                let earlier = if self.rng.bool() { self.earlier_tip(&name)? } else { self.ancestor(tip) };
                if self.rng.u32(..3) == 0 {
                    self.commit(name, earlier)
                } else {
                    moved(name, Some(earlier).filter(|id| *id != tip)?)
                }
            }
            58..64 => {
                let (name, _) = self.reference(|name| name != MAIN)?;
                Step::Push { commits: Vec::new(), refs: BTreeMap::from([(name, None)]) }
            }
            64..67 => {
                let earlier = self.repository.states.iter().flat_map(|state| &state.refs);
                let (name, id) = self.rng.choice(
                    earlier.filter(|(name, _)| !state.refs.contains_key(*name)).collect::<Vec<_>>(),
                )?;
                moved(name.clone(), *id)
            }
            67..70 => moved(
                Some(format!("{BRANCHES}copy")).filter(|name| !state.refs.contains_key(name))?,
                self.reference(|name| !name.starts_with(FORKED))?.1,
            ),
            70..73 => {
                let (_, tip) =
                    self.reference(|name| name.starts_with(BRANCHES) && !state.is_proposed(name))?;
                moved(
                    MAIN.to_owned(),
                    Some(tip).filter(|tip| is_ahead(*tip) && commits.contains(*tip, main))?,
                )
            }
            73..76 => {
                let (name, tip) = self.reference(|name| !name.starts_with(TAGS))?;
                let changes =
                    commits.merge(tip, main).filter(|_| is_ahead(tip) && !commits.contains(tip, main))?;
                self.pushed(
                    name,
                    vec![NewCommit { parents: vec![tip, main], changes, message: "Update".to_owned() }],
                )
            }
            _ => self.tags(main),
        })
    }

    fn other_step(&mut self, kind: u32) -> Option<Step> {
        let (state, commits) = (self.repository.now(), &self.repository.commits);
        let (main, has_faults) = (state.refs[MAIN], !self.repository.is_calm);
        let is_ahead = |head: Id| !commits.contains(main, head);
        Some(match kind {
            88..100 => Step::Open {
                source: self
                    .reference(|name| {
                        !name.starts_with(TAGS) && !state.is_proposed(name) && is_ahead(state.refs[name])
                    })?
                    .0,
            },
            100..110 => {
                let (&number, pull) = self.rng.choice(&state.pulls).filter(|(_, pull)| !pull.is_merged)?;
                match self.rng.u32(..4) {
                    _ if !pull.is_open => (!state.is_proposed(&pull.source)
                        && state.refs.get(&pull.source) == Some(&pull.head))
                    .then_some(Step::Reopen { number })?,
                    0 => Step::Close { number },
                    _ => is_ahead(pull.head).then_some(Step::Merge { number })?,
                }
            }
            110..117 => Step::Approve,
            117..121 => {
                Step::RollBack { environment: if self.rng.bool() { "staging" } else { "production" } }
            }
            121..123 => Step::RunAgain { reference: self.reference(|name| !name.starts_with(FORKED))?.0 },
            123..126 => {
                let changes = Changes::from([
                    (File::Probe.path().to_owned(), Some(File::Probe.text(0, self.repository))),
                    ("src/a".to_owned(), Some("good for a stranger".to_owned())),
                ]);
                Step::Rename {
                    stranger: self.rng.bool().then(|| NewCommit {
                        parents: vec![main],
                        changes,
                        message: "Take".to_owned(),
                    }),
                }
            }
            126..128 if has_faults => {
                let state = self.rng.usize(..self.repository.states.len());
                self.repository.states[state]
                    .refs
                    .contains_key(MAIN)
                    .then_some(Step::RestoreHost { state })?
            }
            _ => has_faults.then(|| Step::Outage { seconds: self.rng.u64(3..40) })?,
        })
    }

    fn reference(&mut self, is_wanted: impl Fn(&str) -> bool) -> Option<(String, Id)> {
        let wanted: Vec<_> = self.repository.now().refs.iter().filter(|(name, _)| is_wanted(name)).collect();
        self.rng.choice(wanted).map(|(name, id)| (name.clone(), *id))
    }

    fn earlier_tip(&mut self, name: &str) -> Option<Id> {
        self.rng.choice(&self.repository.states)?.refs.get(name).copied()
    }

    /// One of the last few.
    fn ancestor(&mut self, tip: Id) -> Id {
        let recent: Vec<_> = self.repository.commits.ancestors(tip).into_iter().rev().take(4).collect();
        self.rng.choice(recent).unwrap_or(tip)
    }

    fn commit(&mut self, name: String, parent: Id) -> Step {
        let next = self.repository.commits.0.len();
        let message =
            if self.rng.u32(..25) == 0 { format!("Change {SKIP_MARK}") } else { "Change".to_owned() };
        let mut commits = vec![NewCommit { parents: vec![parent], changes: self.changes(parent), message }];
        if self.rng.u32(..6) == 0 {
            let changes = Changes::from([(format!("docs/{next}"), Some("words".to_owned()))]);
            commits.push(NewCommit { parents: vec![next], changes, message: "Explain".to_owned() });
        }
        self.pushed(name, commits)
    }

    fn changes(&mut self, parent: Id) -> Changes {
        let commits = &self.repository.commits;
        let (next, has) = (commits.0.len(), |file: File| commits.0[parent].files.contains_key(file.path()));
        let workflow = |file: File| (file.path().to_owned(), Some(file.text(next, self.repository)));
        let (path, text) = match self.rng.u32(..100) {
            0..25 => ("src/a".to_owned(), Some(format!("good {next}"))),
            25..38 => ("src/a".to_owned(), Some(format!("bad {next}"))),
            38..46 => {
                ("lib/a".to_owned(), Some(format!("{} {next}", if self.rng.bool() { "good" } else { "bad" })))
            }
            46..50 => workflow(File::Ci),
            50..52 => (File::Ci.path().to_owned(), Some(INVALID.to_owned())),
            52..54 if has(File::Lib) => (File::Lib.path().to_owned(), None),
            52..57 => workflow(File::Lib),
            57..61 => workflow(File::Probe),
            61..70 if parent > 0 => return commits.diff(parent, commits.0[parent].parents[0]),
            _ => (format!("docs/{next}"), Some("words".to_owned())),
        };
        Changes::from([(path, text)])
    }

    fn pushed(&self, name: String, commits: Vec<NewCommit>) -> Step {
        let last = self.repository.commits.0.len() + commits.len() - 1;
        Step::Push { commits, refs: BTreeMap::from([(name, Some(last))]) }
    }

    /// The names do not follow the history. A real host delivers several tags in any order, so a calm one gets only one.
    fn tags(&mut self, main: Id) -> Step {
        let count = if self.repository.is_calm { 1 } else { self.rng.usize(1..=3) };
        let tag = |_| {
            let suffix = if self.rng.u32(..7) == 0 { "-rc1" } else { "" };
            let name = format!("{TAGS}v{}.{}{suffix}", self.repository.states.len(), self.rng.u32(..20));
            let tip = self.reference(|name| name.starts_with(BRANCHES)).filter(|_| self.rng.u32(..5) == 0);
            (name, Some(self.ancestor(tip.map_or(main, |(_, id)| id))))
        };
        Step::Push { commits: Vec::new(), refs: (0..count).map(tag).collect() }
    }
}

fn moved(name: String, commit: Id) -> Step {
    Step::Push { commits: Vec::new(), refs: BTreeMap::from([(name, Some(commit))]) }
}
