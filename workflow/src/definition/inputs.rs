//! Parses a workflow's input declarations and validates input values against them.

use crate::{expression, json::is_long_integer};
use serde_json::{Map, Value as Json};

use super::{
    error::{DefinitionError, DefinitionErrors, Report, code},
    read::Reader,
    suggest::did_you_mean,
    template,
    tree::{Node, Value},
};

/// The declared inputs of a workflow. A workflow without an `inputs` field accepts any input.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct InputSchema {
    inputs: Option<Vec<Input>>,
}

#[derive(Debug, Clone, PartialEq)]
struct Input {
    name: String,
    kind: InputKind,
    default: Option<Json>,
    required: bool,
    choices: Vec<Json>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InputKind {
    Any,
    Text,
    Integer,
    Number,
    Boolean,
    Map,
    List,
}

const KINDS: [(&str, InputKind); 10] = [
    ("string", InputKind::Text),
    ("integer", InputKind::Integer),
    ("number", InputKind::Number),
    ("boolean", InputKind::Boolean),
    ("object", InputKind::Map),
    ("array", InputKind::List),
    ("any", InputKind::Any),
    ("int", InputKind::Integer),
    ("bool", InputKind::Boolean),
    ("list", InputKind::List),
];

impl InputKind {
    fn word(self) -> &'static str {
        KINDS.iter().find(|(_, kind)| *kind == self).map_or("any", |(word, _)| word)
    }

    fn accepts(self, value: &Json) -> bool {
        match self {
            InputKind::Any => true,
            InputKind::Text => value.is_string(),
            InputKind::Integer => value.is_i64() || value.is_u64(),
            InputKind::Number => value.is_number(),
            InputKind::Boolean => value.is_boolean(),
            InputKind::Map => value.is_object(),
            InputKind::List => value.is_array(),
        }
    }

    /// Converts a number to the representation for this input type. As in JSON Schema, `5.0` counts as an
    /// integer.
    fn normalize(self, value: &Json) -> Json {
        let number = match (self, value) {
            (InputKind::Integer, Json::Number(_)) => expression::whole_number_of(value),
            (InputKind::Number, Json::String(text)) if is_long_integer(text) => expression::number_of(value),
            _ => None,
        };
        number.map_or_else(|| value.clone(), Json::Number)
    }

    /// Converts a value that another step produced into this type. If the conversion is impossible, the value
    /// is returned unchanged.
    fn read(self, value: &Json) -> Json {
        let read = match self {
            _ if self.accepts(value) => None,
            InputKind::Any => None,
            InputKind::Text => Some(Json::String(expression::text_of(value))),
            InputKind::Integer => expression::whole_number_of(value).map(Json::Number),
            InputKind::Number => expression::number_of(value).map(Json::Number),
            InputKind::Boolean => expression::boolean_of(value).map(Json::Bool),
            InputKind::Map | InputKind::List => value.as_str().and_then(|text| crate::json::parse(text).ok()),
        };
        read.unwrap_or_else(|| value.clone())
    }
}

impl InputSchema {
    pub(super) fn memory_bytes(&self) -> usize {
        let of_input = |input: &Input| {
            let values = input.default.iter().chain(&input.choices);
            size_of::<Input>() + input.name.len() + values.map(crate::json::memory_bytes).sum::<usize>()
        };
        self.inputs.iter().flatten().map(of_input).sum()
    }

    pub(super) fn read(reader: &mut Reader<'_>, node: &Node) -> InputSchema {
        if node.value == Value::Null {
            return InputSchema { inputs: Some(Vec::new()) };
        }
        let Some(entries) = node.entries() else {
            reader.wrong_type(node, "`inputs`", "a map");
            return InputSchema::default();
        };
        let inputs =
            entries.iter().filter_map(|entry| read_input(reader, &entry.key, &entry.value)).collect();
        InputSchema { inputs: Some(inputs) }
    }

    /// The names of the inputs; `None` if the workflow accepts any input.
    pub(super) fn names(&self) -> Option<Vec<&str>> {
        Some(self.inputs.as_ref()?.iter().map(|input| input.name.as_str()).collect())
    }

    /// The `enum` of an input, if all its values are texts. A long one is left out, because each comparison copies it.
    pub(super) fn text_choices(&self, name: &str) -> Option<Vec<String>> {
        const CHOICES_MAX: usize = 256;
        let input = self.inputs.iter().flatten().find(|input| input.name == name);
        let input = input.filter(|input| (1..=CHOICES_MAX).contains(&input.choices.len()))?;
        input.choices.iter().map(|choice| choice.as_str().map(str::to_owned)).collect()
    }

