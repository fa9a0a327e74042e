//! The first files for small projects of each kind.

use orc_domain::ClusterConfig;
use orc_workflow::definition::Compiler;

use super::*;

const PACKAGE: (&str, &str) = ("package.json", "\u{feff}{\"scripts\": {\"test\": \"jest\"}}\r\n");

pub(super) fn folder_with(files: &[(&str, &str)]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    folder
}

/// A machine that has each program, in a new version.
pub(super) fn with_all(_: &str) -> Option<Vec<u32>> {
    Some(vec![99])
}

/// The written file must have all `parts`, and must compile without a warning.
#[track_caller]
fn check(files: &[(&str, &str)], parts: &[&str]) {
    let folder = folder_with(files);
    let (path, ..) = write(folder.path(), &with_all).unwrap();
    let text = fs::read_to_string(&path).unwrap();
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} are not all in:\n{text}");
    let compiled = Compiler::new(&ClusterConfig::default()).file_of_clone(&path, text.as_bytes());
    assert_eq!(compiled.unwrap().warnings, [""; 0], "{text}");
}

#[test]
fn a_first_file_has_no_sandbox() {
    let file = "name: CI\nstrict: \"0.4\"\ntriggers: { push: {}, pullRequest: {} }\nsteps:\n  - id: test\n";
    check(&[("go.mod", "")], &[file]);
}

#[test]
fn the_lock_file_chooses_the_package_manager() {
    check(&[PACKAGE], &["strict: \"0.4\"", "run: npm install\n", "run: npm test\n"]);
    check(&[PACKAGE, ("package-lock.json", "{}")], &["run: npm ci\n"]);
    check(&[PACKAGE, ("pnpm-lock.yaml", "lockfileVersion: '6.0'")], &["pnpm@8 install --frozen-lockfile"]);
    check(&[PACKAGE, ("yarn.lock", "# yarn lockfile v1")], &["yarn@1 install --frozen-lockfile"]);
    check(&[PACKAGE, ("yarn.lock", "__metadata:")], &["cli-dist@4 yarn install --immutable"]);
    for (declared, used) in [("pnpm@9.1.0+sha512.ab", "pnpm@9.1.0 test"), ("pnpm@$(id)", "pnpm@10 test")] {
        let manifest = json!({ "packageManager": declared }).to_string();
        check(&[("package.json", manifest.as_str()), ("pnpm-lock.yaml", "")], &[used]);
    }
}

#[test]
fn python_gets_its_test_dependencies_in_a_virtual_environment() {
    let extra = ("pyproject.toml", "[project.optional-dependencies]\ndev = []\ntests = []");
    check(&[extra], &["python3 -m venv .venv", "pip install -e '.[tests]' pytest"]);
    check(&[extra], &["--junitxml=.venv/junit.xml\n", "reports: { junit: .venv/junit.xml }"]);
    check(&[extra, ("uv.lock", "")], &["uv sync --frozen --extra tests\n"]);
    let group = "[build-system]\nrequires = ['hatch-vcs']\n[dependency-groups]\ntest = []";
    check(&[("pyproject.toml", group)], &["--upgrade pip", "-e . --group test pytest", "depth: 0"]);
    check(&[("pyproject.toml", "[tool.poetry]")], &["poetry install\n"]);
    let lists = [("requirements.txt", ""), ("requirements-dev.txt", "")];
    check(&lists, &["pip install -r requirements.txt -r requirements-dev.txt pytest"]);
    check(&[lists[0], ("manage.py", "")], &["run: python manage.py test"]);
}

#[test]
fn the_suggested_tool_has_a_version_that_the_project_supports() {
    for (range, major) in [("*", 22), (">= 0.10", 22), (">=24", 24), ("^18 || ^20", 18), (">=18 <21", 18)] {
        let manifest = json!({ "engines": { "node": range } }).to_string();
        let tools = format!("# tools: {{ node: {major} }}");
        check(&[("package.json", manifest.as_str())], &[tools.as_str()]);
    }
    for (range, minor) in [(">=3.9", 12), (">=3.13", 13), ("==3.11.*", 11), (">=3.9,<3.12", 9), (">=3", 12)] {
        let manifest = format!("[project]\nrequires-python = '{range}'");
        let tools = format!("# tools: {{ python: \"3.{minor}\" }}");
        check(&[("pyproject.toml", manifest.as_str())], &[tools.as_str()]);
    }
}

