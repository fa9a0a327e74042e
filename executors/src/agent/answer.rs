//! Converts an agent's answer to the task's output. The output is either text or JSON that matches a schema.

use jsonschema::{PatternOptions, Validator};
use orc_client::TaskError;
use orc_client::wire::codes;
use orc_internal::json_text;
use serde_json::{Map, Value, json};

use super::account::Account;
use super::stream::{self, ResultMessage};
use crate::process::Finished;
use crate::redaction::Redaction;
use crate::{RESULT_BYTES_MAX, cut, too_large};

/// The maximum number of schema errors listed in one message.
const SCHEMA_ERRORS_MAX: usize = 5;
/// The maximum length of the description of one schema error.
const SCHEMA_ERROR_BYTES_MAX: usize = 300;
const FINAL_VALUE_TRIES_MAX: usize = 64;
const GUESSED_MODELS: &str = "guessedModels";

/// The JSON Schema that an answer must match.
pub(super) struct OutputSchema(Validator);

impl OutputSchema {
    pub(super) fn new(schema: &Value) -> Result<Self, TaskError> {
        // Schemas come from users, so a pattern could be crafted to cause excessive backtracking. Use a regex
        // engine that runs in linear time.
        let options = jsonschema::options().with_pattern_options(PatternOptions::regex());
        let options = options.with_content_media_type("application/json", json_text::is_json);
        let is_schema = |error| format!("outputSchema is not a valid JSON Schema: {error}");
        let validator = options.build(schema);
        validator.map(Self).map_err(|error| TaskError::permanent(codes::INVALID_PAYLOAD, is_schema(error)))
    }

    fn check(&self, value: &Value) -> Result<(), TaskError> {
        let errors = self.0.iter_errors(value).take(SCHEMA_ERRORS_MAX).map(|error| {
            let text = cut::head(&error.to_string(), SCHEMA_ERROR_BYTES_MAX);
            match error.instance_path().as_str() {
                "" => text,
                place => format!("{place}: {text}"),
            }
        });
        let errors: Vec<String> = errors.collect();
        if errors.is_empty() { Ok(()) } else { Err(invalid(&errors.join("; "))) }
    }
}

/// The answer of an agent.
#[derive(Default)]
pub(super) struct Answer {
    text: String,
    /// Whether only the end of the text was kept.
    truncated: bool,
    pub(super) metadata: Map<String, Value>,
    redaction: Redaction,
}

impl Answer {
    /// Extracts the agent's answer from the last `result` message of its `stream-json` output. Without such a
    /// message, the whole output is the answer.
    pub(super) fn of(finished: &Finished, result: Option<&ResultMessage>) -> Self {
        let text = result.map_or_else(|| finished.stdout.text().trim_end().to_owned(), ResultMessage::text);
        let truncated = result.is_none() && finished.stdout.is_longer_than(usize::MAX);
        let metadata = result.map(ResultMessage::metadata).unwrap_or_default();
        Self { text, truncated, metadata, ..Self::default() }
    }

    /// Hides masked values in the outputs. The text keeps the short ones, or its JSON could become invalid.
    pub(super) fn hiding(self, redaction: &Redaction) -> Self {
        Self { redaction: redaction.clone(), ..self }
    }

    /// Like [`Answer::of`], but the agent's messages so far stand in for a missing final answer.
    pub(super) fn of_failed(finished: &Finished, result: Option<&ResultMessage>) -> Self {
        let answer = Self::of(finished, result);
        if result.is_some() && !answer.text.is_empty() {
            return answer;
        }
        Self { text: stream::text_so_far(&finished.stdout.text()).unwrap_or(answer.text), ..answer }
    }

    /// An answer from an agent that reports nothing but its text.
    pub(super) fn from_text(text: String) -> Self {
        Self { text, ..Self::default() }
    }

    /// Replaces this answer with that of the attempt's next process, and adds up their reports.
    pub(super) fn follow_with(&mut self, next: Self) {
        (self.text, self.truncated) = (next.text, next.truncated);
        add_fields(&mut self.metadata, next.metadata);
    }

    /// Adds the cost of the attempt, and that of all attempts, as far as they are known.
    pub(super) fn set_costs(&mut self, account: &Account) {
        for (field, usd) in [("costUsd", account.cost_usd()), ("totalCostUsd", account.total_usd())] {
            self.metadata.extend(usd.map(|usd| (field.to_owned(), usd.into())));
        }
        let guessed = account.guessed_models();
        if !guessed.is_empty() {
            self.metadata.insert(GUESSED_MODELS.to_owned(), guessed.into());
        }
    }

