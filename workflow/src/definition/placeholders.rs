//! Warns about the placeholders of other systems, such as `{{ git.sha }}` or `$TOKEN`, which stay text here.

use super::{
    lost_commands::quoted,
    names::ROOTS,
    read::{Reader, is_extension},
    shell_text::{self, is_of_name},
    template,
    tree::Node,
};
use crate::expression::vocabulary::shape_of;

/// The signs around a name in Jinja, JavaScript and Azure Pipelines.
const BRACKETS: [(&str, &str); 3] = [("{{", "}}"), ("${", "}"), ("$(", ")")];
/// Besides [`ROOTS`], these names begin a path.
const FURTHER_ROOTS: [&str; 5] = ["git", "github", "matrix", "vars", "repeat"];
/// No shell reads the texts in and below these fields.
const PLAIN_FIELDS: [&str; 9] =
    ["http", "url", "headers", "image", "workdir", "key", "group", "title", "environment"];

pub(super) fn check(reader: &mut Reader<'_>, root: &Node) {
    root.texts(&mut |node, text| {
        let comment = node.layout.as_deref().map_or("", |layout| &layout.comment);
        if !text.contains(['{', '$']) && comment.is_empty() {
            return;
        }
        let field = node.pointer.rsplit('/').next().unwrap_or_default();
        // Scripts have a check of their own.
        if comment.starts_with(|first: char| first == '$' || first.is_ascii_digit()) && field != "run" {
            let warning = format!(
                "YAML takes `#{}` for a comment: put the whole text in quotes, or a space after the `#`",
                quoted(comment)
            );
            reader.report.warn_since_0_4(node, &warning);
        }
        // The name of a step may be the first line of its script.
        if matches!(field, "description" | "name") || node.pointer.split('/').any(is_extension) {
            return;
        }
        if let Some((written, path)) = template::outside_expressions(text).into_iter().find_map(in_brackets) {
            if matches!(field, "run" | "script" | "check") {
                // The script may write a template for another program.
                let advice = format!(
                    "write `env: {{ VALUE: \"${{{{ {path} }}}}\" }}` on the step, and `\"$VALUE\"` here"
                );
                reader.report.advise(node, &format!("`{written}` is no expression: {advice}"));
            } else {
                let advice =
                    format!("write `${{{{ {path} }}}}`, or `${{{{ '{written}' }}}}` to keep the text");
                reader.report.warn_since_0_4(node, &format!("`{written}` stays text: {advice}"));
            }
        } else if is_plain(&node.pointer)
            && let Some(name) = shell_text::variables(text).find(|name| is_capitalized(name))
        {
            let advice = expression_for(reader, name);
            reader
                .report
                .advise(node, &format!("`${name}` stays text, because no shell reads it: write {advice}"));
        }
    });
}

/// The expression that has the value of a variable.
pub(super) fn expression_for(reader: &Reader<'_>, variable: &str) -> String {
    let is_in_env = reader.env.iter().any(|env| env.get(variable) == Some(&false));
    match variable.strip_prefix("ORC_GIT_") {
        Some(field) => format!("`${{{{ git.{} }}}}`", field.to_lowercase()),
        None if is_in_env => format!("`${{{{ env.{variable} }}}}`"),
        None if reader.secrets.iter().any(|secret| secret == variable) => {
            format!("`${{{{ secrets.{variable} }}}}`")
        }
        None => format!("an expression, such as `${{{{ secrets.{variable} }}}}`"),
    }
}

pub(super) fn is_capitalized(name: &str) -> bool {
    name.len() > 2
        && name.starts_with(|first: char| first.is_ascii_uppercase())
        && !name.contains(char::is_lowercase)
}

/// The data of a user's own worker has no such rule, whatever its fields are called.
fn is_plain(pointer: &str) -> bool {
    let is_data =
        pointer.split('/').any(|field| matches!(field, "with" | "config" | "body" | "env" | "mcpServers"));
    !is_data && pointer.rsplit('/').take(2).any(|field| PLAIN_FIELDS.contains(&field))
}

/// Finds a known path between brackets. Returns the whole placeholder and the path.
fn in_brackets(text: &str) -> Option<(&str, &str)> {
    BRACKETS.into_iter().find_map(|(opening, closing)| {
        text.match_indices(opening).find_map(|(start, _)| {
            let inside = text[start + opening.len()..].trim_start_matches(' ');
            let (path, rest) = inside.split_at(inside.find(|letter| !is_of_name(letter) && letter != '.')?);
            let after = rest.trim_start_matches(' ').strip_prefix(closing)?;
            // An expression has a `$` before its braces, and so has the escaped form.
            (!text[..start].ends_with('$') && is_known(path))
                .then(|| (&text[start..text.len() - after.len()], path))
        })
    })
}

fn is_known(path: &str) -> bool {
    let names: Vec<String> = path.split('.').map(str::to_owned).collect();
    let root = names[0].as_str();
    names.len() > 1
        && names.iter().all(|name| !name.is_empty())
        && (ROOTS.contains(&root) || FURTHER_ROOTS.contains(&root))
        && shape_of(&names).is_ok()
}
