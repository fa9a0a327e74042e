//! Reads the triggers of a repository's file, and matches them against a change.

use globset::{Glob, GlobBuilder, GlobSetBuilder};

use super::Git;
use crate::definition::{
    artifacts::items,
    error::code,
    read::Reader,
    template,
    tree::{Node, Value},
    triggers::Triggers,
};

const PATTERNS_MAX: usize = 100;
const PATTERN_BYTES_MAX: usize = 256;

/// The filters of `push`, `pullRequest` or `review`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ChangeTrigger {
    branches: Option<Patterns>,
    tags: Option<Patterns>,
    paths: Option<Patterns>,
}

impl Triggers {
    /// Whether the trigger `push` has patterns for tags.
    pub fn names_tags(&self) -> bool {
        self.push.as_ref().is_some_and(|push| push.tags.is_some())
    }

    /// The trigger that accepts the branch, tag or pull request. Its `paths` are still to be checked.
    pub fn of_change(&self, git: &Git) -> Option<&ChangeTrigger> {
        let trigger = if git.pr.is_some() { self.pull_request.as_ref()? } else { self.push.as_ref()? };
        let (patterns, name) = match (git.pr, &git.tag) {
            (Some(_), _) => (&trigger.branches, &git.base),
            (None, Some(_)) => (&trigger.tags, &git.tag),
            (None, None) => (&trigger.branches, &git.branch),
        };
        let takes_all = trigger.branches.is_none() && trigger.tags.is_none();
        patterns
            .as_ref()
            .map_or(takes_all, |patterns| patterns.select_any(name.as_slice()))
            .then_some(trigger)
    }

    /// The trigger `review`, if it accepts this target branch. Its `paths` are still to be checked.
    pub fn of_review(&self, base: &str) -> Option<&ChangeTrigger> {
        let names = [base.to_owned()];
        self.review
            .as_ref()
            .filter(|trigger| trigger.branches.as_ref().is_none_or(|all| all.select_any(&names)))
    }
}

impl ChangeTrigger {
    pub(in crate::definition) fn takes_tags(&self) -> bool {
        self.tags.is_some() || self.branches.is_none()
    }

    pub fn has_paths(&self) -> bool {
        self.paths.is_some()
    }

    /// `changed` must be the complete list of changed files.
    pub fn matches_paths(&self, changed: &[String]) -> bool {
        self.paths.as_ref().is_none_or(|patterns| patterns.select_any(changed))
    }

    /// Whether `paths` may select a file of a submodule. A change names only the submodule's folder.
    pub fn matches_below(&self, folder: &str) -> bool {
        let matches = |pattern: &str| {
            GlobBuilder::new(pattern)
                .literal_separator(true)
                .build()
                .map(|glob| glob.compile_matcher().is_match(folder))
        };
        let decides = |(glob, selects): &&(Glob, bool)| {
            let text = glob.glob();
            let mut beginnings = text.match_indices('/').map(|(end, _)| &text[..end]);
            match selects {
                true => {
                    matches(text) != Ok(false) || beginnings.any(|beginning| matches(beginning) != Ok(false))
                }
                false => text
                    .strip_suffix("/**")
                    .is_some_and(|parent| matches(parent) == Ok(true) || matches(text) == Ok(true)),
            }
        };
        self.paths.as_ref().is_none_or(|patterns| patterns.0.iter().rfind(decides).is_some_and(|last| last.1))
    }
}

/// Each pattern, and whether it selects or excludes. The last pattern that matches a name decides.
#[derive(Debug, Clone, PartialEq)]
struct Patterns(Vec<(Glob, bool)>);

impl Patterns {
    fn select_any(&self, names: &[String]) -> bool {
        let mut builder = GlobSetBuilder::new();
        for (glob, _) in &self.0 {
            builder.add(glob.clone());
        }
        // Patterns that exceed the matcher's limits must not skip a check.
        let Ok(set) = builder.build() else { return true };
        names.iter().any(|name| set.matches(name).into_iter().max().is_some_and(|last| self.0[last].1))
    }
}

/// Reads the triggers that only the file of a repository has, and reports those that it cannot have.
pub(in crate::definition) fn read(reader: &mut Reader<'_>, root: &Node, triggers: &mut Triggers) {
    let Some(node) = root.get("triggers") else {
        let has_entries = |inputs: &&Node| inputs.entries().is_some_and(|entries| !entries.is_empty());
        if let Some(inputs) = root.get("inputs").filter(has_entries) {
            let warning = "a file without `triggers` runs for every push and pull request: write `triggers: {}` \
                           to start it only by hand, or list its triggers";
            reader.report.warn_since_0_4(inputs, warning);
        }
        (triggers.push, triggers.pull_request) =
            (Some(ChangeTrigger::default()), Some(ChangeTrigger::default()));
        return;
    };
    triggers.push = read_one(reader, node, "push", &["branches", "tags", "paths"]);
    triggers.pull_request = read_one(reader, node, "pullRequest", &["branches", "paths"]);
    triggers.issue_label = read_name(reader, node, "issue", &["label", "confidential", "limit"]);
    triggers.issue_limit = node.get("issue").and_then(|issue| reader.integer(issue, "limit", 1..=1_000));
    triggers.takes_confidential_issues =
        node.get("issue").and_then(|issue| reader.boolean(issue, "confidential")).unwrap_or(false);
    triggers.failed_file = read_name(reader, node, "failure", &["file"]);
    if triggers
        .failed_file
        .as_deref()
        .is_some_and(|path| !super::is_workflow_path(path) && !super::is_host_workflow_path(path))
    {
        reader.report.at(
            node.get("failure").unwrap_or(node),
            code::BAD_VALUE,
            "`file` must be a path such as .orc/ci.yaml or .github/workflows/ci.yml",
        );
    }
    super::reviews::read(reader, root, node, triggers);
    for kind in ["webhook", "event", "workflow"] {
        if let Some(other) = node.get(kind) {
            reader.report.at(
                other,
                code::CONFLICT,
                format!("the file of a repository cannot have the trigger `{kind}`"),
            );
            reader
                .report
                .hint("use `push`, `pullRequest` or `cron`, or move this trigger to a stored workflow");
        }
    }
}

