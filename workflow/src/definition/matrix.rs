//! Reads `matrix`, which becomes a `foreach` over all combinations of its values.

use std::collections::{BTreeMap, BTreeSet};

use orc_domain::{Rules, StepKind, Text};
use serde_json::{Value as JsonValue, json};

use super::{
    artifacts::items,
    error::code,
    foreach::{ForEachDraft, PARALLEL},
    read::{Reader, is_extension},
    step::name_problem,
    suggest::did_you_mean,
    template,
    tree::{Entry, Node, Value},
};
use crate::expression::{self, EXPRESSION_BYTES_MAX, text_of};

/// The field of a step, and the name of the item in expressions.
pub(super) const NAME: &str = "matrix";
/// The name of the item's position. It leaves `index` to an enclosing `foreach`.
const INDEX: &str = "matrixIndex";
const SETTINGS: [&str; 4] = ["include", "exclude", "maxParallel", "failFast"];
const NAMES_MAX: usize = 32;
const COMBINATIONS_MAX: usize = 256;
/// The most characters of an item's key, apart from a number that makes it unique.
const KEY_MAX: usize = 60;

/// A name in a matrix.
#[derive(Clone)]
pub(super) struct Axis {
    pub(super) name: String,
    /// All values, if they are fixed texts.
    pub(super) texts: Option<Vec<String>>,
}

/// Sorted by name, like the stored document.
type Values<'n> = BTreeMap<&'n str, &'n Node>;

#[derive(Clone, Default)]
struct Combination<'n> {
    /// The values that identify the item.
    own: Values<'n>,
    /// The values that `include` has added.
    added: Values<'n>,
}

/// Turns numbers such as `3.10` and `3.12` into text, so that all versions have one type and their spelling.
pub(super) fn normalize(node: &mut Node) {
    match (&mut node.value, &node.written) {
        (Value::List(items), _) => items.iter_mut().for_each(normalize),
        (Value::Map(entries), _) => entries.iter_mut().for_each(|entry| normalize(&mut entry.value)),
        (Value::Number(number), Some(written)) if number.is_f64() || *number.to_string() != **written => {
            node.value = Value::Text(written.to_string());
        }
        _ => {}
    }
}

/// Also records the names of the values in [`Reader::matrix`].
pub(super) fn read(reader: &mut Reader<'_>, node: &Node) -> ForEachDraft {
    if reader.report.is_of_repository {
        warn_of_runners(reader, node);
    }
    let (list, key) = if is_computed(node) {
        (computed(reader, node), None)
    } else {
        let (list, keys) = fixed(reader, node);
        (list, Some(Text::from(keys)))
    };
    let kind = StepKind::ForEach {
        items: list.into(),
        block: 0,
        item: NAME.into(),
        index: INDEX.into(),
        key,
        parallel_max: reader.integer(node, "maxParallel", 1..=1_000).unwrap_or(PARALLEL),
        fail_fast: reader.boolean(node, "failFast").unwrap_or(false),
    };
    ForEachDraft { kind, names: [NAME, INDEX].map(Text::from), limit: None }
}

/// A value reaches `tools` or an image only through an expression. Without them, equal items may be intended.
pub(super) fn warn_if_unread(reader: &mut Reader<'_>, step: &Node, matrix: &Node) {
    let mut is_intended = step.get("tools").or(step.get("image")).is_none();
    // The check of a script's variables names the right form of `$MATRIX_NAME`.
    step.texts(&mut |_, text| is_intended |= text.contains(NAME) || text.contains("MATRIX_"));
    let differs = |axis: &&Axis| axis.texts.as_ref().is_none_or(|texts| texts.len() > 1);
    if let Some(Axis { name, .. }) = reader.matrix.iter().flatten().find(differs).filter(|_| !is_intended) {
        let warning = format!(
            "all items do the same, because the step reads no value of its matrix: use `${{{{ {NAME}.{name} }}}}` in \
             `env`, `tools` or `image`"
        );
        reader.report.advise(matrix, &warning);
    }
}

