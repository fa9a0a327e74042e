//! Reads the settings with which a host refuses a merge into a branch that has just moved. See decision 101.

use orc_internal::git_host::{HostError, MergeRules};
use reqwest::StatusCode;
use serde_json::Value;

use super::{
    answers::at,
    rest::{Need, Repository},
};
use crate::git_hosts::{
    commit::Service,
    host::{Failure, items},
};

impl Repository<'_> {
    pub(super) async fn merge_rules(&self, branch: &str) -> Result<MergeRules, HostError> {
        let rules = match self.service {
            Service::Gitea => self.rules_of_gitea(branch).await,
            Service::GitHub => self.rules_of_github(branch).await,
            Service::GitLab => self.rules_of_gitlab(branch).await,
        };
        rules.map_err(|failure| self.explain(Need::Code, failure))
    }

    async fn rules_of_gitea(&self, branch: &str) -> Result<MergeRules, Failure> {
        let (project, about) = (self.get(&[], &[]).await?, self.get(&["branches", branch], &[]).await?);
        let requires_up_to_date = match about["effective_branch_protection_name"].as_str() {
            _ if about["protected"] == false => Some(false),
            // Only an administrator gets the name.
            None | Some("") => None,
            Some(name) => {
                let rule = unless_hidden(self.get(&["branch_protections", name], &[]).await)?;
                // Gitea needs seconds to notice that a push has made a pull request outdated.
                rule["block_on_outdated_branch"]
                    .as_bool()
                    .map(|blocks| blocks && rule["enable_push"] == false)
            }
        };
        Ok(MergeRules {
            allows_fast_forward: Some(project["allow_fast_forward_only_merge"] == true),
            requires_up_to_date,
        })
    }

    async fn rules_of_github(&self, branch: &str) -> Result<MergeRules, Failure> {
        let (about, rules) = (self.get(&["branches", branch], &[]).await?, self.rulesets(branch).await?);
        let checks = at(&about, "protection.required_status_checks");
        let requires_up_to_date = if rules.iter().any(compares_target) {
            Some(true)
        } else if checks["enforcement_level"] == "off" || items(&checks["contexts"]).is_empty() {
            Some(false)
        } else {
            let path = ["branches", branch, "protection", "required_status_checks"];
            // Only an administrator can read this, so the rule must bind administrators too.
            let is_strict = unless_hidden(self.get(&path, &[]).await)?["strict"].as_bool();
            is_strict.map(|is_strict| is_strict && checks["enforcement_level"] != "non_admins")
        };
        // Whether a protected branch accepts a push depends on the commit.
        let is_open = about["protected"] == false && rules.is_empty();
        Ok(MergeRules { allows_fast_forward: is_open.then_some(true), requires_up_to_date })
    }

    /// The rules of GitHub's rulesets for a branch. An older Enterprise Server has none, and neither has every plan.
    pub(super) async fn rulesets(&self, branch: &str) -> Result<Vec<Value>, Failure> {
        unless_hidden(self.list(self.url(&["rules", "branches", branch], &[]), Value::clone).await)
    }

    async fn rules_of_gitlab(&self, branch: &str) -> Result<MergeRules, Failure> {
        let project = self.get(&[], &[]).await?;
        let about = self.get(&["repository", "branches", branch], &[]).await?;
        let has_trains =
            project["merge_trains_enabled"] == true && project["merge_pipelines_enabled"] == true;
        Ok(MergeRules {
            allows_fast_forward: about["can_push"].as_bool(),
            requires_up_to_date: project["merge_method"]
                .as_str()
                .map(|method| has_trains || method != "merge"),
        })
    }
}

fn unless_hidden<T: Default>(answer: Result<T, Failure>) -> Result<T, Failure> {
    match answer {
        Err(Failure::Denied { status: StatusCode::FORBIDDEN | StatusCode::NOT_FOUND, .. }) => {
            Ok(T::default())
        }
        answer => answer,
    }
}

/// GitHub ignores the strict policy of a rule that requires no status.
fn compares_target(rule: &Value) -> bool {
    let parameters = &rule["parameters"];
    rule["type"] == "merge_queue"
        || (parameters["strict_required_status_checks_policy"] == true
            && !items(&parameters["required_status_checks"]).is_empty())
}
