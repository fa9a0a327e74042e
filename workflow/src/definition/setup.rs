//! Gives a task its workspace, its scheduling, and the `orc.setup` field of its config. That field tells the
//! worker which files and containers to prepare.

use orc_api::abilities::{self, Ability};
use orc_domain::{Json, Rules, Scheduling, StepKind, Text};
use serde_json::{Map, Value as JsonValue};

use super::{
    artifacts::{self, Wanted},
    container,
    error::code,
    file_cache,
    inherit::Defaults,
    names::{Ids, NameScope},
    read::Reader,
    sandbox, services,
    size::stored_bytes,
    step::Options,
    template, tools,
    tree::Node,
};

/// The field of a task's config. The workers that understand the field have a label of the same name.
pub const SETUP: &str = "orc.setup";

#[derive(Clone, Default)]
pub(super) struct Setup {
    fields: Map<String, JsonValue>,
    wanted: Vec<Wanted>,
}

/// Applies the task's own and inherited settings to `options`.
pub(super) fn read(
    reader: &mut Reader<'_>,
    node: &Node,
    action: &str,
    own: &Defaults<'_>,
    options: &mut Options,
) {
    let (is_script, has_folder) = (action == "run", matches!(action, "run" | "agent"));
    read_scheduling(reader, own, options);
    if has_folder || node.get("workspace").is_some() {
        options.extra.workspace.clone_from(&own.workspace);
    }
    let Setup { fields, wanted } = &mut options.setup;
    let cache = node.get("cache").filter(|cache| file_cache::keeps_files(cache));
    if let Some(cache) = cache.filter(|_| !has_folder) {
        reader.report.at(cache, code::CONFLICT, "`cache.paths` applies only to `run` and `agent` steps");
    }
    let parts = [
        ("artifacts", node.get("artifacts").map(|given| artifacts::read(reader, given))),
        ("files", node.get("files").map(|given| artifacts::files(reader, given, wanted))),
        ("cache", cache.map(|given| file_cache::read(reader, given, &own.matrices, &mut options.labels))),
        ("checkout", own.checkout.clone().filter(|_| has_folder)),
        ("reports", node.get("reports").and_then(|given| artifacts::reports(reader, given))),
        ("strictReports", node.get("reports").filter(|_| reader.is_strict).map(|_| JsonValue::Bool(true))),
        ("container", own.container.clone().filter(|_| is_script || node.get("image").is_some())),
        ("sandbox", sandbox::of_task(reader, node, action, own)),
        ("mergeStreams", (is_script && own.merges_streams).then_some(JsonValue::Bool(true))),
    ];
    fields.extend(parts.into_iter().filter_map(|(name, part)| Some((name.to_owned(), part?))));
    if has_folder {
        let tools = tools::of_task(reader, node, own, fields.contains_key("container"));
        fields.extend(tools.map(|tools| ("tools".to_owned(), tools)));
        services::add(reader, node, own, fields);
    }
    options.extra.has_setup = !fields.is_empty();
    options.labels.extend(needed_abilities(fields).map(Ability::pair));
    if let Some(container) = fields.get("container") {
        reader.growth.add("image", stored_bytes(container));
    }
    if options.extra.has_setup || options.extra.workspace.is_some() || (is_script && !reader.vars.is_empty())
    {
        reader.uses_pipeline_forms = true;
        options.labels.extend([abilities::SETUP.pair()]);
    }
    check_output_cache(reader, node, options);
    artifacts::check_habits(reader, node);
}

/// Keeps a task away from the workers that would ignore a part of its setup.
fn needed_abilities(setup: &Map<String, JsonValue>) -> impl Iterator<Item = Ability> {
    let container = setup.get("container");
    let of_field = move |field: &String| match field.as_str() {
        "sandbox" if container.is_some() => abilities::CONTAINER_SANDBOX,
        field => Ability::of_field(field).expect("each field has a row in the table"),
    };
    let gpu = container.and_then(|container| container.get("gpus")).map(|_| abilities::GPU);
    let merge = setup.get("checkout").and_then(|checkout| checkout.get("merge")).map(|_| abilities::MERGE);
    setup
        .keys()
        .map(of_field)
        .chain(gpu)
        .chain(merge)
        .chain(services::needed_engine(setup))
        .chain(container::has_newer_fields(setup).then_some(abilities::SCRIPT))
}

