//! Parses the body of a step according to its form. This module handles tasks, scripts, HTTP requests,
//! conditions and groups. The `call` and `wait` modules handle the other forms.

use std::{collections::BTreeSet, time::Duration};

use orc_domain::{ActionName, Cache, Json, OnFalse, StepKind, Text};
use serde_json::{Map, Value as JsonValue};

use super::{
    action_warnings, block, budget, call,
    duration::format_duration,
    error::code,
    fields::Form,
    file_cache,
    inherit::Defaults,
    read::{Reader, is_extension},
    sandbox::Sandbox,
    script, script_warnings, setup,
    size::stored_bytes,
    step::{Body, Draft, Options, read_steps},
    suggest::did_you_mean,
    template,
    tree::{Node, Value},
    uses, wait,
};
use crate::expression::github;

/// The default action of a task. This built-in action returns the task's config.
const DEFAULT_ACTION: &str = "echo";
/// The most expressions of a script that are parsed for a hint.
const HINTED_EXPRESSIONS_MAX: usize = 8;

/// `defaults` already includes the step's own settings.
pub(super) fn read_body<'n>(
    reader: &mut Reader<'_>,
    draft: &mut Draft<'n>,
    form: Form,
    defaults: &Defaults<'n>,
) {
    let (node, options) = (draft.node, &mut draft.options);
    let cache = node.get("cache").filter(|cache| !file_cache::keeps_files(cache));
    if let (Some(cache), Some(_)) = (cache, node.get("compensate")) {
        let message =
            "a step with `compensate` cannot use `cache`: its cached result may have been undone since";
        reader.report.at(cache, code::CONFLICT, message);
    }
    options.cache = cache.filter(|_| form.runs_on_worker()).and_then(|cache| read_cache(reader, cache));
    draft.body = match form {
        Form::Task => Body::Single(task(reader, node, defaults, options)),
        Form::Run => Body::Single(run(reader, node, defaults)),
        Form::Http => Body::Single(http(reader, node)),
        Form::Agent => Body::Single(call::agent(reader, node, defaults)),
        Form::Condition => Body::Single(condition(reader, node)),
        Form::Parallel => {
            let mut members = parallel(reader, node, defaults);
            options.extra.join = block::join(reader, node, &mut members);
            Body::Group(members)
        }
        Form::Block => block::read(reader, node, defaults),
        Form::Uses => uses::read(reader, draft, defaults),
        Form::Stop => Body::Single(block::stop(reader, node, defaults)),
        Form::Delay | Form::Signal | Form::Event => Body::Single(wait::wait(reader, node, options)),
        Form::Approval => Body::Single(wait::approval(reader, node, options)),
        Form::Workflow => Body::Single(call::workflow(reader, node)),
        Form::State => Body::Single(call::state(reader, node)),
        Form::Message => Body::Single(call::message(reader, node, options)),
        Form::Emit => Body::Single(call::emit(reader, node)),
    };
    if let Body::Single(StepKind::Task { action, config, .. }) = &draft.body {
        if &**action == "run" {
            script_warnings::check(reader, node, defaults);
            draft.options.is_unconfined =
                matches!(defaults.sandbox, Sandbox::Unset) && defaults.container.is_none();
        }
        action_warnings::check(&mut reader.report, node, action, reader.forces_sandbox);
        setup::read(reader, node, action, defaults, &mut draft.options);
        setup::check_workdir(reader, node, action, config);
    }
    if let Body::Single(kind) = &mut draft.body {
        super::agent::apply(reader, node, kind, &mut draft.options);
        budget::apply(reader, node, kind, &mut draft.options);
        setup::demand_masks(reader, kind, &mut draft.options);
    }
}

/// Reads `cache`, which lets a step reuse its output from an earlier run.
fn read_cache(reader: &mut Reader<'_>, node: &Node) -> Option<Cache> {
    if !file_cache::check_fields(reader, node) {
        return None;
    }
    for (field, given) in file_cache::FILE_FIELDS.iter().filter_map(|field| Some((field, node.get(field)?))) {
        reader.report.at(given, code::CONFLICT, format!("`{field}` needs `paths`, the folders to keep"));
    }
    let key = reader.required(node, "key", "`cache`")?;
    reader.templates(key);
    let key = Text::from(reader.text(key, "`key`")?);
    Some(Cache { key, age_max: reader.time_limit(node, "maxAge") })
}

