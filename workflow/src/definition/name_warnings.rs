//! Warns about names in expressions that are valid, but probably do not have the value that their author expects.

use std::collections::BTreeSet;

use super::{
    error::Report,
    names::{Ids, ROOTS, Use, with_inner_steps},
    read::Reader,
    shell_text::ShellText,
    step::Draft,
    suggest::did_you_mean,
    tree::Node,
};
use crate::expression::{github, vocabulary::shape_of};

/// The most outputs of a script that are examined. Each of them takes a search through the script.
const OUTPUTS_MAX: usize = 100;

/// Warns about a field that the vocabulary does not have, such as `run.number`.
pub(super) fn check_fields(report: &mut Report, node: &Node, path: &[String]) {
    if let Err(unknown) = shape_of(path) {
        report.warn_once(node, &unknown.message);
    }
}

/// Warns about a field that only other triggers than those of the file provide.
pub(super) fn check_provided(reader: &mut Reader<'_>, used: &Use) {
    let is_used = |path: &[&str; 2]| used.path.first_chunk::<2>().is_some_and(|start| start == path);
    if let Some(([root, field], trigger)) = reader.null_paths.iter().find(|(path, _)| is_used(path)) {
        let warning = format!("`{root}.{field}` is null for all triggers of this file: it needs {trigger}");
        reader.report.advise(&used.node, &warning);
    }
}

/// The built-in name or loop variable that differs from `name` by one slip of the keyboard. A plural is no slip.
pub(super) fn meant_name(reader: &Reader<'_>, name: &str) -> Option<String> {
    let local = [("repeat", reader.is_in_loop), ("vars", !reader.vars.is_empty())];
    let local = local.into_iter().filter(|(_, is_defined)| *is_defined).map(|(known, _)| known);
    let mut known = reader.bound.iter().map(|known| &**known).chain(local).chain(ROOTS);
    let is_slip = |known: &&str| {
        known.len() > 1
            && known.len().abs_diff(name.len()) <= 1
            && known.chars().next() == name.chars().next()
            && name.strip_suffix('s') != Some(*known)
            && strsim::damerau_levenshtein(known, name) == 1
    };
    known.find(is_slip).map(str::to_owned)
}

/// Checks a name that only an undeclared output or input can provide.
pub(super) fn check_undeclared(reader: &mut Reader<'_>, used: &Use, ids: &Ids) {
    let Use { path, node, meant, .. } = used;
    let name = &path[0];
    let meant = meant.as_deref().filter(|meant| has_field(reader, meant, path.get(1), ids));
    let warning = if let Some(message) = github::name_message(path) {
        message
    } else if used.follows_hyphen && reader.report.is_of_repository {
        format!(
            "`-{name}` is a subtraction: check the spelling of the name before it. A name with a hyphen needs brackets, as in `outputs['a-b']`"
        )
    } else if meant.is_some() || reader.report.is_of_repository {
        let suggestion = match meant {
            Some(meant) => format!(", did you mean `{meant}`?"),
            None => did_you_mean(name, ROOTS.into_iter().chain(["git"])),
        };
        let end = if suggestion.is_empty() { "." } else { "" };
        let is_own = node.pointer.ends_with("/repeat/until");
        let outputs = if is_own { "output" } else { "steps.ID.outputs" };
        format!(
            "the file does not define `{name}`{suggestion}{end} Write `{outputs}.{name}` for an output, or declare an input"
        )
    } else {
        return;
    };
    reader.report.warn_once(node, &warning);
}

/// Whether `field` makes sense after the name `root`.
fn has_field(reader: &Reader<'_>, root: &str, field: Option<&String>, ids: &Ids) -> bool {
    let Some(field) = field else { return !ROOTS.contains(&root) };
    match root {
        "steps" => ids.contains(field),
        "inputs" => reader.inputs.names().is_some_and(|names| names.contains(&field.as_str())),
        "vars" => reader.vars.contains(field),
        "env" | "secrets" => !field.contains(char::is_lowercase),
        _ => shape_of(&[root.to_owned(), field.clone()]).is_ok(),
    }
}

/// What the text of a step's script shows about its effects.
pub(super) struct Writes {
    /// The variables that the script, or one inside the step, writes to `$ORC_ENV`.
    pub(super) variables: BTreeSet<String>,
    /// The outputs that the script writes only in some cases.
    pub(super) optional_outputs: Vec<String>,
}

impl Writes {
    pub(super) fn of(step: &Draft<'_>) -> Writes {
        let mut variables = BTreeSet::new();
        let scripts = with_inner_steps(step).filter_map(|one| script_with(one, "ORC_ENV"));
        for text in scripts.map(ShellText::of) {
            variables.extend(text.written_to("ORC_ENV").into_iter().map(|(name, _)| name.to_owned()));
        }
        let optional_outputs = script_with(step, "ORC_OUTPUT").map(optional_outputs).unwrap_or_default();
        Writes { variables, optional_outputs }
    }
}

fn script_with<'d>(step: &'d Draft<'_>, word: &str) -> Option<&'d str> {
    step.node.get("run").and_then(Node::text).filter(|script| script.contains(word))
}

fn optional_outputs(script: &str) -> Vec<String> {
    let text = ShellText::of(script);
    let outputs = text.written_to("ORC_OUTPUT");
    // A second mention of the name may write it in the other cases.
    let optional = outputs.iter().take(OUTPUTS_MAX).filter(|(name, command)| {
        text.is_whole && command.is_optional && script.matches(&format!("{name}=")).count() == 1
    });
    optional.map(|(name, _)| (*name).to_owned()).collect()
}
