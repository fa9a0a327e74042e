//! Reads a single step: its id, the fields that all forms share, and the steps inside it. Dependencies are
//! resolved in [`super::graph`], and the body is read in [`super::form`].

use std::time::Duration;

use orc_domain::{BlockIx, Cache, Labels, Priority, Retry, StepKind, StepOptions, Text};

use super::{
    artifacts::{self, Makers},
    block::{self, BlockDraft},
    calls::{self, CallDraft},
    error::code,
    fields::{Form, check_fields, form_of, read_plain},
    foreach, form,
    graph::Mark,
    inherit::{Defaults, passed_names},
    limits::{LANDING_TIMEOUT, is_landing},
    names::Use,
    outputs::Output,
    read::Reader,
    setup::Setup,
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
    pub(super) calls: Vec<CallDraft<'n>>,
    /// The names that the step's expressions use.
    pub(super) uses: Vec<Use>,
    /// For a condition with a `goto`, the target step.
    pub(super) goto: Option<(&'n Node, &'n str)>,
    /// Stands for the block that contains this step, as the owner of the step's private workspace.
    pub(super) mark: Option<Mark>,
}

impl<'n> Draft<'n> {
    /// A step without a body or dependencies.
    fn new(node: &'n Node, id: String, name: Text, options: Options) -> Self {
        Draft {
            node,
            id,
            name,
            needs: Vec::new(),
            has_needs: false,
            only_if: None,
            body: Body::Group(Vec::new()),
            options,
            outputs: Vec::new(),
            each: None,
            compensate: None,
            calls: Vec::new(),
            uses: Vec::new(),
            goto: None,
            mark: None,
        }
    }

    /// Moves the body into an inner step, for a `foreach` or a block to execute. This step keeps the
    /// dependencies and outputs, and needs a new body.
    pub(super) fn take_body(&mut self) -> Draft<'n> {
        let outer = &mut self.options;
        let mut options = Options {
            continue_on_error: false,
            limit: outer.limit.take(),
            cache: outer.cache.take(),
            extra: std::mem::take(&mut outer.extra),
            setup: std::mem::take(&mut outer.setup),
            ..outer.clone()
        };
        outer.extra.manual = std::mem::take(&mut options.extra.manual);
        let mut inner = Draft::new(self.node, self.id.clone(), self.name.clone(), options);
        std::mem::swap(&mut inner.body, &mut self.body);
        inner.goto = self.goto.take();
        inner.calls = std::mem::take(&mut self.calls);
        inner
    }

    /// Whether the step is manual, or a group of only such steps.
    pub(super) fn is_optional(&self) -> bool {
        match &self.body {
            Body::Group(members) => !members.is_empty() && members.iter().all(Draft::is_optional),
            Body::Single(_) | Body::Block(_) => self.options.extra.manual,
        }
    }

    /// The artifacts that this step or the steps inside it make.
    pub(super) fn artifacts(&self) -> Makers {
        let names: Vec<String> = match (&self.each, &self.body) {
            (Some(each), _) => each.artifacts().into_keys().collect(),
            (None, Body::Group(members)) => return artifacts::makers(members),
            (None, Body::Block(body)) => artifacts::makers(&body.steps).into_keys().collect(),
            (None, Body::Single(_)) => {
                let declared = self.node.get("artifacts").and_then(Node::entries).unwrap_or_default();
                declared.iter().map(|entry| entry.key.clone()).collect()
            }
        };
        names.into_iter().map(|name| (name, vec![self.id.clone()])).collect()
    }
}

