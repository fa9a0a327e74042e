//! The commands of a Node or Bun project. `npx` fetches pnpm, Yarn and Bun, so a worker needs only Node and npm.

use serde_json::Value;

use super::{
    project::{Project, Recipe, texts},
    registries,
    tools::{Tool, least_of, numbers, version_in},
};
use crate::Failure;

/// For each package manager: the first major version with a higher demand, and the Node that it needs.
const DEMANDS: [(&str, u32, [u32; 2]); 3] =
    [("pnpm@", 9, [18, 12]), ("pnpm@", 11, [22, 13]), ("cli-dist@", 4, [18, 12])];
/// A script with one of these words runs the tests of the workspace's packages.
const WORKSPACE_WORDS: [&str; 8] =
    ["-r", "--recursive", "--workspaces", "-ws", "workspaces", "turbo", "nx", "lerna"];

pub(super) fn recipe(project: &Project<'_>) -> Result<Option<Recipe>, Failure> {
    let Some(manifest) = project.manifest("package.json", orc_workflow::json::parse)? else {
        return Ok(None);
    };
    let (program, install) = package_manager(project, &manifest);
    let (is_bun, members) = (program.contains(" bun@"), members(project, &manifest));
    let has_test_file =
        || project.has_any(|name| [".test.", ".spec.", "_test."].iter().any(|part| name.contains(part)));
    let script = test_script(&manifest);
    // `bun test` is Bun's own runner, and not the script.
    let mut tests = Vec::from_iter(script.map(|_| if is_bun { "run test" } else { "test" }));
    let is_recursive =
        script.is_some_and(|script| script.split_whitespace().any(|word| WORKSPACE_WORDS.contains(&word)));
    // It is better to run some tests twice than to leave some out.
    if !is_recursive && has_member_with_tests(project, &members) {
        tests.push(for_each_member(&program));
    }
    tests.extend((tests.is_empty() && is_bun && has_test_file()).then_some("test"));
    let warning =
        tests.is_empty().then_some("package.json has no script `test`: add one, or edit the step `test`");
    tests.extend(warning.map(|_| "test"));
    let lines: Vec<String> = tests.iter().map(|arguments| format!("{program} {arguments}")).collect();
    Ok(Some(Recipe {
        members,
        install: vec![format!("{program} {install}")],
        tool: Some(tool(project, &manifest, &program)),
        hosts: registries::of_node(project),
        warning,
        ..Recipe::new(if is_bun { "Bun" } else { "Node" }, &["package.json"], lines.join("\n"))
    }))
}

/// A script that only prints and exits stands in for missing tests.
fn test_script(manifest: &Value) -> Option<&str> {
    manifest["scripts"]["test"].as_str().filter(|test| {
        !test
            .split(['&', ';'])
            .filter_map(|command| command.split_whitespace().next())
            .all(|word| matches!(word, "echo" | "exit" | "true"))
    })
}

fn members(project: &Project<'_>, manifest: &Value) -> Vec<String> {
    let of_pnpm: Value = serde_saphyr::from_str(&project.text("pnpm-workspace.yaml")).unwrap_or_default();
    [&manifest["workspaces"], &manifest["workspaces"]["packages"], &of_pnpm["packages"]]
        .into_iter()
        .flat_map(texts)
        .collect()
}

fn has_member_with_tests(project: &Project<'_>, members: &[String]) -> bool {
    let workspace = Recipe { manifests: &["package.json"], members: members.to_vec(), ..Recipe::default() };
    let mut manifests = project.files.iter().filter(|path| path.contains('/') && workspace.covers(path));
    manifests.any(|path| {
        orc_workflow::json::parse(&project.text(path)).is_ok_and(|member| test_script(&member).is_some())
    })
}

/// The arguments that run the script `test` of each package that has one.
fn for_each_member(program: &str) -> &'static str {
    match program {
        _ if program.contains(" pnpm@") => "--recursive test",
        _ if program.contains(" bun@") => "run --filter '*' test",
        _ if program.contains("cli-dist@") => "workspaces foreach --all run test",
        // Yarn 1 fails for a package without the script, and npm can run the scripts of its folders.
        _ if program.contains(" yarn@") => "exec npm test -- --workspaces --if-present",
        _ => "test --workspaces --if-present",
    }
}

fn tool(project: &Project<'_>, manifest: &Value, program: &str) -> Tool {
    let range = manifest["engines"]["node"].as_str().unwrap_or_default();
    let pinned =
        [".nvmrc", ".node-version"].iter().find_map(|name| numbers(&project.text(name)).first().copied());
    let demands = DEMANDS.iter().filter(|(name, major, _)| {
        program.split_once(name).is_some_and(|(_, version)| numbers(version).first() >= Some(major))
    });
    let bounds = demands.map(|(_, _, node)| node.to_vec()).chain([least_of(range), Vec::from_iter(pinned)]);
    let least = bounds.max().unwrap_or_default();
    let version = pinned.unwrap_or_else(|| version_in(range, 22)).max(least.first().copied().unwrap_or(0));
    Tool { name: "node", version: version.to_string(), least }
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
    if let Some(version) = declared_version(manifest, "pnpm@") {
        return (format!("npx --yes pnpm@{version}"), "install");
    }
    let has_bun_lock = project.has("bun.lock") || project.has("bun.lockb");
    if let Some(version) = declared_version(manifest, "bun@").or(has_bun_lock.then_some("1")) {
        return (
            format!("npx --yes bun@{version}"),
            if has_bun_lock { "install --frozen-lockfile" } else { "install" },
        );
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
