//! Reads `templates` and `uses`. A template is compiled again for each use, because its steps inherit the
//! settings of the step that uses it.

use std::{collections::BTreeSet, mem};

use orc_domain::{ClusterConfig, ComponentId, Json, StepKind, TemplateUse, Text};
use serde_json::Value as JsonValue;

use super::{
    Compiler, DefinitionErrors, InputSchema,
    action_hints::{is_github_action, replacement_of_action},
    artifacts,
    block::BlockDraft,
    bundle::is_path,
    call,
    document::read_mode,
    env::DeclaredEnv,
    error::code,
    form::{config_of, object},
    graph::{Linker, Mark, STEPS_MAX},
    handlers::read_handler,
    inherit::Defaults,
    names::{Ids, Use, VisibleNames},
    read::Reader,
    step::{Body, Draft, read_steps},
    suggest::{did_you_mean, nearest},
    tree::Node,
};

pub(super) const FIELDS: [&str; 13] = [
    "description",
    "inputs",
    "env",
    "steps",
    "finally",
    "outputs",
    "defaults",
    "mode",
    "workspace",
    "sandbox",
    "tools",
    "rateLimit",
    "fairness",
];
pub(super) const TEMPLATES_MAX: usize = 200;
/// The maximum number of steps around a template's steps.
const DEPTH_MAX: usize = 16;
/// The maximum size of all uses together, as JSON.
const EXPANDED_MAX: usize = 1 << 20;

/// The progress of expanding the templates of one document.
#[derive(Default)]
pub(super) struct Expansion {
    /// The templates that are being read, the outermost first.
    open: Vec<String>,
    used: BTreeSet<String>,
    bytes: usize,
    /// The number of steps that have been read.
    pub(super) steps: usize,
    /// True once a limit is exceeded. No further template is expanded.
    is_exhausted: bool,
    /// True while an unused template is checked. Its caller's settings are unknown.
    pub(super) is_trial: bool,
}

/// The names that exist only inside a template.
pub(super) struct TemplateScope {
    inputs: InputSchema,
    env: Vec<DeclaredEnv>,
    /// The names that the template's `env`, `outputs` and other settings use.
    pub(super) uses: Vec<Use>,
}

impl TemplateScope {
    /// Enters the template. A second call leaves it.
    pub(super) fn swap(&mut self, reader: &mut Reader<'_>) {
        mem::swap(&mut self.inputs, &mut reader.inputs);
        mem::swap(&mut self.env, &mut reader.env);
    }
}

/// Checks the evaluated `with` of a template, converts the values to their types, and fills in defaults.
pub fn template_inputs(used: &TemplateUse, given: &JsonValue) -> Result<Json, DefinitionErrors> {
    let declared = crate::json::parse_stored(used.schema.as_str()).unwrap_or_default();
    let config = ClusterConfig::default();
    InputSchema::read(&mut Compiler::new(&config).reader(), &Node::of_json(&declared)).resolve_passed(given)
}

/// Reads the body of a step that has `uses`.
pub(super) fn read<'n>(reader: &mut Reader<'_>, step: &Draft<'n>, own: &Defaults<'n>) -> Body<'n> {
    let with = config_of(reader, step.node);
    // The arguments of a foreign action go away with it, so their errors would only distract.
    let is_action = step.node.get("uses").and_then(Node::text).is_some_and(|name| {
        is_github_action(name) && own.templates.and_then(|templates| templates.get(name)).is_none()
    });
    if let Some(with) = with.filter(|_| !is_action) {
        reader.templates(with);
    }
    let inputs = Json::from(JsonValue::Object(with.map(object).unwrap_or_default()).to_string());
    let invalid = || Body::Block(BlockDraft::new(Vec::new(), None));
    let Some(target) = reader.required(step.node, "uses", "this step") else { return invalid() };
    let Some(name) = reader.text(target, "`uses`") else { return invalid() };
    let Some(template) = own.templates.and_then(|templates| templates.get(name)) else {
        let Some((name, version)) = stored_workflow(reader, step.node, target, own) else { return invalid() };
        return Body::Single(StepKind::Workflow { name: Text::from(name), version, inputs, detach: false });
    };
    let site = Site { name, target, id: &step.id, mark: step.mark.unwrap_or_default(), inputs };
    let Some(body) = expand(reader, template, site, own) else { return invalid() };
    if let Some(scope) = &body.template {
        scope.inputs.check_passed(&mut reader.report, with.unwrap_or(target), name);
    }
    Body::Block(body)
}

/// Reads a `uses` that names no template.
fn stored_workflow(
    reader: &mut Reader<'_>,
    step: &Node,
    target: &Node,
    own: &Defaults<'_>,
) -> Option<(String, Option<u32>)> {
    let name = target.text()?;
    let known =
        || own.templates.and_then(Node::entries).into_iter().flatten().map(|entry| entry.key.as_str());
    if is_github_action(name) {
        reader.report.at(
            target,
            code::NOT_SUPPORTED,
            "this is an action of GitHub Actions, which orc cannot run",
        );
        reader.report.hint(replacement_of_action(name, step.get("with")));
        return None;
    }
    if is_path(name) {
        reader.report.at(
            target,
            code::UNKNOWN_NAME,
            format!("the file `{name}` is not part of this document"),
        );
        reader.report.hint(format!(
            "`orc run` and `orc workflow apply` include it; over the API, send it in `templates` under the name `{name}`"
        ));
        return None;
    }
    if !name.contains('@') && name.parse::<ComponentId>().is_err() {
        let message = format!("unknown template `{name}`{}", did_you_mean(name, known()));
        reader.report.at(target, code::UNKNOWN_NAME, message);
        return None;
    }
    if let Some(near) = nearest(name, known()).filter(|_| !name.contains('@')) {
        let warning =
            format!("`{name}` is no template, so it names a stored workflow: did you mean `{near}`?");
        reader.report.advise(target, &warning);
    }
    for field in
        ["workspace", "image", "sandbox", "tools", "mergeStreams", "rateLimit", "fairness", "env", "labels"]
    {
        if let Some(node) = step.get(field) {
            let message =
                format!("`{name}` is no template, and a stored workflow does not inherit `{field}`");
            reader.report.at(node, code::CONFLICT, message);
        }
    }
    call::workflow_name(reader, target)
}