pub(super) enum Body<'n> {
    Single(StepKind),
    /// Steps that run in parallel.
    Group(Vec<Draft<'n>>),
    /// Steps that execute as a child run.
    Block(Box<BlockDraft<'n>>),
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
    pub(super) extra: StepOptions,
    pub(super) setup: Setup,
    /// Whether the step is a script that runs on the worker's machine only because the file names no other place.
    pub(super) is_unconfined: bool,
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
    defaults: &Defaults<'n>,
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
        if node.entries().is_some() {
            reader
                .report
                .hint("begin each step with `-`, and write its name in `id`: `- { id: test, run: make }`");
        }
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
    defaults: &Defaults<'n>,
) -> Option<Draft<'n>> {
    if node.entries().is_none() {
        reader.wrong_type(node, "a step", "a map");
        return None;
    }
    if !reader.report.is_stored && !reader.growth.allows_step(reader.expansion.steps) {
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
    let outer_matrix = reader.matrix.clone();
    let for_each = foreach::of_step(reader, node);
    let names = for_each.as_ref().map_or(&[][..], |for_each| &for_each.names);
    defaults.check_hiding(reader, node, names);
    let only_if = node.get("if").map(|node| foreach::read_if(reader, node, names)).unwrap_or_default();
    let mut draft = Draft::new(node, id, name, read_options(reader, node, form, defaults));
    (draft.needs, draft.has_needs, draft.only_if) = (needs, node.get("needs").is_some(), only_if.step);
    draft.outputs = read_outputs(reader, node);
    let output_uses = std::mem::take(&mut reader.output_uses);
    if for_each.is_none() {
        keep_reports(node, &mut draft.outputs);
    }
    draft.compensate = read_compensate(reader, node, &draft.id, defaults);
    draft.goto = form::goto(reader, node);
    draft.uses = std::mem::take(&mut reader.uses);
    let within = for_each.as_ref().map_or(reader.within, |_| Some("foreach"));
    reader.inside(within, names, |reader| read_work(reader, &mut draft, form, defaults));
    reader.matrix = outer_matrix;
    let inside = std::mem::replace(&mut reader.uses, around);
    match for_each {
        Some(for_each) => {
            let each =
                Draft { only_if: only_if.item, uses: inside, mark: draft.mark.take(), ..draft.take_body() };
            reader.growth.add_condition(&each);
            if form != Form::Parallel {
                draft.options.extra.join = foreach::read_join(reader, node, each.only_if.is_some());
            }
            draft.each = Some(Box::new(each));
            (draft.body, draft.options.limit) = (Body::Single(for_each.kind), for_each.limit);
        }
        None => draft.uses.extend(inside),
    }
    reader.growth.add_condition(&draft);
    keep_artifacts(reader, &mut draft, form);
    if !output_uses.is_empty() {
        let output = Output::of_work(&draft);
        output_uses.iter().for_each(|used| output.check(&mut reader.report, used, 1));
    }
    Some(draft)
}

/// Reads the part of a step that a `foreach` executes for each item.
fn read_work<'n>(reader: &mut Reader<'_>, draft: &mut Draft<'n>, form: Form, defaults: &Defaults<'n>) {
    let mark = *draft.mark.insert(reader.next_mark());
    reader.expansion.steps += 1;
    let round_uses_start = reader.round_uses.len();
    let own = reader.in_loop(draft.node.get("repeat").is_some(), |reader| {
        let mut own = defaults.of_step(reader, draft.node, &draft.id, mark);
        if form.holds_steps() {
            own.read_env(reader, draft.node);
            super::services::read_block(reader, draft.node, &mut own);
            own.captured.extend(passed_names(reader, draft.node));
        }
        draft.options.labels.clone_from(&own.labels);
        form::read_body(reader, draft, form, &own);
        if form == Form::Task {
            draft.calls = calls::read(reader, draft.node, defaults);
        }
        own
    });
    reader.growth.add_options(&draft.options);
    block::control(reader, draft, form, &own);
    if draft.node.get("repeat").is_some() {
        check_round(reader, draft, round_uses_start);
    }
    super::environment::wrap(reader, draft);
}

/// Checks the paths into the result of a round: `output` in `until`, and `repeat.previous` from this position on.
fn check_round(reader: &mut Reader<'_>, draft: &Draft<'_>, round_uses_start: usize) {
    let output = Output::of_work(draft);
    for used in std::mem::take(&mut reader.output_uses) {
        output.check(&mut reader.report, &used, 1);
    }
    // The group is chosen before the first round, so its expressions belong to an enclosing loop.
    let group = format!("{}/concurrency", draft.node.pointer);
    for used in
        reader.round_uses.extract_if(round_uses_start.., |used| !used.node.pointer.starts_with(&group))
    {
        output.check(&mut reader.report, &used, 2);
    }
}

