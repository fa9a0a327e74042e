//! Reads the `foreach` field of a step, which defines the items, the parallelism, and the loop variables.

use std::time::Duration;

use orc_domain::{Join, Rules, StepKind, Text};

use super::{
    error::{Report, code},
    matrix,
    names::{ROOTS, inner_steps, workspace_of_script},
    read::Reader,
    step::{Body, Draft, name_problem},
    template,
    tree::{Node, Value},
};
use crate::expression::{ITEMS_MAX, lint, respell_status, template::outside_literals, uses_status_function};

/// The maximum depth of nested `foreach`.
const DEPTH_MAX: usize = 8;
/// The default number of items that run in parallel.
pub(super) const PARALLEL: u32 = 10;

/// A parsed `foreach`.
pub(super) struct ForEachDraft {
    /// A [`StepKind::ForEach`]. The `graph` module later fills in the block of steps to run for each item.
    pub(super) kind: StepKind,
    /// The variable names that expressions use for the item and its index.
    pub(super) names: [Text; 2],
    /// Time limit for all items together.
    pub(super) limit: Option<Duration>,
}

/// Reads the `foreach` or `matrix` of a step.
pub(super) fn of_step(reader: &mut Reader<'_>, step: &Node) -> Option<ForEachDraft> {
    let (list, combinations) = (step.get("foreach"), step.get(matrix::NAME));
    let (node, is_in_matrix) = (combinations.or(list)?, reader.matrix.is_some());
    if reader.bound.len() >= 2 * DEPTH_MAX {
        reader.report.at(node, code::LIMIT, format!("`foreach` nests more than {DEPTH_MAX} deep"));
    }
    if list.is_some() && combinations.is_some() {
        reader.report.at(node, code::CONFLICT, "a step cannot have both `matrix` and `foreach`");
        reader.report.hint("move the `foreach` to an inner step: `steps: [ … ]`");
    }
    let draft = if combinations.is_some() { matrix::read(reader, node) } else { read(reader, node) };
    if combinations.is_some() {
        matrix::warn_if_unread(reader, step, node);
    }
    if is_in_matrix && draft.names.iter().any(|name| &**name == matrix::NAME) {
        reader.report.at(node, code::CONFLICT, "this loop hides the `matrix` of an enclosing step");
        reader.report.hint("add its values to that matrix, or move this step into a template");
    }
    Some(draft)
}

fn read(reader: &mut Reader<'_>, node: &Node) -> ForEachDraft {
    let known = ["items", "as", "index", "key", "maxParallel", "failFast", "timeout"];
    let is_map = reader.fields(node, "`foreach`", &known, &[]);
    let items = match node.get("items") {
        Some(items) => read_items(reader, items),
        None => {
            if is_map {
                reader.report.at(node, code::MISSING_FIELD, "`foreach` needs `items`, an expression");
            }
            None
        }
    };
    let name = |reader: &mut Reader<'_>, field: &str, usual: &str| {
        let given = node.get(field).and_then(|name| read_name(reader, name, field));
        given.unwrap_or_else(|| Text::from(usual))
    };
    let names = [name(reader, "as", "item"), name(reader, "index", "index")];
    if let Some(index) = node.get("index").filter(|_| names[0] == names[1]) {
        let message = format!("an item and its place cannot both be called `{}`", names[0]);
        reader.report.at(index, code::CONFLICT, message);
    }
    let key = node
        .get("key")
        .and_then(|key| reader.inside(reader.within, &names, |reader| reader.expression(key, "`key`")));
    let [item, index] = names.clone();
    let kind = StepKind::ForEach {
        items: items.unwrap_or_else(|| Text::from("[]")),
        block: 0,
        item,
        index,
        key,
        parallel_max: reader.integer(node, "maxParallel", 1..=1_000).unwrap_or(PARALLEL),
        fail_fast: reader.boolean(node, "failFast").unwrap_or(true),
    };
    ForEachDraft { kind, names, limit: reader.time_limit(node, "timeout") }
}

/// Warns about parallel items with several scripts in one workspace. An item may read the files of another.
pub(super) fn check_workspace(report: &mut Report, step: &Draft<'_>) {
    let (Some(node), Some(each), Body::Single(StepKind::ForEach { parallel_max: 2.., .. })) =
        (step.node.get("foreach"), &step.each, &step.body)
    else {
        return;
    };
    let inner = inner_steps(step);
    // Marks grow in the order of reading, so a smaller one stands for a block around the item.
    let shared = inner.iter().filter_map(|inner| workspace_of_script(inner));
    let shared = shared.filter(|workspace| Some(workspace.owner) < each.mark);
    if shared.count() > 1 && inner.iter().all(|inner| inner.node.get("workspace").is_none()) {
        let warning = "these items run at once in one workspace, so one may read the files of another: set \
                       `workspace: true` for a folder each, or name the workspace that they share";
        report.warn_once(node, warning);
    }
}

