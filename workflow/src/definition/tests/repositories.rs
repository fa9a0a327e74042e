//! Tests the files of repositories: their defaults, their triggers and the files that they use.

use super::*;
use crate::definition::repository::{Files, Git, is_workflow_path, missing_files, without_pieces};

const MAIN: &str = ".orc/ci.yaml";

/// Fetches the files as a node does. Also returns the paths that were requested.
fn of_commit(commit: &[(&str, &str)]) -> (Result<Compiled, String>, Vec<String>) {
    let mut files = Files::new();
    for _ in 0..=commit.len() {
        for path in missing_files(MAIN, &files) {
            let found = commit.iter().find(|(known, _)| *known == path);
            files.insert(path, found.map(|(_, text)| text.as_bytes().to_vec()));
        }
    }
    assert_eq!(missing_files(MAIN, &files), [""; 0]);
    let compiled = Compiler::new(&ClusterConfig::default()).repository_file(MAIN, &files);
    (compiled.map_err(|errors| errors.render(MAIN)), files.into_keys().collect())
}

pub(super) fn file(top: &str, step: &str) -> Result<Compiled, String> {
    of_commit(&[(MAIN, &format!("name: CI\n{top}\nsteps: [{{ id: a, {step} }}]"))]).0
}

#[test]
fn the_file_of_a_repository_gets_strict_defaults_and_a_checkout() {
    let first = file("", "run: x, env: { T: '${{ secrets.TOKEN }}' }, reports: { junit: a.xml }").unwrap();
    let step = &first.definition.steps[0];
    assert_eq!((step.retry.limit, step.timeout), (1, Duration::from_hours(1)));
    assert!(step.options.workspace.is_some() && first.definition.has_default_timeout());
    assert!(step.labels.contains_key("orc.checkout") && step.labels.contains_key("orc.reports"));
    let setup = &task(step).1["orc.setup"];
    assert_eq!(
        json!([setup["checkout"]["depth"], setup["mergeStreams"], setup["reports"]]),
        json!([1, true, { "junit": ["a.xml"] }])
    );
    assert_eq!(first.secrets, ["TOKEN"]);
    assert!(first.refuse_repository_file().is_err());
    let source = first.definition.source.as_str();
    assert_eq!(compiled(source).definition, first.definition, "the source alone gives the same definition");
    assert_eq!(schema::mistakes(source), [""; 0]);
}

#[test]
fn a_checkout_can_be_changed_or_turned_off() {
    let checkout =
        |top| task(&file(top, "run: x").unwrap().definition.steps[0]).1["orc.setup"]["checkout"].take();
    assert_eq!(checkout("checkout: false"), Value::Null);
    let full = checkout("checkout: { depth: 0, lfs: true }");
    assert_eq!(json!([full["depth"], full["lfs"], full["submodules"]]), json!([0, true, false]));
}

#[test]
fn risks_and_useless_filters_are_errors_in_a_repository() {
    for (top, step, expected) in [
        ("", "run: x, shell: '${{ git.branch }}'", ".orc/ci.yaml:3:33 error: the worker executes"),
        ("", "run: x, workdir: ..", "`workdir` leaves"),
        ("", "run: x, cache: { key: k }", "leaves no files"),
        ("", "run: x, retry: { delay: 1s }", "needs `limit`"),
        ("", "run: x, if: git.brnch == 'a'", "`git` has no `brnch`"),
        ("", "run: x, reports: a.xml", "reports: { junit"),
        ("concurrency: { group: a, scope: cluster }", "run: x", "cannot join a group"),
        ("checkout: 1", "run: x", "`checkout` must be"),
        ("inputs: { a: { required: true } }", "run: x", "a push gives no inputs"),
        ("triggers: { event: { type: a } }", "run: x", "cannot have the trigger `event`"),
        ("triggers: { pullRequest: { tags: a } }", "run: x", "unknown field `tags`"),
        ("triggers: { push: { paths: '!docs/**' } }", "run: x", "select nothing"),
        ("triggers: { push: { paths: '**.js' } }", "run: x", "whole folders"),
        ("triggers: { push: { paths: docs/ } }", "run: x", "from the root"),
        ("triggers: { push: { tags: 'v[0-9]+' } }", "run: x", "does not repeat"),
        ("triggers: { push: { branches: refs/heads/main } }", "run: x", "the name alone"),
    ] {
        let errors = file(top, step).expect_err(expected);
        assert!(errors.contains(expected), "{expected}: {errors}");
    }
}

