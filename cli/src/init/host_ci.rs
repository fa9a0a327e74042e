//! Finds the CI that a project already has on its host.

use std::{fs, path::Path};

use orc_workflow::definition::repository::{HOST_FOLDERS, HostFile, is_host_workflow_path};

const GITLAB_FILE: &str = ".gitlab-ci.yml";
/// The clone need not know the host's default branch.
const USUAL_TARGETS: [&str; 4] = ["main", "master", "develop", "trunk"];

/// The path of a file with which the host tests pull requests.
pub(super) fn find(root: &Path) -> Option<String> {
    let names = |folder: &'static str| {
        let entries = fs::read_dir(root.join(folder)).into_iter().flatten().flatten();
        entries.map(move |entry| format!("{folder}/{}", entry.file_name().to_string_lossy()))
    };
    let tests = |path: &String| {
        let file = HostFile::read(&fs::read(root.join(path)).unwrap_or_default());
        USUAL_TARGETS.iter().any(|target| file.tests_pull_requests(target))
    };
    let workflow = HOST_FOLDERS
        .into_iter()
        .flat_map(names)
        .filter(|path| is_host_workflow_path(path))
        .filter(tests)
        .min();
    workflow.or_else(|| root.join(GITLAB_FILE).is_file().then(|| GITLAB_FILE.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_workflow_that_runs_scripts_for_pull_requests_counts() {
        const TESTS: &str = "jobs: { test: { steps: [{ run: npm test }] } }";
        const LABELS: &str = "jobs: { label: { steps: [{ uses: actions/labeler@v5 }] } }";
        for (path, on, jobs, counts) in [
            (".github/workflows/ci.yml", "[push, pull_request]", TESTS, true),
            (".gitea/workflows/ci.yaml", "{ pull_request: { branches: [master] } }", TESTS, true),
            (".github/workflows/ci.yml", "{ push: { tags: [v*] } }", TESTS, false),
            (".github/workflows/ci.yml", "{ pull_request: { types: [opened] } }", TESTS, false),
            (".github/workflows/labels.yml", "pull_request", LABELS, false),
            (".github/workflows/ci.yml.off", "pull_request", TESTS, false),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let file = folder.path().join(path);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, format!("on: {on}\n{jobs}\n")).unwrap();
            assert_eq!(find(folder.path()).as_deref(), counts.then_some(path), "{path} on {on}");
        }
    }
}