/// Reads the first of the `known` fields of a trigger, which is a name.
pub(super) fn read_name(
    reader: &mut Reader<'_>,
    triggers: &Node,
    kind: &str,
    known: &[&str],
) -> Option<String> {
    let (node, what, field) = (triggers.get(kind)?, format!("`{kind}`"), known[0]);
    if !reader.fields(node, &what, known, &[]) {
        return None;
    }
    let given = reader.required(node, field, &what)?;
    let name = reader.text(given, &format!("`{field}`"))?;
    if template::has_any(name) {
        reader.report.at(given, code::BAD_VALUE, format!("`{field}` cannot contain an expression"));
    }
    Some(name.to_owned())
}

pub(super) fn read_one(
    reader: &mut Reader<'_>,
    triggers: &Node,
    kind: &str,
    known: &[&str],
) -> Option<ChangeTrigger> {
    let node = triggers.get(kind).filter(|node| node.value != Value::Bool(false))?;
    if !matches!(node.value, Value::Null | Value::Bool(true)) {
        reader.fields(node, &format!("`{kind}`"), known, &[]);
    }
    let [branches, tags, paths] =
        ["branches", "tags", "paths"].map(|field| read_patterns(reader, node, field));
    Some(ChangeTrigger { branches, tags, paths })
}

fn read_patterns(reader: &mut Reader<'_>, trigger: &Node, field: &str) -> Option<Patterns> {
    let node = trigger.get(field)?;
    let given = items(reader, node, &format!("`{field}`"), PATTERNS_MAX);
    if given.iter().all(|item| item.text().is_some_and(|text| text.starts_with('!'))) {
        reader.report.at(
            node,
            code::BAD_VALUE,
            format!("these `{field}` select nothing: begin the list with \"**\""),
        );
    }
    let mut patterns = Vec::new();
    for item in given {
        let Some(text) = reader.text(item, "a pattern") else { continue };
        let (pattern, selects) = (text.strip_prefix('!').unwrap_or(text), !text.starts_with('!'));
        match glob(pattern) {
            Ok(own) => {
                warn_of_other_syntax(reader, item, pattern, field);
                // The name of a folder includes its files. A wildcard at the end stays within its folder.
                let is_name = field == "paths"
                    && !pattern.rsplit('/').next().is_some_and(|last| last.contains(['*', '?']));
                let below = glob(&format!("{pattern}/**")).ok().filter(|_| is_name);
                patterns.extend([own].into_iter().chain(below).map(|glob| (glob, selects)));
            }
            Err(reason) => {
                reader.report.at(item, code::BAD_VALUE, format!("`{text}` is not a pattern: {reason}"))
            }
        }
    }
    Some(Patterns(patterns))
}

/// Warns about a regular expression or a list in the place of a pattern. Where Git allows no such name, it is a fact.
fn warn_of_other_syntax(reader: &mut Reader<'_>, node: &Node, pattern: &str, field: &str) {
    let is_ref = field != "paths";
    let is_regex = pattern.starts_with('^')
        || pattern.contains("\\d")
        || (is_ref && format!("/{pattern}").contains("/.*"));
    let is_list = !pattern.contains('{') && (pattern.contains(", ") || (is_ref && pattern.contains(' ')));
    let warning = if is_regex || pattern.ends_with('$') || pattern.contains('|') {
        format!(
            "`{pattern}` is read as a pattern, not as a regular expression: write `*` for any text, and `{{a,b}}` for a choice"
        )
    } else if is_list || (pattern.contains(',') && !pattern.contains('{')) {
        format!("`{pattern}` is one pattern: for several, write a list, as in `{field}: [a, b]`")
    } else {
        return;
    };
    if is_ref && (is_regex || is_list) {
        reader.report.warn_since_0_4(node, &warning);
    } else {
        reader.report.advise(node, &warning);
    }
}

/// Also refuses the patterns that would silently match less than their author expects.
fn glob(pattern: &str) -> Result<Glob, String> {
    let reason = if pattern.len() > PATTERN_BYTES_MAX {
        return Err(format!("it is longer than {PATTERN_BYTES_MAX} bytes"));
    } else if template::has_any(pattern) {
        "it cannot contain an expression"
    } else if pattern.starts_with("/^") || pattern.ends_with("$/") {
        "regular expressions are not supported, so write `*` for any text, as in `release-*`"
    } else if pattern.split('/').any(|part| matches!(part, "" | "." | "..")) {
        "write a path from the root of the repository, such as `docs/**`"
    } else if pattern.split(['/', '{', ',', '}']).any(|part| part.contains("**") && part != "**") {
        "`**` stands for whole folders, as in `**/*.js`"
    } else if pattern.contains("]+") {
        "`+` does not repeat, so write `[0-9]*`. That also matches `3rc1`: for digits alone, give the jobs a \
         condition such as `if: git.tag.matches('^v[0-9]+[.][0-9]+[.][0-9]+$')`"
    } else if pattern.starts_with("refs/heads/") || pattern.starts_with("refs/tags/") {
        "write the name alone, such as `main`"
    } else {
        return GlobBuilder::new(pattern)
            .literal_separator(true)
            .build()
            .map_err(|error| error.kind().to_string());
    };
    Err(reason.to_owned())
}