    /// Adds the cost to an error. The cluster records the error of every attempt, but only the last output.
    pub(super) fn with_cost(&self, mut error: TaskError) -> TaskError {
        if let Some(cost) = self.metadata.get("costUsd").and_then(Value::as_f64).filter(|cost| *cost > 0.0) {
            let is_guess = self.metadata.contains_key(GUESSED_MODELS);
            let mark = if is_guess {
                ", which includes a guess: an answer broke off, or `orc worker --model-prices` lacks a price"
            } else {
                ""
            };
            error.message += &format!(" (this attempt cost {cost:.4} USD{mark})");
        }
        error
    }

    /// Builds the task's output from the text of the answer. If the text is too long, only its end is kept.
    pub(super) fn to_text_output(&self) -> Result<Value, TaskError> {
        let hidden = self.redaction.without_masks(self.text.clone());
        let (mut text, mut truncated) = (hidden.as_str(), self.truncated);
        loop {
            let mut output = json!({ "text": text, "agent": self.metadata });
            if truncated {
                output["truncated"] = true.into();
            }
            if fits(&output) {
                return Ok(output);
            }
            if text.is_empty() {
                return Err(too_large());
            }
            let half = (text.len() / 2).min(RESULT_BYTES_MAX);
            text = cut::from_boundary(&text[text.ceil_char_boundary(text.len() - half)..]);
            truncated = true;
        }
    }

    /// Builds the task's output from the JSON in the agent's answer. The JSON must match the output schema.
    pub(super) fn to_json_output(&self, output_schema: &OutputSchema) -> Result<Value, TaskError> {
        let value = json_in(&self.text).ok_or_else(|| invalid("it has no JSON"))?;
        output_schema
            .check(&value)
            .map_err(|error| TaskError { message: self.redaction.without_masks(error.message), ..error })?;
        let mut output = match self.redaction.data_without_masks(value) {
            Value::Object(object) => object,
            other => Map::from_iter([("value".to_owned(), other)]),
        };
        output.entry("agent").or_insert(Value::Object(self.metadata.clone()));
        let output = Value::Object(output);
        if fits(&output) { Ok(output) } else { Err(too_large()) }
    }
}

fn add_fields(sums: &mut Map<String, Value>, fields: Map<String, Value>) {
    for (name, value) in fields {
        match (sums.entry(name).or_insert(Value::Null), value) {
            (Value::Object(sums), Value::Object(fields)) => add_fields(sums, fields),
            (Value::Array(all), Value::Array(mut items)) => {
                items.retain(|item| !all.contains(item));
                all.extend(items);
            }
            (sum, value) => {
                *sum = sum.as_u64().zip(value.as_u64()).map_or(value, |(a, b)| a.saturating_add(b).into());
            }
        }
    }
}

fn fits(output: &Value) -> bool {
    output.to_string().len() <= RESULT_BYTES_MAX
}

/// Builds the error for an answer that does not match the schema. The error is retryable, because the agent
/// may do better next time.
fn invalid(why: &str) -> TaskError {
    TaskError::new(codes::INVALID_OUTPUT, format!("the answer does not fit outputSchema: {why}"))
}

/// Parses the whole text as JSON. If that fails, parses its last fenced `json` block or its final value.
/// Large integers are not converted to strings, because the schema defines the types.
fn json_in(text: &str) -> Option<Value> {
    json_text::parse(text.trim())
        .ok()
        .or_else(|| json_text::parse(last_block(text)?).ok())
        .or_else(|| final_value(text))
}

/// Parses an object or a list that begins a line and ends the text.
fn final_value(text: &str) -> Option<Value> {
    let rests = text.rmatch_indices('\n').map(|(at, _)| &text[at + 1..]);
    let candidates = rests.filter(|rest| rest.starts_with(['{', '[']));
    candidates.take(FINAL_VALUE_TRIES_MAX).find_map(|rest| json_text::parse(rest).ok())
}

