//! The checks that ask the repository's host: the token, its account, the labels and the hook.

use orc_api::repo_actions::{COMMENT, GET_ISSUE, MERGE, REVIEW};
use orc_domain::{DeliverySource, Repository, Timestamp};
use orc_internal::git_host::{GitHosts, HostKind, Remote, Right};

use super::{files::Files, findings::Findings};
use crate::repositories::{
    Repositories, RepositoryError,
    connect::{hook_advice, hook_id},
    login_of,
};

/// Each label costs calls to the host.
const LABELS_MAX: usize = 10;

pub(super) struct Host<'a> {
    pub(super) hosts: &'a dyn GitHosts,
    pub(super) remote: &'a Remote,
    pub(super) files: &'a Files,
}

impl Host<'_> {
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

    pub(super) async fn check_tracker(&self, repository: &Repository, findings: &mut Findings) {
        let Some(team) = &repository.settings.linear else { return };
        let again = format!("orc repo set {} --tracker linear:{}", repository.name, team.key);
        match self.hosts.check_team(self.remote).await {
            Ok((account, review)) => {
                if review.is_none() {
                    let message = format!(
                        "the team {} has no state for reviews, so its issues stay in progress until their merge",
                        team.key
                    );
                    findings.warn("tracker", message, "add a started state with `Review` in its name");
                }
                if team.hook_id.is_none() && repository.settings.poll.is_none() {
                    let fix = format!(
                        "with the key of an administrator: {again}. Or poll: orc repo set {} --poll 10s",
                        repository.name
                    );
                    findings.warn(
                        "tracker",
                        "Linear has no hook, so labels and commands take effect minutes late",
                        fix,
                    );
                }
                findings.pass("tracker", format!("orc acts as {account} in the team {} of Linear", team.key));
            }
            Err(error) => findings.fail("tracker", error.to_string(), again),
        }
    }

    pub(super) async fn check_labels(&self, creates: bool, findings: &mut Findings) {
        let labels: Vec<String> = self.files.labels().into_iter().take(LABELS_MAX).collect();
        if labels.is_empty() || self.remote.kind == HostKind::Git {
            return;
        }
        let tracker = if self.remote.linear.is_some() { "Linear" } else { "the host" };
        for label in &labels {
            let result = match self.hosts.has_label(self.remote, label).await {
                Ok(false) if creates => self.hosts.create_label(self.remote, label).await,
                Ok(false) => {
                    let fix = format!("orc repo check {} --create-labels", findings.repo);
                    findings.fail("label", format!("{tracker} has no label `{label}`"), fix);
                    continue;
                }
                found => found.map(drop),
            };
            if let Err(error) = result {
                findings.refused("label", &error);
            }
        }
        findings.pass("label", format!("{tracker} has the label `{}`", labels.join("`, `")));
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
