//! Reads the forms of control flow: blocks, `repeat`, `concurrency`, `join`, `stop` and `manual`.
//!
//! Only a block can repeat, retry or limit its steps. Any other step with such a setting is wrapped in a block.

use orc_domain::{Block, Join, Json, Loop, StepKind, Stop, StopAs, Text};

use super::{
    Mode,
    error::code,
    fields::{Form, OUTPUT_FIELDS},
    graph::Mark,
    handlers,
    inherit::{Defaults, passed_names},
    read::Reader,
    step::{Body, Draft, read_steps},
    tree::{Node, Value},
    uses::TemplateScope,
};

const ROUNDS: u32 = 100;
const ROUNDS_MAX: u32 = 10_000;

/// A block whose steps are not linked yet.
pub(super) struct BlockDraft<'n> {
    pub(super) block: Block,
    pub(super) steps: Vec<Draft<'n>>,
    pub(super) mode: Mode,
    pub(super) on_failure: Vec<Draft<'n>>,
    /// In a template, these steps are the template's own.
    pub(super) finally: Vec<Draft<'n>>,
    /// Stands for the block's body in the `stop` steps inside it.
    pub(super) mark: Option<Mark>,
    pub(super) template: Option<TemplateScope>,
}

impl<'n> BlockDraft<'n> {
    pub(super) fn new(steps: Vec<Draft<'n>>, mark: Option<Mark>) -> Box<Self> {
        let (block, mode) = (Block::default(), Mode::of(&steps));
        Box::new(BlockDraft {
            block,
            steps,
            mode,
            on_failure: Vec::new(),
            finally: Vec::new(),
            mark,
            template: None,
        })
    }
}

/// Reads the body of a step that has `steps`.
pub(super) fn read<'n>(reader: &mut Reader<'_>, node: &'n Node, own: &Defaults<'n>) -> Body<'n> {
    let mark = super::services::mark_of(node, own).unwrap_or_else(|| reader.next_mark());
    let inner = Defaults { block: Some(mark), ..own.clone() };
    let steps = reader.required(node, "steps", "a block");
    let steps = steps.map(|steps| read_steps(reader, steps, "`steps`", &inner)).unwrap_or_default();
    super::order_warnings::check_inferred_graph(&mut reader.report, &steps);
    Body::Block(BlockDraft::new(steps, Some(mark)))
}

/// Applies `repeat` and `concurrency`, and the `retry`, `timeout` and handlers of several steps.
pub(super) fn control<'n>(reader: &mut Reader<'_>, draft: &mut Draft<'n>, form: Form, own: &Defaults<'n>) {
    let node = draft.node;
    if needs_wrapper(reader, draft, form) {
        wrap(draft);
    }
    let Body::Block(body) = &mut draft.body else { return };
    reader.uses_pipeline_forms = true;
    body.block.repeat = node.get("repeat").and_then(|repeat| read_loop(reader, repeat));
    let concurrency = handlers::concurrency(reader, node, |reader, value, field| {
        reader.templated_text(value, &format!("`{field}`")).map(Text::from)
    });
    if form.holds_steps() {
        body.block.retry = node.get("retry").map(|_| draft.options.retry.clone());
        reader.in_loop(node.get("repeat").is_some(), |reader| {
            let prefix = format!("{}_on_failure", draft.id);
            body.on_failure = handlers::read_handler(reader, node, "onFailure", &prefix, own);
            let prefix = format!("{}_finally", draft.id);
            body.finally.extend(handlers::read_handler(reader, node, "finally", &prefix, own));
        });
    }
    // Each round is a new child run. An outer block holds the group over all rounds and pauses.
    if concurrency.is_some() && (body.block.repeat.is_some() || body.block.retry.is_some()) {
        draft.body = Body::Block(wrapper(draft.take_body()));
    }
    if let Body::Block(body) = &mut draft.body {
        body.block.concurrency = concurrency;
    }
}

fn needs_wrapper(reader: &mut Reader<'_>, draft: &Draft<'_>, form: Form) -> bool {
    let has = |fields: &[&str]| fields.iter().any(|field| draft.node.get(field).is_some());
    match &draft.body {
        // The handler must see the caller's names, and `with` must be evaluated for each round.
        Body::Block(_) => {
            form == Form::Uses
                && (has(&["onFailure", "finally"]) || (has(&["repeat"]) && passes_round(reader, draft.node)))
        }
        Body::Single(_) => {
            has(&["repeat", "concurrency"]) || (form == Form::Uses && has(&["retry", "onFailure", "finally"]))
        }
        Body::Group(_) => {
            let is_one_step =
                !has(&["foreach", "matrix"]) && (has(&OUTPUT_FIELDS) || draft.options.extra.manual);
            let is_wrapped =
                is_one_step || has(&["repeat", "concurrency", "retry", "onFailure", "finally", "timeout"]);
            if is_wrapped && draft.options.extra.join.is_some_and(|join| !join.cancel) {
                let warning =
                    "this group runs as a block, so with `cancel: false` the next step waits for all members";
                reader.report.advise(draft.node, warning);
            }
            is_wrapped
        }
    }
}

/// Whether a step passes a value to its template that depends on the round.
fn passes_round(reader: &Reader<'_>, node: &Node) -> bool {
    passed_names(reader, node).iter().any(|name| name == "repeat")
}

/// Moves the body of a step into a block of its own.
fn wrap(draft: &mut Draft<'_>) {
    let mut inner = draft.take_body();
    if !matches!(inner.body, Body::Single(_)) {
        draft.options.limit = inner.options.limit.take();
    }
    draft.body = Body::Block(wrapper(inner));
}