#[test]
fn triggers_select_branches_tags_and_pull_requests() {
    let text = |name: &str| Some(name.to_owned());
    let changes = [
        ("main", Git { branch: text("main"), ..Git::default() }),
        ("fix/a", Git { branch: text("fix/a"), ..Git::default() }),
        ("v1", Git { tag: text("v1"), ..Git::default() }),
        ("pr", Git { pr: Some(1), base: text("main"), ..Git::default() }),
    ];
    for (top, expected) in [
        ("", "main fix/a v1 pr"),
        ("triggers: {}", ""),
        ("triggers:\n  push:", "main fix/a v1"),
        ("triggers: { push: { branches: '*' } }", "main"),
        ("triggers: { push: { branches: ['**', '!main'], tags: 'v*' } }", "fix/a v1"),
        ("triggers: { push: { tags: '**' }, pullRequest: { branches: next } }", "v1"),
        ("triggers: { push: false, pullRequest: { branches: main } }", "pr"),
    ] {
        let triggers = file(top, "run: x").unwrap().triggers;
        let found: Vec<_> =
            changes.iter().filter_map(|(name, git)| triggers.of_change(git).map(|_| *name)).collect();
        assert_eq!(found.join(" "), expected, "{top}");
    }
}

#[test]
fn the_last_matching_pattern_decides_about_a_path() {
    let top = "triggers: { push: { paths: ['**', '!docs/**', '**/*.py'] } }";
    let trigger = file(top, "run: x").unwrap().triggers.push.unwrap();
    for (changed, runs) in
        [("docs/a/b.md", false), ("docs/a.md .env", true), ("docs/conf.py", true), ("", false)]
    {
        let changed: Vec<_> = changed.split_whitespace().map(str::to_owned).collect();
        assert_eq!(trigger.matches_paths(&changed), runs, "{changed:?}");
    }
}

#[test]
fn used_files_come_only_from_the_commit() {
    let (found, requested) = of_commit(&[
        (MAIN, "name: CI\nsteps: [{ uses: ../ci/a.yaml }]"),
        ("ci/a.yaml", "steps: [{ uses: b.yaml }]"),
        ("ci/b.yaml", "steps: [{ run: x, workdir: .. }]"),
    ]);
    assert_eq!(requested, [MAIN, "ci/a.yaml", "ci/b.yaml"]);
    assert!(found.unwrap_err().starts_with("ci/b.yaml:1:"));
    for (path, expected, count) in
        [("../Cargo.toml", "no such file", 2), ("../../a.yaml", "outside", 1), ("/a.yaml", "absolute", 1)]
    {
        let (found, requested) = of_commit(&[(MAIN, &format!("name: CI\nsteps: [{{ uses: {path} }}]"))]);
        assert!(found.unwrap_err().contains(expected) && requested.len() == count, "{path}: {requested:?}");
    }
    assert_eq!([MAIN, ".orc/a/b.yaml", ".orc/a.md"].map(is_workflow_path), [true, false, false]);
}

#[test]
fn a_used_file_does_not_also_run_on_its_own() {
    let (user, deploy) = ("name: A\nsteps: [{ uses: b.yaml }]", "name: B\nsteps: [{ run: x }]");
    let paths = [".orc/a.yaml", ".orc/b.yaml"].map(str::to_owned);
    for (texts, count) in [
        ([user, deploy], 1),
        (["steps: [", deploy], 1),
        ([deploy, "templates: {}"], 1),
        ([deploy, "steps: [{ run: x }]"], 2),
        ([user, "triggers: { push: {} }\nsteps: [{ run: x }]"], 2),
        ([user, "steps: [{ uses: a.yaml }]"], 2),
    ] {
        let files = paths.iter().cloned().zip(texts.map(|text| Some(text.as_bytes().to_vec()))).collect();
        assert_eq!(without_pieces(&paths, &files), paths[..count], "{texts:?}");
    }
}

