//! Evaluates `title` and the expressions in `labels` when a run starts. The title is stored as a label too. A
//! label that cannot be evaluated is omitted, and the run starts without it.

use crate::expression::text_before_run;
use orc_domain::{Json, Labels, TITLE_LABEL, Text};
use serde_json::Value;
use tracing::debug;

use super::{Compiled, handlers::template_before_run, read::Reader, repository::Git, template, tree::Node};

/// The maximum length of a computed label, in characters.
const LENGTH_MAX: usize = 200;
/// The maximum number of labels with expressions. Each start of a run evaluates all of them.
const COMPUTED_MAX: usize = 16;

/// Reads the `labels` and `title` of a workflow. Returns the fixed labels, and the templates of the others.
pub(super) fn read(reader: &mut Reader<'_>, root: &Node) -> (Labels, Labels) {
    let (mut fixed, mut templates) = (reader.labels(root, "labels"), Labels::new());
    let mut entries: Vec<_> = root.get("labels").and_then(Node::entries).into_iter().flatten().collect();
    entries.sort_by_key(|entry| &entry.key); // as in the stored document
    for entry in entries.iter().filter(|entry| entry.value.text().is_some_and(template::has_any)) {
        // Any text is a valid label, so an invalid template causes no error.
        if templates.len() == COMPUTED_MAX {
            let warning = format!(
                "only {COMPUTED_MAX} labels are computed, and the others stay plain text: remove some"
            );
            reader.report.warn_once(&entry.value, &warning);
        } else if reader.if_valid(|reader| template_before_run(reader, &entry.value, "label")).is_some() {
            templates.extend(fixed.remove_entry(entry.key.as_str()));
            reader.revisions.insert("labels of runs take expressions");
        } else {
            let warning = format!(
                "the label `{}` stays plain text: to compute it, write a valid expression over `inputs` and `trigger`",
                entry.key
            );
            reader.report.warn_once(&entry.value, &warning);
        }
    }
    let title = root.get("title").and_then(|title| template_before_run(reader, title, "title"));
    templates.extend(title.map(|title| (Text::from(TITLE_LABEL), title)));
    (fixed, templates)
}

impl Compiled {
    /// Returns the labels that the workflow gives a run. One of the labels holds the run's title.
    pub fn labels_of_run(&self, inputs: &Json, trigger: Option<&Json>) -> Labels {
        let git = trigger.filter(|_| self.is_of_repository).and_then(Git::of_trigger);
        git.iter()
            .flat_map(Git::labels)
            .chain(self.labels.clone())
            .chain(self.computed_labels(inputs, trigger))
            // Lists find a repository's runs through this label, so the file cannot replace it.
            .chain(git.iter().filter_map(|git| Some((Text::from("repo"), shortened(&git.repo)?))))
            .collect()
    }

    /// Fills in [`Compiled::label_templates`].
    pub fn computed_labels(&self, inputs: &Json, trigger: Option<&Json>) -> Labels {
        let trigger = trigger.filter(|_| !self.label_templates.is_empty());
        let trigger: Value =
            trigger.and_then(|trigger| crate::json::parse_stored(trigger.as_str()).ok()).unwrap_or_default();
        let mut labels = Labels::new();
        for (name, template) in &self.label_templates {
            match text_before_run(template, &self.definition, inputs, &trigger) {
                Ok(text) => labels.extend(shortened(&text).map(|text| (name.clone(), text))),
                Err(error) => debug!(workflow = self.workflow, label = %name, %error, "a run lacks a label"),
            }
        }
        labels
    }
}

/// Joins the text into one line and truncates it. `None` if the line is empty.
pub(super) fn shortened(title: &str) -> Option<Text> {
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
    fn labels_are_computed_like_the_title() {
        let labels = json!({"event": "${{ trigger.event }}", "absent": "${{ trigger.body.x }}", "late": "${{ run.id }}"});
        let text = json!({"name": "W", "labels": labels, "steps": [{"id": "a"}]}).to_string();
        let compiled = Compiler::new(&Default::default()).text(&text).expect("the workflow compiles");
        let found = compiled.labels_of_run(&"{}".into(), Some(&r#"{"event":"push","body":{}}"#.into()));
        assert_eq!(json!(found), json!({"event": "push", "late": "${{ run.id }}"}));
        assert!(compiled.warnings.concat().contains("`late` stays plain text"));
        assert_eq!(compiled.definition.options.has_title, Some(true));
    }

    #[test]
    fn long_titles_are_truncated_and_failing_titles_are_omitted() {
        check("${{ trigger.body.title }}", None);
        check("${{ has(trigger.body.title) ? trigger.body.title : '' }}", None);
        check(&"é".repeat(250), Some(&("é".repeat(199) + "…")));
    }
}