/// Reads the `join` beside a `foreach`. A skipped item completes, so it would count without doing its work.
pub(super) fn read_join(reader: &mut Reader<'_>, step: &Node, skips_items: bool) -> Option<Join> {
    let node = step.get("join")?;
    reader.uses_pipeline_forms = true;
    if skips_items {
        reader.report.at(node, code::CONFLICT, "with `join`, the `if` of a step cannot use the item");
        reader.report.hint("leave items out of the list instead, as in `items: LIST.filter(x, x.enabled)`");
    }
    let settings = step.get("foreach").or(step.get(matrix::NAME))?;
    if let Some(fast) = settings.get("failFast").filter(|fast| fast.value == Value::Bool(true)) {
        reader.report.at(fast, code::CONFLICT, "`join` tolerates failed items: remove `failFast`");
    }
    super::block::read_join(reader, node, ITEMS_MAX)
}

/// The `if` of a step, split into a part for the whole step and a part for each `foreach` item.
#[derive(Default)]
pub(super) struct SplitCondition {
    /// Decides whether the step runs at all.
    pub(super) step: Option<Text>,
    /// Decides whether the step runs for an item.
    pub(super) item: Option<Text>,
}

/// Reads an `if` and splits it at `&&`. Parts that use a loop variable are evaluated for each item, and the
/// other parts are evaluated once. `names` lists the loop variables and is empty if the step has no
/// `foreach`.
pub(super) fn read_if(reader: &mut Reader<'_>, node: &Node, names: &[Text]) -> SplitCondition {
    let mut condition = split_if(reader, node, names);
    if let Some(respelled) = condition.step.as_deref().and_then(respell_status) {
        reader.revisions.insert(super::facts::STATUS_REVISION);
        if reader.rules < Rules::V5 {
            condition.step = Some(Text::from(respelled));
        }
    }
    condition
}

fn split_if(reader: &mut Reader<'_>, node: &Node, names: &[Text]) -> SplitCondition {
    let whole = reader.inside(reader.within, names, |reader| reader.expression(node, "`if`"));
    let Some(whole) = whole else { return SplitCondition::default() };
    if let Some(warning) = lint::condition_warning(&whole, reader.report.is_of_repository) {
        reader.report.warn_once(node, &warning);
    }
    let paths = |text: &str| (reader.check)(text);
    let names_item = |text: &str| {
        paths(text).is_ok_and(|paths| paths.iter().any(|path| names.iter().any(|name| **name == *path[0])))
    };
    if !names_item(&whole) {
        return SplitCondition { step: Some(whole), item: None };
    }
    let mut parts = template::conjuncts(&whole);
    if parts.iter().any(|part| paths(part).is_err()) {
        parts = vec![&whole];
    }
    let (of_item, of_step): (Vec<&str>, Vec<&str>) = parts.into_iter().partition(|part| names_item(part));
    // Put each part on its own line. Otherwise, a comment at the end of one part would swallow the next part.
    let joined = |parts: &[&str]| (!parts.is_empty()).then(|| Text::from(parts.join("\n&& ")));
    if of_item.iter().any(|part| uses_status_function(part)) {
        let message = "beside the item, an `if` can ask how the steps before ended only by `&&`, as in \
            `always() && item.enabled`";
        reader.report.at_unless_stored(node, code::BAD_EXPRESSION, message);
    }
    SplitCondition { step: joined(&of_step), item: joined(&of_item) }
}

/// Reads `items`: an expression, or a literal list.
fn read_items(reader: &mut Reader<'_>, node: &Node) -> Option<Text> {
    let Value::List(_) = node.value else {
        let expression = reader.expression(node, "`items`")?;
        let unquoted: String = outside_literals(&expression).map(|(_, letter)| letter).collect();
        unquoted.split(['[', ']', ',', ':', '}']).for_each(|word| reader.check_version(node, word.trim()));
        return Some(expression);
    };
    reader.check_versions(node);
    let text = node.to_json().to_string();
    if template::has_any(&text) {
        let message = "a list of `items` holds no `${{ }}`: write the whole list as one expression";
        reader.report.at(node, code::BAD_VALUE, message);
        return None;
    }
    reader.check_expression(node, "`items`", &text).then(|| Text::from(text))
}

fn read_name(reader: &mut Reader<'_>, node: &Node, field: &str) -> Option<Text> {
    let name = reader.text(node, &format!("`{field}`"))?;
    if let Some(problem) = name_problem(name) {
        let message = format!("`{name}` cannot be the name of an item or its place: {problem}");
        reader.report.at(node, code::BAD_VALUE, message);
        return None;
    }
    let is_taken = (name == "vars" && !reader.vars.is_empty())
        || (name == "repeat" && reader.is_in_loop)
        || (name == "git" && reader.report.is_of_repository);
    if is_taken || ROOTS.contains(&name) || name == "output" || (field == "as" && name == "index") {
        let message =
            format!("`{name}` cannot be the name of an item or its place: it stands for something else");
        reader.report.at(node, code::BAD_VALUE, message);
        return None;
    }
    Some(Text::from(name))
}
