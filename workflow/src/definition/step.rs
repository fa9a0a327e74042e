//! Reads a single step: its id, the fields that all forms share, and the steps inside it. Dependencies are
//! resolved in [`super::graph`], and the body is read in [`super::form`].

use std::time::Duration;

use orc_domain::{BlockIx, Cache, Labels, Priority, Retry, StepKind, Text};

use super::{
    error::code,
    fields::{Form, check_fields, form_of},
    foreach::{self, ForEachDraft},
    form,
    names::Use,
    read::Reader,
    tree::{Node, Value},
};

/// A step as written, before it is linked into the graph.
pub(super) struct Draft<'n> {
    pub(super) node: &'n Node,
    pub(super) id: String,
    pub(super) name: Text,
    pub(super) needs: Vec<(&'n Node, &'n str)>,
    pub(super) has_needs: bool,
    pub(super) only_if: Option<Text>,
    pub(super) body: Body<'n>,
    pub(super) options: Options,
    pub(super) outputs: Vec<(Text, Text)>,
    /// The step that a `foreach` runs for each item.
    pub(super) each: Option<Box<Draft<'n>>>,
    /// The step that undoes this one.
    pub(super) compensate: Option<Box<Draft<'n>>>,
    /// The names that the step's expressions use.
    pub(super) uses: Vec<Use>,
    /// For a condition with a `goto`, the target step.
    pub(super) goto: Option<(&'n Node, &'n str)>,
}

impl<'n> Draft<'n> {
    /// Wraps this step in a `foreach`. The body moves into an inner step that runs for each item. The outer
    /// step keeps the dependencies and outputs.
    fn for_each(self, for_each: ForEachDraft, uses: Vec<Use>, only_if: Option<Text>) -> Draft<'n> {
        let each = Draft {
            node: self.node,
            id: self.id.clone(),
            name: self.name.clone(),
            needs: Vec::new(),
            has_needs: false,
            only_if,
            body: self.body,
            options: Options { continue_on_error: false, ..self.options.clone() },
            outputs: Vec::new(),
            each: None,
            compensate: None,
            uses,
            goto: self.goto,
        };
        let options = Options { limit: for_each.limit, cache: None, ..self.options };
        Draft { body: Body::Single(for_each.kind), options, each: Some(Box::new(each)), goto: None, ..self }
    }
}

pub(super) enum Body<'n> {
    Single(StepKind),
    /// Steps that run in parallel.
    Group(Vec<Draft<'n>>),
}

/// The settings that control how a step is executed.
#[derive(Clone)]
pub(super) struct Options {
    pub(super) timeout: Duration,
    pub(super) queue_timeout: Option<Duration>,
    pub(super) heartbeat_timeout: Option<Duration>,
    pub(super) total_timeout: Option<Duration>,
    pub(super) retry: Retry,
    pub(super) continue_on_error: bool,
    pub(super) labels: Labels,
    pub(super) priority: Option<Priority>,
    /// Time limit of a step that is not a task.
    pub(super) limit: Option<Duration>,
    /// The block that undoes the step.
    pub(super) compensate: Option<BlockIx>,
    /// The settings for reusing the step's output from an earlier run.
    pub(super) cache: Option<Cache>,
}

/// The workflow's defaults for all steps.
pub(super) struct Defaults {
    pub(super) timeout: Duration,
    /// Whether `timeout` comes from the file. Otherwise it is the cluster's default.
    pub(super) has_timeout: bool,
    pub(super) retry: Retry,
    pub(super) labels: Labels,
    pub(super) env: Vec<(String, String)>,
}

/// The generated id for a step that has neither `id` nor `name`.
pub(super) struct GeneratedId {
    pub(super) id: String,
    /// Whether the step may omit both `id` and `name`.
    pub(super) allowed: bool,
}

