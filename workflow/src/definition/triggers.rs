//! Reads a workflow's `triggers`, which start it automatically, and its declared `secrets`.

use std::time::Duration;

use crate::{
    calendar::{Calendar, CalendarError, standard},
    pattern::{BadPattern, Pattern},
};
use orc_domain::{Conclusion, Json, Overlap, ScheduleSpec, Text, WorkflowName};
use serde_json::{Map, Value as JsonValue};

use super::{
    error::code,
    field_hints::CRON,
    handlers::template_before_run,
    inputs::InputSchema,
    read::Reader,
    repository::{self, ChangeTrigger},
    suggest::did_you_mean,
    tree::{Node, Value},
};

/// The maximum number of triggers of one kind.
const TRIGGERS_MAX: usize = 20;
/// The longest time for which `debounce` holds a run back.
const DEBOUNCE_MAX: Duration = Duration::from_secs(24 * 3600);
/// The default limit on how late a scheduled run may start.
pub const CATCH_UP: Duration = Duration::from_secs(600);

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Triggers {
    pub cron: Vec<CronTrigger>,
    /// Triggers that fire on signed HTTP requests.
    pub webhooks: Vec<WebhookTrigger>,
    pub events: Vec<EventTrigger>,
    /// Triggers that fire when a run of another workflow ends.
    pub ends: Vec<EndTrigger>,
    pub push: Option<ChangeTrigger>,
    pub pull_request: Option<ChangeTrigger>,
    /// The label that starts the file for an issue.
    pub issue_label: Option<String>,
    /// Whether the label also counts on a confidential issue.
    pub takes_confidential_issues: bool,
    /// How many issues the file works on at once.
    pub issue_limit: Option<u32>,
    /// The workflow file whose failure on the default branch starts this one.
    pub failed_file: Option<String>,
    pub review: Option<ChangeTrigger>,
    /// The words that start the file from a comment on a pull request.
    pub command: Option<String>,
}