fn task(reader: &mut Reader<'_>, node: &Node, defaults: &Defaults, options: &mut Options) -> StepKind {
    if let Some(kind) = computed_task(reader, node) {
        return kind;
    }
    let config = config_of(reader, node);
    let inner = config.and_then(|config| config.get("action"));
    let action = node.get("action").or(inner).and_then(|node| reader.word(node, "`action`"));
    let action = ActionName::from(action.unwrap_or(DEFAULT_ACTION));
    if let Some(config) = config {
        options.timeout = timeout_in_config(reader, node, config).unwrap_or(options.timeout);
    }
    let templated = config.is_some_and(|config| reader.task_templates(config));
    let mut json = config.map_or_else(Map::new, object);
    if &*action == "run" {
        let script = config.and_then(|config| config.get("script"));
        check_script(reader, node, script);
        let with_env = merge_env(reader, node, defaults, &mut json);
        let with_defaults = script::inherit(reader, defaults, &mut json);
        script::finish(reader, &mut json);
        return task_kind(&action, json, templated || with_env || with_defaults);
    }
    if let Some(env) = node.get("env") {
        reader.report.at(env, code::CONFLICT, "`env` applies to scripts only, pass values in `config`");
    }
    task_kind(&action, json, templated)
}

/// Reads a task of the user's own worker whose whole `with` is one expression.
fn computed_task(reader: &mut Reader<'_>, node: &Node) -> Option<StepKind> {
    let (given, None) = (node.get("with").or(node.get("config"))?, node.get("with").and(node.get("config")))
    else {
        return None;
    };
    let text = given.text().filter(|text| text.starts_with("${{") && text.ends_with("}}"))?;
    let action = node.get("action")?.text().filter(|action| orc_internal::actions::is_of_user(action))?;
    if template::expressions(text).count() != 1 || node.get("env").is_some() {
        return None;
    }
    reader.require_rules(given, "an expression as the whole `with`", orc_domain::Rules::V7);
    reader.word(node.get("action")?, "`action`");
    reader.templates(given);
    Some(StepKind::Task {
        action: action.into(),
        config: Json::from(JsonValue::from(text).to_string()),
        templated: true,
    })
}

/// Returns `config.timeout` if it limits the step. Beside a step's own `action`, the config is only data, but
/// existing files rely on a duration there.
fn timeout_in_config(reader: &mut Reader<'_>, node: &Node, config: &Node) -> Option<Duration> {
    let (inner, outer) = (config.get("timeout")?, node.get("timeout"));
    if node.get("action").is_none_or(|action| action.text() == Some("run")) {
        if let Some(outer) = outer {
            reader.report.warn_once(outer, "both `timeout` and `config.timeout` are given, `timeout` counts");
        }
        return reader.time_limit(config, "timeout").filter(|_| outer.is_none());
    }
    let limit = reader.if_valid(|reader| reader.time_limit(config, "timeout")).filter(|_| outer.is_none())?;
    let warning = format!(
        "this value also limits each attempt to {}: give the step a `timeout` of its own",
        format_duration(limit)
    );
    reader.report.warn_of_risk(inner, &warning);
    Some(limit)
}

fn run(reader: &mut Reader<'_>, node: &Node, defaults: &Defaults) -> StepKind {
    let config = config_of(reader, node);
    let mut json = config.map_or_else(Map::new, object);
    let mut templated = config.is_some_and(|config| reader.task_templates(config));
    let inner = config.and_then(|config| config.get("script"));
    let script = node.get("run");
    if let (Some(script), Some(_)) = (script, inner) {
        reader.report.at(script, code::CONFLICT, "the script is given twice: `run` and `config.script`");
    }
    check_script(reader, node, script.or(inner));
    if let Some(text) = script.and_then(Node::text) {
        json.insert("script".to_owned(), JsonValue::from(text));
    }
    for key in ["shell", "workdir"] {
        let Some(given) = node.get(key) else { continue };
        templated |= reader.task_templates(given);
        if let Some(text) = reader.text(given, &format!("`{key}`")) {
            json.insert(key.to_owned(), JsonValue::from(text));
        }
    }
    templated |= merge_env(reader, node, defaults, &mut json);
    templated |= script::inherit(reader, defaults, &mut json);
    script::finish(reader, &mut json);
    task_kind("run", json, templated)
}

