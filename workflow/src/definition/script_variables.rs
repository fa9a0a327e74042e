//! Warns about variables that a script reads although nothing sets them, and about settings that end with their
//! script. The shell takes a missing variable for an empty text, so such a script can pass with a wrong value.
//!
//! A worker's `--env` or an image may set any variable, so all of these checks only advise. A script that writes
//! `${NAME:-}` or `${NAME:?}` gets no warning.

use std::collections::BTreeSet;

use super::{
    error::Report,
    read::Reader,
    repository::Git,
    shell_text::{Command, End, ShellText, is_of_name, variables},
    suggest::nearest,
    tree::Node,
};

/// The variables of every script, without `ORC_`.
const OWN: [&str; 15] = [
    "ADDR",
    "ATTEMPT",
    "CA",
    "CONTEXT",
    "ENV",
    "INPUT",
    "OUTPUT",
    "PATH",
    "RUN_ID",
    "SUMMARY",
    "TASK_ID",
    "TASK_TOKEN",
    "TOKEN",
    "VARS",
    "WORKSPACE",
];
/// The variables that other systems set, and what to use instead.
const FOREIGN: [(&[&str], &str); 9] = [
    (&["CI_COMMIT_SHORT_SHA"], "{ORC_GIT_SHA:0:8}"),
    (
        &["CI_COMMIT_SHA", "CIRCLE_SHA1", "GIT_COMMIT", "ORC_GIT_COMMIT", "ORC_COMMIT", "ORC_SHA"],
        "ORC_GIT_SHA",
    ),
    (
        &[
            "CI_COMMIT_BRANCH",
            "CI_COMMIT_REF_NAME",
            "CIRCLE_BRANCH",
            "BRANCH_NAME",
            "GIT_BRANCH",
            "ORC_GIT_REF",
            "ORC_BRANCH",
        ],
        "ORC_GIT_BRANCH",
    ),
    (&["CI_COMMIT_TAG", "CIRCLE_TAG", "TAG_NAME", "ORC_TAG"], "ORC_GIT_TAG"),
    (&["CI_COMMIT_MESSAGE"], "ORC_GIT_MESSAGE"),
    (&["CI_MERGE_REQUEST_IID", "CIRCLE_PR_NUMBER", "CHANGE_ID"], "ORC_GIT_PR"),
    (&["CI_PROJECT_DIR", "CIRCLE_WORKING_DIRECTORY"], "ORC_WORKSPACE"),
    (&["CI_PIPELINE_ID", "CI_PIPELINE_IID", "CIRCLE_BUILD_NUM", "BUILD_NUMBER", "BUILD_ID"], "ORC_RUN_ID"),
    (&["CI_JOB_ID"], "ORC_TASK_ID"),
];
const FOREIGN_PREFIXES: [&str; 10] = [
    "CI_COMMIT_",
    "CI_PROJECT_",
    "CI_PIPELINE_",
    "CI_JOB_",
    "CI_MERGE_REQUEST_",
    "CI_REGISTRY",
    "CIRCLE_",
    "BUILDKITE_",
    "TRAVIS_",
    "GITHUB_",
];
/// The endings of names that stand for a credential.
const CREDENTIALS: [&str; 5] = ["_TOKEN", "_PASSWORD", "_SECRET", "_API_KEY", "_ACCESS_KEY"];
/// The shell or the machine sets these.
const USUAL: [&str; 12] =
    ["PATH", "HOME", "LANG", "TZ", "TMPDIR", "CI", "PWD", "USER", "SHELL", "HOSTNAME", "IFS", "RANDOM"];
/// The most variables of a script that are examined. Each of them takes a search through the script.
const VARIABLES_MAX: usize = 100;

/// The variables of the scripts that come earlier in the file.
#[derive(Default)]
pub(super) struct Assigned {
    /// These end with their script.
    local: BTreeSet<String>,
    /// The words of the scripts that write to `$ORC_ENV`.
    passed: BTreeSet<String>,
}

/// `is_set` says whether the script sets a variable or gets it in `env`, or another check covers it.
pub(super) fn check(reader: &mut Reader<'_>, node: &Node, text: &ShellText, is_set: impl Fn(&str) -> bool) {
    let script = node.text().unwrap_or_default();
    let words = || script.split(|letter| !is_of_name(letter));
    let reads_file = |command: &Command| matches!(command.words().first(), Some(&("source" | "." | "eval")));
    if !text.commands.iter().any(reads_file) {
        let read: BTreeSet<&str> = text.commands.iter().flat_map(Command::variables).collect();
        for name in read.into_iter().take(VARIABLES_MAX).filter(|name| !is_set(name)) {
            // A mention without `$` may set it, as in `read NAME`. `${NAME:?}` stops the script.
            let is_only_read = words().filter(|word| *word == name).count()
                == [format!("${name}"), format!("${{{name}")]
                    .iter()
                    .map(|form| mentions(script, form))
                    .sum::<usize>();
            if is_only_read
                && !script.contains(&format!("{{{name}:?"))
                && let Some(advice) = advice(reader, name)
            {
                reader.report.advise(node, &format!("`${name}` is empty here{advice}"));
            }
        }
    }
    if let Some(warning) = lost_setting(text) {
        reader.report.advise(node, &warning);
    }
    if script.contains("ORC_ENV") {
        reader.assigned.passed.extend(words().map(str::to_owned));
    }
    reader.assigned.local.extend(text.commands.iter().filter_map(assigned_name).map(str::to_owned));
}