/// Without its `runs-on`, such an item would pass on Linux.
fn warn_of_runners(reader: &mut Reader<'_>, matrix: &Node) {
    matrix.texts(&mut |node, text| {
        if ["windows-latest", "macos-latest"].iter().any(|name| name.eq_ignore_ascii_case(text)) {
            let warning =
                format!("there are no workers for Windows or macOS, so `{text}` runs on Linux: remove it");
            reader.report.advise(node, &warning);
        }
    });
}

/// Whether an expression fails because of a name such as `matrix.node-version`, which it reads as a subtraction.
/// If the matrix itself has the `-`, that error is the only one.
pub(super) fn refuse_hyphen(reader: &mut Reader<'_>, node: &Node, text: &str, paths: &[Vec<String>]) -> bool {
    let is_bound = reader.bound.iter().any(|name| &**name == NAME);
    let axes = reader.matrix.as_deref().filter(|_| is_bound).unwrap_or_default();
    let is_unknown = |path: &Vec<String>| {
        path[0] == NAME && path.get(1).is_some_and(|name| axes.iter().all(|axis| axis.name != *name))
    };
    if !paths.iter().any(is_unknown) {
        return false;
    }
    let spelled = text.replace('-', "_");
    let is_meant = |axis: &&Axis| {
        let name = format!("{NAME}.{}", axis.name.replace('-', "_"));
        spelled.contains(&name) && (axis.name.contains('-') || !text.contains(&name))
    };
    let Some(Axis { name, .. }) = axes.iter().find(is_meant) else { return false };
    if !name.contains('-') {
        reader.report.at(
            node,
            code::UNKNOWN_NAME,
            format!("a name cannot contain `-`: write `{NAME}.{name}`"),
        );
    }
    true
}

/// Whether an expression stands for one of the lists.
pub(super) fn is_computed(node: &Node) -> bool {
    node.entries()
        .unwrap_or_default()
        .iter()
        .any(|entry| !is_extension(&entry.key) && is_expression(&entry.value))
}

fn is_expression(node: &Node) -> bool {
    node.text().and_then(|text| template::unwrap_whole(text.trim())).is_some()
}

/// Returns the expression for the items of a matrix with a computed list.
fn computed(reader: &mut Reader<'_>, node: &Node) -> String {
    reader.require_rules(node, "a computed `matrix`", Rules::V6);
    let mut axes = values(reader, node, "`matrix`");
    axes.retain(|name, _| !SETTINGS.contains(name));
    let whole = node.get("include").filter(|include| axes.is_empty() && is_expression(include));
    for other in [node.get("exclude"), node.get("include").filter(|_| whole.is_none())].into_iter().flatten()
    {
        reader.report.at(other, code::CONFLICT, "a computed `matrix` has either lists or `include` alone");
        reader.report.hint("compute the wanted combinations as a list of maps: `include: ${{ LIST }}`");
    }
    let lists: Vec<String> =
        whole.into_iter().chain(axes.values().copied()).map(|axis| list_of(reader, axis)).collect();
    reader.matrix = Some(axes.keys().map(|name| Axis { name: (*name).to_owned(), texts: None }).collect());
    let fields: Vec<String> =
        axes.keys().enumerate().map(|(at, name)| format!("'{name}': {NAME}Value{at}")).collect();
    let mut items = if axes.is_empty() { lists.concat() } else { format!("{{{}}}", fields.join(", ")) };
    for (at, list) in lists.iter().enumerate().take(axes.len()).rev() {
        let flatten = if at + 1 < lists.len() { ".flatten()" } else { "" };
        items = format!("{list}.map({NAME}Value{at}, {items}){flatten}");
    }
    if !lists.is_empty()
        && let Err(error) = expression::check(&items)
    {
        reader.report.at(
            node,
            code::LIMIT,
            format!("the lists of this `matrix` are too large together: {error}"),
        );
    }
    items
}