fn http(reader: &mut Reader<'_>, node: &Node) -> StepKind {
    let request = match (node.get("http"), config_of(reader, node)) {
        (Some(http), Some(_)) => {
            reader.report.at(http, code::CONFLICT, "the request is given twice: `http` and `config`");
            Some(http)
        }
        (http, config) => http.or(config),
    };
    let Some(request) = request else {
        reader.report.at(node, code::MISSING_FIELD, "an http step needs `http: { url: … }`");
        return task_kind("http", Map::new(), false);
    };
    if let Some(url) = request.text() {
        let json = Map::from_iter([("url".to_owned(), JsonValue::from(url))]);
        return task_kind("http", json, reader.task_templates(request));
    }
    if request.entries().is_none() {
        reader.wrong_type(request, "`http`", "a map or an address");
    } else if let Some(url) = request.get("url") {
        reader.text(url, "`url`");
    } else {
        reader.report.at(request, code::MISSING_FIELD, "`http` needs a `url`");
    }
    let templated = reader.task_templates(request);
    task_kind("http", fields_of(request), templated)
}

fn condition(reader: &mut Reader<'_>, node: &Node) -> StepKind {
    let expression = match node.get("condition") {
        Some(expression) => reader.expression(expression, "the condition"),
        None => {
            reader.report.at(node, code::MISSING_FIELD, "a condition step needs a `condition`");
            None
        }
    };
    let on_false = node.get("onFalse").map_or(OnFalse::Skip, |on_false| on_false_of(reader, on_false));
    StepKind::Condition { expression: expression.unwrap_or_else(|| Text::from("false")), on_false }
}

/// Reads the `skip` and `fail` values of `onFalse`. A `goto` target is resolved later, when the positions of
/// all steps are known.
fn on_false_of(reader: &mut Reader<'_>, node: &Node) -> OnFalse {
    if node.entries().is_some() {
        return OnFalse::Skip;
    }
    match reader.text(node, "`onFalse`") {
        Some("fail") => OnFalse::Fail,
        Some("skip") | None => OnFalse::Skip,
        Some("goto") => {
            reader.report.at(node, code::MISSING_FIELD, "`onFalse: goto` needs a step to go to");
            reader.report.hint("write `onFalse: { goto: clean_up }`");
            OnFalse::Skip
        }
        Some(other) => {
            let suggestion = did_you_mean(other, ["skip", "fail", "goto"]);
            let message =
                format!("`onFalse` must be `skip`, `fail` or `{{ goto: … }}`, not `{other}`{suggestion}");
            reader.report.at(node, code::BAD_VALUE, message);
            OnFalse::Skip
        }
    }
}

/// The target of `onFalse: { goto: … }`.
pub(super) fn goto<'n>(reader: &mut Reader<'_>, node: &'n Node) -> Option<(&'n Node, &'n str)> {
    let on_false = node.get("onFalse").filter(|on_false| on_false.entries().is_some())?;
    reader.fields(on_false, "`onFalse`", &["goto"], &[]);
    let target = reader.required(on_false, "goto", "`onFalse`")?;
    Some((target, reader.text(target, "`goto`")?))
}

fn parallel<'n>(reader: &mut Reader<'_>, node: &'n Node, defaults: &Defaults<'n>) -> Vec<Draft<'n>> {
    match (node.get("parallel"), node.get("steps")) {
        (Some(children), None) => read_steps(reader, children, "`parallel`", defaults),
        (None, Some(children)) => read_steps(reader, children, "`steps`", defaults),
        (Some(_), Some(children)) => {
            reader.report.at(
                children,
                code::CONFLICT,
                "the children are given twice: `parallel` and `steps`",
            );
            Vec::new()
        }
        (None, None) => {
            reader.report.at(node, code::MISSING_FIELD, "a parallel step needs `parallel: [ … ]`");
            Vec::new()
        }
    }
}

