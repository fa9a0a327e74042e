//! The commands of a Node project. `npx` fetches pnpm and Yarn, so a worker needs only Node and npm.

use serde_json::Value;

use super::{
    project::{Project, Recipe, version_in},
    registries,
};
use crate::Failure;

pub(super) fn recipe(project: &Project<'_>) -> Result<Option<Recipe>, Failure> {
    let Some(manifest) = project.manifest("package.json", orc_workflow::json::parse)? else {
        return Ok(None);
    };
    let (program, install) = package_manager(project, &manifest);
    let has_tests =
        manifest["scripts"]["test"].as_str().is_some_and(|test| !test.contains("no test specified"));
    let major = version_in(manifest["engines"]["node"].as_str().unwrap_or_default(), 22);
    Ok(Some(Recipe {
        install: vec![format!("{program} {install}")],
        tool: Some(format!("node: {major}")),
        hosts: registries::of_node(project),
        warning: (!has_tests)
            .then_some("package.json has no script `test`: add one, or edit the step `test`"),
        ..Recipe::new("Node", format!("{program} test"))
    }))
}

/// The program, and its arguments for an installation.
fn package_manager(project: &Project<'_>, manifest: &Value) -> (String, &'static str) {
    if let Some(lock) = project.head("pnpm-lock.yaml") {
        let format = lock.split_once("lockfileVersion:").map_or("", |(_, rest)| rest);
        let fitting = match format.chars().find(char::is_ascii_digit) {
            Some('5') => "7",
            Some('6') => "8",
            _ => "10",
        };
        let version = declared_version(manifest, "pnpm@").unwrap_or(fitting);
        return (format!("npx --yes pnpm@{version}"), "install --frozen-lockfile");
    }
    match project.head("yarn.lock") {
        Some(lock) if lock.contains("__metadata:") => {
            let version = declared_version(manifest, "yarn@").unwrap_or("4");
            (format!("npx --yes --package @yarnpkg/cli-dist@{version} yarn"), "install --immutable")
        }
        Some(_) => ("npx --yes yarn@1".to_owned(), "install --frozen-lockfile"),
        None if project.has("package-lock.json") || project.has("npm-shrinkwrap.json") => {
            ("npm".to_owned(), "ci")
        }
        None => ("npm".to_owned(), "install"),
    }
}

/// The version in `packageManager`. It becomes part of a script, so it may have only digits and dots.
fn declared_version<'m>(manifest: &'m Value, prefix: &str) -> Option<&'m str> {
    let version = manifest["packageManager"].as_str()?.strip_prefix(prefix)?.split('+').next()?;
    let is_plain = !version.is_empty() && version.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    is_plain.then_some(version)
}
