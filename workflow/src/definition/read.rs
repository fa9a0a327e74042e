//! Reads typed values from the document tree and reports invalid values. The reader also collects the names
//! used in expressions, so that the `names` module can check them.

use std::{collections::BTreeSet, ops::RangeInclusive, time::Duration};

use orc_domain::{ClusterConfig, Labels, Priority, Retry, Rules, Text};

use super::{
    CheckExpression, InputSchema,
    duration::{duration_of_number, format_duration, parse_duration},
    env::DeclaredEnv,
    error::{Report, code},
    field_hints,
    graph::Mark,
    growth::Growth,
    matrix::Axis,
    name_warnings,
    names::Use,
    script_slips::Earlier,
    script_variables::Assigned,
    suggest::did_you_mean,
    template,
    tree::{Entry, Node, Value},
    uses::Expansion,
};
use crate::expression::{
    lint::{self, Surroundings},
    vocabulary::{REPEAT, names_of},
};

/// The maximum length of an action, signal or event name, in bytes.
const WORD_MAX: usize = 128;
/// The maximum length of a display name, in bytes.
const NAME_MAX: usize = 256;

/// The maximum length of an expression, in bytes.
const EXPRESSION_MAX: usize = 4 * 1024;

/// Whether an expression may refer to a secret.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Secrets {
    Allowed,
    Refused,
}

/// Whether a field is an extension such as `x-common`. Authors can use extension fields freely, for example
/// for YAML anchors.
pub(super) fn is_extension(field: &str) -> bool {
    field.starts_with("x-")
}