/// Returns the step's `config`, which may also be spelled `with`.
pub(super) fn config_of<'n>(reader: &mut Reader<'_>, node: &'n Node) -> Option<&'n Node> {
    let given = |key| node.get(key).filter(|config: &&Node| config.value != Value::Null);
    if let (Some(_), Some(with)) = (given("config"), given("with")) {
        reader.report.at(with, code::CONFLICT, "`with` is another word for `config`: give one of them");
    }
    let (word, config) = match (given("config"), given("with")) {
        (None, with) => ("`with`", with?),
        (Some(config), _) => ("`config`", config),
    };
    if config.entries().is_none() {
        reader.wrong_type(config, word, "a map");
        return None;
    }
    Some(config)
}

/// Checks that a script is present and contains no expressions. Scripts receive values through environment
/// variables.
fn check_script(reader: &mut Reader<'_>, step: &Node, script: Option<&Node>) {
    let Some(script) = script else {
        reader.report.at(step, code::MISSING_FIELD, "a run step needs `run:` with a script");
        return;
    };
    if reader.text(script, "`run`").is_some_and(template::has_any) {
        let message = "`${{ }}` is not allowed inside run: pass the value in a variable";
        reader.report.at(script, code::RUN_INTERPOLATION, message);
        let expressions = || template::expressions(script.text().unwrap_or_default()).flatten();
        let first = expressions().next().filter(|text| text.len() <= 100 && !text.contains(['"', '\n']));
        let example = format!(
            "write `env: {{ VALUE: \"${{{{ {} }}}}\" }}` on the step, and `\"$VALUE\"` in the script",
            first.unwrap_or("…")
        );
        let paths = expressions().take(HINTED_EXPRESSIONS_MAX).flat_map(reader.check).flatten();
        let foreign: BTreeSet<String> = paths.filter_map(|path| github::name_message(&path)).collect();
        let hints: Vec<String> = [example].into_iter().chain(foreign).collect();
        reader.report.hint(hints.join("; "));
    }
}

/// Merges the environments of the workflow and the step into `config.env`. The step's variables take
/// precedence. Returns whether the result contains expressions.
pub(super) fn merge_env(
    reader: &mut Reader<'_>,
    node: &Node,
    defaults: &Defaults,
    json: &mut Map<String, JsonValue>,
) -> bool {
    let own = reader.environment(node);
    super::env::advise_on_values(reader, node, &defaults.env);
    if let Some(env) = node.get("env") {
        reader.task_templates(env);
    }
    let mut env = Map::new();
    // An unused template is not stored, so its steps need no copy.
    let inherited = defaults.env.iter().filter(|_| !reader.expansion.is_trial).flat_map(|env| env.iter());
    env.extend(inherited.map(|(name, value)| (name.clone(), JsonValue::from(value.as_str()))));
    if let Some(JsonValue::Object(given)) = json.get("env") {
        env.extend(given.clone());
    }
    env.extend(own.into_iter().map(|(name, value)| (name, JsonValue::from(value))));
    let templated = env.values().any(|value| value.as_str().is_some_and(template::has_any));
    if !env.is_empty() {
        reader.growth.add("env", stored_bytes(&env));
        json.insert("env".to_owned(), JsonValue::Object(env));
    }
    templated
}

pub(super) fn object(node: &Node) -> Map<String, JsonValue> {
    if let JsonValue::Object(map) = node.to_json() { map } else { Map::new() }
}

/// Returns the fields of a map, except for `x-…` extension fields.
pub(super) fn fields_of(node: &Node) -> Map<String, JsonValue> {
    let mut fields = object(node);
    fields.retain(|field, _| !is_extension(field));
    fields
}

/// Builds a task for a built-in or named action.
pub(super) fn task_kind(action: &str, config: Map<String, JsonValue>, templated: bool) -> StepKind {
    let config = Json::from(JsonValue::Object(config).to_string());
    StepKind::Task { action: ActionName::from(action), config, templated }
}
