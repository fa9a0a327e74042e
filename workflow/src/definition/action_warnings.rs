//! Warns about a task that does nothing, and about the names and arguments of built-in actions.

use orc_api::repo_actions::LAND;
use orc_internal::actions::{self, BuiltIn, HTTP, Kind};

use super::{
    duration::duration_of_value,
    error::Report,
    field_hints::unknown_field,
    read::is_extension,
    suggest::{did_you_mean, nearest},
    template,
    tree::{Node, Value},
};

const METHODS: [&str; 7] = ["GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"];
const REPO_PREFIX: &str = "repo.";

/// With `has_pull_request`, the trigger of the file names the pull request of a landing.
pub(super) fn check(report: &mut Report, step: &Node, action: &str, has_pull_request: bool) {
    let mut given = ["http", "config", "with"].into_iter().filter_map(|field| step.get(field));
    let arguments = given.find(|node| node.value != Value::Null);
    let named = step.get("action").or_else(|| arguments?.get("action"));
    if action == LAND && !has_pull_request && arguments.and_then(|given| given.get("change")).is_none() {
        report.warn_since_0_4(step, "`repo.land` needs the argument `change`, or the trigger `comment`");
    }
    match (BuiltIn::named(action), named) {
        (Some(action), _) => check_arguments(report, action, arguments.unwrap_or(&step.place())),
        (None, Some(node)) if report.is_of_repository => check_name(report, node, action),
        (None, None) if action == "echo" && report.is_written_by_hand() => {
            let warning = "this step does nothing: give it `run` with a script, or write `action: echo`";
            report.warn_once(step, warning);
        }
        (None, _) => {}
    }
}

fn check_name(report: &mut Report, node: &Node, action: &str) {
    let known: Vec<&str> =
        actions::ALL.iter().map(|known| known.name).filter(|name| name.starts_with(REPO_PREFIX)).collect();
    let is_reserved = action.starts_with(REPO_PREFIX);
    // The action of another service may differ only in its prefix, as `jira.comment` does.
    let has_near_prefix = action.split('.').next().is_some_and(|prefix| nearest(prefix, ["repo"]).is_some());
    let warning = match nearest(action, known.iter().copied()).filter(|_| has_near_prefix) {
        Some(near) => format!("`{action}` is no built-in action, did you mean `{near}`?"),
        None if is_reserved => format!("`{action}` is none of the built-in actions {}", known.join(", ")),
        None => return,
    };
    // A worker of the user may offer it.
    report.advise(node, &warning);
}

fn check_arguments(report: &mut Report, action: &BuiltIn, given: &Node) {
    // `http: URL` has no further arguments.
    if given.text().is_some() {
        return;
    }
    let (name, known) = (action.name, action.argument_names());
    for entry in given.entries().unwrap_or_default() {
        let (key, node) = (entry.key.as_str(), &entry.value);
        match action.arguments.iter().find(|(argument, _)| *argument == key) {
            Some((_, kind)) => {
                if let Some(expected) = mismatch(*kind, node) {
                    report.warn_once(node, &format!("`{key}` of `{name}` must be {expected}"));
                }
            }
            None if name == HTTP && (key == "action" || is_extension(key)) => {}
            None => {
                let (message, hint) = unknown_field(key, &known);
                let hint = hint.map(|hint| format!(" ({hint})")).unwrap_or_default();
                report.warn_once(&entry.place(), &format!("`{name}` has the {message}{hint}"));
            }
        }
    }
    for required in &known[..action.required_count] {
        if given.get(required).is_none_or(|node| node.value == Value::Null) {
            report.warn_once(given, &format!("`{name}` needs the argument `{required}`"));
        }
    }
}

/// Describes the expected value, unless the given one fits. Null counts as absent, and an expression fits any kind.
fn mismatch(kind: Kind, node: &Node) -> Option<String> {
    let is_computed = |node: &Node| node.text().is_some_and(template::has_any);
    let is_count = |node: &Node| is_computed(node) || matches!(&node.value, Value::Number(n) if n.is_u64());
    if node.value == Value::Null || is_computed(node) {
        return None;
    }
    let (fits, expected) = match kind {
        Kind::Any => return None,
        Kind::Text => (node.text().is_some(), "a text"),
        Kind::Count => (is_count(node), "a whole number"),
        Kind::Boolean => (matches!(node.value, Value::Bool(_)), "true or false"),
        Kind::Map => (node.entries().is_some(), "a map"),
        Kind::Duration => (duration_of_value(&node.to_json()).is_ok(), "a duration such as 30s"),
        Kind::Statuses => (
            matches!(&node.value, Value::List(items) if items.iter().all(is_count)),
            "a list of status codes, such as [200, 404]",
        ),
        Kind::Method => {
            let Some(word) = node.text() else { return Some("a text".to_owned()) };
            let near = nearest(word, METHODS).filter(|near| !near.eq_ignore_ascii_case(word))?;
            return Some(format!("an HTTP method, did you mean `{near}`?"));
        }
        Kind::Choice(words) => {
            let word = node.text().unwrap_or_default();
            let suggestion = did_you_mean(word, words.iter().copied());
            return (!words.contains(&word)).then(|| format!("one of {}{suggestion}", words.join(", ")));
        }
        Kind::Approval => (
            false,
            "the whole output of an approval step, such as `${{ steps.ask.outputs }}`: the step fails \
             without a person's decision",
        ),
    };
    (!fits).then(|| expected.to_owned())
}
