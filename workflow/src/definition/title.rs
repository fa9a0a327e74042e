//! Evaluates the `title` template when a run starts. The result is stored as a label of the run. A title that
//! cannot be evaluated is omitted, and the run starts without it.

use crate::expression::text_before_run;
use orc_domain::{Json, Labels, TITLE_LABEL, Text};
use serde_json::Value;
use tracing::debug;

use super::Compiled;

/// The maximum length of a title, in characters.
const LENGTH_MAX: usize = 200;

impl Compiled {
    /// Returns the labels that the workflow gives a run. One of the labels holds the run's title.
    pub fn labels_of_run(&self, inputs: &Json, trigger: Option<&Json>) -> Labels {
        let mut labels = self.labels.clone();
        if let Some(title) = self.title_of_run(inputs, trigger) {
            labels.insert(Text::from(TITLE_LABEL), title);
        }
        labels
    }

    pub fn title_of_run(&self, inputs: &Json, trigger: Option<&Json>) -> Option<Text> {
        let template = self.title.as_deref()?;
        let trigger = trigger.and_then(|trigger| serde_json::from_str(trigger.as_str()).ok());
        match text_before_run(template, &self.definition, inputs, &trigger.unwrap_or(Value::Null)) {
            Ok(title) => shortened(&title),
            Err(error) => {
                debug!(workflow = self.workflow, %error, "a run has no title");
                None
            }
        }
    }
}

/// Joins the text into one line and truncates it. `None` if the line is empty.
fn shortened(title: &str) -> Option<Text> {
    let words: Vec<&str> = title.split_whitespace().collect();
    let line = words.join(" ");
    if line.chars().count() <= LENGTH_MAX {
        return Some(Text::from(line)).filter(|line| !line.is_empty());
    }
    let short: String = line.chars().take(LENGTH_MAX - 1).collect();
    Some(Text::from(format!("{}…", short.trim_end())))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::definition::Compiler;

    fn check(title: &str, expected: Option<&str>) {
        let text = json!({"name": "W", "title": title, "labels": {"team": "ml"}, "steps": [{"id": "a"}]});
        let compiled =
            Compiler::new(&Default::default()).text(&text.to_string()).expect("the workflow compiles");
        let inputs = Json::from(r#"{"sha":"6063e25","notes":"two\nlines"}"#);
        let trigger = Json::from(r#"{"body":{"number":7}}"#);
        let labels = compiled.labels_of_run(&inputs, Some(&trigger));
        assert_eq!(labels.get(TITLE_LABEL).map(|title| &**title), expected, "{title}");
        assert_eq!(labels.get("team").map(|team| &**team), Some("ml"));
    }

    #[test]
    fn a_title_is_filled_in_from_inputs_and_trigger() {
        check("App CI ${{ inputs.sha }}", Some("App CI 6063e25"));
        check("PR ${{ trigger.body.number }}: ${{ inputs.notes }}", Some("PR 7: two lines"));
        check("plain", Some("plain"));
    }

    #[test]
    fn long_titles_are_truncated_and_failing_titles_are_omitted() {
        check("${{ trigger.body.title }}", None);
        check("${{ has(trigger.body.title) ? trigger.body.title : '' }}", None);
        check(&"é".repeat(250), Some(&("é".repeat(199) + "…")));
    }
}