/// Warns about a variable in single quotes, if the program sends or prints its name instead of expanding it later.
pub(super) fn check_quotes(
    report: &mut Report,
    node: &Node,
    text: &ShellText,
    is_set: impl Fn(&str) -> bool,
) {
    let script = node.text().unwrap_or_default();
    let is_final = |command: &&Command| {
        let program = command.words().first().copied().unwrap_or_default();
        program == "curl" || (matches!(program, "echo" | "printf") && !command.code.contains(['>', '|']))
    };
    let quoted = text.commands.iter().filter(is_final).flat_map(|command| {
        variables(&command.written).filter(|name| command.variables().all(|read| read != *name))
    });
    let is_escaped =
        |name: &str| [r"\$", r"\${"].iter().any(|sign| script.contains(&format!("{sign}{name}")));
    let is_known = |name: &str| is_set(name) || name.starts_with("ORC_");
    if let Some(name) = quoted.take(VARIABLES_MAX).find(|name| is_known(name) && !is_escaped(name)) {
        report
            .advise(node, &format!("`${name}` stays text inside single quotes: use double quotes around it"));
    }
}

/// Counts the places where `form` is not the beginning of a longer name.
fn mentions(script: &str, form: &str) -> usize {
    script.split(form).skip(1).filter(|rest| !rest.starts_with(is_of_name)).count()
}

/// Says how to get the value that the author has probably meant.
fn advice(reader: &Reader<'_>, name: &str) -> Option<String> {
    let pass =
        |expression: String| format!(": write `env: {{ {name}: \"${{{{ {expression} }}}}\" }}` on the step");
    if USUAL.contains(&name) || reader.assigned.passed.contains(name) {
        None
    } else if reader.secrets.iter().any(|secret| secret == name) {
        Some(pass(format!("secrets.{name}")))
    } else if reader.assigned.local.contains(name) {
        Some(format!(
            ", because each script has its own shell: let the earlier one run `echo \"{name}=${name}\" >> \"$ORC_ENV\"`"
        ))
    } else if let Some(path) = declared_value(reader, name) {
        Some(pass(path))
    } else if let Some((_, own)) = FOREIGN.iter().find(|(names, _)| names.contains(&name)) {
        Some(format!(": use `${own}`"))
    } else if let Some(rest) = name.strip_prefix("ORC_") {
        advice_on_own(reader, rest)
    } else if FOREIGN_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
        Some(", because it belongs to another system: set it in `env`".to_owned())
    } else {
        let is_credential = CREDENTIALS.iter().any(|ending| name.ends_with(ending));
        is_credential.then(|| format!(", unless the worker sets it{}", pass(format!("secrets.{name}"))))
    }
}

/// The input, variable or value of the matrix that has this name, in any case.
fn declared_value(reader: &Reader<'_>, name: &str) -> Option<String> {
    let plain = |name: &str| name.to_lowercase().replace(['_', '-'], "");
    let bare =
        ["INPUTS_", "INPUT_", "MATRIX_"].iter().find_map(|prefix| name.strip_prefix(prefix)).unwrap_or(name);
    let inputs = reader.inputs.names().into_iter().flatten().map(|known| ("inputs", known));
    let axes = reader.matrix.iter().flatten().map(|axis| ("matrix", axis.name.as_str()));
    let mut all = inputs.chain(axes).chain(reader.vars.iter().map(|known| ("vars", known.as_str())));
    all.find(|(_, known)| plain(known) == plain(bare)).map(|(root, known)| format!("{root}.{known}"))
}

/// `name` follows `ORC_`.
fn advice_on_own(reader: &Reader<'_>, name: &str) -> Option<String> {
    let of_git = Git::FIELDS.map(|field| format!("GIT_{}", field.to_uppercase()));
    if OWN.contains(&name) || name.starts_with("SERVICE_") {
        return None;
    }
    if of_git.iter().any(|known| known == name) {
        let advice = ": only the file of a repository, in `.orc/`, has a commit";
        return (!reader.report.is_of_repository).then(|| advice.to_owned());
    }
    Some(match nearest(name, of_git.iter().map(String::as_str).chain(OWN)) {
        Some(near) => format!(", did you mean `ORC_{near}`?"),
        None => ": no worker sets it, and docs/guides/scripts.md lists the variables".to_owned(),
    })
}

/// The variable of `NAME=…` or `export NAME=…`. An assignment before a program applies only to that program.
fn assigned_name(command: &Command) -> Option<&str> {
    let words = command.words();
    let assignment = match words.as_slice() {
        ["export", assignment, ..] | [assignment] => assignment,
        [assignment, ..] if assignment.contains("=$(") || assignment.contains("=_$(") => assignment,
        _ => return None,
    };
    assignment
        .split_once('=')
        .map(|(name, _)| name)
        .filter(|name| !name.is_empty() && name.chars().all(is_of_name))
}

/// Warns about a last command whose only effect is on the script's own shell.
fn lost_setting(text: &ShellText) -> Option<String> {
    let last =
        text.commands.last().filter(|last| text.is_whole && last.end == End::Line && !last.is_optional)?;
    let words = last.words();
    let advice = match words.as_slice() {
        ["cd", folder] if !folder.starts_with(['-', '$', '_']) && !folder.starts_with("..") => {
            "set `workdir` on the later steps"
        }
        ["export", assignment, ..] if assignment.starts_with("PATH=") => "write the folder to `$ORC_PATH`",
        ["export", ..] => "write `NAME=VALUE` to `$ORC_ENV`",
        ["source" | ".", file] if file.ends_with("/activate") => "write its folder to `$ORC_PATH`",
        _ => return None,
    };
    Some(format!(
        "the last command, `{}`, has no effect, because each script has its own shell: {advice}",
        words[0]
    ))
}