impl Triggers {
    /// Whether events in the cluster can start the workflow.
    pub fn follow_events(&self) -> bool {
        !self.events.is_empty() || !self.ends.is_empty()
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct CronTrigger {
    /// The id defaults to `cron-1`, `cron-2` and so on.
    pub id: String,
    /// A cron expression with five fields.
    pub cron: Text,
    /// The timezone in which `cron` is evaluated.
    pub timezone: Text,
    /// What to do if the schedule is due while its previous run is still active.
    pub overlap: Overlap,
    /// How long after its scheduled time a run may still start.
    pub catch_up: Duration,
    /// The maximum delay that is added to each start time. The delays spread the load over time.
    pub jitter: Duration,
    /// The inputs from the workflow file, as a JSON object.
    pub given: Json,
    /// The inputs in `given`, with the workflow's defaults filled in.
    pub inputs: Json,
}

#[derive(Debug, Clone, PartialEq)]
pub struct WebhookTrigger {
    /// The last segment of the webhook's URL path.
    pub id: String,
    /// The name of the secret that callers use to sign their requests.
    pub secret: String,
    /// An expression that decides whether a request starts a run.
    pub filter: Option<Text>,
    pub debounce: Option<Debounce>,
    pub forward: Option<Forward>,
}

/// Makes a hook act on the live runs of a concurrency group, instead of starting a run.
#[derive(Debug, Clone, PartialEq)]
pub struct Forward {
    /// Without a signal, the runs are cancelled.
    pub signal: Option<Text>,
    /// A template for the name of the group. The default is that of the workflow.
    pub group: Option<Text>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct EventTrigger {
    /// The id defaults to `event-1`, `event-2` and so on.
    pub id: String,
    /// The event type or pattern, as written.
    pub kind: Text,
    /// The parsed form of `kind`.
    pub pattern: Pattern,
    /// An expression that decides whether an event starts a run.
    pub filter: Option<Text>,
    pub debounce: Option<Debounce>,
}

/// Merges events that follow each other closely into one run.
#[derive(Debug, Clone, PartialEq)]
pub struct Debounce {
    /// The run starts after this time without a further event.
    pub quiet: Duration,
    /// The run starts at the latest this long after the first event.
    pub wait_max: Duration,
    /// A template (`${{ }}`). Only events with equal keys are merged.
    pub key: Option<Text>,
}

/// A trigger that fires when a run of another workflow ends.
#[derive(Debug, Clone, PartialEq)]
pub struct EndTrigger {
    /// The id defaults to `workflow-1`, `workflow-2` and so on.
    pub id: String,
    pub workflow: WorkflowName,
    /// The trigger fires if a run of the watched workflow ends with one of these conclusions.
    pub on: Vec<Conclusion>,
}

/// The paths that are null for each trigger of the file, each with the trigger that would provide it.
pub(super) fn null_paths(root: &Node, triggers: &Triggers) -> Vec<([&'static str; 2], &'static str)> {
    let is_of_repository = root.get("checkout").is_some();
    // Another workflow may call this one, and pass its own trigger on.
    if !is_of_repository && root.get("triggers").is_none() {
        return Vec::new();
    }
    let has_hook = !triggers.webhooks.is_empty();
    let takes_tags = triggers.push.as_ref().is_none_or(ChangeTrigger::takes_tags);
    let paths = [
        (["trigger", "issue"], triggers.issue_label.is_some(), "the trigger `issue`"),
        (["trigger", "failure"], triggers.failed_file.is_some(), "the trigger `failure`"),
        (["trigger", "comment"], triggers.command.is_some(), "the trigger `comment`"),
        (["trigger", "body"], has_hook, "the trigger `webhook`"),
        (["trigger", "headers"], has_hook, "the trigger `webhook`"),
        (["trigger", "outputs"], !triggers.ends.is_empty(), "the trigger `workflow`"),
        (["git", "tag"], takes_tags, "`tags` beside the `branches` of `push`"),
    ];
    paths.into_iter().filter(|(_, is_given, _)| !is_given).map(|(path, _, trigger)| (path, trigger)).collect()
}

/// Reads a workflow's triggers. `own` is the id of that workflow.
pub(super) fn read(reader: &mut Reader<'_>, root: &Node, inputs: &InputSchema, own: &str) -> Triggers {
    let mut triggers = Triggers::default();
    if reader.report.is_of_repository {
        repository::read_triggers(reader, root, &mut triggers);
    }
    if (triggers.push.is_some() || triggers.pull_request.is_some())
        && inputs.resolve(&JsonValue::Null).is_err()
    {
        let message =
            "a push gives no inputs, and this workflow has some that are required: give them defaults";
        reader.report.at(root.get("inputs").unwrap_or(root), code::CONFLICT, message);
        reader.report.hint("to start the file only by hand, write `triggers: {}`");
    }
    let Some(node) = root.get("triggers") else { return triggers };
    if !reader.fields(
        node,
        "`triggers`",
        &[
            "cron",
            "webhook",
            "event",
            "workflow",
            "push",
            "pullRequest",
            "issue",
            "failure",
            "review",
            "comment",
        ],
        &[],
    ) {
        reader.report.hint("write `triggers: { push: {}, pullRequest: {} }`, or `triggers: {}` for none");
        return triggers;
    }
    for (place, item) in items(reader, node, "cron").iter().enumerate() {
        triggers.cron.extend(cron(reader, item, place, inputs));
    }
    for item in items(reader, node, "webhook") {
        triggers.webhooks.extend(webhook(reader, item, root, inputs));
    }
    for (place, item) in items(reader, node, "event").iter().enumerate() {
        triggers.events.extend(event(reader, item, place));
    }
    for (place, item) in items(reader, node, "workflow").iter().enumerate() {
        triggers.ends.extend(end(reader, item, place, own));
    }
    let follows_host = triggers.issue_label.is_some()
        || triggers.failed_file.is_some()
        || triggers.review.is_some()
        || triggers.command.is_some();
    if (triggers.follow_events() || follows_host) && inputs.resolve(&JsonValue::Null).is_err() {
        let message =
            "an event gives no inputs, and this workflow has some that are required: give them defaults";
        reader.report.at(node, code::CONFLICT, message);
    }
    let ids = triggers.cron.iter().map(|cron| &cron.id).chain(triggers.webhooks.iter().map(|hook| &hook.id));
    let ids = ids.chain(triggers.events.iter().map(|event| &event.id));
    let ids: Vec<&String> = ids.chain(triggers.ends.iter().map(|end| &end.id)).collect();
    if let Some(twice) = ids.iter().enumerate().find(|(place, id)| ids[..*place].contains(id)) {
        reader.report.at(node, code::DUPLICATE_ID, format!("two triggers have the id `{}`", twice.1));
    }
    triggers
}

/// Reads the names of the secrets that a workflow uses.
pub(super) fn secrets(reader: &mut Reader<'_>, root: &Node) -> Vec<String> {
    if let Some(node) = root.get("secrets").filter(|node| node.text() == Some("inherit")) {
        // Beside `uses`, the field itself is reported.
        if root.get("uses").is_none() {
            reader.report.at(node, code::BAD_VALUE, "`secrets` has no `inherit`");
            reader.report.hint("list the names, as in `secrets: [DEPLOY_TOKEN]`");
        }
        return Vec::new();
    }
    let named = reader.text_list(root, "secrets");
    named.into_iter().filter_map(|(node, name)| secret_name(reader, node, name)).collect()
}

/// Reads a list of triggers. A single trigger is treated as a list with one item.
fn items<'n>(reader: &mut Reader<'_>, triggers: &'n Node, key: &str) -> &'n [Node] {
    let Some(node) = triggers.get(key) else { return &[] };
    let items = match &node.value {
        Value::List(items) => items.as_slice(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Text(_) | Value::Map(_) => {
            std::slice::from_ref(node)
        }
    };
    if items.len() > TRIGGERS_MAX {
        reader.report.at(node, code::LIMIT, format!("`{key}` has more than {TRIGGERS_MAX} triggers"));
        return &[];
    }
    items
}

fn cron(reader: &mut Reader<'_>, node: &Node, place: usize, inputs: &InputSchema) -> Option<CronTrigger> {
    let known = ["id", "schedule", "timezone", "overlap", "catchUp", "jitter", "inputs"];
    if !reader.fields(node, "a cron trigger", &known, &[]) {
        reader.report.hint(CRON);
        return None;
    }
    let id = id_or(reader, node, || format!("cron-{}", place + 1))?;
    let (cron, timezone) = calendar(reader, node)?;
    let catch_up = reader.duration(node, "catchUp").unwrap_or(CATCH_UP);
    if let Some(given) = node.get("catchUp").filter(|_| catch_up < ScheduleSpec::CATCH_UP_MIN) {
        let least = ScheduleSpec::CATCH_UP_MIN.as_secs();
        reader.report.at(given, code::BAD_DURATION, format!("`catchUp` must be at least {least}s"));
    }
    let overlap = overlap(reader, node);
    let jitter = reader.duration(node, "jitter").unwrap_or_default();
    let given = node.get("inputs").map_or_else(|| JsonValue::Object(Map::new()), Node::to_json);
    let at = node.get("inputs").unwrap_or(node);
    let resolved = match inputs.resolve(&given) {
        Ok(resolved) => resolved,
        Err(errors) => {
            for error in errors.0 {
                reader.report.at(at, error.code, format!("this trigger: {}", error.message));
            }
            return None;
        }
    };
    let given = Json::from(given.to_string());
    Some(CronTrigger { id, cron, timezone, overlap, catch_up, jitter, given, inputs: resolved })
}

fn calendar(reader: &mut Reader<'_>, node: &Node) -> Option<(Text, Text)> {
    let Some(schedule) = node.get("schedule") else {
        reader.report.at(
            node,
            code::MISSING_FIELD,
            "a cron trigger needs a `schedule`, such as \"0 3 * * *\"",
        );
        return None;
    };
    let pattern = reader.text(schedule, "`schedule`")?;
    let zone = match node.get("timezone") {
        Some(zone) => reader.text(zone, "`timezone`")?,
        None => "UTC",
    };
    let parse = if reader.report.is_stored { Calendar::stored } else { Calendar::new };
    if let Err(error) = parse(pattern, zone) {
        let at = match error {
            CalendarError::Zone { .. } => node.get("timezone").unwrap_or(schedule),
            CalendarError::Pattern { .. } | CalendarError::Never { .. } => schedule,
        };
        reader.report.at(at, code::BAD_VALUE, error.to_string());
        return None;
    }
    if let ["*", hours, days @ ..] = Vec::from_iter(pattern.split_whitespace()).as_slice()
        && *hours != "*"
        && !hours.contains('-')
    {
        let once = [&["0", hours], days].concat().join(" ");
        reader
            .report
            .advise(schedule, &format!("this starts 60 runs in such an hour: write `{once}` for one"));
    }
    Some((Text::from(standard(pattern)), Text::from(zone)))
}

fn overlap(reader: &mut Reader<'_>, node: &Node) -> Overlap {
    let Some(given) = node.get("overlap") else { return Overlap::Skip };
    let Some(word) = reader.text(given, "`overlap`") else { return Overlap::Skip };
    overlap_of(word).unwrap_or_else(|message| {
        reader.report.at(given, code::BAD_VALUE, message);
        Overlap::Skip
    })
}

/// Parses an overlap policy.
pub fn overlap_of(word: &str) -> Result<Overlap, String> {
    let found = Overlap::ALL.iter().find(|(_, known)| *known == word).map(|(overlap, _)| *overlap);
    found.ok_or_else(|| {
        let suggestion = did_you_mean(word, Overlap::ALL.map(|(_, word)| word));
        format!("`overlap` must be skip, queue, allow or cancelRunning, not `{word}`{suggestion}")
    })
}

fn webhook(
    reader: &mut Reader<'_>,
    node: &Node,
    root: &Node,
    inputs: &InputSchema,
) -> Option<WebhookTrigger> {
    if !reader.fields(
        node,
        "a webhook trigger",
        &["id", "secret", "filter", "debounce", "signal", "cancel", "group"],
        &[],
    ) {
        return None;
    }
    for (key, use_of_it) in
        [("id", "the last part of its path"), ("secret", "the name of what callers sign with")]
    {
        if node.get(key).is_none() {
            let message = format!("a webhook trigger needs `{key}`, {use_of_it}");
            reader.report.at(node, code::MISSING_FIELD, message);
        }
    }
    let forward = forward(reader, node, root);
    if forward.as_ref().is_none_or(|forward| forward.group.is_none())
        && inputs.resolve(&JsonValue::Null).is_err()
    {
        let message =
            "a hook gives no inputs, and this workflow has some that are required: give them defaults";
        reader.report.at(node, code::CONFLICT, message);
    }
    let filter = node.get("filter").and_then(|node| filter(reader, node));
    let debounce = debounce(reader, node);
    let id = trigger_id(reader, node.get("id")?)?;
    let named = node.get("secret")?;
    let secret = reader.text(named, "`secret`")?;
    Some(WebhookTrigger { id, secret: secret_name(reader, named, secret)?, filter, debounce, forward })
}

fn forward(reader: &mut Reader<'_>, hook: &Node, root: &Node) -> Option<Forward> {
    let cancels = reader.boolean(hook, "cancel") == Some(true);
    let signal = hook.get("signal").and_then(|name| reader.word(name, "`signal`")).map(Text::from);
    let group = hook.get("group").and_then(|group| template_before_run(reader, group, "group"));
    let conflict = match (cancels, hook.get("signal").is_some()) {
        (false, false) if group.is_none() => return None,
        (false, false) => "`group` selects the runs for `signal` or `cancel`: add one of them",
        (true, true) => "a hook has either `signal` or `cancel`: use two hooks",
        _ if hook.get("debounce").is_some() => "this hook starts no run: remove `debounce`",
        _ if root.get("concurrency").is_none() => {
            "this hook finds runs by their group: give the workflow `concurrency`"
        }
        _ => {
            reader.uses_pipeline_forms = true;
            return Some(Forward { signal, group });
        }
    };
    reader.report.at(hook, code::CONFLICT, conflict);
    None
}

fn event(reader: &mut Reader<'_>, node: &Node, place: usize) -> Option<EventTrigger> {
    if !reader.fields(node, "an event trigger", &["id", "type", "filter", "debounce"], &[]) {
        return None;
    }
    let filter = node.get("filter").and_then(|node| filter(reader, node));
    let debounce = debounce(reader, node);
    let id = id_or(reader, node, || format!("event-{}", place + 1))?;
    let Some(kind) = node.get("type") else {
        let message = "an event trigger needs `type`, such as eval.finished, state.changed or workflow.*";
        reader.report.at(node, code::MISSING_FIELD, message);
        return None;
    };
    let (kind, pattern) = event_pattern(reader, kind, "`type`")?;
    Some(EventTrigger { id, kind, pattern, filter, debounce })
}

/// Reads `debounce`, which is a duration or a map.
fn debounce(reader: &mut Reader<'_>, trigger: &Node) -> Option<Debounce> {
    let node = trigger.get("debounce")?;
    reader.uses_pipeline_forms = true;
    if node.entries().is_none() {
        let quiet = debounce_time(reader, node, "`debounce`")?;
        return Some(Debounce { quiet, wait_max: DEBOUNCE_MAX, key: None });
    }
    reader.fields(node, "`debounce`", &["for", "key", "maxWait"], &[]);
    let key = node.get("key").and_then(|key| debounce_key(reader, key));
    let quiet = reader.required(node, "for", "`debounce`")?;
    let quiet = debounce_time(reader, quiet, "`for`")?;
    let Some(given) = node.get("maxWait") else {
        return Some(Debounce { quiet, wait_max: DEBOUNCE_MAX, key });
    };
    let wait_max = debounce_time(reader, given, "`maxWait`")?;
    if wait_max < quiet {
        reader.report.at(given, code::CONFLICT, "`maxWait` must be at least as long as `for`");
    }
    Some(Debounce { quiet, wait_max, key })
}

fn debounce_time(reader: &mut Reader<'_>, node: &Node, what: &str) -> Option<Duration> {
    let time = reader.duration_at(node, what)?;
    if time.is_zero() || time > DEBOUNCE_MAX {
        reader.report.at(node, code::BAD_DURATION, format!("{what} must be between 1ms and 24h"));
        return None;
    }
    Some(time)
}

fn debounce_key(reader: &mut Reader<'_>, node: &Node) -> Option<Text> {
    let key = template_before_run(reader, node, "key")?;
    if !super::template::has_any(&key) {
        reader.report.at(node, code::BAD_VALUE, "`key` has no expression, so it is the same for all events");
        reader.report.hint("write a template, such as \"${{ trigger.body.ref }}\", or remove `key`");
    }
    Some(key)
}

/// Reads a trigger's filter. The filter is evaluated before the run exists, so it can use only the `trigger`
/// variable.
fn filter(reader: &mut Reader<'_>, node: &Node) -> Option<Text> {
    let around = std::mem::take(&mut reader.uses);
    let filter = reader.expression(node, "`filter`");
    let named = std::mem::replace(&mut reader.uses, around);
    if let Some(other) = named.iter().find(|named| named.path[0] != "trigger") {
        let message = format!("`filter` names `{}`, it sees `trigger` only", other.path[0]);
        reader.report.at(node, code::UNKNOWN_NAME, message);
        return None;
    }
    for used in &named {
        super::name_warnings::check_fields(&mut reader.report, node, &used.path);
    }
    filter
}

/// Reads an event type or a pattern that matches several event types.
pub(super) fn event_pattern(reader: &mut Reader<'_>, node: &Node, what: &str) -> Option<(Text, Pattern)> {
    let text = reader.word(node, what)?;
    match text.parse() {
        Ok(pattern) => Some((Text::from(text), pattern)),
        Err(BadPattern { reason, .. }) => {
            let message = format!("`{text}` is not an event type: {reason}");
            reader.report.at(node, code::BAD_VALUE, message);
            None
        }
    }
}

fn end(reader: &mut Reader<'_>, node: &Node, place: usize, own: &str) -> Option<EndTrigger> {
    if !reader.fields(node, "a workflow trigger", &["id", "name", "on"], &[]) {
        return None;
    }
    let id = id_or(reader, node, || format!("workflow-{}", place + 1))?;
    let on = ends(reader, node);
    let Some(named) = node.get("name") else {
        let message = "a workflow trigger needs `name`, the workflow whose end starts this one";
        reader.report.at(node, code::MISSING_FIELD, message);
        return None;
    };
    let name = reader.text(named, "`name`")?;
    if name == own {
        let message = format!("`{own}` is this workflow: its end cannot start it again, it would never stop");
        reader.report.at(named, code::CONFLICT, message);
        reader.report.hint("name another workflow, or use `triggers.cron` to repeat a workflow");
        return None;
    }
    match name.parse() {
        Ok(workflow) => Some(EndTrigger { id, workflow, on }),
        Err(bad) => {
            let bad: orc_domain::BadId = bad;
            reader.report.at(named, code::BAD_VALUE, bad.to_string());
            None
        }
    }
}

/// Reads `on`, which defaults to successful runs only. A run that was stopped by a false condition does not
/// count as a success.
fn ends(reader: &mut Reader<'_>, node: &Node) -> Vec<Conclusion> {
    let known = [
        ("completed", Conclusion::Success),
        ("gated", Conclusion::Gated),
        ("failed", Conclusion::Failure),
        ("cancelled", Conclusion::Cancelled),
        ("timed_out", Conclusion::TimedOut),
    ];
    let mut on = Vec::new();
    for (at, word) in reader.text_list(node, "on") {
        let found = known.iter().find(|(name, _)| *name == word).map(|(_, end)| *end);
        if found.is_none() {
            let suggestion = did_you_mean(word, known.map(|(name, _)| name));
            let message = format!(
                "`on` has completed, gated, failed, cancelled or timed_out, not `{word}`{suggestion}"
            );
            reader.report.at(at, code::BAD_VALUE, message);
        }
        if let Some(end) = found.filter(|end| !on.contains(end)) {
            on.push(end);
        }
    }
    if on.is_empty() { vec![Conclusion::Success] } else { on }
}

fn id_or(reader: &mut Reader<'_>, node: &Node, own: impl Fn() -> String) -> Option<String> {
    match node.get("id") {
        Some(id) => trigger_id(reader, id),
        None => Some(own()),
    }
}

fn trigger_id(reader: &mut Reader<'_>, node: &Node) -> Option<String> {
    let id = reader.text(node, "`id`")?;
    if id.parse::<orc_domain::WorkflowName>().is_err() {
        let message =
            format!("`{id}` cannot be a trigger's id: write [a-z0-9][a-z0-9._-]*, at most 63 characters");
        reader.report.at(node, code::BAD_VALUE, message);
        return None;
    }
    Some(id.to_owned())
}

fn secret_name(reader: &mut Reader<'_>, node: &Node, name: &str) -> Option<String> {
    let first = |byte: u8| byte.is_ascii_uppercase() || byte == b'_';
    let legal = name.len() <= 64
        && name.bytes().next().is_some_and(first)
        && name.bytes().all(|byte| first(byte) || byte.is_ascii_digit());
    if !legal {
        let message =
            format!("`{name}` cannot be a secret's name: write [A-Z_][A-Z0-9_]*, at most 64 characters");
        reader.report.at(node, code::BAD_VALUE, message);
        return None;
    }
    Some(name.to_owned())
}
