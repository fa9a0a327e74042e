//! The commands of a Python project. They use a virtual environment, because Debian's Python refuses `pip install`.

use serde_json::Value;

use super::{
    project::{Project, Recipe, members_of},
    registries,
    tools::{Tool, least_of, version_in},
};
use crate::Failure;

/// The usual names of the extra or dependency group that tests need, the narrowest first.
const TEST_NAMES: [&str; 4] = ["test", "tests", "testing", "dev"];
/// The usual lists of the packages that tests need, the narrowest first.
const TEST_LISTS: [&str; 8] = [
    "requirements-test.txt",
    "requirements_test.txt",
    "test-requirements.txt",
    "requirements/test.txt",
    "requirements-dev.txt",
    "requirements_dev.txt",
    "dev-requirements.txt",
    "requirements/dev.txt",
];

#[derive(Clone, Copy)]
enum TestPackages {
    Extra(&'static str),
    Group(&'static str),
}

pub(super) fn recipe(project: &Project<'_>) -> Result<Option<Recipe>, Failure> {
    let manifest =
        project.manifest("pyproject.toml", |text| toml::from_str::<Value>(text))?.unwrap_or_default();
    let is_package =
        manifest["project"].is_object() || manifest["build-system"].is_object() || project.has("setup.py");
    let uses_poetry = manifest["tool"]["poetry"].is_object() || project.has("poetry.lock");
    let members = members_of(&manifest["tool"]["uv"]["workspace"]);
    let uses_uv = project.has("uv.lock") || !members.is_empty();
    if !is_package && !uses_poetry && !uses_uv && !project.has("requirements.txt") {
        return Ok(None);
    }
    let packages = test_packages(&manifest).or_else(|| extra_of_setup(project));
    let mut install = if uses_uv {
        with_uv(project, packages, !members.is_empty())
    } else if uses_poetry {
        with_poetry(packages)
    } else {
        with_pip(project, is_package, packages)
    };
    install.push("echo .venv/bin >> \"$ORC_PATH\"".to_owned());
    let has_pytest_settings = manifest["tool"]["pytest"].is_object()
        || project.has("pytest.ini")
        || project.has("conftest.py")
        || project.has("tests/conftest.py")
        || ["setup.cfg", "tox.ini"].iter().any(|name| project.text(name).contains("pytest]"));
    let (test, junit) = match project.has("manage.py") && !has_pytest_settings {
        true => ("python manage.py test", None),
        // In the root, the report of an agent that runs this command would become part of its change.
        false => ("python -m pytest --junitxml=.venv/junit.xml", Some(".venv/junit.xml")),
    };
    let builders = manifest["build-system"]["requires"].to_string();
    let needs_tags = ["-vcs", "-scm", "_scm", "versioning"].iter().any(|part| builders.contains(part));
    let range = manifest["project"]["requires-python"].as_str().unwrap_or_default();
    let minors =
        range.split_once("3.").map(|(operator, rest)| format!("{operator}{rest}")).unwrap_or_default();
    let tool =
        Tool { name: "python", version: format!("3.{}", version_in(&minors, 12)), least: least_of(range) };
    let has_tests = has_pytest_settings
        || project.files.iter().any(|path| is_own_test(project, path, !members.is_empty()));
    Ok(Some(Recipe {
        members,
        install,
        junit,
        tool: Some(tool),
        hosts: registries::of_python(project, &manifest, &TEST_LISTS),
        needs_tags,
        warning: (!has_tests)
            .then_some("the project has no file such as test_a.py: add one, or edit the step `test`"),
        ..Recipe::new("Python", &["pyproject.toml", "setup.py"], test.to_owned())
    }))
}

/// Outside a workspace, a folder with its own manifest has its own dependencies.
fn is_own_test(project: &Project<'_>, path: &str, is_workspace: bool) -> bool {
    let is_project = |folder: &str| {
        !folder.starts_with("test")
            && ["pyproject.toml", "setup.py", "requirements.txt"]
                .iter()
                .any(|name| project.has(&format!("{folder}/{name}")))
    };
    path.rsplit('/').next().is_some_and(|name| name.ends_with(".py") && name.contains("test"))
        && (is_workspace || !path.split_once('/').is_some_and(|(folder, _)| is_project(folder)))
}

/// `setup.py` is a program, so this only looks for the usual spelling.
fn extra_of_setup(project: &Project<'_>) -> Option<TestPackages> {
    let text = project.text("setup.py").replace('\'', "\"") + &project.text("setup.cfg");
    let (_, extras) = text.split_once("extras_require")?;
    let is_listed =
        |name: &&str| extras.contains(&format!("\"{name}\":")) || extras.contains(&format!("\n{name} ="));
    TEST_NAMES.into_iter().find(is_listed).map(TestPackages::Extra)
}

fn test_packages(manifest: &Value) -> Option<TestPackages> {
    TEST_NAMES.into_iter().find_map(|name| {
        let group = manifest["dependency-groups"].get(name).map(|_| TestPackages::Group(name));
        manifest["project"]["optional-dependencies"].get(name).map(|_| TestPackages::Extra(name)).or(group)
    })
}

fn with_uv(project: &Project<'_>, packages: Option<TestPackages>, is_workspace: bool) -> Vec<String> {
    let frozen = if project.has("uv.lock") { " --frozen" } else { "" };
    let all = if is_workspace { " --all-packages" } else { "" };
    let option = match packages {
        Some(TestPackages::Extra(name)) => format!(" --extra {name}"),
        Some(TestPackages::Group(name)) => format!(" --group {name}"),
        None => String::new(),
    };
    vec![
        "python3 -m venv .uv".to_owned(),
        ".uv/bin/pip install uv".to_owned(),
        format!(".uv/bin/uv sync{frozen}{all}{option}"),
        ".uv/bin/uv pip install pytest".to_owned(),
    ]
}

/// Poetry installs its groups by default, and uses a `.venv` that exists.
fn with_poetry(packages: Option<TestPackages>) -> Vec<String> {
    let option = match packages {
        Some(TestPackages::Extra(name)) => format!(" --extras {name}"),
        Some(TestPackages::Group(_)) | None => String::new(),
    };
    vec![
        "python3 -m venv .poetry .venv".to_owned(),
        ".poetry/bin/pip install poetry".to_owned(),
        ".venv/bin/pip install pytest".to_owned(),
        format!(".poetry/bin/poetry install{option}"),
    ]
}

fn with_pip(project: &Project<'_>, is_package: bool, packages: Option<TestPackages>) -> Vec<String> {
    let mut lines = vec!["python3 -m venv .venv".to_owned()];
    let mut words: Vec<String> = is_package.then(|| "-e .".to_owned()).into_iter().collect();
    match packages {
        Some(TestPackages::Extra(name)) => words = vec![format!("-e '.[{name}]'")],
        Some(TestPackages::Group(name)) => {
            // `--group` needs pip 25.1.
            lines.push(".venv/bin/pip install --upgrade pip".to_owned());
            words.push(format!("--group {name}"));
        }
        None => {}
    }
    let lists = [
        Some("requirements.txt").filter(|name| project.has(name) && (packages.is_none() || !is_package)),
        // The first four lists are only for tests.
        TEST_LISTS
            .into_iter()
            .take(if packages.is_some() && is_package { 4 } else { TEST_LISTS.len() })
            .find(|name| project.has(name)),
    ];
    words.extend(lists.into_iter().flatten().map(|name| format!("-r {name}")));
    lines.push(format!(".venv/bin/pip install {} pytest", words.join(" ")));
    lines
}