#[test]
fn each_language_of_a_project_gets_its_steps() {
    check(&[("Cargo.toml", ""), ("Cargo.lock", "")], &["run: cargo test --workspace --locked\n"]);
    check(&[("go.mod", ""), PACKAGE], &["id: test_node\n", "id: test_go\n    run: go test ./...\n"]);
    check(&[("go.mod", ""), ("package.json", "{}")], &["steps:\n  - id: test\n    run: go test"]);
}

#[test]
fn nothing_is_overwritten_and_a_failure_writes_nothing() {
    let folder = folder_with(&[PACKAGE]);
    let (path, ..) = write(folder.path(), &with_all).unwrap();
    fs::write(&path, "mine").unwrap();
    assert!(matches!(write(folder.path(), &with_all), Err(Failure::FileExists(_))));
    assert_eq!(fs::read_to_string(&path).unwrap(), "mine");
    for (file, reason) in [(("notes.txt", ""), "found no"), (("package.json", "{"), "package.json: EOF")] {
        let folder = folder_with(&[file]);
        let error = write(folder.path(), &with_all).unwrap_err().to_string();
        assert!(error.contains(reason) && !folder.path().join(FOLDER).exists(), "{error}");
    }
}

#[test]
fn bun_runs_the_script_or_its_own_runner() {
    let lock = ("bun.lock", "");
    check(&[PACKAGE, lock], &["run: npx --yes bun@1 install --frozen-lockfile\n", "bun@1 run test\n"]);
    check(
        &[("package.json", r#"{"packageManager": "bun@1.2.3"}"#), ("a.test.ts", "")],
        &["bun@1.2.3 install\n", "bun@1.2.3 test\n"],
    );
}

#[test]
fn java_uses_the_wrapper_and_reads_the_reports() {
    let pom = ("pom.xml", "<java.version>19</java.version><release>${v}</release>");
    check(
        &[pom],
        &["run: mvn --batch-mode verify\n", "junit: \"**/target/*-reports/TEST-*.xml\"", "java: 21"],
    );
    check(&[pom, ("mvnw", "")], &["run: bash mvnw --batch-mode"]);
    check(&[("build.gradle.kts", "jvmToolchain(25)")], &["run: gradle --no-daemon test\n", "java: 25"]);
    check(&[("settings.gradle", ""), ("gradlew", "")], &["run: bash gradlew --no-daemon test\n", "java: 17"]);
}

#[test]
fn php_and_ruby_find_their_runners() {
    check(
        &[("composer.json", r#"{"scripts": {"test": ["a"]}}"#)],
        &["composer install", "--timeout=0 test\n"],
    );
    check(&[("composer.json", "{}"), ("phpunit.xml.dist", "")], &["run: vendor/bin/phpunit\n"]);
    check(&[("composer.json", r#"{"require-dev": {"pestphp/pest": "*"}}"#)], &["bin/pest\n"]);
    let (gems, spec, test) = (("Gemfile", ""), ("spec/a/b_spec.rb", ""), ("test/a_test.rb", ""));
    check(
        &[gems, spec, (".ruby-version", "ruby-3.3.1\n")],
        &["bundle install", "run: bundle exec rspec\n", "ruby: \"3.3\""],
    );
    check(&[gems, spec, test, ("Rakefile", "")], &["bundle exec rspec\n      bundle exec rake test\n"]);
    check(&[gems, test], &["run: |\n      bundle exec ruby -Ilib"]);
}

/// Compares the recipes, each as `LANGUAGE in FOLDER`, and the manifests without a step.
#[track_caller]
fn check_survey(files: &[(&str, &str)], tested: &str, untested: &[&str]) {
    let survey = survey::of(folder_with(files).path()).unwrap();
    assert_eq!(
        (&*survey.description(), survey.untested),
        (tested, untested.iter().map(ToString::to_string).collect())
    );
    check(files, &Vec::from_iter(untested.first().map(|_| "\n# No step tests ")));
}

#[test]
fn a_second_language_is_tested_or_named() {
    check_survey(&[PACKAGE, ("Gemfile", ""), ("spec/cart_spec.rb", "")], "Node and Ruby", &[]);
    check_survey(
        &[PACKAGE, ("Gemfile", ""), ("mix.exs", ""), ("src/a/b/App.csproj", "")],
        "Node",
        &["Gemfile", "mix.exs", "src/a/b/App.csproj"],
    );
    let workspace = ("pyproject.toml", "[tool.uv.workspace]\nmembers = ['backend']");
    let files = [
        workspace,
        ("uv.lock", ""),
        ("backend/pyproject.toml", "[project]"),
        ("backend/tests/test_a.py", ""),
        PACKAGE,
        ("bun.lock", ""),
    ];
    check_survey(&files, "Bun and Python", &[]);
    check(&files, &["uv sync --frozen --all-packages\n"]);
    check_survey(
        &[
            ("go.mod", ""),
            ("node_modules/a/package.json", ""),
            (".cache/go.mod", ""),
            ("sub/.git", ""),
            ("sub/go.mod", ""),
        ],
        "Go",
        &[],
    );
}

#[test]
fn a_project_one_folder_down_gets_its_own_steps() {
    let files = [
        ("backend/pom.xml", ""),
        ("frontend/package.json", PACKAGE.1),
        ("docs/package.json", PACKAGE.1),
        ("a/b/go.mod", ""),
    ];
    check_survey(&files, "Maven in backend and Node in frontend", &["docs/package.json", "a/b/go.mod"]);
    check(&files, &["  - id: test_frontend\n    workdir: frontend\n    run: npm test\n"]);
    check_survey(
        &[("go.mod", ""), ("v2/go.mod", ""), ("bad/package.json", "{")],
        "Go and Go in v2",
        &["bad/package.json"],
    );
    let odd =
        ["a-b/go.mod", "a b/go.mod", "10/go.mod", "null/go.mod", "${{ x }}/go.mod", "a\nsteps: 1/go.mod"]
            .map(|path| (path, ""));
    check(&odd, &["workdir: \"a b\"", "workdir: \"10\"", "workdir: \"null\"", "a\\nsteps: 1/go.mod"]);
}

#[test]
fn the_members_of_a_workspace_are_tested_once() {
    let cargo = ("Cargo.toml", "[workspace]\nmembers = ['cli', 'crates/*']");
    check_survey(
        &[cargo, ("cli/Cargo.toml", ""), ("crates/a/Cargo.toml", ""), ("fuzz/Cargo.toml", "")],
        "Rust",
        &["fuzz/Cargo.toml"],
    );
    let pom = ("pom.xml", "<module>a</module><!-- <module>old/x</module> -->");
    check_survey(
        &[pom, ("a/pom.xml", "<module>b</module>"), ("a/b/pom.xml", ""), ("old/x/pom.xml", "")],
        "Maven",
        &["old/x/pom.xml"],
    );
    let gradle = ["settings.gradle", "app/build.gradle", "a/own/settings.gradle", "a/own/build.gradle"]
        .map(|path| (path, ""));
    check_survey(&gradle, "Gradle", &["a/own/build.gradle"]);
    let member = ("packages/a/package.json", PACKAGE.1);
    let root =
        |script: &str| json!({ "workspaces": ["packages/*"], "scripts": { "test": script } }).to_string();
    check_survey(&[("package.json", &root("turbo run test")), member], "Node", &[]);
    check(&[("package.json", &root("node check.js")), member], &["npm test\n      npm test --workspaces"]);
    let cargo = ("Cargo.toml", "[workspace]\nmembers = ['crates/*']\nexclude = ['crates/b']");
    check_survey(
        &[cargo, ("crates/a/Cargo.toml", ""), ("crates/b/Cargo.toml", "")],
        "Rust",
        &["crates/b/Cargo.toml"],
    );
    let pom = ("pom.xml", "<profiles><module>x/it</module></profiles>");
    check_survey(&[pom, ("x/it/pom.xml", "")], "Maven", &["x/it/pom.xml"]);
    check(
        &[("package.json", &root("echo no test specified")), member],
        &["run: npm test --workspaces --if-present\n"],
    );
    let pnpm = [
        ("package.json", "{}"),
        ("pnpm-lock.yaml", ""),
        ("pnpm-workspace.yaml", "packages: ['packages/**']"),
        member,
    ];
    check(&pnpm, &["pnpm@10 --recursive test\n"]);
}

#[test]
fn tools_are_turned_on_where_the_machine_lacks_a_version() {
    let pnpm = json!({ "packageManager": "pnpm@11.1.0", "scripts": { "test": "a" } }).to_string();
    let folder = folder_with(&[("package.json", &pnpm), ("pnpm-lock.yaml", ""), ("pom.xml", "")]);
    let survey = survey::of(folder.path()).unwrap();
    let choose = |programs: &[(&str, &[u32])]| {
        let machine = |name: &str| {
            programs.iter().find(|(known, _)| *known == name).map(|(_, version)| version.to_vec())
        };
        let choice = tools::choose(&survey.recipes, &machine);
        (render::tools_line(&choice).unwrap(), choice.warnings)
    };
    let (line, warnings) =
        choose(&[("node", &[20, 20]), ("javac", &[17]), ("mvn", &[]), ("micromamba", &[])]);
    assert!(line.starts_with("tools: { node: 22 }") && warnings.is_empty(), "{line} {warnings:?}");
    let (line, warnings) = choose(&[("node", &[20, 20]), ("javac", &[17])]);
    assert!(line.starts_with("# tools: { java: 17, node: 22 }"), "{line}");
    assert!(warnings[0].contains("needs node 22.13 or newer, and this machine has 20.20"), "{warnings:?}");
    assert!(warnings[1].contains("has no `mvn`"), "{warnings:?}");
    assert_eq!(tools::of_this_machine(folder.path(), "python3").unwrap()[0], 3);
}

#[test]
fn a_python_project_without_a_usual_manifest_is_not_overlooked() {
    let web = ("frontend/package.json", PACKAGE.1);
    for path in ["backend/Pipfile", "backend/manage.py", "services/api/requirements.txt"] {
        check_survey(&[web, (path, ""), ("docs/requirements.txt", "")], "Node in frontend", &[path]);
    }
    let files = [("requirements.txt", "mkdocs"), ("backend/requirements.txt", ""), ("backend/test_a.py", "")];
    check_survey(&files, "Python in backend", &["requirements.txt"]);
    check(&[("requirements.txt", ""), ("manage.py", ""), ("setup.cfg", "[tool:pytest]")], &["-m pytest"]);
    check(
        &[("setup.py", "extras_require={'tests': []}"), ("requirements-test.txt", "")],
        &["-e '.[tests]' -r requirements-test.txt"],
    );
}

#[test]
fn a_placeholder_and_an_ignored_folder_are_no_tests() {
    check_survey(
        &[("go.mod", ""), ("package.json", r#"{"scripts": {"test": "echo later && exit 0"}}"#)],
        "Go",
        &["package.json"],
    );
    let folder = folder_with(&[("go.mod", ""), ("tmp/package.json", PACKAGE.1), (".gitignore", "tmp")]);
    assert!(
        std::process::Command::new("git")
            .args(["init", "-q"])
            .current_dir(&folder)
            .status()
            .unwrap()
            .success()
    );
    let survey = survey::of(folder.path()).unwrap();
    assert_eq!((&*survey.description(), survey.untested.len()), ("Go", 0));
    assert!(survey.recipes[0].lacks_tests);
    check(&[("gradlew", ""), ("it/settings.gradle", "")], &["run: bash ../gradlew --no-daemon"]);
    check(&[("package.json", r#"{"packageManager": "pnpm@10.0.0"}"#)], &["pnpm@10.0.0 install\n"]);
}
