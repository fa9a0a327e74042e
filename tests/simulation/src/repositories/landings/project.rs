//! The files of a project with landings: what an issue changes, and which trees pass.

use serde::Serialize;

use crate::repositories::{
    files::File,
    git::{Changes, Files},
};

/// People and agents add files to these folders, and only a forced push removes a note.
pub const NOTES: &str = "notes/";
pub const SOLUTIONS: &str = "solutions/";
/// Each round that edits adds a file here, which only a forced push removes.
pub const DRAFTS: &str = "drafts/";
/// The file that people and several agents edit.
pub const SHARED: &str = "shared";
/// A tree with this file fails its tests.
pub const BROKEN: &str = "broken";
/// A tree with this file fails the check of another CI system.
const UNTIDY: &str = "untidy";
/// The tests of `CALLER` need `LIBRARY`.
const CALLER: &str = "caller";
const LIBRARY: &str = "library";
const CI: &str = r#"{"name": "CI", "triggers": {"pullRequest": {}}, "steps": [{"id": "test", "sandbox": true, "run": "./test"}]}"#;
const QUEUE: &str = r#"{"name": "Queue", "triggers": {"comment": {"command": "/orc merge"}}, "steps": [{"action": "repo.land"}]}"#;

/// What the first round of an issue does, besides adding its solution.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum Task {
    /// Nothing else. No writer objects to such a change.
    Clean,
    EditShared,
    AddCaller,
    RemoveLibrary,
    Break,
    Litter,
}

impl Task {
    pub fn edits(self, issue: u64) -> Changes {
        let (path, text) = match self {
            Task::Clean => return Changes::new(),
            Task::EditShared => (SHARED, Some(issue)),
            Task::AddCaller => (CALLER, Some(issue)),
            Task::RemoveLibrary => (LIBRARY, None),
            Task::Break => (BROKEN, Some(issue)),
            Task::Litter => (UNTIDY, Some(issue)),
        };
        Changes::from([(path.to_owned(), text.map(|issue| format!("issue {issue}")))])
    }
}

pub fn first_files() -> Changes {
    let files = [
        (File::Ci.path(), CI),
        (".orc/land.yaml", include_str!("land.yaml")),
        (".orc/plan.yaml", include_str!("plan.yaml")),
        (".orc/queue.yaml", QUEUE),
        (super::WORKFLOW, "on: pull_request"),
        (SHARED, "first"),
        (LIBRARY, "first"),
    ];
    files.into_iter().map(|(path, text)| (path.to_owned(), Some(text.to_owned()))).collect()
}

pub fn passes(files: &Files) -> bool {
    !files.contains_key(BROKEN) && !lacks_library(files)
}

pub fn is_tidy(files: &Files) -> bool {
    !files.contains_key(UNTIDY)
}

/// The edits after which a tree passes all checks.
pub fn repairs(files: &Files) -> Changes {
    let mut edits = Changes::from([BROKEN, UNTIDY].map(|path| (path.to_owned(), None)));
    if lacks_library(files) {
        edits.insert(LIBRARY.to_owned(), Some("restored".to_owned()));
    }
    edits
}

fn lacks_library(files: &Files) -> bool {
    files.contains_key(CALLER) && !files.contains_key(LIBRARY)
}
