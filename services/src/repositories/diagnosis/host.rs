//! The checks that ask the repository's host: the token, its account, the labels and the hook.

use orc_api::repo_actions::{COMMENT, GET_ISSUE, MERGE, REVIEW};
use orc_domain::{DeliverySource, Repository, Timestamp};
use orc_internal::git_host::{GitHosts, HostKind, Remote, Right};

use super::{files::Files, findings::Findings};
use crate::repositories::{
    Repositories, RepositoryError,
    connect::{hook_advice, hook_id},
    login_of, up_to_date_advice,
};

/// Each label costs calls to the host.
const LABELS_MAX: usize = 10;

pub(super) struct Host<'a> {
    pub(super) hosts: &'a dyn GitHosts,
    pub(super) remote: &'a Remote,
    pub(super) files: &'a Files,
}

impl Host<'_> {
    /// `sha` is the head of the default branch. Its statuses show whether another CI system is at work.
    pub(super) async fn check_tests(&self, sha: &str, findings: &mut Findings) {
        if self.files.proposes() && self.files.has_tests {
            findings.pass("tests", "a file with `pullRequest` tests each commit before it is merged");
        } else if self.files.lands() && self.remote.kind != HostKind::Git {
            let statuses = self.hosts.commit_statuses(self.remote, sha, None).await.unwrap_or_default();
            let fix =
                "add a file with the trigger `pullRequest`, such as the .orc/ci.yaml of `orc init --agent`";
            if statuses.iter().all(|status| status.name.starts_with("orc/")) {
                findings.fail(
                    "tests",
                    "no file tests pull requests, and a commit without a status never lands",
                    fix,
                );
            } else {
                findings.warn(
                    "tests",
                    "no file tests pull requests, so another CI system must test each commit",
                    fix,
                );
            }
        }
    }

    /// A landing must see all results of the host's own CI.
    pub(super) async fn check_results(&self, sha: &str, findings: &mut Findings) {
        let has_workflows =
            async || self.hosts.active_workflows(self.remote).await.is_ok_and(|all| !all.is_empty());
        let fix = match self.remote.kind {
            _ if !self.files.lands() => return,
            HostKind::GitHub => {
                "use an app that may read Checks and Actions, or a token with the scope `repo`"
            }
            HostKind::Gitea if has_workflows().await => {
                "use Gitea 1.25 and the token of an owner, or require the status of each workflow on the default branch"
            }
            HostKind::Gitea | HostKind::GitLab | HostKind::Git => return,
        };
        match (
            self.hosts.hides_checks(self.remote, sha).await,
            self.hosts.workflow_runs(self.remote, sha).await,
        ) {
            (Err(error), _) | (_, Err(error)) => findings.refused("checks", &error),
            (Ok(true), _) => {
                let message = "the token cannot read check runs, so the agent may not hear of a red one, and no pull \
                    request enters the host's merge queue";
                findings.warn("checks", message, fix);
            }
            (Ok(false), Ok(None)) => {
                let message = "the token cannot read the runs of workflows, so a landing does not wait for one that \
                    has not begun";
                findings.warn("checks", message, fix);
            }
            (Ok(false), Ok(Some(_))) => {
                findings.pass("checks", "the token may read checks and the runs of workflows")
            }
        }
    }

    pub(super) async fn check_token(&self, findings: &mut Findings) {
        let (hosts, remote, actions) = (self.hosts, self.remote, &self.files.actions);
        let writes_code = self.files.proposes() || actions.contains(MERGE);
        let writes_pull_requests = writes_code || actions.contains(REVIEW);
        let writes_issues = self.files.reads_comments() || actions.contains(COMMENT);
        let reads_people = writes_code
            || self.files.reads_comments()
            || actions.contains(GET_ISSUE)
            || !self.files.labels().is_empty();
        if remote.kind == HostKind::Git {
            if writes_pull_requests || writes_issues || reads_people {
                let message = "the files use issues or pull requests, which a plain git repository lacks";
                findings.fail("host", message, "connect its address on Gitea, Forgejo, GitHub or GitLab");
            }
            return findings.pass("token", "the nodes can read the code");
        }
        let mut answers = vec![hosts.check(remote).await];
        let mut rights = vec!["read the code", "write statuses"];
        if writes_code {
            answers.push(hosts.check_push(remote).await);
            rights.push("push");
        }
        if writes_pull_requests {
            answers.push(hosts.check_right(remote, Right::WritePullRequests).await);
            rights.push("write pull requests");
        }
        if writes_issues {
            answers.push(hosts.check_right(remote, Right::WriteIssues).await);
            rights.push("write issues");
        }
        for error in answers.into_iter().filter_map(Result::err) {
            findings.refused("token", &error);
        }
        findings.pass("token", format!("the token may {}", rights.join(", ")));
        if reads_people {
            self.check_account(findings).await;
        }
    }

    async fn check_account(&self, findings: &mut Findings) {
        if let Err(error) = self.hosts.check_right(self.remote, Right::LookUpWriters).await {
            return findings.refused("account", &error);
        }
        let author = match self.hosts.author(self.remote).await {
            Ok(author) => author.unwrap_or_default(),
            Err(error) => return findings.refused("account", &error),
        };
        let login = login_of(&author).unwrap_or("the token's account");
        let is_owner =
            self.remote.path.split('/').next().is_some_and(|owner| owner.eq_ignore_ascii_case(login));
        if !self.files.reads_comments() {
            findings.pass("account", format!("orc acts as {login}"));
        } else if is_owner {
            let message =
                format!("the token belongs to the owner {login}, whose reviews and comments do not count");
            let fix = format!(
                "to review and give commands yourself, store the token of another account: orc repo repair {}",
                findings.repo
            );
            findings.warn("account", message, fix);
        } else {
            findings.pass("account", format!("orc acts as {login}, whose reviews and comments do not count"));
        }
    }

    pub(super) async fn check_merges(&self, findings: &mut Findings) {
        if !self.files.lands() || self.remote.kind == HostKind::Git {
            return;
        }
        let (branch, fix) = (&self.files.branch, up_to_date_advice(self.remote.kind));
        let rules = match self.hosts.merge_rules(self.remote, branch).await {
            Ok(rules) => rules,
            Err(error) => return findings.refused("merge", &error),
        };
        let (fast_forwards, cause) = match rules.allows_fast_forward {
            _ if self.files.declines_fast_forward() => (Some(false), "`method` rules out"),
            None => (None, "the host may refuse"),
            known => (known, "the host refuses"),
        };
        let risk = format!("{cause} a fast-forward, and another merge could take in a push to {branch}");
        match (fast_forwards, rules.requires_up_to_date) {
            (Some(true), _) => findings.pass("merge", "a fast-forward lands only the tested tree"),
            (_, Some(true)) => {
                findings.pass("merge", format!("a pull request must be up to date with {branch}"))
            }
            (Some(false), Some(false)) => findings.fail("merge", format!("{risk}, so nothing lands"), fix),
            (None, Some(false)) => findings.warn("merge", format!("{risk}, so a landing may wait"), fix),
            (_, None) => findings.warn(
                "merge",
                format!("{risk}, unless a rule that the token cannot read prevents it"),
                fix,
            ),
        }
    }

    pub(super) async fn check_labels(&self, creates: bool, findings: &mut Findings) {
        let labels: Vec<String> = self.files.labels().into_iter().take(LABELS_MAX).collect();
        if labels.is_empty() || self.remote.kind == HostKind::Git {
            return;
        }
        for label in &labels {
            let result = match self.hosts.has_label(self.remote, label).await {
                Ok(false) if creates => self.hosts.create_label(self.remote, label).await,
                Ok(false) => {
                    let fix = format!("orc repo check {} --create-labels", findings.repo);
                    findings.fail("label", format!("the host has no label `{label}`"), fix);
                    continue;
                }
                found => found.map(drop),
            };
            if let Err(error) = result {
                findings.refused("label", &error);
            }
        }
        findings.pass("label", format!("the host has the label `{}`", labels.join("`, `")));
    }

    async fn check_hook_events(&self, repository: &Repository, findings: &mut Findings) {
        let Some(id) = hook_id(&repository.settings).filter(|_| self.files.reads_comments()) else { return };
        match self.hosts.hook_has_comments(self.remote, id).await {
            Ok(true) => {}
            Ok(false) => {
                let message = "the hook sends no comments, so commands and reviews take effect minutes late";
                findings.warn("hook", message, format!("orc repo repair {}", repository.name));
            }
            Err(error) => findings.refused("hook", &error),
        }
    }
}

