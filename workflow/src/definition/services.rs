//! Gives each task the services of its blocks, and those of its own that need no `image` for the script.

use std::rc::Rc;

use orc_api::abilities::{self, Ability};
use orc_domain::{BlockIx, Json, StepDef, StepKind};
use serde_json::{Map, Value as JsonValue, json};

use super::{
    container, error::code, graph::Mark, inherit::Defaults, read::Reader, sandbox::Sandbox, setup::SETUP,
    size::stored_bytes, template, tree::Node,
};

/// The field of a task's setup that lists its groups, the outermost first.
const FIELD: &str = "serviceGroups";

/// The services of one block or step.
#[derive(Clone)]
pub(super) struct Group {
    /// The body of the block. `None` for the services of a step.
    block: Option<Mark>,
    place: Place,
    setup: Rc<JsonValue>,
}

/// Where steps run. They reach only the services of the same place.
#[derive(Clone, Copy, PartialEq)]
struct Place {
    has_image: bool,
    has_sandbox: bool,
}

impl Group {
    fn read(reader: &mut Reader<'_>, node: &Node, own: &Defaults<'_>, block: Option<Mark>) -> Self {
        let mut setup = json!({ "block": block, "containers": {}, "processes": {} });
        if let Sandbox::Hosts(hosts) = &own.sandbox {
            setup["sandbox"] = json!({ "hosts": hosts });
        }
        let place = Place { has_image: own.container.is_some(), has_sandbox: setup.get("sandbox").is_some() };
        let services = container::services(reader, node);
        for (name, service) in services.as_object().into_iter().flatten() {
            // The caller of a template may still choose its place.
            if let Some(message) = obstacle(service, &services, place).filter(|_| !reader.expansion.is_trial)
            {
                reader.report.at(node.get(name).unwrap_or(node), code::CONFLICT, message);
            }
            if let Some(node) = node.get(name) {
                super::service_warnings::check_password(reader, node);
            }
            setup[if is_process(service) { "processes" } else { "containers" }][name] = service.clone();
        }
        if setup["processes"] != json!({}) {
            setup["env"] = own.env.iter().flat_map(|env| env.iter().cloned()).collect();
        }
        Self { block, place, setup: Rc::new(setup) }
    }

    /// Inside a template, the expressions of the group keep the names of the caller.
    pub(super) fn enter_template(&mut self) {
        fn mark(value: &mut JsonValue) {
            match value {
                JsonValue::String(text) => *text = template::in_caller(text),
                JsonValue::Array(items) => items.iter_mut().for_each(mark),
                JsonValue::Object(fields) => fields.values_mut().for_each(mark),
                JsonValue::Null | JsonValue::Bool(_) | JsonValue::Number(_) => {}
            }
        }
        mark(Rc::make_mut(&mut self.setup));
    }
}

/// Explains why the steps of a place could not use a service.
fn obstacle(service: &JsonValue, all: &JsonValue, place: Place) -> Option<&'static str> {
    let mut needs = service["needs"].as_array().into_iter().flatten().filter_map(JsonValue::as_str);
    if is_process(service) {
        place.has_image.then_some(
            "steps with an `image` reach only containers: give this service an `image` and a `command`",
        )
    } else if place.has_sandbox {
        Some("a sandbox has no network for `services` with an `image`: use `run`, or set `sandbox: false`")
    } else if !place.has_image && service.get("port").is_none() {
        Some(
            "steps need an `image` to reach this service by its name: give them one, or set the service's `port`",
        )
    } else {
        needs
            .any(|need| is_process(&all[need]))
            .then_some("a container cannot reach a service with `run`: remove it from `needs`")
    }
}

fn is_process(service: &JsonValue) -> bool {
    service.get("run").is_some()
}

/// Passes the `services` of a block on to its steps and handlers.
pub(super) fn read_block(reader: &mut Reader<'_>, block: &Node, own: &mut Defaults<'_>) {
    let Some(node) = block.get("services") else { return };
    if own.workspace.is_none() && !reader.expansion.is_trial {
        reader.report.at(node, code::MISSING_FIELD, "a block with `services` needs a `workspace`");
        reader.report.hint("add `workspace: true`, which keeps its steps on one worker");
    }
    let mark = reader.next_mark();
    let group = Group::read(reader, node, own, Some(mark));
    super::service_warnings::check_unread(reader, block, own, &group.setup);
    own.services.push(group);
}

/// The mark that [`read_block`] has chosen for the body of a block.
pub(super) fn mark_of(block: &Node, own: &Defaults<'_>) -> Option<Mark> {
    block.get("services").and(own.services.last())?.block
}

/// Completes the setup of a script or an agent, which already has its container and its sandbox.
pub(super) fn add(
    reader: &mut Reader<'_>,
    step: &Node,
    own: &Defaults<'_>,
    setup: &mut Map<String, JsonValue>,
) {
    let place =
        Place { has_image: setup.contains_key("container"), has_sandbox: setup.contains_key("sandbox") };
    let reached = own.services.iter().filter(|group| group.place == place && own.workspace.is_some());
    let mut groups: Vec<JsonValue> = reached.map(|group| (*group.setup).clone()).collect();
    if groups.len() < own.services.len() && !reader.expansion.is_trial {
        let warning = "this step does not get the `services` of its block, because it runs in another place: set \
                       `sandbox`, `image` and `workspace` on the block";
        reader.report.warn_once(step, warning);
    }
    let of_step = step.get("services").map(|node| Group::read(reader, node, own, None).setup);
    if place.has_image && groups.len() + usize::from(of_step.is_some()) > 1 {
        let message =
            "a step with an `image` reaches one list of `services`: move them all to the outer block";
        reader.report.at(step, code::CONFLICT, message);
    }
    for group in groups.iter().chain(of_step.as_deref()) {
        super::service_warnings::check(reader, step, own, group, place.has_image);
    }
    if let Some(group) = of_step.as_deref().filter(|_| !place.has_image) {
        super::service_warnings::check_unread(reader, step, own, group);
    }
    match of_step {
        // Every worker with an engine knows this form.
        Some(group) if place.has_image => {
            drop(setup.insert("services".to_owned(), group["containers"].clone()))
        }
        group => groups.extend(group.map(Rc::unwrap_or_clone)),
    }
    if !groups.is_empty() {
        let groups = JsonValue::Array(groups);
        reader.growth.add("services", stored_bytes(&groups));
        setup.insert(FIELD.to_owned(), groups);
    }
}

/// The label `orc.container` would not do here, because it marks the script itself as isolated.
pub(super) fn needed_engine(setup: &Map<String, JsonValue>) -> Option<Ability> {
    let mut groups = setup.get(FIELD)?.as_array()?.iter();
    groups.any(|group| group["containers"] != json!({})).then_some(abilities::SERVICE_CONTAINERS)
}

/// Replaces the marks in a task's groups with the numbers of their blocks.
pub(super) fn link(step: &mut StepDef, block: impl Fn(Mark) -> BlockIx) {
    let StepKind::Task { config, .. } = &mut step.kind else { return };
    if !step.options.has_setup || !config.as_str().contains(FIELD) {
        return;
    }
    let mut fields: JsonValue =
        serde_json::from_str(config.as_str()).expect("the compiler wrote this object");
    let Some(JsonValue::Array(groups)) = fields[SETUP].get_mut(FIELD) else { return };
    for group in groups {
        group["block"] = json!(group["block"].as_u64().and_then(|mark| mark.try_into().ok()).map(&block));
    }
    *config = Json::from(fields.to_string());
}
