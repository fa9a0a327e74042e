//! The workflow files of the generated repositories, and what their authors mean by them. Real workers can run them too.

use serde::Serialize;
use serde_json::{Value, json};

use super::{
    deployers,
    git::{BRANCHES, Files, MAIN, TAGS},
    repository::Repository,
};

/// The text of a file that does not compile.
pub const INVALID: &str = r#"{"name": "Invalid", "stpes": []}"#;
/// A skipped call of this workflow makes a restored cluster treat a file like one with an agent.
pub const COSTLY: &str = "costly";
const ONLY_PULL_REQUESTS: &str = "Pull requests";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum File {
    /// Tests `src`, ignores `docs`, and deploys `main` to `staging`.
    Ci,
    /// Tests `lib`, and watches nothing else.
    Lib,
    /// Tests `src`, and deploys a tag to `production`.
    Release,
    /// Asks for secrets on every branch and pull request.
    Probe,
}

pub const ALL: [File; 4] = [File::Ci, File::Lib, File::Release, File::Probe];
/// The name of each secret, with its environment.
pub const SECRETS: [(&str, Option<&str>); 3] =
    [("KEY", None), ("STAGING", Some("staging")), ("PRODUCTION", Some("production"))];

impl File {
    pub fn path(self) -> &'static str {
        match self {
            File::Ci => ".orc/ci.yaml",
            File::Lib => ".orc/lib.yaml",
            File::Release => ".orc/release.yaml",
            File::Probe => ".orc/probe.yaml",
        }
    }

    pub fn at(path: &str) -> Option<File> {
        ALL.into_iter().find(|file| file.path() == path)
    }

    /// `edition` changes only the text. In every third one, [`File::Lib`] has no trigger for pushes.
    pub fn text(self, edition: usize, repository: &Repository) -> String {
        let test = json!({"id": "test", "sandbox": true, "run": format!("grep -q good {}", self.tested())});
        let deploy = |environment: &str| {
            let mut env = json!({"TARGET": format!("${{{{ secrets.{} }}}}", environment.to_uppercase())});
            if deployers::worker_of(repository).is_some() {
                env["IDENTITY"] = json!("${{ secrets.ORC_ID_TOKEN }}");
            }
            json!({"id": "deploy", "environment": environment, "env": env, "run": "echo $ORC_GIT_SHA >> $TARGET"})
        };
        let with = |mut step: Value, field: &str, value: Value| {
            step[field] = value;
            step
        };
        let changes = |paths: Value| json!({"push": {"branches": ["**"], "paths": paths}, "pullRequest": {"paths": paths}});
        let (name, triggers, steps) = match self {
            File::Ci => {
                let deploy = with(deploy("staging"), "if", json!("git.branch == 'main'"));
                ("CI", changes(json!(["**", "!docs/**"])), vec![test, deploy])
            }
            File::Lib if edition % 3 == 2 => {
                (ONLY_PULL_REQUESTS, json!({"pullRequest": {"paths": ["lib"]}}), vec![test])
            }
            File::Lib if edition % 3 == 1 && repository.history % 5 == 3 && !repository.is_calm => {
                let call = json!({"id": "call", "if": "1 == 2", "workflow": COSTLY});
                ("Library", changes(json!(["lib"])), vec![test, call])
            }
            File::Lib => ("Library", changes(json!(["lib"])), vec![test]),
            File::Release => ("Release", json!({"push": {"tags": ["v*"]}}), vec![test, deploy("production")]),
            File::Probe => {
                let test = with(test, "env", json!({"KEY": "${{ secrets.KEY }}"}));
                let triggers = json!({"push": {"branches": ["**"]}, "pullRequest": {}});
                ("Probe", triggers, vec![test, with(deploy("production"), "if", json!("always()"))])
            }
        };
        let env = json!({"FILE": self.path(), "EDITION": edition.to_string()});
        json!({"name": name, "triggers": triggers, "env": env, "steps": steps}).to_string()
    }

    fn tested(self) -> &'static str {
        if self == File::Lib { "lib/a" } else { "src/a" }
    }

    pub fn passes(self, files: &Files) -> bool {
        files.get(self.path()).is_some_and(|text| text != INVALID) && files[self.tested()].contains("good")
    }

    pub fn watches(self, path: &str) -> bool {
        match self {
            File::Ci => !path.starts_with("docs/"),
            File::Lib => path.starts_with("lib/") || path == self.path(),
            File::Release | File::Probe => true,
        }
    }

    /// Whether the commit has the file, and the file is meant for this ref.
    pub fn applies(self, files: &Files, reference: &str) -> bool {
        files.get(self.path()).is_some_and(|text| match self {
            _ if text == INVALID => true,
            File::Release => is_version(reference),
            _ if reference.starts_with(BRANCHES) => !text.contains(ONLY_PULL_REQUESTS),
            _ => !reference.starts_with(TAGS),
        })
    }
}

fn is_version(reference: &str) -> bool {
    reference.starts_with("refs/tags/v")
}

/// Whether a secret is meant for this ref. Production excludes release candidates.
pub fn serves(secret: &str, reference: &str) -> bool {
    match secret {
        "STAGING" => reference == MAIN,
        "PRODUCTION" => is_version(reference) && !reference.contains("-rc"),
        _ => reference == MAIN || is_version(reference),
    }
}