impl Repositories {
    /// Polls find every change, so a polled repository needs no hook.
    pub(super) async fn check_hook(&self, repository: &Repository, host: &Host<'_>, findings: &mut Findings) {
        if let Some(interval) = repository.settings.poll {
            return findings
                .pass("hook", format!("the leader polls the host every {} s", interval.as_secs()));
        }
        let repair = format!("orc repo repair {}", repository.name);
        let Some(url) = &repository.settings.hook_url else {
            return findings.fail("hook", "the repository has no hook, and is not polled", repair);
        };
        match self.delivers_again(repository).await {
            Ok(true) => {
                host.check_hook_events(repository, findings).await;
                findings.pass("hook", format!("a test delivery has reached {url}"));
            }
            Ok(false) => findings.fail(
                "hook",
                format!("the test delivery did not reach {url}"),
                hook_advice(repository),
            ),
            Err(error) => {
                findings.fail("hook", format!("the hook is deleted or out of reach: {error}"), repair)
            }
        }
    }

    /// Earlier deliveries do not count. Their times come from the log, unlike the clock of this node.
    async fn delivers_again(&self, repository: &Repository) -> Result<bool, RepositoryError> {
        let earlier = self.deliveries(&DeliverySource::Repository(repository.name.clone())).await?;
        let last = earlier.iter().map(|delivery| delivery.received_at.0).max().unwrap_or_default();
        self.test_hook(repository, Timestamp(last + 1)).await
    }
}
