//! Reads the top level of a workflow document and assembles the definition from its parts.

use std::{sync::Arc, time::Duration};

use orc_domain::{Definition, DefinitionId, Json, Text};
use sha2::{Digest, Sha256};

use super::{
    Compiled, DOCUMENT_MAX, Mode, budget, cache_scope,
    error::{DefinitionErrors, code},
    facts,
    field_hints::JOBS,
    graph::{Linker, STEPS_MAX},
    handlers::{self, HandlerDrafts},
    inherit::Defaults,
    inputs::InputSchema,
    limits,
    names::{Ids, NameScope},
    order_warnings, permissions, placeholders,
    read::Reader,
    step::{Draft, read_steps},
    strict,
    suggest::did_you_mean,
    title,
    tree::Node,
    triggers, uses, vars,
};

const FIELDS: [&str; 28] = [
    "name",
    "strict",
    "title",
    "id",
    "description",
    "version",
    "inputs",
    "env",
    "labels",
    "timeout",
    "defaults",
    "mode",
    "steps",
    "outputs",
    "$schema",
    "triggers",
    "secrets",
    "concurrency",
    "onFailure",
    "onCancel",
    "finally",
    "priority",
    "retention",
    "budget",
    "cache",
    "checkout",
    "sandbox",
    "tools",
];

/// The fields that came with versions 3 and 4 of the rules.
const PIPELINE_FIELDS: [&str; 6] = ["templates", "workspace", "vars", "rateLimit", "fairness", "permissions"];

pub(super) fn compile(reader: &mut Reader<'_>, root: &Node) -> Result<Compiled, DefinitionErrors> {
    if !check_fields(reader, root) {
        return Err(DefinitionErrors::of(std::mem::take(&mut reader.report)));
    }
    let source = source_of(reader, root)?;
    let name = read_name(reader, root);
    let workflow = read_slug(reader, root, &name);
    let inputs = root.get("inputs").map(|node| InputSchema::read(reader, node)).unwrap_or_default();
    let triggers = triggers::read(reader, root, &inputs, &workflow);
    reader.null_paths = triggers::null_paths(root, &triggers);
    let secrets = triggers::secrets(reader, root);
    (reader.inputs, reader.secrets) = (inputs.clone(), secrets.clone());
    reader.has_budget = budget::read(reader, root);
    let (vars, permissions) = (vars::read(reader, root), permissions::read(reader, root));
    let defaults = Defaults::of_workflow(reader, root, &workflow);
    let (timeout, has_timeout) = limits::of_run(reader, root);
    let (priority, retention) = (reader.priority(root), reader.duration(root, "retention"));
    let drafts = reader.required(root, "steps", "a workflow");
    let drafts = drafts.map(|steps| read_steps(reader, steps, "`steps`", &defaults)).unwrap_or_default();
    let handlers = HandlerDrafts::read(reader, root, &defaults);
    let concurrency = handlers::concurrency(reader, root, handlers::template_before_run);
    let (labels, label_templates) = title::read(reader, root);
    let outputs = root.get("outputs").map(|node| reader.expressions(node, "`outputs`")).unwrap_or_default();
    let mode = read_mode(reader, root, &drafts);
    check_growth(reader, root)?;
    let ids = collect_ids(reader, root, &drafts, &handlers)?;
    warn_of_steps(reader, root, &drafts, timeout);
    super::publish_warnings::check_deployments(&mut reader.report, root, &drafts, mode);
    let (uses, mut linker) = (std::mem::take(&mut reader.uses), Linker::new(reader, ids));
    let (mut steps, ended) = linker.steps(drafts, mode);
    let handlers = handlers.link(&mut linker, &ended);
    let (ids, blocks) = linker.finish(&mut steps);
    let mut definition = Definition {
        source: Json::from(source),
        outputs,
        timeout,
        blocks,
        handlers,
        concurrency,
        priority: priority.unwrap_or_default(),
        retention,
        ..Definition::new(DefinitionId([0; 16]), name, steps)
    };
    (definition.options.vars, definition.options.permissions) = (vars, permissions);
    definition.options.cache_scope = cache_scope::read(reader, root, definition.source.as_str());
    limits::warn_of_waits(reader, root.get("timeout").filter(|_| has_timeout), &definition);
    NameScope { before: Vec::new(), outer: &ended }.check(reader, &uses, &ids);
    // Unused templates are not stored, so they are counted separately.
    let growth = std::mem::take(&mut reader.growth);
    uses::check_unused(reader, root);
    check_growth(reader, root)?;
    facts::record(reader, &label_templates, &mut definition, has_timeout);
    definition.id = digest(reader, definition.source.as_str());
    reader.report.finish()?;
    if !reader.report.is_stored {
        growth.check_finished(root, &definition)?;
    }
    let warnings = reader.report.take_warnings();
    Ok(Compiled {
        definition: Arc::new(definition),
        workflow,
        has_id: root.get("id").is_some(),
        mode,
        labels,
        label_templates,
        inputs,
        warnings: warnings.iter().map(|one| format!("{}: {}", one.shown_pointer(), one.message)).collect(),
        located_warnings: warnings,
        triggers,
        secrets,
        is_of_repository: root.get("checkout").is_some(),
    })
}

