//! Determines the form of a step (task, script, delay, …), checks its fields and reads the plain ones.

use std::time::Duration;

use orc_api::repo_actions::{LAND, MERGE};
use orc_domain::{Rules, StepOptions, Text};

use super::{
    error::code,
    read::{Reader, is_extension},
    suggest::did_you_mean,
    tree::Node,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Task,
    Run,
    Http,
    Agent,
    Condition,
    Parallel,
    Delay,
    Signal,
    Event,
    Approval,
    Workflow,
    State,
    Message,
    Emit,
    Block,
    Uses,
    Stop,
}

impl Form {
    /// Whether a worker executes steps of this form.
    pub(super) fn runs_on_worker(self) -> bool {
        matches!(self, Form::Task | Form::Run | Form::Http | Form::Agent)
    }

    /// Whether steps of this form contain other steps.
    pub(super) fn holds_steps(self) -> bool {
        matches!(self, Form::Parallel | Form::Block | Form::Uses)
    }

    /// The fields of this form that need version 3 of the rules.
    fn pipeline_fields(self) -> Vec<&'static str> {
        let own: &[&str] = match self {
            Form::Task => &["workspace"],
            Form::Run => &[
                "workspace",
                "artifacts",
                "files",
                "image",
                "sandbox",
                "tools",
                "services",
                "mergeStreams",
                "reports",
            ],
            Form::Agent => &["workspace", "artifacts", "files", "image", "sandbox", "tools"],
            Form::Parallel => &["join"],
            Form::Block => &["steps", "env", "labels", "services"],
            Form::Uses => &["uses", "with", "env", "labels"],
            Form::Stop => &["stop"],
            _ => &[],
        };
        let mut fields = [own, &["manual"]].concat();
        if !matches!(self, Form::Condition | Form::Stop) {
            fields.extend(["repeat", "concurrency"]);
        }
        if self.runs_on_worker() || matches!(self, Form::Block | Form::Uses | Form::Workflow) {
            fields.extend(["interruptible", "environment", "effects"]);
        }
        if self.runs_on_worker() || self.holds_steps() {
            fields.extend(["rateLimit", "fairness"]);
        }
        if self.holds_steps() {
            fields.extend([
                "workspace",
                "image",
                "sandbox",
                "tools",
                "mergeStreams",
                "timeout",
                "retry",
                "onFailure",
                "finally",
            ]);
        }
        fields
    }

    fn word(self) -> &'static str {
        TYPES.iter().find(|(_, form)| *form == self).map_or("task", |(word, _)| word)
    }

    /// The fields that are specific to this form of step.
    fn fields(self) -> &'static [&'static str] {
        match self {
            Form::Task => &["action", "config", "with", "env", "calls"],
            Form::Run => &["run", "shell", "workdir", "env", "config", "with"],
            Form::Http => &["http", "config", "with"],
            Form::Agent => &["agent", "env"],
            Form::Condition => &["condition", "onFalse"],
            Form::Parallel => &["parallel", "steps"],
            Form::Delay => &["delay", "wait", "config"],
            Form::Signal | Form::Event => &["wait", "config", "timeout"],
            Form::Approval => &["approval", "timeout"],
            Form::Workflow => &["workflow", "inputs", "detach", "secrets", "timeout"],
            Form::State => &["state"],
            Form::Message => &["message", "timeout"],
            Form::Emit => &["emit"],
            Form::Block | Form::Uses | Form::Stop => &[],
        }
    }

    /// Whether steps of this form produce output. Steps without output only direct the control flow, wait, or
    /// emit events.
    fn has_output(self) -> bool {
        match self {
            Form::Task
            | Form::Run
            | Form::Http
            | Form::Agent
            | Form::Signal
            | Form::Event
            | Form::Approval
            | Form::Workflow
            | Form::State
            | Form::Block
            | Form::Uses
            | Form::Message => true,
            Form::Condition | Form::Parallel | Form::Delay | Form::Emit | Form::Stop => false,
        }
    }
}

