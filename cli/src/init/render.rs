//! Writes the text of `.orc/ci.yaml`.

use serde_json::json;

use super::{project::Recipe, survey::Survey, tools::Choice};

/// A message names this many manifests, and counts the rest.
const NAMED_MAX: usize = 20;

/// `sandbox` is a whole line.
pub(super) fn file(survey: &Survey, tools: &Choice, sandbox: Option<&str>) -> String {
    let mut lines: Vec<String> =
        ["name: CI", "strict: \"0.4\"", "triggers: { push: {}, pullRequest: {} }"].map(str::to_owned).into();
    lines.extend(sandbox.map(str::to_owned));
    if survey.recipes.iter().any(|recipe| recipe.needs_tags) {
        lines.push("checkout: { depth: 0 } # The version of the package comes from the tags.".to_owned());
    }
    lines.extend(tools_line(tools));
    lines.extend(untested(survey).map(|list| format!("# No step tests {list}.")));
    lines.push("steps:".to_owned());
    let mut suffixes: Vec<String> = Vec::new();
    for recipe in &survey.recipes {
        let mut suffix = suffix_of(recipe, &survey.recipes);
        if suffixes.contains(&suffix) {
            suffix = format!("{suffix}_{}", suffixes.len() + 1);
        }
        lines.extend(step(&format!("install{suffix}"), &recipe.install.join("\n"), recipe));
        lines.extend(step(&format!("test{suffix}"), &recipe.test, recipe));
        lines.extend(recipe.junit.map(|pattern| format!("    reports: {{ junit: {} }}", scalar(pattern))));
        suffixes.push(suffix);
    }
    lines.join("\n") + "\n"
}

pub(super) fn tools_line(tools: &Choice) -> Option<String> {
    match (tools.needed.join(", "), tools.optional.join(", ")) {
        (needed, _) if !needed.is_empty() => {
            Some(format!("tools: {{ {needed} }} # The worker installs these with micromamba."))
        }
        (_, optional) if !optional.is_empty() => {
            Some(format!("# tools: {{ {optional} }} # in place of the worker's own version"))
        }
        _ => None,
    }
}

/// Lists the manifests without a step, on one line.
pub(super) fn untested(survey: &Survey) -> Option<String> {
    let named = survey.untested.iter().take(NAMED_MAX).map(|path| path.escape_debug().to_string());
    let rest = survey.untested.len().checked_sub(NAMED_MAX).filter(|count| *count > 0);
    let all: Vec<String> = named.chain(rest.map(|count| format!("and {count} more"))).collect();
    (!all.is_empty()).then(|| all.join(", "))
}

/// Tells the steps of a recipe from those of the others.
fn suffix_of(recipe: &Recipe, all: &[Recipe]) -> String {
    let shares_folder = all.iter().filter(|other| other.folder == recipe.folder).count() > 1;
    let folder: String =
        recipe.folder.chars().take(32).map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
    let names_language = shares_folder || (folder.is_empty() && all.len() > 1);
    let parts =
        [Some(&*folder).filter(|folder| !folder.is_empty()), names_language.then_some(recipe.language)];
    parts.into_iter().flatten().flat_map(|part| ["_", part]).collect::<String>().to_lowercase()
}

fn step(id: &str, script: &str, recipe: &Recipe) -> Option<String> {
    let workdir = if recipe.folder.is_empty() {
        String::new()
    } else {
        format!("\n    workdir: {}", scalar(&recipe.folder))
    };
    let run = if script.contains(['\n', '#']) {
        format!("|\n      {}", script.replace('\n', "\n      "))
    } else {
        script.to_owned()
    };
    (!script.is_empty()).then(|| format!("  - id: {id}{workdir}\n    run: {run}"))
}

/// Adds quotes unless YAML reads the text as it is.
fn scalar(text: &str) -> String {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "._-/".contains(c))
        && serde_saphyr::from_str::<serde_json::Value>(text).is_ok_and(|read| read == text);
    if is_plain { text.to_owned() } else { json!(text).to_string() }
}
