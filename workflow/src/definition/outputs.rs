//! Describes the output of a step as far as the file shows it, and warns about paths that lead to no value. Such a
//! path fails the run only when it is reached, for example after an agent was paid.

use std::{cell::OnceCell, collections::BTreeSet};

use orc_domain::StepKind;
use orc_internal::actions::BuiltIn;

use super::{
    error::Report,
    names::{Use, inner_steps},
    shell_text::{ShellText, is_of_name},
    step::{Body, Draft},
    suggest::{did_you_mean, nearest},
    template,
    tree::{Node, Value},
};
use crate::{
    expression::vocabulary::{EVENT_FIELDS, names_of},
    text::shortened,
};

const OF_AGENT: [&str; 7] =
    ["costUsd", "totalCostUsd", "guessedModels", "deniedTools", "turns", "usage", "sessionId"];
const OF_CHANGE: [&str; 7] = ["base", "parents", "tree", "files", "patch", "check", "ignored"];
const OF_APPROVAL: [&str; 7] = ["approved", "by", "comment", "at", "timedOut", "subject", "digest"];
const OF_SCRIPT: [&str; 8] =
    ["exitCode", "stdout", "stderr", "truncated", "summary", "testReport", "artifacts", "cacheHit"];
/// With one of these keywords, a schema may describe more fields than its `properties`.
const OPEN_KEYWORDS: [&str; 8] =
    ["$ref", "$dynamicRef", "allOf", "anyOf", "oneOf", "if", "patternProperties", "dependentSchemas"];
/// A name is compared with this many of the outputs that a script writes.
const WRITTEN_MAX: usize = 100;
/// In characters.
const LIST_LENGTH_MAX: usize = 200;

