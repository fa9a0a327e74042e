//! Finds the projects in the root and one folder down, and the manifests that their tests leave out.

use std::{
    collections::{BTreeSet, VecDeque},
    fs,
    path::Path,
    process::Command,
};

use super::{
    compiled, java, node, php,
    project::{Project, Recipe},
    python, ruby,
};
use crate::Failure;

type Language = fn(&Project<'_>) -> Result<Option<Recipe>, Failure>;

const LANGUAGES: [Language; 8] = [
    node::recipe,
    python::recipe,
    compiled::rust,
    compiled::go,
    java::maven,
    java::gradle,
    php::recipe,
    ruby::recipe,
];
/// The manifests of the languages above, and of others.
const MANIFESTS: [&str; 19] = [
    "package.json",
    "pyproject.toml",
    "setup.py",
    "Cargo.toml",
    "go.mod",
    "pom.xml",
    "build.gradle",
    "build.gradle.kts",
    "composer.json",
    "Gemfile",
    "CMakeLists.txt",
    "meson.build",
    "mix.exs",
    "Package.swift",
    "pubspec.yaml",
    "build.sbt",
    "deno.json",
    "build.zig",
    "project.clj",
];
const MANIFEST_ENDINGS: [&str; 3] = [".csproj", ".fsproj", ".cabal"];
/// These folders hold dependencies, results of a build, or the data of tests.
const SKIPPED: [&str; 11] = [
    "node_modules",
    "vendor",
    "third_party",
    "target",
    "dist",
    "build",
    "venv",
    "__pycache__",
    "fixtures",
    "testdata",
    "__fixtures__",
];
/// A project in one of these folders only accompanies the product, and gets no step.
const SIDE_FOLDERS: [&str; 12] = [
    "doc",
    "docs",
    "website",
    "example",
    "examples",
    "sample",
    "samples",
    "demo",
    "bench",
    "benches",
    "benchmarks",
    "fuzz",
];
/// The search goes from the root downwards, and ends after this many files and folders.
const ENTRIES_MAX: usize = 200_000;

#[derive(Debug)]
pub(super) struct Survey {
    pub(super) recipes: Vec<Recipe>,
    /// The paths of the manifests that no recipe stands for.
    pub(super) untested: Vec<String>,
}

impl Survey {
    pub(super) fn languages(&self) -> Vec<&'static str> {
        let mut languages = Vec::new();
        for recipe in &self.recipes {
            if !languages.contains(&recipe.language) {
                languages.push(recipe.language);
            }
        }
        languages
    }

    /// For example `Python in backend and Node in frontend`.
    pub(super) fn description(&self) -> String {
        let part = |Recipe { language, folder, .. }: &Recipe| {
            if folder.is_empty() { (*language).to_owned() } else { format!("{language} in {folder}") }
        };
        self.recipes.iter().map(part).collect::<Vec<_>>().join(" and ")
    }
}

pub(super) fn of(root: &Path) -> Result<Survey, Failure> {
    let files = files_below(root);
    let mut recipes = recipes_in(root, "", &files)?;
    let mut folders: Vec<&str> = files.iter().filter_map(|path| Some(path.split_once('/')?.0)).collect();
    folders.sort_unstable();
    folders.dedup();
    // `workdir` would evaluate an expression in a name.
    let is_usable = |folder: &&str| {
        !SIDE_FOLDERS.contains(folder) && !folder.contains(|c: char| c == '$' || c.is_control())
    };
    for folder in folders.into_iter().filter(is_usable) {
        // The warning about untested manifests also names one that cannot be read.
        for found in recipes_in(root, folder, &files).unwrap_or_default() {
            let manifest = format!("{folder}/{}", found.manifests[0]);
            if !recipes.iter().any(|outer| outer.warning.is_none() && outer.covers(&manifest)) {
                recipes.push(found);
            }
        }
    }
    // Projects often have a `package.json` or a `Gemfile` for their tools only.
    if recipes.iter().any(|recipe| recipe.warning.is_none()) {
        recipes.retain(|recipe| recipe.warning.is_none());
    }
    let is_untested = |path: &&String| {
        (is_manifest(path) && !recipes.iter().any(|recipe| recipe.covers(path)))
            || is_lone_python(path, &files, &recipes)
    };
    let untested: Vec<String> = files.iter().filter(is_untested).cloned().collect();
    if recipes.is_empty() {
        let found =
            untested.first().map_or_else(|| "no manifest".to_owned(), |path| format!("only {path:?}"));
        return Err(Failure::Usage(format!(
            "found {found}, and `orc init` knows Node, Bun, Python, Rust, Go, Maven, Gradle, Composer and Bundler, in the \
             root or one folder down. For another project, write `name: CI` and `steps: [{{ run: make test }}]` into \
             .orc/ci.yaml"
        )));
    }
    Ok(Survey { recipes, untested })
}