/// Agents work longer than most steps, so their default timeout is at least this long.
const AGENT_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// The keywords of the expression language. They cannot be used as names in expressions.
const RESERVED: [&str; 21] = [
    "as",
    "break",
    "const",
    "continue",
    "else",
    "false",
    "for",
    "function",
    "if",
    "import",
    "in",
    "let",
    "loop",
    "namespace",
    "null",
    "package",
    "return",
    "true",
    "var",
    "void",
    "while",
];

pub(super) fn read_steps<'n>(
    reader: &mut Reader<'_>,
    node: &'n Node,
    what: &str,
    defaults: &Defaults,
) -> Vec<Draft<'n>> {
    let unnamed = |number: usize| GeneratedId { id: format!("step_{number}"), allowed: false };
    read_list(reader, node, what, &mut |reader, step, number| {
        read_step(reader, step, &unnamed(number), defaults)
    })
}

/// Reads a list of steps. `read` receives each item and its position, starting at 1.
pub(super) fn read_list<'n>(
    reader: &mut Reader<'_>,
    node: &'n Node,
    what: &str,
    read: &mut dyn FnMut(&mut Reader<'_>, &'n Node, usize) -> Option<Draft<'n>>,
) -> Vec<Draft<'n>> {
    let Value::List(items) = &node.value else {
        reader.wrong_type(node, what, "a list of steps");
        return Vec::new();
    };
    if items.is_empty() {
        reader.report.at(node, code::BAD_VALUE, format!("{what} is empty"));
    }
    (1..).zip(items).filter_map(|(number, item)| read(reader, item, number)).collect()
}

/// Reads a step and the steps inside it.
pub(super) fn read_step<'n>(
    reader: &mut Reader<'_>,
    node: &'n Node,
    unnamed: &GeneratedId,
    defaults: &Defaults,
) -> Option<Draft<'n>> {
    if node.entries().is_none() {
        reader.wrong_type(node, "a step", "a map");
        return None;
    }
    let around = std::mem::take(&mut reader.uses);
    let form = form_of(reader, node);
    if let Some(form) = form {
        check_fields(reader, node, form);
    }
    let form = form.unwrap_or(Form::Task);
    let (id, name) = read_id(reader, node, unnamed);
    reader.optional_text(node, "description");
    let needs = reader.text_list(node, "needs");
    let for_each = node.get("foreach").map(|for_each| foreach::read(reader, for_each));
    let names = for_each.as_ref().map_or(&[][..], |for_each| &for_each.names);
    let only_if = node.get("if").map(|node| foreach::read_if(reader, node, names)).unwrap_or_default();
    let mut options = read_options(reader, node, form, defaults);
    let has_timeout = defaults.has_timeout || node.get("timeout").is_some();
    if form == Form::Agent && !has_timeout && options.timeout < AGENT_TIMEOUT {
        reader.revisions.insert("agents have a longer default timeout");
        options.timeout = AGENT_TIMEOUT;
    }
    let outputs = read_outputs(reader, node);
    let compensate = read_compensate(reader, node, &id, defaults);
    let uses = std::mem::take(&mut reader.uses);
    let within = for_each.as_ref().map_or(reader.within, |_| Some("foreach"));
    let body =
        reader.inside(within, names, |reader| form::read_body(reader, node, form, defaults, &mut options));
    let inside = std::mem::replace(&mut reader.uses, around);
    let mut draft = Draft {
        node,
        id,
        name,
        needs,
        has_needs: node.get("needs").is_some(),
        only_if: only_if.step,
        body,
        options,
        outputs,
        each: None,
        compensate,
        uses,
        goto: form::goto(reader, node),
    };
    Some(match for_each {
        Some(for_each) => draft.for_each(for_each, inside, only_if.item),
        None => {
            draft.uses.extend(inside);
            draft
        }
    })
}

fn read_outputs(reader: &mut Reader<'_>, node: &Node) -> Vec<(Text, Text)> {
    let Some(outputs) = node.get("outputs") else { return Vec::new() };
    reader.inside(reader.within, &[Text::from("output")], |reader| reader.expressions(outputs, "`outputs`"))
}