/// The place where a template is used.
struct Site<'s> {
    name: &'s str,
    /// The value of `uses`.
    target: &'s Node,
    id: &'s str,
    mark: Mark,
    inputs: Json,
}

fn expand<'n>(
    reader: &mut Reader<'_>,
    template: &'n Node,
    site: Site<'_>,
    own: &Defaults<'n>,
) -> Option<Box<BlockDraft<'n>>> {
    if !may_expand(reader, template, &site, own.depth) || !reader.fields(template, "a template", &FIELDS, &[])
    {
        return None;
    }
    reader.optional_text(template, "description");
    // A template without `inputs` accepts none.
    let none = Node::of_json(&JsonValue::Null);
    let declared = template.get("inputs").unwrap_or(&none);
    let inputs = InputSchema::read(reader, declared);
    let mut scope = TemplateScope { inputs, env: reader.env.clone(), uses: Vec::new() };
    scope.swap(reader);
    let (uses, bound) = (mem::take(&mut reader.uses), mem::take(&mut reader.bound));
    let matrix = mem::take(&mut reader.matrix);
    reader.expansion.open.push(site.name.to_owned());

    let mark = reader.next_mark();
    let mut inner = Defaults { block: Some(mark), ..own.of_template(site.name) };
    inner.read_header(reader, template, site.mark, &format!("template.{}", site.id));
    let steps = reader.required(template, "steps", "a template");
    let steps = steps.map(|steps| read_steps(reader, steps, "`steps`", &inner)).unwrap_or_default();
    let finally = read_handler(reader, template, "finally", "finally", &inner);
    let mut outputs =
        template.get("outputs").map(|node| reader.expressions(node, "`outputs`")).unwrap_or_default();
    let makers = artifacts::makers(&steps);
    if !makers.is_empty() {
        artifacts::keep(reader, template, &mut outputs, &artifacts::map_of(&makers, artifacts::find));
    }

    reader.expansion.open.pop();
    reader.matrix = matrix;
    (scope.uses, reader.bound) = (mem::replace(&mut reader.uses, uses), bound);
    scope.swap(reader);
    let mut body = BlockDraft::new(steps, Some(mark));
    body.finally = finally;
    body.mode = read_mode(reader, template, &body.steps);
    let schema = Json::from(declared.canonical());
    body.block.template =
        Some(TemplateUse { name: Text::from(site.name), inputs: site.inputs, schema, outputs });
    body.template = Some(scope);
    Some(body)
}

/// Reports cycles, and templates that multiply beyond the limits.
fn may_expand(reader: &mut Reader<'_>, template: &Node, site: &Site<'_>, depth: usize) -> bool {
    let Reader { expansion, report, .. } = reader;
    expansion.used.insert(site.name.to_owned());
    if expansion.is_exhausted {
        return false;
    }
    if let Some(first) = expansion.open.iter().position(|open| open == site.name) {
        let path = expansion.open[first..].join(" → ");
        report.at(site.target, code::CYCLE, format!("a template cannot use itself: {path} → {}", site.name));
        report.hint("for a loop, use `repeat`");
        return false;
    }
    expansion.bytes += template.canonical().len();
    let message = if depth > DEPTH_MAX {
        format!("templates and blocks nest more than {DEPTH_MAX} deep")
    } else if expansion.steps > STEPS_MAX {
        format!("the templates expand to more than {STEPS_MAX} steps")
    } else if expansion.bytes > EXPANDED_MAX {
        format!("the templates expand to more than {EXPANDED_MAX} bytes")
    } else {
        return true;
    };
    expansion.is_exhausted = true;
    report.at(site.target, code::LIMIT, message);
    report.hint("each use of a template counts: use it once with `foreach`, or call a stored workflow");
    false
}

/// Checks the names of all templates, and compiles the unused ones only to report their mistakes.
pub(super) fn check_unused(reader: &mut Reader<'_>, root: &Node) {
    let Some(templates) = root.get("templates") else { return };
    // The workflow's settings are checked already, and copying them into every step could take long.
    let empty = Node::of_json(&JsonValue::Null);
    let caller =
        Defaults { depth: 1, templates: Some(templates), ..Defaults::of_workflow(reader, &empty, "") };
    (reader.expansion.is_trial, reader.expansion.bytes, reader.is_in_loop) = (true, 0, true);
    for entry in reader.named_entries(templates, "`templates`", TEMPLATES_MAX) {
        let (name, target) = (entry.key.as_str(), &entry.place());
        if !is_path(name) {
            reader.check_short_name(target, name, "a template");
        }
        if reader.expansion.used.contains(name) {
            continue;
        }
        (reader.expansion.steps, reader.marks) = (0, 0);
        let site = Site { name, target, id: name, mark: 0, inputs: Json::null() };
        let Some(body) = expand(reader, &entry.value, site, &caller) else { continue };
        if reader.growth.is_too_large() {
            return;
        }
        if reader.expansion.steps > STEPS_MAX {
            reader.report.at(target, code::LIMIT, format!("`{name}` has more than {STEPS_MAX} steps"));
            continue;
        }
        Linker::new(reader, Ids::default()).nested(*body, &VisibleNames::default());
    }
}