fn last_block(text: &str) -> Option<String> {
    let lines: Vec<&str> = text.lines().collect();
    let start = lines.iter().rposition(|line| line.trim().eq_ignore_ascii_case("```json"))? + 1;
    let block: Vec<&str> =
        lines.iter().skip(start).take_while(|line| !line.trim_start().starts_with("```")).copied().collect();
    Some(block.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::masks::Masks;

    fn answer(text: &str) -> Answer {
        let metadata = Map::from_iter([("turns".to_owned(), json!(2))]);
        Answer { text: text.to_owned(), metadata, ..Answer::default() }
    }

    #[test]
    fn a_short_masked_value_is_hidden_and_keeps_the_answer_valid() {
        let masks = Masks::default();
        for value in ["4711", "true"] {
            masks.add(value).unwrap();
        }
        let redaction = Redaction::default().with_masks(Some(masks));
        let given = answer(r#"{"pin": 4711, "ok": true}"#).hiding(&redaction);
        assert_eq!(given.to_text_output().unwrap()["text"], r#"{"pin": ***, "ok": ***}"#);
        let schema =
            |kind: &str| OutputSchema::new(&json!({ "properties": { "pin": { "type": kind } } })).unwrap();
        let output = given.to_json_output(&schema("integer")).unwrap();
        assert_eq!((&output["pin"], &output["ok"]), (&json!("***"), &json!(true)));
        assert!(!given.to_json_output(&schema("string")).unwrap_err().message.contains("4711"));
    }

    #[test]
    fn json_is_the_text_or_its_last_fenced_block() {
        for (text, expected) in [
            (" {\"a\": 1}\n", Some(json!({ "a": 1 }))),
            ("All done.\n\n{\"ok\":\n[1]}", Some(json!({ "ok": [1] }))),
            ("7", Some(json!(7))),
            ("So:\n```json\n1\n```\nno:\n```json\n{\"a\":\n\"```\"}\n```\nbye", Some(json!({ "a": "```" }))),
            ("```JSON\n[1]", Some(json!([1]))),
            ("  ```json\n  2\n  ```", Some(json!(2))),
            ("```json\n1\n```\n```json\nno\n```", None),
            ("```\n1\n```", None),
            (r#"{"$serde_json::private::RawValue": "1"}"#, None),
            ("", None),
        ] {
            assert_eq!(json_in(text), expected, "{text}");
        }
    }

    #[test]
    fn an_answer_that_matches_the_schema_becomes_the_output() {
        let output_schema =
            |schema: Value| OutputSchema::new(&schema).map_err(|error| (error.code, error.retryable));
        let count =
            json!({ "type": "object", "required": ["n"], "properties": { "n": { "type": "integer" } } });
        let count = output_schema(count).expect("a schema");
        let to_json_output = |text: &str, output_schema: &OutputSchema| {
            answer(text).to_json_output(output_schema).map_err(|error| error.message)
        };
        assert_eq!(to_json_output("{\"n\":1}", &count), Ok(json!({ "n": 1, "agent": { "turns": 2 } })));
        assert_eq!(to_json_output("{\"n\":1,\"agent\":\"x\"}", &count), Ok(json!({ "n": 1, "agent": "x" })));
        assert_eq!(
            to_json_output("{\"n\":\"many\"}", &count),
            Err("the answer does not fit outputSchema: /n: \"many\" is not of type \"integer\"".to_owned())
        );
        assert_eq!(
            to_json_output("n is 1", &count),
            Err("the answer does not fit outputSchema: it has no JSON".to_owned())
        );
        assert!(to_json_output("{\"n\":12345678901234567890123}", &count).is_ok());
        let list = output_schema(json!({ "type": "array" })).expect("a schema");
        assert_eq!(to_json_output("[1]", &list), Ok(json!({ "value": [1], "agent": { "turns": 2 } })));
        assert_eq!(output_schema(json!({ "type": 7 })).err(), Some(("INVALID_PAYLOAD".to_owned(), false)));
        let any = output_schema(json!(true)).expect("a schema");
        let long = Value::from("x".repeat(RESULT_BYTES_MAX)).to_string();
        assert_eq!(answer(&long).to_json_output(&any).expect_err("too long").code, "RESULT_TOO_LARGE");
    }

    #[test]
    fn the_end_of_a_long_text_is_kept() {
        let output = answer(&format!("{}end", "ä\"".repeat(RESULT_BYTES_MAX)))
            .to_text_output()
            .expect("the output is shortened");
        let text = output["text"].as_str().expect("text");
        assert!(text.ends_with("\"end") && text.len() > RESULT_BYTES_MAX / 8, "{}", text.len());
        assert_eq!((&output["truncated"], &output["agent"]), (&json!(true), &json!({ "turns": 2 })));
        assert_eq!(answer("short").to_text_output(), Ok(json!({ "text": "short", "agent": { "turns": 2 } })));
    }

    #[test]
    fn json_inside_a_text_cannot_have_the_reserved_key() {
        let draft = "http://json-schema.org/draft-07/schema#";
        let schema = json!({ "$schema": draft, "contentMediaType": "application/json" });
        let schema = OutputSchema::new(&schema).expect("a schema");
        assert!(schema.check(&json!(r#"{"a": "1"}"#)).is_ok());
        assert!(schema.check(&json!(r#"{"$serde_json::private::RawValue": "1"}"#)).is_err());
    }
}
