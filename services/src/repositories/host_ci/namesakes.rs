//! Finds the workflows whose results the token cannot read in full.
//!
//! Gitea lists its runs only for an owner. Any other token sees one status for each `WORKFLOW / JOB (EVENT)`, so a job
//! that has passed hides a namesake that is still running or has failed.

use orc_domain::{GitOrigin, Text};
use orc_internal::git_host::{Diff, HostError, HostKind, PullRequest, Right};
use orc_workflow::definition::repository::{HostFile, is_host_workflow_path};

use super::{HostCi, Workflow, checks::Checks, file_name};
use crate::repositories::intake::files::off_thread;

/// A workflow, and the events with which a pull request may start it.
struct Started {
    workflow: Workflow,
    events: Vec<&'static str>,
}

impl HostCi<'_> {
    /// The files of the workflows whose jobs may hide each other among the `checks` of the pull request's head.
    pub(in crate::repositories) async fn namesakes(
        self,
        checks: &Checks,
        request: &PullRequest,
    ) -> Result<Vec<String>, HostError> {
        // The right costs one request, and saves an owner's token those for the files.
        if checks.runs().is_empty() || !self.sees_only_names().await? {
            return Ok(Vec::new());
        }
        let diff = Diff::PullRequest { number: request.number, sha: &request.sha };
        let changed = self.hosts.changed_paths(self.remote, diff).await?;
        let active = self.hosts.active_workflows(self.remote).await?;
        let paths = with_added(active, changed.as_deref().unwrap_or_default());
        // Gitea runs the files of the head.
        let workflows = self.read(&request.sha, &paths).await?;
        let (request, runs) = (request.clone(), checks.runs().to_vec());
        off_thread(move || {
            let mut all = started(workflows, &request.branch, &request.base, changed.as_deref());
            for one in &mut all {
                one.events.retain(|event| runs.iter().any(|run| run.event == *event));
            }
            confused(&all, HostFile::shares_job_with)
        })
        .await
    }

    /// The files of the commit `sha` that may stop the landing of some pull request for `target`.
    pub(in crate::repositories) async fn possible_namesakes(
        self,
        sha: &str,
        target: &str,
    ) -> Result<Vec<String>, HostError> {
        if !self.sees_only_names().await? {
            return Ok(Vec::new());
        }
        let workflows = self.workflows(sha, |_| true).await?;
        let (branch, target) = (format!("{}issue-1", GitOrigin::AGENT_BRANCHES), target.to_owned());
        off_thread(move || confused(&started(workflows, &branch, &target, None), HostFile::shares_name_with))
            .await
    }

    /// A file among the paths `awaited` whose jobs may be hidden after a push of the commit `sha`.
    pub(in crate::repositories) async fn awaited_namesake(
        self,
        sha: &str,
        branch: Option<&str>,
        awaited: &[Text],
    ) -> Result<Option<String>, HostError> {
        if awaited.is_empty() || !self.sees_only_names().await? {
            return Ok(None);
        }
        let workflows = self.workflows(sha, |_| true).await?;
        let hidden = confused(&pushed(&workflows, branch), HostFile::shares_job_with);
        Ok(hidden.into_iter().find(|file| awaited.iter().any(|path| file_name(path) == file.as_str())))
    }

    /// The files whose jobs may hide each other after a push. `branch` is `None` for a tag.
    pub(super) async fn namesakes_of_push(
        self,
        workflows: &[Workflow],
        branch: Option<&str>,
    ) -> Result<Vec<String>, HostError> {
        self.unless_runs_are_listed(confused(&pushed(workflows, branch), HostFile::shares_job_with)).await
    }

    /// The files whose jobs may hide each other in some pull request for `target`.
    pub(super) async fn namesakes_of_requests(
        self,
        workflows: &[Workflow],
        target: &str,
    ) -> Result<Vec<String>, HostError> {
        let all = started(workflows.to_vec(), "", target, None);
        self.unless_runs_are_listed(confused(&all, HostFile::shares_job_with)).await
    }

    async fn unless_runs_are_listed(self, files: Vec<String>) -> Result<Vec<String>, HostError> {
        Ok(if files.is_empty() || self.sees_only_names().await? { files } else { Vec::new() })
    }

    async fn sees_only_names(self) -> Result<bool, HostError> {
        if self.remote.kind != HostKind::Gitea {
            return Ok(false);
        }
        match self.hosts.check_right(self.remote, Right::ReadLogs).await {
            Err(HostError::Permission(_)) => Ok(true),
            answer => answer.map(|()| false),
        }
    }
}

