//! Reads the triggers `review` and `comment`, whose runs work on a commit that is not merged. See decision 103.

use orc_domain::Rules;

use super::changes::{read_name, read_one};
use crate::definition::{error::code, read::Reader, tree::Node, triggers::Triggers};

pub(super) const KINDS: [&str; 2] = ["review", "comment"];
const COMMAND_BYTES_MAX: usize = 100;

/// `node` is the field `triggers` of `root`.
pub(super) fn read(reader: &mut Reader<'_>, root: &Node, node: &Node, triggers: &mut Triggers) {
    let Some(first) = KINDS.iter().find_map(|kind| node.get(kind)) else { return };
    reader.require_rules(first, "this trigger", Rules::V6);
    reader.forces_sandbox = true;
    triggers.review = read_one(reader, node, "review", &["branches", "paths"]);
    triggers.command = read_name(reader, node, "comment", &["command"]);
    let is_command = |text: &str| {
        text.len() <= COMMAND_BYTES_MAX
            && text.strip_prefix('/').is_some_and(|name| name.starts_with(char::is_alphanumeric))
    };
    if triggers.command.as_deref().is_some_and(|command| !is_command(command)) {
        let message = format!("`command` must be like /review, and have at most {COMMAND_BYTES_MAX} bytes");
        reader.report.at(node.get("comment").unwrap_or(node), code::BAD_VALUE, message);
    }
    let others = ["push", "pullRequest", "issue", "failure", "cron"];
    if let Some(other) = others.iter().find_map(|kind| node.get(kind)) {
        let message =
            "a file with `review` or `comment` has no other trigger: move this one to a file of its own";
        reader.report.at(other, code::CONFLICT, message);
    }
    if let Some(secrets) = root.get("secrets") {
        let message =
            "a file with `review` or `comment` gets no secrets, because the pull request could print them";
        reader.report.at(secrets, code::CONFLICT, message);
    }
}

impl Triggers {
    /// The words that follow the file's command on a line of a comment. `None` if the line begins otherwise.
    pub fn arguments_in<'l>(&self, line: &'l str) -> Option<Vec<&'l str>> {
        let mut words = line.split_whitespace();
        let matches = self.command.as_deref()?.split_whitespace().all(|word| words.next() == Some(word));
        matches.then(|| words.collect())
    }
}