/// Whether shells accept this name for an environment variable.
fn is_variable(name: &str) -> bool {
    !name.is_empty()
        && !name.starts_with(|first: char| first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// The state of the compiler while it reads a document. It holds the errors, the defaults, and the names in
/// scope.
pub(super) struct Reader<'c> {
    pub(super) report: Report,
    /// Defaults for values that the document omits.
    pub(super) config: &'c ClusterConfig,
    pub(super) rules: Rules,
    pub(super) check: CheckExpression<'c>,
    /// The declared inputs of the workflow.
    pub(super) inputs: InputSchema,
    /// The names collected from expressions so far. The list is cleared for each step.
    pub(super) uses: Vec<Use>,
    /// The paths below `output`, which the step checks when its body is known.
    pub(super) output_uses: Vec<Use>,
    /// The paths below `repeat.previous`, which the nearest loop checks.
    pub(super) round_uses: Vec<Use>,
    /// The paths that none of the file's triggers provides, each with the trigger that would.
    pub(super) null_paths: Vec<([&'static str; 2], &'static str)>,
    /// The variables of the scripts that have been read.
    pub(super) assigned: Assigned,
    pub(super) earlier_scripts: Earlier,
    /// The local variables in scope, such as the item of a `foreach` or the `output` of a step.
    pub(super) bound: Vec<Text>,
    /// Names of the entries in the `env` of the workflow and of each enclosing template.
    pub(super) env: Vec<DeclaredEnv>,
    /// The declared secrets.
    pub(super) secrets: Vec<String>,
    /// Whether the current value is passed to a task. Only such values may contain secrets.
    pub(super) for_task: bool,
    /// The field that contains the steps being read. `None` for top-level steps.
    pub(super) within: Option<&'static str>,
    /// One tag for each change in compiler behaviour that affects this document. The tags are hashed into the
    /// definition's id. As a result, reapplying a workflow from an older release creates a new version. Never
    /// reword a tag, because that would change the id.
    pub(super) revisions: BTreeSet<&'static str>,
    /// Whether the document uses a field of version 3 or 4 of the rules.
    pub(super) uses_pipeline_forms: bool,
    /// Whether the workflow has a `budget` at its top.
    pub(super) has_budget: bool,
    /// Whether scripts without a `shell` run in Bash where there is one. A strict file implies this.
    pub(super) prefers_bash: bool,
    /// Whether a budget has an expression or `onExceeded`.
    pub(super) has_flexible_budget: bool,
    /// The declared variables. Without any, `vars` is an ordinary name.
    pub(super) vars: Vec<String>,
    /// Whether expressions can use `repeat`. Outside a loop, it is an ordinary name.
    pub(super) is_in_loop: bool,
    /// The enclosing `matrix`, which a template does not see. It has no axes if its names are computed.
    pub(super) matrix: Option<Vec<Axis>>,
    /// The last mark that was handed out.
    pub(super) marks: Mark,
    pub(super) expansion: Expansion,
    pub(super) growth: Growth,
    /// Whether the document has `strict`, with any release.
    pub(super) is_strict: bool,
    /// Whether the document has the trigger `review` or `comment`.
    pub(super) forces_sandbox: bool,
}

impl Reader<'_> {
    /// Reports unknown fields of a map. Fields in `later` are reported as not supported yet. Returns false if
    /// the node is not a map.
    pub(super) fn fields(&mut self, node: &Node, what: &str, known: &[&str], later: &[&str]) -> bool {
        let Some(entries) = node.entries() else {
            self.wrong_type(node, what, "a map");
            return false;
        };
        let unknown = |entry: &&Entry| !known.contains(&entry.key.as_str()) && !is_extension(&entry.key);
        for entry in entries.iter().filter(unknown) {
            if later.contains(&entry.key.as_str()) {
                self.report.at_key(
                    entry,
                    code::NOT_SUPPORTED,
                    format!("`{}` is not supported yet", entry.key),
                );
                continue;
            }
            self.unknown_field(entry, known);
        }
        true
    }

    pub(super) fn unknown_field(&mut self, entry: &Entry, known: &[&str]) {
        let (message, hint) = field_hints::unknown_field(&entry.key, known);
        self.report.at_key(entry, code::UNKNOWN_FIELD, message);
        if let Some(hint) = hint {
            self.report.hint(hint);
        }
    }

    /// Refuses a form that an older node would reject. Every node compiles a stored source again.
    pub(super) fn require_rules(&mut self, node: &Node, what: &str, rules: Rules) {
        if self.rules < rules && !self.report.is_stored {
            let number = rules.number();
            let message = format!("{what} needs version {number} of the rules: run `orc cluster upgrade`");
            self.report.at(node, code::NOT_SUPPORTED, message);
        }
    }

    pub(super) fn wrong_type(&mut self, node: &Node, what: &str, expected: &str) {
        self.report.at(node, code::WRONG_TYPE, format!("{what} must be {expected}, this is {}", node.kind()));
    }

    /// Returns a non-empty string.
    pub(super) fn text<'n>(&mut self, node: &'n Node, what: &str) -> Option<&'n str> {
        match node.text() {
            Some(text) if !text.trim().is_empty() => return Some(text),
            Some(_) => self.report.at(node, code::BAD_VALUE, format!("{what} is empty")),
            None => self.wrong_type(node, what, "a text"),
        }
        None
    }

    /// Returns a non-empty string, and checks the expressions in it.
    pub(super) fn templated_text<'n>(&mut self, node: &'n Node, what: &str) -> Option<&'n str> {
        let text = self.text(node, what)?;
        self.templates(node);
        Some(text)
    }

    /// Returns the first of the `known` fields of a map. Any other value is short for that field.
    pub(super) fn short_form<'n>(&mut self, node: &'n Node, what: &str, known: &[&str]) -> Option<&'n Node> {
        if node.entries().is_none() {
            return Some(node);
        }
        self.fields(node, what, known, &[]);
        self.required(node, known[0], what)
    }

    /// Returns the entries of a map whose names the author chooses.
    pub(super) fn named_entries<'n>(&mut self, node: &'n Node, what: &str, count_max: usize) -> &'n [Entry] {
        match node.entries() {
            Some(entries) if entries.len() <= count_max => return entries,
            Some(_) => self.report.at(node, code::LIMIT, format!("{what} has more than {count_max} entries")),
            None => self.wrong_type(node, what, "a map of names and values"),
        }
        &[]
    }

    /// Checks a name that may become part of a path or a host name.
    pub(super) fn check_short_name(&mut self, node: &Node, name: &str, what: &str) {
        let is_legal = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
        if name.len() > 63 || !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_legal) {
            self.report.at(node, code::BAD_VALUE, format!("`{name}` cannot be the name of {what}"));
            self.report.hint("use up to 63 letters, digits, `_` and `-`, and begin with a letter or digit");
        }
    }

    /// Returns a required field.
    pub(super) fn required<'n>(&mut self, parent: &'n Node, key: &str, what: &str) -> Option<&'n Node> {
        let node = parent.get(key);
        if node.is_none() {
            self.report.at(parent, code::MISSING_FIELD, format!("{what} needs `{key}`"));
        }
        node
    }

    /// Returns a string that contains neither whitespace nor expressions.
    pub(super) fn word<'n>(&mut self, node: &'n Node, what: &str) -> Option<&'n str> {
        let text = self.text(node, what)?;
        let legal = text.chars().all(|c| !c.is_whitespace() && !c.is_control() && c != '`');
        if text.len() <= WORD_MAX && legal && !template::has_any(text) {
            return Some(text);
        }
        let message = format!("{what} is one word of at most {WORD_MAX} bytes, without expressions");
        self.report.at(node, code::BAD_VALUE, message);
        None
    }

    /// Returns a display name.
    pub(super) fn name(&mut self, node: &Node, what: &str) -> Option<Text> {
        let text = self.text(node, what)?;
        if text.len() > NAME_MAX {
            self.report.at(node, code::LIMIT, format!("{what} is longer than {NAME_MAX} bytes"));
            return None;
        }
        Some(Text::from(text))
    }

    /// Checks that an optional field is a string.
    pub(super) fn optional_text(&mut self, parent: &Node, key: &str) {
        if let Some(node) = parent.get(key).filter(|node| node.text().is_none() && node.value != Value::Null)
        {
            self.wrong_type(node, &format!("`{key}`"), "a text");
        }
    }

    pub(super) fn boolean(&mut self, parent: &Node, key: &str) -> Option<bool> {
        let node = parent.get(key)?;
        if let Value::Bool(on) = node.value {
            return Some(on);
        }
        self.wrong_type(node, &format!("`{key}`"), "true or false");
        if node.text().is_some_and(template::has_any) {
            self.report
                .hint("this field takes no expression: for a step, write two steps with opposite `if`");
        }
        None
    }

    /// Reads a field that must be one of several keywords, and returns the value paired with that keyword.
    pub(super) fn choice<T: Copy, const N: usize>(
        &mut self,
        parent: &Node,
        key: &str,
        words: [(&str, T); N],
    ) -> Option<T> {
        let node = parent.get(key)?;
        let word = self.text(node, &format!("`{key}`"))?;
        let found = words.iter().find(|(known, _)| *known == word).map(|(_, meaning)| *meaning);
        if found.is_none() {
            let known = words.map(|(known, _)| known);
            let (others, last) = (known[..N - 1].join("`, `"), known[N - 1]);
            let suggestion = did_you_mean(word, known);
            let message = format!("`{key}` must be `{others}` or `{last}`, not `{word}`{suggestion}");
            self.report.at(node, code::BAD_VALUE, message);
        }
        found
    }

    /// Returns an integer within `bounds`.
    pub(super) fn integer(&mut self, parent: &Node, key: &str, bounds: RangeInclusive<u32>) -> Option<u32> {
        let node = parent.get(key)?;
        let Value::Number(number) = &node.value else {
            self.wrong_type(node, &format!("`{key}`"), "a whole number");
            return None;
        };
        let fits = number.as_u64().and_then(|whole| u32::try_from(whole).ok());
        let fits = fits.filter(|whole| bounds.contains(whole));
        if fits.is_none() {
            let message = format!(
                "`{key}` must be a whole number from {} to {}, not {number}",
                bounds.start(),
                bounds.end()
            );
            self.report.at(node, code::BAD_VALUE, message);
        }
        fits
    }

    pub(super) fn duration(&mut self, parent: &Node, key: &str) -> Option<Duration> {
        let node = parent.get(key)?;
        self.duration_at(node, &format!("`{key}`"))
    }

    /// Returns a duration within `bounds`.
    pub(super) fn duration_within(
        &mut self,
        parent: &Node,
        key: &str,
        bounds: RangeInclusive<Duration>,
    ) -> Option<Duration> {
        let duration = self.duration(parent, key)?;
        if !bounds.contains(&duration) {
            let (least, most) = (format_duration(*bounds.start()), format_duration(*bounds.end()));
            self.report.at(
                parent.get(key)?,
                code::BAD_DURATION,
                format!("`{key}` must be from {least} to {most}"),
            );
        }
        Some(duration)
    }

    /// Returns a duration greater than zero.
    pub(super) fn time_limit(&mut self, parent: &Node, key: &str) -> Option<Duration> {
        let duration = self.duration(parent, key)?;
        if duration.is_zero() {
            let node = parent.get(key)?;
            self.report.at(node, code::BAD_DURATION, format!("`{key}` must be more than zero"));
            return None;
        }
        Some(duration)
    }

    pub(super) fn duration_at(&mut self, node: &Node, what: &str) -> Option<Duration> {
        let read = match &node.value {
            Value::Number(number) => duration_of_number(number),
            Value::Text(text) => parse_duration(text),
            Value::Null | Value::Bool(_) | Value::List(_) | Value::Map(_) => {
                self.wrong_type(node, what, "a duration (milliseconds, or a text like 30s)");
                return None;
            }
        };
        let duration = read.map_err(|message| self.report.at(node, code::BAD_DURATION, message)).ok()?;
        let has_unit = node.text().is_some_and(|text| text.contains(char::is_alphabetic));
        if !has_unit && !duration.is_zero() && self.report.is_written_by_hand() {
            let count = duration.as_millis();
            let warning = format!(
                "{what} is {count} milliseconds: write a unit, as in {count}ms, {count}s or {count}m"
            );
            self.report.warn_once(node, &warning);
        }
        Some(duration)
    }

    pub(super) fn labels(&mut self, parent: &Node, key: &str) -> Labels {
        let mut labels = Labels::new();
        for (name, value) in self.text_map(parent, key) {
            labels.insert(Text::from(name), Text::from(value));
        }
        labels
    }

    /// Returns a map of strings. Numbers and booleans are converted to strings.
    pub(super) fn text_map(&mut self, parent: &Node, key: &str) -> Vec<(String, String)> {
        let Some(node) = parent.get(key) else { return Vec::new() };
        let Some(entries) = node.entries() else {
            self.wrong_type(node, &format!("`{key}`"), "a map of texts");
            self.report.hint(format!("write `{key}: {{ NAME: VALUE }}`"));
            return Vec::new();
        };
        let mut pairs = Vec::new();
        for entry in entries {
            match &entry.value.value {
                Value::Text(text) => pairs.push((entry.key.clone(), text.clone())),
                Value::Number(number) => pairs.push((entry.key.clone(), number.to_string())),
                Value::Bool(on) => pairs.push((entry.key.clone(), on.to_string())),
                Value::Null | Value::List(_) | Value::Map(_) => {
                    self.wrong_type(&entry.value, &format!("`{key}.{}`", entry.key), "a text");
                    if entry.value.value == Value::Null {
                        self.report.hint("an empty text is \"\"");
                    }
                }
            }
        }
        pairs
    }

    /// Returns the `env` of a script or agent. Warns about variable names that shells do not accept.
    pub(super) fn environment(&mut self, parent: &Node) -> Vec<(String, String)> {
        let env = self.text_map(parent, "env");
        super::env::check_values(&mut self.report, parent);
        let entries = parent.get("env").and_then(Node::entries).unwrap_or_default();
        for entry in entries.iter().filter(|entry| !is_variable(&entry.key)) {
            let name = &entry.key;
            let warning =
                format!("a shell drops `{name}`: name variables by letters, digits and `_`, no digit first");
            self.report.warn_once(&entry.place(), &warning);
        }
        env
    }

    /// Warns about numbers that look like versions, at any depth of a value that has no declared type.
    pub(super) fn check_versions(&mut self, node: &Node) {
        match &node.value {
            Value::List(items) => items.iter().for_each(|item| self.check_versions(item)),
            Value::Map(entries) => entries.iter().for_each(|entry| self.check_versions(&entry.value)),
            Value::Number(_) => self.check_version(node, node.written.as_deref().unwrap_or_default()),
            Value::Null | Value::Bool(_) | Value::Text(_) => {}
        }
    }

    /// Warns if `word` is a number such as `3.10`, which loses its last digit.
    pub(super) fn check_version(&mut self, node: &Node, word: &str) {
        let fraction = word.split_once('.').map_or("", |(_, fraction)| fraction);
        let loses_zero = fraction.len() > 1 && fraction.ends_with('0') && !fraction.contains(['e', 'E']);
        if let Some(number) = word.parse::<f64>().ok().filter(|_| loses_zero) {
            let warning = format!(
                "`{word}` is the number {number} here: write '{word}' for a version, or else {number}"
            );
            self.report.warn_of_risk(node, &warning);
        }
    }

    /// Returns a list of strings. A single string is treated as a list with one item.
    pub(super) fn text_list<'n>(&mut self, parent: &'n Node, key: &str) -> Vec<(&'n Node, &'n str)> {
        let Some(node) = parent.get(key) else { return Vec::new() };
        let items = match &node.value {
            Value::List(items) => items.as_slice(),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::Text(_) | Value::Map(_) => {
                std::slice::from_ref(node)
            }
        };
        items
            .iter()
            .filter_map(|item| self.text(item, &format!("`{key}`")).map(|text| (item, text)))
            .collect()
    }

    /// Returns a priority, given as a number from 1 to 5 or by name.
    pub(super) fn priority(&mut self, parent: &Node) -> Option<Priority> {
        let node = parent.get("priority")?;
        let found = match &node.value {
            Value::Number(number) => number.as_u64().and_then(Priority::from_level),
            Value::Text(text) => Priority::ALL
                .iter()
                .find(|(_, name)| name.eq_ignore_ascii_case(text))
                .map(|(priority, _)| *priority),
            Value::Null | Value::Bool(_) | Value::List(_) | Value::Map(_) => None,
        };
        if found.is_none() {
            let message = "`priority` must be 1 to 5, or LOW, NORMAL, HIGH, CRITICAL, URGENT";
            self.report.at(node, code::BAD_VALUE, message);
        }
        found
    }

    /// Returns a retry policy, with defaults from `base`. `retry: 3` is short for `retry: { limit: 3 }`.
    pub(super) fn retry(&mut self, parent: &Node, base: &Retry) -> Retry {
        let Some(node) = parent.get("retry") else { return base.clone() };
        if matches!(node.value, Value::Number(_)) {
            let limit = self.integer(parent, "retry", 1..=1_000);
            return Retry { limit: limit.unwrap_or(base.limit), ..base.clone() };
        }
        let known = ["limit", "delay", "backoff", "maxDelay", "jitter", "nonRetryable", "maxLost", "on"];
        if !self.fields(node, "`retry`", &known, &[]) {
            return base.clone();
        }
        if self.report.is_of_repository && base.limit == 1 && node.get("maxLost").is_none() {
            self.required(node, "limit", "a step of a repository has one attempt, so `retry`");
        }
        Retry {
            limit: self.integer(node, "limit", 1..=1_000).unwrap_or(base.limit),
            delay: self.duration(node, "delay").unwrap_or(base.delay),
            backoff_percent: self.backoff(node).unwrap_or(base.backoff_percent),
            delay_max: self.duration(node, "maxDelay").unwrap_or(base.delay_max),
            jitter: self.boolean(node, "jitter").unwrap_or(base.jitter),
            non_retryable: self.codes(node, "nonRetryable").unwrap_or_else(|| base.non_retryable.clone()),
            lost_max: self.integer(node, "maxLost", 0..=1_000).unwrap_or(base.lost_max),
            on: self.codes(node, "on").unwrap_or_else(|| base.on.clone()),
        }
    }

    /// Returns a list of error codes, or `None` if the field is missing.
    fn codes(&mut self, retry: &Node, key: &str) -> Option<Vec<Text>> {
        retry.get(key)?;
        Some(self.text_list(retry, key).into_iter().map(|(_, code)| Text::from(code)).collect())
    }

    /// Returns the factor by which the delay between retries grows, in percent.
    fn backoff(&mut self, retry: &Node) -> Option<u32> {
        let node = retry.get("backoff")?;
        let Value::Number(number) = &node.value else {
            self.wrong_type(node, "`backoff`", "a factor such as 2 or 1.5");
            return None;
        };
        match number.as_f64() {
            Some(factor) if (1.0..=100.0).contains(&factor) => Some((factor * 100.0).round() as u32),
            Some(_) | None => {
                self.report.at(
                    node,
                    code::BAD_VALUE,
                    format!("`backoff` must be a factor from 1 to 100, not {number}"),
                );
                None
            }
        }
    }

    /// Reads an expression. An enclosing `${{ … }}` is optional.
    pub(super) fn expression(&mut self, node: &Node, what: &str) -> Option<Text> {
        if let Value::Bool(on) = node.value {
            return Some(Text::from(if on { "true" } else { "false" }));
        }
        let text = self.text(node, what)?.trim();
        let bare = template::unwrap_whole(text).unwrap_or(text);
        self.check_expression(node, what, bare).then(|| Text::from(bare))
    }

    /// Reads a map from names to expressions.
    pub(super) fn expressions(&mut self, node: &Node, what: &str) -> Vec<(Text, Text)> {
        let Some(entries) = node.entries() else {
            self.wrong_type(node, what, "a map of names and expressions");
            return Vec::new();
        };
        let read = |entry: &Entry| {
            let expression = self.expression(&entry.value, &format!("output `{}`", entry.key))?;
            Some((Text::from(entry.key.as_str()), expression))
        };
        entries.iter().filter_map(read).collect()
    }

    /// Calls `read` in a nested scope. In that scope, `field` is the enclosing field and `names` are
    /// additional local variables.
    pub(super) fn inside<T>(
        &mut self,
        field: Option<&'static str>,
        names: &[Text],
        read: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let (within, bound) = (std::mem::replace(&mut self.within, field), self.bound.len());
        self.bound.extend_from_slice(names);
        let value = read(self);
        self.bound.truncate(bound);
        self.within = within;
        value
    }

    /// Calls `read` for a value that may also be plain data. Errors are not reported, and yield `None`.
    pub(super) fn if_valid<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let report = std::mem::take(&mut self.report);
        self.report.is_of_repository = report.is_of_repository;
        let value = read(self);
        std::mem::replace(&mut self.report, report).finish().ok().and(value)
    }

    /// Calls `read` inside a loop if `repeats` is true, and in the current scope otherwise.
    pub(super) fn in_loop<T>(&mut self, repeats: bool, read: impl FnOnce(&mut Self) -> T) -> T {
        let around = self.is_in_loop;
        self.is_in_loop |= repeats;
        let value = self.inside(if repeats { Some("repeat") } else { self.within }, &[], read);
        self.is_in_loop = around;
        value
    }

    /// Returns a new mark. A document that runs out of marks is refused for its number of steps.
    pub(super) fn next_mark(&mut self) -> Mark {
        self.marks = self.marks.saturating_add(1);
        self.marks
    }

    /// Checks the templates in a value that is passed to a task. Only these templates may contain secrets.
    pub(super) fn task_templates(&mut self, node: &Node) -> bool {
        self.for_task = true;
        let any = self.templates(node);
        self.for_task = false;
        any
    }

    /// Checks every `${{ … }}` in the strings of a value. Returns true if the value contains a template.
    pub(super) fn templates(&mut self, node: &Node) -> bool {
        let (mut found, mut any) = (Vec::new(), false);
        node.texts(&mut |node, text| {
            any |= template::has_any(text);
            // Secrets are filled in when the task is delivered. Expressions cannot be evaluated at that
            // point, so a string must not mix secrets with other expressions.
            let fixed = template::expressions(text).flatten().all(|text| text.starts_with("secrets."));
            found.extend(template::expressions(text).map(|found| (node, fixed, found)));
        });
        for (node, fixed, expression) in found {
            match expression {
                Ok(expression) => {
                    let place = if fixed && self.for_task { Secrets::Allowed } else { Secrets::Refused };
                    self.check_named(node, "the expression", expression, place);
                }
                Err(message) => self.report.at(node, code::BAD_EXPRESSION, message),
            }
        }
        any
    }

    /// Checks an expression and collects the names that it uses. Returns whether the expression is valid.
    pub(super) fn check_expression(&mut self, node: &Node, what: &str, text: &str) -> bool {
        self.check_named(node, what, text, Secrets::Refused)
    }

    fn check_named(&mut self, node: &Node, what: &str, text: &str, secrets: Secrets) -> bool {
        if text.len() > EXPRESSION_MAX {
            self.report.at(node, code::LIMIT, format!("{what} is longer than {EXPRESSION_MAX} bytes"));
            return false;
        }
        let checked = (self.check)(text);
        match checked {
            Ok(paths) if super::matrix::refuse_hyphen(self, node, text, &paths) => false,
            Ok(paths) => {
                if let Some(path) = paths.iter().find(|path| path[0] == "secrets") {
                    self.check_secret(node, text, path.get(1), secrets);
                }
                let comparisons = self.lint(node, text);
                for path in paths {
                    let compared = comparisons.iter().filter(|(other, _)| *other == path);
                    let compared = compared.map(|(_, text)| text.clone()).collect();
                    let follows_hyphen = text
                        .match_indices(&format!("-{}", path[0]))
                        .any(|(at, _)| text[..at].ends_with(char::is_alphanumeric));
                    self.add_use(Use { path, node: node.place(), meant: None, compared, follows_hyphen });
                }
                true
            }
            Err(message) => {
                let shown: String = text.chars().take(60).collect();
                let message = message.trim().replace('\n', " ");
                self.report.at(
                    node,
                    code::BAD_EXPRESSION,
                    format!("{what} `{shown}` is not a valid expression: {message}"),
                );
                if let Some(hint) = lint::function_hint(text) {
                    self.report.hint(hint);
                }
                false
            }
        }
    }

    /// Returns the comparisons that only the outputs of steps can decide.
    fn lint(&mut self, node: &Node, text: &str) -> Vec<(Vec<String>, String)> {
        let choices = |path: &[String]| match path {
            [root, name] if root == "inputs" => self.inputs.text_choices(name),
            [root, name] if root == super::matrix::NAME => {
                self.matrix.iter().flatten().find(|axis| axis.name == *name)?.texts.clone()
            }
            _ => None,
        };
        let is_defaulted = |name: &str| self.inputs.is_defaulted(name);
        let around = Surroundings {
            has_git: self.report.is_of_repository,
            choices: &choices,
            is_defaulted: &is_defaulted,
        };
        let lint::Findings { warnings, guesses, comparisons } = lint::findings(text, &around);
        for warning in warnings {
            self.report.warn_once(node, &warning);
        }
        for guess in guesses {
            self.report.advise(node, &guess);
        }
        comparisons
    }

    fn add_use(&mut self, used: Use) {
        let Use { path, node, .. } = &used;
        if self.bound.iter().any(|name| **name == *path[0]) {
            let names: Vec<&str> = self.matrix.iter().flatten().map(|axis| axis.name.as_str()).collect();
            let is_matrix = path[0] == super::matrix::NAME && !names.is_empty();
            if let Some(name) = path.get(1).filter(|name| is_matrix && !names.contains(&name.as_str())) {
                let suggestion = did_you_mean(name, names);
                self.report.at(node, code::UNKNOWN_NAME, format!("the matrix has no `{name}`{suggestion}"));
            } else if path[0] == "output" {
                self.output_uses.push(used);
            }
            return;
        }
        if !self.is_in_loop || path[0] != "repeat" {
            let meant = name_warnings::meant_name(self, &path[0]);
            self.uses.push(Use { meant, ..used });
        } else if let Some(field) = path.get(1).filter(|field| !names_of(&REPEAT).contains(&field.as_str())) {
            let message = format!("`repeat` has `index` and `previous`, but no `{field}`");
            self.report.at(node, code::UNKNOWN_NAME, message);
        } else if path.get(1).is_some_and(|field| field == "previous") {
            self.round_uses.push(used);
        }
    }

    /// Checks that a secret is declared and is not part of a larger expression.
    fn check_secret(&mut self, node: &Node, text: &str, name: Option<&String>, secrets: Secrets) {
        let Some(name) = name.filter(|name| secrets == Secrets::Allowed && text == format!("secrets.{name}"))
        else {
            let message = "a secret reaches tasks only, alone or between fixed text";
            self.report.at(node, code::BAD_EXPRESSION, message);
            return self.report.hint(
                "write `${{ secrets.NAME }}` in `config`, `env` or `http` of a task; \
                 for a template, write it in `env` of the `uses` step",
            );
        };
        if name == "GITHUB_TOKEN" && self.report.is_of_repository {
            let warning = "no run gets a `GITHUB_TOKEN` by itself: store a token with `orc secret set --repo`, under a name \
                           of your own such as `RELEASE_TOKEN`";
            self.report.advise(node, warning);
        }
        if !self.secrets.contains(name) {
            let suggestion = did_you_mean(name, self.secrets.iter().map(String::as_str));
            let message =
                format!("the expression names the secret `{name}`, which is not declared{suggestion}");
            self.report.at(node, code::UNKNOWN_NAME, message);
            self.report.hint(format!("declare it at the top: secrets: [{name}]"));
        }
    }
}