/// Returns a list of a computed matrix as an expression. A missing output is null, which must not pass as no items.
fn list_of(reader: &mut Reader<'_>, axis: &Node) -> String {
    if is_expression(axis) {
        // The line break keeps a trailing comment from swallowing the closing parenthesis.
        return format!("requireList({}\n)", reader.expression(axis, "the list").as_deref().unwrap_or("[]"));
    }
    refuse_templates(reader, axis);
    if !matches!(&axis.value, Value::List(choices) if !choices.is_empty()) {
        reader.wrong_type(axis, "each entry of `matrix`", "a list with values");
    }
    axis.to_json().to_string()
}

fn refuse_templates(reader: &mut Reader<'_>, node: &Node) {
    node.texts(&mut |node, text| {
        if template::has_any(text) {
            reader.report.at(node, code::BAD_VALUE, "only a whole list of a `matrix` can be computed");
            reader.report.hint("write `matrix: { NAME: \"${{ LIST }}\" }`, or `include` for a list of maps");
        }
    });
}

/// Returns the expressions for the items and their keys.
fn fixed(reader: &mut Reader<'_>, node: &Node) -> (String, String) {
    let combinations = combinations(reader, node);
    let names: BTreeSet<&str> =
        combinations.iter().flat_map(|one| one.own.keys().chain(one.added.keys())).copied().collect();
    let axis = |name: &str| {
        let given = combinations.iter().filter_map(|one| one.own.get(name).or(one.added.get(name)));
        let texts: Option<BTreeSet<&str>> = given.map(|value| value.text()).collect();
        Axis {
            name: name.to_owned(),
            texts: texts.map(|texts| texts.into_iter().map(str::to_owned).collect()),
        }
    };
    reader.matrix = (!names.is_empty()).then(|| names.iter().copied().map(axis).collect());
    let (list, keys) = expressions(&combinations, &names).unwrap_or_else(|| {
        let message =
            format!("as JSON, the combinations have more than the {EXPRESSION_BYTES_MAX} bytes allowed");
        reader.report.at(node, code::LIMIT, message);
        reader.report.hint("split the matrix into several steps, or use `foreach`");
        ("[]".to_owned(), INDEX.to_owned())
    });
    reader.check_expression(node, "`matrix`", &list);
    (list, keys)
}

fn combinations<'n>(reader: &mut Reader<'_>, node: &'n Node) -> Vec<Combination<'n>> {
    refuse_templates(reader, node);
    let mut axes = values(reader, node, "`matrix`");
    axes.retain(|name, _| !SETTINGS.contains(name));
    let Some(mut all) = product(reader, &axes) else { return Vec::new() };
    let complete = all.clone();
    for (entry, unwanted) in entries(reader, node, "exclude") {
        let matches =
            |one: &Combination<'_>| unwanted.iter().all(|(name, value)| one.has(name, value) == Some(true));
        if !complete.iter().any(matches) {
            let message = "this entry of `exclude` matches no combination: check its names and values";
            reader.report.at(entry, code::BAD_VALUE, message);
        }
        all.retain(|one| !matches(one));
    }
    let original_count = all.len();
    for (_, wanted) in entries(reader, node, "include") {
        let fits =
            |one: &Combination<'_>| wanted.iter().all(|(name, value)| one.has(name, value) != Some(false));
        if all[..original_count].iter().any(fits) {
            all[..original_count]
                .iter_mut()
                .filter(|one| fits(one))
                .for_each(|one| one.added.extend(&wanted));
        } else {
            all.push(Combination { own: wanted, added: Values::new() });
        }
    }
    if all.is_empty() && node.entries().is_some() {
        reader.report.at(
            node,
            code::BAD_VALUE,
            "this `matrix` has no combination, so the step would never run",
        );
    }
    all
}

impl Combination<'_> {
    /// `None` if the combination has no value of this name.
    fn has(&self, name: &str, value: &Node) -> Option<bool> {
        self.own.get(name).map(|own| is_same(own, value))
    }
}