pub(super) enum Output {
    /// Data from users or other programs.
    Free,
    OneOf(Vec<String>),
    /// The outputs of the items of a `foreach` or `matrix`.
    Items,
    /// A program that the script starts can write any field.
    Script(Box<Script>),
    Fields(Vec<(String, Output)>),
    /// A field that the step would have with other settings. The text names them.
    Absent(&'static str),
    /// A field that only a failed step has.
    OfFailure(&'static str),
}

impl Output {
    /// The value of `steps.ID.outputs`.
    pub(super) fn of(step: &Draft<'_>) -> Output {
        if step.outputs.is_empty() {
            Output::of_work(step)
        } else {
            Output::free_fields(step.outputs.iter().map(|(name, _)| &**name))
        }
    }

    /// The output before the step's `outputs` replace it.
    pub(super) fn of_work(step: &Draft<'_>) -> Output {
        let may_stop =
            || inner_steps(step).iter().any(|inner| matches!(inner.body, Body::Single(StepKind::Stop(_))));
        match &step.body {
            _ if step.options.extra.join.is_some() => Output::Free,
            Body::Single(kind) => Output::of_kind(kind, step.node),
            // A `stop` may replace the output of a block.
            Body::Block(_) if may_stop() => Output::Free,
            Body::Block(body) => match (&body.block.template, body.steps.as_slice()) {
                (Some(template), _) if !template.outputs.is_empty() => {
                    Output::free_fields(template.outputs.iter().map(|(name, _)| &**name))
                }
                (_, [inner]) if body.block.is_wrapper => Output::of(inner),
                // An error has left this block without steps.
                (_, []) => Output::Free,
                (_, steps) => Output::Fields(by_id(steps)),
            },
            Body::Group(members) => Output::Fields(by_id(members)),
        }
    }

    fn of_kind(kind: &StepKind, step: &Node) -> Output {
        match kind {
            StepKind::Task { action, .. } => {
                match (step.get("agent"), step.get("run").and_then(Node::text)) {
                    (Some(agent), _) => Output::of_agent(agent, step),
                    (None, Some(script)) => Output::Script(Box::new(Script::new(script))),
                    (None, None) => BuiltIn::named(action)
                        .map_or(Output::Free, |action| Output::free_fields(action.outputs.iter().copied())),
                }
            }
            StepKind::Approval { .. } => {
                let form = step.get("approval").and_then(|approval| approval.get("form"));
                Output::free_fields(OF_APPROVAL).with("data", form.map_or(Output::Free, Output::of_schema))
            }
            StepKind::Event { .. } => Output::free_fields(names_of(&EVENT_FIELDS)),
            StepKind::State { .. } => Output::free_fields(["versions", "values", "snapshot"]),
            StepKind::Condition { .. } => Output::free_fields(["result"]),
            StepKind::ForEach { .. } => Output::Items,
            StepKind::Delay { .. } | StepKind::Until { .. } | StepKind::Emit { .. } => {
                Output::Fields(Vec::new())
            }
            StepKind::Signal { .. }
            | StepKind::Workflow { .. }
            | StepKind::Message { .. }
            | StepKind::Block(_)
            | StepKind::Parallel { .. }
            | StepKind::Stop(_) => Output::Free,
        }
    }

    fn of_agent(agent: &Node, step: &Node) -> Output {
        let answer = match agent.get("outputSchema") {
            None => Output::free_fields(["text", "truncated"]),
            Some(schema) => {
                let data = match schema.get("type").and_then(Node::text) {
                    _ if schema.text() == Some("plan") => Output::free_fields(["tasks"]),
                    None | Some("object") => Output::of_schema(schema),
                    Some(_) => Output::Fields(vec![("value".to_owned(), Output::of_schema(schema))]),
                };
                let advice = "with `outputSchema`, only a failed agent has `text`: add a field to the schema, or \
                              write `.?text.orValue('')`";
                data.with("text", Output::OfFailure(advice))
            }
        };
        let only_with = |setting: Option<&Node>, output: Output, advice: &'static str| {
            if setting.is_some_and(|node| node.value != Value::Bool(false)) {
                output
            } else {
                Output::Absent(advice)
            }
        };
        let (change, check) =
            (Output::free_fields(OF_CHANGE), Output::free_fields(["command", "passed", "runs"]));
        answer
            .with("agent", Output::free_fields(OF_AGENT))
            .with("change", only_with(agent.get("change"), change, "add `change: true` to the agent"))
            .with("check", only_with(agent.get("check"), check, "add `check: SCRIPT` to the agent"))
            .with("artifacts", only_with(step.get("artifacts"), Output::Free, "add `artifacts` to the step"))
            .with(
                "cacheHit",
                only_with(step.get("cache"), Output::Free, "add `cache` with `paths` to the step"),
            )
    }

    fn of_schema(schema: &Node) -> Output {
        let items = |key: &str| match schema.get(key).map(|node| &node.value) {
            Some(Value::List(items)) => items.as_slice(),
            _ => &[],
        };
        let fixed = |item: &Node| item.text().filter(|text| !template::has_any(text)).map(str::to_owned);
        if let Some(values) = items("enum").iter().map(fixed).collect::<Option<Vec<_>>>()
            && !values.is_empty()
        {
            return Output::OneOf(values);
        }
        let is_open = OPEN_KEYWORDS.iter().any(|keyword| schema.get(keyword).is_some())
            || schema.get("additionalProperties").is_some_and(|more| more.value != Value::Bool(false));
        let Some(properties) = schema.get("properties").and_then(Node::entries).filter(|_| !is_open) else {
            return Output::Free;
        };
        let listed = properties.iter().map(|entry| (entry.key.clone(), Output::of_schema(&entry.value)));
        let required = items("required").iter().filter_map(fixed);
        let unlisted = required.filter(|name| properties.iter().all(|entry| entry.key != *name));
        Output::Fields(listed.chain(unlisted.map(|name| (name, Output::Free))).collect())
    }

    fn free_fields<'n>(names: impl IntoIterator<Item = &'n str>) -> Output {
        Output::Fields(names.into_iter().map(|name| (name.to_owned(), Output::Free)).collect())
    }

    /// Adds a field, unless the output has it already.
    fn with(mut self, name: &str, field: Output) -> Output {
        if let Output::Fields(fields) = &mut self
            && fields.iter().all(|(known, _)| known != name)
        {
            fields.push((name.to_owned(), field));
        }
        self
    }

