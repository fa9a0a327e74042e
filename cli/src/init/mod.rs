//! `orc init`: writes a first workflow file that installs and tests the project in a folder.

mod agent;
mod host_ci;
mod node;
mod project;
mod python;
mod registries;

use std::{
    fs,
    io::{ErrorKind, Write},
    path::{Path, PathBuf},
};

use clap::Args;
use orc_workflow::definition::repository::FOLDER;
use serde_json::json;

use crate::{Failure, Out, output::note};
use project::{Project, Recipe};

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  orc init\n  orc init --agent\n  orc init ../shop")]
pub struct InitArgs {
    /// The root of the repository [default: the current folder]
    #[arg(value_name = "DIR")]
    folder: Option<PathBuf>,
    /// Also writes .orc/issue.yaml, which lets an agent resolve issues, and runs the tests in a sandbox
    #[arg(long)]
    agent: bool,
    /// Like --agent, and also writes .orc/plan.yaml, which splits a requirement into such issues
    #[arg(long)]
    plan: bool,
    /// Writes .orc/ci.yaml although the host's own CI already tests pull requests
    #[arg(long)]
    ci: bool,
}

pub(crate) fn run(out: &Out, args: InitArgs) -> Result<(), Failure> {
    let root = args.folder.unwrap_or_default();
    let of_host = host_ci::find(&root).filter(|_| !args.ci);
    if args.agent || args.plan {
        return agent::run(out, &root, of_host.as_deref(), args.plan);
    }
    if let Some(path) = of_host.filter(|_| existing(&root.join(FOLDER).join("ci.yaml")).is_none()) {
        let line =
            format!("Wrote nothing, because {path} already tests this project, and orc reads its results");
        out.item(&json!({ "file": null, "languages": [], "hostCi": path }), "", || line)?;
        out.hint("to let an agent resolve issues: orc init --agent. To run the tests in orc as well: orc init --ci");
        return Ok(());
    }
    let (path, recipes) = write(&root)?;
    let file = path.display().to_string();
    let languages: Vec<&str> = recipes.iter().map(|recipe| recipe.language).collect();
    let line = format!("Wrote {file} for {}", languages.join(" and "));
    out.item(&json!({ "file": file, "languages": languages }), &file, || line)?;
    warn(&root, &recipes);
    out.hint(&format!("next, while `orc dev` runs in another terminal: orc run {file} --watch"));
    out.hint("to test every push, commit the file and connect the repository: orc repo add URL");
    Ok(())
}

fn write(root: &Path) -> Result<(PathBuf, Vec<Recipe>), Failure> {
    let path = root.join(FOLDER).join("ci.yaml");
    if let Some(found) = existing(&path) {
        return Err(exists(&found));
    }
    let recipes = recipes(&Project { root })?;
    create(&path, &render(&recipes, None))?;
    Ok((path, recipes))
}

fn warn(root: &Path, recipes: &[Recipe]) {
    for warning in recipes.iter().filter_map(|recipe| recipe.warning) {
        note(&format!("warning: {warning}"));
    }
    if !root.join(".git").exists() {
        note("warning: this folder is not the root of a git clone, and only the `.orc` of a root runs");
    }
}

/// Finds the file with either ending of YAML.
fn existing(path: &Path) -> Option<PathBuf> {
    [path.to_owned(), path.with_extension("yml")].into_iter().find(|path| path.exists())
}

fn exists(path: &Path) -> Failure {
    let text = "exists already, so nothing was written: check it with `orc validate`, or move it away";
    Failure::FileExists(format!("{} {text}", path.display()))
}

fn create(path: &Path, text: &str) -> Result<(), Failure> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder).map_err(|error| Failure::file(folder, &error))?;
    }
    match fs::File::create_new(path).and_then(|mut file| file.write_all(text.as_bytes())) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Err(exists(path)),
        Err(error) => Err(Failure::file(path, &error)),
    }
}

fn recipes(project: &Project<'_>) -> Result<Vec<Recipe>, Failure> {
    let found = [node::recipe(project)?, python::recipe(project)?, rust(project), go(project)];
    let mut recipes: Vec<Recipe> = found.into_iter().flatten().collect();
    // Projects in other languages often have a `package.json` for their tools only.
    if recipes.len() > 1 {
        recipes.retain(|recipe| recipe.warning.is_none());
    }
    if recipes.is_empty() {
        let text = "found no package.json, pyproject.toml, setup.py, requirements.txt, Cargo.toml or go.mod: \
            run this command in the root of a Node, Python, Rust or Go project. For another project, write \
            `name: CI` and `steps: [{ run: make test }]` into .orc/ci.yaml";
        return Err(Failure::Usage(text.to_owned()));
    }
    Ok(recipes)
}

fn rust(project: &Project<'_>) -> Option<Recipe> {
    let locked = if project.has("Cargo.lock") { " --locked" } else { "" };
    project.has("Cargo.toml").then(|| Recipe {
        hosts: registries::of_rust(project),
        ..Recipe::new("Rust", format!("cargo test --workspace{locked}"))
    })
}

