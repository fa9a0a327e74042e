//! Handles `${{ secrets.NAME }}` in templates. A string that contains a secret evaluates to null, so that
//! secrets are never replicated. The node that delivers the task to a worker replaces the null with the real
//! string.

use orc_domain::Json;
use serde_json::Value;

use super::{
    scope::parsed,
    template::{self, Part, Template},
};

/// Returns `NAME` if the whole expression is `secrets.NAME`.
fn name_of(expression: &str) -> Option<&str> {
    let name = expression.strip_prefix("secrets.")?;
    let legal = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    (!name.is_empty() && name.chars().all(legal)).then_some(name)
}

/// Whether a template contains at least one secret and no other expressions.
pub(super) fn has_only_secrets(template: &Template<'_>) -> bool {
    let mut expressions = template.expressions().peekable();
    expressions.peek().is_some() && expressions.all(|expression| name_of(expression).is_some())
}

/// Fills in the task's payload with the secrets that the step's config refers to. Returns `None` if the
/// config uses no secrets.
///
/// # Errors
/// Returns the name of a secret if the `secret` callback cannot find it.
pub fn fill_secrets<'s>(
    config: &Json,
    payload: &Json,
    mut secret: impl FnMut(&str) -> Option<&'s str>,
) -> Result<Option<Json>, String> {
    if !config.as_str().contains("secrets.") {
        return Ok(None);
    }
    let mut texts = Vec::new();
    template::visit(&parsed(config), &mut |pointer, text| {
        let Some(template) = Template::parse(text).ok().filter(has_only_secrets) else {
            return Ok::<(), String>(());
        };
        let mut filled = String::new();
        for part in template.parts() {
            match part {
                Part::Text(piece) => filled.push_str(piece),
                Part::Expression(expression) => {
                    let name = name_of(expression).unwrap_or_default();
                    filled.push_str(secret(name).ok_or_else(|| name.to_owned())?);
                }
            }
        }
        texts.push((pointer.to_owned(), filled));
        Ok(())
    })?;
    if texts.is_empty() {
        return Ok(None);
    }
    let mut payload = parsed(payload);
    for (pointer, text) in texts {
        if let Some(place) = payload.pointer_mut(&pointer) {
            *place = Value::String(text);
        }
    }
    Ok(Some(Json::from(payload.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(name: &str) -> Option<&'static str> {
        (name == "TOKEN").then_some("t0p")
    }

    #[test]
    fn secrets_are_filled_in_only_where_the_config_names_them() {
        let config = r#"{"env":{"T":"${{ secrets.TOKEN }}","X":"${{ inputs.x }}"},"headers":["Bearer ${{secrets.TOKEN}}"]}"#;
        let payload = r#"{"env":{"T":null,"X":"${{ secrets.TOKEN }}"},"headers":[null]}"#;
        let filled =
            fill_secrets(&Json::from(config), &Json::from(payload), secret).expect("the secret is known");
        let expected = r#"{"env":{"T":"t0p","X":"${{ secrets.TOKEN }}"},"headers":["Bearer t0p"]}"#;
        assert_eq!(filled, Some(Json::from(expected)));
        assert_eq!(fill_secrets(&Json::from("{\"a\":1}"), &Json::from("{}"), secret), Ok(None));
    }

    #[test]
    fn an_unknown_secret_is_named() {
        let config = Json::from(r#"{"a":"${{ secrets.OTHER }}"}"#);
        assert_eq!(fill_secrets(&config, &Json::from("{\"a\":null}"), secret), Err("OTHER".to_owned()));
    }

    #[test]
    fn a_template_with_other_expressions_than_secrets_is_evaluated() {
        let left = |text: &str| has_only_secrets(&Template::parse(text).expect("the template parses"));
        assert!(left("${{ secrets.A }}") && left("${{secrets.A}}:${{ secrets.B }}"));
        assert!(!left("${{ secrets.A }} ${{ x }}") && !left("${{ secrets.A + 'x' }}") && !left("plain"));
    }
}