pub(super) fn wrapper(inner: Draft<'_>) -> Box<BlockDraft<'_>> {
    let mut wrapper = BlockDraft::new(vec![inner], None);
    wrapper.block.is_wrapper = true;
    wrapper
}

fn read_loop(reader: &mut Reader<'_>, node: &Node) -> Option<Loop> {
    if !reader.fields(node, "`repeat`", &["until", "every", "max"], &[]) {
        reader.report.hint("write `repeat: { until: EXPRESSION }`, or `repeat: { max: 3 }` for three rounds");
        return None;
    }
    if node.get("until").is_none() && node.get("max").is_none() {
        reader.report.at(node, code::MISSING_FIELD, "`repeat` needs `until` or `max`");
    }
    let until = node.get("until").and_then(|until| {
        let read = |reader: &mut Reader<'_>| reader.expression(until, "`until`");
        reader.in_loop(true, |reader| reader.inside(reader.within, &[Text::from("output")], read))
    });
    let every = reader.duration(node, "every").unwrap_or_default();
    Some(Loop { until, every, rounds_max: reader.integer(node, "max", 1..=ROUNDS_MAX).unwrap_or(ROUNDS) })
}

/// Reads the `join` of a group. A member that is a group itself becomes a block, which can be cancelled as a
/// whole.
pub(super) fn join(reader: &mut Reader<'_>, group: &Node, members: &mut [Draft<'_>]) -> Option<Join> {
    let node = group.get("join").filter(|_| !members.is_empty())?;
    members.iter_mut().filter(|member| matches!(member.body, Body::Group(_))).for_each(wrap);
    members.iter().for_each(|member| refuse_manual(reader, member));
    read_join(reader, node, members.len())
}

pub(super) fn read_join(reader: &mut Reader<'_>, node: &Node, count_max: usize) -> Option<Join> {
    let given = reader.short_form(node, "`join`", &["count", "cancel"])?;
    let count = if given.text() == Some("first") { Some(1) } else { given.to_json().as_u64() };
    let Some(count) = count.filter(|count| (1..=count_max as u64).contains(count)) else {
        let message = format!("`join` must be `first`, or a number of members from 1 to {count_max}");
        reader.report.at(given, code::BAD_VALUE, message);
        reader.report.hint("without `join`, the group waits for all of its members");
        return None;
    };
    Some(Join { count: u32::try_from(count).ok()?, cancel: reader.boolean(node, "cancel").unwrap_or(true) })
}

/// Reports `manual` on a member of a `join`, or on a step of a child run.
pub(super) fn refuse_manual(reader: &mut Reader<'_>, draft: &Draft<'_>) {
    if let Some(node) = draft.node.get("manual").filter(|_| draft.options.extra.manual) {
        let message =
            "only a step in the workflow's own `steps`, or in a plain `parallel` there, can be `manual`";
        reader.report.at(node, code::CONFLICT, message);
        reader.report.hint(
            "move it out of the block, loop, `join` or group with settings such as `timeout`, or use an `approval`",
        );
    }
}

pub(super) fn stop(reader: &mut Reader<'_>, step: &Node, own: &Defaults<'_>) -> StepKind {
    let mut stop = Stop { block: 0, ends_as: StopAs::Completed, outputs: None, reason: None };
    let Some(node) = reader.required(step, "stop", "a stop step") else {
        return StepKind::Stop(Box::new(stop));
    };
    if !reader.fields(node, "`stop`", &["as", "scope", "outputs", "reason"], &[]) {
        reader.report.hint("write `stop: { as: completed }`");
    }
    let endings =
        [("completed", StopAs::Completed), ("failed", StopAs::Failed), ("cancelled", StopAs::Cancelled)];
    stop.ends_as = reader.choice(node, "as", endings).unwrap_or(stop.ends_as);
    match (reader.choice(node, "scope", [("block", false), ("run", true)]), own.block) {
        (None | Some(false), Some(block)) => stop.block = block,
        _ if own.is_cleanup => {
            reader.report.at(
                node,
                code::CONFLICT,
                "a cleanup step cannot stop the run or block that it cleans up",
            );
            reader.report.hint("to end the cleanup early, put its steps into a block: `steps: [ … ]`");
        }
        (Some(false), None) => {
            reader.report.at(
                node,
                code::CONFLICT,
                "`scope: block` needs a block or template around this step",
            );
            reader.report.hint("a block is a step with `steps: [ … ]`");
        }
        (None | Some(true), _) => {}
    }
    if let Some(outputs) = node.get("outputs") {
        if !matches!(outputs.value, Value::Map(_)) {
            reader.wrong_type(outputs, "`outputs`", "a map");
        }
        reader.templates(outputs);
        warn_of_bare_expressions(reader, outputs);
        stop.outputs = Some(Json::from(outputs.canonical()));
    }
    stop.reason = node.get("reason").and_then(|text| reader.templated_text(text, "`reason`")).map(Text::from);
    StepKind::Stop(Box::new(stop))
}

/// Every other `outputs` field takes expressions without `${{ }}`, so this mistake is easy to make.
fn warn_of_bare_expressions(reader: &mut Reader<'_>, outputs: &Node) {
    outputs.texts(&mut |node, text| {
        if ["steps.", "inputs.", "vars.", "repeat."].iter().any(|root| text.starts_with(root)) {
            reader
                .report
                .advise(node, &format!("this is plain text: for its value, write ${{{{ {text} }}}}"));
        }
    });
}
