//! Decides whether the first file needs `tools`. `orc dev` runs the scripts on this machine, so its programs decide
//! whether the first run can pass.

use std::{
    path::Path,
    process::{Command, Stdio},
};

use super::project::Recipe;

/// An entry of `tools`.
#[derive(Debug, Clone)]
pub(super) struct Tool {
    pub(super) name: &'static str,
    /// A version that the project supports.
    pub(super) version: String,
    /// The oldest version that it supports. It is empty if the project names none.
    pub(super) least: Vec<u32>,
}

/// Returns the version of a program on the `PATH`. The version of a program that names none is empty.
pub(super) type Machine<'m> = &'m dyn Fn(&str) -> Option<Vec<u32>>;

/// The tools of a file, and what the user must install.
#[derive(Debug, Default)]
pub(super) struct Choice {
    pub(super) needed: Vec<String>,
    /// The entries that would only replace a fitting program of the machine.
    pub(super) optional: Vec<String>,
    pub(super) warnings: Vec<String>,
}

pub(super) fn choose(recipes: &[Recipe], machine: Machine<'_>) -> Choice {
    let mut choice = Choice::default();
    let mut tools: Vec<&Tool> = recipes.iter().filter_map(|recipe| recipe.tool.as_ref()).collect();
    // One version serves all folders, so the highest demand counts.
    tools.sort_by(|a, b| a.name.cmp(b.name).then(b.least.cmp(&a.least)));
    tools.dedup_by_key(|tool| tool.name);
    for Tool { name, version, least } in tools {
        let entry = if version.contains('.') {
            format!("{name}: \"{version}\"")
        } else {
            format!("{name}: {version}")
        };
        let program = match *name {
            "python" => "python3",
            "java" => "javac",
            other => other,
        };
        let lack = match machine(program) {
            None => format!("this machine has no `{program}`"),
            Some(found) if !found.is_empty() && found < *least => {
                format!(
                    "the project needs {name} {} or newer, and this machine has {}",
                    dotted(least),
                    dotted(&found)
                )
            }
            Some(_) => {
                choice.optional.push(entry);
                continue;
            }
        };
        // Without micromamba, a step with `tools` would wait for another worker.
        if machine("micromamba").is_some() {
            choice.needed.push(entry);
        } else {
            choice
                .warnings
                .push(format!("{lack}: install it, or install micromamba and turn on the line `tools`"));
            choice.optional.push(entry);
        }
    }
    let mut programs: Vec<&str> = recipes.iter().filter_map(|recipe| recipe.program).collect();
    programs.sort_unstable();
    programs.dedup();
    for program in programs.into_iter().filter(|program| machine(program).is_none()) {
        choice.warnings.push(format!(
            "this machine has no `{program}`: install it on each worker, or give the steps an `image`"
        ));
    }
    choice
}

/// Asks only the interpreters for their versions. A build tool may load the project's code to answer.
pub(super) fn of_this_machine(root: &Path, program: &str) -> Option<Vec<u32>> {
    let path = std::env::var_os("PATH")?;
    let found =
        std::env::split_paths(&path).map(|folder| folder.join(program)).find(|file| file.is_file())?;
    if !["node", "python3", "javac", "ruby"].contains(&program) {
        return Some(Vec::new());
    }
    // A manager of versions chooses by the folder.
    let output = Command::new(found)
        .arg("--version")
        .current_dir(root.join("."))
        .stdin(Stdio::null())
        .output()
        .ok()?;
    Some(numbers(&String::from_utf8_lossy(&output.stdout)))
}

/// The first version in a text, such as `[3, 11]` in `>=3.11, <4`.
pub(super) fn numbers(text: &str) -> Vec<u32> {
    let start = text.trim_start_matches(|letter: char| !letter.is_ascii_digit());
    let version =
        start.split(|letter: char| !letter.is_ascii_digit() && letter != '.').next().unwrap_or_default();
    version.split('.').map_while(|digits| digits.parse().ok()).collect()
}

/// The lower bound of a range such as `>=20.1` or `^18 || ^20`.
pub(super) fn least_of(range: &str) -> Vec<u32> {
    if range.trim_start().starts_with(['<', '!']) { Vec::new() } else { numbers(range) }
}

fn dotted(version: &[u32]) -> String {
    version.iter().map(u32::to_string).collect::<Vec<_>>().join(".")
}

/// Chooses a version for `tools` from a range such as `>=20.1` or `^18 || ^20`. It is the first number of the range,
/// unless the range has no upper bound and includes `usual`.
pub(super) fn version_in(range: &str, usual: u32) -> u32 {
    let mut numbers =
        range.split(|c: char| !c.is_ascii_digit()).filter_map(|digits| digits.parse::<u32>().ok());
    match numbers.next() {
        Some(first) if range.contains('>') && !range.contains('<') => first.max(usual),
        Some(first) if !range.trim_start().starts_with(['<', '!']) => first,
        Some(_) | None => usual,
    }
}