    /// Checks a path whose first `start` segments stand for this output.
    pub(super) fn check(&self, report: &mut Report, used: &Use, start: usize) {
        let (Use { path, node, compared, .. }, mut output) = (used, self);
        for (index, name) in path.iter().enumerate().skip(start) {
            let lacks = |advice: &str| format!("`{}` has no `{name}`{advice}", path[..index].join("."));
            let advice = match output {
                Output::Free | Output::Absent(_) | Output::OfFailure(_) => return,
                Output::Script(script) => {
                    return script
                        .advice(name)
                        .into_iter()
                        .for_each(|text| report.advise(node, &lacks(&text)));
                }
                Output::OneOf(_) => ": it is a single value".to_owned(),
                Output::Items => format!(
                    ": it is a list with one output for each item, so write `[0].{name}` or `.map(x, x.{name})`"
                ),
                Output::Fields(fields) => match fields.iter().find(|(known, _)| known == name) {
                    // Only the run knows whether the step has failed.
                    Some((_, Output::OfFailure(advice))) => {
                        return report.advise(node, &lacks(&format!(": {advice}")));
                    }
                    Some((_, Output::Absent(advice))) => format!(": {advice}"),
                    Some((_, field)) => {
                        output = field;
                        continue;
                    }
                    None => advice_on_fields(fields, name),
                },
            };
            return report.warn_since_0_4(node, &lacks(&advice));
        }
        let Output::OneOf(values) = output else { return };
        for text in compared.iter().filter(|text| !values.contains(text)) {
            let [text, values] = [text, &values.join(", ")].map(|text| shortened(text, LIST_LENGTH_MAX));
            report.warn_since_0_4(
                node,
                &format!("`{}` is never `{text}`: its values are {values}", path.join(".")),
            );
        }
    }
}

/// The members of a group are also listed beside the group.
fn by_id(steps: &[Draft<'_>]) -> Vec<(String, Output)> {
    let mut fields = Vec::new();
    for step in steps {
        if let Body::Group(members) = &step.body {
            fields.push((step.id.clone(), Output::Free));
            fields.extend(by_id(members));
        } else {
            fields.push((step.id.clone(), Output::of(step)));
        }
    }
    fields
}

fn advice_on_fields(fields: &[(String, Output)], name: &str) -> String {
    let present =
        fields.iter().filter(|(_, field)| !matches!(field, Output::Absent(_) | Output::OfFailure(_)));
    let known: Vec<&str> = present.map(|(known, _)| known.as_str()).collect();
    match did_you_mean(name, known.iter().copied()) {
        _ if known.is_empty() => ": this kind of step has no output".to_owned(),
        suggestion if suggestion.is_empty() => {
            format!(": it has {}", shortened(&known.join(", "), LIST_LENGTH_MAX))
        }
        suggestion => suggestion,
    }
}

pub(super) struct Script {
    text: String,
    /// Only a path into the output needs this, and many steps may have one.
    clues: OnceCell<Clues>,
}

/// What the text of a script shows about its outputs.
struct Clues {
    /// All words, if the script names `$ORC_OUTPUT`.
    words: BTreeSet<String>,
    /// The names in `echo NAME=… >> $ORC_OUTPUT`.
    written: Vec<String>,
    /// The names in `NAME=…` and `echo NAME=…` of a script without `$ORC_OUTPUT`, in lower case.
    assigned: BTreeSet<String>,
    starts_program: bool,
}

impl Script {
    fn new(text: &str) -> Script {
        Script { text: text.to_owned(), clues: OnceCell::new() }
    }

    /// Returns advice if nothing seems to write the output `name`.
    fn advice(&self, name: &str) -> Option<String> {
        if OF_SCRIPT.contains(&name) {
            return None;
        }
        let Clues { words, written, assigned, starts_program } =
            self.clues.get_or_init(|| Clues::of(&self.text));
        if words.contains(name) {
            return None;
        }
        if let Some(near) = nearest(name, written.iter().map(String::as_str).chain(OF_SCRIPT)) {
            return Some(format!(", did you mean `{near}`?"));
        }
        (!starts_program || assigned.contains(&name.to_lowercase()))
            .then(|| format!(": let the script run `echo \"{name}=…\" >> \"$ORC_OUTPUT\"`"))
    }
}

impl Clues {
    fn of(script: &str) -> Clues {
        let (text, names_file) = (ShellText::of(script), script.contains("ORC_OUTPUT"));
        let words = script.split(|letter| !is_of_name(letter) && letter != '-').filter(|_| names_file);
        let assigned = text.commands.iter().filter(|_| !names_file).filter_map(|command| {
            let line = command.written.trim_start().trim_start_matches("export ").trim_start_matches("echo ");
            Some(line.trim_start_matches(['"', '\'']).split_once('=')?.0.to_lowercase())
        });
        let is_built_in = |words: Vec<&str>| matches!(words.first(), Some(&("echo" | "printf" | "export")));
        Clues {
            words: words.map(str::to_owned).collect(),
            written: text
                .written_to("ORC_OUTPUT")
                .into_iter()
                .take(WRITTEN_MAX)
                .map(|(name, _)| name.to_owned())
                .collect(),
            assigned: assigned.collect(),
            starts_program: !text.is_whole
                || script.contains("$(")
                || !text.commands.iter().all(|command| is_built_in(command.words())),
        }
    }
}