fn warn_of_steps(reader: &mut Reader<'_>, root: &Node, steps: &[Draft<'_>], timeout: Duration) {
    limits::warn_of_jobs(&mut reader.report, root, steps, timeout);
    order_warnings::warn_of_unreachable_handlers(&mut reader.report, root, steps);
    placeholders::check(reader, root);
}

/// Reports unknown fields. Returns false if the document is not a workflow at all.
fn check_fields(reader: &mut Reader<'_>, root: &Node) -> bool {
    if root.get("on").is_some() && root.get("jobs").is_some() && root.get("steps").is_none() {
        let message = "this is a workflow of GitHub Actions, which orc cannot run";
        reader.report.at(root, code::NOT_SUPPORTED, message);
        reader.report.hint(format!(
            "write `triggers` for `on`. For `jobs`, {JOBS}. See docs/guides/github-actions.md"
        ));
        return false;
    }
    reader.report.is_of_repository = root.get("checkout").is_some();
    strict::read(reader, root);
    reader.uses_pipeline_forms |= PIPELINE_FIELDS.iter().any(|field| root.get(field).is_some());
    let mut known = [&FIELDS[..], &PIPELINE_FIELDS].concat();
    known.sort_unstable();
    reader.fields(root, "a workflow", &known, &[])
}

/// Returns the document as canonical JSON. That form is stored and later recompiled, so the size limit applies
/// to it, too.
fn source_of(reader: &mut Reader<'_>, root: &Node) -> Result<String, DefinitionErrors> {
    let source = root.canonical();
    if source.len() > DOCUMENT_MAX {
        let message = format!("as JSON it has {} bytes, more than the {DOCUMENT_MAX} allowed", source.len());
        reader.report.at(root, code::LIMIT, message);
        return Err(DefinitionErrors::of(std::mem::take(&mut reader.report)));
    }
    Ok(source)
}

/// A stored workflow has already fitted into the log, and must stay readable.
fn check_growth(reader: &Reader<'_>, root: &Node) -> Result<(), DefinitionErrors> {
    if reader.report.is_stored { Ok(()) } else { reader.growth.check(root) }
}