fn go(project: &Project<'_>) -> Option<Recipe> {
    project
        .has("go.mod")
        .then(|| Recipe { hosts: registries::of_go(), ..Recipe::new("Go", "go test ./...".to_owned()) })
}

/// `sandbox` is a whole line.
fn render(recipes: &[Recipe], sandbox: Option<&str>) -> String {
    let mut lines: Vec<String> =
        ["name: CI", "strict: true", "triggers: { push: {}, pullRequest: {} }"].map(str::to_owned).into();
    lines.extend(sandbox.map(str::to_owned));
    if recipes.iter().any(|recipe| recipe.needs_tags) {
        lines.push("checkout: { depth: 0 } # The version of the package comes from the tags.".to_owned());
    }
    let tools: Vec<&str> = recipes.iter().filter_map(|recipe| recipe.tool.as_deref()).collect();
    if !tools.is_empty() {
        lines.push(format!("# tools: {{ {} }} # in place of the worker's own version", tools.join(", ")));
    }
    lines.push("steps:".to_owned());
    for recipe in recipes {
        let suffix =
            if recipes.len() > 1 { format!("_{}", recipe.language.to_lowercase()) } else { String::new() };
        for (id, script) in
            [("install", recipe.install.as_slice()), ("test", std::slice::from_ref(&recipe.test))]
        {
            match script {
                [] => {}
                [only] => lines.push(format!("  - id: {id}{suffix}\n    run: {only}")),
                many => {
                    lines.push(format!("  - id: {id}{suffix}\n    run: |\n      {}", many.join("\n      ")))
                }
            }
        }
        lines.extend(recipe.junit.map(|file| format!("    reports: {{ junit: {file} }}")));
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use orc_domain::ClusterConfig;
    use orc_workflow::definition::Compiler;

    use super::*;

    const PACKAGE: (&str, &str) = ("package.json", "\u{feff}{\"scripts\": {\"test\": \"jest\"}}\r\n");

    pub(super) fn folder_with(files: &[(&str, &str)]) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in files {
            fs::write(folder.path().join(name), text).unwrap();
        }
        folder
    }

    /// The written file must have all `parts`, and must compile without a warning.
    fn check(files: &[(&str, &str)], parts: &[&str]) {
        let folder = folder_with(files);
        let (path, _) = write(folder.path()).unwrap();
        let text = fs::read_to_string(&path).unwrap();
        assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} are not all in:\n{text}");
        let compiled = Compiler::new(&ClusterConfig::default()).file_of_clone(&path, text.as_bytes());
        assert_eq!(compiled.unwrap().warnings, [""; 0], "{text}");
    }

    #[test]
    fn a_first_file_has_no_sandbox() {
        let file = "name: CI\nstrict: true\ntriggers: { push: {}, pullRequest: {} }\nsteps:\n  - id: test\n";
        check(&[("go.mod", "")], &[file]);
    }

    #[test]
    fn the_lock_file_chooses_the_package_manager() {
        check(&[PACKAGE], &["strict: true", "run: npm install\n", "run: npm test\n"]);
        check(&[PACKAGE, ("package-lock.json", "{}")], &["run: npm ci\n"]);
        check(
            &[PACKAGE, ("pnpm-lock.yaml", "lockfileVersion: '6.0'")],
            &["pnpm@8 install --frozen-lockfile"],
        );
        check(&[PACKAGE, ("yarn.lock", "# yarn lockfile v1")], &["yarn@1 install --frozen-lockfile"]);
        check(&[PACKAGE, ("yarn.lock", "__metadata:")], &["cli-dist@4 yarn install --immutable"]);
        for (declared, used) in [("pnpm@9.1.0+sha512.ab", "pnpm@9.1.0 test"), ("pnpm@$(id)", "pnpm@10 test")]
        {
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
        for (range, major) in [("*", 22), (">= 0.10", 22), (">=24", 24), ("^18 || ^20", 18), (">=18 <21", 18)]
        {
            let manifest = json!({ "engines": { "node": range } }).to_string();
            let tools = format!("# tools: {{ node: {major} }}");
            check(&[("package.json", manifest.as_str())], &[tools.as_str()]);
        }
        for (range, minor) in
            [(">=3.9", 12), (">=3.13", 13), ("==3.11.*", 11), (">=3.9,<3.12", 9), (">=3", 12)]
        {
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
        let (path, _) = write(folder.path()).unwrap();
        fs::write(&path, "mine").unwrap();
        assert!(matches!(write(folder.path()), Err(Failure::FileExists(_))));
        assert_eq!(fs::read_to_string(&path).unwrap(), "mine");
        for (file, reason) in [(("notes.txt", ""), "found no"), (("package.json", "{"), "package.json: EOF")]
        {
            let folder = folder_with(&[file]);
            let error = write(folder.path()).unwrap_err().to_string();
            assert!(error.contains(reason) && !folder.path().join(FOLDER).exists(), "{error}");
        }
    }
}
