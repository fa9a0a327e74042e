//! Reads how a host merges into a branch, and which of its rules hinder a landing. See decisions 101 and 118.

use std::collections::BTreeSet;

use orc_internal::git_host::{Hindrance, HostError, MergeRules};
use reqwest::StatusCode;
use serde_json::Value;

use super::{
    agent_fork::AGENT_BRANCHES,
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
        let rule = self.protection_of_gitea(&about).await?;
        // Gitea needs seconds to notice that a push has made a pull request outdated.
        let blocks =
            rule["block_on_outdated_branch"].as_bool().map(|blocks| blocks && rule["enable_push"] == false);
        Ok(MergeRules {
            allows_fast_forward: Some(project["allow_fast_forward_only_merge"] == true),
            allows_merge: project["allow_merge_commits"].as_bool(),
            allows_squash: project["allow_squash_merge"].as_bool(),
            allows_rebase: project["allow_rebase"].as_bool(),
            requires_up_to_date: if about["protected"] == false { Some(false) } else { blocks },
        })
    }

    /// Null unless the branch is protected, and the token is an administrator's.
    async fn protection_of_gitea(&self, branch: &Value) -> Result<Value, Failure> {
        match branch["effective_branch_protection_name"].as_str() {
            None | Some("") => Ok(Value::Null),
            Some(name) => unless_hidden(self.get(&["branch_protections", name], &[]).await),
        }
    }

    async fn rules_of_github(&self, branch: &str) -> Result<MergeRules, Failure> {
        let (project, about) = (self.get(&[], &[]).await?, self.get(&["branches", branch], &[]).await?);
        let (rules, protection) =
            (self.rulesets(branch).await?, self.protection_of_github(branch, &about).await?);
        let checks = at(&about, "protection.required_status_checks");
        let requires_up_to_date = if rules.iter().any(compares_target) {
            Some(true)
        } else if checks["enforcement_level"] == "off" || items(&checks["contexts"]).is_empty() {
            Some(false)
        } else {
            // Only an administrator can read this, so the rule must bind administrators too.
            let is_strict = at(&protection, "required_status_checks.strict").as_bool();
            is_strict.map(|is_strict| is_strict && checks["enforcement_level"] != "non_admins")
        };
        let allows = |setting: &str, method: &str| {
            let mut lists =
                rules.iter().filter_map(|rule| at(rule, "parameters.allowed_merge_methods").as_array());
            if lists.all(|list| list.iter().any(|word| word == method)) {
                project[setting].as_bool()
            } else {
                Some(false)
            }
        };
        let is_linear = match at(&protection, "required_linear_history.enabled").as_bool() {
            _ if rules.iter().any(|rule| rule["type"] == "required_linear_history") => Some(true),
            None if !has_classic_protection(&about) => Some(false),
            known => known,
        };
        Ok(MergeRules {
            // Whether a protected branch accepts a push depends on the commit.
            allows_fast_forward: (about["protected"] == false && rules.is_empty()).then_some(true),
            allows_merge: match (allows("allow_merge_commit", "merge"), is_linear) {
                (Some(false), _) | (_, Some(true)) => Some(false),
                (allowed, is_linear) => is_linear.and(allowed),
            },
            allows_squash: allows("allow_squash_merge", "squash"),
            allows_rebase: allows("allow_rebase_merge", "rebase"),
            requires_up_to_date,
        })
    }

    /// Null unless the branch has a classic protection, and the token is an administrator's.
    async fn protection_of_github(&self, branch: &str, about: &Value) -> Result<Value, Failure> {
        if !has_classic_protection(about) {
            return Ok(Value::Null);
        }
        unless_hidden(self.get(&["branches", branch, "protection"], &[]).await)
    }

    /// The rules of GitHub's rulesets for a branch. An older Enterprise Server has none, and neither has every plan.
    pub(super) async fn rulesets(&self, branch: &str) -> Result<Vec<Value>, Failure> {
        unless_hidden(self.list(self.url(&["rules", "branches", branch], &[]), Value::clone).await)
    }

    /// The project's method decides the shape of a merge. The caller only chooses whether to squash.
    async fn rules_of_gitlab(&self, branch: &str) -> Result<MergeRules, Failure> {
        let project = self.get(&[], &[]).await?;
        let about = self.get(&["repository", "branches", branch], &[]).await?;
        let has_trains =
            project["merge_trains_enabled"] == true && project["merge_pipelines_enabled"] == true;
        let keeps_commits = project["squash_option"] != "always";
        Ok(MergeRules {
            allows_fast_forward: about["can_push"].as_bool(),
            allows_merge: Some(keeps_commits),
            allows_squash: Some(project["squash_option"] != "never"),
            allows_rebase: Some(keeps_commits && project["merge_method"] == "ff"),
            requires_up_to_date: project["merge_method"]
                .as_str()
                .map(|method| has_trains || method != "merge"),
        })
    }

    pub(super) async fn hindrances(&self, branch: &str) -> Result<BTreeSet<Hindrance>, HostError> {
        let found = match self.service {
            Service::Gitea => self.hindrances_of_gitea(branch).await,
            Service::GitHub => self.hindrances_of_github(branch).await,
            Service::GitLab => self.hindrances_of_gitlab().await,
        };
        let found = found.map_err(|failure| self.explain(Need::Code, failure))?;
        Ok(found.into_iter().filter_map(|(hindrance, applies)| applies.then_some(hindrance)).collect())
    }

    async fn hindrances_of_gitea(&self, branch: &str) -> Result<Vec<(Hindrance, bool)>, Failure> {
        let about = self.get(&["branches", branch], &[]).await?;
        let rule = self.protection_of_gitea(&about).await?;
        Ok(vec![
            (Hindrance::Signatures, rule["require_signed_commits"] == true),
            (Hindrance::MergeForbidden, about["user_can_merge"] == false),
        ])
    }

    async fn hindrances_of_github(&self, branch: &str) -> Result<Vec<(Hindrance, bool)>, Failure> {
        let about = self.get(&["branches", branch], &[]).await?;
        let (rules, classic) =
            (self.rulesets(branch).await?, self.protection_of_github(branch, &about).await?);
        let of_agents = match self.remote.agent_fork {
            Some(_) => Vec::new(),
            None => self.rulesets(&format!("{AGENT_BRANCHES}issue-1")).await?,
        };
        let has = |rules: &[Value], types: &[&str]| {
            rules.iter().any(|rule| types.iter().any(|name| rule["type"] == *name))
        };
        let ends_approvals = |settings: &Value| {
            ["dismiss_stale_reviews", "dismiss_stale_reviews_on_push", "require_last_push_approval"]
                .iter()
                .any(|name| settings[name] == true)
        };
        let patterns = ["commit_message_pattern", "commit_author_email_pattern", "committer_email_pattern"];
        Ok(vec![
            (
                Hindrance::Signatures,
                has(&rules, &["required_signatures"]) || classic["required_signatures"]["enabled"] == true,
            ),
            (
                Hindrance::MergeForbidden,
                has(&rules, &["update"]) || classic["lock_branch"]["enabled"] == true,
            ),
            (
                Hindrance::AgentBranches,
                has(
                    &of_agents,
                    &[
                        "creation",
                        "update",
                        "pull_request",
                        "required_status_checks",
                        "required_linear_history",
                        "branch_name_pattern",
                    ],
                ),
            ),
            (Hindrance::CommitPatterns, has(&rules, &patterns) || has(&of_agents, &patterns)),
            (Hindrance::Deployments, has(&rules, &["required_deployments"])),
            (
                Hindrance::StaleApprovals,
                rules
                    .iter()
                    .map(|rule| &rule["parameters"])
                    .chain([&classic["required_pull_request_reviews"]])
                    .any(ends_approvals),
            ),
        ])
    }

    /// Only the paid editions have push rules.
    async fn hindrances_of_gitlab(&self) -> Result<Vec<(Hindrance, bool)>, Failure> {
        let rule = unless_hidden(self.get(&["push_rule"], &[]).await)?;
        let is_set = |name: &str| rule[name].as_str().is_some_and(|pattern| !pattern.is_empty());
        Ok(vec![
            (Hindrance::Signatures, rule["reject_unsigned_commits"] == true),
            (Hindrance::AgentBranches, is_set("branch_name_regex")),
            (Hindrance::CommitPatterns, is_set("commit_message_regex") || is_set("author_email_regex")),
        ])
    }
}

pub(super) fn unless_hidden<T: Default>(answer: Result<T, Failure>) -> Result<T, Failure> {
    match answer {
        Err(Failure::Denied { status: StatusCode::FORBIDDEN | StatusCode::NOT_FOUND, .. }) => {
            Ok(T::default())
        }
        answer => answer,
    }
}

/// A ruleset also makes a branch `protected`.
fn has_classic_protection(branch: &Value) -> bool {
    branch["protected"] != false && branch["protection"]["enabled"] != false
}

/// GitHub ignores the strict policy of a rule that requires no status.
fn compares_target(rule: &Value) -> bool {
    let parameters = &rule["parameters"];
    rule["type"] == "merge_queue"
        || (parameters["strict_required_status_checks_policy"] == true
            && !items(&parameters["required_status_checks"]).is_empty())
}
