//! Reads from the `on` of a workflow of GitHub Actions or Gitea Actions whether new commits of a pull request start it.

use globset::GlobBuilder;
use serde_json::Value;

use crate::definition::{DEPTH_MAX, decode, error::Report, parse};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HostTriggers {
    /// Each head of the pull request starts the workflow.
    pub is_certain: bool,
    /// If the pull request has started the workflow once, its next head will too.
    pub repeats_for_pull_request: bool,
    /// The same for a push to its branch.
    pub repeats_for_push: bool,
}

impl HostTriggers {
    /// The pull request leads from `branch` to `target`. An unreadable file counts only once it has had a run.
    pub fn read(bytes: &[u8], branch: &str, target: &str) -> HostTriggers {
        let report = &mut Report::default();
        let root = decode(bytes, report).and_then(|text| parse(&text, DEPTH_MAX, report));
        let Some(on) = root.and_then(|root| Some(root.get("on")?.to_json())) else {
            return HostTriggers {
                is_certain: false,
                repeats_for_pull_request: true,
                repeats_for_push: true,
            };
        };
        let has_type =
            |filters: &Value, name| filters["types"].is_null() || texts(&filters["types"]).contains(&name);
        let pull_request = filters_of(&on, "pull_request").filter(|filters| has_type(filters, "synchronize"));
        HostTriggers {
            is_certain: pull_request.is_some_and(|filters| {
                has_type(filters, "opened")
                    && !has_filter(filters, "paths")
                    && takes(filters, target) == Some(true)
            }),
            // These `paths` apply to the whole pull request, and those of a push only to its new commits.
            repeats_for_pull_request: pull_request
                .is_some_and(|filters| takes(filters, target) != Some(false)),
            repeats_for_push: filters_of(&on, "push").is_some_and(|filters| {
                let is_for_tags = has_filter(filters, "tags") && !has_filter(filters, "branches");
                !is_for_tags && !has_filter(filters, "paths") && takes(filters, branch) != Some(false)
            }),
        }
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
fn takes(filters: &Value, branch: &str) -> Option<bool> {
    let is_named = filters["branches"].is_null() || is_selected(&filters["branches"], branch)?;
    Some(is_named && !is_selected(&filters["branches-ignore"], branch)?)
}

/// The last pattern that matches decides.
fn is_selected(patterns: &Value, branch: &str) -> Option<bool> {
    texts(patterns).into_iter().try_fold(false, |is_selected, pattern| {
        let (selects, pattern) = pattern.strip_prefix('!').map_or((true, pattern), |rest| (false, rest));
        let is_plain = !pattern.contains(['?', '+', '[', '{', '\\'])
            && pattern.split('/').all(|part| part == "**" || !part.contains("**"));
        let glob = GlobBuilder::new(pattern).literal_separator(true).build().ok().filter(|_| is_plain)?;
        Some(if glob.compile_matcher().is_match(branch) { selects } else { is_selected })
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
            ("on: {pull_request: {types: [opened, edited]}}", [false, false, false]),
            ("on: {pull_request: {types: synchronize}}", [false, true, false]),
            ("on: [pull_request_review, pull_request_target]", [false, false, false]),
            ("on: {push: {branches: ['*']}}", [false, false, false]),
            ("on: {push: {branches: ['orc-agent/**'], tags: ['v*']}}", [false, false, true]),
            ("on: {push: {tags: ['v*']}}", [false, false, false]),
            ("on: {push: {paths: [src]}}", [false, false, false]),
            ("on: [", [false, true, true]),
        ] {
            let read = HostTriggers::read(text.as_bytes(), "orc-agent/issue-1", "main");
            assert_eq!(
                [read.is_certain, read.repeats_for_pull_request, read.repeats_for_push],
                expected,
                "{text}"
            );
        }
    }
}
