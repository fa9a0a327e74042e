//! Finds the steps that may read a variable or an input. It searches all text of a step, so that it misses no
//! field. Text that only looks like an expression counts, too.

use orc_domain::{Definition, StepDef, StepIx, StepKind};
use serde_json::Value;

/// The top-level steps that may read one of these names below `root`, which is `vars` or `inputs`.
pub fn of(definition: &Definition, root: &str, names: &[&str]) -> Vec<StepIx> {
    let source: Value = crate::json::parse_stored(definition.source.as_str()).unwrap_or_default();
    let has_name = |field: &Value| mentions(&field.to_string(), root, names);
    let templates = source["templates"].as_object().into_iter().flat_map(serde_json::Map::values);
    let is_in_env = templates.chain([&source]).any(|scope| has_name(&scope["env"]));
    // Each approval is shown with the title and labels of its run.
    let is_in_title = has_name(&source["title"]) || has_name(&source["labels"]);
    let reads = |text: &str| {
        is_in_title
            || mentions(text, root, names)
            || (is_in_env && ["env.", "env[", "env ", "env)", "env}"].iter().any(|word| text.contains(word)))
    };
    let found = (0..).zip(&definition.steps).filter(|(_, step)| any_text(definition, step, &reads));
    found.map(|(place, _)| place).collect()
}

fn any_text(definition: &Definition, step: &StepDef, reads: &dyn Fn(&str) -> bool) -> bool {
    let mut step = step.clone();
    let inner = match &mut step.kind {
        StepKind::ForEach { block, .. } => [Some(*block), None, None],
        StepKind::Block(block) => {
            block.repeat = None; // `until` only ends the loop, and passes no value on
            [Some(block.body), block.on_failure, block.finally]
        }
        _ => [None; 3],
    };
    let mut steps = inner
        .into_iter()
        .flatten()
        .chain(step.compensate)
        .chain(step.called_blocks())
        .flat_map(|block| definition.block(block));
    serde_json::to_string(&step).ok().is_none_or(|text| reads(&text))
        || steps.any(|step| any_text(definition, step, reads))
}

/// Whether JSON text has `ROOT.NAME`, or uses `ROOT` as a whole. An input can also be read by its name alone.
fn mentions(json: &str, root: &str, names: &[&str]) -> bool {
    let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    let text = json.replace("\\n", " ").replace("\\t", " ").replace('\\', "");
    let stands_alone = |(at, name): (usize, &str)| {
        let (before, rest) = (&text[..at], &text[at + name.len()..]);
        !(before.ends_with(is_word)
            || before.ends_with('.')
            || rest.starts_with(is_word)
            || rest.starts_with("\":"))
    };
    if root == "inputs" && names.iter().any(|name| text.match_indices(*name).any(stands_alone)) {
        return true;
    }
    text.match_indices(root).any(|(at, _)| {
        let rest = &text[at + root.len()..];
        if text[..at].ends_with(is_word) || rest.starts_with(is_word) || rest.starts_with("\":") {
            return false;
        }
        let Some(rest) = rest.strip_prefix('.') else { return true };
        let (name, after) = rest.split_at(rest.find(|letter| !is_word(letter)).unwrap_or(rest.len()));
        name.is_empty() || names.contains(&name) || after.starts_with('(')
    })
}