const COMMON: [&str; 8] = ["id", "name", "type", "description", "needs", "if", "foreach", "matrix"];
const WORKER_FIELDS: [&str; 9] = [
    "timeout",
    "queueTimeout",
    "heartbeatTimeout",
    "totalTimeout",
    "cancelGrace",
    "retry",
    "labels",
    "priority",
    "cache",
];
const CANCEL_GRACE_MAX: Duration = Duration::from_secs(3_600);
pub(super) const OUTPUT_FIELDS: [&str; 3] = ["continueOnError", "outputs", "compensate"];
/// The allowed values of `type`. If a form has several entries, the first entry is its canonical name and the
/// rest are aliases.
const TYPES: [(&str, Form); 18] = [
    ("task", Form::Task),
    ("run", Form::Run),
    ("http", Form::Http),
    ("agent", Form::Agent),
    ("condition", Form::Condition),
    ("parallel", Form::Parallel),
    ("delay", Form::Delay),
    ("wait", Form::Delay),
    ("signal", Form::Signal),
    ("event", Form::Event),
    ("approval", Form::Approval),
    ("workflow", Form::Workflow),
    ("state", Form::State),
    ("message", Form::Message),
    ("emit", Form::Emit),
    ("block", Form::Block),
    ("uses", Form::Uses),
    ("stop", Form::Stop),
];
/// If a step has no `type`, these fields determine its form. They are listed in order of precedence.
const KIND_KEYS: [(&str, Form); 16] = [
    ("run", Form::Run),
    ("http", Form::Http),
    ("agent", Form::Agent),
    ("condition", Form::Condition),
    ("parallel", Form::Parallel),
    ("delay", Form::Delay),
    ("wait", Form::Delay),
    ("approval", Form::Approval),
    ("workflow", Form::Workflow),
    ("state", Form::State),
    ("message", Form::Message),
    ("emit", Form::Emit),
    ("action", Form::Task),
    ("uses", Form::Uses),
    ("stop", Form::Stop),
    ("steps", Form::Block),
];

/// Determines the form of a step. Reports an error and returns `None` if the step's `type` is invalid.
pub(super) fn form_of(reader: &mut Reader<'_>, node: &Node) -> Option<Form> {
    let form = match node.get("type") {
        None => {
            KIND_KEYS.iter().find(|(key, _)| node.get(key).is_some()).map_or(Form::Task, |(_, form)| *form)
        }
        Some(type_node) => type_of(reader, type_node)?,
    };
    let waits_for = |what: &str| {
        ["wait", "config"].iter().any(|key| node.get(key).is_some_and(|of| of.get(what).is_some()))
    };
    match form {
        Form::Delay if waits_for("signal") => Some(Form::Signal),
        Form::Delay if waits_for("event") => Some(Form::Event),
        Form::Signal | Form::Event if !waits_for(form.word()) => {
            let word = form.word();
            let message = format!("a step of type `{word}` needs `wait: {{ {word}: … }}`");
            reader.report.at(node, code::MISSING_FIELD, message);
            None
        }
        form => Some(form),
    }
}

/// Whether a step has a field that defines its behaviour, such as `run`. Such a step may omit its name.
pub(super) fn has_step_content(node: &Node) -> bool {
    let has = |key: &str| node.get(key).is_some();
    KIND_KEYS.iter().any(|(key, _)| has(key)) || (has("type") && ["config", "with"].into_iter().any(has))
}

fn type_of(reader: &mut Reader<'_>, node: &Node) -> Option<Form> {
    let word = reader.text(node, "`type`")?;
    if let Some((_, form)) = TYPES.iter().find(|(name, _)| *name == word) {
        return Some(*form);
    }
    let suggestion = did_you_mean(word, TYPES.iter().map(|(name, _)| *name));
    reader.report.at(node, code::BAD_VALUE, format!("unknown step type `{word}`{suggestion}"));
    if word == "foreach" {
        reader.report.hint("any step can have a field `foreach: { items: … }`");
    } else if suggestion.is_empty() {
        let known: Vec<&str> = TYPES.iter().map(|(word, _)| *word).collect();
        reader.report.hint(format!("known types: {}", known.join(", ")));
    }
    None
}