    /// Whether a default replaces a missing value and null. An empty text equals null, so it does not count.
    pub(super) fn is_defaulted(&self, name: &str) -> bool {
        let input = self.inputs.iter().flatten().find(|input| input.name == name);
        let default =
            input.filter(|input| input.is_omitted_by(&Json::Null)).and_then(|input| input.default.as_ref());
        default.is_some_and(|default| !default.is_null() && default != "" && default != "null")
    }

    /// Whether an input has an `enum`.
    pub(super) fn has_choices(&self, name: &str) -> bool {
        self.inputs.iter().flatten().any(|input| input.name == name && !input.choices.is_empty())
    }

    /// Validates the inputs that a `workflow` step passes to its child run, and fills in defaults. Each value
    /// is converted to the declared type, because it may come from untyped script output. Null counts as
    /// missing.
    pub fn resolve_passed(&self, passed: &Json) -> Result<orc_domain::Json, DefinitionErrors> {
        let passed = &self.read_nulls_of_scripts(passed.clone());
        let (Json::Object(passed), Some(inputs)) = (passed, &self.inputs) else {
            return self.resolve(passed);
        };
        let kind = |name: &str| inputs.iter().find(|input| input.name == name).map(|input| input.kind);
        let is_given = |name: &str, value: &Json| !value.is_null() || kind(name).is_none();
        let read = |(name, value): (&String, &Json)| {
            (name.clone(), kind(name).map_or_else(|| value.clone(), |kind| kind.read(value)))
        };
        self.resolve(&passed.iter().filter(|(name, value)| is_given(name, value)).map(read).collect())
    }

    /// A script's `null` is a word for a string input that needs a value, and null for all other inputs.
    fn read_nulls_of_scripts(&self, mut passed: Json) -> Json {
        let needs_text =
            |input: &Input| input.kind == InputKind::Text && input.required && input.default.is_none();
        for (name, value) in passed.as_object_mut().into_iter().flatten() {
            if value.as_str() == Some(expression::NULL_OF_SCRIPT) {
                let is_word =
                    self.inputs.iter().flatten().any(|input| input.name == *name && needs_text(input));
                *value = if is_word { Json::from("null") } else { Json::Null };
            }
        }
        passed
    }

    /// Checks the `with` of a step that uses the template `name`. Values with expressions are checked when the
    /// step runs.
    pub(super) fn check_passed(&self, report: &mut Report, with: &Node, name: &str) {
        let Some(inputs) = &self.inputs else { return };
        for entry in with.entries().unwrap_or_default() {
            let Some(input) = inputs.iter().find(|input| input.name == entry.key) else {
                let suggestion = did_you_mean(&entry.key, inputs.iter().map(|input| input.name.as_str()));
                let message = format!("`{name}` has no input `{}`{suggestion}", entry.key);
                report.at_key(entry, code::UNKNOWN_INPUT, message);
                continue;
            };
            let value = entry.value.to_json();
            if !value.is_null()
                && !template::has_any(&value.to_string())
                && let Err(message) = input.check(&input.kind.read(&value))
            {
                report.at(&entry.value, code::WRONG_TYPE, message);
            }
        }
        for input in inputs.iter().filter(|input| input.required && input.default.is_none()) {
            if with.get(&input.name).is_none_or(|given| given.value == Value::Null) {
                report.at(with, code::MISSING_FIELD, format!("`{name}` needs the input `{}`", input.name));
                report.hint(format!("write `with: {{ {}: … }}`", input.name));
            }
        }
    }

    /// Returns the declared type of an input, which defaults to `any`. Returns `None` for an unknown input.
    pub fn type_of(&self, name: &str) -> Option<&'static str> {
        Some(self.inputs.as_ref()?.iter().find(|input| input.name == name)?.kind.word())
    }

    /// Validates the given inputs and fills in defaults. Returns a JSON object.
    pub fn resolve(&self, given: &Json) -> Result<orc_domain::Json, DefinitionErrors> {
        let empty = Map::new();
        let given = match given {
            Json::Null => &empty,
            Json::Object(map) => map,
            Json::Bool(_) | Json::Number(_) | Json::String(_) | Json::Array(_) => {
                return Err(DefinitionErrors(vec![input_error(
                    "",
                    code::WRONG_TYPE,
                    "inputs must be an object".to_owned(),
                )]));
            }
        };
        let Some(inputs) = &self.inputs else {
            return Ok(orc_domain::Json::from(Json::Object(given.clone()).to_string()));
        };
        let mut errors = Vec::new();
        for name in given.keys().filter(|name| !inputs.iter().any(|input| input.name == **name)) {
            let suggestion = did_you_mean(name, inputs.iter().map(|input| input.name.as_str()));
            errors.push(input_error(
                name,
                code::UNKNOWN_INPUT,
                format!("unknown input `{name}`{suggestion}"),
            ));
        }
        let mut resolved = Map::new();
        for input in inputs {
            let value = given.get(&input.name).filter(|value| !input.is_omitted_by(value));
            match (value.map(|value| input.kind.normalize(value)), &input.default) {
                (Some(value), _) => match input.check(&value) {
                    Ok(()) => {
                        resolved.insert(input.name.clone(), value);
                    }
                    Err(message) => errors.push(input_error(&input.name, code::WRONG_TYPE, message)),
                },
                (None, Some(default)) => {
                    resolved.insert(input.name.clone(), default.clone());
                }
                (None, None) if input.required => {
                    errors.push(input_error(
                        &input.name,
                        code::MISSING_FIELD,
                        format!("input `{}` is required", input.name),
                    ));
                }
                (None, None) => {}
            }
        }
        if errors.is_empty() {
            return Ok(orc_domain::Json::from(Json::Object(resolved).to_string()));
        }
        Err(DefinitionErrors(errors))
    }
}

