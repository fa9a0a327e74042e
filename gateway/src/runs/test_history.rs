//! Compares the failed tests of a repository's run with other runs of its file. A test that fails and passes on one
//! commit is flaky, and one that also fails on the target branch is not the fault of the change.

use std::{sync::Arc, time::Duration};

use orc_api::{FailedStep, RunReport, TestComparison};
use orc_domain::{Facet, GitOrigin, Listed, Run, RunId, RunStatus, Text, Timestamp};
use orc_raft::store::{Group, Query};

use crate::{
    Gateway,
    http::{call::Call, problem::Refusal, search::narrowed, searchable::Searched},
};

/// A run of the same commit is searched within this time before and after the failed one.
const NEARBY: Duration = Duration::from_hours(24);

impl Gateway {
    /// `report` is the view of `run` for this caller. Each comparison takes one page of a search at most.
    pub(super) async fn test_history(
        &self,
        call: &Call,
        run: &Arc<Run>,
        report: &RunReport,
    ) -> Result<Vec<TestComparison>, Refusal> {
        let Some(git) = run.origin.repository_file().filter(|_| run.parent.is_none()) else {
            return Ok(Vec::new());
        };
        let mut history = Vec::new();
        if run.status == RunStatus::Completed {
            let Some(earlier) = run.earlier else { return Ok(history) };
            let earlier =
                self.cluster.find_run(earlier.run).await?.filter(|earlier| has_same_commit(run, earlier));
            if let Some(earlier) = self.shown(call, earlier).await?
                && let Some(failed) = earlier.failed_step.as_ref().filter(|failed| has_passed(report, failed))
            {
                history.extend(comparison(&earlier, None, false, names(failed)));
            }
        } else if let Some(failed) = report.failed_step.as_ref().filter(|failed| failed.tests.is_some()) {
            if let Some(other) = self.shown(call, self.passed_run_of_commit(run, git).await?).await?
                && has_passed(&other, failed)
            {
                history.extend(comparison(&other, None, true, names(failed)));
            }
            history.extend(self.compare_with_target(call, git, failed).await?);
        }
        Ok(history)
    }

    async fn passed_run_of_commit(
        &self,
        run: &Arc<Run>,
        git: &GitOrigin,
    ) -> Result<Option<Arc<Run>>, Refusal> {
        let (own, nearby) = (run.clone(), NEARBY.as_secs() * 1000);
        let query = Query {
            from: Some(Run::key_at(Timestamp(run.created_at.0.saturating_sub(nearby)))),
            before: Some(Run::key_at(Timestamp(run.created_at.0 + nearby))),
            ..newest_of_file(git, &["completed"])
        };
        Ok(self
            .cluster
            .list_runs(narrowed(query, move |other| has_same_commit(&own, other)))
            .await?
            .0
            .rows
            .pop())
    }

    async fn compare_with_target(
        &self,
        call: &Call,
        git: &GitOrigin,
        failed: &FailedStep,
    ) -> Result<Option<TestComparison>, Refusal> {
        let default = || Some(self.cluster.repository(&git.repo)?.settings.default_branch.clone());
        let Some(branch) =
            git.base.clone().or_else(default).filter(|branch| git.branch.as_ref() != Some(branch))
        else {
            return Ok(None);
        };
        let wanted = Some(branch.clone());
        let query = narrowed(newest_of_file(git, &["completed", "failed"]), move |other| {
            other.origin.repository_file().is_some_and(|git| git.branch == wanted)
        });
        let Some(other) = self.shown(call, self.cluster.list_runs(query).await?.0.rows.pop()).await? else {
            return Ok(None);
        };
        let mut tests = names(failed);
        // The other commit may lack this item of a list, or skip the step in it.
        let is_green = !failed.path.contains('[') && has_passed(&other, failed);
        if !is_green {
            let theirs = other.failed_step.as_ref().filter(|theirs| theirs.path == failed.path);
            let theirs = theirs.map(names).unwrap_or_default();
            tests.retain(|name| theirs.contains(name));
        }
        Ok(comparison(&other, Some(branch), is_green, tests))
    }

    /// The view of a run, if the caller may read it by its own rights.
    async fn shown(&self, call: &Call, run: Option<Arc<Run>>) -> Result<Option<RunReport>, Refusal> {
        let Some(run) = run else { return Ok(None) };
        let may_read = match self.repository_filter(&call.caller) {
            Some(rights) => rights.reads_run(run.id).await?,
            None => !(call.caller.is_limited() && self.enforces()),
        };
        Ok(if may_read { Some(Box::pin(self.show_run(call, &run)).await?) } else { None })
    }
}

fn newest_of_file(git: &GitOrigin, statuses: &[&str]) -> Query<RunId, Run> {
    let (repo_id, path) = (git.repo_id, git.path.clone());
    let query = Query {
        statuses: (0..)
            .zip(Run::STATUSES)
            .filter(|(_, name)| statuses.contains(name))
            .map(|(number, _)| number)
            .collect(),
        labels: vec![vec![Group::of(&Facet::Label("repo".into(), git.repo.clone()))]],
        ..Query::new(1)
    };
    narrowed(query, move |run: &Run| {
        run.origin.repository_file().is_some_and(|git| git.repo_id == repo_id && git.path == path)
    })
}

/// Whether both runs execute the same steps on the same files, and get the same secrets.
fn has_same_commit(one: &Run, other: &Run) -> bool {
    let subject = |run: &Run| {
        let git = run.origin.repository_file()?;
        Some((
            git.sha.clone(),
            git.event,
            git.pr,
            git.trust,
            git.branch.clone(),
            git.tag.clone(),
            git.target.clone(),
        ))
    };
    subject(one) == subject(other) && one.definition == other.definition && one.inputs == other.inputs
}

/// Whether the run has passed, and has not skipped the step around `failed` or ignored a failed test.
fn has_passed(report: &RunReport, failed: &FailedStep) -> bool {
    let outer = failed.path.split('[').next().unwrap_or_default();
    report.run.status == orc_api::RunStatus::Completed
        && report.failed_test_count.is_none()
        && report.steps().any(|step| step.id == outer && step.status == orc_api::StepStatus::Completed)
}

fn names(failed: &FailedStep) -> Vec<String> {
    failed.tests.iter().flat_map(|tests| &tests.failures).map(|test| test.name.clone()).collect()
}

fn comparison(
    other: &RunReport,
    branch: Option<Text>,
    has_passed: bool,
    tests: Vec<String>,
) -> Option<TestComparison> {
    let mut comparison = TestComparison::default();
    (comparison.run_id, comparison.branch) = (other.run.id.clone(), branch.map(|branch| branch.to_string()));
    (comparison.has_passed, comparison.tests) = (has_passed, tests);
    Some(comparison).filter(|comparison| !comparison.tests.is_empty())
}
