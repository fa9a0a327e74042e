//! Describes the local clone for `orc run`, so that the file of a repository runs before a push.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use orc_workflow::definition::repository::Git;
use serde_json::{Map, Value, json};

use crate::Failure;

/// Adds `git` and `clone` to the trigger of a run of `file`. Returns a line that says what the run tests.
pub(super) fn describe(file: &Path, trigger: &mut Map<String, Value>) -> Result<String, Failure> {
    let refuse = |reason: String| {
        let file = file.display();
        Failure::Usage(format!(
            "{file} runs for a commit, so it must be in a git clone that has one: {reason}"
        ))
    };
    let clone = LocalClone::around(file).map_err(refuse)?;
    let event = trigger.entry("event").or_insert_with(|| "push".into());
    let mut git = clone.head(event.as_str().unwrap_or_default()).map_err(refuse)?;
    let head = git.sha.clone();
    git.sha = clone.snapshot(&head).map_err(refuse)?;
    trigger.insert("git".to_owned(), git.to_value());
    let path = clone.root.to_string_lossy();
    let source = json!({ "path": path, "sha": git.sha, "branch": git.branch, "tag": git.tag });
    trigger.insert("clone".to_owned(), source);
    let changes = if head == git.sha { "" } else { ", with its uncommitted changes" };
    Ok(format!("Using commit {head:.7} of {}{changes}", clone.root.display()))
}

/// The commit that the clone around `file` has checked out.
pub(super) fn head_of(file: &Path) -> Option<String> {
    LocalClone::around(file).and_then(|clone| clone.read(&["rev-parse", "HEAD"])).ok()
}

/// Whether the checked-out commit of the clone around `file` is `sha` or descends from it.
pub(super) fn contains(file: &Path, sha: &str) -> bool {
    LocalClone::around(file)
        .and_then(|clone| clone.read(&["merge-base", "--is-ancestor", "--end-of-options", sha, "HEAD"]))
        .is_ok()
}

struct LocalClone {
    root: PathBuf,
}

impl LocalClone {
    fn around(file: &Path) -> Result<LocalClone, String> {
        let folder = LocalClone { root: Path::new(".").join(file.parent().unwrap_or(file)) };
        Ok(LocalClone { root: folder.read(&["rev-parse", "--show-toplevel"])?.into() })
    }

    fn head(&self, event: &str) -> Result<Git, String> {
        let commit = self.read(&["log", "-1", "--no-show-signature", "--format=%H%n%an%n%B"])?;
        let mut fields = commit.splitn(3, '\n');
        let [sha, author, message] = [(); 3].map(|()| fields.next().unwrap_or_default().to_owned());
        let branch = Some(self.read(&["branch", "--show-current"])?).filter(|name| !name.is_empty());
        let tag =
            if branch.is_some() { None } else { self.read(&["describe", "--tags", "--exact-match"]).ok() };
        let remote = self.read(&["remote", "get-url", "origin"]);
        let repo = name_of(&remote.unwrap_or_else(|_| self.root.display().to_string()));
        let (branch, tag) = if event == "pull_request" { (None, None) } else { (branch, tag) };
        Ok(Git { repo, event: event.to_owned(), sha, branch, tag, author, message, ..Git::default() })
    }

    /// Returns a commit with all files that are not ignored. The user's index and refs stay as they are.
    fn snapshot(&self, head: &str) -> Result<String, String> {
        if self
            .read(&["--no-optional-locks", "status", "--porcelain", "--untracked-files=normal"])?
            .is_empty()
        {
            return Ok(head.to_owned());
        }
        let folder = tempfile::tempdir().map_err(|error| error.to_string())?;
        let index = folder.path().join("index");
        let staged = self.read(&["write-tree"])?;
        let aside = |arguments: &[&str]| output_of(self.command(arguments).env("GIT_INDEX_FILE", &index));
        aside(&["read-tree", &staged])?;
        aside(&["add", "--all"])?;
        let tree = aside(&["write-tree"])?;
        let mut commit =
            self.command(&["-c", "user.name=orc", "-c", "user.email=orc@localhost", "commit-tree"]);
        output_of(commit.args(["--no-gpg-sign", "-p", head, "-m", "Uncommitted changes", &tree]))
    }

    fn read(&self, arguments: &[&str]) -> Result<String, String> {
        output_of(&mut self.command(arguments))
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("git");
        // Git sets these for its hooks, and they would make `.orc` the root of the clone.
        command.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").current_dir(&self.root).args(arguments);
        command
    }
}

fn output_of(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|error| format!("git cannot be started: {error}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end_matches('\n').to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// The path in the URL of a repository, or the last part of a local path. It never includes credentials.
fn name_of(url: &str) -> String {
    let url = url.trim_start_matches("file://").split('?').next().unwrap_or_default().trim_end_matches('/');
    let path = match url.split_once("://") {
        Some((_, rest)) => rest.split_once('/').map_or("", |(_, path)| path),
        None => url.split_once(':').or(url.rsplit_once('/')).map_or(url, |(_, path)| path),
    };
    path.trim_end_matches(".git").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_local_run_gets_uncommitted_files_and_leaves_the_clone_unchanged() {
        let folder = tempfile::tempdir().unwrap();
        let (clone, file) = (LocalClone { root: folder.path().to_owned() }, folder.path().join("ci.yaml"));
        let git = |line: &str| clone.read(&line.split(' ').collect::<Vec<_>>()).unwrap();
        let described = || {
            let mut trigger = Map::new();
            describe(&file, &mut trigger).map(|_| Value::Object(trigger))
        };
        git("init -b work");
        assert!(described().unwrap_err().to_string().contains("must be in a git clone"));
        git("-c user.name=Ann -c user.email=a@example.test commit --no-gpg-sign --allow-empty -m First");
        let clean = described().unwrap();
        assert_eq!(
            ["branch", "message", "event"].map(|field| &clean["git"][field]),
            ["work", "First", "push"]
        );
        assert_eq!(clean["clone"]["sha"], git("rev-parse HEAD"));
        assert_eq!(clone.head("pull_request").unwrap().branch, None);

        for name in [".gitignore", "ignored", "new"] {
            std::fs::write(folder.path().join(name), "ignored").unwrap();
        }
        let changed = described().unwrap();
        assert_eq!(changed["git"]["message"], "First");
        assert_eq!(changed["git"]["sha"], changed["clone"]["sha"]);
        let snapshot = changed["clone"]["sha"].as_str().unwrap();
        assert_eq!(git(&format!("ls-tree --name-only {snapshot}")), ".gitignore\nnew");
        assert_eq!(git("status --porcelain"), "?? .gitignore\n?? new");
    }

    #[test]
    fn the_name_of_a_repository_has_no_credentials() {
        let urls = ["https://ann:token@git.test:3000/acme/shop.git", "git@git.test:acme/shop", "/srv/shop/"];
        assert_eq!(urls.map(name_of), ["acme/shop", "acme/shop", "shop"]);
    }
}