/// Reads the fields that the definition stores as they are written. See the recipe in `CONTRIBUTING.md`.
pub(super) fn read_plain(reader: &mut Reader<'_>, node: &Node) -> StepOptions {
    let manual = reader.boolean(node, "manual").unwrap_or(false);
    let cancel_grace = reader.duration_within(node, "cancelGrace", Duration::ZERO..=CANCEL_GRACE_MAX);
    // A stopped merge needs time to learn its outcome. It may also close the issue of its own run.
    let merges = reader.report.is_of_repository
        && matches!(node.get("action").and_then(Node::text), Some(MERGE | LAND));
    let cancel_grace = cancel_grace.or(merges.then_some(Duration::from_secs(90)));
    let is_uninterruptible = !reader.boolean(node, "interruptible").unwrap_or(!merges);
    let has_effects = reader.boolean(node, "effects").unwrap_or(false);
    if let Some(effects) = node.get("effects").filter(|_| has_effects) {
        reader.require_rules(effects, "unlike `retry: { maxLost: 0 }`, `effects`", Rules::V6);
    }
    let passed_secrets: Option<Vec<Text>> = node
        .get("secrets")
        .map(|_| super::triggers::secrets(reader, node).into_iter().map(Text::from).collect());
    StepOptions {
        manual,
        has_effects,
        is_uninterruptible,
        cancel_grace,
        passed_secrets,
        ..StepOptions::default()
    }
}

/// Reports unknown fields and fields that belong to other forms.
pub(super) fn check_fields(reader: &mut Reader<'_>, node: &Node, form: Form) {
    let has = |fields: &[&str]| fields.iter().any(|field| node.get(field).is_some());
    let newer = form.pipeline_fields();
    reader.uses_pipeline_forms |= has(&newer);
    let has_output =
        form.has_output() || has(&["foreach", "matrix", "repeat", "concurrency"]) || form == Form::Parallel;
    let own = |key: &str| {
        is_extension(key)
            || COMMON.contains(&key)
            || form.fields().contains(&key)
            || (form.runs_on_worker() && WORKER_FIELDS.contains(&key))
            || newer.contains(&key)
            || (key == "join" && has(&["foreach", "matrix"]))
            || (has_output && OUTPUT_FIELDS.contains(&key))
    };
    for entry in node.entries().unwrap_or_default().iter().filter(|entry| !own(&entry.key)) {
        let all: Vec<&str> = COMMON
            .into_iter()
            .chain(WORKER_FIELDS)
            .chain(OUTPUT_FIELDS)
            .chain(TYPES.iter().flat_map(|(_, form)| form.fields().iter().copied()))
            .chain(TYPES.iter().flat_map(|(_, form)| form.pipeline_fields()))
            .collect();
        let key = entry.key.as_str();
        if all.contains(&key) {
            let message = format!("`{key}` does not apply to a step of type `{}`", form.word());
            reader.report.at_key(entry, code::CONFLICT, message);
            if let Some(hint) = misplaced_hint(form, key) {
                reader.report.hint(hint);
            }
        } else {
            // In a step without content, the unknown field is probably the one that should give it a form.
            let kinds = KIND_KEYS.iter().map(|(key, _)| *key).filter(|_| !has_step_content(node));
            let known: Vec<&str> = all.iter().copied().filter(|known| own(known)).chain(kinds).collect();
            reader.unknown_field(entry, &known);
        }
    }
}

fn misplaced_hint(form: Form, key: &str) -> Option<&'static str> {
    Some(match key {
        _ if form.holds_steps() && WORKER_FIELDS.contains(&key) => {
            "set it on the children, or under `defaults`"
        }
        "inputs" | "config" if form == Form::Uses => "pass inputs in `with`",
        "artifacts" | "files" | "image" | "sandbox" | "tools" => "set it on a `run` or `agent` step",
        "secrets" if form == Form::Uses => {
            "remove it: the steps of a template can name `${{ secrets.NAME }}` in `env`"
        }
        "secrets" => "use `${{ secrets.NAME }}` in `env`; only a `workflow` step has this list",
        "services" => "only `run` steps and blocks have services",
        "reports" => "set it on the `run` step that writes the report",
        "join" => "set it on a `parallel` step, or beside `foreach`",
        "onFailure" | "finally" => "put the step into a block, `steps: [ … ]`, and set it there",
        _ => return None,
    })
}