fn recipes_in(root: &Path, folder: &str, files: &[String]) -> Result<Vec<Recipe>, Failure> {
    let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
    let project = Project {
        root: root.join(folder),
        is_inner: !folder.is_empty(),
        files: files.iter().filter_map(|path| path.strip_prefix(&prefix)).collect(),
    };
    let found = LANGUAGES.iter().filter_map(|recipe| recipe(&project).transpose());
    found.map(|recipe| Ok(Recipe { folder: folder.to_owned(), ..recipe? })).collect()
}

fn is_manifest(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    // Each folder of a project of CMake or Meson has such a file.
    let is_inner = matches!(name, "CMakeLists.txt" | "meson.build") && path.matches('/').count() > 1;
    !is_inner && (MANIFESTS.contains(&name) || MANIFEST_ENDINGS.iter().any(|ending| name.ends_with(ending)))
}

/// Whether the file is the only sign of a Python project that no step tests.
fn is_lone_python(path: &str, files: &[String], recipes: &[Recipe]) -> bool {
    let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
    let prefix = &path[..path.len() - name.len()];
    let is_inside = |outer: &str| outer.is_empty() || Path::new(folder).starts_with(outer);
    ["requirements.txt", "Pipfile", "manage.py"].contains(&name)
        && !recipes.iter().any(|recipe| recipe.language == "Python" && is_inside(&recipe.folder))
        && !["pyproject.toml", "setup.py"].iter().any(|other| files.contains(&format!("{prefix}{other}")))
        && !SIDE_FOLDERS.iter().any(|side| is_inside(side))
}

/// The folders and files that git ignores, because a checkout lacks them. A folder ends with `/`.
fn ignored(root: &Path) -> BTreeSet<String> {
    let arguments = ["ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory"];
    let listed = root
        .join(".git")
        .exists()
        .then(|| Command::new("git").args(arguments).current_dir(root.join(".")).output().ok());
    let text = listed.flatten().map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&text).split('\0').map(str::to_owned).collect()
}

/// Lists the upper folders first. It follows no link to a folder, and enters no other repository.
fn files_below(root: &Path) -> Vec<String> {
    let (mut files, mut open) = (Vec::new(), VecDeque::from([String::new()]));
    let (mut count, ignored) = (0, ignored(root));
    while let Some(prefix) = open.pop_front().filter(|_| count < ENTRIES_MAX) {
        let mut entries: Vec<_> =
            fs::read_dir(root.join(".").join(&prefix)).into_iter().flatten().flatten().collect();
        entries.sort_by_key(fs::DirEntry::file_name);
        count += entries.len();
        for entry in entries {
            let name = entry.file_name().to_string_lossy().into_owned();
            if ignored.contains(&format!("{prefix}{name}")) || ignored.contains(&format!("{prefix}{name}/")) {
                continue;
            }
            if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                files.push(format!("{prefix}{name}"));
            } else if !name.starts_with('.')
                && !SKIPPED.contains(&&*name)
                && !entry.path().join(".git").exists()
            {
                open.push_back(format!("{prefix}{name}/"));
            }
        }
    }
    files
}