/// Collects the ids of all steps, including the steps in handlers and nested blocks. Fails if there are more
/// than [`STEPS_MAX`] steps.
fn collect_ids(
    reader: &mut Reader<'_>,
    root: &Node,
    drafts: &[Draft<'_>],
    handlers: &HandlerDrafts<'_>,
) -> Result<Ids, DefinitionErrors> {
    let mut ids = Ids::new(&reader.uses);
    ids.add_all(&mut reader.report, drafts);
    ids.add_all(&mut reader.report, handlers.all());
    if ids.count > STEPS_MAX {
        let message = format!("{} steps are more than the {STEPS_MAX} allowed", ids.count);
        reader.report.at(root.get("steps").unwrap_or(root), code::LIMIT, message);
        return Err(DefinitionErrors::of(std::mem::take(&mut reader.report)));
    }
    Ok(ids)
}

impl DefinitionErrors {
    pub(super) fn of(mut report: super::error::Report) -> DefinitionErrors {
        report.finish().err().unwrap_or_default()
    }
}

fn read_name(reader: &mut Reader<'_>, root: &Node) -> Text {
    reader.optional_text(root, "description");
    match root.get("name") {
        Some(node) => reader.name(node, "`name`").unwrap_or_else(|| Text::from("")),
        None => {
            reader.report.at(root, code::MISSING_FIELD, "a workflow needs a `name`");
            Text::from("")
        }
    }
}

/// Derives a workflow id from a name, so that `ML Model Training` becomes `ml-model-training`. If non-ASCII
/// letters are dropped, a hash of the name is appended to avoid collisions.
fn id_of(name: &str) -> String {
    let slug = super::step::slug(name).map(|slug| slug.replace('_', "-"));
    let is_lost = |c: char| !c.is_ascii() && c.is_alphanumeric();
    match slug {
        Some(slug) if !name.contains(is_lost) => slug,
        slug => {
            let hash = Sha256::digest(name);
            let slug = slug.as_deref().unwrap_or("workflow");
            format!("{slug}-{:02x}{:02x}{:02x}", hash[0], hash[1], hash[2])
        }
    }
}

/// The workflow's id: the `id` field, or an id derived from the name.
fn read_slug(reader: &mut Reader<'_>, root: &Node, name: &str) -> String {
    let Some(node) = root.get("id") else { return id_of(name) };
    let Some(id) = reader.text(node, "`id`") else { return String::new() };
    if id.parse::<orc_domain::ComponentId>().is_err() {
        let message =
            format!("`{id}` cannot be a workflow's id: write [a-z0-9][a-z0-9._-]*, at most 63 characters");
        reader.report.at(node, code::BAD_VALUE, message);
    }
    id.to_owned()
}

/// Reads `mode`. The default is `graph` if any step has `needs`, and `sequence` otherwise.
pub(super) fn read_mode(reader: &mut Reader<'_>, root: &Node, drafts: &[Draft<'_>]) -> Mode {
    let implied = Mode::of(drafts);
    if root.get("checkout").is_some() {
        super::environment::warn_of_shared_job(&mut reader.report, drafts);
    }
    let Some(node) = root.get("mode") else {
        order_warnings::check_inferred_graph(&mut reader.report, drafts);
        if root.get("checkout").is_some() {
            order_warnings::check_jobs(&mut reader.report, drafts);
        }
        return implied;
    };
    match reader.text(node, "`mode`") {
        Some("graph") => Mode::Graph,
        Some("sequence") => {
            if implied == Mode::Graph {
                reader.report.at(
                    node,
                    code::CONFLICT,
                    "`mode: sequence` does not go with steps that have `needs`",
                );
            }
            implied
        }
        Some(other) => {
            let suggestion = did_you_mean(other, ["sequence", "graph"]);
            reader.report.at(
                node,
                code::BAD_VALUE,
                format!("`mode` must be `sequence` or `graph`, not `{other}`{suggestion}"),
            );
            implied
        }
        None => implied,
    }
}

/// Computes the id of a definition. The id is a hash of the document, the cluster's defaults, and
/// [`Reader::revisions`].
fn digest(reader: &Reader<'_>, source: &str) -> DefinitionId {
    let config = reader.config;
    let mut hash = Sha256::new();
    hash.update(source.as_bytes());
    if *config != orc_domain::ClusterConfig::default() {
        let defaults = (config.step_timeout, config.run_timeout, &config.step_retry);
        hash.update(format!("\0{defaults:?}").as_bytes());
    }
    for revision in &reader.revisions {
        hash.update(format!("\0{revision}").as_bytes());
    }
    let mut id = [0; 16];
    id.copy_from_slice(&hash.finalize()[..16]);
    DefinitionId(id)
}
