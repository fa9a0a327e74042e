//! Checks data against the JSON Schema of an approval's form. A crate that is optimized for speed would get 1 MB of
//! machine code from these calls (decision 128).

use jsonschema::{PatternOptions, Validator};
use orc_api::ProblemError;
use orc_internal::json_text;
use serde_json::Value;

/// The maximum number of violations that are reported.
const VIOLATIONS_MAX: usize = 20;

pub struct FormSchema(Validator);

impl FormSchema {
    /// Returns `None` if the schema is invalid.
    #[must_use]
    pub fn new(schema: &Value) -> Option<FormSchema> {
        FormSchema::build(schema).ok()
    }

    /// Says why the schema is invalid.
    pub(crate) fn mistake(schema: &Value) -> Option<String> {
        FormSchema::build(schema).err()
    }

    fn build(schema: &Value) -> Result<FormSchema, String> {
        // Users write these schemas, so use a linear-time regex engine. A backtracking engine could hang on a
        // badly written pattern.
        let options = jsonschema::options().with_pattern_options(PatternOptions::regex());
        let options = options.with_content_media_type("application/json", json_text::is_json);
        options.build(schema).map(FormSchema).map_err(|error| error.to_string())
    }

    /// The pointers begin with `/data`, the field of a decision that holds the data.
    #[must_use]
    pub fn violations(&self, data: &Value) -> Vec<ProblemError> {
        let violations = self.0.iter_errors(data).take(VIOLATIONS_MAX).map(|violation| ProblemError {
            pointer: format!("/data{}", violation.instance_path()),
            line: None,
            column: None,
            detail: violation.to_string(),
        });
        violations.collect()
    }
}
