//! Checks the values in each `env`, and the references between the entries of the workflow's `env`.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use super::{
    error::{Report, code},
    placeholders::{expression_for, is_capitalized},
    read::Reader,
    shell_text, template,
    tree::Node,
};

/// The beginnings of the variables that a worker or GitHub Actions sets.
const PREFIXES: [&str; 3] = ["ORC_", "GITHUB_", "RUNNER_"];
const FOLDERS: [&str; 3] = ["HOME", "PWD", "TMPDIR"];
/// The longest value that a message repeats, in bytes.
const SHOWN_BYTES_MAX: usize = 200;

/// The names in the `env` of a workflow or template, and whether each entry holds a secret.
pub(super) type DeclaredEnv = Rc<BTreeMap<String, bool>>;

/// The dependency graph of the `env` entries.
struct Entries<'n> {
    nodes: BTreeMap<&'n str, &'n Node>,
    uses: BTreeMap<&'n str, Vec<String>>,
}

/// Collects the names of the `env` entries. Reports an error if an entry depends on itself, or on another
/// entry that contains a secret.
pub(super) fn read(reader: &mut Reader<'_>, env: &Node) {
    let entries = entries(reader, env);
    let declared = entries.nodes.iter().map(|(name, node)| ((*name).to_owned(), holds_secret(node)));
    reader.env.push(Rc::new(declared.collect()));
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

/// Warns about values such as `$PATH:./bin`, which reach a script as they are written.
pub(super) fn check_values(report: &mut Report, parent: &Node) {
    for entry in parent.get("env").and_then(Node::entries).unwrap_or_default() {
        let (key, text) = (entry.key.as_str(), entry.value.text().unwrap_or_default());
        if let Some(name) = extended_variable(key, text) {
            let file = if key == "PATH" { "the folder to `$ORC_PATH`" } else { "it to `$ORC_ENV`" };
            let warning = format!(
                "`${name}` stays text in `env`: export `{key}` in the script, or write {file} for later steps"
            );
            report.warn_once(&entry.value, &warning);
        }
    }
}

/// The variable in a value that extends itself or a well-known folder.
fn extended_variable<'t>(key: &str, text: &'t str) -> Option<&'t str> {
    let is_path = text.starts_with('$') && text.contains('/');
    shell_text::variables(text).find(|name| {
        *name == key || (is_path && ["HOME", "PWD", "ORC_WORKSPACE", "GITHUB_WORKSPACE"].contains(name))
    })
}

/// Warns about the known variables that [`check_values`] leaves out. The script may evaluate such a value.
pub(super) fn advise_on_values(reader: &mut Reader<'_>, parent: &Node, inherited: &[Rc<[(String, String)]>]) {
    let entries = parent.get("env").and_then(Node::entries).unwrap_or_default();
    if entries
        .iter()
        .all(|entry| shell_text::variables(entry.value.text().unwrap_or_default()).next().is_none())
    {
        return;
    }
    let outer = inherited.iter().flat_map(|env| env.iter()).map(|(name, _)| name.as_str());
    let declared: BTreeSet<&str> = entries.iter().map(|entry| entry.key.as_str()).chain(outer).collect();
    for entry in entries {
        let (key, text) = (entry.key.as_str(), entry.value.text().unwrap_or_default());
        let is_known = |name: &&str| {
            declared.contains(*name)
                || PREFIXES.iter().any(|prefix| name.starts_with(*prefix))
                || (FOLDERS.contains(name) && text.contains('/'))
        };
        let is_meant = |name: &&str| {
            let is_whole = text.trim_matches(['$', '{', '}']) == *name;
            (is_whole && is_capitalized(name)) || reader.secrets.iter().any(|secret| secret == name)
        };
        let warning = if extended_variable(key, text).is_some() {
            continue;
        } else if let Some(name) = shell_text::variables(text).find(is_known) {
            format!("`${name}` stays text in `env`: {}", export_advice(key, text, name))
        } else if let Some(name) = shell_text::variables(text).find(is_meant) {
            format!("`${name}` stays text in `env`: write {}", expression_for(reader, name))
        } else {
            continue;
        };
        reader.report.advise(&entry.value, &warning);
    }
}

/// Says how a script gets `text`, in which the shell must expand `variable`.
pub(super) fn export_advice(key: &str, text: &str, variable: &str) -> String {
    let start = "remove the entry, and begin each script that needs it with";
    if template::has_any(text) {
        format!("{start} `export {key}=\"…${variable}…\"`. Pass each `${{{{ }}}}` in an entry of its own")
    } else if text.len() > SHOWN_BYTES_MAX || text.contains(['"', '`', '\\', '\n']) {
        format!("{start} `export {key}=\"…${variable}…\"`")
    } else {
        format!("{start} `export {key}=\"{text}\"`")
    }
}

/// Warns about a secret that makes every script of a pull request fail.
pub(super) fn check_secrets(report: &mut Report, root: &Node) {
    let env = root.get("triggers").and_then(|triggers| triggers.get("pullRequest")).and(root.get("env"));
    let entries = env.and_then(Node::entries).unwrap_or_default();
    if let Some(entry) = entries.iter().find(|entry| holds_secret(&entry.value)) {
        let warning = format!(
            "every script fails in a pull request that does not get this secret: move `{}` to the `env` of the \
             steps that need it",
            entry.key
        );
        report.warn_once(&entry.value, &warning);
    }
}

/// Warns about an expression that reads an entry with a secret. Only the worker's node fills in secrets.
pub(super) fn advise_on_use(reader: &mut Reader<'_>, node: &Node, name: &str) {
    if reader.env.iter().rev().find_map(|env| env.get(name)) == Some(&true) {
        let warning = format!(
            "`env.{name}` holds a secret, so it is empty in an expression: name the secret itself in the `env`, \
             `with` or `http` of a step, or read `${name}` in a script"
        );
        reader.report.warn_since_0_4(node, &warning);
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

pub(super) fn holds_secret(entry: &Node) -> bool {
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