fn keep_artifacts(reader: &mut Reader<'_>, draft: &mut Draft<'_>, form: Form) {
    let makers = draft.artifacts();
    if makers.is_empty() {
        return;
    }
    let expression = match form.holds_steps() || draft.each.is_some() {
        true => artifacts::map_of(&makers, |name, _| format!("findArtifacts(output, '{name}')")),
        false => "output.artifacts".to_owned(),
    };
    artifacts::keep(reader, draft.node, &mut draft.outputs, &expression);
}

/// Adds a script's test report and summary to declared outputs, which would otherwise hide them from the run's readers.
fn keep_reports(step: &Node, outputs: &mut Vec<(Text, Text)>) {
    let has_summary = outputs.iter().all(|(name, _)| &**name != "summary")
        && step.get("run").and_then(Node::text).is_some_and(|script| script.contains("ORC_SUMMARY"));
    // A large matrix cuts a summary only after an exit code. Elsewhere, that field is the user's data.
    for (name, is_written) in
        [("testReport", step.get("reports").is_some()), ("exitCode", has_summary), ("summary", has_summary)]
    {
        if is_written && !outputs.is_empty() && outputs.iter().all(|(declared, _)| &**declared != name) {
            outputs.push((Text::from(name), Text::from(format!("output.{name}"))));
        }
    }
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
    defaults: &Defaults<'n>,
) -> Option<Box<Draft<'n>>> {
    let undo = node.get("compensate")?;
    if let Some(within) = reader.within {
        let message =
            format!("only the workflow's own steps can have `compensate`, this one is inside `{within}`");
        reader.report.at(undo, code::CONFLICT, message);
        return None;
    }
    let unnamed = GeneratedId { id: format!("compensate_{id}"), allowed: true };
    let defaults = &defaults.of_cleanup();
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

/// Returns the reason if expressions cannot use a word as a name.
pub(super) fn name_problem(word: &str) -> Option<&'static str> {
    if RESERVED.contains(&word) {
        return Some("expressions reserve this word, so choose another");
    }
    (!is_identifier(word)).then_some("letters, digits and `_` only")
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
    let has_timeout = defaults.has_timeout || node.get("timeout").is_some();
    let mut default_timeout = defaults.timeout;
    if form == Form::Agent && !has_timeout && default_timeout < AGENT_TIMEOUT {
        reader.revisions.insert("agents have a longer default timeout");
        default_timeout = AGENT_TIMEOUT;
    }
    if reader.report.is_of_repository && !has_timeout && is_landing(node) {
        default_timeout = LANDING_TIMEOUT;
    }
    let timeout = reader.time_limit(node, "timeout");
    let retry = reader.retry(node, &defaults.retry);
    let allows_repeat = form.runs_on_worker()
        && reader.rules.has(orc_domain::RuleChange::EffectsAreNotRepeated)
        && defaults.allows_repeat_with(node, &retry);
    if allows_repeat {
        reader.revisions.insert("`retry` allows the repetition of effects");
    }
    Options {
        timeout: timeout.unwrap_or(default_timeout),
        queue_timeout: reader.time_limit(node, "queueTimeout"),
        heartbeat_timeout: reader.time_limit(node, "heartbeatTimeout"),
        total_timeout: reader.time_limit(node, "totalTimeout"),
        retry,
        continue_on_error: reader.boolean(node, "continueOnError").unwrap_or(false),
        labels: Labels::new(),
        priority: reader.priority(node),
        limit: timeout.filter(|_| !form.runs_on_worker()),
        compensate: None,
        cache: None,
        extra: StepOptions { allows_repeat, ..read_plain(reader, node) },
        setup: Setup::default(),
        is_unconfined: false,
    }
}
