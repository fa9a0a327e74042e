//! Reads `vars`, the variables that may change during a run.

use orc_domain::{Json, Text};

use super::{error::code, read::Reader, step::name_problem, template, tree::Node};

const COUNT_MAX: usize = 100;
/// The maximum size of all names and initial values, as JSON.
const BYTES_MAX: usize = 64 * 1024;

/// Returns the initial values, and makes the names available to expressions.
pub(super) fn read(reader: &mut Reader<'_>, root: &Node) -> Vec<(Text, Json)> {
    let Some(node) = root.get("vars") else { return Vec::new() };
    if node.canonical().len() > BYTES_MAX {
        reader.report.at(node, code::LIMIT, format!("`vars` is larger than {BYTES_MAX} bytes"));
    }
    reader.check_versions(node);
    let mut vars = Vec::new();
    for entry in reader.named_entries(node, "`vars`", COUNT_MAX) {
        if let Some(problem) = name_problem(&entry.key) {
            let message = format!("`{}` cannot be the name of a variable: {problem}", entry.key);
            reader.report.at_key(entry, code::BAD_VALUE, message);
        }
        let value = entry.value.canonical();
        if template::has_any(&value) {
            let message = "the initial value of a variable cannot contain expressions";
            reader.report.at(&entry.value, code::BAD_VALUE, message);
            reader.report.hint("set the variable in a first step, through $ORC_VARS");
        }
        reader.vars.push(entry.key.clone());
        vars.push((Text::from(entry.key.as_str()), Json::from(value)));
    }
    vars.sort_by(|one, other| one.0.cmp(&other.0));
    vars
}
