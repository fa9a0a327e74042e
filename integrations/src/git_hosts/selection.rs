//! Decides which runs are reported, and under which name. A green status can allow a merge, so a caller who
//! starts a run must not be able to choose its commit or its name, unless the operator allows that.

use std::collections::BTreeMap;

use orc_client::wire::RunView;
use orc_internal::commit_status::InRepository;
use orc_internal::wildcard::matches;
use serde::{Deserialize, Serialize};

use super::commit::{Commit, Service};

/// A node gives this label to the run of a webhook delivery. Retries and reruns inherit it.
const DELIVERY_LABEL: &str = "orc.delivery";
const NAME_LENGTH_MAX: usize = 32;

#[derive(Debug, Clone, clap::Args)]
pub(super) struct Selection {
    /// Report only the stored workflows with this id; * matches any text. Can be repeated
    #[arg(long = "workflow", value_name = "PATTERN", value_delimiter = ',', value_parser = parse_workflow)]
    workflows: Vec<String>,
    /// Write only to the repositories with this path; * matches any text. Can be repeated
    #[arg(long = "repo", value_name = "PATTERN", value_delimiter = ',', value_parser = parse_repository)]
    repositories: Vec<String>,
    /// Also report runs whose labels name a commit. Every caller who can start a run can then choose its commit
    #[arg(long)]
    trust_labels: bool,
    /// Statuses are called NAME/WORKFLOW. Bridges that run side by side need different names
    #[arg(long, default_value = "orc", value_parser = parse_name)]
    pub(super) name: String,
}

/// The place of one status. Runs with the same target replace each other.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Target {
    #[serde(flatten)]
    pub(super) commit: Commit,
    /// The name of the status, such as `orc/ci`.
    pub(super) context: String,
}

impl InRepository for Target {
    fn repository(&self) -> &str {
        &self.commit.repository
    }
}

impl Selection {
    /// Whether a run is worth reading. The event of its creation has these two facts.
    pub(super) fn is_candidate(
        &self,
        service: Service,
        started_by: &str,
        labels: &BTreeMap<String, String>,
    ) -> bool {
        started_by == "webhook"
            || labels.contains_key(DELIVERY_LABEL)
            || (self.trust_labels && labels.contains_key(service.sha_label()))
    }

    pub(super) fn target(&self, service: Service, run: &RunView) -> Option<Target> {
        // An inline definition has no version. It could take the name of any workflow.
        let (workflow, _version) = run.workflow_version.as_ref()?.rsplit_once('@')?;
        if run.parent.is_some() || !allows(&self.workflows, workflow) {
            return None;
        }
        let trigger = run
            .trigger
            .as_ref()
            .and_then(|trigger| orc_internal::json_text::parse_stored(trigger.get()).ok());
        let delivered = trigger.and_then(|trigger| Commit::of_trigger(service, &trigger));
        let commit = delivered.or_else(|| self.labelled(service, run))?;
        let context = format!("{}/{workflow}", self.name);
        Some(Target { commit, context }).filter(|target| self.includes(target))
    }

    /// A stored target needs this check too, because an earlier bridge may have had other flags.
    pub(super) fn includes(&self, Target { commit, context }: &Target) -> bool {
        let workflow = context.strip_prefix(&self.name).and_then(|rest| rest.strip_prefix('/'));
        workflow.is_some_and(|workflow| allows(&self.workflows, workflow))
            && allows(&self.repositories, &commit.repository)
    }

    fn labelled(&self, service: Service, run: &RunView) -> Option<Commit> {
        if !self.trust_labels || !run.labels.contains_key(service.sha_label()) {
            return None;
        }
        let commit = Commit::of_labels(service, &run.labels);
        if commit.is_none() {
            let id = service.id();
            tracing::warn!(
                run = run.id,
                "not reported: {id}.repo must be a path, and {id}.sha a full commit id"
            );
        }
        commit
    }
}

/// A pattern that can match nothing is an error, because the bridge would run and never report.
fn parse_workflow(text: &str) -> Result<String, &'static str> {
    let hint = "write the id of a stored workflow, such as pr-pipeline, and not its name";
    is_pattern(text).then(|| text.to_owned()).ok_or(hint)
}

fn parse_repository(text: &str) -> Result<String, &'static str> {
    let is_path = text.contains(['/', '*']) && text.split('/').all(is_pattern);
    is_path.then(|| text.to_owned()).ok_or("write a path, such as acme/shop or 'acme/*'")
}

fn is_pattern(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.*".contains(&byte))
}

fn parse_name(text: &str) -> Result<String, String> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if is_plain && (1..=NAME_LENGTH_MAX).contains(&text.len()) {
        return Ok(text.to_owned());
    }
    Err(format!("a name has 1 to {NAME_LENGTH_MAX} letters, digits, `-` or `_`"))
}

fn allows(patterns: &[String], name: &str) -> bool {
    patterns.is_empty() || patterns.iter().any(|pattern| matches(&pattern.to_ascii_lowercase(), name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_that_can_match_nothing_is_rejected() {
        for text in ["", "shop", "acme/", "https://github.com/acme/shop", "git@github.com:acme/shop"] {
            assert!(parse_repository(text).is_err(), "{text}");
        }
        for text in ["*", "Acme/*", "acme/web/.shop"] {
            assert!(parse_repository(text).is_ok(), "{text}");
        }
        assert!(parse_workflow("PR pipeline").is_err() && parse_workflow("pr-*").is_ok());
    }

    #[test]
    fn a_star_matches_any_text() {
        let table = [
            ("acme/shop", "acme/shop", true),
            ("acme/shop", "acme/shop2", false),
            ("Acme/*", "acme/web/shop", true),
            ("acme/*", "acme2/shop", false),
            ("*/shop", "ann/shop", true),
            ("a*a", "a", false),
            ("a*b*c*d", "a-b-c-d", true),
            ("a*c*b*d", "a-b-c-d", false),
        ];
        for (pattern, name, expected) in table {
            assert_eq!(allows(&[pattern.to_owned()], name), expected, "{pattern} {name}");
        }
    }
}