#[test]
fn a_run_is_labelled_and_titled_by_its_commit() {
    let git = Git { pr: Some(7), message: "Fix\u{1b}${{ 1 }}\n\nBody".into(), ..Git::default() };
    let labels = |top| json!(file(top, "run: x").unwrap().labels_of_run(&"{}".into(), Some(&git.trigger())));
    assert_eq!(labels(""), json!({ "pr": "7", "orc.title": "Fix ${{ 1 }}" }));
    let own = "inputs: {}\ntitle: 'PR ${{ git.pr }}'\nlabels: { a: '${{ git.fork }}' }";
    assert_eq!(labels(own), json!({ "pr": "7", "orc.title": "PR 7", "a": "false" }));
}

#[test]
fn an_issue_needs_a_label_and_a_failure_a_workflow_file() {
    let both =
        file("triggers: { issue: { label: to do }, failure: { file: .orc/a.yml } }", "run: x").unwrap();
    assert_eq!(both.triggers.issue_label.as_deref(), Some("to do"));
    assert_eq!(both.triggers.failed_file.as_deref(), Some(".orc/a.yml"));
    assert!(file("triggers: { failure: { file: .github/workflows/ci.yml } }", "run: x").is_ok());
    for (trigger, expected) in
        [("issue: {}", "needs `label`"), ("failure: { file: a.yml }", "a path such as")]
    {
        let error = file(&format!("triggers: {{ {trigger} }}"), "run: x").map(drop).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_review_has_a_sandbox_no_secret_and_no_other_trigger() {
    let top = "triggers: { review: { branches: [main] }, comment: { command: /orc review } }";
    let Compiled { triggers, definition, .. } = file(top, "run: x").unwrap();
    assert!(definition.steps[0].labels.contains_key("orc.sandbox"));
    assert_eq!(["main", "next"].map(|base| triggers.of_review(base).is_some()), [true, false]);
    assert_eq!(triggers.arguments_in(" /orc  review the tests\r"), Some(vec!["the", "tests"]));
    for line in ["/orc", "/orc reviews", "> /orc review", ""] {
        assert_eq!(triggers.arguments_in(line), None, "{line}");
    }
    for (trigger, step, expected) in [
        ("review: {}", "run: x, sandbox: false", "always has a sandbox"),
        ("review: {}", "run: x, env: { A: '${{ secrets.A }}' }", "gets no secrets"),
        ("review: {}, pullRequest: {}", "run: x", "no other trigger"),
        ("comment: {}", "run: x", "needs `command`"),
        ("comment: { command: review }", "run: x", "like /review"),
    ] {
        let error = file(&format!("triggers: {{ {trigger} }}"), step).map(drop).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_comparison_with_an_unknown_event_gets_a_warning() {
    for (condition, count) in [
        ("git.event == 'pullRequest'", 1),
        ("'tag' != git.event", 1),
        ("git.event in ['push', 'cron', 'pr']", 2),
        ("git.event == 'pull_request' && git.base in ['main', 'next']", 0),
        ("git.event == 'pull' + '_request' || git.event.startsWith('pull')", 0),
    ] {
        let warnings = file("", &format!("run: x, if: \"{condition}\"")).unwrap().warnings;
        assert_eq!(warnings.len(), count, "{condition}: {warnings:?}");
        assert!(warnings.iter().all(|warning| warning.contains("push, pull_request, schedule")));
    }
}

#[test]
fn a_matrix_that_misses_the_files_of_an_earlier_script_gets_a_warning() {
    for (build, test, count) in [
        ("run: x", "run: x", 1),
        ("steps: [{ id: c, run: x }]", "steps: [{ id: d, run: x }]", 1),
        ("run: x", "run: x, workspace: true", 0),
        ("run: x", "run: x, workspace: default", 0),
        ("run: x", "run: x, needs: []", 0),
        ("run: x", "action: echo", 0),
        ("run: x, workspace: true", "run: x", 0),
        ("run: x, artifacts: { dist: dist }", "run: x, files: [a.dist]", 0),
    ] {
        let warnings =
            file("", &format!("{build} }}, {{ id: b, matrix: {{ n: [1] }}, {test}")).unwrap().warnings;
        let found = warnings.iter().filter(|warning| warning.contains("a new workspace")).count();
        assert_eq!(found, count, "{build}, {test}: {warnings:?}");
    }
}

#[test]
fn a_call_keeps_its_list_of_secrets_or_gets_a_warning() {
    for (fields, expected, warning_count) in [
        ("inputs: {}", None, 1),
        ("detach: true", None, 0),
        ("secrets: []", Some(""), 0),
        ("secrets: [A, B], environment: production, matrix: { n: [1] }", Some("A B"), 0),
    ] {
        let Compiled { definition, warnings, .. } = file("", &format!("workflow: notify, {fields}")).unwrap();
        let call =
            definition.all_steps().find(|step| matches!(step.kind, StepKind::Workflow { .. })).unwrap();
        let passed = call.options.passed_secrets.as_ref().map(|names| names.join(" "));
        assert_eq!((passed.as_deref(), warnings.len()), (expected, warning_count), "{fields}: {warnings:?}");
        assert_eq!(schema::mistakes(definition.source.as_str()), [""; 0]);
    }
    assert!(file("", "workflow: notify, secrets: [lower]").is_err());
}

#[test]
fn only_a_merge_needs_a_worker_that_can_merge() {
    for merge in [true, false] {
        let definition = file(&format!("checkout: {{ merge: {merge} }}"), "run: x").unwrap().definition;
        let step = &definition.steps[0];
        assert_eq!(task(step).1["orc.setup"]["checkout"].get("merge").is_some(), merge);
        assert_eq!(step.labels.contains_key("orc.checkout.merge"), merge);
        assert_eq!(schema::mistakes(definition.source.as_str()), [""; 0]);
    }
}

#[test]
fn a_file_on_disk_needs_no_trigger_in_the_folder_of_workflows() {
    for (path, expected) in [("shop/.orc/ci.yaml", true), (".orc/parts/ci.yaml", false), ("ci.yaml", false)] {
        let text = b"name: CI\nsteps: [{ id: a, run: x }]";
        let compiled =
            Compiler::new(&ClusterConfig::default()).file_of_clone(std::path::Path::new(path), text).unwrap();
        assert_eq!(compiled.is_of_repository, expected, "{path}");
    }
}

#[test]
fn paths_reach_into_folders_and_submodules() {
    let table = [
        ("[src]", "src/a/b", false, true),
        ("['*']", "src/a", false, false),
        ("['**', '!docs']", "docs/a", false, false),
        ("['**', '!*']", "src/a", false, true),
        ("['vendor/lib/**']", "vendor/lib", true, true),
        ("['vendor/*/src/*.c']", "vendor/lib", true, true),
        ("['**/*.c']", "vendor/lib", true, true),
        ("['src/**']", "vendor/lib", true, false),
        ("['**', '!vendor/**']", "vendor/lib", true, false),
        ("['**', '!**/*.md']", "vendor/lib", true, true),
    ];
    let git = crate::definition::repository::Git { branch: Some("main".into()), ..Default::default() };
    for (paths, changed, is_submodule, expected) in table {
        let text = format!("name: CI\ntriggers: {{ push: {{ paths: {paths} }} }}\nsteps: [{{ run: x }}]");
        let compiled = Compiler::new(&ClusterConfig::default()).text(&text).unwrap();
        let trigger = compiled.triggers.of_change(&git).unwrap();
        let matches = if is_submodule {
            trigger.matches_below(changed)
        } else {
            trigger.matches_paths(&[changed.into()])
        };
        assert_eq!(matches, expected, "{paths} {changed}");
    }
}
