//! Reads `strict`, which names the release whose warnings are errors. See decision 094.

use orc_domain::Rules;

use super::{
    error::code,
    read::Reader,
    tree::{Node, Value},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Release {
    V0_3,
    V0_4,
}

const RELEASES: [(&str, Release); 2] = [("0.3", Release::V0_3), ("0.4", Release::V0_4)];

pub(super) fn read(reader: &mut Reader<'_>, root: &Node) {
    let Some(node) = root.get("strict") else { return };
    let release = match &node.value {
        Value::Bool(is_on) => {
            reader.require_rules(node, "`strict`", Rules::V6);
            is_on.then_some(Release::V0_3)
        }
        Value::Text(name) => named(reader, node, name),
        Value::Number(number) => named(reader, node, &number.to_string()),
        Value::Null | Value::List(_) | Value::Map(_) => {
            reader.wrong_type(node, "`strict`", "true, false or a release");
            None
        }
    };
    (reader.report.strict, reader.is_strict) = (release, release.is_some());
}

/// A patch release adds no checks, so `0.4.1` means `0.4`.
fn named(reader: &mut Reader<'_>, node: &Node, name: &str) -> Option<Release> {
    reader.require_rules(node, "a release in `strict`", Rules::V7);
    let is_patch = |rest: &str| rest.strip_prefix('.').is_some_and(|patch| patch.parse::<u32>().is_ok());
    let is_named =
        |known: &str| name.strip_prefix(known).is_some_and(|rest| rest.is_empty() || is_patch(rest));
    let found = RELEASES.into_iter().find(|(known, _)| is_named(known)).map(|(_, release)| release);
    if found.is_none() {
        let known = RELEASES.map(|(known, _)| format!("\"{known}\"")).join(" and ");
        let message = format!("`strict` must be true, false or a release, and this program knows {known}");
        reader.report.at_unless_stored(node, code::BAD_VALUE, message);
    }
    // A newer node may have stored the file, whose scripts must still run as strict ones.
    found.or(Some(Release::V0_3))
}
