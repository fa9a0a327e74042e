//! Finds the jobs that lack a result although they look skipped.
//!
//! A host reports a job whose `needs` have failed like one whose `if` is false. Suppose that `test` needs `title`, which
//! fails. The run for a better title passes `title`, and skips `test` because the code is the same. All checks are then
//! green, and no run has tested the commit. Only the workflow's file tells that from a job for another branch.

use orc_internal::git_host::{CommitStatus, HostError, SentState, WorkflowRun};

use super::{
    HostCi,
    checks::{counts, is_replaced_by, stands_for, status_of},
    file_name,
};

/// A job that no run has executed. One of its runs has not passed, and a green one has replaced that run.
pub(super) struct Skip {
    /// The check that it gets if it lacks a result.
    pub(super) job: CommitStatus,
    run: WorkflowRun,
    /// The jobs that have not passed in `run`. Empty if the host no longer shows them.
    failed: Vec<String>,
}

impl HostCi<'_> {
    /// The checks of those `skips` of the commit `sha` that another job may have caused.
    pub(super) async fn untested(self, sha: &str, skips: &[Skip]) -> Result<Vec<CommitStatus>, HostError> {
        if skips.is_empty() {
            return Ok(Vec::new());
        }
        let is_wanted = |path: &str| skips.iter().any(|skip| skip.run.file == file_name(path));
        let workflows = match self.workflows(sha, is_wanted).await {
            Err(HostError::NotFound(_)) => Vec::new(),
            workflows => workflows?,
        };
        let mut found = Vec::new();
        for Skip { job, run, failed } in skips {
            let own = workflows.iter().find(|workflow| file_name(&workflow.path) == run.file);
            if run.has_failed_to_start || own.is_none_or(|own| own.file.may_need(&job.name, failed)) {
                found.push(job.clone());
            }
        }
        Ok(found)
    }
}

/// Gitea shows only one skip of a job, which may be that of either run.
pub(super) fn doubtful_skips(jobs: &[CommitStatus], runs: &[WorkflowRun]) -> Vec<Skip> {
    let mut found = Vec::<Skip>::new();
    for run in runs.iter().filter(|run| run.state != SentState::Green) {
        // The run of another event relies on no job of this one, so only an `if` can have skipped a job there.
        let later: Vec<&WorkflowRun> =
            runs.iter().filter(|other| other.event == run.event && is_replaced_by(run, other)).collect();
        if !later.iter().any(|other| other.state == SentState::Green && counts(other, runs)) {
            continue;
        }
        let of_file: Vec<&WorkflowRun> = runs.iter().filter(|other| other.file == run.file).collect();
        let (own, all) = (jobs_of(jobs, &[run]), jobs_of(jobs, &of_file));
        let state = if run.state == SentState::Pending { run.state } else { SentState::Cancelled };
        for skip in own.iter().copied().chain(jobs_of(jobs, &later)).filter(|job| job.is_skipped) {
            let name = skip.name.clone();
            let job = CommitStatus { name, state, is_skipped: false, ..status_of(run) };
            let is_executed = all.iter().any(|other| !other.is_skipped && stands_for(&job.name, &other.name));
            if is_executed || found.iter().any(|other| other.job == job) {
                continue;
            }
            let failed =
                own.iter().filter(|other| other.state != SentState::Green && other.suite == skip.suite);
            found.push(Skip { job, run: run.clone(), failed: failed.map(|job| job.name.clone()).collect() });
        }
    }
    found
}

fn jobs_of<'a>(jobs: &'a [CommitStatus], runs: &[&WorkflowRun]) -> Vec<&'a CommitStatus> {
    jobs.iter().filter(|job| runs.iter().any(|run| job.suite == Some(run.suite))).collect()
}

#[cfg(test)]
mod tests {
    use SentState::{Cancelled, Green, Pending, Red};

    use super::{super::checks::tests::run, *};

    #[test]
    fn a_push_that_the_pull_request_has_cancelled_leaves_no_doubt() {
        let job = |suite, name, state| CommitStatus { suite: Some(suite), ..CommitStatus::new(name, state) };
        let skip = |suite| CommitStatus { is_skipped: true, ..job(suite, "deploy", Green) };
        let runs = [run(1, "ci.yml", "push", Cancelled), run(2, "ci.yml", "pull_request", Green)];
        let jobs = [job(1, "test", Cancelled), skip(1), job(2, "test", Green), skip(2)];
        assert!(doubtful_skips(&jobs, &runs).is_empty());
    }

    #[test]
    fn a_skip_is_doubtful_if_a_run_has_failed_and_none_has_executed_the_job() {
        let job = |suite, name, state| CommitStatus { suite: Some(suite), ..CommitStatus::new(name, state) };
        let skip = |suite| CommitStatus { is_skipped: true, ..job(suite, "test", Green) };
        for (states, jobs, expected) in [
            ([Red, Green], vec![job(1, "title", Red), skip(1), skip(2)], "test Cancelled title"),
            ([Red, Green], vec![skip(1)], "test Cancelled "),
            ([Red, Green], vec![job(1, "title", Red), skip(2)], "test Cancelled "),
            ([Pending, Green], vec![skip(1), skip(2)], "test Pending "),
            ([Red, Green], vec![skip(1), job(2, "test (linux)", Green)], ""),
            ([Red, Pending], vec![skip(1)], ""),
            ([Green, Green], vec![skip(1), skip(2)], ""),
        ] {
            let runs =
                [1, 2].map(|suite| run(suite, "ci.yml", "pull_request", states[usize::from(suite == 2)]));
            let found: Vec<String> = doubtful_skips(&jobs, &runs)
                .iter()
                .map(|Skip { job, failed, .. }| format!("{} {:?} {}", job.name, job.state, failed.join(" ")))
                .collect();
            assert_eq!(found.join(", "), expected, "{states:?} {jobs:?}");
        }
    }
}