/// An older worker would log the value of `::add-mask::`, and fail a script that writes a summary.
pub(super) fn demand_masks(reader: &mut Reader<'_>, kind: &StepKind, options: &mut Options) {
    if let StepKind::Task { action, config, .. } = kind
        && reader.rules >= Rules::V6
        && matches!(&**action, "run" | "agent")
        && ["::add-mask::", "ORC_SUMMARY"].into_iter().any(|name| config.as_str().contains(name))
    {
        reader.revisions.insert("masks and summaries need a worker that knows them");
        options.labels.extend([abilities::MASKS.pair()]);
    }
}

pub(super) fn check_workdir(reader: &mut Reader<'_>, node: &Node, action: &str, config: &Json) {
    if !matches!(action, "run" | "agent") || !config.as_str().contains("..") {
        return;
    }
    let config: JsonValue = serde_json::from_str(config.as_str()).unwrap_or_default();
    if config["workdir"].as_str().is_some_and(crate::expression::leaves_folder) {
        let warning = "`workdir` leaves the step's folder, and may reach the files of other runs: write a path \
                       without `..`";
        reader.report.warn_of_risk(node.get("workdir").unwrap_or(node), warning);
    }
}

fn read_scheduling(reader: &mut Reader<'_>, own: &Defaults<'_>, options: &mut Options) {
    let is_computed = |(_, value): &(Text, Text)| template::expressions(value).next().is_some();
    let (labels, fixed) = std::mem::take(&mut options.labels).into_iter().partition(is_computed);
    options.labels = fixed;
    let scheduling =
        Scheduling { labels, rate_limits: own.rate_limits.clone(), fairness: own.fairness.clone() };
    if !scheduling.labels.is_empty() {
        reader.revisions.insert("labels take expressions");
    }
    if scheduling != Scheduling::default() {
        reader.uses_pipeline_forms = true;
        options.extra.scheduling = Some(Box::new(scheduling));
    }
}

/// A step whose output is reused does not run, so it makes no files.
fn check_output_cache(reader: &mut Reader<'_>, node: &Node, options: &Options) {
    let Some(cache) = node.get("cache").filter(|_| options.cache.is_some()) else { return };
    // The author means `paths`, and the unknown field has its own error.
    if cache.get("path").is_some() {
        return;
    }
    if node.get("artifacts").is_some() {
        let message = "a step with `artifacts` cannot reuse its output: artifacts are deleted with their run";
        reader.report.at(cache, code::CONFLICT, message);
        reader.report.hint("add `paths` to the `cache` to keep files for later runs");
    } else if options.extra.workspace.is_some() {
        let warning =
            "a step whose output is reused leaves no files in its workspace: `cache.paths` keeps files";
        reader.report.warn_of_risk(cache, warning);
    }
}

impl Setup {
    pub(super) fn has(&self, field: &str) -> bool {
        self.fields.contains_key(field)
    }

    pub(super) fn wants_files(&self) -> bool {
        !self.wanted.is_empty()
    }

    /// Returns the value of `orc.setup`, with an expression for each `STEP.NAME` in `files`.
    pub(super) fn resolve(
        &self,
        reader: &mut Reader<'_>,
        scope: &NameScope<'_>,
        ids: &Ids,
    ) -> Option<JsonValue> {
        let mut setup = (!self.fields.is_empty()).then(|| JsonValue::Object(self.fields.clone()))?;
        for wanted in &self.wanted {
            let steps = scope.makers_of(&mut reader.report, wanted, ids);
            let expression = artifacts::find(&wanted.name, &steps);
            artifacts::check_length(reader, &wanted.node, &expression);
            setup["files"][wanted.index]["from"] = format!("${{{{ {expression} }}}}").into();
        }
        Some(setup)
    }
}

/// Adds the setup to a task's config.
pub(super) fn insert(kind: &mut StepKind, setup: JsonValue) {
    let StepKind::Task { config, templated, .. } = kind else { return };
    *templated |= template::has_any(&setup.to_string());
    // A computed `with` has no fields, and the settings that would add a setup are errors beside it.
    let Ok(mut fields) = serde_json::from_str::<Map<String, JsonValue>>(config.as_str()) else { return };
    fields.insert(SETUP.to_owned(), setup);
    *config = Json::from(JsonValue::Object(fields).to_string());
}
