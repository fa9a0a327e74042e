//! Reads the inputs of a run from a file, a JSON object, or individual `-i` flags. A value given with `-i` is
//! converted to the type that the workflow declares.

use std::{collections::BTreeMap, path::PathBuf};

use clap::Args;
use orc_client::{Client, wire::RunView};
use orc_domain::ClusterConfig;
use orc_workflow::expression;
use serde_json::{Map, Number, Value};

use super::values;
use crate::{Failure, workflow::stored::name_and_version};
use orc_workflow::definition::{Compiler, InputSchema, inputs_of_yaml};

pub(crate) type Inputs = Map<String, Value>;

#[derive(Debug, Args)]
pub struct InputArgs {
    /// Input value, converted to its declared type. An untyped input is parsed as JSON if possible, otherwise
    /// as text
    #[arg(short = 'i', value_name = "KEY=VALUE", value_parser = values::pair)]
    input_value: Vec<(String, String)>,
    /// All inputs as a JSON object
    #[arg(long, value_name = "JSON")]
    input: Option<String>,
    /// JSON or YAML file with the inputs; - is stdin
    #[arg(long, value_name = "FILE")]
    input_file: Option<PathBuf>,
}

impl InputArgs {
    /// Merges the inputs from all sources. `-i` overrides `--input`, which overrides the input file.
    pub(crate) fn read(&self, types: &Types) -> Result<Inputs, Failure> {
        let mut inputs = Map::new();
        let from_file = self.input_file.as_deref().map(values::read_text).transpose()?;
        for (text, origin) in [(from_file.as_deref(), "--input-file"), (self.input.as_deref(), "--input")] {
            let Some(text) = text else { continue };
            let parsed = match orc_workflow::json::parse(text) {
                Err(_) if origin == "--input-file" && !text.trim_start().starts_with('{') => {
                    inputs_of_yaml(text, |name| types.of(name) == "string")
                        .map_err(|errors| errors.to_string())
                }
                parsed => parsed.map_err(|error| error.to_string()),
            };
            match parsed {
                Ok(Value::Object(map)) => inputs.extend(map),
                Ok(_) => return Err(Failure::Usage(format!("{origin}: the inputs must be a JSON object"))),
                Err(error) => return Err(Failure::Usage(format!("{origin}: {error}"))),
            }
        }
        inputs.extend(types.read_all(&self.input_value));
        Ok(inputs)
    }

    /// The inputs for a repository's file, whose types only the cluster knows. A null counts as absent.
    pub(crate) fn texts(&self) -> Result<BTreeMap<String, String>, Failure> {
        let text = |(name, value): (String, Value)| match value {
            Value::Null => None,
            Value::String(text) => Some((name, text)),
            other => Some((name, other.to_string())),
        };
        Ok(self.read(&Types::Texts)?.into_iter().filter_map(text).collect())
    }

    /// Fetches the input types of a stored workflow. The request is skipped unless the user passed an input
    /// as `-i KEY=VALUE` or in a file.
    pub(crate) async fn types_of_stored(&self, client: &Client, workflow: &str) -> Result<Types, Failure> {
        if self.input_file.is_some() {
            return Types::fetch(client, workflow).await;
        }
        Types::of_stored(client, workflow, &self.input_value).await
    }
}

/// The available information about the input types.
#[derive(Debug, Default)]
pub(crate) enum Types {
    #[default]
    Unknown,
    /// The types that the workflow declares.
    Declared(InputSchema),
    /// The inputs of an earlier run. A new value is converted to the type of the value that it replaces.
    Earlier(Inputs),
    /// Every value stays as it was written.
    Texts,
}

impl Types {
    /// Loads the declared types of a stored workflow, given as `NAME` or `NAME@VERSION`.
    pub(crate) async fn of_stored(
        client: &Client,
        workflow: &str,
        single: &[(String, String)],
    ) -> Result<Types, Failure> {
        if single.is_empty() {
            return Ok(Types::Unknown);
        }
        Types::fetch(client, workflow).await
    }

    async fn fetch(client: &Client, workflow: &str) -> Result<Types, Failure> {
        let (name, version) = name_and_version(workflow)?;
        let text = match client.workflows().definition(name, version).await {
            // A task may be allowed to start a workflow that it cannot read.
            Err(error) if crate::failure::is_forbidden(&error) => return Ok(Types::Unknown),
            text => text?,
        };
        // A newer node may store workflows that this version of the CLI cannot compile. The CLI can continue
        // without the input types, because the node also validates the inputs.
        let compiled = Compiler::new(&ClusterConfig::default()).text(&text);
        Ok(compiled.map_or(Types::Unknown, |compiled| Types::Declared(compiled.inputs)))
    }

    /// Returns the input types for a rerun. If the workflow's declaration is not available, the types are
    /// inferred from the inputs of the original run.
    pub(crate) async fn of_run(
        client: &Client,
        run: &RunView,
        single: &[(String, String)],
    ) -> Result<Types, Failure> {
        if let Some(workflow) = &run.workflow_version
            && let Ok(types @ Types::Declared(_)) = Types::of_stored(client, workflow, single).await
        {
            return Ok(types);
        }
        let earlier = run.inputs.as_ref().map(|inputs| serde_json::from_str(inputs.get()));
        Ok(match earlier {
            Some(Ok(earlier)) => Types::Earlier(earlier),
            Some(Err(_)) | None => Types::Unknown,
        })
    }