impl Input {
    /// Null stands for an omitted optional input, unless the input accepts null as a value.
    fn is_omitted_by(&self, value: &Json) -> bool {
        value.is_null() && !self.required && self.check(value).is_err()
    }

    fn check(&self, value: &Json) -> Result<(), String> {
        if !self.kind.accepts(value) {
            let shown: String = value.to_string().chars().take(60).collect();
            return Err(format!("input `{}` must be of type {}, not {shown}", self.name, self.kind.word()));
        }
        if !self.choices.is_empty() && !self.choices.contains(value) {
            let choices: Vec<String> = self.choices.iter().map(Json::to_string).collect();
            return Err(format!("input `{}` must be one of {}", self.name, choices.join(", ")));
        }
        Ok(())
    }
}

fn read_input(reader: &mut Reader<'_>, name: &str, node: &Node) -> Option<Input> {
    let plain =
        |kind| Input { name: name.to_owned(), kind, default: None, required: false, choices: Vec::new() };
    // `epochs: integer` is short for `epochs: { type: integer }`.
    if node.text().is_some() {
        return Some(plain(read_kind(reader, node)));
    }
    if node.value == Value::Null {
        return Some(plain(InputKind::Any));
    }
    if !reader.fields(
        node,
        &format!("input `{name}`"),
        &["type", "default", "required", "enum", "description"],
        &[],
    ) {
        return None;
    }
    reader.optional_text(node, "description");
    let kind = node.get("type").map_or(InputKind::Any, |node| read_kind(reader, node));
    let choices = node.get("enum").map(|node| read_choices(reader, node)).unwrap_or_default();
    let choices = choices.iter().map(|choice| kind.normalize(choice)).collect();
    let default = node.get("default").filter(|node| node.value != Value::Null);
    if let Some(default) = default.filter(|_| !matches!(kind, InputKind::Number | InputKind::Integer)) {
        reader.check_versions(default);
    }
    let required = reader.boolean(node, "required").unwrap_or(false);
    if let Some(default) = default.filter(|_| required && reader.report.is_written_by_hand()) {
        let warning =
            "with a `default`, a run can omit this input although it is `required`: remove one of the two";
        reader.report.warn_since_0_4(default, warning);
    }
    let input = Input {
        default: default.map(|node| kind.normalize(&node.to_json())),
        required,
        choices,
        ..plain(kind)
    };
    if let (Some(node), Some(value)) = (default, &input.default)
        && let Err(message) = input.check(value)
    {
        reader.report.at(node, code::WRONG_TYPE, format!("the default does not fit: {message}"));
    }
    Some(input)
}

fn read_kind(reader: &mut Reader<'_>, node: &Node) -> InputKind {
    let Some(word) = reader.text(node, "`type`") else { return InputKind::Any };
    if let Some((_, kind)) = KINDS.iter().find(|(name, _)| *name == word) {
        return *kind;
    }
    let suggestion = did_you_mean(word, KINDS.iter().map(|(name, _)| *name));
    reader.report.at(node, code::BAD_VALUE, format!("unknown input type `{word}`{suggestion}"));
    reader.report.hint(if matches!(word, "choice" | "environment") {
        "write `type: string`, and list the choices in `enum`"
    } else {
        "known types: string, integer, number, boolean, object, array, any"
    });
    InputKind::Any
}

fn read_choices(reader: &mut Reader<'_>, node: &Node) -> Vec<Json> {
    if let Value::List(items) = &node.value {
        return items.iter().map(Node::to_json).collect();
    }
    reader.wrong_type(node, "`enum`", "a list");
    Vec::new()
}

fn input_error(name: &str, code: &'static str, message: String) -> DefinitionError {
    let pointer = if name.is_empty() {
        String::new()
    } else {
        format!("/{}", name.replace('~', "~0").replace('/', "~1"))
    };
    DefinitionError { file: None, pointer, line: None, column: None, code, message, hint: None }
}
