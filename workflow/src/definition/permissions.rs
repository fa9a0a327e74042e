//! Reads `permissions`, which widens the rights of the workflow's running tasks.

use orc_domain::{Permissions, Text};

use super::{
    error::code,
    field_hints::{ID_TOKEN, NO_TOKEN},
    read::{Reader, is_extension},
    tree::Node,
};
use crate::pattern::Pattern;

/// The maximum number of patterns in each list.
const PATTERNS_MAX: usize = 32;

pub(super) fn read(reader: &mut Reader<'_>, root: &Node) -> Option<Box<Permissions>> {
    let entry = root.entries()?.iter().find(|entry| entry.key == "permissions")?;
    let (node, known) = (&entry.value, ["state", "events", "start"]);
    if is_of_github(node) && known.iter().all(|field| node.get(field).is_none()) {
        reader.report.at_key(entry, code::UNKNOWN_FIELD, "this is the `permissions` of GitHub Actions");
        reader.report.hint(if node.get("id-token").is_some() { ID_TOKEN } else { NO_TOKEN });
        return None;
    }
    reader.fields(node, "`permissions`", &known, &[]);
    let [state, events, start] = known.map(|field| patterns(reader, node, field));
    Some(Box::new(Permissions { state, events, start }))
}

fn is_of_github(node: &Node) -> bool {
    let entries = node.entries().unwrap_or_default();
    matches!(node.text(), Some("read-all" | "write-all"))
        || entries.iter().any(|entry| {
            !is_extension(&entry.key) && matches!(entry.value.text(), Some("read" | "write" | "none"))
        })
}

fn patterns(reader: &mut Reader<'_>, permissions: &Node, field: &str) -> Vec<Text> {
    let (given, what) = (reader.text_list(permissions, field), format!("`permissions.{field}`"));
    if let Some((extra, _)) = given.get(PATTERNS_MAX) {
        reader.report.at(extra, code::LIMIT, format!("{what} has more than {PATTERNS_MAX} patterns"));
    }
    let mut patterns = Vec::new();
    for (node, _) in given {
        let Some(text) = reader.word(node, &format!("a pattern in {what}")) else { continue };
        match text.parse::<Pattern>() {
            Ok(_) => patterns.push(Text::from(text)),
            Err(error) => reader.report.at(node, code::BAD_VALUE, error.to_string()),
        }
    }
    patterns
}
