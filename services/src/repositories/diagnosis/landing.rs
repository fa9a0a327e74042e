//! The checks for the host's own CI and rules: each test, rule, permission and secret that would stop or endanger a
//! landing.

use std::{cmp::Reverse, collections::BTreeSet};

use orc_domain::{GitOrigin, RepositorySettings, Text};
use orc_internal::git_host::{ForkRules, Hindrance, HostError, HostKind, MergeMethod, MergeRules, Right};
use orc_workflow::definition::repository::HeadSource;

use super::{findings::Findings, host::Host};
use crate::repositories::host_ci::{HostCi, Workflow, file_name, formalities::is_formality};

/// The settings of the apps that check sign-offs and titles.
const APP_FILES: [&str; 2] = [".github/dco.yml", ".github/semantic.yml"];
/// How many open pull requests are searched for the checks of apps.
const SAMPLED_PULLS_MAX: usize = 3;
const RENAME: &str = "give each workflow and each job its own `name`, or use the token of an owner";

impl Host<'_> {
    fn ci(&self) -> HostCi<'_> {
        HostCi { hosts: self.hosts, remote: self.remote }
    }

    fn lands(&self) -> bool {
        self.files.lands() && self.remote.kind != HostKind::Git
    }

    /// `sha` is the head of the default branch. Its statuses show whether another CI system is at work.
    pub(super) async fn check_tests(&self, sha: &str, findings: &mut Findings) {
        let mut expected = Vec::new();
        if self.files.proposes() && self.files.has_tests {
            expected.push("a file with `pullRequest`".to_owned());
        }
        if self.lands() {
            let branch = &self.files.branch;
            let workflows = self.ci().workflows(sha, |_| true).await.unwrap_or_default();
            let certain =
                workflows.into_iter().filter(|workflow| workflow.file.triggers("", branch, None).is_certain);
            expected.extend(certain.map(|workflow| workflow.path));
            let required = self.hosts.required_checks(self.remote, branch).await.unwrap_or_default();
            expected.extend(required.iter().map(|name| format!("the required check `{name}`")));
        }
        let fix = "add a file with the trigger `pullRequest`, such as the .orc/ci.yaml of `orc init --agent`";
        if !expected.is_empty() {
            let verb = if expected.len() == 1 { "tests" } else { "test" };
            findings.pass("tests", format!("{} {verb} each commit before it is merged", expected.join(", ")));
        } else if self.lands() {
            let statuses = self.hosts.commit_statuses(self.remote, sha, None).await.unwrap_or_default();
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

    /// A landing must see all results of the host's own CI, and their logs.
    pub(super) async fn check_results(&self, sha: &str, findings: &mut Findings) {
        let (hosts, remote) = (self.hosts, self.remote);
        let has_workflows = async || hosts.active_workflows(remote).await.is_ok_and(|all| !all.is_empty());
        let fix = match remote.kind {
            _ if !self.lands() => return,
            HostKind::GitHub => {
                "use an app that may read Checks and Actions, or a token with the scope `repo`"
            }
            HostKind::Gitea if has_workflows().await => {
                "put the token's account into the team Owners of the repository's organization"
            }
            HostKind::Gitea | HostKind::GitLab | HostKind::Git => return,
        };
        let seen = async {
            Ok::<_, HostError>((
                hosts.hides_checks(remote, sha).await?,
                hosts.workflow_runs(remote, sha).await?,
            ))
        };
        let message = match seen.await {
            Err(error) => return findings.refused("checks", &error),
            Ok((true, _)) => {
                "the token cannot read check runs, so the agent may not hear of a red one, and no pull request enters the \
                 host's merge queue"
            }
            Ok((false, None)) => {
                "the token cannot read the runs of workflows, so a landing does not wait for one that has not begun"
            }
            Ok((false, Some(_))) => match hosts.check_right(remote, Right::ReadLogs).await {
                Ok(()) => {
                    return findings
                        .pass("checks", "the token may read checks, the runs of workflows and their logs");
                }
                Err(HostError::Permission(_)) => {
                    "Gitea lists its jobs only for an owner, so the agent may get no log of a failed one"
                }
                Err(error) => return findings.refused("checks", &error),
            },
        };
        findings.warn("checks", message, fix);
    }

    pub(super) async fn check_names(&self, sha: &str, findings: &mut Findings) {
        if !self.lands() {
            return;
        }
        match self.ci().possible_namesakes(sha, &self.files.branch).await {
            Ok(files) if files.is_empty() => {}
            Ok(files) => findings.warn(
                "checks",
                format!(
                    "workflows or jobs share a name in {}. Gitea keeps one status for jobs of the same name, so a \
                     landing may have to wait for a person",
                    files.join(", ")
                ),
                RENAME,
            ),
            Err(error) => findings.refused("checks", &error),
        }
    }

    /// `awaited` has the workflows in the `after` of any environment.
    pub(super) async fn check_awaited_names(&self, sha: &str, awaited: &[Text], findings: &mut Findings) {
        match self.ci().awaited_namesake(sha, Some(self.files.branch.as_str()), awaited).await {
            Ok(None) => {}
            Ok(Some(file)) => findings.fail(
                "checks",
                format!(
                    "an environment waits for {file}, which has a job with the name of another. Gitea keeps one status \
                     for both, so each deployment fails with DEPLOYMENT_UNTESTED"
                ),
                RENAME,
            ),
            Err(error) => findings.refused("checks", &error),
        }
    }

    pub(super) async fn check_merges(&self, findings: &mut Findings) {
        if !self.lands() {
            return;
        }
        match self.hosts.merge_rules(self.remote, &self.files.branch).await {
            Ok(rules) => {
                self.files.methods().into_iter().for_each(|named| self.check_method(rules, named, findings))
            }
            Err(error) => findings.refused("merge", &error),
        }
    }

    fn check_method(&self, rules: MergeRules, named: Option<MergeMethod>, findings: &mut Findings) {
        let (branch, kind) = (&self.files.branch, self.remote.kind);
        let allowed = rules.methods(kind, false);
        let Some(method) =
            named.or(allowed.first().copied()).filter(|method| rules.allows(*method) != Some(false))
        else {
            let subject = named
                .map_or_else(|| "every method".to_owned(), |method| format!("`method: {}`", method.name()));
            let fix = "allow a way to merge on the host, and name no other one in `method`";
            return findings.fail("merge", format!("the host refuses {subject}, so nothing lands"), fix);
        };
        if method == MergeMethod::FastForward && !rules.methods(kind, true).contains(&method) {
            let message = format!(
                "`method: fastForward` pushes a history to {branch} that the host's own button could not write"
            );
            return findings.warn("merge", message, "remove `method`");
        }
        let button =
            allowed.iter().find(|other| **other != MergeMethod::FastForward).filter(|_| named.is_none());
        let way = match (method, rules.allows_fast_forward, button) {
            (MergeMethod::FastForward, Some(true), _) | (MergeMethod::FastForward, _, None) => {
                return findings.pass("merge", "a fast-forward lands only the tested tree");
            }
            (MergeMethod::FastForward, _, Some(button)) => {
                format!("a fast-forward or the host's `{}`", button.name())
            }
            _ => format!("the host's `{}`", method.name()),
        };
        let risk =
            format!("pull requests land by {way}, which could take in a push to {branch} of the last second");
        match rules.requires_up_to_date {
            Some(true) => findings
                .pass("merge", format!("pull requests land by {way}, and must be up to date with {branch}")),
            Some(false) => {
                findings.warn("merge", format!("{risk}. The step would then fail"), up_to_date_advice(kind))
            }
            None => findings.warn(
                "merge",
                format!("{risk}, unless a rule that the token cannot read prevents it"),
                up_to_date_advice(kind),
            ),
        }
    }

    pub(super) async fn check_rules(&self, findings: &mut Findings) {
        if !self.lands() {
            return;
        }
        let (branch, repo) = (&self.files.branch, findings.repo.clone());
        let hindrances = match self.hosts.hindrances(self.remote, branch).await {
            Ok(hindrances) => hindrances,
            Err(error) => return findings.refused("rules", &error),
        };
        let exempt = "exempt the token's account from that rule, or remove the rule";
        for hindrance in hindrances {
            match hindrance {
                Hindrance::Signatures => findings.warn("rules", format!("{branch} needs signed commits, and an agent's commits have no signature"), exempt),
                Hindrance::MergeForbidden => findings.warn("rules", format!("a rule limits who may merge into {branch}"), "let the token's account merge"),
                Hindrance::AgentBranches => findings.warn(
                    "rules",
                    "a rule for all branches may refuse the pushes to `orc-agent/`",
                    format!("exclude `orc-agent/**` from that rule, or use a fork: orc repo set {repo} --agent-fork auto"),
                ),
                Hindrance::CommitPatterns => findings.warn(
                    "rules",
                    "commits must fit a pattern, and those of an agent have the issue's title, `Revise: …` or `Merge …`",
                    exempt,
                ),
                Hindrance::Deployments => findings.warn("rules", format!("{branch} needs a deployment of each commit, which a landing does not start"), exempt),
                Hindrance::StaleApprovals => findings.warn(
                    "rules",
                    format!("the host may end an approval when the queue merges {branch} into the pull request"),
                    "approve such a pull request again, or use the host's merge queue",
                ),
            }
        }
        if self.files.opens_pull_requests
            && let Err(HostError::Permission(cause)) =
                self.hosts.check_right(self.remote, Right::WriteWorkflows).await
        {
            let message = format!(
                "{cause}, so the host may refuse a push after a workflow file of {branch} has changed"
            );
            findings.warn("token", message, "add the scope `workflow` to the token");
        }
    }

    /// Such a check rarely runs on the default branch. An app without settings shows only on pull requests.
    pub(super) async fn check_formalities(&self, sha: &str, findings: &mut Findings) {
        if !self.lands() || !self.files.opens_pull_requests {
            return;
        }
        let (hosts, remote) = (self.hosts, self.remote);
        let mut names =
            BTreeSet::from_iter(hosts.required_checks(remote, &self.files.branch).await.unwrap_or_default());
        let mut pulls = hosts.pull_requests(remote).await.unwrap_or_default();
        pulls.sort_by_key(|pull| Reverse(pull.number));
        for commit in pulls.iter().take(SAMPLED_PULLS_MAX).map(|pull| &*pull.sha).chain([sha]) {
            let statuses = hosts.commit_statuses(remote, commit, None).await.unwrap_or_default();
            names.extend(statuses.into_iter().map(|status| status.name));
        }
        let workflows = hosts.active_workflows(remote).await.unwrap_or_default();
        names.extend(workflows.iter().map(|path| file_name(path).to_owned()));
        names.retain(|name| is_formality(name));
        for path in APP_FILES.into_iter().filter(|_| remote.kind == HostKind::GitHub) {
            names.extend(hosts.file(remote, sha, path).await.ok().flatten().map(|_| path.to_owned()));
        }
        if names.is_empty() && pulls.is_empty() && remote.kind == HostKind::GitHub {
            let message = "no required check is about titles or commits. An app such as DCO would show only on an open \
                           pull request, and there is none";
            findings.pass("rules", message);
        }
        for name in names {
            findings.warn(
                "rules",
                format!(
                    "`{name}` seems to check titles, sign-offs or the messages of commits. An agent's pull request has \
                     the issue's title and no sign-off, so it may wait for a person"
                ),
                "exempt the token's account from that check, set `title` of `repo.land`, or name the check in `checks.ignore`",
            );
        }
    }

    pub(super) async fn check_secrets(
        &self,
        settings: &RepositorySettings,
        sha: &str,
        findings: &mut Findings,
    ) {
        if !self.files.opens_pull_requests || settings.shares_secrets_with_agents {
            return;
        }
        let accept = format!("orc repo set {} --share-ci-secrets", findings.repo);
        if self.remote.kind == HostKind::GitLab
            && matches!(self.hosts.file(self.remote, sha, ".gitlab-ci.yml").await, Ok(Some(_)))
        {
            let message = "GitLab gives its unprotected variables to the commits of agents, so agents get no logs of its jobs";
            return findings.warn(
                "secrets",
                message,
                format!("protect each secret variable, and then: {accept}"),
            );
        }
        let workflows = match self.ci().files(sha).await {
            Ok(workflows) => workflows,
            Err(error) => return findings.refused("secrets", &error),
        };
        let branch = format!("{}issue-1", GitOrigin::AGENT_BRANCHES);
        let Some(fork) = &settings.agent_fork else {
            let fix =
                format!("orc repo set {} --agent-fork auto, or accept the risk: {accept}", findings.repo);
            for message in self.exposures(&workflows, HeadSource::Branch(&branch)) {
                findings.fail("secrets", message, fix.clone());
            }
            return;
        };
        for Workflow { path, .. } in
            workflows.iter().filter(|workflow| workflow.file.tests_only_pushes(&branch))
        {
            let message =
                format!("{path} runs only for pushes, so it would not test the commits in {}", fork.path);
            findings.fail("tests", message, "add `pull_request` to its triggers");
        }
        match self.hosts.fork_rules(self.remote).await {
            Ok(rules) => self.check_fork(&fork.path, rules, &workflows, findings),
            Err(error) => findings.refused("secrets", &error),
        }
    }

    fn check_fork(
        &self,
        fork: &str,
        rules: Option<ForkRules>,
        workflows: &[Workflow],
        findings: &mut Findings,
    ) {
        const SETTING: &str = "under `Fork pull request workflows` in the settings of Actions, run workflows, and send no secrets";
        let accept = format!("or accept the risk: orc repo set {} --share-ci-secrets", findings.repo);
        let exposed = self.exposures(workflows, HeadSource::Fork);
        let mut wanted = self.exposures(workflows, HeadSource::TrustedFork);
        wanted.retain(|message| !exposed.contains(message));
        for message in exposed {
            findings.fail(
                "secrets",
                message,
                format!("fetch no head in a workflow for `pull_request_target`, `workflow_run` or `issue_comment`, {accept}"),
            );
        }
        match rules {
            None => findings.warn(
                "secrets",
                format!("the token cannot read whether the pull requests of {fork} start workflows, and get their secrets"),
                format!("{SETTING}. Give the token the right to read Administration, or agents get no log of a job with a secret"),
            ),
            Some(ForkRules { starts_workflows: false, .. }) if !workflows.is_empty() => {
                findings.fail("tests", format!("the pull requests of {fork} start no workflow"), SETTING);
            }
            Some(ForkRules { gives_secrets: true, .. }) => {
                wanted.into_iter().for_each(|message| findings.fail("secrets", message, format!("{SETTING}, {accept}")));
            }
            Some(_) if wanted.is_empty() => {
                findings.pass("secrets", format!("agents push to the fork {fork}, whose pull requests get no secrets"));
            }
            Some(_) => findings.warn(
                "secrets",
                format!("agents push to the fork {fork}, so a job that needs one of the secrets that it names will fail for them"),
                "skip such steps for forks, or name the job in `checks.ignore` of `repo.land`",
            ),
        }
    }

    /// A sentence for each workflow that gives secrets to a commit from this source.
    fn exposures(&self, workflows: &[Workflow], source: HeadSource<'_>) -> Vec<String> {
        let sentence = |Workflow { path, file }: &Workflow| {
            let names = Vec::from_iter(file.exposed_secrets(source, &self.files.branch))
                .join(", ")
                .replace('*', "all secrets");
            (!names.is_empty()).then(|| format!("{path} gives {names} to the unreviewed commits of agents"))
        };
        workflows.iter().filter_map(sentence).collect()
    }
}

/// Names the setting with which a host refuses a merge into a branch that has just moved.
fn up_to_date_advice(kind: HostKind) -> &'static str {
    match kind {
        HostKind::GitHub => {
            "in the rules of the branch, require a status, turn on `Require branches to be up to date before \
             merging`, and allow no bypass"
        }
        HostKind::GitLab => {
            "set the project's merge method to `Merge commit with semi-linear history` or `Fast-forward merge`"
        }
        HostKind::Gitea | HostKind::Git => {
            "allow the merge style `Fast-forward only` and set no `method`, or protect the branch with `Disable \
             Push` and `Block merge if pull request is outdated`"
        }
    }
}
