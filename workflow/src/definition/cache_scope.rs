//! Reads a workflow's `cache.scope`, and evaluates it when a run starts. See decision 062.

use orc_domain::{CACHE_SCOPE_LABEL, Json, Labels, Text};
use sha2::{Digest, Sha256};

use super::{Compiled, handlers, read::Reader, tree::Node};
use crate::expression::text_before_run;

/// A longer scope is replaced by its hash.
const NAME_BYTES_MAX: usize = 200;

/// `source` is the document as canonical JSON.
pub(super) fn read(reader: &mut Reader<'_>, root: &Node, source: &str) -> Option<Text> {
    let Some(cache) = root.get("cache") else {
        let hook = root.get("triggers")?.get("webhook")?;
        let has_requests = ["pull_request", "merge_request"].iter().any(|word| source.contains(word));
        if has_requests && source.contains("\"cache\":") {
            let warning = "a pull request can store a cache that other runs restore: give the workflow a \
                           `cache.scope` that is empty only for trusted runs";
            reader.report.warn_of_risk(hook, warning);
        }
        return None;
    };
    if !reader.fields(cache, "the `cache` of a workflow", &["scope"], &[]) {
        return None;
    }
    let scope = reader.required(cache, "scope", "the `cache` of a workflow")?;
    handlers::template_before_run(reader, scope, "scope")
}

impl Compiled {
    /// Sets the label of a run's scope. An empty scope never removes a label, which would raise the run's trust.
    pub fn set_cache_scope(&self, labels: &mut Labels, inputs: &Json, trigger: Option<&Json>) {
        let Some(template) = &self.definition.options.cache_scope else { return };
        let trigger = trigger.map_or("null", Json::as_str);
        let hash = |text: &str| hex::encode(Sha256::digest(text));
        let parsed = crate::json::parse_stored(trigger).unwrap_or_default();
        let scope = match text_before_run(template, &self.definition, inputs, &parsed) {
            Ok(scope) if scope.is_empty() => return,
            Ok(scope) if scope.len() <= NAME_BYTES_MAX => scope,
            Ok(scope) => hash(&scope),
            // The trust of this run is unknown, so only an equal run may read what it stores.
            Err(_) => format!("unknown-{}", hash(&[inputs.as_str(), trigger].concat())),
        };
        labels.insert(CACHE_SCOPE_LABEL.into(), scope.into());
    }
}