/// Reads a step's `compensate` field, which defines how to undo the step. The compensating step may omit its
/// name.
fn read_compensate<'n>(
    reader: &mut Reader<'_>,
    node: &'n Node,
    id: &str,
    defaults: &Defaults,
) -> Option<Box<Draft<'n>>> {
    let undo = node.get("compensate")?;
    if let Some(within) = reader.within {
        let message =
            format!("only the workflow's own steps can have `compensate`, this one is inside `{within}`");
        reader.report.at(undo, code::CONFLICT, message);
        return None;
    }
    let unnamed = GeneratedId { id: format!("compensate_{id}"), allowed: true };
    reader.inside(Some("compensate"), &[], |reader| read_step(reader, undo, &unnamed, defaults)).map(Box::new)
}

fn read_id(reader: &mut Reader<'_>, node: &Node, unnamed: &GeneratedId) -> (String, Text) {
    let name = node.get("name").and_then(|node| reader.name(node, "`name`"));
    let Some(id_node) = node.get("id") else {
        if node.get("name").is_none() && !unnamed.allowed {
            reader.report.at(node, code::MISSING_FIELD, "a step needs a `name` or an `id`");
        }
        let id = name.as_deref().and_then(slug).unwrap_or_else(|| unnamed.id.clone());
        return (id, name.unwrap_or_else(|| Text::from(unnamed.id.as_str())));
    };
    let Some(id) = reader.text(id_node, "`id`") else {
        return (unnamed.id.clone(), Text::from(unnamed.id.as_str()));
    };
    if !is_identifier(id) {
        reader.report.at(
            id_node,
            code::BAD_VALUE,
            format!("`{id}` cannot be a step's id: letters, digits and `_` only"),
        );
        let suggestion = slug(id).map(|slug| format!("for example `{slug}`"));
        if let Some(suggestion) = suggestion {
            reader.report.hint(suggestion);
        }
    } else if RESERVED.contains(&id) {
        reader.report.at(
            id_node,
            code::BAD_VALUE,
            format!("`{id}` cannot be a step's id: expressions reserve this word"),
        );
    }
    (id.to_owned(), name.unwrap_or_else(|| Text::from(id)))
}

/// Whether expressions can use a word as a name.
pub(super) fn is_name(word: &str) -> bool {
    is_identifier(word) && !RESERVED.contains(&word)
}

fn is_identifier(id: &str) -> bool {
    id.len() <= 63
        && id.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Derives an identifier from a name, so that `Model Training` becomes `model_training`.
pub(super) fn slug(name: &str) -> Option<String> {
    let mut slug = String::new();
    for c in name.chars() {
        if c.is_ascii_alphanumeric() {
            slug.push(c.to_ascii_lowercase());
        } else if !slug.is_empty() && !slug.ends_with('_') {
            slug.push('_');
        }
    }
    slug.truncate(56);
    let slug = slug.trim_end_matches('_');
    let needs_prefix = slug.starts_with(|c: char| c.is_ascii_digit()) || RESERVED.contains(&slug);
    match (slug.is_empty(), needs_prefix) {
        (true, _) => None,
        (false, true) => Some(format!("step_{slug}")),
        (false, false) => Some(slug.to_owned()),
    }
}

fn read_options(reader: &mut Reader<'_>, node: &Node, form: Form, defaults: &Defaults) -> Options {
    let mut labels = defaults.labels.clone();
    labels.extend(reader.labels(node, "labels"));
    let timeout = reader.time_limit(node, "timeout");
    Options {
        timeout: timeout.unwrap_or(defaults.timeout),
        queue_timeout: reader.time_limit(node, "queueTimeout"),
        heartbeat_timeout: reader.time_limit(node, "heartbeatTimeout"),
        total_timeout: reader.time_limit(node, "totalTimeout"),
        retry: reader.retry(node, &defaults.retry),
        continue_on_error: reader.boolean(node, "continueOnError").unwrap_or(false),
        labels,
        priority: reader.priority(node),
        limit: timeout.filter(|_| !form.runs_on_worker()),
        compensate: None,
        cache: None,
    }
}