/// Follows "because".
pub(in crate::repositories) fn describe(file: &str) -> String {
    format!(
        "Gitea keeps one status for jobs of the same name, so the token cannot tell whether `{file}` has passed. Give \
         each workflow and each job its own `name`, use the token of an owner, or merge by hand"
    )
}

/// The host lists only the workflows of the default branch, and runs only those of one folder.
fn with_added(mut paths: Vec<String>, changed: &[String]) -> Vec<String> {
    for path in changed.iter().filter(|path| is_host_workflow_path(path)) {
        let folder = path.strip_suffix(file_name(path)).unwrap_or_default();
        if !paths.contains(path) && paths.iter().any(|other| other.starts_with(folder)) {
            paths.push(path.clone());
        }
    }
    paths
}

fn started(workflows: Vec<Workflow>, branch: &str, target: &str, changed: Option<&[String]>) -> Vec<Started> {
    let with_events = |workflow: Workflow| {
        let events = workflow.file.triggers(branch, target, changed).recurring;
        Started { workflow, events }
    };
    workflows.into_iter().map(with_events).collect()
}

fn pushed(workflows: &[Workflow], branch: Option<&str>) -> Vec<Started> {
    let started = workflows.iter().filter(|workflow| workflow.file.may_start_on_push(branch));
    started.map(|workflow| Started { workflow: workflow.clone(), events: vec!["push"] }).collect()
}

/// The files that repeat the name of a job, or that are alike another file with the same event.
fn confused(all: &[Started], is_alike: fn(&HostFile, &HostFile) -> bool) -> Vec<String> {
    let mut files = Vec::new();
    for Started { workflow, events } in all.iter().filter(|one| !one.events.is_empty()) {
        let has_namesake = all.iter().any(|other| {
            other.workflow.path != workflow.path
                && other.events.iter().any(|event| events.contains(event))
                && is_alike(&workflow.file, &other.workflow.file)
        });
        if has_namesake || workflow.file.repeats_job_name() {
            files.push(file_name(&workflow.path).to_owned());
        }
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_namesakes_that_the_pull_request_starts_hide_each_other() {
        for (other, expected) in [
            ("name: CI\non: pull_request\njobs: {test: {}}", "a.yml b.yml"),
            ("name: CI\non: pull_request\njobs: {lint: {}}", ""),
            ("name: Web\non: pull_request\njobs: {test: {}}", ""),
            ("name: CI\non: push\njobs: {test: {}}", ""),
            ("name: CI\non: {pull_request: {paths: [web]}}\njobs: {test: {}}", ""),
            ("name: Web\non: pull_request\njobs: {a: {name: b}, b: {}}", "b.yml"),
            ("name: Web\non: release\njobs: {a: {name: b}, b: {}}", ""),
        ] {
            let texts = [("a.yml", "name: CI\non: pull_request\njobs: {test: {}}"), ("b.yml", other)];
            let workflows = texts.map(|(file, text)| Workflow {
                path: format!(".gitea/workflows/{file}"),
                file: HostFile::read(text.as_bytes()),
            });
            let all = started(workflows.to_vec(), "topic", "main", Some(&["api".to_owned()]));
            assert_eq!(confused(&all, HostFile::shares_job_with).join(" "), expected, "{other}");
        }
    }

    #[test]
    fn only_namesakes_that_the_push_starts_hide_each_other() {
        let workflows = [("a.yml", "push"), ("b.yml", "{push: {branches: [main]}}"), ("c.yml", "release")];
        let workflows = workflows.map(|(file, on)| Workflow {
            path: format!(".gitea/workflows/{file}"),
            file: HostFile::read(format!("name: CI\non: {on}\njobs: {{test: {{}}}}").as_bytes()),
        });
        let hidden =
            |branch| confused(&pushed(&workflows, Some(branch)), HostFile::shares_job_with).join(" ");
        assert_eq!([hidden("main"), hidden("topic")], ["a.yml b.yml", ""]);
    }

    #[test]
    fn a_workflow_that_the_pull_request_adds_can_be_a_namesake() {
        let changed =
            [".gitea/workflows/a.yml", ".gitea/workflows/b.yml", ".github/workflows/a.yml", "c.yml"];
        let changed = changed.map(str::to_owned);
        assert_eq!(with_added(changed[..1].to_vec(), &changed), &changed[..2]);
    }
}
