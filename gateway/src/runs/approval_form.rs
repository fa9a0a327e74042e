//! Checks the data submitted with an approval against the approval's form, which is a JSON schema.

use orc_api::{Raw, codes};
use orc_domain::Json;
use orc_workflow::form_data::FormSchema;
use serde_json::Value;

use crate::http::problem::Refusal;

/// Validates an approver's data against the JSON schema in the approval's `form`, if there is one. If the
/// schema itself is invalid, any data is accepted, since the approver cannot fix the schema.
pub fn check(request: &Json, data: Option<&Raw>) -> Result<(), Refusal> {
    let request: Value = orc_internal::json_text::parse_stored(request.as_str()).unwrap_or_default();
    let Some(schema) = request.get("form").and_then(FormSchema::new) else { return Ok(()) };
    let data = data.map_or(Ok(Value::Null), |data| serde_json::from_str(data.get()));
    let data = data.map_err(|error| Refusal::bad_request(error.to_string()))?;
    let violations = schema.violations(&data);
    if violations.is_empty() {
        return Ok(());
    }
    let refusal = Refusal::new(codes::VALIDATION_FAILED, "the data does not fit the form of the approval");
    Err(refusal.errors(violations).hint("GET /api/v1/approvals shows the form as `request.form`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_must_fit_the_form_if_there_is_one() {
        let raw = |text: &str| orc_api::raw(&serde_json::from_str::<Value>(text).expect("JSON"));
        let pointers = |request: &str, data: Option<&str>| -> Vec<String> {
            let data = data.map(|text| raw(text).expect("the data is JSON"));
            match check(&Json::from(request), data.as_ref()) {
                Ok(()) => Vec::new(),
                Err(refusal) => {
                    refusal.into_parts().0.errors.into_iter().map(|error| error.pointer).collect()
                }
            }
        };
        let form = r#"{"prompt":"?","form":{"type":"object","required":["version"],
            "properties":{"version":{"type":"string","pattern":"^[0-9.]+$"}}}}"#;
        assert_eq!(pointers(form, Some(r#"{"version":"1.2"}"#)), [""; 0]);
        assert_eq!(pointers(form, Some(r#"{"version":7}"#)), ["/data/version"]);
        assert_eq!(pointers(form, Some(r#"{"version":"x"}"#)), ["/data/version"]);
        assert_eq!(pointers(form, None), ["/data"]);
        assert_eq!(pointers(r#"{"prompt":"?"}"#, None), [""; 0]);
        assert_eq!(
            pointers(r#"{"form":{"type":"nonsense"}}"#, Some("1")),
            [""; 0],
            "an invalid schema accepts any data"
        );
    }

    #[test]
    fn json_inside_a_text_cannot_have_the_reserved_key() {
        let request = Json::from(
            r#"{"form":{"$schema":"http://json-schema.org/draft-07/schema#","contentMediaType":"application/json"}}"#,
        );
        let fits = |text: &str| check(&request, Some(&orc_api::raw(text).unwrap())).is_ok();
        assert!(fits(r#"{"a": "1"}"#));
        assert!(!fits(r#"{"$serde_json::private::RawValue": "1"}"#));
    }
}