/// The number `20` equals the text `"20"`.
fn is_same(one: &Node, other: &Node) -> bool {
    match (&one.value, &other.value) {
        (Value::Number(number), Value::Text(text)) | (Value::Text(text), Value::Number(number)) => {
            *number.to_string() == **text
        }
        (Value::List(one), Value::List(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_same(one, other))
        }
        (Value::Map(entries), Value::Map(others)) => {
            let is_shared =
                |entry: &Entry| other.get(&entry.key).is_some_and(|value| is_same(&entry.value, value));
            entries.len() == others.len() && entries.iter().all(is_shared)
        }
        (one, other) => one == other,
    }
}

fn values<'n>(reader: &mut Reader<'_>, node: &'n Node, what: &str) -> Values<'n> {
    let mut values = Values::new();
    for entry in reader.named_entries(node, what, NAMES_MAX).iter().filter(|entry| !is_extension(&entry.key))
    {
        if let Some(problem) = name_problem(&entry.key) {
            let suggestion = did_you_mean(&entry.key, SETTINGS);
            let message = format!("`{}` cannot be a name in a matrix: {problem}{suggestion}", entry.key);
            reader.report.at_key(entry, code::BAD_VALUE, message);
            // A misspelled setting has no list, which would be a second error.
            if !suggestion.is_empty() {
                continue;
            }
            if entry.key.contains('-') {
                reader.report.hint(format!("write `{}`, also in expressions", entry.key.replace('-', "_")));
            }
        }
        values.insert(entry.key.as_str(), &entry.value);
    }
    values
}

fn product<'n>(reader: &mut Reader<'_>, axes: &Values<'n>) -> Option<Vec<Combination<'n>>> {
    let mut all = vec![Combination::default(); usize::from(!axes.is_empty())];
    for (&name, &axis) in axes {
        let Value::List(choices) = &axis.value else {
            reader.wrong_type(axis, &format!("`matrix.{name}`"), "a list of values");
            return None;
        };
        if !(1..=COMBINATIONS_MAX).contains(&(all.len() * choices.len())) {
            let message = format!("a `matrix` must have 1 to {COMBINATIONS_MAX} combinations");
            reader.report.at(axis, code::LIMIT, message);
            return None;
        }
        for mut combination in std::mem::take(&mut all) {
            for choice in choices {
                combination.own.insert(name, choice);
                all.push(combination.clone());
            }
        }
    }
    Some(all)
}

fn entries<'n>(reader: &mut Reader<'_>, matrix: &'n Node, field: &str) -> Vec<(&'n Node, Values<'n>)> {
    let given = matrix.get(field).map(|list| items(reader, list, &format!("`{field}`"), COMBINATIONS_MAX));
    let what = format!("an entry of `{field}`");
    given.into_iter().flatten().map(|entry| (entry, values(reader, entry, &what))).collect()
}

/// The `items` and `key` of the `foreach`, unless they are too long. An item has null for the names that it lacks.
fn expressions(combinations: &[Combination<'_>], names: &BTreeSet<&str>) -> Option<(String, String)> {
    let (mut list, mut keys) = (String::new(), Vec::new());
    for Combination { own, added } in combinations {
        let value = |name: &str| own.get(name).or(added.get(name)).map(|node| node.to_json());
        let item: JsonValue = names.iter().map(|name| (*name, value(name))).collect();
        list = if list.is_empty() { item.to_string() } else { format!("{list},{item}") };
        if list.len() + 2 > EXPRESSION_BYTES_MAX {
            return None;
        }
        let texts: Vec<String> = own.values().map(|node| text_of(&node.to_json())).collect();
        let key: String = texts.join(", ").chars().take(KEY_MAX).collect();
        let numbered = (2..keys.len() + 3).map(|number| format!("{key} #{number}"));
        let free =
            [key.clone()].into_iter().chain(numbered).find(|key| !key.is_empty() && !keys.contains(key));
        keys.push(free?);
    }
    let keys = format!("{}[{INDEX}]", json!(keys));
    (keys.len() <= EXPRESSION_BYTES_MAX).then(|| (format!("[{list}]"), keys))
}
