//! Reads from the `on` of a workflow of GitHub Actions or Gitea Actions whether new commits of a pull request start it.

use globset::GlobBuilder;
use serde_json::Value;

use crate::definition::{DEPTH_MAX, decode, error::Report, parse};

const EVENTS: [&str; 3] = ["pull_request", "pull_request_target", "push"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostTriggers {
    /// Each head of the pull request starts the workflow.
    pub is_certain: bool,
    /// If one of these events has started the workflow for an earlier head, it will for this one too.
    pub recurring: Vec<&'static str>,
}

impl HostTriggers {
    /// The pull request leads from `branch` to `target`, and has `changed` these files. An unreadable workflow counts
    /// only once it has had a run.
    pub fn read(bytes: &[u8], branch: &str, target: &str, changed: Option<&[String]>) -> HostTriggers {
        let report = &mut Report::default();
        let root = decode(bytes, report).and_then(|text| parse(&text, DEPTH_MAX, report));
        let Some(on) = root.and_then(|root| Some(root.get("on")?.to_json())) else {
            return HostTriggers { is_certain: false, recurring: EVENTS.to_vec() };
        };
        let has_type =
            |filters: &Value, name| filters["types"].is_null() || texts(&filters["types"]).contains(&name);
        let is_certain = filters_of(&on, "pull_request").is_some_and(|filters| {
            has_type(filters, "opened")
                && has_type(filters, "synchronize")
                && !has_filter(filters, "paths")
                && takes(filters, "branches", target) == Some(true)
        });
        let recurs = |event: &&str| match filters_of(&on, event) {
            None => false,
            // The `paths` of a push apply only to its new commits.
            Some(filters) if *event == "push" => {
                let is_for_tags = has_filter(filters, "tags") && !has_filter(filters, "branches");
                !is_for_tags
                    && !has_filter(filters, "paths")
                    && takes(filters, "branches", branch) != Some(false)
            }
            Some(filters) => {
                let may_take = |path: &String| takes(filters, "paths", path) != Some(false);
                has_type(filters, "synchronize")
                    && takes(filters, "branches", target) != Some(false)
                    && changed.is_none_or(|paths| !has_filter(filters, "paths") || paths.iter().any(may_take))
            }
        };
        HostTriggers { is_certain, recurring: EVENTS.into_iter().filter(recurs).collect() }
    }
}

/// `on` is the name of an event, a list of names, or a map with the filters of each event.
fn filters_of<'a>(on: &'a Value, event: &str) -> Option<&'a Value> {
    on.get(event).or_else(|| texts(on).contains(&event).then_some(&Value::Null))
}

fn has_filter(filters: &Value, name: &str) -> bool {
    !filters[name].is_null() || !filters[format!("{name}-ignore")].is_null()
}

/// `None` if a pattern has a sign that only the host understands.
fn takes(filters: &Value, filter: &str, name: &str) -> Option<bool> {
    let is_named = filters[filter].is_null() || is_selected(&filters[filter], name)?;
    Some(is_named && !is_selected(&filters[format!("{filter}-ignore")], name)?)
}

/// The last pattern that matches decides.
fn is_selected(patterns: &Value, name: &str) -> Option<bool> {
    texts(patterns).into_iter().try_fold(false, |is_selected, pattern| {
        let (selects, pattern) = pattern.strip_prefix('!').map_or((true, pattern), |rest| (false, rest));
        let is_plain = !pattern.contains(['?', '+', '[', '{', '\\'])
            && pattern.split('/').all(|part| part == "**" || !part.contains("**"));
        let glob = GlobBuilder::new(pattern).literal_separator(true).build().ok().filter(|_| is_plain)?;
        Some(if glob.compile_matcher().is_match(name) { selects } else { is_selected })
    })
}

fn texts(value: &Value) -> Vec<&str> {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
        .iter()
        .filter_map(Value::as_str)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_workflow_that_each_head_starts_is_certain() {
        for (text, expected) in [
            ("on: pull_request", [true, true, false]),
            ("\u{feff}on: [push, pull_request]\r\n", [true, true, true]),
            ("'on':\n  pull_request:\n  push: {branches: [main]}", [true, true, false]),
            ("on: {pull_request: {branches: ['**', '!release/**']}}", [true, true, false]),
            ("on: {pull_request: {branches: ['*', '!main']}}", [false, false, false]),
            ("on: {pull_request: {branches-ignore: [main]}}", [false, false, false]),
            ("on: {pull_request: {branches: ['ma[i]n']}}", [false, true, false]),
            ("on: {pull_request: {paths-ignore: ['docs/**']}}", [false, true, false]),
            ("on: {pull_request: {paths: ['docs/**']}}", [false, false, false]),
            ("on: {pull_request: {paths-ignore: ['src/*']}}", [false, false, false]),
            ("on: {pull_request: {types: [opened, edited]}}", [false, false, false]),
            ("on: {pull_request: {types: synchronize}}", [false, true, false]),
            ("on: [pull_request_review, pull_request_target]", [false, false, false]),
            ("on: {push: {branches: ['*']}}", [false, false, false]),
            ("on: {push: {branches: ['orc-agent/**'], tags: ['v*']}}", [false, false, true]),
            ("on: {push: {tags: ['v*']}}", [false, false, false]),
            ("on: {push: {paths: [src]}}", [false, false, false]),
            ("on: [", [false, true, true]),
        ] {
            let read = HostTriggers::read(
                text.as_bytes(),
                "orc-agent/issue-1",
                "main",
                Some(&["src/a.py".to_owned()]),
            );
            let recurs = |event| read.recurring.contains(&event);
            assert_eq!([read.is_certain, recurs("pull_request"), recurs("push")], expected, "{text}");
        }
    }
}
