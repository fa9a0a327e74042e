//! Checks the references between entries of the workflow's `env`. A step can override these entries with its
//! own `env`, but that field is parsed elsewhere.

use std::collections::BTreeMap;

use super::{error::code, read::Reader, template, tree::Node};

/// The dependency graph of the `env` entries.
struct Entries<'n> {
    nodes: BTreeMap<&'n str, &'n Node>,
    uses: BTreeMap<&'n str, Vec<String>>,
}

/// Collects the names of the `env` entries. Reports an error if an entry depends on itself, or on another
/// entry that contains a secret.
pub(super) fn read(reader: &mut Reader<'_>, env: &Node) {
    let entries = entries(reader, env);
    reader.env.push(entries.nodes.keys().map(|name| (*name).to_owned()).collect());
    for (name, uses) in &entries.uses {
        for used in uses {
            check_use(reader, &entries, name, used);
        }
        if let Some(path) = entries.cycle(name) {
            let message = match path.as_slice() {
                [_, _] => format!("the entry `{name}` of `env` uses itself"),
                _ => format!("these entries of `env` use each other: {}", path.join(" → ")),
            };
            reader.report.at_unless_stored(entries.nodes[name], code::CYCLE, message);
        }
    }
}

fn entries<'n>(reader: &Reader<'_>, env: &'n Node) -> Entries<'n> {
    let (mut nodes, mut uses) = (BTreeMap::new(), BTreeMap::new());
    for entry in env.entries().unwrap_or_default() {
        nodes.insert(entry.key.as_str(), &entry.value);
        let expressions = template::expressions(entry.value.text().unwrap_or_default()).flatten();
        let paths = expressions.filter_map(|expression| (reader.check)(expression).ok()).flatten();
        let names = paths.filter(|path| path[0] == "env").filter_map(|path| path.get(1).cloned());
        uses.insert(entry.key.as_str(), names.collect());
    }
    Entries { nodes, uses }
}

fn check_use(reader: &mut Reader<'_>, entries: &Entries<'_>, name: &str, used: &str) {
    if entries.nodes.get(used).is_some_and(|other| holds_secret(other)) {
        let message =
            format!("`env.{used}` holds a secret, which is filled in later: name the secret here, too");
        reader.report.at_unless_stored(entries.nodes[name], code::BAD_EXPRESSION, message);
    }
}

fn holds_secret(entry: &Node) -> bool {
    let text = entry.text().unwrap_or_default();
    template::expressions(text).flatten().any(|expression| expression.starts_with("secrets."))
}

impl Entries<'_> {
    /// Finds a cycle that leads from `start` back to itself. To avoid duplicate reports, the cycle is
    /// returned only if `start` sorts first among the cycle's entries.
    fn cycle(&self, start: &str) -> Option<Vec<String>> {
        let mut from: BTreeMap<&str, &str> = BTreeMap::new();
        let mut open = vec![start];
        while let Some(name) = open.pop() {
            for used in self.uses.get(name).into_iter().flatten() {
                if used == start {
                    let before = |name: &&str| from.get(*name).copied();
                    let mut path: Vec<String> =
                        std::iter::successors(Some(name), before).map(str::to_owned).collect();
                    path.reverse();
                    path.push(start.to_owned());
                    let is_first = path.iter().all(|name| name.as_str() >= start);
                    return is_first.then_some(path);
                }
                if !from.contains_key(used.as_str()) {
                    from.insert(used, name);
                    open.push(used);
                }
            }
        }
        None
    }
}