    /// Converts the `-i` values to their types.
    pub(crate) fn read_all(&self, single: &[(String, String)]) -> Inputs {
        single.iter().map(|(name, text)| (name.clone(), read(self.of(name), text))).collect()
    }

    fn of(&self, name: &str) -> &'static str {
        match self {
            Types::Unknown => "any",
            Types::Texts => "string",
            Types::Declared(schema) => schema.type_of(name).unwrap_or("any"),
            Types::Earlier(inputs) => match inputs.get(name) {
                Some(Value::String(_)) => "string",
                Some(Value::Number(_)) => "number",
                Some(Value::Bool(_) | Value::Object(_) | Value::Array(_) | Value::Null) | None => "any",
            },
        }
    }
}

/// Converts a command-line value to the given type. If the value does not fit the type, input validation
/// rejects it later.
fn read(kind: &str, text: &str) -> Value {
    match kind {
        // The shell has already removed one level of quotes. If the value is still quoted, the user meant it
        // as a JSON string.
        "string" => serde_json::from_str(text).map_or_else(|_| Value::from(text), Value::String),
        "integer" => number(expression::whole_number_of(&Value::from(text)), text),
        "number" => number(expression::number_of(&Value::from(text)), text),
        _ => values::input_or_text(text),
    }
}

fn number(read: Option<Number>, text: &str) -> Value {
    read.map_or_else(|| values::input_or_text(text), Value::Number)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const WORKFLOW: &str = "name: W
inputs:
  version: string
  count: { type: integer }
  rate: number
  on: boolean
  list: array
  free: {}
steps: [{ id: a }]
";

    fn declared() -> Types {
        let compiled =
            Compiler::new(&ClusterConfig::default()).text(WORKFLOW).expect("the workflow is valid");
        Types::Declared(compiled.inputs)
    }

    fn check(types: &Types, single: &[(&str, &str)], expected: Value) {
        let single: Vec<(String, String)> =
            single.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect();
        assert_eq!(Value::Object(types.read_all(&single)), expected);
    }

    #[test]
    fn a_string_input_gets_the_text_that_was_typed() {
        for text in ["3.10", "1234567", "{\"a\":1}", "true", "null", "[1]", "", " x "] {
            check(&declared(), &[("version", text)], json!({ "version": text }));
        }
        check(&declared(), &[("version", "\"3.10\"")], json!({"version": "3.10"}));
    }

    #[test]
    fn the_declared_type_says_how_a_value_is_read() {
        let given =
            [("count", "+7"), ("rate", "0.90"), ("on", "true"), ("list", "[1, \"a\"]"), ("free", "3.10")];
        check(
            &declared(),
            &given,
            json!({"count": 7, "rate": 0.9, "on": true, "list": [1, "a"], "free": "3.10"}),
        );
        check(&declared(), &[("count", "many"), ("rate", "inf")], json!({"count": "many", "rate": "inf"}));
        check(&Types::Unknown, &[("a", "3.10"), ("b", "3")], json!({"a": "3.10", "b": 3}));
        let Value::Object(earlier) = json!({"version": "3.9", "n": 1, "new": null}) else {
            panic!("an object")
        };
        let given = [("version", "3"), ("n", "1.50"), ("new", "2")];
        check(&Types::Earlier(earlier), &given, json!({"version": "3", "n": 1.5, "new": 2}));
    }

    #[test]
    fn an_input_file_may_be_yaml() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let read = |text: &str| {
            std::fs::write(file.path(), text).expect("the file is writable");
            let args =
                InputArgs { input_value: Vec::new(), input: None, input_file: Some(file.path().into()) };
            args.read(&declared()).ok().map(Value::Object)
        };
        let expected = json!({"version": "3.10", "rate": 0.1, "list": ["a"], "count": null});
        assert_eq!(read("version: 3.10\nrate: 0.10\nlist: [a]\ncount: null"), Some(expected));
        assert_eq!(["a: [", "words", "{\"a\": tru}"].map(read), [None, None, None]);
    }

    #[test]
    fn the_inputs_of_a_repository_keep_their_spelling() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "version: 3.10\nlist: [a]\ncount: null").expect("the file is writable");
        let args = InputArgs {
            input_value: vec![("rate".to_owned(), "0.90".to_owned())],
            input: Some("{\"on\": true}".to_owned()),
            input_file: Some(file.path().into()),
        };
        let expected = json!({"version": "3.10", "list": "[\"a\"]", "rate": "0.90", "on": "true"});
        assert_eq!(json!(args.texts().expect("the inputs are valid")), expected);
    }

    #[test]
    fn single_values_win_over_an_object() {
        let args = |input: &str| InputArgs {
            input_value: vec![("epochs".to_owned(), "3".to_owned())],
            input: Some(input.to_owned()),
            input_file: None,
        };
        let read = args("{\"epochs\": 1, \"z\": null}").read(&Types::Unknown).expect("the inputs are valid");
        assert_eq!(Value::Object(read), json!({"epochs": 3, "z": null}));
        assert!(args("[1]").read(&Types::Unknown).is_err());
    }
}
