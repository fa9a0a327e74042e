//! The commits of one history. A commit is known by its number, and its parents have lower ones.

use std::collections::{BTreeMap, BTreeSet};

pub type Id = usize;
pub type Files = BTreeMap<String, String>;
/// `None` deletes a file.
pub type Changes = BTreeMap<String, Option<String>>;

pub const MAIN: &str = "refs/heads/main";
pub const BRANCHES: &str = "refs/heads/";
pub const TAGS: &str = "refs/tags/";
/// Takes the place of [`BRANCHES`] for the branches of the fork.
pub const FORKED: &str = "fork/";
pub const SKIP_MARK: &str = "[skip ci]";

pub struct Commit {
    pub parents: Vec<Id>,
    pub files: Files,
    pub message: String,
    /// Whether only a stranger's repository has it.
    pub is_foreign: bool,
    /// Whether a worker has built it, and no push has brought it to the host.
    pub is_unsent: bool,
}

#[derive(Default)]
pub struct Commits(pub Vec<Commit>);

/// The first eight digits tell the commit and the history.
pub fn sha(history: usize, commit: Id) -> String {
    format!("c{commit:03}f{history:03}{:032}", 0)
}

/// Returns the history and the commit.
pub fn of_sha(sha: &str) -> Option<(usize, Id)> {
    Some((sha.get(5..8)?.parse().ok()?, sha.get(1..4)?.parse().ok()?))
}

impl Commits {
    /// Includes the commit itself.
    pub fn ancestors(&self, commit: Id) -> BTreeSet<Id> {
        let mut found = BTreeSet::from([commit]);
        for id in (0..=commit).rev() {
            if found.contains(&id) {
                found.extend(&self.0[id].parents);
            }
        }
        found
    }

    pub fn contains(&self, commit: Id, ancestor: Id) -> bool {
        self.ancestors(commit).contains(&ancestor)
    }

    pub fn merge_base(&self, one: Id, other: Id) -> Id {
        self.ancestors(one).intersection(&self.ancestors(other)).copied().max().unwrap_or(0)
    }

    /// The paths that differ, with their content in `new`.
    pub fn diff(&self, old: Id, new: Id) -> Changes {
        let (old, new) = (&self.0[old].files, &self.0[new].files);
        let different = old.keys().chain(new.keys()).filter(|path| old.get(*path) != new.get(*path));
        different.map(|path| (path.clone(), new.get(path).cloned())).collect()
    }

    /// The changes that a merge of `theirs` makes to `ours`. Every file has one line, so `None` is a conflict.
    pub fn merge(&self, ours: Id, theirs: Id) -> Option<Changes> {
        let base = self.merge_base(ours, theirs);
        let (own, brought) = (self.diff(base, ours), self.diff(base, theirs));
        brought.iter().all(|(path, text)| own.get(path).is_none_or(|own| own == text)).then_some(brought)
    }

    /// Whether `result` has the files of the clean merge of two commits.
    pub fn is_merge_of(&self, result: Id, ours: Id, theirs: Id) -> bool {
        self.merge(ours, theirs).is_some_and(|mut changes| {
            changes.retain(|path, text| self.0[ours].files.get(path) != text.as_ref());
            changes == self.diff(ours, result)
        })
    }

    pub fn add(&mut self, parents: Vec<Id>, changes: &Changes, message: &str) -> Id {
        let mut files = parents.first().map(|parent| self.0[*parent].files.clone()).unwrap_or_default();
        for (path, text) in changes {
            match text {
                Some(text) => files.insert(path.clone(), text.clone()),
                None => files.remove(path),
            };
        }
        self.0.push(Commit {
            parents,
            files,
            message: message.to_owned(),
            is_foreign: false,
            is_unsent: false,
        });
        self.0.len() - 1
    }
}
